//! Keeps the last N messages of a round. While memory for clients is short, it keeps only their places, and they are read again.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

use bellwether_broker::{Delivery, Gap, GapCause, Position, Reservation};
use bellwether_message::{Envelope, Instance, Source};

use super::feed::Feed;

/// Messages of this size are always kept: every replay has reserved more.
const ALWAYS_KEPT_BYTES: usize = 32 * 1024;

/// A message in its feed.
pub(super) type Place = (Arc<Source>, u64);

pub(super) struct LastMessages {
    count: usize,
    /// The last seq of each feed that counts, where that is known.
    pub(super) ends: BTreeMap<Arc<Source>, u64>,
    pub(super) places: VecDeque<Place>,
    /// The messages at these places, unless there was no memory for them.
    pub(super) messages: Option<VecDeque<Envelope>>,
    bytes: usize,
    /// Set if the subscriber is a client.
    reserved: Option<Reservation>,
}

impl LastMessages {
    pub(super) fn new(count: usize, reserved: Option<Reservation>) -> Self {
        Self {
            count,
            ends: BTreeMap::new(),
            places: VecDeque::new(),
            messages: Some(VecDeque::new()),
            bytes: 0,
            reserved,
        }
    }

    /// Counts only the messages before these positions of the subscription. However long the replay waits, it owes all later ones.
    pub(super) fn end_before(&mut self, positions: Vec<Position>) {
        let end = |position: Position| Some((position.source, position.live_from? - 1));
        self.ends = positions.into_iter().filter_map(end).collect();
    }

    pub(super) fn push(&mut self, message: Envelope) {
        self.places.push_back((message.source().clone(), message.seq()));
        let is_full = self.places.len() > self.count;
        self.places.pop_front_if(|_| is_full);
        if let Some(messages) = &mut self.messages {
            self.bytes += message.cost();
            messages.push_back(message);
            self.bytes -= messages.pop_front_if(|_| is_full).map_or(0, |oldest| oldest.cost());
        }
        let Some(reserved) = &mut self.reserved else { return };
        if self.messages.is_none() || !reserved.try_grow_to(self.bytes.saturating_sub(ALWAYS_KEPT_BYTES)) {
            self.messages = None;
            reserved.set(self.places.len() * size_of::<Place>());
        }
    }
}

/// The second read of a feed.
pub(super) struct ReadAgain {
    /// `None` if it cannot be read.
    pub(super) feed: Option<Feed>,
    /// The seqs that are neither returned nor reported as missing.
    pub(super) open: RangeInclusive<u64>,
}

impl ReadAgain {
    /// The message at the next place, or a gap that begins there. `None` if an earlier gap has it.
    pub(super) async fn take(&mut self, instance: Instance, (source, seq): Place) -> Option<Delivery> {
        let last = Some(*self.open.end()).filter(|_| self.open.contains(&seq))?;
        let (mut through, mut cause) = (last, GapCause::Unreachable);
        while let Some(feed) = &mut self.feed {
            let next = feed.read().await.ok().and(feed.ready.front());
            let extent = next.and_then(Delivery::extent).filter(|(of, ..)| **of == source);
            match next.zip(extent) {
                None => self.feed = None,
                Some((_, (_, _, until))) if until < seq => drop(feed.pop()),
                Some((Delivery::Message(_), (_, first, _))) if first == seq => return feed.pop(),
                Some((next, (_, first, until))) => {
                    (through, cause) = match next {
                        Delivery::Gap(gap) if first <= seq => (until.min(last), gap.cause),
                        _ => ((first - 1).min(last), GapCause::BacklogOverrun),
                    };
                    break;
                }
            }
        }
        self.open = through + 1..=last;
        Some(Delivery::Gap(Gap::up_to(source, instance, seq, through, cause)))
    }
}
