//! The WebSocket of a client: reading, writing, and how it ends. The protocol determines the content of the frames.
//!
//! A protocol handles events while there is [capacity](ClientSocket::has_capacity), and then writes the results.
//! Deliveries that the client does not read wait in the buffers of its subscriptions, whose overflow policy reports
//! gaps, so a stuck client affects only itself.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::extract::ws::{CloseCode, CloseFrame, Message};
use bellwether_text::shortened;
use bytes::{BufMut, Bytes};
use futures_core::Stream;
use futures_sink::Sink;
use tokio::time::{Instant, Sleep, sleep};

use crate::place::{Charge, Place, Room};
use crate::shared_output::share;
use crate::turn::Turn;

/// While the client has not read frames of this size, no further event is handled. One event may exceed the limit.
const UNREAD_BYTES: usize = 64 * 1024;
/// Frames above this size are [written directly](Place::write_directly).
const LARGE_BYTES: usize = 32 * 1024;
/// For each of these bytes, the client has one more second to read them.
const BYTES_PER_SECOND: usize = 1 << 20;
/// Messages, sent and received, before other clients have their turn.
const TURN_MESSAGES: usize = 128;
/// Time for the last frames and the closing handshake.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest reason in a close frame, set by the WebSocket protocol.
const MAX_REASON_BYTES: usize = 123;

/// The connection that carries the frames of a socket: a WebSocket, or a substitute.
pub trait Carrier: Stream<Item = Result<Message, axum::Error>> + Sink<Message, Error = axum::Error> + Unpin {}

impl<T: Stream<Item = Result<Message, axum::Error>> + Sink<Message, Error = axum::Error> + Unpin> Carrier for T {}

/// A frame that waits for the carrier.
enum Waiting {
    Frame(Message),
    Large(Arc<Place>, Box<[Bytes; 4]>),
}

/// The socket of one client.
pub struct ClientSocket<C> {
    carrier: C,
    /// The client's turn. Received frames are counted; the protocol counts its output.
    pub turn: Turn,
    /// Frames that the carrier has not taken yet.
    outbox: VecDeque<Waiting>,
    /// Whether the client has read everything that the carrier has taken.
    is_flushed: bool,
    /// Size of the frames since the client had last read everything.
    unread_bytes: usize,
    /// The part of these that is [shared](share).
    shared_bytes: usize,
    charge: Charge,
    room: Room,
    /// Whether the node had room for more output at the last [look](Self::look_for_room).
    has_room: bool,
    /// Wakes the task when the client has been [silent](Self::silence) for long.
    silence_timer: Pin<Box<Sleep>>,
    write_timeout: Duration,
    /// When the socket ends: set while the client reads nothing, and for the closing handshake.
    deadline: Option<Pin<Box<Sleep>>>,
    is_closing: bool,
    last_received: Instant,
}

impl<C: Carrier> ClientSocket<C> {
    /// A socket that ends if the client reads nothing for `write_timeout`, and one more second per MiB that waits.
    pub fn new(carrier: C, write_timeout: Duration) -> Self {
        Self {
            carrier,
            turn: Turn::new(TURN_MESSAGES),
            outbox: VecDeque::new(),
            is_flushed: true,
            unread_bytes: 0,
            shared_bytes: 0,
            charge: Charge::new(0),
            room: Room::current(),
            has_room: true,
            silence_timer: Box::pin(sleep(Duration::ZERO)),
            write_timeout,
            deadline: None,
            is_closing: false,
            last_received: Instant::now(),
        }
    }

    /// Call this before events are handled. If the node has no room for more output, the task is woken when it has.
    pub fn look_for_room(&mut self, context: &mut Context<'_>) {
        self.has_room = self.room.poll(context).is_ready();
    }

    /// Whether another event can be handled: the client's turn is not over, it has not left too much unread, the node has room,
    /// and the socket is not closing.
    pub fn has_capacity(&self) -> bool {
        self.has_room && self.may_answer(UNREAD_BYTES)
    }

    /// Whether a request can be answered: like [`has_capacity`](Self::has_capacity), but up to `max_unread` bytes may
    /// be unread. Many clients send all their requests before they read.
    pub fn may_answer(&self, max_unread: usize) -> bool {
        self.unread_bytes < max_unread && !self.turn.is_over() && !self.is_closing
    }

    /// Gives the client the whole time again to read something, because it has sent a request or has read.
    pub fn renew_time_to_read(&mut self) {
        if !self.is_closing {
            self.deadline = None;
        }
    }

    /// Whether the socket is closing. The client is sent nothing more then.
    pub fn is_closing(&self) -> bool {
        self.is_closing
    }

    /// How long the client has sent nothing, not even an answer to a ping. The task is woken when that reaches one of the
    /// `limits`, which rise.
    pub fn silence(&mut self, limits: &[Duration], context: &mut Context<'_>) -> Duration {
        if !self.has_room {
            self.forgive_silence();
        }
        while let Some(first) = limits.first()
            && self.silence_timer.as_mut().poll(context).is_ready()
        {
            // If the client sends something meanwhile, its first limit comes no earlier than this.
            let now = Instant::now();
            let ends = limits.iter().map(|limit| self.last_received + *limit);
            let next = ends.filter(|end| *end > now).fold(now + *first, Instant::min);
            self.silence_timer.as_mut().reset(next);
        }
        self.last_received.elapsed()
    }

    /// Call this while nothing is read from the client: its silence means nothing then.
    pub fn forgive_silence(&mut self) {
        self.last_received = Instant::now();
    }

    /// The next text or binary frame of the client. After an error, nothing more comes from it.
    pub fn poll_received(&mut self, context: &mut Context<'_>) -> Poll<Result<Message, axum::Error>> {
        // A client may send any number of pings, so they count, too.
        while !self.turn.is_over() {
            let received = ready!(Pin::new(&mut self.carrier).poll_next(context));
            self.last_received = Instant::now();
            match received {
                Some(Ok(Message::Ping(_) | Message::Pong(_))) => self.turn.count(0),
                Some(Ok(Message::Close(_))) | None => {
                    self.outbox.clear();
                    self.begin_closing();
                    // The protocol calls `poll_written` next, which ends the socket.
                    return Poll::Pending;
                }
                Some(received) => {
                    self.turn.count(received.as_ref().map_or(0, size));
                    return Poll::Ready(received);
                }
            }
        }
        Poll::Pending
    }

    /// Appends a frame, if there is one. It is dropped if the socket is closing.
    pub fn push(&mut self, frame: impl Into<Option<Message>>) {
        if let Some(frame) = frame.into()
            && !self.is_closing
        {
            self.unread_bytes += size(&frame);
            let place = (size(&frame) > LARGE_BYTES).then(Place::current).flatten();
            let waiting = match (frame, place) {
                (Message::Text(text), Some(place)) => Waiting::Large(place, framed(TEXT, text.into())),
                (Message::Binary(data), Some(place)) => Waiting::Large(place, framed(BINARY, data)),
                (frame, _) => Waiting::Frame(frame),
            };
            if let Waiting::Large(_, parts) = &waiting {
                self.shared_bytes += parts[2].len();
            }
            self.outbox.push_back(waiting);
        }
    }

    /// Closes the socket after everything that waits. The reason is cut to the length that the protocol allows.
    pub fn close(&mut self, code: CloseCode, reason: &str) {
        let reason = shortened(reason, MAX_REASON_BYTES).into();
        self.push(Message::Close(Some(CloseFrame { code, reason })));
        self.begin_closing();
    }

    fn begin_closing(&mut self) {
        if !self.is_closing {
            self.is_closing = true;
            self.deadline = Some(Box::pin(sleep(CLOSE_TIMEOUT)));
        }
    }

    /// Writes the results of the handled events, as far as the client reads. Ready when further events can be handled,
    /// or with a break once the socket has ended: the client is gone or reads nothing, or the closing handshake is
    /// over. Pending if there was nothing to write, so call it when no more events are ready.
    pub fn poll_written(&mut self, context: &mut Context<'_>) -> Poll<ControlFlow<()>> {
        let has_written = match self.write(context) {
            Ok(has_written) => has_written,
            Err(err) => {
                tracing::debug!(%err, "a client's WebSocket ended early");
                return Poll::Ready(ControlFlow::Break(()));
            }
        };
        self.charge.set(self.unread_bytes - self.shared_bytes);
        if has_written {
            self.renew_time_to_read();
        }
        // If the turn is over, this wakes the task after the others.
        ready!(self.turn.poll_next(context));
        if has_written {
            return Poll::Ready(ControlFlow::Continue(()));
        }
        if self.outbox.is_empty() && self.is_flushed {
            if !self.is_closing {
                return Poll::Pending;
            }
            // Frames that still arrive during the closing handshake do not matter.
            while let Poll::Ready(received) = Pin::new(&mut self.carrier).poll_next(context) {
                if !matches!(received, Some(Ok(_))) {
                    return Poll::Ready(ControlFlow::Break(()));
                }
            }
        }
        if self.unread_bytes >= UNREAD_BYTES {
            // Nothing is read from the client, either.
            self.forgive_silence();
        }
        let timeout = self.write_timeout + Duration::from_secs((self.unread_bytes / BYTES_PER_SECOND) as u64);
        let deadline = self.deadline.get_or_insert_with(|| Box::pin(sleep(timeout)));
        ready!(deadline.as_mut().poll(context));
        if !self.is_closing {
            tracing::info!("closing a client's WebSocket: the client reads nothing");
        }
        Poll::Ready(ControlFlow::Break(()))
    }

    /// Returns whether the client has read something.
    fn write(&mut self, context: &mut Context<'_>) -> Result<bool, axum::Error> {
        let mut carrier = Pin::new(&mut self.carrier);
        let mut has_written = false;
        while !self.outbox.is_empty() && carrier.as_mut().poll_ready(context)?.is_ready() {
            if matches!(self.outbox.front(), Some(Waiting::Large(..)))
                && carrier.as_mut().poll_flush(context)?.is_pending()
            {
                break;
            }
            match self.outbox.pop_front() {
                Some(Waiting::Large(place, parts)) => place.write_directly(*parts),
                Some(Waiting::Frame(frame)) => carrier.as_mut().start_send(frame)?,
                None => {}
            }
            (has_written, self.is_flushed) = (true, false);
        }
        if self.outbox.is_empty() && !self.is_flushed && carrier.poll_flush(context)?.is_ready() {
            (has_written, self.is_flushed, self.unread_bytes, self.shared_bytes) = (true, true, 0, 0);
        }
        Ok(has_written)
    }
}

/// The first bytes of a whole text frame, and of a binary one (RFC 6455, section 5.2).
const TEXT: u8 = 0x81;
const BINARY: u8 = 0x82;

/// The head of a frame of at least 126 bytes, and the [parts](share) of its payload.
fn framed(first: u8, payload: Bytes) -> Box<[Bytes; 4]> {
    let mut head = vec![first];
    match u16::try_from(payload.len()) {
        Ok(len) => {
            head.push(126);
            head.put_u16(len);
        }
        Err(_) => {
            head.push(127);
            head.put_u64(payload.len() as u64);
        }
    }
    let [beginning, shared, end] = share(payload);
    Box::new([head.into(), beginning, shared, end])
}

fn size(frame: &Message) -> usize {
    match frame {
        Message::Text(text) => text.len(),
        Message::Binary(data) => data.len(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use axum::body::Bytes;
    use tokio::time::advance;

    use super::*;

    const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

    /// Sends pings without end, and reads nothing.
    struct Client;

    impl Stream for Client {
        type Item = Result<Message, axum::Error>;

        fn poll_next(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Self::Item>> {
            Poll::Ready(Some(Ok(Message::Ping(Bytes::new()))))
        }
    }

    impl Sink<Message> for Client {
        type Error = axum::Error;

        fn poll_ready(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<(), axum::Error>> {
            Poll::Pending
        }

        fn start_send(self: Pin<&mut Self>, _: Message) -> Result<(), axum::Error> {
            Ok(())
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<(), axum::Error>> {
            Poll::Pending
        }

        fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<(), axum::Error>> {
            Poll::Pending
        }
    }

    #[tokio::test]
    async fn pings_use_up_the_turn_of_a_client() {
        let mut socket = ClientSocket::new(Client, WRITE_TIMEOUT);
        let received = socket.poll_received(&mut Context::from_waker(Waker::noop()));
        assert!(received.is_pending() && socket.turn.is_over());
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_leaves_much_unread_is_not_silent_and_has_its_time_to_read() {
        let mut socket = ClientSocket::new(Client, WRITE_TIMEOUT);
        let mut context = Context::from_waker(Waker::noop());
        socket.push(Message::Text("x".repeat(UNREAD_BYTES).into()));
        assert!(!socket.has_capacity());
        assert!(socket.poll_written(&mut context).is_pending());
        advance(WRITE_TIMEOUT / 2).await;
        assert!(socket.poll_written(&mut context).is_pending());
        assert_eq!(socket.silence(&[], &mut context), Duration::ZERO);
        advance(WRITE_TIMEOUT).await;
        assert_eq!(socket.poll_written(&mut context), Poll::Ready(ControlFlow::Break(())));
    }
}
