//! Thresholds on metrics: when a series is beyond a limit, and when it is within it again.
//!
//! A [`ThresholdRule`] names a metric and its limits. The engine judges each series by itself. The series of one threshold,
//! host and component are *siblings*, and share an alert.

mod siblings;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use bellwether_config::thresholds::{
    MAX_RULES, MAX_SUSTAINED, MAX_TEXT_BYTES, RuleError, ThresholdKind, ThresholdRule, ThresholdSeverity,
};
use bellwether_message::NodeId;
use serde::{Deserialize, Serialize};

pub(crate) use self::siblings::{Judged, Siblings};
use crate::rules::series::{Labels, Observer, Sample, SeriesId, labels_text};

/// Series that are judged, counted once for each threshold. When full, the series without a value for longest are dropped,
/// raised series last.
const MAX_JUDGED: usize = 16_384;
/// Series dropped at a time, so that not every new series scans them all.
const EVICTION_BATCH: usize = 1_024;
/// Stands for the series that an alert has no room to name. No labels have this text.
pub(crate) const UNNAMED: &str = "further series";

/// A rule, and where it holds.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredThreshold", into = "StoredThreshold")]
pub struct Threshold {
    pub rule: ThresholdRule,
    pub scope: ThresholdScope,
}

/// The JSON that nodes share and store, which has the labels beside the rule.
#[derive(Serialize, Deserialize)]
struct StoredThreshold {
    rule: ThresholdRule,
    labels: Labels,
    scope: ThresholdScope,
}

impl From<Threshold> for StoredThreshold {
    fn from(Threshold { mut rule, scope }: Threshold) -> Self {
        let labels = std::mem::take(&mut rule.labels);
        Self { rule, labels, scope }
    }
}

impl From<StoredThreshold> for Threshold {
    fn from(StoredThreshold { rule, labels, scope }: StoredThreshold) -> Self {
        let rule = ThresholdRule { labels, ..rule };
        Self { rule, scope }
    }
}

/// Where a threshold holds, and for how long.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ThresholdScope {
    /// At one node, where an operator or a program has set it.
    Node,
    /// At one node, whose configuration has it.
    Config,
    /// At all nodes that have no threshold of their own with its id.
    Mesh,
}

impl Threshold {
    pub(crate) fn applies_to(&self, id: &SeriesId) -> bool {
        self.rule.applies_to(&id.name, &id.component)
            && (self.rule.component.is_some() || !id.is_queue_of_bus())
            && self
                .rule
                .labels
                .iter()
                .all(|(name, value)| id.labels.get(name) == Some(value))
    }

    /// Whether it selects a series of which only the text of the labels is known.
    fn selects_text(&self, labels: &str) -> bool {
        let all = format!(", {labels}, ");
        let has =
            |(name, value): (&String, &String)| all.contains(&format!(", {}, ", labels_text([(&**name, &**value)])));
        labels == UNNAMED || self.rule.labels.iter().all(has)
    }
}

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

/// What siblings have in common, and the subject of their alerts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SiblingsKey {
    pub(crate) rule: String,
    pub(crate) node: NodeId,
    pub(crate) component: String,
}

/// A series has risen to a level.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Crossing {
    pub(crate) key: SiblingsKey,
    pub(crate) rule: ThresholdRule,
    pub(crate) value: f64,
    pub(crate) level: ThresholdSeverity,
}

/// The thresholds of a node, and the series that they apply to.
#[derive(Debug)]
pub(crate) struct ThresholdEngine {
    node: NodeId,
    own: BTreeMap<String, Threshold>,
    of_mesh: BTreeMap<String, Threshold>,
    /// The thresholds in force, by the name of their metric.
    by_metric: BTreeMap<String, Vec<Threshold>>,
    /// The values that they select, by the name of the label.
    selected: BTreeMap<String, BTreeSet<String>>,
    siblings: BTreeMap<SiblingsKey, Siblings>,
    /// Number of series in all `siblings`.
    len: usize,
    /// The caller takes them after each report.
    pub(crate) crossings: Vec<Crossing>,
    /// Set when series were dropped that still report. The caller resets it.
    pub(crate) has_overflowed: bool,
}

impl ThresholdEngine {
    pub(crate) fn new(node: NodeId) -> Self {
        let (own, of_mesh, by_metric, selected, siblings, crossings) = Default::default();
        Self {
            node,
            own,
            of_mesh,
            by_metric,
            selected,
            siblings,
            len: 0,
            crossings,
            has_overflowed: false,
        }
    }

    /// Adds a threshold of this node, or replaces the threshold with its id.
    pub(crate) fn add(&mut self, threshold: Threshold) -> Result<(), AddRuleError> {
        threshold.rule.check()?;
        if self.own.len() >= MAX_RULES && !self.own.contains_key(&threshold.rule.id) {
            return Err(AddRuleError::Full);
        }
        self.own.insert(threshold.rule.id.clone(), threshold);
        self.apply();
        Ok(())
    }

    /// Removes a threshold of this node.
    pub(crate) fn remove(&mut self, id: &str) -> Option<Threshold> {
        self.own.remove(id).inspect(|_| self.apply())
    }

    /// Replaces the thresholds of the mesh.
    pub(crate) fn share(&mut self, of_mesh: BTreeMap<String, Threshold>) {
        if self.of_mesh != of_mesh {
            self.of_mesh = of_mesh;
            self.apply();
        }
    }

    fn apply(&mut self) {
        let before = std::mem::take(&mut self.by_metric);
        self.selected.clear();
        let of_mesh = self.of_mesh.values().filter(|it| !self.own.contains_key(&it.rule.id));
        for threshold in self.own.values().chain(of_mesh) {
            self.by_metric
                .entry(threshold.rule.metric_name.clone())
                .or_default()
                .push(threshold.clone());
            for (name, value) in &threshold.rule.labels {
                self.selected.entry(name.clone()).or_default().insert(value.clone());
            }
        }
        let before = BTreeMap::from_iter(before.values().flatten().map(|it| (&it.rule.id, it)));
        self.siblings.retain(|key, siblings| {
            let present = self.own.get(&key.rule).or(self.of_mesh.get(&key.rule));
            let Some((old, new)) = before.get(&key.rule).zip(present) else {
                return false;
            };
            if old.rule != new.rule {
                siblings.on_changed(new);
            }
            new.rule.applies_to(&old.rule.metric_name, &key.component)
        });
        self.len = self.siblings.values().map(|siblings| siblings.series.len()).sum();
    }

    /// Takes a value that has come through another node, if it is newer than the last value here.
    pub(crate) fn on_sample_elsewhere(&mut self, key: &SiblingsKey, sample: &Sample<'_>) {
        let threshold = self.own.get(&key.rule).or(self.of_mesh.get(&key.rule));
        let is_older = |known: &Judged| known.seen_at < sample.seen_at && known.reported_at != Some(sample.reported_at);
        if let Some((threshold, siblings)) = threshold.zip(self.siblings.get_mut(key))
            && threshold.applies_to(sample.id)
            && siblings.get(sample.labels).map_or(self.len < MAX_JUDGED, is_older)
        {
            self.len += usize::from(siblings.get(sample.labels).is_none());
            siblings.on_sample(&threshold.rule, sample);
        }
    }

    /// Takes over the series that an alert names, after a restart: the good value of a sibling must not end it.
    pub(crate) fn recall(&mut self, key: &SiblingsKey, level: ThresholdSeverity, named: Vec<(String, Judged)>) {
        let Some(threshold) = self.own.get(&key.rule).or(self.of_mesh.get(&key.rule)) else {
            return;
        };
        let siblings = self.siblings.entry(key.clone()).or_default();
        for (labels, series) in named.into_iter().filter(|(labels, _)| threshold.selects_text(labels)) {
            self.len += usize::from(siblings.get(&labels).is_none());
            siblings.recall(&threshold.rule, level, &labels, series);
        }
    }

    /// Finds the series that are overdue while their siblings report. Call it about once a second.
    pub(crate) fn on_tick(&mut self) {
        self.siblings.values_mut().for_each(Siblings::on_tick);
    }

    /// Forgets the silent series at this level that have no open alert, as after its resolution.
    pub(crate) fn forget_silent(&mut self, level: ThresholdSeverity, open: &BTreeSet<SiblingsKey>) {
        let without_alert = self.siblings.iter_mut().filter(|(key, _)| !open.contains(key));
        without_alert.for_each(|(_, siblings)| siblings.forget_silent(level));
    }

    /// The thresholds of this node, and then those of the mesh, each sorted by id.
    pub(crate) fn thresholds(&self) -> impl Iterator<Item = &Threshold> {
        self.own.values().chain(self.of_mesh.values())
    }

    /// The threshold that is in force under an id.
    pub(crate) fn threshold(&self, id: &str) -> Option<&Threshold> {
        self.own.get(id).or(self.of_mesh.get(id))
    }

    /// The thresholds that are in force for a metric.
    pub(crate) fn watching(&self, metric: &str) -> &[Threshold] {
        self.by_metric.get(metric).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn siblings(&self) -> &BTreeMap<SiblingsKey, Siblings> {
        &self.siblings
    }

    fn evict(&mut self, now: Duration) {
        let rank = |series: &Judged| (series.level(), series.seen_at);
        let mut ranks = Vec::from_iter(self.siblings.values().flat_map(|it| it.series.values()).map(rank));
        let (_, &mut last, _) = ranks.select_nth_unstable(EVICTION_BATCH - 1);
        self.siblings.retain(|_, siblings| {
            let mut has_lost_raised = false;
            siblings.series.retain(|_, series| {
                let goes = rank(series) <= last && self.len + EVICTION_BATCH > MAX_JUDGED;
                self.len -= usize::from(goes);
                self.has_overflowed |= goes && now < series.seen_at.saturating_add(series.interval);
                has_lost_raised |= goes && series.level().is_some();
                !goes
            });
            // The remaining siblings must not pass for all. Without them, the series are recalled from their alert.
            if has_lost_raised && siblings.series.values().all(|series| series.level().is_none()) {
                self.len -= std::mem::take(&mut siblings.series).len();
            }
            !siblings.series.is_empty()
        });
    }
}

impl Observer for ThresholdEngine {
    fn selects(&self, label: &str, value: &str) -> bool {
        self.selected.get(label).is_some_and(|values| values.contains(value))
    }

    fn on_sample(&mut self, sample: &Sample<'_>) {
        let Some(thresholds) = self.by_metric.get(&sample.id.name).filter(|_| sample.value.is_finite()) else {
            return;
        };
        for Threshold { rule, .. } in thresholds.iter().filter(|it| it.applies_to(sample.id)) {
            let key = || SiblingsKey {
                rule: rule.id.clone(),
                node: NodeId::new(&sample.id.host).unwrap_or_else(|_| self.node.clone()),
                component: sample.id.component.clone(),
            };
            let siblings = self.siblings.entry(key()).or_default();
            let known = siblings.series.len();
            let [before, now] = siblings.on_sample(rule, sample);
            self.len += siblings.series.len() - known;
            if let Some(level) = now.filter(|_| now > before) {
                self.crossings.push(Crossing {
                    key: key(),
                    rule: rule.clone(),
                    value: sample.value,
                    level,
                });
            }
        }
        if self.len > MAX_JUDGED {
            self.evict(sample.seen_at);
        }
    }
}

#[cfg(test)]
mod tests;
