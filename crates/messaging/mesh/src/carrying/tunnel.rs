//! One tunnel: its queue, and the task that reads and writes it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::{NodeId, Source};
use bellwether_protocol::carrying::{Guest, StandIn, TunnelFrame};
use bellwether_protocol::lane::Lane;
use bytes::{Buf, BytesMut};
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;
use tokio_rustls::TlsStream;
use tokio_util::sync::CancellationToken;

use super::socket;
use crate::network::host::TcpConnection;
use crate::network::identity::node_and_zone;
use crate::shared::Shared;

/// Bytes in the queue of one tunnel, and in those of all tunnels, from which on frames are dropped. QUIC sends them again.
const QUEUE_BYTES: (usize, usize) = (64 * 1024, 16 * 1024 * 1024);
/// Bytes that are read or written at once: one record of TLS.
const CHUNK_BYTES: usize = 16 * 1024;
/// Time limit from the first packet of TCP to the hello.
pub(super) const OPEN_WITHIN: Duration = Duration::from_secs(5);
/// Number of ticks of 200 ms after which an idle tunnel gets a frame, and after which a silent tunnel is closed. A node
/// that is paused counts none.
const IDLE_TICKS: (u32, u32) = (10, 30);

/// What the node at the far end of a tunnel is to this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Carrier,
    Guest,
}

/// A tunnel, as other tasks see it.
#[derive(Debug)]
pub(super) struct Tunnel {
    pub(super) far: Guest,
    pub(super) stand_in: StandIn,
    pub(super) role: Role,
    pub(super) lane: Lane,
    pub(super) close: CancellationToken,
    /// For each lane, notified when one of its packets takes this tunnel for want of its own.
    pub(super) borrowed: [Notify; Lane::ALL.len()],
    /// Whether the far end has the present list of this node's guests.
    pub(super) knows_guests: AtomicBool,
    queue: Mutex<BytesMut>,
    queued: Notify,
    /// Bytes in the queues of all tunnels of this node.
    all_queued: Arc<AtomicUsize>,
    unwritten_ticks: AtomicU32,
    unread_ticks: AtomicU32,
}

impl Tunnel {
    pub(super) fn new(far: Guest, role: Role, lane: Lane, all_queued: Arc<AtomicUsize>) -> Self {
        Self {
            stand_in: StandIn::of(&far.source),
            far,
            role,
            lane,
            close: CancellationToken::new(),
            borrowed: Default::default(),
            knows_guests: AtomicBool::new(false),
            queue: Mutex::default(),
            queued: Notify::new(),
            all_queued,
            unwritten_ticks: AtomicU32::new(0),
            unread_ticks: AtomicU32::new(0),
        }
    }

    /// Queues a frame. Returns false if there is no room. Never waits, so a slow guest delays no other.
    pub(super) fn push(&self, frame: &TunnelFrame<'_>) -> bool {
        let mut queue = self.queue.lock();
        let before = queue.len();
        // An empty queue always takes a frame, so that stalled tunnels cannot silence the others.
        if before >= QUEUE_BYTES.0 || (before > 0 && self.all_queued.load(Ordering::Relaxed) >= QUEUE_BYTES.1) {
            return false;
        }
        frame.put(&mut queue);
        self.all_queued.fetch_add(queue.len() - before, Ordering::Relaxed);
        self.queued.notify_one();
        true
    }

    /// Keeps the tunnel alive, or closes it if the far end is silent.
    pub(super) fn tick(&self) {
        if self.unwritten_ticks.fetch_add(1, Ordering::Relaxed) == IDLE_TICKS.0 {
            self.push(&TunnelFrame::KeepAlive);
        }
        if self.unread_ticks.fetch_add(1, Ordering::Relaxed) >= IDLE_TICKS.1 {
            self.close.cancel();
        }
    }

    async fn write(&self, mut stream: impl AsyncWrite + Unpin) -> io::Result<()> {
        loop {
            let chunk = {
                let mut queue = self.queue.lock();
                let len = queue.len().min(CHUNK_BYTES);
                queue.split_to(len)
            };
            if chunk.is_empty() {
                drop(chunk);
                self.queued.notified().await;
                continue;
            }
            self.all_queued.fetch_sub(chunk.len(), Ordering::Relaxed);
            self.unwritten_ticks.store(0, Ordering::Relaxed);
            stream.write_all(&chunk).await?;
            stream.flush().await?;
        }
    }

    async fn read(&self, shared: &Shared, mut stream: impl AsyncRead + Unpin, mut unread: BytesMut) -> io::Result<()> {
        let mut in_this_turn = 0;
        loop {
            while let Some((frame, len)) = TunnelFrame::parse(&unread).map_err(io::Error::other)? {
                shared.carrying.switch.on_frame(self, frame);
                unread.advance(len);
                in_this_turn += len;
            }
            if in_this_turn >= CHUNK_BYTES {
                // The tasks that empty the queues run on the same thread.
                in_this_turn = 0;
                tokio::task::yield_now().await;
            }
            read_more(&mut stream, &mut unread).await?;
            self.unread_ticks.store(0, Ordering::Relaxed);
        }
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        self.all_queued.fetch_sub(self.queue.lock().len(), Ordering::Relaxed);
    }
}

/// The connection of a tunnel, with a node of this zone that has proven its name.
pub(super) struct TunnelStream {
    pub(super) node: NodeId,
    certificate: CertificateDer<'static>,
    tls: TlsStream<Box<dyn TcpConnection>>,
    unread: BytesMut,
}

impl TunnelStream {
    pub(super) fn new(shared: &Shared, tls: TlsStream<Box<dyn TcpConnection>>) -> io::Result<Self> {
        let (_, state) = tls.get_ref();
        let chain = state.peer_certificates().filter(|_| state.alpn_protocol().is_some());
        let certificate = chain.and_then(<[_]>::first).ok_or(io::ErrorKind::InvalidData)?.clone();
        let (node, zone) = node_and_zone(&certificate).ok_or(io::ErrorKind::InvalidData)?;
        if shared
            .zone
            .as_ref()
            .zip(zone)
            .is_some_and(|(own, theirs)| *own != theirs)
        {
            return Err(io::Error::other("the node is in another zone"));
        }
        Ok(Self {
            node,
            certificate,
            tls,
            unread: BytesMut::new(),
        })
    }

    pub(super) async fn write_hello(&mut self, shared: &Shared, lane: Lane) -> io::Result<()> {
        let (epoch, address, mut bytes) = (shared.own.epoch, shared.carrying.direct_address(), BytesMut::new());
        TunnelFrame::Hello { epoch, lane, address }.put(&mut bytes);
        self.tls.write_all(&bytes).await?;
        self.tls.flush().await
    }

    /// Returns the far end, whose origin the caller has to correct, and the lane.
    pub(super) async fn read_hello(&mut self) -> io::Result<(Guest, Lane)> {
        loop {
            match TunnelFrame::parse(&self.unread).map_err(io::Error::other)? {
                Some((TunnelFrame::Hello { epoch, lane, address }, len)) => {
                    self.unread.advance(len);
                    let source = Source {
                        node: self.node.clone(),
                        epoch,
                    };
                    return Ok((
                        Guest {
                            source,
                            address,
                            origin: address,
                        },
                        lane,
                    ));
                }
                Some(_) => return Err(io::ErrorKind::InvalidData.into()),
                None => read_more(&mut self.tls, &mut self.unread).await?,
            }
        }
    }

    /// Passes frames in both directions until the tunnel is lost or closed, or the key of the far end is removed.
    pub(super) async fn serve(self, shared: &Arc<Shared>, tunnel: &Tunnel) -> io::Result<()> {
        socket::open_endpoints(shared)?;
        tracing::debug!(peer = %tunnel.far.source, role = ?tunnel.role, lane = ?tunnel.lane, "tunnel is open");
        self.tls.get_ref().0.tune_for(tunnel.lane);
        let (reading, writing) = tokio::io::split(self.tls);
        let mut keyring = shared.keyring.subscribe();
        let distrusted = async {
            while shared.endpoints.identity().trusts_certificate(&self.certificate) && keyring.changed().await.is_ok() {
            }
        };
        tokio::select! {
            biased;
            () = tunnel.close.cancelled() => Ok(()),
            () = distrusted => Err(io::Error::other("the peer's key was removed")),
            ended = tunnel.write(writing) => ended,
            ended = tunnel.read(shared, reading, self.unread) => ended,
        }
    }
}

async fn read_more(stream: &mut (impl AsyncRead + Unpin), unread: &mut BytesMut) -> io::Result<()> {
    unread.reserve(CHUNK_BYTES);
    match stream.take(CHUNK_BYTES as u64).read_buf(unread).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(()),
    }
}
