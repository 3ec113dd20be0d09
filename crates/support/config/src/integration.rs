//! Settings of the integration.

mod health_monitoring;
pub(crate) mod resources;
pub(crate) mod store_monitoring;
mod subscription_health;

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

pub use self::health_monitoring::HealthMonitoring;
use self::resources::ResourceLayer;
pub use self::store_monitoring::StoreMonitoring;
pub use self::subscription_health::{BreakerSettings, HealthSettings};
use super::definition::{Bounds, Definition, tables, within};
use crate::endpoint::{ProxySettings, Secret};
use crate::thresholds::ThresholdRule;

/// Range of the reporting intervals: a shorter one costs without a benefit, a longer one reports too late.
const INTERVAL: Option<Bounds> = within(100, 3_600_000, "milliseconds");
/// Range of consecutive failures.
const FAILURES: Option<Bounds> = within(1, 1_000, "failures");
const PERCENT: Option<Bounds> = within(1, 100, "percent");
/// Largest count per second or per interval.
const RATE_MAX: u64 = 1_000_000;
const DAY_MS: u64 = 86_400_000;

tables! {
    INTEGRATION, INTEGRATION_EXAMPLE, IntegrationSettings;

    /// Messages that this node publishes about itself. The environment variables of this table and the next four
    /// consist of the table and the key: BELLWETHER_INTEGRATION_ENABLED,
    /// BELLWETHER_HEALTH_MONITORING_CHECK_INTERVAL_MS.
    [integration] {
        /// Whether the node publishes them: false disables all reporters below, until they are enabled at run time.
        enabled = true => enabled {};

        /// Milliseconds between two reports of the host's health, 100 to 3600000 (an hour).
        health_broadcast_interval_ms = 30000 => health_interval { range: INTERVAL, };

        /// Milliseconds between two reports of the node's metrics, 100 to 3600000 (an hour).
        metrics_broadcast_interval_ms = 60000 => metrics_interval { range: INTERVAL, };
    }

    /// Which reporters run, each true or false.
    [reporters] {
        // The start is reported only once.
        /// Start and stop of this node.
        system = true => report_system { at_restart: true, };

        /// Health of the host: memory, disk and CPU.
        health = true => report_health {};

        /// Metrics of this node: messages, buffers and drops of each instance.
        metrics = true => report_metrics {};

        /// Nodes that join, leave and fail.
        members = true => report_members {};

        /// Problems of the instances: unusual volume, failed publications, slow consumers, peers that do not send
        /// everything.
        instances = true => report_instances {};

        /// Milliseconds between two checks of the instances, 100 to 3600000 (an hour).
        instances_interval_ms = 5000 => instances_interval { range: INTERVAL, };

        /// Usage of memory, disk or CPU in percent from which a warning is raised, 1 to 100, and below
        /// resource_critical_percent. Busy processors are reported only if that lasts for five minutes and programs
        /// wait for them. With the default limits, scarce memory must last as long, and is critical only if it does harm.
        resource_warning_percent = 75 => resource_warning { range: PERCENT, };

        /// Usage of memory, disk or CPU in percent from which the alert is critical, 1 to 100.
        resource_critical_percent = 90 => resource_critical { range: PERCENT, };

        /// With `health`: space and inodes of all local, writable file systems. false: only those of data_dir, and of
        /// the mounts in [resources]. A node inside a Rust program has false by default.
        mounts = true => report_mounts {};

        /// With `health`: units of systemd that have failed or keep restarting. A node inside a Rust program has false
        /// by default.
        units = true => report_units {};

        /// Units that raise no such alert, such as "fwupd-refresh" or "backup@*.service".
        except_units = [] => except_units {};
    }

    /// How the health of subscriptions is monitored, and how failing ones are protected.
    [health_monitoring] {
        /// Whether subscriptions are monitored at all, true or false.
        enabled = true => health_monitoring.enabled {};

        /// Milliseconds between two checks for silent and expired subscriptions, 100 to 3600000 (an hour).
        check_interval_ms = 5000 => health_monitoring.check_interval { range: INTERVAL, };

        /// Consecutive failed deliveries after which a subscription is unhealthy, 1 to 1000.
        unhealthy_threshold = 3 => health_monitoring.unhealthy_threshold { range: FAILURES, };

        /// Whether a circuit breaker stops deliveries to a subscription that fails repeatedly, true or false.
        circuit_breaker_enabled = true => health_monitoring.circuit_breaker_enabled {};

        /// Milliseconds between two summaries of all subscriptions, 100 to 3600000 (an hour).
        summary_interval_ms = 30000 => health_monitoring.summary_interval { range: INTERVAL, };

        /// Seconds without events after which a subscription is removed, 1 to 86400 (a day).
        expire_after_s = 300 => health_monitoring.expire_after { range: within(1, 86_400, "seconds"), };

        /// Consecutive failures that open the circuit breaker, 1 to 1000.
        failure_threshold = 5 => health_monitoring.failure_threshold { range: FAILURES, };

        /// Milliseconds after which an open circuit breaker permits one attempt, 100 to 3600000 (an hour).
        open_ms = 60000 => health_monitoring.open_for { range: INTERVAL, };

        /// Maximum deliveries per second to a degraded subscription, 1 to 1000000.
        throttle_per_second = 10 => health_monitoring.throttle_per_second { range: within(1, RATE_MAX, "deliveries"), };
    }

    /// When alerts are raised, combined and escalated.
    [alerting] {
        // The alerts are collected from the oldest message on, once.
        /// Whether this node collects the alerts of the mesh, shows them and escalates them, true or false.
        enabled = true => alerting.enabled { at_restart: true, };

        /// Milliseconds within which an alert with the same key counts as a repetition, 0 to 86400000 (a day). 0:
        /// never.
        dedupe_ms = 300000 => alerting.dedupe_for { range: within(0, DAY_MS, "milliseconds"), };

        /// Milliseconds after which an alert that requires an acknowledgement is escalated, 1000 to 604800000 (a week).
        escalate_after_ms = 900000 => alerting.escalate_after { range: within(1_000, 7 * DAY_MS, "milliseconds"), };

        /// Milliseconds for which a named subscriber, or all workers of a work group with waiting jobs, may be away
        /// before an alert is raised, 0 to 86400000 (a day). 0: no such alerts.
        absent_after_ms = 60000 => alerting.absent_after { range: within(0, DAY_MS, "milliseconds"), };

        /// Milliseconds for which a service may be unhealthy or silent before an alert is raised, 0 to 86400000 (a day).
        /// 0: no such alerts.
        service_after_ms = 30000 => alerting.service_after { range: within(0, DAY_MS, "milliseconds"), };

        /// Milliseconds for which the alert about a lost member must have been open before it is sent, 0 to 3600000 (an
        /// hour). Shorter losses add up within two minutes, or within twice this time if that is longer.
        page_lost_after_ms = 15000 => alerting.page_lost_after { range: within(0, 3_600_000, "milliseconds"), };

        /// Whether a notification is sent if this node has stopped cleanly and is overdue, true or false. With false, as for
        /// a laptop, the other nodes only warn.
        page_when_stopped = true => alerting.page_when_stopped {};

        /// A URL, as of Healthchecks or Uptime Kuma, that is called each minute while notifications work, by one of the
        /// nodes that have this URL and an on-call service. Empty: none.
        heartbeat_url = "" => heartbeat_url {};

        /// Failed publications on one instance between two checks above which an alert is raised, 1 to 1000000.
        failed_publications = 10 => alerting.failed_publications { range: within(1, RATE_MAX, "publications"), };

        // A factor of 1 would report the usual rate as unusual.
        /// Multiple of an instance's usual message rate above which a rate that lasts five minutes is unusual, 2 to 1000.
        volume_factor = 10 => alerting.volume_factor { range: within(2, 1_000, "times the usual"), };

        /// Messages per second below which a rate is never unusual, 0 to 1000000000.
        volume_floor = 1000 => alerting.volume_floor { range: within(0, 1_000_000_000, "messages"), };

        /// Whether a node without [access] raises a warning when it serves requests that a proxy has forwarded, true or
        /// false. Turn it off if the proxy lets in only people who may do everything.
        forwarded_requests = true => alerting.forwarded_requests {};
    }

    /// The HTTP proxy through which this node sends to webhooks and on-call services.
    [proxy] {
        /// "http://HOST:PORT", or "http://USER:PASSWORD@HOST:PORT". Empty: the node connects directly, and only if that
        /// fails through the proxy in the variable https_proxy or http_proxy.
        url = "" => proxy.url {};

        /// Endpoints that are always reached directly: domains such as "example.com", IP addresses, or "10.0.0.0/8".
        except = [] => proxy.except {};
    }
}

/// The tables in the order of the file, each once.
pub(super) fn tables() -> Vec<&'static str> {
    let mut tables: Vec<_> = INTEGRATION.iter().map(Definition::table).collect();
    tables.dedup();
    tables
}

pub(super) fn is_table(name: &str) -> bool {
    tables().contains(&name)
}

/// Settings of the integration. [`Config::check`](crate::Config::check) validates the ranges.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct IntegrationSettings {
    /// Whether broadcasts and reporters publish. Default: false in a program that embeds a node, true for a node
    /// started from a configuration ([`Config::resolve`](crate::Config::resolve)).
    /// `Integration::enable` switches it at run time.
    pub enabled: bool,
    /// Interval of the health reports, 100 ms to 1 h. Default 30 s.
    pub health_interval: Duration,
    /// Interval of the metrics reports, 100 ms to 1 h. Default 60 s.
    pub metrics_interval: Duration,
    /// Whether the node reports its start and stop. Default true.
    pub report_system: bool,
    /// Whether the node reports the health of its host. Default true.
    pub report_health: bool,
    /// Whether the node reports its metrics. Default true.
    pub report_metrics: bool,
    /// Whether the node reports members that join, leave or fail. Default true.
    pub report_members: bool,
    /// Whether the node reports problems of its instances, such as dropped messages. Default true.
    pub report_instances: bool,
    /// How often the instances are checked for problems, 100 ms to 1 h. Default 5 s.
    pub instances_interval: Duration,
    /// Usage of memory, disk or CPU in percent from which a warning is raised, 1 to 100 and below
    /// [`resource_critical`](Self::resource_critical). Default 75.
    pub resource_warning: f64,
    /// Usage in percent from which the alert is critical, 1 to 100. Default 90.
    pub resource_critical: f64,
    /// The tables in `resources`, by the name of a resource or by a mount point.
    #[doc(hidden)]
    pub resources: BTreeMap<String, ResourceLayer>,
    /// Whether the health of the host includes all its local, writable file systems. Default false.
    pub report_mounts: bool,
    /// Whether the health of the host includes the units of systemd. Default false.
    pub report_units: bool,
    /// Units that raise no alert. `*` stands for any text, and `.service` may be left out. Default none.
    pub except_units: Vec<String>,
    /// The units whose failure a check, or the watch of the journal's shipper, reports.
    #[doc(hidden)]
    pub checked_units: Vec<String>,
    /// How the health of subscriptions is monitored.
    pub health_monitoring: HealthMonitoring,
    /// The stores that are monitored differently, by name. Default none.
    pub store_monitoring: BTreeMap<String, StoreMonitoring>,
    /// When alerts are raised, combined and escalated.
    pub alerting: Alerting,
    /// Threshold rules for metrics, at most 256. Default none.
    pub thresholds: Vec<ThresholdRule>,
    /// Tags of this host, such as `role` = `web`: at most 16, with 512 bytes together. Default none.
    pub tags: BTreeMap<String, String>,
    /// The proxy for webhooks and on-call services. Default none.
    pub proxy: ProxySettings,
    /// The URL that a node with an on-call service calls each minute while notifications work. Default empty: none.
    pub heartbeat_url: Secret,
}

impl Default for IntegrationSettings {
    fn default() -> Self {
        Self {
            enabled: false,
            health_interval: Duration::from_secs(30),
            metrics_interval: Duration::from_secs(60),
            report_system: true,
            report_health: true,
            report_metrics: true,
            report_members: true,
            report_instances: true,
            instances_interval: Duration::from_secs(5),
            resource_warning: 75.0,
            resource_critical: 90.0,
            resources: BTreeMap::new(),
            report_mounts: false,
            report_units: false,
            except_units: Vec::new(),
            checked_units: Vec::new(),
            health_monitoring: HealthMonitoring::default(),
            store_monitoring: BTreeMap::new(),
            alerting: Alerting::default(),
            thresholds: Vec::new(),
            tags: BTreeMap::new(),
            proxy: ProxySettings::default(),
            heartbeat_url: Secret::new(""),
        }
    }
}

/// When alerts are raised, combined and escalated. [`Config::check`](crate::Config::check) validates the ranges.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Alerting {
    /// Whether this node collects the alerts of the mesh, shows them and escalates them. Default true.
    pub enabled: bool,
    /// An alert with the same key as one raised within this time counts as a repetition of it; at most 24 h. Zero:
    /// alerts are never combined. Default 5 min.
    pub dedupe_for: Duration,
    /// How long an alert that requires an acknowledgement may wait for one before each escalation to the next level, 1
    /// s to 7 days. Default 15 min.
    pub escalate_after: Duration,
    /// How long a named subscriber, or all workers of a work group with waiting jobs, may be away before an alert is
    /// raised; at most 24 h. Zero: no such alerts. Default 1 min.
    pub absent_after: Duration,
    /// How long a service may be unhealthy or silent before an alert is raised; at most 24 h. Zero: no such alerts. Default
    /// 30 s.
    pub service_after: Duration,
    /// How long the alert about a lost member must have been open, in all, before on-call services get it; at most 1 h.
    /// Default 15 s.
    pub page_lost_after: Duration,
    /// Whether other nodes raise an error, and not only a warning, if this node has stopped cleanly and is overdue. Default
    /// true.
    pub page_when_stopped: bool,
    /// Failed publications on one instance between two checks above which an alert is raised, 1 to 1,000,000. Default
    /// 10.
    pub failed_publications: NonZeroU32,
    /// Multiple of an instance's usual message rate above which the rate is reported as unusual, 2 to 1,000. Default
    /// 10.
    pub volume_factor: NonZeroU32,
    /// Messages per second below which a rate is never unusual, 0 to 1,000,000,000. Default 1,000, so that a quiet
    /// instance may become active without an alert.
    pub volume_floor: u64,
    /// Whether the program raises a warning when it serves forwarded requests without access control. Default true.
    pub forwarded_requests: bool,
}

impl Default for Alerting {
    fn default() -> Self {
        const {
            Self {
                enabled: true,
                dedupe_for: Duration::from_secs(5 * 60),
                escalate_after: Duration::from_secs(15 * 60),
                absent_after: Duration::from_secs(60),
                service_after: Duration::from_secs(30),
                page_lost_after: Duration::from_secs(15),
                page_when_stopped: true,
                failed_publications: NonZeroU32::new(10).expect("ten is not zero"),
                volume_factor: NonZeroU32::new(10).expect("ten is not zero"),
                volume_floor: 1_000,
                forwarded_requests: true,
            }
        }
    }
}
