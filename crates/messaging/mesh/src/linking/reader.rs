//! Reads one data stream from its connection.

use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bellwether_broker::{Broker, Scope, SourceSlot};
use bellwether_message::{Instance, StreamHeader};
use bellwether_protocol::feed_reader::{FeedReader, ReceiveError};
use bellwether_protocol::frame::{FrameError, MAX_STREAM_HEADER};
use bellwether_protocol::lane::Lane;
use bytes::Bytes;
use quinn::RecvStream;

use crate::linking::requests::{LOST, NOT_PASSED_ON};
use crate::linking::sources::Upstream;
use crate::shared::Shared;

/// Number of bytes that are taken at once while a stream brings more. It is small so that the capacity of the
/// subscriptions' buffers is checked in between.
const TAKEN_BYTES: usize = 72 * 1024;
/// Least and greatest number of chunks, of one packet each, that may be taken at once.
const CHUNKS: (usize, usize) = (8, 32);
/// Maximum time for which one stream is held back, in total.
pub(crate) const MAX_HOLD: Duration = Duration::from_secs(5);
/// Interval at which the buffers are checked for capacity.
const CAPACITY_POLL: Duration = Duration::from_millis(2);
/// A subscription that reads fewer messages than this in this time is slow: below 8,000 a second.
const SLOW_BELOW: (u64, Duration) = (160, Duration::from_millis(20));

/// Receives a data stream, whose kind byte was read already, until it ends.
pub(crate) async fn receive(
    shared: &Shared,
    upstream: &Upstream,
    link: u64,
    lane: Lane,
    mut stream: RecvStream,
) -> Result<(), StreamError> {
    let (header, start) = read_preface(&mut stream).await?;
    if Lane::of(header.instance) != lane {
        return Err(ReceiveError::Header.into());
    }
    let mut keyring = shared.keyring.subscribe();
    let mut reader = {
        let keys = keyring.borrow_and_update().clone();
        let mut feed = upstream.feed(header.instance);
        if !upstream.is_current(link) {
            return Err(StreamError::Replaced);
        }
        let keys = (shared.cluster.as_str(), &keys);
        FeedReader::begin(&header, start, keys, (&upstream.source, upstream.slot), &mut feed)?
    };
    let mut hold_budget = MAX_HOLD;
    // With packets of 1452 bytes, a chunk holds seven messages of 128 B. If chunks were taken one by one, the locks
    // would cost a tenth of the time.
    let mut chunks = vec![Bytes::new(); CHUNKS.0];
    let current_feed = || {
        let feed = upstream.feed(header.instance);
        upstream.is_current(link).then_some(feed).ok_or(StreamError::Replaced)
    };
    let mut arrived = stream.read_chunks(&mut chunks).await;
    while let Some(read) = arrived? {
        let (next, may_have_more) = (chunks_at_once(&chunks, read), read == chunks.len());
        wait_for_broker(shared, header.instance, Some(upstream.slot)).await;
        wait_for_capacity(&shared.broker, header.instance, upstream.scope, &mut hold_budget).await;
        if keyring.has_changed().unwrap_or(false) {
            reader.replace_keyring(keyring.borrow_and_update().clone())?;
        }
        let taken = chunks.iter_mut().take(read).map(std::mem::take);
        let taken = match may_have_more {
            true => reader.take_some(taken, &mut *current_feed()?, &shared.broker),
            false => reader.take(taken, &mut *current_feed()?, &shared.broker),
        };
        upstream.carrier.ack_due.notify_one();
        if taken? {
            shared.confirmations.send_replace(());
        }
        chunks.resize(next, Bytes::new());
        // Messages are verified side by side, so the last ones are kept if more have arrived. They never wait for the network.
        let ready = may_have_more
            .then(|| if_ready(stream.read_chunks(&mut chunks)))
            .flatten();
        if may_have_more && !matches!(ready, Some(Ok(Some(_)))) {
            reader.flush(&mut *current_feed()?, &shared.broker)?;
            upstream.carrier.ack_due.notify_one();
        }
        arrived = match ready {
            Some(arrived) => arrived,
            None => stream.read_chunks(&mut chunks).await,
        };
    }
    if reader.is_inside_frame() {
        Err(ReceiveError::Frame(FrameError::Malformed).into())
    } else {
        Ok(())
    }
}

/// The result of a future that need not wait.
pub(crate) fn if_ready<T>(future: impl Future<Output = T>) -> Option<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => Some(result),
        Poll::Pending => None,
    }
}

/// Number of chunks to take at once after the first `read` of these, by the size of the largest.
fn chunks_at_once(chunks: &[Bytes], read: usize) -> usize {
    let largest = chunks.iter().take(read).map(Bytes::len).max().unwrap_or_default();
    let (least, greatest) = CHUNKS;
    let fitting = (TAKEN_BYTES / largest.max(1)).clamp(least, greatest);
    match read == chunks.len() {
        true => fitting,
        // The stream has brought no more, and needs no memory for more.
        false => fitting.min(chunks.len()),
    }
}

/// Holds the stream of a source, or with `None` of a zone, back while half a buffer of its messages waits for a catch-up,
/// or while the clients are [swamped](Broker::is_swamped). The broker limits that time.
pub(crate) async fn wait_for_broker(shared: &Shared, instance: Instance, slot: Option<SourceSlot>) {
    let broker = &shared.broker;
    while broker.holds_back_much(instance, slot) || broker.is_swamped(instance) {
        tokio::time::sleep(CAPACITY_POLL).await;
    }
}

/// Holds a stream back for local subscriptions that read, but more slowly than it delivers. `hold_budget` is the time
/// for which it may still be held back.
///
/// After a cut, a whole backlog arrives at the speed of the link. The backlog would overflow the buffers of
/// subscriptions that keep up with new messages. The total time is limited, and counts only while they read fast: once
/// one turns out to be slow, the stream is never held back again, and only that subscription loses messages.
pub(crate) async fn wait_for_capacity(broker: &Broker, instance: Instance, sources: Scope, hold_budget: &mut Duration) {
    let (messages, within) = SLOW_BELOW;
    let (mut begin, mut waited) = (None, Duration::ZERO);
    // Check first whether any time is left: looking at the buffers takes the instance's lock, for every chunk.
    while !hold_budget.is_zero()
        && let Some(at) = broker.crowded_at(instance, sources)
    {
        let from = *begin.get_or_insert(at);
        if waited >= within {
            if at < from.saturating_add(messages) {
                *hold_budget = Duration::ZERO;
                return;
            }
            (begin, waited) = (Some(at), Duration::ZERO);
        }
        tokio::time::sleep(CAPACITY_POLL).await;
        *hold_budget = hold_budget.saturating_sub(CAPACITY_POLL);
        waited += CAPACITY_POLL;
    }
}

/// Reads the beginning of a data stream after its kind: the header and the first seq.
pub(crate) async fn read_preface(stream: &mut RecvStream) -> Result<(StreamHeader, u64), StreamError> {
    let mut len = [0; 2];
    stream.read_exact(&mut len).await?;
    let len = usize::from(u16::from_le_bytes(len));
    if len > MAX_STREAM_HEADER {
        return Err(ReceiveError::Header.into());
    }
    let mut header = vec![0; len];
    stream.read_exact(&mut header).await?;
    let mut start = [0; 8];
    stream.read_exact(&mut start).await?;
    let header = StreamHeader::decode(&header).ok_or(ReceiveError::Header)?;
    Ok((header, u64::from_le_bytes(start)))
}

/// Why a reader has stopped. Everything verified before was delivered; the link is dialed again and resumes.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StreamError {
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error("a newer link has taken over")]
    Replaced,
    #[error("the stream has ended")]
    Read(#[from] quinn::ReadError),
    #[error("the stream has ended early")]
    ReadExact(#[from] quinn::ReadExactError),
}

impl StreamError {
    /// Whether the stream has ended because its connection was lost, here or at a relay.
    pub(crate) fn is_lost_connection(&self) -> bool {
        use quinn::{ReadError, ReadExactError};
        match self {
            Self::Read(err) | Self::ReadExact(ReadExactError::ReadError(err)) => {
                matches!(
                    err,
                    ReadError::ConnectionLost(_) | ReadError::Reset(LOST | NOT_PASSED_ON)
                )
            }
            _ => false,
        }
    }
}
