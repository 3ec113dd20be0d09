//! The exchange of a book's records with other nodes.

use std::time::Duration;

use bellwether_message::Digest;
use serde::{Deserialize, Serialize};

use super::alert::MAX_KEY_BYTES;
use super::record::{Raised, Record};
use super::{AlertBook, MAX_ALERTS, is_alert_id};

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

    /// The records that have changed after a [version](Self::version), for another node.
    pub(crate) fn share_since(&self, version: u64, now: Duration) -> Vec<SharedRecord> {
        let shared = |key: String| {
            let record = self.records.get(&key)?.clone().with_ages(now);
            Some(SharedRecord { key, record })
        };
        self.changed_since(version)
            .into_iter()
            .flatten()
            .filter_map(shared)
            .collect()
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

    /// Whether the book knows nothing that another node could learn.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    fn ids_of(&self, key: &str) -> Vec<String> {
        let raised = self.records.get(key).into_iter().flat_map(|record| &record.raised);
        raised.map(|raised| raised.alert.alert_id.clone()).collect()
    }
}
