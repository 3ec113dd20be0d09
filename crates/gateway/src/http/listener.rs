//! Listeners for clients: TCP, with or without TLS, and Unix sockets.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bellwether_access::{Access, LocalAccount};
use bellwether_delivery::sockets::{listen, prepare};
use bellwether_delivery::{ClientStream, Transport, account_of};
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use crate::http::socket_file::SocketFile;

/// Time for a client to complete the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for the handshake of a proxy on this host. With thousands at once, each waits for all the others.
const PROXY_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(60);

/// The settings of a TLS listener. Each new connection uses the current ones.
pub(crate) type Tls = watch::Receiver<Arc<ServerConfig>>;

/// A bound listener, not yet registered with the runtime.
#[derive(Debug)]
pub(crate) enum BoundListener {
    Tcp {
        listener: std::net::TcpListener,
        local_addr: SocketAddr,
        tls: Option<Tls>,
    },
    Unix {
        listener: std::os::unix::net::UnixListener,
        file: SocketFile,
    },
}

/// The bound listener for people on other hosts. It always has TLS, and serves only the holders of tokens.
#[derive(Debug)]
pub struct TeamListener {
    /// The socket.
    pub listener: std::net::TcpListener,
    /// The name in its URL, which it accepts in the `Host` header.
    pub host: Arc<str>,
    /// Each new connection uses the current value.
    pub tls: watch::Receiver<Arc<ServerConfig>>,
}

/// A listener that accepts clients.
pub(crate) enum Listener {
    Tcp(TcpListener, Option<Tls>),
    Team(TcpListener, Tls),
    /// The socket file is removed together with its listener.
    Unix(
        UnixListener,
        #[expect(dead_code, reason = "removes the socket when dropped")] SocketFile,
    ),
}

/// An accepted connection, before the TLS handshake if there is one.
pub(crate) enum AcceptedConnection {
    Tcp(TcpStream, SocketAddr, Option<TlsAcceptor>),
    Team(TcpStream, SocketAddr, TlsAcceptor),
    Unix(UnixStream),
}

impl BoundListener {
    /// Binds a TCP address.
    pub(crate) fn tcp(addr: SocketAddr, tls: Option<Tls>) -> io::Result<Self> {
        let listener = listen(addr)?;
        let local_addr = listener.local_addr()?;
        Ok(Self::Tcp {
            listener,
            local_addr,
            tls,
        })
    }

    /// Registers the listener with the runtime.
    pub(crate) fn listen(self) -> io::Result<Listener> {
        Ok(match self {
            Self::Tcp { listener, tls, .. } => Listener::Tcp(TcpListener::from_std(listener)?, tls),
            Self::Unix { listener, file } => Listener::Unix(UnixListener::from_std(listener)?, file),
        })
    }
}

impl TeamListener {
    /// Whether only programs on this host reach it, such as a proxy.
    pub(crate) fn is_on_loopback(&self) -> bool {
        self.listener
            .local_addr()
            .is_ok_and(|addr| addr.ip().to_canonical().is_loopback())
    }

    /// Registers the listener with the runtime.
    pub(crate) fn listen(self) -> io::Result<Listener> {
        self.listener.set_nonblocking(true)?;
        // A program that embeds the gateway has bound it itself.
        prepare(&self.listener);
        Ok(Listener::Team(TcpListener::from_std(self.listener)?, self.tls))
    }
}

impl Listener {
    pub(crate) fn poll_accept(&self, context: &mut Context<'_>) -> Poll<io::Result<AcceptedConnection>> {
        match self {
            Self::Tcp(listener, tls) => listener.poll_accept(context).map_ok(|(stream, addr)| {
                let tls = tls.as_ref().map(|tls| TlsAcceptor::from(tls.borrow().clone()));
                AcceptedConnection::Tcp(stream, addr, tls)
            }),
            Self::Team(listener, tls) => listener
                .poll_accept(context)
                .map_ok(|(stream, addr)| AcceptedConnection::Team(stream, addr, tls.borrow().clone().into())),
            Self::Unix(listener, _) => listener
                .poll_accept(context)
                .map_ok(|(stream, _)| AcceptedConnection::Unix(stream)),
        }
    }
}

impl AcceptedConnection {
    /// Completes the TLS handshake if required, and returns the stream and how the client is connected.
    pub(crate) async fn open(self) -> io::Result<(ClientStream, Transport)> {
        match self {
            Self::Tcp(stream, _, None) => Ok((ClientStream::tcp(stream), Transport::Tcp)),
            Self::Tcp(stream, _, Some(tls)) => Ok((secure(stream, tls, HANDSHAKE_TIMEOUT).await?, Transport::Tls)),
            Self::Team(stream, peer, tls) => {
                let within = match peer.ip().to_canonical().is_loopback() {
                    true => PROXY_HANDSHAKE_TIMEOUT,
                    false => HANDSHAKE_TIMEOUT,
                };
                Ok((secure(stream, tls, within).await?, Transport::Team))
            }
            Self::Unix(stream) => {
                let credentials = stream.peer_cred()?;
                let (uid, gid) = (credentials.uid(), credentials.gid());
                Ok((ClientStream::unix(stream), Transport::Unix { uid, gid }))
            }
        }
    }

    /// The account of a client whose rights depend on it.
    pub(crate) async fn account(&self, access: &Access) -> Option<Arc<LocalAccount>> {
        match self {
            Self::Tcp(stream, peer, _) => account_of(access, stream, *peer).await,
            Self::Team(..) | Self::Unix(_) => None,
        }
    }

    /// The client's address or user id, for the log.
    pub(crate) fn origin(&self) -> String {
        match self {
            Self::Tcp(_, addr, _) | Self::Team(_, addr, _) => addr.to_string(),
            Self::Unix(stream) => match stream.peer_cred() {
                Ok(credentials) => format!("uid {}", credentials.uid()),
                Err(_) => "unix".to_owned(),
            },
        }
    }
}

async fn secure(stream: TcpStream, tls: TlsAcceptor, within: Duration) -> io::Result<ClientStream> {
    tokio::time::timeout(within, ClientStream::tls(stream, tls)).await?
}
