//! Tells the keeper of alerts which endpoints fail or were given up. It goes by the shared records, so the alerts follow their
//! causes through restarts and changes of the sender.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether::{MessageId, Node, NodeId};
use bellwether_message::Severity;
use bellwether_problems::{Kind, Problem};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::json;

use crate::endpoints::Inner;
use crate::on_call::{Heartbeat, Unserved};
use crate::rules::health::{FAILS_FOR_DAYS, Health, IS_GONE, Switch, without_answer};
use crate::rules::waiting::{OVERDUE_AFTER, Waiting};
use crate::rules::{EndpointName, turn};
use crate::shared::Shared;
use crate::{keys, sender};

/// Time in which a node that has started learns the records of the other nodes, and which endpoints these nodes have.
const KNOWS_ALL_AFTER: Duration = Duration::from_secs(10);
/// With the name of a node, the subject of the problem that its heartbeat fails. No endpoint can have such a name.
const HEARTBEAT: &str = "heartbeat:";

/// The node that has recorded a problem, and its words, by the name of the endpoint.
type Recorded = BTreeMap<String, (NodeId, String)>;

/// The problems of endpoints that no record shows.
#[derive(Debug, Default)]
pub(crate) struct Problems {
    unserved: Unserved,
    /// The last result of `unserved`; `None` before the first.
    without_sender: Option<BTreeMap<String, Option<String>>>,
    pub(crate) heartbeat: Heartbeat,
}

impl Problems {
    /// Looks for on-call services without a sender, and calls the heartbeat URL if paging works. Call it once a second.
    pub(crate) fn check_paging(&mut self, inner: &Inner) {
        let (node, shared, own) = (&inner.node, &inner.shared, inner.assignments());
        let without_sender = self.unserved.check(inner, &own);
        if !knows_all(inner) {
            return;
        }
        let has_service = own.values().any(|known| known.endpoint.kind.is_on_call());
        let services = shared.all::<IgnoredAny>(keys::ON_CALL);
        let can_page = node.integration().enabled()
            && node.alerts().is_up_to_date()
            && services
                .iter()
                .any(|(name, _)| name.parse::<EndpointName>().is_ok_and(|name| inner.is_on(&name)))
            && without_sender.values().all(Option::is_none)
            && !failing(shared)
                .keys()
                .chain(given_up(shared).keys())
                .any(|name| is_on_call(shared, name));
        self.heartbeat.tick(inner, has_service.then_some(can_page));
        self.without_sender = Some(without_sender);
    }

    /// Reports the problems of all endpoints. Call it at intervals, and after each change of a record.
    pub(crate) fn report(&self, inner: &Inner) {
        let Some(without_sender) = self.without_sender.as_ref().filter(|_| knows_all(inner)) else {
            return;
        };
        let (node, shared) = (&inner.node, &inner.shared);
        // The last check may be older than the removal of a service.
        let without_sender = BTreeMap::from_iter(without_sender.iter().filter(|(name, _)| is_on_call(shared, name)));
        let has_record = |prefix: &str, name: &str| shared.changed_by(&format!("{prefix}{name}")).is_some();
        let (kind, given_up) = (Kind::EndpointDisabled, given_up(shared));
        node.internals()
            .keeper()
            .report(kind, own_part(inner, kind, &given_up), |alert| {
                !given_up.contains_key(&alert.subject) && has_record(keys::SWITCHES, &alert.subject)
            });

        let (kind, mut failing) = (Kind::EndpointFailing, failing(shared));
        failing.retain(|name, _| !without_sender.contains_key(name));
        let mut own = own_part(inner, kind, &failing);
        own.extend(
            without_sender
                .iter()
                .filter_map(|(name, words)| Some(problem(kind, name, words.as_ref()?))),
        );
        // A service without a sender has its own alert, which explains the silence of the heartbeat.
        let of_heartbeat = self.heartbeat.problem.as_ref().filter(|_| without_sender.is_empty());
        own.extend(
            of_heartbeat
                .map(|words| problem(kind, &format!("{HEARTBEAT}{}", node.id()), words).severity(Severity::Warning)),
        );
        node.internals()
            .keeper()
            .report(kind, own, |alert| match &alert.subject {
                name if name.starts_with(HEARTBEAT) => speaks_for(node, &alert.reporter) && self.heartbeat.is_well,
                name if failing.contains_key(name) || without_sender.contains_key(name) => false,
                name => has_record(keys::HEALTH, name) || has_record(keys::ON_CALL, name),
            });
    }
}

/// Ends an alert about an endpoint, whichever node has raised it.
pub(crate) fn end(node: &Node, kind: Kind, name: &EndpointName, why: &str) {
    node.internals().keeper().end(problem(kind, name.as_str(), why));
}

fn is_on_call(shared: &Shared, name: &str) -> bool {
    shared.get::<IgnoredAny>(&format!("{}{name}", keys::ON_CALL)).is_some()
}

fn knows_all(inner: &Inner) -> bool {
    let node = &inner.node;
    !node.is_signed() || sender::pages_alone(inner) || (node.readiness().ready && node.uptime() >= KNOWS_ALL_AFTER)
}

/// The endpoints that have failed for long, and the on-call services with an overdue page.
fn failing(shared: &Shared) -> Recorded {
    let mut failing = recorded(shared, keys::WAITING, |waiting: Waiting, _| {
        let (seconds, reason) = (OVERDUE_AFTER.as_secs(), &waiting.reason);
        waiting
            .is_overdue()
            .then(|| format!("has not accepted a notification for {seconds} s: {reason}"))
    });
    failing.retain(|name, _| !given_up(shared).contains_key(name));
    failing.extend(recorded(shared, keys::HEALTH, |health: Health, writer| {
        let last = health.failures.first().filter(|_| health.is_reported)?;
        // Those who read alerts may not read the messages of a webhook.
        let is_of_webhook = last.message.parse::<MessageId>().is_ok();
        let reason = if is_of_webhook {
            without_answer(&last.reason)
        } else {
            &last.reason
        };
        Some(format!("fails at {writer}: {reason}"))
    }));
    failing
}

/// The endpoints that a node has disabled, and not a person.
fn given_up(shared: &Shared) -> Recorded {
    recorded(shared, keys::SWITCHES, |switch: Switch, writer| match switch {
        Switch::Disabled { reason } if [IS_GONE, FAILS_FOR_DAYS].contains(&reason.as_str()) => {
            Some(format!("is disabled by {writer}: {reason}"))
        }
        _ => None,
    })
}

/// The records with this `prefix` for which there are `words`.
fn recorded<T: DeserializeOwned>(
    shared: &Shared,
    prefix: &str,
    words: impl Fn(T, &NodeId) -> Option<String>,
) -> Recorded {
    let read = |(name, value): (String, T)| {
        let writer = shared.changed_by(&format!("{prefix}{name}"))?;
        let words = words(value, &writer)?;
        Some((name, (writer, words)))
    };
    shared.all(prefix).into_iter().filter_map(read).collect()
}

/// Returns the problems that this node reports, and ends the alerts about endpoints that are gone.
fn own_part(Inner { node, shared, .. }: &Inner, kind: Kind, recorded: &Recorded) -> Vec<Problem> {
    let mut own = Vec::new();
    for (name, (writer, words)) in recorded {
        let Ok(name) = name.parse::<EndpointName>() else {
            continue;
        };
        let servers = shared.servers().remove(&name).unwrap_or_default();
        // The node that has seen the problem reports it, as long as it can send to the endpoint.
        let reporter = servers.iter().find(|server| *server == writer);
        if reporter.or_else(|| turn::sender(name.as_str(), &servers, 0)) == Some(node.id()) {
            own.push(problem(kind, name.as_str(), words));
        } else if !shared.has_endpoint(&name) && speaks_for(node, writer) {
            end(node, kind, &name, "is removed");
        }
    }
    own
}

/// Whether this node is `other`, or stands in because `other` has left for good. A member that is only absent may still have
/// the endpoint in its configuration.
fn speaks_for(node: &Node, other: &NodeId) -> bool {
    let has_left = || {
        node.internals()
            .mesh()
            .is_none_or(|mesh| !mesh.others().contains(other))
    };
    let is_first = || {
        node.internals()
            .living()
            .into_iter()
            .all(|(living, _)| living >= *node.id())
    };
    other == node.id() || (has_left() && is_first())
}

fn problem(kind: Kind, name: &str, words: &str) -> Problem {
    Problem::new(kind, name, format!("endpoint {name} {words}")).context(json!({"endpoint": name}))
}
