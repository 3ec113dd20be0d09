//! Thresholds on metrics: when a value raises an alert, and when the alert is cleared.
//!
//! A [`ThresholdRule`] names a metric and its limits. [`ThresholdEngine`] holds the rules and tracks each series, that
//! is one rule, one node and one component. It returns only changes: a series that stays beyond its limit is reported
//! once, and again when it rises from warning to critical.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_message::NodeId;

pub use bellwether_config::thresholds::{
    MAX_RULES, MAX_SUSTAINED, MAX_TEXT_BYTES, RuleError, ThresholdKind, ThresholdRule, ThresholdSeverity,
};

/// Maximum number of series tracked. When full, the series without a sample for longest are dropped, raised series
/// last. A raised series that is dropped is never reported as cleared.
pub const MAX_SERIES: usize = 16_384;
/// Series dropped at a time, so that not every new series scans them all.
const EVICTION_BATCH: usize = 256;

/// A change of a series.
#[derive(Debug, Clone, PartialEq)]
pub struct ThresholdChange {
    /// Id of the rule.
    pub rule: String,
    /// The metric that the rule applies to.
    pub metric_name: String,
    /// The component that the value belongs to; empty if none was given.
    pub component: String,
    /// The node that the value belongs to.
    pub node: NodeId,
    /// The last value.
    pub current_value: f64,
    /// Whether the limits are minimums or maximums.
    pub threshold_type: ThresholdKind,
    /// Severity of the limit that the series was beyond before.
    pub before: Option<ThresholdSeverity>,
    /// The limit that it is beyond now, with its severity. To be within a limit again, a value must clear it by the
    /// hysteresis.
    pub now: Option<(ThresholdSeverity, f64)>,
}

/// The rules, and the series that they apply to.
#[derive(Debug, Default)]
pub struct ThresholdEngine {
    rules: BTreeMap<String, ThresholdRule>,
    series: BTreeMap<SeriesKey, Series>,
}

/// Rule id, node, component.
type SeriesKey = (String, NodeId, String);

/// Why a rule was not added.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum AddRuleError {
    /// The rule is invalid.
    #[error(transparent)]
    Rule(#[from] RuleError),
    /// The maximum of [`MAX_RULES`] rules is reached.
    #[error("there are already {MAX_RULES} threshold rules, which is the maximum: remove one first")]
    Full,
}

impl ThresholdEngine {
    /// Adds a rule, or replaces the one with the same id. The series of a replaced rule start over; those that it had
    /// raised are returned as cleared.
    ///
    /// # Errors
    ///
    /// The rule is invalid, or there are too many. Nothing has changed then.
    pub fn add(&mut self, rule: ThresholdRule) -> Result<Vec<ThresholdChange>, AddRuleError> {
        rule.check()?;
        if self.rules.len() >= MAX_RULES && !self.rules.contains_key(&rule.id) {
            return Err(AddRuleError::Full);
        }
        let cleared = self.remove(&rule.id);
        self.rules.insert(rule.id.clone(), rule);
        Ok(cleared)
    }

    /// Removes a rule. The series that it had raised are returned as cleared.
    pub fn remove(&mut self, id: &str) -> Vec<ThresholdChange> {
        let Some(rule) = self.rules.remove(id) else {
            return Vec::new();
        };
        let ended = self.series.extract_if(.., |(of, ..), _| of == id);
        ended
            .filter_map(|((_, node, component), series)| {
                change_of(&rule, &node, &component, series.last, series.raised, None)
            })
            .collect()
    }

    /// The rules, sorted by id.
    pub fn rules(&self) -> impl Iterator<Item = &ThresholdRule> {
        self.rules.values()
    }

    /// The series that are beyond their critical limits, each as its last change, and with the time of its last value.
    pub fn critical(&self) -> impl Iterator<Item = (ThresholdChange, Duration)> {
        let critical = self
            .series
            .iter()
            .filter(|(_, series)| series.raised == Some(ThresholdSeverity::Critical));
        critical.filter_map(|((rule, node, component), series)| {
            let change = change_of(self.rules.get(rule)?, node, component, series.last, None, series.raised)?;
            Some((change, series.seen_at))
        })
    }

    /// Whether the last value of a series is within its critical limit. False if it has had no value.
    pub fn is_within_critical(&self, rule: &str, node: NodeId, component: &str) -> bool {
        let series = self.series.get(&(rule.to_owned(), node, component.to_owned()));
        series.is_some_and(|series| series.beyond_critical == 0 && series.raised < Some(ThresholdSeverity::Critical))
    }

    /// Checks a value of a metric; `component` may be empty. Returns at most one change for each rule on the metric.
    /// Values that are not finite are ignored, as are samples with names longer than [`MAX_TEXT_BYTES`].
    pub fn on_sample(
        &mut self,
        metric_name: &str,
        component: &str,
        node: &NodeId,
        value: f64,
        now: Duration,
    ) -> Vec<ThresholdChange> {
        if !value.is_finite() || metric_name.len() > MAX_TEXT_BYTES || component.len() > MAX_TEXT_BYTES {
            return Vec::new();
        }
        let mut changes = Vec::new();
        let rules = self.rules.values();
        for rule in rules.filter(|rule| rule.applies_to(metric_name, component)) {
            let key = (rule.id.clone(), node.clone(), component.to_owned());
            if self.series.len() >= MAX_SERIES && !self.series.contains_key(&key) {
                evict(&mut self.series);
            }
            let series = self.series.entry(key).or_default();
            let before = series.raised;
            series.on_value(rule, value, now);
            changes.extend(change_of(rule, node, component, value, before, series.raised));
        }
        changes
    }
}

/// The change of a series, if there is one.
fn change_of(
    rule: &ThresholdRule,
    node: &NodeId,
    component: &str,
    value: f64,
    before: Option<ThresholdSeverity>,
    now: Option<ThresholdSeverity>,
) -> Option<ThresholdChange> {
    (before != now).then(|| ThresholdChange {
        rule: rule.id.clone(),
        metric_name: rule.metric_name.clone(),
        component: component.to_owned(),
        node: node.clone(),
        current_value: value,
        threshold_type: rule.kind,
        before,
        now: now.and_then(|severity| Some((severity, rule.limit(severity)?))),
    })
}

fn evict(series: &mut BTreeMap<SeriesKey, Series>) {
    let mut order: Vec<(bool, Duration, &SeriesKey)> = series
        .iter()
        .map(|(key, series)| (series.raised.is_some(), series.seen_at, key))
        .collect();
    order.sort_unstable();
    let victims: Vec<SeriesKey> = order
        .into_iter()
        .take(EVICTION_BATCH)
        .map(|(.., key)| key.clone())
        .collect();
    for key in &victims {
        series.remove(key);
    }
}

/// The state of one series under one rule.
#[derive(Debug, Default)]
struct Series {
    /// Severity of the limit that the series is beyond, if any.
    raised: Option<ThresholdSeverity>,
    /// Consecutive samples beyond any limit, and beyond the critical one.
    beyond: u32,
    beyond_critical: u32,
    /// The last value, and when it was published.
    last: f64,
    seen_at: Duration,
}

impl Series {
    fn on_value(&mut self, rule: &ThresholdRule, value: f64, now: Duration) {
        (self.last, self.seen_at) = (value, now);
        let severity = rule.severity_of(value, 0.0);
        self.beyond = next_streak(self.beyond, severity.is_some());
        self.beyond_critical = next_streak(self.beyond_critical, severity == Some(ThresholdSeverity::Critical));
        let reached = if self.beyond_critical >= rule.sustained {
            Some(ThresholdSeverity::Critical)
        } else if self.beyond >= rule.sustained {
            Some(ThresholdSeverity::Warning)
        } else {
            None
        };
        let held = rule.severity_of(value, rule.hysteresis).min(self.raised);
        self.raised = reached.max(held);
    }
}

fn next_streak(streak: u32, goes_on: bool) -> u32 {
    if goes_on { streak.saturating_add(1) } else { 0 }
}

#[cfg(test)]
mod tests;
