//! One pass over the shared records of a node: to take their fingerprints, or to encode some of them for another node.

use bellwether_message::Digest;
use serde::{Deserialize, Serialize};

use super::agreement::{Part, Parts, SharedRecords};
use super::comparison::Fingerprints;

/// Is shown each record by [`SharedRecords::list`], and encodes the records that are wanted.
pub struct Listing<'a> {
    /// Gets the fingerprint of a record, and the records that were encoded so far.
    wants: &'a mut dyn FnMut(u64, &Parts) -> bool,
    parts: &'a mut Parts,
}

impl Listing<'_> {
    /// Lists one record. `version` is a digest of its key and its state, without anything that differs between nodes that
    /// agree, such as ages. `record` is only called if the record is sent.
    pub fn add<T: Serialize>(&mut self, list: &str, mut version: Digest, record: impl FnOnce() -> T) {
        version.text(list);
        // Fingerprints are sorted by their first bits and summed up, but the digests of similar records are similar.
        let fingerprint = Digest::spread(version.value());
        if (self.wants)(fingerprint, self.parts) {
            self.parts.add(list, [record()]);
        }
    }

    /// Lists records whose JSON is the same at all nodes that agree. Encodes each of them, so only for short lists.
    pub fn add_by_json(&mut self, list: &str, records: impl IntoIterator<Item = impl Serialize>) {
        for record in records {
            let json = serde_json::to_vec(&record).unwrap_or_default();
            let mut version = Digest::default();
            version.number(Digest::of(json));
            self.add(list, version, || record);
        }
    }
}

impl std::fmt::Debug for Listing<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Listing").finish_non_exhaustive()
    }
}

/// As many of the wanted records as fill one part.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Page {
    pub(crate) parts: Vec<Part>,
    /// The wanted records that did not fit. A record that has changed since its fingerprint was taken is left out.
    pub(crate) rest: Fingerprints,
}

/// The fingerprints of all records.
pub(crate) fn fingerprints(records: &impl SharedRecords) -> Fingerprints {
    let mut all = Vec::new();
    list(records, &mut Parts::default(), |fingerprint, _| {
        all.push(fingerprint);
        false
    });
    Fingerprints::from(all)
}

/// The first page of the `wanted` records.
pub(crate) fn page(records: &impl SharedRecords, wanted: &Fingerprints) -> Page {
    let mut parts = Parts::default();
    let mut rest = Vec::new();
    list(records, &mut parts, |fingerprint, parts| {
        if !wanted.contains(fingerprint) {
            return false;
        }
        if parts.has_full() {
            rest.push(fingerprint);
        }
        !parts.has_full()
    });
    Page {
        parts: parts.finish(),
        rest: rest.into(),
    }
}

/// Encodes all records.
pub(crate) fn add_all(records: &impl SharedRecords, parts: &mut Parts) {
    list(records, parts, |_, _| true);
}

fn list(records: &impl SharedRecords, parts: &mut Parts, mut wants: impl FnMut(u64, &Parts) -> bool) {
    let wants = &mut wants;
    records.list(&mut Listing { wants, parts });
}
