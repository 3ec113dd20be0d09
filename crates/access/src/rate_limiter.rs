//! A rate limit that counts the operations that it refuses.

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

use std::num::NonZeroU32;
use std::time::Duration;

use bellwether_message::token_bucket::TokenBucket;

/// Allows `per_second` operations on average, and `burst` at once.
#[derive(Debug, Clone)]
pub struct RateLimiter {
    bucket: TokenBucket,
    refused: u64,
}

impl RateLimiter {
    /// Starts with a full bucket, so `burst` operations are allowed at once.
    pub fn new(per_second: NonZeroU32, burst: NonZeroU32) -> Self {
        Self {
            bucket: TokenBucket::per_second(per_second.get().into(), burst.get().into()),
            refused: 0,
        }
    }

    /// Takes a token if there is one. Returns whether the operation is allowed; if not, it is counted as refused.
    pub fn take(&mut self, now: Duration) -> bool {
        let is_allowed = self.bucket.take(1, now);
        self.refused = self.refused.saturating_add(u64::from(!is_allowed));
        is_allowed
    }

    /// Whether an operation would be allowed now. Takes no token and counts nothing.
    pub fn has_capacity(&mut self, now: Duration) -> bool {
        self.bucket.has(1, now)
    }

    /// Returns the number of operations refused since the last call.
    pub fn take_refused(&mut self) -> u64 {
        std::mem::take(&mut self.refused)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn limiter(per_second: u32, burst: u32) -> RateLimiter {
        RateLimiter::new(NonZeroU32::new(per_second).unwrap(), NonZeroU32::new(burst).unwrap())
    }

    fn passing(limiter: &mut RateLimiter, asked: usize, now: Duration) -> usize {
        (0..asked).filter(|_| limiter.take(now)).count()
    }

    #[test]
    fn a_burst_passes_at_once_then_one_per_interval() {
        let mut limiter = limiter(10, 3);
        assert_eq!(passing(&mut limiter, 5, Duration::ZERO), 3);
        assert!(!limiter.take(Duration::from_nanos(99_999_999)));
        assert!(limiter.take(Duration::from_millis(100)));
        assert!(!limiter.take(Duration::from_millis(100)));
    }

    #[test]
    fn a_long_pause_only_fills_the_bucket() {
        let mut limiter = limiter(u32::MAX, 2);
        assert_eq!(passing(&mut limiter, 5, Duration::MAX / 2), 2);
        assert_eq!(passing(&mut limiter, 5, Duration::MAX), 2);
        let mut largest = self::limiter(1, u32::MAX);
        assert!(largest.take(Duration::MAX));
    }

    #[test]
    fn time_that_goes_back_adds_no_tokens() {
        let mut limiter = limiter(1, 2);
        let taken = [10_000, 5_000, 5_000, 10_999, 11_000].map(|ms| limiter.take(Duration::from_millis(ms)));
        assert_eq!(taken, [true, true, false, false, true]);
    }

    #[test]
    fn refusals_are_returned_once() {
        let mut limiter = limiter(1, 1);
        passing(&mut limiter, 4, Duration::ZERO);
        assert!(!limiter.has_capacity(Duration::ZERO));
        assert_eq!(limiter.take_refused(), 3);
        assert_eq!(limiter.take_refused(), 0);
    }

    proptest! {
        #[test]
        fn no_interval_admits_more_than_burst_plus_rate(
            per_second in 1..50_u32,
            burst in 1..20_u32,
            waits in prop::collection::vec(0..200_000_000_u64, 1..200),
        ) {
            let mut limiter = limiter(per_second, burst);
            let mut now = Duration::ZERO;
            let mut passed = Vec::new();
            for wait in waits {
                now += Duration::from_nanos(wait);
                if limiter.has_capacity(now) {
                    prop_assert!(limiter.take(now));
                    passed.push(now);
                }
            }
            for (first, from) in passed.iter().enumerate() {
                for (last, to) in passed.iter().enumerate().skip(first) {
                    let count = u128::try_from(last - first + 1).unwrap();
                    let gained = (*to - *from).as_nanos() * u128::from(per_second);
                    prop_assert!(count * 1_000_000_000 <= u128::from(burst) * 1_000_000_000 + gained);
                }
            }
        }

        #[test]
        fn frequent_calls_lose_no_fraction_of_a_token(
            per_second in 1..1000_u32,
            asks in prop::collection::vec(1..5_000_000_u64, 1..300),
        ) {
            let mut often = limiter(per_second, 1000);
            passing(&mut often, 1000, Duration::ZERO);
            let mut now = Duration::ZERO;
            let mut passed = 0;
            for ask in asks {
                now += Duration::from_nanos(ask);
                passed += passing(&mut often, 1, now);
            }
            passed += passing(&mut often, 2000, now);
            let whole = now.as_nanos() * u128::from(per_second) / 1_000_000_000;
            prop_assert_eq!(u128::try_from(passed).unwrap(), whole);
        }
    }
}
