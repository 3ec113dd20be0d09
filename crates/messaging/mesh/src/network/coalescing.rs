//! Hands the kernel the packets of a flood in larger batches.
//!
//! quinn passes at most ten packets at once, which are 14 KB on an ordinary network. The kernel takes 64 KB in one call, and passes them
//! through its stack as one. So a full batch waits here for the next batches of its connection, for as long as those follow at once.

use std::future::poll_fn;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bellwether_lock::Mutex;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};

use super::socket::MAX_SEND;

/// The packets that quinn passes at once if it has more to send.
const FULL_BATCH: usize = 10;

/// A socket that joins batches.
#[derive(Debug)]
pub(crate) struct CoalescingSocket(Arc<Sender>);

/// What the socket shares with the task that sends the rest.
#[derive(Debug)]
struct Sender {
    socket: Arc<dyn AsyncUdpSocket>,
    held: Mutex<Held>,
}

#[derive(Debug, Default)]
struct Held {
    batch: Option<Batch>,
    /// Whether packets were added since the task that sends the rest has looked.
    has_grown: bool,
    has_task: bool,
}

/// Packets for one destination. All but the last have the same size.
#[derive(Debug)]
struct Batch {
    destination: SocketAddr,
    src_ip: Option<IpAddr>,
    packet_bytes: usize,
    max_bytes: usize,
    contents: Vec<u8>,
}

impl Batch {
    /// `None` unless more packets are likely to follow, and have room.
    fn begin(first: &Transmit<'_>, max_packets: usize) -> Option<Self> {
        let packet_bytes = first.segment_size?;
        let max_bytes = MAX_SEND.min(max_packets * packet_bytes);
        let is_worth_it = is_full(first) && 2 * first.contents.len() <= max_bytes;
        is_worth_it.then(|| {
            let mut contents = Vec::with_capacity(max_bytes);
            contents.extend_from_slice(first.contents);
            Self {
                destination: first.destination,
                src_ip: first.src_ip,
                packet_bytes,
                max_bytes,
                contents,
            }
        })
    }

    fn takes(&self, next: &Transmit<'_>) -> bool {
        let has_same_path = next.destination == self.destination && next.src_ip == self.src_ip;
        let has_same_size = match next.segment_size {
            Some(bytes) => bytes == self.packet_bytes,
            None => next.contents.len() <= self.packet_bytes,
        };
        has_same_path && has_same_size && self.has_room(next.contents.len())
    }

    fn has_room(&self, bytes: usize) -> bool {
        let ends_with_short_packet = !self.contents.len().is_multiple_of(self.packet_bytes);
        !ends_with_short_packet && self.contents.len() + bytes <= self.max_bytes
    }
}

fn is_full(transmit: &Transmit<'_>) -> bool {
    (transmit.segment_size).is_some_and(|bytes| transmit.contents.len() == FULL_BATCH * bytes)
}

impl Held {
    /// Fails only if the socket is full, and keeps the packets then. After any other error they count as lost on the way.
    fn send(&mut self, socket: &dyn AsyncUdpSocket) -> io::Result<()> {
        let Some(batch) = &self.batch else { return Ok(()) };
        let sent = socket.try_send(&Transmit {
            destination: batch.destination,
            ecn: None,
            contents: &batch.contents,
            segment_size: Some(batch.packet_bytes),
            src_ip: batch.src_ip,
        });
        match sent {
            Err(err) if err.kind() == io::ErrorKind::WouldBlock => return Err(err),
            _ => self.batch = None,
        }
        Ok(())
    }
}

impl Sender {
    /// Sends what is held once no more is added, and the socket has room.
    async fn send_rest(self: Arc<Self>) {
        let mut poller = self.socket.clone().create_io_poller();
        poll_fn(|context| {
            let mut held = self.held.lock();
            if std::mem::take(&mut held.has_grown) {
                // The connection has its next turn first.
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            while held.send(&*self.socket).is_err() {
                if std::task::ready!(poller.as_mut().poll_writable(context)).is_err() {
                    held.batch = None;
                }
            }
            held.has_task = false;
            Poll::Ready(())
        })
        .await;
    }
}

impl CoalescingSocket {
    pub(crate) fn new(socket: Arc<dyn AsyncUdpSocket>) -> Self {
        let held = Mutex::default();
        Self(Arc::new(Sender { socket, held }))
    }
}

impl AsyncUdpSocket for CoalescingSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.0.socket.clone().create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let socket = &*self.0.socket;
        let mut held = self.0.held.lock();
        if let Some(batch) = held.batch.as_mut().filter(|batch| batch.takes(transmit)) {
            batch.contents.extend_from_slice(transmit.contents);
            let awaits_more = is_full(transmit) && batch.has_room(transmit.contents.len());
            held.has_grown = awaits_more;
            if !awaits_more {
                // If the socket is full, the task sends them later.
                let _ = held.send(socket);
            }
            return Ok(());
        }
        held.send(socket)?;
        held.batch = Batch::begin(transmit, socket.max_transmit_segments());
        if held.batch.is_none() {
            return socket.try_send(transmit);
        }
        held.has_grown = true;
        if !std::mem::replace(&mut held.has_task, true) {
            drop(held);
            tokio::spawn(self.0.clone().send_rest());
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.0.socket.poll_recv(context, buffers, meta)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.socket.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.0.socket.max_transmit_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.0.socket.max_receive_segments()
    }

    fn may_fragment(&self) -> bool {
        self.0.socket.may_fragment()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;
    use std::sync::atomic::Ordering::Relaxed;
    use std::time::Duration;

    use proptest::prelude::*;
    use tokio::time::sleep;

    use super::*;

    /// Records each call, as the port of its destination and its packets.
    #[derive(Debug, Default)]
    struct Kernel {
        calls: Mutex<Vec<(u16, Vec<Vec<u8>>)>>,
        is_full: AtomicBool,
    }

    #[derive(Debug)]
    struct Poller(Arc<Kernel>);

    impl UdpPoller for Poller {
        fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            self.0.is_full.store(false, Relaxed);
            Poll::Ready(Ok(()))
        }
    }

    impl AsyncUdpSocket for Kernel {
        fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
            Box::pin(Poller(self))
        }

        fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
            if self.is_full.load(Relaxed) {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            let packets = transmit.contents.chunks(transmit.segment_size.unwrap_or(usize::MAX));
            assert!(packets.len() <= self.max_transmit_segments());
            let call = (transmit.destination.port(), packets.map(<[u8]>::to_vec).collect());
            self.calls.lock().push(call);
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
            unreachable!("nothing asks")
        }

        fn max_transmit_segments(&self) -> usize {
            64
        }
    }

    fn send(socket: &dyn AsyncUdpSocket, port: u16, contents: &[u8], packet_bytes: usize) -> io::Result<()> {
        socket.try_send(&Transmit {
            destination: SocketAddr::from(([127, 0, 0, 1], port)),
            ecn: None,
            contents,
            segment_size: (contents.len() > packet_bytes).then_some(packet_bytes),
            src_ip: None,
        })
    }

    fn packets_of(kernel: &Kernel) -> Vec<(u16, Vec<u8>)> {
        let calls = std::mem::take(&mut *kernel.calls.lock()).into_iter();
        let packets = calls.flat_map(|(port, packets)| packets.into_iter().map(move |packet| (port, packet)));
        packets.collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_goes_in_batches_of_forty_and_a_shorter_batch_never_waits() {
        let kernel = Arc::new(Kernel::default());
        let socket = CoalescingSocket::new(kernel.clone());
        let sizes = || Vec::from_iter(kernel.calls.lock().iter().map(|(_, packets)| packets.len()));
        for packets in [9, 10, 10, 10, 10, 10, 3, 10] {
            send(&socket, 1, &vec![0; packets * 1452], 1452).unwrap();
        }
        assert_eq!(sizes(), [9, 40, 13]);
        sleep(Duration::from_millis(1)).await;
        assert_eq!(sizes(), [9, 40, 13, 10]);
    }

    proptest! {
        #[test]
        fn the_same_packets_arrive_in_the_same_order_also_through_a_full_socket(
            batches in prop::collection::vec(
                (1..3_u16, prop::sample::select(vec![1, 4, 10, 10, 10]), 0..3_usize, 0..3_usize, prop::bool::weighted(0.2)),
                0..24,
            ),
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
            let expected = Kernel::default();
            let kernel = Arc::new(Kernel::default());
            let socket = CoalescingSocket::new(kernel.clone());
            runtime.block_on(async {
                for (number, (port, packets, size, shorter, is_full)) in batches.into_iter().enumerate() {
                    let packet_bytes = [1452, 1452, 1000][size];
                    let contents = vec![number as u8; packets * packet_bytes - [0, 0, 452][shorter]];
                    send(&expected, port, &contents, packet_bytes).unwrap();
                    kernel.is_full.store(is_full, Relaxed);
                    // As quinn does once the socket has room.
                    while send(&socket, port, &contents, packet_bytes).is_err() {
                        kernel.is_full.store(false, Relaxed);
                    }
                }
                sleep(Duration::from_millis(1)).await;
            });
            prop_assert!(packets_of(&kernel) == packets_of(&expected));
        }
    }
}
