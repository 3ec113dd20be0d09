//! Reports of programs and nodes about themselves: alerts, the health of subscriptions, circuit breakers, and the
//! last value of each metric.

use std::collections::BTreeMap;

use bellwether::Node;
use bellwether::alerts::{AlertState, AlertView, is_about_loss};
use bellwether::catalogue::severity::Severity;
use bellwether::metrics::{Gauge, GaugeKind};
use bellwether::subscription_health::{BreakerState, HealthState};
use bellwether_access::Caller;

use super::exposition::Exposition;
use crate::monitoring::services::may_see;
use crate::monitoring::subscription_health;

/// Maximum number of subscriptions with a series of their own. Healthy subscriptions are left out first.
const MAX_SUBSCRIPTIONS: usize = 1_024;

/// For each kind of metric: name and description of its family, and the labels for the name and the component.
const GAUGES: [(GaugeKind, &str, &str, &[&str]); 4] = [
    (
        GaugeKind::Performance,
        "bellwether_performance_metric",
        "Last value of each PerformanceMetric published on this node.",
        &["metric", "component"],
    ),
    (
        GaugeKind::Throughput,
        "bellwether_throughput_per_second",
        "Last rate of each ThroughputMetric published on this node.",
        &["operation"],
    ),
    (
        GaugeKind::Latency,
        "bellwether_latency_milliseconds",
        "Last latency of each LatencyMetric published on this node.",
        &["operation", "percentile"],
    ),
    (
        GaugeKind::Resource,
        "bellwether_resource_usage_percent",
        "Last usage of each ResourceUsage published on this node.",
        &["resource"],
    ),
];

pub(super) fn write_reports(node: &Node, caller: &Caller, out: &mut Exposition) {
    write_alerts(node, out);
    write_subscriptions(node, caller, out);
    write_breakers(node, out);
    write_gauges(
        &node
            .internals()
            .metric_table()
            .gauges(|topic| super::may_see(caller, topic)),
        out,
    );
    let help = "Metrics not kept because the maximum number of series was reached.";
    out.single(
        "bellwether_gauges_refused_total",
        help,
        node.internals().gauges_refused(),
    );
}

/// Writes the services that report through this node, so that a sum over all nodes counts each once.
pub(super) fn write_services(node: &Node, caller: &Caller, out: &mut Exposition) {
    let services = node
        .services()
        .here()
        .into_iter()
        .filter(|(_, host)| may_see(caller, host));
    let samples = services.map(|(service, host)| {
        let (service, on) = (escaped(&service), escaped(&host.node));
        (
            format!("service=\"{service}\",host=\"{on}\",status=\"{}\"", host.status),
            1,
        )
    });
    let help = "1 for the present status of each service that reports through this node.";
    out.family("bellwether_service_status", help, samples);
    let help = "Reports of services that were not kept because this node has the maximum number of them.";
    out.single(
        "bellwether_service_reports_refused_total",
        help,
        node.services().refused(),
    );
}

/// Writes a sample for every state and severity, so that alerting rules find the series before the first alert.
fn write_alerts(node: &Node, out: &mut Exposition) {
    let alerts = node.alerts().all();
    let states = [
        (AlertState::Open, "open"),
        (AlertState::Acknowledged, "acknowledged"),
        (AlertState::Cleared, "cleared"),
    ];
    let samples = states.iter().flat_map(|(state, label)| {
        Severity::ALL.map(|severity| {
            let these = alerts
                .iter()
                .filter(|alert| alert.state == *state && alert.severity == severity);
            (format!("state=\"{label}\",severity=\"{severity}\""), these.count())
        })
    });
    let help = "Alerts of the mesh that this node remembers, by state and severity.";
    out.family("bellwether_alerts", help, samples);
    let is_urgent = |alert: &&AlertView| alert.state == AlertState::Open && alert.severity == Severity::Critical;
    let of_losses = alerts.iter().filter(is_urgent).filter(|alert| is_about_loss(alert));
    let help = "Open critical alerts that report lost members, or have that cause.";
    out.single("bellwether_loss_alerts", help, of_losses.count());
}

fn write_subscriptions(node: &Node, caller: &Caller, out: &mut Exposition) {
    let mut states = node.subscription_health().states();
    let mut stores: BTreeMap<&str, Vec<HealthState>> = BTreeMap::new();
    for (store, _, state) in &states {
        stores.entry(store).or_default().push(*state);
    }
    let samples = stores.iter().flat_map(|(store, states)| {
        HealthState::ALL.map(|state| {
            let count = states.iter().filter(|of| **of == state).count();
            (format!("store=\"{}\",state=\"{state}\"", escaped(store)), count)
        })
    });
    out.family(
        "bellwether_store_subscriptions",
        "Subscriptions of a store in the whole mesh, by health.",
        samples,
    );
    states.retain(|(store, name, _)| subscription_health::may_see(caller, store, name));
    states.sort_by_key(|(.., state)| *state == HealthState::Healthy);
    let samples = states.iter().take(MAX_SUBSCRIPTIONS).map(|(store, name, state)| {
        let labels = format!("store=\"{}\",subscription=\"{}\"", escaped(store), escaped(name));
        (labels, u8::from(*state == HealthState::Healthy))
    });
    out.family(
        "bellwether_subscription_healthy",
        "Whether a subscription of the mesh is healthy.",
        samples,
    );
}

fn write_breakers(node: &Node, out: &mut Exposition) {
    let breakers = node.circuit_breakers();
    let label = |service: &str, name: &str, value: &str| format!("service=\"{}\",{name}=\"{value}\"", escaped(service));
    let samples = breakers.iter().flat_map(|breaker| {
        BreakerState::ALL.map(|state| {
            (
                label(&breaker.service, "state", state.name()),
                u8::from(breaker.state == state),
            )
        })
    });
    out.family(
        "bellwether_circuit_breaker_state",
        "Whether a circuit breaker of this node is in this state.",
        samples,
    );
    let samples = breakers.iter().flat_map(|breaker| {
        let calls = &breaker.statistics;
        [
            ("successful", calls.successful),
            ("failed", calls.failed),
            ("refused", calls.refused),
        ]
        .map(|(outcome, count)| (label(&breaker.service, "outcome", outcome), count))
    });
    out.family(
        "bellwether_circuit_breaker_calls_total",
        "Calls through a circuit breaker of this node.",
        samples,
    );
}

fn write_gauges(gauges: &[Gauge], out: &mut Exposition) {
    for (kind, name, help, labels) in GAUGES {
        let samples = gauges.iter().filter(|gauge| gauge.kind == kind).map(|gauge| {
            let mut texts = String::new();
            for (label, value) in labels.iter().zip([&gauge.name, &gauge.component]) {
                texts += &format!("{label}=\"{}\",", escaped(value));
            }
            (format!("{texts}node=\"{}\"", escaped(&gauge.node)), gauge.value)
        });
        out.family(name, help, samples);
    }
}

/// Escapes a label value from an untrusted source, so that it cannot end the value or the line.
pub(super) fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operating::metrics::exposition::TextFormat;

    fn gauge(kind: GaugeKind, name: &str, component: &str, value: f64) -> Gauge {
        Gauge {
            kind,
            name: name.to_owned(),
            component: component.to_owned(),
            node: "a".to_owned(),
            value,
        }
    }

    #[test]
    fn each_kind_has_its_family_and_its_labels_are_escaped() {
        let gauges = [
            gauge(GaugeKind::Resource, "disk", "", 70.5),
            gauge(GaugeKind::Latency, "append", "p99", 2.0),
            gauge(GaugeKind::Performance, "queue_depth", "api", -1.0),
            gauge(GaugeKind::Performance, "a\\\"} 1\nb{c=\"é", "x\\", 3.0),
            gauge(GaugeKind::Throughput, "append", "", 1e21),
        ];
        let mut out = Exposition::new(TextFormat::Text);
        write_gauges(&gauges, &mut out);
        let text = out.finish();
        let samples: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(
            samples,
            [
                r#"bellwether_performance_metric{metric="queue_depth",component="api",node="a"} -1"#,
                r#"bellwether_performance_metric{metric="a\\\"} 1\nb{c=\"é",component="x\\",node="a"} 3"#,
                r#"bellwether_throughput_per_second{operation="append",node="a"} 1000000000000000000000"#,
                r#"bellwether_latency_milliseconds{operation="append",percentile="p99",node="a"} 2"#,
                r#"bellwether_resource_usage_percent{resource="disk",node="a"} 70.5"#,
            ]
        );
    }
}
