//! Standard error: the log of a node, and the messages of a command.
//!
//! Commands write to it directly. A node writes through a queue, because nothing in a mesh may wait for the reader of a
//! log.

mod queue;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::Context;
use tokio::time::Instant;

use self::queue::Queue;
use crate::failure::{Failure, print_stderr};

/// Longest time that an exiting node waits until its last lines are written.
const LAST_LINES_TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two reports of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Set once the program writes through it. Static, since a process has one standard error.
static QUEUE: OnceLock<&Queue> = OnceLock::new();

/// Writes a line; call it once for each.
pub(crate) struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match QUEUE.get() {
            Some(queue) => queue.push(line),
            None => return io::stderr().write(line),
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Makes all further lines go through the queue, also those about panics. Call it once.
pub(crate) fn write_in_background() -> Result<(), Failure> {
    let queue: &Queue = Box::leak(Box::default());
    std::thread::Builder::new()
        .name("log".to_owned())
        .spawn(move || queue.write_to(io::stderr()))
        .context("cannot start the thread that writes the log")?;
    // Only now, because without the thread nothing in the queue would be written, not even that error.
    let _ = QUEUE.set(queue);
    // The default hook writes directly. With a full pipe, a panic would block there instead of ending the node.
    std::panic::set_hook(Box::new(move |info| {
        let thread = std::thread::current();
        let mut text = format!("thread '{}' {info}\n", thread.name().unwrap_or("<unnamed>"));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            text += &format!("{backtrace}\n");
        }
        queue.push(text.as_bytes());
    }));
    Ok(())
}

/// Number of log lines of this process that could not be written.
pub(crate) fn dropped_lines() -> u64 {
    QUEUE.get().map_or(0, |queue| queue.dropped())
}

/// Writes the lines that still wait when it is dropped, for up to [`LAST_LINES_TIMEOUT`].
pub(crate) struct LastLines;

impl Drop for LastLines {
    fn drop(&mut self) {
        if let Some(queue) = QUEUE.get() {
            queue.flush(LAST_LINES_TIMEOUT);
        }
    }
}

/// Prints the totals so far on stderr, once per second.
pub(crate) struct Progress {
    /// Time of the next report; none if stderr is not a terminal.
    next: Option<Instant>,
}

impl Progress {
    pub(crate) fn new() -> Self {
        let is_terminal = io::stderr().is_terminal();
        Self {
            next: is_terminal.then(|| Instant::now() + PROGRESS_INTERVAL),
        }
    }

    pub(crate) fn report(&mut self, totals: impl Display) {
        if self.next.is_some_and(|next| next <= Instant::now()) {
            self.next = Some(Instant::now() + PROGRESS_INTERVAL);
            print_stderr(totals);
        }
    }
}
