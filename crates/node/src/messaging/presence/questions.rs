//! What a node that watches rooms asks each node, and the answer. The asked node remembers nothing of the asker.

use std::collections::BTreeSet;

use bellwether_message::Epoch;
use serde::{Deserialize, Serialize};

use super::entry::{Entry, Room};

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Question {
    /// The epoch of the asked node.
    pub(super) epoch: Epoch,
    /// The version of the previous answer.
    pub(super) since: Option<u64>,
    /// The [buckets](Room::bucket) of the rooms whose changes are wanted.
    pub(super) buckets: BTreeSet<u32>,
    /// The rooms of which all entries are wanted.
    pub(super) rooms: Vec<Room>,
    /// Whether the answer may wait for a change.
    pub(super) waits: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Answer {
    /// The number of the node's changes that the asker has now.
    pub(super) version: u64,
    /// Whether changes are left out, so that the asker has to ask for all its rooms again.
    pub(super) has_gap: bool,
    /// The entries that have changed, by their numbers. `None`: it has left.
    pub(super) changes: Vec<(Room, u64, Option<Entry>)>,
    /// As many of the wanted rooms as fit.
    pub(super) rooms: Vec<(Room, Vec<Entry>)>,
}

impl Answer {
    pub(super) fn is_empty(&self) -> bool {
        !self.has_gap && self.changes.is_empty() && self.rooms.is_empty()
    }
}
