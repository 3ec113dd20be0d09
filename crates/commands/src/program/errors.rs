//! Passes the standard error of a program on unchanged, and keeps its last lines.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{ChildStderr, Command};
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The end of the output that is kept. Earlier bytes and lines are only passed on.
const KEPT_BYTES: usize = 8 * 1024;
const KEPT_LINES: usize = 40;
/// The largest pipe of Linux, so that one read takes all that a job has left in it.
const READ_BYTES: usize = 1024 * 1024;
/// How long the pipe is read after the end of the job. A filter, as in `exec 2> >(tee log >&2)`, writes the last line only then.
const LINGER: Duration = Duration::from_millis(250);

/// Whether the job's standard error may become a pipe. A pipe would take a terminal away from the job, and would change the order
/// of the lines in a file that has both outputs.
pub(crate) fn may_be_read() -> bool {
    let regular_file = |output: BorrowedFd<'_>| {
        let file = File::from(output.try_clone_to_owned().ok()?).metadata().ok()?;
        file.is_file().then(|| (file.dev(), file.ino()))
    };
    let file = regular_file(io::stderr().as_fd());
    !io::stderr().is_terminal() && (file.is_none() || file != regular_file(io::stdout().as_fd()))
}

/// The standard error of a program, while it is passed on. Drop it when the program has ended.
pub(crate) struct Errors {
    passing: Option<JoinHandle<Vec<String>>>,
    running: DropGuard,
}

impl Errors {
    /// Without a pipe, there are no lines.
    pub(crate) fn pass_on(pipe: Option<ChildStderr>) -> Self {
        let ended = CancellationToken::new();
        Self {
            passing: pipe.map(|pipe| tokio::spawn(pass_on(pipe, ended.clone()))),
            running: ended.drop_guard(),
        }
    }

    /// The last lines of a program that has ended, without blank ones.
    pub(crate) async fn last_lines(self) -> Vec<String> {
        drop(self.running);
        match self.passing {
            Some(passing) => passing.await.unwrap_or_default(),
            None => Vec::new(),
        }
    }
}

/// Returns the last lines when the pipe is closed, or soon after the job has `ended`.
async fn pass_on(mut pipe: ChildStderr, ended: CancellationToken) -> Vec<String> {
    let mut stderr = tokio::io::stderr();
    let mut buffer = Vec::with_capacity(READ_BYTES);
    let mut kept = Vec::new();
    let mut overdue = pin!(async {
        ended.cancelled().await;
        sleep(LINGER).await;
    });
    loop {
        let read = tokio::select! {
            biased;
            () = &mut overdue => break,
            read = pipe.read_buf(&mut buffer) => read,
        };
        let Ok(1..) = read else {
            return last_lines(&kept);
        };
        kept.extend_from_slice(&buffer);
        kept.drain(..kept.len().saturating_sub(KEPT_BYTES));
        // The job goes on even if nobody takes its output.
        let _ = stderr.write_all(&buffer).await;
        let _ = stderr.flush().await;
        buffer.clear();
    }
    if let Ok(pipe) = pipe.into_owned_fd() {
        // The second name is for a crontab whose `PATH` lacks it.
        let _ = leave_to("cat", &pipe).or_else(|_| leave_to("/bin/cat", &pipe));
    }
    last_lines(&kept)
}

/// Lets `cat` pass on what a child of the job still writes. Without a reader, the next line would kill that child with SIGPIPE.
/// `cat` ends with the child, and has its own process group, so that no signal for the job ends it earlier.
fn leave_to(cat: &str, pipe: &OwnedFd) -> io::Result<()> {
    let mut cat = Command::new(cat);
    cat.stdin(pipe.try_clone()?).stdout(io::stderr()).stderr(Stdio::null());
    cat.current_dir("/").process_group(0).spawn().map(drop)
}

/// Of a line that a progress bar has overwritten, only the last state counts.
fn last_lines(bytes: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(bytes);
    let shown = |line: &str| Some(line.rsplit('\r').find(|part| !part.trim().is_empty())?.to_owned());
    let mut lines = Vec::from_iter(text.lines().filter_map(shown));
    lines.split_off(lines.len().saturating_sub(KEPT_LINES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_are_those_that_a_terminal_would_show() {
        assert_eq!(
            last_lines(b"1%\r99%\r\n  M\xfcller\n \n\nend"),
            ["99%", "  M\u{FFFD}ller", "end"]
        );
        let many = last_lines(format!("{}end\n", "line\n".repeat(99)).as_bytes());
        assert_eq!((many.len(), many.last().unwrap().as_str()), (KEPT_LINES, "end"));
    }
}
