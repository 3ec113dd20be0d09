//! The state of a node, which it publishes to the whole mesh every second while there is a subscription to it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::views::group_figures::GroupFigures;
use crate::views::member::{ClientInfo, Member};
use crate::views::report::{HistoryReport, OwnProblem};
use crate::views::zone::OtherZone;
use crate::{Epoch, Instance, NodeId, Pattern, Timestamp, ZoneName};

/// The state of one node at one moment. Counts are totals since the node started. For a rate, divide the difference of
/// two counts by the difference of `uptime_ms`, both from snapshots of the same node and epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot<
    Text = String,
    Count = u64,
    Node = Member,
    Lane = LaneSnapshot,
    Counts = InstanceSnapshot,
    Process = Option<ProcessSnapshot>,
> {
    /// Name of the node.
    pub node: NodeId,
    /// Epoch of the node: a number that rises with each start.
    pub epoch: Epoch,
    /// Version of the node's program.
    #[serde(default)]
    pub version: Text,
    /// When the snapshot was taken, by the clock of that node.
    pub at: Timestamp,
    /// How long the node had been running, by a monotonic clock.
    pub uptime_ms: u64,
    /// Whether it has joined its mesh.
    #[serde(default)]
    pub ready: bool,
    /// Whether the node has a cluster secret, and so signs messages. Without one there is no mesh either.
    #[serde(default)]
    pub signed: bool,
    /// UDP address on which it listens for other nodes; `None` without a mesh.
    pub address: Option<String>,
    /// Former names of the node for which something is stored in its data directory that it does not serve.
    #[serde(default)]
    pub former_names: Vec<NodeId>,
    /// Nodes of another mesh that has joined this one by mistake, also those that have left within a week.
    #[serde(default)]
    pub foreign_nodes: Vec<ForeignNode>,
    /// Members that have failed and not returned, also those that are no longer listed.
    #[serde(default)]
    pub missing_nodes: Vec<NodeId>,
    /// Members that the node knows, including itself, without those of other zones.
    #[serde(default = "Vec::new")]
    pub members: Vec<Node>,
    /// Zone of the node, if it has one. Snapshots stay in their zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<ZoneName>,
    /// The other zones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_zones: Vec<OtherZone>,
    /// Members without a zone, if the node has one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_zone: Vec<NodeId>,
    /// The setting of this name; `None` if the node serves no NATS clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nats_own_subjects: Option<bool>,
    /// Links that the node has opened.
    #[serde(default = "Vec::new")]
    pub links: Vec<Link<Lane>>,
    /// All ten instances.
    #[serde(default = "Vec::new")]
    pub instances: Vec<Counts>,
    /// Resources used by the process of the node.
    pub process: Process,
    /// Alerts that are neither acknowledged nor cleared, as far as the node knows.
    #[serde(default)]
    pub open_alerts: Count,
    /// What is wrong with the node, in up to four texts: alerts about it, problems with its disk, missing links.
    #[serde(default)]
    pub problems: Vec<String>,
    /// The work groups by name, as far as they concern messages that the node has published.
    #[serde(default)]
    pub groups: BTreeMap<String, GroupFigures>,
    /// The problems that the other fields do not show. Only in snapshots that the node publishes.
    #[serde(default)]
    pub own_problems: Vec<OwnProblem>,
    /// Number of the known alerts above `info` that are not over. `None` from a node that collects no alerts or has not read
    /// them yet.
    pub ongoing_alerts: Option<usize>,
    /// The running peers with which a link is carried, each with the carriers that lead to it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub carried: BTreeMap<NodeId, Vec<NodeId>>,
    /// Some pairs of other zones that have never reached each other. Only in snapshots that the node publishes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub zones_apart: Vec<[ZoneName; 2]>,
    /// `None` from a node that keeps no history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<HistoryReport>,
    /// The memory that it may use: the limit of its unit or container, or that of its host.
    pub usable_memory_bytes: Option<u64>,
    /// The nodes of a release before 0.9.0 that it has refused in the last minutes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused_as_too_old: Vec<NodeId>,
}

/// A node that came from another mesh.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignNode {
    /// Name of the node.
    pub node: NodeId,
    /// The node that has founded its mesh.
    pub founder: NodeId,
    /// When it was first met.
    pub since: Timestamp,
}

/// A link from one node to a peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link<Lane = LaneSnapshot> {
    /// Node that it leads to.
    pub peer: NodeId,
    /// Round-trip time in microseconds, measured on the urgent lane.
    #[serde(default)]
    pub round_trip_us: u64,
    /// Open connections of the link.
    #[serde(default = "Vec::new")]
    pub lanes: Vec<Lane>,
}

/// One connection of a link. Totals count from its opening.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneSnapshot<Text = String, Size = u64> {
    /// `urgent`, `events` or `bulk`.
    pub lane: Text,
    /// Bytes sent.
    #[serde(default)]
    pub sent_bytes: u64,
    /// Bytes received.
    #[serde(default)]
    pub received_bytes: u64,
    /// Packets that were lost, and whose content was sent again.
    #[serde(default)]
    pub lost_packets: u64,
    /// Congestion window: bytes that may be in flight.
    #[serde(default)]
    pub congestion_window_bytes: u64,
    /// Largest packet that the path is known to carry, in bytes.
    #[serde(default)]
    pub mtu_bytes: Size,
}

/// One instance on one node: the changing fields of an [`InstanceInfo`](crate::views::InstanceInfo), and some limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceSnapshot<Text: Ord = String, Count = u64> {
    /// The instance.
    pub instance: Instance,
    /// Messages accepted from local publishers.
    #[serde(default)]
    pub published: u64,
    /// Messages delivered to local subscriptions, once per subscription.
    #[serde(default)]
    pub delivered: u64,
    /// Messages sent to peers, once per peer.
    #[serde(default)]
    pub forwarded: u64,
    /// Messages accepted from peers.
    #[serde(default)]
    pub received: u64,
    /// Messages dropped or refused, by reason.
    #[serde(default)]
    pub dropped: BTreeMap<Text, u64>,
    /// Local subscriptions.
    #[serde(default)]
    pub subscriptions: Count,
    /// Messages that wait in the buffers of these subscriptions.
    #[serde(default)]
    pub queue_messages: Count,
    /// Messages in the longest of these buffers.
    #[serde(default)]
    pub deepest_queue_messages: Count,
    /// Fill level of the fullest buffer in percent, by messages or by bytes, whichever is higher.
    #[serde(default)]
    pub fullest_queue_percent: Count,
    /// Most messages that one buffer holds.
    #[serde(default)]
    pub queue_limit_messages: Count,
    /// Messages in the backlog, which is kept for peers and replays.
    #[serde(default)]
    pub backlog_messages: Count,
    /// Size of these messages, in bytes.
    #[serde(default)]
    pub backlog_bytes: Count,
    /// Most messages in the backlog.
    #[serde(default)]
    pub backlog_limit_messages: Count,
    /// Size on disk in bytes; `None` if messages are kept in memory.
    #[serde(default)]
    pub stored_bytes: Option<u64>,
    /// When the oldest message on disk was published.
    #[serde(default)]
    pub stored_since: Option<Timestamp>,
    /// Why messages are not on disk although they should be: `full`, `unwritable`, `failed`, `behind` or `in_memory`.
    /// `unreadable` if they are there, but cannot be read.
    #[serde(default)]
    pub storage_problem: Option<Text>,
    /// The subscription that is furthest behind; `None` if all buffers are empty.
    pub worst: Option<WorstSubscriber<Count>>,
}

/// A subscription that is behind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorstSubscriber<Count = u64> {
    /// Patterns of the subscription.
    #[serde(default)]
    pub patterns: Vec<Pattern>,
    /// Messages that wait in its buffer.
    #[serde(default)]
    pub queue_messages: Count,
    /// The client that has subscribed, if it did so through a listener of the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<ClientInfo>,
}

/// Resources used by the process of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessSnapshot {
    /// CPU time since the start of the process, in milliseconds.
    #[serde(default)]
    pub cpu_ms: u64,
    /// Resident memory; `None` if the system does not report it.
    pub resident_bytes: Option<u64>,
    /// Open files and sockets; `None` if the system does not report them.
    pub open_files: Option<u64>,
}
