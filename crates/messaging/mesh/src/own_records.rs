//! Publishes the shared records of this node. Reading those of others needs a subscription, and is in `subscribing::sharing`.

use bellwether_message::Instance;

use crate::records::agreement::{Part, Parts, SharedRecords, Statement};
use crate::records::listing;
use crate::records::register::Record;
use crate::shared::Mesh;

/// Every link has its lane: in an idle mesh, no other is opened.
pub(crate) const INSTANCE: Instance = Instance::System;

impl Mesh {
    /// For records that are to be published.
    pub fn parts(&self) -> Parts {
        Parts::new(self.shared.broker.max_payload_bytes(INSTANCE))
    }

    /// Publishes the changed records of a register, without waiting for a tick.
    pub fn publish_changed<R: SharedRecords>(&self, records: &R, list: &str, changed: Vec<Record>) {
        let mut parts = self.parts();
        parts.add(list, changed);
        self.publish_parts(records, &parts.finish());
    }

    /// Publishes all records, for nodes of 0.9.0.
    pub fn publish_everything<R: SharedRecords>(&self, records: &R) {
        let mut parts = self.parts();
        listing::add_all(records, &mut parts);
        self.publish_parts(records, &parts.finish_with(Statement::Everything, records.summary()));
    }

    /// Publishes records of this node, without waiting for a tick.
    pub fn publish_parts<R: SharedRecords>(&self, records: &R, parts: &[Part]) {
        let own = &self.shared.own.node;
        let drafts = parts.iter().filter_map(|part| part.draft(R::TOPIC, R::EVENT, own));
        for draft in drafts.filter_map(|draft| records.seal(draft)) {
            if let Err(err) = self.shared.broker.publish_despite_disk(INSTANCE, &draft) {
                tracing::debug!(%err, topic = R::TOPIC, "cannot share records with other nodes");
            }
        }
    }
}
