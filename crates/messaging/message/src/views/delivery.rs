//! Items of a subscription other than messages.

use serde::{Deserialize, Serialize};

use crate::{Epoch, Instance, NodeId};

/// Messages of one feed that will not arrive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap<Node = NodeId, Text = String> {
    /// Instance of the feed.
    pub instance: Instance,
    /// Node that the feed comes from.
    pub node: Node,
    /// Epoch of that node: a number that rises with each start.
    #[serde(default)]
    pub epoch: Epoch,
    /// Seq of the first missing message.
    pub first: u64,
    /// Seq of the last missing message.
    pub last: u64,
    /// Number of missing messages; an upper bound unless `exact`.
    pub count: u64,
    /// The cause: `slow_subscriber` (this program read too slowly), `disconnected` (the same, and the node ends the
    /// stream, which then resumes before the gap by itself), `link_overrun`, `backlog_overrun`, `restarted`,
    /// `unverified`, `unreachable`, `storage` or `purged`.
    pub cause: Text,
    /// Whether `count` is exact.
    pub exact: bool,
}

impl<Node> Gap<Node> {
    /// Whether the node ends the stream after this gap. The stream can then be resumed before it.
    pub fn is_disconnection(&self) -> bool {
        self.cause == "disconnected"
    }
}

/// The end of a feed: its node has stopped or restarted, or was given up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochEnded<Node = NodeId> {
    /// Instance of the feed.
    pub instance: Instance,
    /// Node that the feed comes from.
    pub node: Node,
    /// Epoch of that node which has ended.
    #[serde(default)]
    pub epoch: Epoch,
    /// Seq of the last message, or of the last one that is known if `tail_unknown`.
    pub last_seq: u64,
    /// Whether there may have been later messages, which are lost.
    pub tail_unknown: bool,
}

/// The end of a replay: new messages follow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Live<Nodes = Vec<NodeId>> {
    /// Instance that was replayed.
    pub instance: Instance,
    /// Number of replayed messages.
    pub replayed: u64,
    /// Nodes that have not answered. Their retained messages follow later.
    pub incomplete: Nodes,
}

/// The number of nodes on which a subscription is live: they send every message that matches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveReport {
    /// Nodes on which it is live, including the reporting node.
    pub live: usize,
    /// Known nodes, including the reporting node. Nodes that are down do not count.
    pub nodes: usize,
    /// Known nodes that have not confirmed the subscription yet.
    pub not_yet: Vec<NodeId>,
    /// Whether the reporting node has joined its mesh. If not, there may be nodes that it does not know yet. Their messages
    /// follow once they are linked.
    pub joined: bool,
}

impl LiveReport {
    /// Whether every matching message of the whole mesh is received from now on: the node has joined, and every known
    /// node has confirmed.
    pub fn is_complete(&self) -> bool {
        self.joined && self.not_yet.is_empty()
    }
}
