//! Pattern groups: subscriptions with equal patterns, which share one ring buffer.

use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::sync::MutexGuard;
use std::task::Waker;

use bellwether_lock::Mutex;
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Batch, Pattern, SubscriptionScope};
use smallvec::SmallVec;

use crate::catch_up::{CatchUps, Running};
use crate::delivery::{Delivery, Gap};
use crate::gates::{CLOSED, Scope, SourceSlot};
use crate::ring::Ring;

/// The patterns of a subscription, sorted and without duplicates. Most have one.
pub(crate) type Patterns = SmallVec<[Pattern; 1]>;

/// The subscriptions of one instance that have the same patterns and scope.
///
/// A group accepts messages of another source only from the seq at which that source confirmed to send everything that
/// matches. Before that it would get some and miss others.
#[derive(Debug)]
pub(crate) struct PatternGroup {
    pub(crate) patterns: Patterns,
    /// [`SubscriptionScope::Zone`] only if this node is in a zone.
    pub(crate) scope: SubscriptionScope,
    pub(crate) catches_up: bool,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) ring: Ring,
    /// The seq of the first message accepted, for each source slot. A slot beyond the end is closed.
    live_from: Vec<u64>,
    /// Whether the group is listed among those whose buffers are filling up.
    is_filling: bool,
    /// For how many more messages this member of a queue group may be chosen. `None`: for any number.
    may_take: Option<u64>,
    /// Number of [handles](crate::QueueMember) that say that this member of a queue group is stalled.
    pub(crate) stalls: u8,
    /// `None` if the group does not catch up.
    pub(crate) catch_ups: Option<Box<CatchUps>>,
    /// False for a member of a queue group: nothing is fetched for it, so nothing has to wait.
    pub(crate) holds_back: bool,
}

impl PatternGroup {
    pub(crate) fn new(patterns: Patterns, scope: SubscriptionScope, catches_up: bool, ring: Ring) -> Self {
        let holds_back = patterns.iter().all(|pattern| pattern.queue().is_none());
        Self {
            patterns,
            scope,
            catches_up,
            inner: Mutex::new(Inner {
                ring,
                live_from: Vec::new(),
                is_filling: false,
                may_take: None,
                stalls: 0,
                catch_ups: None,
                holds_back,
            }),
        }
    }

    /// What its subscriptions have in common. It differs between any two groups, except the members of a queue group.
    pub(crate) fn order(&self) -> (&[Pattern], bool, bool) {
        (&self.patterns, self.scope == SubscriptionScope::Zone, self.catches_up)
    }

    /// Whether the group receives the sources of a scope.
    pub(crate) fn receives(&self, sources: Scope) -> bool {
        self.scope == SubscriptionScope::Mesh || sources == Scope::Zone
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }
}

impl PartialEq for PatternGroup {
    fn eq(&self, other: &Self) -> bool {
        self.order() == other.order()
    }
}

impl Eq for PatternGroup {}

impl Hash for PatternGroup {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.order().hash(state);
    }
}

impl Inner {
    pub(crate) fn set_live_from(&mut self, slot: SourceSlot, seq: u64) {
        if self.live_from.len() <= slot.0 {
            self.live_from.resize(slot.0 + 1, CLOSED);
        }
        self.live_from[slot.0] = seq;
    }

    /// Sets for how many more messages this member of a queue group may be chosen.
    pub(crate) fn limit(&mut self, messages: u64) {
        self.may_take = Some(messages);
    }

    /// Counts a message for which this member of a queue group was chosen. Returns whether it was the last one that it
    /// may take.
    pub(crate) fn on_chosen(&mut self) -> bool {
        let is_last = self.may_take == Some(1);
        self.may_take = self.may_take.map(|left| left.saturating_sub(1));
        is_last
    }

    /// Whether the buffer is filling up and was not listed as such yet. If so, marks it as listed.
    pub(crate) fn mark_if_filling(&mut self) -> bool {
        let is_new = !self.is_filling && self.ring.is_filling();
        self.is_filling |= is_new;
        is_new
    }

    /// Whether the buffer is still filling up. If not, marks it as no longer listed.
    pub(crate) fn update_filling(&mut self) -> bool {
        self.is_filling = self.ring.is_filling();
        self.is_filling
    }

    /// The seq of the first message of a source that the group accepts.
    pub(crate) fn live_from(&self, slot: SourceSlot) -> u64 {
        self.live_from.get(slot.0).copied().unwrap_or(CLOSED)
    }

    /// Adds the messages in `range` of another source's batch that the gate lets through. Returns the number of
    /// deliveries lost by overflow.
    pub(crate) fn push_batch(
        &mut self,
        slot: SourceSlot,
        batch: &Batch,
        mut range: Range<usize>,
        wake: &mut Vec<Waker>,
    ) -> u64 {
        let from = self.live_from(slot);
        if batch.last_seq() < from {
            return 0;
        }
        while !range.is_empty() && batch.seq_at(range.start) < from {
            range.start += 1;
        }
        if let Some(running) = self.holding(slot) {
            let messages = batch.clone().range(range).map(Delivery::Message);
            messages.for_each(|message| running.hold(message));
            return 0;
        }
        self.ring.push_batch(batch, range, wake)
    }

    /// The catch-ups that are running.
    pub(crate) fn running(&self) -> &[Running] {
        self.catch_ups.as_ref().map_or(&[], |catch_ups| &catch_ups.running)
    }

    /// The catch-up for which the deliveries of a source wait.
    #[inline]
    fn holding(&mut self, slot: SourceSlot) -> Option<&mut Running> {
        self.catch_ups.as_mut().filter(|_| self.holds_back)?.of_slot(slot)
    }

    /// Reports a gap in another source's feed, from where the gate is open. Returns an upper bound for the matching
    /// messages that are missing.
    pub(crate) fn push_gap(&mut self, slot: SourceSlot, gap: &Gap, wake: &mut Vec<Waker>) -> u64 {
        let first = (gap.first - u64::from(gap.first > 1 && is_planted(Planted::GapTooWide))).max(self.live_from(slot));
        if first > gap.last {
            return 0;
        }
        let count = gap.count.min(gap.last - first + 1);
        let gap = Gap {
            first,
            count,
            exact: false,
            ..gap.clone()
        };
        self.push_if_open(slot, Delivery::Gap(gap), wake);
        count
    }

    /// Adds an item about a source unless its gate is closed.
    pub(crate) fn push_if_open(&mut self, slot: SourceSlot, item: Delivery, wake: &mut Vec<Waker>) {
        // Nothing follows an end, so it waits in a queue group, too.
        let waits = self.holds_back || matches!(item, Delivery::EpochEnded(_));
        if let Some(running) = self
            .catch_ups
            .as_mut()
            .filter(|_| waits)
            .and_then(|all| all.of_slot(slot))
        {
            running.hold(item);
        } else if self.live_from(slot) != CLOSED {
            self.ring.push(item, wake);
        }
    }
}
