//! The WebSocket of a client: reading, writing, and how it ends. The protocol determines the content of the frames.
//!
//! A protocol handles events while there is [capacity](ClientSocket::has_capacity), and then writes the results.
//! Deliveries that the client does not read wait in the buffers of its subscriptions, whose overflow policy reports
//! gaps, so a stuck client affects only itself.

use std::io;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether_text::shortened;
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use crate::output::Inserted;
use crate::place::Place;
use crate::turn::Turn;
use crate::web_socket::{Message, ReadError};

/// Frames of this size are written before a further event is handled. One event may exceed the limit.
const UNREAD_BYTES: usize = 64 * 1024;
/// What a frame counts for beside its payload.
const HEAD_BYTES: usize = 2;
/// Messages, sent and received, before other clients have their turn.
const TURN_MESSAGES: usize = 128;
/// Time for the last frames and the closing handshake.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest reason in a close frame, set by the WebSocket protocol.
const MAX_REASON_BYTES: usize = 123;

/// The connection that carries the frames of a socket: a WebSocket, or a substitute.
pub trait Carrier {
    /// The next message of the client. Not to be called after an error.
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<Result<Message, ReadError>>;

    /// Adds a message to the output. A large payload may belong into it.
    fn push(&mut self, message: Message, inserted: Inserted);

    /// Ready when the client has taken all output. Sets `has_written` if it has taken some.
    fn poll_flush(&mut self, context: &mut Context<'_>, has_written: &mut bool) -> Poll<io::Result<()>>;
}

/// The socket of one client.
pub struct ClientSocket<C> {
    carrier: C,
    /// The client's turn. Received frames are counted; the protocol counts its output.
    pub turn: Turn,
    /// Size of the frames since the client had last read everything.
    unread_bytes: usize,
    /// Whether the client has not taken all of these when they were offered.
    is_blocked: bool,
    place: Arc<Place>,
    /// Wakes the task when the client has been [silent](Self::silence) for long.
    silence_timer: Option<Pin<Box<Sleep>>>,
    /// Set once the socket is closing: when it ends, whether or not the closing handshake is over.
    deadline: Option<Pin<Box<Sleep>>>,
    /// Whether the client has closed its side, or what it sends can no longer be read.
    has_read_all: bool,
    /// What [reading ahead](Self::poll_text_ahead) has met, and must not take effect before the frames in front of it.
    held: Option<Box<Result<Message, ReadError>>>,
    last_received: Instant,
}

impl<C: Carrier> ClientSocket<C> {
    /// For the connection of the present task.
    pub fn new(carrier: C) -> Self {
        Self {
            carrier,
            turn: Turn::new(TURN_MESSAGES),
            unread_bytes: 0,
            is_blocked: false,
            place: Place::current(),
            silence_timer: None,
            deadline: None,
            has_read_all: false,
            held: None,
            last_received: Instant::now(),
        }
    }

    /// Whether another event can be handled: the client's turn is not over, it takes its output, not much of that waits, and the
    /// socket is not closing.
    pub fn has_capacity(&self) -> bool {
        !self.is_blocked && self.may_answer(self.place.batch_bytes(UNREAD_BYTES))
    }

    /// Whether a request can be answered: like [`has_capacity`](Self::has_capacity), but up to `max_unread` bytes may
    /// be unread. Many clients send all their requests before they read.
    pub fn may_answer(&self, max_unread: usize) -> bool {
        self.place.may_answer(self.unread_bytes, max_unread) && !self.turn.is_over() && !self.is_closing()
    }

    /// Whether the socket is closing. The client is sent nothing more then.
    pub fn is_closing(&self) -> bool {
        self.deadline.is_some()
    }

    /// How long the client has sent nothing, not even an answer to a ping. The task is woken when that reaches one of the
    /// `limits`, which rise.
    pub fn silence(&mut self, limits: &[Duration], context: &mut Context<'_>) -> Duration {
        while let Some(first) = limits.first() {
            let start = || Box::pin(sleep_until(self.place.tick_at(self.last_received + *first)));
            let timer = self.silence_timer.get_or_insert_with(start);
            if timer.as_mut().poll(context).is_pending() {
                break;
            }
            // If the client sends something meanwhile, its first limit comes no earlier than this.
            let now = Instant::now();
            let ends = limits.iter().map(|limit| self.last_received + *limit);
            let next = ends.filter(|end| *end > now).fold(now + *first, Instant::min);
            timer.as_mut().reset(self.place.tick_at(next));
        }
        self.last_received.elapsed()
    }

    /// Call this while nothing is read from the client: its silence means nothing then.
    pub fn forgive_silence(&mut self) {
        self.last_received = Instant::now();
    }

    /// The next text or binary frame of the client. After an error, the protocol has to [close](Self::close) the socket.
    pub fn poll_received(&mut self, context: &mut Context<'_>) -> Poll<Result<Message, ReadError>> {
        let received = match self.held.take() {
            Some(held) => *held,
            None => ready!(self.poll_carrier(context)),
        };
        match received {
            // The protocol calls `poll_written` next, which ends the socket.
            Ok(close @ Message::Close(_)) => self.begin_closing(Some(close)),
            Err(ReadError::Gone) => self.begin_closing(None),
            received => return Poll::Ready(received),
        }
        Poll::Pending
    }

    /// The next frame if it is text, for a protocol that has yet to carry out earlier frames. Anything else, such as the end of the
    /// socket, waits for [`poll_received`](Self::poll_received).
    pub fn poll_text_ahead(&mut self, context: &mut Context<'_>) -> Poll<String> {
        if self.held.is_none() {
            match ready!(self.poll_carrier(context)) {
                Ok(Message::Text(text)) => return Poll::Ready(text),
                other => self.held = Some(Box::new(other)),
            }
        }
        Poll::Pending
    }

    /// The next frame that is neither a ping nor a pong.
    fn poll_carrier(&mut self, context: &mut Context<'_>) -> Poll<Result<Message, ReadError>> {
        // A client may send any number of pings, so they count, too.
        while !self.turn.is_over() && !self.has_read_all {
            let received = ready!(self.carrier.poll_receive(context));
            self.last_received = Instant::now();
            self.turn.count(received.as_ref().map_or(0, size));
            self.has_read_all = matches!(received, Ok(Message::Close(_)) | Err(_));
            match received {
                Ok(Message::Ping(data)) => self.push(Message::Pong(data)),
                Ok(Message::Pong(_)) => {}
                received => return Poll::Ready(received),
            }
        }
        Poll::Pending
    }

    /// Appends a frame, if there is one. It is dropped if the socket is closing.
    pub fn push(&mut self, frame: impl Into<Option<Message>>) {
        if let Some(frame) = frame.into() {
            self.push_with(frame, None);
        }
    }

    /// Appends a frame into which a large payload may belong.
    pub fn push_with(&mut self, frame: Message, inserted: Inserted) {
        if !self.is_closing() {
            self.unread_bytes += HEAD_BYTES + size(&frame) + inserted.as_ref().map_or(0, |(_, large)| large.len());
            self.carrier.push(frame, inserted);
        }
    }

    /// Closes the socket after everything that waits. The reason is cut to the length that the protocol allows.
    pub fn close(&mut self, code: u16, reason: &str) {
        let reason = shortened(reason, MAX_REASON_BYTES).into();
        self.begin_closing(Some(Message::Close(Some((code, reason)))));
    }

    fn begin_closing(&mut self, last: Option<Message>) {
        if !self.is_closing() {
            self.push(last);
            self.deadline = Some(Box::pin(sleep(CLOSE_TIMEOUT)));
        }
    }

    /// Writes the results of the handled events, as far as the client reads. Ready when further events can be handled,
    /// or with a break once the socket has ended: the client is gone, or the closing handshake is
    /// over. Pending if there was nothing to write, so call it when no more events are ready.
    pub fn poll_written(&mut self, context: &mut Context<'_>) -> Poll<ControlFlow<()>> {
        let mut has_written = false;
        if self.unread_bytes > 0
            && let Poll::Ready(flushed) = self.carrier.poll_flush(context, &mut has_written)
        {
            if let Err(err) = flushed {
                tracing::debug!(%err, "a client's WebSocket ended early");
                return Poll::Ready(ControlFlow::Break(()));
            }
            (has_written, self.unread_bytes) = (true, 0);
        }
        self.is_blocked = self.unread_bytes > 0;
        if has_written && self.is_blocked {
            // It reads, but a ping would wait behind its output.
            self.forgive_silence();
        }
        // If the turn is over, this wakes the task after the others.
        ready!(self.turn.poll_next(context));
        if has_written {
            return Poll::Ready(ControlFlow::Continue(()));
        }
        if !self.is_closing() {
            return Poll::Pending;
        }
        if self.unread_bytes == 0 {
            // Frames that still arrive during the closing handshake do not matter.
            while self.poll_received(context).is_ready() {}
            if self.has_read_all {
                return Poll::Ready(ControlFlow::Break(()));
            }
            // Wakes the task if the turn is over.
            let _ = self.turn.poll_next(context);
        }
        if let Some(deadline) = &mut self.deadline {
            ready!(deadline.as_mut().poll(context));
        }
        if self.is_blocked {
            self.place.give_up();
        }
        Poll::Ready(ControlFlow::Break(()))
    }
}

fn size(frame: &Message) -> usize {
    match frame {
        Message::Text(text) => text.len(),
        Message::Binary(data) | Message::Ping(data) | Message::Pong(data) => data.len(),
        Message::Close(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tokio::time::advance;

    use super::*;

    /// Sends pings without end, and takes some of its output whenever this is set.
    struct Client(bool);

    impl Carrier for Client {
        fn poll_receive(&mut self, _: &mut Context<'_>) -> Poll<Result<Message, ReadError>> {
            Poll::Ready(Ok(Message::Ping(Vec::new())))
        }

        fn push(&mut self, _: Message, _: Inserted) {}

        fn poll_flush(&mut self, _: &mut Context<'_>, has_written: &mut bool) -> Poll<io::Result<()>> {
            *has_written = std::mem::take(&mut self.0);
            Poll::Pending
        }
    }

    #[tokio::test]
    async fn pings_use_up_the_turn_of_a_client() {
        let mut socket = ClientSocket::new(Client(false));
        let received = socket.poll_received(&mut Context::from_waker(Waker::noop()));
        assert!(received.is_pending() && socket.turn.is_over());
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_leaves_much_unread_stays_and_is_silent_only_while_it_takes_nothing() {
        let (mut socket, pause) = (ClientSocket::new(Client(false)), Duration::from_secs(100));
        let mut context = Context::from_waker(Waker::noop());
        socket.push(Message::Text("x".repeat(UNREAD_BYTES)));
        assert!(!socket.has_capacity());
        assert!(socket.poll_written(&mut context).is_pending());
        advance(pause).await;
        assert!(socket.poll_written(&mut context).is_pending());
        assert_eq!(socket.silence(&[], &mut context), pause);
        socket.carrier.0 = true;
        assert_eq!(
            socket.poll_written(&mut context),
            Poll::Ready(ControlFlow::Continue(()))
        );
        assert_eq!(socket.silence(&[], &mut context), Duration::ZERO);
    }
}
