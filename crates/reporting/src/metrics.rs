//! Metrics published on this node: checked against thresholds, and kept for collectors.
//!
//! Each metric is evaluated where it is published, not where it is received. So the mesh evaluates and exports it once,
//! and no metric has to travel for that.

use std::collections::BTreeMap;
use std::time::Duration;

#[doc(inline)]
pub use crate::rules::threshold::{AddRuleError, RuleError, ThresholdKind, ThresholdRule};
use bellwether_catalogue::families::metrics::MetricAlert;
use bellwether_catalogue::{NodeName, Number};
use bellwether_lock::Mutex;
use bellwether_message::{Draft, NodeId, Timestamp};
use bellwether_problems::{Kind, Problem};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::alerts::AlertsPart;
use crate::context::Part;
use crate::rules::threshold::{ThresholdChange, ThresholdEngine, ThresholdSeverity};

/// Maximum number of metrics kept. Further metrics are counted, but not kept.
const MAX_GAUGES: usize = 4_096;
/// Longest name of a metric, component or node that is kept, in bytes.
const MAX_NAME_BYTES: usize = 256;
/// Largest payload that is parsed, in bytes; larger messages are not treated as metrics.
const MAX_PAYLOAD_BYTES: usize = 64 << 10;
/// Time after its start in which a node is given the thresholds that are not in its configuration.
const RULES_SET_WITHIN: Duration = Duration::from_secs(60);

/// The last value of a metric.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Gauge {
    /// The type of message from which the value was taken.
    pub kind: GaugeKind,
    /// Name of the metric, operation or resource.
    pub name: String,
    /// The component measured, or for a latency the percentile; empty if the message names none.
    pub component: String,
    /// The node measured.
    pub node: String,
    /// The last value, in the unit of its [kind](GaugeKind).
    pub value: f64,
}

/// The type of message from which a metric was taken, and thereby its unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum GaugeKind {
    /// The value of a `PerformanceMetric`, in the unit of that message.
    Performance,
    /// Operations per second, from a `ThroughputMetric`.
    Throughput,
    /// Milliseconds, from a `LatencyMetric`.
    Latency,
    /// Percent, from a `ResourceUsage`.
    Resource,
}

pub(crate) type MetricsPart = Part<Metrics, AlertsPart>;

/// Thresholds and last values, kept while the node runs.
#[derive(Debug)]
pub(crate) struct Metrics {
    engine: Mutex<ThresholdEngine>,
    gauges: Mutex<Gauges>,
}

#[derive(Debug, Default)]
struct Gauges {
    values: BTreeMap<(GaugeKind, String, String, String), f64>,
    refused: u64,
}

impl Metrics {
    /// Skips invalid rules with a warning. A configuration that has passed its check contains none.
    pub(crate) fn new(rules: &[ThresholdRule]) -> Self {
        let mut engine = ThresholdEngine::default();
        for rule in rules {
            if let Err(err) = engine.add(rule.clone()) {
                tracing::warn!(err = %err, "threshold rule ignored");
            }
        }
        Self {
            engine: Mutex::new(engine),
            gauges: Mutex::default(),
        }
    }

    fn store(&self, gauge: Gauge) {
        let key = (gauge.kind, gauge.name, gauge.component, gauge.node);
        let mut gauges = self.gauges.lock();
        if gauges.values.len() >= MAX_GAUGES && !gauges.values.contains_key(&key) {
            gauges.refused = gauges.refused.saturating_add(1);
            return;
        }
        gauges.values.insert(key, gauge.value);
    }

    fn evaluate(&self, gauge: &Gauge, own: &NodeId, at: Timestamp) -> Vec<ThresholdChange> {
        let node = NodeId::new(&gauge.node).unwrap_or_else(|_| own.clone());
        let now = at.since(Timestamp::from_millis(0));
        let mut engine = self.engine.lock();
        engine.on_sample(&gauge.name, &gauge.component, &node, gauge.value, now)
    }
}

impl MetricsPart {
    pub(crate) fn gauges(&self) -> Vec<Gauge> {
        let gauges = self.state.gauges.lock();
        let gauge = |(key, value): (&(GaugeKind, String, String, String), &f64)| Gauge {
            kind: key.0,
            name: key.1.clone(),
            component: key.2.clone(),
            node: key.3.clone(),
            value: *value,
        };
        gauges.values.iter().map(gauge).collect()
    }

    pub(crate) fn gauges_refused(&self) -> u64 {
        self.state.gauges.lock().refused
    }

    pub(crate) fn add_threshold(&self, rule: ThresholdRule) -> Result<(), AddRuleError> {
        let replaced = self.state.engine.lock().add(rule.clone())?;
        // The alert of a value that the new rule finds critical, too, stays until the next value.
        let stays = |change: &&ThresholdChange| {
            rule.applies_to(&change.metric_name, &change.component)
                && rule.severity_of(change.current_value, 0.0) == Some(ThresholdSeverity::Critical)
        };
        replaced
            .iter()
            .filter(|change| !stays(change))
            .for_each(|change| self.alert(change, self.now()));
        Ok(())
    }

    pub(crate) fn remove_threshold(&self, id: &str) -> bool {
        let mut engine = self.state.engine.lock();
        let existed = engine.rules().any(|rule| rule.id == id);
        let cleared = engine.remove(id);
        drop(engine);
        cleared.iter().for_each(|change| self.alert(change, self.now()));
        self.keeper()
            .end_where(Kind::MetricCritical, |alert| alert.text("rule") == Some(id));
        existed
    }

    pub(crate) fn thresholds(&self) -> Vec<ThresholdRule> {
        self.state.engine.lock().rules().cloned().collect()
    }

    /// Applies the differences between two lists of rules. Rules that were added at run time stay, unless the newer
    /// list has one with the same id.
    pub(crate) fn apply_thresholds(&self, old: &[ThresholdRule], new: &[ThresholdRule]) {
        for rule in old.iter().filter(|rule| !new.iter().any(|other| other.id == rule.id)) {
            self.remove_threshold(&rule.id);
        }
        for rule in new.iter().filter(|rule| !old.contains(rule)) {
            if let Err(err) = self.add_threshold(rule.clone()) {
                tracing::warn!(threshold = rule.id, %err, "threshold rule ignored");
            }
        }
    }

    /// Evaluates and keeps the value of a message published in `metrics`, if it is a metric.
    pub(crate) fn record_metric(&self, draft: &Draft) {
        let is_metric = draft.content_type.is_json() && draft.payload.len() <= MAX_PAYLOAD_BYTES;
        if !is_metric || !self.integration().enabled() {
            return;
        }
        let Some(gauge) = gauge(&draft.event, &draft.payload, self.id()) else {
            return;
        };
        let now = self.now();
        for change in self.state.evaluate(&gauge, self.id(), now) {
            self.alert(&change, now);
        }
        self.state.store(gauge);
    }

    /// Tells the keeper which series are critical. The alert of an earlier epoch waits for the next value of its series.
    pub(crate) fn check_thresholds(&self) {
        let engine = self.state.engine.lock();
        let observed = |(change, seen_at)| critical(&change).observed_at(Timestamp::from_millis(0).after(seen_at));
        self.keeper()
            .report(Kind::MetricCritical, engine.critical().map(observed), |alert| {
                let (rule, node) = alert.text("rule").zip(alert.text("node")).unwrap_or_default();
                let component = alert
                    .subject
                    .strip_prefix(&format!("{node}:{rule}:"))
                    .unwrap_or_default();
                let metric = alert.text("metric_name").unwrap_or_default();
                match engine
                    .rules()
                    .any(|known| known.id == rule && known.applies_to(metric, component))
                {
                    true => NodeId::new(node).is_ok_and(|node| engine.is_within_critical(rule, node, component)),
                    false => self.uptime() >= RULES_SET_WITHIN,
                }
            });
    }

    /// Publishes a `MetricAlert` for a crossed limit, and raises or clears the alert of a critical one. The return
    /// below a limit is otherwise only logged, as the catalogue has no message type for it. A failed broadcast has
    /// already been logged.
    fn alert(&self, change: &ThresholdChange, at: Timestamp) {
        let (rule, metric) = (&change.rule, &change.metric_name);
        if change.now.is_none() {
            tracing::info!(rule, metric, "a metric is within its limits again");
        }
        if change.before == Some(ThresholdSeverity::Critical) {
            let words = format!("{}, within its critical limit again", described(change));
            return self.keeper().end(Problem {
                words,
                ..critical(change)
            });
        }
        let Some((severity, limit)) = change.now else { return };
        let _ = self.integration().publish(|| {
            MetricAlert::new(
                change.metric_name.clone(),
                Number::from(change.current_value),
                Number::from(limit),
                change.threshold_type.name(),
                severity.name(),
            )
            .node(NodeName::from(&change.node))
        });
        if severity == ThresholdSeverity::Critical {
            self.keeper().hold(critical(change).observed_at(at));
        }
    }
}

fn described(change: &ThresholdChange) -> String {
    let component = match change.component.as_str() {
        "" => String::new(),
        component => format!(" of {component}"),
    };
    let ThresholdChange {
        metric_name,
        node,
        current_value,
        ..
    } = change;
    format!("{metric_name}{component} on {node} is {current_value}")
}

/// The problem that a metric is beyond its critical limit: one for each rule, node and component.
fn critical(change: &ThresholdChange) -> Problem {
    let mut subject = format!("{}:{}", change.node, change.rule);
    if !change.component.is_empty() {
        subject.push(':');
        subject.push_str(&change.component);
    }
    let side = match change.threshold_type {
        ThresholdKind::Max => "above",
        ThresholdKind::Min => "below",
    };
    let limit = change.now.map_or(0.0, |(_, limit)| limit);
    let words = format!("{}, {side} its critical limit of {limit}", described(change));
    Problem::new(Kind::MetricCritical, subject, words).context(json!({
        "rule": change.rule, "metric_name": change.metric_name, "value": change.current_value, "node": change.node,
    }))
}

/// Fields of the four metric messages that hold a name or a value.
#[derive(Deserialize)]
struct MetricFields {
    metric_name: Option<String>,
    component: Option<String>,
    value: Option<f64>,
    operation: Option<String>,
    rate_per_sec: Option<f64>,
    latency_ms: Option<f64>,
    percentile: Option<String>,
    resource_type: Option<String>,
    usage_percent: Option<f64>,
    node: Option<String>,
}

/// The metric in a message, if its type and payload contain one.
fn gauge(event: &str, payload: &[u8], own: &NodeId) -> Option<Gauge> {
    let kind = match event {
        "performance_metric" => GaugeKind::Performance,
        "throughput_metric" => GaugeKind::Throughput,
        "latency_metric" => GaugeKind::Latency,
        "resource_usage" => GaugeKind::Resource,
        _ => return None,
    };
    let fields: MetricFields = serde_json::from_slice(payload).ok()?;
    let (name, component, value) = match kind {
        GaugeKind::Performance => (fields.metric_name?, fields.component, fields.value?),
        GaugeKind::Throughput => (fields.operation?, None, fields.rate_per_sec?),
        GaugeKind::Latency => (fields.operation?, fields.percentile, fields.latency_ms?),
        GaugeKind::Resource => (fields.resource_type?, None, fields.usage_percent?),
    };
    let gauge = Gauge {
        kind,
        name,
        component: component.unwrap_or_default(),
        node: fields.node.unwrap_or_else(|| own.to_string()),
        value,
    };
    let is_short = |text: &str| text.len() <= MAX_NAME_BYTES;
    let fits = is_short(&gauge.name) && is_short(&gauge.component) && is_short(&gauge.node);
    (fits && value.is_finite()).then_some(gauge)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Messages, and the metric in each: its kind, name, component, node and value.
    const MESSAGES: &str = r#"
        performance_metric {"metric_name": "m", "value": 3, "component": "c", "node": "b"} => Performance/m/c/b/3
        throughput_metric {"operation": "o", "rate_per_sec": 2.5} => Throughput/o//a/2.5
        latency_metric {"operation": "o", "latency_ms": 1, "percentile": "p99"} => Latency/o/p99/a/1
        resource_usage {"resource_type": "disk", "usage_percent": 70.5} => Resource/disk//a/70.5
        metric_alert {"metric_name": "m", "value": 3} => none
        performance_metric {"metric_name": "m"} => none
        performance_metric {"metric_name": "m", "value": "3"} => none
        performance_metric not JSON => none
    "#;

    #[test]
    fn metrics_of_four_types_are_parsed_and_others_ignored() {
        let read = |event: &str, payload: &str| {
            let it = gauge(event, payload.as_bytes(), &NodeId::new("a").unwrap())?;
            let kind = it.kind;
            Some(format!(
                "{kind:?}/{}/{}/{}/{}",
                it.name, it.component, it.node, it.value
            ))
        };
        for (message, expected) in MESSAGES.lines().filter_map(|line| line.split_once(" => ")) {
            let (event, payload) = message.trim().split_once(' ').unwrap();
            assert_eq!(read(event, payload).as_deref().unwrap_or("none"), expected, "{message}");
        }
        let long = format!(r#"{{"metric_name": "{}", "value": 1}}"#, "x".repeat(257));
        assert_eq!(read("performance_metric", &long), None);
    }

    #[test]
    fn when_full_known_metrics_are_updated_and_new_ones_refused() {
        let metrics = Metrics::new(&[]);
        let gauge = |n: usize, value| Gauge {
            kind: GaugeKind::Performance,
            name: format!("m{n}"),
            component: String::new(),
            node: "a".to_owned(),
            value,
        };
        for n in 0..MAX_GAUGES + 2 {
            metrics.store(gauge(n, 1.0));
        }
        metrics.store(gauge(0, 2.0));
        let gauges = metrics.gauges.lock();
        assert_eq!((gauges.values.len(), gauges.refused), (MAX_GAUGES, 2));
        let first = (GaugeKind::Performance, "m0".to_owned(), String::new(), "a".to_owned());
        assert_eq!(gauges.values[&first], 2.0);
    }
}
