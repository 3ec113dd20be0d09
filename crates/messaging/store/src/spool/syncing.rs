//! Syncs the files of spools behind their writer, and finds out whether a power failure has come between.
//!
//! While anything may be unsynced, `spools/unsynced` has the id of the host's present boot. A node that finds another id there
//! has lost its host in the middle of its work.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bellwether_lock::Mutex;
use tokio::sync::Notify;

use super::folder::SpoolFolder;
use crate::disk::read_file;

const MARK: &str = "unsynced";
/// The mark is removed after this number of syncs with nothing to do. Setting it costs a publisher two syncs.
const QUIET_SYNCS: u32 = 30;

/// The writes that a power failure could take.
#[derive(Debug)]
pub struct Unsynced {
    folder: Arc<SpoolFolder>,
    /// Identifies the present boot of the host; `None` if the host does not tell.
    boot: Option<String>,
    was_cut_off: bool,
    was_left_unsynced: bool,
    /// Locked while the mark is written or removed.
    state: Mutex<State>,
    /// Locked for a sync, before `state`. A second caller must not return while the first still syncs its files.
    syncing: Mutex<()>,
    has_begun: Notify,
}

#[derive(Debug, Default)]
struct State {
    is_marked: bool,
    quiet_syncs: u32,
    files: BTreeSet<PathBuf>,
    /// The folders with new files.
    folders: BTreeSet<PathBuf>,
}

impl Unsynced {
    /// Reads the mark of the previous epoch, and syncs the spools that a crash has left unsynced. Blocks.
    pub fn open(folder: Arc<SpoolFolder>, boot: Option<String>) -> Self {
        let path = folder.root().join(MARK);
        let marked = read_file(&*folder.disk, &path).ok().filter(|mark| !mark.is_empty());
        let was_cut_off = marked
            .as_ref()
            .zip(boot.as_ref())
            .is_some_and(|(mark, boot)| mark != boot.as_bytes());
        let was_left_unsynced = !was_cut_off && (marked.is_some() || boot.is_none());
        // After an error the mark stays, so that a power failure is reported.
        let is_synced = !was_left_unsynced || folder.sync_all().is_ok();
        if marked.is_some() && is_synced {
            // If it stays, the loss is reported twice.
            let _ = folder.disk.remove(&path);
        }
        Self {
            folder,
            boot,
            was_cut_off,
            was_left_unsynced,
            state: Mutex::default(),
            syncing: Mutex::default(),
            has_begun: Notify::new(),
        }
    }

    /// Whether the host has gone down while the previous epoch may have had unsynced messages.
    pub fn was_cut_off(&self) -> bool {
        self.was_cut_off
    }

    /// Whether the previous epoch may have crashed with writes that a power failure could still take.
    pub fn was_left_unsynced(&self) -> bool {
        self.was_left_unsynced
    }

    /// Sets the mark. Call it before each write whose publisher is answered without a sync. Blocks.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn begin_write(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        state.quiet_syncs = 0;
        if state.is_marked {
            return Ok(());
        }
        if let Some(boot) = &self.boot {
            let disk = &self.folder.disk;
            let root = self.folder.root();
            disk.create_folder(&root)?;
            let mark = disk.create(&root.join(MARK))?;
            mark.write_at(boot.as_bytes(), 0)?;
            mark.sync()?;
            disk.sync_folder(&root)?;
        }
        state.is_marked = true;
        self.has_begun.notify_one();
        Ok(())
    }

    /// Has a file synced, and its name if it `is_new`.
    pub(super) fn on_written(&self, file: &Path, is_new: bool) {
        let mut state = self.state.lock();
        if !state.files.contains(file) {
            state.files.insert(file.to_owned());
        }
        state
            .folders
            .extend(file.parent().filter(|_| is_new).map(Path::to_owned));
    }

    /// Waits until writes have begun. Then [`sync`](Self::sync) has to be called at intervals. Cancel safe.
    pub async fn begun(&self) {
        self.has_begun.notified().await;
    }

    /// Syncs what was written. Returns whether it has to be called again. Blocks.
    pub fn sync(&self) -> bool {
        // The health of the disk notes an error, and the mark stays.
        let is_synced = self.sync_written().is_ok();
        let mut state = self.state.lock();
        state.quiet_syncs = if is_synced { state.quiet_syncs + 1 } else { 0 };
        if state.quiet_syncs > QUIET_SYNCS {
            self.unmark(&mut state);
        }
        state.is_marked
    }

    /// Syncs what was written, after the last write of the node. Blocks.
    pub fn finish(&self) {
        if self.sync_written().is_ok() {
            self.unmark(&mut self.state.lock());
        }
    }

    /// Makes all writes so far survive a power failure. Blocks.
    ///
    /// # Errors
    /// The last error of the file system.
    pub fn sync_written(&self) -> io::Result<()> {
        let _syncing = self.syncing.lock();
        let disk = &self.folder.disk;
        let (mut files, mut folders) = {
            let mut state = self.state.lock();
            (std::mem::take(&mut state.files), std::mem::take(&mut state.folders))
        };
        let mut outcome = Ok(());
        let mut has_failed = |synced: io::Result<()>| match synced {
            // What is gone was done.
            Err(err) if err.kind() != ErrorKind::NotFound => {
                outcome = Err(err);
                true
            }
            _ => false,
        };
        files.retain(|file| has_failed(disk.open_to_write(file).and_then(|file| file.sync())));
        folders.retain(|folder| has_failed(disk.sync_folder(folder)));
        // They are tried again, and the mark stays meanwhile.
        let mut state = self.state.lock();
        state.files.append(&mut files);
        state.folders.append(&mut folders);
        outcome
    }

    fn unmark(&self, state: &mut State) {
        if std::mem::take(&mut state.is_marked) && self.boot.is_some() {
            let root = self.folder.root();
            // If the mark stays, the next boot reports a loss that may not have happened.
            let removed = self.folder.disk.remove(&root.join(MARK));
            let _ = removed.and_then(|()| self.folder.disk.sync_folder(&root));
        }
    }
}
