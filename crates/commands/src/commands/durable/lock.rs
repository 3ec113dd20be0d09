//! `bellwether lock`: runs a command on one host at a time.

mod command;

use std::ffi::OsString;
use std::fmt::Display;
use std::io::IsTerminal;
use std::time::Duration;

use anyhow::{Context, anyhow};
use bellwether::config::host_name;
use bellwether::streams::Bucket;
use bellwether_client::bus::{Claim, Contender, KeyFailure};
use bellwether_client::{CallError, Client, PublishError};
use clap::Args;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use self::command::LockedCommand;
use crate::connect::ConnectOptions;
use crate::duration;
use crate::failure::{Failure, end_with, print_stderr, print_warnings};
use crate::lock_notes::Note;
use crate::output::printable;
use crate::program::Guard;
use crate::runtime::block_on;
use crate::settings::Settings;

const BUCKET: &str = Contender::BUCKET;

/// Run a command on one host at a time
#[derive(Debug, Args)]
pub(crate) struct Lock {
    /// Name of the lock: a key in the bucket `locks`
    #[arg(value_parser = key)]
    name: String,
    /// The program and its arguments, run without a shell
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<OsString>,
    /// If the lock is held, exit with 1 instead of waiting
    #[arg(short, long)]
    nonblock: bool,
    /// Wait at most this long for the lock, such as `30s`, and then exit with 1
    #[arg(short, long, value_name = "TIME", value_parser = wait_limit, conflicts_with_all = ["nonblock", "at_least"])]
    wait: Option<Duration>,
    /// Exit with this code in place of 1 if the lock is held
    #[arg(short = 'E', long, value_name = "CODE", conflicts_with = "at_least")]
    conflict_exit_code: Option<u8>,
    /// Keep the lock for this long, such as `1m`, even if the command ends sooner. If the lock is held, exit with 0,
    /// or with 1 if the command has failed under it
    #[arg(long, value_name = "TIME", value_parser = duration::parse, conflicts_with = "nonblock")]
    at_least: Option<Duration>,
    #[command(flatten)]
    node: ConnectOptions,
}

impl Lock {
    pub(crate) fn run(self) -> Result<(), Failure> {
        block_on(async {
            let (guard, mut lease) = match self.prepare().await {
                Ok(Some(held)) => held,
                not_held => {
                    let has_failed = not_held.is_err();
                    Note::NotRun { has_failed }.write();
                    return not_held.map(drop);
                }
            };
            self.note_of_run(&lease).write();
            let mut command = match LockedCommand::start(&guard, &self.command, lease.revision()) {
                Ok(command) => command,
                Err(failure) => {
                    lease.note_not_begun();
                    self.release(&mut lease).await;
                    return Err(failure);
                }
            };
            // Nothing is printed while the command runs: a full pipe would block the renewals, and the command's end.
            let (why, is_lost) = tokio::select! {
                biased;
                ended = command.wait() => match ended {
                    Ok(ended) => {
                        if ended.is_err() {
                            lease.note_failure();
                        }
                        self.release(&mut lease).await;
                        return ended;
                    }
                    Err(why) => (why, false),
                },
                why = lease.keep() => {
                    let words = format!("the command was ended, since the lock `{}` is lost", self.name);
                    (anyhow!(why).context(words), true)
                }
            };
            command.end(lease.safe_until()).await;
            if !is_lost {
                lease.note_failure();
                self.release(&mut lease).await;
            }
            Err(why.into())
        })
    }

    /// Connects, and [takes](Self::take) the lock. `None` if the command is skipped.
    async fn prepare(&self) -> Result<Option<(Guard, Contender)>, Failure> {
        // A crontab has no variables that name the node.
        let node = self.node.clone().or_node_of(&Settings::default());
        let client = node.client_with(|options| options.answer_timeout(Contender::ANSWER_WITHIN))?;
        client.reach().await?;
        let guard = Guard::start()?;
        let warning = without_failover(&client).await;
        let holder = format!("{}, process {}", host_name(), std::process::id());
        let contender = (client.bus()).contender(&self.name, &holder, self.at_least.unwrap_or_default());
        let mut lease = contender.context("cannot take the lock")?;
        if !self.take(&mut lease).await? {
            return Ok(None);
        }
        print_warnings(warning);
        Ok(Some((guard, lease)))
    }

    async fn release(&self, lease: &mut Contender) {
        let stays = |why| format!("the lock `{}` stays until it expires: {why}", self.name);
        print_warnings(lease.release().await.err().map(stays));
    }

    /// Hosts that wait for a lock all run the command, one after the other.
    fn note_of_run(&self, lease: &Contender) -> Note {
        match self.nonblock || self.at_least.is_some() {
            true => Note::RanForAll {
                lock: self.name.clone(),
                revision: lease.revision(),
            },
            false => Note::Ran,
        }
    }

    /// Takes the lock. False if another host has run the command, or is running it, and that is enough.
    async fn take(&self, lease: &mut Contender) -> Result<bool, Failure> {
        let name = &self.name;
        let (mut printed, began) = (String::new(), Instant::now());
        let mut may_have_taken = false;
        loop {
            let claim = lease.take().await;
            let has_time = self.wait.is_none_or(|limit| began.elapsed() < limit);
            let waits = !self.nonblock && self.at_least.is_none() && has_time;
            let reason = match claim {
                Ok(Claim::Held) => return Ok(true),
                Ok(Claim::Free) => continue,
                Ok(Claim::HeldBy { holder, has_failed }) if self.at_least.is_some() => {
                    return skip(name, &holder, has_failed).map(|()| false);
                }
                Ok(Claim::HeldBy { holder, .. }) if waits => format!("it is held by {holder}"),
                Ok(Claim::HeldBy { holder, .. }) => {
                    let words = format!("the lock `{name}` is held by {}", printable(&holder));
                    let Some(code) = self.conflict_exit_code else {
                        return Err(Failure::new(words));
                    };
                    // The caller expects this, and cron mails all output.
                    return end_with(code).map(|()| false);
                }
                Err(KeyFailure {
                    cause,
                    may_heal,
                    is_uncertain,
                }) => {
                    // If the write has had its effect, the other hosts leave the command to this host.
                    may_have_taken |= is_uncertain;
                    let goes_on = waits || (may_have_taken && began.elapsed() < 2 * Contender::ANSWER_WITHIN);
                    match cause.downcast_ref().and_then(PublishError::call) {
                        Some(call) if goes_on && may_heal => call.to_string(),
                        call => {
                            if call.is_some_and(needs_operator) {
                                Note::Refused.write();
                            }
                            return Err(not_taken(name, call, &cause));
                        }
                    }
                }
            };
            if waits && reason != printed {
                print_stderr(format_args!("waiting for the lock `{name}`: {}", printable(&reason)));
                printed = reason;
            }
            sleep(Contender::PAUSE).await;
        }
    }
}

/// Leaves the command to the holder of the lock. That must not look like a success if it has failed there.
fn skip(name: &str, holder: &str, has_failed: bool) -> Result<(), Failure> {
    let words = format!("skipped: the lock `{name}` is held by {}", printable(holder));
    if has_failed {
        let hint = format!("To run it again now, free the lock: `bellwether kv unset {BUCKET} {name}`");
        return Err(Failure::new(words).hint(hint));
    }
    // Cron mails all output.
    if std::io::stderr().is_terminal() {
        print_stderr(words);
    }
    Ok(())
}

/// A duration, or seconds without a unit, as `flock` takes them.
fn wait_limit(text: &str) -> Result<Duration, String> {
    let seconds = text
        .parse()
        .ok()
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.map_or_else(|| duration::parse(text), Ok)
}

fn key(text: &str) -> Result<String, String> {
    let topic = Bucket::new(BUCKET).and_then(|bucket| bucket.topic(text));
    topic.map(|_| text.to_owned()).map_err(bellwether_text::with_causes)
}

/// The warning for a bucket without failover. `None` also if the node does not say, as to a token without `look`.
async fn without_failover(client: &Client) -> Option<String> {
    let bucket: Value = client.get(&format!("/v1/kv/{BUCKET}")).await.ok()?;
    let failover = Some(&bucket["failover"]).filter(|failover| failover["on"] == false)?;
    let (home, words) = (bucket["home"].as_str()?, failover["words"].as_str()?);
    Some(format!(
        "all locks depend on the node {home}, since failover of the bucket `{BUCKET}` is {words}"
    ))
}

/// Whether no later attempt would work either, so that the job must page at once.
fn needs_operator(err: &CallError) -> bool {
    matches!(err, CallError::Misconfigured { .. })
        || matches!(err.reason(), Some("denied" | "unauthenticated" | "unknown_bucket"))
}

fn not_taken(name: &str, call: Option<&CallError>, err: &dyn Display) -> Failure {
    let words = format!("cannot take the lock `{name}`");
    match call.and_then(CallError::reason) {
        // If it were created here, each side of a cut would create its own.
        Some("unknown_bucket") => Failure::new(format!("{words}: there is no bucket `{BUCKET}`"))
            .hint(format!("Create it once, on one host: `bellwether kv create {BUCKET}`")),
        _ => Failure::new(format!("{words}: {err}")),
    }
}
