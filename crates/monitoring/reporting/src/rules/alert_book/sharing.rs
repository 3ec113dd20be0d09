//! The exchange of a book's records with other nodes.

use std::time::Duration;

use bellwether_message::Digest;
use bellwether_text::shortened;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::alert::{MAX_KEY_BYTES, Revision};
use super::record::{Raised, Record};
use super::{AlertBook, MAX_ALERTS, MAX_TEXT_BYTES, is_alert_id};

/// A node's record of one key, for other nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SharedRecord {
    key: String,
    #[serde(flatten)]
    record: Record,
}

impl AlertBook {
    /// Everything that the book knows, for another node.
    pub fn share(&self, now: Duration) -> Vec<SharedRecord> {
        let records = self.records.iter().map(|(key, record)| SharedRecord {
            key: key.clone(),
            record: record.clone().with_ages(now),
        });
        records.collect()
    }

    /// The record of one key, for another node.
    pub(crate) fn share_one(&self, key: &str, now: Duration) -> Option<SharedRecord> {
        Some(SharedRecord {
            key: key.to_owned(),
            record: self.records.get(key)?.clone().with_ages(now),
        })
    }

    /// Each key, with a digest of its record by which two nodes find the records in which they differ.
    pub(crate) fn versions(&self) -> impl Iterator<Item = (&str, Digest)> {
        self.records.iter().map(|(key, record)| {
            let mut version = Digest::default();
            version.text(key);
            record.add_to(&mut version, self.settings.dedupe_for);
            // Nodes need not agree on revisions and on alerts that are over, but a node that takes records gets these, too.
            for raised in &record.raised {
                version.text(&raised.alert.alert_id);
                version.number(raised.revision.as_ref().map_or(u64::MAX, |revision| revision.number));
            }
            (key.as_str(), version)
        })
    }

    /// The records that have changed after a [version](Self::version), for another node.
    pub(crate) fn share_since(&self, version: u64, now: Duration) -> Vec<SharedRecord> {
        self.changed_since(version)
            .into_iter()
            .flatten()
            .filter_map(|key| self.share_one(&key, now))
            .collect()
    }

    /// Gives the alert of `node` with this key its present title and figures. Returns the record for other nodes if the title has
    /// changed, or if `repeats` asks for an earlier revision once more.
    pub(crate) fn revise(
        &mut self,
        (key, node): (&str, &str),
        (title, context): (&str, &Map<String, Value>),
        repeats: bool,
        now: Duration,
    ) -> Option<SharedRecord> {
        let entry = self.entries_of(key).filter(|entry| !entry.is_over()).last()?;
        let latest = entry.latest_about(node)?;
        let shown = match &latest.revision {
            Some(revision) => &revision.title,
            None if latest.alert.is_update() || latest.alert.affected() != entry.named_by.alert.affected() => {
                &latest.alert.title
            }
            None => &entry.named_by.alert.title,
        };
        if shown == shortened(title, MAX_TEXT_BYTES) && !(repeats && latest.revision.is_some()) {
            return None;
        }
        let number = latest.revision.as_ref().map_or(0, |last| last.number.saturating_add(1));
        let alert_id = latest.alert.alert_id.clone();
        // The index has nothing that this changes.
        let record = self.records.get_mut(key)?;
        record.with_id(&alert_id)?.revision = Some(Revision::new(number, title, context.clone()).into());
        Some(SharedRecord {
            key: key.to_owned(),
            record: record.clone().with_ages(now),
        })
    }

    /// Adds another node's record of a key.
    pub fn learn(&mut self, shared: SharedRecord, now: Duration) {
        let SharedRecord { key, mut record } = shared;
        let is_valid = |raised: &Raised| raised.alert.key == key && is_alert_id(&raised.alert.alert_id);
        record.raised.retain(is_valid);
        if key.len() > MAX_KEY_BYTES {
            return;
        }
        // Joining may fold some alerts, whose ids are then no longer kept.
        let known = self.ids_of(&key);
        self.forget_ids(&known);
        self.change(&key, |known, dedupe_for| {
            known.join(record.with_ages(now), dedupe_for, now)
        });
        let ids = self.ids_of(&key).into_iter();
        self.by_id.extend(ids.map(|alert_id| (alert_id, key.clone())));
        self.bound_ends();
        while self.index.alerts > MAX_ALERTS {
            self.evict();
        }
    }

    /// A digest of the part on which nodes must agree: the alerts that are not over, and the ends of the others.
    pub fn digest(&self) -> u64 {
        if let Some(digest) = self.index.digest.get() {
            return digest;
        }
        let mut digest = Digest::default();
        for (key, record) in &self.records {
            digest.text(key);
            record.add_to(&mut digest, self.settings.dedupe_for);
        }
        self.index.digest.set(Some(digest.value()));
        digest.value()
    }

    /// Number of keys that the book knows, with an alert or only with an end.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Number of alerts, also of those that are over.
    pub(crate) fn count(&self) -> usize {
        self.index.alerts
    }

    /// Whether the book knows nothing that another node could learn.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    fn ids_of(&self, key: &str) -> Vec<String> {
        let raised = self.records.get(key).into_iter().flat_map(|record| &record.raised);
        raised.map(|raised| raised.alert.alert_id.clone()).collect()
    }
}
