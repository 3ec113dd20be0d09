//! Removes messages from a stream, by purges and by limits, and stores what was removed.

use std::collections::{HashSet, VecDeque};
use std::io;
use std::sync::Arc;

use bellwether_message::Timestamp;
use bellwether_message::bucket::sets_value;
use bellwether_store::states::StateFolder;
use bellwether_store::{Journal, Retention, StreamLog, StreamScan};
use bellwether_streams::{Purge, Removed, StreamId, StreamSettings, Usage, WhenFull};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::expiry::MAX_MARKERS;
use super::home::Surroundings;
use super::queue::Request;
use super::reading::{literal_beginning, version_of};
use super::stream::{State, Stream};
use super::writer::Writer;
use super::{PurgeError, SetStreamError};

/// Rows of a topic that are read together.
const ROWS_AT_ONCE: usize = 1_024;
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
    pub(super) fn read_all(node: &Surroundings, id: StreamId) -> io::Result<(Journal, Removed, Option<Snapshot>)> {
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

    /// Stores a purge, and then removes the messages. `purged` is how many there are.
    fn remove(&self, purge: Purge, purged: Usage) -> io::Result<()> {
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
        then.purges += 1;
        then.usage = then.usage.without(purged);
        if purge.pattern.is_none() && purge.from.is_none() {
            then.removed = then.removed.max(purge.through);
        }
        purges.push(purge.clone());
        StoredPurge::write(journal, then, |_| purges)?;
        self.with_state(|state| {
            if state.recent_purges.len() == RECENT_PURGES {
                state.recent_purges.pop_front();
            }
            state.recent_purges.push_back(purge.clone());
            state.removed.add(purge);
            (state.purges, state.noted) = (then.purges, then.removed);
            state.usage = state.usage.without(purged);
        });
        self.copying.written.send_modify(|written| written.purges = then.purges);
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
            true => self.remove(purge, Usage::default()),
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
        while self.log.oldest_file().is_some_and(|(_, last)| last <= noted) {
            self.log.delete_oldest_file()?;
        }
        Ok(())
    }
}

impl Writer {
    /// Removes the oldest messages as long as a limit is exceeded.
    pub(super) fn apply_limits(&mut self, stream: &Arc<Stream>) {
        // The log has messages then that do not count yet.
        if self.uncopied.is_some() {
            return;
        }
        if let Err(err) = self.remove_oldest(stream) {
            tracing::warn!(stream = %stream.name(), %err, "the oldest messages of a stream cannot be read, and are not removed");
        }
    }

    fn remove_oldest(&mut self, stream: &Arc<Stream>) -> io::Result<()> {
        let settings = stream.settings();
        let now = stream.node.broker.timestamp();
        let max_age = settings.max_age.map(|age| {
            let retention = Retention {
                bytes: u64::MAX,
                age,
                messages: 0,
            };
            self.clock.limits(retention, now).age
        });
        loop {
            let (usage, removed) = stream.with_state(|state| (state.usage, state.removed.through()));
            let is_over = usage.exceeds(&settings).is_some() && settings.when_full == WhenFull::RemoveOldest;
            if !is_over && max_age.is_none() {
                return Ok(());
            }
            let Some(oldest) = self.oldest.first(&stream.log, removed)? else {
                return Ok(());
            };
            let is_too_old = max_age.is_some_and(|age| now.since(oldest.time) > age);
            if !is_over && (!is_too_old || self.markers.len() >= MAX_MARKERS) {
                return Ok(());
            }
            let is_counted = stream.has(&oldest.topic, oldest.number, oldest.version)?;
            stream.with_state(|state| {
                if is_counted {
                    state.usage.remove(oldest.bytes);
                }
                state.removed.add(Purge {
                    pattern: None,
                    from: None,
                    through: oldest.number,
                });
            });
            if is_counted && is_too_old && oldest.sets_value {
                let topic = oldest.topic.clone();
                self.on_too_old(stream, &topic)?;
            }
        }
    }

    /// Removes messages for good. Returns their number.
    pub(super) fn purge(&mut self, stream: &Arc<Stream>, purge: Purge) -> Result<u64, PurgeError> {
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
        stream.remove(purge, purged).map_err(storage)?;
        let is_empty = stream.with_state(|state| state.usage.messages == 0 && state.last > 0) && !is_single;
        if is_empty {
            self.delete_all(stream, last).map_err(storage)?;
        }
        stream.node.on_stored();
        // Work groups have read some of them.
        stream.stored.send_modify(|_| {});
        Ok(purged.messages)
    }

    /// Deletes all files of a stream without messages. The number of the last one is kept with the purges.
    fn delete_all(&mut self, stream: &Arc<Stream>, last: u64) -> io::Result<()> {
        let all = Purge {
            pattern: None,
            from: None,
            through: last,
        };
        stream.remove(all, Usage::default())?;
        stream.with_state(State::drop_tail);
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

    /// Changes the settings, except those that cannot be changed.
    pub(super) fn change(&mut self, stream: &Arc<Stream>, settings: StreamSettings) -> Result<(), SetStreamError> {
        let before = stream.settings();
        let storage = |err| stream.storage_error(err);
        stream.note_removed().map_err(storage)?;
        if let Some(limit) = settings.max_messages_per_topic
            && before.max_messages_per_topic != Some(limit)
        {
            let replaced = self.count_above(stream, limit).map_err(storage)?;
            stream.with_state(|state| state.usage = state.usage.without(replaced));
        }
        stream.with_state(|state| state.settings = Arc::new(settings));
        self.remove_expired(stream);
        stream.exchange.settings.send_replace(stream.node.broker.timestamp());
        stream.node.on_stored();
        self.apply_limits(stream);
        Ok(())
    }

    /// Counts the messages that a lower limit for each topic removes.
    fn count_above(&self, stream: &Arc<Stream>, limit: u64) -> io::Result<Usage> {
        let (mut usage, mut topics) = (Usage::default(), Vec::new());
        stream.topics.for_each_topic("", |topic, newest| {
            if newest.version > limit {
                topics.push((Box::<str>::from(topic), newest.version - limit));
            }
        })?;
        for (topic, through) in topics {
            let mut after = 0;
            'topic: loop {
                let rows = stream.topics.rows(&topic, after, ROWS_AT_ONCE)?;
                let Some(last) = rows.last() else { break };
                after = last.number;
                for row in rows {
                    let is_removed = stream.with_state(|state| state.removed.has(&topic, row.number));
                    if !is_removed && row.version > through {
                        break 'topic;
                    }
                    if !is_removed && stream.has(&topic, row.number, row.version)? {
                        usage.add(row.bytes.into());
                    }
                }
            }
        }
        Ok(usage)
    }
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
