//! Removes messages from a stream, by purges and by limits, and stores what was removed.

use std::collections::{HashSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::bucket::sets_value;
use bellwether_message::{Timestamp, Topic};
use bellwether_store::states::StateFolder;
use bellwether_store::{Journal, Retention, StreamLog, StreamScan};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::PurgeError;
use super::context::NodeContext;
use super::expiry::{AGAIN_AFTER, MAX_MARKERS, MAX_PAUSE};
use super::queue::Request;
use super::reading::{literal_beginning, version_of};
use super::stream::{State, Stream};
use super::writer::Writer;
use crate::rules::replication::Event;
use crate::rules::{Protected, Purge, Removed, StreamId, Usage, WhenFull};

/// Rows of a topic that are read together.
pub(super) const ROWS_AT_ONCE: usize = 1_024;
/// Number of purges that are kept for the copies. One that is further behind is sent everything that is removed.
const RECENT_PURGES: usize = 1_024;

/// The state of a stream at one moment, as JSON. It is written with the rows of the index, and with each purge. What was
/// appended later is read from the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Snapshot {
    /// Number of the last message.
    pub(super) last: u64,
    /// Everything up to this number was removed.
    pub(super) removed: u64,
    /// Number of purges that were stored before.
    pub(super) purges: u64,
    /// Number and size of the messages that are not removed.
    #[serde(flatten)]
    pub(super) usage: Usage,
}

/// A purge on disk, in `streams/NODE/purges/ID-N.journal`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredPurge {
    #[serde(flatten)]
    pub(super) purge: Purge,
    /// The state after it.
    pub(super) then: Snapshot,
}

impl StoredPurge {
    /// Reads what is removed from a stream, and its state after the last purge.
    pub(super) fn read_all(node: &NodeContext, id: StreamId) -> io::Result<(Journal, Removed, Option<Snapshot>)> {
        let understand = |record: &[u8]| serde_json::from_slice::<Self>(record).ok();
        let folder = StateFolder::purges(&node.folder);
        let (journal, purges) = Journal::open_if_there(node.disk.clone(), folder, &id.to_string(), understand)?;
        let then = purges.iter().map(|stored| stored.then).max_by_key(|then| then.purges);
        let mut removed = Removed::default();
        purges.into_iter().for_each(|stored| removed.add(stored.purge));
        Ok((journal, removed, then))
    }

    /// Writes and syncs purges. `purges` returns the new ones, or all if it is passed `true`.
    pub(super) fn write(
        journal: &mut Journal,
        then: Snapshot,
        purges: impl FnOnce(bool) -> Vec<Purge>,
    ) -> io::Result<()> {
        let purges = purges(journal.wants_rewrite()).into_iter();
        journal.store(purges.filter_map(|purge| serde_json::to_vec(&Self { purge, then }).ok()))
    }
}

impl State {
    /// The purges for a copy that has the first `known` ones, or none. Also returns the number of all.
    pub(super) fn purges_since(&self, known: Option<u64>) -> (Vec<Purge>, u64) {
        let missing = known.map(|known| (self.purges - known) as usize);
        let purges = match missing.and_then(|missing| self.recent_purges.len().checked_sub(missing)) {
            Some(first) => self.recent_purges.range(first..).cloned().collect(),
            None => self.removed.purges().collect(),
        };
        (purges, self.purges)
    }
}

impl Stream {
    /// Removes messages for good. Returns their number.
    pub(super) async fn purge(self: &Arc<Self>, purge: Purge) -> Result<u64, PurgeError> {
        let (answer, answered) = oneshot::channel();
        self.ask(Request::Purge(purge, answer));
        answered.await.unwrap_or_else(|_| Err(self.gone().into()))
    }

    /// Stores purges, and then removes the messages. `purged` is how many there are.
    pub(super) fn remove(&self, new: Vec<Purge>, purged: Usage) -> io::Result<()> {
        if new.is_empty() {
            return Ok(());
        }
        // Locked until the purge has its effect, so that the next one has the right state.
        let mut journal = self.journal.lock();
        let journal = journal
            .as_mut()
            .ok_or_else(|| io::Error::other("the stream has ended"))?;
        let (mut then, mut purges) = self.with_state(|state| {
            let known: Vec<Purge> = match journal.wants_rewrite() {
                true => state.removed.purges().collect(),
                false => Vec::new(),
            };
            (state.snapshot(), known)
        });
        then.purges += new.len() as u64;
        then.usage = then.usage.without(purged);
        let of_all = new
            .iter()
            .filter(|purge| purge.pattern.is_none() && purge.from.is_none());
        then.removed = of_all.fold(then.removed, |removed, purge| removed.max(purge.through));
        purges.extend(new.iter().cloned());
        StoredPurge::write(journal, then, |_| purges)?;
        self.with_state(|state| {
            for purge in new.iter().cloned() {
                if state.recent_purges.len() == RECENT_PURGES {
                    state.recent_purges.pop_front();
                }
                state.recent_purges.push_back(purge.clone());
                state.remove(purge);
            }
            (state.purges, state.noted) = (then.purges, then.removed);
            state.usage = state.usage.without(purged);
        });
        self.copying.on(Event::Purged(then.purges));
        self.watches.on_removed(&new);
        Ok(())
    }

    /// Stores what limits have removed. Otherwise it could be there again after a crash.
    pub(super) fn note_removed(&self) -> io::Result<()> {
        let (through, noted) = self.with_state(|state| (state.removed.through(), state.noted));
        let purge = Purge {
            pattern: None,
            from: None,
            through,
        };
        match through > noted {
            true => self.remove(vec![purge], Usage::default()),
            false => Ok(()),
        }
    }

    /// Stores what limits have removed, and deletes the oldest files if all of their messages are removed.
    pub(super) fn delete_old_files(&self) -> io::Result<()> {
        if self.is_ending() {
            return Ok(());
        }
        self.note_removed()?;
        let noted = self.with_state(|state| state.noted);
        while let Some((_, last)) = self.log.oldest_file().filter(|(_, last)| *last <= noted) {
            self.with_state(|state| state.note_deleted(last));
            self.log.delete_oldest_file()?;
        }
        Ok(())
    }
}

impl Writer {
    /// Removes the oldest messages as long as a limit is exceeded, and has that done again when the next one is too old.
    pub(super) fn apply_limits(&mut self, stream: &Arc<Stream>) {
        let (protections, ages) = stream.with_state(|state| (state.protections, state.ages));
        if protections.is_sealed {
            return;
        }
        let now = stream.node.broker.timestamp();
        let next = match self.awaiting_copies {
            // The log has messages that do not count yet.
            Some(_) => Some(now.after(AGAIN_AFTER)),
            None => self.remove_oldest(stream, now).unwrap_or_else(|err| {
                tracing::warn!(stream = %stream.name(), %err, "the oldest messages of a stream cannot be read, and are not removed");
                Some(now.after(MAX_PAUSE))
            }),
        };
        if let Some(next) = next.filter(|_| ages.max_age.is_some()) {
            stream.expire_by(next);
        }
    }

    /// Returns when there is more to do for `max_age`.
    fn remove_oldest(&mut self, stream: &Arc<Stream>, now: Timestamp) -> io::Result<Option<Timestamp>> {
        let mut cut = Cut::default();
        let next = self.find_cut(stream, now, &mut cut);
        // Also after an error: these messages are not read again.
        if let Some(through) = cut.through {
            stream.with_state(|state| {
                state.usage = state.usage.without(cut.usage);
                let (pattern, from) = (None, None);
                state.remove(Purge { pattern, from, through });
            });
            stream.node.on_stored();
        }
        for topic in cut.aged {
            self.on_too_old(stream, topic, |ages| ages.marker_by_max_age)?;
        }
        Ok(if self.markers.is_empty() { next? } else { Some(now) })
    }

    /// Finds the messages that exceed a limit. Returns when the next one is too old.
    fn find_cut(&mut self, stream: &Stream, now: Timestamp, cut: &mut Cut) -> io::Result<Option<Timestamp>> {
        let moment = stream.moment();
        let (settings, ages) = (&moment.settings, moment.ages);
        let age_limit = ages.max_age.map(|age| self.age_limit(stream, age, now));
        loop {
            let left = moment.usage.without(cut.usage);
            let is_over = left.exceeds(settings).is_some() && settings.when_full == WhenFull::RemoveOldest;
            if !is_over && age_limit.is_none() {
                return Ok(None);
            }
            let removed = cut.through.unwrap_or(moment.removed.through());
            let Some(oldest) = self.oldest.first(&stream.log, removed)? else {
                return Ok(None);
            };
            let is_too_old = age_limit.is_some_and(|age| now.since(oldest.time) >= age);
            if !is_over && !is_too_old {
                // While the clock is doubted, its time may have passed.
                let due = ages.max_age.map(|age| oldest.time.after(age));
                return Ok(due.map(|due| if due > now { due } else { now.after(AGAIN_AFTER) }));
            }
            if !is_over && self.markers.len() + cut.aged.len() >= MAX_MARKERS {
                return Ok(Some(now));
            }
            if moment.has(&oldest.topic, oldest.number, oldest.version)? {
                cut.usage.add(oldest.bytes);
                let is_told = is_too_old && oldest.sets_value && ages.marker_by_max_age.is_some();
                if is_told && moment.newest(&oldest.topic)?.number == oldest.number {
                    cut.aged.extend(Topic::new(&oldest.topic));
                }
            }
            cut.through = Some(oldest.number);
        }
    }

    /// The age at which messages are removed: `max_age`, or more while the wall clock may be wrong.
    fn age_limit(&mut self, stream: &Stream, max_age: Duration, now: Timestamp) -> Duration {
        let retention = Retention {
            bytes: u64::MAX,
            age: max_age,
            messages: 0,
        };
        let cautious = self.clock.limits(retention, now).age;
        match self.steady_clock.is_steady(stream.node.uptime(), now, max_age) {
            true => max_age,
            false => cautious,
        }
    }

    /// Removes messages for good. Returns their number.
    pub(super) fn purge(&mut self, stream: &Arc<Stream>, purge: Purge) -> Result<u64, PurgeError> {
        if stream.with_state(|state| state.protections.is_sealed) {
            return Err(stream.refusal(Protected::Sealed).into());
        }
        let last = stream.with_state(|state| {
            state.removed.check(&purge)?;
            Ok::<_, PurgeError>(state.last)
        })?;
        let purge = Purge {
            through: purge.through.min(last),
            ..purge
        };
        let storage = |err| PurgeError::Stream(stream.storage_error(err));
        let purged = self.count(stream, &purge).map_err(storage)?;
        // Work groups remove one message after the other. The files also show how far the topics were captured.
        let is_single = purge.from.is_some();
        stream.remove(vec![purge], purged).map_err(storage)?;
        let is_empty = stream.with_state(|state| state.usage.messages == 0 && state.last > 0) && !is_single;
        if is_empty {
            self.delete_all(stream, last).map_err(storage)?;
        }
        stream.node.on_stored();
        Ok(purged.messages)
    }

    /// Deletes all files of a stream without messages. The number of the last one is kept with the purges.
    fn delete_all(&mut self, stream: &Arc<Stream>, last: u64) -> io::Result<()> {
        let all = Purge {
            pattern: None,
            from: None,
            through: last,
        };
        stream.remove(vec![all], Usage::default())?;
        stream.with_state(|state| {
            state.drop_tail();
            state.note_deleted(last);
        });
        self.log.delete_files()?;
        stream.topics.clear(last + 1)
    }

    /// Counts the messages that a purge removes.
    fn count(&self, stream: &Arc<Stream>, purge: &Purge) -> io::Result<Usage> {
        let mut usage = Usage::default();
        let (all, last) = stream.with_state(|state| (state.usage, state.last));
        if let Some(from) = purge.from {
            let mut scan = stream.scan(from)?;
            while scan.next_number() <= purge.through
                && let Some(part) = scan.next_part()?
            {
                let messages = part.messages.iter();
                for (message, place) in messages.filter(|(message, _)| message.seq() <= purge.through) {
                    if stream.has(message.topic(), message.seq(), version_of(message))? {
                        usage.add(place.bytes.into());
                    }
                }
            }
            stream.remember(&scan);
            return Ok(usage);
        }
        let Some(pattern) = &purge.pattern else {
            if purge.through >= last {
                return Ok(all);
            }
            // Those that stay are perhaps more, but they are not read for each purge of the oldest.
            let removed = stream.with_state(|state| state.removed.through());
            let (mut oldest, mut through) = (Oldest::default(), removed);
            while let Some(first) = oldest.first(&stream.log, through)?
                && first.number <= purge.through
            {
                through = first.number;
                if stream.has(&first.topic, first.number, first.version)? {
                    usage.add(first.bytes);
                }
            }
            return Ok(usage);
        };
        let mut topics = HashSet::new();
        stream
            .topics
            .for_each_topic(literal_beginning(pattern.as_str()), |topic, _| {
                if pattern.matches(topic) {
                    topics.insert(Box::<str>::from(topic));
                }
            })?;
        for topic in topics {
            let mut after = 0;
            loop {
                let rows = stream.topics.rows(&topic, after, ROWS_AT_ONCE)?;
                let Some(last) = rows.last() else { break };
                after = last.number;
                for row in rows.iter().filter(|row| row.number <= purge.through) {
                    if stream.has(&topic, row.number, row.version)? {
                        usage.add(row.bytes.into());
                    }
                }
                if after >= purge.through {
                    break;
                }
            }
        }
        Ok(usage)
    }
}

/// The oldest messages, which limits remove together.
#[derive(Debug, Default)]
struct Cut {
    /// Number of the last one.
    through: Option<u64>,
    /// Those that were not removed before.
    usage: Usage,
    /// Topics that become empty by age.
    aged: Vec<Topic>,
}

/// Reads a stream from its oldest message on, a part at a time. It has up to the messages of one stored group in memory.
#[derive(Debug, Default)]
pub(super) struct Oldest {
    scan: Option<StreamScan>,
    ready: VecDeque<OldMessage>,
}

/// What limits need to know of a message.
#[derive(Debug)]
struct OldMessage {
    number: u64,
    topic: Box<str>,
    version: u64,
    bytes: u64,
    time: Timestamp,
    /// False for a marker, and for the removal of a key.
    sets_value: bool,
}

impl Oldest {
    /// Returns the first message after `removed`, the number up to which everything is removed. `None` if there is none.
    fn first(&mut self, log: &StreamLog, removed: u64) -> io::Result<Option<&OldMessage>> {
        loop {
            while self.ready.front().is_some_and(|first| first.number <= removed) {
                self.ready.pop_front();
            }
            if !self.ready.is_empty() {
                return Ok(self.ready.front());
            }
            // After a purge, it would read everything that is removed.
            let scan = self.scan.take().filter(|scan| scan.next_number() > removed);
            let scan = self
                .scan
                .insert(scan.unwrap_or_else(|| StreamScan::new(log.clone(), removed + 1)));
            let Some(part) = scan.next_part()? else {
                return Ok(None);
            };
            let messages = part.messages.into_iter().map(|(envelope, place)| OldMessage {
                number: envelope.seq(),
                topic: envelope.topic().into(),
                version: version_of(&envelope),
                bytes: place.bytes.into(),
                time: envelope.timestamp(),
                sets_value: sets_value(envelope.head().headers()),
            });
            self.ready.extend(messages);
        }
    }
}
