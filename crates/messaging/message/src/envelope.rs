//! Envelopes: messages as they are sent and delivered.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;

use crate::batch::Batch;
use crate::head::ONLY_PAYLOAD;
use crate::record::Record;
use crate::segment::{Piece, SEGMENT_BYTES, Segment};
use crate::{DEFAULT_EVENT, Draft, Head, Instance, KeyId, MessageId, Source, Timestamp, Topic};

/// One published message, immutable and cheap to clone (one reference count).
///
/// It contains the very bytes that were signed. Every envelope was checked: its head decodes and, if it came from
/// another node, its signature was verified. It may share up to 24 KiB of memory with its neighbours in the feed, so a
/// program that keeps a few of very many messages for long should copy the parts that it needs.
#[derive(Clone)]
pub struct Envelope(Storage);

#[derive(Clone)]
enum Storage {
    Standalone(Arc<Standalone>),
    InBatch(Batch, u32),
}

struct Standalone {
    source: Arc<Source>,
    /// `payload ‖ head ‖ head length ‖ tag`, see [`crate::Sealer`].
    body: Bytes,
    record: Record,
    /// See [`Envelope::verbatim_note`].
    verbatim: AtomicU64,
}

/// Why decoding cannot fail.
const DECODES: &str = "a head is encoded here or decoded once before its envelope exists";
const HAS_TOPIC: &str = "the topic of a published message is valid";

impl Envelope {
    pub(crate) fn standalone(source: Arc<Source>, body: Bytes, record: Record) -> Self {
        Self(Storage::Standalone(Arc::new(Standalone {
            source,
            body,
            record,
            verbatim: AtomicU64::new(0),
        })))
    }

    pub(crate) fn in_batch(batch: Batch, index: u32) -> Self {
        Self(Storage::InBatch(batch, index))
    }

    pub(crate) fn batch(&self) -> Option<&Batch> {
        match &self.0 {
            Storage::Standalone(_) => None,
            Storage::InBatch(batch, _) => Some(batch),
        }
    }

    pub(crate) fn record(&self) -> &Record {
        match &self.0 {
            Storage::Standalone(standalone) => &standalone.record,
            Storage::InBatch(batch, index) => batch.record(*index),
        }
    }

    /// The bit that notes that the payload is [written as it is](crate::MessageJson::verbatim_payload), and the word that has it.
    /// All clones share it. The mask is 0 if the message has no such bit.
    pub(crate) fn verbatim_note(&self) -> (u64, &AtomicU64) {
        match &self.0 {
            Storage::Standalone(standalone) => (1, &standalone.verbatim),
            Storage::InBatch(batch, index) => (1_u64.checked_shl(*index).unwrap_or(0), batch.verbatim_notes()),
        }
    }

    /// Publishing node and its epoch.
    pub fn source(&self) -> &Arc<Source> {
        match &self.0 {
            Storage::Standalone(standalone) => &standalone.source,
            Storage::InBatch(batch, _) => batch.source(),
        }
    }

    /// Instance that it was published in.
    pub fn instance(&self) -> Instance {
        self.record().instance
    }

    /// Number in the feed of (source, instance), from 1.
    pub fn seq(&self) -> u64 {
        self.record().seq
    }

    /// Id of the message: instance, node, epoch and seq.
    pub fn id(&self) -> MessageId {
        let source = self.source();
        MessageId {
            instance: self.instance(),
            node: source.node.clone(),
            epoch: source.epoch,
            seq: self.seq(),
        }
    }

    /// Topic that it was published to.
    pub fn topic(&self) -> &str {
        std::str::from_utf8(self.record().topic(self.body())).unwrap_or_default()
    }

    /// Decodes all fields of the head (about 60 ns). Keep the value when several are needed.
    pub fn head(&self) -> Head<'_> {
        Head::decode(self.encoded_head()).expect(DECODES)
    }

    pub(crate) fn encoded_head(&self) -> &[u8] {
        self.record().head(self.body())
    }

    /// The part of the encoded head behind the topic.
    fn behind_topic(&self) -> &[u8] {
        let record = self.record();
        let at = usize::from(record.topic_at) + usize::from(record.topic_len);
        self.encoded_head().get(at..).unwrap_or_default()
    }

    /// A draft equal to the published draft.
    pub fn to_draft(&self) -> Draft {
        let mut draft = Draft::new(Topic::new(self.topic()).expect(HAS_TOPIC), DEFAULT_EVENT);
        // Stays only if the head names this node, as in a forwarded append. The name is then not parsed again.
        draft.originating_node = Some(self.source().node.clone());
        self.copy_head_to(&mut draft);
        draft.payload = self.payload().to_vec();
        draft
    }

    /// Sets all fields of a draft but its payload. Most fields keep their memory.
    #[doc(hidden)]
    pub fn copy_head_to(&self, draft: &mut Draft) {
        self.head().copy_to(draft).expect(HAS_TOPIC);
    }

    /// Whether it has headers, without decoding its head.
    pub fn has_headers(&self) -> bool {
        // They are the last field of the head and end with a line break. Without them the last byte is a zero, for an
        // absent field or an empty text. Fields that a later version adds after them must not end with a zero: then the
        // answer is yes, and reading finds none.
        self.encoded_head().last().is_some_and(|last| *last != 0)
    }

    /// Whether it may have a [time after which it expires](crate::HeadersView::expires_at). False for nearly all that
    /// have none. Found without decoding its head.
    pub fn may_expire(&self) -> bool {
        // The name of the header `expires-at` has an `x`. Every byte is checked, also after the first one found: these
        // are vector instructions.
        let rest = self.behind_topic().iter();
        rest.fold(false, |found, byte| found | ((*byte | 0x20) == b'x'))
    }

    /// Whether it has only a topic and a payload of plain bytes: the default event tag and no other field. Found
    /// without decoding its head.
    pub fn has_only_payload(&self) -> bool {
        self.behind_topic() == ONLY_PAYLOAD
    }

    /// Node where the event arose, as given by its publisher; by default the publishing node.
    pub fn originating_node(&self) -> &str {
        self.head().originating_node.unwrap_or_else(|| self.reporting_node())
    }

    /// Node that published it into the mesh. Never taken from the publisher: the receiver checks it against the link.
    pub fn reporting_node(&self) -> &str {
        self.source().node.as_str()
    }

    /// Publishing time, by the publishing node's clock. For information only: nothing is decided by it.
    pub fn timestamp(&self) -> Timestamp {
        Head::decode_time(self.encoded_head(), self.source().epoch).expect(DECODES)
    }

    /// The payload.
    pub fn payload(&self) -> &[u8] {
        let bytes = self.record().payload_len as usize;
        self.body().get(..bytes).unwrap_or_default()
    }

    /// Whether it carries a signature. Unsigned messages never leave their node.
    pub fn is_signed(&self) -> bool {
        self.record().signed
    }

    /// Key that signed it, if it is part of a batch that [knows the key](Batch::key); otherwise `None`.
    pub fn key(&self) -> Option<KeyId> {
        self.batch()?.key()
    }

    /// The exact bytes that are sent and were signed.
    pub fn body(&self) -> &[u8] {
        match &self.0 {
            Storage::Standalone(standalone) => &standalone.body,
            Storage::InBatch(batch, index) => batch.body_at(*index as usize),
        }
    }

    /// Size in bytes that counts against limits: its body and its own record.
    pub fn cost(&self) -> usize {
        self.record().cost()
    }

    /// Piece of memory that holds it.
    pub fn piece(&self) -> Piece {
        match &self.0 {
            Storage::Standalone(standalone) => Piece {
                begin: (standalone.body.as_ptr() as usize).wrapping_sub(standalone.record.at as usize),
                bytes: SEGMENT_BYTES.max(standalone.body.len()),
            },
            Storage::InBatch(batch, _) => batch.piece(),
        }
    }

    /// Copies the message to other memory, so that the piece that holds it can be freed.
    #[must_use]
    pub fn moved_to(&self, segment: &mut Segment) -> Self {
        segment.envelope(self.source().clone(), *self.record(), self.body())
    }

    /// Copies all but the payload, to stand in for a message that can be read again. The copy must not be delivered.
    #[doc(hidden)]
    #[must_use]
    pub fn without_payload(&self) -> Self {
        let rest = self.body().get(self.payload().len()..).unwrap_or_default();
        let mut record = *self.record();
        (record.at, record.framing, record.payload_len) = (0, 0, 0);
        Self::standalone(self.source().clone(), Bytes::copy_from_slice(rest), record)
    }
}

impl fmt::Debug for Envelope {
    /// Never shows the payload.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Envelope")
            .field("id", &self.id())
            .field("topic", &self.topic())
            .field("payload_bytes", &self.record().payload_len)
            .finish()
    }
}
