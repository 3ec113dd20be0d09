//! Opens HTTP/1.1 connections. The caller supplies the socket, so it can check an address before it connects.

use std::io;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::TrySendError;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio::task::JoinHandle;

#[cfg(feature = "tls")]
use crate::tls_client::{self, TlsClient};

/// Starts HTTP on a socket. It sets no time limits: callers have their own.
#[derive(Debug, Default)]
pub struct Dialler<'a> {
    /// The name or IP address for which the server needs a certificate.
    #[cfg_attr(not(feature = "tls"), expect(dead_code, reason = "only TLS needs it"))]
    host: &'a str,
    #[cfg(feature = "tls")]
    tls: Option<&'a TlsClient>,
    buffer_bytes: Option<usize>,
}

/// Carries one request after the other. Dropping it closes the connection, even while a request is under way.
#[derive(Debug)]
pub struct HttpConnection {
    sender: SendRequest<Full<Bytes>>,
    /// The task that does the I/O.
    driver: JoinHandle<()>,
    certificates: Vec<Vec<u8>>,
}

/// Why HTTP could not be started on a socket.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// There are no authorities to trust, or their file is invalid. Nothing was sent.
    #[error(transparent)]
    Authorities(io::Error),
    /// The server has no valid certificate for its name, or the connection was lost in the TLS handshake.
    #[error(transparent)]
    Tls(io::Error),
    /// The connection was lost.
    #[error(transparent)]
    Http(hyper::Error),
}

#[cfg(feature = "tls")]
impl<'a> Dialler<'a> {
    /// Uses TLS. The server needs a certificate for `host`, a name or an IP address, that `tls` trusts.
    #[must_use]
    pub fn with_tls(mut self, tls: &'a TlsClient, host: &'a str) -> Self {
        (self.tls, self.host) = (Some(tls), host);
        self
    }
}

impl Dialler<'_> {
    /// Limits the bytes from the server that are buffered until they are read. Default: about 400 KiB.
    #[must_use]
    pub fn with_buffer(mut self, bytes: usize) -> Self {
        self.buffer_bytes = Some(bytes);
        self
    }

    /// Does the handshakes, and spawns the task of the connection on the present tokio runtime.
    ///
    /// # Errors
    /// [`DialError`]; the socket is closed.
    pub async fn open<S>(self, socket: S) -> Result<HttpConnection, DialError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        #[cfg(feature = "tls")]
        if let Some(tls) = self.tls {
            let config = tls.config().map_err(DialError::Authorities)?;
            let secured = tls_client::connect(config, self.host, socket).await;
            let secured = secured.map_err(DialError::Tls)?;
            let chain = secured.get_ref().1.peer_certificates().unwrap_or_default();
            let certificates = chain.iter().map(|certificate| certificate.to_vec()).collect();
            return self.start_http(secured, certificates).await;
        }
        self.start_http(socket, Vec::new()).await
    }

    async fn start_http<S>(self, stream: S, certificates: Vec<Vec<u8>>) -> Result<HttpConnection, DialError>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let mut builder = http1::Builder::new();
        if let Some(bytes) = self.buffer_bytes {
            builder.max_buf_size(bytes);
        }
        let (sender, connection) = builder.handshake(TokioIo::new(stream)).await.map_err(DialError::Http)?;
        let driver = tokio::spawn(async move {
            // An error also reaches the request under way; an idle connection that breaks counts as closed.
            let _ = connection.with_upgrades().await;
        });
        Ok(HttpConnection {
            sender,
            driver,
            certificates,
        })
    }
}

impl HttpConnection {
    /// Waits until a request may be sent.
    ///
    /// # Errors
    /// The connection is closed.
    pub async fn ready(&mut self) -> hyper::Result<()> {
        self.sender.ready().await
    }

    /// Sends a request, and waits for the head of the response.
    ///
    /// # Errors
    /// The connection has ended, or the response is not HTTP. The error returns the request if nothing was sent.
    pub fn send(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> impl Future<Output = Result<Response<Incoming>, TrySendError<Request<Full<Bytes>>>>> {
        self.sender.try_send_request(request)
    }

    /// Waits until the connection is closed. Cancel safe.
    pub async fn closed(&mut self) {
        if !self.driver.is_finished() {
            let _ = (&mut self.driver).await;
        }
    }

    /// The certificates that the server has shown, in DER, its own first. Empty without TLS.
    pub fn certificates(&self) -> &[Vec<u8>] {
        &self.certificates
    }

    /// Whether the connection is known to be closed.
    pub fn is_closed(&self) -> bool {
        self.driver.is_finished() || self.sender.is_closed()
    }
}

impl Drop for HttpConnection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// Opens a TCP connection on which the kernel sends small requests at once.
///
/// # Errors
/// The name cannot be resolved, or none of its addresses accepts the connection.
pub async fn connect_tcp(address: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}
