//! The latest snapshots of all nodes, and the rates between them. Pure: time is passed in.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_client::{InstanceSnapshot, Member, OtherZone, Snapshot};
use bellwether_message::views::HostList;
use bellwether_message::views::roster::{LifeState, ListedLife, Liveness};
use bellwether_message::{Instance, NodeId, Severity};
use bellwether_problems::{Facts, Judged, Judgement, Kind, judge};
use tokio::time::Instant;

/// Time without a snapshot after which a node counts as silent. Nodes send one every second.
pub(super) const SILENT_AFTER: Duration = Duration::from_secs(4);
/// Time without a snapshot after which a node is removed, if no other node knows it.
const REMOVED_AFTER: Duration = Duration::from_secs(60);

/// All nodes that have sent a snapshot.
#[derive(Debug, Default)]
pub(super) struct Mesh {
    nodes: BTreeMap<NodeId, NodeSnapshots>,
    /// Has the reports of the nodes that are not silent.
    pub(super) facts: Facts,
    pub(super) judgement: Judgement,
    pub(super) hosts: HostList,
}

/// The last snapshots of a node.
#[derive(Debug)]
pub(super) struct NodeSnapshots {
    pub(super) latest: Snapshot,
    /// The snapshot before the latest, if it is of the same epoch.
    previous: Option<Snapshot>,
    received_at: Instant,
}

impl Mesh {
    /// Stores a snapshot. One that is older than the latest of its node is ignored.
    pub(super) fn update(&mut self, report: Snapshot, now: Instant) {
        let snapshot = report.clone();
        let previous = match self.nodes.remove(&snapshot.node) {
            Some(known) if is_newer(&known.latest, &snapshot) => {
                (known.latest.epoch == snapshot.epoch).then_some(known.latest)
            }
            Some(known) => {
                self.nodes.insert(snapshot.node, known);
                return;
            }
            None => None,
        };
        let known = NodeSnapshots {
            previous,
            received_at: now,
            latest: snapshot,
        };
        self.facts.reports.insert(known.latest.node.clone(), report);
        self.nodes.insert(known.latest.node.clone(), known);
        self.remove_stale(now);
    }

    /// All nodes, by name.
    pub(super) fn nodes(&self) -> impl Iterator<Item = &NodeSnapshots> {
        self.nodes.values()
    }

    /// The nodes that are shown with their snapshots, by name: all but the [absent](Self::absent) and the forgotten.
    pub(super) fn present(&self, now: Instant) -> impl Iterator<Item = &NodeSnapshots> {
        self.nodes().filter(
            move |known| match self.facts.roster.lives.of(known.latest.node.as_str()) {
                Some(life) => !self.is_away(life),
                None => self.facts.roster.lives.all.is_empty() || !known.is_silent(now),
            },
        )
    }

    /// The members that are shown without figures: stopped, ephemeral and down, or down for so long that no node lists them.
    pub(super) fn absent(&self) -> impl Iterator<Item = &ListedLife> {
        self.facts.roster.lives.near().filter(|life| self.is_away(life))
    }

    fn is_away(&self, life: &ListedLife) -> bool {
        let known = self.nodes.get(&life.node);
        let is_listed = || {
            let mut members = self.nodes().flat_map(|known| &known.latest.members);
            known.is_some() || members.any(|member| member.node == life.node)
        };
        let is_back = known.is_some_and(|known| known.latest.epoch > life.epoch);
        life.is_absent() && !is_back && (life.state == LifeState::Stopped || life.is_ephemeral || !is_listed())
    }

    /// `stopping` or `retiring`, if that is the state of this epoch of a node.
    pub(super) fn parting(&self, node: &Snapshot) -> Option<&str> {
        let life = self.facts.roster.lives.of(node.node.as_str())?;
        (life.is_parting() && life.epoch >= node.epoch).then_some(life.state.name())
    }

    /// The nodes that are not silent, by name. The last counters of silent ones are out of date.
    pub(super) fn reporting(&self, now: Instant) -> impl Iterator<Item = &NodeSnapshots> {
        self.nodes.values().filter(move |known| !known.is_silent(now))
    }

    /// The other zones, as the first node that knows any sees them.
    pub(super) fn other_zones(&self, now: Instant) -> &[OtherZone] {
        let mut known = self.reporting(now).map(|known| known.latest.other_zones.as_slice());
        known.find(|zones| !zones.is_empty()).unwrap_or_default()
    }

    /// Judges what is known now.
    pub(super) fn judge(&mut self, now: Instant) {
        self.facts
            .reports
            .retain(|node, _| self.nodes.get(node).is_some_and(|known| !known.is_silent(now)));
        self.judgement = judge(&self.facts);
    }

    /// The problems, without notes.
    pub(super) fn problems(&self) -> impl Iterator<Item = &Judged> {
        self.judgement
            .problems
            .iter()
            .filter(|problem| problem.severity > Severity::Info)
    }

    /// The problems that follow from no other, worst first. Missing answers count only after `has_waited` for them.
    pub(super) fn shown_problems(&self, has_waited: bool) -> Vec<Judged> {
        self.problems()
            .filter(|problem| problem.follows.is_none())
            .filter(|problem| has_waited || !matches!(problem.kind, Kind::NodeSilent | Kind::NotChecked))
            .cloned()
            .collect()
    }

    /// Members that have sent no snapshot and are not [absent](Self::absent), each as the first node that knows it sees it.
    pub(super) fn unreported(&self) -> BTreeMap<&NodeId, &Member> {
        let mut unreported = BTreeMap::new();
        for member in self.nodes.values().flat_map(|known| &known.latest.members) {
            if !self.nodes.contains_key(&member.node) {
                unreported.entry(&member.node).or_insert(member);
            }
        }
        for life in self.absent() {
            unreported.remove(&life.node);
        }
        unreported
    }

    /// The worst state in which other nodes see a member.
    pub(super) fn worst_state(&self, node: &NodeId) -> Option<Liveness> {
        let others = self.nodes.values().filter(|known| known.latest.node != *node);
        let seen = others
            .flat_map(|known| &known.latest.members)
            .filter(|member| member.node == *node);
        seen.map(Member::liveness).max()
    }

    fn remove_stale(&mut self, now: Instant) {
        let known: BTreeSet<NodeId> = self
            .nodes
            .values()
            .filter(|known| !known.is_silent(now))
            .flat_map(|known| known.latest.members.iter().map(|member| member.node.clone()))
            .collect();
        self.nodes
            .retain(|node, of| known.contains(node) || now.saturating_duration_since(of.received_at) < REMOVED_AFTER);
    }
}

fn is_newer(known: &Snapshot, snapshot: &Snapshot) -> bool {
    (snapshot.epoch, snapshot.uptime_ms) > (known.epoch, known.uptime_ms)
}

impl NodeSnapshots {
    pub(super) fn is_silent(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.received_at) >= SILENT_AFTER
    }

    /// Growth of a counter between the last two snapshots, per second.
    pub(super) fn rate(&self, total: impl Fn(&Snapshot) -> u64) -> Option<f64> {
        let previous = self.previous.as_ref()?;
        let ms = self
            .latest
            .uptime_ms
            .checked_sub(previous.uptime_ms)
            .filter(|ms| *ms > 0)?;
        // The total may shrink, since the counters of a lane disappear with its connection.
        let grown = total(&self.latest).saturating_sub(total(previous));
        Some(grown as f64 * 1_000.0 / ms as f64)
    }

    /// Like [`rate`](Self::rate), for a counter of one instance.
    pub(super) fn instance_rate(&self, instance: Instance, total: impl Fn(&InstanceSnapshot) -> u64) -> Option<f64> {
        self.rate(|snapshot| of_instance(snapshot, instance).map_or(0, &total))
    }

    pub(super) fn instance(&self, instance: Instance) -> Option<&InstanceSnapshot> {
        of_instance(&self.latest, instance)
    }
}

fn of_instance(snapshot: &Snapshot, instance: Instance) -> Option<&InstanceSnapshot> {
    snapshot.instances.iter().find(|of| of.instance == instance)
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// A snapshot of a node that has published `published` alerts.
    pub(in crate::commands::operating::top) fn snapshot(
        node: &str,
        epoch: u64,
        uptime_ms: u64,
        published: u64,
    ) -> Snapshot {
        let members: Vec<Value> = ["a", "b"]
            .map(|member| {
                let state = if member == node { "self" } else { "alive" };
                json!({
                    "node": member, "epoch": 1, "address": format!("{member}:7400"), "state": state, "in": true,
                    "out": true, "version": "0.1.0",
                })
            })
            .into();
        let json = json!({
            "node": node, "epoch": epoch, "version": "0.1.0", "at": "2026-11-22T03:00:00.000Z", "uptime_ms": uptime_ms,
            "ready": true, "signed": true, "address": format!("{node}:7400"), "members": members,
            "links": [{
                "peer": if node == "a" { "b" } else { "a" }, "round_trip_us": 210,
                "lanes": [{
                    "lane": "urgent", "sent_bytes": published * 100, "received_bytes": 7, "lost_packets": published / 100,
                    "congestion_window_bytes": 12_000, "mtu_bytes": 1452,
                }],
            }],
            "instances": [{
                "instance": "alerts", "published": published, "delivered": published * 2, "forwarded": published,
                "received": 0, "dropped": {"slow_subscriber": published / 10}, "subscriptions": 2,
                "queue_messages": 12, "deepest_queue_messages": 9, "fullest_queue_percent": 90, "queue_limit_messages": 10, "backlog_messages": 5,
                "backlog_bytes": 2_048, "backlog_limit_messages": 100,
                "worst": {
                    "patterns": ["system_alerts:*"], "queue_messages": 9,
                    "client": {"address": "10.0.0.7:4000", "user": "cron"},
                },
            }, {
                "instance": "events", "published": 0, "delivered": 0, "forwarded": 0, "received": 0, "dropped": {},
                "subscriptions": 0, "queue_messages": 0, "deepest_queue_messages": 0, "queue_limit_messages": 10,
                "backlog_messages": 0, "backlog_bytes": 0, "backlog_limit_messages": 100, "worst": null,
            }],
            "process": {"cpu_ms": uptime_ms / 4, "resident_bytes": 33_554_432, "open_files": 31}, "open_alerts": 1,
            "groups": {"mail": {
                "pending": 4, "unacknowledged": 1, "acknowledged": published, "oldest": "2026-11-22T02:59:00.000Z",
                "retention_used": 0.6, "workers": 3,
            }},
        });
        serde_json::from_value(json).unwrap()
    }

    /// Two nodes with two snapshots each, a second apart.
    pub(in crate::commands::operating::top) fn mesh(now: Instant) -> Mesh {
        let mut mesh = Mesh::default();
        for node in ["a", "b"] {
            mesh.update(snapshot(node, 1, 1_000, 100), now);
            mesh.update(snapshot(node, 1, 2_000, 150), now);
        }
        mesh
    }

    /// Judges with the members that `a` knows.
    pub(in crate::commands::operating::top) fn judged(mut mesh: Mesh, now: Instant) -> Mesh {
        mesh.facts.roster.members = serde_json::from_value(json!(snapshot("a", 1, 1, 0).members)).unwrap();
        mesh.judge(now);
        mesh
    }

    fn published(snapshot: &Snapshot) -> u64 {
        snapshot.instances.iter().map(|instance| instance.published).sum()
    }

    #[test]
    fn a_rate_uses_the_counters_and_the_uptime_of_one_epoch() {
        let now = Instant::now();
        let node = NodeId::new("a").unwrap();
        let mut mesh = Mesh::default();
        let rate = |mesh: &Mesh| mesh.nodes[&node].rate(published);
        mesh.update(snapshot("a", 1, 1_000, 100), now);
        assert_eq!(rate(&mesh), None);
        mesh.update(snapshot("a", 1, 3_000, 500), now);
        assert_eq!(rate(&mesh), Some(200.0));
        assert_eq!(
            mesh.nodes[&node].instance_rate(Instance::Alerts, |of| of.delivered),
            Some(400.0)
        );
        assert_eq!(
            mesh.nodes[&node].instance_rate(Instance::Audit, |of| of.delivered),
            Some(0.0)
        );
        // A late or repeated snapshot changes nothing.
        mesh.update(snapshot("a", 1, 3_000, 900), now);
        mesh.update(snapshot("a", 1, 2_000, 900), now);
        assert_eq!(rate(&mesh), Some(200.0));
        // A new epoch counts from 0.
        mesh.update(snapshot("a", 2, 500, 10), now);
        assert_eq!(rate(&mesh), None);
        mesh.update(snapshot("a", 1, 9_000, 900), now);
        mesh.update(snapshot("a", 2, 1_500, 12), now);
        assert_eq!(rate(&mesh), Some(2.0));
    }

    #[test]
    fn a_silent_node_is_shown_while_another_node_knows_it() {
        let start = Instant::now();
        let [a, b, c] = ["a", "b", "c"].map(|node| NodeId::new(node).unwrap());
        let mut mesh = Mesh::default();
        mesh.update(snapshot("a", 1, 1_000, 0), start);
        assert_eq!(mesh.unreported().into_keys().collect::<Vec<_>>(), [&b]);
        mesh.update(snapshot("b", 1, 1_000, 0), start);
        mesh.update(snapshot("c", 1, 1_000, 0), start);
        assert_eq!((mesh.nodes().count(), mesh.unreported().len()), (3, 0));
        assert_eq!(
            (mesh.worst_state(&b), mesh.worst_state(&c)),
            (Some(Liveness::Alive), None)
        );
        let later = start + SILENT_AFTER;
        mesh.update(snapshot("a", 1, 5_000, 0), later);
        let is_silent = |mesh: &Mesh, node| mesh.nodes[node].is_silent(later);
        assert!(is_silent(&mesh, &b) && !is_silent(&mesh, &a));
        mesh.update(snapshot("a", 1, 61_000, 0), start + REMOVED_AFTER);
        assert!(mesh.nodes.contains_key(&b), "a still knows it");
        assert!(!mesh.nodes.contains_key(&c));
    }
}
