//! A node of the simulation: its messages, its part in the group, and its workers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use bellwether_message::{Draft, Envelope, Epoch, NodeId, Place, Sealer, Source, Timestamp, Topic};
use bellwether_work::rules::dispatcher::{Dispatcher, JobRef, Start};
use bellwether_work::rules::pool::{Arrived, Pool, WorkerId};
use bellwether_work::rules::record::{Record, Restored};
use bellwether_work::rules::{Now, Selection};

use super::{INSTANCE, TOPICS, settings};

const WORKERS: usize = 2;
/// Maximum number of messages read at once.
const READ_MESSAGES: usize = 7;
/// Number of the change that has created the group.
const CHANGE: u64 = 1;

/// The messages of a node, by epoch.
type Feeds = BTreeMap<Epoch, Vec<Envelope>>;

pub(super) struct Node {
    pub(super) source: Arc<Source>,
    sealer: Sealer,
    feeds: Feeds,
    /// Feeds that were lost with the disk. Other nodes have copies.
    lost: Feeds,
    reading: Place,
    pub(super) dispatcher: Dispatcher,
    /// The records of the dispatcher on disk.
    records: Vec<Record>,
    pub(super) pool: Pool,
    pub(super) workers: Vec<Worker>,
}

pub(super) struct Worker {
    pub(super) id: WorkerId,
    pub(super) work: Option<Work>,
}

/// A job that a worker has.
pub(super) struct Work {
    /// Index of the node that has published the message.
    pub(super) origin: usize,
    pub(super) job: JobRef,
    /// When the worker answers.
    pub(super) until: Duration,
}

impl Node {
    pub(super) fn new(index: usize) -> Self {
        let node = NodeId::new(&format!("n{index}")).expect("a name");
        Self::start(node, Epoch(1), (Feeds::new(), Feeds::new()), Vec::new())
    }

    fn start(node: NodeId, epoch: Epoch, (feeds, lost): (Feeds, Feeds), records: Vec<Record>) -> Self {
        let source = Arc::new(Source { node, epoch });
        let settings = settings();
        let selection = Selection::new(&settings.patterns);
        let mut dispatcher = Dispatcher::new(settings, selection);
        dispatcher.record_changes();
        if let Some(restored) = Restored::read(records.iter().cloned(), CHANGE) {
            dispatcher.restore(restored);
        }
        let mut this = Self {
            sealer: Sealer::new("c", None, source.clone(), INSTANCE),
            source,
            feeds,
            lost,
            reading: Place::FIRST,
            dispatcher,
            records,
            pool: Pool::default(),
            workers: Vec::new(),
        };
        this.add_workers();
        this
    }

    pub(super) fn add_workers(&mut self) {
        let Self { pool, workers, .. } = self;
        let id = || pool.add_worker();
        workers.extend(
            std::iter::repeat_with(id)
                .take(WORKERS)
                .map(|id| Worker { id, work: None }),
        );
    }

    /// The process ends, and another one begins.
    pub(super) fn restart(&mut self, loses_disk: bool) {
        let (mut feeds, mut lost) = (std::mem::take(&mut self.feeds), std::mem::take(&mut self.lost));
        let mut records = std::mem::take(&mut self.records);
        if loses_disk {
            lost.append(&mut feeds);
            records.clear();
        }
        let Source { node, epoch } = (*self.source).clone();
        *self = Self::start(node, Epoch(epoch.0 + 1), (feeds, lost), records);
    }

    pub(super) fn has_lost(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Restores the messages that were lost with the disk.
    pub(super) fn restore(&mut self) {
        if self.has_lost() {
            self.feeds.append(&mut self.lost);
            self.dispatcher.begin_earlier(Start::FIRST);
            self.reading = Place::FIRST;
        }
    }

    /// Publishes a message, and returns its seq.
    pub(super) fn publish(&mut self, topic: &str) -> u64 {
        let feed = self.feeds.entry(self.source.epoch).or_default();
        let draft = Draft::new(Topic::new(topic).expect("a topic"), "e");
        let seq = feed.len() as u64 + 1;
        let sealed = self.sealer.seal_one(&draft, seq, Timestamp::from_millis(0));
        feed.push(sealed.expect("a small message"));
        seq
    }

    /// Works like the group's task. Returns the messages that became dead letters.
    pub(super) fn serve(&mut self, now: Now) -> Vec<Place> {
        self.read(now);
        self.dispatcher.tick(now);
        self.pool.tick(now);
        let mut buried = Vec::new();
        while let Some(dead) = self.dispatcher.take_dead() {
            self.dispatcher.on_buried(dead.place, true, now);
            buried.push(dead.place);
        }
        buried
    }

    fn read(&mut self, now: Now) {
        if !self.dispatcher.wants_messages() {
            return;
        }
        if !self.has_lost() {
            self.dispatcher.forget_done(self.reading);
        }
        self.reading = self.dispatcher.next_to_read(self.reading);
        let Some((epoch, feed)) = self.feeds.range(self.reading.epoch..).next() else {
            return;
        };
        if *epoch > self.reading.epoch {
            self.reading = Place::of_epoch(*epoch);
        }
        let unread = feed.get(self.reading.seq as usize - 1..).unwrap_or_default();
        let read = unread.get(..READ_MESSAGES).unwrap_or(unread);
        match read.last() {
            Some(last) => {
                self.reading.seq = last.seq() + 1;
                self.dispatcher.on_read(read, now);
            }
            None if *epoch < self.source.epoch => self.reading = Place::after_epoch(*epoch),
            None => {}
        }
    }

    /// Returns the next job of a worker. Without one, the worker waits.
    pub(super) fn next_job(&mut self, worker: usize, now: Now) -> Option<Arrived> {
        let id = self.workers[worker].id;
        let job = self.pool.next_job(id, now);
        match job {
            Some(_) => self.pool.stop_waiting(id),
            None => self.pool.wait(id, Waker::noop()),
        }
        job
    }

    /// Writes the changes to disk.
    pub(super) fn store(&mut self) {
        if self.dispatcher.has_changes() {
            match self.dispatcher.take_changes() {
                Some(changes) => self.records.extend(changes),
                None => self.records = self.dispatcher.all_records(CHANGE),
            }
        }
    }

    /// Gives jobs of this node to its own workers.
    pub(super) fn take_own(&mut self, count: usize, now: Now) {
        let mut jobs = Vec::new();
        self.dispatcher.hand_out(&self.source, count, now, &mut jobs);
        let missing = count - jobs.len();
        let ack_wait = self.dispatcher.ack_wait();
        self.pool.on_jobs(&self.source.node, jobs, ack_wait, now);
        if missing > 0 {
            self.pool.on_empty(&self.source.node, missing);
        }
    }

    /// Whether every message that matches is done or a dead letter.
    pub(super) fn is_done(&self) -> bool {
        let jobs = self.feeds.values().flatten();
        let mut jobs = jobs.filter(|envelope| envelope.topic().split(':').next() == Some(TOPICS));
        !self.has_lost() && jobs.all(|envelope| self.dispatcher.is_done(Place::of(envelope)))
    }

    /// Whether its workers would get jobs if there were any.
    pub(super) fn would_take_jobs(&mut self) -> bool {
        self.pool.on_ready(&self.source.node);
        let requests = std::iter::from_fn(|| self.pool.next_request());
        requests.map(|(_, count)| count).sum::<usize>() >= WORKERS
    }
}
