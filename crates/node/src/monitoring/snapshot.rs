//! Snapshots of a node, from which any node can show the whole mesh.

use std::time::Duration;

use bellwether_mesh::{GossipFigures, LaneFigures, LinkFigures, Member, MemberState, Mesh, TunnelFigures};
use bellwether_message::{Draft, Instance, NodeId, Topic};
use bellwether_problems::own::Drops;
use bellwether_reporting::alerts::AlertState;
use bellwether_reporting::{InstanceInfo, usable_memory};

use crate::internals::Internals;
use crate::monitoring::os_process::ProcessFigures;
use crate::node::Node;

/// Topic of all snapshots, on the instance `diagnostics`. A node publishes its own on `$bw:snapshot:<node>`.
pub const SNAPSHOTS: &str = "$bw:snapshot";

/// Event tag of the snapshot messages.
const EVENT: &str = "node_snapshot";
/// Interval between two snapshots.
const INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which drops are counted while nobody wants snapshots, so that the first snapshot knows which are recent.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// Interval at which other zones are asked which zones they have never reached, while snapshots are wanted.
const ZONES_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum number of such pairs of zones in a snapshot. Further pairs are left out.
const MAX_ZONES_APART: usize = 32;

/// The state of a node at one moment. Totals count from the node's start, so that the difference of two snapshots of
/// one epoch gives a rate.
///
/// While there is a subscription to snapshots anywhere in the mesh (a pattern for [`SNAPSHOTS`]; `*` does not count),
/// every node publishes its own once a second, as JSON. A snapshot has about 4 KiB, plus 150 bytes for each
/// member.
pub type Snapshot = bellwether_message::views::Snapshot<&'static str, usize, Member, LaneRow, InstanceRow, ProcessRow>;

/// One link in a snapshot.
pub type LinkRow = bellwether_message::views::Link<LaneRow>;

/// One lane in a snapshot. Totals count from its opening.
pub type LaneRow = bellwether_message::views::LaneSnapshot<&'static str, u16>;

/// One instance in a snapshot: the changing fields of an [`InstanceInfo`], and some limits.
pub type InstanceRow = bellwether_message::views::InstanceSnapshot<&'static str, usize>;

/// The subscription that is furthest behind.
pub type WorstRow = bellwether_message::views::WorstSubscriber<usize>;

/// Resources used by the node's process, in a snapshot.
pub type ProcessRow = bellwether_message::views::ProcessSnapshot;

/// # Figures of links
impl Node {
    /// Measurements of the links that this node dialed and that are up, by peer. Empty without a mesh.
    pub fn links(&self) -> Vec<LinkFigures> {
        self.mesh().map(Mesh::links).unwrap_or_default()
    }

    /// Metrics of the tunnels of carried links.
    pub fn tunnels(&self) -> TunnelFigures {
        self.mesh().map(Mesh::tunnels).unwrap_or_default()
    }

    /// Gossip messages sent and received since the node started.
    pub fn gossip(&self) -> GossipFigures {
        self.mesh().map(Mesh::gossip).unwrap_or_default()
    }

    /// Takes a snapshot of this node.
    pub fn snapshot(&self) -> Snapshot {
        let process = ProcessFigures::now();
        let groups = self.group_figures();
        let (members, alerts) = (self.zone_members(), self.alerts().all());
        let open_alerts = alerts.iter().filter(|alert| alert.state == AlertState::Open).count();
        let problems = self.problems_of(&members, alerts).remove(self.id());
        let mut carried = self.mesh().map(Mesh::carried).unwrap_or_default();
        carried.retain(|peer, _| {
            members
                .iter()
                .any(|row| row.node == *peer && row.state != MemberState::Down)
        });
        Snapshot {
            node: self.id().clone(),
            epoch: self.epoch(),
            version: self.version(),
            at: self.broker().timestamp(),
            uptime_ms: self.uptime().as_millis() as u64,
            ready: self.readiness().ready,
            signed: self.is_signed(),
            address: self.listen_addr().map(|address| address.to_string()),
            former_names: self.former_names().to_vec(),
            foreign_nodes: self.reporting().foreign_nodes(),
            missing_nodes: self.reporting().missing_nodes(),
            members,
            zone: self.zone_of(self.id()),
            other_zones: self.other_zones(),
            without_zone: self.mesh().map(Mesh::members_without_zone).unwrap_or_default(),
            nats_own_subjects: self.monitoring().nats_own_subjects,
            links: self.links().into_iter().map(link_row).collect(),
            instances: self
                .instances()
                .into_iter()
                .map(|info| instance_row(self, info))
                .collect(),
            process: ProcessRow {
                cpu_ms: process.cpu.as_millis() as u64,
                resident_bytes: process.resident_bytes,
                open_files: process.open_files,
            },
            open_alerts,
            problems: problems.unwrap_or_default(),
            groups: groups
                .into_iter()
                .map(|(name, metrics)| (name.to_string(), metrics))
                .collect(),
            own_problems: Vec::new(),
            ongoing_alerts: self.alerts().count_ongoing(),
            carried,
            zones_apart: Vec::new(),
            history: self.history().map(|history| history.report()),
            usable_memory_bytes: usable_memory(),
            refused_as_too_old: self.mesh().into_iter().flat_map(Mesh::too_old).collect(),
        }
    }
}

impl Internals<'_> {
    /// For each living peer, the number of instances on which it has not confirmed yet that it sends everything
    /// subscribed to here.
    pub fn unconfirmed_instances(self) -> Vec<(NodeId, usize)> {
        self.node.mesh().map(Mesh::unconfirmed_instances).unwrap_or_default()
    }
}

/// Publishes snapshots of a node while they have subscribers, whether or not the integration is enabled.
pub(crate) async fn publish_on_request(node: Node) {
    let Ok(topic) = Topic::new(&format!("{SNAPSHOTS}:{}", node.id())) else {
        // Not expected: node ids are short enough for a topic.
        tracing::warn!("snapshots are disabled: the node id does not fit into a topic");
        return std::future::pending().await;
    };
    let mut ticks = node.reporting().interval(INTERVAL);
    let (mut drops, mut counted_at) = (Drops::default(), Duration::ZERO);
    let (mut zones_apart, mut zones_due_at) = (Vec::new(), Duration::ZERO);
    loop {
        ticks.tick().await;
        let is_wanted_elsewhere = |mesh: &Mesh| mesh.has_interested_peer(Instance::Diagnostics, topic.as_str());
        let is_wanted = node.broker().is_wanted(Instance::Diagnostics, topic.as_str())
            || node.mesh().is_some_and(is_wanted_elsewhere);
        if is_wanted || node.uptime() >= counted_at + IDLE_INTERVAL {
            counted_at = node.uptime();
            for info in node.instances() {
                for (reason, total) in info.dropped {
                    drops.on_total(info.instance, reason, total, counted_at);
                }
            }
        }
        if !is_wanted {
            continue;
        }
        if let Some(mesh) = node.mesh().filter(|_| node.uptime() >= zones_due_at) {
            zones_due_at = node.uptime() + ZONES_INTERVAL;
            zones_apart = mesh.zones_apart().await.into_iter().take(MAX_ZONES_APART).collect();
        }
        let mut snapshot = node.snapshot();
        snapshot.own_problems = node.own_problems(&snapshot, &drops);
        snapshot.zones_apart.clone_from(&zones_apart);
        match serde_json::to_string(&snapshot) {
            Ok(json) => {
                let draft = Draft::new(topic.clone(), EVENT).json(json);
                // Fails only while the node stops; the broker counts it.
                let _ = node.publish(Instance::Diagnostics, &draft);
            }
            Err(err) => tracing::warn!(%err, "cannot serialize a snapshot"),
        }
    }
}

fn link_row(link: LinkFigures) -> LinkRow {
    let round_trip = link.lanes.first().map(|lane| lane.round_trip).unwrap_or_default();
    LinkRow {
        peer: link.peer,
        round_trip_us: round_trip.as_micros() as u64,
        lanes: link.lanes.into_iter().map(lane_row).collect(),
    }
}

fn lane_row(lane: LaneFigures) -> LaneRow {
    LaneRow {
        lane: lane.lane.name(),
        sent_bytes: lane.sent_bytes,
        received_bytes: lane.received_bytes,
        lost_packets: lane.lost_packets,
        congestion_window_bytes: lane.congestion_window_bytes,
        mtu_bytes: lane.mtu_bytes,
    }
}

fn instance_row(node: &Node, info: InstanceInfo) -> InstanceRow {
    let worst = (info.deepest_queue_messages > 0)
        .then(|| worst(node, info.instance))
        .flatten();
    InstanceRow {
        instance: info.instance,
        published: info.published,
        delivered: info.delivered,
        forwarded: info.forwarded,
        received: info.received,
        dropped: info.dropped,
        subscriptions: info.subscriptions,
        queue_messages: info.queue_messages,
        deepest_queue_messages: info.deepest_queue_messages,
        fullest_queue_percent: info.fullest_queue_percent,
        queue_limit_messages: info.queue_limit_messages,
        backlog_messages: info.backlog_messages,
        backlog_bytes: info.backlog_bytes,
        backlog_limit_messages: info.backlog_limit_messages,
        stored_bytes: (info.storage == "disk").then_some(info.stored_bytes),
        stored_since: info.stored_since,
        storage_problem: info.storage_problem,
        worst,
    }
}

fn worst(node: &Node, instance: Instance) -> Option<WorstRow> {
    let subscribers = node.subscribers(Some(instance), None);
    let waiting = subscribers
        .into_iter()
        .filter_map(|subscriber| Some((subscriber.queue_messages?, subscriber)));
    let (queue_messages, worst) = waiting.max_by_key(|(messages, _)| *messages)?;
    Some(WorstRow {
        patterns: worst.patterns,
        queue_messages,
        client: worst.client,
    })
}
