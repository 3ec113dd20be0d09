//! The URL of the team listener, which serves people on other hosts.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use bellwether_text::excerpt;

use crate::address::{self, UrlParts};
use crate::definition::{Held, Value};
use crate::endpoint::UrlError;
use crate::listeners::{DoorProblem, is_host_name, on_this_host};

const HTTPS_PORT: u16 = 443;

/// `https://HOST[:PORT]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TeamUrl {
    host: String,
    port: u16,
}

impl TeamUrl {
    /// A name in lower case, or an IP address without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Where the node listens. For a name, that is all addresses: on its own host, a name often stands for loopback.
    pub fn listen_address(&self) -> SocketAddr {
        match self.host.parse::<IpAddr>() {
            Ok(ip) => (ip, self.port).into(),
            Err(_) if self.host == "localhost" => (Ipv4Addr::LOCALHOST, self.port).into(),
            Err(_) => on_this_host((Ipv6Addr::UNSPECIFIED, self.port).into()),
        }
    }

    fn parse(text: &str) -> Result<Self, &'static str> {
        const HAS_MORE: &str = "it has more than a host and a port";
        const INVALID_HOST: &str = "its host is neither a name nor an IP address";

        let text = text.trim().to_ascii_lowercase();
        if !text.starts_with("https://") {
            return Err("it does not begin with https://");
        }
        let parts = UrlParts::of(&text).map_err(|err| match err {
            UrlError::Credentials => HAS_MORE,
            _ => INVALID_HOST,
        })?;
        if parts.path != "/" || text.contains('#') {
            return Err(HAS_MORE);
        }
        let port = parts.port.as_deref().map_or(Ok(HTTPS_PORT), address::port);
        let port = port
            .ok()
            .filter(|port| *port > 0)
            .ok_or("its port is not a number from 1 to 65535")?;
        let host = match parts.host.parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() || ip.is_multicast() => return Err("nobody can dial its address"),
            Ok(ip) => ip.to_string(),
            Err(_) if fits_certificate(&parts.host) => parts.host,
            Err(_) => return Err(INVALID_HOST),
        };
        Ok(Self { host, port })
    }
}

/// Whether TLS takes a text for a name. With a number at its end, it is a mistyped address.
fn fits_certificate(host: &str) -> bool {
    let last = host.rsplit('.').next().unwrap_or_default();
    is_host_name(host)
        && host.split('.').all(|label| label.trim_matches('-') == label)
        && !last.bytes().all(|byte| byte.is_ascii_digit())
}

impl FromStr for TeamUrl {
    type Err = DoorProblem;

    fn from_str(text: &str) -> Result<Self, DoorProblem> {
        Self::parse(text).map_err(|why| DoorProblem::TeamUrl {
            given: excerpt(text),
            why,
        })
    }
}

impl fmt::Display for TeamUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "https://[{}]", self.host)?,
            false => write!(f, "https://{}", self.host)?,
        }
        match self.port {
            HTTPS_PORT => Ok(()),
            port => write!(f, ":{port}"),
        }
    }
}

impl Held for TeamUrl {
    fn value(&self, _: &str) -> Option<Value> {
        Some(Value::Text(self.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_normalized_and_only_a_name_listens_everywhere() {
        for (text, shown, is_everywhere) in [
            (" HTTPS://Web-1.Example:7443/\r\n", "https://web-1.example:7443", true),
            ("https://web:443", "https://web", true),
            ("https://localhost:1", "https://localhost:1", false),
            ("https://10.0.0.1:7443", "https://10.0.0.1:7443", false),
            ("https://[fd00:0::1]", "https://[fd00::1]", false),
        ] {
            let url: TeamUrl = text.parse().unwrap();
            assert_eq!(url.to_string(), shown);
            assert_eq!(url.listen_address().ip().is_unspecified(), is_everywhere, "{text}");
        }
    }

    #[test]
    fn an_invalid_url_is_refused_with_the_reason() {
        for (texts, words) in [
            ("web:7443 http://web", "does not begin"),
            (
                "https://web/dashboard https://ann@web https://web#x",
                "more than a host",
            ),
            (
                "https://web: https://web:0 https://web:65536 https://web:+1",
                "its port",
            ),
            ("https://0.0.0.0:1 https://[::]", "nobody can dial"),
            (
                "https:// https://*.a https://ä https://10.0.0.256 https://-a https://::1",
                "neither",
            ),
        ] {
            for text in texts.split(' ') {
                let err = text.parse::<TeamUrl>().unwrap_err().to_string();
                assert!(err.contains(words), "{text}: {err}");
            }
        }
    }
}
