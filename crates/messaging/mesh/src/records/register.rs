//! State that all nodes share, such as the definitions of endpoints, by the rules of [`agreement`](crate::records::agreement).
//!
//! A small map from keys to JSON. Each change raises the version of its record, at least to the present time. So if two
//! nodes change a record before they know of each other's change, the later one wins, and at the same millisecond the
//! change of the greater node. Registers that know the same agree, in whatever order they learned it. A removed key
//! leaves a record without a value.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use bellwether_message::{Digest, NodeId, Timestamp};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::agreement::Summary;
use super::listing::Listing;

/// Maximum number of removed records that are remembered, of each kind. The one removed first is forgotten first: a
/// node that was away since may bring it back.
pub const MAX_REMOVED: usize = 1_000;

/// A node's record of one key. The nodes share it as this JSON: a new field needs a default.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The kind and the subject of the record: `endpoint/billing`.
    pub key: String,
    /// Rises with each change. It is at least the time of the change, in milliseconds since 1970, except in records of
    /// earlier builds, which count from 1.
    pub version: u64,
    /// The node that has made the last change.
    pub node: NodeId,
    /// The value; none if it was removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
    /// When it was changed, by the clock of that node.
    pub at: Timestamp,
}

impl Record {
    /// Adds what tells this record from every other one, and from its other versions.
    fn add_to(&self, digest: &mut Digest) {
        digest.text(&self.key);
        digest.number(self.version);
        digest.text(self.node.as_str());
    }
}

/// The records that one node knows.
#[derive(Debug, Default)]
pub struct Register {
    records: BTreeMap<String, Record>,
    /// The times and keys of the records without a value, by kind.
    removed: BTreeMap<String, BTreeSet<(Timestamp, String)>>,
    /// Kept until the next change: it is asked for every second, and there may be 100,000 records.
    digest: OnceLock<u64>,
    /// Number of changes since the start.
    changes: u64,
    /// Keys of the records that are not on disk.
    unstored: BTreeSet<String>,
}

impl Register {
    /// The value of a key. `None` if it is missing or has another form.
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        read(self.records.get(key)?)
    }

    /// The values of one kind, by their subjects. Their keys begin with `prefix`.
    pub fn all<T: DeserializeOwned>(&self, prefix: &str) -> Vec<(String, T)> {
        let records = self.records.range(prefix.to_owned()..);
        let records = records.map_while(|(key, record)| Some((key.strip_prefix(prefix)?, record)));
        records
            .filter_map(|(about, record)| Some((about.to_owned(), read(record)?)))
            .collect()
    }

    /// Sets or removes a value. Returns the new record, for other nodes; none if nothing has changed.
    pub fn set(&mut self, key: &str, value: Option<Value>, node: &NodeId, at: Timestamp) -> Option<Record> {
        let known = self.records.get(key);
        if known.and_then(|record| record.value.as_ref()) == value.as_ref() {
            return None;
        }
        let next = known.map_or(0, |record| record.version).saturating_add(1);
        let record = Record {
            key: key.to_owned(),
            version: next.max(u64::try_from(at.as_millis()).unwrap_or(0)),
            node: node.clone(),
            value,
            at,
        };
        self.learn(record.clone()).then_some(record)
    }

    /// Adds the record of another node. Returns whether it is new.
    pub fn learn(&mut self, record: Record) -> bool {
        let order = |record: &Record| (record.version, record.node.clone());
        if self
            .records
            .get(&record.key)
            .is_some_and(|known| order(known) >= order(&record))
        {
            return false;
        }
        self.changes += 1;
        self.unstored.insert(record.key.clone());
        self.digest.take();
        let removed = self.removed.entry(kind(&record.key).to_owned()).or_default();
        let removal = record.value.is_none().then(|| (record.at, record.key.clone()));
        if let Some(replaced) = self.records.insert(record.key.clone(), record) {
            removed.remove(&(replaced.at, replaced.key));
        }
        removed.extend(removal);
        if removed.len() > MAX_REMOVED
            && let Some((_, oldest)) = removed.pop_first()
        {
            self.records.remove(&oldest);
        }
        true
    }

    /// Adds the records of another node. Returns whether any is new.
    pub fn learn_all(&mut self, records: Vec<Record>) -> bool {
        let before = self.changes;
        for record in records {
            self.learn(record);
        }
        self.changes != before
    }

    /// Drops records as if they had never been known, so that other nodes may bring them again. Returns whether there were any.
    pub(crate) fn discard(&mut self, is_meant: impl Fn(&str) -> bool) -> bool {
        self.digest.take();
        for removed in self.removed.values_mut() {
            removed.retain(|(_, key)| !is_meant(key));
        }
        self.records.extract_if(.., |key, _| is_meant(key)).count() > 0
    }

    /// All records, for other nodes and for the disk.
    pub fn records(&self) -> impl ExactSizeIterator<Item = &Record> {
        self.records.values()
    }

    /// The record of a key.
    pub fn record(&self, key: &str) -> Option<&Record> {
        self.records.get(key)
    }

    /// Whether nothing is known.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// A digest of all values, by which nodes notice that they know different things.
    pub fn digest(&self) -> u64 {
        *self.digest.get_or_init(|| {
            let mut digest = Digest::default();
            for record in self.records.values().filter(|record| record.value.is_some()) {
                record.add_to(&mut digest);
            }
            digest.value()
        })
    }

    /// The digest, with the number of records.
    pub fn summary(&self) -> Summary {
        Summary {
            digest: self.digest(),
            count: self.records.len(),
        }
    }

    /// Lists all records for other nodes, under the name `list`.
    pub fn list(&self, list: &str, listing: &mut Listing<'_>) {
        for record in self.records.values() {
            let mut version = Digest::default();
            record.add_to(&mut version);
            listing.add(list, version, || record);
        }
    }

    /// Number of changes since the start.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Takes the records to write to the disk, as JSON, with the number of the last change: the records that have
    /// changed since the last call, or `all`. `None` if nothing has changed.
    pub(crate) fn take_unstored(&mut self, all: bool) -> Option<(u64, Vec<Vec<u8>>)> {
        if self.unstored.is_empty() {
            return None;
        }
        if all {
            self.set_unstored();
        }
        let unstored = std::mem::take(&mut self.unstored);
        let records = unstored.iter().filter_map(|key| self.records.get(key));
        let records = records.filter_map(|record| serde_json::to_vec(record).ok());
        Some((self.changes, records.collect()))
    }

    /// Marks all records as not on disk, so that they are written again.
    pub fn set_unstored(&mut self) {
        self.unstored.extend(self.records.keys().cloned());
    }

    /// Marks all records as on disk.
    pub(crate) fn set_stored(&mut self) {
        self.unstored.clear();
    }

    pub(crate) fn has_unstored(&self) -> bool {
        !self.unstored.is_empty()
    }
}

fn kind(key: &str) -> &str {
    key.split('/').next().unwrap_or(key)
}

fn read<T: DeserializeOwned>(record: &Record) -> Option<T> {
    T::deserialize(record.value.as_ref()?).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).unwrap()
    }

    const NOW: Timestamp = Timestamp::from_millis(0);

    #[test]
    fn registers_agree_in_whatever_order_they_learn() {
        let (a, b) = (node("a"), node("b"));
        let (mut one, mut other) = (Register::default(), Register::default());
        let first = one.set("endpoint/x", Some(json!(1)), &a, NOW).unwrap();
        assert!(other.learn(first.clone()));
        assert!(!other.learn(first), "known already");
        // Both change it at the same time.
        let changes = [
            one.set("endpoint/x", Some(json!(2)), &a, NOW).unwrap(),
            other.set("endpoint/x", Some(json!(3)), &b, NOW).unwrap(),
        ];
        assert_ne!(one.digest(), other.digest());
        for register in [&mut one, &mut other] {
            for change in &changes {
                register.learn(change.clone());
            }
            assert_eq!(register.get::<u32>("endpoint/x"), Some(3));
        }
        assert_eq!(one.digest(), other.digest());
        assert!(
            one.set("endpoint/x", Some(json!(3)), &a, NOW).is_none(),
            "nothing changes"
        );
        let removed = one.set("endpoint/x", None, &a, NOW).unwrap();
        assert!(other.learn(removed));
        assert_eq!(other.get::<u32>("endpoint/x"), None);
        assert!(!other.learn(changes[1].clone()), "it stays removed");
        assert!(one.set("endpoint/x", None, &a, NOW).is_none());
    }

    #[test]
    fn of_two_changes_at_once_the_later_one_wins() {
        let (a, b) = (node("a"), node("b"));
        let (mut one, mut other) = (Register::default(), Register::default());
        other.learn(one.set("endpoint/x", Some(json!(1)), &a, NOW).unwrap());
        let at = |ms| Timestamp::from_millis(ms);
        let later = one.set("endpoint/x", Some(json!("later")), &a, at(2_000)).unwrap();
        // Another change does not make it later.
        other.set("endpoint/x", Some(json!("earlier")), &b, at(1_000)).unwrap();
        let earlier = other
            .set("endpoint/x", Some(json!("earlier too")), &b, at(1_000))
            .unwrap();
        assert!(!one.learn(earlier) && other.learn(later));
        // A clock that is behind does not undo earlier changes.
        let next = other.set("endpoint/x", Some(json!("next")), &b, at(500)).unwrap();
        assert!(one.learn(next));
        assert_eq!(one.get::<String>("endpoint/x").as_deref(), Some("next"));
        assert_eq!(one.digest(), other.digest());
    }

    #[test]
    fn values_of_one_kind_are_listed() {
        let (mut register, a) = (Register::default(), node("a"));
        for key in ["incident/x/1", "incident/x/2", "incident/xy/3", "endpoint/x"] {
            register.set(key, Some(json!(key)), &a, NOW);
        }
        let all: Vec<(String, String)> = register.all("incident/x/");
        assert_eq!(
            all.iter().map(|(about, _)| about.as_str()).collect::<Vec<_>>(),
            ["1", "2"]
        );
        assert!(
            register.all::<u32>("incident/x/").is_empty(),
            "values of another form are left out"
        );
    }

    #[test]
    fn a_change_is_taken_for_the_disk_until_it_is_written() {
        let (mut register, a) = (Register::default(), node("a"));
        let taken = |register: &mut Register, all| {
            let taken = register.take_unstored(all);
            taken.map(|(change, records)| (change, records.len()))
        };
        register.set("endpoint/x", Some(json!(1)), &a, NOW);
        register.set("endpoint/y", Some(json!(1)), &a, NOW);
        assert_eq!(taken(&mut register, false), Some((2, 2)));
        assert_eq!(taken(&mut register, true), None);
        register.set("endpoint/x", Some(json!(2)), &a, NOW);
        assert_eq!(taken(&mut register, false), Some((3, 1)));
        register.set_unstored();
        assert_eq!(taken(&mut register, true), Some((3, 2)));
    }

    #[test]
    fn what_was_removed_is_forgotten_within_its_kind() {
        let (mut register, a) = (Register::default(), node("a"));
        register.set("endpoint/x", Some(json!(1)), &a, NOW);
        register.set("endpoint/x", None, &a, NOW);
        for id in 0..MAX_REMOVED as i64 + 10 {
            let key = format!("incident/x/{id}");
            register.set(&key, Some(json!(1)), &a, NOW);
            register.set(&key, None, &a, Timestamp::from_millis(id));
        }
        assert_eq!(register.records().count(), MAX_REMOVED + 1);
        assert!(register.record("endpoint/x").is_some() && register.record("incident/x/9").is_none());
    }
}
