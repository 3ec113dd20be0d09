//! The server's end of a WebSocket (RFC 6455), without extensions.
//!
//! Libraries keep a buffer for each direction, which grows with the largest frame and never shrinks. This holds no memory while it
//! is idle, and shares a large payload with other clients.

mod frames;

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, ReadBuf};

use self::frames::FrameReader;
pub use self::frames::{Message, ReadError, close_code};
use crate::client_socket::Carrier;
use crate::output::{Inserted, Output};
use crate::place::UnfinishedInput;

/// Bytes that are read at once.
const READ_BYTES: usize = 16 * 1024;

/// A connection after its [upgrade](crate::Upgrade).
pub struct WebSocket {
    connection: TokioIo<Upgraded>,
    reader: FrameReader,
    unfinished: UnfinishedInput,
    output: Output,
}

impl WebSocket {
    pub(crate) fn new(connection: Upgraded, max_message_bytes: usize) -> Self {
        Self {
            connection: TokioIo::new(connection),
            reader: FrameReader::new(max_message_bytes),
            unfinished: UnfinishedInput::current(),
            output: Output::current(),
        }
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<Result<(), ReadError>> {
        let mut space = [MaybeUninit::uninit(); READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut space);
        let Poll::Ready(read) = Pin::new(&mut self.connection).poll_read(context, &mut buffer) else {
            self.reader.free_spare();
            return Poll::Pending;
        };
        self.reader.add(buffer.filled());
        Poll::Ready(
            read.ok()
                .filter(|()| !buffer.filled().is_empty())
                .ok_or(ReadError::Gone),
        )
    }
}

impl Carrier for WebSocket {
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<Result<Message, ReadError>> {
        loop {
            if let Some(message) = self.reader.next()? {
                // Control frames may come between the parts of a message.
                if matches!(message, Message::Text(_) | Message::Binary(_)) {
                    self.unfinished.end();
                }
                return Poll::Ready(Ok(message));
            }
            let (arrived, total) = self.reader.unfinished();
            if !ready!(self.unfinished.poll_room(arrived, total, context)) {
                return Poll::Ready(Err(ReadError::Gone));
            }
            ready!(self.poll_read(context))?;
        }
    }

    fn push(&mut self, message: Message, inserted: Inserted) {
        self.output.add(|out| {
            let more = inserted.as_ref().map_or(0, |(_, large)| large.len());
            let (payload, begin) = (frames::write_head(message, more, out), out.len());
            out.extend_from_slice(&payload);
            inserted.map(|(at, large)| (begin + at, large))
        });
    }

    fn poll_flush(&mut self, context: &mut Context<'_>, has_written: &mut bool) -> Poll<io::Result<()>> {
        self.output.poll_write(&mut self.connection, context, has_written)
    }
}
