//! Reads a stream with a home for a consumer that acknowledges nothing.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether::Envelope;
use bellwether::streams::{Page, ReadStream, StreamError, StreamName, StreamReader};
use bellwether_access::Session;
use bellwether_delivery::{Reason, Refusal};
use tokio::time::sleep;

use crate::jetstream::api::StreamConsumer;
use crate::jetstream::error::ApiError;
use crate::server_context::ServerContext;

/// Messages that are read together.
const PAGE: usize = 256;
/// Pause while the home of the stream is away.
const PAUSE: Duration = Duration::from_secs(1);

/// The next page, and the reader that continues after it.
type Reading = Pin<Box<dyn Future<Output = (Option<StreamReader>, Result<Option<Page>, ApiError>)> + Send>>;

/// Reads a stream, and continues with new messages.
pub(crate) struct HomeReader {
    session: Arc<Session>,
    /// Messages that were read, each with the number of those that follow.
    ready: VecDeque<(Envelope, u64)>,
    reading: Reading,
    is_at_end: bool,
}

impl HomeReader {
    pub(crate) fn new(
        server: Arc<ServerContext>,
        session: Arc<Session>,
        name: StreamName,
        consumer: Arc<StreamConsumer>,
    ) -> Self {
        let opening = async move {
            match open(&server, &name, &consumer).await {
                Ok(reader) => next(reader).await,
                Err(err) => (None, Err(err)),
            }
        };
        Self {
            session,
            ready: VecDeque::new(),
            reading: Box::pin(opening),
            is_at_end: false,
        }
    }

    /// The next message, and how many follow at the moment.
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<(Envelope, u64), Refusal>> {
        loop {
            if let Some(next) = self.ready.pop_front() {
                return Poll::Ready(Ok(next));
            }
            let (reader, page) = ready!(self.reading.as_mut().poll(context));
            let (Some(reader), Ok(Some(page))) = (reader, page) else {
                self.reading = Box::pin(std::future::pending());
                return Poll::Ready(Err(Refusal::new(
                    Reason::UnknownStream,
                    "the stream has ended".to_owned(),
                )));
            };
            self.reading = Box::pin(next(reader));
            self.is_at_end = page.is_end;
            let (caller, count) = (self.session.caller(), page.messages.len() as u64);
            let messages = page.messages.into_iter().zip(1..);
            let messages = messages.filter(|(message, _)| caller.may_receive_message(&message.envelope));
            self.ready
                .extend(messages.map(|(message, nth)| (message.envelope, count - nth + page.pending)));
        }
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

async fn open(server: &ServerContext, name: &StreamName, consumer: &StreamConsumer) -> Result<StreamReader, ApiError> {
    let start = consumer.home_start(server).await?;
    let mut read = ReadStream::new(consumer.selected())
        .after(consumer.delivered.load(Ordering::Relaxed).max(start.after))
        .max(PAGE)
        .counting();
    read.last_per_topic = start.newest_through.is_some();
    let reader = server.node.streams().follow(name, read).await;
    reader.map_err(ApiError::of_stream)
}

async fn next(mut reader: StreamReader) -> (Option<StreamReader>, Result<Option<Page>, ApiError>) {
    loop {
        match reader.next_page().await {
            Ok(page) => return (Some(reader), Ok(page)),
            Err(err @ StreamError::HomeAway { .. }) => {
                tracing::debug!(%err, "a consumer of a NATS client waits");
                sleep(PAUSE).await;
            }
            Err(err) => return (None, Err(ApiError::of_stream(err))),
        }
    }
}
