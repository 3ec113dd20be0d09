//! Whether a disk takes writes, judged by the writes that pass [`WatchedDisk`](crate::WatchedDisk).

mod vitals;

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::planted::{Planted, is_planted};
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};

use self::vitals::{SLOW_AFTER, Vitals};
use crate::disk::Disk;
use crate::os_disk::replace_private_file;
use crate::segment_reader::is_out_of_descriptors;

/// Name of the file that is written to find out whether a disk works again. It is deleted at once.
const PROBE: &str = "probe";
/// Its size in bytes: more than a file system keeps beside the name.
const PROBE_BYTES: usize = 8 * 1024;

/// What is wrong with a disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskTrouble {
    /// Writes succeed, but several have taken seconds in the last minute. The last of them took this long.
    Slow(Duration),
    /// A write has found no space.
    Full,
    /// A write has failed. The text has the file and the error.
    Fails(String),
    /// A write has not ended for five seconds.
    Hangs,
}

impl DiskTrouble {
    /// Name in metrics: `slow`, `full`, `fails`, `hangs`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Slow(_) => "slow",
            Self::Full => "full",
            Self::Fails(_) => "fails",
            Self::Hangs => "hangs",
        }
    }

    /// Whether nothing can be written. A slow disk still works.
    pub fn stops_writes(&self) -> bool {
        match self {
            Self::Slow(_) => false,
            Self::Full => !is_planted(Planted::FullDiskKeepsStreams),
            Self::Fails(_) => !is_planted(Planted::FailedDiskKeepsStreams),
            Self::Hangs => !is_planted(Planted::HangingDiskKeepsStreams),
        }
    }
}

/// Continues a sentence that begins with "the disk".
impl fmt::Display for DiskTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Slow(took) => write!(f, "is slow: a write took {:.1} s", took.as_secs_f64()),
            Self::Full => f.write_str("is full"),
            Self::Fails(error) => write!(f, "fails: {error}"),
            Self::Hangs => f.write_str("hangs: a write does not end"),
        }
    }
}

/// The health of the disk of a node. Clones share it. [`run`](Self::run) has to be running.
#[derive(Debug, Clone)]
pub struct DiskHealth(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    vitals: Mutex<Vitals>,
    /// Changed while `vitals` is locked.
    trouble: watch::Sender<Option<DiskTrouble>>,
    /// Notified when the timer has to be set earlier.
    wake: Notify,
    started: Instant,
}

impl Default for DiskHealth {
    fn default() -> Self {
        Self(Arc::new(Shared {
            vitals: Mutex::default(),
            trouble: watch::Sender::new(None),
            wake: Notify::new(),
            started: Instant::now(),
        }))
    }
}

impl DiskHealth {
    /// What is wrong at present.
    pub fn trouble(&self) -> Option<DiskTrouble> {
        self.0.trouble.borrow().clone()
    }

    /// Notified when the [trouble](Self::trouble) changes.
    pub fn changes(&self) -> watch::Receiver<Option<DiskTrouble>> {
        self.0.trouble.subscribe()
    }

    /// Runs something that changes a file or a folder, and notes how long it takes and how it ends. May block.
    ///
    /// # Errors
    /// That of `write`.
    pub fn watch<T>(&self, path: &Path, write: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let ticket = self.change(Vitals::on_begin);
        let written = write();
        let trouble = written.as_ref().err().and_then(|err| trouble_of(path, err));
        self.change(|vitals, now| vitals.on_end(ticket, trouble, now));
        written
    }

    /// Replaces a small file in the data directory, like [`replace_private_file`], and watches that. May block.
    ///
    /// # Errors
    /// Those of [`replace_private_file`].
    pub fn replace_file(&self, file: &Path, content: &[u8]) -> io::Result<()> {
        self.watch(file, || replace_private_file(file, content, |_| Ok(())))
    }

    /// For a simulated disk, whose writes take no time: counts its [delay](Disk::next_delay) as the duration of a write.
    pub(crate) fn watch_delay(&self, delay: Duration) {
        if delay < SLOW_AFTER {
            return;
        }
        let (this, ticket) = (self.clone(), self.change(Vitals::on_begin));
        tokio::spawn(async move {
            sleep(delay).await;
            this.change(|vitals, now| vitals.on_end(ticket, None, now));
        });
    }

    /// Notices writes that hang, and tries in `folder` whether a disk that has failed works again. Never returns. It has no
    /// timer while nothing is written.
    pub async fn run(self, disk: Arc<dyn Disk>, folder: Arc<Path>) {
        loop {
            let (probes, due) = self.change(|vitals, now| (vitals.on_timer(now), vitals.timer()));
            if probes {
                let (this, probed, folder) = (self.clone(), disk.clone(), folder.clone());
                let probing = move || {
                    let works = probe(&*probed, &folder).is_ok();
                    this.change(|vitals, now| vitals.on_probed(works, now));
                };
                if disk.may_block() {
                    drop(spawn_blocking(probing));
                } else {
                    probing();
                }
            }
            match due {
                Some(due) => drop(timeout_at(self.0.started + due, self.0.wake.notified()).await),
                None => self.0.wake.notified().await,
            }
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut Vitals, Duration) -> T) -> T {
        let mut vitals = self.0.vitals.lock();
        let timer = vitals.timer();
        let changed = change(&mut vitals, self.0.started.elapsed());
        if vitals.timer().is_some_and(|due| timer.is_none_or(|timer| due < timer)) {
            self.0.wake.notify_one();
        }
        let trouble = vitals.trouble();
        if *self.0.trouble.borrow() != trouble {
            self.0.trouble.send_replace(trouble);
        }
        changed
    }
}

/// What an error says about the disk. Nothing, if it is about one name, or about the limit of open files.
fn trouble_of(path: &Path, err: &io::Error) -> Option<DiskTrouble> {
    match err.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Some(DiskTrouble::Full),
        ErrorKind::NotFound
        | ErrorKind::AlreadyExists
        | ErrorKind::NotADirectory
        | ErrorKind::IsADirectory
        | ErrorKind::DirectoryNotEmpty
        | ErrorKind::InvalidFilename => None,
        _ if is_out_of_descriptors(err) => None,
        _ => Some(DiskTrouble::Fails(format!("{}: {err}", path.display()))),
    }
}

/// Makes each kind of write once. Any of them alone may succeed on a disk that refuses the others.
fn probe(disk: &dyn Disk, folder: &Path) -> io::Result<()> {
    disk.create_folder(folder)?;
    let path = folder.join(PROBE);
    let written = disk.create(&path).and_then(|file| {
        file.write_at(&[1; PROBE_BYTES], 0)?;
        file.sync()
    });
    written.and(disk.remove(&path))
}
