//! The inventory of a node: the work that no other node has.
//!
//! `leave --check` and a stop read it. Each node also shares and stores a rough version, so that the work can be named after
//! a crash, and when the node is forgotten.

mod following;
mod register;
mod rough;

use bellwether_config::endpoint::endpoint_of;
use bellwether_message::{Epoch, NodeId, ZoneName};
use serde::{Deserialize, Serialize};

pub(crate) use self::following::follow_inventories;
pub(crate) use self::register::Inventories;
use crate::durable::kept::KeptKind;
use crate::durable::uncaptured::Counted;
use crate::node::Node;

/// Number of items that a node shares. Further items are left out.
const MAX_ITEMS: usize = 64;

/// What one epoch of a node has. Nodes share and store it as this JSON: a new field needs a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Inventory {
    pub(crate) node: NodeId,
    pub(crate) epoch: Epoch,
    zone: Option<ZoneName>,
    is_ephemeral: bool,
    /// Whether it was taken at a clean stop. Then its numbers are exact.
    pub(crate) is_final: bool,
    /// Whether it is final, and the disk has not taken some of the work. Earlier releases saved what they counted as in memory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_unwritten: bool,
    pub(crate) items: Vec<Item>,
}

/// Work of one kind and name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Item {
    /// [`Messages`](KeptKind::Messages) are messages that a stream has yet to capture.
    pub(crate) kind: KeptKind,
    /// The work group or the instance. Empty for delayed messages.
    pub(crate) name: String,
    /// In a rough inventory, 0 stands for jobs that are done as fast as they come.
    pub(crate) count: u64,
    /// How many of them a crash would cost.
    pub(crate) in_memory: u64,
    /// Whether a node with the same name and an empty disk gets them back from copies.
    pub(crate) has_copies: bool,
    /// Whether the work group reads a stream.
    pub(crate) is_of_stream: bool,
    /// Whether they are dead letters among the node's messages on disk, which do not keep it from retiring.
    #[serde(skip)]
    pub(crate) is_in_feed: bool,
    /// Number of the jobs that have ended since the node started.
    #[serde(skip)]
    ended: u64,
}

impl Item {
    /// Work that is only in memory.
    pub(crate) fn new(kind: KeptKind, name: impl ToString, count: u64) -> Self {
        Self {
            kind,
            name: name.to_string(),
            count,
            in_memory: count,
            has_copies: false,
            is_of_stream: false,
            is_in_feed: false,
            ended: 0,
        }
    }

    /// Names the work with its number, after its node has gone.
    pub(crate) fn words(&self, is_exact: bool) -> String {
        let Self { kind, name, count, .. } = self;
        let number = match count {
            0 => "perhaps a few".to_owned(),
            _ if is_exact => count.to_string(),
            _ => format!("about {count}"),
        };
        match (kind, endpoint_of(name)) {
            (KeptKind::Jobs, Some(webhook)) => format!("jobs of the webhook {webhook} that were not done: {number}"),
            (KeptKind::Jobs, None) => format!("jobs of the work group {name} that were not done: {number}"),
            (KeptKind::DeadLetters, _) => format!("dead letters of the work group {name}: {number}"),
            (KeptKind::Delayed, _) => format!("delayed messages that were not published: {number}"),
            _ => format!("messages on `{name}` that a stream may not have captured: up to {count}"),
        }
    }

    pub(crate) fn is_of_group(&self) -> bool {
        matches!(self.kind, KeptKind::Jobs | KeptKind::DeadLetters)
    }
}

impl Node {
    /// The work that only this node has. The jobs of a stream go with the stream, but its dead letters do not.
    pub(crate) fn own_work(&self, counted: Counted) -> Vec<Item> {
        let mut items = self.count_work(counted);
        items.retain(|item| item.count > 0);
        items
    }

    /// Like [`own_work`](Self::own_work), with the work groups whose jobs have all ended.
    fn count_work(&self, counted: Counted) -> Vec<Item> {
        let mut items = Vec::new();
        for work in self.groups_state().own_work() {
            let holders = self.mesh().and_then(|mesh| mesh.copy_holders(work.instance));
            let has_copies = holders.is_some_and(|holders| !holders.is_empty());
            let letters = work.dead_letters + if has_copies { 0 } else { work.stored_letters };
            items.push(Item {
                in_memory: work.jobs_in_memory,
                has_copies,
                ended: work.ended,
                ..Item::new(KeptKind::Jobs, &work.group, work.jobs)
            });
            items.push(Item {
                in_memory: 0,
                is_of_stream: work.is_of_stream,
                is_in_feed: work.dead_letters == 0,
                ..Item::new(KeptKind::DeadLetters, &work.group, letters)
            });
        }
        let (delayed, in_memory) = self.messaging().later.count();
        items.push(Item {
            in_memory,
            ..Item::new(KeptKind::Delayed, "", delayed)
        });
        items.extend(self.uncaptured(counted).into_iter().map(|(instance, uncaptured)| Item {
            in_memory: uncaptured.in_memory,
            ..Item::new(KeptKind::Messages, instance, uncaptured.messages)
        }));
        items.retain(|item| item.count > 0 || item.ended > 0);
        items
    }

    /// The inventory of this epoch, as it is shared.
    pub(crate) fn inventory(&self, mut items: Vec<Item>, is_final: bool) -> Inventory {
        if items.len() > MAX_ITEMS {
            items.sort_by_key(|item| (item.is_of_group(), item.count == 0));
            items.truncate(MAX_ITEMS);
        }
        Inventory {
            node: self.id().clone(),
            epoch: self.epoch(),
            zone: self.mesh().and_then(|mesh| mesh.zone().cloned()),
            is_ephemeral: self.mesh().is_some_and(|mesh| mesh.is_ephemeral(self.id())),
            is_final,
            has_unwritten: is_final && items.iter().any(|item| item.in_memory > 0),
            items,
        }
    }
}
