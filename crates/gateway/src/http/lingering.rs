//! Ends connections so that clients receive their last answer.
//!
//! An answer may come before the client has sent its whole request: the request is refused, or too large. If the
//! connection were closed then, the kernel would reset it because of the unread data, and the client would see the
//! reset instead of the answer. So the rest is read and discarded first.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether_delivery::ClientStream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::oneshot;
use tokio::time::timeout;

/// A client that sends nothing for this long has received the answer.
const SILENCE: Duration = Duration::from_secs(1);
/// Longest time for which the rest of a refused request is read. Then the connection is closed, even if the client has
/// not read the answer.
const LONGEST: Duration = Duration::from_secs(30);
/// Bytes that are discarded at once.
const BUFFER_BYTES: usize = 16 * 1024;

/// A connection that its protocol uses and then gives back by dropping it.
pub(crate) struct LentStream {
    stream: Option<Box<ClientStream>>,
    returned: Option<oneshot::Sender<Box<ClientStream>>>,
    /// Set whenever something is received from the client.
    pub(crate) has_received: Arc<AtomicBool>,
    /// Whether a flush has ended since the last attempt to write.
    pub(crate) is_flushed: Arc<AtomicBool>,
}

impl LentStream {
    /// Lends a connection. It comes back unless the client has closed it.
    pub(crate) fn new(stream: Box<ClientStream>) -> (Self, oneshot::Receiver<Box<ClientStream>>) {
        let (sender, returned) = oneshot::channel();
        let this = Self {
            stream: Some(stream),
            returned: Some(sender),
            has_received: Arc::default(),
            is_flushed: Arc::default(),
        };
        (this, returned)
    }

    fn stream(&mut self) -> io::Result<Pin<&mut Box<ClientStream>>> {
        self.stream
            .as_mut()
            .map(Pin::new)
            .ok_or(io::ErrorKind::NotConnected.into())
    }
}

impl Drop for LentStream {
    fn drop(&mut self) {
        if let (Some(stream), Some(returned)) = (self.stream.take(), self.returned.take()) {
            // Fails while the gateway stops: then it is closed at once.
            let _ = returned.send(stream);
        }
    }
}

/// Closes a connection once its client has sent everything.
pub(crate) async fn close(mut stream: Box<ClientStream>) {
    let reading = async {
        if stream.shutdown().await.is_err() {
            return;
        }
        let mut discarded = vec![0; BUFFER_BYTES];
        while let Ok(Ok(1..)) = timeout(SILENCE, stream.read(&mut discarded)).await {}
    };
    let _ = timeout(LONGEST, reading).await;
}

impl AsyncRead for LentStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = ready!(self.stream()?.poll_read(context, buffer));
        let is_empty = buffer.filled().len() == before;
        if !is_empty {
            self.has_received.store(true, Ordering::Relaxed);
        }
        let has_ended = buffer.remaining() > 0 && is_empty;
        if has_ended || read.is_err() {
            self.returned = None;
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for LentStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.is_flushed.store(false, Ordering::Relaxed);
        self.stream()?.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.stream()?.poll_flush(context))?;
        self.is_flushed.store(true, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream()?.poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.is_flushed.store(false, Ordering::Relaxed);
        self.stream()?.poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.as_ref().is_some_and(|stream| stream.is_write_vectored())
    }
}
