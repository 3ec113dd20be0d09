//! Spools: the messages of an instance in memory that a stream or a work group still needs.
//!
//! Each such *consumer* has a spool at each publishing node. A message enters it when it is published, is written to disk before
//! its publisher is answered, and leaves it when the consumer is done with it. A spool is a list of *segments*, each with a
//! range of seqs and one file. `table` has these lists and their limits, and does no IO: `bellwether_store` writes and reads
//! the files.

mod consumer;
mod limits;
mod publishing;
mod reading;
mod record;
mod segment;
mod table;
#[cfg(test)]
mod tests;
mod writing;

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, MutexGuard, OnceLock};

use bellwether_lock::Mutex;
use bellwether_message::{Envelope, Instance, Place, Source};
use tokio::sync::Notify;

pub use self::consumer::{Consumer, ConsumerKind, SpoolFigures};
pub use self::limits::{Progressing, Publisher};
pub(crate) use self::publishing::OpenRun;
pub use self::reading::{SpoolContent, SpoolPart};
pub(crate) use self::record::Run;
pub use self::segment::{FoundFile, SpoolFile};
pub(crate) use self::table::{SpoolId, Table};
pub use self::writing::{SpoolFiles, SpoolRecords, SpoolWrite, SpoolWrites};
use crate::signal::Signal;

/// All spools of a node.
#[derive(Debug)]
pub struct Spools {
    source: Arc<Source>,
    /// Locked after the instance.
    table: Mutex<Table>,
    /// For each instance, the size in bytes of the runs that are not written yet. Spools share a run, and it counts once.
    unwritten: [Arc<AtomicUsize>; Instance::COUNT],
    /// False only if no spool holds back a publisher. Read for each message, so without the lock.
    may_hold_back: AtomicBool,
    files: OnceLock<Arc<dyn SpoolFiles>>,
    /// Raised when there is something to write or to delete.
    has_work: Signal,
    /// Notified when messages are written or done, and when the disk breaks: publishers wait for that.
    has_advanced: Notify,
    /// Notified when the spool of a stream gets its first message, or many.
    has_grown: Notify,
}

/// The spool of one consumer. Cheap to clone. Once the spool is deleted, it is empty.
#[derive(Debug, Clone)]
pub struct Spool {
    spools: Arc<Spools>,
    id: SpoolId,
    instance: Instance,
}

impl Spools {
    pub(crate) fn new(source: Arc<Source>) -> Self {
        let unwritten: [Arc<AtomicUsize>; Instance::COUNT] = Default::default();
        Self {
            table: Mutex::new(Table::new(source.epoch, unwritten.clone())),
            source,
            unwritten,
            may_hold_back: AtomicBool::new(false),
            files: OnceLock::new(),
            has_work: Signal::default(),
            has_advanced: Notify::new(),
            has_grown: Notify::new(),
        }
    }

    /// The figures of the spools that have messages, or have missed some.
    pub fn figures(&self) -> Vec<SpoolFigures> {
        self.table.lock().all_figures()
    }

    /// Whether any stream or work group has a spool here.
    pub fn has_consumers(&self) -> bool {
        self.table.lock().has_consumers()
    }

    /// Whether the disk takes no writes at present, so that new messages wait in memory only.
    pub fn is_disk_broken(&self) -> bool {
        self.table.lock().is_disk_broken()
    }

    /// Waits until the spool of a stream has got its first message, or many. For one task. Cancel safe.
    pub async fn grown(&self) {
        self.has_grown.notified().await;
    }

    /// Whether a message of the present epoch is in a spool, and has yet to be written.
    pub fn is_unwritten(&self, instance: Instance, seq: u64) -> bool {
        self.has_unwritten(instance) && self.table.lock().awaits_write(instance, seq..=seq)
    }

    /// Waits until the spooled messages with these seqs are written, or the disk is broken. Cancel safe.
    pub async fn written(&self, instance: Instance, seqs: RangeInclusive<u64>) {
        if self.has_unwritten(instance) {
            self.until(|table| !table.awaits_write(instance, seqs.clone())).await;
        }
    }

    pub(crate) fn may_hold_back(&self) -> bool {
        self.may_hold_back.load(Ordering::Relaxed)
    }

    fn has_unwritten(&self, instance: Instance) -> bool {
        self.unwritten[instance.index()].load(Ordering::Acquire) > 0
    }

    /// Waits until a condition holds. Cancel safe.
    pub(crate) async fn until(&self, holds: impl Fn(&Table) -> bool) {
        loop {
            // Made first, so that it notices each change after the check.
            let advanced = self.has_advanced.notified();
            if holds(&self.table.lock()) {
                return;
            }
            advanced.await;
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Changes the table, and wakes the tasks and threads that the change concerns.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let mut table = self.table.lock();
        let changed = change(&mut table);
        let news = table.take_news();
        let wakes_writer = news.has_work && self.has_work.raise();
        self.may_hold_back.store(table.may_hold_back(), Ordering::Relaxed);
        drop(table);
        if wakes_writer {
            self.has_work.notify();
        }
        if news.has_advanced {
            self.has_advanced.notify_waiters();
        }
        if news.has_grown {
            self.has_grown.notify_one();
        }
        changed
    }
}

impl Spool {
    pub(crate) fn new(spools: Arc<Spools>, id: SpoolId, instance: Instance) -> Self {
        Self { spools, id, instance }
    }

    pub(crate) fn id(&self) -> SpoolId {
        self.id
    }

    /// The instance of its messages.
    pub fn instance(&self) -> Instance {
        self.instance
    }

    /// What it holds; `None` once it is deleted.
    pub fn figures(&self) -> Option<SpoolFigures> {
        self.spools.lock().figures(self.id)
    }

    /// Whether new messages enter it. They do not if their instance is configured to be on disk.
    pub fn takes_messages(&self) -> bool {
        self.spools.lock().is_spooled(self.instance)
    }

    /// Drops the messages that are done. `next_open` returns the first place, from a given one on, that may need work.
    pub fn release(&self, next_open: impl Fn(Place) -> Place) {
        self.spools.change(|table| table.release(self.id, &next_open));
    }

    /// The place that lies about `bytes` after the first message that is not done, or else the last place. The flag is true for
    /// the last place. `None` if all is done.
    pub fn place_after(&self, bytes: u64) -> Option<(Place, bool)> {
        self.spools.lock().place_after(self.id, bytes)
    }

    /// Records how the stream of this spool gets on, which decides whether floods wait for it.
    pub fn set_progressing(&self, progressing: Progressing) {
        self.spools.change(|table| table.set_progressing(self.id, progressing));
    }

    /// Takes messages of earlier epochs, in their order, in place of those that it has of these epochs.
    pub fn adopt<'a>(&self, messages: impl IntoIterator<Item = &'a Envelope>) {
        let runs = Run::split(messages, &self.spools.unwritten[self.instance.index()]);
        self.spools.change(|table| table.adopt(self.id, runs));
    }
}
