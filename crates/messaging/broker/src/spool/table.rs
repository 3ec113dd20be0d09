//! *Rules*: the segments of all spools of a node, and what they hold together.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_message::{Epoch, Instance, Pattern, Place, overlap};

use super::consumer::{Consumer, ConsumerKind, SpoolFigures};
use super::limits::{Limits, Progressing, Room, Usage};
use super::record::Run;
use super::segment::{Content, Segment, SpoolFile};
use crate::settings::InstanceSettings;

/// A segment of which anything is done takes no further messages after this time, so that a purged payload leaves the disk.
const SEGMENT_AGE: Duration = Duration::from_secs(60);

pub(crate) type SpoolId = u64;

#[derive(Debug)]
pub(crate) struct Table {
    /// The present epoch.
    pub(super) epoch: Epoch,
    pub(super) spools: BTreeMap<SpoolId, Entry>,
    ids: BTreeMap<(Instance, Arc<str>), SpoolId>,
    next_id: SpoolId,
    pub(super) instances: [OfInstance; Instance::COUNT],
    /// The spools that have segments.
    pub(super) holding: BTreeSet<SpoolId>,
    /// The spools with segments to write or to fill.
    pub(super) to_write: BTreeSet<SpoolId>,
    /// The files of segments that are done, each with whether its whole spool is deleted.
    pub(super) to_delete: Vec<(SpoolFile, bool)>,
    /// Size of the messages of all segments.
    total_bytes: u64,
    /// Below this total, no spool holds back a publisher.
    least_held_bytes: u64,
    pub(super) disk: DiskState,
    /// The time of the last tick.
    now: Duration,
    pub(super) news: News,
}

#[derive(Debug)]
pub(super) struct OfInstance {
    /// Whether new messages enter spools.
    pub(super) is_spooled: bool,
    pub(super) limits: Limits,
    pub(super) unwritten_bytes: Arc<AtomicUsize>,
    /// The seqs of the runs for which publishers may wait, in order. A run exists until all its spools have written it.
    pub(super) runs: VecDeque<(RangeInclusive<u64>, Weak<Run>)>,
}

#[derive(Debug, Default)]
pub(super) struct DiskState {
    pub(super) bytes: Option<u64>,
    /// Whether the last write has failed.
    pub(super) fails: bool,
    pub(super) hangs: bool,
}

/// Whom the last changes concern.
#[derive(Debug, Default)]
pub(super) struct News {
    pub(super) has_work: bool,
    pub(super) has_advanced: bool,
    pub(super) has_grown: bool,
}

/// One spool.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) instance: Instance,
    pub(super) folder: Arc<str>,
    /// `None` for files of an earlier epoch, until the node knows their consumer.
    pub(super) consumer: Option<Consumer>,
    pub(super) patterns: Vec<Pattern>,
    /// In order. Seqs between two of them are done, or were published before the spool began.
    pub(super) segments: VecDeque<Segment>,
    /// The last seq of the present epoch that a segment has had.
    pub(super) through: u64,
    /// Size of the messages of the segments, and of those among them that are not written.
    bytes: u64,
    pub(super) unwritten_bytes: u64,
    pub(super) missed: u64,
    progressing: Progressing,
    /// The size from which on floods wait for the stream. It is above the usual lead while the stream works off a backlog.
    paced_from: u64,
}

impl Entry {
    pub(super) fn kind(&self) -> Option<ConsumerKind> {
        self.consumer.as_ref().map(|consumer| consumer.kind)
    }

    /// Size of the messages that are not done, or share a file with a later one that is not.
    fn open_bytes(&self) -> u64 {
        self.bytes - self.segments.front().map_or(0, |first| first.done.bytes)
    }

    /// The index of the first segment that ends at `place` or later.
    pub(super) fn index_from(&self, place: Place) -> usize {
        self.segments.partition_point(|segment| segment.end() < place)
    }
}

impl Table {
    pub(super) fn new(epoch: Epoch, unwritten: [Arc<AtomicUsize>; Instance::COUNT]) -> Self {
        let of_instance = |instance: Instance| OfInstance {
            is_spooled: false,
            limits: Limits::of(&InstanceSettings::default_for(instance)),
            unwritten_bytes: unwritten[instance.index()].clone(),
            runs: VecDeque::new(),
        };
        Self {
            epoch,
            spools: BTreeMap::new(),
            ids: BTreeMap::new(),
            next_id: 0,
            instances: Instance::ALL.map(of_instance),
            holding: BTreeSet::new(),
            to_write: BTreeSet::new(),
            to_delete: Vec::new(),
            total_bytes: 0,
            least_held_bytes: 0,
            disk: DiskState::default(),
            now: Duration::ZERO,
            news: News::default(),
        }
    }

    pub(super) fn take_news(&mut self) -> News {
        std::mem::take(&mut self.news)
    }

    pub(crate) fn set_settings(&mut self, instance: Instance, settings: &InstanceSettings) {
        self.instances[instance.index()].limits = Limits::of(settings);
        let least = self.instances.iter().map(|of| of.limits.least_held()).min();
        self.least_held_bytes = least.unwrap_or_default();
        self.news.has_advanced = true;
    }

    pub(super) fn may_hold_back(&self) -> bool {
        self.total_bytes >= self.least_held_bytes
    }

    pub(crate) fn is_spooled(&self, instance: Instance) -> bool {
        self.instances[instance.index()].is_spooled
    }

    pub(super) fn is_disk_broken(&self) -> bool {
        self.disk.fails || self.disk.hangs
    }

    pub(super) fn has_consumers(&self) -> bool {
        let takes_messages = |entry: &Entry| entry.consumer.is_some() && self.is_spooled(entry.instance);
        self.spools.values().any(takes_messages)
    }

    pub(crate) fn find(&self, instance: Instance, folder: &str) -> Option<SpoolId> {
        self.ids.get(&(instance, folder.into())).copied()
    }

    /// The spool of a stream that has topics of these patterns. A stream with exactly these patterns comes first.
    pub(crate) fn find_stream(&self, instance: Instance, patterns: &[Pattern]) -> Option<SpoolId> {
        let is_wanted = |own: &Pattern| patterns.iter().any(|pattern| overlap(own, pattern));
        let has_topics = |entry: &Entry| {
            let is_of_stream = entry.instance == instance && entry.kind() == Some(ConsumerKind::Stream);
            is_of_stream && entry.patterns.iter().any(is_wanted)
        };
        let holding = self.holding.iter().filter_map(|id| Some((*id, self.spools.get(id)?)));
        let candidates = holding.filter(|(_, entry)| has_topics(entry));
        let (id, _) = candidates.min_by_key(|(_, entry)| entry.patterns != patterns)?;
        Some(id)
    }

    /// Whether a replay of this instance may have to read a file.
    pub(crate) fn has_files_of_streams(&self, instance: Instance) -> bool {
        let mut holding = self.holding.iter().filter_map(|id| self.spools.get(id));
        holding.any(|entry| entry.instance == instance && entry.kind() != Some(ConsumerKind::WorkGroup))
    }

    /// Finds the spool with this folder, or adds one without a consumer.
    pub(super) fn find_or_add(&mut self, instance: Instance, folder: &Arc<str>) -> SpoolId {
        let id = *self.ids.entry((instance, folder.clone())).or_insert(self.next_id);
        self.next_id += 1;
        self.spools.entry(id).or_insert_with(|| Entry {
            instance,
            folder: folder.clone(),
            consumer: None,
            patterns: Vec::new(),
            segments: VecDeque::new(),
            through: 0,
            bytes: 0,
            unwritten_bytes: 0,
            missed: 0,
            progressing: Progressing::Not,
            paced_from: 0,
        });
        id
    }

    /// Gives a consumer its spool, which takes the messages after the seq `head`. Also returns the patterns that the spool has had.
    pub(crate) fn claim(
        &mut self,
        instance: Instance,
        consumer: Consumer,
        patterns: &[Pattern],
        head: u64,
    ) -> (SpoolId, Vec<Pattern>) {
        let id = self.find_or_add(instance, &consumer.folder);
        let Some(entry) = self.spools.get_mut(&id) else {
            return (id, Vec::new());
        };
        if entry.consumer.is_none() {
            entry.through = entry.through.max(head);
            if consumer.kind == ConsumerKind::Stream {
                entry.progressing = Progressing::Steadily;
            }
        }
        entry.consumer = Some(consumer);
        self.news.has_grown = true;
        (id, std::mem::replace(&mut entry.patterns, patterns.to_vec()))
    }

    /// Deletes a spool with its files. Returns its patterns.
    pub(crate) fn delete(&mut self, id: SpoolId) -> Vec<Pattern> {
        let deleted_before = self.to_delete.len();
        self.remove_segments(id, |_| true);
        for (_, is_whole_spool) in self.to_delete.iter_mut().skip(deleted_before) {
            *is_whole_spool = true;
        }
        let Some(entry) = self.spools.remove(&id) else {
            return Vec::new();
        };
        self.ids.remove(&(entry.instance, entry.folder));
        self.to_write.remove(&id);
        entry.patterns
    }

    pub(super) fn usage(&self, entry: &Entry) -> Usage {
        let unwritten = &self.instances[entry.instance.index()].unwritten_bytes;
        let is_missing = |last: &Segment| last.content == Content::Missed && last.growing_since.is_some();
        Usage {
            bytes: entry.open_bytes(),
            total_bytes: self.total_bytes,
            unwritten: entry.unwritten_bytes,
            total_unwritten: unwritten.load(Ordering::Acquire) as u64,
            spools: self.holding.len() as u64,
            disk_bytes: self.disk.bytes,
            is_disk_broken: self.is_disk_broken(),
            is_missing: entry.segments.back().is_some_and(is_missing),
        }
    }

    pub(super) fn limits(&self, instance: Instance) -> Limits {
        self.instances[instance.index()].limits
    }

    pub(super) fn room(&self, entry: &Entry) -> Room {
        let limits = self.limits(entry.instance);
        limits.room(&self.usage(entry), entry.progressing, entry.paced_from)
    }

    pub(super) fn set_progressing(&mut self, id: SpoolId, progressing: Progressing) {
        if let Some(entry) = self.spools.get_mut(&id) {
            self.news.has_advanced |= entry.progressing != progressing;
            entry.progressing = progressing;
        }
    }

    /// Adds the newest messages of the present epoch to a spool, or only their seqs if it `misses` them.
    pub(super) fn append(&mut self, id: SpoolId, run: &Arc<Run>, misses: bool) {
        let Some(entry) = self.spools.get_mut(&id) else { return };
        let limits = self.instances[entry.instance.index()].limits;
        let content = if misses { Content::Missed } else { Content::Messages };
        let is_growing = |last: &Segment| {
            last.growing_since.is_some() && last.content == content && last.held.bytes < limits.segment_bytes()
        };
        let open_before = entry.open_bytes();
        if !entry.segments.back().is_some_and(is_growing) {
            if let Some(last) = entry.segments.back_mut() {
                last.growing_since = None;
            }
            let mut segment = Segment::new(Place::after(self.epoch, entry.through), run.last, content);
            segment.growing_since = Some(self.now);
            entry.segments.push_back(segment);
            self.holding.insert(id);
        }
        let Some(segment) = entry.segments.back_mut() else {
            return;
        };
        entry.through = run.last;
        if segment.is_done() || segment.held.messages == 0 && !misses {
            // The seqs before the run belong to other topics.
            segment.open_from = run.first;
        }
        if misses {
            segment.last = run.last;
            entry.missed += run.messages;
        } else {
            segment.push(run.clone());
            entry.bytes += run.size();
            entry.unwritten_bytes += run.size();
            self.total_bytes += run.size();
        }
        if segment.needs_write() {
            self.to_write.insert(id);
            self.news.has_work = true;
        }
        let many = limits.lead / 4;
        let has_grown = open_before == 0 || (open_before < many && entry.open_bytes() >= many);
        self.news.has_grown |= has_grown && entry.kind() == Some(ConsumerKind::Stream);
    }

    /// Puts a segment at its place, which no other segment of the spool has.
    pub(super) fn insert(&mut self, id: SpoolId, segment: Segment) {
        let Some(entry) = self.spools.get_mut(&id) else { return };
        entry.bytes += segment.held.bytes;
        entry.unwritten_bytes += segment.unwritten.iter().map(|run| run.size()).sum::<u64>();
        self.total_bytes += segment.held.bytes;
        if segment.epoch == self.epoch {
            entry.through = entry.through.max(segment.last);
        }
        if segment.needs_write() || segment.content == Content::Unfilled {
            self.to_write.insert(id);
            self.news.has_work = true;
        }
        let index = entry.index_from(segment.start());
        entry.segments.insert(index, segment);
        self.holding.insert(id);
        self.news.has_grown = true;
    }

    /// Takes runs of earlier epochs, in place of the segments of these epochs.
    pub(super) fn adopt(&mut self, id: SpoolId, runs: Vec<Arc<Run>>) {
        let epochs: BTreeSet<Epoch> = runs.iter().map(|run| run.epoch).collect();
        self.remove_segments(id, |segment| epochs.contains(&segment.epoch));
        let Some(entry) = self.spools.get(&id) else { return };
        let segment_bytes = self.limits(entry.instance).segment_bytes();
        let mut segments: Vec<Segment> = Vec::new();
        for run in runs {
            let before = segments.last().filter(|last| last.epoch == run.epoch);
            if before.is_none_or(|last| last.held.bytes >= segment_bytes) {
                let first = Place::after(run.epoch, before.map_or(run.first - 1, |last| last.last));
                segments.push(Segment::new(first, run.last, Content::Messages));
            }
            segments.last_mut().into_iter().for_each(|last| last.push(run.clone()));
        }
        segments.into_iter().for_each(|segment| self.insert(id, segment));
    }

    /// See [`Spool::release`](super::Spool::release).
    pub(super) fn release(&mut self, id: SpoolId, next_open: &dyn Fn(Place) -> Place) {
        let Some(entry) = self.spools.get_mut(&id) else { return };
        let open_before = entry.open_bytes();
        for segment in &mut entry.segments {
            let open = next_open(segment.start());
            if open.epoch > segment.epoch {
                segment.set_open_from(u64::MAX);
            } else if open.seq > segment.open_from || entry.consumer.as_ref().is_some_and(may_rewind) {
                segment.set_open_from(open.seq);
            }
        }
        self.remove_done(id);
        let Some(entry) = self.spools.get_mut(&id) else { return };
        let freed = open_before.saturating_sub(entry.open_bytes());
        if freed > 0 {
            // Publishers get half of what the stream takes, so that they go on while a large spool shrinks.
            entry.paced_from = entry.open_bytes() + freed / 2;
            self.news.has_advanced = true;
        }
    }

    /// Drops the segments that are done. The newest stays for a while: a prompt consumer would otherwise cost a file for each
    /// message.
    pub(super) fn remove_done(&mut self, id: SpoolId) {
        let is_disk_broken = self.is_disk_broken();
        let stays = |segment: &Segment| segment.growing_since.is_some() && !is_disk_broken;
        self.remove_segments(id, |segment| segment.is_done() && !stays(segment));
    }

    pub(super) fn remove_segments(&mut self, id: SpoolId, is_removed: impl Fn(&Segment) -> bool) {
        let Some(entry) = self.spools.get_mut(&id) else { return };
        entry.segments.retain(|segment| {
            if !is_removed(segment) {
                return true;
            }
            entry.bytes -= segment.held.bytes;
            entry.unwritten_bytes -= segment.unwritten.iter().map(|run| run.size()).sum::<u64>();
            self.total_bytes -= segment.held.bytes;
            if segment.file_bytes.is_some() {
                self.to_delete
                    .push((segment.file(entry.instance, &entry.folder), false));
                self.news.has_work = true;
            }
            self.news.has_advanced = true;
            false
        });
        if entry.segments.is_empty() {
            self.holding.remove(&id);
        }
    }

    /// Advances the time, and ends the segments that have been growing for long.
    pub(crate) fn tick(&mut self, now: Duration) {
        self.now = now;
        self.end_segments(|since| now >= since + SEGMENT_AGE);
    }

    /// Ends the segments of which anything is done, if they are old by the time at which they began.
    pub(super) fn end_segments(&mut self, is_old: impl Fn(Duration) -> bool) {
        let mut ended = Vec::new();
        for id in &self.holding {
            let last = self.spools.get_mut(id).and_then(|entry| entry.segments.back_mut());
            let begun = last.filter(|last| last.done.bytes > 0 || last.is_done());
            if begun.is_some_and(|last| last.growing_since.take_if(|since| is_old(*since)).is_some()) {
                ended.push(*id);
            }
        }
        ended.into_iter().for_each(|id| self.remove_done(id));
    }

    /// See [`Spool::place_after`](super::Spool::place_after).
    pub(super) fn place_after(&self, id: SpoolId, mut bytes: u64) -> Option<(Place, bool)> {
        let segments = &self.spools.get(&id)?.segments;
        let has_messages = |segment: &Segment| segment.held.bytes > 0 || segment.content == Content::Missed;
        let last = segments
            .iter()
            .rfind(|segment| !segment.is_done() && has_messages(segment))?
            .end();
        for segment in segments.iter().filter(|segment| !segment.is_done()) {
            if bytes < segment.open().bytes {
                let place = Place {
                    epoch: segment.epoch,
                    seq: segment.seq_after(bytes),
                };
                return Some((place, place == last));
            }
            bytes -= segment.open().bytes;
        }
        Some((last, true))
    }

    pub(super) fn all_figures(&self) -> Vec<SpoolFigures> {
        let used = self
            .spools
            .iter()
            .filter(|(_, entry)| entry.missed > 0 || !entry.segments.is_empty());
        used.filter_map(|(id, _)| self.figures(*id)).collect()
    }

    pub(super) fn figures(&self, id: SpoolId) -> Option<SpoolFigures> {
        let entry = self.spools.get(&id)?;
        let open = entry.segments.iter().filter(|segment| !segment.is_done());
        let unwritten = |segment: &Segment| -> u64 {
            let runs = segment.unwritten.iter().filter(|run| run.last >= segment.open_from);
            runs.map(|run| run.messages).sum()
        };
        Some(SpoolFigures {
            consumer: entry.consumer.clone()?,
            instance: entry.instance,
            messages: open.clone().map(|segment| segment.open().messages).sum(),
            bytes: entry.open_bytes(),
            unwritten: open.map(unwritten).sum(),
            used: self.limits(entry.instance).used(&self.usage(entry)),
            missed: entry.missed,
            progressing: entry.progressing,
        })
    }
}

/// A work group can begin again with messages that were done. The position of a stream only rises.
fn may_rewind(consumer: &Consumer) -> bool {
    consumer.kind == ConsumerKind::WorkGroup
}
