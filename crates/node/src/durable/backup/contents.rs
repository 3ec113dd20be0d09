//! Finds out whether this node knows everything that a backup of its mesh must have.
//!
//! A node learns the definitions of its mesh only some time after it has joined, or after a partition has ended. And it
//! notices only after some seconds that it is cut off. So it asks the other members which names they know.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_config::endpoint::endpoint_of;
use bellwether_mesh::{Lane, Mesh, NoAnswer, Subject};
use bellwether_message::NodeId;
use bellwether_work::Groups;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::durable::streams::Streams;
use crate::internals::Internals;
use crate::messaging::event_types::EventTypes;
use crate::node::Node;

/// Asks a node for the names of everything that it would save.
const CONTENTS: Subject<(), BTreeSet<Name>> =
    Subject::new("backup_contents", Lane::Urgent).within(Duration::from_secs(3));
/// Longest wait for the first join, and for definitions that other members have.
const KNOWN_WITHIN: Duration = Duration::from_secs(10);
/// Pause between two checks.
const PAUSE: Duration = Duration::from_millis(250);

/// Names something that a backup has.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Name {
    /// `stream`, `work group` or `event type`. Nodes compare these words, so they never change.
    kind: String,
    name: String,
}

/// Why a node cannot tell what a backup of its mesh must have.
#[derive(Debug, thiserror::Error)]
#[error(
    "the node `{node}` {cause}, so it cannot tell which streams, work groups and event types there are: take the backup at \
     another node, or see `bellwether doctor`"
)]
pub struct ContentsUnknown {
    node: NodeId,
    cause: Cause,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error("has not joined its mesh")]
    NotJoined,
    #[error("is cut off from its mesh")]
    CutOff,
    #[error("has not learned of the {} `{}` yet", .0.kind, .0.name.escape_debug())]
    Behind(Name),
}

impl Node {
    /// Answers the members at which a backup begins.
    pub(crate) fn answer_backup_contents(&self) {
        let Some(mesh) = self.mesh() else { return };
        // The mesh must not keep the whole node alive, which has the lock of the data directory.
        let (streams, groups, types) = (self.streams(), self.groups_state().clone(), self.event_types().clone());
        mesh.answer(&CONTENTS, move |()| {
            std::future::ready(Some(names_in(&streams, &groups, &types)))
        });
    }
}

impl Internals<'_> {
    /// Waits until this node knows all streams, work groups and event types that the members within its reach know. Fails
    /// after about ten seconds, or at once if the node is cut off.
    pub async fn await_backup_contents(self) -> Result<(), ContentsUnknown> {
        let Some(mesh) = self.node.mesh() else { return Ok(()) };
        let (until, mut lacking) = (Instant::now() + KNOWN_WITHIN, None::<BTreeSet<Name>>);
        loop {
            let cause = if !mesh.has_joined() {
                Cause::NotJoined
            } else if let Some(mut names) = names_at_others(mesh).await {
                // Only names from the first answers count: in a busy mesh, some definition is always on its way.
                let own = names_in(&self.node.streams(), self.node.groups_state(), self.node.event_types());
                names.retain(|name| !own.contains(name) && lacking.as_ref().is_none_or(|before| before.contains(name)));
                match lacking.insert(names).first() {
                    Some(name) => Cause::Behind(name.clone()),
                    None => return Ok(()),
                }
            } else {
                Cause::CutOff
            };
            if Instant::now() >= until || (mesh.has_joined() && mesh.is_cut_off()) {
                let node = self.node.id().clone();
                return Err(ContentsUnknown { node, cause });
            }
            sleep(PAUSE).await;
        }
    }
}

fn names_in(streams: &Streams, groups: &Groups, types: &EventTypes) -> BTreeSet<Name> {
    let name = |kind: &str, name: &str| Name {
        kind: kind.to_owned(),
        name: name.to_owned(),
    };
    let (streams, groups, types) = (streams.list(), groups.settings(), types.list());
    let streams = streams.iter().map(|stream| name("stream", stream.name.as_str()));
    let groups = groups.keys().filter(|group| endpoint_of(group.as_str()).is_none());
    let groups = groups.map(|group| name("work group", group.as_str()));
    let types = types.iter().map(|known| name("event type", known.name()));
    streams.chain(groups).chain(types).collect()
}

/// The names that the other members know. `None` if there are other members, and none of them answers.
async fn names_at_others(mesh: &Mesh) -> Option<BTreeSet<Name>> {
    let (answers, mut missing) = mesh.ask_all(&CONTENTS, mesh.recent_others(), &()).all().await;
    missing.retain(|_, reason| *reason != NoAnswer::Away);
    let is_reached = !answers.is_empty() || missing.is_empty();
    let names = answers.into_values().flatten().collect();
    (is_reached && !mesh.is_cut_off()).then_some(names)
}
