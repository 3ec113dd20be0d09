//! Writes the endless answers of subscribers without hyper, which keeps 16 KiB of buffers for each connection.
//!
//! hyper writes the head of such an answer, and what is ready of its body. When the body waits for the first time, the connection
//! takes it over. No further request follows on that connection.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use axum::http::Version;
use bellwether_delivery::{ClientStream, Output};
use bellwether_lock::Mutex;
use bytes::Bytes;
use hyper::body::Frame;
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};

/// As an extension of a response: its body ends only when its client or its node goes.
#[derive(Clone, Copy)]
pub(crate) struct Endless;

/// Passes the rest of an endless body from hyper to its connection.
#[derive(Clone, Default)]
pub(crate) struct Takeover(Arc<Mutex<Option<RestOfBody>>>);

impl Takeover {
    /// The body to give to hyper in place of `body`. `version` is that of the request.
    pub(crate) fn first_part(self, body: Body, version: Version) -> Body {
        let is_chunked = version != Version::HTTP_10;
        Body::new(FirstPart(Some(RestOfBody { body, is_chunked }), self))
    }

    /// The rest of the body, once hyper has got its first part.
    pub(crate) fn take(&self) -> Option<RestOfBody> {
        self.0.lock().take()
    }
}

/// Has the frames of a body until it waits for the first time, and then waits for ever.
struct FirstPart(Option<RestOfBody>, Takeover);

impl HttpBody for FirstPart {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some(rest) = &mut self.0 else { return Poll::Pending };
        let polled = Pin::new(&mut rest.body).poll_frame(context);
        if polled.is_pending() {
            *self.1.0.lock() = self.0.take();
        }
        polled
    }
}

/// The part of an endless body that hyper has not written.
pub(crate) struct RestOfBody {
    body: Body,
    /// False for HTTP/1.0, where the end of the connection is the end of the body.
    is_chunked: bool,
}

impl RestOfBody {
    /// Writes the body until it ends, as fast as the client reads. Fails if the client disconnects.
    pub(crate) async fn write(mut self, stream: &mut ClientStream) -> io::Result<()> {
        let (mut may_read, mut output) = (true, Output::current());
        while let Some(data) = poll_fn(|context| self.poll_data(stream, &mut may_read, context)).await? {
            // What is rendered already goes into the same chunk, and the same write.
            let bytes = data.len() as u64 + self.body.size_hint().lower();
            let is_chunk = self.is_chunked && bytes > 0;
            if is_chunk {
                output.push(format!("{bytes:x}\r\n").into(), false);
            }
            output.push(data, true);
            while self.body.size_hint().lower() > 0 {
                let more = poll_fn(|context| self.poll_data(stream, &mut may_read, context)).await?;
                output.push(more.unwrap_or_default(), true);
            }
            if is_chunk {
                output.push(Bytes::from_static(b"\r\n"), true);
            }
            poll_fn(|context| output.poll_write(stream, context, &mut false)).await?;
        }
        if self.is_chunked {
            stream.write_all(b"0\r\n\r\n").await?;
        }
        stream.flush().await
    }

    /// The next data; `None` at the end. Meanwhile it reads, to notice that the client has gone. A client that sends something is
    /// not read again, so it cannot keep the node busy: the next heartbeat shows whether it has gone.
    fn poll_data(
        &mut self,
        stream: &mut ClientStream,
        may_read: &mut bool,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Option<Bytes>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            let frame = frame.transpose().map_err(io::Error::other)?;
            return Poll::Ready(Ok(frame.map(|frame| frame.into_data().unwrap_or_default())));
        }
        let mut byte = [0];
        let mut input = ReadBuf::new(&mut byte);
        if *may_read && Pin::new(stream).poll_read(context, &mut input)?.is_ready() {
            if input.filled().is_empty() {
                return Poll::Ready(Err(ErrorKind::UnexpectedEof.into()));
            }
            *may_read = false;
        }
        Poll::Pending
    }
}
