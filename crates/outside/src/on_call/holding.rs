//! Notices that wait on purpose: the page about a loss that may be a short drop, the page about a service on a host that has just
//! returned, and the end of an incident whose alert keeps coming back, or whose successor has not opened yet.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether::alerts::{AlertState, AlertView};
use bellwether::{Node, NodeId, Timestamp};
use bellwether_mesh::{Life, Mesh};
use bellwether_problems::{About, Check, Kind};

use super::Memory;
use crate::rules::flapping::MAX_LATE;
use crate::rules::incident::{Event, Incident, Notice, is_about_lost_nodes};
use crate::rules::sequel::{Sequel, Trouble, is_absence, kind_in, sequel};
use crate::sending::Sending;

/// Time after the end of a loss within which its consequences end, or are raised again to page by themselves.
const CONSEQUENCES_WITHIN: Duration = Duration::from_secs(45);
/// Time in which a node that returns from a cut ends its alert that it could not page.
const CUT_HEALS_WITHIN: Duration = Duration::from_secs(15);
/// Time in which the alerts about hosts that have stopped together, and about their services, follow the first.
const STOPS_GATHER_FOR: Duration = Duration::from_secs(10);

/// The ends that are due, by the id of the incident.
#[derive(Debug, Default)]
pub(super) struct Holding(BTreeMap<String, End>);

#[derive(Debug)]
struct End {
    due_since: Duration,
    /// The same by the wall clock.
    at: Timestamp,
    /// The keys of the alerts for which the incident has paged, and that have outlasted its alert.
    consequences: BTreeSet<String>,
}

impl Holding {
    /// Returns the ids of the incidents whose `due` notices wait, and notes in the other ends how their troubles go
    /// on. `known` are the incidents at the service.
    pub(super) fn waiting(
        &mut self,
        sending: &Sending,
        memory: &Memory,
        due: &mut [Notice],
        known: &[Incident],
    ) -> BTreeSet<String> {
        let (node, now, mut before) = (&sending.node, sending.node.uptime(), std::mem::take(&mut self.0));
        let all = &*due;
        let with = |event: Event| {
            all.iter()
                .filter(move |notice| notice.event == event)
                .map(|notice| &notice.incident)
        };
        let (flapping, mut returns) = (memory.flapping.lock(), memory.returns.lock());
        // An alert of a host may arrive before the next regular look at the members.
        returns.on_living(living(node), now);
        let is_unchecked = |new: &Incident| {
            let (age, hosts) = (node.internals().timestamp().since(new.raised_at), new.failing_nodes());
            matches!(
                kind_in(&new.key),
                Some(Kind::ServiceHealthFailure | Kind::ServiceDegraded)
            ) && known.iter().all(|told| told.id != new.id)
                && hosts.iter().all(|host| returns.has_yet_to_check(host, age, now))
        };
        let is_early = |new: &&Incident| !flapping.was_open_for(&new.key, delay(node, new), now) || is_unchecked(new);
        let mut waiting = BTreeSet::from_iter(with(Event::Trigger).filter(is_early).map(|new| new.id.clone()));
        let opening = BTreeSet::from_iter(with(Event::Trigger).map(|new| &new.key));
        let ending = BTreeSet::from_iter(with(Event::Resolve).map(|old| &old.id));
        let coming = Vec::from_iter(with(Event::Trigger).map(Trouble::of_incident));
        let staying = known.iter().filter(|one| !ending.contains(&one.id));
        let staying = LazyCell::new(|| Vec::from_iter(staying.map(Trouble::of_incident)));
        let mut sequels = BTreeMap::new();
        let of_nodes = LazyCell::new(|| node.alerts().of_nodes());
        for old in with(Event::Resolve) {
            let end = before.remove(&old.id).unwrap_or(End {
                due_since: now,
                at: node.internals().timestamp(),
                consequences: BTreeSet::new(),
            });
            let end = self.0.entry(old.id.clone()).or_insert(end);
            let due_for = now.saturating_sub(end.due_since);
            let trouble = Trouble::of_incident(old);
            let mut waits = opening.contains(&old.key) || coming.iter().any(|new| trouble.goes_on_as(new));
            let unreported = is_about_several(old).then(|| unreported_loss(node)).flatten();
            // The alert of a service ends late by itself.
            let kind = kind_in(&old.key).filter(|kind| kind.row().check != Check::Services);
            let is_last = || {
                known
                    .iter()
                    .all(|other| other.key != old.key || ending.contains(&other.id))
            };
            if kind.is_some() && is_last() {
                for (key, severity, cause) in of_nodes.iter() {
                    if cause.as_ref() == Some(&old.key) && *severity >= sending.endpoint.severity {
                        end.consequences.insert(key.clone());
                        waits |= due_for < CONSEQUENCES_WITHIN;
                    }
                }
                waits |= end.consequences.iter().any(|key| opening.contains(key));
                waits |= is_about_several(old) && (opening.iter().any(|key| is_absence(key)) || unreported.is_some());
                waits |= known.contains(old) && flapping.may_return(&old.key, due_for, now);
            }
            if waits && due_for < MAX_LATE && !is_ended_by_person(node, old) {
                waiting.insert(old.id.clone());
            } else if sending.endpoint.kind.gets_text() {
                let alerts = trouble
                    .prefixes()
                    .into_iter()
                    .flat_map(|key| node.alerts().with_prefix(&key));
                let alerts = Vec::from_iter(alerts.filter(|alert| alert.state != AlertState::Cleared));
                let still_down = unreported.map(|host| Sequel::Unpaged(format!("{host} is still down")));
                sequels.insert(old.id.clone(), sequel(&trouble, &staying, &alerts).or(still_down));
            }
        }
        drop(staying);
        for Notice { incident, .. } in due.iter_mut().filter(|notice| notice.event == Event::Resolve) {
            incident.set_sequel(sequels.remove(&incident.id).flatten());
            self.0
                .get(&incident.id)
                .into_iter()
                .for_each(|end| incident.set_ended_at(end.at));
        }
        waiting
    }
}

/// The keys of the alerts of nodes that page by themselves, and whose problems last.
pub(crate) fn open_keys(node: &Node) -> BTreeSet<String> {
    let alerts = node.alerts().of_nodes();
    // That alert stays for some seconds after the last of its members is back.
    let has_members = |key: &String| {
        alerts
            .iter()
            .any(|(part, _, cause)| cause.as_ref() == Some(key) && is_loss(part))
    };
    let paging = alerts
        .iter()
        .filter(|(key, _, cause)| cause.is_none() && (!is_about_lost_nodes(key) || has_members(key)));
    paging.map(|(key, ..)| key.clone()).collect()
}

pub(crate) fn living(node: &Node) -> BTreeSet<NodeId> {
    node.internals()
        .living()
        .iter()
        .map(|(member, _)| member.clone())
        .collect()
}

/// How long the alert of a new incident must have been open.
fn delay(node: &Node, new: &Incident) -> Duration {
    let delay = match kind_in(&new.key) {
        _ if is_loss(&new.key) => node.integration().page_lost_after(),
        // The last carrier may only be restarting.
        Some(Kind::NodeStopped) if new.context.contains_key("carries") => node.integration().page_lost_after(),
        Some(Kind::NodeStopped | Kind::ServiceStopped) => STOPS_GATHER_FOR,
        Some(Kind::EndpointFailing) => CUT_HEALS_WITHIN,
        _ => return Duration::ZERO,
    };
    // A program may use the same type.
    if node.alerts().is_of_node(&new.key) {
        delay
    } else {
        Duration::ZERO
    }
}

fn is_loss(key: &str) -> bool {
    matches!(
        kind_in(key),
        Some(Kind::NodeFailure | Kind::NodeCutOff | Kind::NodesLost)
    )
}

/// Whether an incident may stand for members that get alerts of their own when its alert ends.
fn is_about_several(incident: &Incident) -> bool {
    match kind_in(&incident.key) {
        // A single node that is cut off uses the key of its own failure.
        Some(Kind::NodeFailure) => incident.context.contains_key("nodes"),
        kind => matches!(
            kind,
            Some(Kind::NodeCutOff | Kind::NodesLost | Kind::LinkMissing | Kind::ZoneUnreachable)
        ),
    }
}

/// A lasting member that is down, and whose alert is still to come.
fn unreported_loss(node: &Node) -> Option<NodeId> {
    let mesh = node.internals().mesh()?;
    let mut down = BTreeSet::from_iter(node.missing_members().into_iter().map(|member| member.node));
    for member in mesh.lives() {
        // The hosts of a lost zone get no alerts of their own.
        let zones = member.zone.as_ref().zip(mesh.zone());
        let gets_alert =
            !member.is_ephemeral && zones.is_none_or(|(theirs, own)| theirs == own || mesh.is_zone_up(theirs));
        match member.life == Life::Down && gets_alert {
            true => down.insert(member.node),
            false => down.remove(&member.node),
        };
    }
    let is_told = |alert: AlertView| alert.state != AlertState::Cleared || alert.resolution.is_some();
    let has_alert = |member: &NodeId| {
        node.alerts()
            .one(&Kind::NodeFailure.key(member.as_str()))
            .is_some_and(is_told)
    };
    down.into_iter().find(|member| !has_alert(member))
}

/// Whether somebody has resolved the alert of an incident, or has forgotten the host that it is about.
fn is_ended_by_person(node: &Node, incident: &Incident) -> bool {
    let is_resolved = |name: &str| node.alerts().one(name).is_some_and(|alert| alert.resolution.is_some());
    let is_about = |host: &str| match kind_in(&incident.key) {
        Some(Kind::LinkMissing | Kind::NodeCutOff) => incident.key.split([':', ',']).any(|part| part == host),
        Some(kind) => kind.row().about != About::Mesh && incident.node == host,
        None => false,
    };
    let missing = incident.context.get("missing").and_then(|hosts| hosts.as_array());
    let missing = match is_about_lost_nodes(&incident.key) {
        true => incident.failing_nodes(),
        false => missing.into_iter().flatten().filter_map(|host| host.as_str()).collect(),
    };
    let mut forgotten = node.internals().mesh().map(Mesh::absent_lives).unwrap_or_default();
    forgotten.retain(|member| member.life == Life::Forgotten);
    let is_forgotten = |host: &&str| forgotten.iter().any(|member| member.node.as_str() == *host);
    let zone = incident
        .key
        .rsplit(':')
        .next()
        .filter(|_| kind_in(&incident.key) == Some(Kind::ZoneUnreachable));
    is_resolved(incident.alert_id())
        || node
            .internals()
            .mesh()
            .zip(zone)
            .is_some_and(|(mesh, zone)| mesh.is_zone_forgotten(zone))
        || is_resolved(&incident.key)
        || forgotten.iter().any(|member| is_about(member.node.as_str()))
        || (!missing.is_empty() && missing.iter().all(is_forgotten))
}
