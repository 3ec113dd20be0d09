//! The snapshots of all nodes, which each publishes every second while it has subscribers.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_client::{CallError, Client, Member, MeshWatch};
use bellwether_message::views::Snapshot;
use bellwether_message::views::roster::{ListedMember, Liveness, near_members};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// Longest time to collect snapshots; up to twice as long if the connection to the node is lost meanwhile.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Snapshots of each node that are enough to stop waiting: rates are computed from two, and the first one may be late.
const PER_NODE: usize = 2;
/// Snapshots that may wait to be processed. When full, no more are read from the node.
const QUEUE_SIZE: usize = 64;
/// Time between two connection attempts.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

/// The members that send snapshots to a node: all but those of other zones.
pub(crate) async fn members(client: &Client) -> Result<Vec<Member>, CallError> {
    let all: Vec<ListedMember> = client.get("/v1/members").await?;
    Ok(near_members(&all).cloned().collect())
}

/// Passes on snapshots until each of these members has sent enough or is down, or the time is over. Returns the reason
/// if the connection is lost then.
pub(crate) async fn collect(
    client: &Client,
    members: &[Member],
    mut on_snapshot: impl FnMut(Snapshot),
) -> Result<Option<String>, CallError> {
    let up = members.iter().filter(|member| member.is_up());
    let mut missing: BTreeMap<_, _> = up.map(|member| (member.node.clone(), PER_NODE)).collect();
    let own = members.iter().find(|member| member.liveness() == Liveness::Own);
    let mut events = watch(client.clone()).await?;
    let mut deadline = Instant::now() + TIMEOUT;
    let last_deadline = deadline + TIMEOUT;
    let mut lost = None;
    while !missing.is_empty()
        && let Ok(Some(event)) = timeout_at(deadline, events.recv()).await
    {
        let snapshot = match event {
            Event::Snapshot(snapshot) => snapshot,
            Event::Lost(reason) => {
                lost = Some(reason);
                deadline = last_deadline.min(Instant::now() + TIMEOUT);
                continue;
            }
        };
        lost = None;
        if let Some(count) = missing.get_mut(&snapshot.node) {
            *count -= 1;
            if *count == 0 {
                missing.remove(&snapshot.node);
            }
        }
        if own.is_some_and(|own| own.node == snapshot.node) {
            for down in snapshot
                .members
                .iter()
                .filter(|member| member.liveness() == Liveness::Down)
            {
                missing.remove(&down.node);
            }
        }
        on_snapshot(*snapshot);
    }
    Ok(lost)
}

/// An event of the stream.
#[derive(Debug)]
pub(crate) enum Event {
    Snapshot(Box<Snapshot>),
    /// The connection is lost, for this reason. No snapshots arrive until it is restored.
    Lost(String),
}

/// Opens a stream of snapshots, which reconnects when the connection to the node is lost, and ends when the receiver is
/// dropped. An error here is final, so that it is reported before anything is drawn.
pub(crate) async fn watch(client: Client) -> Result<mpsc::Receiver<Event>, CallError> {
    let watch = client.watch_mesh().await?;
    let (sender, events) = mpsc::channel(QUEUE_SIZE);
    tokio::spawn(run(client, watch, sender));
    Ok(events)
}

/// Reads snapshots until the receiver is dropped.
async fn run(client: Client, watch: MeshWatch, events: mpsc::Sender<Event>) {
    let mut watching: Result<MeshWatch, CallError> = Ok(watch);
    loop {
        let message = match watching {
            Err(err) => err.to_string(),
            Ok(mut watch) => loop {
                match watch.next_json().await {
                    Err(loss) => break loss.to_string(),
                    Ok(json) => {
                        // Anything else comes from a newer node, or is the reason why the stream ends.
                        if let Ok(snapshot) = serde_json::from_slice(&json)
                            && events.send(Event::Snapshot(snapshot)).await.is_err()
                        {
                            return;
                        }
                    }
                }
            },
        };
        if events.send(Event::Lost(message)).await.is_err() {
            return;
        }
        tokio::time::sleep(RECONNECT_INTERVAL).await;
        watching = client.watch_mesh().await;
    }
}
