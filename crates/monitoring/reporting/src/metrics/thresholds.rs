//! Sets, lists and deletes thresholds. Those of the mesh are records in the register of silences.
//!
//! A threshold that an operator sets at one node is [stored](super::stored) there. It hides the thresholds that the mesh and
//! the configuration have under its id, until one of these changes.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::time::Duration;

use bellwether_config::IntegrationSettings;
use bellwether_mesh::{Lane, NoAnswer, RegisterState, Subject};
use bellwether_message::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::alerting::scope_of;
use super::stored::OwnThreshold;
use super::{MetricTable, MetricsPart, Tables};
use crate::rules::threshold::{AddRuleError, MAX_RULES, Threshold, ThresholdRule, ThresholdScope};

/// First part of the keys in the register.
const THRESHOLDS: &str = "threshold/";
/// Time after its start in which a node may still lack records of the mesh.
const RECORDS_KNOWN_WITHIN: Duration = Duration::from_secs(10);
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

    /// Sets a threshold whose labels are checked. For the mesh, call [`confirm`](Self::confirm) next, and otherwise
    /// [`stored`](Self::stored).
    ///
    /// # Errors
    /// The rule is invalid, or there are too many. Nothing has changed then.
    pub fn set(&self, threshold: Threshold) -> Result<(), AddRuleError> {
        if threshold.scope != ThresholdScope::Mesh {
            return self.node.set_own(threshold);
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
        // Somebody has tried the threshold at this node first. It ends also if the record of the mesh stays as it is.
        let mut tables = node.tables();
        if tables
            .engine
            .threshold(id)
            .is_some_and(|it| it.scope == ThresholdScope::Node)
        {
            node.end_own(&mut tables, id);
        }
        Ok(())
    }

    /// Waits until the changes of this node's own thresholds are on its disk.
    ///
    /// # Errors
    /// Why they are not. They are in force, and the node goes on trying.
    pub async fn stored(&self) -> Result<(), String> {
        self.node.state.stored.stored().await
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
    /// Adds the threshold of a program. It is not stored, or it would outlast its removal from the program.
    pub(crate) fn add_threshold(&self, rule: ThresholdRule) -> Result<(), AddRuleError> {
        let id = rule.id.clone();
        let scope = ThresholdScope::Node;
        let mut tables = self.tables();
        tables.engine.add(Threshold { rule, scope })?;
        self.state.stored.put(&id, None, self);
        Ok(())
    }

    /// A threshold of the mesh with that id takes over, with the alerts.
    pub(crate) fn remove_threshold(&self, id: &str) -> bool {
        let mut tables = self.tables();
        let existed = tables.engine.remove(id).is_some();
        self.state.stored.put(id, None, self);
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

    /// Puts in force the thresholds of the configuration, and the stored thresholds. Call it once, at the start.
    pub(crate) fn restore_thresholds(&self, settings: &IntegrationSettings) {
        // Not `tables()`: the stored thresholds have to be in force before they are compared with those of the mesh.
        let mut tables = self.state.tables.lock();
        tables.configured = configured(settings);
        for threshold in configured(settings) {
            tables.add_checked(threshold);
        }
        for (id, own) in self.state.stored.all() {
            if own.configured == tables.configured(&id) {
                tables.add_checked(own.threshold);
            } else {
                tracing::info!(
                    threshold = id,
                    "a change of the configuration ends a threshold of this node"
                );
                self.state.stored.put(&id, None, self);
            }
        }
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
        let mut tables = self.tables();
        for threshold in new.iter().filter(|it| !old.contains(it)) {
            self.state.stored.put(&threshold.rule.id, None, self);
            tables.add_checked(threshold.clone());
        }
        tables.configured = new;
    }

    /// Gives the engine the present thresholds of the mesh, and ends the stored thresholds that would hide a later one.
    pub(super) fn follow_mesh(&self, tables: &mut Tables) {
        let known = self.uses.uses.read();
        let changes = known.register().changes();
        if tables.shared_at.replace(changes) == Some(changes) {
            return;
        }
        let mut shared = BTreeMap::from_iter(known.register().all::<Threshold>(THRESHOLDS));
        shared.retain(|_, it| it.rule.check().is_ok());
        let version_of = |id: &String| Some((id.clone(), known.register().record(&key_of(id))?.version));
        let versions = BTreeMap::from_iter(shared.keys().filter_map(version_of));
        drop(known);
        tables.engine.share(shared);
        if versions.is_empty() {
            return;
        }
        for (id, own) in self.state.stored.all() {
            if versions.get(&id).is_some_and(|version| *version > own.mesh_version) {
                tracing::info!(
                    threshold = id,
                    "a later threshold of the mesh ends a threshold of this node"
                );
                self.end_own(tables, &id);
            }
        }
    }

    fn set_own(&self, threshold: Threshold) -> Result<(), AddRuleError> {
        let id = threshold.rule.id.clone();
        let mesh_version = self.hidden_version(&id);
        let mut tables = self.tables();
        tables.engine.add(threshold.clone())?;
        let own = OwnThreshold {
            threshold,
            configured: tables.configured(&id),
            mesh_version,
        };
        self.state.stored.put(&id, Some(own), self);
        Ok(())
    }

    /// The last version of the mesh's record that is older than a threshold that is set now.
    fn hidden_version(&self, id: &str) -> u64 {
        let is_apart = self.mesh().is_some_and(|mesh| !mesh.has_joined() || mesh.is_cut_off());
        let may_be_behind = is_apart || self.uptime() < RECORDS_KNOWN_WITHIN;
        // A version is at least the time of its change. The clocks decide only about records that this node cannot know.
        let by_clock = match may_be_behind {
            true => u64::try_from(self.now().as_millis() - 1).unwrap_or(0),
            false => 0,
        };
        let known = self.uses.uses.read();
        let record = known.register().record(&key_of(id));
        record.map_or(0, |record| record.version).max(by_clock)
    }

    /// Ends a threshold that was set at this node. The configuration's applies again, as it would after a restart.
    fn end_own(&self, tables: &mut Tables, id: &str) {
        self.state.stored.put(id, None, self);
        match tables.configured(id) {
            Some(configured) => tables.add_checked(configured),
            None => drop(tables.engine.remove(id)),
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

impl Tables {
    fn configured(&self, id: &str) -> Option<Threshold> {
        self.configured.iter().find(|it| it.rule.id == id).cloned()
    }

    /// Adds a threshold that has passed its check before. Only the limit on their number can refuse it.
    fn add_checked(&mut self, threshold: Threshold) {
        let id = threshold.rule.id.clone();
        if let Err(err) = self.engine.add(threshold) {
            tracing::warn!(threshold = id, %err, "threshold rule ignored");
        }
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
