//! The connection with a client. It bounds what waits for the client in the kernel, which is memory of the node, too.
//!
//! The kernel takes up to 64 KiB beyond its [mark for unsent bytes](crate::sockets::prepare). So after a few KiB, a write or a flush
//! waits until the socket has room again, and more than that is written at once only while the pool is ample.

use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether::Reservation;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::output::MAX_PARTS;
use crate::place::{NARROW_BYTES, Place};
use crate::socket_ends::SocketEnds;
use crate::threads::{MovingStream, conversation};

/// The size of a write that does not count.
const FREE_BYTES: usize = 2 * NARROW_BYTES;
/// What a larger write leaves at most in the kernel and in TLS.
const MAX_UNSENT_BYTES: usize = 128 * 1024;
/// What a Unix socket takes in one piece.
const UNIX_SEGMENT_BYTES: usize = 32 * 1024;

/// A connection of any kind, for the task that serves it.
#[derive(Debug)]
pub struct ClientStream {
    kind: Kind,
    place: Arc<Place>,
    /// Bytes that were written since the socket last had room.
    unsent: usize,
    /// Counts these while the client takes no more.
    reserved: Reservation,
}

#[derive(Debug)]
enum Kind {
    Tcp(MovingStream),
    /// TLS takes some KiB. In a box, they are not part of each other client.
    Tls(Box<TlsStream<MovingStream>>),
    Unix(UnixStream),
}

impl Kind {
    fn tcp_socket(&self) -> Option<SockRef<'_>> {
        let stream = match self {
            Self::Tcp(stream) => stream.socket(),
            Self::Tls(stream) => stream.get_ref().0.socket(),
            Self::Unix(_) => None,
        };
        stream.map(SockRef::from)
    }

    fn ends(&self) -> Option<SocketEnds> {
        match self {
            Self::Tcp(stream) => SocketEnds::of_tcp(stream.socket()?),
            Self::Tls(stream) => SocketEnds::of_tcp(stream.get_ref().0.socket()?),
            Self::Unix(stream) => SocketEnds::of_unix(stream),
        }
    }

    fn segment_bytes(&self) -> usize {
        match self.tcp_socket() {
            Some(socket) => socket.tcp_mss().unwrap_or(0) as usize,
            None => UNIX_SEGMENT_BYTES,
        }
    }
}

trait Io: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Io for T {}

impl ClientStream {
    /// A connection without TLS.
    pub fn tcp(stream: TcpStream) -> Self {
        Self::new(Kind::Tcp(MovingStream::new(stream)))
    }

    /// Waits for the handshake of TLS.
    ///
    /// # Errors
    /// The handshake has failed.
    pub async fn tls(stream: TcpStream, tls: TlsAcceptor) -> io::Result<Self> {
        let stream = tls.accept(MovingStream::new(stream)).await?;
        Ok(Self::new(Kind::Tls(Box::new(stream))))
    }

    /// A connection at a Unix socket.
    pub fn unix(stream: UnixStream) -> Self {
        Self::new(Kind::Unix(stream))
    }

    fn new(kind: Kind) -> Self {
        let place = Place::current();
        // A socket takes its first segment whatever its client does, and on this host that is large. So a new program here
        // passes a crowd of new phones.
        place.on_taken(kind.segment_bytes(), Duration::ZERO);
        Self {
            kind,
            reserved: place.pool().count(0),
            place,
            unsent: 0,
        }
    }

    fn io(&mut self) -> Pin<&mut dyn Io> {
        Pin::new(match &mut self.kind {
            Kind::Tcp(stream) => stream,
            Kind::Tls(stream) => &mut **stream,
            Kind::Unix(stream) => stream,
        })
    }

    /// Waits until TLS has passed everything on and, after more than a few bytes, until the socket has room.
    fn poll_sent(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.io().poll_flush(context))?;
        while self.unsent >= NARROW_BYTES {
            // tokio only knows that the last write did not fail.
            let room = match &mut self.kind {
                Kind::Tcp(stream) => ready!(poll_room(stream, context)),
                Kind::Tls(stream) => ready!(poll_room(stream.get_mut().0, context)),
                Kind::Unix(stream) => ready!(stream.poll_write_ready(context))
                    .and_then(|()| stream.try_io(Interest::WRITABLE, || has_room(&*stream))),
            };
            match room {
                Ok(()) => self.unsent = 0,
                Err(err) if matches!(err.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                Err(err) => return Poll::Ready(Err(err)),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_write_parts(&mut self, context: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        if self.unsent >= NARROW_BYTES {
            ready!(self.poll_sent(context))?;
        }
        let mut left = if self.place.pool().is_ample() {
            usize::MAX
        } else {
            FREE_BYTES
        };
        let written = if let [only] = parts {
            self.io().poll_write(context, &only[..only.len().min(left)])
        } else {
            let fitting: [_; MAX_PARTS] = std::array::from_fn(|nth| {
                let part = parts.get(nth).map_or(&[][..], |part| &part[..part.len().min(left)]);
                left -= part.len();
                IoSlice::new(part)
            });
            (self.io()).poll_write_vectored(context, &fitting[..parts.len().min(MAX_PARTS)])
        };
        let written = ready!(written)?;
        conversation::on_written();
        self.unsent += written;
        self.place.on_written(written, self.unsent.min(MAX_UNSENT_BYTES));
        Poll::Ready(Ok(written))
    }

    fn noted<T>(&mut self, polled: Poll<T>) -> Poll<T> {
        self.place.on_offered(polled.is_ready());
        if polled.is_pending() {
            self.place.on_full(|| self.kind.ends());
        }
        let counts = polled.is_pending() && self.unsent > NARROW_BYTES + FREE_BYTES;
        (self.reserved).set(if counts { self.unsent.min(MAX_UNSENT_BYTES) } else { 0 });
        polled
    }
}

fn poll_room(stream: &mut MovingStream, context: &mut Context<'_>) -> Poll<io::Result<()>> {
    let stream = stream.here()?;
    ready!(stream.poll_write_ready(context))?;
    Poll::Ready(stream.try_io(Interest::WRITABLE, || has_room(&*stream)))
}

/// Fails with `WouldBlock` if the socket is full. The kernel then reports when it has room.
fn has_room(socket: &impl AsFd) -> io::Result<()> {
    match poll(&mut [PollFd::new(socket, PollFlags::OUT)], Some(&Timespec::default()))? {
        0 => Err(ErrorKind::WouldBlock.into()),
        _ => Ok(()),
    }
}

impl Drop for ClientStream {
    /// Otherwise the kernel keeps the rest for minutes.
    fn drop(&mut self) {
        if let Some(socket) = self.kind.tcp_socket().filter(|_| self.place.must_reset()) {
            let _ = socket.set_linger(Some(Duration::ZERO));
        }
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = ready!(self.io().poll_read(context, buffer));
        conversation::on_read();
        Poll::Ready(read)
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = self.poll_write_parts(context, parts);
        self.noted(written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let sent = self.poll_sent(context);
        self.noted(sent)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io().poll_shutdown(context)
    }
}
