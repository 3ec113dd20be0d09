//! What an application's user holds of the limits that all clients of a node share.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::token_bucket::TokenBucket;
use tokio::sync::Semaphore;

/// Subscriptions, entries and lists of rooms that a user may ask for. Further requests wait.
const SUBSCRIBING: TokenBucket = TokenBucket::per_second(20, 512);

/// The usage of one user, over all its connections.
#[doc(hidden)]
#[derive(Debug)]
pub struct UserAccount {
    /// The patterns of the user's subscriptions.
    pub patterns: Tally,
    /// The patterns of the subscriptions of all users.
    pub all_patterns: Tally,
    /// The user's subscriptions that watch a room.
    pub rooms: Tally,
    /// For the one replay of the user that need not wait for replays of other users.
    pub replay_turn: Arc<Semaphore>,
    /// For the one request that [waits to subscribe](Self::take_subscribing). The user's other requests wait in order behind it.
    pub subscribing_turn: Semaphore,
    subscribing: Mutex<TokenBucket>,
}

impl UserAccount {
    pub(crate) fn new(all_patterns: Tally) -> Self {
        Self {
            patterns: Tally::default(),
            all_patterns,
            rooms: Tally::default(),
            replay_turn: Arc::new(Semaphore::new(1)),
            subscribing_turn: Semaphore::new(1),
            subscribing: Mutex::new(SUBSCRIBING),
        }
    }

    /// Counts a request to subscribe.
    ///
    /// # Errors
    /// The time after which to try again.
    pub fn take_subscribing(&self, now: Duration) -> Result<(), Duration> {
        let mut bucket = self.subscribing.lock();
        bucket
            .take(1, now)
            .then_some(())
            .ok_or_else(|| bucket.time_until(1, now))
    }
}

/// A number of things that are held. Clones share it.
#[doc(hidden)]
#[derive(Debug, Clone, Default)]
pub struct Tally(Arc<AtomicUsize>);

impl Tally {
    /// Adds `count` until the result is dropped. `None` if the sum would exceed `limit`.
    pub fn hold(&self, count: usize, limit: usize) -> Option<Held> {
        let add = |sum: usize| Some(sum + count).filter(|sum| *sum <= limit);
        self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        Some(Held(self.clone(), count))
    }

    /// The sum of all that is held.
    pub fn sum(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// A part of a [`Tally`], which counts until this is dropped.
#[doc(hidden)]
#[derive(Debug)]
pub struct Held(Tally, usize);

impl Drop for Held {
    fn drop(&mut self) {
        self.0.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_subscribes_512_times_at_once_and_then_20_times_a_second() {
        let account = UserAccount::new(Tally::default());
        let passing = |now| (0..1_000).filter(|_| account.take_subscribing(now).is_ok()).count();
        assert_eq!([Duration::ZERO, Duration::from_secs(1)].map(passing), [512, 20]);
        let refused = account.take_subscribing(Duration::from_secs(1));
        assert_eq!(refused, Err(Duration::from_millis(50)));
    }
}
