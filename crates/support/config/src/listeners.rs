//! The listeners for clients (HTTP, NATS and a Unix socket), and the protection that they need towards other hosts.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;

use bellwether_protocol::address::{DEFAULT_PORT, of_localhost, with_port};
use bellwether_text::excerpt;

use super::address::{self, AddressProblem, UrlParts};
use super::definition::{Given, Held, Value};
use super::error::ConfigError;
use super::origin::{Origins, Setting};
use super::{Config, DEFAULT_HTTP, Layer};

/// Longest path of a Unix socket in bytes: the size of `sockaddr_un`'s path, less its terminating zero.
const SOCKET_PATH_BYTES_MAX: usize = if cfg!(target_os = "linux") { 107 } else { 103 };

/// Certificate and key for the TLS of the HTTP and NATS listeners.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// File with the certificate and its chain, in PEM.
    pub certificate: PathBuf,
    /// File with the private key, in PEM.
    pub key: PathBuf,
}

/// Holds two keys.
impl Held for TlsFiles {
    fn value(&self, key: &str) -> Option<Value> {
        let file = match key {
            "tls_key" | "team_key" => &self.key,
            _ => &self.certificate,
        };
        Some(Value::Path(file.clone()))
    }
}

/// The address to which NATS clients of other nodes reconnect when their own node is lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum NatsAdvertise {
    /// The address of this node's NATS listener, unless it is loopback or unspecified.
    #[default]
    Listen,
    /// No address.
    Off,
    /// This address, `host:port`.
    Address(String),
}

impl Held for NatsAdvertise {
    fn value(&self, _: &str) -> Option<Value> {
        match self {
            Self::Listen => None,
            Self::Off => Some(Value::Text("off".to_owned())),
            Self::Address(address) => Some(Value::Text(address.clone())),
        }
    }
}

/// Why the settings of a listener are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages describe the fields")]
pub enum DoorProblem {
    /// Only one of the two TLS files was given.
    #[error("give `tls_certificate` and `tls_key` together; `{missing}` is missing")]
    HalfTls { missing: &'static str },
    /// A listener accepts other hosts without TLS.
    #[error(
        "{address} is open to other hosts without encryption; give `tls_certificate` and `tls_key`, listen on \
         loopback, or set `insecure_doors` if something else protects it"
    )]
    WithoutTls { address: SocketAddr },
    /// A listener accepts other hosts without access control.
    #[error(
        "{address} is open to other hosts without access control; add a table [access], listen on \
         loopback, or set `insecure_doors` if something else protects it"
    )]
    WithoutAccess { address: SocketAddr },
    /// The path of the Unix socket is empty or too long.
    #[error("a path of {bytes} bytes is not valid for a Unix socket; use 1 to {SOCKET_PATH_BYTES_MAX} bytes, or `off`")]
    SocketPath { bytes: usize },
    /// An invalid host name.
    #[error("`{given}` is not a host name; write it without scheme and port, such as events.example.com")]
    HostName { given: String },
    /// An invalid origin of a web page.
    #[error(
        "`{given}` is not the origin of a web page; write its scheme, host and port without a path or wildcard, such as \
         http://localhost:5173"
    )]
    Origin { given: String },
    /// An invalid URL of the team listener.
    #[error(
        "`{given}` cannot be used: {why}; write the URL that browsers dial, such as https://web-1.example.com:7443"
    )]
    TeamUrl { given: String, why: &'static str },
    /// An entry of `trusted_accounts` that can name no account.
    #[error(
        "`{given}` is not an account; write one name or uid in each entry, such as \"deploy\" or \"1000\", or \"*\" for all"
    )]
    Account { given: String },
    /// Only one of the two TLS files of the team listener was given.
    #[error("give `team_certificate` and `team_key` together")]
    HalfTeamTls,
}

/// The keys of the listeners that a layer gives as `localhost`.
pub(super) fn on_localhost(layer: &Layer) -> Vec<&'static str> {
    let listeners = [("listen", &layer.listen), ("http", &layer.http), ("nats", &layer.nats)];
    let is_localhost = |text: &Option<String>| {
        text.iter()
            .any(|text| of_localhost(&with_port(text, DEFAULT_PORT)).is_some())
    };
    let named = listeners.into_iter().filter(|(_, text)| is_localhost(text));
    named.map(|(key, _)| key).collect()
}

/// The address of a listener for clients. On a host without IPv6, `[::]` means 0.0.0.0, so that one file serves all hosts.
#[doc(hidden)]
pub fn on_this_host(mut address: SocketAddr) -> SocketAddr {
    if address.ip() == Ipv6Addr::UNSPECIFIED && UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_err() {
        address.set_ip(Ipv4Addr::UNSPECIFIED.into());
    }
    address
}

impl Config {
    /// The second address of the listener `listen`, `http` or `nats`, if it was given as `localhost`: programs that
    /// dial this name choose 127.0.0.1, which is the first, or `::1`. Not every host has `::1`.
    pub fn second_address(&self, key: &str) -> Option<SocketAddr> {
        let first = match key {
            "listen" => Some(self.listen),
            "http" => self.http,
            "nats" => self.nats,
            _ => None,
        };
        let first = first.filter(|first| first.ip() == Ipv4Addr::LOCALHOST && self.on_localhost.contains(&key))?;
        Some(SocketAddr::from((Ipv6Addr::LOCALHOST, first.port())))
    }

    /// Applies the listener settings of a layer that take more than a conversion.
    pub(super) fn take_listeners(&mut self, layer: &mut Layer, origins: &Origins) -> Result<(), ConfigError> {
        let address = |key: &str, given: Option<&str>, default| match given {
            None => Ok(default),
            Some(text) if text.eq_ignore_ascii_case("off") => Ok(None),
            Some(text) => address::socket(|| origins.setting(key), text).map(|given| Some(on_this_host(given))),
        };
        self.http = address("http", layer.http.as_deref(), Some(DEFAULT_HTTP))?;
        self.nats = address("nats", layer.nats.as_deref(), None)?;
        self.nats_advertise = match layer.nats_advertise.take() {
            None => NatsAdvertise::Listen,
            Some(text) if text.eq_ignore_ascii_case("off") => NatsAdvertise::Off,
            Some(text) => NatsAdvertise::Address(text),
        };
        self.socket = layer
            .socket
            .take()
            .filter(|path| !path.as_os_str().eq_ignore_ascii_case("off"));
        self.tls = match (layer.tls_certificate.take(), layer.tls_key.take()) {
            (Some(certificate), Some(key)) => Some(TlsFiles { certificate, key }),
            (None, None) => None,
            (given, _) => {
                let (given, missing) = match given {
                    Some(_) => ("tls_certificate", "tls_key"),
                    None => ("tls_key", "tls_certificate"),
                };
                return Err(listener_error(origins.setting(given), DoorProblem::HalfTls { missing }));
            }
        };
        self.take_team_listener(layer, origins)
    }

    fn take_team_listener(&mut self, layer: &Layer, origins: &Origins) -> Result<(), ConfigError> {
        let error = |key: &str, problem| listener_error(origins.setting(key), problem);
        if let Some(Value::Text(text)) = layer.value("team_url")
            && !text.eq_ignore_ascii_case("off")
        {
            self.team_url = Some(text.parse().map_err(|problem| error("team_url", problem))?);
        }
        self.team_tls = match (layer.value("team_certificate"), layer.value("team_key")) {
            (Some(Value::Path(certificate)), Some(Value::Path(key))) => Some(TlsFiles { certificate, key }),
            (None, None) => None,
            (None, _) => return Err(error("team_key", DoorProblem::HalfTeamTls)),
            _ => return Err(error("team_certificate", DoorProblem::HalfTeamTls)),
        };
        Ok(())
    }

    pub(super) fn check_listeners(&self) -> Result<(), ConfigError> {
        for (key, address) in [("http", self.http), ("nats", self.nats)] {
            let Some(address) = address else { continue };
            if self.insecure_doors || address.ip().to_canonical().is_loopback() {
                continue;
            }
            let problem = match (&self.tls, &self.access) {
                (None, _) => DoorProblem::WithoutTls { address },
                (Some(_), None) => DoorProblem::WithoutAccess { address },
                (Some(_), Some(_)) => continue,
            };
            return Err(listener_error(self.origins.setting(key), problem));
        }
        if let NatsAdvertise::Address(text) = &self.nats_advertise {
            address::check_dialable(text).map_err(|problem: AddressProblem| ConfigError::Address {
                setting: self.origins.setting("nats_advertise"),
                address: text.clone(),
                problem,
            })?;
        }
        if let Some(bytes) = self.socket.as_ref().map(|path| path.as_os_str().len())
            && !(1..=SOCKET_PATH_BYTES_MAX).contains(&bytes)
        {
            return Err(listener_error(
                self.origins.setting("socket"),
                DoorProblem::SocketPath { bytes },
            ));
        }
        for (index, host) in self.http_hosts.iter().enumerate() {
            if !is_host_name(host) {
                let given = excerpt(host);
                let setting = self.origins.setting(&format!("http_hosts[{index}]"));
                return Err(listener_error(setting, DoorProblem::HostName { given }));
            }
        }
        for (index, origin) in self.http_origins.iter().enumerate() {
            if !is_origin(origin) {
                let given = excerpt(origin);
                let setting = self.origins.setting(&format!("http_origins[{index}]"));
                return Err(listener_error(setting, DoorProblem::Origin { given }));
            }
        }
        for (index, account) in self.trusted_accounts.iter().enumerate() {
            if !is_account(account) {
                let given = excerpt(account);
                let setting = self.origins.setting(&format!("trusted_accounts[{index}]"));
                return Err(listener_error(setting, DoorProblem::Account { given }));
            }
        }
        Ok(())
    }
}

/// Directories allow nearly any name, such as `ann@example.com`. This refuses what was meant as a list, a pattern or a group.
fn is_account(text: &str) -> bool {
    let is_foreign =
        |character: char| character.is_whitespace() || character.is_control() || ",;:*".contains(character);
    text == "*" || !(text.is_empty() || text.starts_with(['%', '@']) || text.contains(is_foreign))
}

fn listener_error(setting: Setting, problem: DoorProblem) -> ConfigError {
    ConfigError::Door { setting, problem }
}

/// Whether a text is `SCHEME://HOST[:PORT]`, perhaps with a `/` at its end, as the address bar shows it.
fn is_origin(text: &str) -> bool {
    let (Some((scheme, _)), Ok(parts)) = (text.split_once("://"), UrlParts::of(text)) else {
        return false;
    };
    // A page that opens a WebSocket has its own origin, not that of the socket.
    let is_of_pages = is_host_name(scheme) && !["ws", "wss", "file"].contains(&scheme);
    let has_valid_host = parts.is_ipv6() || is_host_name(&parts.host);
    let has_valid_port = parts.port.is_none_or(|port| address::port(&port).is_ok());
    let has_more = parts.path != "/" || text.contains('#');
    is_of_pages && has_valid_host && has_valid_port && !has_more
}

pub(super) fn is_host_name(text: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    text.bytes().all(allowed) && address::has_valid_lengths(text)
}
