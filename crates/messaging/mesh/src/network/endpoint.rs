//! QUIC endpoints of a node: listening sockets, sockets to dial from, and those of carried connections.

mod congestion;
mod dialing;
mod transport;

use std::collections::HashSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_protocol::address::canonical;
use bellwether_protocol::carrying::{self, is_stand_in};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::source_ports::{SourcePort, SourcePorts};
use quinn::{
    AsyncUdpSocket, ClientConfig, Connection, ConnectionError, ConnectionId, Endpoint, EndpointConfig, Incoming,
    ServerConfig, VarInt,
};
use quinn_proto::HashedConnectionIdGenerator;

use self::dialing::DialingEndpoints;
pub(crate) use self::transport::STREAM_WINDOW;
use self::transport::{MAX_PACKET, max_packet};
use crate::network::close::Close;
use crate::network::host::{SocketFactory, any_port_for};
use crate::network::identity::{Identity, UnrelatedNode};
use crate::network::socket::{MeshSocket, SendFailures};
use crate::network::unauthenticated::UnauthenticatedPeers;
use crate::wakeup_schedule::WakeupSchedule;

/// Minimum interval between stateless resets of one endpoint. With quinn's default of 20 ms, a restarted node would
/// reach only some of its peers' old connections at once.
const RESET_INTERVAL: Duration = Duration::from_millis(1);
/// Maximum number of handshakes in progress, from members and others alike, before quinn refuses more.
const MAX_INCOMING: usize = 256;

/// Beginning of the first connection id of a line to another zone. The number of the lane follows, and then random bytes.
/// The acceptor has to choose its congestion control before the handshake; nothing else depends on this.
const LINE_ID: &[u8; 5] = b"bwzon";
/// Beginning of the first connection id of an urgent lane in a large mesh, for the same reason.
const CROWD_ID: &[u8; 5] = b"bwbig";

/// The endpoints of one node.
#[derive(Debug)]
pub(crate) struct QuicEndpoints {
    sockets: Arc<dyn SocketFactory>,
    /// Replaced together with the keyring.
    identity: Mutex<Arc<Identity>>,
    /// Addresses that this node listens on, with the actual port.
    listen: Mutex<Vec<SocketAddr>>,
    /// Taken out when the node stops, because dropping the last handle frees the port.
    servers: Mutex<Vec<Endpoint>>,
    clients: Mutex<DialingEndpoints>,
    /// For each lane, the endpoint that dials and accepts through tunnels; none before the first tunnel.
    carried: Mutex<Vec<Endpoint>>,
    ports: Mutex<SourcePorts>,
    /// The addresses of this host at which dials of this node have arrived; `None` if the system does not tell.
    own_arrivals: Mutex<HashSet<Option<IpAddr>>>,
    failures: SendFailures,
    wakeups: WakeupSchedule,
}

impl QuicEndpoints {
    /// Listens on `listen` and, if this host has that address, on the `second` one, with the same port.
    pub(crate) fn bind(
        sockets: Arc<dyn SocketFactory>,
        identity: Identity,
        listen: SocketAddr,
        second: Option<IpAddr>,
        unauthenticated: &Arc<UnauthenticatedPeers>,
        wakeups: &WakeupSchedule,
    ) -> io::Result<Self> {
        let failures = SendFailures::default();
        let bind = |address| {
            let socket = MeshSocket::new(sockets.socket(address)?, failures.clone());
            listener(
                &identity,
                socket.listening(unauthenticated.clone()),
                MAX_PACKET,
                wakeups,
            )
        };
        let first = bind(listen)?;
        let address = first.local_addr()?;
        let second = second.and_then(|ip| bind_second("mesh", address, ip, bind));
        let (listen, servers): (Vec<_>, Vec<_>) = std::iter::once((address, first)).chain(second).unzip();
        Ok(Self {
            sockets,
            identity: Mutex::new(Arc::new(identity)),
            listen: Mutex::new(listen),
            servers: Mutex::new(servers),
            clients: Mutex::default(),
            carried: Mutex::default(),
            ports: Mutex::default(),
            own_arrivals: Mutex::default(),
            failures,
            wakeups: wakeups.clone(),
        })
    }

    /// The endpoints that listen; none once the node is stopping.
    pub(crate) fn servers(&self) -> Vec<Endpoint> {
        self.servers.lock().clone()
    }

    /// Addresses that this node listens on, with the actual port. There is at least one.
    pub(crate) fn listen(&self) -> Vec<SocketAddr> {
        self.listen.lock().clone()
    }

    /// Listens on another address in place of the first, and closes the connections from the sockets for dialing.
    pub(crate) fn move_to(&self, listen: SocketAddr, unauthenticated: &Arc<UnauthenticatedPeers>) -> io::Result<()> {
        if let Some(server) = self
            .servers()
            .first()
            .filter(|_| self.listen().first() != Some(&listen))
        {
            let socket = Arc::new(self.socket(listen)?.listening(unauthenticated.clone()));
            server.rebind_abstract(socket.clone())?;
            // quinn keeps the previous socket until the new one has traffic, and the host may get that address back.
            server.rebind_abstract(socket)?;
            self.listen.lock().splice(..1, [listen]);
        }
        for client in self.clients.lock().take_all() {
            client.close(Close::Gone.code(), Close::Gone.name().as_bytes());
        }
        *self.ports.lock() = SourcePorts::default();
        Ok(())
    }

    /// Opens the endpoints of carried connections and returns them; none if they are open, or the node is stopping.
    pub(crate) fn open_carried(&self, socket: impl Fn(Lane) -> Arc<dyn AsyncUdpSocket>) -> io::Result<Vec<Endpoint>> {
        let mut carried = self.carried.lock();
        if !carried.is_empty() || self.servers().is_empty() {
            return Ok(Vec::new());
        }
        let open = |lane| {
            let socket = MeshSocket::new(socket(lane), self.failures.clone());
            listener(&self.identity(), socket, carrying::MAX_PACKET, &self.wakeups)
        };
        *carried = Lane::ALL.into_iter().map(open).collect::<io::Result<_>>()?;
        Ok(carried.clone())
    }

    pub(crate) fn has_carried_connections(&self) -> bool {
        self.carried
            .lock()
            .iter()
            .any(|endpoint| endpoint.open_connections() > 0)
    }

    /// Records that a node has started at an address.
    pub(crate) fn on_peer_running(&self, address: SocketAddr) {
        self.ports.lock().on_peer_running(canonical(address));
    }

    /// Records that this node has accepted a connection from itself.
    pub(crate) fn on_own_arrival(&self, connection: &Connection) {
        let ip = connection.local_ip().map(|ip| ip.to_canonical());
        self.own_arrivals.lock().insert(ip);
    }

    /// Whether a dial of this node has arrived at an address of its host. No dial arrives at the address of a balancer, which
    /// the host may also have, because the balancer replaces the destination.
    pub(crate) fn has_reached_itself_at(&self, address: SocketAddr) -> bool {
        let (ip, arrivals) = (address.ip().to_canonical(), self.own_arrivals.lock());
        ip.is_unspecified() || arrivals.contains(&Some(ip)) || arrivals.contains(&None)
    }

    /// Records that a dial of an address has led back to this node. Returns whether this host has that address, and no balancer
    /// redirects it.
    pub(crate) fn on_own_dial(&self, address: SocketAddr) -> bool {
        let is_of_host = self.sockets.has_address(address) && self.has_reached_itself_at(address);
        if !is_of_host {
            self.ports.lock().on_led_back(canonical(address));
        }
        is_of_host
    }

    /// Uses this identity to dial and accept new connections. Existing ones stay up.
    pub(crate) fn replace_identity(&self, identity: Identity) {
        let carried = self.carried.lock();
        for server in self.servers().iter().chain(&*carried) {
            server.set_server_config(Some(server_config(&identity)));
        }
        *self.identity.lock() = Arc::new(identity);
    }

    /// Whether the certificate of the peer at the other end is still trusted.
    pub(crate) fn trusts(&self, connection: &Connection) -> bool {
        self.identity().trusts(connection)
    }

    pub(crate) fn identity(&self) -> Arc<Identity> {
        self.identity.lock().clone()
    }

    /// Begins the handshake with a node, from the [port](SourcePort) whose turn it is.
    pub(crate) fn connect(&self, lane: Lane, to: SocketAddr, name: &str) -> Result<Handshake<'_>, ConnectError> {
        self.connect_with(lane, to, name, |config| {
            config.transport_config(Arc::new(transport::of_dialer(lane)));
        })
    }

    /// Like [`connect`](Self::connect), for the urgent lane in a large mesh whose nodes answer within `round_trip`.
    pub(crate) fn connect_in_crowd(
        &self,
        to: SocketAddr,
        name: &str,
        round_trip: Duration,
    ) -> Result<Handshake<'_>, ConnectError> {
        let id = || ConnectionId::new(&[&CROWD_ID[..], &rand::random::<[u8; 15]>()].concat());
        self.connect_with(Lane::Urgent, to, name, |config| {
            let transport = transport::in_crowd(transport::of_dialer(Lane::Urgent), true, round_trip);
            config.transport_config(Arc::new(transport));
            config.initial_dst_cid_provider(Arc::new(id));
        })
    }

    /// Like [`connect`](Self::connect), for a line to any node of another zone.
    pub(crate) fn connect_line(&self, lane: Lane, to: SocketAddr) -> Result<Handshake<'_>, ConnectError> {
        let id = move || ConnectionId::new(&[&LINE_ID[..], &[lane as u8], &rand::random::<[u8; 14]>()].concat());
        self.connect_with(lane, to, &Identity::server_name(None), |config| {
            config.transport_config(Arc::new(transport::of_line_dialer(lane)));
            config.initial_dst_cid_provider(Arc::new(id));
        })
    }

    /// Begins the handshake of a connection that another node dials. In a large mesh, it answers within `round_trip`.
    pub(crate) fn accept(
        &self,
        incoming: Incoming,
        round_trip: Duration,
    ) -> Result<quinn::Connecting, ConnectionError> {
        let id = incoming.orig_dst_cid();
        let transport = match id
            .strip_prefix(LINE_ID)
            .and_then(|rest| Lane::from_wire(*rest.first()?))
        {
            Some(lane) => transport::of_line_acceptor(lane),
            None if id.starts_with(CROWD_ID) => transport::in_crowd(transport::of_acceptor(), false, round_trip),
            None => return incoming.accept(),
        };
        let mut config = server_config(&self.identity());
        config.transport_config(Arc::new(transport));
        incoming.accept_with(Arc::new(config))
    }

    fn connect_with(
        &self,
        lane: Lane,
        to: SocketAddr,
        name: &str,
        configure: impl FnOnce(&mut ClientConfig),
    ) -> Result<Handshake<'_>, ConnectError> {
        let to = canonical(to);
        let (path, client) = if is_stand_in(to) {
            let carried = self.carried.lock().get(lane as usize).cloned();
            (
                None,
                carried.ok_or_else(|| io::Error::other("it has no tunnel to a carrier"))?,
            )
        } else {
            let port = self.ports.lock().next(to, lane);
            let (port, client) = self.endpoint_for(lane, to, port)?;
            (Some((to, lane, port)), client)
        };
        let (crypto, unrelated) = self.identity().client();
        let mut config = ClientConfig::new(crypto);
        configure(&mut config);
        Ok(Handshake {
            connecting: client.connect_with(config, in_zone(&self.listen(), to), name)?,
            unrelated,
            path,
            ports: &self.ports,
        })
    }

    /// The endpoint with a port, or with a fresh one if no listening socket reaches the address.
    fn endpoint_for(
        &self,
        lane: Lane,
        to: SocketAddr,
        port: SourcePort,
    ) -> Result<(SourcePort, Endpoint), ConnectError> {
        let servers = self.servers();
        if servers.is_empty() {
            return Err(quinn::ConnectError::EndpointStopping.into());
        }
        let reaches = |listen: SocketAddr| match listen {
            SocketAddr::V6(both) if both.ip().is_unspecified() => true,
            _ => canonical(listen).is_ipv4() == to.is_ipv4(),
        };
        let mut listening = self.listen().into_iter().zip(servers);
        let port = match (port, listening.find(|(listen, _)| reaches(*listen))) {
            (SourcePort::Listening, Some((_, server))) => return Ok((port, server)),
            (SourcePort::Listening, None) => SourcePort::Fresh,
            (port, _) => port,
        };
        let open = || self.open_client(lane, to);
        Ok((
            port,
            self.clients.lock().get((lane, to), port == SourcePort::Fresh, open)?,
        ))
    }

    /// Closes every connection with `code`, waits until the peers have been notified, and frees the port.
    pub(crate) async fn close(&self, code: VarInt, reason: &[u8]) {
        note_closed(self.listen());
        let servers = std::mem::take(&mut *self.servers.lock());
        let clients = self.clients.lock().take_all();
        let carried = std::mem::take(&mut *self.carried.lock());
        let all: Vec<&Endpoint> = servers.iter().chain(&clients).chain(&carried).collect();
        all.iter().for_each(|endpoint| endpoint.close(code, reason));
        for endpoint in all {
            endpoint.wait_idle().await;
        }
    }

    fn open_client(&self, lane: Lane, to: SocketAddr) -> io::Result<Endpoint> {
        // Send from the address that this node listens on, so that peers see the host that it advertises. For the other
        // address family, send from any.
        let mut listen = self.listen().into_iter().map(canonical);
        let from = listen.find(|listen| listen.is_ipv4() == to.is_ipv4());
        // Changed, not created: a link-local address needs its zone.
        let mut from = from.unwrap_or(any_port_for(to));
        from.set_port(0);
        let socket = self.socket(from)?;
        endpoint(EndpointConfig::default(), None, max_packet(lane), socket, &self.wakeups)
    }

    fn socket(&self, address: SocketAddr) -> io::Result<MeshSocket> {
        Ok(MeshSocket::new(self.sockets.socket(address)?, self.failures.clone()))
    }
}

/// The last addresses on which nodes of this process have stopped listening. When full, the oldest is forgotten.
static CLOSED: Mutex<Vec<SocketAddr>> = Mutex::new(Vec::new());
const MAX_CLOSED: usize = 64;

fn note_closed(addresses: Vec<SocketAddr>) {
    let mut closed = CLOSED.lock();
    closed.splice(..0, addresses);
    closed.truncate(MAX_CLOSED);
}

/// Whether a node of this process may still have an address: its stop does not wait long for connections to end.
pub(crate) fn may_linger(address: SocketAddr) -> bool {
    CLOSED.lock().contains(&address)
}

/// A handshake that this node has begun.
pub(crate) struct Handshake<'a> {
    connecting: quinn::Connecting,
    unrelated: Arc<OnceLock<UnrelatedNode>>,
    /// `None` for a carried connection, which says nothing about ports.
    path: Option<(SocketAddr, Lane, SourcePort)>,
    ports: &'a Mutex<SourcePorts>,
}

impl Handshake<'_> {
    /// Waits for its end. If the node that has answered is not of this cluster, the error also names it.
    pub(crate) async fn finish(self) -> Result<Connection, (ConnectionError, Option<UnrelatedNode>)> {
        let connected = self.connecting.await;
        if !matches!(
            connected,
            Err(ConnectionError::TimedOut | ConnectionError::LocallyClosed)
        ) && let Some((to, lane, port)) = self.path
        {
            self.ports.lock().on_answer(to, lane, port);
        }
        connected.map_err(|err| (err, self.unrelated.get().cloned()))
    }
}

/// The address of a peer, in the zone of this node's own one if both are link-local (`fe80::1%2`). The zone is the number
/// of a network interface, which another host may have given to another one.
fn in_zone(listen: &[SocketAddr], mut to: SocketAddr) -> SocketAddr {
    let zones = listen.iter().filter_map(|listen| match listen {
        SocketAddr::V6(listen) => Some(listen.scope_id()),
        SocketAddr::V4(_) => None,
    });
    if let SocketAddr::V6(to) = &mut to
        && to.ip().is_unicast_link_local()
        && let Some(zone) = zones.into_iter().find(|zone| *zone != 0)
    {
        to.set_scope_id(zone);
    }
    to
}

fn listener(
    identity: &Identity,
    socket: MeshSocket,
    max_packet: u16,
    wakeups: &WakeupSchedule,
) -> io::Result<Endpoint> {
    let mut config = EndpointConfig::new(Arc::new(identity.reset_key.clone()));
    let cid_key = identity.cid_key;
    config.cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(cid_key)));
    config.min_reset_interval(RESET_INTERVAL);
    endpoint(config, Some(server_config(identity)), max_packet, socket, wakeups)
}

/// Listens on a second address, with the port of the `first` one, if this host has it. `protocol` names the listener in
/// the log.
pub fn bind_second<T>(
    protocol: &'static str,
    first: SocketAddr,
    second: IpAddr,
    bind: impl FnOnce(SocketAddr) -> io::Result<T>,
) -> Option<(SocketAddr, T)> {
    let address = SocketAddr::new(second, first.port());
    match bind(address) {
        Ok(bound) => return Some((address, bound)),
        Err(err) if err.kind() == io::ErrorKind::AddrInUse => tracing::warn!(
            protocol,
            %address,
            "another program uses this address: whoever dials it will not find this node"
        ),
        Err(err) => tracing::debug!(protocol, %address, %err, "this host does not have this address"),
    }
    None
}

fn server_config(identity: &Identity) -> ServerConfig {
    let mut config = ServerConfig::with_crypto(identity.server.clone());
    config.transport_config(Arc::new(transport::of_acceptor()));
    // A NAT may give a dialer another port at any time. QUIC checks a new address before it sends much there.
    config.migration(true);
    config.max_incoming(MAX_INCOMING);
    config
}

/// Creates an endpoint to which peers may send packets of up to `max_packet` bytes.
fn endpoint(
    mut config: EndpointConfig,
    server: Option<ServerConfig>,
    max_packet: u16,
    socket: MeshSocket,
    wakeups: &WakeupSchedule,
) -> io::Result<Endpoint> {
    // Peers must not clear the fixed bit at random (RFC 9287), because `MeshSocket` relies on it.
    config.grease_quic_bit(false);
    config.max_udp_payload_size(max_packet).map_err(io::Error::other)?;
    let (socket, runtime) = (Arc::new(socket), Arc::new(wakeups.clone()));
    Endpoint::new_with_abstract_socket(config, server, socket, runtime)
}

/// Why a dial could not even begin.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error("cannot open a client socket")]
    Socket(#[from] io::Error),
    #[error("cannot dial")]
    Quic(#[from] quinn::ConnectError),
}

impl ConnectError {
    /// The error of the operating system or quinn.
    pub(crate) fn cause(&self) -> String {
        match self {
            Self::Socket(err) => err.to_string(),
            Self::Quic(err) => err.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_local_addresses_are_dialed_in_the_zone_of_this_host() {
        let own = ["[fe80::1%2]:7400"].map(|own| own.parse().unwrap());
        for (given, expected) in [
            ("[fe80::2%7]:7400", "[fe80::2%2]:7400"),
            ("[fe80::2]:7400", "[fe80::2%2]:7400"),
            ("[2001:db8::2]:7400", "[2001:db8::2]:7400"),
            ("192.0.2.1:7400", "192.0.2.1:7400"),
        ] {
            assert_eq!(
                in_zone(&own, given.parse().unwrap()),
                expected.parse().unwrap(),
                "{given}"
            );
        }
        let elsewhere = "[fe80::2%7]:7400".parse().unwrap();
        assert_eq!(in_zone(&["[::]:7400".parse().unwrap()], elsewhere), elsewhere);
    }
}
