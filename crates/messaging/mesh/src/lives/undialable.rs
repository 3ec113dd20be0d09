//! The nodes that their carriers cannot dial, and that so [come last](servers_first) for every duty.
//!
//! A carried link does not show which of its ends is behind a router, and all nodes must choose the same holders and relays. So
//! each such node says so in a record among the notices.

use std::collections::{BTreeMap, BTreeSet};

use bellwether_message::{NodeId, Timestamp, ZoneName};
use bellwether_protocol::carrying::servers_first;
use bellwether_protocol::feature::Feature;
use serde::{Deserialize, Serialize};

use super::Lives;
use super::notices::write_entries;
use crate::records::register::Register;
use crate::shared::Mesh;

/// Beginning of the key of a record. The name of the node follows.
const KEY: &str = "undialable/";

/// Nodes share and store it as this JSON: a new field needs a default.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Undialable {
    zone: Option<ZoneName>,
    /// The node needs them if it starts while they are away.
    carriers: BTreeSet<NodeId>,
}

pub(super) fn read(register: &Register) -> BTreeMap<NodeId, Undialable> {
    let all = register.all(KEY).into_iter();
    all.filter_map(|(node, record)| Some((NodeId::new(&node).ok()?, record)))
        .collect()
}

impl Lives {
    /// Chooses up to `count` of the nodes that are `ranked` for a duty.
    pub(crate) fn servers_first(&self, ranked: Vec<NodeId>, count: usize) -> Vec<NodeId> {
        let state = self.register.read();
        servers_first(ranked, |node| state.undialable.contains_key(node), count)
    }

    /// The carriers of a node, if these cannot dial it.
    pub(crate) fn carriers_of(&self, node: &NodeId) -> Option<BTreeSet<NodeId>> {
        Some(self.register.read().undialable.get(node)?.carriers.clone())
    }
}

impl Mesh {
    /// The members that their carriers cannot dial, such as those behind a router. This node may be one.
    pub fn undialable(&self) -> BTreeSet<NodeId> {
        self.shared.lives.register.read().undialable.keys().cloned().collect()
    }

    /// Keeps the record of this node true. While no carrier has a link to this node, the record stays as it is.
    pub(super) fn correct_own_dialability(&self) {
        let (shared, own) = (&self.shared, &self.shared.own.node);
        let (noted, links) = (shared.lives.carriers_of(own), self.links_from_carriers());
        let has_no_carrier = || self.has_joined() && self.carriers().is_empty() && self.absent_members().is_empty();
        let is_dialable = shared.features.has(Feature::Carries) || links.values().any(|is_carried| !is_carried);
        let has_new_carrier = links
            .keys()
            .any(|carrier| noted.as_ref().is_none_or(|noted| !noted.contains(carrier)));
        let value = if noted.is_some() && (is_dialable || has_no_carrier()) {
            None
        } else if has_new_carrier && !is_dialable {
            let (zone, carriers) = (self.zone().cloned(), self.carriers().into_iter().collect());
            serde_json::to_value(Undialable { zone, carriers }).ok()
        } else {
            return;
        };
        write_entries(shared, [(format!("{KEY}{own}"), value)], shared.broker.timestamp());
    }

    /// Removes the records of former members. Only the registrar calls it.
    pub(super) fn prune_undialable(&self) {
        let mut gone = self.shared.lives.register.read().undialable.clone();
        gone.retain(|node, Undialable { zone, .. }| {
            let is_of_forgotten = zone
                .as_ref()
                .is_some_and(|zone| self.shared.lives.is_zone_forgotten(zone));
            *node != self.shared.own.node && (zone.as_ref() == self.zone() || is_of_forgotten)
        });
        for member in self.others() {
            gone.remove(&member);
        }
        let entries = gone.keys().map(|node| (format!("{KEY}{node}"), None));
        write_entries(&self.shared, entries, Timestamp::from_millis(0));
    }
}
