//! The ten instances of a node.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Instance, NodeId, Timestamp};

/// One of the ten instances on one node: totals since the node started, current sizes, and limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceInfo<Text: Ord = String> {
    /// The instance.
    pub instance: Instance,
    /// Purpose of the instance, in one phrase.
    #[serde(default)]
    pub purpose: Text,
    /// Messages accepted from local publishers.
    #[serde(default)]
    pub published: u64,
    /// Messages delivered to local subscriptions, once per subscription.
    #[serde(default)]
    pub delivered: u64,
    /// Messages sent to peers, once per peer.
    #[serde(default)]
    pub forwarded: u64,
    /// Messages accepted from peers.
    #[serde(default)]
    pub received: u64,
    /// Messages dropped or refused, by reason.
    #[serde(default)]
    pub dropped: BTreeMap<Text, u64>,
    /// Local subscriptions.
    #[serde(default)]
    pub subscriptions: usize,
    /// Messages that wait in the buffers of these subscriptions.
    #[serde(default)]
    pub queue_messages: usize,
    /// Messages in the longest of these buffers.
    #[serde(default)]
    pub deepest_queue_messages: usize,
    /// Fill level of the fullest of these buffers in percent, by messages or by bytes, whichever is higher.
    #[serde(default)]
    pub fullest_queue_percent: usize,
    /// Messages in the backlog, which is kept for peers and replays.
    #[serde(default)]
    pub backlog_messages: usize,
    /// Size of these messages, in bytes.
    #[serde(default)]
    pub backlog_bytes: usize,
    /// Largest payload that is accepted, in bytes.
    pub max_payload_bytes: usize,
    /// Most messages in the backlog.
    #[serde(default)]
    pub backlog_limit_messages: usize,
    /// Most bytes in the backlog.
    #[serde(default)]
    pub backlog_limit_bytes: usize,
    /// Most messages in the buffer of one subscription.
    #[serde(default)]
    pub queue_limit_messages: usize,
    /// Most bytes in the buffer of one subscription.
    #[serde(default)]
    pub queue_limit_bytes: usize,
    /// Policy for a subscription whose buffer is full: `drop_oldest` or `disconnect`.
    #[serde(default)]
    pub overflow: Text,
    /// Storage of published messages: `memory` or `disk`.
    #[serde(default)]
    pub storage: Text,
    /// Why messages are not on disk although they should be: `full`, `unwritable`, `failed`, `behind` or `in_memory`.
    /// `unreadable` if they are there, but cannot be read.
    #[serde(default)]
    pub storage_problem: Option<Text>,
    /// Size on disk in bytes.
    #[serde(default)]
    pub stored_bytes: u64,
    /// When the oldest message on disk was published.
    #[serde(default)]
    pub stored_since: Option<Timestamp>,
    /// Mean time in microseconds to write and sync a group of messages, since the node started.
    #[serde(default)]
    pub sync_us: u64,
    /// Names of files with damaged parts that were met when reading.
    #[serde(default)]
    pub damaged_files: Vec<String>,
    /// Whether messages that the disk lacks are being restored from the copies of other nodes.
    #[serde(default)]
    pub is_restoring: bool,
    /// Names of unknown files, which the node leaves alone.
    #[serde(default)]
    pub unknown_files: Vec<String>,
    /// Number of other nodes that are to keep a copy of the stored messages.
    #[serde(default)]
    pub copies_wanted: usize,
    /// Number of them that have everything.
    #[serde(default)]
    pub copies: usize,
    /// Names of the nodes that do not have everything yet.
    #[serde(default)]
    pub copies_behind: Vec<NodeId>,
    /// Size of the copies that the node keeps of others' messages, in bytes.
    #[serde(default)]
    pub copied_bytes: u64,
}
