//! A node whose socket fails while it runs.

use std::fmt;
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bellwether::host::{Host, SocketFactory};
use bellwether_mesh::UdpSockets;
use bellwether_tests::deadline::soon;
use bellwether_tests::embedded::*;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};

/// Creates real sockets that can be made to fail.
#[derive(Debug, Clone, Default)]
pub(crate) struct Breakable(Arc<AtomicBool>);

impl Breakable {
    pub(crate) fn host(&self) -> Host {
        Host {
            sockets: Arc::new(self.clone()),
            ..Host::default()
        }
    }

    /// Lets each socket send nothing more, and fail with the next packet that it receives.
    pub(crate) fn break_all(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

struct Socket {
    inner: Arc<dyn AsyncUdpSocket>,
    is_broken: Arc<AtomicBool>,
}

impl SocketFactory for Breakable {
    fn socket(&self, bind: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        Ok(Arc::new(Socket {
            inner: UdpSockets.socket(bind)?,
            is_broken: self.0.clone(),
        }))
    }
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Socket")
    }
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.inner.clone().create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        // Otherwise the node could still announce its stop, and would not count as down.
        if self.is_broken.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.inner.try_send(transmit)
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let received = self.inner.poll_recv(context, buffers, meta);
        match received.is_ready() && self.is_broken.load(Ordering::Relaxed) {
            true => Poll::Ready(Err(io::ErrorKind::PermissionDenied.into())),
            false => received,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }
}

#[tokio::test]
async fn a_node_that_loses_its_socket_reports_it_and_ends() {
    let (lab, sockets) = (Lab::default(), Breakable::default());
    let node = lab.builder("a").host(sockets.host()).start().await.unwrap();
    sockets.break_all();
    let knock = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    knock.send_to(b"x", node.listen_addr().unwrap()).unwrap();
    let reason = soon("it ends", node.failed()).await;
    assert!(reason.contains("socket is lost"), "{reason}");
    node.shutdown().await;
}
