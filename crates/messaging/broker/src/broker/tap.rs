//! Taps: subscriptions whose patterns can change, through which a node passes feeds on to a reader elsewhere.
//!
//! A tap states for each feed from which seq on it has everything that matches. So its reader can tell exactly what it
//! lacks when it changes from one tap to another.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll};

use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Batch, Envelope, Instance, Pattern, Source};

use super::exchange::Pushed;
use super::state::State;
use super::{Broker, Exchange, SubscribeError};
use crate::delivery::Gap;
use crate::gates::{CLOSED, Scope, SourceSlot};
use crate::interest::MAX_PATTERNS;
use crate::on_the_way::OnTheWay;
use crate::queue_group::Dropped;
use crate::settings::InstanceSettings;
use crate::tap_buffer::{TapBuffer, Tapped};

/// A tap gets no new pattern once the node has this many, so that the rest is left to its own subscriptions.
pub const MAX_TAPPED_PATTERNS: usize = MAX_PATTERNS / 2;
/// Number of queue groups that a tap has left, and for which it still takes messages that were on their way. When full,
/// the oldest is forgotten.
const MAX_LEFT_GROUPS: usize = 64;
/// After this many messages that do not match, they are reported as skipped without delay.
const MANY_SKIPPED: u64 = 1024;
/// Number of this node's own feed. [`feed_of`] numbers the feeds of other sources.
const OWN_FEED: usize = 0;

/// A tap on one instance. Dropping it removes its patterns.
#[derive(Debug)]
pub struct Tap {
    exchange: Arc<Exchange>,
    id: usize,
    is_reader_lost: bool,
}

/// The reader of a tap was too slow. Nothing more follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("messages arrive faster than they can be passed on")]
pub struct TapOverflow;

impl Broker {
    /// Creates a tap without patterns on the sources of a scope. [`Scope::Zone`] includes this node.
    pub fn tap(&self, instance: Instance, scope: Scope) -> Tap {
        let exchange = self.exchange(instance).clone();
        let mut state = exchange.lock();
        let id = state.taps.keys().next_back().map_or(0, |last| last + 1);
        let tap = TapState {
            scope,
            ..TapState::default()
        };
        state.taps.insert(id, tap);
        drop(state);
        Tap {
            exchange,
            id,
            is_reader_lost: false,
        }
    }

    /// Records that nothing else of a source's feed was wanted here up to this seq.
    pub fn skip(&self, slot: SourceSlot, instance: Instance, through: u64) {
        self.exchange(instance).lock().pass(slot, through);
    }
}

impl Tap {
    /// Adds the pattern that this version of the reader's interest has added. Versions have to rise.
    ///
    /// # Errors
    /// [`SubscribeError::TooManyPatterns`].
    pub fn add(&self, added: u64, pattern: Pattern) -> Result<(), SubscribeError> {
        self.exchange.lock().add_to_tap(self.id, added, pattern)
    }

    /// Removes the pattern that this version has added, if there is one.
    pub fn remove(&self, added: u64) {
        self.exchange.lock().remove_from_tap(self.id, added);
    }

    /// Records whether all the reader's members are stalled, in the queue group that this version has added.
    pub fn set_stalled(&self, added: u64, is_stalled: bool) {
        self.exchange.lock().set_tap_stalled(self.id, added, is_stalled);
        self.exchange.interest.announce();
    }

    /// Completes the changes up to this version. Each feed is then [live](Tapped::Live) as soon as its source sends all
    /// the patterns.
    pub fn commit(&self, version: u64) {
        let mut state = self.exchange.lock();
        if let Some(tap) = state.taps.get_mut(&self.id) {
            tap.version = version;
        }
        (0..=state.last_seqs.len()).for_each(|feed| state.restate(self.id, feed));
        drop(state);
        self.exchange.interest.announce();
    }

    /// Records that the reader has capacity for messages up to this number, counted from the first one of this tap. If
    /// that is less than before, the watchers of the [interest](Broker::interest_version) are woken to tell the sources.
    pub fn set_credit(&self, until: u64, is_filling: bool) {
        let mut state = self.exchange.lock();
        let tap = state.taps.get_mut(&self.id);
        let has_shrunk = tap.is_some_and(|tap| tap.buffer.set_credit(until, is_filling));
        drop(state);
        if has_shrunk {
            self.exchange.interest.wake();
        }
    }

    /// Reports messages that did not match as skipped: `all` of them, or only if there are many or the reader may wait
    /// for that. So it need not ask for them when it changes to another tap.
    pub fn report_skips(&self, all: bool) {
        let mut state = self.exchange.lock();
        (0..=state.last_seqs.len()).for_each(|feed| state.report_skips(self.id, feed, all));
    }

    /// Says that the reader has not ended the tap by itself. When the tap is dropped, its queue groups are then told of the
    /// messages that may not have arrived.
    pub fn on_reader_lost(&mut self) {
        self.is_reader_lost = true;
    }

    /// Ends this node's own feed. The broker must refuse publishes before.
    pub fn end_own_feed(&self) {
        let mut state = self.exchange.lock();
        state.has_own_feed_ended = true;
        state.restate(self.id, OWN_FEED);
    }

    /// Appends the next items to `out`, at least one.
    ///
    /// # Errors
    /// [`TapOverflow`].
    pub fn poll_take(&self, context: &mut Context<'_>, out: &mut Vec<Tapped>) -> Poll<Result<(), TapOverflow>> {
        let mut state = self.exchange.lock();
        let buffer = state.taps.get_mut(&self.id).map(|tap| &mut tap.buffer);
        match buffer.filter(|buffer| !buffer.has_overflowed) {
            Some(buffer) => match buffer.take(out, context.waker()) {
                true => Poll::Ready(Ok(())),
                false => Poll::Pending,
            },
            None => Poll::Ready(Err(TapOverflow)),
        }
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        let mut state = self.exchange.lock();
        let patterns = state.taps.get(&self.id).map(|tap| tap.patterns.keys().copied());
        for added in patterns.into_iter().flatten().collect::<Vec<_>>() {
            state.remove_from_tap(self.id, added);
        }
        let lost = state
            .taps
            .remove(&self.id)
            .filter(|tap| self.is_reader_lost || tap.buffer.has_overflowed);
        let mut pushed = Pushed::default();
        if let Some(tap) = lost.filter(|_| !is_planted(Planted::DeadRelayKeepsTurns)) {
            for ((feed, group), messages) in tap.on_the_way.into_all() {
                state.deliver_dropped(slot_of(feed), &group, messages, &mut pushed);
            }
        }
        drop(state);
        self.exchange.finish(pushed);
        self.exchange.interest.announce();
    }
}

/// A tap, under the lock of its instance.
#[derive(Debug, Default)]
pub(super) struct TapState {
    pub(super) scope: Scope,
    /// By the version that has added each.
    patterns: BTreeMap<u64, Pattern>,
    queue_groups: BTreeMap<Pattern, Membership>,
    left_groups: VecDeque<Pattern>,
    /// The version up to which the patterns are complete.
    version: u64,
    /// By the number of the feed; `None` until it is live.
    stated: Vec<Option<Stated>>,
    pub(super) buffer: TapBuffer,
    pub(super) on_the_way: OnTheWay,
}

/// The place of a tap in a queue group.
#[derive(Debug, Clone, Copy)]
struct Membership {
    /// The version that has added the pattern.
    added: u64,
    /// Whether all members behind the tap are stalled.
    is_stalled: bool,
}

/// What the reader of a tap was told of one feed.
#[derive(Debug, Clone, Copy)]
struct Stated {
    version: u64,
    from: u64,
    /// Last seq that is accounted for.
    through: u64,
    has_ended: bool,
    /// Address of the memory that holds the last message.
    piece: usize,
}

impl TapState {
    fn stated(&self, feed: usize) -> Option<Stated> {
        self.stated.get(feed).copied().flatten()
    }

    fn stated_mut(&mut self, feed: usize) -> Option<&mut Stated> {
        self.stated.get_mut(feed)?.as_mut()
    }

    fn push_message(&mut self, feed: usize, envelope: Envelope, settings: &InstanceSettings) {
        let Some(stated) = self.stated_mut(feed) else { return };
        let piece = envelope.piece();
        let is_new = std::mem::replace(&mut stated.piece, piece.begin) != piece.begin;
        stated.through = stated.through.max(envelope.seq());
        let pinned = if is_new { piece.bytes } else { 0 };
        self.buffer.push(Tapped::Message(feed, envelope), pinned, settings);
    }

    /// Whether the reader takes messages of a feed for a queue group.
    fn is_in_group(&self, feed: usize, group: &Pattern) -> bool {
        self.membership(feed, group).is_some()
    }

    fn membership(&self, feed: usize, group: &Pattern) -> Option<Membership> {
        let membership = *self.queue_groups.get(group)?;
        let is_live = membership.added <= self.stated(feed)?.version && !self.buffer.has_overflowed;
        is_live.then_some(membership)
    }

    /// Whether the tap is on the sources of this scope, and has a member of a queue group that is not stalled.
    pub(super) fn has_reading_member(&self, scope: Scope, group: &Pattern) -> bool {
        self.scope == scope
            && self
                .queue_groups
                .get(group)
                .is_some_and(|membership| !membership.is_stalled)
    }

    /// Whether the reader takes messages of a source for a member that is not stalled. `None` stands for this node's own feed.
    pub(super) fn reads(&self, slot: Option<SourceSlot>, group: &Pattern) -> bool {
        let membership = self.membership(slot.map_or(OWN_FEED, feed_of), group);
        membership.is_some_and(|membership| !membership.is_stalled)
    }
}

/// A tap that a queue group has chosen for the message at a position of a batch.
pub(super) type TapChoice = (usize, usize, Pattern);

impl State {
    fn add_to_tap(&mut self, id: usize, added: u64, pattern: Pattern) -> Result<(), SubscribeError> {
        self.remove_from_tap(id, added);
        let Some(scope) = self.taps.get(&id).map(|tap| tap.scope) else {
            return Ok(());
        };
        let is_full = self
            .taps
            .get(&id)
            .is_some_and(|tap| tap.patterns.len() >= MAX_TAPPED_PATTERNS);
        let is_new = !self.gates(scope).contains_key(&pattern);
        if is_full || (is_new && self.interest.lock(scope).len() >= MAX_TAPPED_PATTERNS) {
            return Err(SubscribeError::TooManyPatterns);
        }
        if let Some(tap) = self.taps.get_mut(&id) {
            if pattern.queue().is_some() {
                let is_stalled = false;
                tap.queue_groups
                    .insert(pattern.clone(), Membership { added, is_stalled });
            }
            tap.patterns.insert(added, pattern.clone());
        }
        match pattern.queue() {
            Some(_) => self.change_queue_group(&pattern, |group| group.taps += 1),
            None => self.routes.add_tap(&pattern, (id, added)),
        }
        // After the marker of a queue group, so that origins never take this node for a member.
        self.hold(scope, &pattern).taps += 1;
        Ok(())
    }

    fn set_tap_stalled(&mut self, id: usize, added: u64, is_stalled: bool) {
        if let Some(tap) = self.taps.get_mut(&id)
            && let Some(pattern) = tap.patterns.get(&added).cloned()
            && let Some(membership) = tap.queue_groups.get_mut(&pattern)
        {
            membership.is_stalled = is_stalled;
            // The sources of this node have to learn of it, too.
            self.change_queue_group(&pattern, |_| {});
        }
    }

    fn remove_from_tap(&mut self, id: usize, added: u64) {
        let Some(tap) = self.taps.get_mut(&id) else { return };
        let (scope, Some(pattern)) = (tap.scope, tap.patterns.remove(&added)) else {
            return;
        };
        if pattern.queue().is_some() {
            tap.queue_groups.remove(&pattern);
            tap.left_groups.truncate(MAX_LEFT_GROUPS - 1);
            tap.left_groups.push_front(pattern.clone());
            self.change_queue_group(&pattern, |group| group.taps -= 1);
        } else {
            self.routes.remove_tap(&pattern, (id, added));
        }
        self.release(scope, &pattern, |gates| gates.taps -= 1);
    }

    /// The writer of a feed that taps of this scope pass on, the last seq that is accounted for here, and whether the
    /// feed has ended.
    fn progress(&self, scope: Scope, feed: usize) -> Option<(&Arc<Source>, u64, bool)> {
        let Some(slot) = slot_of(feed) else {
            let own = (self.sealer.source(), self.backlog.head(), self.has_own_feed_ended);
            return (scope == Scope::Zone).then_some(own);
        };
        let (last, known) = (self.last_seqs.get(slot.0)?.as_ref()?, self.slots.get(slot.0)?);
        let is_passed_on = known.scope == scope;
        is_passed_on.then_some((&last.source, self.passed(slot), known.has_ended))
    }

    /// Tells the reader of a tap if more of its patterns are live in a feed, or the feed has ended.
    fn restate(&mut self, id: usize, feed: usize) {
        let Some(tap) = self.taps.get(&id) else { return };
        let Some((source, passed, has_ended)) = self.progress(tap.scope, feed) else {
            return;
        };
        let (source, before) = (source.clone(), tap.stated(feed));
        let (stated_version, stated_from) = before.map_or((0, 0), |stated| (stated.version, stated.from));
        let (mut version, mut from) = (tap.version, stated_from.max(passed + 1));
        // Nothing can be missing of this node's own feed, or of one that has ended.
        if let Some(slot) = slot_of(feed).filter(|_| !has_ended && stated_version < tap.version) {
            let mut last_open = stated_version;
            for (added, pattern) in tap.patterns.range(stated_version + 1..=tap.version) {
                let gates = self.gates(tap.scope).get(pattern);
                match gates.map_or(CLOSED, |gates| gates.get(slot).live_from) {
                    CLOSED if !is_planted(Planted::TapLiveTooEarly) => {
                        version = last_open;
                        break;
                    }
                    CLOSED => {}
                    open_from => (last_open, from) = (*added, from.max(open_from)),
                }
            }
        }
        let Some(tap) = self.taps.get_mut(&id) else { return };
        if version > stated_version {
            if tap.stated.len() <= feed {
                tap.stated.resize(feed + 1, None);
            }
            let first = Stated {
                version,
                from,
                through: from - 1,
                has_ended: false,
                piece: 0,
            };
            tap.stated[feed] = Some(before.map_or(first, |before| Stated {
                version,
                from,
                ..before
            }));
            match tap.buffer.newest_mut() {
                Some(Tapped::Live {
                    feed: newest,
                    version: older,
                    ..
                }) if *newest == feed && before.is_some() && from == stated_from => *older = version,
                _ => {
                    let live = Tapped::Live {
                        feed,
                        source,
                        version,
                        from,
                        is_first: before.is_none(),
                    };
                    tap.buffer.push(live, 0, &self.settings);
                }
            }
        }
        if let Some(stated) = tap.stated_mut(feed).filter(|stated| has_ended && !stated.has_ended) {
            (stated.has_ended, stated.through) = (true, passed);
            tap.buffer.push(Tapped::Ended(feed, passed), 0, &self.settings);
        }
        self.report_skips(id, feed, false);
    }

    fn report_skips(&mut self, id: usize, feed: usize, all: bool) {
        let progress = self.taps.get(&id).and_then(|tap| self.progress(tap.scope, feed));
        let passed = progress.map_or(0, |(_, passed, _)| passed);
        let Some(tap) = self.taps.get_mut(&id) else { return };
        let is_due = |stated: &&mut Stated| {
            // A subscription that has left its queue group waits for everything before its last pattern.
            let is_awaited = stated.through + 1 < stated.from && passed + 1 >= stated.from;
            passed > stated.through && (all || is_awaited || passed - stated.through >= MANY_SKIPPED)
        };
        if let Some(stated) = tap.stated_mut(feed).filter(is_due) {
            stated.through = passed;
            tap.buffer.push(Tapped::Skipped(feed, passed), 0, &self.settings);
        }
    }

    fn for_each_tap(&mut self, mut visit: impl FnMut(&mut Self, usize)) {
        let ids: Vec<usize> = self.taps.keys().copied().collect();
        ids.into_iter().for_each(|id| visit(self, id));
    }

    /// To be called when gates of a source have opened, or its feed has ended.
    pub(super) fn restate_taps(&mut self, slot: SourceSlot) {
        self.for_each_tap(|state, id| state.restate(id, feed_of(slot)));
    }

    pub(super) fn forget_in_taps(&mut self, slot: SourceSlot) {
        let stated = self
            .taps
            .values_mut()
            .filter_map(|tap| tap.stated.get_mut(feed_of(slot)));
        stated.for_each(|stated| *stated = None);
        self.taps
            .values_mut()
            .for_each(|tap| tap.on_the_way.forget_feed(feed_of(slot)));
    }

    /// Records that a source's feed is accounted for up to this seq.
    pub(super) fn pass(&mut self, slot: SourceSlot, through: u64) {
        if let Some(known) = self.slots.get_mut(slot.0) {
            known.passed = known.passed.max(through);
        }
        self.for_each_tap(|state, id| state.report_skips(id, feed_of(slot), false));
    }

    /// Chooses among the taps in a queue group for a message, by its seq: among those that read, if there are any. `None`
    /// stands for this node's own feed.
    pub(super) fn choose_tap(&self, slot: Option<SourceSlot>, group: &Pattern, seq: u64) -> Option<usize> {
        let feed = slot.map_or(OWN_FEED, feed_of);
        let reading = self.taps.iter().filter(|(_, tap)| tap.reads(slot, group));
        let mut members: Vec<usize> = reading.map(|(id, _)| *id).collect();
        if members.is_empty() {
            let stalled = self.taps.iter().filter(|(_, tap)| tap.is_in_group(feed, group));
            members.extend(stalled.map(|(id, _)| *id));
        }
        // The sender may choose in turn, so that all seqs that arrive here have the same remainder.
        let turn = seq.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        members.get((turn as usize).checked_rem(members.len())?).copied()
    }

    /// A tap that has left a queue group, for a message that was on its way.
    pub(super) fn tap_that_has_left(&self, slot: SourceSlot, group: &Pattern) -> Option<usize> {
        let has_left = |tap: &TapState| tap.stated(feed_of(slot)).is_some() && tap.left_groups.contains(group);
        self.taps.iter().find(|(_, tap)| has_left(tap)).map(|(id, _)| *id)
    }

    /// Adds messages of another source to the taps that want them. `chosen` is in the order of the batch.
    pub(super) fn tap_batch(&mut self, slot: SourceSlot, batch: &Batch, mut chosen: &[TapChoice]) {
        for (range, topic) in batch.topic_runs() {
            let matching = &self.routes.lookup(topic, 0).taps;
            if matching.is_empty() && chosen.is_empty() {
                continue;
            }
            for (index, envelope) in range.clone().zip(batch.clone().range(range)) {
                let here;
                (here, chosen) = chosen.split_at(chosen.partition_point(|(of, ..)| *of <= index));
                push(
                    &mut self.taps,
                    (feed_of(slot), &envelope),
                    matching,
                    here,
                    &self.settings,
                );
            }
        }
    }

    /// Adds this node's newest message to the taps that want it, and to one tap of each of these queue groups.
    pub(super) fn tap_newest(&mut self, envelope: &Envelope, groups: Vec<Pattern>) {
        let choose = |group| Some((0, self.choose_tap(None, &group, envelope.seq())?, group));
        let chosen: Vec<TapChoice> = groups.into_iter().filter_map(choose).collect();
        let matching = &self.routes.lookup(envelope.topic().as_bytes(), 0).taps;
        push(&mut self.taps, (OWN_FEED, envelope), matching, &chosen, &self.settings);
    }

    /// Tells the taps in queue groups that these may have missed messages.
    pub(super) fn tap_lost_choices(&mut self, slot: SourceSlot, gap: &Gap) {
        let is_affected = |tap: &&mut TapState| !tap.queue_groups.is_empty() && tap.stated(feed_of(slot)).is_some();
        for tap in self.taps.values_mut().filter(is_affected) {
            let lost = Tapped::LostChoices(feed_of(slot), gap.first, gap.last);
            tap.buffer.push(lost, 0, &self.settings);
        }
    }

    /// Tells one tap in a queue group that messages may have reached no member. `None` stands for this node's own feed.
    pub(super) fn tap_dropped(&mut self, slot: Option<SourceSlot>, group: &Pattern, dropped: Dropped) {
        let tap = self.choose_tap(slot, group, dropped.last);
        if let Some(tap) = tap.and_then(|id| self.taps.get_mut(&id)) {
            let feed = slot.map_or(OWN_FEED, feed_of);
            tap.on_the_way.add(feed, group, dropped);
            tap.buffer
                .push(Tapped::Dropped(feed, group.clone(), dropped), 0, &self.settings);
        }
    }

    pub(super) fn tap_gap(&mut self, slot: SourceSlot, gap: &Gap) {
        for tap in self.taps.values_mut().filter(|_| !is_planted(Planted::GapNotPassedOn)) {
            if let Some(stated) = tap.stated_mut(feed_of(slot)) {
                stated.through = stated.through.max(gap.last);
                tap.buffer
                    .push(Tapped::Gap(feed_of(slot), gap.clone()), 0, &self.settings);
            }
        }
    }
}

/// The number by which taps name the feed of another source.
fn feed_of(slot: SourceSlot) -> usize {
    slot.0 + 1
}

/// The slot of the source that writes a feed. `None` for [`OWN_FEED`].
fn slot_of(feed: usize) -> Option<SourceSlot> {
    feed.checked_sub(1).map(SourceSlot)
}

/// Adds a message once to each tap that matches it or was chosen for it.
fn push(
    taps: &mut BTreeMap<usize, TapState>,
    (feed, envelope): (usize, &Envelope),
    matching: &[usize],
    chosen: &[TapChoice],
    settings: &InstanceSettings,
) {
    let mut only_chosen = Vec::new();
    for (_, id, group) in chosen {
        if let Some(tap) = taps.get_mut(id) {
            let (first, last, count) = (envelope.seq(), envelope.seq(), 1);
            tap.on_the_way.add(feed, group, Dropped { first, last, count });
            tap.buffer.push(Tapped::Chosen(group.clone()), 0, settings);
        }
        if !matching.contains(id) && !only_chosen.contains(id) {
            only_chosen.push(*id);
        }
    }
    for id in matching.iter().chain(&only_chosen) {
        if let Some(tap) = taps.get_mut(id) {
            tap.push_message(feed, envelope.clone(), settings);
        }
    }
}
