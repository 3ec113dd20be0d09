//! Keeps the [profiles](Profile) of the hosts true. Every node has all of them: any node may have to announce the loss of a
//! host, or to route the alert about it, and cannot ask the host then.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_mesh::Mesh;
use bellwether_mesh::records::register::Record;
use bellwether_message::token_bucket::TokenBucket;
use bellwether_message::views::{Service, SilenceState};

use crate::alerts::AlertsPart;
use crate::context::Context;
use crate::register::send_to_all;
use crate::rules::backends::{BackendFacts, Offers, with_removals};
use crate::rules::paging::Profile;

/// Changes of its profile that a node shares: six at once, then one in 10 s, and each removal of a backend.
/// Every node writes each change to its disk.
const CHANGING: TokenBucket = TokenBucket::one_in(Duration::from_secs(10), 6);
/// How long the profile of a host is kept that is no member, and has no alert.
const KEEP_FOR: Duration = Duration::from_mins(10);

/// Shares the profile of this host.
#[derive(Debug)]
pub(crate) struct OwnProfile(TokenBucket);

impl Default for OwnProfile {
    fn default() -> Self {
        Self(CHANGING)
    }
}

impl OwnProfile {
    /// Call it once a second, and when an offer may have changed. It also restores a profile that was removed while this node was away.
    /// Returns the record of a change, which is published.
    pub(crate) fn check(&mut self, node: &AlertsPart, services: BTreeSet<String>, offers: Offers) -> Option<Record> {
        let host = node.id().as_str();
        let mut profile = Profile::new(node.tags(), services).offering(offers);
        profile.may_stay_off = !node.integration.settings.borrow().alerting.page_when_stopped;
        let shared = node.profile_of(host).unwrap_or_default();
        if profile == shared {
            return None;
        }
        if !self.0.take(1, node.uptime()) {
            // Each removal follows an addition, so they are limited, too.
            let offers = with_removals(&shared.offers, &profile.offers);
            if offers == shared.offers {
                return None;
            }
            profile = Profile { offers, ..shared };
        }
        let profile = Some(&profile).filter(|profile| **profile != Profile::default());
        let changed = node.uses.change(|known| known.set_profile(host, profile, node))?;
        node.uses.publish(vec![changed.clone()], node);
        Some(changed)
    }
}

impl AlertsPart {
    pub(crate) fn profile_of(&self, host: &str) -> Option<Profile> {
        self.uses.read().profiles.get(host).cloned()
    }

    /// Waits until the running nodes have a changed profile.
    pub(crate) async fn confirm_profile(&self, changed: Record) {
        send_to_all(self, vec![changed]).await;
    }

    pub(crate) fn backend_facts(&self) -> BackendFacts {
        let now = self.mesh_time();
        let known = self.uses.read();
        let holding = (known.silences.iter()).filter(|it| it.maintenance && it.state_at(now) == SilenceState::Active);
        BackendFacts {
            profiles: known.profiles.clone(),
            maintenance: holding.map(|silence| silence.select.clone()).collect(),
            now,
        }
    }

    /// Takes a service out of the profile of a host that is away. Returns whether the profile had it.
    pub(crate) fn remove_from_profile(&self, host: &str, name: &str) -> bool {
        let changed = self.uses.change(|known| {
            let mut profile = known.profiles.get(host)?.clone();
            profile.services.retain(|service| !Service::is_named(service, name));
            profile.offers.retain(|service, _| !Service::is_named(service, name));
            known.set_profile(host, Some(&profile), self)
        });
        let had_it = changed.is_some();
        self.uses.publish(Vec::from_iter(changed), self);
        had_it
    }
}

/// Since when the profile of each host that has gone is not needed.
#[derive(Debug, Default)]
pub(super) struct Departures(BTreeMap<String, Duration>);

impl Departures {
    /// Returns the hosts whose profiles can be removed.
    pub(super) fn check(&mut self, node: &AlertsPart) -> Vec<String> {
        let (members, now) = (all_members(node), node.uptime());
        let mut gone = BTreeSet::from_iter(
            node.uses
                .read()
                .profiles
                .keys()
                .filter(|host| !members.contains(*host))
                .cloned(),
        );
        if !gone.is_empty() {
            for host in node.state.book.lock().with_failing_nodes().flat_map(|(_, hosts)| hosts) {
                gone.remove(host);
            }
        }
        self.0.retain(|host, _| gone.contains(host));
        gone.into_iter()
            .filter(|host| now >= *self.0.entry(host.clone()).or_insert(now) + KEEP_FOR)
            .collect()
    }
}

/// The names of all members, also of the absent ones, and of those in zones that this node never reaches.
pub(super) fn all_members(node: &Context) -> BTreeSet<String> {
    let others = node.mesh().into_iter().flat_map(Mesh::others);
    let rolls = node.mesh().map(Mesh::rolls).unwrap_or_default();
    others
        .chain(rolls.values().flat_map(|roll| roll.hosts().cloned()))
        .chain([node.id().clone()])
        .map(|member| member.to_string())
        .collect()
}
