//! Decides for each host of an alert whether an on-call service is told of it: by the route of the service, and by the
//! silences that hold.
//!
//! | alert | hosts | services |
//! | --- | --- | --- |
//! | of a service or a program | each host that has the problem | the service that it names |
//! | about a host, such as its loss or its disk | that host | for a route, all services of the host; for a silence, none |
//! | about the loss of several hosts or of a zone, or a cut | the hosts that are missing | likewise |
//! | of a service that was shut down with its hosts | these hosts | that service |
//! | of Prometheus | the member that its label `node` or `instance` means | its label `service`, or else as for a host |
//! | about the mesh, such as a stream | none: any node may have reported it | none |
//!
//! So the people of a service are called when its host fails, also while the service is silenced.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bellwether_catalogue::alert::{PROMETHEUS, is_one_for_all_nodes};
use bellwether_message::views::{Selector, Silence, Tags};
use bellwether_problems::{About, Kind};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::rules::alert_book::{AffectedNode, AlertView};
use crate::rules::backends::Offers;

/// Maximum length of the names of the services in a profile, in bytes together. Further names are left out.
const MAX_NAME_BYTES: usize = 4_096;
/// Maximum number of services with a port in a profile: as many as a node has checks. Further ones are left out.
const MAX_OFFERS: usize = 256;
/// Fields of a context that name a service.
const SERVICE_FIELDS: [&str; 3] = ["service", "service_name", "component"];

/// The tags of a host and the names of its services. It is shared and stored as this JSON: no field may be renamed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Profile {
    pub(crate) tags: Tags,
    pub(crate) services: BTreeSet<String>,
    /// Whether names were left out. Routes then take the host for one with every service.
    pub(crate) has_more: bool,
    /// Whether the host has turned `page_when_stopped` off.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) may_stay_off: bool,
    /// The services that have a port.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) offers: Offers,
}

impl Profile {
    pub(crate) fn new(tags: Tags, mut services: BTreeSet<String>) -> Self {
        let mut bytes = 0;
        services.retain(|name| {
            bytes += name.len();
            bytes <= MAX_NAME_BYTES
        });
        Self {
            tags,
            services,
            has_more: bytes > MAX_NAME_BYTES,
            may_stay_off: false,
            offers: Offers::new(),
        }
    }

    /// Adds the offers of the services whose names it has.
    pub(crate) fn offering(mut self, offers: Offers) -> Self {
        let named = offers
            .into_iter()
            .filter(|(service, _)| self.services.contains(service));
        self.offers = named.take(MAX_OFFERS).collect();
        self
    }
}

/// Whether an on-call service is told that a host has the problem of an alert.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It is told.
    Page,
    /// It would be told, but for the silence with this id.
    Silenced(String),
    /// Its route does not take the alert of this host.
    NotRouted,
}

/// What decides the [`Verdict`]s at one moment.
#[derive(Debug, Clone, Default)]
pub struct Paging {
    /// Differs whenever the verdict about an unchanged alert may differ.
    pub version: u64,
    /// The silences that hold.
    pub(crate) silences: Vec<Silence>,
    pub(crate) profiles: Arc<BTreeMap<String, Profile>>,
    /// The hosts for which an alert stands without listing them as its nodes, by its key.
    pub(crate) stands_for: BTreeMap<String, BTreeSet<String>>,
    /// The addresses of the members, also of the absent members, by name.
    pub(crate) members: BTreeMap<String, IpAddr>,
}

impl Paging {
    /// The verdict about one node of an alert. An alert that stands for several hosts pages if any of them would.
    pub fn verdict(&self, alert: &AlertView, node: &AffectedNode, route: &Selector) -> Verdict {
        if self.silences.is_empty() && route.is_empty() {
            return Verdict::Page;
        }
        let (member, service) = (self.member_of(alert), service_of(alert));
        let scope = member.map_or_else(|| Scope::of(alert), |_| Scope::Host);
        let mut verdict = Verdict::NotRouted;
        for named in self.hosts(alert, node, scope) {
            let host = member.or(named);
            let mut tags = self.tags_of(host, node);
            tags.extend(texts(alert.context.get("labels")));
            let matches = |select: &Selector| {
                let names = [host, named, label(alert, "node")];
                select.matches_key(&alert.key)
                    && names.into_iter().any(|name| select.matches_host(name))
                    && select.matches_tags(&tags)
            };
            let has_service = match (scope, service, host.and_then(|host| self.profile(host))) {
                (Scope::Host | Scope::Losses(_), None, Some(profile)) => {
                    profile.has_more || route.matches_services(profile.services.iter().map(String::as_str))
                }
                _ => route.matches_services(service),
            };
            // The list of the lost hosts was too long to keep, so any route may be meant.
            let is_unknown_loss = matches!(scope, Scope::Losses(_)) && host.is_none();
            if is_unknown_loss || (has_service && matches(route)) {
                let silences = self.silences.iter();
                let holding =
                    silences.filter(|silence| silence.select.matches_services(service) && matches(&silence.select));
                match holding.max_by_key(|silence| silence.ends_at) {
                    Some(silence) => verdict = Verdict::Silenced(silence.id.clone()),
                    None => return Verdict::Page,
                }
            }
        }
        verdict
    }

    /// The nodes that still have the problem of an alert and are silenced, each with the id of the silence that lasts longest.
    pub fn silenced(&self, alert: &AlertView) -> BTreeMap<String, String> {
        let failing = alert.nodes.iter().filter(|node| !node.has_recovered);
        let silenced = failing.filter_map(|node| match self.verdict(alert, node, &Selector::default()) {
            Verdict::Silenced(id) => Some((node.node.clone(), id)),
            Verdict::Page | Verdict::NotRouted => None,
        });
        silenced.collect()
    }

    /// The tags of one host of an alert. Empty if the alert is not about single hosts, or has labels of Prometheus.
    pub fn tags(&self, alert: &AlertView, node: &AffectedNode) -> Tags {
        match Scope::of(alert) {
            Scope::Host | Scope::Program if alert.source != PROMETHEUS => self.tags_of(Some(&node.node), node),
            _ => Tags::new(),
        }
    }

    /// The hosts for which one node of an alert stands; a single `None` if there are none.
    fn hosts<'a>(&'a self, alert: &'a AlertView, node: &'a AffectedNode, scope: Scope) -> Vec<Option<&'a str>> {
        let further = self
            .stands_for
            .get(&alert.key)
            .into_iter()
            .flatten()
            .map(String::as_str);
        let hosts: Vec<&str> = match scope {
            Scope::Mesh => Vec::new(),
            Scope::Host => vec![node.node.as_str()],
            Scope::Program => further.chain([node.node.as_str()]).collect(),
            Scope::Losses(_) if self.stands_for.contains_key(&alert.key) => further.collect(),
            Scope::Losses(field) => {
                let listed = alert.context.get(field).and_then(Value::as_array);
                listed.into_iter().flatten().filter_map(Value::as_str).collect()
            }
        };
        match hosts.is_empty() {
            true => vec![None],
            false => hosts.into_iter().map(Some).collect(),
        }
    }

    /// The member that an alert of Prometheus is about.
    fn member_of(&self, alert: &AlertView) -> Option<&str> {
        ["node", "instance"]
            .into_iter()
            .find_map(|name| self.member_at(label(alert, name)?))
    }

    /// The member that a target means, such as `db-1`, `db-1.example.com:9100` or `10.0.0.3:9100`. An address that several
    /// members have means none of them.
    fn member_at(&self, target: &str) -> Option<&str> {
        let with_port = target.parse::<SocketAddr>().map(|address| address.ip());
        if let Ok(address) = with_port.or_else(|_| target.trim_matches(['[', ']']).parse::<IpAddr>()) {
            let mut there = self
                .members
                .iter()
                .filter(|(_, known)| **known == address.to_canonical());
            return there
                .next()
                .filter(|_| there.next().is_none())
                .map(|(name, _)| name.as_str());
        }
        let name = target.split(':').next()?.to_ascii_lowercase();
        let mut names = std::iter::successors(Some(name.as_str()), |name| Some(name.rsplit_once('.')?.0));
        names.find_map(|name| Some(self.members.get_key_value(name)?.0.as_str()))
    }

    /// Of a host without a profile, the tags are those in its own alert, as release 0.4.0 has stored it.
    fn tags_of(&self, host: Option<&str>, node: &AffectedNode) -> Tags {
        match host.and_then(|host| self.profile(host)) {
            Some(profile) => profile.tags.clone(),
            None => texts(node.context.get("tags").filter(|_| host == Some(node.node.as_str()))),
        }
    }

    /// Prometheus names a host with a port.
    fn profile(&self, host: &str) -> Option<&Profile> {
        self.profiles.get(host.split(':').next()?)
    }
}

/// What an alert is about.
#[derive(Debug, Clone, Copy)]
enum Scope {
    Host,
    /// Something that runs on a host.
    Program,
    /// The hosts in this field of the context.
    Losses(&'static str),
    Mesh,
}

impl Scope {
    fn of(alert: &AlertView) -> Self {
        let names_node = alert.context.contains_key("node");
        match Kind::of_alert(&alert.key, alert.node.as_str(), &alert.context) {
            Some(Kind::NodesLost | Kind::ServiceStopped) => Self::Losses("nodes"),
            Some(Kind::ZoneUnreachable) if alert.context.contains_key("hosts") => Self::Losses("hosts"),
            // A node cannot tell a cut from the failure of all others. A silence for itself must not hide that failure.
            Some(Kind::NodeCutOff) => Self::Losses("missing"),
            Some(Kind::NodeFailure) if alert.affected_node == alert.node.as_str() => Self::Losses("missing"),
            Some(kind) => match kind.row().about {
                About::OwnNode => Self::Host,
                About::Member if names_node => Self::Host,
                About::Client => Self::Program,
                About::Member | About::Mesh => Self::Mesh,
            },
            None if alert.source == PROMETHEUS && !names_node => Self::Mesh,
            None => Self::Program,
        }
    }
}

fn service_of(alert: &AlertView) -> Option<&str> {
    // The context of a host may have been replaced by those of later hosts, but the key stays.
    let of_key = alert.key.split_once(':').filter(|_| is_one_for_all_nodes(&alert.key));
    let named = SERVICE_FIELDS
        .iter()
        .find_map(|field| alert.context.get(*field)?.as_str());
    named
        .or(of_key.map(|(_, service)| service))
        .or_else(|| alert.context.get("labels")?.get("service")?.as_str())
}

/// A label of an alert of Prometheus.
fn label<'a>(alert: &'a AlertView, name: &str) -> Option<&'a str> {
    let labels = alert.context.get("labels").filter(|_| alert.source == PROMETHEUS)?;
    labels.get(name)?.as_str()
}

/// The texts in a JSON object.
fn texts(object: Option<&Value>) -> Tags {
    let fields = object.and_then(Value::as_object).into_iter().flatten();
    fields
        .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
        .collect()
}

#[cfg(test)]
mod tests;
