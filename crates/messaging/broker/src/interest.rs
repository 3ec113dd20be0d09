//! Interest: the patterns that this node has subscriptions for, as a versioned set that can be watched.

use std::collections::{BTreeMap, VecDeque};
use std::sync::MutexGuard;

use bellwether_lock::Mutex;
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Instance, Pattern};
use tokio::sync::watch;

use crate::gates::Scope;

/// Maximum number of distinct patterns of one node over all instances. Further patterns are refused. Peers keep up to
/// the same number for this node, and disconnect it if it wants more.
pub const MAX_PATTERNS: usize = 131_072;
/// Number of changes kept for watchers. One that is further behind gets the whole set.
const MAX_LOGGED_CHANGES: usize = 1024;

/// The patterns with at least one subscription. Every change raises the version by one.
#[derive(Debug, Default)]
pub struct Interest {
    version: u64,
    /// For each instance.
    entries: [BTreeMap<Pattern, Held>; Instance::COUNT],
    log: VecDeque<Change>,
    /// The queue groups whose number of members has changed, by the number of their last change.
    resized: BTreeMap<u64, QueueSize>,
    /// Number of such changes. They do not raise the version.
    resizes: u64,
}

#[derive(Debug)]
struct Held {
    added: u64,
    /// Number of groups and taps that need the pattern.
    holders: usize,
    /// Its key in `resized`, or 0.
    resize: u64,
}

/// How many members a queue group has at this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueSize {
    /// The pattern of the queue group.
    pub entry: InterestEntry,
    /// Stalled members do not count, so it may be 0.
    pub members: u32,
}

/// The interest, shared by the ten instances, with a version that can be waited for.
#[derive(Debug, Default)]
pub(crate) struct SharedInterest {
    /// For each scope.
    interests: [Mutex<Interest>; 2],
    /// The sum of their versions and resizes.
    version: watch::Sender<u64>,
}

impl SharedInterest {
    pub(crate) fn lock(&self, scope: Scope) -> MutexGuard<'_, Interest> {
        self.interests[scope as usize].lock()
    }

    /// Returns a receiver that is notified of each newer version.
    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Notifies those waiting for a newer version, if there is one.
    pub(crate) fn announce(&self) {
        let interests = self.interests.iter().map(Mutex::lock);
        let version: u64 = interests.map(|interest| interest.version + interest.resizes).sum();
        self.version.send_if_modified(|known| {
            let newer = version > *known;
            *known = version.max(*known);
            newer
        });
    }

    /// Wakes the watchers of the version without changing it.
    pub(crate) fn wake(&self) {
        self.version.send_modify(|_| {});
    }
}

/// A pattern of the interest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterestEntry {
    /// Instance of the subscriptions.
    pub instance: Instance,
    /// The pattern.
    pub pattern: Pattern,
    /// Version that added the pattern. A pattern that is removed and added again becomes a different entry.
    pub added: u64,
}

/// A pattern added to the interest or removed from it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Version of the interest after this change.
    pub version: u64,
    /// The entry that was added or removed.
    pub entry: InterestEntry,
    /// True if the entry was added, false if it was removed.
    pub added: bool,
}

/// Changes of the interest since a version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InterestUpdate {
    /// All changes since then, oldest first.
    Changes(Vec<Change>),
    /// The whole interest, because the changes kept do not reach back that far.
    Whole(Vec<InterestEntry>),
}

impl Interest {
    /// Current version; 0 is the empty set at the start.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// All patterns.
    pub fn entries(&self) -> impl Iterator<Item = InterestEntry> {
        std::iter::zip(Instance::ALL, &self.entries).flat_map(|(instance, entries)| {
            entries.iter().map(move |(pattern, held)| InterestEntry {
                instance,
                pattern: pattern.clone(),
                added: held.added,
            })
        })
    }

    /// Returns the changes since `version`.
    pub fn since(&self, version: u64) -> InterestUpdate {
        let oldest = self.log.front().map_or(self.version + 1, |change| change.version);
        if version + 1 < oldest {
            return InterestUpdate::Whole(self.entries().collect());
        }
        InterestUpdate::Changes(
            self.log
                .iter()
                .filter(|change| change.version > version)
                .cloned()
                .collect(),
        )
    }

    /// The sizes of the queue groups that have changed after the resize with this number, oldest first, each with its number.
    /// A queue group begins with one member.
    pub fn resized_after(&self, resize: u64) -> impl Iterator<Item = (u64, &QueueSize)> {
        self.resized.range(resize + 1..).map(|(resize, size)| (*resize, size))
    }

    /// Whether any pattern is of this instance.
    pub fn has_instance(&self, instance: Instance) -> bool {
        !self.entries[instance.index()].is_empty()
    }

    /// Number of patterns.
    pub(crate) fn len(&self) -> usize {
        self.entries.iter().map(BTreeMap::len).sum()
    }

    /// Version that added a pattern, if it is in the set.
    pub(crate) fn added(&self, instance: Instance, pattern: &Pattern) -> Option<u64> {
        self.entries[instance.index()].get(pattern).map(|held| held.added)
    }

    /// Whether these patterns (without duplicates) are all in the set, or fit within `most` patterns.
    pub(crate) fn has_capacity_for(&self, instance: Instance, patterns: &[Pattern], most: usize) -> bool {
        let new = patterns
            .iter()
            .filter(|pattern| self.added(instance, pattern).is_none());
        let free = most.saturating_sub(self.len());
        patterns.len() <= free || new.count() <= free
    }

    /// Records that one more group needs the pattern. Returns the version that has added it.
    pub(crate) fn hold(&mut self, instance: Instance, pattern: &Pattern) -> u64 {
        let next = self.version + 1;
        let held = self.entries[instance.index()].entry(pattern.clone()).or_insert(Held {
            added: next,
            holders: 0,
            resize: 0,
        });
        held.holders += 1;
        let added = held.added;
        if held.holders == 1 {
            self.log_change(instance, pattern, next, true);
        }
        added
    }

    /// Records that one group fewer needs the pattern.
    pub(crate) fn release(&mut self, instance: Instance, pattern: &Pattern) {
        let entries = &mut self.entries[instance.index()];
        let Some(held) = entries.get_mut(pattern) else { return };
        held.holders -= 1;
        if held.holders == 0 || is_planted(Planted::SharedPatternRemoved) {
            let added = held.added;
            self.resized.remove(&held.resize);
            entries.remove(pattern);
            self.log_change(instance, pattern, added, false);
        }
    }

    /// Records the number of members of a queue group, if its pattern is in the set.
    pub(crate) fn resize(&mut self, instance: Instance, pattern: &Pattern, members: usize) {
        let Some(held) = self.entries[instance.index()].get_mut(pattern) else {
            return;
        };
        let members = u32::try_from(members).unwrap_or(u32::MAX);
        if self.resized.get(&held.resize).map_or(1, |size| size.members) == members {
            return;
        }
        self.resizes += 1;
        self.resized.remove(&std::mem::replace(&mut held.resize, self.resizes));
        let entry = InterestEntry {
            instance,
            pattern: pattern.clone(),
            added: held.added,
        };
        self.resized.insert(self.resizes, QueueSize { entry, members });
    }

    fn log_change(&mut self, instance: Instance, pattern: &Pattern, entry_added: u64, added: bool) {
        self.version += 1;
        if self.log.len() == MAX_LOGGED_CHANGES {
            self.log.pop_front();
        }
        let entry = InterestEntry {
            instance,
            pattern: pattern.clone(),
            added: entry_added,
        };
        self.log.push_back(Change {
            version: self.version,
            entry,
            added,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> Pattern {
        Pattern::new(text).unwrap()
    }

    #[test]
    fn only_the_first_holder_and_the_last_change_the_set() {
        let mut interest = Interest::default();
        interest.hold(Instance::Alerts, &pattern("a"));
        interest.hold(Instance::Alerts, &pattern("a"));
        assert_eq!(interest.version(), 1);
        interest.release(Instance::Alerts, &pattern("a"));
        assert_eq!(interest.version(), 1);
        interest.release(Instance::Alerts, &pattern("a"));
        assert_eq!((interest.version(), interest.entries().count()), (2, 0));
    }

    #[test]
    fn a_pattern_added_again_is_another_entry() {
        let mut interest = Interest::default();
        interest.hold(Instance::Alerts, &pattern("a"));
        interest.release(Instance::Alerts, &pattern("a"));
        interest.hold(Instance::Alerts, &pattern("a"));
        assert_eq!(interest.added(Instance::Alerts, &pattern("a")), Some(3));
        let InterestUpdate::Changes(changes) = interest.since(1) else {
            panic!()
        };
        assert_eq!(
            changes
                .iter()
                .map(|change| (change.version, change.added, change.entry.added))
                .collect::<Vec<_>>(),
            [(2, false, 1), (3, true, 3)]
        );
    }

    #[test]
    fn only_the_last_size_of_a_queue_group_is_kept_and_goes_with_its_pattern() {
        let (mut interest, queue) = (Interest::default(), pattern("$queue:w:a"));
        interest.hold(Instance::Alerts, &queue);
        for (members, expected) in [(1, vec![]), (2, vec![(1, 2)]), (2, vec![(1, 2)]), (1, vec![(2, 1)])] {
            interest.resize(Instance::Alerts, &queue, members);
            let sizes = interest.resized_after(0).map(|(resize, size)| (resize, size.members));
            assert_eq!(Vec::from_iter(sizes), expected);
        }
        assert_eq!(interest.resized_after(2).count(), 0);
        interest.release(Instance::Alerts, &queue);
        assert_eq!(interest.resized_after(0).count(), 0);
    }

    #[test]
    fn a_watcher_far_behind_gets_the_whole_set() {
        let mut interest = Interest::default();
        for n in 0..=MAX_LOGGED_CHANGES {
            interest.hold(Instance::Logging, &pattern(&format!("t{n}")));
        }
        assert!(matches!(interest.since(0), InterestUpdate::Whole(entries) if entries.len() == MAX_LOGGED_CHANGES + 1));
        assert!(matches!(interest.since(1), InterestUpdate::Changes(changes) if changes.len() == MAX_LOGGED_CHANGES));
        assert!(matches!(interest.since(interest.version()), InterestUpdate::Changes(changes) if changes.is_empty()));
    }
}
