//! `bellwether reload`, `drain` and `leave`: make a node reload its configuration, or stop it cleanly and wait until it
//! has exited. `bellwether forget`: gives up other nodes.

use std::convert::Infallible;
use std::io::IsTerminal;
use std::time::Duration;

use bellwether_client::{CallError, Client};
use bellwether_message::{NodeId, ZoneName};
use clap::Args;
use serde::Deserialize;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::ask::{Method, NodeOptions};
use crate::duration;
use crate::failure::{Failure, print_stderr};
use crate::output::{self, printable};
use crate::runtime::block_on;
use crate::table::Columns;

/// Time limit for the answer to a reload. The node may have to look up names or finish another reload first.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// Time limit for the answer to `drain` and `leave`. The drain and the copies can be given an hour each, and clients
/// have some seconds before them.
const STOP_TIMEOUT: Duration = Duration::from_secs(2 * 3600 + 60);
/// Time limit for the node to close its connections and exit after its answer.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);
/// Interval between queries of the progress, which is shown on a terminal only.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

const DRAIN_SETTING: &str = "`drain_timeout_ms`";
const FORCE_HINT: &str = "`bellwether leave --forget --force` goes all the same, and takes that along.";

const RELOADED: Columns = Columns("CHANGED NEEDS_RESTART UNCHANGED");

/// Reload a node's configuration and report what changed
#[derive(Debug, Args)]
pub(crate) struct Reload {
    #[command(flatten)]
    node: NodeOptions,
}

impl Reload {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let answer = self.node.post_with_timeout("/v1/reload", RELOAD_TIMEOUT)?;
        answer.print_row(RELOADED)
    }
}

/// Drain a node, stop it, and wait until it has exited
#[derive(Debug, Args)]
pub(crate) struct Drain {
    /// The node will be back within this time; until then its absence raises no warning [default: 10m]
    #[arg(long = "for", value_name = "DURATION", value_parser = duration::parse)]
    back_within: Option<Duration>,
    /// Stop all nodes of the mesh, and move no stream
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    node: NodeOptions,
}

/// Stop a node at once, or take its host out of the mesh for good
#[derive(Debug, Args)]
pub(crate) struct Leave {
    /// Retire: pass streams and copies to other nodes, then leave for good. The node and the members forget each other
    #[arg(long)]
    forget: bool,
    /// With --forget: take along what cannot be passed on
    #[arg(long, requires = "forget", conflicts_with = "check")]
    force: bool,
    /// Only say whether the node may retire, and what would move
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    node: NodeOptions,
}

/// Forget a member that has stopped or is down, and will not return
#[derive(Debug, Args)]
pub(crate) struct Forget {
    /// Name of the member
    #[arg(value_name = "MEMBER", required_unless_present_any = ["down", "zone"])]
    member: Option<NodeId>,
    /// Forget all members of the node's zone that are down
    #[arg(long, conflicts_with = "member")]
    down: bool,
    /// With --down: also if the node reaches no other, or more members are down than run
    #[arg(long, requires = "down", conflicts_with_all = ["member", "zone"])]
    force: bool,
    /// Forget another zone, with all its hosts
    #[arg(long, value_name = "ZONE", conflicts_with_all = ["member", "down"])]
    zone: Option<ZoneName>,
    #[command(flatten)]
    node: NodeOptions,
}

/// Something that a node keeps, and that the mesh would miss.
#[derive(Deserialize)]
struct Kept {
    fate: String,
    words: String,
}

/// Whether a node may retire.
#[derive(Deserialize)]
struct Check {
    may_go: bool,
    kept: Vec<Kept>,
}

/// A member that was forgotten.
#[derive(Deserialize)]
struct Forgotten {
    node: String,
    home_of: Vec<String>,
    #[serde(default)]
    left_behind: Vec<Kept>,
}

#[derive(Deserialize)]
struct AllForgotten {
    forgotten: Vec<Forgotten>,
}

/// The response of the node, which it sends once it is done.
#[derive(Deserialize)]
struct Outcome {
    unconfirmed: Vec<String>,
    #[serde(default)]
    lost: u64,
    #[serde(default)]
    left_behind: Vec<Kept>,
    #[serde(default)]
    copies_cut_short: Vec<String>,
    #[serde(default)]
    still_running: Vec<String>,
}

/// The progress of the node.
#[derive(Deserialize)]
struct Progress {
    stage: String,
    #[serde(default)]
    to: Vec<String>,
}

impl Drain {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let back_within = self.back_within.map(|time| format!("for={}ms", duration::millis(time)));
        let query = Vec::from_iter(back_within.into_iter().chain(self.all.then(|| "all".to_owned())));
        let path = format!("/v1/drain?{}", query.join("&"));
        stop(&self.node, path.trim_end_matches('?'), Some(DRAIN_SETTING))
    }
}

impl Leave {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match (self.forget, self.force) {
            _ if self.check => check(&self.node),
            (false, _) => stop(&self.node, "/v1/leave", None),
            (true, false) => stop(&self.node, "/v1/leave?forget", Some(DRAIN_SETTING)),
            (true, true) => stop(&self.node, "/v1/leave?forget&force", Some(DRAIN_SETTING)),
        }
    }
}

/// Prints what would become of all that a node keeps, and fails if it may not retire.
fn check(node: &NodeOptions) -> Result<(), Failure> {
    let answer = node.ask(Method::Get, "/v1/leave", "")?;
    let Check { may_go, kept } = answer.parse()?;
    answer.print(|| {
        let lines = kept.iter().map(|Kept { fate, words }| format!("{fate:6}  {words}"));
        lines
            .chain(may_go.then(|| "this node may go".to_owned()))
            .try_for_each(|line| output::print(&*printable(&line)))
    })?;
    match may_go {
        true => Ok(()),
        false => Err(Failure::new("this node cannot pass on all that it keeps").hint(FORCE_HINT)),
    }
}

impl Forget {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let Some(member) = self.member else {
            let query = match &self.zone {
                Some(zone) => format!("zone={zone}"),
                None if self.force => "down&force".to_owned(),
                None => "down".to_owned(),
            };
            let answer = self.node.ask(Method::Delete, &format!("/v1/members?{query}"), "")?;
            let AllForgotten { forgotten } = answer.parse()?;
            forgotten.iter().for_each(Forgotten::warn_of_losses);
            let names: Vec<&str> = forgotten.iter().map(|member| member.node.as_str()).collect();
            return match names.is_empty() {
                true if self.zone.is_some() => answer.print_as("forgotten"),
                true => answer.print_as("no member is down, except perhaps ephemeral ones, which need no forgetting"),
                false => answer.print_as(format_args!("forgotten: {}", printable(&names.join(", ")))),
            };
        };
        let answer = self.node.ask(Method::Delete, &format!("/v1/members/{member}"), "")?;
        answer.parse::<Forgotten>()?.warn_of_losses();
        answer.print_as("forgotten")
    }
}

impl Forgotten {
    fn warn_of_losses(&self) {
        let member = printable(&self.node);
        for Kept { words, .. } in &self.left_behind {
            print_stderr(format_args!("{member} had {}", printable(words)));
        }
        if !self.home_of.is_empty() {
            print_stderr(format_args!(
                "{member} is still the home of {}: `bellwether streams move --from {member} --lost` continues those with \
                 copies; `bellwether doctor` says what to do about the others",
                printable(&self.home_of.join(", "))
            ));
        }
    }
}

/// Stops a node by a request to `path`. `setting` is the configuration key that gives its peers more time, if there is
/// one.
fn stop(node: &NodeOptions, path: &str, setting: Option<&str>) -> Result<(), Failure> {
    block_on(async {
        let client = node.connect_with_timeout(STOP_TIMEOUT).await?;
        let request = node.send(&client, Method::Post, path, "");
        let response = match std::io::stderr().is_terminal() {
            true => tokio::select! {
                response = request => response,
                never = print_progress(&client, path.contains("forget")) => match never {},
            },
            false => request.await,
        };
        let answer = response.map_err(|err| match err {
            CallError::Lost { .. } => {
                let message = format!("{err}: the node exited before it had reported that its peers have everything");
                Failure::new(message).hint("Its log lists the lost messages.")
            }
            err if err.reason() == Some("cannot_retire") => Failure::from(err).hint(FORCE_HINT),
            err => err.into(),
        })?;
        let outcome: Outcome = answer.parse()?;
        let _ = timeout(EXIT_TIMEOUT, client.unreachable()).await;
        for Kept { words, .. } in &outcome.left_behind {
            print_stderr(printable(words));
        }
        let lists = [&outcome.unconfirmed, &outcome.copies_cut_short, &outcome.still_running];
        if outcome.lost == 0 && lists.iter().all(|list| list.is_empty()) {
            return answer.print_as("stopped");
        }
        answer.print(|| Ok(()))?;
        if outcome.lost > 0 {
            return Err(not_kept(outcome.lost));
        }
        if !outcome.copies_cut_short.is_empty() {
            return Err(not_copied(&printable(&outcome.copies_cut_short.join(", "))));
        }
        if !outcome.still_running.is_empty() {
            let nodes = printable(&outcome.still_running.join(", ")).into_owned();
            let hint = "They are part of another program, or did not answer. Stop each on its host.";
            return Err(Failure::new(format!("stopped, but these nodes go on running: {nodes}")).hint(hint));
        }
        Err(not_confirmed_by(&printable(&outcome.unconfirmed.join(", ")), setting))
    })
}

/// The failure of a node that stopped, and could not write this many of the messages that waited in its memory.
pub(crate) fn not_kept(lost: u64) -> Failure {
    let hint = "The log of the node has the cause, and what they waited for. Let it write its data directory, and leave \
                space there for its backlogs.";
    Failure::new(format!(
        "stopped, but up to {lost} waiting messages could not be written, and are lost"
    ))
    .hint(hint)
}

/// The failure of a node that stopped while `streams` were being copied to nodes that stay.
pub(crate) fn not_copied(streams: &str) -> Failure {
    let hint = "Keep the data directory until `bellwether streams` shows them with all their copies, or start the node again. \
                To give copies more time, raise `copy_timeout_ms`.";
    Failure::new(format!(
        "stopped before these streams were copied to another node: {streams}"
    ))
    .hint(hint)
}

/// The failure of a node that stopped before `nodes` had confirmed everything. `setting` names the setting that gives
/// the nodes more time, if there is one.
pub(crate) fn not_confirmed_by(nodes: &str, setting: Option<&str>) -> Failure {
    let remedy = match setting {
        Some(setting) => format!("To give them more time, raise {setting}."),
        None => "To wait until they have everything, use `bellwether drain`.".to_owned(),
    };
    let message = format!("stopped, but not everything was confirmed by {nodes}");
    Failure::new(message).hint(format!("Messages that they had not received are lost. {remedy}"))
}

/// Such as `3 left: the stream orders moves to another node`.
fn what_is_left(Check { mut kept, .. }: Check) -> Option<String> {
    kept.retain(|kept| kept.fate != "stays");
    Some(format!("{} left: {}", kept.len(), printable(&kept.first()?.words)))
}

/// Prints each stage once, forever. Prints nothing if the caller may not view the node.
async fn print_progress(client: &Client, retires: bool) -> Infallible {
    let mut ticks = interval(PROGRESS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut printed = String::new();
    loop {
        ticks.tick().await;
        let Ok(Progress { stage, to }) = client.get("/v1/stopping").await else {
            continue;
        };
        let message = match (stage.as_str(), to.is_empty()) {
            ("running", _) if retires => match client.get("/v1/leave").await.ok().and_then(what_is_left) {
                Some(left) => left,
                None => continue,
            },
            ("telling_clients", _) => "asking clients to switch to other nodes".to_owned(),
            ("handing_over", true) => "all peers have confirmed everything".to_owned(),
            ("handing_over", false) => format!("waiting for confirmation by {}", printable(&to.join(", "))),
            _ => continue,
        };
        if message != printed {
            print_stderr(&message);
            printed = message;
        }
    }
}
