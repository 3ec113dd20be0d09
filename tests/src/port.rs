//! Free ports, for addresses that must be known before anything listens on them.
//!
//! Where possible, tests let a node listen on port 0 and ask it for its port. This is for the other cases.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;

/// Ports to choose from: below the range from which systems assign ports (from 32,768 on Linux), so that no other
/// process is given one between the check and the use, and above those of common services.
const PORTS: Range<u16> = 12_000..32_000;
/// Number of ports to try.
const TRIES: usize = 1000;

/// Returns a port that is free for UDP and TCP on all these addresses.
pub fn free_on(addresses: &[IpAddr]) -> u16 {
    let is_free = |port: &u16| {
        addresses
            .iter()
            .all(|ip| UdpSocket::bind((*ip, *port)).is_ok() && TcpListener::bind((*ip, *port)).is_ok())
    };
    (0..TRIES)
        .map(|_| rand::random_range(PORTS))
        .find(is_free)
        .unwrap_or_else(|| panic!("no free port found on {addresses:?} in {TRIES} tries"))
}

/// Returns an address on 127.0.0.1 whose port is free, for benchmarks. Tests ask their [lab](crate::Lab::free_address).
pub fn free_on_loopback() -> SocketAddr {
    let ip = Ipv4Addr::LOCALHOST.into();
    SocketAddr::new(ip, free_on(&[ip]))
}
