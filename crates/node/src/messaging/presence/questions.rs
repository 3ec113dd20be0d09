//! What a node that watches rooms asks each node, and the answer. The asked node remembers nothing of the asker.

use bellwether_message::Epoch;
use serde::{Deserialize, Serialize};

use super::entry::{BUCKETS, Entry, Room};

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Question {
    /// The epoch of the asked node.
    pub(super) epoch: Epoch,
    /// The version of the previous answer.
    pub(super) since: Option<u64>,
    /// Always empty. Nodes of 0.9.0 cannot read a question without this field.
    #[serde(skip_deserializing)]
    pub(super) buckets: [u32; 0],
    /// The [buckets](Room::bucket) of the rooms whose changes are wanted, in a size that does not grow with the rooms.
    pub(super) bits: BucketBits,
    /// The rooms of which all entries are wanted.
    pub(super) rooms: Vec<Room>,
    /// Whether the answer may wait for a change.
    pub(super) waits: bool,
}

impl Question {
    pub(super) fn wants_changes_in(&self, room: &Room) -> bool {
        let bucket = room.bucket();
        self.bits.0[bucket as usize / 64] & 1 << (bucket % 64) != 0
    }
}

/// One bit for each bucket.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct BucketBits([u64; BUCKETS as usize / 64]);

impl FromIterator<u32> for BucketBits {
    fn from_iter<I: IntoIterator<Item = u32>>(buckets: I) -> Self {
        let mut bits = Self::default();
        for bucket in buckets {
            bits.0[bucket as usize / 64] |= 1 << (bucket % 64);
        }
        bits
    }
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
    /// Always true. Without it, nodes of 0.9.0 also list all their buckets in each question.
    #[serde(skip_deserializing)]
    pub(super) reads_bits: bool,
}

impl Answer {
    pub(super) fn is_empty(&self) -> bool {
        !self.has_gap && self.changes.is_empty() && self.rooms.is_empty()
    }
}
