//! A node: one running member of the mesh, with its local broker.

mod starting;
mod stopping;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Counters, NotStored, StorageProblem, StoreFigures, TopicCount};
use bellwether_config::Config;
use bellwether_mesh::{Member, Mesh, SeedStatus, own_member};
use bellwether_message::views::OtherZone;
use bellwether_message::{Epoch, Instance, MessageId, NodeId, Timestamp, ZoneName};
use bellwether_reporting::ReportingNode;

pub use self::starting::StartError;
use self::stopping::StopState;
pub use self::stopping::Stopped;
use crate::builder::NodeBuilder;
use crate::durable::Durable;
use crate::event_types::EventTypes;
use crate::internals::Internals;
use crate::messaging::Messaging;
use crate::monitoring::Monitoring;

/// A running node. Cheap to clone. It runs until [`shutdown`](Self::shutdown) or [`leave`](Self::leave), even when
/// every handle has been dropped.
///
/// Most programs only need its [`builder`](Self::builder) and its [`bus`](Self::bus). The further methods stand under headings.
#[derive(Debug, Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    messaging: Messaging,
    durable: Durable,
    monitoring: Monitoring,
    stop: StopState,
}

/// # This node and its mesh
impl Node {
    /// Returns a builder for a node with this id and defaults for all else: a free port of the loopback interface and
    /// no cluster secret.
    pub fn builder(name: NodeId) -> NodeBuilder {
        NodeBuilder::new(name)
    }

    /// Waits until a message that this node has published survives a crash and a power failure. In an instance in memory, it
    /// waits only for a message that a stream or work group needs, until that survives a crash. Cancel safe.
    ///
    /// # Errors
    /// [`NotStored`]: the message is published, but not on disk.
    pub async fn stored(&self, id: &MessageId) -> Result<(), NotStored> {
        self.broker().stored(id).await
    }

    /// Waits like [`stored`](Self::stored) for all messages that this node has published in an instance so far. Cancel
    /// safe.
    ///
    /// # Errors
    /// [`NotStored`], with the last of them.
    pub async fn all_stored(&self, instance: Instance) -> Result<(), NotStored> {
        self.broker().all_stored(instance).await
    }

    /// Whether this node keeps its messages of an instance on disk.
    pub fn is_on_disk(&self, instance: Instance) -> bool {
        self.broker().store(instance).is_some()
    }

    /// The size of an instance on disk, its syncs and its copies; `None` if it is kept in memory.
    pub fn store_figures(&self, instance: Instance) -> Option<StoreFigures> {
        self.broker().store(instance).map(|store| store.metrics())
    }

    /// Why messages of an instance cannot be stored at present, so that publishing fails.
    pub fn storage_problem(&self, instance: Instance) -> Option<StorageProblem> {
        self.broker().storage_problem(instance)
    }

    /// Largest payload in bytes that an instance accepts, by the configuration in force now.
    pub fn max_payload_bytes(&self, instance: Instance) -> usize {
        self.broker().max_payload_bytes(instance)
    }

    /// Applies the differences between two configurations that need no restart, as listed by [`Config::changes`]:
    /// instance limits, the timeouts of a stop, the integration with its reporters, alerts and thresholds. Settings that are
    /// equal in both keep their current value, even if it was changed at run time.
    ///
    /// Listeners, permissions and logging are not part of the node; the program applies those itself. `newer` must have
    /// passed [`Config::check`].
    pub fn take_over(&self, older: &Config, newer: &Config) {
        self.inner.stop.take_timeouts(newer);
        self.set_client_memory(newer);
        let settings = older.instances.iter().zip(&newer.instances);
        for (instance, (old, new)) in Instance::ALL.into_iter().zip(settings) {
            if old != new {
                self.broker().change_settings(instance, *new);
            }
        }
        ReportingNode::apply(self.reporting(), &older.integration, &newer.integration);
    }

    /// The message types that users have defined on `events`.
    pub fn event_types(&self) -> &EventTypes {
        &self.messaging().event_types
    }

    /// Name of the cluster.
    pub fn cluster(&self) -> &str {
        &self.messaging().cluster
    }

    /// Directory for state that must survive a restart.
    pub fn data_dir(&self) -> &Path {
        &self.messaging().data_dir
    }

    /// Former names of this node for which messages, work groups or streams are stored in its data directory. It does not
    /// serve them.
    pub fn former_names(&self) -> &[NodeId] {
        &self.messaging().former_names
    }

    /// The node's part of the mesh. `None` without a cluster secret.
    pub(crate) fn mesh(&self) -> Option<&Mesh> {
        self.messaging().mesh.as_ref()
    }

    /// Time since the node started, by a monotonic clock. The broker and the mesh use the same clock to detect
    /// subscribers that have stopped reading.
    pub fn uptime(&self) -> Duration {
        self.messaging().uptime()
    }

    /// The membership view: this node and every known member of all zones, by node id. A link counts as down while one of its
    /// connections cannot be dialed.
    pub fn members(&self) -> Vec<Member> {
        let Messaging { listen, version, .. } = self.messaging();
        let alone = || vec![own_member(self.broker().source(), *listen, version)];
        self.mesh()
            .map_or_else(alone, |mesh| mesh.with_failed_lanes(mesh.members()))
    }

    /// The [members](Self::members) without those of other zones.
    pub fn zone_members(&self) -> Vec<Member> {
        self.mesh()
            .map_or_else(|| self.members(), |mesh| mesh.with_failed_lanes(mesh.zone_members()))
    }

    /// The zone of a member, which may be this node. `None` if it has none, or this node has none.
    pub fn zone_of(&self, member: &NodeId) -> Option<ZoneName> {
        self.mesh()?.zone_of(member)
    }

    /// The other zones and the lines to them, by name. Empty for a node without a zone.
    pub fn other_zones(&self) -> Vec<OtherZone> {
        self.mesh().map(Mesh::other_zones).unwrap_or_default()
    }

    /// Returns up to `most` topics of an instance, the busiest first. Messages published here and received from peers
    /// both count, since the node started or last forgot its topics (at 131,072 of them).
    ///
    /// Holds up publishers of the instance while it reads all counters, some nanoseconds each.
    pub fn busiest_topics(&self, instance: Instance, most: usize) -> Vec<TopicCount> {
        self.broker().busiest_topics(instance, most)
    }

    /// Message totals of one instance since the node started.
    pub fn counters(&self, instance: Instance) -> &Counters {
        self.broker().counters(instance)
    }

    /// Waits for the first join. Returns at once without a mesh or without seeds. Cancel safe.
    pub async fn joined(&self) {
        if let Some(mesh) = self.mesh() {
            mesh.joined().await;
        }
    }

    /// The configured seeds, in their order, with the reason for each to which there is no link.
    pub fn seeds(&self) -> Vec<SeedStatus> {
        self.mesh().map(Mesh::seeds).unwrap_or_default()
    }

    /// Nodes that this node has refused in the last minutes because another node with their name is running, each with
    /// the address that it advertised.
    pub fn duplicates(&self) -> Vec<(NodeId, SocketAddr)> {
        self.mesh().map(Mesh::duplicates).unwrap_or_default()
    }

    /// Connection attempts by unauthenticated peers that were refused since the node started.
    pub fn strangers(&self) -> u64 {
        self.mesh().map_or(0, |mesh| mesh.unauthenticated().connections())
    }

    /// Datagrams received on the mesh's port that were not QUIC, since the node started.
    pub fn foreign_datagrams(&self) -> u64 {
        self.mesh().map_or(0, |mesh| mesh.unauthenticated().datagrams())
    }

    /// Bytes written to the data streams of each link that is up, by peer. Messages that match no interest of a peer
    /// are not sent, so they do not count.
    pub fn data_stream_bytes(&self) -> Vec<(NodeId, u64)> {
        self.mesh().map(Mesh::data_stream_bytes).unwrap_or_default()
    }

    /// This node's id.
    pub fn id(&self) -> &NodeId {
        &self.broker().source().node
    }

    /// This node's epoch: a number that rises at every start.
    pub fn epoch(&self) -> Epoch {
        self.broker().source().epoch
    }

    /// Version of the program that runs this node: [`Config::version`].
    pub fn version(&self) -> &'static str {
        self.messaging().version
    }

    /// Whether messages are signed. False without a cluster secret; there is then no mesh either.
    pub fn is_signed(&self) -> bool {
        self.mesh().is_some()
    }

    /// The UDP address at which other nodes dial this one at present; `None` without a mesh.
    pub fn listen_addr(&self) -> Option<SocketAddr> {
        self.mesh().map(Mesh::address)
    }

    pub(crate) fn messaging(&self) -> &Messaging {
        &self.inner.messaging
    }

    pub(crate) fn durable(&self) -> &Durable {
        &self.inner.durable
    }

    pub(crate) fn monitoring(&self) -> &Monitoring {
        &self.inner.monitoring
    }
}

impl Internals<'_> {
    /// When a message of this node was published. `None` if it is no longer in memory.
    pub fn published_at(self, id: &MessageId) -> Option<Timestamp> {
        let mut found = Vec::new();
        self.node.broker().read_feed(id.instance, id.seq, 1, &mut found);
        let found = found.first().filter(|found| found.id() == *id)?;
        Some(found.timestamp())
    }

    /// The time by this node's clock, which a simulation replaces.
    pub fn timestamp(self) -> Timestamp {
        self.node.broker().timestamp()
    }
}
