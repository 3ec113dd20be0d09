//! The socket of the carried connections of one lane: for QUIC, tunnels are a network of stand-ins.

use std::collections::VecDeque;
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bellwether_lock::Mutex;
use bellwether_protocol::carrying::StandIn;
use bellwether_protocol::lane::Lane;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};

use super::switch::Switch;
use crate::hooks;
use crate::shared::Shared;

/// Maximum number of packets of one lane that QUIC has not read yet. Further packets are dropped.
const INBOX: usize = 1024;

/// Opens the endpoints for carried connections, unless they are open.
pub(super) fn open_endpoints(shared: &Arc<Shared>) -> io::Result<()> {
    let opened = shared.endpoints.open_carried(|lane| {
        let switch = shared.carrying.switch.clone();
        Arc::new(TunnelSocket { switch, lane })
    });
    for endpoint in opened? {
        let accept = hooks::accept_links(shared.clone(), endpoint);
        shared.supervisor.spawn_forever("accept carried", accept);
    }
    Ok(())
}

/// The packets of one lane that have arrived for this node.
#[derive(Debug, Default)]
pub(super) struct Inbox(Mutex<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    packets: VecDeque<(StandIn, Vec<u8>)>,
    reader: Option<Waker>,
}

impl Inbox {
    /// Returns false if there is no room.
    pub(super) fn put(&self, from: StandIn, bytes: &[u8]) -> bool {
        let mut waiting = self.0.lock();
        if waiting.packets.len() >= INBOX {
            return false;
        }
        waiting.packets.push_back((from, bytes.to_vec()));
        if let Some(reader) = waiting.reader.take() {
            reader.wake();
        }
        true
    }
}

#[derive(Debug)]
struct TunnelSocket {
    switch: Arc<Switch>,
    lane: Lane,
}

impl AsyncUdpSocket for TunnelSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        if let Some(to) = StandIn::at(transmit.destination) {
            self.switch.send(self.lane, to, transmit.contents);
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut waiting = self.switch.inbox(self.lane).0.lock();
        let count = waiting.packets.len().min(buffers.len()).min(meta.len());
        if count == 0 {
            waiting.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        for (((from, bytes), buffer), meta) in waiting.packets.drain(..count).zip(buffers).zip(meta) {
            let len = io::Read::read(&mut bytes.as_slice(), buffer)?;
            *meta = RecvMeta {
                addr: from.address(),
                len,
                stride: len,
                ecn: None,
                dst_ip: None,
            };
        }
        Poll::Ready(Ok(count))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.switch.own.address())
    }

    fn may_fragment(&self) -> bool {
        false
    }
}

/// A full tunnel drops packets like a router, since the socket also serves peers behind other tunnels.
#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
