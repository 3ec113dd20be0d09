//! What programs and the other crates call. The parts do the work.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use bellwether_catalogue::families::raw::SubscriptionMetrics;
use bellwether_catalogue::topics::StoreSubscription;
use bellwether_catalogue::{Message, MessageType, Stamp};
use bellwether_config::HealthMonitoring;
use bellwether_mesh::Member;
use bellwether_message::views::ForeignNode;
use bellwether_message::{Draft, Epoch, Instance, MessageId, NodeId, Timestamp, Topic};
use serde_json::Value;
use tokio::time::Interval;

use super::ReportingNode;
use crate::alerts::{Alerts, Keeper};
use crate::audit::Change;
use crate::context::InstanceInfo;
use crate::emitters::{EmitterPool, EmitterSettings, PoolInfo, StartPoolError};
use crate::integration::{Details, Integration, PublishTypedError};
use crate::log_bridge::{AttachError, LogBridge};
use crate::metrics::{AddRuleError, Gauge, MetricTable, ThresholdRule};
use crate::register::team::Team;
use crate::services::Services;
use crate::subscription_health::circuit_breaker::{BreakerHandle, BreakerInfo, BreakerOptions};
use crate::subscription_health::{SubscriptionHealthTracker, published_settings};
use crate::subsystems::Subsystems;
use crate::trends::Trends;

impl ReportingNode {
    /// The membership view: this node and every known member, by node id.
    pub fn members(&self) -> Vec<Member> {
        self.state.context.members()
    }

    /// The members that are not down, this node included, with their epochs.
    #[doc(hidden)]
    pub fn living(&self) -> BTreeSet<(NodeId, Epoch)> {
        BTreeSet::clone(&self.state.context.living())
    }

    /// All ten instances with their totals, sizes and limits.
    pub fn instances(&self) -> Vec<InstanceInfo> {
        self.state.context.instances()
    }

    /// Version of the program that runs this node.
    pub fn version(&self) -> &'static str {
        self.state.context.version
    }

    /// Time since the node started, by the clock that the broker and the mesh use too.
    pub fn uptime(&self) -> Duration {
        self.state.context.uptime()
    }

    /// Returns an interval for work that need not be exact. It ticks when the node wakes up anyway, for the first time
    /// at once. Missed ticks are skipped.
    #[doc(hidden)]
    pub fn interval(&self, period: Duration) -> Interval {
        self.state.context.interval(period)
    }

    /// The broadcasts of this node, and the switch that enables them.
    pub fn integration(&self) -> Integration {
        self.state.context.integration()
    }

    /// Publishes a typed message, even while the integration is disabled.
    pub fn publish_typed<M: Message>(&self, message: &M, topic: Option<Topic>) -> Result<MessageId, PublishTypedError> {
        self.state.context.publish_typed(message, topic)
    }

    /// Publishes a typed message given as JSON.
    pub fn publish_payload(
        &self,
        message_type: &'static MessageType,
        payload: Value,
        topic: Option<Topic>,
    ) -> Result<MessageId, PublishTypedError> {
        self.state.context.publish_payload(message_type, payload, topic)
    }

    /// Validates a typed message given as JSON and fills in missing fields, but does not publish it.
    pub fn draft_payload(
        &self,
        message_type: &'static MessageType,
        payload: Value,
        topic: Option<Topic>,
    ) -> Result<Draft, PublishTypedError> {
        self.state.context.draft_payload(message_type, payload, topic)
    }

    /// The values that this node fills into typed messages: its id, the time and a random number.
    pub fn stamp(&self) -> Stamp {
        self.state.context.stamp()
    }

    /// The blocked names, the ended tokens and the team listeners of the mesh.
    #[doc(hidden)]
    pub fn team(&self) -> Team {
        Team::new(self.state.context.clone(), self.state.records.clone())
    }

    /// Records on `audit` who has changed something, even while the integration is disabled.
    #[doc(hidden)]
    pub fn audit(&self, by: &str, change: Change) {
        self.state.context.audit(by, change);
    }

    /// Members that have failed and not returned, also those that are no longer listed. An alert `node_failure` that was
    /// acknowledged with a resolution does not count.
    #[doc(hidden)]
    pub fn missing_nodes(&self) -> Vec<NodeId> {
        self.state.alerts.missing_nodes()
    }

    /// How long a subscriber or the workers of a group may be away without an alert; zero: for ever.
    #[doc(hidden)]
    pub fn absent_after(&self) -> Duration {
        self.state.alerts.absent_after()
    }

    /// Raises and ends the alerts of this node.
    #[doc(hidden)]
    pub fn keeper(&self) -> Keeper {
        self.state.alerts.keeper()
    }

    /// The alerts known to this node.
    pub fn alerts(&self) -> Alerts {
        self.state.alerts.alerts()
    }

    /// The series of the mesh, with their courses.
    #[doc(hidden)]
    pub fn trends(&self) -> Trends {
        Trends {
            node: self.state.trends.clone(),
            services: self.services(),
        }
    }

    /// The services of the mesh.
    pub fn services(&self) -> Services {
        self.state.services.services()
    }

    /// The series and the thresholds of this node.
    #[doc(hidden)]
    pub fn metric_table(&self) -> MetricTable {
        self.state.metrics.table()
    }

    /// The last values of metrics published on this node.
    pub fn gauges(&self) -> Vec<Gauge> {
        self.state.metrics.gauges()
    }

    /// How often a metric was not kept because there were too many.
    pub fn gauges_refused(&self) -> u64 {
        self.state.metrics.gauges_refused()
    }

    /// Adds a threshold rule, or replaces the one with the same id.
    pub fn add_threshold(&self, rule: ThresholdRule) -> Result<(), AddRuleError> {
        self.state.metrics.add_threshold(rule)
    }

    /// Removes a threshold rule. Returns `false` if there was none with this id.
    pub fn remove_threshold(&self, id: &str) -> bool {
        self.state.metrics.remove_threshold(id)
    }

    /// The threshold rules, by id.
    pub fn thresholds(&self) -> Vec<ThresholdRule> {
        self.state.metrics.thresholds()
    }

    /// When the certificate of this node's listeners expires; `None` without one.
    #[doc(hidden)]
    pub fn certificate_expires_at(&self) -> Option<Timestamp> {
        self.state.reporters.certificate_expires_at()
    }

    /// Raises alerts about the certificate of the listeners and about tokens that expire soon, and ends alerts about
    /// others. Each is given by the time in which it is valid, a token with its principal. Call it every few seconds.
    #[doc(hidden)]
    pub fn check_expiries(
        &self,
        certificate: Option<RangeInclusive<Timestamp>>,
        tokens: impl IntoIterator<Item = (String, RangeInclusive<Timestamp>)>,
    ) {
        self.state.reporters.check_expiries(certificate, tokens);
    }

    /// The nodes that came from another mesh, also those that have left within a week. Empty in a mesh that was not
    /// joined with another one.
    #[doc(hidden)]
    pub fn foreign_nodes(&self) -> Vec<ForeignNode> {
        self.state.reporters.foreign_nodes()
    }

    /// Number of living members that came from another mesh.
    #[doc(hidden)]
    pub fn foreign_members(&self) -> usize {
        self.state.reporters.foreign_members()
    }

    /// The settings in force for monitoring and protecting subscriptions.
    pub fn health_monitoring(&self) -> HealthMonitoring {
        self.state.health.health_monitoring()
    }

    /// The settings in force for the subscriptions of one store.
    pub fn health_monitoring_of(&self, store: &str) -> HealthMonitoring {
        self.state.health.health_monitoring_of(store)
    }

    /// The interval at which this node reports metrics; `None` if it reports none.
    #[doc(hidden)]
    pub fn metrics_interval(&self) -> Option<Duration> {
        let settings = self.state.context.integration.settings.borrow();
        settings.report_metrics.then_some(settings.metrics_interval)
    }

    /// Publishes the metrics of a named subscriber or a work group. A failure has been logged.
    #[doc(hidden)]
    pub fn report_subscription_metrics(&self, store: &str, name: &str, metrics: impl Details) {
        let message = || SubscriptionMetrics::new(store, name, "periodic_report").metadata(metrics.object());
        let _ = self.integration().publish(message);
    }

    /// The health of store subscriptions.
    pub fn subscription_health(&self) -> SubscriptionHealthTracker {
        self.state.health.subscription_health()
    }

    /// Returns the circuit breaker of a service, and creates it with these options if necessary.
    pub fn circuit_breaker(&self, service: &str, options: BreakerOptions) -> BreakerHandle {
        self.state.health.circuit_breaker(service, options)
    }

    /// Options from the node's configuration (`[health_monitoring]`), for a breaker that guards no subscription.
    pub fn breaker_options(&self) -> BreakerOptions {
        BreakerOptions::new(self.health_monitoring().breaker())
    }

    /// The circuit breakers of this node, by service.
    pub fn circuit_breakers(&self) -> Vec<BreakerInfo> {
        self.state.health.circuit_breakers()
    }

    /// The subsystems that this node knows of.
    pub fn subsystems(&self) -> Subsystems {
        self.state.subsystems.subsystems()
    }

    /// The running emitter pools of this node, by topic.
    pub fn emitter_pools(&self) -> Vec<PoolInfo> {
        self.state.emitters.emitter_pools()
    }

    /// Settings for a pool, with limits from the node's configuration (`[health_monitoring]`).
    pub fn emitter_settings(
        &self,
        store: impl Into<String>,
        subscription: StoreSubscription,
        name: impl Into<String>,
        selector: impl Into<String>,
    ) -> EmitterSettings {
        let mut settings = EmitterSettings::new(store, subscription, name, selector);
        let monitoring = self.health_monitoring_of(&settings.store);
        settings.breaker = monitoring.breaker();
        settings.emission.throttle_per_second = monitoring.throttle_per_second;
        settings.check_interval = monitoring.check_interval;
        settings
    }

    /// The published filters that are in force, in the order of their publication: the fields of the `LogFilter`
    /// that has set each.
    #[doc(hidden)]
    pub fn log_filters(&self) -> Vec<Value> {
        self.state.logs.log_filters()
    }

    /// How far this node's clock is ahead of the clocks of most nodes, in seconds; `None` without other nodes.
    #[doc(hidden)]
    pub fn clock_ahead(&self) -> Option<f64> {
        let ahead_ms = *self.state.context.standing.clock_ahead_ms.lock();
        ahead_ms.map(|ahead_ms| ahead_ms as f64 / 1e3)
    }

    /// The change of a setting that a message is about to make: log filters and the settings of stores are published.
    #[doc(hidden)]
    #[inline]
    pub fn change_by(&self, instance: Instance, draft: &Draft) -> Option<Box<Change>> {
        match instance {
            Instance::Logging => self.state.logs.change_of_log_filter(draft).map(Box::new),
            Instance::Health => {
                let change = published_settings::change_by(&self.state.health, draft);
                let of_intervals = || {
                    let (before, after) = self.state.context.change_of_intervals(draft)?;
                    Some(Change::new("integration", self.state.context.id().as_str(), "update").values(&before, &after))
                };
                change.or_else(of_intervals).map(Box::new)
            }
            _ => None,
        }
    }
}

impl AsRef<Self> for ReportingNode {
    fn as_ref(&self) -> &Self {
        self
    }
}

impl LogBridge {
    /// Starts publishing on this node, a `&Node`, beginning with the buffered records, until it stops. After that the
    /// bridge may be attached to another node. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// [`AttachError`]; nothing has changed.
    pub fn attach(&self, node: &impl AsRef<ReportingNode>) -> Result<(), AttachError> {
        self.attach_to(&node.as_ref().state.logs)
    }
}

impl EmitterPool {
    /// Starts a pool on the current tokio runtime. `node` is a `&Node`.
    ///
    /// # Errors
    /// [`StartPoolError`]; no task is left behind.
    pub fn start(node: &impl AsRef<ReportingNode>, settings: EmitterSettings) -> Result<Self, StartPoolError> {
        Self::start_at(&node.as_ref().state.emitters, settings)
    }
}
