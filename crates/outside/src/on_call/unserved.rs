//! On-call services to which no running node can send. A shared record of each service outlasts the nodes that have it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether::NodeId;
use bellwether::alerts::{Selector, Verdict, common_cause, turn};
use bellwether::catalogue::alert::PAGED_AS;
use bellwether_message::Severity;
use bellwether_problems::Kind;
use serde::{Deserialize, Serialize};

use crate::endpoints::Inner;
use crate::keys;
use crate::rules::incident::Incident;
use crate::rules::waiting::OVERDUE_AFTER;
use crate::rules::{Endpoint, EndpointName};
use crate::sending::Assignment;

/// Time in which a service moves from one configuration to another. A node that is expected back has [`OVERDUE_AFTER`].
const MOVES_WITHIN: Duration = Duration::from_secs(15);
/// One step of the [`turn`] for which a node leaves the report to the nodes with lower names.
const TURN: Duration = Duration::from_secs(2);

/// An on-call service that was not removed. Nodes share and store it as this JSON.
#[derive(Debug, Serialize, Deserialize)]
struct Expected {
    /// A node that has the service, or had it last.
    node: NodeId,
    severity: Severity,
    route: Selector,
}

/// Since when this node has known of no sender for each service.
#[derive(Debug, Default)]
pub(crate) struct Unserved(BTreeMap<EndpointName, Duration>);

impl Unserved {
    /// Returns the services for which the lack of a sender is a problem, each with its words once that has lasted long enough.
    /// `own` are the endpoints of this node.
    pub(crate) fn check(
        &mut self,
        inner: &Inner,
        own: &BTreeMap<EndpointName, Assignment>,
    ) -> BTreeMap<String, Option<String>> {
        let (node, shared, mut servers) = (&inner.node, &inner.shared, inner.shared.servers());
        for (name, assignment) in own {
            expect(
                inner,
                name,
                &assignment.endpoint,
                servers.get(name).map(Vec::as_slice).unwrap_or_default(),
            );
        }
        servers.retain(|name, nodes| {
            nodes
                .iter()
                .any(|node| shared.announces(node, |served| !served.without_alerts.contains(name)))
        });
        let all = shared.all::<Expected>(keys::ON_CALL);
        node.alerts()
            .on_routes(all.iter().map(|(_, expected)| expected.route.clone()).collect());
        let all = all
            .into_iter()
            .filter_map(|(name, expected)| Some((name.parse::<EndpointName>().ok()?, expected)));
        let (served, unserved): (Vec<_>, Vec<_>) = all.partition(|(name, _)| servers.contains_key(name));
        let (before, now, mut found) = (std::mem::take(&mut self.0), node.uptime(), BTreeMap::new());
        for (name, expected) in unserved {
            let (since, last) = (before.get(&name).copied().unwrap_or(now), &expected.node);
            let is_absent = node
                .internals()
                .mesh()
                .is_some_and(|mesh| mesh.absent_members().contains(last));
            let (is_gone, advice) = match is_absent {
                true => (false, format!("start {last}, or give the service to another node")),
                false if shared.has_endpoint(&name) => (false, "let a node that collects alerts send to it".to_owned()),
                false => (
                    true,
                    format!("give the service to a node, or run `bellwether endpoints remove {name}`"),
                ),
            };
            let rank = node
                .internals()
                .living()
                .iter()
                .filter(|(other, _)| other < node.id())
                .count();
            let patience = if is_gone { MOVES_WITHIN } else { OVERDUE_AFTER };
            let is_long = now >= since + patience + turn(rank, TURN);
            if served.is_empty() || (!is_gone && has_due_page(inner, &name, &expected)) {
                let words =
                    format!("gets no notifications: no running node can send to this on-call service. To do: {advice}");
                // An ephemeral node may only have gone offline.
                let is_offline = is_absent && !inner.is_lasting();
                found.insert(name.to_string(), (is_long && !is_offline).then_some(words));
            } else if is_gone && is_long {
                // Another service has taken its place.
                shared.change([(keys::on_call(&name), None), (keys::waiting(&name), None)]);
            }
            self.0.insert(name, since);
        }
        found
    }
}

/// Keeps the records of an endpoint that this node has.
fn expect(inner: &Inner, name: &EndpointName, endpoint: &Endpoint, servers: &[NodeId]) {
    let (shared, node) = (&inner.shared, inner.node.id().clone());
    if !endpoint.kind.is_on_call() || inner.stop_on_call.is_cancelled() {
        return;
    }
    let writer = shared
        .get::<Expected>(&keys::on_call(name))
        .map(|expected| expected.node);
    let writer = writer.as_ref().filter(|writer| servers.contains(writer));
    if writer.or_else(|| servers.iter().min()) == Some(&node) {
        let (severity, route) = (endpoint.severity, endpoint.route());
        shared.set(&keys::on_call(name), &Expected { node, severity, route });
    }
}

/// Whether the service takes an open alert for which it has no incident.
fn has_due_page(inner: &Inner, name: &EndpointName, expected: &Expected) -> bool {
    let (alerts, known) = (
        inner.node.alerts(),
        inner.shared.all::<Incident>(&keys::incidents(name)),
    );
    let paging = alerts.paging();
    let keys = BTreeSet::from_iter(known.iter().flat_map(|(_, one)| one.parts().into_keys()));
    alerts.open().iter().any(|alert| {
        let mut failing = alert.nodes.iter().filter(|node| !node.has_recovered);
        alert.severity >= expected.severity
            && !keys.contains(&*alert.key)
            && !known.iter().any(|(_, one)| one.has_part(&alert.key, alert.severity))
            && (!alert.context.contains_key(PAGED_AS) || common_cause(alert).is_some())
            && !alert.key.starts_with(Kind::EndpointFailing.name())
            && failing.any(|node| paging.verdict(alert, node, &expected.route) == Verdict::Page)
    })
}
