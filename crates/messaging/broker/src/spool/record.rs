//! Spooled messages as bytes: in memory until they are written, and in the records of a file.
//!
//! ```text
//! record  = first seq (u64) ‖ last seq (u64) ‖ 1 if the messages are signed, else 0 (u8) ‖ message*
//! message = length of the body (u32) ‖ body
//! ```
//!
//! Numbers are little endian. A record has all messages of its spool between its two seqs, and the next record of the file
//! begins right after it. The body is the message as its node has signed it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bellwether_message::{BatchBuilder, Envelope, Epoch, Instance, KeyId, Source, StoredReader, StreamHeader};

/// Stands for the key of signed messages, which is not stored. They are signed again when they are sent.
const UNKNOWN_KEY: KeyId = KeyId([u8::MAX; 8]);
/// A run that is [split off](Run::split) ends at this size in bytes.
const RUN_BYTES: usize = 64 * 1024;

/// Messages that enter the same spools together. They are copied, because an envelope would keep the memory of its neighbours
/// in the backlog.
#[derive(Debug)]
pub(crate) struct Run {
    pub(super) epoch: Epoch,
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) messages: u64,
    is_signed: bool,
    bytes: Vec<u8>,
    /// Counts `bytes` until the run is dropped, once it is shared.
    counter: Option<Arc<AtomicUsize>>,
}

impl Run {
    pub(super) fn of(message: &Envelope) -> Self {
        let mut run = Self {
            epoch: message.source().epoch,
            first: message.seq(),
            last: message.seq(),
            messages: 0,
            is_signed: message.is_signed(),
            bytes: Vec::new(),
            counter: None,
        };
        run.push(message);
        run
    }

    /// Puts messages, which are in their order, into runs.
    pub(super) fn split<'a>(
        messages: impl IntoIterator<Item = &'a Envelope>,
        counter: &Arc<AtomicUsize>,
    ) -> Vec<Arc<Self>> {
        let mut runs: Vec<Self> = Vec::new();
        for message in messages {
            match runs.last_mut() {
                Some(run) if run.epoch == message.source().epoch && run.bytes.len() < RUN_BYTES => run.push(message),
                _ => runs.push(Self::of(message)),
            }
        }
        runs.into_iter().map(|run| run.share(counter)).collect()
    }

    pub(super) fn push(&mut self, message: &Envelope) {
        let body = message.body();
        self.bytes.reserve(size_of::<u32>() + body.len());
        // A message has at most 16 MiB.
        self.bytes.extend_from_slice(&(body.len() as u32).to_le_bytes());
        self.bytes.extend_from_slice(body);
        self.last = message.seq();
        self.messages += 1;
    }

    /// Ends the run, and adds its size to `counter` for as long as it exists.
    pub(super) fn share(mut self, counter: &Arc<AtomicUsize>) -> Arc<Self> {
        counter.fetch_add(self.bytes.len(), Ordering::AcqRel);
        self.counter = Some(counter.clone());
        Arc::new(self)
    }

    pub(super) fn size(&self) -> u64 {
        self.bytes.len() as u64
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if let Some(counter) = &self.counter {
            counter.fetch_sub(self.bytes.len(), Ordering::AcqRel);
        }
    }
}

/// The record with these runs, which accounts for the seqs from `first` to `last`.
pub(super) fn encode(first: u64, last: u64, runs: &[Arc<Run>]) -> Vec<u8> {
    let size: usize = runs.iter().map(|run| run.bytes.len()).sum();
    let mut record = Vec::with_capacity(2 * size_of::<u64>() + 1 + size);
    record.extend_from_slice(&first.to_le_bytes());
    record.extend_from_slice(&last.to_le_bytes());
    record.push(runs.iter().any(|run| run.is_signed).into());
    runs.iter().for_each(|run| record.extend_from_slice(&run.bytes));
    record
}

/// A record that was read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Record<'a> {
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) is_signed: bool,
    messages: &'a [u8],
}

impl<'a> Record<'a> {
    /// `None` if it is too short.
    pub(super) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (first, rest) = bytes.split_first_chunk()?;
        let (last, rest) = rest.split_first_chunk()?;
        let (is_signed, messages) = rest.split_first()?;
        Some(Self {
            first: u64::from_le_bytes(*first),
            last: u64::from_le_bytes(*last),
            is_signed: *is_signed != 0,
            messages,
        })
    }

    pub(super) fn bodies(self) -> impl Iterator<Item = &'a [u8]> {
        let mut rest = self.messages;
        std::iter::from_fn(move || {
            let (length, after) = rest.split_first_chunk()?;
            let (body, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            rest = after;
            Some(body)
        })
    }
}

/// Turns the bodies of one feed into envelopes.
pub(super) struct Decoder {
    reader: StoredReader,
    batch: BatchBuilder,
    messages: Vec<Envelope>,
}

impl Decoder {
    pub(super) fn new(source: Source, instance: Instance, is_signed: bool) -> Self {
        let reader = StoredReader::new(&StreamHeader {
            cluster: String::new(),
            key: if is_signed { UNKNOWN_KEY } else { KeyId::NONE },
            source,
            instance,
        });
        Self {
            batch: reader.batch(),
            reader,
            messages: Vec::new(),
        }
    }

    /// Adds a message, and returns its seq; `None` if the body is no message.
    pub(super) fn add(&mut self, body: &[u8]) -> Option<u64> {
        let is_large = BatchBuilder::is_large(body);
        if is_large {
            self.end_batch();
        }
        let seq = self.reader.read(body, &mut self.batch).ok()?;
        if is_large || self.batch.is_full() {
            self.end_batch();
        }
        Some(seq)
    }

    pub(super) fn finish(mut self) -> Vec<Envelope> {
        self.end_batch();
        self.messages
    }

    fn end_batch(&mut self) {
        if let Some(batch) = self.batch.finish() {
            self.messages.extend(batch.envelopes());
        }
    }
}
