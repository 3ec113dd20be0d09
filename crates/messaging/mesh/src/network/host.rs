//! What the mesh needs of its host: UDP sockets, TCP for tunnels, and the host's addresses.

mod interfaces;
mod tcp;

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use bellwether_protocol::own_address::{HostAddress, HostNetwork, for_guests};
use futures_core::future::BoxFuture;
use quinn::AsyncUdpSocket;
use socket2::{Domain, Protocol, Socket, Type};

use self::interfaces::{interfaces, temporary_addresses};
pub use self::tcp::{TcpConnection, TcpPort};
use crate::network::coalescing::CoalescingSocket;
use crate::network::probe::is_closed;
use crate::network::tokio_socket::TokioSocket;

/// Size in bytes of the kernel's socket buffers. With the defaults, loopback loses 3.5 % of the packets under load.
const SOCKET_BUFFER: usize = 4 * 1024 * 1024;
/// Addresses that no network has (RFC 5737, RFC 3849), so that the default route leads there.
const NOWHERE: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 254)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 1)),
];
/// A datagram within a host has usually arrived when it is sent.
const ARRIVES_WITHIN: Duration = Duration::from_millis(10);
/// Any port: a route does not depend on it.
const SOME_PORT: u16 = 9;

/// Creates UDP sockets, and knows the addresses of the host. This is all that a simulated network has to replace; one
/// whose nodes have fixed addresses needs only [`socket`](Self::socket).
pub trait SocketFactory: Send + Sync + fmt::Debug {
    /// Creates a socket bound to `bind`.
    ///
    /// # Errors
    /// The error of the operating system.
    fn socket(&self, bind: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>>;

    /// The addresses of the host, without link-local ones; none if they cannot be listed.
    fn addresses(&self) -> Vec<HostAddress> {
        Vec::new()
    }

    /// Names of the interfaces that lead only to containers and virtual machines of this host.
    fn interfaces_for_guests(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether the host has an address; true if that is unknown. The port does not matter. Called every second.
    fn has_address(&self, _address: SocketAddr) -> bool {
        true
    }

    /// The address from which the host sends to `_to`; `None` without a route.
    fn source_for(&self, _to: SocketAddr) -> Option<IpAddr> {
        None
    }

    /// Whether the host of an address answers that nothing listens on the port; false if it is silent.
    fn is_closed(&self, _address: SocketAddr) -> BoxFuture<'static, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Listens on TCP, for a node that carries. By default, the host has no TCP.
    ///
    /// # Errors
    /// The error of the operating system.
    fn listen_tcp(&self, _bind: SocketAddr) -> io::Result<Box<dyn TcpPort>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Connects to a carrier. By default, the host has no TCP.
    fn connect_tcp(&self, _to: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn TcpConnection>>> {
        Box::pin(std::future::ready(Err(io::ErrorKind::Unsupported.into())))
    }
}

/// Real sockets on the current tokio runtime.
#[derive(Debug, Clone, Copy, Default)]
pub struct UdpSockets;

impl SocketFactory for UdpSockets {
    fn socket(&self, bind: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let socket = Socket::new(Domain::for_address(bind), Type::DGRAM, Some(Protocol::UDP))?;
        // Best effort: the limits of an unprivileged process are net.core.{r,w}mem_max.
        let _ = socket.set_recv_buffer_size(SOCKET_BUFFER);
        let _ = socket.set_send_buffer_size(SOCKET_BUFFER);
        if bind.is_ipv6() && bind.ip().is_unspecified() {
            // `[::]` also serves IPv4, whatever the system's default is (net.ipv6.bindv6only).
            socket.set_only_v6(false)?;
        }
        socket.bind(&bind.into())?;
        let socket = Arc::new(TokioSocket::new(UdpSocket::from(socket))?);
        Ok(Arc::new(CoalescingSocket::new(socket)))
    }

    fn is_closed(&self, address: SocketAddr) -> BoxFuture<'static, bool> {
        Box::pin(is_closed(address))
    }

    fn listen_tcp(&self, bind: SocketAddr) -> io::Result<Box<dyn TcpPort>> {
        tcp::listen(bind)
    }

    fn connect_tcp(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn TcpConnection>>> {
        Box::pin(tcp::connect(to))
    }

    /// Leaves out temporary addresses: other hosts know a node by the stable one.
    fn addresses(&self) -> Vec<HostAddress> {
        let (listed, temporary) = (if_addrs::get_if_addrs().unwrap_or_default(), temporary_addresses());
        let is_temporary = |ip| temporary.iter().any(|temporary| ip == *temporary);
        let routable = listed.into_iter().filter(|interface| !interface.is_link_local());
        let stable = routable.filter(|interface| !is_temporary(interface.ip()));
        let described = stable.map(|interface| HostAddress {
            ip: interface.ip(),
            is_connected: interface.is_oper_up(),
            interface: interface.name,
        });
        described.collect()
    }

    fn interfaces_for_guests(&self) -> Vec<String> {
        let (mut all, listed) = (interfaces(), if_addrs::get_if_addrs().unwrap_or_default());
        let has_subnet = |listed: &&if_addrs::Interface| match &listed.addr {
            if_addrs::IfAddr::V4(address) => address.prefixlen < 32,
            if_addrs::IfAddr::V6(address) => address.prefixlen < 128 && !listed.is_link_local(),
        };
        for interface in &mut all {
            interface.has_subnet = listed
                .iter()
                .filter(has_subnet)
                .any(|listed| listed.name == interface.name);
        }
        // This host may be a guest itself. Then its way out looks like the interface for one.
        let outward = NOWHERE.map(|ip| self.source_for((ip, SOME_PORT).into()));
        let outward: Vec<_> = listed
            .iter()
            .filter(|listed| outward.contains(&Some(listed.ip())))
            .collect();
        let mut names = for_guests(&all);
        names.retain(|name| outward.iter().all(|listed| listed.name != *name));
        names
    }

    fn has_address(&self, mut address: SocketAddr) -> bool {
        // A host sends to its main address from that address. This is much cheaper than a list of the interfaces, and needs no
        // netlink socket.
        address.set_port(SOME_PORT);
        if kernel_source(address) == Some(address.ip()) {
            return true;
        }
        address.set_port(0);
        if UdpSocket::bind(address).is_err_and(|err| err.kind() == io::ErrorKind::AddrNotAvailable) {
            return false;
        }
        // With `ip_nonlocal_bind`, any address can be bound.
        let ip = address.ip().to_canonical();
        ip.is_loopback()
            || ip.is_unspecified()
            || if_addrs::get_if_addrs().map_or(true, |listed| listed.iter().any(|interface| interface.ip() == ip))
    }

    /// Names the stable address in place of a temporary one, and the host's outward address in place of that of a balancer.
    fn source_for(&self, to: SocketAddr) -> Option<IpAddr> {
        let mut source = kernel_source(to)?;
        if source == to.ip()
            && !source.is_loopback()
            && let Some(outward) = kernel_source(nowhere_like(to)).or_else(|| only_outer_address(to))
            && outward != source
            && is_redirected(to)
        {
            source = outward;
        }
        match source {
            IpAddr::V6(source) if temporary_addresses().contains(&source) => {
                let prefix = |ip: Ipv6Addr| ip.to_bits() >> 64;
                let mut stable = self.addresses().into_iter().map(|address| address.ip);
                let stable = stable.find(|ip| matches!(ip, IpAddr::V6(ip) if prefix(*ip) == prefix(source)));
                stable.or(Some(source.into()))
            }
            source => Some(source),
        }
    }
}

/// An address of the same family to which the default route leads.
pub(crate) fn nowhere_like(address: SocketAddr) -> SocketAddr {
    let [v4, v6] = NOWHERE;
    (if address.is_ipv6() { v6 } else { v4 }, SOME_PORT).into()
}

/// The address of the same family that leads to other hosts, if this host has exactly one.
fn only_outer_address(like: SocketAddr) -> Option<IpAddr> {
    let host = HostNetwork {
        for_guests: UdpSockets.interfaces_for_guests(),
        ..HostNetwork::default()
    };
    let mut outer = UdpSockets.addresses();
    outer.retain(|own| own.ip.is_ipv6() == like.is_ipv6() && !own.ip.is_loopback() && !host.is_local(own));
    outer.pop().filter(|_| outer.is_empty()).map(|own| own.ip)
}

fn kernel_source(to: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(any_port_for(to)).ok()?;
    socket.connect(to).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Whether a datagram for an address of this host goes elsewhere. kube-proxy puts the address of each Service on every host.
fn is_redirected(own: SocketAddr) -> bool {
    // If the port is taken, a node listens there, and finds out by dialing.
    let Ok(socket) = UdpSocket::bind(own) else { return false };
    let sending = socket
        .set_read_timeout(Some(ARRIVES_WITHIN))
        .and_then(|()| UdpSocket::bind(any_port_for(own)));
    // Another node ignores an empty datagram.
    sending.and_then(|sending| sending.send_to(&[], own)).is_ok() && socket.recv(&mut [0]).is_err()
}

/// The address to bind for sending to `to` from any address and a free port.
pub(crate) fn any_port_for(to: SocketAddr) -> SocketAddr {
    match to {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_has_loopback_and_no_address_for_documentation() {
        let (here, elsewhere) = ((Ipv4Addr::LOCALHOST, 7400).into(), ([192, 0, 2, 77], 7400).into());
        assert!(UdpSockets.has_address(here) && !UdpSockets.has_address(elsewhere));
        assert_eq!(UdpSockets.source_for(here), Some(here.ip()));
        assert!(UdpSockets.addresses().iter().any(|address| address.ip == here.ip()));
    }
}
