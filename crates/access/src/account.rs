//! The usage of one principal, over all its connections.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::token_bucket::TokenBucket;

use crate::limits::{LimitExceeded, Limits};

/// Principals that are tracked beside those with a connection or subscription. When full, they are dropped.
const MAX_ACCOUNTS: usize = 4096;

/// The usage of one principal. Outlives its connections, so that reconnecting does not reset a rate.
#[derive(Debug)]
pub(crate) struct Account {
    connections: Arc<AtomicU32>,
    /// The connections of all principals.
    all_connections: Arc<AtomicU32>,
    subscriptions: Arc<AtomicU32>,
    rates: Mutex<Rates>,
}

#[derive(Debug)]
struct Rates {
    messages: Option<TokenBucket>,
    bytes: Option<TokenBucket>,
}

impl Account {
    fn new(limits: &Limits, all_connections: Arc<AtomicU32>) -> Self {
        Self {
            connections: Arc::default(),
            all_connections,
            subscriptions: Arc::default(),
            rates: Mutex::new(Rates {
                messages: limits.messages_per_second.map(|rate| full_bucket(rate.into())),
                bytes: limits.bytes_per_second.map(full_bucket),
            }),
        }
    }

    /// Adds a connection. `reserve` are allowed beyond the limit.
    pub(crate) fn add_connection(&self, limit: u32, reserve: u32) -> Result<[Slot; 2], LimitExceeded> {
        let acquire = |counter, most| Slot::acquire(counter, most).ok_or(LimitExceeded::Connections { limit });
        Ok([
            acquire(&self.connections, limit.saturating_add(reserve))?,
            acquire(&self.all_connections, u32::MAX)?,
        ])
    }

    pub(crate) fn add_subscription(&self, limit: u32) -> Result<Slot, LimitExceeded> {
        Slot::acquire(&self.subscriptions, limit).ok_or(LimitExceeded::Subscriptions { limit })
    }

    /// Charges messages with this many bytes together to both rates, or to none if one of them does not allow it. The
    /// limits may have changed since the last call.
    pub(crate) fn spend(&self, messages: u64, bytes: u64, limits: &Limits, now: Duration) -> Result<(), LimitExceeded> {
        let mut rates = self.rates.lock();
        set_rate(&mut rates.messages, limits.messages_per_second.map(u64::from));
        set_rate(&mut rates.bytes, limits.bytes_per_second);
        let Rates {
            messages: counts,
            bytes: sizes,
        } = &mut *rates;
        let mut charges = [(counts, messages, "messages"), (sizes, bytes, "bytes")];
        for (bucket, count, unit) in &mut charges {
            let Some(bucket) = bucket else { continue };
            if !bucket.has(*count, now) {
                return Err(LimitExceeded::Rate {
                    limit: bucket.rate(),
                    unit,
                    retry_in: bucket.time_until(*count, now),
                });
            }
        }
        for (bucket, count, _) in &mut charges {
            if let Some(bucket) = bucket {
                bucket.spend(*count, now);
            }
        }
        Ok(())
    }

    /// Time until a message of this size is within the rates.
    pub(crate) fn time_until(&self, bytes: u64, now: Duration) -> Duration {
        let rates = self.rates.lock();
        let wait = |bucket: &Option<TokenBucket>, count| bucket.as_ref().map(|bucket| bucket.time_until(count, now));
        wait(&rates.messages, 1)
            .max(wait(&rates.bytes, bytes))
            .unwrap_or_default()
    }
}

/// The allowance of one second can be used at once.
fn full_bucket(per_second: u64) -> TokenBucket {
    TokenBucket::per_second(per_second, per_second)
}

/// Changes a rate. The remaining allowance stays, up to the new maximum, so that a change does not refill it.
fn set_rate(bucket: &mut Option<TokenBucket>, per_second: Option<u64>) {
    match (bucket.as_mut(), per_second) {
        (Some(bucket), Some(per_second)) => bucket.set_rate(per_second),
        (_, per_second) => *bucket = per_second.map(full_bucket),
    }
}

/// A connection or subscription that counts towards a limit until it is dropped.
#[derive(Debug)]
pub(crate) struct Slot(Arc<AtomicU32>);

impl Slot {
    fn acquire(counter: &Arc<AtomicU32>, limit: u32) -> Option<Self> {
        let increment = |count: u32| (count < limit).then(|| count + 1);
        counter
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, increment)
            .ok()?;
        Some(Self(Arc::clone(counter)))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

type ByName = HashMap<Arc<str>, Arc<Account>>;

/// The accounts of all principals, by name.
#[derive(Debug, Default)]
pub(crate) struct Accounts {
    /// With the number of those that were in use when the others were last dropped.
    by_name: Mutex<(ByName, usize)>,
    connections: Arc<AtomicU32>,
}

impl Accounts {
    pub(crate) fn get_or_create(&self, name: &Arc<str>, limits: &Limits) -> Arc<Account> {
        let (accounts, in_use) = &mut *self.by_name.lock();
        if let Some(account) = accounts.get(name) {
            return Arc::clone(account);
        }
        if accounts.len() >= *in_use + MAX_ACCOUNTS {
            // A client that authenticates as another principal keeps its subscriptions, which count for the first one.
            let has_subscriptions = |account: &Account| account.subscriptions.load(Ordering::Relaxed) > 0;
            accounts.retain(|_, account| Arc::strong_count(account) > 1 || has_subscriptions(account));
            *in_use = accounts.len();
        }
        let account = Arc::new(Account::new(limits, self.connections.clone()));
        accounts.insert(Arc::clone(name), Arc::clone(&account));
        account
    }

    /// The connections of all principals.
    pub(crate) fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rate that a message exceeds.
    fn exceeded(spent: Result<(), LimitExceeded>) -> Option<(u64, &'static str)> {
        match spent.err()? {
            LimitExceeded::Rate { limit, unit, .. } => Some((limit, unit)),
            err => panic!("{err}"),
        }
    }

    #[test]
    fn a_closed_connection_frees_its_slot() {
        let account = Arc::new(Account::new(&Limits::default(), Arc::default()));
        let first = account.add_connection(2, 0).unwrap();
        let _second = account.add_connection(2, 0).unwrap();
        let full = LimitExceeded::Connections { limit: 2 };
        assert_eq!(account.add_connection(2, 0).unwrap_err(), full);
        let reserved = account.add_connection(2, 1).unwrap();
        assert_eq!(account.add_connection(2, 1).unwrap_err(), full);
        drop((first, reserved));
        assert!(account.add_connection(2, 0).is_ok());
        let full = LimitExceeded::Subscriptions { limit: 0 };
        assert_eq!(account.add_subscription(0).unwrap_err(), full);
    }

    #[test]
    fn a_message_refused_by_one_rate_is_not_charged_to_the_other() {
        let limits = Limits {
            messages_per_second: Some(2),
            bytes_per_second: Some(10),
            ..Limits::default()
        };
        let account = Account::new(&limits, Arc::default());
        let spend = |bytes| exceeded(account.spend(1, bytes, &limits, Duration::ZERO));
        assert_eq!([spend(9), spend(9)], [None, Some((10, "bytes"))]);
        assert_eq!([spend(1), spend(0)], [None, Some((2, "messages"))]);
    }

    #[test]
    fn messages_that_belong_together_count_in_full() {
        let limits = Limits {
            messages_per_second: Some(2),
            ..Limits::default()
        };
        let account = Account::new(&limits, Arc::default());
        let spend = |messages, s| exceeded(account.spend(messages, 0, &limits, Duration::from_secs(s)));
        assert_eq!([spend(6, 0), spend(1, 1)], [None, Some((2, "messages"))]);
        assert_eq!([spend(1, 3), spend(3, 3)], [None, Some((2, "messages"))]);
    }

    #[test]
    fn a_changed_rate_applies_from_the_next_message() {
        let limits = |rate| Limits {
            messages_per_second: rate,
            ..Limits::default()
        };
        let account = Account::new(&limits(None), Arc::default());
        let spend = |rate, s| exceeded(account.spend(1, 1, &limits(rate), Duration::from_secs(s)));
        assert_eq!(spend(Some(1), 0), None);
        assert_eq!(spend(Some(1), 0), Some((1, "messages")));
        // The higher rate refills the allowance faster, but adds nothing at once.
        assert_eq!(spend(Some(2), 0), Some((2, "messages")));
        assert_eq!([spend(Some(2), 1), spend(Some(2), 1)], [None, None]);
        assert_eq!(spend(Some(1), 9), None);
        assert_eq!(spend(Some(1), 9), Some((1, "messages")));
        assert_eq!(spend(None, 9), None);
    }

    #[test]
    fn accounts_are_bounded_and_those_in_use_are_kept() {
        let accounts = Accounts::default();
        let create = |n: usize| accounts.get_or_create(&n.to_string().into(), &Limits::default());
        let kept = create(0);
        let _subscription = create(1).add_subscription(1).unwrap();
        (1..=3 * MAX_ACCOUNTS).for_each(|n| drop(create(n)));
        assert!(accounts.by_name.lock().0.len() <= MAX_ACCOUNTS + 2);
        assert!(Arc::ptr_eq(&kept, &create(0)));
        assert!(create(1).add_subscription(1).is_err(), "still counts");

        let connect = |n| (create(n), create(n).add_connection(1, 0).unwrap());
        let all: Vec<_> = (0..3 * MAX_ACCOUNTS).map(connect).collect();
        assert_eq!(accounts.connections(), all.len());
        assert!(create(7).add_connection(1, 0).is_err(), "still counts");
    }
}
