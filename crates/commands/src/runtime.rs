//! The asynchronous runtime of a command, and the signals that end it.

use std::future::Future;
use std::pin::Pin;

use anyhow::Context;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::failure::Failure;

const CANNOT_START: &str = "cannot start the asynchronous runtime";

/// Runs one command's future on this thread.
pub(crate) fn block_on<T>(command: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = Builder::new_current_thread().enable_all().build();
    run_to_end(runtime.context(CANNOT_START)?, command)
}

/// Like [`block_on`], with this runtime.
pub(crate) fn run_to_end<T>(runtime: Runtime, command: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    // Or tokio's scheduler would be compiled again for each command.
    let command: Pin<Box<dyn Future<Output = _> + '_>> = Box::pin(command);
    let outcome = runtime.block_on(command);
    // Do not wait for blocking threads: one may still be reading standard input.
    runtime.shutdown_background();
    outcome
}

/// Creates the runtime for a thread that serves clients. It runs everything on the thread that drives it.
pub(crate) fn for_clients() -> Result<Runtime, Failure> {
    Ok(bellwether_delivery::runtime().context(CANNOT_START)?)
}

/// Raises the number of files that the process may open to the maximum, since each client takes one. Returns it; `None`
/// if there is no limit.
pub(crate) fn raise_file_limit() -> Option<u64> {
    highest_limit(getrlimit(Resource::Nofile), |limit| setrlimit(Resource::Nofile, limit))
}

/// Raises a limit to the highest value that `set` accepts. macOS starts programs with 256 files and names no maximum, but
/// refuses more than `kern.maxfilesperproc`.
fn highest_limit(limit: Rlimit, set: impl Fn(Rlimit) -> rustix::io::Result<()>) -> Option<u64> {
    let Rlimit { mut current, maximum } = limit;
    let mut wanted = maximum.unwrap_or(1 << 20);
    while current.is_some_and(|current| current < wanted) {
        let raised = Some(wanted);
        match set(Rlimit {
            current: raised,
            maximum,
        }) {
            Ok(()) => current = raised,
            Err(err) => {
                tracing::debug!(wanted, %err, "cannot raise the limit of open files");
                wanted /= 2;
            }
        }
    }
    current
}

/// The signals that ask a program to end: SIGINT (Ctrl-C) and SIGTERM. While this exists, they do not kill the process.
pub(crate) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    was_interrupted: bool,
}

impl StopSignals {
    pub(crate) fn new() -> Result<Self, Failure> {
        let listen = |kind| signal(kind).context("cannot listen for the signals that end the program");
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            was_interrupted: false,
        })
    }

    /// Whether [`next`](Self::next) has returned SIGINT.
    pub(crate) fn was_interrupted(&self) -> bool {
        self.was_interrupted
    }

    /// Waits for the next signal and returns its name. Cancel safe.
    pub(crate) async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => {
                self.was_interrupted = true;
                "SIGINT"
            }
            _ = self.terminate.recv() => "SIGTERM",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_files_may_be_opened_as_the_system_allows() {
        let raised = |current, maximum, allowed: u64| {
            highest_limit(Rlimit { current, maximum }, |limit| match limit.current {
                Some(files) if files <= allowed => Ok(()),
                _ => Err(rustix::io::Errno::INVAL),
            })
        };
        assert_eq!(raised(Some(1024), Some(65_536), u64::MAX), Some(65_536));
        assert_eq!(raised(Some(256), None, 61_440), Some(32_768), "as on macOS");
        assert_eq!(raised(Some(256), None, 100), Some(256));
        assert_eq!(raised(None, None, 100), None);
    }
}
