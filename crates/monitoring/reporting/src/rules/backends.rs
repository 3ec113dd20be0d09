//! Which hosts of a service a balancer should use.
//!
//! Each node puts an `Offer` for each of its services into its profile. A watcher joins these with the members and the silences, which its
//! own node knows too, so it asks nobody.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::views::Selector;
use bellwether_message::views::backends::{Backend, BackendState};
use bellwether_message::views::member_list::WatchedMember;
use bellwether_message::views::roster::LifeState;
use bellwether_message::{Epoch, Timestamp};
use serde::{Deserialize, Serialize};

use crate::rules::paging::Profile;

/// How long the services of a node stay in after its clean stop. A restart for an upgrade takes less.
pub(crate) const RESTART_WITHIN: Duration = Duration::from_secs(30);

/// The offers of a host, by service.
pub(crate) type Offers = BTreeMap<String, Offer>;

/// What a node says of a service with a port. It is shared and stored as this JSON: no field may be renamed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offer {
    pub(crate) port: u16,
    /// The epoch in which the node has found the service fit. It says nothing about a later one. `None`: it is out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) fit_in: Option<Epoch>,
    /// After a clean stop of that epoch: the time until which it stays in, by the clocks of most nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) until: Option<Timestamp>,
}

impl Offer {
    /// Whether it is in, while its node is in this state and epoch.
    pub(crate) fn is_in(&self, state: LifeState, epoch: Epoch, now: Timestamp) -> bool {
        match (self.fit_in, self.until) {
            (None, _) => false,
            _ if state == LifeState::Retiring => false,
            (Some(_), Some(until)) => now < until,
            // After a restart, the profile may arrive before the list of members has the new epoch.
            (Some(fit_in), None) if fit_in > epoch => true,
            (Some(fit_in), None) => fit_in == epoch && state == LifeState::Alive,
        }
    }
}

/// The `shared` offers, with those of their changes that must not wait: all that take requests away from a port that is in, and a stop.
pub(crate) fn with_removals(shared: &Offers, present: &Offers) -> Offers {
    let after = |(service, offer): (&String, &Offer)| {
        let offer = match present.get(service) {
            _ if offer.fit_in.is_none() => *offer,
            None => return None,
            Some(new) if new.port != offer.port => Offer {
                port: new.port,
                fit_in: None,
                until: None,
            },
            Some(new) if new.fit_in.is_none() || new.until.is_some() => *new,
            Some(_) => *offer,
        };
        Some((service.clone(), offer))
    };
    shared.iter().filter_map(after).collect()
}

/// Whether a name or an address in a check means the host with this name and address.
pub(crate) fn is_own_host(checked: &str, name: &str, address: Option<IpAddr>) -> bool {
    if let Ok(ip) = checked.trim_matches(['[', ']']).parse::<IpAddr>() {
        let ip = ip.to_canonical();
        return ip.is_loopback() || ip.is_unspecified() || Some(ip) == address;
    }
    // Not the name with a domain: the node `shop` may well check `shop.example.com`, which is its balancer.
    checked.eq_ignore_ascii_case("localhost") || checked.eq_ignore_ascii_case(name)
}

/// What a node knows of the backends of the mesh at one moment, apart from who runs.
#[derive(Debug, Clone)]
pub struct BackendFacts {
    pub(crate) profiles: Arc<BTreeMap<String, Profile>>,
    /// Of the silences for maintenance that hold.
    pub(crate) maintenance: Vec<Selector>,
    pub(crate) now: Timestamp,
}

impl BackendFacts {
    /// Whether `earlier` facts give the same list. Much cheaper than making it.
    pub fn are_like(&self, earlier: &Self) -> bool {
        let offers = self.profiles.values().flat_map(|profile| profile.offers.values());
        let mut ends = offers.filter_map(|offer| offer.until);
        Arc::ptr_eq(&self.profiles, &earlier.profiles)
            && self.maintenance == earlier.maintenance
            && ends.all(|until| (self.now < until) == (earlier.now < until))
    }

    /// The backends on these members, by service and node.
    pub fn list(&self, members: &[WatchedMember]) -> Vec<Backend> {
        let mut backends = Vec::new();
        for member in members {
            let profile = self.profiles.get(member.node.as_str());
            let Some((profile, address)) = profile.zip(member.address.parse::<SocketAddr>().ok()) else {
                continue;
            };
            backends.extend(profile.offers.iter().map(|(service, offer)| {
                let address = SocketAddr::new(address.ip(), offer.port);
                let state = self.state(member, service, offer);
                Backend::new(
                    service.clone(),
                    member.node.clone(),
                    address,
                    member.tags.clone(),
                    state,
                )
            }));
        }
        backends.sort_by(|one, other| (&one.service, &one.node).cmp(&(&other.service, &other.node)));
        backends
    }

    fn state(&self, member: &WatchedMember, service: &str, offer: &Offer) -> BackendState {
        let selects = |select: &Selector| {
            select.matches_services([service])
                && select.matches_host(Some(member.node.as_str()))
                && select.matches_tags(&member.tags)
        };
        match member.state {
            _ if self.maintenance.iter().any(selects) => BackendState::Maintenance,
            state if offer.is_in(state, member.epoch, self.now) => BackendState::In,
            LifeState::Alive => BackendState::Out,
            _ => BackendState::Lost,
        }
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::NodeId;
    use bellwether_message::views::Tags;

    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(1_800_000_000_000);

    fn offer(port: u16, fit_in: Option<u64>, until: Option<Timestamp>) -> Offer {
        let fit_in = fit_in.map(Epoch);
        Offer { port, fit_in, until }
    }

    fn facts(offer: Offer, maintenance: Option<Selector>) -> BackendFacts {
        let profile = Profile {
            offers: Offers::from([("shop".to_owned(), offer)]),
            ..Profile::default()
        };
        BackendFacts {
            profiles: Arc::new(BTreeMap::from([("web1".to_owned(), profile)])),
            maintenance: Vec::from_iter(maintenance),
            now: NOW,
        }
    }

    fn backend(facts: &BackendFacts, state: LifeState) -> Backend {
        let tags = Tags::from([("role".to_owned(), "web".to_owned())]);
        let address = "[fd00::2]:7400".parse().unwrap();
        let member = WatchedMember::new(NodeId::new("web1").unwrap(), state, address, Epoch(2), tags);
        facts.list(&[member]).remove(0)
    }

    #[test]
    fn an_offer_holds_while_its_epoch_is_alive_or_for_the_time_of_a_restart() {
        use BackendState::{In, Lost, Out};
        let soon = Some(NOW.after(RESTART_WITHIN));
        let states = [
            LifeState::Alive,
            LifeState::Stopping,
            LifeState::Stopped,
            LifeState::Down,
            LifeState::Retiring,
        ];
        for (offer, expected) in [
            (offer(80, Some(2), None), [In, Lost, Lost, Lost, Lost]),
            (offer(80, Some(1), None), [Out, Lost, Lost, Lost, Lost]),
            (offer(80, Some(3), None), [In, In, In, In, Lost]),
            (offer(80, None, None), [Out, Lost, Lost, Lost, Lost]),
            (offer(80, Some(1), soon), [In, In, In, In, Lost]),
            (offer(80, Some(1), Some(NOW)), [Out, Lost, Lost, Lost, Lost]),
        ] {
            let found = states.map(|state| backend(&facts(offer, None), state).state);
            assert_eq!(found, expected, "{offer:?}");
        }
        let listed = backend(&facts(offer(80, None, None), None), LifeState::Alive);
        assert_eq!(listed.address.to_string(), "[fd00::2]:80");
    }

    #[test]
    fn maintenance_takes_out_only_what_it_selects() {
        let all = Selector::default;
        for (select, is_in) in [
            (all().host("web1"), false),
            (all().host("web1").service("shop"), false),
            (all().tag("role", "web"), false),
            (all().host("web2"), true),
            (all().host("web1").service("db"), true),
            (all().tag("role", "db"), true),
        ] {
            let facts = facts(offer(80, Some(2), None), Some(select));
            assert_eq!(backend(&facts, LifeState::Alive).is_in(), is_in, "{facts:?}");
        }
    }

    #[test]
    fn a_removal_takes_no_addition_along() {
        let offers = |all: &[(&str, Offer)]| Offers::from_iter(all.iter().map(|(name, it)| ((*name).to_owned(), *it)));
        let (fit, unfit) = (offer(80, Some(1), None), offer(80, None, None));
        let shared = offers(&[("failed", fit), ("gone", fit), ("healed", unfit), ("moved", fit)]);
        let present = offers(&[
            ("failed", unfit),
            ("healed", fit),
            ("moved", offer(81, Some(1), None)),
            ("new", fit),
        ]);
        let expected = offers(&[("failed", unfit), ("healed", unfit), ("moved", offer(81, None, None))]);
        assert_eq!(with_removals(&shared, &present), expected);
        assert_eq!(with_removals(&expected, &present), expected);
    }

    #[test]
    fn only_a_check_of_this_very_host_gives_a_port() {
        let is_own = |checked| is_own_host(checked, "shop", Some([10, 0, 0, 2].into()));
        assert!(
            ["localhost", "127.0.0.2", "[::1]", "::1", "0.0.0.0", "10.0.0.2", "Shop"]
                .into_iter()
                .all(is_own)
        );
        assert!(!["10.0.0.3", "db", "shop.example.com"].into_iter().any(is_own));
    }
}
