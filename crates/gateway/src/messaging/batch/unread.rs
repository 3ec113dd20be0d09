//! The answers to a batch that its client has not read yet. Most clients send their whole request before they read, so
//! a batch must go on without them.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether_delivery::{Reason, Refusal};
use bellwether_text::Lines;
use bytes::{Buf, Bytes, BytesMut};
use futures_core::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::Batch;
use crate::http::body::{Share, next_piece};
use crate::http::stream::ItemStream;

/// Time for a client to read something once the maximum is unread. Then the rest of the batch is not published.
const READ_WITHIN: Duration = Duration::from_secs(10);
/// The connection gets answers in parts of at least this size, if there are as many.
const PART_BYTES: usize = 16 * 1024;

/// The body of the response. The batch runs in a task of its own, which ends with the response.
pub(super) struct UnreadAnswers {
    answers: DuplexStream,
    part: BytesMut,
    unread_bytes: Arc<AtomicUsize>,
    /// The answers count until they are read, also after the batch has ended.
    _share: Share,
    _batch: AbortOnDropHandle<()>,
}

impl UnreadAnswers {
    /// Starts the batch. When `max_unread` bytes of answers wait, it pauses for the client.
    pub(super) fn of(batch: ItemStream<Batch>, max_unread: usize) -> Self {
        let (sender, answers) = duplex(max_unread);
        let (unread_bytes, share) = (batch.items.unread_bytes.clone(), batch.items.share.clone());
        let running = tokio::spawn(run(batch, sender, max_unread).in_current_span());
        Self {
            answers,
            part: BytesMut::new(),
            unread_bytes,
            _share: share,
            _batch: AbortOnDropHandle::new(running),
        }
    }
}

impl Stream for UnreadAnswers {
    type Item = io::Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self {
            answers,
            part,
            unread_bytes,
            ..
        } = &mut *self;
        part.reserve(PART_BYTES);
        let bytes = ready!(pin!(answers.read_buf(part)).poll(context))?;
        unread_bytes.fetch_sub(bytes, Ordering::Relaxed);
        Poll::Ready((bytes > 0).then(|| Ok(part.split().freeze())))
    }
}

/// Publishes the lines of a batch, and sends the answers.
async fn run(mut batch: ItemStream<Batch>, mut answers: DuplexStream, max_unread: usize) {
    while let Some(mut chunk) = poll_fn(|context| batch.poll_next(context)).await {
        batch.items.unread_bytes.fetch_add(chunk.len(), Ordering::Relaxed);
        while chunk.has_remaining() {
            let sending = answers.write_buf(&mut chunk);
            let sent = match batch.items.refusal {
                None => timeout(READ_WITHIN, sending).await,
                Some(_) => Ok(sending.await),
            };
            match sent {
                Ok(Ok(_)) => {}
                // The client is gone.
                Ok(Err(_)) => return,
                Err(_) => batch.items.end_early(max_unread).await,
            }
        }
    }
}

impl Batch {
    /// Discards the lines that are not published yet, so that the client gets to the point where it reads.
    async fn end_early(&mut self, max_unread: usize) {
        let words = format!(
            "the client has not read {max_unread} bytes of answers, the maximum (`queued_bytes`), and the lines from here \
             on are not published: read while you send, or send fewer lines with one request"
        );
        self.refusal = Some(Refusal::new(Reason::TooLarge, words));
        self.lines = Lines::new(self.api.max_line_bytes());
        if let Some(mut body) = self.body.take() {
            while let Some(Ok(_)) = next_piece(&mut body).await {
                self.update_share();
            }
        }
    }
}
