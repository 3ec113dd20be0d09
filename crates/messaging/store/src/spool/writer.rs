//! Writes and deletes the files of spools, as the broker asks for that.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bellwether_broker::{Broker, SpoolFile, SpoolWrite};
use bellwether_lock::Mutex;

use super::folder::SpoolFolder;
use super::syncing::Unsynced;
use crate::disk::DiskFile;
use crate::disk_health::DiskHealth;
use crate::journal::format::{new_file, put_record};

/// Maximum number of files that stay open. Further ones are opened for each write.
const MAX_OPEN: usize = 128;
/// The disk is asked for its free space after this many bytes. A new file counts as [`NEW_FILE_BYTES`].
const SPACE_EVERY_BYTES: u64 = 256 * 1024;
const NEW_FILE_BYTES: u64 = 4 * 1024;

/// The writer of all spools of a node.
#[derive(Debug)]
pub struct SpoolWriter {
    broker: Broker,
    folder: Arc<SpoolFolder>,
    unsynced: Arc<Unsynced>,
    health: DiskHealth,
    lacks_space: AtomicBool,
    /// Locked for a round.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    open: BTreeMap<SpoolFile, (PathBuf, Box<dyn DiskFile>)>,
    /// Bytes that may be written before the disk is asked for its space again.
    allowed_bytes: u64,
    has_failed: bool,
    is_closed: bool,
}

/// How a round of the writer has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Round {
    /// There may be more to do at once.
    Busy,
    /// All is written.
    Idle,
    /// The disk takes nothing. Try again after a pause.
    Failed,
}

impl SpoolWriter {
    /// Creates the writer of a broker's spools. `health` is that of their disk.
    pub fn new(broker: Broker, folder: Arc<SpoolFolder>, unsynced: Arc<Unsynced>, health: DiskHealth) -> Self {
        Self {
            broker,
            folder,
            unsynced,
            health,
            lacks_space: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }

    /// Whether messages wait in memory, because the free space of the disk is down to its reserve.
    pub fn lacks_space(&self) -> bool {
        self.lacks_space.load(Ordering::Relaxed)
    }

    /// Deletes what is done, and adds a record to each spool that has new messages. Blocks.
    pub fn round(&self) -> Round {
        self.round_with(&mut self.state.lock())
    }

    /// Writes and syncs all that waits. Blocks.
    ///
    /// # Errors
    /// Something is not on disk.
    pub fn flush(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        loop {
            match self.round_with(&mut state) {
                Round::Busy => {}
                Round::Idle => return self.unsynced.sync_written(),
                Round::Failed => return Err(io::Error::other("the disk takes no writes")),
            }
        }
    }

    /// Writes the rest, and deletes all that is done. Afterwards the files belong to the next epoch. Blocks.
    pub fn close(&self) {
        self.broker.spools().end_segments();
        // The spools count what is left.
        let _ = self.flush();
        let mut state = self.state.lock();
        if !std::mem::replace(&mut state.is_closed, true) {
            state.open.clear();
            self.unsynced.finish();
        }
    }

    fn round_with(&self, state: &mut State) -> Round {
        let spools = self.broker.spools();
        if state.is_closed {
            spools.take_writes();
            return Round::Idle;
        }
        let round = spools.take_writes();
        let has_filled = self.broker.fill_spools();
        for (file, is_whole_spool) in &round.deleted {
            state.open.remove(file);
            self.delete(file, *is_whole_spool);
        }
        if round.writes.is_empty() {
            return match has_filled {
                true => Round::Busy,
                false => self.rest(state),
            };
        }
        let mut written = Vec::with_capacity(round.writes.len());
        let mut failure = None;
        for write in round.writes {
            match self.write(state, &write) {
                Ok(file_bytes) => written.push((write, file_bytes)),
                Err(err) => failure = Some(err),
            }
        }
        self.log_change(state, failure.as_ref());
        let has_written = !written.is_empty();
        spools.on_written(written, failure.is_some());
        if has_written { Round::Busy } else { Round::Failed }
    }

    /// With nothing to write, finds out whether a disk that has failed works again.
    fn rest(&self, state: &mut State) -> Round {
        if !state.has_failed {
            return Round::Idle;
        }
        let has_trouble = self.health.trouble().is_some_and(|trouble| trouble.stops_writes());
        if has_trouble || self.take_space(state, 0).is_err() {
            return Round::Failed;
        }
        self.log_change(state, None);
        self.broker.spools().on_disk_works();
        Round::Idle
    }

    /// Returns the new size of the file. After an error, the same place is written again.
    fn write(&self, state: &mut State, write: &SpoolWrite) -> io::Result<u64> {
        let is_new = write.at == 0;
        let mut bytes = Vec::new();
        if let Some(record) = write.record() {
            if is_new {
                bytes = new_file(std::iter::empty::<&[u8]>())?;
            }
            put_record(&mut bytes, write.at, &record)?;
        }
        self.take_space(state, bytes.len() as u64 + u64::from(is_new) * NEW_FILE_BYTES)?;
        self.unsynced.begin_write()?;
        let (path, file) = match state.open.remove(&write.file) {
            Some(open) => open,
            None => self.open(&write.file, is_new)?,
        };
        file.write_at(&bytes, write.at)?;
        self.unsynced.on_written(&path, is_new);
        if is_new {
            // The earlier files of the spool have ended.
            let is_of_same_spool =
                |known: &SpoolFile| known.instance == write.file.instance && known.folder == write.file.folder;
            state.open.retain(|known, _| !is_of_same_spool(known));
        }
        if state.open.len() < MAX_OPEN {
            state.open.insert(write.file.clone(), (path, file));
        }
        Ok(write.at + bytes.len() as u64)
    }

    fn open(&self, file: &SpoolFile, is_new: bool) -> io::Result<(PathBuf, Box<dyn DiskFile>)> {
        let disk = &self.folder.disk;
        let path = self.folder.path(file);
        let opened = match is_new {
            true => {
                disk.create_folder(&self.folder.folder_of(file))?;
                disk.create(&path)?
            }
            false => disk.open_to_write(&path)?,
        };
        Ok((path, opened))
    }

    /// Fails if these bytes would take more than half of the disk's reserve. The rest is for `alerts` and `audit`.
    fn take_space(&self, state: &mut State, bytes: u64) -> io::Result<()> {
        if bytes >= state.allowed_bytes {
            let space = self.folder.disk.space(&self.folder.data_dir);
            let room = space.map_or(u64::MAX, |space| space.free.saturating_sub(space.reserve() / 2));
            space.inspect(|space| self.broker.spools().set_disk_bytes(space.capacity));
            self.lacks_space.store(room <= bytes, Ordering::Relaxed);
            if room <= bytes {
                state.allowed_bytes = 0;
                return Err(io::Error::new(
                    ErrorKind::StorageFull,
                    "the disk has too little free space",
                ));
            }
            state.allowed_bytes = room.min(bytes + SPACE_EVERY_BYTES);
        }
        state.allowed_bytes -= bytes;
        Ok(())
    }

    fn delete(&self, file: &SpoolFile, is_whole_spool: bool) {
        let disk = &self.folder.disk;
        let path = self.folder.path(file);
        match disk.remove(&path) {
            Err(err) if err.kind() != ErrorKind::NotFound => {
                tracing::debug!(file = %path.display(), %err, "cannot delete messages that are done: the next start does so");
            }
            // It stays until its last file is gone, and the next start removes it, too.
            _ if is_whole_spool => drop(disk.remove_folder(&self.folder.folder_of(file))),
            _ => {}
        }
    }

    fn log_change(&self, state: &mut State, failure: Option<&io::Error>) {
        let had_failed = std::mem::replace(&mut state.has_failed, failure.is_some());
        match failure {
            Some(err) if !had_failed => {
                tracing::error!(folder = %self.folder.root().display(), %err, "cannot write the messages that wait for streams and work groups: they go on from memory, and a crash would lose them");
            }
            None if had_failed => {
                tracing::info!("the messages that wait for streams and work groups are written again")
            }
            _ => {}
        }
    }
}
