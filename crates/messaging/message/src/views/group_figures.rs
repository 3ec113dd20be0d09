//! The state of a group, for people and monitoring.

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The state of a group among the messages of one node, or the sum over several nodes. Counts begin with the node's
/// start.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GroupFigures {
    /// Messages that wait to be handed out, also those that have failed before.
    pub pending: u64,
    /// Jobs that are handed out and not answered.
    pub unacknowledged: u64,
    /// Messages that are done.
    pub acknowledged: u64,
    /// Deliveries after the first one of a message.
    pub redelivered: u64,
    /// Messages that became dead letters.
    pub dead: u64,
    /// Dead letters of an instance in memory that are kept on disk until they are sent again. They count over restarts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_kept: Option<u64>,
    /// Dead letters whose messages are still not done, in any instance or stream. They count over restarts. `None` if there
    /// are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_open: Option<u64>,
    /// Messages that were deleted by retention, or dropped from memory, before they were done. It is an upper bound:
    /// which of the deleted messages matched is no longer known. After a crash, it begins with the number of messages
    /// that were last noted as waiting in memory.
    pub deleted: u64,
    /// Publishing time of the oldest message that is not done.
    pub oldest: Option<Timestamp>,
    /// How close that message is to deletion by retention, from 0 to 1.
    pub retention_used: Option<f64>,
    /// Number of workers.
    pub workers: u32,
    /// How far a group of a stream is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<GroupProgress>,
}

/// How far a group is in its stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GroupProgress {
    /// All messages up to this number are done.
    pub done: u64,
    /// Highest number that was handed out.
    pub handed_out: u64,
    /// Number of deliveries since the home has started.
    pub deliveries: u64,
    /// Messages among the pending ones that were handed out before.
    pub again: u64,
}

// No ratio is ever NaN.
impl Eq for GroupFigures {}

impl GroupFigures {
    /// Adds the counters of another node.
    pub fn add(&mut self, other: &Self) {
        // Another node may have sent any numbers, so the sums must not overflow.
        for (sum, further) in [
            (&mut self.pending, other.pending),
            (&mut self.unacknowledged, other.unacknowledged),
            (&mut self.acknowledged, other.acknowledged),
            (&mut self.redelivered, other.redelivered),
            (&mut self.dead, other.dead),
            (&mut self.deleted, other.deleted),
        ] {
            *sum = sum.saturating_add(further);
        }
        for (sum, further) in [
            (&mut self.dead_kept, other.dead_kept),
            (&mut self.dead_open, other.dead_open),
        ] {
            *sum = sum.take().into_iter().chain(further).reduce(u64::saturating_add);
        }
        self.workers = self.workers.saturating_add(other.workers);
        self.oldest = self.oldest.into_iter().chain(other.oldest).min();
        let used = self.retention_used.into_iter().chain(other.retention_used);
        self.retention_used = used.reduce(f64::max);
        // Only the home of the stream has it.
        self.progress = self.progress.or(other.progress);
    }
}
