//! `bellwether run`: runs a scheduled job, and reports its result as the health of a service.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use bellwether_client::Client;
use bellwether_message::{Instance, Topic};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use crate::connect::ConnectOptions;
use crate::failure::{
    Failure, code_of_exit, code_of_start, end_after_interrupt, end_with, print_stderr, print_warnings,
};
use crate::lock_notes::{self, Note, Notes};
use crate::output::printable;
use crate::program::errors::{self, Errors};
use crate::runtime::{StopSignals, block_on};
use crate::settings::Settings;

/// A report is repeated for this long, so that a restart of the node does not make a job look missed.
const REPEAT_FOR: Duration = Duration::from_secs(8);
const PAUSE: Duration = Duration::from_millis(250);
/// Longest wait for a node that hangs.
const REPORT_WITHIN: Duration = Duration::from_secs(15);
/// Longest wait for the node to take the lines of a failed job. The report matters more.
const LOG_WITHIN: Duration = Duration::from_secs(2);

/// Run a command, as from a crontab, and report whether it worked
#[derive(Debug, Args)]
pub(crate) struct Run {
    /// Name of the job: of its service, and of its check in the node's configuration
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// The program and its arguments, run without a shell
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    node: ConnectOptions,
}

impl Run {
    pub(crate) fn run(self) -> Result<(), Failure> {
        block_on(async {
            let (mut signals, began) = (StopSignals::new()?, Instant::now());
            let (mut lines, reads_errors) = (Vec::new(), errors::may_be_read());
            let notes = Notes::new();
            let exit = self
                .execute(&mut signals, &notes, reads_errors.then_some(&mut lines))
                .await;
            let end = |was_interrupted| match &exit {
                Ok(exit) => end_after_interrupt(*exit, was_interrupted),
                Err(err) => end_with(code_of_start(err)),
            };
            let (code, output) = match exit.as_ref().copied().map(|exit| (code_of_exit(exit), exit.signal())) {
                Ok((code, None)) => (code, format!("exit code {code}")),
                Ok((code, Some(signal))) => {
                    let words = format!("ended by signal {signal}");
                    lines.push(words.clone());
                    (code, words)
                }
                Err(err) => {
                    let words = printable(&format!("cannot run `{}`: {err}", self.command[0].display())).to_string();
                    print_stderr(format_args!("error: {words}"));
                    lines.push(words.clone());
                    (code_of_start(err), words)
                }
            };
            let status = if code == 0 { "healthy" } else { "unhealthy" };
            let mut details = json!({"output": output, "duration_ms": began.elapsed().as_millis()});
            match notes.verdict(code) {
                // Neither the health nor the deadline of the job changes.
                Note::NotRun { .. } => return end(signals.was_interrupted()),
                Note::Ran | Note::Refused => {}
                Note::RanForAll { lock, revision } => {
                    details["lock"] = lock.into();
                    details["lock_revision"] = revision.into();
                }
            }
            if !output.starts_with("exit code ") {
                details["exit_code"] = code.into();
            }
            // Without a record of its own, the page of this run would quote an earlier run.
            if lines.is_empty() {
                lines.push(match reads_errors {
                    true => format!("{output}, with nothing on standard error"),
                    false => format!(
                        "{output}; its errors went to a terminal, or to the file with its output, and are not quoted"
                    ),
                });
            }
            let error = (code != 0).then(|| lines.join("\n"));
            let report = json!({"component": self.name, "status": status, "details": details});
            let reported = tokio::select! {
                reported = timeout(REPORT_WITHIN, self.report(&report, error)) => {
                    reported.unwrap_or_else(|_| Err(Failure::new("the node does not answer")))
                }
                signal = signals.next() => Err(Failure::new(format!("ended by {signal}"))),
            };
            let failure = reported.err().map(Failure::into_error);
            print_warnings(failure.map(|err| format!("the result of {} is not reported: {err:#}", self.name)));
            end(signals.was_interrupted())
        })
    }

    /// Runs the job, and leaves the last lines of its standard error in `lines`. Without `lines`, the job inherits standard error.
    async fn execute(
        &self,
        signals: &mut StopSignals,
        notes: &Notes,
        lines: Option<&mut Vec<String>>,
    ) -> io::Result<ExitStatus> {
        let mut job = Command::new(&self.command[0]);
        job.envs(notes.path().map(|path| (lock_notes::VARIABLE, path)));
        let stderr = if lines.is_some() {
            Stdio::piped()
        } else {
            Stdio::inherit()
        };
        let mut child = job.args(&self.command[1..]).stderr(stderr).spawn()?;
        let errors = Errors::pass_on(child.stderr.take());
        let exit = loop {
            let signal = tokio::select! {
                // The signal that has ended the job must not also cut its last lines off.
                biased;
                signal = signals.next() => signal,
                exit = child.wait() => break exit,
            };
            // A terminal sends Ctrl-C to the job itself.
            if signal == "SIGTERM"
                && let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?))
            {
                // It may have ended.
                let _ = kill_process(pid, Signal::TERM);
            }
        };
        if let Some(lines) = lines {
            tokio::select! {
                last = errors.last_lines() => *lines = last,
                _ = signals.next() => {}
            }
        }
        exit
    }

    /// Logs the `error` first, so that the page finds it.
    async fn report(&self, report: &Value, mut error: Option<String>) -> Result<(), Failure> {
        // A crontab has no variables that name the node.
        let (client, began) = (
            self.node.clone().or_node_of(&Settings::default()).client()?,
            Instant::now(),
        );
        loop {
            if let Some(text) = &error
                && self.try_to_log(&client, text).await
            {
                error = None;
            }
            let answer: Result<Value, _> = client.post("/v1/broadcast/health_update", report.to_string()).await;
            match answer {
                Ok(sent) if sent["id"].is_null() => {
                    return Err(Failure::new("the integration of the node is disabled"));
                }
                Ok(_) => return Ok(()),
                Err(err) if err.may_heal() && began.elapsed() < REPEAT_FOR => sleep(PAUSE).await,
                Err(err) => return Err(err.into()),
            }
        }
    }

    /// Logs the lines as one error. False if the node was away. A refusal prints nothing: the token of a job need not have
    /// the right to log, and cron mails all output.
    async fn try_to_log(&self, client: &Client, text: &str) -> bool {
        let topic = Topic::new(&format!("logs:{}:error", self.name)).or_else(|_| Topic::new("logs:job:error"));
        let record = json!({"service": self.name, "level": "error", "message": text});
        let logged = client.publish_json(Instance::Logging, topic.expect("it is a topic"), "job_failed", &record);
        !matches!(timeout(LOG_WITHIN, logged).await, Ok(Err(err)) if err.may_heal())
    }
}
