//! QUIC endpoints of a node: listening sockets, and one client socket per lane and address family.

mod bulk_window;
mod transport;

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_protocol::address::canonical;
use bellwether_protocol::lane::Lane;
use quinn::{
    AsyncUdpSocket, ClientConfig, Connection, ConnectionError, ConnectionId, Endpoint, EndpointConfig, Incoming,
    ServerConfig, VarInt,
};
use quinn_proto::HashedConnectionIdGenerator;
use socket2::{Domain, Protocol, Socket, Type};

use self::transport::{MAX_PACKET, max_packet};
use crate::identity::{Identity, UnrelatedNode};
use crate::socket::MeshSocket;
use crate::tokio_socket::TokioSocket;
use crate::unauthenticated::UnauthenticatedPeers;
use crate::wakeups::Wakeups;

/// Size in bytes of the kernel's socket buffers. With the defaults, loopback loses 3.5 % of the packets under load.
const SOCKET_BUFFER: usize = 4 * 1024 * 1024;
/// Minimum interval between stateless resets of one endpoint. With quinn's default of 20 ms, a restarted node would
/// reach only some of its peers' old connections at once.
const RESET_INTERVAL: Duration = Duration::from_millis(1);
/// Maximum number of handshakes in progress, from members and others alike, before quinn refuses more.
const MAX_INCOMING: usize = 256;

/// Beginning of the first connection id of a line to another zone. The number of the lane follows, and then random bytes.
/// The acceptor has to choose its congestion control before the handshake; nothing else depends on this.
const LINE_ID: &[u8; 5] = b"bwzon";

/// Creates UDP sockets. This is all that a simulated network has to replace.
pub trait SocketFactory: Send + Sync + fmt::Debug {
    /// Creates a socket bound to `bind`.
    ///
    /// # Errors
    /// The error of the operating system.
    fn socket(&self, bind: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>>;
}

/// Real UDP sockets on the current tokio runtime.
#[derive(Debug, Clone, Copy, Default)]
pub struct UdpSockets;

impl SocketFactory for UdpSockets {
    fn socket(&self, bind: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let socket = Socket::new(Domain::for_address(bind), Type::DGRAM, Some(Protocol::UDP))?;
        // Best effort: the limits of an unprivileged process are net.core.{r,w}mem_max.
        let _ = socket.set_recv_buffer_size(SOCKET_BUFFER);
        let _ = socket.set_send_buffer_size(SOCKET_BUFFER);
        if bind.is_ipv6() && bind.ip().is_unspecified() {
            // `[::]` also serves IPv4, whatever the system's default is (net.ipv6.bindv6only).
            socket.set_only_v6(false)?;
        }
        socket.bind(&bind.into())?;
        Ok(Arc::new(TokioSocket::new(UdpSocket::from(socket))?))
    }
}

/// The endpoints of one node.
#[derive(Debug)]
pub(crate) struct QuicEndpoints {
    sockets: Arc<dyn SocketFactory>,
    /// Replaced together with the keyring.
    identity: Mutex<Arc<Identity>>,
    /// Addresses that this node listens on, with the actual port.
    listen: Vec<SocketAddr>,
    /// Taken out when the node stops, because dropping the last handle frees the port.
    servers: Mutex<Vec<Endpoint>>,
    /// The client endpoint of each lane and address family. A socket of one family cannot reach addresses of the other.
    clients: [[OnceLock<Endpoint>; 2]; Lane::ALL.len()],
    wakeups: Wakeups,
}

impl QuicEndpoints {
    /// Listens on `listen` and, if this host has that address, on the `second` one, with the same port.
    pub(crate) fn bind(
        sockets: Arc<dyn SocketFactory>,
        identity: Identity,
        listen: SocketAddr,
        second: Option<IpAddr>,
        unauthenticated: &Arc<UnauthenticatedPeers>,
        wakeups: &Wakeups,
    ) -> io::Result<Self> {
        let bind = |address| listener(&*sockets, &identity, address, unauthenticated, wakeups);
        let first = bind(listen)?;
        let address = first.local_addr()?;
        let second = second.and_then(|ip| bind_second("mesh", address, ip, bind));
        let (listen, servers): (Vec<_>, Vec<_>) = std::iter::once((address, first)).chain(second).unzip();
        Ok(Self {
            sockets,
            identity: Mutex::new(Arc::new(identity)),
            listen,
            servers: Mutex::new(servers),
            clients: Default::default(),
            wakeups: wakeups.clone(),
        })
    }

    /// The endpoints that listen; none once the node is stopping.
    pub(crate) fn servers(&self) -> Vec<Endpoint> {
        self.servers.lock().clone()
    }

    /// Addresses that this node listens on, with the actual port. There is at least one.
    pub(crate) fn listen(&self) -> &[SocketAddr] {
        &self.listen
    }

    /// Uses this identity to dial and accept new connections. Existing ones stay up.
    pub(crate) fn replace_identity(&self, identity: Identity) {
        for server in self.servers() {
            server.set_server_config(Some(server_config(&identity)));
        }
        *self.identity.lock() = Arc::new(identity);
    }

    /// Whether the certificate of the peer at the other end is still trusted.
    pub(crate) fn trusts(&self, connection: &Connection) -> bool {
        self.identity().trusts(connection)
    }

    fn identity(&self) -> Arc<Identity> {
        self.identity.lock().clone()
    }

    /// Dials on the socket of the lane and the address's family, which is created at its first dial. If the node that
    /// answers is not of this cluster, the second value names it.
    pub(crate) fn connect(
        &self,
        lane: Lane,
        to: SocketAddr,
        name: &str,
    ) -> Result<(quinn::Connecting, Arc<OnceLock<UnrelatedNode>>), ConnectError> {
        self.connect_with(lane, to, name, |_| {})
    }

    /// Like [`connect`](Self::connect), for a line to any node of another zone.
    pub(crate) fn connect_line(
        &self,
        lane: Lane,
        to: SocketAddr,
    ) -> Result<(quinn::Connecting, Arc<OnceLock<UnrelatedNode>>), ConnectError> {
        let id = move || ConnectionId::new(&[&LINE_ID[..], &[lane as u8], &rand::random::<[u8; 14]>()].concat());
        self.connect_with(lane, to, &Identity::server_name(None), |config| {
            config.initial_dst_cid_provider(Arc::new(id));
        })
    }

    /// Begins the handshake of a connection that another node dials.
    pub(crate) fn accept(&self, incoming: Incoming) -> Result<quinn::Connecting, ConnectionError> {
        let id = incoming.orig_dst_cid();
        match id
            .strip_prefix(LINE_ID)
            .and_then(|rest| Lane::from_wire(*rest.first()?))
        {
            Some(lane) => {
                let mut config = server_config(&self.identity());
                config.transport_config(Arc::new(transport::of_line_acceptor(lane)));
                incoming.accept_with(Arc::new(config))
            }
            None => incoming.accept(),
        }
    }

    fn connect_with(
        &self,
        lane: Lane,
        to: SocketAddr,
        name: &str,
        configure: impl FnOnce(&mut ClientConfig),
    ) -> Result<(quinn::Connecting, Arc<OnceLock<UnrelatedNode>>), ConnectError> {
        let to = in_zone(&self.listen, canonical(to));
        let client = match self.client_slot(lane, to).and_then(OnceLock::get) {
            Some(client) => client.clone(),
            None => self.open_client(lane, to)?,
        };
        let (crypto, unrelated) = self.identity().client();
        let mut config = ClientConfig::new(crypto);
        config.transport_config(Arc::new(transport::of_dialer(lane)));
        configure(&mut config);
        Ok((client.connect_with(config, to, name)?, unrelated))
    }

    /// Closes every connection with `code`, waits until the peers have been notified, and frees the port.
    pub(crate) async fn close(&self, code: VarInt, reason: &[u8]) {
        let servers = std::mem::take(&mut *self.servers.lock());
        let clients = self.clients.iter().flatten().filter_map(OnceLock::get);
        let all: Vec<&Endpoint> = servers.iter().chain(clients).collect();
        all.iter().for_each(|endpoint| endpoint.close(code, reason));
        for endpoint in all {
            endpoint.wait_idle().await;
        }
    }

    fn client_slot(&self, lane: Lane, to: SocketAddr) -> Option<&OnceLock<Endpoint>> {
        self.clients.get(lane as usize)?.get(usize::from(to.is_ipv6()))
    }

    fn open_client(&self, lane: Lane, to: SocketAddr) -> io::Result<Endpoint> {
        // Send from the address that this node listens on, so that peers see the host that it advertises. For the other
        // address family, send from any.
        let mut listen = self.listen.iter().map(|listen| canonical(*listen));
        let any = match to.is_ipv4() {
            true => IpAddr::from(Ipv4Addr::UNSPECIFIED),
            false => IpAddr::from(Ipv6Addr::UNSPECIFIED),
        };
        let from = listen.find(|listen| listen.is_ipv4() == to.is_ipv4());
        // Changed, not created: a link-local address needs its zone.
        let mut from = from.unwrap_or(SocketAddr::new(any, 0));
        from.set_port(0);
        let socket = MeshSocket::new(self.sockets.socket(from)?);
        let endpoint = endpoint(EndpointConfig::default(), None, max_packet(lane), socket, &self.wakeups)?;
        match self.client_slot(lane, to) {
            Some(slot) => Ok(slot.get_or_init(|| endpoint).clone()),
            None => Ok(endpoint),
        }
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
    sockets: &dyn SocketFactory,
    identity: &Identity,
    address: SocketAddr,
    unauthenticated: &Arc<UnauthenticatedPeers>,
    wakeups: &Wakeups,
) -> io::Result<Endpoint> {
    let mut config = EndpointConfig::new(Arc::new(identity.reset_key.clone()));
    let cid_key = identity.cid_key;
    config.cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(cid_key)));
    config.min_reset_interval(RESET_INTERVAL);
    let socket = MeshSocket::listening(sockets.socket(address)?, unauthenticated.clone());
    endpoint(config, Some(server_config(identity)), MAX_PACKET, socket, wakeups)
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
    config.migration(false);
    config.max_incoming(MAX_INCOMING);
    config
}

/// Creates an endpoint to which peers may send packets of up to `max_packet` bytes.
fn endpoint(
    mut config: EndpointConfig,
    server: Option<ServerConfig>,
    max_packet: u16,
    socket: MeshSocket,
    wakeups: &Wakeups,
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
