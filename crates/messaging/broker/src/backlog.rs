//! The retained tail of one feed.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{
    Absorbed, Batch, BatchBuilder, Draft, Envelope, Pattern, SealError, Sealer, Segment, Source, Timestamp,
};

use crate::InstanceSettings;
use crate::topic_filter::{TopicFilter, TopicPrefixes};

/// An open batch smaller than this is copied for its readers and stays open. If each read closed it, infrequent
/// messages would each get a batch of their own and use several times the memory they are counted for.
const COPY_BELOW_BYTES: usize = 4 * 1024;

/// The newest messages of a feed, bounded in messages, bytes and age. The oldest are evicted first.
///
/// Messages are stored in batches of about 16 KiB, framed as they are sent to peers that want all of them. The newest
/// batch stays open for further messages until it is full, or is read while it holds at least [`COPY_BELOW_BYTES`], or
/// the next message differs in time or signing key. Large messages get a batch of their own, or share it
/// with those that are published and hashed together with them.
///
/// Seqs are consecutive, so the place of a message follows from its seq. The time is passed in by the broker; there is
/// no clock here.
#[derive(Debug)]
pub(crate) struct Backlog {
    closed: VecDeque<ClosedBatch>,
    open: BatchBuilder,
    /// When the messages of the open batch were published.
    open_at: Duration,
    /// Seq of the newest message; 0 if there was none yet.
    head: u64,
    /// No message of the feed has a later timestamp.
    latest: Timestamp,
    /// No evicted message has a later timestamp.
    latest_evicted: Timestamp,
    len: usize,
    bytes: usize,
    /// Last seq that is on disk. Later messages are not evicted. The maximum if the feed is in memory only.
    stored: u64,
    /// What was in memory when the feed was put on disk.
    before_disk: BeforeDisk,
}

/// The messages that a feed had in memory when it was put on disk. Until they are there, they take none of the space
/// for new ones.
#[derive(Debug, Default)]
struct BeforeDisk {
    last_seq: u64,
    messages: usize,
    bytes: usize,
}

/// A batch that gets no further messages.
///
/// The data for finding and evicting messages is kept beside it. An old batch has left the processor's cache, and to
/// fetch its records again takes as long as several steps of publishing.
#[derive(Debug)]
struct ClosedBatch {
    batch: Batch,
    /// When its messages were published.
    at: Duration,
    /// No message of the feed up to its last has a later timestamp.
    latest: Timestamp,
    first_seq: u64,
    last_seq: u64,
    /// Cost of each message, if all have the same.
    common_cost: Option<usize>,
    /// `None` until a replay has looked for topics.
    topics: Option<TopicFilter>,
}

/// The messages of a batch from one position on.
#[derive(Debug, Clone)]
pub struct BatchTail {
    /// The whole batch.
    pub batch: Batch,
    /// Position in the batch of the first message included.
    pub from: usize,
}

impl Backlog {
    pub(crate) fn new(source: Arc<Source>) -> Self {
        Self {
            closed: VecDeque::new(),
            open: BatchBuilder::new(source),
            open_at: Duration::ZERO,
            head: 0,
            latest: Timestamp::from_millis(0),
            latest_evicted: Timestamp::from_millis(0),
            len: 0,
            bytes: 0,
            stored: u64::MAX,
            before_disk: BeforeDisk::default(),
        }
    }

    /// Puts the feed on disk: keeps all messages until they are [stored](Self::set_stored).
    pub(crate) fn await_disk(&mut self) {
        self.stored = 0;
        self.before_disk = BeforeDisk {
            last_seq: self.head,
            messages: self.len,
            bytes: self.bytes,
        };
    }

    /// Keeps all messages above this seq, because they are not on disk yet.
    pub(crate) fn set_stored(&mut self, seq: u64) {
        self.stored = seq;
    }

    /// Whether no further message fits, because the oldest one is not on disk yet.
    pub(crate) fn awaits_disk(&self, settings: &InstanceSettings) -> bool {
        let before = &self.before_disk;
        let mut bounds = (settings.backlog_messages, settings.backlog_bytes);
        if self.stored < before.last_seq {
            bounds = (
                bounds.0.saturating_add(before.messages),
                bounds.1.saturating_add(before.bytes),
            );
        }
        self.oldest() > self.stored && exceeds((self.len + 1, self.bytes), bounds)
    }

    /// Seals and retains the next message of the feed, then evicts the oldest that exceed the bounds. The newest is
    /// always kept.
    pub(crate) fn publish(
        &mut self,
        (sealer, absorbed): (&Sealer, Absorbed),
        draft: &Draft,
        (now, time): (Duration, Timestamp),
        settings: &InstanceSettings,
    ) -> Result<u64, SealError> {
        let is_large = absorbed.is_large();
        if self.open_at != now || is_large || !self.open.is_signed_by(sealer.key()) {
            self.close();
        }
        let seq = self.add((sealer, absorbed), (draft, &draft.payload), (now, time))?;
        self.enforce_bounds(settings);
        if is_large || self.open.is_full_after(&draft.payload) {
            self.close();
        }
        Ok(seq)
    }

    /// Seals and retains one of several messages that are published together, with `payload` in place of the draft's.
    /// Evicts nothing, so that all can still be read: [enforce the bounds](Self::enforce_bounds) after the last one.
    pub(crate) fn publish_with_others(
        &mut self,
        sealer: &Sealer,
        (draft, payload): (&Draft, &[u8]),
        (now, time): (Duration, Timestamp),
    ) -> Result<u64, SealError> {
        if !self.open.takes(payload) || self.open_at != now || !self.open.is_signed_by(sealer.key()) {
            self.close();
            self.open.reserve_for(payload);
        }
        let absorbed = match BatchBuilder::is_alone(payload) {
            true => sealer.absorb(payload),
            false => Absorbed::default(),
        };
        let seq = self.add((sealer, absorbed), (draft, payload), (now, time))?;
        if self.open.is_full_after(payload) {
            self.close();
        }
        Ok(seq)
    }

    #[inline]
    fn add(
        &mut self,
        (sealer, absorbed): (&Sealer, Absorbed),
        (draft, payload): (&Draft, &[u8]),
        (now, time): (Duration, Timestamp),
    ) -> Result<u64, SealError> {
        let seq = self.head + 1;
        self.bytes += sealer.seal_with((absorbed, payload), draft, (seq, time), &mut self.open)?;
        self.open_at = now;
        self.latest = self.latest.max(time);
        self.head = seq;
        self.len += 1;
        Ok(seq)
    }

    /// Continues after this seq, without any message kept.
    pub(crate) fn continue_after(&mut self, seq: u64) {
        self.open.finish();
        self.closed.clear();
        (self.head, self.len, self.bytes) = (seq, 0, 0);
        // The timestamps of the skipped messages are unknown.
        self.latest = Timestamp::from_millis(i64::MAX);
        self.latest_evicted = self.latest;
    }

    /// Evicts the oldest messages that exceed the bounds in messages and bytes. The newest is always kept.
    ///
    /// Messages on disk have half of the space. Publishers that wait have less than that on its way to peers, and a
    /// peer that is further behind is sent messages from disk.
    pub(crate) fn enforce_bounds(&mut self, settings: &InstanceSettings) {
        let share = if self.stored == u64::MAX { 1 } else { 2 };
        let bounds = (settings.backlog_messages / share, settings.backlog_bytes / share);
        while self.len > 1
            && !is_planted(Planted::BacklogUnbounded)
            && exceeds((self.len, self.bytes), bounds)
            && self.oldest() <= self.stored
        {
            self.evict();
        }
    }

    /// Returns the newest message, for the buffers of this node. It is copied to `segment` while its batch is open.
    pub(crate) fn newest(&mut self, segment: &mut Segment) -> Option<Envelope> {
        match self.open.copy_newest(segment) {
            Some(newest) => Some(newest),
            None => self.closed.back()?.batch.envelopes().next_back(),
        }
    }

    /// Evicts messages older than the bound.
    pub(crate) fn expire(&mut self, now: Duration, settings: &InstanceSettings) {
        let is_old = |at: Duration| now.saturating_sub(at) > settings.backlog_age;
        if is_old(self.open_at) {
            self.close();
        }
        while self.closed.front().is_some_and(|closed| is_old(closed.at)) && self.oldest() <= self.stored {
            self.evict();
        }
    }

    fn evict(&mut self) {
        if self.closed.is_empty() {
            self.close();
        }
        let oldest = self.oldest();
        let Some(closed) = self.closed.front() else {
            return;
        };
        self.bytes -= closed.cost_of(oldest);
        self.latest_evicted = closed.latest;
        self.len -= 1;
        if oldest >= closed.last_seq {
            self.closed.pop_front();
        }
    }

    /// Closes the open batch, so that readers can share it.
    fn close(&mut self) {
        if let Some(batch) = self.open.finish() {
            self.closed
                .push_back(ClosedBatch::new(batch, self.open_at, self.latest));
        }
    }

    /// Seq of the newest message; 0 if there was none yet.
    pub(crate) fn head(&self) -> u64 {
        self.head
    }

    /// Seq of the oldest message kept. In an empty backlog, the seq of the next message.
    pub(crate) fn oldest(&self) -> u64 {
        self.head + 1 - self.len as u64
    }

    /// The messages from `seq` on, oldest first, batch by batch.
    pub(crate) fn batches_from(&mut self, seq: u64) -> impl Iterator<Item = BatchTail> {
        let seq = seq.max(self.oldest());
        if self.open.bytes() >= COPY_BELOW_BYTES {
            self.close();
        }
        let open_first = self.head + 1 - self.open.len() as u64;
        let index_in_open = usize::try_from(seq.saturating_sub(open_first)).unwrap_or(usize::MAX);
        let copy = self.open.copy_from(index_in_open);
        let skip = self.closed.partition_point(|closed| closed.last_seq < seq);
        let closed = self.closed.range(skip..).map(move |closed| BatchTail {
            batch: closed.batch.clone(),
            from: closed.index_of(seq),
        });
        closed.chain(copy.map(|batch| BatchTail { batch, from: 0 }))
    }

    /// The messages from `seq` on, oldest first.
    pub(crate) fn envelopes_from(&mut self, seq: u64) -> impl Iterator<Item = Envelope> {
        self.batches_from(seq)
            .flat_map(|BatchTail { batch, from }| batch.range(from..usize::MAX))
    }

    /// The part of `seqs` in each batch that may have a topic with one of the prefixes, the oldest first.
    pub(crate) fn candidates(
        &mut self,
        seqs: Range<u64>,
        prefixes: &TopicPrefixes,
    ) -> impl DoubleEndedIterator<Item = Range<u64>> {
        let (start, end) = (seqs.start.max(self.oldest()), seqs.end);
        let open = self.head + 1 - self.open.len() as u64..self.head + 1;
        let from = self.closed.partition_point(|closed| closed.last_seq < start);
        let until = self.closed.partition_point(|closed| closed.first_seq < end).max(from);
        let closed = self.closed.range_mut(from..until).filter_map(|closed| {
            TopicFilter::may_match(&mut closed.topics, &closed.batch, prefixes)
                .then(|| closed.first_seq..closed.last_seq + 1)
        });
        let parts = closed
            .chain([open])
            .map(move |all| all.start.max(start)..all.end.min(end));
        parts.filter(|part| !part.is_empty())
    }

    /// The seqs of the messages that `pattern` receives, among the `count` messages from `seq` on.
    pub(crate) fn matching_seqs(&mut self, pattern: &Pattern, seq: u64, count: u64) -> impl Iterator<Item = u64> {
        let messages = self.envelopes_from(seq).take(count as usize);
        let matching = messages.filter(|message| pattern.receives(message.topic()));
        matching.map(|message| message.seq())
    }

    /// A seq before which no message has this timestamp or a later one.
    pub(crate) fn first_since(&self, time: Timestamp) -> u64 {
        if self.latest_evicted >= time {
            return 1;
        }
        let index = self.closed.partition_point(|closed| closed.latest < time);
        match self.closed.get(index) {
            Some(closed) => closed.first_seq.max(self.oldest()),
            None if self.latest >= time => self.head + 1 - self.open.len() as u64,
            None => self.head + 1,
        }
    }

    pub(crate) fn latest(&self) -> Timestamp {
        self.latest
    }

    pub(crate) fn latest_evicted(&self) -> Timestamp {
        self.latest_evicted
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Whether a backlog of this size exceeds its bounds. Both are in messages and bytes.
fn exceeds((messages, bytes): (usize, usize), (max_messages, max_bytes): (usize, usize)) -> bool {
    messages > max_messages || bytes > max_bytes
}

impl ClosedBatch {
    fn new(batch: Batch, at: Duration, latest: Timestamp) -> Self {
        let cost = batch.cost_at(0);
        let is_common = (1..batch.len()).all(|index| batch.cost_at(index) == cost);
        Self {
            at,
            latest,
            first_seq: batch.first_seq(),
            last_seq: batch.last_seq(),
            common_cost: is_common.then_some(cost),
            topics: None,
            batch,
        }
    }

    /// Position of a message, or of the first one if this seq comes before it.
    fn index_of(&self, seq: u64) -> usize {
        usize::try_from(seq.saturating_sub(self.first_seq)).unwrap_or(usize::MAX)
    }

    /// Size in bytes that a message counts against limits.
    fn cost_of(&self, seq: u64) -> usize {
        self.common_cost
            .unwrap_or_else(|| self.batch.cost_at(self.index_of(seq)))
    }
}

#[cfg(test)]
mod tests;
