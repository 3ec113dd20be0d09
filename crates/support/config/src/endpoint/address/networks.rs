//! Networks that a node allows for endpoints, as its configuration names them.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use bellwether_protocol::address::parse_subnet;
use bellwether_text::excerpt;
use bellwether_text::value::trim;
use ipnet::IpNet;

use super::is_public;

/// The word for all [public](is_public) addresses.
const PUBLIC: &str = "public";

/// Networks that endpoints made over the API may use. None by default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Networks(Vec<Network>);

/// A part of the address space: `public`, `10.0.0.0/8` or a single address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Network {
    /// All [public](is_public) addresses.
    Public,
    /// The addresses that begin with the same bits as `first`.
    Prefix {
        /// The first address.
        first: IpAddr,
        /// How many bits are the same.
        bits: u8,
    },
}

impl Networks {
    /// Whether there is no network.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(address))
    }
}

impl FromIterator<Network> for Networks {
    fn from_iter<I: IntoIterator<Item = Network>>(networks: I) -> Self {
        Self(networks.into_iter().collect())
    }
}

impl Network {
    /// Whether the network contains an address.
    pub fn contains(&self, address: IpAddr) -> bool {
        match *self {
            Self::Public => is_public(address),
            Self::Prefix { first, bits } => IpNet::new(first, bits).is_ok_and(|subnet| subnet.contains(&address)),
        }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Public => f.write_str(PUBLIC),
            Self::Prefix { first, bits } => write!(f, "{first}/{bits}"),
        }
    }
}

impl FromStr for Network {
    type Err = NetworkError;

    fn from_str(text: &str) -> Result<Self, NetworkError> {
        let text = trim(text);
        if text.eq_ignore_ascii_case(PUBLIC) {
            return Ok(Self::Public);
        }
        let subnet = parse_subnet(text).ok_or_else(|| NetworkError { given: excerpt(text) })?;
        Ok(Self::Prefix {
            first: subnet.addr(),
            bits: subnet.prefix_len(),
        })
    }
}

/// Text that is not a network.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{given}` is not a network; write `10.0.0.0/8`, `fd00::/8`, an IP address, or `public` for the internet")]
pub struct NetworkError {
    /// The rejected text, escaped and shortened.
    given: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_is_parsed_and_printed() {
        for (text, printed) in [
            ("PUBLIC", "public"),
            (" 10.0.0.0/8", "10.0.0.0/8"),
            ("::1", "::1/128"),
            ("0.0.0.0/0", "0.0.0.0/0"),
        ] {
            assert_eq!(text.parse::<Network>().unwrap().to_string(), printed);
        }
        for text in [
            "",
            "private",
            "10.0.0.0/33",
            "10/8",
            "::/129",
            "10.0.0.0/-1",
            "10.0.0.0/",
        ] {
            assert!(text.parse::<Network>().is_err(), "{text}");
        }
        let network: Network = "10.1.0.0/15".parse().unwrap();
        let [inside, outside] = ["10.0.255.1", "10.2.0.1"].map(|address| address.parse().unwrap());
        assert!(network.contains(inside) && !network.contains(outside));
    }
}
