//! Runs the command of `bellwether reply` for one request.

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
use tokio::time::timeout;

use crate::commands::messaging::message_command::for_message;
use crate::program::errors::Errors;
use crate::program::{Guard, Running};

const CANNOT_READ: &str = "cannot read the output of the command";
/// The most bytes of a line of errors that are quoted.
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
    let mut shell = for_message(command, request);
    let running = guard.run(shell.stdout(Stdio::piped()).stderr(Stdio::piped()));
    let mut running = running.map_err(|cause| Failed {
        cause,
        last_error: String::new(),
    })?;
    let errors = Errors::pass_on(running.child.stderr.take());
    let ended = timeout(time_limit, communicate(&mut running, &request.payload)).await;
    drop(running);
    let cause = match ended {
        Ok(Ok(output)) => return Ok(output),
        Ok(Err(cause)) => cause,
        Err(_) => anyhow::anyhow!("the command did not end within {} s", time_limit.as_secs_f64()),
    };
    let last_line = masked(errors.last_lines().await.pop().unwrap_or_default().trim());
    let last_error = shortened(&last_line, QUOTED_BYTES).to_owned();
    Err(Failed { cause, last_error })
}

/// Returns the output of the command once it has ended. A process that it has left behind may still have the pipes.
async fn communicate(running: &mut Running, input: &[u8]) -> anyhow::Result<Bytes> {
    let mut stdout = running.child.stdout.take().context("the command has no output")?;
    let mut waiting = pin!(running.wait_with_input(input));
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
        let mut running = Guard::default()
            .run(command.stdin(kept_open).stdout(Stdio::piped()))
            .unwrap();
        assert_eq!(communicate(&mut running, b"").await.unwrap().len(), 200_000);
    }
}
