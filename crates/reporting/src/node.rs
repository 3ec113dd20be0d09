//! A running node as its reports use it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Broker, PublishError, PublishObserver, SubscribeError};
use bellwether_catalogue::spelling::canonical_draft;
use bellwether_config::{Config, IntegrationSettings};
use bellwether_lock::Mutex;
use bellwether_mesh::{Member, MemberState, Mesh, ReplayFrom, Subscription, Supervisor, living};
use bellwether_message::{Draft, Epoch, Instance, MessageId, NodeId, Pattern, Timestamp};
use bellwether_problems::Kind;
use bellwether_store::DiskHealth;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval};

use crate::agreement;
use crate::alerts::{self, AlertsState};
use crate::emitters::EmitterPools;
use crate::expiries::Expiries;
use crate::instance_info::{InstanceInfo, instance_info};
use crate::integration::IntegrationState;
use crate::log_bridge::{self, LogEntries, PublishedFilters};
use crate::metrics::Metrics;
use crate::reporters::{self, system};
use crate::rules::mesh_identity::MeshIdentity;
use crate::services::{self, ServicesState};
use crate::standing::Standing;
use crate::subscription_health::{self, SubscriptionHealthState};
use crate::subsystems::SubsystemsState;

/// Delay before subscribing again after a subscription was refused or ended.
pub(crate) const RESUBSCRIBE_AFTER: Duration = Duration::from_secs(1);
/// Interval at which the keeper of alerts takes its steps.
const KEEP_EVERY: Duration = Duration::from_secs(1);

/// A running node with its reports. Cheap to clone.
///
/// Programs use the methods of the same names on `bellwether::Node`, and pass a `&Node` where a `&ReportingNode` is
/// expected. What only the node itself may do is an associated function, so that `Node` does not get it as a method.
#[derive(Debug, Clone)]
pub struct ReportingNode {
    pub(crate) state: Arc<State>,
}

/// The state that all clones of a node share.
#[derive(Debug)]
pub(crate) struct State {
    broker: Broker,
    /// `None` without a cluster secret.
    mesh: Option<Mesh>,
    pub(crate) supervisor: Supervisor,
    /// The configured address, shown for a node without a mesh.
    listen: SocketAddr,
    /// Version of the program.
    version: &'static str,
    pub(crate) data_dir: PathBuf,
    /// Watches the writes to the files in the data directory.
    pub(crate) disk_health: DiskHealth,
    started: Instant,
    pub(crate) integration: IntegrationState,
    pub(crate) alerts: AlertsState,
    pub(crate) standing: Standing,
    pub(crate) metrics: Metrics,
    pub(crate) health: SubscriptionHealthState,
    pub(crate) subsystems: SubsystemsState,
    pub(crate) services: ServicesState,
    pub(crate) emitter_pools: EmitterPools,
    pub(crate) log_entries: LogEntries,
    pub(crate) published_filters: PublishedFilters,
    pub(crate) expiries: Expiries,
    /// How far this node's clock is ahead of the clocks of most nodes, in milliseconds.
    pub(crate) clock_ahead_ms: Mutex<Option<i64>>,
    pub(crate) mesh_identity: Mutex<MeshIdentity>,
    /// `None` without a tracer.
    spans: Option<Arc<dyn PublishObserver>>,
}

impl ReportingNode {
    /// Starts the reports that the configuration enables. `data_dir` is the directory whose file system is monitored.
    pub fn start(
        broker: Broker,
        mesh: Option<Mesh>,
        supervisor: Supervisor,
        config: &Config,
        (data_dir, disk_health): (&Path, &DiskHealth),
        spans: Option<Arc<dyn PublishObserver>>,
    ) -> Self {
        let settings = &config.integration;
        let node = Self {
            state: Arc::new(State {
                broker: broker.for_node_itself(),
                mesh,
                supervisor,
                listen: config.listen,
                version: config.version,
                data_dir: data_dir.to_owned(),
                disk_health: disk_health.clone(),
                started: Instant::now(),
                integration: IntegrationState::new(settings.clone()),
                alerts: AlertsState::new(&settings.alerting),
                standing: Standing::default(),
                metrics: Metrics::new(&settings.thresholds),
                health: SubscriptionHealthState::new(
                    settings.health_monitoring.rules(),
                    settings.store_monitoring.clone(),
                ),
                subsystems: SubsystemsState::default(),
                services: ServicesState::default(),
                emitter_pools: EmitterPools::default(),
                log_entries: LogEntries::new(),
                published_filters: PublishedFilters::default(),
                expiries: Expiries::default(),
                clock_ahead_ms: Mutex::default(),
                mesh_identity: Mutex::default(),
                spans,
            }),
        };
        let supervisor = &node.state.supervisor;
        if settings.alerting.enabled {
            supervisor.spawn_forever("alerts", alerts::run(node.clone()));
            supervisor.spawn_forever("agreement on alerts", agreement::run(node.clone()));
        }
        supervisor.spawn_forever("keep alerts", keep_alerts(node.clone()));
        reporters::spawn(&node);
        subscription_health::spawn(&node);
        supervisor.spawn_forever("watch services", services::run(node.clone()));
        supervisor.spawn_forever("filter log entries", log_bridge::filter_entries(node.clone()));
        node
    }

    /// Applies the settings that differ in `newer`.
    pub fn apply(node: &Self, older: &IntegrationSettings, newer: &IntegrationSettings) {
        if older == newer {
            return;
        }
        node.state.integration.configure(newer, node.uptime());
        if older.enabled != newer.enabled {
            match newer.enabled {
                true => node.integration().enable(),
                false => node.integration().disable(),
            }
        }
        let rules = newer.health_monitoring.rules();
        if older.health_monitoring.rules() != rules || older.store_monitoring != newer.store_monitoring {
            newer
                .store_monitoring
                .clone_into(&mut node.state.health.configured_stores.lock());
            node.state.health.settings.send_replace(rules);
        }
        if older.alerting != newer.alerting {
            node.state.alerts.configure(&newer.alerting);
        }
        node.apply_thresholds(&older.thresholds, &newer.thresholds);
    }

    /// Reports that the node stops, and hands over its records of alerts. No other report follows.
    pub fn report_stop(node: &Self) {
        agreement::hand_over(node);
        for event in ["stopping", "stopped"] {
            system::report(node, event);
        }
    }

    /// Ends everything that depends on the node: releases deliveries that are held back because of a subscriber's
    /// health, and ends the emitter pools.
    pub fn end(node: &Self) {
        node.state.health.reset(node.uptime());
        node.state.emitter_pools.end_all();
    }

    /// Writes what has to survive a restart and is not on disk yet. Call it after the node's tasks have ended.
    pub async fn close(node: &Self) {
        services::write_last(node).await;
    }

    /// The membership view: this node and every known member, by node id.
    pub fn members(&self) -> Vec<Member> {
        if let Some(mesh) = self.mesh() {
            return mesh.members();
        }
        vec![Member {
            node: self.id().clone(),
            epoch: self.epoch(),
            address: self.state.listen,
            state: MemberState::Own,
            inbound: true,
            outbound: true,
            version: self.version().to_owned(),
        }]
    }

    /// The [members](Self::members) without those of other zones.
    #[doc(hidden)]
    pub fn zone_members(&self) -> Vec<Member> {
        self.mesh().map_or_else(|| self.members(), Mesh::zone_members)
    }

    /// The members that are not down, this node included, with their epochs.
    #[doc(hidden)]
    pub fn living(&self) -> BTreeSet<(NodeId, Epoch)> {
        living(self.members())
    }

    /// All ten instances with their totals, sizes and limits.
    pub fn instances(&self) -> Vec<InstanceInfo> {
        let instances = Instance::ALL.into_iter();
        instances
            .map(|instance| instance_info(self.broker(), instance))
            .collect()
    }

    /// Version of the program that runs this node.
    pub fn version(&self) -> &'static str {
        self.state.version
    }

    /// Time since the node started, by the clock that the broker and the mesh use too.
    pub fn uptime(&self) -> Duration {
        self.mesh().map_or_else(|| self.state.started.elapsed(), Mesh::uptime)
    }

    /// How far this node's clock is ahead of the clocks of most nodes, in seconds; `None` without other nodes.
    #[doc(hidden)]
    pub fn clock_ahead(&self) -> Option<f64> {
        let ahead_ms = *self.state.clock_ahead_ms.lock();
        ahead_ms.map(|ahead_ms| ahead_ms as f64 / 1e3)
    }

    /// Returns an interval for work that need not be exact. It ticks when the node wakes up anyway, for the first time
    /// at once. Missed ticks are skipped.
    #[doc(hidden)]
    pub fn interval(&self, period: Duration) -> Interval {
        match self.mesh() {
            Some(mesh) => mesh.interval(period),
            None => {
                let mut ticks = interval(period);
                ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
                ticks
            }
        }
    }

    /// Publishes a report, with a span if a program has given it a trace context.
    pub(crate) fn publish(&self, instance: Instance, draft: &Draft) -> Result<MessageId, PublishError> {
        Self::admit_log_entry(self, instance, draft)?;
        self.publish_admitted(instance, draft)
    }

    /// Publishes a report without asking the log filters.
    pub(crate) fn publish_admitted(&self, instance: Instance, draft: &Draft) -> Result<MessageId, PublishError> {
        let draft = canonical_draft(instance, draft);
        let id = self.publish_traced(instance, &draft)?;
        Self::on_published(self, instance, &draft, id.seq);
        Ok(id)
    }

    /// Publishes a draft with its canonical topic, and does not apply it to this node.
    pub(crate) fn publish_traced(&self, instance: Instance, draft: &Draft) -> Result<MessageId, PublishError> {
        match self.state.spans.as_ref().and_then(|spans| spans.begin(instance, draft)) {
            Some((span, traced)) => {
                let published = self.broker().publish(instance, &traced);
                span.end(match &published {
                    Ok(id) => Ok(id),
                    Err(err) => Err(err),
                });
                published
            }
            None => self.broker().publish(instance, draft),
        }
    }

    /// Applies a message that this node has published to the node itself, if it is a metric, a log filter, or about
    /// a subsystem or a service. The draft has its canonical topic; `seq` is the number of the message.
    #[inline]
    pub fn on_published(node: &Self, instance: Instance, draft: &Draft, seq: u64) {
        match instance {
            Instance::Metrics => node.record_metric(draft),
            Instance::System => {
                node.record_subsystem(draft);
                node.record_stop(draft);
            }
            Instance::Lifecycle => node.record_stop(draft),
            Instance::Health => {
                node.record_health(draft);
                node.record_intervals(draft);
            }
            Instance::Logging => node.apply_log_filter(draft, seq),
            _ => {}
        }
    }

    /// Subscribes to these canonical topics on all nodes. `None` if that was refused, which is logged.
    pub(crate) async fn subscribe(
        &self,
        instance: Instance,
        topics: &[&str],
        from: ReplayFrom,
    ) -> Option<Subscription> {
        let patterns = topics.iter().filter_map(|topic| Pattern::new(topic).ok()).collect();
        let (broker, mesh, supervisor) = (self.broker(), self.mesh(), &self.state.supervisor);
        match bellwether_mesh::subscribe(broker, mesh, supervisor, instance, patterns, None, from).await {
            Ok(subscription) => Some(subscription),
            Err(SubscribeError::Closed) => None,
            Err(err) => {
                tracing::warn!(%err, %instance, "cannot subscribe to the reports of other nodes");
                None
            }
        }
    }

    pub(crate) fn id(&self) -> &NodeId {
        &self.broker().source().node
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.broker().source().epoch
    }

    /// This node's wall-clock time: for information, never for decisions.
    pub(crate) fn now(&self) -> Timestamp {
        self.broker().timestamp()
    }

    pub(crate) fn broker(&self) -> &Broker {
        &self.state.broker
    }

    pub(crate) fn mesh(&self) -> Option<&Mesh> {
        self.state.mesh.as_ref()
    }
}

/// Runs the keeper, and speaks for the sources that have no task of their own.
async fn keep_alerts(node: ReportingNode) {
    let (mut ticks, keeper) = (node.interval(KEEP_EVERY), node.keeper());
    loop {
        ticks.tick().await;
        node.check_thresholds();
        reporters::end_alerts_of_disabled(&node);
        // An open breaker holds its alert. Breakers are closed after a restart.
        keeper.end_where(Kind::CircuitBreakerOpen, |_| true);
        keeper.tick();
    }
}
