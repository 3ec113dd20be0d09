//! Sets, lists and deletes thresholds. Those of the mesh are records in the register of silences.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::time::Duration;

use bellwether_config::IntegrationSettings;
use bellwether_mesh::{Lane, NoAnswer, RegisterState, Subject};
use bellwether_message::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::alerting::scope_of;
use super::{MetricTable, MetricsPart};
use crate::rules::threshold::{AddRuleError, MAX_RULES, Threshold, ThresholdRule, ThresholdScope};

/// First part of the keys in the register.
pub(super) const THRESHOLDS: &str = "threshold/";
const COUNT: Subject<(), Counts> = Subject::new("thresholds.count", Lane::Urgent).within(Duration::from_secs(1));

/// The thresholds in force at a node, by id.
type Counts = BTreeMap<String, Count>;

#[derive(Serialize, Deserialize)]
struct Count {
    scope: ThresholdScope,
    series: usize,
}

/// How far a threshold reaches. The lists are empty for the threshold of one node.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ThresholdReach {
    /// The series that it matches.
    pub series: usize,
    /// The nodes that have not answered, or have not stored a change.
    pub missing: Vec<NodeId>,
    /// Always empty. It stays in the answers for the clients of 0.9.0.
    pub too_old: Vec<NodeId>,
    /// The nodes that have a threshold of their own with its id.
    pub overridden: Vec<NodeId>,
}

impl MetricTable {
    /// The thresholds of this node and of the mesh, by id. Of two with one id, the first is in force here.
    pub fn thresholds(&self) -> Vec<Threshold> {
        let mut all = Vec::from_iter(self.node.tables().engine.thresholds().cloned());
        all.sort_by(|one, other| one.rule.id.cmp(&other.rule.id));
        all
    }

    /// The [thresholds](Self::thresholds) with what they match. If the mesh has any, it asks all nodes, for up to a second.
    pub async fn thresholds_with_reach(&self) -> Vec<(Threshold, ThresholdReach)> {
        let (node, all) = (&self.node, self.thresholds());
        let (mut counts, mut unanswered) = (
            BTreeMap::from([(node.id().clone(), node.count())]),
            ThresholdReach::default(),
        );
        if let Some(mesh) = node
            .mesh()
            .filter(|_| all.iter().any(|it| it.scope == ThresholdScope::Mesh))
        {
            let (answers, failures) = mesh.ask_all(&COUNT, mesh.others(), &()).all().await;
            counts.extend(answers);
            for (other, why) in failures {
                match why {
                    NoAnswer::Away if mesh.is_ephemeral(&other) => {}
                    _ => unanswered.missing.push(other),
                }
            }
        }
        Vec::from_iter(all.into_iter().map(|threshold| {
            let is_of_mesh = threshold.scope == ThresholdScope::Mesh;
            let mut reach = if is_of_mesh {
                unanswered.clone()
            } else {
                ThresholdReach::default()
            };
            for (other, counts) in counts.iter().filter(|(other, _)| is_of_mesh || *other == node.id()) {
                match counts.get(&threshold.rule.id) {
                    Some(count) if count.scope == threshold.scope => reach.series += count.series,
                    Some(_) => reach.overridden.push(other.clone()),
                    None => reach.missing.push(other.clone()),
                }
            }
            (threshold, reach)
        }))
    }

    /// Sets a threshold whose labels are checked. For the mesh, call [`confirm`](Self::confirm) next.
    ///
    /// # Errors
    /// The rule is invalid, or there are too many. Nothing has changed then.
    pub fn set(&self, threshold: Threshold) -> Result<(), AddRuleError> {
        if threshold.scope != ThresholdScope::Mesh {
            return self.node.tables().engine.add(threshold);
        }
        threshold.rule.check()?;
        let (node, id, known) = (&self.node, &threshold.rule.id, self.thresholds());
        if known
            .iter()
            .filter(|it| it.scope == ThresholdScope::Mesh && it.rule.id != *id)
            .count()
            >= MAX_RULES
        {
            return Err(AddRuleError::Full);
        }
        node.uses.uses.put(&key_of(id), Some(json!(threshold)), node);
        // Somebody has tried the threshold at this node first.
        if known
            .iter()
            .any(|it| it.scope == ThresholdScope::Node && it.rule.id == *id)
        {
            node.tables().engine.remove(id);
        }
        Ok(())
    }

    /// Deletes a threshold of the mesh. Call [`confirm`](Self::confirm) next.
    pub fn remove_from_mesh(&self, id: &str) {
        self.node.uses.uses.put(&key_of(id), None, &self.node);
    }

    /// Has all nodes store the change of a threshold of the mesh, and waits for up to 3 s.
    pub async fn confirm(&self, id: &str) -> ThresholdReach {
        let (node, records) = (&self.node, &self.node.uses.uses);
        let record = records.read().register().record(&key_of(id)).cloned();
        let Some(record) = record else {
            return ThresholdReach::default();
        };
        let unconfirmed = records.enforce(record, node).await;
        let mut reach = ThresholdReach::default();
        if node.is_deleted_from_mesh(id) {
            // Absent nodes cannot end their alerts.
            node.end_alerts_of(id, |alert| scope_of(alert) == Some(ThresholdScope::Mesh));
        } else {
            let mut all = self.thresholds_with_reach().await.into_iter();
            reach = all.rfind(|(it, _)| it.rule.id == id).map_or(reach, |(_, reach)| reach);
        }
        reach.missing = unconfirmed.missing;
        reach
    }

    /// Ends the alerts that a threshold has left behind when it ended with this node. Returns whether there were any.
    pub fn end_alerts_of(&self, id: &str) -> bool {
        self.node.end_alerts_of(id, |alert| alert.reporter == *self.node.id())
    }
}

impl MetricsPart {
    pub(crate) fn add_threshold(&self, rule: ThresholdRule) -> Result<(), AddRuleError> {
        let scope = ThresholdScope::Node;
        self.tables().engine.add(Threshold { rule, scope })
    }

    /// A threshold of the mesh with that id takes over, with the alerts.
    pub(crate) fn remove_threshold(&self, id: &str) -> bool {
        let mut tables = self.tables();
        let existed = tables.engine.remove(id).is_some();
        if tables.engine.threshold(id).is_none() {
            self.table().end_alerts_of(id);
        }
        existed
    }

    /// The rules of this node, without those of the mesh.
    pub(crate) fn thresholds(&self) -> Vec<ThresholdRule> {
        let own = self
            .table()
            .thresholds()
            .into_iter()
            .filter(|it| it.scope != ThresholdScope::Mesh);
        own.map(|threshold| threshold.rule).collect()
    }

    /// Applies the differences between two configurations. Thresholds that were set at run time stay, unless the newer
    /// configuration changes one with the same id.
    pub(crate) fn apply_thresholds(&self, old: &IntegrationSettings, new: &IntegrationSettings) {
        let (old, new) = (configured(old), configured(new));
        for gone in old
            .iter()
            .filter(|it| !new.iter().any(|other| other.rule.id == it.rule.id))
        {
            self.remove_threshold(&gone.rule.id);
        }
        for threshold in new.into_iter().filter(|it| !old.contains(it)) {
            // A configuration that has passed its check has no invalid rule.
            if let Err(err) = self.tables().engine.add(threshold) {
                tracing::warn!(%err, "threshold rule ignored");
            }
        }
    }

    /// False for a threshold that this node merely has not heard of.
    pub(super) fn is_deleted_from_mesh(&self, id: &str) -> bool {
        let known = self.uses.uses.read();
        known
            .register()
            .record(&key_of(id))
            .is_some_and(|record| record.value.is_none())
    }

    pub(super) fn answer_counts(&self) {
        if let (Some(mesh), node) = (self.mesh(), self.clone()) {
            mesh.answer(&COUNT, move |()| ready(Some(node.count())));
        }
    }

    fn count(&self) -> Counts {
        let (series, in_force) = (self.series(), self.table().thresholds());
        let mut ids = BTreeSet::new();
        let in_force = in_force.iter().filter(|it| ids.insert(&it.rule.id));
        Counts::from_iter(in_force.map(|threshold| {
            let series = series.iter().filter(|series| threshold.applies_to(&series.id)).count();
            (
                threshold.rule.id.clone(),
                Count {
                    scope: threshold.scope,
                    series,
                },
            )
        }))
    }
}

fn key_of(id: &str) -> String {
    format!("{THRESHOLDS}{id}")
}

fn configured(settings: &IntegrationSettings) -> Vec<Threshold> {
    Vec::from_iter(settings.thresholds.iter().map(|rule| Threshold {
        rule: rule.clone(),
        scope: ThresholdScope::Config,
    }))
}
