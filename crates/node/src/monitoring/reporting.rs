//! The methods of a node for its reports. The crate `bellwether_reporting` does the work.

use bellwether_catalogue::field::Object;
use bellwether_catalogue::topics::StoreSubscription;
use bellwether_catalogue::{Message, MessageType, Stamp};
use bellwether_config::HealthMonitoring;
use bellwether_mesh::MemberState;
use bellwether_message::{MessageId, Topic};
use bellwether_reporting::ReportingNode;
use bellwether_reporting::alerts::Alerts;
use bellwether_reporting::emitters::{EmitterSettings, PoolInfo};
use bellwether_reporting::integration::{Details, Integration, PublishTypedError};
use bellwether_reporting::metrics::{AddRuleError, Gauge, ThresholdRule};
use bellwether_reporting::services::Services;
use bellwether_reporting::subscription_health::SubscriptionHealthTracker;
use bellwether_reporting::subscription_health::circuit_breaker::{BreakerHandle, BreakerInfo, BreakerOptions};
use bellwether_reporting::subsystems::Subsystems;
use serde_json::{Value, json};

use crate::node::Node;

const CONTEXT: &str = "cluster_context";
/// Value of `node_type` in the cluster context.
const NODE_TYPE: &str = "bellwether_node";

/// Lets `EmitterPool::start` and `LogBridge::attach` take a `&Node`.
#[doc(hidden)]
impl AsRef<ReportingNode> for Node {
    fn as_ref(&self) -> &ReportingNode {
        self.reporting()
    }
}

/// # Typed messages
impl Node {
    /// The broadcasts of this node, and the switch that enables them.
    pub fn integration(&self) -> Integration {
        self.reporting().integration()
    }

    /// Publishes a typed message, even while the integration is disabled. It goes to `topic`, or by default to the
    /// topic of its type. Missing fields that the node knows, such as the time, are filled in.
    ///
    /// # Errors
    /// [`PublishTypedError`]; nothing was published.
    pub fn publish_typed<M: Message>(&self, message: &M, topic: Option<Topic>) -> Result<MessageId, PublishTypedError> {
        self.reporting().publish_typed(message, topic)
    }

    /// Publishes a typed message given as JSON, like [`publish_typed`](Self::publish_typed).
    ///
    /// # Errors
    /// [`PublishTypedError`]; nothing was published.
    pub fn publish_payload(
        &self,
        message_type: &'static MessageType,
        payload: Value,
        topic: Option<Topic>,
    ) -> Result<MessageId, PublishTypedError> {
        self.reporting().publish_payload(message_type, payload, topic)
    }

    /// The values that this node fills into typed messages: its id, the time and a random number.
    pub fn stamp(&self) -> Stamp {
        self.reporting().stamp()
    }

    /// Adds a `cluster_context` to the metadata, with `node_name`, `connected_nodes`, `cluster_size` and `node_type`.
    /// Keys given by the caller take precedence, including `cluster_context`.
    pub fn with_cluster_context(&self, metadata: impl Details) -> Object {
        let members = self.members().into_iter();
        let connected =
            members.filter(|member| member.state == MemberState::Alive && (member.inbound || member.outbound));
        let connected: Vec<_> = connected.map(|member| member.node).collect();
        let context = json!({
            "node_name": self.id(), "cluster_size": connected.len() + 1, "connected_nodes": connected,
            "node_type": NODE_TYPE,
        });
        let mut merged = Object::from_iter([(CONTEXT.to_owned(), context)]);
        merged.extend(metadata.object());
        merged
    }
}

/// # Alerts and metrics
impl Node {
    /// The alerts known to this node.
    pub fn alerts(&self) -> Alerts {
        self.reporting().alerts()
    }

    /// The subsystems of the mesh, and whether they are ready. Those of other nodes are known once the integration has been
    /// enabled.
    pub fn subsystems(&self) -> Subsystems {
        self.reporting().subsystems()
    }

    /// The health of the services on all nodes, and the tags of their hosts.
    pub fn services(&self) -> Services {
        self.reporting().services()
    }

    /// The last values of metrics published on this node while the integration was enabled, whatever their labels.
    pub fn gauges(&self) -> Vec<Gauge> {
        self.reporting().gauges()
    }

    /// Adds a threshold rule: a `MetricAlert` is published when a metric published on this node crosses the rule's
    /// limits, and an alert is raised. A rule with the same id is replaced. The rule is not stored: add it at each start.
    ///
    /// # Errors
    /// [`AddRuleError`] if the rule is invalid, or there are 256 already.
    pub fn add_threshold(&self, rule: ThresholdRule) -> Result<(), AddRuleError> {
        self.reporting().add_threshold(rule)
    }

    /// Removes a threshold rule. Returns `false` if there was none with this id.
    pub fn remove_threshold(&self, id: &str) -> bool {
        self.reporting().remove_threshold(id)
    }

    /// The threshold rules, by id.
    pub fn thresholds(&self) -> Vec<ThresholdRule> {
        self.reporting().thresholds()
    }
}

/// # Event stores
impl Node {
    /// The health of store subscriptions.
    pub fn subscription_health(&self) -> SubscriptionHealthTracker {
        self.reporting().subscription_health()
    }

    /// The settings in force for monitoring and protecting subscriptions.
    pub fn health_monitoring(&self) -> HealthMonitoring {
        self.reporting().health_monitoring()
    }

    /// Returns the circuit breaker of a service, and creates it if necessary. The options of the first call apply. A
    /// node keeps up to [`MAX_BREAKERS`](crate::subscription_health::circuit_breaker::MAX_BREAKERS).
    pub fn circuit_breaker(&self, service: &str, options: BreakerOptions) -> BreakerHandle {
        self.reporting().circuit_breaker(service, options)
    }

    /// Options from the node's configuration (`[health_monitoring]`), for a breaker that guards no subscription.
    pub fn breaker_options(&self) -> BreakerOptions {
        self.reporting().breaker_options()
    }

    /// The circuit breakers of this node, by service.
    pub fn circuit_breakers(&self) -> Vec<BreakerInfo> {
        self.reporting().circuit_breakers()
    }

    /// Settings for a pool of one worker that publishes on `events`. The circuit breaker, the throttled rate and the
    /// interval of reports are taken from the node's configuration (`[health_monitoring]`).
    pub fn emitter_settings(
        &self,
        store: impl Into<String>,
        subscription: StoreSubscription,
        name: impl Into<String>,
        selector: impl Into<String>,
    ) -> EmitterSettings {
        self.reporting().emitter_settings(store, subscription, name, selector)
    }

    /// The running emitter pools of this node, by topic.
    pub fn emitter_pools(&self) -> Vec<PoolInfo> {
        self.reporting().emitter_pools()
    }
}
