//! A link's seat in the queue groups of this node's feed.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bellwether_message::{Instance, Pattern, Source};

use super::{Broker, Exchange};

/// The seat by which a link takes part in the queue groups of one instance. Once it is dropped, the peer is no longer
/// chosen. Earlier choices remain for the peer's next link: as long as the backlog has their messages, or, for an
/// instance on disk, the newest ones.
#[derive(Debug)]
pub struct QueueSeat {
    exchange: Arc<Exchange>,
    peer: Arc<Source>,
    number: u64,
}

impl Broker {
    /// Creates the seat by which a link to `peer` takes part in the queue groups of this node's feed.
    pub fn queue_seat(&self, instance: Instance, peer: Arc<Source>) -> QueueSeat {
        QueueSeat {
            exchange: self.exchange(instance).clone(),
            peer,
            number: self.inner.seats.fetch_add(1, Ordering::Relaxed),
        }
    }
}

impl QueueSeat {
    /// Joins a queue group in which the peer has subscriptions. Returns the newest seq; the peer may be chosen for
    /// later ones.
    pub fn join(&self, pattern: &Pattern) -> u64 {
        let mut state = self.exchange.lock();
        state.change_queue_group(pattern, |queue_group| {
            queue_group.add_seat(self.number, self.peer.clone())
        });
        state.backlog.head()
    }

    /// Leaves a queue group in which the peer has no more subscriptions. Returns the newest seq; the peer may have been
    /// chosen for this and earlier ones.
    pub fn leave(&self, pattern: &Pattern) -> u64 {
        let mut state = self.exchange.lock();
        state.change_queue_group(pattern, |queue_group| queue_group.remove_seat(self.number));
        state.backlog.head()
    }

    /// Appends the messages among these seqs for which the peer was chosen to `out`, in the feed's order: the seq and
    /// the queue group.
    pub fn chosen(&self, seqs: RangeInclusive<u64>, out: &mut Vec<(u64, Pattern)>) {
        self.exchange.lock().choices.for_peer(&self.peer, seqs, out);
    }
}

impl Drop for QueueSeat {
    fn drop(&mut self) {
        let mut state = self.exchange.lock();
        let all: Vec<Pattern> = state.queue_groups.keys().cloned().collect();
        for pattern in &all {
            state.change_queue_group(pattern, |queue_group| queue_group.remove_seat(self.number));
        }
    }
}
