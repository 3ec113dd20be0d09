//! The command that is run for each job. Its exit code is the answer.

use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bellwether::work::GroupName;
use bellwether_client::Job;
use tokio::time::timeout;

use super::JobAnswer;
use crate::commands::messaging::message_command::{USER_VARIABLE, for_message};
use crate::failure::print_stderr;
use crate::output::printable;
use crate::program::Guard;
use crate::program::errors::Errors;

/// Exit code with which a command gives up on its message: `EX_DATAERR` in `sysexits.h`, for invalid input.
const GIVE_UP: i32 = 65;
/// Bytes of the command's errors that are kept as the reason for giving up or failing.
const REASON_BYTES: usize = 512;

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
    async fn run_to_end(&self, job: &Job, errors: &mut Vec<String>) -> anyhow::Result<Option<ExitStatus>> {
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
        let stderr = Errors::pass_on(running.child.stderr.take());
        let ended = timeout(self.time_limit, running.wait_with_input(&job.message().payload)).await;
        drop(running);
        *errors = stderr.last_lines().await;
        ended.ok().transpose()
    }
}

/// The last line of the errors of a command, as the reason of a dead letter.
fn last_line(errors: &[String]) -> Option<String> {
    Some(errors.last()?.trim().chars().take(REASON_BYTES).collect())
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
            last_line(&["one", " no such customer"].map(str::to_owned)).as_deref(),
            Some("no such customer")
        );
        assert_eq!(last_line(&[]), None);
        assert_eq!(variable("Trace-Id"), "BELLWETHER_HEADER_TRACE_ID");
    }
}
