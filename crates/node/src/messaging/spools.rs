//! Runs the writer of the node's [spools](bellwether_broker::Spools), and syncs behind it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Thread};
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_mesh::{Supervisor, on_disk};
use bellwether_message::Instance;
use bellwether_store::spool::{Round, SpoolFolder, SpoolWriter, Unsynced};
use bellwether_store::{Disk, DiskHealth, DiskTrouble, boot_id, park_until};
use tokio::time::{sleep, timeout};

/// Interval at which writes are synced, and a write that has failed is tried again.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// Longest wait for the disk when a node stops.
const STOP_WITHIN: Duration = Duration::from_secs(10);

/// The files of the spools of a running node.
#[derive(Debug)]
pub(crate) struct SpoolDisk {
    broker: Broker,
    disk: Arc<dyn Disk>,
    health: DiskHealth,
    pub(crate) writer: Arc<SpoolWriter>,
    pub(crate) unsynced: Arc<Unsynced>,
}

impl SpoolDisk {
    /// Reads the spools of earlier epochs. The messages of `instances` enter spools from now on. Blocks.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        health: DiskHealth,
        data_dir: &Path,
        broker: &Broker,
        instances: &[Instance],
    ) -> Self {
        let folder = SpoolFolder::open(disk.clone(), data_dir, broker, instances);
        let unsynced = Arc::new(Unsynced::open(folder.clone(), boot_id()));
        let writer = SpoolWriter::new(broker.clone(), folder, unsynced.clone(), health.clone());
        Self {
            broker: broker.clone(),
            disk,
            health,
            writer: Arc::new(writer),
            unsynced,
        }
    }

    /// Starts to write.
    pub(crate) fn start(&self, supervisor: &Supervisor) {
        let broker = self.broker.clone();
        let writer = self.writer.clone();
        match self.disk.may_block() {
            true => start_thread(broker, writer, supervisor),
            false => supervisor.spawn_forever("write spools", write(broker, writer, self.disk.clone())),
        }
        supervisor.spawn_forever("sync spools", sync(self.unsynced.clone(), self.disk.clone()));
        supervisor.spawn_forever(
            "disk of spools",
            follow_health(self.broker.clone(), self.health.clone()),
        );
    }

    /// Makes all that the spools have written survive a power failure. Does not wait for a broken disk.
    pub(crate) async fn sync(&self) {
        let spools = self.broker.spools();
        if !spools.has_consumers() || spools.is_disk_broken() {
            return;
        }
        let unsynced = self.unsynced.clone();
        let mut troubles = self.health.changes();
        tokio::select! {
            biased;
            // The health of the disk notes an error.
            _ = on_disk(&*self.disk, move || unsynced.sync_written()) => {}
            _ = troubles.wait_for(|trouble| *trouble == Some(DiskTrouble::Hangs)) => {}
        }
    }

    /// Notes on the disk that all is synced, so that a power failure during a long stop is not reported as a loss. The broker
    /// must refuse publishes.
    pub(crate) async fn finish_writes(&self) {
        let writer = self.writer.clone();
        let unsynced = self.unsynced.clone();
        let finish = move || writer.flush().map(|()| unsynced.finish());
        // `close` tries again, and counts what is not on disk.
        let _ = timeout(SYNC_INTERVAL, on_disk(&*self.disk, finish)).await;
    }

    /// Writes and syncs the rest. Returns the number of the messages that are still needed, and not on disk.
    pub(crate) async fn close(&self) -> u64 {
        let writer = self.writer.clone();
        // A node without consumers has nothing to wait for, even if its disk hangs.
        let is_used = self.broker.spools().has_consumers() || !self.broker.spools().figures().is_empty();
        let within = if is_used { STOP_WITHIN } else { SYNC_INTERVAL };
        let _ = timeout(within, on_disk(&*self.disk, move || writer.close())).await;
        let mut lost = 0;
        for spool in self
            .broker
            .spools()
            .figures()
            .iter()
            .filter(|spool| spool.unwritten > 0)
        {
            tracing::error!(consumer = %spool.consumer, messages = spool.unwritten, "messages that are still needed cannot be written: they are lost with this node");
            lost += spool.unwritten;
        }
        lost
    }
}

/// Starts the writer on a thread of its own. Publishers wake it directly, so their answers need no turn of the node's thread.
fn start_thread(broker: Broker, writer: Arc<SpoolWriter>, supervisor: &Supervisor) {
    let ends = Arc::new(AtomicBool::new(false));
    let run = {
        let ends = ends.clone();
        let supervisor = supervisor.clone();
        move || {
            if catch_unwind(AssertUnwindSafe(|| write_on_thread(&broker, &writer, &ends))).is_err() {
                // Publishers must not wait for it.
                broker.spools().set_disk_hangs(true);
                supervisor.fail("writing spools panicked".to_owned());
            }
        }
    };
    match thread::Builder::new().name("spools".to_owned()).spawn(run) {
        Ok(started) => {
            let thread = started.thread().clone();
            let ending = Ending { ends, thread };
            supervisor.spawn_forever("write spools", async move {
                let _ending = ending;
                std::future::pending().await
            });
        }
        Err(err) => supervisor.fail(format!("cannot start the thread that writes spools: {err}")),
    }
}

/// Ends a thread when the node's tasks are dropped.
struct Ending {
    ends: Arc<AtomicBool>,
    thread: Thread,
}

impl Drop for Ending {
    fn drop(&mut self) {
        self.ends.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

fn write_on_thread(broker: &Broker, writer: &SpoolWriter, ends: &AtomicBool) {
    while !ends.load(Ordering::Acquire) {
        match writer.round() {
            Round::Busy => {}
            Round::Idle => park_until(broker.spools().has_writes(), Duration::MAX),
            Round::Failed => thread::park_timeout(SYNC_INTERVAL),
        }
    }
}

/// Writes in place of the thread, on a disk that never blocks.
async fn write(broker: Broker, writer: Arc<SpoolWriter>, disk: Arc<dyn Disk>) {
    broker.spools().has_writes().await;
    loop {
        let writing = writer.clone();
        match on_disk(&*disk, move || writing.round()).await {
            Round::Busy => tokio::task::yield_now().await,
            Round::Idle => broker.spools().has_writes().await,
            Round::Failed => sleep(SYNC_INTERVAL).await,
        }
    }
}

/// Has no timer while nothing is written.
async fn sync(unsynced: Arc<Unsynced>, disk: Arc<dyn Disk>) {
    loop {
        unsynced.begun().await;
        loop {
            sleep(SYNC_INTERVAL).await;
            let syncing = unsynced.clone();
            if !on_disk(&*disk, move || syncing.sync()).await {
                break;
            }
        }
    }
}

async fn follow_health(broker: Broker, health: DiskHealth) {
    let mut changes = health.changes();
    loop {
        let hangs = *changes.borrow_and_update() == Some(DiskTrouble::Hangs);
        broker.spools().set_disk_hangs(hangs);
        // `health` has the sender.
        let _ = changes.changed().await;
    }
}
