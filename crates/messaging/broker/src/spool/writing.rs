//! What the writer of the files has to do next, and what it has done.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::{fmt, io};

use bellwether_message::{Envelope, Instance, Pattern, Place};

use super::Spools;
use super::record::{self, Run};
use super::segment::{Content, FoundFile, Segment, SpoolFile};
use super::table::{SpoolId, Table};

/// Reads the files of spools. `bellwether_store` implements it.
pub trait SpoolFiles: fmt::Debug + Send + Sync {
    /// Reads a file. May block.
    ///
    /// # Errors
    /// It does not exist, or cannot be read at present.
    fn records(&self, file: &SpoolFile) -> io::Result<SpoolRecords>;

    /// Whether reading may block. False for a disk in memory.
    fn may_block(&self) -> bool;
}

/// What can be read of a file.
#[derive(Debug, Default)]
pub struct SpoolRecords {
    /// The intact records, in order.
    pub intact: Vec<Vec<u8>>,
    /// Number of the places at which the file has anything else.
    pub damaged_parts: usize,
}

/// One round of the writer. The files are deleted first, because a new one may have the same name.
#[derive(Debug, Default)]
pub struct SpoolWrites {
    /// The files to delete, each with whether its whole spool is deleted.
    pub deleted: Vec<(SpoolFile, bool)>,
    /// At most one for each spool, so that a flood does not hold up the others.
    pub writes: Vec<SpoolWrite>,
}

/// A record to add to a file.
#[derive(Debug)]
pub struct SpoolWrite {
    /// The file.
    pub file: SpoolFile,
    /// Its size so far. At 0, it has to be created.
    pub at: u64,
    spool: SpoolId,
    first: u64,
    last: u64,
    runs: Vec<Arc<Run>>,
}

impl SpoolWrite {
    /// The record; `None` if the file only has to exist.
    pub fn record(&self) -> Option<Vec<u8>> {
        (!self.file.is_missed).then(|| record::encode(self.first, self.last, &self.runs))
    }
}

impl Spools {
    /// Lets the new messages of these instances enter spools, and takes the files that earlier epochs have left. Call it once,
    /// before any consumer has a spool. Blocks.
    pub fn attach(&self, files: Arc<dyn SpoolFiles>, instances: &[Instance], mut found: Vec<FoundFile>) {
        found.sort_by(|one, other| one.file.cmp(&other.file));
        let feed_of = |found: &FoundFile| (found.file.instance, found.file.folder.clone(), found.file.first.epoch);
        for of_feed in found.chunk_by(|one, next| feed_of(one) == feed_of(next)) {
            let segments = Segment::of_files(of_feed, |file| files.records(file).ok());
            let (instance, folder, _) = feed_of(&of_feed[0]);
            self.change(|table| {
                let id = table.find_or_add(instance, &folder);
                segments.into_iter().for_each(|segment| table.insert(id, segment));
                // A crash may have left a file before its first record.
                table.remove_done(id);
            });
        }
        // Set once, when the node starts.
        let _ = self.files.set(files);
        let mut table = self.lock();
        for instance in instances {
            table.instances[instance.index()].is_spooled = true;
        }
    }

    /// Waits until there may be something to write or to delete since the last [`take_writes`](Self::take_writes). For one
    /// task or thread. Cancel safe.
    pub async fn has_writes(&self) {
        self.has_work.raised().await;
    }

    /// Returns what is to be written and deleted next. Report the end with [`on_written`](Self::on_written).
    pub fn take_writes(&self) -> SpoolWrites {
        self.has_work.clear();
        self.lock().take_writes()
    }

    /// Takes the writes of a round that have succeeded, each with the new size of its file. If the round `has_failed`, the
    /// disk counts as broken until one succeeds.
    pub fn on_written(&self, written: Vec<(SpoolWrite, u64)>, has_failed: bool) {
        self.change(|table| {
            let has_worked = !written.is_empty() && !has_failed;
            table.disk.fails = (table.disk.fails || has_failed) && !has_worked;
            for (write, file_bytes) in written {
                table.on_written(write, file_bytes);
            }
            Instance::ALL
                .into_iter()
                .for_each(|instance| table.forget_written(instance));
            table.news.has_advanced = true;
        });
    }

    /// Records that the disk takes writes again, although there was nothing to write.
    pub fn on_disk_works(&self) {
        self.lock().disk.fails = false;
    }

    /// Records whether a write to the disk hangs. Publishers do not wait for such a disk.
    pub fn set_disk_hangs(&self, hangs: bool) {
        self.change(|table| {
            table.disk.hangs = hangs;
            table.news.has_advanced = true;
        });
    }

    /// Records the size of the disk in bytes.
    pub fn set_disk_bytes(&self, bytes: u64) {
        self.lock().disk.bytes = Some(bytes);
    }

    /// Has all files deleted whose messages are done, because the node stops.
    pub fn end_segments(&self) {
        self.change(|table| table.end_segments(|_| true));
    }
}

/// Seqs of the present epoch that a spool has yet to fetch from the backlog.
#[derive(Debug)]
pub(crate) struct Unfilled {
    /// The first seq of the next segment. Nothing matches from there up to `next`.
    first: u64,
    /// The next seq to look at.
    pub(crate) next: u64,
    pub(crate) last: u64,
    pub(crate) patterns: Vec<Pattern>,
    /// A segment ends at this size.
    pub(crate) bytes: u64,
}

impl Table {
    fn take_writes(&mut self) -> SpoolWrites {
        let mut writes = Vec::new();
        self.to_write.retain(|id| {
            let Some(entry) = self.spools.get_mut(id) else {
                return false;
            };
            let Some(segment) = entry.segments.iter_mut().find(|segment| segment.needs_write()) else {
                return entry
                    .segments
                    .iter()
                    .any(|segment| segment.content == Content::Unfilled);
            };
            writes.push(SpoolWrite {
                file: segment.file(entry.instance, &entry.folder),
                at: *segment.file_bytes.get_or_insert(0),
                spool: *id,
                first: segment.unwritten_from,
                last: segment.last,
                runs: segment.unwritten.iter().cloned().collect(),
            });
            true
        });
        SpoolWrites {
            deleted: std::mem::take(&mut self.to_delete),
            writes,
        }
    }

    fn on_written(&mut self, write: SpoolWrite, file_bytes: u64) {
        let Some(entry) = self.spools.get_mut(&write.spool) else {
            return;
        };
        let index = entry.index_from(write.file.first);
        // The segment may be done meanwhile. One that has taken its place has no file yet.
        let is_same = |segment: &&mut Segment| segment.start() == write.file.first && segment.file_bytes.is_some();
        let Some(segment) = entry.segments.get_mut(index).filter(is_same) else {
            return;
        };
        segment.file_bytes = Some(file_bytes);
        segment.unwritten_from = write.last + 1;
        while let Some(run) = segment.unwritten.pop_front_if(|run| run.last <= write.last) {
            entry.unwritten_bytes -= run.size();
        }
    }

    /// Has a spool fetch those of these seqs of the present epoch that it lacks. `last` is the newest message.
    pub(crate) fn fill_later(&mut self, id: SpoolId, mut first: u64, last: u64) {
        let epoch = self.epoch;
        let Some(entry) = self.spools.get_mut(&id) else { return };
        let mut lacking = Vec::new();
        let index = entry.index_from(Place { epoch, seq: first });
        for segment in entry.segments.range(index..) {
            lacking.push((first, segment.first - 1));
            first = segment.last + 1;
        }
        if first <= last {
            // Further messages come after the seqs that are fetched.
            entry
                .segments
                .iter_mut()
                .for_each(|segment| segment.growing_since = None);
        }
        lacking.push((first, last));
        for (seq, last) in lacking.into_iter().filter(|(first, last)| first <= last) {
            self.insert(id, Segment::new(Place { epoch, seq }, last, Content::Unfilled));
        }
    }

    /// The spools that have to fetch messages, with their instances.
    pub(crate) fn to_fill(&self) -> Vec<(SpoolId, Instance)> {
        let unfilled = self.to_write.iter().filter(|id| self.unfilled(**id).is_some());
        unfilled
            .filter_map(|id| Some((*id, self.spools.get(id)?.instance)))
            .collect()
    }

    /// What a spool has to fetch next, if there is memory for that.
    pub(crate) fn unfilled(&self, id: SpoolId) -> Option<Unfilled> {
        let entry = self.spools.get(&id)?;
        let segment = entry
            .segments
            .iter()
            .find(|segment| segment.content == Content::Unfilled)?;
        let of_instance = &self.instances[entry.instance.index()];
        let unwritten = of_instance.unwritten_bytes.load(Ordering::Acquire) as u64;
        of_instance.limits.may_fill(unwritten).then(|| Unfilled {
            first: segment.first,
            next: segment.unwritten_from,
            last: segment.last,
            patterns: entry.patterns.clone(),
            bytes: of_instance.limits.segment_bytes(),
        })
    }

    /// Takes the `messages` of a spool among the [unfilled](Self::unfilled) seqs up to `through`. Those before `oldest` had left
    /// the backlog.
    pub(crate) fn on_filled(
        &mut self,
        id: SpoolId,
        unfilled: &Unfilled,
        oldest: u64,
        through: u64,
        messages: &[Envelope],
    ) {
        let epoch = self.epoch;
        let at = |seq| Place { epoch, seq };
        // Its messages may be done meanwhile.
        let is_same = |now: Unfilled| (now.first, now.next, now.last) == (unfilled.first, unfilled.next, unfilled.last);
        let Some(entry) = self.spools.get(&id).filter(|_| self.unfilled(id).is_some_and(is_same)) else {
            return;
        };
        let runs = Run::split(messages, &self.instances[entry.instance.index()].unwritten_bytes);
        self.remove_segments(id, |segment| segment.start() == at(unfilled.first));
        let mut first = unfilled.first;
        if oldest > unfilled.next {
            let last = through.min(oldest - 1);
            self.insert(id, Segment::new(at(first), last, Content::Unknown));
            first = last + 1;
        }
        // A segment ends with its last message, since a stream's home confirms nothing beyond that.
        if let Some(last) = messages.last() {
            let mut segment = Segment::new(at(first), last.seq(), Content::Messages);
            runs.into_iter().for_each(|run| segment.push(run));
            self.insert(id, segment);
            first = last.seq() + 1;
        }
        if through < unfilled.last {
            let mut rest = Segment::new(at(first), unfilled.last, Content::Unfilled);
            rest.unwritten_from = through + 1;
            self.insert(id, rest);
        } else if first <= through {
            self.close_hole(id, at(first), through);
        }
    }

    /// Accounts for seqs without messages. After a restart, a hole between two files of an epoch would look like a loss.
    fn close_hole(&mut self, id: SpoolId, first: Place, last: u64) {
        let Some(entry) = self.spools.get_mut(&id) else { return };
        let index = entry.index_from(first);
        let before = index.checked_sub(1).and_then(|index| entry.segments.get(index));
        if before.is_none_or(|before| before.epoch != first.epoch) {
            return;
        }
        match entry.segments.get(index) {
            Some(_) => self.insert(id, Segment::new(first, last, Content::Messages)),
            None => entry.through = first.seq - 1,
        }
    }
}
