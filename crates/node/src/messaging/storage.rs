//! The feeds that a node keeps on disk.

pub(crate) mod history;

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Broker, FeedStore, InstanceSettings, KEY_WINDOW, Storage, Stored};
use bellwether_config::{Config, Origin};
use bellwether_lock::Mutex;
use bellwether_mesh::{CopySettings, Supervisor};
use bellwether_message::{Epoch, Instance};
use bellwether_store::{CommitThread, Committer, Disk, FeedLog, Next, kept, layout};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::internals::Internals;
use crate::node::StartError;

/// Maximum size in bytes of the messages whose idempotency keys are read when a node starts; up to one file more is
/// read. Reading them delays the start.
const RECALLED_BYTES: u64 = 64 * 1024 * 1024;
/// Longest wait for a disk that does not answer when a node stops.
const STOP_WITHIN: Duration = Duration::from_secs(10);

/// The feeds on disk of a running node.
#[derive(Debug)]
pub(crate) struct Feeds {
    pub(super) disk: Arc<dyn Disk>,
    pub(crate) data_dir: PathBuf,
    pub(crate) cluster: String,
    /// Instances that the configuration keeps in memory.
    in_memory: BTreeSet<Instance>,
    /// Feeds that are not stored yet.
    opened: Vec<(Instance, Committer)>,
    threads: Mutex<Vec<CommitThread>>,
    /// For the tasks that store feeds instead of threads, on a disk that never blocks. Set once they are to stop: when
    /// they give up messages that they cannot store.
    stop_by: watch::Sender<Option<Instant>>,
}

impl Feeds {
    /// Returns the newest epoch that has written a feed.
    pub(crate) fn newest_epoch(disk: &dyn Disk, data_dir: &Path, config: &Config) -> Option<Epoch> {
        let newest = |instance| FeedLog::newest_epoch(disk, &layout::folder(data_dir, instance, &config.name));
        // A folder that cannot be read is reported when it is opened.
        let epochs = on_disk(disk, data_dir, config).filter_map(|(instance, _)| newest(instance).ok().flatten());
        epochs.max()
    }

    /// Opens the feeds of all instances that are to be on disk, and attaches them to the broker. Also returns the feeds
    /// of which other nodes keep copies, if there are any.
    #[expect(clippy::result_large_err, reason = "called once, when the node starts")]
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        data_dir: &Path,
        config: &Config,
        broker: &Broker,
    ) -> Result<(Self, Option<CopySettings>), StartError> {
        let mut opened = Vec::new();
        let (mut in_memory, mut copied) = (Vec::new(), Vec::new());
        for (instance, settings) in on_disk(&*disk, data_dir, config) {
            let folder = layout::folder(data_dir, instance, &config.name);
            let moved = kept::move_to_feeds(&*disk, data_dir, instance, &config.name);
            let log = moved.and_then(|()| FeedLog::open(disk.clone(), folder.clone(), broker.source().clone()));
            let log = log.and_then(|log| log.check_writable().map(|()| log));
            // Without a secret, there are no other nodes.
            let has_copies = settings.copies > 0 && !config.secrets.is_empty();
            // Read before the next step, which may replace the note: the earliest one names the epoch that has found
            // the disk to be lost.
            let noted = log.as_ref().ok().and_then(FeedLog::lost_before);
            let log = log.and_then(|log| match has_copies {
                true => log.await_comparison(|epoch| broker.has_continued(epoch)).map(|()| log),
                false => Ok(log),
            });
            match log {
                Ok(log) => {
                    recall_keys(&log, noted.or_else(|| log.lost_before()), instance, broker);
                    if has_copies {
                        copied.push((instance, log.clone()));
                    }
                    let committer = Committer::new(broker.clone(), instance, &config.cluster, log, salt(instance));
                    opened.push((instance, committer));
                }
                Err(source) if settings.storage == Storage::Disk => {
                    return Err(StartError::Storage {
                        instance,
                        folder,
                        source,
                    });
                }
                Err(err) => in_memory.push((instance.name(), err)),
            }
        }
        if let Some((_, err)) = in_memory.first() {
            let instances: Vec<&str> = in_memory.iter().map(|(instance, _)| *instance).collect();
            tracing::warn!(
                data_dir = %data_dir.display(), ?instances, %err,
                "the data directory cannot be written: these instances are kept in memory, and their messages are lost with this node"
            );
        }
        let copies = CopySettings {
            disk: disk.clone(),
            data_dir: data_dir.to_owned(),
            logs: copied,
        };
        let is_in_memory =
            |instance: &Instance| broker.store(*instance).is_none() && has_configured_storage(config, *instance);
        let feeds = Self {
            disk,
            data_dir: data_dir.to_owned(),
            cluster: config.cluster.clone(),
            in_memory: Instance::ALL.into_iter().filter(is_in_memory).collect(),
            opened,
            threads: Mutex::default(),
            stop_by: watch::Sender::default(),
        };
        Ok((feeds, Some(copies).filter(|copies| !copies.logs.is_empty())))
    }

    /// Starts to store messages.
    #[expect(clippy::result_large_err, reason = "called once, when the node starts")]
    pub(crate) fn start(&mut self, supervisor: &Supervisor) -> Result<(), StartError> {
        for (instance, committer) in std::mem::take(&mut self.opened) {
            let started = self.start_committer(instance, committer, supervisor, &mut self.threads.lock());
            started.map_err(|source| StartError::Storage {
                instance,
                folder: PathBuf::from("feeds"),
                source,
            })?;
        }
        Ok(())
    }

    fn start_committer(
        &self,
        instance: Instance,
        committer: Committer,
        supervisor: &Supervisor,
        threads: &mut Vec<CommitThread>,
    ) -> io::Result<()> {
        if !self.disk.may_block() {
            supervisor.spawn("store", commit(committer, self.stop_by.subscribe()));
            return Ok(());
        }
        let supervisor = supervisor.clone();
        let on_panic = move || supervisor.fail(format!("storing `{instance}` panicked"));
        threads.push(CommitThread::start(committer, on_panic)?);
        Ok(())
    }

    /// Puts an instance on disk that was in memory until now, and notes that for the next start. Blocks.
    fn add(&self, instance: Instance, broker: &Broker, supervisor: &Supervisor) -> Result<(), KeepError> {
        if self.in_memory.contains(&instance) {
            return Err(KeepError::Configured { instance });
        }
        let folder = layout::folder(&self.data_dir, instance, &broker.source().node);
        let storage = |source| KeepError::Storage {
            instance,
            folder: folder.clone(),
            source,
        };
        kept::move_to_feeds(&*self.disk, &self.data_dir, instance, &broker.source().node).map_err(storage)?;
        let log = FeedLog::open(self.disk.clone(), folder.clone(), broker.source().clone()).map_err(storage)?;
        log.note_request().map_err(storage)?;
        let mut threads = self.threads.lock();
        if self.stop_by.borrow().is_some() {
            return Err(KeepError::Stopping);
        }
        // Another request may have been faster.
        if broker.store(instance).is_none() {
            let committer = Committer::new(broker.clone(), instance, &self.cluster, log, salt(instance));
            self.start_committer(instance, committer, supervisor, &mut threads)
                .map_err(storage)?;
            tracing::info!(%instance, "the messages of this instance are kept on disk from now on");
        }
        Ok(())
    }

    /// The disk of this node.
    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    /// Stores the remaining messages, and ends. The broker must refuse publishes. If the disk is full, or files cannot
    /// be written for another passing reason, it is tried again for up to `within`.
    pub(crate) async fn stop(&self, within: Duration) {
        self.stop_by.send_replace(Some(Instant::now() + within));
        // Until the last task has ended.
        self.stop_by.closed().await;
        let threads = std::mem::take(&mut *self.threads.lock());
        if !threads.is_empty() {
            let stopping = tokio::task::spawn_blocking(move || CommitThread::stop_all(threads, within));
            if tokio::time::timeout(within + STOP_WITHIN, stopping).await.is_err() {
                tracing::error!("the disk does not answer: the last messages may not be stored");
            }
        }
    }
}

impl Drop for Feeds {
    /// Ends the threads of a node that did not start.
    fn drop(&mut self) {
        let threads = std::mem::take(&mut *self.threads.lock());
        CommitThread::stop_all(threads, Duration::ZERO);
    }
}

/// Salt for the files of an instance: random numbers from the standard library, so that each has keys of its own.
fn salt(instance: Instance) -> u64 {
    RandomState::new().hash_one(instance.index())
}

/// Stores messages until `stop_by` is set and everything is stored. Messages that cannot be stored are given up at that
/// time.
async fn commit(mut committer: Committer, mut stop_by: watch::Receiver<Option<Instant>>) {
    let watch = committer.watch();
    loop {
        watch.clear();
        let stopping_by = *stop_by.borrow();
        let (is_awaited, time) = match committer.advance(stopping_by.is_some()) {
            Next::Store => continue,
            Next::Await(within) => (true, within),
            Next::Pause(_) if stopping_by.is_some_and(|time| time <= Instant::now()) => return committer.give_up(),
            Next::Pause(time) => (false, time),
            Next::End => return,
        };
        tokio::select! {
            () = watch.changed(), if is_awaited => {}
            _ = stop_by.wait_for(Option::is_some), if stopping_by.is_none() => {}
            () = tokio::time::sleep(time) => {}
        }
    }
}

/// Passes the last idempotency keys of earlier epochs to the broker. It remembers them for two minutes from now on: how
/// long the node was stopped is not known for certain, since its clock may have been set. `lost_at` is the epoch that
/// has found the disk to be lost, if it was.
fn recall_keys(log: &FeedLog, lost_at: Option<Epoch>, instance: Instance, broker: &Broker) {
    let (mut next, is_cut) = log.find_newest(KEY_WINDOW, RECALLED_BYTES).unzip();
    let mut is_complete = is_cut != Some(true);
    while let Some((epoch, seq)) = next
        && let Some(mut feed) = FeedStore::open(log, epoch, seq)
    {
        loop {
            match feed.read() {
                Ok(Some(Stored::Messages(batch))) => {
                    batch.envelopes().for_each(|envelope| broker.recall_key(&envelope));
                }
                Ok(Some(Stored::Missing { .. })) => is_complete = false,
                Ok(None) => break,
                // The start does not wait until the files can be read.
                Err(_) => {
                    is_complete = false;
                    break;
                }
            }
        }
        next = Some((feed.source().epoch.next(), 1));
    }
    // Messages from shortly before the loss of the disk are not known here, although other nodes may have them. An
    // epoch is at least the time of its start in milliseconds.
    let is_recent = |first: Epoch| {
        let age = broker.source().epoch.0.saturating_sub(first.0);
        u128::from(age) < KEY_WINDOW.as_millis()
    };
    if is_complete && !lost_at.is_some_and(is_recent) {
        broker.set_keys_recalled(instance);
    }
}

/// The instances that are kept on disk, with their settings: instances that are configured so, and instances for which
/// clients have asked for it, unless the configuration sets their storage.
fn on_disk<'a>(
    disk: &'a dyn Disk,
    data_dir: &'a Path,
    config: &'a Config,
) -> impl Iterator<Item = (Instance, InstanceSettings)> + 'a {
    let all = Instance::ALL.into_iter().zip(config.instances);
    all.filter_map(move |(instance, mut settings)| {
        if settings.storage == Storage::Memory {
            let folder = layout::folder(data_dir, instance, &config.name);
            if has_configured_storage(config, instance) || !FeedLog::is_requested(disk, &folder) {
                return None;
            }
            settings.storage = Storage::DiskIfPossible;
        }
        Some((instance, settings))
    })
}

/// Whether the user has configured where an instance is kept.
fn has_configured_storage(config: &Config, instance: Instance) -> bool {
    config.origin(&format!("instances.{instance}.storage")) != Origin::Program
}

impl<'n> Internals<'n> {
    /// The disk of the [data directory](Node::data_dir), for the parts of a program that keep a state there.
    pub fn disk(self) -> &'n Arc<dyn Disk> {
        &self.node.feeds().disk
    }

    /// Keeps the messages of an instance on disk from now on, also after a restart, as if it were configured with
    /// `storage = "disk"`. Messages that are still in memory are stored, too.
    ///
    /// # Errors
    /// [`KeepError`]; the instance is kept as before.
    pub async fn keep_on_disk(self, instance: Instance) -> Result<(), KeepError> {
        if self.node.is_on_disk(instance) {
            return Ok(());
        }
        let node = self.node.clone();
        let adding = move || node.feeds().add(instance, node.broker(), node.supervisor());
        bellwether_mesh::on_disk(self.node.feeds().disk(), adding).await
    }
}

/// Why the messages of an instance cannot be kept on disk.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeepError {
    /// The configuration keeps it in memory.
    #[error("this node is configured to keep `{instance}` in memory: remove `storage` from [instances.{instance}]")]
    Configured {
        /// The instance.
        instance: Instance,
    },
    /// Its folder cannot be written.
    #[error("`{instance}` cannot be kept on disk: {} cannot be written", folder.display())]
    Storage {
        /// The instance.
        instance: Instance,
        /// Its folder.
        folder: PathBuf,
        /// The error of the file system.
        source: io::Error,
    },
    /// The node is stopping.
    #[error("the node is stopping")]
    Stopping,
}
