//! The state that all tasks of the mesh share, and the handle of it.
//!
//! A folder uses only its own fields and those of the folders below it, in the order of the README. It adds the methods of
//! [`Mesh`] that need its state.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bellwether_broker::{Broker, MemoryPool};
use bellwether_lock::Mutex;
use bellwether_message::{KeyRing, Source, ZoneName};
use bellwether_protocol::conflict::Duplicates;
use bellwether_protocol::feature::Features;
use bellwether_protocol::too_old::TooOld;
use bellwether_protocol::upstream::Upstreams;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, Interval};

use crate::carrying::Carrying;
use crate::feeds::copies::Copies;
use crate::feeds::history::NodeHistory;
use crate::gossip::{GossipFigures, Received};
use crate::linking::dial_limits::DialLimits;
use crate::linking::links::Links;
use crate::linking::sources::SourceConnections;
use crate::lives::Lives;
use crate::members::Members;
use crate::network::advertised::Advertised;
use crate::network::endpoint::QuicEndpoints;
use crate::network::unauthenticated::UnauthenticatedPeers;
use crate::questions::Answerers;
use crate::questions::work_stream::WorkStream;
use crate::serving::admission::ReportedDuplicates;
use crate::supervisor::Supervisor;
use crate::wakeup_schedule::WakeupSchedule;
use crate::zones::Zones;

/// State shared by all tasks of the mesh. It has no methods: a step is a function of a folder, so imports show who takes it.
///
/// Lock order: the keeper of tunnels, the table of links, a link, the published members, the roster; a feed, then the broker.
pub(crate) struct Shared {
    // For all folders.
    pub(crate) own: Source,
    pub(crate) cluster: String,
    /// The zone of this node, if it has one.
    pub(crate) zone: Option<ZoneName>,
    /// Those that this node announces.
    pub(crate) features: Features,
    pub(crate) program_version: String,
    /// The keyring. It is replaced as a whole, and by one caller at a time.
    pub(crate) keyring: watch::Sender<Arc<KeyRing>>,
    pub(crate) replacing_keyring: Mutex<()>,
    pub(crate) broker: Broker,
    pub(crate) supervisor: Supervisor,
    pub(crate) started: Instant,
    pub(crate) wakeups: WakeupSchedule,

    // Of `network`.
    pub(crate) endpoints: QuicEndpoints,
    pub(crate) advertised: Advertised,
    pub(crate) unauthenticated: Arc<UnauthenticatedPeers>,

    // Of `gossip`.
    pub(crate) gossip: Mutex<GossipFigures>,
    pub(crate) gossip_inbox: mpsc::Sender<Received>,

    // Of `members`.
    pub(crate) members: Members,

    // Of `linking`.
    pub(crate) links: Links,
    pub(crate) sources: Upstreams<SourceConnections>,
    /// Notified when a source has confirmed a subscription, or has gone.
    pub(crate) confirmations: watch::Sender<()>,
    pub(crate) dial_limits: DialLimits,
    /// Nodes that were refused for their release.
    pub(crate) too_old: Mutex<TooOld>,
    /// Highest epoch of this node that a peer knows, if it is newer than the present one; otherwise 0.
    pub(crate) newer_epoch: AtomicU64,
    /// Set once this node has begun to close its links, for its stop.
    pub(crate) is_leaving: AtomicBool,

    // Of `carrying`.
    pub(crate) carrying: Carrying,

    // Of `zones`.
    /// `None` if this node has no zone.
    pub(crate) zones: Option<Arc<Zones>>,

    // Of `questions`.
    /// The parts of this node that answer the questions of others.
    pub(crate) answerers: Answerers,
    /// Receives the work streams that peers open; `None` if this node refuses them.
    pub(crate) work_streams: Option<mpsc::Sender<WorkStream>>,

    // Of `lives`.
    pub(crate) lives: Lives,
    /// See [`Mesh::watch_reach`].
    pub(crate) reach_changed: watch::Sender<()>,

    // Of `feeds`.
    /// `None` if no instance has copies.
    pub(crate) copies: Option<Copies>,
    /// `None` if this node keeps no history.
    pub(crate) history: Option<Arc<NodeHistory>>,

    // Of `serving`.
    pub(crate) duplicates: Mutex<Duplicates>,
    pub(crate) reported_duplicates: OnceLock<ReportedDuplicates>,
}

/// A node's part of the mesh. Cheap to clone.
#[derive(Clone)]
pub struct Mesh {
    pub(crate) shared: Arc<Shared>,
    /// Whether this handle sees only the nodes of this node's zone.
    pub(crate) is_limited_to_zone: bool,
    /// Set if it replays for an application's user: what that user's replays hold.
    pub(crate) memory_of_user: Option<Arc<MemoryPool>>,
}

impl std::fmt::Debug for Mesh {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mesh")
            .field("own", &self.shared.own)
            .field("advertise", &self.address())
            .finish()
    }
}

impl Mesh {
    /// Time since the mesh was started. [`has_capacity`](Self::has_capacity) and the broker use this clock.
    pub fn uptime(&self) -> Duration {
        self.shared.started.elapsed()
    }

    /// Returns an interval for work that need not be exact. It ticks when the node wakes up anyway, for the first time
    /// at once. Missed ticks are skipped.
    pub fn interval(&self, period: Duration) -> Interval {
        self.shared.wakeups.interval(period)
    }

    /// The features that this node announces.
    pub fn own_features(&self) -> Features {
        self.shared.features
    }

    /// Address at which others dial this node.
    pub fn address(&self) -> SocketAddr {
        self.shared.advertised.address()
    }

    /// The zone of this node, if it has one.
    pub fn zone(&self) -> Option<&ZoneName> {
        self.shared.zone.as_ref()
    }
}
