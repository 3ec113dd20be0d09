//! The address of a node.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use hyper::Uri;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Port of a node's HTTP listener if the address has none.
const DEFAULT_PORT: u16 = 7480;
/// Longest path of a Unix socket that every system accepts: macOS allows 104 bytes with the NUL at its end, Linux 108.
const MAX_SOCKET_PATH_BYTES: usize = 103;

/// The address of a node's HTTP listener: `http://HOST[:PORT]`, `https://HOST[:PORT]` or `unix:PATH`.
///
/// The default port is 7480. The default address is `http://127.0.0.1:7480`, a node on this host.
///
/// ```
/// use bellwether_client::NodeAddress;
///
/// let address: NodeAddress = "unix:/run/bellwether/node.sock".parse()?;
/// assert_eq!(address.to_string(), "unix:/run/bellwether/node.sock");
/// assert_eq!("http://[::1]".parse::<NodeAddress>()?.to_string(), "http://[::1]:7480");
/// # Ok::<(), bellwether_client::AddressError>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NodeAddress(pub(crate) Socket);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Socket {
    Tcp {
        /// A name or an IP address, without the brackets of IPv6. A link-local address has its zone: `fe80::1%eth0`.
        host: String,
        port: u16,
        /// Whether the scheme is `https`.
        tls: bool,
    },
    Unix(PathBuf),
}

impl NodeAddress {
    /// The address of the Unix socket at this path.
    pub fn unix(path: impl Into<PathBuf>) -> Self {
        Self(Socket::Unix(path.into()))
    }

    /// Whether others can read requests to the node: the node is neither on this host nor reached over TLS. Any host
    /// name other than `localhost` counts as another host.
    pub fn is_readable_on_the_way(&self) -> bool {
        !matches!(self.0, Socket::Tcp { tls: true, .. }) && !self.is_on_this_host()
    }

    /// Whether the address is a Unix socket, a loopback address or `localhost`.
    pub fn is_on_this_host(&self) -> bool {
        let Socket::Tcp { host, .. } = &self.0 else { return true };
        let is_loopback = host
            .parse()
            .is_ok_and(|address: std::net::IpAddr| address.is_loopback());
        is_loopback || host.eq_ignore_ascii_case("localhost")
    }

    /// The path of the Unix socket, if it is one.
    pub fn path(&self) -> Option<&Path> {
        match &self.0 {
            Socket::Unix(path) => Some(path),
            Socket::Tcp { .. } => None,
        }
    }

    /// The value of the `Host` header. The zone of an address has no meaning on other hosts.
    pub(crate) fn authority(&self) -> String {
        match &self.0 {
            Socket::Tcp { host, port, .. } => host_and_port(without_zone(host), *port),
            Socket::Unix(_) => "localhost".to_owned(),
        }
    }
}

/// A host as others know it.
pub(crate) fn without_zone(host: &str) -> &str {
    host.split_once('%').map_or(host, |(host, _)| host)
}

fn host_and_port(host: &str, port: u16) -> String {
    match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

/// Splits off the zone of an IPv6 address, which `Uri` refuses. URLs may write `%` as `%25`.
fn split_zone(text: &str) -> Option<(String, &str)> {
    let (before, rest) = text.split_once('%')?;
    let (zone, after) = rest.split_once(']')?;
    let is_name = |zone: &&str| zone.starts_with(|first: char| first.is_ascii_alphabetic());
    let zone = zone.strip_prefix("25").filter(is_name).unwrap_or(zone);
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_zone = before.contains("://[") && !zone.is_empty() && zone.bytes().all(is_valid);
    is_zone.then(|| (format!("{before}]{after}"), zone))
}

impl Default for NodeAddress {
    fn default() -> Self {
        Self(Socket::Tcp {
            host: "127.0.0.1".to_owned(),
            port: DEFAULT_PORT,
            tls: false,
        })
    }
}

impl FromStr for NodeAddress {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        if let Some(path) = text.strip_prefix("unix:") {
            return socket(path);
        }
        let wrong = AddressError::new;
        let (text, zone) = match split_zone(text) {
            Some((text, zone)) => (text, Some(zone)),
            None => (text.to_owned(), None),
        };
        let uri: Uri = text.parse().map_err(|_| wrong("it is not a valid URL"))?;
        let tls = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            Some(_) => {
                return Err(wrong(
                    "nodes speak http and https, over TCP or a Unix socket, nothing else",
                ));
            }
            None => return Err(wrong("it does not begin with http://, https:// or unix:")),
        };
        if !matches!(uri.path(), "" | "/") || uri.query().is_some() {
            return Err(wrong("the URL has a path, but only host and port are allowed"));
        }
        let authority = uri.authority().ok_or_else(|| wrong("the URL has no host"))?;
        if authority.as_str().contains('@') {
            return Err(wrong("the URL has a user, but only host and port are allowed"));
        }
        let host = authority.host().trim_start_matches('[').trim_end_matches(']');
        if host.is_empty() {
            return Err(wrong("the URL has no host"));
        }
        if host.contains('%') {
            return Err(wrong(
                "`%` is only allowed before the zone of an IPv6 address: http://[fe80::1%eth0]",
            ));
        }
        // `port_u16` returns `None` for a missing port and for an invalid one.
        let port = match (authority.port_u16(), authority.as_str().ends_with(authority.host())) {
            (Some(port), _) if port != 0 => port,
            (None, true) => DEFAULT_PORT,
            _ => return Err(wrong("the port must be a number from 1 to 65535")),
        };
        Ok(Self(Socket::Tcp {
            host: zone.map_or_else(|| host.to_owned(), |zone| format!("{host}%{zone}")),
            port,
            tls,
        }))
    }
}

fn socket(path: &str) -> Result<NodeAddress, AddressError> {
    // Some tools write the path like a URL.
    let path = match path.strip_prefix("//") {
        Some(rest) if rest.starts_with('/') => rest,
        Some(_) => return Err(AddressError::new("after unix:// the path must be absolute")),
        None => path,
    };
    match path {
        "" => Err(AddressError::new("there is no path after unix:")),
        _ if path.len() > MAX_SOCKET_PATH_BYTES => Err(AddressError::new(
            "the path of a socket must have at most 103 bytes, a limit of the system",
        )),
        _ if path.contains('\0') => Err(AddressError::new("the path of the socket contains a NUL byte")),
        _ => Ok(NodeAddress::unix(path)),
    }
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Socket::Tcp { host, port, tls } => {
                let scheme = if *tls { "https" } else { "http" };
                write!(f, "{scheme}://{}", host_and_port(host, *port))
            }
            Socket::Unix(path) => write!(f, "unix:{}", path.display().to_string().escape_debug()),
        }
    }
}

impl Serialize for NodeAddress {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for NodeAddress {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

/// Why a text is not a valid address of a node. The message shows valid ones.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{why}; write it as `http://127.0.0.1:7480`, `https://HOST:7480` or `unix:/run/bellwether/node.sock`")]
pub struct AddressError {
    why: &'static str,
}

impl AddressError {
    fn new(why: &'static str) -> Self {
        Self { why }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_and_a_port_or_a_path() {
        for (given, meant) in [
            ("http://127.0.0.1:7480", "http://127.0.0.1:7480"),
            ("http://127.0.0.3", "http://127.0.0.3:7480"),
            ("http://localhost:80/", "http://localhost:80"),
            ("http://[::1]:7480", "http://[::1]:7480"),
            ("https://node.example", "https://node.example:7480"),
            ("http://[fe80::1%2]:80", "http://[fe80::1%2]:80"),
            ("https://[fe80::1%25eth0]", "https://[fe80::1%eth0]:7480"),
            ("unix:/run/a.sock", "unix:/run/a.sock"),
            ("unix:///run/a.sock", "unix:/run/a.sock"),
            ("unix:a.sock", "unix:a.sock"),
        ] {
            assert_eq!(given.parse::<NodeAddress>().unwrap().to_string(), meant);
        }
    }

    #[test]
    fn invalid_addresses_are_refused_with_examples() {
        for given in [
            "",
            "127.0.0.1:7480",
            "ftp://127.0.0.1:7480",
            "http://",
            "http://a:99999",
            "http://a:0",
            "http://a:b",
            "http://a:7480/v1/members",
            "http://user@a:7480",
            "http://a b",
            "http://[fe80::1%]:7480",
            "http://a%2]:7480",
            "unix:",
            "unix://",
            "unix://run/a.sock",
            "unix:\0",
            &format!("unix:/{}", "x".repeat(103)),
        ] {
            let err = given.parse::<NodeAddress>().expect_err(given).to_string();
            assert!(err.contains("http://127.0.0.1:7480"), "{given}: {err}");
        }
    }

    #[test]
    fn only_plain_http_to_another_host_is_readable_on_the_way() {
        for (given, readable) in [
            ("http://127.0.0.9", false),
            ("http://[::1]", false),
            ("http://LocalHost", false),
            ("https://node.example", false),
            ("unix:/run/a.sock", false),
            ("http://192.0.2.7", true),
            ("http://node.example", true),
        ] {
            let address: NodeAddress = given.parse().unwrap();
            assert_eq!(address.is_readable_on_the_way(), readable, "{given}");
        }
    }
}
