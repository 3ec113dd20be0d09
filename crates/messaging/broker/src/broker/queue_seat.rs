//! The seats of links in the queue groups of this node's feed, and the reports of what these groups drop.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Instance, Pattern, Source};

use super::exchange::Pushed;
use super::state::State;
use super::{Broker, Exchange};
use crate::delivery::{Delivery, Gap, GapCause};
use crate::gates::{Scope, SourceSlot};
use crate::queue_group::{Dropped, Presence, SeatedLink};

/// Maximum number of messages that are searched, under the lock, for the messages of a queue group without members. Of
/// more messages, all count as dropped.
const MAX_SEARCHED: u64 = 4_096;

/// The seat by which a link takes part in the queue groups of one instance. Once it is dropped, the peer counts as absent.
/// Earlier choices remain for the peer's next link: as long as the backlog has their messages, or, for an instance on disk,
/// the newest ones.
#[derive(Debug)]
pub struct QueueSeat {
    exchange: Arc<Exchange>,
    link: Arc<SeatedLink>,
}

impl Broker {
    /// Creates the seat by which a link to `peer` takes part in the queue groups of this node's feed.
    pub fn queue_seat(&self, instance: Instance, peer: Arc<Source>) -> QueueSeat {
        QueueSeat {
            exchange: self.exchange(instance).clone(),
            link: SeatedLink::new(peer),
        }
    }

    /// The last seq of this node's feed that may have matched a queue group while the group had no member here.
    pub fn last_unchosen(&self, instance: Instance, pattern: &Pattern) -> u64 {
        let mut state = self.exchange(instance).lock();
        let group = state.queue_groups.get(pattern);
        let last = group.map_or(state.backlog.head(), |group| group.began_after);
        let before = last
            .saturating_sub(MAX_SEARCHED)
            .max(state.backlog.oldest() - 1)
            .min(last);
        let matching = state.backlog.matching_seqs(pattern, before + 1, last - before);
        matching.last().unwrap_or(before)
    }

    /// Tells the queue groups which peers are down or gone. Call it when the members change, and about once a second.
    pub fn update_seats(&self, presence: impl Fn(&Source) -> Presence) {
        for exchange in &self.inner.exchanges {
            exchange.lock().update_seats(&|peer| Some(presence(peer)));
        }
    }

    /// Removes the seats of lost links to a peer. Call it once a new link has joined all queue groups of that peer.
    pub fn remove_lost_seats(&self, peer: &Source) {
        for exchange in &self.inner.exchanges {
            exchange
                .lock()
                .update_seats(&|other| (other == peer).then_some(Presence::Gone));
        }
    }
}

impl QueueSeat {
    /// Records that the peer has everything up to this seq.
    pub fn on_ack(&self, seq: u64) {
        self.link.acked.fetch_max(seq, Ordering::Relaxed);
    }

    /// Joins a queue group in which the peer has subscriptions, which want the messages from the seq `from` on, or with
    /// `u64::MAX` only new ones. Returns the newest seq, after which the peer may be chosen, and the wanted messages for which the group had no member.
    pub fn join(&self, pattern: &Pattern, from: u64) -> (u64, Option<Dropped>) {
        let mut state = self.exchange.lock();
        let (
            mut began_after,
            State {
                queue_groups, choices, ..
            },
        ) = (0, &mut *state);
        if let Some(group) = queue_groups.get_mut(pattern).filter(|_| from == u64::MAX) {
            group.give_up_on_peer(&self.link.peer, (pattern, choices));
        }
        state.change_queue_group(pattern, |group| {
            group.add_seat(&self.link);
            began_after = group.began_after;
        });
        let is_reported = !is_planted(Planted::AbsentSeatDropped);
        let unchosen = Dropped::up_to(from, began_after).filter(|_| is_reported);
        let dropped = unchosen.and_then(|all| {
            if all.count > MAX_SEARCHED || all.first < state.backlog.oldest() {
                return Some(all);
            }
            Dropped::of(state.backlog.matching_seqs(pattern, all.first, all.count))
        });
        (state.backlog.head(), dropped)
    }

    /// Records how many members the peer has in a queue group that it has joined.
    pub fn resize(&self, pattern: &Pattern, members: u32) {
        if let Some(group) = self.exchange.lock().queue_groups.get_mut(pattern) {
            group.resize_seat(&self.link, members);
        }
    }

    /// Leaves a queue group in which the peer has no more subscriptions. Returns the newest seq; the peer may have been
    /// chosen for this and earlier ones.
    pub fn leave(&self, pattern: &Pattern) -> u64 {
        let mut state = self.exchange.lock();
        state.change_queue_group(pattern, |group| group.remove_seat(&self.link));
        state.backlog.head()
    }

    /// Appends the messages among these seqs for which the peer was chosen to `out`, in the feed's order: the seq and
    /// the queue group.
    pub fn chosen(&self, seqs: RangeInclusive<u64>, out: &mut Vec<(u64, Pattern)>) {
        self.exchange.lock().choices.for_peer(&self.link.peer, seqs, out);
    }

    /// Appends the reports that this link is to send to `out`. Returns the seq up to which choices are forgotten.
    pub fn take_dropped(&self, out: &mut Vec<(Pattern, Dropped)>) -> u64 {
        let mut state = self.exchange.lock();
        if state.has_dropped {
            let (now, groups) = (state.now, state.queue_groups.iter_mut());
            out.extend(
                groups.filter_map(|(pattern, group)| Some((pattern.clone(), group.take_report(&self.link, now)?))),
            );
            out.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        }
        state.choices.forgotten_through
    }
}

impl Drop for QueueSeat {
    fn drop(&mut self) {
        let mut state = self.exchange.lock();
        self.link.is_lost.store(true, Ordering::Relaxed);
        state.update_seats(&|_| None);
    }
}

impl State {
    fn update_seats(&mut self, presence: &dyn Fn(&Source) -> Option<Presence>) {
        let mut empty = Vec::new();
        for (pattern, group) in &mut self.queue_groups {
            group.update_seats(presence, (pattern, &self.choices));
            empty.extend(group.is_empty().then(|| pattern.clone()));
        }
        empty
            .iter()
            .for_each(|pattern| self.change_queue_group(pattern, |_| {}));
    }

    /// Reports what queue groups have dropped of this node's feed: to a member here, else by a link, else by a tap. Returns
    /// whether links have reports to send. To be called at each tick.
    pub(super) fn report_dropped(&mut self, pushed: &mut Pushed) -> bool {
        let mut here = Vec::new();
        self.has_dropped = false;
        self.taps
            .values_mut()
            .for_each(|tap| tap.on_the_way.forget_older(self.now));
        for (pattern, group) in &mut self.queue_groups {
            group.give_up_on_absent(self.now, (pattern, &self.choices));
            if group.workers().is_empty() && group.can_report_to_peer() {
                self.has_dropped |= group.dropped.is_some();
            } else if !group.workers().is_empty() || group.taps > 0 {
                here.extend(group.dropped.take().map(|dropped| (pattern.clone(), dropped)));
            }
        }
        here.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        for (pattern, dropped) in here {
            self.deliver_dropped(None, &pattern, dropped, pushed);
        }
        self.has_dropped
    }

    /// Gives a report to one member of a queue group, or else to a tap. `None` stands for this node's own feed.
    pub(super) fn deliver_dropped(
        &mut self,
        slot: Option<SourceSlot>,
        pattern: &Pattern,
        dropped: Dropped,
        pushed: &mut Pushed,
    ) {
        let (source, scope) = match slot {
            Some(slot) => match self.last_seqs.get(slot.0) {
                Some(Some(last)) => (last.source.clone(), self.scope_of(slot)),
                _ => return,
            },
            None => (self.sealer.source().clone(), Scope::Zone),
        };
        let group = self.queue_groups.get_mut(pattern);
        let Some(worker) = group.and_then(|group| group.choose_worker(scope)) else {
            return self.tap_dropped(slot, pattern, dropped);
        };
        let gap = Gap {
            count: dropped.count,
            ..Gap::up_to(
                source,
                self.instance,
                dropped.first,
                dropped.last,
                GapCause::Unreachable,
            )
        };
        pushed.lost += worker.lock().ring.push(Delivery::Gap(gap), &mut pushed.wake);
    }
}
