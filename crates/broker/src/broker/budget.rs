//! Keeps the buffers of an instance within their part of the [budget for clients](ClientMemory).
//!
//! Deliveries only add up their sizes. The buffers are measured in *rounds*: at each tick, and when that sum could have used up
//! what was left. A client is as far behind as the number of rounds in which it has not read what was there before.
//!
//! In a burst for many clients, all are behind, because the node has not served them yet. So the instance is *swamped*, and its
//! sources wait, while half of its part is taken by clients that have only just fallen behind. After that it is known who reads.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bellwether_message::Instance;

use super::state::State;
use super::{Broker, Exchange};
use crate::client_memory::ClientMemory;
use crate::pattern_group::{self, PatternGroup};

/// Rounds come at most once for this part of the allowance, by which the buffers can therefore exceed it.
const STEPS: usize = 16;
/// A client has only just fallen behind until this many ticks have passed.
const RECENT_TICKS: usize = 3;
/// Sources wait for at most this many ticks more than they have not waited, so that slow clients cannot set the pace.
const MAX_SWAMPED_TICKS: u8 = 5;
/// Time between the rounds of a swamped instance.
const SWAMPED_ROUND: Duration = Duration::from_millis(20);

/// What the buffers of an instance have gained.
#[derive(Debug, Default)]
pub(super) struct Filling {
    /// Groups whose buffers are filling up, and possibly some that no longer are. Only these are checked for free capacity.
    pub(super) groups: Vec<Arc<PatternGroup>>,
    /// At most the bytes that were added since the last round, and how many make the next round due.
    added: usize,
    due_at: usize,
    /// Address of the piece of memory that was counted last. The receivers of a message share it.
    piece: usize,
    round: u64,
    /// The round before deliveries have paused for lack of room, until a tick finds room. Since then, even a client that reads
    /// falls behind, so the largest buffers lose first.
    paused_since: Option<u64>,
    /// Bytes that the last round has found.
    held: usize,
    /// The rounds of the last ticks, the oldest first.
    tick_rounds: [u64; RECENT_TICKS],
    /// Whether a round since the last tick has found the instance swamped, and the ticks at which that was so, less the others.
    was_swamped: bool,
    swamped_ticks: u8,
    swamped_round_at: Duration,
}

/// To be called after each addition to the buffer of a group.
pub(super) fn list_if_filling(filling: &mut Filling, group: &Arc<PatternGroup>, inner: &mut pattern_group::Inner) {
    let (bytes, (piece, piece_bytes)) = inner.ring.take_added();
    let is_new = std::mem::replace(&mut filling.piece, piece) != piece;
    filling.added += bytes + if is_new { piece_bytes } else { 0 };
    if filling.added <= filling.due_at {
        filling.added += inner.ring.copy_if_sparse();
    }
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

    /// Whether sources should wait until clients have been served, which takes some seconds at most. `now` is the clock of
    /// [`tick`](Self::tick).
    pub fn is_swamped(&self, instance: Instance, now: impl FnOnce() -> Duration) -> bool {
        let exchange = self.exchange(instance);
        if !exchange.is_swamped.load(Relaxed) {
            return false;
        }
        let (now, mut state) = (now(), exchange.lock());
        if now >= state.filling.swamped_round_at {
            state.filling.swamped_round_at = now + SWAMPED_ROUND;
            exchange.run_round(&mut state);
        }
        exchange.is_swamped.load(Relaxed)
    }
}

impl Exchange {
    /// Runs a round if one is due. To be called after deliveries.
    #[inline]
    pub(super) fn keep_to_budget(&self, state: &mut State) {
        if state.filling.added > state.filling.due_at {
            self.run_round(state);
        }
    }

    /// Runs a round unless the buffers have been empty since the last one. To be called at each tick.
    pub(super) fn measure_buffers(&self, state: &mut State) {
        let filling = &mut state.filling;
        filling.tick_rounds.rotate_left(1);
        filling.tick_rounds[RECENT_TICKS - 1] = filling.round;
        filling.swamped_ticks = match std::mem::take(&mut filling.was_swamped) {
            true => (filling.swamped_ticks + 1).min(2 * MAX_SWAMPED_TICKS),
            false => filling.swamped_ticks.saturating_sub(1),
        };
        if filling.added > 0 || filling.held > 0 {
            self.run_round(state);
        }
        state.filling.paused_since.take_if(|_| !self.memory.is_full());
    }

    #[cold]
    fn run_round(&self, state: &mut State) {
        if self.memory.is_full() {
            state.filling.paused_since.get_or_insert(state.filling.round);
        }
        state.filling.round += 1;
        let (round, allowance) = (state.filling.round, self.memory.allowance(self.instance));
        let with_round = |group: &Arc<PatternGroup>| Some((group.lock().ring.begin_round(round)?, group.clone()));
        let mut behind = Vec::from_iter(state.all_groups().filter_map(with_round));
        let at_most = |group: &PatternGroup| {
            let (own, messages) = group.lock().ring.memory();
            own + messages
        };
        let bound: usize = behind.iter().map(|(_, group)| at_most(group)).sum();
        let mut held = if bound > allowance / 2 {
            memory_of(&behind)
        } else {
            bound
        };
        let recent = behind.iter().filter(|(since, _)| *since > state.filling.tick_rounds[0]);
        let recent_part = recent.map(|(_, group)| at_most(group)).sum::<usize>() as f64 / bound.max(1) as f64;
        let is_swamped = (held as f64 * recent_part) as usize > allowance / 2;
        state.filling.was_swamped |= is_swamped;
        let may_wait = state.filling.swamped_ticks < MAX_SWAMPED_TICKS;
        self.is_swamped.store(is_swamped && may_wait, Relaxed);
        if held > allowance {
            let paused_since = state.filling.paused_since.unwrap_or(round);
            // Ties are decided in the same way in each run.
            behind.sort_by(|one, other| one.1.order().cmp(&other.1.order()));
            behind.sort_by_cached_key(|(since, group)| (paused_since.min(*since), Reverse(group.lock().ring.cost())));
            // What groups share is only freed by the last of them, so each counts for its part of the whole.
            let mut to_free = (bound as f64 * (1.0 - 0.75 * allowance as f64 / held as f64)) as usize;
            let mut lost = 0;
            for (since, group) in behind.iter().filter(|(since, _)| *since < round) {
                if to_free > 0 {
                    let before = at_most(group);
                    lost += group.lock().ring.shed(*since);
                    to_free = to_free.saturating_sub(before.saturating_sub(at_most(group)));
                }
            }
            self.count_lost(lost);
            self.memory.lost.add(lost);
            held = memory_of(&behind);
        }
        self.memory.set_buffers(self.instance, held);
        let filling = &mut state.filling;
        (filling.added, filling.held) = (0, held);
        let next_bound = if held < allowance / 2 { allowance / 2 } else { allowance };
        filling.due_at = next_bound.saturating_sub(held).max(allowance / STEPS);
    }
}

/// Bytes of these buffers, with each piece of memory counted once.
fn memory_of(groups: &[(u64, Arc<PatternGroup>)]) -> usize {
    let mut seen = HashSet::with_hasher(foldhash::fast::FixedState::default());
    let of_group = |(_, group): &(u64, Arc<PatternGroup>)| {
        let ring = &group.lock().ring;
        let new = ring.pieces().filter(|piece| seen.insert(piece.begin));
        ring.memory().0 + new.map(|piece| piece.bytes).sum::<usize>()
    };
    groups.iter().map(of_group).sum()
}
