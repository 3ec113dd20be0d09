//! The mesh's UDP socket: with packets of up to 8,900 bytes, a count of datagrams that cannot be QUIC, and answers to
//! [probes](crate::network::probe).

use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};

use crate::log_budget::LogBudget;
use crate::network::probe;
use crate::network::unauthenticated::UnauthenticatedPeers;

/// Maximum number of bytes that the kernel takes at once, with space for the headers of IP and UDP.
pub(super) const MAX_SEND: usize = 65_500;
/// Minimum time between two warnings about datagrams that cannot be sent.
const WARN_EVERY: Duration = Duration::from_secs(3600);

/// Logs that the sockets of a node cannot send. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct SendFailures(Arc<LogBudget>);

impl Default for SendFailures {
    fn default() -> Self {
        Self(Arc::new(LogBudget::new(1, WARN_EVERY)))
    }
}

impl SendFailures {
    fn record(&self, to: SocketAddr, err: &io::Error) {
        use io::ErrorKind::{AddrNotAvailable, HostUnreachable, NetworkDown, NetworkUnreachable, PermissionDenied};
        // Other errors are about one datagram, such as a probe for the largest size.
        let is_of_network = matches!(
            err.kind(),
            AddrNotAvailable | HostUnreachable | NetworkDown | NetworkUnreachable | PermissionDenied
        );
        if is_of_network && self.0.allows() {
            tracing::warn!(%to, %err, "this host has no route to another node, or its firewall refuses; not logged again for an hour");
        }
    }
}

/// A socket of an endpoint.
#[derive(Debug)]
pub(crate) struct MeshSocket {
    inner: Arc<dyn AsyncUdpSocket>,
    /// Counts the datagrams that reach a listening port and cannot be QUIC, which quinn drops silently.
    unauthenticated: Option<Arc<UnauthenticatedPeers>>,
    /// Number of packets that quinn may pass at once. It passes up to ten, of which the kernel takes 64 KiB, so it gets
    /// lower once packets turn out to be large, and none has to be split off again.
    segments: AtomicUsize,
    failures: SendFailures,
}

impl MeshSocket {
    /// A socket to dial from.
    pub(crate) fn new(inner: Arc<dyn AsyncUdpSocket>, failures: SendFailures) -> Self {
        Self {
            inner,
            failures,
            unauthenticated: None,
            segments: AtomicUsize::new(usize::MAX),
        }
    }

    /// Makes it a socket that listens.
    pub(crate) fn listening(mut self, unauthenticated: Arc<UnauthenticatedPeers>) -> Self {
        self.unauthenticated = Some(unauthenticated);
        self
    }

    /// A datagram that cannot be sent counts as lost on the way. Any error but a full socket would end its connection.
    ///
    /// It is not marked as capable of ECN: some lines drop such packets, and quinn would go on marking them.
    fn send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        match self.inner.try_send(&Transmit { ecn: None, ..*transmit }) {
            Err(err) if err.kind() != io::ErrorKind::WouldBlock => {
                self.failures.record(transmit.destination, &err);
                Ok(())
            }
            sent => sent,
        }
    }

    fn answer_probe(&self, datagram: &[u8], meta: &RecvMeta) {
        let Some(answer) = probe::answer(datagram) else { return };
        // If the socket is full, the probe is sent again.
        let _ = self.inner.try_send(&Transmit {
            destination: meta.addr,
            ecn: None,
            contents: &answer,
            segment_size: None,
            src_ip: meta.dst_ip,
        });
    }
}

impl AsyncUdpSocket for MeshSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.inner.clone().create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let Some(size) = transmit.segment_size.filter(|_| transmit.contents.len() > MAX_SEND) else {
            return self.send(transmit);
        };
        let segments = (MAX_SEND / size.max(1)).max(1);
        self.segments.fetch_min(segments, Ordering::Relaxed);
        let (now, rest) = transmit.contents.split_at(segments * size);
        self.send(&Transmit {
            contents: now,
            ..*transmit
        })?;
        // If the socket is full by now, the rest counts as lost on the way, and QUIC sends it again.
        let _ = self.send(&Transmit {
            contents: rest,
            ..*transmit
        });
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let received = self.inner.poll_recv(context, buffers, meta);
        if let (Some(unauthenticated), Poll::Ready(Ok(count))) = (&self.unauthenticated, &received) {
            let mut foreign = 0;
            for (buffer, meta) in buffers.iter().zip(meta.iter()).take(*count) {
                for datagram in buffer.get(..meta.len).unwrap_or_default().chunks(meta.stride.max(1)) {
                    // The two highest bits: QUIC's long header, and its fixed bit (RFC 9000, section 17).
                    match datagram.first().map_or(0, |first| first >> 6) {
                        0b01 => {}
                        0b11 => self.answer_probe(datagram, meta),
                        _ => foreign += 1,
                    }
                }
            }
            if foreign > 0 {
                unauthenticated.record_datagrams(foreign);
            }
        }
        received
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.inner
            .max_transmit_segments()
            .min(self.segments.load(Ordering::Relaxed))
    }

    fn max_receive_segments(&self) -> usize {
        self.inner.max_receive_segments()
    }

    fn may_fragment(&self) -> bool {
        self.inner.may_fragment()
    }
}

#[cfg(test)]
mod tests {
    use bellwether_lock::Mutex;

    use super::*;

    /// Records the sizes of sent datagrams.
    #[derive(Debug, Default)]
    struct Recorder(Mutex<Vec<usize>>);

    impl AsyncUdpSocket for Recorder {
        fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
            unreachable!("nothing waits")
        }

        fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
            assert_eq!(transmit.ecn, None);
            self.0.lock().push(transmit.contents.len());
            Ok(())
        }

        fn poll_recv(
            &self,
            _: &mut Context<'_>,
            _: &mut [IoSliceMut<'_>],
            _: &mut [RecvMeta],
        ) -> Poll<io::Result<usize>> {
            Poll::Pending
        }

        fn local_addr(&self) -> io::Result<SocketAddr> {
            Ok(SocketAddr::from(([127, 0, 0, 1], 1)))
        }

        fn max_transmit_segments(&self) -> usize {
            64
        }
    }

    #[test]
    fn more_than_the_kernel_takes_is_split_between_packets() {
        let recorder = Arc::new(Recorder::default());
        let socket = MeshSocket::new(recorder.clone(), SendFailures::default());
        let send = |packets: usize, size: usize| {
            let contents = vec![0; packets * size];
            let transmit = Transmit {
                destination: SocketAddr::from(([127, 0, 0, 1], 2)),
                ecn: Some(quinn::udp::EcnCodepoint::Ect0),
                contents: &contents,
                segment_size: (packets > 1).then_some(size),
                src_ip: None,
            };
            socket.try_send(&transmit).unwrap();
            std::mem::take(&mut *recorder.0.lock())
        };
        assert_eq!(send(10, 1452), [14_520]);
        assert_eq!(send(1, 8900), [8900]);
        assert_eq!(socket.max_transmit_segments(), 64);
        assert_eq!(send(10, 8900), [7 * 8900, 3 * 8900]);
        assert_eq!(socket.max_transmit_segments(), 7);
    }
}
