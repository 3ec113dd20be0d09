//! Puts the parts of a node's reports together, and starts and ends them.

mod agreement;
mod methods;

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_broker::{Broker, PublishError, PublishObserver};
use bellwether_config::{Config, IntegrationSettings};
use bellwether_lock::Mutex;
use bellwether_mesh::records::agreement::Parts;
use bellwether_mesh::{BoxFuture, Mesh, NodeHistory, Supervisor};
use bellwether_message::{Draft, Instance};
use bellwether_problems::Kind;
use bellwether_store::{Disk, DiskHealth};
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::alerts::{self, AlertsPart, AlertsState, silences};
use crate::context::{AllParts, Context, FileWork, IntegrationState, Part, Standing};
use crate::emitters::{EmitterPools, EmittersPart};
use crate::log_bridge::{self, LogsPart, LogsState};
use crate::metrics::{self, Metrics, MetricsPart};
use crate::register::Records;
use crate::reporters::{self, Findings, ReportersPart, system};
use crate::rules::series::OwnSeries;
use crate::services::{self, ServicesPart, ServicesState};
use crate::subscription_health::{self, HealthPart, SubscriptionHealthState};
use crate::subsystems::SubsystemsPart;
use crate::trends::{self, TrendsPart, TrendsState};

/// Interval at which the keeper of alerts takes its steps.
const KEEP_EVERY: Duration = Duration::from_secs(1);

/// A running node with its reports. Cheap to clone.
///
/// Programs use the methods of the same names on `bellwether::Node`, and pass a `&Node` where a `&ReportingNode` is
/// expected. What only the node itself may do is an associated function, so that `Node` does not get it as a method.
#[derive(Debug, Clone)]
pub struct ReportingNode {
    state: Arc<State>,
}

/// The parts that all clones of a node share.
#[derive(Debug)]
struct State {
    context: Arc<Context>,
    records: Records,
    alerts: AlertsPart,
    reporters: ReportersPart,
    metrics: MetricsPart,
    services: ServicesPart,
    health: HealthPart,
    subsystems: SubsystemsPart,
    logs: LogsPart,
    emitters: EmittersPart,
    trends: TrendsPart,
    /// Whether a node of 0.9.0 has published about its alerts.
    has_heard_0_9: AtomicBool,
}

impl ReportingNode {
    /// Starts the reports that the configuration enables. `data_dir` is the directory whose file system is monitored.
    pub fn start(
        broker: Broker,
        mesh: Option<Mesh>,
        supervisor: Supervisor,
        config: &Config,
        (data_dir, disk_health, disk, is_writable): (&Path, &DiskHealth, Arc<dyn Disk>, bool),
        spans: Option<Arc<dyn PublishObserver>>,
    ) -> Self {
        let settings = &config.integration;
        let state = Arc::new_cyclic(|parts: &Weak<State>| {
            let context = Context {
                broker: broker.for_node_itself(),
                mesh,
                supervisor,
                listen: config.listen,
                version: config.version,
                data_dir: data_dir.to_owned(),
                disk_health: disk_health.clone(),
                file_work: FileWork {
                    on_thread: disk.may_block(),
                },
                started: Instant::now(),
                integration: IntegrationState::new(settings.clone()),
                standing: Standing::default(),
                usage: Mutex::default(),
                spans,
                parts: parts.clone(),
            };
            let records = Records::open(disk.clone(), data_dir, is_writable);
            let thresholds = metrics::StoredThresholds::open(disk, data_dir, is_writable);
            State::new(Arc::new(context), settings, records, thresholds)
        });
        let supervisor = &state.context.supervisor;
        if settings.alerting.enabled {
            supervisor.spawn_forever("alerts", alerts::run(state.alerts.clone()));
            supervisor.spawn_forever("agreement on alerts", agreement::run(state.clone()));
        }
        silences::spawn(&state.alerts);
        reporters::spawn(&state.reporters);
        let (series, trends) = (metrics::run(state.metrics.clone()), trends::run(state.trends.clone()));
        supervisor.spawn_forever("keep series and trends", both(series, trends));
        supervisor.spawn_forever("subscription health", subscription_health::run(state.health.clone()));
        services::restore(&state.services);
        let (alerts, services) = (keep_alerts(state.clone()), services::run(state.services.clone()));
        supervisor.spawn_forever("keep alerts and services", both(alerts, services));
        log_bridge::restore_filters(&state.logs);
        supervisor.spawn_forever("filter log entries", log_bridge::filter_entries(state.logs.clone()));
        Self { state }
    }

    /// Begins to keep the trends of the node's series, also in its history if it has one. Call it once.
    #[doc(hidden)]
    pub fn start_trends(node: &Self, history: Option<Arc<NodeHistory>>) {
        trends::start(&node.state.trends, history);
    }

    /// Applies the settings that differ in `newer`.
    pub fn apply(node: &Self, older: &IntegrationSettings, newer: &IntegrationSettings) {
        if older == newer {
            return;
        }
        node.state.context.integration.configure(newer, node.uptime());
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
                .clone_into(&mut node.state.health.state.configured_stores.lock());
            node.state.health.state.settings.send_replace(rules);
        }
        if older.alerting != newer.alerting {
            node.state.alerts.state.configure(&newer.alerting);
        }
        node.state.metrics.apply_thresholds(older, newer);
    }

    /// Reports that the node stops, and stores its last trends. No other report follows.
    pub fn report_stop(node: &Self) {
        agreement::publish_for_0_9(&node.state);
        node.state.trends.store_last();
        for event in ["stopping", "stopped"] {
            system::report(&node.state.reporters, event);
        }
    }

    /// Gives the members the records of alerts that they lack. Call it during a stop, while the links are up.
    pub fn hand_over(node: &Self) -> BoxFuture<'_, ()> {
        Box::pin(agreement::hand_over(&node.state))
    }

    /// Ends everything that depends on the node: releases deliveries that are held back because of a subscriber's
    /// health, and ends the emitter pools.
    pub fn end(node: &Self) {
        node.state.health.state.reset(node.uptime());
        node.state.emitters.state.end_all();
    }

    /// Writes what has to survive a restart and is not on disk yet. Call it after the node's tasks have ended.
    pub async fn close(node: &Self) {
        services::write_last(&node.state.services).await;
        log_bridge::write_filters(&node.state.logs).await;
        node.state.metrics.state.close().await;
        node.state.records.close().await;
    }

    /// Counts a message if it is a log entry, and checks whether the published filters admit it. They apply while the
    /// integration is enabled.
    ///
    /// # Errors
    /// [`PublishError::Excluded`]: the message must not be published.
    #[inline]
    pub fn admit_log_entry(node: &Self, instance: Instance, draft: &Draft) -> Result<(), PublishError> {
        node.state.admit(instance, draft)
    }

    /// Applies a message that this node has published to the node itself, if it is a metric, a log filter, or about
    /// a subsystem or a service. The draft has its canonical topic; `seq` is the number of the message.
    #[inline]
    pub fn on_published(node: &Self, instance: Instance, draft: &Draft, seq: u64) {
        node.state.on_published(instance, draft, seq);
    }

    /// Raises or ends the alert of a message that the disk has refused. The draft has its canonical topic.
    #[doc(hidden)]
    #[cold]
    pub fn on_refused(node: &Self, instance: Instance, draft: &Draft, err: &PublishError) {
        node.state.on_refused(instance, draft, err);
    }
}

impl State {
    fn new(
        context: Arc<Context>,
        settings: &IntegrationSettings,
        records: Records,
        thresholds: metrics::StoredThresholds,
    ) -> Self {
        let alerts = Part::new(&context, AlertsState::new(&settings.alerting), records.clone());
        let health =
            SubscriptionHealthState::new(settings.health_monitoring.rules(), settings.store_monitoring.clone());
        let health = Part::new(&context, health, alerts.clone());
        let metrics = Part::new(&context, Metrics::new(context.id().clone(), thresholds), alerts.clone());
        metrics.restore_thresholds(settings);
        Self {
            reporters: Part::new(&context, Findings::default(), alerts.clone()),
            trends: Part::new(&context, TrendsState::default(), metrics.clone()),
            metrics,
            services: Part::new(&context, ServicesState::default(), alerts.clone()),
            subsystems: Part::new(&context, watch::Sender::default(), ()),
            logs: Part::new(&context, LogsState::new(), ()),
            emitters: Part::new(&context, EmitterPools::default(), health.clone()),
            health,
            alerts,
            records,
            context,
            has_heard_0_9: AtomicBool::new(false),
        }
    }
}

impl AllParts for State {
    #[inline]
    fn admit(&self, instance: Instance, draft: &Draft) -> Result<(), PublishError> {
        match instance {
            Instance::Logging => self.logs.admit_to_logging(draft),
            _ => Ok(()),
        }
    }

    fn check_log_filter(&self, payload: &Value) -> Result<(), (&'static str, String)> {
        log_bridge::check_filter(payload)
    }

    #[inline]
    fn on_published(&self, instance: Instance, draft: &Draft, seq: u64) {
        match instance {
            Instance::Metrics => self.metrics.record_metric(draft),
            Instance::System => {
                self.subsystems.record_subsystem(draft);
                self.services.record_stop(draft);
            }
            Instance::Lifecycle => self.services.record_stop(draft),
            Instance::Health => {
                self.services.record_health(draft);
                self.context.record_intervals(draft);
            }
            Instance::Logging => self.logs.apply_log_filter(draft, seq),
            _ => {}
        }
    }

    fn on_refused(&self, instance: Instance, draft: &Draft, err: &PublishError) {
        if instance == Instance::Alerts && matches!(err, PublishError::Storage(_)) {
            let changed = alerts::apply_unstored(&self.alerts, draft);
            self.context.share_now(alerts::SHARED_AS, changed);
        }
    }

    fn record_own(&self, series: OwnSeries, label: &str, value: f64) {
        self.metrics.record_own(series, label, value);
    }

    fn share(&self, mesh: &Mesh, records: Parts) {
        mesh.publish_parts(self, &records.finish());
    }
}

/// Runs two endless jobs in one task. It ends if one of them does, so that the supervisor notices.
async fn both(first: impl Future<Output = ()>, second: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        () = first => {}
        () = second => {}
    }
}

/// Runs the keeper, and speaks for the sources that have no task of their own.
async fn keep_alerts(node: Arc<State>) {
    let (mut ticks, keeper) = (node.context.interval(KEEP_EVERY), node.alerts.keeper());
    loop {
        ticks.tick().await;
        node.metrics.check_thresholds();
        reporters::end_alerts_of_disabled(&node.reporters);
        // An open breaker holds its alert. Breakers are closed after a restart.
        keeper.end_where(Kind::CircuitBreakerOpen, |_| true);
        keeper.tick();
    }
}
