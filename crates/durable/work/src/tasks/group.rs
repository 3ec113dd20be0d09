//! One group on this node: hands out this node's messages, and has the local workers.

mod burying;
mod confirming;
mod queue;
mod reading;
mod spooling;
mod takers;
mod workers;

use std::io;
use std::sync::{Arc, MutexGuard, Weak};
use std::task::Waker;
use std::time::Duration;

use bellwether_broker::{Broker, Consumer, Reservation, Spool, TopicWatch};
use bellwether_lock::Mutex;
use bellwether_message::{Envelope, Instance, NodeId, Place, Source};
use bellwether_streams::{NodeStreams, StreamFeed, StreamId, StreamWatch};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

pub(super) use self::confirming::CONFIRM;
use self::confirming::Confirming;
use self::reading::Rest;
pub(super) use self::reading::Task;
pub(super) use self::spooling::Releases;
use self::takers::TakerLink;
pub(super) use self::takers::ToTaker;
use super::disk::Disk;
use super::groups::Steps;
use super::origins::Origins;
use super::queue::Inbox;
use crate::rules::demand::OtherZones;
use crate::rules::dispatcher::{Dispatcher, HandedOut, MessageOutcome, Start};
use crate::rules::pool::Pool;
use crate::rules::record::{Record, Restored};
use crate::rules::{DoneBefore, GroupFigures, GroupName, GroupSettings, Now, Selection};

/// Shortest pause between two reports of progress to a stream. That asks for the state a second later, so it misses none.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// A group on this node. Its [task](super::task::run) reads the feeds, and takes the steps that are due.
#[derive(Debug)]
pub(crate) struct Group {
    pub(super) name: GroupName,
    pub(super) instance: Instance,
    /// The stream on which it works.
    stream: Option<StreamId>,
    node: Surroundings,
    started: Instant,
    /// Wakes the group's task for messages that match the patterns in force, and knows where they are.
    pub(super) watch: TopicWatch,
    /// `None` if it works on a stream.
    spool: Option<Spool>,
    /// Locked before the watch and the spool.
    state: Mutex<State>,
    /// Wakes the group's task.
    pub(super) wake: Notify,
    /// Notified when it has found the place from which it reads.
    begun: Notify,
    /// Notified of each change, while programs wait for the outcome of a message.
    changed: watch::Sender<()>,
    confirming: Confirming,
}

/// The parts of the node that a group uses.
#[derive(Debug, Clone)]
pub(super) struct Surroundings {
    pub(super) broker: Broker,
    /// The links to other nodes; `None` without a mesh.
    pub(super) origins: Option<Arc<Origins>>,
    /// Notified when a group is added or removed, gets its first worker or loses its last.
    pub(super) changes: Arc<watch::Sender<()>>,
    pub(super) disk: Arc<Disk>,
    pub(super) releases: Arc<Releases>,
    pub(super) streams: Arc<NodeStreams>,
    pub(super) steps: Arc<dyn Steps>,
    pub(super) select: fn(&GroupSettings) -> Selection,
}

impl Surroundings {
    fn own(&self) -> &Arc<Source> {
        self.broker.source()
    }
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) dispatcher: Dispatcher,
    memory: Reservation,
    /// Whether its messages are on disk, in a stream, in their instance or in its spool.
    has_stored_messages: bool,
    pub(super) pool: Pool,
    /// The place from which the group's task has to read, and whether finished messages stay finished.
    start: Option<(Start, bool)>,
    /// The place from which the group's task reads on. [`Place::FIRST`] before it has begun to read.
    next: Place,
    /// Knows which messages of its stream the task need not read. Void while there is a `start`.
    stream_watch: Option<Arc<StreamWatch>>,
    /// Whether the group's task has found that place.
    has_begun: bool,
    /// Number of the change by which the group has begun.
    change: u64,
    /// Whether the group has worked on all messages that it has passed: it began with the first one, and has not changed
    /// since.
    pub(super) is_unchanged: bool,
    /// Takes the candidates for removal, if its stream is a queue.
    queue: Weak<Inbox>,
    /// Whether a worker has connected, at any node, since this node started the group.
    pub(super) has_had_worker: bool,
    /// Whether its progress is stored.
    pub(super) is_on_disk: bool,
    /// Whether its spool is about to be released.
    is_to_release: bool,
    /// The term of its stream in which this node hands out the jobs; `None` if it is not the home.
    pub(super) term: Option<u64>,
    /// The progress with which this node ceased to be the home of the stream. It may be the only record of a confirmed
    /// acknowledgement among the running voters, so it stays, with its file, until a later home has sent its own.
    pub(super) former: Vec<Record>,
    /// The home of its stream, and the one before. Workers may still have jobs of that.
    pub(super) homes: [Option<NodeId>; 2],
    /// Whether the disk's thread knows that there are changes.
    pub(super) is_listed: bool,
    /// Whether its stream knows that there are changes which no copy has.
    is_reported: bool,
    pub(super) is_deleted: bool,
    /// The reason why the group's task waits; `None` while it runs.
    resting: Option<Rest>,
    scratch: Vec<HandedOut>,
    /// From then on, deleted messages are logged again.
    logs_at: Duration,
    /// Number of deleted messages in the last log record.
    logged: u64,
    /// From then on, its stream is told of changes again.
    reports_at: Duration,
    /// Nodes that take jobs.
    takers: Vec<TakerLink>,
    /// Whether those in other zones get any.
    other_zones: OtherZones,
}

impl State {
    /// The progress that this node has made as the home of the stream, in whatever term.
    pub(super) fn last_records(&self) -> Vec<Record> {
        match self.is_on_disk && !self.dispatcher.is_beginning() {
            true => self.dispatcher.all_records(self.change),
            false => self.former.clone(),
        }
    }

    /// Whether its file is needed.
    pub(super) fn keeps_file(&self) -> bool {
        self.is_on_disk || !self.former.is_empty()
    }
}

impl Group {
    pub(super) fn new(
        name: GroupName,
        node: Surroundings,
        settings: GroupSettings,
        selection: Selection,
        (start, change, is_unchanged): (Start, u64, bool),
    ) -> Self {
        let (instance, stream) = (settings.instance, settings.stream_id);
        let watch = node.broker.watch_topics(instance, selection.patterns());
        let consumer = Consumer::work_group(name.as_str());
        let spool = stream
            .is_none()
            .then(|| node.broker.spool_for(instance, consumer, selection.patterns()));
        let mut dispatcher = Dispatcher::new(settings, selection);
        dispatcher.rewind(start);
        let state = State {
            dispatcher,
            memory: node.broker.client_memory().jobs.count(0),
            has_stored_messages: spool.as_ref().is_none_or(Spool::takes_messages)
                || node.broker.store(instance).is_some(),
            pool: Pool::default(),
            start: Some((start, false)),
            next: Place::FIRST,
            stream_watch: None,
            has_begun: false,
            change,
            is_unchanged,
            queue: Weak::new(),
            has_had_worker: false,
            is_on_disk: false,
            is_to_release: false,
            term: None,
            former: Vec::new(),
            homes: [None, None],
            is_listed: false,
            is_reported: false,
            is_deleted: false,
            resting: None,
            scratch: Vec::new(),
            logs_at: Duration::ZERO,
            logged: 0,
            reports_at: Duration::ZERO,
            takers: Vec::new(),
            other_zones: OtherZones::default(),
        };
        Self {
            name,
            instance,
            stream,
            node,
            started: Instant::now(),
            watch,
            spool,
            state: Mutex::new(state),
            wake: Notify::new(),
            begun: Notify::new(),
            changed: watch::Sender::new(()),
            confirming: Confirming::default(),
        }
    }

    /// The stream on which it works, if it works on one.
    pub(super) fn stream(&self) -> Option<(&Arc<NodeStreams>, StreamId)> {
        Some((&self.node.streams, self.stream?))
    }

    /// The home of its stream. It hands out all jobs.
    pub(super) fn home(&self) -> Option<NodeId> {
        self.node.streams.directory().home_of(self.stream?)
    }

    /// The settings, by which a stream selects messages.
    pub(super) fn selection(&self) -> GroupSettings {
        self.lock().dispatcher.settings().clone()
    }

    /// Changes the state, then gives jobs to workers and wakes waiting tasks.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State, Now) -> T) -> T {
        let now = self.now();
        let mut wakers: Vec<Waker> = Vec::new();
        let (changed, wakes_task, has_begun_or_ended) = {
            let mut state = self.lock();
            let had_workers = state.pool.has_workers();
            let changed = change(&mut state, now);
            state.has_had_worker |= had_workers || !state.takers.is_empty();
            self.distribute(&mut state, now);
            state.pool.take_wakers(&mut wakers);
            state.signal_takers(now);
            self.store_changes(&mut state);
            self.on_progress(&mut state);
            for place in state.dispatcher.take_resolved() {
                self.node
                    .disk
                    .change_letters(|letters| letters.remove(&self.name, place));
            }
            let ends = state.dispatcher.take_ends();
            if let Some(stream) = self.stream.filter(|_| !ends.is_empty()) {
                // Report the ends while the group is locked, so that whoever sees that a job has ended can rely on the
                // process having been told how.
                self.node.steps.on_ends(stream, ends);
            }
            if let Some(stream) = self
                .stream
                .filter(|_| state.term.is_some() && now.elapsed >= state.reports_at)
            {
                state.reports_at = now.elapsed + REPORT_INTERVAL;
                self.node.streams.served().on_group_progress(stream);
            }
            (changed, state.wakes_task(), state.pool.has_workers() != had_workers)
        };
        wakers.into_iter().for_each(Waker::wake);
        if has_begun_or_ended {
            self.node.changes.send_replace(());
        }
        if wakes_task {
            self.wake.notify_one();
        }
        // Does nothing without receivers.
        let _ = self.changed.send(());
        changed
    }

    /// Has the changes written to disk and copied, if there are any.
    fn store_changes(&self, state: &mut State) {
        if let Some(stream) = self.stream
            && !state.is_reported
            && state.term.is_some()
            && state.dispatcher.has_changes()
        {
            state.is_reported = true;
            self.node.streams.served().on_group_change(stream, self.name.as_str());
        }
        if !state.is_listed && state.dispatcher.has_changes() {
            state.is_listed = true;
            self.node.disk.on_change(&self.name);
        }
    }

    fn now(&self) -> Now {
        Now {
            elapsed: self.started.elapsed(),
            time: self.node.broker.timestamp(),
        }
    }

    /// The moment at which this much time has passed by the clock of the group.
    pub(super) fn instant(&self, elapsed: Duration) -> Instant {
        self.started + elapsed
    }

    /// Continues the state on disk, and keeps later changes there.
    pub(super) fn keep_on_disk(&self, restored: Option<Restored>) {
        self.continue_on_disk(&mut self.lock(), restored);
    }

    fn continue_on_disk(&self, state: &mut State, restored: Option<Restored>) {
        state.is_on_disk = true;
        state.dispatcher.record_changes();
        if let Some(mut restored) = restored {
            for (through, patterns) in std::mem::take(&mut restored.earlier) {
                let selection = (self.node.select)(&GroupSettings::new(self.instance, patterns.clone()));
                state.dispatcher.add_earlier(through, patterns, selection);
            }
            // The state of an earlier release does not say what was left out. Such a group has left out nothing.
            if state.is_unchanged && state.dispatcher.settings().patterns.is_empty() {
                restored.left_out_last.get_or_insert(0);
            }
            state.dispatcher.restore(restored);
            let store = self.node.broker.store(self.instance);
            let may_get_earlier = store.is_some_and(|store| store.may_get_more());
            state.start =
                match state.dispatcher.is_beginning() || (state.dispatcher.awaits_earlier() && !may_get_earlier) {
                    // The stored state no longer has a valid beginning, or the earlier messages that it waited for are
                    // no longer outstanding. In both cases, read from the beginning in the group's definition.
                    true => state.start.map(|(start, _)| (start, true)),
                    false => {
                        let place = state.dispatcher.next_to_read(Place::FIRST);
                        Some((Start { place, since: None }, true))
                    }
                };
        }
    }

    /// Drops the jobs of this node, because its stream has got a home. If that is this node, in `term`, the group continues
    /// from `restored`, or begins at `start`. Its workers stay.
    pub(super) fn begin_term(&self, term: Option<u64>, start: Start, restored: Option<Restored>) {
        self.change(|state, _| {
            state.former = match term {
                Some(_) => Vec::new(),
                None => state.last_records(),
            };
            state.dispatcher.rewind(start);
            (state.dispatcher.lacks_majority, state.is_reported) = (false, false);
            state.start = Some((start, false));
            (state.next, state.has_begun, state.term) = (Place::FIRST, false, term);
            match term {
                Some(_) => self.continue_on_disk(state, restored),
                None => state.is_on_disk = false,
            }
        });
        self.wake.notify_one();
    }

    /// Reads its stream. `None` if it has none, or another node hands out the jobs.
    pub(super) async fn feed(&self) -> io::Result<Option<StreamFeed>> {
        let term = self.lock().term;
        match self.stream.zip(term) {
            Some((stream, term)) => self
                .node
                .streams
                .served()
                .feed(stream, term)
                .await
                .map_err(io::Error::other),
            None => Ok(None),
        }
    }

    /// The records of the whole state, for the disk.
    pub(super) fn all_records(&self) -> Vec<Record> {
        let mut state = self.lock();
        self.pass_in_stream(&mut state);
        state.dispatcher.all_records(state.change)
    }

    /// The records of the whole state, for a copy of its stream; `None` in another term. There are none until the group has
    /// found its beginning: its definition has all there is.
    pub(super) fn records_to_copy(&self, term: u64) -> Option<Vec<Record>> {
        let mut state = self.lock();
        state.term.filter(|present| *present == term)?;
        state.is_reported = false;
        if state.dispatcher.is_beginning() {
            return Some(Vec::new());
        }
        self.pass_in_stream(&mut state);
        Some(state.dispatcher.all_records(state.change))
    }

    /// Hands out no jobs while its stream lacks a majority in `term`.
    pub(super) fn follow_majority(&self, term: Option<u64>) {
        let of_term = self.stream.zip(term);
        let lacks = of_term.and_then(|(stream, term)| self.node.streams.served().lacks_majority(stream, term));
        if let Some(lacks) = lacks.filter(|lacks| *lacks != self.lock().dispatcher.lacks_majority) {
            self.change(|state, _| state.dispatcher.lacks_majority = lacks);
        }
    }

    /// Applies new settings.
    pub(super) fn change_settings(&self, settings: GroupSettings, selection: Selection) {
        self.change(|state, _| {
            // Messages that the earlier patterns have left out need not be read.
            self.pass_others(state);
            if self.spool.is_some() {
                let consumer = Consumer::work_group(self.name.as_str());
                self.node
                    .broker
                    .spool_for(self.instance, consumer, selection.patterns());
            }
            // The old patterns apply up to `newest`. Read it before the watch gets the new patterns, or the watch could
            // skip a message up to `newest` that only the old patterns match.
            let newest = Place {
                epoch: self.node.own().epoch,
                seq: self.node.broker.head(self.instance),
            };
            self.watch.set_patterns(selection.patterns());
            let start = state.dispatcher.change_settings(settings, selection, newest);
            if start.is_some() {
                (state.start, state.next, state.has_begun) = (start, Place::FIRST, false);
            }
            state.is_unchanged = false;
        });
        // A message that was published meanwhile has woken nobody if only the new patterns match it.
        self.wake.notify_one();
    }

    /// Ends the group on this node, because it is deleted.
    pub(super) fn end(&self) {
        self.lock().is_deleted = true;
        if let Some(stream) = self.stream {
            self.node.streams.served().on_group_change(stream, self.name.as_str());
        }
        self.set_stream_watch(None);
        self.node
            .disk
            .change_letters(|letters| letters.remove_group(&self.name));
        // A program that keeps its worker keeps this group and its watch alive, so stop the watch from matching.
        self.watch.set_patterns(&[]);
        self.end_workers();
        self.wake.notify_one();
    }

    pub(super) fn metrics(&self) -> GroupFigures {
        let mut state = self.lock();
        self.pass_in_stream(&mut state);
        let mut metrics = state.dispatcher.metrics();
        metrics.workers = u32::try_from(state.pool.worker_count()).unwrap_or(u32::MAX);
        metrics.dead_kept = self.node.disk.letters.lock().count_of(&self.name);
        // A former home of a stream keeps a letter also after its message is done.
        let in_memory = metrics.dead_kept.filter(|_| self.stream.is_none()).unwrap_or(0);
        metrics.dead_open =
            Some(in_memory + state.dispatcher.open_letters(self.oldest_stored())).filter(|open| *open > 0);
        let oldest = state.dispatcher.oldest();
        let spool = self
            .spool
            .as_ref()
            .filter(|spool| spool.takes_messages())
            .and_then(Spool::figures);
        metrics.deleted += spool.as_ref().map_or(0, |spool| spool.missed);
        metrics.retention_used = oldest.map(|oldest| match (self.stream, spool) {
            (Some(stream), _) => self.node.streams.served().limit_used(stream, oldest),
            (None, Some(spool)) => spool.used.min(1.0),
            (None, None) => retention_used(&self.node.broker, oldest),
        });
        metrics
    }

    /// The place before which this node has no message of the instance on disk.
    pub(super) fn oldest_stored(&self) -> Place {
        let stored = self.node.broker.store(self.instance).and_then(|store| store.oldest());
        let (epoch, seq) = stored.unwrap_or((self.node.own().epoch, u64::MAX));
        Place { epoch, seq }
    }

    /// Like [`metrics`](Self::metrics), with all messages that its stream has at present. `None` if another node keeps
    /// the stream.
    pub(super) async fn metrics_of_stream(&self) -> Option<GroupFigures> {
        let feed = self.feed().await.ok().flatten()?;
        loop {
            let begun = self.begun.notified();
            if self.lock().has_begun {
                break;
            }
            begun.await;
        }
        self.pass_in_stream(&mut self.lock());
        self.count_stream(&feed).await;
        self.change(|state, _| state.dispatcher.drop_removed());
        Some(self.metrics())
    }

    /// Waits until the messages of its stream with these numbers are not open, or the time is over. `None` if this node
    /// does not hand them out, or no longer.
    pub(super) async fn outcome(&self, (first, last): (u64, u64), until: Instant) -> Option<MessageOutcome> {
        let mut changes = self.changed.subscribe();
        loop {
            let outcome = {
                let mut state = self.lock();
                state.term.filter(|_| !state.is_deleted)?;
                self.pass_in_stream(&mut state);
                state.dispatcher.outcome(first, last)
            };
            if outcome != MessageOutcome::Open || Instant::now() >= until {
                return Some(outcome);
            }
            // Whether the group has changed or the time is over does not matter: the next round checks both.
            let _ = timeout_at(until, changes.changed()).await;
        }
    }

    /// The messages of this node that need no more work; `None` until the group has found its beginning.
    pub(super) fn done(&self) -> Option<DoneBefore> {
        let state = self.lock();
        state
            .has_begun
            .then(|| state.dispatcher.done(self.node.own().node.clone()))
    }

    /// The numbers up to `last` that it may still need from its stream. All of them, until it has begun in this term.
    pub(super) fn needed(&self, term: u64, last: u64) -> Vec<(u64, u64)> {
        let mut state = self.lock();
        if state.term != Some(term) || !state.has_begun || state.start.is_some() {
            return vec![(1, last)];
        }
        self.pass_in_stream(&mut state);
        state.dispatcher.needed(last)
    }

    /// If its stream is the log of a process, leaves out the jobs that this no longer wants.
    pub(super) async fn keep_open_jobs(&self, messages: &mut Vec<Envelope>) -> io::Result<()> {
        match self
            .stream
            .filter(|id| self.node.streams.directory().is_log_of_process(*id))
        {
            Some(log) => self.node.steps.keep_open_jobs(log, messages).await,
            None => Ok(()),
        }
    }

    /// Counts the messages of its stream that are not read yet.
    pub(super) async fn count_stream(&self, feed: &StreamFeed) {
        loop {
            let selection = self.selection();
            let next = self.lock().next;
            let from = next.seq.max(selection.after.unwrap_or_default() + 1);
            let newest_through = selection.newest_through.unwrap_or_default();
            // If the stream cannot count the messages now, the previous count stays.
            let Ok((count, last)) = feed.count(from, &selection.patterns, newest_through).await else {
                return;
            };
            let mut state = self.lock();
            if state.next == next && state.dispatcher.settings().has_selection_of(&selection) {
                let last = Place { seq: last, ..next };
                // After a restart, some of the counted messages may be done already.
                let done = state.dispatcher.count_done(next, last.seq);
                return state.dispatcher.set_ahead(last, count.saturating_sub(done));
            }
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// How close a message of an instance on disk is to its deletion: the used share of the limits in messages, bytes and time,
/// whichever is largest. The size is estimated by the number of newer messages.
fn retention_used(broker: &Broker, envelope: &Envelope) -> f64 {
    let instance = envelope.instance();
    let settings = broker.settings(instance);
    let (messages, bytes) = broker.backlog_size(instance);
    let newer = match envelope.source() == broker.source() {
        true => broker.head(instance).saturating_sub(envelope.seq()) as f64,
        // A message of an earlier epoch is among the oldest.
        false => f64::INFINITY,
    };
    let age = broker.timestamp().since(envelope.timestamp()).as_secs_f64();
    let share = |used: f64, limit: f64| if limit > 0.0 { used / limit } else { 0.0 };
    let newer_bytes = newer * share(bytes as f64, messages as f64);
    let stored = broker.store(instance).map_or(0, |store| store.metrics().bytes) as f64;
    let used = [
        share(newer_bytes.min(stored), settings.retain_bytes as f64),
        share(newer.min(u64::MAX as f64), settings.retain_messages as f64),
        share(age, settings.retain_age.as_secs_f64()),
    ];
    used.into_iter().fold(0.0, f64::max).min(1.0)
}
