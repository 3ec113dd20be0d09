//! Finds out why dials to an address stay unanswered, for `doctor`.
//!
//! QUIC needs packets of 1,200 bytes from the first one on, so to a dial a path for smaller packets looks like a dead
//! host. A node therefore sends a *probe* of any size back as it came. A probe looks like a QUIC packet of a reserved
//! version: other QUIC servers answer a large one with their list of versions (RFC 9000, section 6).

use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use procfs_core::FromBufRead;
use procfs_core::net::{ARPFlags, ArpEntries};
use quinn::udp::UdpSocketState;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{Instant, timeout, timeout_at};

use crate::network::host::any_port_for;

/// Beginning of a probe: a long header, a version that is reserved, the connection id, and the length of another one.
const HEAD: &[u8] = b"\xc0\x1a\x2a\x3a\x4a\x08bw-probe\x01";
/// The byte after the head. An answer is not answered, so two nodes cannot be made to answer each other.
const QUESTION: u8 = 0;
const ANSWER: u8 = 1;
/// Sizes of probes in bytes: one that every path carries, and the least that QUIC needs.
const SMALL: usize = 64;
const LARGE: usize = 1200;
/// Number of times that the probes are sent, and the wait after each.
const ROUNDS: u32 = 4;
const ROUND: Duration = Duration::from_millis(400);
/// The hosts of this network that have answered lately, on Linux.
const NEIGHBOURS: &str = "/proc/net/arp";

/// What lies at an address, as seen from this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathState {
    /// A node answers packets of QUIC's size.
    Open,
    /// Only smaller packets pass.
    TooNarrow,
    /// The host is there, but a firewall on the way or at either end drops the packets or their answers.
    Filtered,
    /// The only sign of the host is its entry in the ARP table, which outlasts a host by up to a minute.
    FilteredOrJustGone,
    /// The host says that nothing listens on the port.
    NoNode,
    /// This host has no route there.
    NoRoute,
    /// There is no sign of the host.
    Silent,
}

/// The answer to a datagram, if it is a probe. It is no larger, so a forged sender gains nothing.
pub(crate) fn answer(datagram: &[u8]) -> Option<Vec<u8>> {
    let is_probe = datagram.strip_prefix(HEAD)?.first() == Some(&QUESTION) && datagram.len() <= LARGE;
    is_probe.then(|| packet(ANSWER, datagram.len()))
}

fn packet(kind: u8, bytes: usize) -> Vec<u8> {
    let mut packet = [HEAD, &[kind]].concat();
    packet.resize(bytes, 0);
    packet
}

/// Probes the address of another node, from the address `from` if this host has it. Takes up to two seconds.
pub async fn examine_path(from: Option<IpAddr>, to: SocketAddr) -> PathState {
    let (by_udp, by_tcp) = tokio::join!(
        exchange_probes(from, to),
        timeout(ROUND * ROUNDS, TcpStream::connect(to))
    );
    let state = by_udp.unwrap_or_else(|err| state_of(&err));
    // A host that refuses a TCP connection is there.
    let answers_tcp = by_tcp.is_ok_and(|tcp| {
        tcp.err()
            .is_none_or(|err| err.kind() == io::ErrorKind::ConnectionRefused)
    });
    let neighbours = || std::fs::read_to_string(NEIGHBOURS).unwrap_or_default();
    match state {
        PathState::Silent if answers_tcp => PathState::Filtered,
        PathState::Silent if is_neighbour(&neighbours(), to.ip()) => PathState::FilteredOrJustGone,
        state => state,
    }
}

/// Whether the host of an address says that nothing listens on the port. Takes up to two seconds.
pub(crate) async fn is_closed(address: SocketAddr) -> bool {
    let probed = exchange_probes(None, address).await;
    probed.is_err_and(|err| state_of(&err) == PathState::NoNode)
}

async fn exchange_probes(from: Option<IpAddr>, to: SocketAddr) -> io::Result<PathState> {
    let from = from.filter(|from| from.is_ipv4() == to.is_ipv4() && !from.is_loopback());
    let bound = from.and_then(|from| std::net::UdpSocket::bind((from, 0)).ok());
    let socket = bound.map_or_else(|| std::net::UdpSocket::bind(any_port_for(to)), Ok)?;
    // Forbids fragments, as for QUIC, and makes the socket non-blocking.
    UdpSocketState::new((&socket).into())?;
    // Only a connected socket reports ICMP errors.
    socket.connect(to)?;
    let socket = UdpSocket::from_std(socket)?;
    let (mut has_small, mut has_versions, mut buffer) = (false, false, [0; LARGE]);
    for _ in 0..ROUNDS {
        for bytes in [SMALL, LARGE] {
            socket.send(&packet(QUESTION, bytes)).await?;
        }
        let until = Instant::now() + ROUND;
        while let Ok(received) = timeout_at(until, socket.recv(&mut buffer)).await {
            match (received?, buffer.starts_with(HEAD)) {
                (LARGE, true) => return Ok(PathState::Open),
                (_, true) => has_small = true,
                (_, false) => has_versions = true,
            }
        }
    }
    // An error that has arrived since does not wake a read.
    match (socket.take_error()?, has_small, has_versions) {
        (_, true, _) => Ok(PathState::TooNarrow),
        (_, false, true) => Ok(PathState::Open),
        (Some(err), ..) => Err(err),
        (None, ..) => Ok(PathState::Silent),
    }
}

fn state_of(err: &io::Error) -> PathState {
    /// EMSGSIZE, for which `ErrorKind` has no name.
    const TOO_LARGE: i32 = if cfg!(target_os = "linux") { 90 } else { 40 };
    match err.kind() {
        io::ErrorKind::ConnectionRefused => PathState::NoNode,
        // Of ICMP's errors about a host, only "prohibited" reaches a UDP socket.
        io::ErrorKind::PermissionDenied | io::ErrorKind::HostUnreachable => PathState::Filtered,
        _ if err.raw_os_error() == Some(TOO_LARGE) => PathState::TooNarrow,
        _ => PathState::NoRoute,
    }
}

/// Whether the kernel's ARP table has a complete entry for an address.
fn is_neighbour(table: &str, ip: IpAddr) -> bool {
    // The library refuses a whole table for one odd line, so each line is a table, after an empty line as its heading.
    let parse = |line: &str| ArpEntries::from_buf_read(b"\n".chain(line.as_bytes())).ok()?.0.pop();
    let mut entries = table.lines().filter_map(parse);
    entries.any(|entry| entry.ip_address == ip && entry.flags == ARPFlags::COM)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Examines a socket that answers each datagram as `reply` says.
    async fn examine(reply: fn(&[u8]) -> Option<Vec<u8>>) -> PathState {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        tokio::spawn(async move {
            let mut buffer = [0; 2 * LARGE];
            while let Ok((bytes, from)) = socket.recv_from(&mut buffer).await {
                if let Some(reply) = reply(&buffer[..bytes]) {
                    socket.send_to(&reply, from).await.unwrap();
                }
            }
        });
        examine_path(None, address).await
    }

    #[tokio::test]
    async fn the_causes_of_silence_are_told_apart() {
        let found = tokio::join!(
            examine(answer),
            examine(|probe| answer(probe).filter(|_| probe.len() < LARGE)),
            examine(|probe| (probe.len() == LARGE).then(|| b"versions".to_vec())),
            examine(|_| None),
        );
        let (open, narrow, filtered) = (PathState::Open, PathState::TooNarrow, PathState::Filtered);
        assert_eq!(found, (open, narrow, open, filtered));
        // Nothing listens on the port of "discard".
        let closed = "127.0.0.1:9".parse().unwrap();
        assert_eq!(examine_path(None, closed).await, PathState::NoNode);
    }

    #[test]
    fn only_a_question_is_answered_and_never_with_more_bytes() {
        let answered = answer(&packet(QUESTION, HEAD.len() + 1)).unwrap();
        assert_eq!(answered.len(), HEAD.len() + 1);
        for other in [&answered[..], HEAD, b"", &packet(QUESTION, LARGE + 1)] {
            assert_eq!(answer(other), None);
        }
    }

    #[test]
    fn a_neighbour_has_answered_its_arp_request() {
        let table = "IP address  HW type  Flags  HW address  Mask  Device\n\
                     10.0.0.3    0x30a    0x0                       *  gre0\n\
                     10.0.0.1    0x1      0x2    02:00:00:00:00:01  *  eth0\n\
                     10.0.0.11   0x1      0x0    00:00:00:00:00:00  *  eth0\n";
        let found = [1, 11, 2].map(|host| is_neighbour(table, [10, 0, 0, host].into()));
        assert_eq!(found, [true, false, false]);
    }
}
