//! TCP on the simulated network. Segments have the fate of datagrams; a lost segment is sent again, and holds back those
//! behind it. A host that dies or moves sends no reset, which is the worst case.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bellwether::host::{TcpConnection, TcpPort};
use bellwether_lock::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use super::{HostSockets, SimNet, Transport, address_of};
use crate::clock;

const SEGMENT_BYTES: usize = 1200;
/// Number of segments that the receiver has not read, from which on the sender waits.
const WINDOW: usize = 256;
/// Time after which a lost segment is sent again, and a lost request to connect.
const AGAIN_AFTER: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(1));
/// Maximum number of connections that wait to be accepted. Further connections are refused.
const BACKLOG: usize = 256;
/// The port from which all connections come. Their pipes tell them apart.
const FROM_PORT: u16 = 30_000;

pub(super) type Boxed<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;
type Accepted = (Box<dyn TcpConnection>, SocketAddr);

/// A port that listens, as the network knows it.
#[derive(Debug, Clone)]
pub(super) struct Listening {
    host: HostSockets,
    bound: SocketAddr,
    accepted: mpsc::Sender<Accepted>,
}

struct Port(mpsc::Receiver<Accepted>);

impl TcpPort for Port {
    fn next(&mut self) -> Boxed<'_, Accepted> {
        Box::pin(async { Ok(self.0.recv().await.ok_or(io::ErrorKind::NetworkDown)?) })
    }
}

pub(super) fn listen(host: &HostSockets, bound: SocketAddr) -> Box<dyn TcpPort> {
    let ((accepted, port), mut net) = (mpsc::channel(BACKLOG), host.net.lock());
    net.listening.retain(|port| !port.accepted.is_closed());
    net.listening.push(Listening {
        host: host.clone(),
        bound,
        accepted,
    });
    Box::new(Port(port))
}

impl SimNet {
    /// Passes the TCP connections to the address of the host `at` to these hosts in turn.
    pub fn balance(&self, at: usize, hosts: &[usize]) {
        let targets = hosts.iter().copied().map(address_of).collect();
        self.lock().balancers.insert(address_of(at), targets);
    }

    /// The address at which a new connection arrives. Only the hosts behind a balancer reach each other without it.
    fn target_of(&self, from: SocketAddr, to: SocketAddr) -> Option<SocketAddr> {
        let balancers = &mut self.lock().balancers;
        let Some(targets) = balancers.get_mut(&to) else {
            let is_hidden = |targets: &Vec<SocketAddr>| {
                targets.contains(&to) && targets.iter().all(|target| target.ip() != from.ip())
            };
            return (!balancers.values().any(is_hidden)).then_some(to);
        };
        targets.rotate_left(1);
        targets.last().copied()
    }
}

pub(super) async fn connect(host: HostSockets, to: SocketAddr) -> io::Result<Box<dyn TcpConnection>> {
    let from = SocketAddr::new(host.ip().ok_or(io::ErrorKind::NetworkUnreachable)?, FROM_PORT);
    let to = host.net.target_of(from, to).ok_or(io::ErrorKind::HostUnreachable)?;
    let ports = host.net.lock().listening.clone();
    let port = ports
        .into_iter()
        .find(|port| port.host.place_of(port.bound) == Some(to));
    let port = port.ok_or(io::ErrorKind::ConnectionRefused)?;
    let [there, back] = [(host, from, to), (port.host, to, from)].map(|(sender, from, to)| {
        Arc::new(Pipe {
            sender,
            from,
            to,
            state: Mutex::default(),
        })
    });
    for pipe in [&there, &back] {
        loop {
            match pipe.transmit(0) {
                Some(due) => break sleep_until(due).await,
                None => sleep(AGAIN_AFTER.1).await,
            }
        }
    }
    let end = |outgoing, incoming| {
        Box::new(End {
            outgoing,
            incoming,
            timer: Box::pin(sleep(Duration::ZERO)),
        })
    };
    let accepted = port.accepted.try_send((end(back.clone(), there.clone()), from));
    accepted.map_err(|_| io::ErrorKind::ConnectionRefused)?;
    Ok(end(there, back))
}

/// One direction of a connection.
struct Pipe {
    sender: HostSockets,
    from: SocketAddr,
    to: SocketAddr,
    state: Mutex<PipeState>,
}

#[derive(Default)]
struct PipeState {
    segments: VecDeque<Segment>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

struct Segment {
    /// Empty at the end of the connection.
    bytes: Vec<u8>,
    /// When it arrives or, if it is lost, is sent again.
    due: Instant,
    is_lost: bool,
}

impl Pipe {
    fn is_up(&self) -> bool {
        self.sender.place_of(self.from).is_some()
    }

    /// When a segment that is sent now arrives, if at all. Without a way back for acknowledgements, nothing does.
    fn transmit(&self, len: usize) -> Option<Instant> {
        let mut net = self.is_up().then(|| self.sender.net.lock())?;
        let due = net
            .copies(Transport::Tcp, self.from, self.to, len)
            .and_then(|copies| copies.first().copied());
        let due = due.filter(|_| !net.is_cut(self.to, self.from));
        net.packets.record(
            clock::elapsed_micros(),
            self.from,
            self.to,
            len,
            usize::from(due.is_some()),
        );
        due
    }

    fn segment(&self, bytes: Vec<u8>) -> Segment {
        let due = self.transmit(bytes.len());
        Segment {
            bytes,
            due: due.unwrap_or(Instant::now() + AGAIN_AFTER.0),
            is_lost: due.is_none(),
        }
    }

    fn send(&self, bytes: &[u8]) {
        let mut state = self.state.lock();
        state.segments.push_back(self.segment(bytes.to_vec()));
        state.reader.take().into_iter().for_each(Waker::wake);
    }
}

/// One end of a connection. Its reads also repeat the lost segments of the other end, so TCP needs no task.
struct End {
    outgoing: Arc<Pipe>,
    incoming: Arc<Pipe>,
    timer: Pin<Box<Sleep>>,
}

impl TcpConnection for End {}

impl AsyncRead for End {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self {
            outgoing,
            incoming,
            timer,
        } = self.get_mut();
        let mut state = incoming.state.lock();
        loop {
            let now = Instant::now();
            for lost in state
                .segments
                .iter_mut()
                .filter(|segment| segment.is_lost && segment.due <= now)
            {
                *lost = incoming.segment(std::mem::take(&mut lost.bytes));
            }
            let Some(first) = state.segments.front_mut().filter(|_| outgoing.is_up()) else {
                state.reader = Some(context.waker().clone());
                return Poll::Pending;
            };
            if first.due > now {
                timer.as_mut().reset(first.due);
                ready!(timer.as_mut().poll(context));
                continue;
            }
            let len = first.bytes.len().min(buffer.remaining());
            buffer.put_slice(first.bytes.drain(..len).as_slice());
            if len > 0 && first.bytes.is_empty() {
                state.segments.pop_front();
                state.writer.take().into_iter().for_each(Waker::wake);
            }
            return Poll::Ready(Ok(()));
        }
    }
}

impl AsyncWrite for End {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut state = self.outgoing.state.lock();
        if state.segments.len() >= WINDOW {
            state.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        drop(state);
        let sent = bytes
            .chunks(SEGMENT_BYTES)
            .next()
            .inspect(|first| self.outgoing.send(first));
        Poll::Ready(Ok(sent.map_or(0, <[u8]>::len)))
    }

    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.outgoing.send(&[]);
        Poll::Ready(Ok(()))
    }
}

impl Drop for End {
    fn drop(&mut self) {
        self.outgoing.send(&[]);
    }
}
