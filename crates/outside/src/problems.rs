//! Tells the keeper of alerts which endpoints fail or were given up. It goes by the shared records, so the alerts follow their
//! causes through restarts and changes of the sender.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether::{Node, NodeId};
use bellwether_problems::{Kind, Problem};
use serde_json::json;

use crate::keys;
use crate::rules::health::{FAILS_FOR_DAYS, Health, IS_GONE, Switch};
use crate::rules::{EndpointName, turn};
use crate::shared::Shared;

/// Time in which a node that has started learns the records of the other nodes, and which endpoints these nodes have.
const KNOWS_ALL_AFTER: Duration = Duration::from_secs(10);

/// Reports the problems of all endpoints. Call it at intervals, and after each change of a record.
pub(crate) fn report(node: &Node, shared: &Shared) {
    let failing = shared
        .all::<Health>(keys::HEALTH)
        .into_iter()
        .filter(|(_, health)| health.is_reported);
    let failing = failing.filter_map(|(name, health)| Some((name, health.failures.into_iter().next()?.reason)));
    report_kind(
        node,
        shared,
        (Kind::EndpointFailing, keys::HEALTH, "fails at"),
        failing.collect(),
    );
    // An endpoint that a person has disabled is no problem.
    let given_up = shared
        .all(keys::SWITCHES)
        .into_iter()
        .filter_map(|(name, switch)| match switch {
            Switch::Disabled { reason } if [IS_GONE, FAILS_FOR_DAYS].contains(&reason.as_str()) => Some((name, reason)),
            _ => None,
        });
    report_kind(
        node,
        shared,
        (Kind::EndpointDisabled, keys::SWITCHES, "is disabled by"),
        given_up.collect(),
    );
}

/// Ends an alert about an endpoint, whichever node has raised it.
pub(crate) fn end(node: &Node, kind: Kind, name: &EndpointName, why: &str) {
    node.keeper().end(problem(kind, name, why));
}

/// `reasons` has the endpoints whose records with this `prefix` show the problem.
fn report_kind(
    node: &Node,
    shared: &Shared,
    (kind, prefix, verb): (Kind, &str, &str),
    reasons: BTreeMap<String, String>,
) {
    let knows_all = !node.is_signed() || (node.readiness().ready && node.uptime() >= KNOWS_ALL_AFTER);
    if !knows_all {
        return;
    }
    let writer_of = |name: &str| shared.changed_by(&format!("{prefix}{name}"));
    let mut own = Vec::new();
    for (name, reason) in &reasons {
        let (Some(writer), Ok(name)) = (writer_of(name), name.parse::<EndpointName>()) else {
            continue;
        };
        let servers = shared.servers().remove(&name).unwrap_or_default();
        // The node that has seen the problem reports it, as long as it can send to the endpoint.
        let reporter = servers.iter().find(|server| **server == writer);
        if reporter.or_else(|| turn::sender(name.as_str(), &servers, 0)) == Some(node.id()) {
            own.push(problem(kind, &name, &format!("{verb} {writer}: {reason}")));
        } else if !shared.has_endpoint(&name) && speaks_for(node, &writer) {
            end(node, kind, &name, "is removed");
        }
    }
    node.keeper().report(kind, own, |alert| {
        !reasons.contains_key(&alert.subject) && writer_of(&alert.subject).is_some()
    });
}

/// Whether this node is `other`, or stands in because `other` has left for good. A member that is only absent may still have
/// the endpoint in its configuration.
fn speaks_for(node: &Node, other: &NodeId) -> bool {
    let has_left = || node.mesh().is_none_or(|mesh| !mesh.others().contains(other));
    let is_first = || node.living().into_iter().all(|(living, _)| living >= *node.id());
    other == node.id() || (has_left() && is_first())
}

fn problem(kind: Kind, name: &EndpointName, words: &str) -> Problem {
    Problem::new(kind, name, format!("endpoint {name} {words}")).context(json!({"endpoint": name}))
}
