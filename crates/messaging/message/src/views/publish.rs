//! Answers to publishers.

use serde::{Deserialize, Serialize};

use crate::{Instance, LaterId, NodeId, Timestamp, Topic};

/// The outcome of a message at one peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerOutcome<Outcome = String> {
    /// The peer.
    pub node: NodeId,
    /// Whether the peer holds the message: `confirmed`, `timed_out` or `lost`.
    pub outcome: Outcome,
}

/// A message that a node publishes later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaterMessage {
    /// Id with which it can be cancelled.
    pub id: LaterId,
    /// When it is due, by the clock of the node's host.
    pub due: Timestamp,
    /// The instance to publish in.
    pub instance: Instance,
    /// The topic to publish to.
    pub topic: Topic,
    /// Event tag of the message.
    pub event: String,
    /// Size of its payload in bytes.
    pub payload_bytes: usize,
    /// Name of the principal that has published it.
    pub publisher: String,
    /// The node that publishes it. Nodes always name it.
    #[serde(default)]
    pub node: Option<NodeId>,
}
