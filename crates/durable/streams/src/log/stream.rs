//! One stream that this node keeps: what its readers share with the thread that appends.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::{Batch, Epoch, HeldMessages, Timestamp};
use bellwether_store::{Journal, StreamLog, StreamTopics};
use tokio::sync::watch;

use super::bridge::Bridge;
use super::claim::Claim;
use super::copying::Copying;
use super::damage::{Damage, lost_messages};
use super::present::Unconfirmed;
use super::queue::Queue;
use super::reading::{Bookmarks, Listings};
use super::removing::Snapshot;
use super::rewriting::Rewriting;
use super::selections::Selections;
use super::watches::Watches;
use super::writer::Writer;
use crate::context::NodeContext;
use crate::directory::Directory;
use crate::requests::{StreamError, StreamFigures, TooFewCopies};
use crate::rules::{
    Ages, Definition, EarlierClocks, Lineage, LogOutline, Protections, Purge, Ranges, Removed, StreamId, StreamName,
    StreamSettings, Usage,
};

/// Size in bytes of the newest messages that are kept in memory for readers, until the stream is idle.
const TAIL_BYTES: usize = 256 * 1024;

/// A stream.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) id: StreamId,
    /// What readers get with their pages.
    pub(crate) lineage: Lineage,
    /// The epochs of the log when it was opened, and the present one, each with its first number.
    pub(super) epochs: Vec<(Epoch, u64)>,
    pub(crate) log: StreamLog,
    pub(crate) topics: StreamTopics,
    pub(crate) directory: Arc<Directory>,
    pub(crate) node: Arc<NodeContext>,
    /// The purges on disk. `None` once the stream has ended.
    pub(super) journal: Mutex<Option<Journal>>,
    state: Mutex<State>,
    pub(super) queue: Mutex<Queue>,
    /// Locked by the thread that serves the queue.
    pub(crate) writer: Mutex<Writer>,
    pub(crate) stored: watch::Sender<Stored>,
    /// The readers that wait for some topics only, and the work groups.
    pub(crate) watches: Watches,
    /// When the next message expires.
    pub(super) next_expiry: watch::Sender<Option<Timestamp>>,
    pub(crate) bridge: Bridge,
    pub(crate) copying: Arc<Copying>,
    pub(super) bookmarks: Mutex<Bookmarks>,
    pub(super) held: Mutex<HeldMessages>,
    /// Shared by all streams of the node.
    pub(super) listings: Arc<Listings>,
    pub(crate) rewriting: Rewriting,
    pub(crate) damage: Damage,
    /// Set by the writer: the idempotency keys of the messages from this number on still count.
    pub(super) keys_from: AtomicU64,
    /// Keeps the files from being opened as a copy, until the stream has ended.
    pub(crate) claim: Mutex<Option<Claim>>,
    /// Whether its tasks are started.
    pub(crate) is_started: AtomicBool,
    /// Uptime of the node when the stream was opened.
    pub(crate) opened_at: Duration,
}

/// The open files of a stream, and what was read from them.
pub(super) struct Opened {
    pub(super) log: StreamLog,
    pub(super) topics: StreamTopics,
    /// The purges.
    pub(super) journal: Journal,
    pub(super) bridge: Bridge,
    pub(super) state: State,
    pub(super) writer: Writer,
    /// The epoch in which messages are appended from now on.
    pub(super) epoch: Epoch,
    /// The first number of that epoch.
    pub(super) first: u64,
}

/// How far a stream is stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Stored {
    /// Number of the last message that can be read.
    pub(crate) last: u64,
    /// Whether nothing will follow here, because the stream is deleted or has moved, or the node stops.
    pub(crate) has_ended: bool,
    /// Whether its home is another node that does not answer.
    pub(crate) is_away: bool,
}

/// What changes with each message. Locked only briefly, never while a file is read.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) settings: Arc<StreamSettings>,
    /// Derived from the settings.
    pub(crate) protections: Protections,
    /// Derived from the settings.
    pub(crate) ages: Ages,
    /// Shared with the reads that are under way.
    pub(crate) removed: Arc<Removed>,
    pub(crate) usage: Usage,
    /// Number of the last message.
    pub(crate) last: u64,
    /// `last` and `usage` before the messages that are being added to the index: readers see all of these or none.
    pub(super) before_batch: Option<(u64, Usage)>,
    /// Files and rows of the index may be deleted up to this number.
    pub(super) deleted: u64,
    /// Number of purges that were stored.
    pub(crate) purges: u64,
    /// The last ones of these, for the copies.
    pub(super) recent_purges: VecDeque<Purge>,
    /// The number up to which everything is removed, as it was stored last.
    pub(super) noted: u64,
    /// Files with these numbers may have payloads that have to be erased.
    pub(super) dirty: Ranges,
    /// Whether messages were removed and none was ever erased: a released version may have purged them.
    pub(super) has_old_purges: bool,
    /// Number of passes that have begun. A read during which it changes may lack messages.
    pub(super) passes: u64,
    /// Files and index may lack what was removed or replaced up to this number.
    pub(crate) rewritten: u64,
    /// When a page of a listing was last read, which needs replaced messages for its next page.
    pub(super) listed_at: Option<Duration>,
    /// Damaged messages that the index lacks.
    pub(crate) blind: Ranges,
    /// Whether a write has failed in such a way that the stream has to be opened again.
    pub(super) has_failed: bool,
    /// The numbers of the messages that reads with wildcards select.
    pub(super) selections: Selections,
    /// The newest messages.
    tail: VecDeque<Batch>,
    tail_bytes: usize,
}

impl Stream {
    pub(super) fn new(
        definition: &Definition,
        directory: &Arc<Directory>,
        listings: &Arc<Listings>,
        opened: Opened,
    ) -> Self {
        let Opened {
            log,
            topics,
            journal,
            bridge,
            state,
            writer,
            epoch,
            first,
        } = opened;
        let mut epochs = log.epochs();
        epochs.push((epoch, first));
        let stored = Stored {
            last: state.last,
            ..Stored::default()
        };
        let lineage = Lineage {
            stream: definition.id,
            epoch,
        };
        Self {
            id: definition.id,
            lineage,
            epochs,
            log,
            topics,
            directory: directory.clone(),
            node: directory.node.clone(),
            journal: Mutex::new(Some(journal)),
            state: Mutex::new(state),
            queue: Mutex::default(),
            writer: Mutex::new(writer),
            stored: watch::Sender::new(stored),
            watches: Watches::after(first - 1, Some(lineage)),
            next_expiry: watch::Sender::new(None),
            bridge,
            copying: Arc::new(Copying::new(definition.clone())),
            bookmarks: Mutex::default(),
            held: Mutex::default(),
            listings: listings.clone(),
            rewriting: Rewriting::default(),
            damage: Damage::default(),
            keys_from: AtomicU64::new(0),
            claim: Mutex::default(),
            is_started: AtomicBool::new(false),
            opened_at: directory.node.uptime(),
        }
    }

    /// Changes if an older stream of the same name is found.
    pub(crate) fn name(&self) -> StreamName {
        self.copying.definition.borrow().name.clone()
    }

    /// Waits until no other thread changes the files of the stream, and allows no further change: the next start may open
    /// them.
    pub(crate) fn end_files(&self) {
        self.topics.end();
        self.log.close_files();
        *self.journal.lock() = None;
    }

    /// Reads or changes the state.
    pub(crate) fn with_state<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut self.state.lock())
    }

    pub(crate) fn settings(&self) -> Arc<StreamSettings> {
        self.with_state(|state| state.settings.clone())
    }

    /// Whether it refuses all appends until it is opened again, because it is unknown what its files have.
    pub(crate) fn has_failed(&self) -> bool {
        self.with_state(|state| state.has_failed)
    }

    pub(crate) fn figures(&self) -> Unconfirmed<StreamFigures> {
        let (missing_copies, current_voters) = self
            .copying
            .with_rule(|rule, _| (rule.missing(), rule.current_voters()));
        self.look(|moment| StreamFigures {
            current_voters,
            messages: moment.usage.messages,
            bytes: moment.usage.bytes,
            first: moment.removed.through() + 1,
            last: moment.last,
            file_bytes: self.log.bytes(),
            home_file_bytes: Some(self.node.stream_bytes()),
            missing_copies,
            damaged_messages: lost_messages(self),
            free_bytes: Some(self.node.free_bytes()),
        })
    }

    /// Why the stream has dropped a request.
    pub(crate) fn gone(&self) -> StreamError {
        self.directory.gone(self.id, &self.name())
    }

    pub(crate) fn too_few_copies(&self, may_be_stored: bool) -> TooFewCopies {
        let mut too_few = self.copying.with_rule(|rule, now| {
            let definition = rule.definition();
            match rule.missing_voters(now) {
                Some(missing) => TooFewCopies {
                    may_be_stored,
                    ..TooFewCopies::of_voters(definition, missing, None)
                },
                None => TooFewCopies {
                    name: definition.name.clone(),
                    current: rule.complete(),
                    needed: definition.copies().div_ceil(2).max(1),
                    may_be_stored,
                    missing: Vec::new(),
                    left: None,
                    doubt: None,
                },
            }
        });
        if !too_few.missing.is_empty() {
            too_few.doubt = self.node.doubt_about(&too_few.missing).map(Box::new);
        }
        too_few
    }

    /// A request is refused for this reason. Other nodes get it as text.
    pub(crate) fn refusal(&self, why: impl ToString) -> StreamError {
        StreamError::Refused {
            home: self.node.broker.source().node.clone(),
            words: why.to_string(),
        }
    }

    pub(crate) fn storage_error(&self, source: io::Error) -> StreamError {
        // The index may be damaged, or the disk full.
        self.node.wake_keeper();
        StreamError::Storage {
            name: self.name(),
            source,
        }
    }

    pub(crate) fn outline(&self) -> LogOutline {
        LogOutline {
            last: self.copying.written.borrow().last,
            epochs: self.log.epochs(),
        }
    }

    /// The number from which the files have to keep idempotency keys.
    pub(super) fn keys_from(&self) -> u64 {
        self.keys_from.load(Ordering::Relaxed)
    }
}

impl State {
    /// Continues from a known state.
    pub(super) fn new(name: &StreamName, settings: StreamSettings, removed: Removed, known: Snapshot) -> Self {
        let protections = Protections::of(&settings);
        Self {
            protections,
            ages: Ages::of(name, &settings, &protections, EarlierClocks::default()),
            settings: Arc::new(settings),
            removed: Arc::new(removed),
            before_batch: None,
            deleted: 0,
            usage: known.usage,
            last: known.last,
            purges: known.purges,
            recent_purges: VecDeque::new(),
            noted: known.removed,
            dirty: Ranges::default(),
            has_old_purges: false,
            passes: 0,
            rewritten: 0,
            listed_at: None,
            blind: Ranges::default(),
            has_failed: false,
            selections: Selections::default(),
            tail: VecDeque::new(),
            tail_bytes: 0,
        }
    }

    pub(super) fn set_settings(&mut self, name: &StreamName, settings: StreamSettings) {
        self.protections = Protections::of(&settings);
        self.ages = Ages::of(name, &settings, &self.protections, self.ages.clocks);
        self.settings = Arc::new(settings);
        self.selections.clear();
    }

    /// The last number and the usage that readers see.
    pub(super) fn readable(&self) -> (u64, Usage) {
        self.before_batch.unwrap_or((self.last, self.usage))
    }

    /// Removes messages for all reads that begin from now on. For a purge of topics, `numbers` has its messages if they are
    /// known.
    pub(super) fn remove(&mut self, purge: Purge, numbers: Option<&[u64]>) {
        self.selections.on_removed(&purge, numbers);
        Arc::make_mut(&mut self.removed).add(purge);
    }

    /// Called before files or rows are deleted up to a number. Returns that number.
    pub(super) fn note_deleted(&mut self, through: u64) -> u64 {
        self.deleted = self.deleted.max(through);
        through
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        Snapshot {
            last: self.last,
            removed: self.removed.through(),
            purges: self.purges,
            usage: self.usage,
            is_incomplete: self.is_blind(),
        }
    }

    /// Whether the index lacks messages that are not removed.
    pub(super) fn is_blind(&self) -> bool {
        self.blind
            .iter()
            .any(|(first, last)| !self.removed.has_all(first, last))
    }

    /// Called before files or rows lose what was removed or replaced up to a number.
    pub(super) fn on_rewrite(&mut self, through: u64) {
        (self.passes, self.rewritten) = (self.passes + 1, self.rewritten.max(through));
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

    /// The batches with the messages above the number `after`; `None` unless all these messages are in memory.
    pub(crate) fn tail_after(&self, after: u64) -> Option<impl Iterator<Item = &Batch>> {
        let has_all = self.tail.front()?.first_seq() <= after + 1;
        let earlier = self.tail.partition_point(|batch| batch.last_seq() <= after);
        has_all.then(|| self.tail.range(earlier..))
    }

    /// Frees the memory of an idle stream.
    pub(crate) fn drop_tail(&mut self) {
        (self.tail, self.tail_bytes) = (VecDeque::new(), 0);
        self.recent_purges = VecDeque::new();
    }
}
