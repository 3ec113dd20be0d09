//! Stores a node's messages of one instance, on a thread of its own.
//!
//! Like a link to a peer, it is a cursor on the backlog and not a queue. While one group is synced, the messages for
//! the next one arrive. So a single publisher waits for one sync, and many share it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};
use std::{error, io};

use bellwether_broker::{BatchTail, Broker, FeedWatch, StorageProblem};
use bellwether_message::{Instance, KeyId, StreamHeader, Timestamp};
use bytes::Bytes;

use crate::log::{DELETED_AT_ONCE, FeedLog};
use crate::retention::{AgeClock, Retention};
use crate::writer::{FeedWriter, Group, WriteError};

/// A group is synced once it has this many bytes. A larger message is a group of its own. The next group is written
/// after the sync.
const GROUP_BYTES: usize = 512 * 1024;
/// Maximum number of batches, of up to 16 KiB each, read under one lock of the backlog.
const READ_BATCHES: usize = 32;
/// Time after which a write that has failed is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Time after which a write that has failed is tried again while the node stops, which does not wait for long.
const RETRY_AFTER_IN_STOP: Duration = Duration::from_millis(100);
/// Interval at which messages are deleted by their age, and while the disk is full.
const PRUNE_INTERVAL: Duration = Duration::from_secs(60);

/// Writes one feed to disk as it is published.
#[derive(Debug)]
pub struct Committer {
    broker: Broker,
    instance: Instance,
    log: FeedLog,
    writer: FeedWriter,
    /// The header of the feed. Its key is replaced by the key that has signed a group.
    stream: StreamHeader,
    /// Seq of the next message to store.
    next: u64,
    /// Last message that the present epoch has [taken over](Broker::continue_from) from an earlier one, until it is
    /// stored.
    taken_over: Option<u64>,
    /// Number of files after the last deletion.
    files: usize,
    pruned_at: Instant,
    /// Whether there may be more files to delete than were deleted at once.
    has_expired: bool,
    clock: AgeClock,
    problem: Option<StorageProblem>,
    tails: Vec<BatchTail>,
}

/// Result of [`Committer::advance`]: the next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Advance at once: there may be more to store or to delete.
    Store,
    /// Advance when something is published, or after this time.
    Await(Duration),
    /// Advance after this time.
    Pause(Duration),
    /// Nothing: the feed has ended.
    End,
}

impl Committer {
    /// Creates the committer of a node's feed and attaches its log to the broker. `salt` is a random number.
    pub fn new(broker: Broker, instance: Instance, cluster: &str, log: FeedLog, salt: u64) -> Self {
        broker.attach_store(instance, Arc::new(log.clone()));
        let kept = broker.backlog_extent(instance);
        let taken_over = Some(kept.head).filter(|head| *head > 0 && kept.oldest == 1);
        // If the earlier epoch has more than was taken over, its files stay, and replays take the messages from there.
        if kept.oldest > 1
            && let Ok(Some((epoch, last))) = log.end_before(broker.source().epoch)
            && last + 1 >= kept.oldest
            && broker.has_continued(epoch)
        {
            broker.leave_to_earlier_epoch(instance, last);
        }
        let stream = StreamHeader {
            cluster: cluster.to_owned(),
            key: KeyId::NONE,
            source: (**broker.source()).clone(),
            instance,
        };
        Self {
            writer: FeedWriter::new(log.clone(), salt),
            clock: AgeClock::new(&log),
            broker,
            instance,
            log,
            stream,
            next: kept.oldest,
            taken_over,
            files: 0,
            pruned_at: Instant::now(),
            has_expired: false,
            problem: None,
            tails: Vec::new(),
        }
    }

    /// Reports when something is published.
    pub fn watch(&self) -> FeedWatch {
        self.broker.watch_feed(self.instance)
    }

    /// Stores the next group, and returns the next step. Blocks until it is synced. `is_stopping` is set once the
    /// broker refuses publishes: then [`Next::Pause`] means that messages are left, and the caller decides when to
    /// [give up](Self::give_up).
    pub fn advance(&mut self, is_stopping: bool) -> Next {
        let stored = self.store_next();
        let has_new_file = self.log.file_count() != self.files;
        if self.has_expired || has_new_file || self.pruned_at.elapsed() >= PRUNE_INTERVAL {
            self.prune();
        }
        match stored {
            Ok(true) => Next::Store,
            Ok(false) if is_stopping => {
                self.finish();
                Next::End
            }
            Ok(false) if self.has_expired => Next::Store,
            Ok(false) => Next::Await(PRUNE_INTERVAL),
            Err(StorageProblem::Failed) if is_stopping => {
                self.give_up();
                Next::End
            }
            Err(_) if is_stopping => Next::Pause(RETRY_AFTER_IN_STOP),
            Err(_) => Next::Pause(RETRY_AFTER),
        }
    }

    /// Logs how many messages are lost with the node, because it stops and they cannot be stored.
    pub fn give_up(&self) {
        let messages = (self.broker.head(self.instance) + 1).saturating_sub(self.next);
        if let Some(problem) = self.problem.filter(|_| messages > 0) {
            tracing::error!(instance = %self.instance, %problem, messages, "stopped before all messages were stored");
        }
    }

    /// Stores the next group. Returns false if everything published so far is stored.
    fn store_next(&mut self) -> Result<bool, StorageProblem> {
        if self.problem == Some(StorageProblem::Failed) {
            return Err(StorageProblem::Failed);
        }
        let mut tails = std::mem::take(&mut self.tails);
        self.broker
            .read_batches(self.instance, self.next, READ_BATCHES, &mut tails);
        let stored = self.store(&tails);
        tails.clear();
        self.tails = tails;
        match stored {
            Ok(Some(last)) => {
                self.next = last + 1;
                if self.taken_over.is_some_and(|taken_over| last >= taken_over) {
                    self.taken_over = None;
                    self.delete_superseded();
                }
                self.broker.set_stored(self.instance, last);
                if self.problem.take().is_some() {
                    tracing::info!(instance = %self.instance, "messages are stored again");
                }
                Ok(true)
            }
            Ok(None) => Ok(false),
            Err(err) => Err(self.on_error(&err)),
        }
    }

    fn store(&mut self, tails: &[BatchTail]) -> Result<Option<u64>, WriteError> {
        let (began, file_bytes) = (Instant::now(), self.retention().file_bytes());
        let last = store_group(&mut self.writer, &mut self.stream, self.next, tails, file_bytes)?;
        Ok(last.inspect(|_| self.log.on_synced(began.elapsed())))
    }

    fn on_error(&mut self, err: &WriteError) -> StorageProblem {
        let problem = if err.is_full() {
            StorageProblem::Full
        } else if err.is_final() {
            StorageProblem::Failed
        } else {
            StorageProblem::Unwritable
        };
        if self.problem.replace(problem) != Some(problem) {
            let err = err as &dyn error::Error;
            tracing::error!(instance = %self.instance, %problem, err, "messages cannot be stored; publishing fails");
        }
        self.broker.set_storage_problem(self.instance, problem);
        problem
    }

    /// Deletes the feeds of earlier epochs that the present one has taken over.
    fn delete_superseded(&self) {
        if let Err(err) = self.log.delete_superseded(|epoch| self.broker.has_continued(epoch)) {
            tracing::warn!(instance = %self.instance, %err, "cannot delete a feed that was taken over: its messages are there twice");
        }
    }

    /// Deletes expired files, some at once: further messages wait to be stored.
    fn prune(&mut self) {
        let now = self.broker.timestamp();
        let retention = self.clock.limits(self.retention(), now);
        let pruned = self.log.prune_up_to(DELETED_AT_ONCE, &retention, now);
        self.has_expired = matches!(pruned, Ok(DELETED_AT_ONCE));
        match pruned {
            Ok(0) => {}
            Ok(files) => tracing::debug!(instance = %self.instance, files, "deleted the oldest stored messages"),
            Err(err) => tracing::warn!(instance = %self.instance, %err, "cannot delete the oldest stored messages"),
        }
        self.log.find_oldest();
        (self.files, self.pruned_at) = (self.log.file_count(), Instant::now());
    }

    fn retention(&self) -> Retention {
        self.broker.settings(self.instance).into()
    }

    /// Marks the end of the feed after everything is stored, unless messages may be missing before it.
    fn finish(&mut self) {
        if !self.broker.is_spoilt()
            && let Err(err) = self.writer.finish(&self.stream)
        {
            tracing::warn!(instance = %self.instance, err = &err as &dyn error::Error, "cannot mark the end of the stored feed");
        }
    }

    /// Stores messages until `stop_by` is set and everything is stored. Messages that cannot be stored are given up at
    /// that time.
    fn run(&mut self, watch: &FeedWatch, stop_by: &OnceLock<Instant>) {
        loop {
            watch.clear();
            let stop_by = stop_by.get();
            match self.advance(stop_by.is_some()) {
                Next::Store => {}
                Next::Await(within) => park_until(watch.changed(), within),
                Next::Pause(_) if stop_by.is_some_and(|time| *time <= Instant::now()) => return self.give_up(),
                Next::Pause(time) => thread::park_timeout(time),
                Next::End => return,
            }
        }
    }
}

/// Stores the first of the messages that begin with the seq `first`: up to [`GROUP_BYTES`], signed with one key. Returns
/// the last seq.
fn store_group(
    writer: &mut FeedWriter,
    stream: &mut StreamHeader,
    first: u64,
    tails: &[BatchTail],
    file_bytes: u64,
) -> Result<Option<u64>, WriteError> {
    let Some(key) = tails.first().map(|tail| tail.batch.key()) else {
        return Ok(None);
    };
    let (mut frames, mut bytes): (Vec<Bytes>, usize) = (Vec::new(), 0);
    let (mut last, mut latest) = (0, Timestamp::from_millis(i64::MIN));
    for BatchTail { batch, from } in tails {
        if bytes >= GROUP_BYTES || batch.key() != key {
            break;
        }
        let shared = batch.frames(*from..batch.len());
        bytes += shared.len();
        frames.push(shared);
        last = batch.last_seq();
        let times = batch
            .clone()
            .range(*from..batch.len())
            .map(|envelope| envelope.timestamp());
        latest = times.fold(latest, Timestamp::max);
    }
    stream.key = key.unwrap_or(KeyId::NONE);
    let group = Group {
        stream,
        first,
        last,
        latest,
        frames: &frames,
    };
    writer.append(&group, file_bytes)?;
    Ok(Some(last))
}

/// Blocks until a future is ready or woken, the thread is unparked, or the time is over.
pub fn park_until(ready: impl Future<Output = ()>, within: Duration) {
    struct Unpark(Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let waker = Arc::new(Unpark(thread::current())).into();
    let mut ready = pin!(ready);
    if ready.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
        thread::park_timeout(within);
    }
}

/// A running [`Committer`].
#[derive(Debug)]
pub struct CommitThread {
    thread: JoinHandle<()>,
    /// Set once it is to stop: when it gives up messages that it cannot store.
    stop_by: Arc<OnceLock<Instant>>,
}

impl CommitThread {
    /// Starts a thread that runs until it is [stopped](Self::stop_all). `on_panic` is called if it ends by a bug.
    ///
    /// # Errors
    /// The operating system allows no further thread.
    pub fn start(mut committer: Committer, on_panic: impl FnOnce() + Send + 'static) -> io::Result<Self> {
        let stop_by = Arc::new(OnceLock::new());
        let stopping = stop_by.clone();
        let run = move || {
            let watch = committer.watch();
            let run = AssertUnwindSafe(|| committer.run(&watch, &stopping));
            if catch_unwind(run).is_err() {
                committer
                    .broker
                    .set_storage_problem(committer.instance, StorageProblem::Failed);
                on_panic();
            }
        };
        let thread = thread::Builder::new().name("store".to_owned()).spawn(run)?;
        Ok(Self { thread, stop_by })
    }

    /// Stores earlier messages, and ends the threads. The broker must refuse publishes. If files cannot be written at
    /// present, it is tried again for up to `within`. Blocks until it is done.
    pub fn stop_all(threads: Vec<Self>, within: Duration) {
        let stop_by = Instant::now() + within;
        for Self { thread, stop_by: own } in &threads {
            // Nothing else sets it.
            let _ = own.set(stop_by);
            thread.thread().unpark();
        }
        for Self { thread, .. } in threads {
            // A panic was reported when it happened.
            let _ = thread.join();
        }
    }
}
