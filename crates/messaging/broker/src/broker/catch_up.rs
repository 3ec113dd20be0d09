//! Begins and ends the [catch-ups](crate::catch_up) of pattern groups, and passes fetched messages to them.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Epoch, Instance, Pattern, Place};

use super::Broker;
use super::budget::on_added;
use super::exchange::Pushed;
use super::state::State;
use crate::catch_up::{Earlier, Missed, Running, unknown_end};
use crate::delivery::{Delivery, EpochEnded};
use crate::gates::{CLOSED, SourceSlot};
use crate::pattern_group::PatternGroup;
use crate::timeline::Timeline;

/// A pattern group that waits for the messages that it may have missed of one node.
#[derive(Debug, Clone)]
pub struct Waiting {
    group: Weak<PatternGroup>,
    /// The patterns of the group.
    pub patterns: Box<[Pattern]>,
    /// What it may have missed.
    pub missed: Missed,
}

impl Waiting {
    /// Whether the group still has a subscription.
    pub fn is_subscribed(&self) -> bool {
        self.group.strong_count() > 0
    }
}

impl Broker {
    /// Returns this broker for subscriptions that begin at `now`, by the clock of [`tick`](Self::tick), and catch up with
    /// nodes that are away. Something has to [take](Self::take_waiting) their catch-ups.
    #[must_use]
    pub fn catching_up(self, now: Duration) -> Self {
        Self {
            catches_up_since: Some(now),
            ..self
        }
    }

    /// Whether the subscriptions made through this handle [catch up](Self::catching_up).
    pub fn catches_up(&self) -> bool {
        self.catches_up_since.is_some()
    }

    /// The timeline of this node's feed up to `now`, by the clock of [`tick`](Self::tick).
    pub fn timeline(&self, instance: Instance, now: Duration) -> Timeline {
        let state = self.exchange(instance).lock();
        let mut timeline = state.timeline.clone();
        timeline.record(now, self.timestamp(), state.backlog.head());
        timeline
    }

    /// Waits until there may be something to [take](Self::take_waiting). For one task only. Cancel safe.
    pub async fn has_waiting(&self) {
        self.inner.has_waiting.notified().await;
    }

    /// The groups that have begun to wait since the last call, by instance, in the order in which they began.
    pub fn take_waiting(&self) -> Vec<Waiting> {
        let exchanges = self.inner.exchanges.iter();
        let waiting = exchanges.flat_map(|exchange| std::mem::take(&mut exchange.lock().waiting));
        waiting.collect()
    }

    /// Delivers fetched messages, gaps and ends, in order. Returns false and delivers nothing if the group waits no longer.
    pub fn deliver_missed(&self, waiting: &Waiting, deliveries: Vec<Delivery>) -> bool {
        let source = &waiting.missed.source;
        let delivered = self.change_waiting(waiting, |state, group, pushed| {
            let mut inner = group.lock();
            for delivery in deliveries {
                let catch_ups = inner.catch_ups.as_mut()?;
                let epoch = match &delivery {
                    Delivery::EpochEnded(ended) => ended.source.epoch,
                    other => other.extent()?.0.epoch,
                };
                let unended = catch_ups.take_unended(source, |place| place.epoch < epoch);
                if !catch_ups.on_fetched(source, &delivery) {
                    return None;
                }
                for delivery in unended.into_iter().chain([delivery]) {
                    pushed.lost += inner.ring.push(delivery, &mut pushed.wake);
                }
            }
            on_added(&mut state.filling, group, &mut inner);
            Some(())
        });
        delivered.is_some()
    }

    /// Reports the [end that is held back](Missed::held_end) as unknown, unless more of its epoch has come meanwhile.
    pub fn report_held_end(&self, waiting: &Waiting) {
        self.report_unended(waiting, |place| Some(place) == waiting.missed.held_end);
    }

    fn report_unended(&self, waiting: &Waiting, is_due: impl FnOnce(Place) -> bool) {
        self.change_waiting(waiting, |_, group, pushed| {
            let mut inner = group.lock();
            let end = inner.catch_ups.as_mut()?.take_unended(&waiting.missed.source, is_due)?;
            pushed.lost += inner.ring.push(end, &mut pushed.wake);
            Some(())
        });
    }

    /// Ends a catch-up: reports the ends of the `unread` epochs as unknown, then delivers what was held back. If it is not
    /// complete, the missing messages of the present epoch become a gap. The ends are also reported to a group that waits
    /// no longer.
    pub fn end_catch_up(&self, waiting: &Waiting, is_complete: bool, unread: &[Epoch]) {
        let Missed { source, instance, .. } = &waiting.missed;
        self.report_unended(waiting, |_| true);
        self.change_waiting(waiting, |state, group, pushed| {
            for epoch in unread {
                let end = unknown_end(&source.node, *instance, Place { epoch: *epoch, seq: 0 });
                pushed.lost += group.lock().ring.push(end, &mut pushed.wake);
            }
            state.end_catch_ups(group, is_complete, pushed, |running| running.source == *source);
            Some(())
        });
    }

    /// Whether the deliveries that a group holds back fit into its buffer now. `None` if it waits no longer.
    pub fn can_release(&self, waiting: &Waiting) -> Option<bool> {
        let group = waiting.group.upgrade()?;
        let inner = group.lock();
        let mut running = inner.catch_ups.as_ref()?.running.iter();
        let running = running.find(|running| running.source == waiting.missed.source)?;
        Some(inner.ring.has_room_for(running.held()))
    }

    /// Whether a group holds back half a buffer of a source, or with `None` of any source, or all groups together hold back an
    /// eighth of the budget for clients. Its stream should pause then.
    pub fn holds_back_much(&self, instance: Instance, slot: Option<SourceSlot>) -> bool {
        let exchange = self.exchange(instance);
        if !exchange.may_catch_up.load(Ordering::Relaxed) {
            return false;
        }
        let state = exchange.lock();
        let (mut held, most) = (0, exchange.memory.limit() / 8 / size_of::<Delivery>());
        let mut is_much = |running: &Running| {
            held += running.held().0;
            running.fills(2, &state.settings) || held > most
        };
        state.catching_up.values().any(|group| {
            let inner = group.lock();
            let running = inner.running().iter();
            (running.filter(|running| slot.is_none_or(|slot| running.slot == slot))).any(&mut is_much)
        })
    }

    fn change_waiting(
        &self,
        waiting: &Waiting,
        change: impl FnOnce(&mut State, &Arc<PatternGroup>, &mut Pushed) -> Option<()>,
    ) -> Option<()> {
        let (exchange, group) = (self.exchange(waiting.missed.instance), waiting.group.upgrade()?);
        let mut pushed = Pushed::default();
        let mut state = exchange.lock();
        let changed = change(&mut state, &group, &mut pushed);
        exchange.keep_to_budget(&mut state);
        drop(state);
        exchange.finish(pushed);
        changed
    }

    /// Has new catch-ups taken. Call it with the lock of the instance.
    pub(super) fn announce_waiting(&self, state: &State) {
        if !state.waiting.is_empty() {
            self.exchange(state.instance)
                .may_catch_up
                .store(true, Ordering::Relaxed);
            self.inner.has_waiting.notify_one();
        }
    }
}

impl State {
    /// Begins a catch-up if the group may have missed anything of a source whose gate has just opened. `is_new`: the source
    /// was attached just now.
    pub(super) fn begin_catch_up(&mut self, group: &Arc<PatternGroup>, slot: SourceSlot, is_new: bool) {
        let (Some(Some(last)), Some(known)) = (self.last_seqs.get(slot.0), self.slots.get(slot.0)) else {
            return;
        };
        let mut inner = group.lock();
        let gate = inner.live_from(slot);
        let Some(catch_ups) = inner.catch_ups.as_mut() else {
            return;
        };
        let is_late = catch_ups.is_promised(self.now) && !is_planted(Planted::LateNodeBeginsAnew);
        if gate == CLOSED || !(is_new || is_late) {
            return;
        }
        let (earlier, held_end) = match catch_ups.take_open_end(&last.source.node) {
            Some(open_end) => open_end,
            None if catch_ups.first > known.attached_after => (Earlier::None, None),
            None => (known.earlier(), None),
        };
        let missed = Missed {
            source: last.source.clone(),
            instance: self.instance,
            since: catch_ups.since,
            earlier,
            held_end,
            seqs: catch_ups.passed(slot) + 1..gate,
        };
        self.catching_up.insert(catch_ups.first, group.clone());
        let mut running = Running::new(slot, &missed);
        // The end has passed the closed gate.
        if known.has_ended {
            running.hold(Delivery::EpochEnded(EpochEnded {
                source: missed.source.clone(),
                instance: self.instance,
                last_seq: known.passed,
                tail_unknown: false,
            }));
        }
        catch_ups.running.push(running);
        self.waiting.push(Waiting {
            group: Arc::downgrade(group),
            patterns: group.patterns[..].into(),
            missed,
        });
    }

    /// Ends the catch-ups of a group that `is_over` selects.
    fn end_catch_ups(
        &mut self,
        group: &Arc<PatternGroup>,
        is_complete: bool,
        pushed: &mut Pushed,
        mut is_over: impl FnMut(&mut Running) -> bool,
    ) {
        let mut inner = group.lock();
        let Some(catch_ups) = inner.catch_ups.as_mut() else {
            return;
        };
        let ended: Vec<Running> = catch_ups.running.extract_if(.., |running| is_over(running)).collect();
        if ended.is_empty() {
            return;
        }
        if catch_ups.running.is_empty() {
            self.catching_up.remove(&catch_ups.first);
        }
        for delivery in ended.into_iter().flat_map(|running| running.end(is_complete)) {
            pushed.lost += inner.ring.push(delivery, &mut pushed.wake);
        }
        on_added(&mut self.filling, group, &mut inner);
    }

    /// Gives up the catch-ups of all groups that `is_over` selects.
    pub(super) fn give_up_catch_ups(&mut self, pushed: &mut Pushed, mut is_over: impl FnMut(&mut Running) -> bool) {
        for group in Vec::from_iter(self.catching_up.values().cloned()) {
            self.end_catch_ups(&group, false, pushed, &mut is_over);
        }
    }

    /// Gives up the catch-ups that hold back a whole buffer. To be called after deliveries of a source.
    #[inline]
    pub(super) fn limit_held(&mut self, pushed: &mut Pushed) {
        if !self.catching_up.is_empty() {
            let settings = self.settings;
            self.give_up_catch_ups(pushed, |running| running.fills(1, &settings));
        }
    }

    /// Tells the groups that catch up of the end of a source, unless they know it, and notes what they may have missed. To
    /// be called before the source is detached.
    pub(super) fn end_source_in_groups(&mut self, slot: SourceSlot, pushed: &mut Pushed) {
        self.give_up_catch_ups(pushed, |running| running.slot == slot);
        let (Some(Some(last)), Some(known)) = (self.last_seqs.get(slot.0), self.slots.get(slot.0)) else {
            return;
        };
        let (node, epoch) = (&last.source.node, last.source.epoch);
        for group in self.all_groups().filter(|group| group.receives(known.scope)) {
            let mut inner = group.lock();
            let (gate, may_hold) = (inner.live_from(slot), inner.holds_back && known.is_restarted);
            let Some(catch_ups) = inner.catch_ups.as_mut() else {
                continue;
            };
            let (seq, missed, is_told) = match gate {
                CLOSED if !catch_ups.is_promised(self.now) => (0, None, true),
                // No catch-up has covered the epochs before this one either.
                CLOSED if catch_ups.first <= known.attached_after => (0, Some(known.earlier()), false),
                CLOSED => {
                    let seq = catch_ups.passed(slot);
                    (seq, Some(Earlier::Unread(Place { epoch, seq })), false)
                }
                _ if known.has_ended => (0, None, true),
                _ => {
                    let seq = self.passed(slot).max(gate - 1);
                    let is_told = known.gone_after.is_some_and(|gone| catch_ups.latest <= gone);
                    (seq, Some(Earlier::Rest(Place { epoch, seq })), is_told)
                }
            };
            let is_due = !is_told && !is_planted(Planted::EndNotReported);
            let is_held = is_due && may_hold && matches!(missed, Some(Earlier::Rest(_) | Earlier::Unread(_)));
            catch_ups.on_detached(slot, node, missed, is_held.then_some(Place { epoch, seq }));
            if is_due && !is_held {
                let end = unknown_end(node, self.instance, Place { epoch, seq });
                pushed.lost += inner.ring.push(end, &mut pushed.wake);
            }
        }
    }
}
