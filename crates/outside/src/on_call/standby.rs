//! Finds out whether this node could take over from a sender that fails. All nodes try a connection at the same time, so a
//! page need not wait while one node after the other fails to send it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bellwether::Timestamp;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::client::Client;
use crate::endpoints::Inner;
use crate::keys;
use crate::rules::EndpointName;
use crate::rules::health::Health;
use crate::sending::Assignment;
use crate::shared::Served;

/// Shortest time between two trial connections of a node to one service.
const PROBE_EVERY: Duration = Duration::from_secs(10);
/// How long the result of a trial connection counts.
const VALID_FOR: Duration = Duration::from_secs(45);
/// A node whose notice was called invalid does not take over for the same reason within this time, unless its key changes.
const REFUSED_FOR: Duration = Duration::from_mins(5);
/// A node that does not know the alerts this long after its start probably does not collect them.
const COLLECTS_WITHIN: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(crate) struct Standby(BTreeMap<EndpointName, Probe>);

#[derive(Debug, Default)]
struct Probe {
    /// When the last connection was begun, and the time of the failure that was its reason.
    last: Option<(Instant, Timestamp)>,
    has_connected: Arc<AtomicBool>,
    /// At most one task, which ends with this value.
    connecting: JoinSet<()>,
}

impl Standby {
    /// Tries a connection after each new failure, and adds what this node has found to what it announces.
    pub(crate) fn check(&mut self, inner: &Inner, known: &BTreeMap<EndpointName, Assignment>, served: &mut Served) {
        self.0.retain(|name, _| known.contains_key(name));
        inner.memory.refused.lock().retain(|name, (endpoint, at)| {
            let is_same = known.get(name).is_some_and(|known| known.endpoint == *endpoint);
            if !is_same {
                self.0.remove(name);
            } else if at.elapsed() < REFUSED_FOR {
                served.refused.insert(name.clone());
            }
            is_same
        });
        let lacks_alerts = !inner.node.alerts().is_up_to_date() && inner.node.uptime() >= COLLECTS_WITHIN;
        for (name, assignment) in known.iter().filter(|(_, known)| known.endpoint.kind.is_on_call()) {
            let health: Health = inner.shared.get(&keys::health(name)).unwrap_or_default();
            match health.failing_since.and(health.failures.first()) {
                _ if lacks_alerts => _ = served.without_alerts.insert(name.clone()),
                Some(failure) if inner.node.is_signed() => {
                    if self
                        .0
                        .entry(name.clone())
                        .or_default()
                        .connects(inner, assignment, failure.at)
                    {
                        served.reached.insert(name.clone());
                    }
                }
                _ => _ = self.0.remove(name),
            }
        }
    }
}

impl Probe {
    fn connects(&mut self, inner: &Inner, assignment: &Assignment, failed_at: Timestamp) -> bool {
        self.connecting.try_join_next();
        if self.last.is_some_and(|(at, _)| at.elapsed() >= VALID_FOR) {
            self.has_connected.store(false, Ordering::Relaxed);
        }
        let is_due = self
            .last
            .is_none_or(|(at, reason)| reason != failed_at && at.elapsed() >= PROBE_EVERY);
        if is_due
            && self.connecting.is_empty()
            && let Some(client) = Client::of(&inner.transport, &assignment.endpoint, assignment.reach.clone())
        {
            self.last = Some((Instant::now(), failed_at));
            let has_connected = self.has_connected.clone();
            self.connecting
                .spawn(async move { has_connected.store(client.can_connect().await, Ordering::Relaxed) });
        }
        self.has_connected.load(Ordering::Relaxed)
    }
}
