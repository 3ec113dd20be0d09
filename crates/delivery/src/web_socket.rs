//! The server's end of a WebSocket (RFC 6455), without extensions.
//!
//! Libraries keep a buffer for each direction, which grows with the largest frame and never shrinks. This holds no memory while it
//! is idle, and shares a large payload with other clients.

mod frames;

use std::collections::VecDeque;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use hyper::rt::{Read, ReadBuf, Write};
use hyper::upgrade::Upgraded;

use self::frames::FrameReader;
pub use self::frames::{Message, ReadError, close_code};
use crate::client_socket::Carrier;
use crate::place::UnfinishedInput;
use crate::shared_output::share;

/// Bytes that are read at once.
const READ_BYTES: usize = 16 * 1024;
/// Payloads up to this size are copied, so that several frames take one write.
const COPIED_BYTES: usize = 32 * 1024;

/// A connection after its [upgrade](crate::Upgrade).
#[derive(Debug)]
pub struct WebSocket {
    connection: Upgraded,
    reader: FrameReader,
    unfinished: UnfinishedInput,
    /// The output: first `parts`, then `tail`.
    parts: VecDeque<Bytes>,
    tail: Vec<u8>,
}

impl WebSocket {
    pub(crate) fn new(connection: Upgraded, max_message_bytes: usize) -> Self {
        Self {
            connection,
            reader: FrameReader::new(max_message_bytes),
            unfinished: UnfinishedInput::current(),
            parts: VecDeque::new(),
            tail: Vec::new(),
        }
    }

    fn end_tail(&mut self) {
        if !self.tail.is_empty() {
            self.parts.push_back(std::mem::take(&mut self.tail).into());
        }
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<Result<(), ReadError>> {
        let mut space = [MaybeUninit::uninit(); READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut space);
        let Poll::Ready(read) = Pin::new(&mut self.connection).poll_read(context, buffer.unfilled()) else {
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
            let message = self.reader.next()?;
            let may_read = self.unfinished.set(self.reader.unfinished());
            match message {
                Some(message) => return Poll::Ready(Ok(message)),
                None if may_read => ready!(self.poll_read(context))?,
                None => return Poll::Pending,
            }
        }
    }

    fn push(&mut self, message: Message) -> usize {
        let payload = frames::write_head(message, &mut self.tail);
        if payload.len() <= COPIED_BYTES {
            self.tail.extend_from_slice(&payload);
            return 0;
        }
        self.end_tail();
        let parts = share(payload.into());
        let shared = parts[1].len();
        self.parts.extend(parts.into_iter().filter(|part| !part.is_empty()));
        shared
    }

    fn poll_flush(&mut self, context: &mut Context<'_>, has_written: &mut bool) -> Poll<io::Result<()>> {
        self.end_tail();
        let mut connection = Pin::new(&mut self.connection);
        while let Some(part) = self.parts.front_mut() {
            match ready!(connection.as_mut().poll_write(context, part))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => part.advance(written),
            }
            *has_written = true;
            self.parts.pop_front_if(|part| part.is_empty());
        }
        connection.poll_flush(context)
    }
}
