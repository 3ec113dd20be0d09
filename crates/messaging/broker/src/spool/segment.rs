//! A part of a spool: a range of seqs, whose messages are in one file, or wait to be written there.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{Epoch, Instance, Place};

use super::record::{Record, Run};
use super::writing::SpoolRecords;

/// A file of a spool.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SpoolFile {
    /// The instance of its spool.
    pub instance: Instance,
    /// The [folder](super::Consumer::folder) of its spool.
    pub folder: Arc<str>,
    /// The first place that it accounts for. It ends before the next file of the same epoch.
    pub first: Place,
    /// Whether it has no records, and only notes that the spool was full at these places.
    pub is_missed: bool,
}

/// A file that an earlier epoch has left.
#[derive(Debug)]
pub struct FoundFile {
    /// Which file it is.
    pub file: SpoolFile,
    /// Its size in bytes.
    pub bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    /// All messages of the consumer in the range.
    Messages,
    /// The spool was full. The messages were counted.
    Missed,
    /// The messages are older than the spool, and have yet to be fetched from the backlog.
    Unfilled,
    /// They had left the backlog by then. It is unknown whether the consumer needed any.
    Unknown,
}

/// A number of messages, and their size in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Amount {
    pub(super) messages: u64,
    pub(super) bytes: u64,
}

#[derive(Debug)]
pub(super) struct Segment {
    pub(super) epoch: Epoch,
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) content: Content,
    pub(super) held: Amount,
    /// The first seq that may need work, and an estimate of what lies before it.
    pub(super) open_from: u64,
    pub(super) done: Amount,
    /// When it got its first message, as long as it takes more.
    pub(super) growing_since: Option<Duration>,
    /// The first seq that its file does not account for. While it is unfilled: the next seq to look at.
    pub(super) unwritten_from: u64,
    /// The messages from there on.
    pub(super) unwritten: VecDeque<Arc<Run>>,
    /// Size of its file, without a write that has failed. `None` until a write has begun.
    pub(super) file_bytes: Option<u64>,
}

impl Segment {
    /// A segment without messages and without a file.
    pub(super) fn new(first: Place, last: u64, content: Content) -> Self {
        Self {
            epoch: first.epoch,
            first: first.seq,
            last,
            content,
            held: Amount::default(),
            open_from: first.seq,
            done: Amount::default(),
            growing_since: None,
            unwritten_from: first.seq,
            unwritten: VecDeque::new(),
            file_bytes: None,
        }
    }

    /// The segments of the files of one spool in one epoch, which are in order. `records` returns the records of a file.
    pub(super) fn of_files(files: &[FoundFile], records: impl Fn(&SpoolFile) -> Option<SpoolRecords>) -> Vec<Self> {
        // Only the last file with messages is read, so that a full spool does not delay the start.
        let sample = files.iter().rfind(|found| !found.file.is_missed);
        let read = sample.and_then(|found| records(&found.file));
        let decoded = || {
            read.iter()
                .flat_map(|read| &read.intact)
                .filter_map(|record| Record::decode(record))
        };
        let sampled = Amount {
            messages: decoded().map(|record| record.bodies().count() as u64).sum(),
            bytes: sample.map_or(0, |found| found.bytes),
        };
        let segment_of = |(index, FoundFile { file, bytes }): (usize, &FoundFile)| {
            let last = match files.get(index + 1) {
                Some(next) => next.file.first.seq - 1,
                None if file.is_missed => file.first.seq,
                // The file may be readable later, and then shows where it ends.
                None if read.is_none() => u64::from(u32::MAX) + file.first.seq,
                None => {
                    let mut last = file.first.seq - 1;
                    let mut holes = 0;
                    for record in decoded() {
                        holes += usize::from(record.first > last + 1);
                        last = last.max(record.last);
                    }
                    // Readers learn of a damaged end by one seq that is lost.
                    let is_end_damaged = read.as_ref().is_some_and(|read| read.damaged_parts > holes);
                    last + u64::from(is_end_damaged)
                }
            };
            let mut segment = Self::new(file.first, last, Content::Missed);
            if !file.is_missed {
                segment.content = Content::Messages;
                segment.held = Amount {
                    messages: (bytes * sampled.messages).div_ceil(sampled.bytes.max(1)),
                    bytes: *bytes,
                };
            }
            segment.unwritten_from = last + 1;
            segment.file_bytes = Some(*bytes);
            segment
        };
        files.iter().enumerate().map(segment_of).collect()
    }

    pub(super) fn start(&self) -> Place {
        Place {
            epoch: self.epoch,
            seq: self.first,
        }
    }

    pub(super) fn end(&self) -> Place {
        Place {
            epoch: self.epoch,
            seq: self.last,
        }
    }

    pub(super) fn file(&self, instance: Instance, folder: &Arc<str>) -> SpoolFile {
        SpoolFile {
            instance,
            folder: folder.clone(),
            first: self.start(),
            is_missed: self.content == Content::Missed,
        }
    }

    pub(super) fn push(&mut self, run: Arc<Run>) {
        self.last = self.last.max(run.last);
        self.held.messages += run.messages;
        self.held.bytes += run.size();
        self.unwritten.push_back(run);
    }

    pub(super) fn is_done(&self) -> bool {
        self.open_from > self.last
    }

    /// Whether its file lacks something.
    pub(super) fn needs_write(&self) -> bool {
        match self.content {
            Content::Messages => self.unwritten_from <= self.last,
            Content::Missed => self.unwritten_from == self.first,
            Content::Unfilled | Content::Unknown => false,
        }
    }

    /// What is not done.
    pub(super) fn open(&self) -> Amount {
        Amount {
            messages: self.held.messages - self.done.messages,
            bytes: self.held.bytes - self.done.bytes,
        }
    }

    /// Records the first seq that may need work. The messages are taken to be spread evenly over the seqs.
    pub(super) fn set_open_from(&mut self, seq: u64) {
        let seq = seq.clamp(self.first, self.last + 1);
        if seq < self.open_from {
            self.open_from = self.first;
            self.done = Amount::default();
        }
        let open = self.open();
        let passed = u128::from(seq - self.open_from);
        let all = u128::from(self.last + 1 - self.open_from).max(1);
        let part = |of: u64| (u128::from(of) * passed / all) as u64;
        self.done.messages += part(open.messages);
        self.done.bytes += part(open.bytes);
        self.open_from = seq;
    }

    /// The seq that lies about `bytes` after the first open one, within the segment.
    pub(super) fn seq_after(&self, bytes: u64) -> u64 {
        let seqs = u128::from(self.last.saturating_sub(self.open_from));
        let part = seqs * u128::from(bytes) / u128::from(self.open().bytes.max(1));
        self.open_from + part.min(seqs) as u64
    }
}
