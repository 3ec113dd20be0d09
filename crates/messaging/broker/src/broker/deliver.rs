//! Delivers messages of other sources to the subscriptions of this node.

use bellwether_message::{Batch, Instance, Pattern};

use super::Broker;
use super::budget::on_added;
use super::exchange::Pushed;
use crate::counters::DropReason;
use crate::delivery::{Delivery, EpochEnded, Gap, GapCause};
use crate::gates::SourceSlot;
use crate::queue_group::{Dropped, QueueGroup};

impl Broker {
    /// Delivers verified messages of another source, in feed order, to the subscriptions that match them.
    pub fn deliver(&self, slot: SourceSlot, instance: Instance, batch: &Batch) {
        self.deliver_chosen(slot, instance, batch, &[]);
    }

    /// Like [`deliver`](Self::deliver), for a batch in which the source has chosen this node for some messages of queue
    /// groups. `chosen` lists them: position in the batch, and the queue group of which one subscription gets it.
    pub fn deliver_chosen(&self, slot: SourceSlot, instance: Instance, batch: &Batch, chosen: &[(usize, Pattern)]) {
        let exchange = self.exchange(instance);
        let (mut pushed, mut has_left) = (Pushed::default(), false);
        {
            let mut locked = exchange.lock();
            let state = &mut *locked;
            for (range, topic) in batch.topic_runs() {
                for group in &state.routes.lookup(topic, range.len()).groups {
                    let mut inner = group.lock();
                    pushed.lost += inner.push_batch(slot, batch, range.clone(), &mut pushed.wake);
                    on_added(&mut state.filling, group, &mut inner);
                }
            }
            let (mut for_taps, scope) = (Vec::new(), state.scope_of(slot));
            for (index, pattern) in chosen {
                let seq = batch.seq_at(*index);
                let has_reading_tap = || state.taps.values().any(|tap| tap.reads(Some(slot), pattern));
                let group = state.queue_groups.get_mut(pattern);
                // Stalled workers are passed over for a member in another zone that reads.
                let group = group.filter(|group| group.reading_workers(scope) > 0 || !has_reading_tap());
                let worker = group.and_then(|group| group.choose_worker(scope));
                // One that has just joined may not receive this source yet.
                let worker = worker.filter(|worker| worker.lock().live_from(slot) <= seq);
                let worker = worker.cloned();
                let leaving = match worker {
                    Some(_) => None,
                    None => state
                        .leaving
                        .iter()
                        .rfind(|group| group.patterns.contains(pattern) && group.receives(scope)),
                };
                if worker.is_none() {
                    let has_left = || state.tap_that_has_left(slot, pattern).filter(|_| leaving.is_none());
                    if let Some(tap) = state.choose_tap(Some(slot), pattern, seq).or_else(has_left) {
                        for_taps.push((*index, tap, pattern.clone()));
                        continue;
                    }
                }
                let mut satisfied = None;
                if let Some(worker) = worker.as_ref().or(leaving) {
                    let mut inner = worker.lock();
                    pushed.lost += inner.push_batch(slot, batch, *index..*index + 1, &mut pushed.wake);
                    on_added(&mut state.filling, worker, &mut inner);
                    satisfied = inner.on_chosen().then(|| worker.clone());
                }
                if let Some(worker) = satisfied {
                    state.remove_worker(&worker);
                    has_left = true;
                }
            }
            if !state.taps.is_empty() {
                state.tap_batch(slot, batch, &for_taps);
            }
            state.limit_held(&mut pushed);
            exchange.keep_to_budget(state);
            state.set_last_seq(slot, batch.last_seq());
            state.newest_cost = batch.cost_at(batch.len().saturating_sub(1));
        }
        exchange.counters.received.add(batch.len() as u64);
        if has_left {
            exchange.interest.announce();
        }
        exchange.finish(pushed);
    }

    /// Notifies subscriptions that messages of another source will not arrive. Each gets the part of the gap that
    /// its gate lets through.
    pub fn deliver_gap(&self, slot: SourceSlot, gap: &Gap) {
        let exchange = self.exchange(gap.instance);
        let mut pushed = Pushed::default();
        let mut missed = 0u64;
        {
            let mut state = exchange.lock();
            for group in state.all_groups() {
                missed = missed.saturating_add(group.lock().push_gap(slot, gap, &mut pushed.wake));
            }
            state.tap_gap(slot, gap);
            state.set_last_seq(slot, gap.last);
        }
        let counters = &exchange.counters;
        match gap.cause {
            // Counted already where verification failed, for every such frame.
            GapCause::Unverified => {}
            GapCause::BacklogOverrun => counters.dropped(DropReason::BacklogOverrun).add(missed),
            _ => counters.dropped(DropReason::LinkOverrun).add(missed),
        }
        exchange.finish(pushed);
    }

    /// Notifies the members of queue groups that the source may have chosen them for messages that will not arrive.
    /// Other subscriptions still get these messages.
    pub fn deliver_lost_choices(&self, slot: SourceSlot, gap: &Gap) {
        let (exchange, mut pushed) = (self.exchange(gap.instance), Pushed::default());
        {
            let mut state = exchange.lock();
            for worker in state.queue_groups.values().flat_map(QueueGroup::workers) {
                worker.lock().push_gap(slot, gap, &mut pushed.wake);
            }
            state.tap_lost_choices(slot, gap);
        }
        exchange.finish(pushed);
    }

    /// Notifies one member of a queue group that messages of another source may have reached no member.
    pub fn deliver_dropped(&self, slot: SourceSlot, instance: Instance, group: &Pattern, dropped: Dropped) {
        let (exchange, mut pushed) = (self.exchange(instance), Pushed::default());
        exchange.lock().deliver_dropped(Some(slot), group, dropped, &mut pushed);
        exchange.finish(pushed);
    }

    /// Notifies subscriptions that another source's feed has ended.
    pub fn deliver_end(&self, slot: SourceSlot, ended: &EpochEnded) {
        let (exchange, mut pushed) = (self.exchange(ended.instance), Pushed::default());
        {
            let mut state = exchange.lock();
            // Groups that catch up learn of it when the source is detached.
            let is_put_off = ended.tail_unknown && state.slots.get(slot.0).is_some_and(|known| known.is_restarted);
            for group in state.all_groups().filter(|group| !(is_put_off && group.catches_up)) {
                let (mut inner, mut ended) = (group.lock(), ended.clone());
                // A catch-up accounts for everything before the gate, even if the link has not come so far.
                if group.catches_up && ended.tail_unknown {
                    ended.last_seq = ended.last_seq.max(inner.live_from(slot).saturating_sub(1));
                }
                inner.push_if_open(slot, Delivery::EpochEnded(ended), &mut pushed.wake);
            }
            // Each reader of a tap decides by itself when a silent source counts as gone.
            let subscribed = state.subscribed;
            match state.slots.get_mut(slot.0) {
                Some(_) if is_put_off => {}
                Some(known) if ended.tail_unknown => known.gone_after = Some(subscribed),
                Some(known) => {
                    (known.passed, known.has_ended) = (ended.last_seq, true);
                    state.restate_taps(slot);
                }
                None => {}
            }
        }
        exchange.finish(pushed);
    }
}
