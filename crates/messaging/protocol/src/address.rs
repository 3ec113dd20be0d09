//! Addresses that stand for others: `localhost`, a host without a port, IPv4 addresses in the form of IPv6, and subnets.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use ipnet::IpNet;

/// UDP port of a node whose address names none.
pub const DEFAULT_PORT: u16 = 7400;

/// Adds a port to a host name, an IPv4 address or an IPv6 address in brackets. Other text stays as it is.
pub fn with_port(text: &str, port: u16) -> String {
    match !text.contains(':') || text.ends_with(']') {
        true => format!("{text}:{port}"),
        false => text.to_owned(),
    }
}

/// Parses `10.0.0.0/8`, `fd00::/8`, or a single address.
pub fn parse_subnet(text: &str) -> Option<IpNet> {
    text.parse()
        .ok()
        .or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

/// The loopback addresses of both families if `text` is `localhost` with a port, otherwise `None`. Resolvers disagree
/// on which of them the name means, and some return only one (RFC 6761, section 6.3, requires a loopback address).
pub fn of_localhost(text: &str) -> Option<[SocketAddr; 2]> {
    let (host, port) = text.rsplit_once(':')?;
    let is_localhost = host.strip_suffix('.').unwrap_or(host).eq_ignore_ascii_case("localhost");
    // `parse` would accept a sign.
    let is_meant = is_localhost && !port.starts_with('+');
    let port = port.parse::<u16>().ok().filter(|_| is_meant)?;
    Some([
        SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
        SocketAddr::from((Ipv6Addr::LOCALHOST, port)),
    ])
}

/// The address itself, or the IPv4 address that an IPv4-mapped one (`::ffff:192.0.2.1`) stands for. Sockets that listen
/// on `[::]` see IPv4 peers under mapped addresses.
pub fn canonical(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        ip if ip == address.ip() => address,
        ip => SocketAddr::new(ip, address.port()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_is_the_loopback_address_of_both_families() {
        let both = ["127.0.0.1:7400", "[::1]:7400"].map(|text| text.parse().unwrap());
        for text in ["localhost:7400", "LocalHost:7400", "localhost.:7400"] {
            assert_eq!(of_localhost(text), Some(both), "{text}");
        }
        for text in [
            "localhost",
            "localhost:",
            "localhost:+1",
            "localhost:65536",
            "my-localhost:1",
            "127.0.0.1:1",
        ] {
            assert_eq!(of_localhost(text), None, "{text}");
        }
    }

    #[test]
    fn a_subnet_has_only_addresses_of_its_family_and_no_ambiguous_spelling() {
        let contains = |subnet, address: &str| {
            parse_subnet(subnet)
                .unwrap()
                .contains(&address.parse::<IpAddr>().unwrap())
        };
        assert!(contains("10.1.2.3/8", "10.0.0.1") && contains("10.0.0.1", "10.0.0.1"));
        assert!(!contains("10.0.0.1", "10.0.0.2"));
        assert!(!contains("::/0", "10.0.0.1") && !contains("0.0.0.0/0", "::ffff:10.0.0.1"));
        // Other programs read `010` as octal.
        for text in ["010.0.0.0/8", "::ffff:010.0.0.0/104", "10.1/16", "0x0a.0.0.0/8"] {
            assert_eq!(parse_subnet(text), None, "{text}");
        }
    }

    #[test]
    fn a_mapped_address_is_the_ipv4_address() {
        for (given, expected) in [
            ("[::ffff:192.0.2.1]:7400", "192.0.2.1:7400"),
            ("192.0.2.1:7400", "192.0.2.1:7400"),
            ("[2001:db8::1]:7400", "[2001:db8::1]:7400"),
            ("[fe80::1%2]:7400", "[fe80::1%2]:7400"),
        ] {
            assert_eq!(canonical(given.parse().unwrap()), expected.parse().unwrap(), "{given}");
        }
    }
}
