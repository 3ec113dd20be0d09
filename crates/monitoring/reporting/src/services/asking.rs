//! Asks all nodes for their services and hosts, and has them forget a service.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::time::Duration;

use bellwether_mesh::{Lane, Life, Mesh, Subject, Wire};
use bellwether_message::{NodeId, Timestamp};
use serde::{Deserialize, Serialize};

use super::alerting::removing;
use super::{HostInfo, HostList, Service, ServiceHost, ServiceList, ServiceStatus, Services, Tags, orphans};
use crate::context::LivingMembers;
use crate::rules::services::{Card, names_one_host, supersedes};
use crate::services::ServicesPart;

/// Longest wait for a node that is not known to be away, so that a list takes less than a second.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_millis(800);
/// The topic of checks and broadcasts. It stands in where only the name of a service is known.
pub(super) const USUAL_TOPIC: &str = "component_health";
/// On the lane that every link has.
const STATE: Subject<Wanted, NodeState> = Subject::new("services.state", Lane::Urgent).within(ANSWER_WITHIN);
const FORGET: Subject<Forget, Vec<String>> =
    Subject::new("services.forget", Lane::Urgent).within(Duration::from_secs(2));

/// The services that a node is asked for.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Wanted {
    /// All services if there is no name.
    names: Vec<String>,
    only_host: bool,
    /// Whether the details of healthy services are left out.
    is_brief: bool,
    /// By the clock of the asking node.
    asked_at: Option<Timestamp>,
}

impl Wanted {
    fn includes(&self, service: &str) -> bool {
        let is_named = self.names.iter().any(|name| Service::is_named(service, name));
        !self.only_host && (self.names.is_empty() || is_named)
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct NodeState {
    host: HostInfo,
    services: Vec<(String, ServiceHost)>,
    /// In an answer: the cards that the node keeps. In the state of a missing node: its own card.
    cards: Vec<Card>,
    /// The services that have a check on the node's own host. `None` in the state of a missing node.
    checks: Option<BTreeSet<String>>,
    /// How far the node's clock is ahead of the clock of the asking node.
    ahead_ms: i64,
}

/// Where the services of the mesh run.
pub(super) struct Census {
    /// The services of the nodes that have answered.
    pub(super) present: BTreeSet<String>,
    /// The nodes that have not answered, each with its card if another node has that.
    pub(super) missing: BTreeMap<NodeId, Option<Card>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Forget {
    service: String,
    node: Option<String>,
}

/// Where a service was forgotten.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Forgotten {
    /// The hosts on which it was known.
    pub forgotten: BTreeSet<String>,
    /// Nodes that have not answered. A service that they know is listed again when they are back.
    pub missing: Vec<NodeId>,
}

pub(super) fn answer_nodes(node: &ServicesPart) {
    let Some(mesh) = node.mesh() else { return };
    let (for_state, for_forget) = (node.clone(), node.clone());
    mesh.answer(&STATE, move |wanted| ready(Some(own_state(&for_state, &wanted))));
    mesh.answer(&FORGET, move |forget| ready(Some(forget_here(&for_forget, &forget))));
}

fn own_state(node: &ServicesPart, wanted: &Wanted) -> NodeState {
    let is_wanted = |service: &str| wanted.includes(service);
    let mut state = NodeState::default();
    state.host.clone_from(&node.usage.lock());
    state.host.tags = node.tags();
    state.services = node.services().here();
    state.services.retain(|(service, _)| is_wanted(service));
    for (_, host) in &mut state.services {
        if wanted.is_brief && host.status == ServiceStatus::Healthy {
            host.details.clear();
        }
    }
    let table = node.state.table.lock();
    let checked = table
        .entries()
        .filter(|entry| entry.is_configured() && is_wanted(&entry.service));
    state.checks = Some(checked.map(|entry| entry.service.clone()).collect());
    drop(table);
    state.ahead_ms = wanted.asked_at.map_or(0, |asked_at| ahead_ms(node, asked_at));
    state.cards = node.state.cards.lock().all().cloned().collect();
    for card in &mut state.cards {
        card.services.retain(|(service, ..)| is_wanted(service));
        card.reported.clear();
    }
    state
}

fn state_by_card(card: Card) -> NodeState {
    let mut state = NodeState::default();
    state.cards.push(card.clone());
    let unknown = |(service, node, topic)| (service, ServiceHost::unknown(node, card.node.clone(), topic));
    state.services = card.services.into_iter().map(unknown).collect();
    state.host.tags = card.tags;
    state
}

/// The state of a node that has not answered, from its newest `card` and its profile. If the node is missing together with its
/// deputies, there is no card, or only an older card at a former deputy.
fn state_of_missing(node: &ServicesPart, missing: &NodeId, card: Option<Card>, wanted: &Wanted) -> Option<NodeState> {
    // The profile may lag behind the card that a node hands over at its stop.
    let is_last = |card: &Card| {
        let mut absent = node.mesh().into_iter().flat_map(Mesh::absent_lives);
        card.version.1 == u64::MAX && absent.any(|life| life.node == *missing && life.epoch == card.version.0)
    };
    let Some(profile) = node
        .uses
        .profile_of(missing.as_str())
        .filter(|_| !card.as_ref().is_some_and(is_last))
    else {
        return card.map(state_by_card);
    };
    let is_whole = card.is_some() || !profile.has_more;
    let mut card = card.unwrap_or_else(|| Card {
        tags: profile.tags,
        ..Card::blank(missing.clone())
    });
    let on_card = BTreeSet::from_iter(card.services.iter().map(|(service, ..)| service.clone()));
    let further = profile
        .services
        .difference(&on_card)
        .filter(|service| wanted.includes(service));
    card.services
        .extend(further.map(|service| (service.clone(), missing.to_string(), USUAL_TOPIC.to_owned())));
    let mut state = state_by_card(card);
    // A card that lacks a service would end the alert about that service.
    state.cards.retain(|_| is_whole);
    Some(state)
}

/// How far this node's clock is ahead of the clock of a node that has just asked.
pub(super) fn ahead_ms(node: &ServicesPart, asked_at: Timestamp) -> i64 {
    node.now().as_millis().saturating_sub(asked_at.as_millis())
}

/// The hosts of each service. A program that has reported through several nodes is there once.
fn hosts_by_service(states: BTreeMap<NodeId, NodeState>) -> BTreeMap<String, Vec<ServiceHost>> {
    let mut hosts: BTreeMap<String, Vec<ServiceHost>> = BTreeMap::new();
    let mut of_programs: BTreeMap<(String, String), Vec<(ServiceHost, i64)>> = BTreeMap::new();
    for (node, state) in states {
        for (service, mut host) in state.services {
            host.tags.clone_from(&state.host.tags);
            let may_be_check =
                host.node == node.as_str() && state.checks.as_ref().is_none_or(|checks| checks.contains(&service));
            match may_be_check || !names_one_host(&host.node) {
                true => hosts.entry(service).or_default().push(host),
                false => of_programs
                    .entry((service, host.node.clone()))
                    .or_default()
                    .push((host, state.ahead_ms)),
            }
        }
    }
    for ((service, _), all) in of_programs {
        let newest = all
            .iter()
            .filter(|other| !all.iter().any(|one| supersedes(&service, one, other)));
        hosts
            .entry(service.clone())
            .or_default()
            .extend(newest.map(|(host, _)| host.clone()));
    }
    hosts
}

fn forget_here(node: &ServicesPart, Forget { service, node: host }: &Forget) -> Vec<String> {
    let (host, living) = (host.as_deref(), LivingMembers::of(node));
    let here = host
        .is_none_or(|host| host == node.id().as_str())
        .then_some(service.as_str());
    let mut hosts = removing(node, here, |table| table.remove(service, host));
    let nodes_with_service = || {
        let cards = node.state.cards.lock();
        let has_it = |card: &&Card| card.services.iter().any(|(name, ..)| Service::is_named(name, service));
        BTreeSet::from_iter(cards.all().filter(has_it).map(|card| card.node.clone()))
    };
    let before = nodes_with_service();
    hosts.extend(
        node.state
            .cards
            .lock()
            .remove(service, host, |other| living.has_node(other)),
    );
    // Otherwise the profile would fill the service in again.
    for away in before
        .difference(&nodes_with_service())
        .filter(|other| !living.has_node(other))
    {
        node.uses.remove_from_profile(away.as_str(), service);
    }
    hosts
}

impl Services {
    /// The services with these names on all nodes, or all services if there is no name. Takes less than a second.
    pub async fn list(&self, names: &[String]) -> ServiceList {
        self.list_where(names, false, |_| true).await
    }

    /// Like [`list`](Self::list), with the hosts that `select` accepts, and may change. If `is_brief` is set, healthy hosts
    /// are only counted.
    #[doc(hidden)]
    pub async fn list_where(
        &self,
        names: &[String],
        is_brief: bool,
        select: impl Fn(&mut ServiceHost) -> bool,
    ) -> ServiceList {
        let wanted = Wanted {
            names: names.to_vec(),
            only_host: false,
            is_brief,
            asked_at: Some(self.node.now()),
        };
        let is_joining = self.node.mesh().is_some_and(|mesh| !mesh.has_joined());
        let (states, missing) = self.states(&wanted).await;
        let mut orphans = orphans::listed(&self.node);
        orphans.retain(|orphan| wanted.includes(&orphan.service) && !states.contains_key(&orphan.host.reporting_node));
        let mut hosts = hosts_by_service(states);
        for orphan in orphans {
            hosts.entry(orphan.service).or_default().push(orphan.host);
        }
        hosts.values_mut().for_each(|hosts| hosts.retain_mut(&select));
        let mut list = ServiceList::default();
        (list.missing, list.is_joining) = (missing, is_joining);
        list.unreached_zones = self.node.mesh().map(Mesh::unreached_zones).unwrap_or_default();
        list.services = Vec::from_iter(hosts.into_iter().filter_map(|(name, hosts)| Service::of(name, hosts)));
        for service in list.services.iter_mut().filter(|_| is_brief) {
            service.hosts.retain(|host| host.status != ServiceStatus::Healthy);
        }
        list
    }

    /// The hosts of all nodes, with their tags. Takes less than a second.
    pub async fn hosts(&self) -> HostList {
        let wanted = Wanted {
            only_host: true,
            ..Wanted::default()
        };
        let (states, missing) = self.states(&wanted).await;
        let mut list = HostList::default();
        list.missing = missing;
        list.hosts = states.into_iter().map(|(node, state)| (node, state.host)).collect();
        list
    }

    /// The tags of a member's host, as that member has last shared them. Asks no other node.
    pub fn tags_of(&self, member: &NodeId) -> Tags {
        match member == self.node.id() {
            true => self.node.tags(),
            false => self.node.uses.profile_of(member.as_str()).unwrap_or_default().tags,
        }
    }

    /// Removes a service at all nodes, on one host or on all, until it reports again. That ends its alert. The result of a
    /// check stays while its node runs.
    pub async fn forget(&self, service: &str, node: Option<&str>) -> Forgotten {
        let forget = Forget {
            service: service.to_owned(),
            node: node.map(str::to_owned),
        };
        let (answers, missing) = self.ask_others(&FORGET, &forget).await;
        let here = forget_here(&self.node, &forget);
        let mut forgotten = BTreeSet::from_iter(answers.into_values().flatten().chain(here));
        forgotten.extend(orphans::forget(&self.node, service, node));
        let living = LivingMembers::of(&self.node);
        for away in missing
            .iter()
            .filter(|other| !living.has_node(other))
            .map(NodeId::as_str)
        {
            if node.is_none_or(|node| node == away) && self.node.uses.remove_from_profile(away, service) {
                forgotten.insert(away.to_owned());
            }
        }
        Forgotten { forgotten, missing }
    }

    pub(super) async fn census(&self) -> Census {
        let wanted = Wanted {
            is_brief: true,
            ..Wanted::default()
        };
        let (mut states, missing) = self.states(&wanted).await;
        let with_card = |node| {
            let card = states.remove(&node).and_then(|mut state| state.cards.pop());
            (node, card)
        };
        let missing = missing.into_iter().map(with_card).collect();
        let services = states.into_values().flat_map(|state| state.services);
        Census {
            present: services.map(|(service, _)| service).collect(),
            missing,
        }
    }

    /// The states of all nodes, and the nodes that have not answered. Their states are made from their cards or profiles.
    async fn states(&self, wanted: &Wanted) -> (BTreeMap<NodeId, NodeState>, Vec<NodeId>) {
        let own = own_state(&self.node, wanted);
        let (mut states, missing) = self.ask_others(&STATE, wanted).await;
        states.insert(self.node.id().clone(), own);
        let mut cards: Vec<Card> = states.values_mut().flat_map(|state| state.cards.drain(..)).collect();
        cards.sort_by_key(Card::newness);
        for node in &missing {
            let newest = cards.iter().rfind(|card| card.node == *node).cloned();
            states.extend(state_of_missing(&self.node, node, newest, wanted).map(|state| (node.clone(), state)));
        }
        (states, missing)
    }

    /// Returns the answers, and the members without one. Ephemeral nodes that are gone are in neither.
    pub(crate) async fn ask_others<Q: Wire, A: Wire + Send + 'static>(
        &self,
        subject: &Subject<Q, A>,
        question: &Q,
    ) -> (BTreeMap<NodeId, A>, Vec<NodeId>) {
        let Some(mesh) = self.node.mesh() else {
            return Default::default();
        };
        let mut members = mesh.lives();
        members.retain(|member| member.life != Life::Forgotten && (member.life.runs() || !member.is_ephemeral));
        let running = members.iter().filter(|member| member.life.runs());
        let others = running
            .map(|member| member.node.clone())
            .filter(|node| node != self.node.id());
        let (answers, _) = mesh.ask_all(subject, others, question).all().await;
        let is_missing = |node: &NodeId| node != self.node.id() && !answers.contains_key(node);
        // Some absent members have no life here: no node has seen them go, or they were never linked with this one.
        let absent = mesh
            .absent_members()
            .into_iter()
            .filter(|node| !mesh.is_ephemeral(node));
        let all: BTreeSet<NodeId> = members.into_iter().map(|member| member.node).chain(absent).collect();
        let missing = all.into_iter().filter(is_missing).collect();
        (answers, missing)
    }
}
