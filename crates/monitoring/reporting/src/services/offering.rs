//! Keeps the profile of this host in step with its services, and so the [backends](crate::rules::backends) that watchers list.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_mesh::records::register::Record;
use bellwether_message::Timestamp;
use bellwether_message::views::roster::LifeState;
use tokio::time::timeout;

use super::ServicesPart;
use crate::alerts::silences::OwnProfile;
use crate::rules::backends::{Offer, RESTART_WITHIN};
use crate::rules::services::Fitness;

/// Longest delay of a stop for a node that does not answer. That node gets the profile by its link.
const CONFIRMED_WITHIN: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Offering {
    profile: OwnProfile,
    /// Once the node is about to restart: until when its services stay in.
    until: Option<Timestamp>,
}

/// Shares the profile if it has changed, and returns its record then.
pub(super) fn share(node: &ServicesPart) -> Option<Record> {
    // Held to the end, so that an older state is never shared after a newer one.
    let mut offering = node.state.offering.lock();
    let host = node.id().as_str();
    let (names, ports) = {
        let table = node.state.table.lock();
        let names = BTreeSet::from_iter(table.entries().map(|entry| entry.service.clone()));
        (names, table.ports(host))
    };
    let shared = node.uses.profile_of(host).unwrap_or_default().offers;
    let offers = ports.into_iter().map(|(service, (port, fitness))| {
        let is_fit = match fitness {
            Fitness::Fit => true,
            Fitness::Unfit | Fitness::Recovering => false,
            // It stays in through a quick restart of its node. Once it is out, it needs a fresh result.
            Fitness::Unchecked => shared.get(&service).is_some_and(|offer| {
                offer.port == port && offer.is_in(LifeState::Alive, node.epoch(), node.mesh_time())
            }),
        };
        let offer = Offer {
            port,
            fit_in: is_fit.then(|| node.epoch()),
            until: offering.until.filter(|_| is_fit),
        };
        (service, offer)
    });
    let offers = BTreeMap::from_iter(offers);
    offering.profile.check(&node.uses, names, offers)
}

/// Whether a balancer may be using a service of this host.
pub(super) fn has_backends(node: &ServicesPart) -> bool {
    let shared = node.uses.profile_of(node.id().as_str()).unwrap_or_default();
    shared.offers.values().any(|offer| offer.fit_in.is_some())
}

/// Tells the other nodes that the services stay in, before they learn of the stop.
pub(super) async fn stay_in(node: &ServicesPart) {
    let Some(mesh) = node.mesh() else { return };
    if mesh.leaves_for_good() || mesh.is_ephemeral(node.id()) {
        return;
    }
    node.state.offering.lock().until = Some(node.mesh_time().after(RESTART_WITHIN));
    if let Some(changed) = share(node) {
        let _ = timeout(CONFIRMED_WITHIN, node.uses.confirm_profile(changed)).await;
    }
}
