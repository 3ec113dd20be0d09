//! Writes the journal of the delayed messages, while their keeper goes on.

use std::future::pending;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::Schedule;
use bellwether_lock::Mutex;
use bellwether_mesh::on_thread;
use bellwether_store::Journal;
use tokio::time::{Instant, sleep_until};

use super::journal::{self, HostTime};
use crate::node::Node;

/// Records that need no sync at once get it after this time.
const SYNC_AFTER: Duration = Duration::from_secs(1);
/// Pause before a journal is written again that could not be written.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The journal, and the changes that it lacks. `W` waits for the write of a change.
pub(super) struct JournalWriter<W> {
    /// `None` while it is written. An error says why it cannot be: one that cannot be read must not be replaced.
    journal: Option<Result<Journal, String>>,
    running: Option<(Running, Vec<W>)>,
    records: Vec<Vec<u8>>,
    waiting: Vec<W>,
    /// Whether the next write has to be synced before it counts.
    must_sync: bool,
    /// Whether the journal lacks changes that are not among `records`, so that all messages have to be written.
    is_outdated: bool,
    /// Whether the last write has failed.
    has_failed: bool,
    /// When to sync, or to try again.
    due_at: Option<Instant>,
}

type Running = Pin<Box<dyn Future<Output = (Journal, io::Result<()>)> + Send>>;

impl<W> JournalWriter<W> {
    pub(super) fn new(journal: Result<Journal, String>) -> Self {
        Self {
            has_failed: journal.is_err(),
            journal: Some(journal),
            running: None,
            records: Vec::new(),
            waiting: Vec::new(),
            must_sync: false,
            is_outdated: false,
            due_at: None,
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Whether all changes so far are written.
    pub(super) fn is_current(&self) -> bool {
        self.running.is_none() && self.records.is_empty() && !self.is_outdated
    }

    /// Whether [`next`](Self::next) has anything to do, now or later.
    pub(super) fn has_more(&self) -> bool {
        let has_changes = !self.is_current() && !self.has_failed;
        has_changes || self.running.is_some() || !self.waiting.is_empty() || self.due_at.is_some()
    }

    /// Number of the changes that wait for the next write.
    pub(super) fn queued(&self) -> usize {
        self.waiting.len()
    }

    /// Has a change written that the schedule has already.
    pub(super) fn add(&mut self, record: Option<Vec<u8>>, waiter: W, must_sync: bool) {
        self.records.extend(record);
        self.waiting.push(waiter);
        self.must_sync |= must_sync;
    }

    /// Has changes written for which nobody waits. While the disk `is_broken`, they are not collected.
    pub(super) fn add_unawaited(&mut self, records: impl IntoIterator<Item = Vec<u8>>, is_broken: bool) {
        match is_broken {
            true => self.rewrite(),
            false => self.records.extend(records),
        }
    }

    /// Has all messages written.
    pub(super) fn rewrite(&mut self) {
        self.is_outdated = true;
    }

    /// Has all changes written and synced at once, also after an error.
    pub(super) fn hurry(&mut self) {
        self.due_at = self.due_at.map(|_| Instant::now());
        self.must_sync = true;
    }

    /// Takes the waiters that need not wait any more.
    pub(super) fn take_waiters(&mut self, is_taken: impl Fn(&W) -> bool) -> Vec<W> {
        let lists = self
            .running
            .iter_mut()
            .map(|(_, waiting)| waiting)
            .chain([&mut self.waiting]);
        let taken = lists.flat_map(|waiting| waiting.extract_if(.., |waiter| is_taken(waiter)).collect::<Vec<_>>());
        taken.collect()
    }

    /// Writes what is due, and returns the result with those that have waited for it. Waits forever if nothing is to be
    /// written. Cancel safe: the write goes on.
    pub(super) async fn next(&mut self, node: &Node, schedule: &Arc<Mutex<Schedule>>) -> (io::Result<()>, Vec<W>) {
        if self.running.is_none() {
            let has_changes = !self.records.is_empty() || self.is_outdated;
            let is_wanted_now = !self.waiting.is_empty() || (has_changes && !self.has_failed);
            match (is_wanted_now, self.due_at) {
                (true, _) => {}
                (false, Some(due_at)) => sleep_until(due_at).await,
                (false, None) => pending().await,
            }
            match self.journal.take() {
                Some(Ok(journal)) => self.begin(journal, node, schedule),
                Some(Err(reason)) => {
                    self.journal = Some(Err(reason.clone()));
                    self.records.clear();
                    self.is_outdated = true;
                    return (Err(io::Error::other(reason)), std::mem::take(&mut self.waiting));
                }
                None => {}
            }
        }
        let Some((running, _)) = &mut self.running else {
            return pending().await;
        };
        let (journal, written) = running.await;
        self.journal = Some(Ok(journal));
        self.has_failed = written.is_err();
        if self.has_failed {
            self.is_outdated = true;
            self.due_at = Some(Instant::now() + RETRY_AFTER);
        }
        (
            written,
            self.running.take().map(|(_, waiting)| waiting).unwrap_or_default(),
        )
    }

    fn begin(&mut self, mut journal: Journal, node: &Node, schedule: &Mutex<Schedule>) {
        if std::mem::take(&mut self.is_outdated) {
            journal.want_rewrite();
        }
        let changes = std::mem::take(&mut self.records);
        let is_due = self.due_at.is_some_and(|due_at| due_at <= Instant::now());
        let syncs = std::mem::take(&mut self.must_sync) || is_due || journal.wants_rewrite();
        let records: Box<dyn Iterator<Item = Vec<u8>> + Send> = match journal.wants_rewrite() {
            true => {
                let all: Vec<_> = schedule.lock().all().cloned().collect();
                let now = HostTime::at(node.broker().timestamp());
                Box::new(all.into_iter().map(move |message| journal::added(&message, &now)))
            }
            false => Box::new(changes.into_iter()),
        };
        self.due_at = match syncs {
            true => None,
            false => self.due_at.or(Some(Instant::now() + SYNC_AFTER)),
        };
        let unsynced = node.messaging().spools.unsynced.clone();
        let write = move || {
            let written = match syncs {
                true => journal.store(records),
                false => unsynced.begin_write().and_then(|()| journal.append(records)),
            };
            (journal, written)
        };
        let running: Running = match node.feeds().disk().may_block() {
            true => Box::pin(on_thread(write)),
            // A simulation needs one order for everything.
            false => Box::pin(std::future::ready(write())),
        };
        self.running = Some((running, std::mem::take(&mut self.waiting)));
    }
}
