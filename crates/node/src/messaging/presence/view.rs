//! One watched room: the entries of all nodes, and the updates that its watchers share.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bellwether_message::NodeId;
use tokio::sync::watch;

use super::entry::{Entry, Room};
use super::update::{Person, Update};

/// Updates are kept for this long. A watcher that is further behind gets the whole list again, so it holds no memory.
pub(super) const KEEP_FOR: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct View {
    /// The entries of each node, by their numbers.
    parts: BTreeMap<NodeId, BTreeMap<u64, Arc<Entry>>>,
    bytes: usize,
    /// The entries that have come (`true`) or gone since the last update.
    changes: BTreeMap<Arc<Entry>, bool>,
    is_missing_doubted: bool,
    is_only_for_users: bool,
    first_list_by: Option<Duration>,
    shown: watch::Sender<Shown>,
}

/// The room as of its last update.
#[derive(Debug)]
struct Shown {
    room: Room,
    /// The number of updates. The first list counts as one.
    version: u64,
    entries: BTreeSet<Arc<Entry>>,
    missing: Arc<[NodeId]>,
    /// The latest updates, each with its time.
    recent: VecDeque<(Duration, Arc<Update>)>,
    /// The whole list, once a watcher has needed it.
    list: OnceLock<Arc<Update>>,
}

impl View {
    pub(super) fn new(room: Room, first_list_by: Duration) -> Self {
        Self {
            parts: BTreeMap::new(),
            bytes: 0,
            changes: BTreeMap::new(),
            is_missing_doubted: true,
            is_only_for_users: true,
            first_list_by: Some(first_list_by),
            shown: watch::Sender::new(Shown {
                room,
                version: 0,
                entries: BTreeSet::new(),
                missing: Arc::default(),
                recent: VecDeque::new(),
                list: OnceLock::new(),
            }),
        }
    }

    pub(super) fn watcher(&mut self, is_user: bool) -> Watcher {
        self.is_only_for_users &= is_user;
        let shown = self.shown.subscribe();
        Watcher { shown, version: 0 }
    }

    /// Whether all its watchers so far were users of an application.
    pub(super) fn is_only_for_users(&self) -> bool {
        self.is_only_for_users
    }

    pub(super) fn is_watched(&self) -> bool {
        self.shown.receiver_count() > 0
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The time at which the first list is due. `None` once the watchers have it.
    pub(super) fn first_list_by(&self) -> Option<Duration> {
        self.first_list_by
    }

    /// Has the next update find out which nodes are missing.
    pub(super) fn doubt_missing(&mut self) {
        self.is_missing_doubted = true;
    }

    /// Adds an entry of a node, or removes it.
    pub(super) fn set(&mut self, node: &NodeId, number: u64, entry: Option<Entry>) {
        let part = self.parts.entry(node.clone()).or_default();
        match entry {
            Some(entry) if !part.contains_key(&number) => {
                let entry = Arc::new(entry);
                self.bytes += entry.bytes();
                part.insert(number, entry.clone());
                self.changes.insert(entry, true);
            }
            Some(_) => {}
            None => {
                if let Some(entry) = part.remove(&number) {
                    self.bytes -= entry.bytes();
                    // An entry that no watcher has seen is freed at once.
                    if self.changes.remove(&entry).is_none() || self.shown.borrow().entries.contains(&entry) {
                        self.changes.insert(entry, false);
                    }
                }
            }
        }
        if part.is_empty() {
            self.parts.remove(node);
        }
    }

    /// Replaces all entries of a node.
    pub(super) fn replace(&mut self, node: &NodeId, entries: Vec<Entry>) {
        let mut gone = BTreeSet::from_iter(self.parts.get(node).into_iter().flat_map(BTreeMap::keys).copied());
        for entry in entries {
            gone.remove(&entry.number);
            self.set(node, entry.number, Some(entry));
        }
        for number in gone {
            self.set(node, number, None);
        }
        self.doubt_missing();
    }

    /// Wakes the watchers with one update, if anything has changed.
    pub(super) fn publish(&mut self, now: Duration, missing: impl FnOnce() -> Arc<[NodeId]>) {
        let missing = std::mem::take(&mut self.is_missing_doubted).then(missing);
        let (changes, is_first) = (std::mem::take(&mut self.changes), self.first_list_by.take().is_some());
        self.shown.send_if_modified(|shown| {
            shown.recent.retain(|(time, _)| now < *time + KEEP_FOR);
            let missing = missing.filter(|missing| *missing != shown.missing);
            let people = shown.apply(changes);
            if !is_first && people.is_empty() && missing.is_none() {
                return false;
            }
            let has_other_missing = missing.is_some();
            shown.missing = missing.unwrap_or_else(|| shown.missing.clone());
            (shown.version, shown.list) = (shown.version + 1, OnceLock::new());
            if !is_first {
                let update = Update::change(shown.room.clone(), people, shown.missing.clone(), has_other_missing);
                shown.recent.push_back((now, Arc::new(update)));
            }
            true
        });
    }
}

impl Shown {
    /// Returns the people who have changed.
    fn apply(&mut self, mut changes: BTreeMap<Arc<Entry>, bool>) -> Vec<Person> {
        changes.retain(|entry, has_come| match *has_come {
            true => self.entries.insert(entry.clone()),
            false => self.entries.remove(entry),
        });
        let mut people = Person::group(changes);
        for person in &mut people {
            let first = Entry {
                name: person.name.clone(),
                ..Entry::default()
            };
            let entries = self.entries.range::<Entry, _>(&first..);
            person.entries = entries.take_while(|entry| entry.name == first.name).cloned().collect();
        }
        people
    }

    /// The update that follows `version`, or else the whole list. Also returns the version after it.
    fn after(&self, version: u64) -> (Arc<Update>, u64) {
        let behind = (self.version - version) as usize;
        let next = self.recent.len().checked_sub(behind).and_then(|at| self.recent.get(at));
        if let Some((_, update)) = next {
            return (update.clone(), version + 1);
        }
        let list = self.list.get_or_init(|| {
            let mut people = Person::group(self.entries.iter().map(|entry| (entry.clone(), true)));
            for person in &mut people {
                person.entries = std::mem::take(&mut person.joined);
            }
            Arc::new(Update::list(self.room.clone(), people, self.missing.clone()))
        });
        (list.clone(), self.version)
    }
}

/// Follows one room. The room is watched until its last watcher is dropped.
#[derive(Debug)]
pub struct Watcher {
    shown: watch::Receiver<Shown>,
    version: u64,
}

impl Watcher {
    /// The next update. The first is the whole list, and so is the next after a long pause. Cancel safe.
    pub async fn next(&mut self) -> Arc<Update> {
        let seen = self.version;
        let shown = self.shown.wait_for(|shown| shown.version > seen).await;
        // A view is not dropped while it has a watcher, except with its node.
        let Some((update, version)) = shown.ok().map(|shown| shown.after(seen)) else {
            return std::future::pending().await;
        };
        self.version = version;
        update
    }
}
