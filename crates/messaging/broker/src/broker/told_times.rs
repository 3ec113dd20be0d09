//! The age of a message, without comparing the clocks of two hosts.
//!
//! A node that sends a request late tells what its clock shows by then. The timestamp of the request comes from the same clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{Envelope, Instance, NodeId, Place, Timestamp};

use super::Broker;

/// The most feeds whose time is kept. Beyond that, the one with the oldest time is forgotten.
const MAX_FEEDS: usize = 4096;

/// What the clock of a node showed when its feed had come to some place. It says nothing about later messages: the clock may have been
/// set back before them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ToldTime {
    /// The newest message of the feed.
    pub through: Place,
    /// The time.
    pub time: Timestamp,
}

pub(super) type ToldTimes = BTreeMap<(NodeId, Instance), ToldTime>;

impl Broker {
    /// Lets a new broker, which only relays messages, keep the times that it is told in the broker of its node.
    #[must_use]
    pub fn sharing_times_with(mut self, of_node: &Self) -> Self {
        if let Some(inner) = Arc::get_mut(&mut self.inner) {
            inner.told_times = of_node.inner.told_times.clone();
        }
        self
    }

    /// The time of this node's own feed.
    pub fn time_to_tell(&self, instance: Instance) -> ToldTime {
        let through = Place {
            epoch: self.source().epoch,
            seq: self.head(instance),
        };
        let time = self.timestamp();
        ToldTime { through, time }
    }

    /// Keeps the time of another node's feed, unless a newer one is known. Call it before the messages that follow it are delivered.
    pub fn on_time_told(&self, node: &NodeId, instance: Instance, told: ToldTime) {
        let mut times = self.inner.told_times.lock();
        let known = times.entry((node.clone(), instance)).or_insert(told);
        *known = told.max(*known);
        if times.len() > MAX_FEEDS {
            let others = times.iter().filter(|((other, _), _)| other != node);
            let oldest = others.min_by_key(|(_, told)| told.time).map(|(feed, _)| feed.clone());
            oldest.and_then(|feed| times.remove(&feed));
        }
    }

    /// A time that the node of a message has told after publishing it.
    pub fn time_told_after(&self, message: &Envelope) -> Option<ToldTime> {
        let source = message.source();
        let place = Place {
            epoch: source.epoch,
            seq: message.seq(),
        };
        let feed = (source.node.clone(), message.instance());
        let told = self.inner.told_times.lock().get(&feed).copied();
        told.filter(|told| place <= told.through)
    }

    /// How old a message is at least.
    pub fn least_age(&self, message: &Envelope) -> Duration {
        let later = match message.source().node == self.source().node {
            true => Some(self.timestamp()),
            false => self.time_told_after(message).map(|told| told.time),
        };
        later.map_or(Duration::ZERO, |later| later.since(message.timestamp()))
    }
}
