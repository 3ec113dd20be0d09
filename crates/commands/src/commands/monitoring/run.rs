//! `bellwether run`: runs a scheduled job, and reports its result as the health of a service.

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use crate::connect::ConnectOptions;
use crate::failure::{Failure, print_stderr, print_warnings};
use crate::output::printable;
use crate::runtime::{StopSignals, block_on};
use crate::settings::Settings;

/// A report is repeated for this long, so that a restart of the node does not make a job look missed.
const REPEAT_FOR: Duration = Duration::from_secs(8);
const PAUSE: Duration = Duration::from_millis(250);
/// Longest wait for a node that hangs.
const REPORT_WITHIN: Duration = Duration::from_secs(15);
/// Exit codes as a shell has them.
const NOT_EXECUTABLE: i32 = 126;
const NOT_FOUND: i32 = 127;
const FIRST_OF_SIGNALS: i32 = 128;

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
            let (code, output) = match self
                .execute(&mut signals)
                .await
                .map(|exit| (exit.code(), exit.signal().unwrap_or(0)))
            {
                Ok((Some(code), _)) => (code, format!("exit code {code}")),
                Ok((None, signal)) => (FIRST_OF_SIGNALS + signal, format!("ended by signal {signal}")),
                Err(err) => {
                    let words = printable(&format!("cannot run `{}`: {err}", self.command[0].display())).to_string();
                    print_stderr(format_args!("error: {words}"));
                    (
                        if err.kind() == ErrorKind::NotFound {
                            NOT_FOUND
                        } else {
                            NOT_EXECUTABLE
                        },
                        words,
                    )
                }
            };
            let status = if code == 0 { "healthy" } else { "unhealthy" };
            let details = json!({"output": output, "duration_ms": began.elapsed().as_millis()});
            let report = json!({"component": self.name, "status": status, "details": details});
            let reported = tokio::select! {
                reported = timeout(REPORT_WITHIN, self.report(&report)) => {
                    reported.unwrap_or_else(|_| Err(Failure::new("the node does not answer")))
                }
                signal = signals.next() => Err(Failure::new(format!("ended by {signal}"))),
            };
            let failure = reported.err().map(Failure::into_error);
            print_warnings(failure.map(|err| format!("the result of {} is not reported: {err:#}", self.name)));
            match u8::try_from(code).unwrap_or(u8::MAX) {
                0 => Ok(()),
                code => Err(Failure::Reported { code }),
            }
        })
    }

    async fn execute(&self, signals: &mut StopSignals) -> io::Result<ExitStatus> {
        let mut child = Command::new(&self.command[0]).args(&self.command[1..]).spawn()?;
        loop {
            let signal = tokio::select! {
                exit = child.wait() => return exit,
                signal = signals.next() => signal,
            };
            // A terminal sends Ctrl-C to the job itself.
            if signal == "SIGTERM"
                && let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?))
            {
                // It may have ended.
                let _ = kill_process(pid, Signal::TERM);
            }
        }
    }

    async fn report(&self, report: &Value) -> Result<(), Failure> {
        // A crontab has no variables that name the node.
        let (client, began) = (
            self.node.clone().or_node_of(&Settings::default()).client()?,
            Instant::now(),
        );
        loop {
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
}
