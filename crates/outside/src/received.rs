//! Publishes the alerts that Prometheus sends to this node, and ends those that it no longer reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether::alerts::{AlertState, AlertView, Severity};
use bellwether::catalogue::{Message, families::alerts::SystemAlert};
use bellwether::{Node, NodeId, PublishTypedError, Timestamp};
use bellwether_lock::Mutex;
use serde_json::Value;
use tokio::time::{MissedTickBehavior, interval};

use crate::rules::received::{FiringAlerts, KEY_PREFIX, ReceivedAlert};

/// How often it is checked which alerts are over.
const TICK: Duration = Duration::from_secs(10);

/// The alerts that Prometheus sends to this node.
#[derive(Debug, Default)]
pub(crate) struct ReceivedAlerts {
    firing: Mutex<FiringAlerts>,
}

impl ReceivedAlerts {
    /// Publishes the alerts that are new to the mesh. Returns their number.
    pub(crate) fn receive(&self, node: &Node, alerts: &[ReceivedAlert]) -> Result<usize, PublishTypedError> {
        let mut raised: BTreeMap<String, Severity> = BTreeMap::new();
        let keys = alerts.iter().map(|alert| alert.key.clone()).collect();
        for alert in ongoing(node.alerts().with_keys(&keys)) {
            let severity = raised.entry(alert.key).or_insert(alert.severity);
            *severity = alert.severity.max(*severity);
        }
        let now = node.timestamp();
        let payloads: Vec<(&str, Value)> = {
            let mut firing = self.firing.lock();
            let payloads = alerts.iter().filter_map(|alert| {
                let payload = firing.on_received(alert, raised.get(&alert.key).copied(), now)?;
                Some((alert.key.as_str(), payload))
            });
            payloads.collect()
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
    pub(crate) async fn watch(&self, node: &Node) {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let living: BTreeSet<NodeId> = node.living().into_iter().map(|(node, _)| node).collect();
            // The node that has published an alert ends it, or, if that is gone, the one with the lowest id.
            let is_own = |alert: &AlertView| match living.contains(&alert.node) {
                true => alert.node == *node.id(),
                false => living.first() == Some(node.id()),
            };
            let raised = ongoing(node.alerts().with_prefix(KEY_PREFIX));
            let raised = raised.map(|alert| (alert.key.clone(), is_own(&alert))).collect();
            let over = {
                let mut firing = self.firing.lock();
                firing.on_tick(&raised, node.timestamp())
            };
            for payload in over {
                if let Err(err) = publish(node, payload) {
                    tracing::debug!(%err, "cannot publish the end of an alert");
                }
            }
        }
    }
}

fn ongoing(alerts: Vec<AlertView>) -> impl Iterator<Item = AlertView> {
    alerts.into_iter().filter(|alert| alert.state != AlertState::Cleared)
}

fn publish(node: &Node, payload: Value) -> Result<(), PublishTypedError> {
    node.publish_payload(SystemAlert::TYPE, payload, None).map(drop)
}
