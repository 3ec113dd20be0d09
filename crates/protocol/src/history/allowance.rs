//! Limits the rate at which a feed is added to a history. If more waits than is allowed, the newest messages are taken.

use std::time::Duration;

/// In a flood, messages are taken once the allowance has grown for this long. Each hole begins a file, and is a gap for readers.
const SAVED_FOR: Duration = Duration::from_millis(500);

/// A token bucket of bytes. Times are by any monotonic clock.
#[derive(Debug, Clone, Copy)]
pub struct Allowance {
    bytes_per_second: u64,
    /// The bucket holds the bytes of this time.
    burst: Duration,
    full_at: Duration,
}

impl Allowance {
    /// For the writer's own disk: 16 MiB a second, after a burst of 64 MiB.
    pub const OWN: Self = Self::new(16 << 20, 4);
    /// For the copy: 1 MiB a second, after a burst of 8 MiB.
    pub const COPY: Self = Self::new(1 << 20, 8);

    const fn new(bytes_per_second: u64, burst_s: u64) -> Self {
        Self {
            bytes_per_second,
            burst: Duration::from_secs(burst_s),
            full_at: Duration::ZERO,
        }
    }

    /// Of the waiting batches with these `sizes`, the oldest first: how many of the newest may be taken now. A node that
    /// `is_stopping` cannot wait for a larger allowance.
    pub fn newest(&self, sizes: &[u64], is_stopping: bool, now: Duration) -> usize {
        let saved = self.burst.saturating_sub(self.full_at.saturating_sub(now));
        let saved = if is_stopping { saved.max(SAVED_FOR) } else { saved };
        let (allowed, mut sum) = (saved.as_millis() as u64 * self.bytes_per_second / 1000, 0);
        let fitting = sizes.iter().rev().take_while(|size| {
            sum += **size;
            sum <= allowed
        });
        match fitting.count() {
            all if all == sizes.len() => all,
            _ if saved < SAVED_FOR => 0,
            // A large message is paid for afterwards.
            some => some.max(1),
        }
    }

    /// Whether older messages may be taken now. Half of the burst is kept for new messages.
    pub fn has_spare(&self, now: Duration) -> bool {
        self.full_at <= now + self.burst / 2
    }

    /// Records that bytes were taken.
    pub fn spend(&mut self, bytes: u64, now: Duration) {
        self.full_at = self.full_at.max(now) + Duration::from_micros(bytes * 1_000_000 / self.bytes_per_second);
    }

    /// Gives up the burst, because the receiver is too slow for it.
    pub fn give_up_burst(&mut self, now: Duration) {
        self.full_at = self.full_at.max(now + self.burst - SAVED_FOR);
    }
}
