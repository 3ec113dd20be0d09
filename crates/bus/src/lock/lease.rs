//! *Rules*: a lock as a key that expires unless its holder writes it again.
//!
//! All times are those since the holder's start, so no wall clock counts. The holder counts from when it *sent* its last
//! confirmed write, so its time ends before the key expires, however late the write has arrived.

use std::time::Duration;

/// The key expires this long after a write.
const EXPIRES_AFTER: Duration = Duration::from_secs(20);
/// By then the holder's work has to be over. The rest is for a small step of the home's clock.
const SAFE_FOR: Duration = Duration::from_secs(17);
/// By then the lock counts as lost. A restart of the node and a failover, one after the other, take less.
pub(super) const GIVE_UP_AFTER: Duration = Duration::from_secs(15);
const RENEW_AFTER: Duration = Duration::from_secs(2);
/// Longest wait for an answer. A node holds a request for up to 5 s while a new home is elected.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(7);
/// The shortest `max_age` of a key.
const MIN_AGE: Duration = Duration::from_secs(1);
/// Ends the value of a key that stays after its holder's work has failed.
const FAILED: &str = ", whose command has failed";

/// Who holds a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Claim {
    /// This contender.
    Held,
    /// Another one.
    HeldBy {
        /// The value of the key, which any program may have written.
        holder: String,
        /// Whether the holder's work has failed, and it only keeps the others from repeating it.
        has_failed: bool,
    },
    /// Nobody: nothing was written, but the key has no value now.
    Free,
}

/// What one contender knows of a lock.
#[derive(Debug)]
pub(super) struct Lease {
    /// Unique, so that a write whose answer was lost is recognised.
    holder: String,
    has_failed: bool,
    /// Of the last known write; 0 before the first.
    revision: u64,
    /// When the last confirmed write was sent. `None` before the first, and once the key has another holder, or none.
    confirmed: Option<Duration>,
    /// The key stays for `at_least` after `taken`, even if the holder is killed.
    at_least: Duration,
    taken: Duration,
}

impl Lease {
    pub(super) fn new(holder: &str, unique: u64, at_least: Duration) -> Self {
        Self {
            holder: format!("{holder} ({unique:016x})"),
            has_failed: false,
            revision: 0,
            confirmed: None,
            at_least,
            taken: Duration::ZERO,
        }
    }

    /// The value of the next write.
    pub(super) fn value(&self) -> String {
        let failure = if self.has_failed { FAILED } else { "" };
        format!("{}{failure}", self.holder)
    }

    /// The condition of the next write; 0: that the key has no value.
    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// The `max_age` of a write that takes or renews the lock.
    pub(super) fn age_while_held(&self, now: Duration) -> Duration {
        EXPIRES_AFTER.max(self.still_wanted(now))
    }

    /// The `max_age` of the last write. `None` if the key is to be removed at once.
    pub(super) fn age_after_work(&self, now: Duration) -> Option<Duration> {
        let left = self.still_wanted(now);
        (!left.is_zero()).then(|| left.max(MIN_AGE))
    }

    fn still_wanted(&self, now: Duration) -> Duration {
        (self.taken.saturating_add(self.at_least)).saturating_sub(now)
    }

    /// An attempt to take the lock begins. Only a write from now on proves that it is held.
    pub(super) fn on_attempt(&mut self, now: Duration) {
        self.taken = now;
        self.confirmed = None;
    }

    pub(super) fn on_written(&mut self, revision: u64, sent: Duration) {
        self.revision = revision;
        self.confirmed = Some(sent);
    }

    /// A write was refused, and the key has this revision and value. If that is this holder's, the write is to be repeated.
    pub(super) fn on_read(&mut self, found: Option<(u64, &[u8])>) -> Claim {
        let claim = match found {
            Some((revision, value)) if value.starts_with(self.holder.as_bytes()) => {
                self.revision = revision;
                return Claim::Held;
            }
            Some((_, value)) => Claim::HeldBy {
                holder: String::from_utf8_lossy(value).into_owned(),
                has_failed: value.ends_with(FAILED.as_bytes()),
            },
            None => Claim::Free,
        };
        self.revision = 0;
        self.confirmed = None;
        claim
    }

    pub(super) fn on_failure(&mut self) {
        self.has_failed = true;
    }

    /// The work has not begun, so other contenders must not leave it to this one.
    pub(super) fn on_not_begun(&mut self) {
        self.at_least = Duration::ZERO;
    }

    /// Whether the confirmation was read too late to prove anything, as after Ctrl-Z.
    pub(super) fn is_outdated(&self, now: Duration) -> bool {
        self.confirmed.is_some_and(|sent| now >= sent + ANSWER_WITHIN)
    }

    /// When to begin with the next renewal, and when to give it up. `None` if the lock is not held.
    pub(super) fn next_renewal(&self) -> Option<(Duration, Duration)> {
        self.confirmed.map(|sent| (sent + RENEW_AFTER, sent + GIVE_UP_AFTER))
    }

    /// Until this time, nobody else gets the lock.
    pub(super) fn safe_until(&self) -> Duration {
        self.confirmed.map_or(Duration::ZERO, |sent| sent + SAFE_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn taken_at(sent: Duration, at_least: Duration) -> Lease {
        let mut lease = Lease::new("web1", 7, at_least);
        lease.on_attempt(sent);
        lease.on_written(3, sent);
        lease
    }

    #[test]
    fn the_holder_gives_up_and_is_done_before_its_key_can_expire() {
        let lease = taken_at(100 * SECOND, Duration::ZERO);
        let (renewal, giving_up) = lease.next_renewal().unwrap();
        let expiry = 100 * SECOND + lease.age_while_held(100 * SECOND);
        assert!([renewal, giving_up, lease.safe_until(), expiry].is_sorted_by(|one, next| one < next));
        assert!(!lease.is_outdated(106 * SECOND));
        assert!(lease.is_outdated(107 * SECOND));
    }

    #[test]
    fn a_write_whose_answer_was_lost_is_recognised_but_extends_nothing() {
        let mut lease = taken_at(SECOND, Duration::ZERO);
        let safe_until = lease.safe_until();
        let written = lease.value();
        lease.on_failure();
        assert_eq!(lease.on_read(Some((9, written.as_bytes()))), Claim::Held);
        assert_eq!((lease.revision(), lease.safe_until()), (9, safe_until));
    }

    #[test]
    fn another_value_or_none_ends_the_lease_at_once() {
        let mut twin = Lease::new("web1", 8, Duration::ZERO);
        twin.on_failure();
        let holder = twin.value();
        let held_by_twin = Claim::HeldBy {
            holder: holder.clone(),
            has_failed: true,
        };
        for (found, claim) in [(Some((4, holder.as_bytes())), held_by_twin), (None, Claim::Free)] {
            let mut lease = taken_at(SECOND, Duration::ZERO);
            assert_eq!(lease.on_read(found), claim);
            assert_eq!((lease.revision(), lease.next_renewal()), (0, None));
            assert_eq!(lease.safe_until(), Duration::ZERO);
        }
    }

    #[test]
    fn the_key_stays_for_at_least_unless_the_work_has_not_begun() {
        let mut lease = taken_at(10 * SECOND, 60 * SECOND);
        let ages = [10, 60].map(|now| lease.age_while_held(now * SECOND));
        assert_eq!(ages, [60 * SECOND, EXPIRES_AFTER]);
        let ages = [30_000, 69_900, 70_000].map(|now| lease.age_after_work(Duration::from_millis(now)));
        assert_eq!(ages, [Some(40 * SECOND), Some(MIN_AGE), None]);
        lease.on_not_begun();
        assert_eq!(lease.age_after_work(30 * SECOND), None);
    }
}
