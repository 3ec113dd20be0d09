//! The listener for NATS clients.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::iter;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bellwether::Node;
use bellwether::host::bind_second;
use bellwether_access::Access;
use bellwether_delivery::{
    ClientStream, Connections, DEFAULT_IDLE_CONNECTIONS, account_of, announce_changes, max_payload_bytes, sockets,
};
use bellwether_mesh::BoxFuture;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use crate::announce;
use crate::client::Client;
use crate::connection;
use crate::fault::Fault;
use crate::jetstream::{exchange, moving};
use crate::server_context::{ServerContext, Urls};

/// Time limit for each step before a TLS connection is up: sending `INFO`, the client's first byte, the handshake.
const TLS_WITHIN: Duration = Duration::from_secs(2);
/// First byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 22;
/// Connections that are still open this long after the drain time are aborted.
const STOP_WAIT: Duration = Duration::from_secs(3);

/// Settings of the NATS listener.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct NatsSettings {
    /// TCP address to listen on. Port 0 picks a free port.
    pub listen: SocketAddr,
    /// A second address to listen on, with the same port, if the host has it: `::1` beside 127.0.0.1 for `localhost`.
    /// `None`, the default: no other address.
    pub listen_also: Option<IpAddr>,
    /// Address that clients of this and other nodes are given to reconnect to (`connect_urls`), as `host:port`. Port 0
    /// stands for the port that is bound. `0.0.0.0` and `[::]` cannot be dialed and are not announced. `None`, the
    /// default: nothing is announced.
    pub advertise: Option<String>,
    /// TLS configuration for clients that switch to TLS after `INFO`. A connection uses the value at the time it is
    /// accepted. `None`, the default: no TLS.
    pub tls: Option<watch::Receiver<Arc<rustls::ServerConfig>>>,
    /// Whether clients must use TLS if `tls` is set. Default: true.
    pub tls_required: bool,
    /// Whether messages have the headers `Bellwether-*`, which describe their origin, for clients that accept headers.
    /// Without them, a message has the headers of its publisher only. Default: true.
    pub origin_headers: bool,
    /// Whether every subject is the user's own, as with a NATS server. Then the instances lie below `$BW`, there are no
    /// views, messages get no added headers, and only streams remove duplicates. Default: false.
    pub own_subjects: bool,
    /// Connections whose clients have sent nothing yet; beyond them, further clients get `Maximum Connections
    /// Exceeded`. Connections with a session are limited by the access policy. Default: [`DEFAULT_IDLE_CONNECTIONS`].
    pub max_idle: usize,
    /// A client that has been silent for this long is sent a `PING`; after two unanswered ones it is disconnected
    /// (`Stale Connection`). Default: 2 min.
    pub ping_interval: Duration,
    /// A client that has taken none of its pending output for this long is disconnected. Default: 2 min, after which
    /// Linux ends the connection anyway.
    pub write_deadline: Duration,
    /// When the listener stops, clients are notified at once and disconnected one by one within this time. Default:
    /// 2 s.
    pub drain: Duration,
}

impl NatsSettings {
    /// Settings to listen on an address, with the defaults for everything else.
    pub fn new(listen: SocketAddr) -> Self {
        Self {
            listen,
            listen_also: None,
            advertise: None,
            tls: None,
            tls_required: true,
            origin_headers: true,
            own_subjects: false,
            max_idle: DEFAULT_IDLE_CONNECTIONS,
            ping_interval: Duration::from_secs(120),
            write_deadline: Duration::from_secs(120),
            drain: Duration::from_secs(2),
        }
    }
}

/// A bound NATS listener that does not serve clients yet.
#[derive(Debug)]
#[must_use = "clients wait until `serve` is called"]
pub struct Nats {
    listeners: Vec<std::net::TcpListener>,
    local_addr: SocketAddr,
    settings: NatsSettings,
}

impl Nats {
    /// Binds the listening address. Needs no runtime.
    ///
    /// # Errors
    /// [`BindError`] if the address cannot be bound.
    pub fn bind(mut settings: NatsSettings) -> Result<Self, BindError> {
        let listen = settings.listen;
        let bind = |listen: SocketAddr| {
            let listener = sockets::listen(listen)?;
            Ok((listener.local_addr()?, listener))
        };
        let (local_addr, listener) = bind(listen).map_err(|source| BindError { listen, source })?;
        let second = settings
            .listen_also
            .and_then(|ip| bind_second("NATS", local_addr, ip, bind));
        let second = second.map(|(_, (_, listener))| listener);
        settings.advertise = settings.advertise.and_then(|url| dialable(&url, local_addr.port()));
        Ok(Self {
            listeners: iter::once(listener).chain(second).collect(),
            local_addr,
            settings,
        })
    }

    /// The address it listens on, with the port that was bound.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Serves clients until `stop` is cancelled. Then it accepts no more, asks connected clients to reconnect
    /// elsewhere, and closes their connections one by one within the [drain time](NatsSettings::drain). Messages that
    /// they publish meanwhile are still sent, so stop the listener before the node.
    ///
    /// Runs on the runtime it is called on; dropping the future closes all connections.
    ///
    /// # Errors
    /// [`ServeError`], only before the first client is accepted.
    pub fn serve(
        self,
        node: Node,
        access: Access,
        stop: CancellationToken,
    ) -> BoxFuture<'static, Result<(), ServeError>> {
        Box::pin(async move {
            let listeners: io::Result<Vec<_>> = self.listeners.into_iter().map(TcpListener::from_std).collect();
            let listeners = listeners.map_err(|source| ServeError { source })?;
            let own_url = self.settings.advertise.iter().cloned().collect::<Urls>();
            let (urls_sender, urls) = watch::channel(own_url);
            let announcing = announce::run(node.clone(), self.settings.advertise.clone(), urls_sender);
            let connections =
                Connections::new("NATS", node.clone(), access.clone(), self.settings.max_idle).may_join_node();
            let within = self.settings.drain + STOP_WAIT;
            let server = Arc::new(ServerContext::new(node, access, self.settings, self.local_addr, urls));
            exchange::load(&server);
            let journal = moving::load(&server);
            server
                .node
                .streams()
                .set_views(Arc::<ServerContext>::downgrade(&server));
            let (shared, served) = (server.clone(), CancellationToken::new());
            let mut id: u64 = 0;
            let serve = |(stream, peer), is_over_limit| {
                id += 1;
                let connection = AcceptedConnection {
                    server: server.clone(),
                    id,
                    peer,
                    is_over_limit,
                };
                let span = tracing::error_span!("nats", %peer);
                connection.serve(stream, stop.clone()).instrument(span)
            };
            let serving = async {
                connections
                    .serve(listeners, TcpListener::poll_accept, serve, &stop, within)
                    .await;
                served.cancel();
            };
            // What `Client::on_tick` compares.
            let versions = || {
                let definitions = shared.definitions().register.changes();
                (definitions, shared.awaited.additions(), max_payload_bytes(&shared.node))
            };
            tokio::join!(
                serving,
                stop.run_until_cancelled(announcing),
                served.run_until_cancelled(announce_changes(&shared.node, &shared.access, versions)),
                exchange::run(&shared, &served),
                moving::run(&shared, journal, (&stop, &served))
            );
            Ok(())
        })
    }
}

/// The listening address could not be bound.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen for NATS clients at {listen}")]
pub struct BindError {
    listen: SocketAddr,
    source: io::Error,
}

/// The runtime could not take over the listening socket.
#[derive(Debug, thiserror::Error)]
#[error("cannot register the NATS listener with the runtime")]
pub struct ServeError {
    source: io::Error,
}

/// `url` with the port that was bound in place of port 0; `None` if its address cannot be dialed.
fn dialable(url: &str, port: u16) -> Option<String> {
    let is_unspecified = |addr: SocketAddr| addr.ip().is_unspecified();
    if url.parse().is_ok_and(is_unspecified) {
        return None;
    }
    Some(match url.strip_suffix(":0") {
        Some(host) => format!("{host}:{port}"),
        None => url.to_owned(),
    })
}

/// An accepted connection.
struct AcceptedConnection {
    server: Arc<ServerContext>,
    id: u64,
    peer: SocketAddr,
    is_over_limit: bool,
}

impl AcceptedConnection {
    async fn serve(self, mut stream: TcpStream, stop: CancellationToken) {
        let mut urls = self.server.urls.clone();
        // `INFO` has the current addresses.
        urls.mark_unchanged();
        let settings = &self.server.settings;
        // Clients leave evenly spread over the drain time, in no predictable order.
        let disconnect_after = settings
            .drain
            .mul_f64((self.id.wrapping_mul(0x9E37_79B9) % 1000) as f64 / 1000.0);
        let tls = settings.tls.as_ref().map(|tls| tls.borrow().clone());
        let tls_required = settings.tls_required;
        let account = account_of(&self.server.access, &stream, self.peer).await;
        let Some(mut client) = Client::new(self.server, self.id, self.peer, account) else {
            return;
        };
        client.send_info();
        if self.is_over_limit {
            client.fail(Fault::Connections);
        }
        if let Some(tls) = tls.filter(|_| !self.is_over_limit) {
            // `INFO` is sent in plain text; the client's first byte then shows whether it starts TLS.
            let info = poll_fn(|context| client.output.poll_write(&mut stream, context, &mut false));
            if !matches!(timeout(TLS_WITHIN, info).await, Ok(Ok(()))) {
                return;
            }
            match timeout(TLS_WITHIN, first_byte(&stream)).await {
                // The handshake takes some KiB. In a box, they are not part of each client without TLS.
                Ok(Ok(TLS_HANDSHAKE)) => {
                    if let Some(stream) = Box::pin(start_tls(tls.into(), stream)).await {
                        connection::serve(&mut client, stream, urls, stop, disconnect_after).await;
                    }
                    return;
                }
                Ok(Err(_)) => return,
                Ok(Ok(_)) | Err(_) if tls_required => client.fail(Fault::TlsRequired),
                Ok(Ok(_)) | Err(_) => {}
            }
        }
        connection::serve(&mut client, ClientStream::tcp(stream), urls, stop, disconnect_after).await;
    }
}

async fn start_tls(tls: TlsAcceptor, stream: TcpStream) -> Option<ClientStream> {
    let accepted = timeout(TLS_WITHIN, ClientStream::tls(stream, tls)).await.ok()?;
    let accepted = accepted.inspect_err(|err| tracing::debug!(%err, "TLS handshake with a NATS client failed"));
    accepted.ok()
}

async fn first_byte(stream: &TcpStream) -> io::Result<u8> {
    let mut first = [0];
    match stream.peek(&mut first).await? {
        0 => Err(ErrorKind::UnexpectedEof.into()),
        _ => Ok(first[0]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_that_can_be_dialed_are_announced() {
        assert_eq!(dialable("127.0.0.1:0", 4222).as_deref(), Some("127.0.0.1:4222"));
        assert_eq!(dialable("a.example:4333", 4222).as_deref(), Some("a.example:4333"));
        assert_eq!(dialable("0.0.0.0:4222", 4222), None);
        assert_eq!(dialable("[::]:0", 4222), None);
    }
}
