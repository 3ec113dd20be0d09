//! Keeps the buffers of an instance within their share of the [budget for clients](ClientMemory).
//!
//! Beyond it, the subscriptions that have left messages unread for longest lose them. In a burst for many clients, all are behind,
//! because the node has not served them yet. The instance is then *swamped*, and its sources wait.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bellwether_message::{HeldOnce, Instance};

use super::state::State;
use super::{Broker, Exchange};
use crate::client_memory::ClientMemory;
use crate::memory_pool::Reservation;
use crate::pattern_group::{self, PatternGroup};

/// Sources wait only for more unserved connections than this. One user has 16.
const CROWD: isize = 32;
/// The instance is swamped once its buffers have grown by this part of the allowance meanwhile. A loss frees the same part.
const ALLOWANCE_PARTS: usize = 4;
/// Sources wait for at most this many ticks more than they have not waited. If the node can never serve all its clients, these
/// lose, and not its links.
const MAX_SWAMPED_TICKS: u8 = 20;

/// What the buffers of an instance have gained.
#[derive(Debug, Default)]
pub(super) struct Filling {
    /// Groups whose buffers are filling up, and possibly some that no longer are. Only these are checked for free capacity.
    pub(super) groups: Vec<Arc<PatternGroup>>,
    /// The pieces of memory in the buffers of clients, by address.
    pieces: HeldOnce<usize, Reservation>,
    /// Bytes of these buffers after the last delivery, and what they have gained since a crowd is unserved.
    held: usize,
    grown: usize,
    /// Whether the instance was swamped since the last tick, and the ticks at which that was so, less the others.
    was_swamped: bool,
    swamped_ticks: u8,
}

/// To be called after each addition to the buffer of a group.
pub(super) fn on_added(filling: &mut Filling, group: &Arc<PatternGroup>, inner: &mut pattern_group::Inner) {
    inner.ring.count_added(&mut filling.pieces);
    if inner.mark_if_filling() {
        filling.groups.push(group.clone());
    }
}

impl Broker {
    /// The budget for all that the node holds for its clients.
    #[doc(hidden)]
    pub fn client_memory(&self) -> &Arc<ClientMemory> {
        &self.inner.exchanges[0].memory
    }

    /// Whether this handle is [for a client](Self::for_client).
    #[doc(hidden)]
    pub fn is_for_client(&self) -> bool {
        self.client.is_some()
    }

    /// Whether sources should wait until clients have been served, for a limited time.
    #[doc(hidden)]
    pub fn is_swamped(&self, instance: Instance) -> bool {
        let exchange = self.exchange(instance);
        if exchange.is_swamped.load(Relaxed) {
            exchange.keep_to_budget(&mut exchange.lock());
        }
        exchange.is_swamped.load(Relaxed)
    }
}

impl Exchange {
    /// To be called after deliveries.
    #[inline]
    pub(super) fn keep_to_budget(&self, state: &mut State) {
        if state.filling.held > 0 || self.memory.holds_much(self.instance) {
            self.on_much_unread(state);
        }
    }

    pub(super) fn tick_budget(&self, state: &mut State) {
        let filling = &mut state.filling;
        filling.swamped_ticks = match std::mem::take(&mut filling.was_swamped) {
            true => (filling.swamped_ticks + 1).min(2 * MAX_SWAMPED_TICKS),
            false => filling.swamped_ticks.saturating_sub(1),
        };
        self.keep_to_budget(state);
    }

    fn on_much_unread(&self, state: &mut State) {
        let (memory, filling) = (&self.memory, &mut state.filling);
        let (unread, allowance) = (&memory.unread[self.instance.index()], memory.allowance(self.instance));
        let (held, holds_much) = (unread.used(), memory.holds_much(self.instance));
        memory.clock.fetch_add(1, Relaxed);
        filling.grown = match holds_much && memory.unserved.load(Relaxed) > CROWD {
            true => filling.grown + held.saturating_sub(filling.held),
            false => 0,
        };
        let is_swamped = filling.grown > allowance / ALLOWANCE_PARTS;
        filling.was_swamped |= is_swamped;
        let may_wait = filling.swamped_ticks < MAX_SWAMPED_TICKS;
        self.is_swamped.store(is_swamped && may_wait, Relaxed);
        if held > allowance {
            let lost = shed(state, || unread.used() <= allowance - allowance / ALLOWANCE_PARTS);
            self.count_lost(lost);
            memory.lost.add(lost);
        }
        state.filling.held = if holds_much { unread.used() } else { 0 };
    }
}

/// Takes unread messages from clients until that `is_enough`. Returns the number of deliveries lost.
///
/// Clients that share a buffer lose together. So each round takes only from those whose messages were unread at least half as
/// long as the oldest.
#[cold]
fn shed(state: &State, is_enough: impl Fn() -> bool) -> u64 {
    let mut lost = 0;
    let mut unread_for = u64::MAX;
    while unread_for > 0 && !is_enough() {
        let of_group = |group| Some((PatternGroup::lock(group).ring.longest_unread()?, group));
        let mut behind = Vec::from_iter(state.all_groups().map(Arc::as_ref).filter_map(of_group));
        // Ties are decided in the same way in each run.
        behind.sort_unstable_by_key(|(unread, group)| (Reverse(*unread), group.order()));
        unread_for = behind
            .first()
            .map_or(0, |((longest, _), _)| unread_for.min(*longest) / 2);
        for ((longest, _), group) in behind {
            if longest < unread_for || is_enough() {
                break;
            }
            lost += group.lock().ring.shed(unread_for);
        }
    }
    lost
}
