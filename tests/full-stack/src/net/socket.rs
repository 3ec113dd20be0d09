//! UDP sockets of the simulated network, for quinn.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bellwether::host::{HostAddress, SocketFactory, TcpConnection, TcpPort};
use bellwether_lock::Mutex;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};

use super::{SimNet, tcp};

/// Capacity of a socket's receive buffer in datagrams. More are dropped. A kernel's buffer holds some megabytes.
const MAILBOX: usize = 4096;

/// The sockets of one epoch of a node, which are killed together.
#[derive(Clone)]
pub struct HostSockets {
    pub(super) net: SimNet,
    host: Arc<Mutex<HostState>>,
}

/// Without the network, which refers to the hosts that listen on TCP.
impl fmt::Debug for HostSockets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.host.fmt(f)
    }
}

#[derive(Debug, Default)]
struct HostState {
    is_dead: bool,
    /// Whether the host has only the `address`. Otherwise it has each that a socket asks for.
    has_one_address: bool,
    address: Option<IpAddr>,
    /// The address for which each socket has asked, with its port, and its receive buffer.
    sockets: Vec<(SocketAddr, Arc<Mailbox>)>,
}

impl HostState {
    /// Where a socket sends and receives at present, if anywhere.
    fn place_of(&self, bound: SocketAddr) -> Option<SocketAddr> {
        let is_served = |ip: &IpAddr| bound.ip().is_unspecified() || bound.ip() == *ip;
        match (self.is_dead, self.has_one_address) {
            (true, _) => None,
            (false, false) => Some(bound),
            (false, true) => self.address.filter(is_served).map(|ip| (ip, bound.port()).into()),
        }
    }
}

impl HostSockets {
    /// Creates the sockets of a newly started node.
    pub fn new(net: &SimNet) -> Self {
        Self {
            net: net.clone(),
            host: Arc::default(),
        }
    }

    /// Simulates the death of the process: nothing is sent or received by these sockets any more, and their ports are
    /// free.
    pub fn kill(&self) {
        self.change(|host| host.is_dead = true);
    }

    /// Gives the host one address in place of the previous one, or none. Sockets on `0.0.0.0` follow it; others fall
    /// silent until their address is back.
    pub fn set_address(&self, address: Option<IpAddr>) {
        self.change(|host| (host.has_one_address, host.address) = (true, address));
    }

    pub(super) fn place_of(&self, bound: SocketAddr) -> Option<SocketAddr> {
        self.host.lock().place_of(bound)
    }

    /// The address from which the host connects.
    pub(super) fn ip(&self) -> Option<IpAddr> {
        let host = self.host.lock();
        host.address
            .or_else(|| Some(host.place_of(host.sockets.first()?.0)?.ip()))
    }

    fn change(&self, change: impl FnOnce(&mut HostState)) {
        let mut host = self.host.lock();
        let places = |host: &HostState| -> Vec<_> {
            let placed = host
                .sockets
                .iter()
                .map(|(bound, mailbox)| Some((host.place_of(*bound)?, mailbox.clone())));
            placed.flatten().collect()
        };
        for (place, mailbox) in places(&host) {
            self.net.unbind(place, &mailbox);
        }
        change(&mut host);
        // Two hosts may swap their addresses, one after the other.
        self.net.lock().bound.extend(places(&host));
    }
}

impl SocketFactory for HostSockets {
    fn socket(&self, mut bind: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let (mut host, mailbox) = (self.host.lock(), Arc::<Mailbox>::default());
        match host.place_of(bind) {
            Some(place) => bind.set_port(self.net.bind(place, mailbox.clone())?.port()),
            None if host.is_dead || bind.ip().is_unspecified() => {}
            None => return Err(io::ErrorKind::AddrNotAvailable.into()),
        }
        host.sockets.push((bind, mailbox.clone()));
        Ok(Arc::new(SimSocket {
            sockets: self.clone(),
            address: bind,
            mailbox,
        }))
    }

    fn listen_tcp(&self, bind: SocketAddr) -> io::Result<Box<dyn TcpPort>> {
        Ok(tcp::listen(self, bind))
    }

    fn connect_tcp(&self, to: SocketAddr) -> tcp::Boxed<'static, Box<dyn TcpConnection>> {
        Box::pin(tcp::connect(self.clone(), to))
    }

    fn addresses(&self) -> Vec<HostAddress> {
        let described = self.host.lock().address.map(|ip| HostAddress {
            interface: "eth0".to_owned(),
            ip,
            is_connected: true,
        });
        described.into_iter().collect()
    }

    fn has_address(&self, address: SocketAddr) -> bool {
        let host = self.host.lock();
        !host.has_one_address || host.address == Some(address.ip())
    }

    fn source_for(&self, _to: SocketAddr) -> Option<IpAddr> {
        self.host.lock().address
    }
}

/// A bound socket.
pub struct SimSocket {
    sockets: HostSockets,
    address: SocketAddr,
    mailbox: Arc<Mailbox>,
}

impl fmt::Debug for SimSocket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimSocket({})", self.address)
    }
}

/// The receive buffer of a socket.
#[derive(Debug, Default)]
pub(super) struct Mailbox {
    inner: Mutex<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    datagrams: VecDeque<(SocketAddr, Vec<u8>)>,
    waker: Option<Waker>,
}

impl Mailbox {
    pub(super) fn put(&self, from: SocketAddr, bytes: Vec<u8>) {
        let waker = {
            let mut waiting = self.inner.lock();
            if waiting.datagrams.len() < MAILBOX {
                waiting.datagrams.push_back((from, bytes));
            }
            waiting.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl AsyncUdpSocket for SimSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let place = self.sockets.host.lock().place_of(self.address);
        if let Some(from) = place {
            self.sockets.net.send(from, transmit.destination, transmit.contents);
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut waiting = self.mailbox.inner.lock();
        let mut received = 0;
        for (buffer, meta) in buffers.iter_mut().zip(meta) {
            let Some((from, bytes)) = waiting.datagrams.pop_front() else {
                break;
            };
            // As with recvmsg(2), a datagram is truncated to the buffer.
            let len = bytes.len().min(buffer.len());
            if let (Some(to), Some(from)) = (buffer.get_mut(..len), bytes.get(..len)) {
                to.copy_from_slice(from);
            }
            *meta = RecvMeta {
                addr: from,
                len,
                stride: len,
                ecn: None,
                dst_ip: None,
            };
            received += 1;
        }
        if received == 0 {
            waiting.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(received))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    fn may_fragment(&self) -> bool {
        false
    }
}

impl Drop for SimSocket {
    fn drop(&mut self) {
        let mut host = self.sockets.host.lock();
        host.sockets.retain(|(_, mailbox)| !Arc::ptr_eq(mailbox, &self.mailbox));
        if let Some(place) = host.place_of(self.address) {
            self.sockets.net.unbind(place, &self.mailbox);
        }
    }
}

/// Reports the socket as writable at all times: the simulated network accepts everything.
#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
