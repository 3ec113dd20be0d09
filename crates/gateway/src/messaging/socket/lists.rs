//! Several frames in one WebSocket message, as a JSON list. A client in JavaScript spends more time on a WebSocket message than on
//! its content.
//!
//! The rest of the socket sees single frames. The node sends lists only to a client that has sent one.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::vec;

use bellwether::{MemoryPool, Reservation};
use bellwether_delivery::{Carrier, Inserted, Message, ReadError, WebSocket};

use crate::http::body::List;

/// Limits of a client's list.
pub(super) const MAX_FRAMES: usize = 256;
pub(super) const MAX_BYTES: usize = 64 * 1024;
/// Limit of the node's list. On a slow line, a client takes the wait for a longer message for silence.
const MAX_SENT_BYTES: usize = 16 * 1024;
/// The comma or bracket before a frame, and the closing bracket.
const AROUND_BYTES: usize = 2;

/// A WebSocket whose text messages may be lists.
pub(super) struct ListSocket {
    socket: WebSocket,
    /// Of unfinished input.
    pool: Arc<MemoryPool>,
    /// The rest of the client's last list. In a box, since idle sockets have none.
    received: Option<Box<(vec::IntoIter<String>, Reservation)>>,
    sends_lists: bool,
    /// The node's list, without its closing bracket. It is empty after each flush.
    open: String,
}

impl ListSocket {
    pub(super) fn new(socket: WebSocket, pool: Arc<MemoryPool>) -> Self {
        Self {
            socket,
            pool,
            received: None,
            sends_lists: false,
            open: String::new(),
        }
    }

    fn next_received(&mut self) -> Option<String> {
        let (frames, _) = &mut **self.received.as_mut()?;
        let frame = frames.next();
        if frames.len() == 0 {
            self.received = None;
        }
        frame
    }

    fn end_list(&mut self) {
        if !self.open.is_empty() {
            self.open.push(']');
            self.socket.push(Message::Text(std::mem::take(&mut self.open)), None);
        }
    }
}

/// The frames of a list within the limits. Anything else passes as one frame, and is refused as such.
fn frames_in(text: &str) -> Option<Vec<String>> {
    if text.len() > MAX_BYTES || !text.trim_ascii_start().starts_with('[') {
        return None;
    }
    let list = List::parse(text.as_bytes(), MAX_FRAMES, "a list of frames").ok()?;
    let frames = list.items.iter().map(|frame| frame.get());
    let is_valid = (1..=MAX_FRAMES).contains(&list.count) && frames.clone().all(|frame| frame.starts_with('{'));
    is_valid.then(|| frames.map(str::to_owned).collect())
}

impl Carrier for ListSocket {
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<Result<Message, ReadError>> {
        loop {
            if let Some(frame) = self.next_received() {
                return Poll::Ready(Ok(Message::Text(frame)));
            }
            let message = ready!(self.socket.poll_receive(context))?;
            let Message::Text(text) = &message else {
                return Poll::Ready(Ok(message));
            };
            let Some(frames) = frames_in(text) else {
                return Poll::Ready(Ok(message));
            };
            self.sends_lists = true;
            self.received = Some(Box::new((frames.into_iter(), self.pool.count(text.len()))));
        }
    }

    fn push(&mut self, message: Message, inserted: Inserted) {
        match message {
            Message::Text(frame) if self.sends_lists && inserted.is_none() && frame.len() < MAX_SENT_BYTES / 2 => {
                if self.open.len() + frame.len() + AROUND_BYTES > MAX_SENT_BYTES {
                    self.end_list();
                }
                self.open.push(if self.open.is_empty() { '[' } else { ',' });
                self.open.push_str(&frame);
            }
            message => {
                self.end_list();
                self.socket.push(message, inserted);
            }
        }
    }

    fn poll_flush(&mut self, context: &mut Context<'_>, has_written: &mut bool) -> Poll<io::Result<()>> {
        self.end_list();
        self.socket.poll_flush(context, has_written)
    }
}
