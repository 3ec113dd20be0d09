//! Reads a stream with a home for a consumer that acknowledges nothing.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether::streams::{Page, ReadStream, StreamError, StreamName, StreamReader};
use bellwether::{Envelope, ReaderKind};
use bellwether_access::Session;
use bellwether_delivery::{Reason, Refusal};
use tokio::time::sleep;

use crate::jetstream::api::StreamConsumer;
use crate::jetstream::outbox::{Outbox, Room};
use crate::server_context::ServerContext;

/// Messages that are read together.
const PAGE: usize = 256;
/// Pause while the home of the stream is away.
const PAUSE: Duration = Duration::from_secs(1);

/// The next page with the room that it takes, and the reader that continues after it. `None` once the stream has ended.
type Reading = Pin<Box<dyn Future<Output = Option<(StreamReader, Page, Room)>> + Send>>;

/// Reads a stream, and continues with new messages.
pub(crate) struct HomeReader {
    source: Arc<Source>,
    session: Arc<Session>,
    /// Messages that were read, each with the number of those that follow.
    ready: VecDeque<(Envelope, u64)>,
    /// The room of these messages, until the last of them is on its way.
    room: Option<Room>,
    reading: Reading,
    is_at_end: bool,
}

/// What is read, and for which connection.
struct Source {
    server: Arc<ServerContext>,
    name: StreamName,
    consumer: Arc<StreamConsumer>,
    outbox: Outbox,
    /// Whether the read under way has room for one message only, or waits for that.
    is_short_of_room: AtomicBool,
}

impl HomeReader {
    pub(crate) fn new(
        server: Arc<ServerContext>,
        session: Arc<Session>,
        (name, consumer): (StreamName, Arc<StreamConsumer>),
        outbox: Outbox,
    ) -> Self {
        let source = Arc::new(Source {
            server,
            name,
            consumer,
            outbox,
            is_short_of_room: AtomicBool::new(false),
        });
        Self {
            reading: Box::pin(source.clone().open()),
            source,
            session,
            ready: VecDeque::new(),
            room: None,
            is_at_end: false,
        }
    }

    /// The next message, and how many follow at the moment.
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<(Envelope, u64), Refusal>> {
        loop {
            if let Some(next) = self.ready.pop_front() {
                return Poll::Ready(Ok(next));
            }
            self.room = None;
            let Some((reader, page, mut room)) = ready!(self.reading.as_mut().poll(context)) else {
                self.reading = Box::pin(std::future::pending());
                return Poll::Ready(Err(Refusal::new(
                    Reason::UnknownStream,
                    "the stream has ended".to_owned(),
                )));
            };
            room.shrink_to(&page);
            (self.reading, self.room) = (Box::pin(self.source.clone().next(reader)), Some(room));
            self.is_at_end = page.is_end;
            let (caller, count) = (self.session.caller(), page.messages.len() as u64);
            let messages = page.messages.into_iter().zip(1..);
            let messages = messages.filter(|(message, _)| caller.may_receive_message(&message.envelope));
            self.ready
                .extend(messages.map(|(message, nth)| (message.envelope, count - nth + page.pending)));
        }
    }

    /// Call this when the client wants no more messages for now. The reader may keep a page, but not room for a single
    /// message, which other consumers and requests wait for. It reads that message again later.
    pub(crate) fn rest(&mut self) {
        let has_single = self.room.as_ref().is_some_and(|room| !room.is_for_page) && !self.ready.is_empty();
        if has_single || self.source.is_short_of_room.swap(false, Ordering::Relaxed) {
            (self.reading, self.is_at_end) = (Box::pin(self.source.clone().open()), false);
            self.ready.clear();
        }
        self.room.take_if(|_| self.ready.is_empty());
    }

    /// Takes back the last message: it could not be delivered.
    pub(crate) fn put_back(&mut self, envelope: Envelope, pending: u64) {
        self.ready.push_front((envelope, pending));
    }

    /// Whether everything was read that there is at the moment.
    pub(crate) fn is_at_end(&self) -> bool {
        self.is_at_end && self.ready.is_empty()
    }
}

impl Source {
    /// Reads the first page after what the consumer has delivered.
    async fn open(self: Arc<Self>) -> Option<(StreamReader, Page, Room)> {
        let start = self.consumer.home_start(&self.server).await.ok()?;
        let after = self.consumer.delivered.load(Ordering::Relaxed).max(start.after);
        let mut read = ReadStream::new(self.consumer.selected()).after(after).counting();
        read.last_per_topic = start.newest_through.is_some_and(|through| after < through);
        let reader = self.server.node.streams().follow(&self.name, read).await.ok()?;
        self.next(reader).await
    }

    async fn next(self: Arc<Self>, mut reader: StreamReader) -> Option<(StreamReader, Page, Room)> {
        loop {
            let read = reader
                .next_page_in(|refused| self.room(refused), Room::max_kept, Room::keeps_page)
                .await;
            self.is_short_of_room.store(false, Ordering::Relaxed);
            match read {
                Ok(read) => return read.map(|(page, room)| (reader, page, room)),
                Err(err @ StreamError::HomeAway { .. }) => {
                    tracing::debug!(%err, "a consumer of a NATS client waits");
                    sleep(PAUSE).await;
                }
                Err(_) => return None,
            }
        }
    }

    /// Room for the next read, and the number of messages that fit.
    async fn room(&self, refused: Option<Room>) -> (usize, Room) {
        if let Some(mut room) = refused {
            room.end_trial().await;
            return (1, room);
        }
        let for_page = self.outbox.room_for_page();
        self.is_short_of_room.store(for_page.is_none(), Ordering::Relaxed);
        match for_page {
            Some(room) => (PAGE, room),
            None => (1, self.outbox.room_for_message(0, ReaderKind::Follower).await),
        }
    }
}
