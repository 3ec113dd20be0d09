//! How a node joins a mesh.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_lock::Mutex;
use bellwether_message::{KeyRing, Source, ZoneName};
use bellwether_protocol::feature::{Feature, Features};
use bellwether_protocol::known_members::{KnownMember, KnownMembers};
use bellwether_protocol::member;
use bellwether_protocol::own_address::{AddressSettings, Choice, NoAddress};
use bellwether_protocol::roster::Roster;
use bellwether_protocol::upstream::Upstreams;
use bellwether_store::OsDisk;
use bellwether_store::states::StateFolder;
use futures_core::future::BoxFuture;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::carrying::{self, Carrying};
use crate::feeds::copies::{Copies, CopySettings};
use crate::feeds::history::NodeHistory;
use crate::gossip::{Gossip, GossipSettings, INBOX, Received, RoundTrips};
use crate::joining::own_address::{AddressKeeper, host_network};
use crate::linking::dial_limits::DialLimits;
use crate::linking::links::{Links, send_gossip};
use crate::lives::{Lives, NoticeFiles};
use crate::members::{FirstView, Members};
use crate::network::advertised::Advertised;
use crate::network::endpoint::{QuicEndpoints, may_linger};
use crate::network::host::SocketFactory;
use crate::network::identity::{Identity, IdentityError};
use crate::network::unauthenticated::UnauthenticatedPeers;
use crate::questions::Answerers;
use crate::questions::work_stream::WorkStream;
use crate::shared::{Mesh, Shared};
use crate::supervisor::Supervisor;
use crate::wakeup_schedule::WakeupSchedule;
use crate::zones::Zones;

/// A closed connection keeps its port for three probe time-outs: 3 s if it was still in its handshake.
const LINGERS_FOR: Duration = Duration::from_secs(5);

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
    /// Where the node listens, and what it advertises. Port 0 takes a free one.
    pub addresses: AddressSettings,
    /// A second address to listen on, with the same port, if the host has it: `::1` beside 127.0.0.1 for `localhost`.
    pub listen_also: Option<IpAddr>,
    /// Addresses where the first member may be found, as `host:port`.
    pub seeds: Vec<String>,
    /// The members that the node has remembered at its last stop. Default: none.
    pub known_members: Vec<KnownMember>,
    /// Interval at which the node gossips.
    pub gossip_interval: Duration,
    /// Version of this program, shown to other nodes.
    pub program_version: String,
    /// Feeds of which other nodes keep copies. Default: none.
    pub copies: Option<CopySettings>,
    /// The history of the node. Default: none.
    pub history: Option<Arc<NodeHistory>>,
    /// Receives the [work streams](WorkStream) that peers open. Default: they are refused.
    pub work_streams: Option<mpsc::Sender<WorkStream>>,
    /// Whether the node offers to be a voter of streams. Default: no.
    pub stream_votes: bool,
    /// Whether the node comes and goes without notice, and keeps nothing for others. Default: no.
    pub is_ephemeral: bool,
    /// Whether the node also listens on TCP, and carries the links of nodes that UDP does not reach. Default: no.
    pub carries: bool,
    /// What fails together with the node, such as its rack. Default: none.
    pub domain: Option<ZoneName>,
    /// Where the node keeps which members have stopped or are down. Default: in memory.
    pub notices: NoticeFiles,
}

impl MeshSettings {
    /// Creates settings for a node that listens on `listen`, has no seeds and gossips every 200 ms.
    pub fn new(cluster: &str, keyring: Arc<KeyRing>, listen: SocketAddr) -> Self {
        Self {
            cluster: cluster.to_owned(),
            zone: None,
            keyring,
            addresses: AddressSettings {
                listen,
                listen_choice: None,
                advertise: None,
                advertise_in: None,
            },
            listen_also: None,
            seeds: Vec::new(),
            known_members: Vec::new(),
            gossip_interval: Duration::from_millis(200),
            program_version: env!("CARGO_PKG_VERSION").to_owned(),
            copies: None,
            history: None,
            work_streams: None,
            stream_votes: false,
            is_ephemeral: false,
            carries: false,
            domain: None,
            notices: NoticeFiles {
                disk: Arc::new(OsDisk),
                folder: StateFolder::notices(Path::new("")),
                are_stored: false,
                are_own: false,
            },
        }
    }

    /// What the certificate of the node offers to its peers.
    fn features(&self) -> Features {
        Features::announced(|feature| match feature {
            Feature::StreamVotes => self.stream_votes && !self.is_ephemeral,
            Feature::Ephemeral => self.is_ephemeral,
            Feature::FirstJoin => self.known_members.is_empty(),
            Feature::Carries => self.carries,
            Feature::History => self.history.is_some(),
            Feature::Trends => self.history.as_ref().is_some_and(|history| history.holds_trends()),
        })
    }
}

impl Mesh {
    /// Joins the mesh: binds the port, starts gossip, and from then on links with every node of the cluster.
    ///
    /// # Errors
    /// [`MeshError`]; nothing is left running once the supervisor is stopped.
    pub fn start(
        mut settings: MeshSettings,
        broker: Broker,
        supervisor: Supervisor,
        sockets: Arc<dyn SocketFactory>,
    ) -> BoxFuture<'static, Result<Self, MeshError>> {
        Box::pin(async move {
            let own = Source::clone(broker.source());
            let (unauthenticated, wakeups) = (Arc::new(UnauthenticatedPeers::default()), WakeupSchedule::default());
            for member in &mut settings.known_members {
                // The zone of this node may have changed.
                member
                    .zone
                    .take_if(|zone| settings.zone.as_ref().is_none_or(|own| own == zone));
            }
            let features = settings.features();
            let bind = |address| {
                let place = (settings.zone.as_ref(), settings.domain.as_ref());
                let identity = Identity::new(&settings.keyring, &own.node, &settings.cluster, place, features)?;
                let second = settings.listen_also;
                let bound = QuicEndpoints::bind(sockets.clone(), identity, address, second, &unauthenticated, &wakeups);
                bound.map_err(|source| match source.kind() {
                    io::ErrorKind::AddrInUse => MeshError::InUse { address },
                    io::ErrorKind::AddrNotAvailable => MeshError::NotOurs { address },
                    _ => MeshError::Bind { address, source },
                })
            };
            let (endpoints, keeper, address_problem) = listen(&settings, &sockets, bind).await?;
            let advertise = keeper.current.advertise;
            let address = keeper.current.listen;
            let tcp_port = settings.carries.then(|| sockets.listen_tcp(address)).transpose();
            let tcp_port = tcp_port.map_err(|source| MeshError::Carry { address, source })?;
            let (seeds, interval) = (settings.seeds.clone(), settings.gossip_interval);
            let (gossip_inbox, inbox) = mpsc::channel(INBOX);
            let network = (endpoints, advertise, sockets, unauthenticated, wakeups);
            let shared = Arc::new(new_shared(settings, broker, supervisor, network, gossip_inbox));
            shared.advertised.set_problem(address_problem);
            let gossip = GossipSettings {
                own,
                advertise,
                cluster: shared.cluster.clone(),
                interval,
                wakeups: shared.wakeups.clone(),
                round_trips: round_trips_of(&shared),
            };
            let weak = Arc::downgrade(&shared);
            let send = move |to, message, owners: &dyn Fn() -> Vec<Source>| {
                if let Some(shared) = weak.upgrade() {
                    send_gossip(&shared, to, message, owners);
                }
            };
            let gossip = Gossip::start(gossip, Arc::new(send), inbox);
            let gossip = gossip.await.map_err(MeshError::Gossip)?;
            let this = Self {
                shared,
                is_limited_to_zone: false,
                memory_of_user: None,
            };
            this.spawn_tasks(Arc::new(gossip), seeds, keeper);
            if let Some(port) = tcp_port {
                tracing::info!(%address, "carrying for other nodes, on TCP");
                let accept = carrying::accept(this.shared.clone(), address, port);
                this.shared.supervisor.spawn_forever("accept tunnels", accept);
            }
            Ok(this)
        })
    }
}

/// The sockets of a node, the address that it advertises, and what these sockets share with the mesh.
type Network = (
    QuicEndpoints,
    SocketAddr,
    Arc<dyn SocketFactory>,
    Arc<UnauthenticatedPeers>,
    WakeupSchedule,
);

/// The state of a node that knows only itself. May block.
fn new_shared(
    settings: MeshSettings,
    broker: Broker,
    supervisor: Supervisor,
    (endpoints, advertise, sockets, unauthenticated, wakeups): Network,
    gossip_inbox: mpsc::Sender<Received>,
) -> Shared {
    let (own, features) = (Source::clone(broker.source()), settings.features());
    let remembered = KnownMembers::new(own.node.clone(), settings.known_members);
    let own_member = member::own_member(&own, advertise, &settings.program_version);
    let sources = match settings.zone {
        Some(_) => {
            broker.enter_zone();
            Upstreams::of_zones(broker.clone())
        }
        None => Upstreams::new(broker.clone()),
    };
    let place = (settings.zone.clone(), settings.domain);
    let lives = Lives::open(&own_member, features, place, settings.notices);
    let zones = settings.zone.clone().map(|zone| Arc::new(Zones::new(zone)));
    let links = Links::default();
    let carrying = Carrying::new(&own, advertise, sockets);
    let copies = settings.copies.map(|copies| Copies::open(copies, &own.node));
    let answerers = Answerers::default();
    let first_view = FirstView {
        roster: Roster::new(own_member.clone(), settings.gossip_interval * SETTLE_INTERVALS),
        remembered,
        has_seeds: !settings.seeds.is_empty(),
        has_zone: settings.zone.is_some(),
    };
    // Only now, so that a slow disk does not use up the time limits of the first join.
    let started = Instant::now();
    Shared {
        lives,
        members: Members::new(own_member, first_view, started),
        zone: settings.zone,
        cluster: settings.cluster,
        features,
        program_version: settings.program_version,
        keyring: watch::Sender::new(settings.keyring),
        replacing_keyring: Mutex::default(),
        advertised: Advertised::new(advertise),
        endpoints,
        sources,
        zones,
        confirmations: watch::Sender::default(),
        reach_changed: watch::Sender::default(),
        broker,
        links,
        carrying,
        dial_limits: DialLimits::default(),
        copies,
        history: settings.history,
        supervisor,
        unauthenticated,
        gossip_inbox,
        gossip: Mutex::default(),
        work_streams: settings.work_streams,
        answerers,
        is_leaving: false.into(),
        duplicates: Mutex::default(),
        too_old: Mutex::default(),
        reported_duplicates: OnceLock::new(),
        started,
        wakeups,
        newer_epoch: AtomicU64::new(0),
        own,
    }
}

/// Lets gossip read the links, without keeping the mesh alive.
fn round_trips_of(shared: &Arc<Shared>) -> RoundTrips {
    let weak = Arc::downgrade(shared);
    Arc::new(move || {
        weak.upgrade()
            .map(|shared| shared.links.shortest_round_trips())
            .unwrap_or_default()
    })
}

/// Chooses the addresses of the node, and listens by `bind`. Also returns why other hosts cannot reach it yet.
async fn listen(
    settings: &MeshSettings,
    sockets: &Arc<dyn SocketFactory>,
    bind: impl Fn(SocketAddr) -> Result<QuicEndpoints, MeshError>,
) -> Result<(QuicEndpoints, AddressKeeper, Option<NoAddress>), MeshError> {
    let mut addresses = settings.addresses.clone();
    let network = host_network(&addresses, &**sockets, &settings.seeds, &settings.known_members).await;
    let (mut current, problem) = match addresses.choose(&network, None) {
        Ok(chosen) => (chosen, None),
        Err(NoAddress::NoNetwork) => (addresses.on_loopback(), None),
        Err(problem) if problem.allows_start() => (addresses.on_loopback(), Some(problem)),
        Err(problem) => return Err(MeshError::NoAddress(problem)),
    };
    let is_seed_here = network.routes.iter().any(|route| route.to == current.listen);
    let (mut bound, began) = (bind(current.listen), Instant::now());
    while matches!(bound, Err(MeshError::InUse { .. })) && may_linger(current.listen) && began.elapsed() < LINGERS_FOR {
        tokio::time::sleep(LINGERS_FOR / 100).await;
        bound = bind(current.listen);
    }
    let endpoints = match bound {
        // The seed is not this node, but another one on the same host.
        Err(MeshError::InUse { .. }) if is_seed_here && addresses.listen_choice == Some(Choice::TowardsSeeds) => {
            current = addresses.on_loopback();
            addresses.listen_choice = None;
            bind(current.listen)?
        }
        bound => bound?,
    };
    let port = endpoints.listen().first().map_or(0, SocketAddr::port);
    for address in [&mut addresses.listen, &mut current.listen, &mut current.advertise] {
        if address.port() == 0 {
            address.set_port(port);
        }
    }
    if !addresses.are_fixed() {
        let why = network.reason_for(current);
        tracing::info!(listen = %current.listen, advertise = %current.advertise, why, "chose the address for other nodes");
    }
    let keeper = AddressKeeper {
        settings: addresses,
        sockets: sockets.clone(),
        current,
    };
    Ok((endpoints, keeper, problem))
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
    #[error("{address} is not an address of this host; choose one that is with --listen, or name an interface")]
    NotOurs {
        /// The address to listen on.
        address: SocketAddr,
    },
    /// The settings leave a choice of addresses, and the host has none or several that fit.
    #[error(transparent)]
    NoAddress(NoAddress),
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
    /// The TCP port of a carrier cannot be opened.
    #[error("cannot listen on {address} (TCP), which `carry` needs; choose another port with --listen")]
    Carry {
        /// The address to listen on.
        address: SocketAddr,
        /// The cause.
        source: io::Error,
    },
}
