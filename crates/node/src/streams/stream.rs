//! One stream that this node keeps: what its readers share with the thread that appends.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use bellwether_lock::Mutex;
use bellwether_message::{Batch, Timestamp};
use bellwether_store::{Journal, Row, StreamLog, StreamTopics};
use bellwether_streams::{Definition, Newest, Purge, Removed, StreamId, StreamName, StreamSettings, Usage};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::copies::Copying;
use super::exchange::Exchange;
use super::home::{Home, Surroundings};
use super::queue::Queue;
use super::reading::Bookmarks;
use super::removing::Snapshot;
use super::writer::Writer;
use super::{StreamError, StreamFigures, TooFewCopies};

/// Rows of the index in memory from which on they are written. A row takes some 100 bytes.
pub(super) const WRITTEN_ROWS: usize = 65_536;
/// Maximum number of rows that may be in memory while others are being written. Then appending waits for that.
const MAX_UNWRITTEN: usize = 262_144;
/// Size in bytes of the newest messages that are kept in memory for readers, until the stream is idle.
const TAIL_BYTES: usize = 256 * 1024;

/// A stream.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(super) id: StreamId,
    pub(super) log: StreamLog,
    pub(super) topics: StreamTopics,
    pub(super) home: Weak<Home>,
    pub(super) node: Arc<Surroundings>,
    /// The purges on disk. `None` once the stream has ended.
    pub(super) journal: Mutex<Option<Journal>>,
    state: Mutex<State>,
    pub(super) queue: Mutex<Queue>,
    /// Locked by the thread that serves the queue.
    pub(super) writer: Mutex<Writer>,
    pub(super) stored: watch::Sender<Stored>,
    /// When the next message expires.
    pub(super) next_expiry: watch::Sender<Option<Timestamp>>,
    pub(super) exchange: Exchange,
    pub(super) copying: Copying,
    pub(super) bookmarks: Mutex<Bookmarks>,
    /// Whether its tasks are started.
    pub(super) is_started: AtomicBool,
}

/// How far a stream is stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Stored {
    /// Number of the last message that can be read.
    pub(super) last: u64,
    /// Whether nothing will follow here, because the stream is deleted or has moved, or the node stops.
    pub(super) has_ended: bool,
    /// Whether its home is another node that does not answer.
    pub(super) is_away: bool,
}

/// What changes with each message. Locked for lines, never while a
/// file is read.
#[derive(Debug)]
pub(super) struct State {
    pub(super) settings: Arc<StreamSettings>,
    pub(super) removed: Removed,
    pub(super) usage: Usage,
    /// Number of the last message.
    pub(super) last: u64,
    /// Number of purges that were stored.
    pub(super) purges: u64,
    /// The last ones of these, for the copies.
    pub(super) recent_purges: VecDeque<Purge>,
    /// The number up to which everything is removed, as it was stored last.
    pub(super) noted: u64,
    /// The newest messages.
    pub(super) tail: VecDeque<Batch>,
    pub(super) tail_bytes: usize,
}

impl Stream {
    pub(super) fn new(
        definition: &Definition,
        (log, topics): (StreamLog, StreamTopics),
        home: &Arc<Home>,
        (journal, exchange): (Journal, Exchange),
        state: State,
        writer: Writer,
    ) -> Self {
        let stored = Stored {
            last: state.last,
            ..Stored::default()
        };
        Self {
            id: definition.id,
            log,
            topics,
            home: Arc::downgrade(home),
            node: home.surroundings().clone(),
            journal: Mutex::new(Some(journal)),
            state: Mutex::new(state),
            queue: Mutex::default(),
            writer: Mutex::new(writer),
            stored: watch::Sender::new(stored),
            next_expiry: watch::Sender::new(None),
            exchange,
            copying: Copying::new(definition.clone()),
            bookmarks: Mutex::default(),
            is_started: AtomicBool::new(false),
        }
    }

    /// Changes if an older stream of the same name is found.
    pub(super) fn name(&self) -> StreamName {
        self.copying.definition.borrow().name.clone()
    }

    /// Takes a definition that this node has stored, if it follows the present one in the same term.
    pub(super) fn on_definition(&self, next: &Definition) {
        let applies = |known: &Definition| next.has_term_of(known) && next.change == known.change + 1;
        if applies(&self.copying.definition.borrow()) && next.settings.is_some() {
            self.copying.definition.send_replace(next.clone());
            self.copying.written.send_modify(|written| written.change = next.change);
        }
    }

    /// Waits until no other thread changes the files of the stream, and allows no further change: the next start may open
    /// them.
    pub(super) fn end_files(&self) {
        self.topics.end();
        self.log.close_files();
        *self.journal.lock() = None;
    }

    /// Reads or changes the state.
    pub(super) fn with_state<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut self.state.lock())
    }

    pub(super) fn settings(&self) -> Arc<StreamSettings> {
        self.with_state(|state| state.settings.clone())
    }

    pub(super) fn figures(&self) -> StreamFigures {
        let (file_bytes, missing_copies) = (self.log.bytes(), self.copying.missing());
        self.with_state(|state| StreamFigures {
            messages: state.usage.messages,
            bytes: state.usage.bytes,
            first: state.removed.through() + 1,
            last: state.last,
            file_bytes,
            missing_copies,
        })
    }

    /// The newest message of a topic. Its version is that of the last one, also if that was removed alone.
    pub(super) fn newest(&self, topic: &str) -> io::Result<Newest> {
        let through = self.with_state(|state| state.removed.through_of(topic));
        let last = self.topics.newest(topic)?.filter(|row| row.number > through);
        let Some(last) = last else {
            return Ok(Newest::default());
        };
        Ok(Newest {
            number: self.newest_kept(topic, last)?.map_or(0, |row| row.number),
            version: last.version,
        })
    }

    /// The newest message of a topic that is not removed. `last` is the last one of the topic.
    pub(super) fn newest_kept(&self, topic: &str, last: Row) -> io::Result<Option<Row>> {
        let limit = self.settings().max_messages_per_topic.unwrap_or(u64::MAX);
        let mut row = Some(last);
        while let Some(candidate) = row {
            let (is_removed, removed_from) = self.with_state(|state| {
                let removed = &state.removed;
                let is_removed = removed.has(topic, candidate.number);
                // Otherwise it was removed with all before it.
                let is_alone = removed.through_of(topic) < candidate.number;
                let first = removed.single().first_of(candidate.number).filter(|_| is_alone);
                (is_removed, first)
            });
            if last.version.saturating_sub(candidate.version) >= limit {
                return Ok(None);
            }
            if !is_removed {
                return Ok(row);
            }
            row = match removed_from {
                Some(first) => self.topics.newest_before(topic, first)?,
                None => None,
            };
        }
        Ok(None)
    }

    /// Whether a message is neither purged nor replaced by newer ones on its topic.
    pub(super) fn has(&self, topic: &str, number: u64, version: u64) -> io::Result<bool> {
        let (is_removed, limit) = self.with_state(|state| {
            let is_removed = state.removed.has(topic, number);
            (is_removed, state.settings.max_messages_per_topic)
        });
        match limit {
            Some(limit) if !is_removed => Ok(self.newest(topic)?.version < version.saturating_add(limit)),
            _ => Ok(!is_removed),
        }
    }

    /// Adds a stored message, with its row of the index.
    pub(super) fn add(&self, topic: &str, row: Row) -> io::Result<()> {
        let limit = self.settings().max_messages_per_topic.unwrap_or(u64::MAX);
        let replaced = match row.version.checked_sub(limit).filter(|version| *version > 0) {
            Some(version) => self.topics.find_version(topic, version, limit)?,
            None => None,
        };
        self.with_state(|state| {
            if let Some(replaced) = replaced.filter(|replaced| !state.removed.has(topic, replaced.number)) {
                state.usage.remove(replaced.bytes.into());
            }
            self.topics.add(topic, row);
            if !state.removed.has(topic, row.number) {
                state.usage.add(row.bytes.into());
            }
            state.last = row.number;
        });
        Ok(())
    }

    /// Writes new rows of the index once there are many, on another thread. If that falls behind, waits for it.
    ///
    /// # Errors
    /// The index cannot be written, and there are too many rows in memory.
    pub(super) fn write_rows(self: &Arc<Self>) -> io::Result<()> {
        let (rows, is_writing) = self.topics.unwritten();
        if rows >= MAX_UNWRITTEN {
            self.topics.write()?;
        } else if rows < WRITTEN_ROWS || is_writing {
            return Ok(());
        }
        self.freeze();
        let this = self.clone();
        let write = move || {
            // The stream may have ended meanwhile.
            if let Err(err) = this.write_frozen()
                && err.kind() != io::ErrorKind::Interrupted
            {
                tracing::warn!(stream = %this.name(), %err, "the index of a stream cannot be written, and stays in memory");
            }
        };
        match self.node.disk.may_block() {
            true => drop(spawn_blocking(write)),
            false => write(),
        }
        Ok(())
    }

    /// Passes the new rows to the next write of the index.
    pub(super) fn freeze(&self) {
        self.with_state(|state| {
            // Numbers can always be encoded.
            let snapshot = serde_json::to_vec(&state.snapshot()).unwrap_or_default();
            self.topics.freeze(state.last, snapshot)
        });
    }

    pub(super) fn write_frozen(&self) -> io::Result<()> {
        self.topics.write()?;
        self.topics.merge(self.with_state(|state| state.removed.through()))
    }

    /// Removes what exceeds a limit.
    pub(super) fn apply_limits(self: &Arc<Self>) {
        self.writer.lock().apply_limits(self);
    }

    /// Why the stream has dropped a request.
    pub(super) fn gone(&self) -> StreamError {
        let home = self.home.upgrade();
        home.map_or(StreamError::Stopping, |home| home.gone(self.id, &self.name()))
    }

    pub(super) fn too_few_copies(&self, may_be_stored: bool) -> TooFewCopies {
        let needed = self.copying.definition.borrow().copies().div_ceil(2).max(1);
        TooFewCopies {
            name: self.name(),
            current: self.copying.complete(),
            needed,
            may_be_stored,
        }
    }

    pub(super) fn storage_error(&self, source: io::Error) -> StreamError {
        StreamError::Storage {
            name: self.name(),
            source,
        }
    }
}

impl State {
    /// Continues from a known state.
    pub(super) fn new(settings: StreamSettings, removed: Removed, known: Snapshot) -> Self {
        Self {
            settings: Arc::new(settings),
            removed,
            usage: known.usage,
            last: known.last,
            purges: known.purges,
            recent_purges: VecDeque::new(),
            noted: known.removed,
            tail: VecDeque::new(),
            tail_bytes: 0,
        }
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        Snapshot {
            last: self.last,
            removed: self.removed.through(),
            purges: self.purges,
            usage: self.usage,
        }
    }

    /// Keeps the newest messages for readers that follow.
    pub(super) fn keep(&mut self, batches: Vec<Batch>) {
        for batch in batches {
            self.tail_bytes += batch.piece().bytes;
            self.tail.push_back(batch);
        }
        while self.tail_bytes > TAIL_BYTES
            && let Some(oldest) = self.tail.pop_front()
        {
            self.tail_bytes -= oldest.piece().bytes;
        }
    }

    /// Frees the memory of an idle stream.
    pub(super) fn drop_tail(&mut self) {
        (self.tail, self.tail_bytes) = (VecDeque::new(), 0);
        self.recent_purges = VecDeque::new();
    }
}
