//! The earlier epochs of a node, as other nodes keep them for the time when it cannot be asked any more.

use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_message::{Epoch, Timestamp};
use serde::{Deserialize, Serialize};

/// Maximum number of epochs that are kept of a node. When full, the oldest goes: a reader that has missed it is not told.
const MAX_EPOCHS: usize = 16;

/// Epochs of one node, the oldest first, each with a time by which it had ended. In JSON, each is a pair of numbers, with the
/// time in milliseconds since 1970.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedEpochs(Vec<(Epoch, i64)>);

impl EndedEpochs {
    /// The earlier epochs of the node of a broker, by its clock. An epoch is never lower than the time of its start, so each
    /// dates the end of the previous epoch.
    pub fn of(broker: &Broker) -> impl Iterator<Item = (Epoch, Timestamp)> {
        let next = broker.earlier_epochs().chain([broker.source().epoch]).skip(1);
        let ends = next.map(|next| Timestamp::from_millis(i64::try_from(next.0).unwrap_or(i64::MAX)));
        broker
            .earlier_epochs()
            .zip(ends)
            .filter(|(epoch, _)| !broker.has_continued(*epoch))
    }

    /// Adds epochs. An epoch that is known keeps its time.
    pub fn add(&mut self, further: impl IntoIterator<Item = (Epoch, Timestamp)>) {
        self.0
            .extend(further.into_iter().map(|(epoch, end)| (epoch, end.as_millis())));
        self.0.sort_by_key(|(epoch, _)| *epoch);
        self.0.dedup_by_key(|(epoch, _)| *epoch);
        self.0.drain(..self.0.len().saturating_sub(MAX_EPOCHS));
        self.0.shrink_to_fit();
    }

    /// The epochs with their ends.
    pub fn iter(&self) -> impl Iterator<Item = (Epoch, Timestamp)> {
        self.0.iter().map(|(epoch, end)| (*epoch, Timestamp::from_millis(*end)))
    }

    /// The epochs with their ends by a clock that is `ahead`.
    pub fn by_clock(&self, ahead: Duration) -> impl Iterator<Item = (Epoch, Timestamp)> {
        self.iter().map(move |(epoch, end)| (epoch, end.after(ahead)))
    }

    /// Whether no epoch is known.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<(Epoch, Timestamp)> for EndedEpochs {
    fn from_iter<I: IntoIterator<Item = (Epoch, Timestamp)>>(epochs: I) -> Self {
        let mut this = Self::default();
        this.add(epochs);
        this
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_epochs_stay_with_the_time_that_was_known_first() {
        let ended = |epoch, ms| (Epoch(epoch), Timestamp::from_millis(ms));
        let mut epochs = EndedEpochs::from_iter([ended(100, 7)]);
        epochs.add((1..=100).rev().map(|epoch| ended(epoch, 9)));
        let older = (101 - MAX_EPOCHS as u64..100).map(|epoch| ended(epoch, 9));
        assert!(epochs.iter().eq(older.chain([ended(100, 7)])));
    }
}
