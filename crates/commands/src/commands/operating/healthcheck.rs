//! `bellwether healthcheck`: whether a node answers, for the health checks of containers.
//!
//! Works with every configuration of the node: it needs no token and does not verify the certificate, which seldom has
//! the name of the loopback interface. Nothing confidential is sent.

use std::fmt::Display;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use bellwether::config::{DEFAULT_HTTP, Layer};
use bellwether_client::NodeAddress;
use bellwether_http::{Dialler, TlsClient, connect_tcp};
use bellwether_text::expand_home;
use clap::Args;
use http_body_util::Full;
use hyper::header::{CONNECTION, HOST};
use hyper::{Request, StatusCode};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream, lookup_host};
use tokio::time::timeout;

use crate::connect::ConnectOptions;
use crate::failure::Failure;
use crate::output;
use crate::runtime::block_on;
use crate::settings::{Settings, reachable};

/// Longest wait for each step: the connection, the TLS handshake, and the answer. Container runtimes usually wait 3 s.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The name that every node accepts in the header `Host`.
const OWN_HOST: &str = "localhost";

/// Probe whether one node answers, as for a container runtime
#[derive(Debug, Args)]
pub(crate) struct Healthcheck {
    #[command(flatten)]
    node: ConnectOptions,
    #[command(flatten)]
    settings: Settings,
}

/// A listener of the node.
#[derive(Debug, PartialEq, Eq)]
enum Listener {
    Tcp { address: String, is_tls: bool },
    Unix(PathBuf),
}

impl Healthcheck {
    pub(crate) fn run(self) -> Result<(), Failure> {
        // Not validated: a file that was changed since the node started does not affect its health.
        let settings = self.settings.layer()?;
        let has_listener = settings.http.is_some() || settings.socket.is_some() || self.settings.file().is_some();
        let named = match has_listener && !self.node.names_node() {
            true => None,
            false => self.node.node()?,
        };
        let listener = match named {
            Some(node) => Listener::from(&node),
            None if has_listener => Listener::of(settings)?,
            None => Listener::of(self.settings.with_file_of_service().layer().unwrap_or(settings))?,
        };
        let context = |what: &dyn Display| format!("the node {what} at {listener}");
        let answer = async { Ok(listener.ask().await.with_context(|| context(&"does not answer"))?) };
        match block_on(answer)? == StatusCode::OK {
            true => output::print("ok"),
            false => Err(Failure::new(context(&"is not healthy"))),
        }
    }
}

impl Listener {
    fn of(settings: Layer) -> Result<Self, Failure> {
        let socket = settings
            .socket
            .filter(|path| !path.as_os_str().eq_ignore_ascii_case("off"));
        let http_is_off = settings
            .http
            .as_ref()
            .is_some_and(|http| http.eq_ignore_ascii_case("off"));
        match (http_is_off, socket) {
            (true, Some(socket)) => expand_home(&socket).map(Self::Unix).map_err(Failure::usage),
            (true, None) => Err(Failure::new("the node has no listener for HTTP")
                .hint("Set `http` or `socket`, or do without a health check.")),
            (false, _) => Ok(Self::Tcp {
                address: settings.http.unwrap_or_else(|| DEFAULT_HTTP.to_string()),
                is_tls: settings.tls_certificate.is_some(),
            }),
        }
    }

    /// Returns the status of `/healthz`.
    async fn ask(&self) -> anyhow::Result<StatusCode> {
        match self {
            Self::Tcp { address, is_tls } => request(connect(address).await?, *is_tls).await,
            Self::Unix(path) => request(in_time(UnixStream::connect(path)).await??, false).await,
        }
    }
}

impl From<&NodeAddress> for Listener {
    fn from(node: &NodeAddress) -> Self {
        if let Some(path) = node.path() {
            return Self::Unix(path.to_owned());
        }
        let url = node.to_string();
        Self::Tcp {
            is_tls: url.starts_with("https:"),
            address: url
                .split_once("//")
                .map_or_else(String::new, |(_, address)| address.to_owned()),
        }
    }
}

impl Display for Listener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Tcp { address, .. } => f.write_str(address),
            Self::Unix(path) => path.display().fmt(f),
        }
    }
}

/// Connects to the first address of a name that accepts.
async fn connect(address: &str) -> io::Result<TcpStream> {
    let mut result = Err(io::Error::other("the name has no address"));
    for address in lookup_host(address).await? {
        result = in_time(connect_tcp(reachable(address))).await.flatten();
        if result.is_ok() {
            break;
        }
    }
    result
}

async fn request(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    is_tls: bool,
) -> anyhow::Result<StatusCode> {
    let tls = TlsClient::dangerous_unverified();
    let dialler = match is_tls {
        true => Dialler::default().with_tls(&tls, OWN_HOST),
        false => Dialler::default(),
    };
    let mut connection = in_time(dialler.open(socket)).await??;
    let request = Request::get("/healthz")
        .header(HOST, OWN_HOST)
        .header(CONNECTION, "close");
    in_time(connection.ready()).await??;
    let response = in_time(connection.send(request.body(Full::default())?)).await?;
    Ok(response.map_err(|err| err.into_error())?.status())
}

async fn in_time<T>(step: impl Future<Output = T>) -> io::Result<T> {
    Ok(timeout(TIMEOUT, step).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_listener_is_that_of_the_settings() {
        let listener = |http: Option<&str>, socket: Option<&str>| {
            Listener::of(Layer {
                http: http.map(str::to_owned),
                socket: socket.map(PathBuf::from),
                ..Layer::default()
            })
        };
        let tcp = |address: &str| Listener::Tcp {
            address: address.to_owned(),
            is_tls: false,
        };
        assert_eq!(listener(None, None).unwrap(), tcp("127.0.0.1:7480"));
        assert_eq!(listener(Some("0.0.0.0:80"), Some("/s")).unwrap(), tcp("0.0.0.0:80"));
        assert_eq!(listener(Some("off"), Some("/s")).unwrap(), Listener::Unix("/s".into()));
        assert!(listener(Some("off"), Some("off")).is_err());
        assert!(listener(Some("OFF"), Some("Off")).is_err(), "as the node reads it");
    }
}
