//! Parsing of addresses. Addresses of sockets are resolved here, addresses of seeds when they are dialed.

mod url_parts;

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};

use bellwether_protocol::address::{DEFAULT_PORT, canonical, of_localhost, with_port};

pub(super) use self::url_parts::UrlParts;
use super::error::ConfigError;
use super::origin::Setting;

/// Longest host name, and longest label of one, in bytes (RFC 1035 section 2.3.4).
const HOST_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// Why an address is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AddressProblem {
    /// The address ends after the host.
    #[error("the port is missing")]
    PortMissing,
    /// The port is not a number from 0 to 65535, or is 0 in an address to dial.
    #[error("the port must be a number from 1 to 65535")]
    Port,
    /// The address begins with the port.
    #[error("the host is missing")]
    HostMissing,
    /// An IPv6 address without brackets, or something else in brackets.
    #[error("an IPv6 address must be in brackets")]
    Brackets,
    /// The zone of an IPv6 address (`%2`) is not a number.
    #[error("the zone of an IPv6 address must be the number of the network interface")]
    Zone,
    /// A host name with an invalid character.
    #[error("a host name cannot have the character {0:?}")]
    Character(char),
    /// A host name that is too long, or has an empty or too long label.
    #[error("a host name has at most 253 characters, in parts of 1 to 63 between the dots")]
    Length,
    /// Digits and dots that are not an IPv4 address.
    #[error("the host is not an IPv4 address")]
    Ipv4,
    /// Text with a slash that is not a subnet.
    #[error("a subnet is an IP address and a number of bits, such as 10.0.0.0/8 or fd00::/8")]
    Subnet,
    /// An address to dial that is unspecified: `0.0.0.0` or `[::]`.
    #[error("an unspecified address cannot be dialed")]
    Unspecified,
}

/// Parses a socket address: an IP address or a host name, with a port. Of a host name, the first address returned by
/// the resolver is used, which may block for seconds.
pub(super) fn socket(setting: impl Fn() -> Setting, text: &str) -> Result<SocketAddr, ConfigError> {
    sockets(setting, text).map(|(first, _)| first)
}

/// Parses the address that other nodes dial. Of a host name, the first address is used that reaches a node listening on
/// `listen`: most resolvers return IPv6 addresses first.
pub(super) fn advertised(
    setting: impl Fn() -> Setting,
    text: &str,
    listen: SocketAddr,
) -> Result<SocketAddr, ConfigError> {
    let (first, others) = sockets(setting, text)?;
    let serves_both = listen.is_ipv6() && listen.ip().is_unspecified();
    let is_reached = |address: &&SocketAddr| serves_both || address.is_ipv4() == canonical(listen).is_ipv4();
    let reached = std::iter::once(&first).chain(&others).find(is_reached);
    Ok(*reached.unwrap_or(&first))
}

/// The first address that a setting stands for, and the others.
fn sockets(setting: impl Fn() -> Setting, text: &str) -> Result<(SocketAddr, Vec<SocketAddr>), ConfigError> {
    // `parse` is also the only way to keep the zone of a link-local address, `[fe80::1%2]:7400`.
    if let Ok(address) = text.parse() {
        return Ok((address, Vec::new()));
    }
    if let Some([first, second]) = of_localhost(text) {
        return Ok((first, vec![second]));
    }
    match host_and_port(text) {
        Err(problem) => Err(ConfigError::Address {
            setting: setting(),
            address: text.to_owned(),
            problem,
        }),
        Ok((Host::Ip(ip), port)) => Ok((SocketAddr::new(ip, port), Vec::new())),
        Ok((Host::Name(name), port)) => {
            let unresolved = |source| ConfigError::Unresolved {
                setting: setting(),
                address: text.to_owned(),
                source,
            };
            let mut addresses = (name, port).to_socket_addrs().map_err(unresolved)?;
            let first = addresses.next();
            let first = first.ok_or_else(|| unresolved(std::io::ErrorKind::AddrNotAvailable.into()))?;
            Ok((first, addresses.collect()))
        }
    }
}

/// Checks the syntax of a seed. Host names are not resolved, because a seed may start later than this node.
pub(super) fn check_seed(text: &str) -> Result<(), AddressProblem> {
    check_dialable(&with_port(text, DEFAULT_PORT))
}

/// Checks the syntax of an address to dial, with its port.
pub(super) fn check_dialable(text: &str) -> Result<(), AddressProblem> {
    match host_and_port(text)? {
        (_, 0) => Err(AddressProblem::Port),
        (Host::Ip(ip), _) if ip.is_unspecified() => Err(AddressProblem::Unspecified),
        _ => Ok(()),
    }
}

enum Host<'a> {
    Ip(IpAddr),
    Name(&'a str),
}

fn host_and_port(text: &str) -> Result<(Host<'_>, u16), AddressProblem> {
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => {
            let (ip, rest) = rest.split_once(']').ok_or(AddressProblem::Brackets)?;
            let (ip, zone) = ip.split_once('%').unwrap_or((ip, "0"));
            if zone.parse::<u32>().is_err() {
                return Err(AddressProblem::Zone);
            }
            let ip = ip.parse().map_err(|_| AddressProblem::Brackets)?;
            (
                Host::Ip(IpAddr::V6(ip)),
                rest.strip_prefix(':').ok_or(AddressProblem::PortMissing)?,
            )
        }
        None => {
            let (host, port) = text.rsplit_once(':').ok_or(AddressProblem::PortMissing)?;
            (host_name_or_ipv4(host)?, port)
        }
    };
    Ok((host, self::port(port)?))
}

pub(super) fn port(port: &str) -> Result<u16, AddressProblem> {
    if port.is_empty() {
        return Err(AddressProblem::PortMissing);
    }
    // `parse` alone would accept `+1`.
    let digits = port.bytes().all(|byte| byte.is_ascii_digit());
    port.parse().ok().filter(|_| digits).ok_or(AddressProblem::Port)
}

fn host_name_or_ipv4(host: &str) -> Result<Host<'_>, AddressProblem> {
    if host.is_empty() {
        return Err(AddressProblem::HostMissing);
    }
    if let Ok(ip) = host.parse::<Ipv4Addr>() {
        return Ok(Host::Ip(ip.into()));
    }
    if host.contains(':')
        && host
            .bytes()
            .all(|byte| byte.is_ascii_hexdigit() || matches!(byte, b':' | b'.'))
    {
        return Err(AddressProblem::Brackets);
    }
    // Underscores are invalid in DNS host names, but container engines resolve such names.
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if let Some(character) = host.chars().find(|c| !allowed(*c)) {
        return Err(AddressProblem::Character(character));
    }
    let labels = host.strip_suffix('.').unwrap_or(host);
    if !has_valid_lengths(labels) {
        return Err(AddressProblem::Length);
    }
    // No top-level domain is numeric (RFC 3696 section 2), so this was meant as an IP address.
    if labels
        .rsplit('.')
        .next()
        .is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()))
    {
        return Err(AddressProblem::Ipv4);
    }
    Ok(Host::Name(host))
}

/// Whether a host name and each of its labels have a valid length.
pub(super) fn has_valid_lengths(name: &str) -> bool {
    let is_valid = |label: &str| (1..=LABEL_BYTES_MAX).contains(&label.len());
    name.len() <= HOST_BYTES_MAX && name.split('.').all(is_valid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_is_a_host_or_an_address_with_or_without_a_port() {
        let longest_label = format!("{}:1", "a".repeat(LABEL_BYTES_MAX));
        let longest_name = format!("{}a:1", "a.".repeat(HOST_BYTES_MAX / 2));
        for seed in [
            "node-1:7400",
            "node-1",
            "10.0.0.1",
            "[::1]",
            "db_1:1",
            "a.example.org.:65535",
            "10.0.0.1:7400",
            "[::1]:7400",
            "[2001:db8::1]:7400",
            "[fe80::1%2]:7400",
            "3com:80",
            &longest_label,
            &longest_name,
        ] {
            assert_eq!(check_seed(seed), Ok(()), "{seed}");
        }
    }

    #[test]
    fn a_malformed_seed_is_refused_with_its_problem() {
        let long_label = format!("{}:1", "a".repeat(64));
        let long_name = format!("{}a:1", "a.".repeat(127));
        for (seed, problem) in [
            ("", AddressProblem::HostMissing),
            ("7400", AddressProblem::Ipv4),
            ("node-1:", AddressProblem::PortMissing),
            ("fd00::1", AddressProblem::Brackets),
            ("node-1:0", AddressProblem::Port),
            ("node-1:65536", AddressProblem::Port),
            ("node-1:+1", AddressProblem::Port),
            ("node-1:http", AddressProblem::Port),
            (":7400", AddressProblem::HostMissing),
            ("::1:7400", AddressProblem::Brackets),
            ("[::1:7400", AddressProblem::Brackets),
            ("[node-1]:7400", AddressProblem::Brackets),
            ("[fe80::1%eth0]:7400", AddressProblem::Zone),
            ("http://node-1:7400", AddressProblem::Character(':')),
            ("node 1:7400", AddressProblem::Character(' ')),
            ("nöde:7400", AddressProblem::Character('ö')),
            ("a..b:7400", AddressProblem::Length),
            (&long_label, AddressProblem::Length),
            (&long_name, AddressProblem::Length),
            ("999.0.0.1:7400", AddressProblem::Ipv4),
            ("10.0.0:7400", AddressProblem::Ipv4),
            ("7400:7400", AddressProblem::Ipv4),
            ("0.0.0.0:7400", AddressProblem::Unspecified),
            ("[::]:7400", AddressProblem::Unspecified),
        ] {
            assert_eq!(check_seed(seed), Err(problem), "{seed}");
        }
    }
}
