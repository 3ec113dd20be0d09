//! The usage of one principal, over all its connections.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::token_bucket::TokenBucket;
use bellwether_message::user_share::USER_PREFIX;

use crate::limits::{LimitExceeded, Limits};
use crate::user_account::{Held, Tally, UserAccount};

/// Principals that are tracked beside those with a connection or subscription. When full, they are dropped.
const MAX_ACCOUNTS: usize = 4096;

/// The usage of one principal. Outlives its connections, so that reconnecting does not reset a rate.
#[derive(Debug)]
pub(crate) struct Account {
    pub(crate) connections: Tally,
    /// The connections of all principals.
    all_connections: Tally,
    subscriptions: Tally,
    rates: Mutex<Rates>,
    /// Only for an application's user.
    pub(crate) user: Option<UserAccount>,
}

#[derive(Debug)]
struct Rates {
    messages: Option<TokenBucket>,
    bytes: Option<TokenBucket>,
}

impl Account {
    fn new(limits: &Limits, all_connections: Tally, user: Option<UserAccount>) -> Self {
        Self {
            connections: Tally::default(),
            all_connections,
            subscriptions: Tally::default(),
            user,
            rates: Mutex::new(Rates {
                messages: limits.messages_per_second.map(|rate| full_bucket(rate.into())),
                bytes: limits.bytes_per_second.map(full_bucket),
            }),
        }
    }

    /// Adds a connection. `reserve` are allowed beyond the limit.
    pub(crate) fn add_connection(&self, limit: u32, reserve: u32) -> Result<[Held; 2], LimitExceeded> {
        let acquire =
            |tally: &Tally, most: u32| tally.hold(1, most as usize).ok_or(LimitExceeded::Connections { limit });
        Ok([
            acquire(&self.connections, limit.saturating_add(reserve))?,
            acquire(&self.all_connections, u32::MAX)?,
        ])
    }

    pub(crate) fn add_subscription(&self, limit: u32) -> Result<Held, LimitExceeded> {
        self.subscriptions
            .hold(1, limit as usize)
            .ok_or(LimitExceeded::Subscriptions { limit })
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

    /// Charges bytes, also if the rate does not allow them.
    pub(crate) fn spend_afterwards(&self, bytes: u64, now: Duration) {
        if let Some(bucket) = &mut self.rates.lock().bytes {
            bucket.spend(bytes, now);
        }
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

type ByName = HashMap<Arc<str>, Arc<Account>>;

/// The accounts of all principals, by name.
#[derive(Debug, Default)]
pub(crate) struct Accounts {
    /// With the number of those that were in use when the others were last dropped.
    by_name: Mutex<(ByName, usize)>,
    connections: Tally,
    patterns_of_users: Tally,
}

impl Accounts {
    pub(crate) fn get_or_create(&self, name: &Arc<str>, limits: &Limits) -> Arc<Account> {
        let (accounts, in_use) = &mut *self.by_name.lock();
        if let Some(account) = accounts.get(name) {
            return Arc::clone(account);
        }
        if accounts.len() >= *in_use + MAX_ACCOUNTS {
            // A client that authenticates as another principal keeps its subscriptions, which count for the first one.
            let has_subscriptions = |account: &Account| account.subscriptions.sum() > 0;
            accounts.retain(|_, account| Arc::strong_count(account) > 1 || has_subscriptions(account));
            *in_use = accounts.len();
        }
        let user = (name.starts_with(USER_PREFIX)).then(|| UserAccount::new(self.patterns_of_users.clone()));
        let account = Arc::new(Account::new(limits, self.connections.clone(), user));
        accounts.insert(Arc::clone(name), Arc::clone(&account));
        account
    }

    /// The connections of all principals.
    pub(crate) fn connections(&self) -> usize {
        self.connections.sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(limits: &Limits) -> Account {
        Account::new(limits, Tally::default(), None)
    }

    /// The rate that a message exceeds.
    fn exceeded(spent: Result<(), LimitExceeded>) -> Option<(u64, &'static str)> {
        match spent.err()? {
            LimitExceeded::Rate { limit, unit, .. } => Some((limit, unit)),
            err => panic!("{err}"),
        }
    }

    #[test]
    fn a_closed_connection_frees_its_slot() {
        let account = Arc::new(account(&Limits::default()));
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
        let account = account(&limits);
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
        let account = account(&limits);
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
        let account = account(&limits(None));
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
