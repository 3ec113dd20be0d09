//! The command that is run for each job. Its exit code is the answer.

use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bellwether::work::GroupName;
use bellwether_client::Job;
use tokio::io::AsyncReadExt;
use tokio::process::ChildStderr;
use tokio::time::timeout;

use super::JobAnswer;
use crate::commands::messaging::message_command::{Guard, USER_VARIABLE, for_message, wait_with_input};
use crate::failure::print_stderr;
use crate::output::printable;
use crate::stderr::Stderr;

/// Exit code with which a command gives up on its message: `EX_DATAERR` in `sysexits.h`, for invalid input.
const GIVE_UP: i32 = 65;
/// Bytes of the command's errors that are kept as the reason for giving up or failing.
const REASON_BYTES: usize = 512;
/// Longest wait for the errors of a command that has ended: another process may still have its standard error.
const ERRORS_WITHIN: Duration = Duration::from_secs(1);

/// A shell command with its time limit. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct JobCommand {
    command: Arc<str>,
    time_limit: Duration,
    group: GroupName,
    guard: Guard,
}

impl JobCommand {
    pub(super) fn new(command: &str, time_limit: Duration, group: &GroupName) -> anyhow::Result<Self> {
        Ok(Self {
            command: command.into(),
            time_limit,
            group: group.clone(),
            guard: Guard::start()?,
        })
    }

    /// Runs the command. If it fails, that is reported on stderr.
    pub(super) async fn run(&self, job: &Job) -> JobAnswer {
        let mut errors = Vec::new();
        let ended = self.run_to_end(job, &mut errors).await;
        let (answer, words) = match ended {
            Ok(Some(status)) if status.success() => return JobAnswer::Done,
            Ok(Some(status)) if status.code() == Some(GIVE_UP) => {
                let reason = last_line(&errors).unwrap_or_else(|| format!("exit code {GIVE_UP}"));
                (JobAnswer::GiveUp(reason), "the command has given up".to_owned())
            }
            Ok(Some(status)) => {
                let words = format!("the command failed ({status})");
                let reason = last_line(&errors).unwrap_or_else(|| words.clone());
                (JobAnswer::Failed(reason), words)
            }
            Ok(None) => {
                let words = format!("the command did not end within {} s", self.time_limit.as_secs_f64());
                (JobAnswer::Failed(words.clone()), words)
            }
            Err(err) => {
                let words = format!("{err:#}");
                (JobAnswer::Failed(words.clone()), words)
            }
        };
        let next = match answer {
            JobAnswer::GiveUp(_) => "it becomes a dead letter",
            _ => "it is handed out again, up to the limit of the group",
        };
        print_stderr(format_args!("{}: {}; {next}", job.id(), printable(&words)));
        answer
    }

    /// `None` if the command was killed at its time limit.
    async fn run_to_end(&self, job: &Job, errors: &mut Vec<u8>) -> anyhow::Result<Option<ExitStatus>> {
        let mut command = for_message(&self.command, job.message());
        command
            .env("BELLWETHER_GROUP", self.group.as_str())
            .env("BELLWETHER_JOB", job.id())
            .env("BELLWETHER_DELIVERY", job.delivery().to_string())
            .stderr(Stdio::piped());
        let headers = job.message().headers.view().iter();
        let variables = headers.map(|(name, value)| (variable(name), value));
        // A header such as `bellwether_user` must not name a user.
        command.envs(variables.filter(|(variable, _)| variable != USER_VARIABLE));
        let mut running = self.guard.run(&mut command)?;
        let stderr = running.child.stderr.take();
        let ending = async {
            let mut waiting = pin!(wait_with_input(&mut running.child, &job.message().payload));
            let mut reading = pin!(copy_errors(stderr, errors));
            tokio::select! {
                status = &mut waiting => {
                    let _ = timeout(ERRORS_WITHIN, reading).await;
                    status
                }
                () = &mut reading => waiting.await,
            }
        };
        timeout(self.time_limit, ending).await.ok().transpose()
    }
}

/// Passes on the standard error of the command, and keeps its end.
async fn copy_errors(stderr: Option<ChildStderr>, kept: &mut Vec<u8>) {
    use std::io::Write;

    let Some(mut stderr) = stderr else { return };
    let mut buffer = [0; 4096];
    while let Ok(length @ 1..) = stderr.read(&mut buffer).await {
        let read = &buffer[..length];
        let _ = Stderr.write_all(read);
        kept.extend_from_slice(read);
        let excess = kept.len().saturating_sub(2 * REASON_BYTES);
        kept.drain(..excess);
    }
}

/// The last line that is not blank.
fn last_line(errors: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(errors);
    let last = text.lines().map(str::trim).rfind(|line| !line.is_empty())?;
    Some(last.chars().take(REASON_BYTES).collect())
}

/// The name of the variable for a header: `BELLWETHER_HEADER_TRACE_ID`.
fn variable(header: &str) -> String {
    let name = header.chars().map(|character| match character.is_ascii_alphanumeric() {
        true => character.to_ascii_uppercase(),
        false => '_',
    });
    format!("BELLWETHER_HEADER_{}", name.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_is_the_last_line_of_the_errors() {
        assert_eq!(
            last_line(b"one\nno such customer\n\n").as_deref(),
            Some("no such customer")
        );
        assert_eq!(last_line(b" \n"), None);
        assert_eq!(variable("Trace-Id"), "BELLWETHER_HEADER_TRACE_ID");
    }
}
