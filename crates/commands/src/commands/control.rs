//! `bellwether reload`, `drain` and `leave`: make a node reload its configuration, or stop it cleanly and wait until it
//! has exited.

use std::convert::Infallible;
use std::io::IsTerminal;
use std::time::Duration;

use bellwether_client::{CallError, Client};
use clap::Args;
use serde::Deserialize;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::ask::{Method, NodeOptions};
use crate::failure::{Failure, print_stderr};
use crate::output::printable;
use crate::runtime::block_on;
use crate::table::Columns;

/// Time limit for the answer to a reload. The node may have to look up names or finish another reload first.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// Time limit for the answer to `drain` and `leave`. The longest drain that can be configured is an hour, and clients
/// have some seconds before it.
const STOP_TIMEOUT: Duration = Duration::from_secs(3600 + 60);
/// Time limit for the node to close its connections and exit after its answer.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);
/// Interval between queries of the progress, which is shown on a terminal only.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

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
    #[command(flatten)]
    node: NodeOptions,
}

/// Make a node leave the mesh and stop, without waiting for clients
#[derive(Debug, Args)]
pub(crate) struct Leave {
    /// Leave for good: the node and the members forget each other, so that its next start dials only its seeds
    #[arg(long)]
    forget: bool,
    #[command(flatten)]
    node: NodeOptions,
}

/// The response of the node, which it sends once it is done.
#[derive(Deserialize)]
struct Outcome {
    unconfirmed: Vec<String>,
    #[serde(default)]
    lost: u64,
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
        stop(&self.node, "/v1/drain", Some("`drain_timeout_ms`"))
    }
}

impl Leave {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let path = if self.forget { "/v1/leave?forget" } else { "/v1/leave" };
        stop(&self.node, path, None)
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
                never = print_progress(&client) => match never {},
            },
            false => request.await,
        };
        let answer = response.map_err(|err| match err {
            CallError::Lost { .. } => {
                let message = format!("{err}: the node exited before it had reported that its peers have everything");
                Failure::new(message).hint("Its log lists the lost messages.")
            }
            err => err.into(),
        })?;
        let outcome: Outcome = answer.parse()?;
        let _ = timeout(EXIT_TIMEOUT, client.unreachable()).await;
        if outcome.unconfirmed.is_empty() && outcome.lost == 0 {
            return answer.print_as("stopped");
        }
        answer.print(|| Ok(()))?;
        if outcome.lost > 0 {
            return Err(not_kept(outcome.lost));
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

/// Prints each stage once, forever. Prints nothing if the caller may not view the node.
async fn print_progress(client: &Client) -> Infallible {
    let mut ticks = interval(PROGRESS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut printed = String::new();
    loop {
        ticks.tick().await;
        let Ok(Progress { stage, to }) = client.get("/v1/stopping").await else {
            continue;
        };
        let message = match (stage.as_str(), to.is_empty()) {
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
