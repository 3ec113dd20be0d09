//! What a node knows of its own earlier epochs, so that readers can be told what has ended with them.

use bellwether_message::{Epoch, Instance, Timestamp};
use serde::{Deserialize, Serialize};

use super::Broker;

/// An earlier epoch of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EarlierEpoch {
    /// Its number.
    pub epoch: Epoch,
    /// The ends of its feeds, by the index of the instance. Empty if they are unknown, as after a crash.
    pub ends: Vec<FeedEnd>,
}

/// The end of a feed whose node has stopped cleanly. It is stored and sent as this JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedEnd {
    /// The last seq; 0 if the feed is empty.
    pub last: u64,
    /// No message of the feed has a later timestamp, in milliseconds since 1970.
    latest_ms: i64,
}

impl FeedEnd {
    /// Whether all messages of the feed have earlier timestamps.
    pub fn is_before(&self, time: Timestamp) -> bool {
        self.latest_ms < time.as_millis()
    }
}

impl Broker {
    /// Sets the earlier epochs of this node, the oldest first. Only the first call counts.
    pub fn set_earlier_epochs(&self, earlier: Vec<EarlierEpoch>) {
        let _ = self.inner.earlier.set(earlier);
    }

    /// The earlier epochs of this node, the oldest first.
    pub fn earlier_epochs(&self) -> impl Iterator<Item = Epoch> {
        self.inner
            .earlier
            .get()
            .into_iter()
            .flatten()
            .map(|earlier| earlier.epoch)
    }

    /// The known ends of this node's earlier feeds in an instance.
    pub fn earlier_ends(&self, instance: Instance) -> impl Iterator<Item = (Epoch, FeedEnd)> {
        let all = self.inner.earlier.get().into_iter().flatten();
        all.filter_map(move |earlier| Some((earlier.epoch, *earlier.ends.get(instance.index())?)))
    }

    /// The ends of the present feeds, by the index of the instance. Call it once publishes are refused.
    pub fn feed_ends(&self) -> Vec<FeedEnd> {
        let end_of = |instance| {
            let backlog = &self.exchange(instance).lock().backlog;
            let (last, latest_ms) = (backlog.head(), backlog.latest().as_millis());
            FeedEnd { last, latest_ms }
        };
        Instance::ALL.map(end_of).into()
    }
}
