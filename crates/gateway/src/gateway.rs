//! The gateway and its listeners. [`crate::http::connection`] serves the clients, and [`crate::http::exchange`] answers their requests.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bellwether::Node;
use bellwether::backend_lists::BackendLists;
use bellwether::host::bind_second;
use bellwether::member_lists::MemberLists;
use bellwether_access::Access;
use bellwether_delivery::{Connections, DEFAULT_IDLE_CONNECTIONS, announce_changes};
use bellwether_mesh::BoxFuture;
use bellwether_outside::Endpoints;
use rustls::ServerConfig;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::api::GatewayState;
use crate::http::body::Budget;
use crate::http::connection;
use crate::http::guard::{Guard, OtherOrigins, OwnHosts};
use crate::http::listener::{AcceptedConnection, BoundListener, Listener, TeamListener, Tls};
use crate::http::request_timer::IdleConnections;
use crate::http::socket_file::{SocketError, SocketFile};
use crate::messaging::phoenix::PollSessions;
use crate::monitoring::circuit_breaker;
use crate::operating::control::Control;
use crate::operating::mesh_view::KeptSnapshots;

/// Time for open requests to finish once the gateway is stopped. After that their connections are closed.
const STOP_WAIT: Duration = Duration::from_secs(2);
/// Connections of the team listener without a request under way; further clients get only one request. They are counted
/// apart, so that strangers cannot take the places of local programs.
const TEAM_IDLE_CONNECTIONS: usize = 512;
/// Idle connections of a team listener on loopback. A proxy keeps strangers away, and after a restart all its browsers come at once.
const PROXY_IDLE_CONNECTIONS: usize = 32_768;

/// Bound listeners, not yet accepting clients.
#[derive(Debug)]
#[must_use = "clients wait until `serve` is called"]
pub struct Gateway {
    listeners: Vec<BoundListener>,
    team: Option<TeamListener>,
    max_idle: usize,
    hosts: OwnHosts,
    origins: OtherOrigins,
    control: Option<Control>,
    endpoints: Option<Endpoints>,
    dropped_log_lines: Option<fn() -> u64>,
}

impl Gateway {
    /// Binds a TCP address. Port 0 selects any free port, see [`local_addr`](Self::local_addr). Needs no runtime.
    ///
    /// # Errors
    /// [`BindError`], whose message explains to users what to do.
    pub fn bind(addr: SocketAddr) -> Result<Self, BindError> {
        Self::bind_tcp(addr, None)
    }

    /// Binds a TCP address for TLS. Each new connection uses the current value of `tls`; open connections keep theirs.
    ///
    /// # Errors
    /// [`BindError`]
    pub fn bind_tls(addr: SocketAddr, tls: watch::Receiver<Arc<ServerConfig>>) -> Result<Self, BindError> {
        Self::bind_tcp(addr, Some(tls))
    }

    /// Creates a Unix socket that its owner and group may use. The folder must exist. A socket left behind by a dead
    /// process is replaced; the socket is removed when the gateway ends.
    ///
    /// # Errors
    /// [`SocketError`], whose message explains to users what to do.
    pub fn bind_socket(path: &Path) -> Result<Self, SocketError> {
        let (listener, file) = SocketFile::bind(path)?;
        Ok(Self::new(vec![BoundListener::Unix { listener, file }]))
    }

    /// A gateway with only the team listener.
    pub fn for_team(listener: TeamListener) -> Self {
        Self {
            team: Some(listener),
            ..Self::new(Vec::new())
        }
    }

    fn new(listeners: Vec<BoundListener>) -> Self {
        Self {
            listeners,
            team: None,
            max_idle: DEFAULT_IDLE_CONNECTIONS,
            hosts: watch::channel(Arc::default()).1,
            origins: watch::channel(Arc::default()).1,
            control: None,
            endpoints: None,
            dropped_log_lines: None,
        }
    }

    fn bind_tcp(addr: SocketAddr, tls: Option<Tls>) -> Result<Self, BindError> {
        let bound = BoundListener::tcp(addr, tls).map(|listener| vec![listener]);
        bound.map(Self::new).map_err(|source| match source.kind() {
            ErrorKind::AddrInUse => BindError::InUse(addr),
            ErrorKind::AddrNotAvailable => BindError::NotLocal(addr),
            ErrorKind::PermissionDenied => BindError::NotAllowed(addr),
            _ => BindError::Other(addr, source),
        })
    }

    /// Sets the maximum number of connections without a request under way; default: [`DEFAULT_IDLE_CONNECTIONS`].
    /// Connections with a request are limited by the access policy. Clients beyond the limit receive status 503, unless
    /// they are probes or operators.
    pub fn max_idle(mut self, limit: usize) -> Self {
        self.max_idle = limit;
        self
    }

    /// Also listens on this address, with the port of [`local_addr`](Self::local_addr), if the host has it.
    pub fn listen_also(mut self, ip: IpAddr) -> Self {
        let second = self.first_tcp().and_then(|(first, tls)| {
            let tls = tls.cloned();
            bind_second("HTTP", first, ip, |addr| BoundListener::tcp(addr, tls))
        });
        self.listeners.extend(second.map(|(_, listener)| listener));
        self
    }

    /// Adds the listeners of another gateway. From then on, the limits of `self` apply to all of them together.
    pub fn merge(mut self, other: Self) -> Self {
        self.listeners.extend(other.listeners);
        self.team = self.team.or(other.team);
        self
    }

    /// Accepts these host names in the `Host` header, besides IP addresses and `localhost`. Each request is checked
    /// against the current value.
    pub fn watch_hosts(mut self, names: watch::Receiver<Arc<[String]>>) -> Self {
        self.hosts = names;
        self
    }

    /// Lets web pages of these origins, such as `http://localhost:5173`, use the node. Each request is checked against
    /// the current value.
    pub fn watch_origins(mut self, origins: watch::Receiver<Arc<[String]>>) -> Self {
        self.origins = origins;
        self
    }

    /// Passes requests to reload or stop to `control`. Without it they are refused.
    pub fn controlled_by(mut self, control: Control) -> Self {
        self.control = Some(control);
        self
    }

    /// Lets clients see and change the endpoints of the node, and send it alerts of Prometheus. Without it they are
    /// refused.
    pub fn with_endpoints(mut self, endpoints: Endpoints) -> Self {
        self.endpoints = Some(endpoints);
        self
    }

    /// Adds the metric `bellwether_log_lines_dropped_total`, for a program that counts the lines that its log has lost.
    pub fn dropped_log_lines(mut self, count: fn() -> u64) -> Self {
        self.dropped_log_lines = Some(count);
        self
    }

    /// The first TCP address of the listeners. `None` if there are only Unix sockets.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.first_tcp().map(|(addr, _)| addr)
    }

    /// Whether the listener at [`local_addr`](Self::local_addr) uses TLS.
    pub fn is_tls(&self) -> bool {
        self.first_tcp().is_some_and(|(_, tls)| tls.is_some())
    }

    /// The address of the first TCP listener, and its certificate if it uses TLS.
    fn first_tcp(&self) -> Option<(SocketAddr, Option<&Tls>)> {
        self.listeners.iter().find_map(|listener| match listener {
            BoundListener::Tcp { local_addr, tls, .. } => Some((*local_addr, tls.as_ref())),
            BoundListener::Unix { .. } => None,
        })
    }

    /// The path of the first Unix socket.
    pub fn socket_path(&self) -> Option<&Path> {
        self.listeners.iter().find_map(|listener| match listener {
            BoundListener::Tcp { .. } => None,
            BoundListener::Unix { file, .. } => Some(file.path()),
        })
    }

    /// Serves clients until `stop` is cancelled. Then accepts no more, gives open requests two seconds to finish, and
    /// closes the remaining connections. Streams of deliveries end when the node shuts down, so shut it down first.
    ///
    /// Runs on the current runtime. Dropping the future closes all connections.
    ///
    /// # Errors
    /// [`ServeError`], only before the first connection is accepted.
    pub fn serve(
        self,
        node: Node,
        access: Access,
        stop: CancellationToken,
    ) -> BoxFuture<'static, Result<(), ServeError>> {
        Box::pin(async move {
            let is_on_loopback = self
                .local_addr()
                .is_some_and(|addr| addr.ip().to_canonical().is_loopback());
            let team_idle = match self.team.as_ref().is_some_and(TeamListener::is_on_loopback) {
                true => PROXY_IDLE_CONNECTIONS,
                false => TEAM_IDLE_CONNECTIONS,
            };
            let listeners: io::Result<Vec<Listener>> = self.listeners.into_iter().map(BoundListener::listen).collect();
            let listeners = listeners.map_err(ServeError)?;
            let team_host = self.team.as_ref().map(|team| team.host.clone());
            let team = self.team.map(TeamListener::listen).transpose().map_err(ServeError)?;
            access.block_where(node.internals().team().block_check());
            access.end_tokens_where(node.internals().team().end_check());
            let api = Arc::new(GatewayState {
                node: node.clone(),
                access: access.clone(),
                control: self.control,
                endpoints: self.endpoints,
                kept_snapshots: KeptSnapshots::default(),
                member_lists: MemberLists::new(stop.clone()),
                backend_lists: BackendLists::new(stop.clone()),
                dropped_log_lines: self.dropped_log_lines,
                guard: Guard {
                    hosts: self.hosts,
                    team_host,
                    origins: self.origins,
                    is_on_loopback,
                },
                bodies: Budget::default(),
                poll_sessions: PollSessions::default(),
            });
            circuit_breaker::answer_nodes(&node);
            api.poll_sessions.answer_nodes(&node);
            let serve_all = |protocol, listeners: Vec<Listener>, max_idle| {
                let (api, stop, idle) = (api.clone(), &stop, Arc::new(IdleConnections::new(max_idle)));
                let serve = move |client: AcceptedConnection, is_extra: bool| {
                    connection::serve(client, api.clone(), idle.clone(), is_extra, stop.clone())
                };
                let connections = Connections::new(protocol, node.clone(), access.clone(), max_idle);
                connections.serve(listeners, Listener::poll_accept, serve, stop, STOP_WAIT)
            };
            tokio::join!(
                serve_all("HTTP", listeners, self.max_idle),
                serve_all("HTTP at team_url", Vec::from_iter(team), team_idle),
                stop.run_until_cancelled(announce_changes(&node, &access, || ()))
            );
            Ok(())
        })
    }
}

/// Why an address cannot be bound.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BindError {
    /// Another process listens on the address.
    #[error("{0} is already in use: another node or program listens there; choose another with --http")]
    InUse(SocketAddr),
    /// The address belongs to no interface of this host.
    #[error(
        "{} is not an address of this host; choose one of its own with --http, for example 127.0.0.1:{}",
        .0, .0.port()
    )]
    NotLocal(SocketAddr),
    /// The process lacks the permission, as for ports below 1024.
    #[error("this user may not listen at {0}; choose a port from 1024 on with --http")]
    NotAllowed(SocketAddr),
    /// Any other error.
    #[error("cannot listen for clients at {0}")]
    Other(SocketAddr, #[source] io::Error),
}

/// Why the gateway cannot start serving: the async runtime cannot register a listener.
#[derive(Debug, thiserror::Error)]
#[error("cannot register the client listener with the async runtime")]
pub struct ServeError(#[source] io::Error);
