//! Limits the rate at which lines are published.

use std::num::NonZeroU32;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// Longest delay that is caught up by publishing faster. After a longer one, such as a pause of the input, the schedule
/// restarts, so that no burst follows.
const CATCH_UP: Duration = Duration::from_secs(1);

/// A schedule of a fixed number of messages per second. Each has its own due time, so that delays do not add up.
pub(super) struct Pace {
    /// Time between two messages. Zero without a rate: then all are due at once.
    period: Duration,
    /// When the next message is due.
    due: Instant,
}

impl Pace {
    pub(super) fn new(rate: Option<NonZeroU32>) -> Self {
        Self {
            period: rate.map_or(Duration::ZERO, |rate| Duration::from_secs(1) / rate.get()),
            due: Instant::now(),
        }
    }

    /// Waits until the next message is due, and counts it as sent.
    pub(super) async fn wait(&mut self) {
        while !self.take_if_due() {
            sleep_until(self.due).await;
        }
    }

    /// Counts the next message as sent if it is due now. Returns whether it is.
    pub(super) fn take_if_due(&mut self) -> bool {
        let now = Instant::now();
        if self.due > now {
            return false;
        }
        if now.duration_since(self.due) > CATCH_UP {
            self.due = now;
        }
        self.due += self.period;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_average_rate_is_exact() {
        let mut pace = Pace::new(NonZeroU32::new(3));
        let start = Instant::now();
        for _ in 0..=30 {
            pace.wait().await;
        }
        // 30 messages after the first, at 3 a second; tokio's clock counts milliseconds.
        assert_eq!(start.elapsed().as_millis(), 10_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_delay_is_caught_up_and_a_pause_is_not() {
        let mut pace = Pace::new(NonZeroU32::new(10));
        let start = Instant::now();
        pace.wait().await;
        tokio::time::sleep(Duration::from_millis(250)).await;
        for _ in 0..5 {
            pace.wait().await;
        }
        assert_eq!(start.elapsed().as_millis(), 500);

        tokio::time::sleep(Duration::from_secs(60)).await;
        let resumed = Instant::now();
        for _ in 0..=5 {
            pace.wait().await;
        }
        assert_eq!(resumed.elapsed().as_millis(), 500);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_contains_only_messages_that_are_due() {
        let mut pace = Pace::new(NonZeroU32::new(10));
        pace.wait().await;
        assert!(!pace.take_if_due());
        tokio::time::sleep(Duration::from_millis(350)).await;
        for expected in [true, true, true, false] {
            assert_eq!(pace.take_if_due(), expected);
        }
    }

    #[tokio::test]
    async fn at_a_high_rate_or_without_one_a_batch_can_be_full() {
        for rate in [None, NonZeroU32::new(u32::MAX)] {
            let mut pace = Pace::new(rate);
            pace.wait().await;
            assert!((0..1024).all(|_| pace.take_if_due()), "{rate:?}");
        }
    }
}
