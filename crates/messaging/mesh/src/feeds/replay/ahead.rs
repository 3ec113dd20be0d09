//! The parts of an answer that wait for their reader: how many may, and how much to request for a slow reader.

use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Delivery, MemoryPool, Reservation, SMALL_BYTES};
use bellwether_lock::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::Part;
use crate::network::endpoint::STREAM_WINDOW;

/// Bytes that wait at most, unless one part is larger. Less may wait if the pool for clients has little to spare.
const MAX_BYTES: usize = STREAM_WINDOW as usize;
/// What a part takes beside its deliveries.
const PART_BYTES: usize = 512;
/// Parts that can wait: [`MAX_BYTES`] is reached first.
pub(super) const MAX_PARTS: usize = 2 * MAX_BYTES / PART_BYTES;
/// A reader is prompt until it lags by [`PATIENCE`] behind a reader that takes this many bytes a second.
const PROMPT_RATE: f64 = 2e6;
pub(crate) const PATIENCE: Duration = Duration::from_millis(100);
/// The lag that is remembered, so that a reader is soon prompt again after a pause.
const MAX_LAG: Duration = Duration::from_millis(250);

/// Shared by the task that reads an answer, and the reader of its parts.
pub(super) struct Ahead {
    state: Mutex<State>,
    changed: Notify,
}

struct State {
    bytes: usize,
    /// Size of the first part, while it is [offered](Ahead::until_offer_taken) and does not count.
    offered: usize,
    /// In the pool of the node, and in that of the user if it is for one.
    reserved: Vec<Reservation>,
    /// Whether the reader waits for a part.
    is_awaited: bool,
    pace: Pace,
}

/// What is known of the reader and its feed. It outlasts a rewind.
#[derive(Clone, Copy, Default)]
struct Pace {
    lag: Duration,
    /// The seqs that the last turn has covered, and the bytes of their parts.
    last_turn: (u64, usize),
    turns: usize,
}

impl Ahead {
    pub(super) fn new<'a>(pools: impl Iterator<Item = &'a Arc<MemoryPool>>) -> Self {
        let state = State {
            bytes: 0,
            offered: 0,
            reserved: Vec::from_iter(pools.map(|pool| pool.count(0))),
            is_awaited: false,
            pace: Pace::default(),
        };
        Self {
            state: Mutex::new(state),
            changed: Notify::new(),
        }
    }

    /// Its successor, once the parts were dropped because the reader could not take them.
    pub(super) fn emptied(&self) -> Self {
        let state = self.state.lock();
        let next = Self::new(state.reserved.iter().map(Reservation::pool));
        next.state.lock().pace = Pace {
            lag: MAX_LAG,
            ..state.pace
        };
        next
    }

    /// Counts a part if it may wait. If there is no room for the part that the reader waits for, it is offered.
    pub(super) fn try_add(&self, bytes: usize) -> bool {
        let mut state = self.state.lock();
        let is_first = state.bytes == 0;
        let all = state.bytes + bytes;
        let has_room = all <= SMALL_BYTES
            || (is_first || all <= state.allowance())
                && state.reserved.iter_mut().all(|reserved| reserved.try_grow_to(all));
        let is_offered = !has_room && is_first && state.is_awaited;
        if is_offered {
            state.offered = bytes;
        }
        let fits = has_room || is_offered;
        let held = if fits { all } else { state.bytes };
        state.set(held);
        if fits {
            let earned = Duration::from_secs_f64(bytes as f64 / PROMPT_RATE);
            state.pace.lag = state.pace.lag.saturating_sub(earned);
        }
        fits
    }

    /// Call it before the turn goes on, or ends. Waits until the reader has taken a part that is offered.
    ///
    /// Such a part is still memory of its turn, as it was while it arrived, so the turns bound how many there are. The reader has
    /// reserved room for it, or drops it at once. If the reader has turned to something else, the part waits, and counts.
    pub(super) async fn until_offer_taken(&self) {
        while self.state.lock().offered > 0 {
            if timeout(PATIENCE, self.changed.notified()).await.is_err() {
                let mut state = self.state.lock();
                let bytes = state.bytes;
                state.offered = 0;
                state.set(bytes);
            }
        }
    }

    /// Counts a part without deliveries.
    pub(super) fn add_empty(&self) {
        let mut state = self.state.lock();
        let all = state.bytes + PART_BYTES;
        state.set(all);
    }

    pub(super) fn on_awaited(&self) {
        self.state.lock().is_awaited = true;
        self.changed.notify_one();
    }

    pub(super) fn on_taken(&self, part: &Part) {
        let mut state = self.state.lock();
        let left = state.bytes.saturating_sub(part.bytes());
        state.offered = 0;
        state.set(left);
        state.is_awaited = false;
        self.changed.notify_one();
    }

    /// How long the reader may still lag, and be prompt.
    pub(super) fn patience(&self) -> Duration {
        PATIENCE.saturating_sub(self.state.lock().pace.lag)
    }

    /// Waits until the reader has taken a part, or waits for one. Returns how long that took. Cancel safe.
    pub(super) async fn until_taken(&self) -> Duration {
        let began_at = Instant::now();
        self.changed.notified().await;
        self.add_lag(began_at.elapsed());
        began_at.elapsed()
    }

    pub(super) fn add_lag(&self, waited: Duration) {
        let pace = &mut self.state.lock().pace;
        pace.lag = MAX_LAG.min(pace.lag + waited);
    }

    /// Waits until another request is worth it: half of the allowance is free, and so are `bytes`.
    pub(super) async fn until_room(&self, bytes: usize) {
        let has_room = |state: &State| {
            state.bytes == 0 && state.is_awaited || state.bytes + bytes.max(state.bytes) <= state.allowance()
        };
        while !has_room(&self.state.lock()) {
            self.until_taken().await;
        }
    }

    /// Notes what a turn has brought.
    pub(super) fn on_turn(&self, seqs: u64, bytes: usize) {
        let pace = &mut self.state.lock().pace;
        pace.turns += 1;
        if seqs > 0 {
            pace.last_turn = (seqs, bytes);
        }
    }

    pub(super) fn turns(&self) -> usize {
        self.state.lock().pace.turns
    }

    /// The number of seqs to request for a slow reader: as many as there is room for. A source would send megabytes more before it
    /// learns that they are not wanted. `None` for a prompt reader.
    pub(super) fn seqs_to_request(&self) -> Option<u64> {
        let state = self.state.lock();
        let ((seqs, bytes), room) = (state.pace.last_turn, state.allowance().saturating_sub(state.bytes));
        // Parts differ in size, so a quarter stays free.
        let fitting = seqs.saturating_mul(room as u64 / 4 * 3) / bytes.max(1) as u64;
        (state.pace.lag >= PATIENCE && seqs > 0).then_some(fitting.max(1))
    }
}

impl State {
    fn allowance(&self) -> usize {
        let spares = self.reserved.iter().map(|reserved| reserved.pool().spare());
        spares.fold(MAX_BYTES, usize::min).max(SMALL_BYTES)
    }

    fn set(&mut self, bytes: usize) {
        self.bytes = bytes;
        let counted = bytes.saturating_sub(self.offered);
        self.reserved.iter_mut().for_each(|reserved| reserved.set(counted));
    }
}

impl Part {
    /// The memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        PART_BYTES + self.deliveries.iter().map(Delivery::cost).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use bellwether_broker::ClientMemory;

    use super::*;

    const LARGE_BYTES: usize = 400_000;

    #[tokio::test(start_paused = true)]
    async fn at_a_full_pool_an_awaited_part_keeps_its_turn_and_counts_only_if_its_reader_does_not_come() {
        let memory = ClientMemory::default();
        memory.set_limit(20 * LARGE_BYTES);
        let pool = &memory.output;
        let _held = [(); 2].map(|()| pool.count(pool.size() / 2));
        let ahead = Ahead::new([pool].into_iter());
        assert!(!ahead.try_add(LARGE_BYTES));
        ahead.on_awaited();
        assert!(ahead.try_add(LARGE_BYTES));
        assert!(timeout(PATIENCE / 2, ahead.until_offer_taken()).await.is_err());
        assert_eq!(pool.used(), pool.size());
        ahead.until_offer_taken().await;
        assert_eq!(pool.used(), pool.size() + LARGE_BYTES);
    }
}
