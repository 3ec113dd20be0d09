//! Batches: messages of one feed, in order, that share their memory.

mod builder;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;

pub use self::builder::BatchBuilder;
use crate::mac::Mac;
use crate::record::Record;
use crate::segment::Piece;
use crate::{Envelope, HeldOnce, KeyId, Source, Verified};

/// Messages of one feed, in order, in one piece of memory, so that they share the cost of holding it. Cheap to clone;
/// never empty.
///
/// At their origin, the messages are stored with their framing, exactly as they are sent to a peer that wants all of
/// them.
#[derive(Clone)]
pub struct Batch(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    source: Arc<Source>,
    /// Key that signed them, if it is known.
    key: Option<KeyId>,
    memory: Bytes,
    records: Vec<Record>,
    /// Positions of the messages whose topic differs from the previous message's.
    topic_starts: Vec<u32>,
    /// Size in bytes of all of this.
    allocated: usize,
    /// The [notes](Envelope::verbatim_note) of the first 64 messages. Batches with large messages have fewer.
    verbatim: AtomicU64,
}

/// The large messages of a feed that readers hold at present, by their seq.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct HeldMessages(HeldOnce<u64, Inner>);

impl HeldMessages {
    /// Whether a reader holds a message with this seq.
    pub fn is_held(&self, seq: u64) -> bool {
        self.0.is_held(&seq)
    }

    /// Replaces a message that was read again by the copy that another reader holds. Only for one that
    /// [is alone](BatchBuilder::is_alone) in its batch.
    pub fn share(&mut self, message: &mut Envelope) {
        let Some(Batch(read)) = message.batch().filter(|batch| batch.len() == 1) else {
            return;
        };
        let known = self.0.entry(message.seq());
        // After a loss, the number may belong to another message.
        let is_same = |held: &Arc<Inner>| {
            Arc::ptr_eq(held, read) || (&held.source, held.key, &held.memory) == (&read.source, read.key, &read.memory)
        };
        match known.upgrade().filter(is_same) {
            Some(held) => *message = Envelope::in_batch(Batch(held), 0),
            None => *known = Arc::downgrade(read),
        }
    }
}

impl Batch {
    /// Copies these messages, all of one feed; `None` for an empty slice.
    pub fn copied(envelopes: &[Envelope]) -> Option<Self> {
        let mut builder = BatchBuilder::new(envelopes.first()?.source().clone());
        for envelope in envelopes {
            let verified = Verified {
                record: *envelope.record(),
                repeats_topic: false,
            };
            builder.push(verified, envelope.body());
        }
        builder.finish()
    }

    /// Number of messages.
    pub fn len(&self) -> usize {
        self.0.records.len()
    }

    /// Always false: a batch has at least one message.
    pub fn is_empty(&self) -> bool {
        self.0.records.is_empty()
    }

    /// The messages, in the order of their feed.
    pub fn envelopes(&self) -> impl DoubleEndedIterator<Item = Envelope> + ExactSizeIterator {
        self.clone().range(0..self.len())
    }

    /// The messages at these positions. Positions beyond the end are left out.
    pub fn range(self, range: Range<usize>) -> impl DoubleEndedIterator<Item = Envelope> + ExactSizeIterator {
        // A batch is limited in bytes, up to one message more, so that its positions fit into a `u32`.
        let end = range.end.min(self.len());
        (range.start.min(end)..end).map(move |index| Envelope::in_batch(self.clone(), index as u32))
    }

    /// Consecutive messages with the same topic: their positions, and the topic as bytes.
    pub fn topic_runs(&self) -> impl Iterator<Item = (Range<usize>, &[u8])> {
        let ends = self.0.topic_starts.iter().skip(1).map(|start| *start as usize);
        let ends = ends.chain([self.len()]);
        self.0.topic_starts.iter().zip(ends).map(|(begin, end)| {
            let topic = self.record(*begin).topic(self.body_at(*begin as usize));
            (*begin as usize..end, topic)
        })
    }

    /// Seq of the first message.
    pub fn first_seq(&self) -> u64 {
        self.0.records.first().map_or(0, |record| record.seq)
    }

    /// Seq of the last message.
    pub fn last_seq(&self) -> u64 {
        self.0.records.last().map_or(0, |record| record.seq)
    }

    /// The exact bytes of a message that are sent and were signed. Empty if there is no message at this position.
    pub fn body_at(&self, index: usize) -> &[u8] {
        let record = self.0.records.get(index);
        record.map_or(&[], |record| record.body(&self.0.memory))
    }

    /// Seq of a message; 0 behind the last one.
    pub fn seq_at(&self, index: usize) -> u64 {
        self.0.records.get(index).map_or(0, |record| record.seq)
    }

    /// Key that signed all messages. `None` if they are unsigned, or [copied](Self::copied).
    pub fn key(&self) -> Option<KeyId> {
        self.0.key
    }

    /// Copies the messages from a position on, with new signatures by `key`; without one, as they are.
    pub(crate) fn re_signed(&self, from: usize, key: Option<(KeyId, Mac)>) -> Option<Self> {
        let key = key.unzip();
        BatchBuilder::copy(&self.0.source, &self.0.memory, self.0.records.get(from..)?, key)
    }

    /// Piece of memory that the messages share.
    pub fn piece(&self) -> Piece {
        Piece {
            begin: self.0.memory.as_ptr() as usize,
            bytes: self.0.allocated,
        }
    }

    /// Size in bytes that a message counts against limits; 0 behind the last one.
    pub fn cost_at(&self, index: usize) -> usize {
        self.0.records.get(index).map_or(0, Record::cost)
    }

    /// The frames of some of the messages, each with a distance of one to the message before. Only for a batch at the
    /// origin of its messages.
    pub fn frames(&self, range: Range<usize>) -> Bytes {
        let records = self.0.records.get(range).unwrap_or_default();
        match (records.first(), records.last()) {
            (Some(first), Some(last)) => {
                let end = last.at as usize + last.body_len();
                self.0.memory.slice(first.frame_at()..end)
            }
            _ => Bytes::new(),
        }
    }

    pub(crate) fn record(&self, index: u32) -> &Record {
        const NONE: &str = "an envelope's position is within its batch";
        self.0.records.get(index as usize).expect(NONE)
    }

    pub(crate) fn verbatim_notes(&self) -> &AtomicU64 {
        &self.0.verbatim
    }

    pub(crate) fn source(&self) -> &Arc<Source> {
        &self.0.source
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.envelopes()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ContentType, Draft, Instance, Timestamp, Topic, sample};

    #[test]
    fn full_batches_take_little_more_memory_than_their_messages() {
        let source = sample::source("a", 1);
        let sealer = sample::sealer(&[], source.clone(), Instance::Events);
        for sizes in [&[128][..], &[10, 1_000, 200, 2_000, 30]] {
            let (mut builder, mut batches) = (BatchBuilder::new(source.clone()), Vec::new());
            for (seq, size) in (1..=2_000).zip(sizes.iter().cycle()) {
                let draft = Draft::new(Topic::new("t").unwrap(), "e").payload(ContentType::Bytes, vec![7; *size]);
                let absorbed = sealer.absorb(&draft.payload);
                let time = Timestamp::from_millis(0);
                sealer.seal(absorbed, &draft, seq, time, &mut builder).unwrap();
                if builder.is_full() {
                    batches.extend(builder.finish());
                }
            }
            let largest = sizes.iter().max().unwrap();
            // For the first batch, nothing is known of the messages.
            for batch in &batches[1..] {
                let used = batch.0.memory.len() + batch.len() * size_of::<Record>();
                let unused = batch.piece().bytes - used;
                assert!(unused < largest + 1_024, "{unused} of {} bytes", batch.piece().bytes);
            }
        }
    }
}
