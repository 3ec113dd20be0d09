//! Publishes the alerts that Prometheus sends to this node, and ends those that it no longer reports to any node.
//! The nodes share the end that the newest report of each alert names.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether::alerts::{AlertState, AlertView, Severity};
use bellwether::catalogue::{Message, families::alerts::SystemAlert};
use bellwether::{Node, NodeId, PublishTypedError, Timestamp};
use bellwether_lock::Mutex;
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval};

use crate::keys;
use crate::rules::received::{Duty, FiringAlerts, KEY_PREFIX, ReceivedAlert};
use crate::shared::Shared;

/// How often it is checked which alerts are over.
const TICK: Duration = Duration::from_secs(10);

/// The alerts that Prometheus sends to this node.
#[derive(Debug, Default)]
pub(crate) struct ReceivedAlerts {
    /// Held while the shared ends are read or changed, so that no check overlooks a report.
    firing: Mutex<FiringAlerts>,
}

impl ReceivedAlerts {
    /// Publishes the alerts that are new to the mesh. Returns their number.
    pub(crate) fn receive(
        &self,
        node: &Node,
        shared: &Shared,
        alerts: &[ReceivedAlert],
    ) -> Result<usize, PublishTypedError> {
        let mut raised: BTreeMap<String, Severity> = BTreeMap::new();
        let keys = alerts.iter().map(|alert| alert.key.clone()).collect();
        for alert in ongoing(node.alerts().with_keys(&keys)) {
            let severity = raised.entry(alert.key).or_insert(alert.severity);
            *severity = alert.severity.max(*severity);
        }
        let now = time(node);
        let payloads: Vec<(&str, Value)> = {
            let mut firing = self.firing.lock();
            let payloads = alerts.iter().filter_map(|alert| {
                let payload = firing.on_received(alert, raised.get(&alert.key).copied(), now)?;
                Some((alert.key.as_str(), payload))
            });
            let payloads = payloads.collect();
            let end = |alert: &ReceivedAlert| firing.ends_at(&alert.key).map(|at| json!(at));
            shared.change(alerts.iter().map(|alert| (keys::firing(&alert.key), end(alert))));
            payloads
        };
        let mut outcome = Ok(payloads.len());
        for (key, payload) in payloads {
            if let Err(err) = publish(node, payload) {
                // An alert that is too large keeps back no other, and Prometheus repeats alerts that may be published
                // later.
                self.firing.lock().on_unpublished(key);
                outcome = outcome.and(Err(err));
            }
        }
        outcome
    }

    /// Ends the alerts that are over. Never returns.
    pub(crate) async fn watch(&self, node: &Node, shared: &Shared) {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut before, mut grown_at) = (BTreeSet::new(), Duration::ZERO);
        loop {
            ticks.tick().await;
            let living: BTreeSet<NodeId> = node.internals().living().into_iter().map(|(node, _)| node).collect();
            let (now, uptime) = (time(node), node.uptime());
            if !living.is_subset(&before) {
                grown_at = uptime;
            }
            let duty = Duty {
                own: node.id().clone(),
                living,
                missing: node.internals().mesh().map_or(0, |mesh| mesh.absent_members().len()),
                started_at: now.before(uptime),
                grown_at: now.before(uptime.saturating_sub(grown_at)),
                now,
            };
            for payload in self.ends(node, shared, &duty) {
                if let Err(err) = publish(node, payload) {
                    tracing::debug!(%err, "cannot publish the end of an alert");
                }
            }
            before = duty.living;
        }
    }

    /// Returns the payloads by which this node ends alerts now.
    fn ends(&self, node: &Node, shared: &Shared, duty: &Duty) -> Vec<Value> {
        // An alert that 0.4.0 has stored has no shared report. Then the node that has published it counts as its receiver.
        let raised = ongoing(node.alerts().with_prefix(KEY_PREFIX));
        let mut raised = BTreeMap::from_iter(raised.map(|alert| (alert.key, duty.is_own(&alert.node, None))));
        let (mut firing, mut over) = (self.firing.lock(), Vec::new());
        for (key, reported) in shared.all(keys::FIRING) {
            let (record, ends_at) = (keys::firing(&key), duty.ends_at(reported));
            let is_own = shared
                .changed_by(&record)
                .is_some_and(|receiver| duty.is_own(&receiver, Some(ends_at)));
            if is_own {
                firing.set_end(&key, ends_at, duty.now);
                over.extend((ends_at <= duty.now).then_some((record, None)));
            }
            raised.insert(key, is_own);
        }
        shared.change(over);
        firing.on_tick(&raised, duty.now)
    }
}

fn ongoing(alerts: Vec<AlertView>) -> impl Iterator<Item = AlertView> {
    alerts.into_iter().filter(|alert| alert.state != AlertState::Cleared)
}

fn publish(node: &Node, payload: Value) -> Result<(), PublishTypedError> {
    node.publish_payload(SystemAlert::TYPE, payload, None).map(drop)
}

/// The time of this node, unless it is far ahead of most nodes: it would then take each alert that fires for ended.
fn time(node: &Node) -> Timestamp {
    let (own, of_most) = (node.internals().timestamp(), node.alerts().mesh_time());
    if crate::on_call::differ(own, of_most) {
        own.min(of_most)
    } else {
        own
    }
}
