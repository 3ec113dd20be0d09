//! How a node joins a mesh.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_lock::Mutex;
use bellwether_message::{KeyRing, Source, ZoneName};
use bellwether_protocol::address::canonical;
use bellwether_protocol::member::{Member, MemberState};
use bellwether_protocol::roster::Roster;
use bellwether_protocol::upstream::Upstreams;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::Mesh;
use crate::copies::{Copies, CopySettings};
use crate::dial_limits::DialLimits;
use crate::endpoint::{QuicEndpoints, SocketFactory};
use crate::identity::{Identity, IdentityError};
use crate::links::{Links, send_gossip};
use crate::membership::{Gossip, GossipSettings, INBOX};
use crate::questions::Answerers;
use crate::shared::Shared;
use crate::supervisor::Supervisor;
use crate::unauthenticated::UnauthenticatedPeers;
use crate::wakeups::Wakeups;
use crate::work_stream::WorkStream;
use crate::zones::Zones;

/// Gossip that has named no new node for this many intervals is taken to have named all of them.
const SETTLE_INTERVALS: u32 = 3;

/// Settings with which a node joins a mesh.
#[derive(Debug)]
#[non_exhaustive]
pub struct MeshSettings {
    /// Name of the cluster. Nodes of different clusters never link.
    pub cluster: String,
    /// Zone of the node. It is linked only with nodes that have the same zone or none. Default: none.
    pub zone: Option<ZoneName>,
    /// Keyring of the cluster.
    pub keyring: Arc<KeyRing>,
    /// UDP address to listen on; port 0 takes a free one.
    pub listen: SocketAddr,
    /// A second address to listen on, with the same port, if the host has it: `::1` beside 127.0.0.1 for `localhost`.
    pub listen_also: Option<IpAddr>,
    /// Address at which others dial this node. Default: the address it listens on.
    pub advertise: Option<SocketAddr>,
    /// Addresses where the first member may be found, as `host:port`.
    pub seeds: Vec<String>,
    /// Interval at which the node gossips.
    pub gossip_interval: Duration,
    /// Version of this program, shown to other nodes.
    pub program_version: String,
    /// Feeds of which other nodes keep copies. Default: none.
    pub copies: Option<CopySettings>,
    /// Receives the [work streams](WorkStream) that peers open. Default: they are refused.
    pub work_streams: Option<mpsc::Sender<WorkStream>>,
}

impl MeshSettings {
    /// Creates settings for a node that listens on `listen`, has no seeds and gossips every 200 ms.
    pub fn new(cluster: &str, keyring: Arc<KeyRing>, listen: SocketAddr) -> Self {
        Self {
            cluster: cluster.to_owned(),
            zone: None,
            keyring,
            listen,
            listen_also: None,
            advertise: None,
            seeds: Vec::new(),
            gossip_interval: Duration::from_millis(200),
            program_version: env!("CARGO_PKG_VERSION").to_owned(),
            copies: None,
            work_streams: None,
        }
    }
}

impl Mesh {
    /// Joins the mesh: binds the port, starts gossip, and from then on links with every node of the cluster.
    ///
    /// # Errors
    /// [`MeshError`]; nothing is left running once the supervisor is stopped.
    pub async fn start(
        settings: MeshSettings,
        broker: Broker,
        supervisor: Supervisor,
        sockets: Arc<dyn SocketFactory>,
    ) -> Result<Self, MeshError> {
        let own = Source::clone(broker.source());
        let identity = Identity::new(&settings.keyring, &own.node, &settings.cluster, settings.zone.as_ref())?;
        let (unauthenticated, wakeups) = (Arc::new(UnauthenticatedPeers::default()), Wakeups::default());
        let address = settings.listen;
        let bind_error = |source: io::Error| match source.kind() {
            io::ErrorKind::AddrInUse => MeshError::InUse { address },
            io::ErrorKind::AddrNotAvailable => MeshError::NotOurs { address },
            _ => MeshError::Bind { address, source },
        };
        let second = settings.listen_also;
        let endpoints = QuicEndpoints::bind(sockets, identity, address, second, &unauthenticated, &wakeups);
        let endpoints = endpoints.map_err(bind_error)?;
        let listen = endpoints.listen().first().copied().unwrap_or(address);
        let advertise = canonical(settings.advertise.unwrap_or(listen));
        let (gossip_inbox, inbox) = mpsc::channel(INBOX);
        let own_member = Member {
            node: own.node.clone(),
            epoch: own.epoch,
            address: advertise,
            state: MemberState::Own,
            inbound: true,
            outbound: true,
            version: settings.program_version.clone(),
        };
        let sources = match settings.zone {
            Some(_) => {
                broker.enter_zone();
                Upstreams::of_zones(broker.clone())
            }
            None => Upstreams::new(broker.clone()),
        };
        let shared = Arc::new(Shared {
            cluster: settings.cluster.clone(),
            program_version: settings.program_version,
            keyring: watch::Sender::new(settings.keyring),
            replacing_keyring: Mutex::default(),
            advertise,
            endpoints,
            sources,
            zones: settings.zone.map(|zone| Arc::new(Zones::new(zone, own_member.clone()))),
            confirmations: watch::Sender::default(),
            broker,
            links: Links::default(),
            dial_limits: DialLimits::default(),
            copies: settings.copies.map(|copies| Copies::open(copies, &own.node)),
            supervisor,
            unauthenticated,
            gossip_inbox,
            gossip: Mutex::default(),
            work_streams: settings.work_streams,
            answerers: Answerers::default(),
            members: watch::Sender::new(vec![own_member.clone()]),
            roster: Mutex::new(Roster::new(own_member, settings.gossip_interval * SETTLE_INTERVALS)),
            seeds: Mutex::default(),
            duplicates: Mutex::default(),
            started: Instant::now(),
            wakeups: wakeups.clone(),
            has_joined: AtomicBool::new(settings.seeds.is_empty()),
            newer_epoch: AtomicU64::new(0),
            own: own.clone(),
        });
        let weak = Arc::downgrade(&shared);
        let round_trips = move || {
            weak.upgrade()
                .map(|shared| shared.links.shortest_round_trips())
                .unwrap_or_default()
        };
        let gossip = GossipSettings {
            own,
            advertise,
            cluster: settings.cluster,
            interval: settings.gossip_interval,
            wakeups,
            round_trips: Box::new(round_trips),
        };
        let weak = Arc::downgrade(&shared);
        let send = move |to, message, owners: &dyn Fn() -> Vec<Source>| {
            if let Some(shared) = weak.upgrade() {
                send_gossip(&shared, to, message, owners);
            }
        };
        let gossip = Gossip::start(gossip, Box::new(send), inbox);
        let gossip = gossip.await.map_err(MeshError::Gossip)?;
        shared.spawn_tasks(Arc::new(gossip), settings.seeds);
        Ok(Self {
            shared,
            is_limited_to_zone: false,
        })
    }
}

/// Why a node could not join a mesh.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MeshError {
    /// No identity could be derived from the secret.
    #[error("cannot create the node's identity")]
    Identity(#[from] IdentityError),
    /// Another program uses the port.
    #[error("{address} (UDP) is already in use: another node or program listens there; choose another with --listen")]
    InUse {
        /// The address to listen on.
        address: SocketAddr,
    },
    /// The address is not one of this host's.
    #[error("{address} is not an address of this host; choose one that is with --listen")]
    NotOurs {
        /// The address to listen on.
        address: SocketAddr,
    },
    /// The port cannot be opened.
    #[error("cannot listen on {address} (UDP)")]
    Bind {
        /// The address to listen on.
        address: SocketAddr,
        /// The cause.
        source: io::Error,
    },
    /// Gossip did not start.
    #[error("gossip did not start: {0:#}")]
    Gossip(anyhow::Error),
}
