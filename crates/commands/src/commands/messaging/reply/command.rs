//! Runs the command of `bellwether reply` for one request.

use std::io::Write;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use bellwether_client::Message;
use bellwether_message::MAX_PAYLOAD_BYTES;
use bellwether_outside::masked;
use bellwether_text::shortened;
use bytes::Bytes;
use tokio::io::AsyncReadExt;
use tokio::process::{Child, ChildStderr};
use tokio::time::timeout;

use crate::commands::messaging::message_command::{Guard, for_message, wait_with_input};

const CANNOT_READ: &str = "cannot read the output of the command";
/// The most bytes of a line of errors that are kept, and that are quoted once it is masked.
const KEPT_BYTES: usize = 4096;
const QUOTED_BYTES: usize = 500;

/// Why a command has no answer.
#[derive(Debug)]
pub(super) struct Failed {
    pub(super) cause: anyhow::Error,
    /// The last line of its errors, with passwords masked. Empty if it has written none.
    pub(super) last_error: String,
}

/// Runs the command with the payload of the request on standard input, and returns its output.
pub(super) async fn run(
    guard: &Guard,
    command: &str,
    time_limit: Duration,
    request: &Message,
) -> Result<Bytes, Failed> {
    let mut last_line = LastLine::default();
    let answering = async {
        let mut shell = for_message(command, request);
        let mut running = guard.run(shell.stdout(Stdio::piped()).stderr(Stdio::piped()))?;
        let mut stderr = running.child.stderr.take().context(CANNOT_READ)?;
        let ended = tokio::select! {
            ended = timeout(time_limit, communicate(&mut running.child, &request.payload)) => ended,
            never = async {
                last_line.pass_on(&mut stderr, u64::MAX).await;
                std::future::pending().await
            } => never,
        };
        // All that the command has written is in the pipe by now.
        let rest = rustix::io::ioctl_fionread(&stderr).unwrap_or_default();
        last_line.pass_on(&mut stderr, rest).await;
        // A process that it has left behind, such as a service that it has started, must not die of a closed pipe.
        tokio::spawn(async move { LastLine::default().pass_on(&mut stderr, u64::MAX).await });
        ended.map_err(|_| anyhow::anyhow!("the command did not end within {} s", time_limit.as_secs_f64()))?
    };
    answering.await.map_err(|cause| Failed {
        cause,
        last_error: last_line.quoted(),
    })
}

/// The beginning of the last line that is not blank. Its end alone could be a password without its name.
#[derive(Debug, Default)]
struct LastLine {
    bytes: Vec<u8>,
    has_ended: bool,
}

impl LastLine {
    /// Copies up to `most` bytes of a command's errors to those of this program. Cancel safe.
    async fn pass_on(&mut self, stderr: &mut ChildStderr, most: u64) {
        let mut errors = stderr.take(most);
        let mut piece = Vec::with_capacity(KEPT_BYTES);
        while errors.read_buf(&mut piece).await.is_ok_and(|bytes| bytes > 0) {
            // The answer does not depend on whether anybody reads them.
            let _ = std::io::stderr().write_all(&piece);
            self.push(&piece);
            piece.clear();
        }
    }

    fn push(&mut self, piece: &[u8]) {
        for byte in piece {
            if matches!(byte, b'\n' | b'\r') {
                self.has_ended = true;
                continue;
            }
            if self.has_ended && !byte.is_ascii_whitespace() {
                *self = Self::default();
            }
            if !self.has_ended && self.bytes.len() < KEPT_BYTES {
                self.bytes.push(*byte);
            }
        }
    }

    fn quoted(&self) -> String {
        // With the mark of a cut, a password at the end of a URL is still found.
        let cut = if self.bytes.len() == KEPT_BYTES { "…" } else { "" };
        let line = masked(&format!("{}{cut}", String::from_utf8_lossy(&self.bytes).trim()));
        shortened(&line, QUOTED_BYTES).to_owned()
    }
}

/// Returns the output of the command once it has ended. A process that it has left behind may still have the pipes.
async fn communicate(child: &mut Child, input: &[u8]) -> anyhow::Result<Bytes> {
    let mut stdout = child.stdout.take().context("the command has no output")?;
    let mut waiting = pin!(wait_with_input(child, input));
    let (mut output, mut is_read) = (Vec::new(), false);
    let check = |output: &[u8]| {
        anyhow::ensure!(
            output.len() <= MAX_PAYLOAD_BYTES,
            "the output of the command has more than {MAX_PAYLOAD_BYTES} bytes"
        );
        Ok(())
    };
    let status = loop {
        tokio::select! {
            status = &mut waiting => break status?,
            read = stdout.read_buf(&mut output), if !is_read => is_read = read.context(CANNOT_READ)? == 0,
        }
        check(&output)?;
    };
    anyhow::ensure!(status.success(), "the command failed: {status}");
    // All that the command has written is in the pipe by now.
    let rest = rustix::io::ioctl_fionread(&stdout).context(CANNOT_READ)?;
    stdout.take(rest).read_to_end(&mut output).await.context(CANNOT_READ)?;
    check(&output)?;
    Ok(output.into())
}

#[cfg(test)]
mod tests {
    use tokio::process::Command;

    use super::*;

    #[tokio::test]
    async fn a_command_is_answered_although_a_process_that_it_has_started_keeps_its_output() {
        // `cat` ends with the test, which holds its input.
        let (kept_open, _writer) = std::io::pipe().unwrap();
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "exec 3<&0; cat <&3 & head -c 200000 /dev/zero"]);
        let mut child = command.stdin(kept_open).stdout(Stdio::piped()).spawn().unwrap();
        assert_eq!(communicate(&mut child, b"").await.unwrap().len(), 200_000);
    }

    #[test]
    fn the_last_line_that_is_not_blank_is_quoted_without_its_passwords() {
        let long = format!("password={}", "x".repeat(10 * KEPT_BYTES));
        for (pieces, quoted) in [
            (&[][..], ""),
            (&["one\ntw", "o\r\n", " \n\n"], "two"),
            (
                &["10 %\r50 %\r  no route to db://app:hunter2@db"],
                "no route to db://***@db",
            ),
            (&["one\n", &long], "password=***"),
        ] {
            let mut line = LastLine::default();
            pieces.iter().for_each(|piece| line.push(piece.as_bytes()));
            assert_eq!(line.quoted(), quoted);
        }
    }
}
