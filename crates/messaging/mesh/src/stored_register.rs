//! A [`Register`] that keeps its records in a [`Journal`], as JSON.
//!
//! The owner either calls [`store`](StoredRegister::store) after each change, or runs
//! [`keep_stored`](StoredRegister::keep_stored) and calls [`notify`](StoredRegister::notify).

use std::io;
use std::sync::{Arc, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use bellwether_lock::{Mutex, RwLock};
use bellwether_store::states::StateFolder;
use bellwether_store::{Disk, Journal};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::blocking::on_disk;
use crate::records::agreement::Summary;
use crate::records::listing::Listing;
use crate::records::register::{Record, Register};

/// Pause after an error of the disk.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A register with whatever its owner keeps under the same lock, such as the parsed values.
pub trait RegisterState: Send + Sync + 'static {
    /// Name of the journal.
    const JOURNAL: &'static str;
    /// Name of the list of records in messages between nodes.
    const LIST: &'static str;

    /// The register.
    fn register(&self) -> &Register;

    /// The register, to mark which records are on disk.
    fn register_mut(&mut self) -> &mut Register;

    /// Adds records from another node or from the disk. Returns whether any was new.
    fn learn(&mut self, records: Vec<Record>) -> bool {
        let before = self.register().changes();
        for record in records {
            let key = record.key.clone();
            if self.register_mut().learn(record) {
                self.on_changed(&key);
            }
        }
        self.register().changes() != before
    }

    /// Reads the new value of a key.
    fn on_changed(&mut self, _key: &str) {}
}

/// A register with its lock and its journal.
#[derive(Debug)]
pub struct StoredRegister<S> {
    state: RwLock<S>,
    disk: Arc<dyn Disk>,
    folder: StateFolder,
    /// The journal, or why there is none. Locked before `state`, and held while the disk writes.
    journal: Mutex<Result<Journal, String>>,
    changed: watch::Sender<()>,
    /// The number of the last change that is on disk, and why later changes are not.
    stored: watch::Sender<(u64, Option<String>)>,
}

impl<S: RegisterState> StoredRegister<S> {
    /// Creates a register that is only in memory until it is [loaded](Self::load).
    pub fn new(state: S, disk: Arc<dyn Disk>, folder: StateFolder) -> Arc<Self> {
        Arc::new(Self {
            state: RwLock::new(state),
            disk,
            folder,
            journal: Mutex::new(Err("the journal is not open".to_owned())),
            changed: watch::Sender::new(()),
            stored: watch::Sender::new((0, None)),
        })
    }

    /// Creates the folder, opens the journal and learns its records. Call it before the first change.
    ///
    /// # Errors
    /// As for [`Journal::open`]. The register still works, in memory.
    pub fn load(&self) -> io::Result<()> {
        self.disk.create_folder(&self.folder.path)?;
        self.load_if_there()
    }

    /// Like [`load`](Self::load), but the folder is only created by the first write.
    ///
    /// # Errors
    /// As for [`load`](Self::load).
    pub fn load_if_there(&self) -> io::Result<()> {
        let mut journal = self.journal.lock();
        let parse = |record: &[u8]| serde_json::from_slice(record).ok();
        let (opened, records) = Journal::open_if_there(self.disk.clone(), self.folder.clone(), S::JOURNAL, parse)
            .inspect_err(|err| *journal = Err(err.to_string()))?;
        *journal = Ok(opened);
        let mut state = self.write();
        state.learn(records);
        state.register_mut().set_stored();
        self.stored.send_replace((state.register().changes(), None));
        Ok(())
    }

    /// [Discards](Register::discard) records, also from the journal. Call it after loading, before the first change.
    ///
    /// # Errors
    /// The journal cannot be replaced.
    pub(crate) fn discard(&self, is_meant: impl Fn(&str) -> bool) -> io::Result<()> {
        if self.write().register_mut().discard(is_meant) {
            self.close();
            self.delete_journal()?;
            self.load_if_there()?;
            self.write().register_mut().set_unstored();
        }
        Ok(())
    }

    /// Locks the state for reading.
    pub fn read(&self) -> RwLockReadGuard<'_, S> {
        self.state.read()
    }

    /// Locks the state for a change. Neither stores nor notifies.
    pub fn write(&self) -> RwLockWriteGuard<'_, S> {
        self.state.write()
    }

    /// Wakes [`keep_stored`](Self::keep_stored) and the receivers of [`changes`](Self::changes).
    pub fn notify(&self) {
        self.changed.send_replace(());
    }

    /// A receiver that [`notify`](Self::notify) wakes.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// The summary of the records.
    pub fn summary(&self) -> Summary {
        self.read().register().summary()
    }

    /// Lists all records for other nodes.
    pub fn list(&self, listing: &mut Listing<'_>) {
        self.read().register().list(S::LIST, listing);
    }

    /// Writes and syncs all changes so far. A write that has begun is completed even if the future is dropped.
    ///
    /// # Errors
    /// The journal is not open, or the file system fails: then the next call writes all records.
    pub async fn store(self: &Arc<Self>) -> io::Result<()> {
        if !self.disk.may_block() {
            // A simulation needs one order for everything.
            return self.store_blocking();
        }
        let this = self.clone();
        let stored = spawn_blocking(move || this.store_blocking()).await;
        stored.unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into()))
    }

    /// Stores the changes after each [`notify`](Self::notify), and retries every five seconds after an error. When `stop` is
    /// cancelled, stores the last changes and closes the journal. Returns at once if the journal is not open.
    pub async fn keep_stored(self: &Arc<Self>, stop: &CancellationToken) {
        if self.journal.lock().is_err() {
            // Nothing will be on disk, so there is nothing to wait for.
            self.stored.send_replace((u64::MAX, None));
            return;
        }
        let mut changes = self.changes();
        let report = |problem: String| self.stored.send_modify(|(_, last)| *last = Some(problem));
        loop {
            let is_last = stop.is_cancelled();
            let has_unstored = self.read().register().has_unstored();
            if has_unstored && let Err(err) = self.store().await {
                report(err.to_string());
                tracing::warn!(folder = %self.folder.path.display(), %err, will_retry = !is_last, "changes cannot be stored");
                if is_last {
                    break;
                }
                stop.run_until_cancelled(sleep(RETRY_AFTER)).await;
            } else if is_last {
                // Clients are served for some seconds more, and would wait for later changes forever.
                report("the node is stopping".to_owned());
                break;
            } else {
                stop.run_until_cancelled(changes.changed()).await;
            }
        }
        self.close();
    }

    /// Waits until [`keep_stored`](Self::keep_stored) has written all changes so far. Succeeds if there is no journal.
    ///
    /// # Errors
    /// Why the changes are not on disk: the last write has failed, or the node is stopping.
    pub async fn stored(&self) -> Result<(), String> {
        let change = self.read().register().changes();
        let mut stored = self.stored.subscribe();
        let result = stored
            .wait_for(|(last, problem)| *last >= change || problem.is_some())
            .await;
        match result.as_deref() {
            Ok((last, Some(problem))) if *last < change => Err(problem.clone()),
            _ => Ok(()),
        }
    }

    /// Stores the last changes, and closes the journal. With `deletes`, its files are removed then.
    ///
    /// # Errors
    /// As for [`store`](Self::store), or the files cannot be removed.
    pub async fn finish(self: &Arc<Self>, deletes: bool) -> io::Result<()> {
        let (stored, this) = (self.store().await, self.clone());
        let close = move || {
            this.close();
            if deletes { this.delete_journal() } else { stored }
        };
        on_disk(&*self.disk, close).await
    }

    /// Closes the journal, so that nothing more is written. Blocks while a write is under way.
    pub fn close(&self) {
        *self.journal.lock() = Err("the node has stopped".to_owned());
    }

    fn delete_journal(&self) -> io::Result<()> {
        let (journal, _) = Journal::open_if_there(self.disk.clone(), self.folder.clone(), S::JOURNAL, |_| Some(()))?;
        journal.delete()
    }

    fn store_blocking(&self) -> io::Result<()> {
        let mut journal = self.journal.lock();
        let journal = journal.as_mut().map_err(|why| io::Error::other(why.clone()))?;
        let Some((change, records)) = self.write().register_mut().take_unstored(journal.wants_rewrite()) else {
            return Ok(());
        };
        journal
            .store(records)
            .inspect_err(|_| self.write().register_mut().set_unstored())?;
        self.stored.send_replace((change, None));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
