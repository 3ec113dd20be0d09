//! A TCP connection that moves with its client.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::{self, Handle};

/// A connection that is registered with whichever runtime polls it. Otherwise the thread that has accepted it would wake
/// up for each input, only to wake the thread of its client.
#[derive(Debug)]
pub(crate) struct MovingStream {
    /// `None` after a move that has failed.
    stream: Option<TcpStream>,
    runtime: runtime::Id,
}

impl MovingStream {
    /// Takes a connection of the present runtime. One task has to do all reading and writing: a move drops the wakers.
    pub(crate) fn new(stream: TcpStream) -> Self {
        Self {
            stream: Some(stream),
            runtime: Handle::current().id(),
        }
    }

    pub(crate) fn socket(&self) -> Option<&TcpStream> {
        self.stream.as_ref()
    }

    pub(crate) fn here(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        let present = Handle::current().id();
        if std::mem::replace(&mut self.runtime, present) != present
            && let Some(stream) = self.stream.take()
        {
            // The kernel reports input that has arrived before, too.
            self.stream = Some(TcpStream::from_std(stream.into_std()?)?);
        }
        Ok(Pin::new(self.stream.as_mut().ok_or(ErrorKind::NotConnected)?))
    }
}

impl AsyncRead for MovingStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.here()?.poll_read(context, buffer)
    }
}

impl AsyncWrite for MovingStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.here()?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.here()?.poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.here()?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.here()?.poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::runtime::Builder;

    use super::*;

    #[test]
    fn input_from_before_a_move_is_read_after_its_runtime_has_ended() {
        let listener = net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (accepted, _) = listener.accept().unwrap();
        accepted.set_nonblocking(true).unwrap();
        let runtime = || Builder::new_current_thread().enable_io().build().unwrap();
        let mut stream = runtime().block_on(async { MovingStream::new(TcpStream::from_std(accepted).unwrap()) });
        for byte in 0..3 {
            client.write_all(&[byte]).unwrap();
            runtime().block_on(async {
                let read = stream.read_u8().await.unwrap();
                stream.write_u8(read + 1).await.unwrap();
            });
            let mut answer = [0];
            client.read_exact(&mut answer).unwrap();
            assert_eq!(answer, [byte + 1]);
        }
    }
}
