//! Keeps the buffers of an instance within their part of the [budget for clients](ClientMemory).
//!
//! Deliveries only add up their sizes. The buffers are measured in *rounds*: at each tick, and when that sum could have used up
//! what was left. A client *stalls* from round to round while its task is [blocked](crate::ClientTask) and it takes nothing.
//!
//! In a burst for many clients, all are behind, because the node has not served them yet. The instance is then *swamped*, and
//! its sources wait.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bellwether_message::Instance;

use super::state::State;
use super::{Broker, Exchange};
use crate::client_memory::{ClientMemory, Held, Holding};
use crate::pattern_group::{self, PatternGroup};

/// Rounds come at most once for this part of the allowance, by which the buffers can therefore exceed it.
const STEPS: usize = 16;
/// The instance is swamped while this part of the allowance waits for the node. The rings of a crowd double all at once.
const SWAMPED_PARTS: usize = 4;
/// Sources wait for at most this many ticks more than they have not waited. If the node can never serve all its clients, these
/// lose, and not its links.
const MAX_SWAMPED_TICKS: u8 = 20;
/// Time between the rounds of a swamped instance.
const SWAMPED_ROUND: Duration = Duration::from_millis(20);

/// What the buffers of an instance have gained.
#[derive(Debug, Default)]
pub(super) struct Filling {
    /// Groups whose buffers are filling up, and possibly some that no longer are. Only these are checked for free capacity.
    pub(super) groups: Vec<Arc<PatternGroup>>,
    /// At most the bytes that were added since the buffers were measured, and how many make the next round due.
    added: usize,
    due_at: usize,
    /// Whether anything was added since the last tick.
    has_gained: bool,
    /// Address of the piece of memory that was counted last. The receivers of a message share it.
    piece: usize,
    round: u64,
    /// Bytes that the last round has found.
    held: usize,
    /// What the buffers took when they were last measured, as a part of what they would take if they shared nothing.
    scale: f64,
    /// Whether a round since the last tick has found the instance swamped, and the ticks at which that was so, less the others.
    was_swamped: bool,
    swamped_ticks: u8,
    swamped_round_at: Duration,
}

/// To be called after each addition to the buffer of a group.
pub(super) fn list_if_filling(filling: &mut Filling, group: &Arc<PatternGroup>, inner: &mut pattern_group::Inner) {
    let (bytes, (piece, piece_bytes)) = inner.ring.take_added();
    let is_new = std::mem::replace(&mut filling.piece, piece) != piece;
    filling.has_gained = true;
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

    /// What counts the messages of a replay. `None` unless this handle is [for a client](Self::for_client).
    #[doc(hidden)]
    pub fn holding_for_replay(&self) -> Option<Holding> {
        (self.client.is_some()).then(|| Holding::new(self.client_memory().clone(), Held::ReadAhead))
    }

    /// Whether sources should wait until clients have been served, for a limited time. `now` is the clock of
    /// [`tick`](Self::tick).
    #[doc(hidden)]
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
        filling.swamped_ticks = match std::mem::take(&mut filling.was_swamped) {
            true => (filling.swamped_ticks + 1).min(2 * MAX_SWAMPED_TICKS),
            false => filling.swamped_ticks.saturating_sub(1),
        };
        if std::mem::take(&mut filling.has_gained) || filling.held > 0 {
            self.run_round(state);
        }
    }

    #[cold]
    fn run_round(&self, state: &mut State) {
        state.filling.round += 1;
        let (round, allowance) = (state.filling.round, self.memory.allowance(self.instance));
        let mut behind = Vec::from_iter(state.all_groups().filter_map(|group| Behind::of(group, round)));
        let (filling, swamped_from) = (&mut state.filling, allowance / SWAMPED_PARTS);
        let bound: usize = behind.iter().map(|it| it.at_most).sum();
        // Measuring takes a look at each item, and a crowd has millions. So most rounds only estimate.
        let mut held = bound.min((bound as f64 * filling.scale) as usize + filling.added);
        let is_measured = bound > swamped_from && (filling.added > filling.due_at || held > allowance);
        if is_measured {
            held = memory_of(&behind);
        } else if bound <= swamped_from {
            held = bound;
        }
        let scale = held as f64 / bound.max(1) as f64;
        let unserved: usize = behind.iter().filter(|it| it.since > round).map(|it| it.at_most).sum();
        let unserved = (unserved as f64 * scale) as usize;
        if held > allowance {
            let lost = shed(&mut behind, ((held - allowance / 4 * 3) as f64 / scale) as usize);
            self.count_lost(lost);
            self.memory.lost.add(lost);
            held = memory_of(&behind);
        }
        if is_measured || bound <= swamped_from {
            let left: usize = behind.iter().map(|it| it.at_most).sum();
            let room = swamped_from
                .saturating_sub(unserved)
                .min(allowance.saturating_sub(held));
            filling.scale = held as f64 / left.max(1) as f64;
            (filling.added, filling.due_at) = (0, room.max(allowance / STEPS));
        }
        self.memory.set_buffers(self.instance, held);
        filling.held = held;
        filling.was_swamped |= unserved > swamped_from;
        let may_wait = filling.swamped_ticks < MAX_SWAMPED_TICKS;
        self.is_swamped.store(unserved > swamped_from && may_wait, Relaxed);
    }
}

/// A group in which a client has unread items.
struct Behind {
    group: Arc<PatternGroup>,
    /// The round since which that client has stalled.
    since: u64,
    /// Bytes of its buffer if it shared nothing.
    at_most: usize,
}

impl Behind {
    fn of(group: &Arc<PatternGroup>, round: u64) -> Option<Self> {
        let ring = &mut group.lock().ring;
        let (since, at_most) = (ring.begin_round(round)?, ring.at_most());
        let group = group.clone();
        Some(Self { group, since, at_most })
    }
}

/// Frees `bytes`, by the measure of [`Behind::at_most`]: first of the clients that have stalled longest, and of the largest
/// buffers. Returns the number of deliveries lost.
fn shed(behind: &mut [Behind], mut bytes: usize) -> u64 {
    // Ties are decided in the same way in each run.
    behind.sort_by(|one, other| one.group.order().cmp(&other.group.order()));
    behind.sort_by_key(|it| (it.since, Reverse(it.at_most)));
    let mut lost = 0;
    for it in behind {
        if bytes > 0 {
            let ring = &mut it.group.lock().ring;
            lost += ring.shed(it.since);
            let before = std::mem::replace(&mut it.at_most, ring.at_most());
            bytes = bytes.saturating_sub(before.saturating_sub(it.at_most));
        }
    }
    lost
}

/// Bytes of these buffers, with each piece of memory counted once.
fn memory_of(behind: &[Behind]) -> usize {
    let mut seen = HashSet::with_hasher(foldhash::fast::FixedState::default());
    let of_group = |it: &Behind| {
        let ring = &it.group.lock().ring;
        let new = ring.pieces().filter(|piece| seen.insert(piece.begin));
        ring.own_memory() + new.map(|piece| piece.bytes).sum::<usize>()
    };
    behind.iter().map(of_group).sum()
}
