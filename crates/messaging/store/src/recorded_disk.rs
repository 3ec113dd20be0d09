//! A disk in memory, for tests and simulations. It records all operations, from which follows everything that a power
//! failure can leave.

mod durability;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;

use self::durability::Durability;
pub use self::durability::after_power_failure;
use crate::disk::{Disk, DiskFile, DiskSpace};

/// Contents of files by their path.
pub type Files = BTreeMap<String, Vec<u8>>;

/// Folders with files. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct RecordedDisk(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    folders: BTreeSet<PathBuf>,
    files: Files,
    /// The files before the first operation.
    before: Files,
    operations: Vec<Operation>,
    /// Size in bytes of all files that fit.
    capacity: Option<usize>,
    /// Whether programs can ask for the capacity.
    shows_space: bool,
    /// Number of syncs until one fails.
    syncs_left: Option<usize>,
    /// Whether no file or folder can be opened.
    is_exhausted: bool,
    /// Number of reads so far, and after how many of them one fails.
    reads: (usize, Option<usize>),
    /// How often each file was read, and each folder listed.
    reads_by_path: BTreeMap<String, usize>,
    /// The delays of work on the disk, the next one first.
    delays: VecDeque<Duration>,
    /// A lasting fault, and how many operations succeed before it.
    fault: Option<(DiskFault, usize)>,
    /// Whether an operation has met that fault.
    is_broken: bool,
}

/// How a disk is broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskFault {
    /// Every change and every sync fails.
    ReadOnly,
    /// Nothing can be created or written. Syncs, deletions and renames succeed.
    Full,
    /// Each piece of work on the disk has this [delay](Disk::next_delay).
    Hangs(Duration),
}

/// An operation on a disk. Failed operations are left out, unless they have changed it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// A file was created. One with the same name was emptied.
    Create(String),
    /// Bytes were written to a file.
    Write {
        /// Path of the file.
        file: String,
        /// Position of the first byte.
        at: usize,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// A file was cut after its first bytes, and got zeros behind them.
    Pad {
        /// Path of the file.
        file: String,
        /// Number of bytes that stay.
        end: usize,
        /// Number of zeros.
        zeros: usize,
    },
    /// A file was synced.
    Sync(String),
    /// A file failed to sync. As on Linux, writes since the last sync will never reach the disk.
    FailedSync(String),
    /// A file was deleted.
    Remove(String),
    /// A file has got the second name, in place of any other file with that name.
    Rename(String, String),
    /// The names of the files in this folder were synced.
    SyncFolder(String),
    /// A note of a test: all messages up to this seq were reported as stored.
    Stored(u64),
    /// A note of a test: messages up to this seq may be deleted from now on.
    Expired(u64),
}

impl RecordedDisk {
    /// Creates a disk that has files, all of them synced.
    pub fn with_files(files: Files) -> Self {
        Self(Arc::new(Mutex::new(State {
            before: files.clone(),
            files,
            ..State::default()
        })))
    }

    /// Adds a note to the operations.
    pub fn note(&self, operation: Operation) {
        self.0.lock().operations.push(operation);
    }

    /// The operations so far.
    pub fn operations(&self) -> Vec<Operation> {
        self.0.lock().operations.clone()
    }

    /// Number of operations so far.
    pub fn operation_count(&self) -> usize {
        self.0.lock().operations.len()
    }

    /// How often the files were read, and the folders listed, whose paths end like this.
    pub fn reads_of(&self, end: &str) -> usize {
        let state = self.0.lock();
        let named = state.reads_by_path.iter().filter(|(path, _)| path.ends_with(end));
        named.map(|(_, reads)| reads).sum()
    }

    /// The files at present.
    pub fn files(&self) -> Files {
        self.0.lock().files.clone()
    }

    /// Size of all files in bytes.
    pub fn used(&self) -> usize {
        self.0.lock().used()
    }

    /// Sets whether the disk is full.
    pub fn set_full(&self, is_full: bool) {
        self.set_capacity(is_full.then(|| self.used()));
    }

    /// Limits the size of all files together.
    pub fn set_capacity(&self, capacity: Option<usize>) {
        self.0.lock().capacity = capacity;
    }

    /// Limits the size of all files together, and tells programs [how much is left](Disk::space).
    pub fn show_capacity(&self, capacity: usize) {
        let mut state = self.0.lock();
        (state.capacity, state.shows_space) = (Some(capacity), true);
    }

    /// Lets one sync fail, after this many others.
    pub fn fail_sync_after(&self, syncs: usize) {
        self.0.lock().syncs_left = Some(syncs);
    }

    /// Breaks the disk after this many operations of those that the fault concerns, until it is [mended](Self::mend).
    pub fn break_after(&self, operations: usize, fault: DiskFault) {
        self.0.lock().fault = Some((fault, operations));
    }

    /// Whether an operation has met the fault.
    pub fn is_broken(&self) -> bool {
        self.0.lock().is_broken
    }

    /// Ends the fault. Work that hangs keeps its delay.
    pub fn mend(&self) {
        let mut state = self.0.lock();
        (state.fault, state.is_broken) = (None, false);
    }

    /// Sets whether there is no free file descriptor, so that no file can be opened for reading and no folder for its
    /// sync.
    pub fn set_exhausted(&self, is_exhausted: bool) {
        self.0.lock().is_exhausted = is_exhausted;
    }

    /// Lets one of this many reads fail, as if the files were on a server that does not always answer.
    pub fn fail_reads(&self, one_of: Option<usize>) {
        self.0.lock().reads = (0, one_of);
    }

    /// Sets the [delays](Disk::next_delay) of work on the disk. They are used in turn, again and again.
    pub fn set_delays(&self, delays: impl IntoIterator<Item = Duration>) {
        self.0.lock().delays = delays.into_iter().collect();
    }

    /// Returns a disk that has the present files, all of them synced.
    pub fn copied(&self) -> Self {
        let state = self.0.lock();
        let this = Self::with_files(state.files.clone());
        this.0.lock().folders = state.folders.clone();
        this
    }

    /// Returns a disk as the crash of a process leaves it: all that was written is there, and a later power failure may still
    /// take what was not synced. It is not full.
    pub fn after_crash(&self) -> Self {
        let state = self.0.lock();
        Self(Arc::new(Mutex::new(State {
            folders: state.folders.clone(),
            files: state.files.clone(),
            before: state.before.clone(),
            operations: state.operations.clone(),
            ..State::default()
        })))
    }

    /// Shortens a file to `len` bytes.
    pub fn cut(&self, file: &str, len: usize) {
        if let Some(bytes) = self.0.lock().files.get_mut(file) {
            bytes.truncate(len);
        }
    }

    /// Inverts one byte of a file, and again when called again.
    pub fn flip(&self, file: &str, at: usize) {
        if let Some(bytes) = self.0.lock().files.get_mut(file) {
            bytes[at] ^= 0xff;
        }
    }

    /// Returns a disk as a power failure after this many operations may leave it. It is not full. `below` returns a
    /// random number below its argument.
    pub fn after_power_failure(&self, operations: usize, below: &mut dyn FnMut(u64) -> u64) -> Self {
        let state = self.0.lock();
        let left = Durability::after(&state.before, &state.operations[..operations]);
        let this = Self::with_files(left.draw(below));
        this.0.lock().folders = state.folders.clone();
        this
    }
}

impl State {
    fn used(&self) -> usize {
        self.files.values().map(Vec::len).sum()
    }

    /// As on a real disk, a folder has to be created before there can be files in it.
    fn find_folder(&self, folder: &Path) -> io::Result<()> {
        match self.folders.contains(folder) {
            true => Ok(()),
            false => Err(ErrorKind::NotFound.into()),
        }
    }

    fn take_descriptor(&self) -> io::Result<()> {
        match self.is_exhausted {
            true => Err(io::Error::from_raw_os_error(24)),
            false => Ok(()),
        }
    }

    fn read(&mut self) -> io::Result<()> {
        let (reads, one_of) = &mut self.reads;
        *reads += 1;
        match one_of {
            Some(one_of) if *reads % *one_of == 0 => Err(ErrorKind::TimedOut.into()),
            _ => Ok(()),
        }
    }

    /// Counts an operation if the fault `concerns` it. Returns the fault if it has begun.
    fn meet_fault(&mut self, concerns: impl FnOnce(DiskFault) -> bool) -> Option<DiskFault> {
        let (fault, left) = self.fault.as_mut().filter(|(fault, _)| concerns(*fault))?;
        self.is_broken = *left == 0;
        *left = left.saturating_sub(1);
        self.is_broken.then_some(*fault)
    }

    /// Before an operation that needs no space.
    fn change(&mut self) -> io::Result<()> {
        match self.meet_fault(|fault| fault == DiskFault::ReadOnly) {
            Some(_) => Err(ErrorKind::ReadOnlyFilesystem.into()),
            None => Ok(()),
        }
    }

    /// Before an operation that needs space.
    fn grow(&mut self) -> io::Result<()> {
        match self.meet_fault(|fault| fault == DiskFault::Full) {
            Some(_) => Err(ErrorKind::StorageFull.into()),
            None => self.change(),
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        self.change()?;
        match &mut self.syncs_left {
            Some(0) => {
                self.syncs_left = None;
                Err(io::Error::from_raw_os_error(5))
            }
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// The last part of a path, if it is directly in this folder.
fn name_in(folder: &Path, path: &Path) -> Option<String> {
    let name = path.file_name().filter(|_| path.parent() == Some(folder))?;
    Some(name.to_string_lossy().into_owned())
}

impl Disk for RecordedDisk {
    fn may_block(&self) -> bool {
        false
    }

    fn next_delay(&self) -> Option<Duration> {
        let mut state = self.0.lock();
        if let Some(DiskFault::Hangs(delay)) = state.meet_fault(|fault| matches!(fault, DiskFault::Hangs(_))) {
            return Some(delay);
        }
        let delays = &mut state.delays;
        let next = delays.pop_front()?;
        delays.push_back(next);
        Some(next)
    }

    fn space(&self, _folder: &Path) -> Option<DiskSpace> {
        let state = self.0.lock();
        let capacity = state.capacity.filter(|_| state.shows_space)?;
        Some(DiskSpace {
            capacity: capacity as u64,
            free: capacity.saturating_sub(state.used()) as u64,
        })
    }

    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        let mut state = self.0.lock();
        if !state.folders.contains(folder) {
            state.grow()?;
            state.folders.insert(folder.to_owned());
        }
        Ok(())
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<(String, u64)>> {
        let mut state = self.0.lock();
        state.find_folder(folder)?;
        *state.reads_by_path.entry(text(folder)).or_default() += 1;
        let file = |(path, bytes): (&String, &Vec<u8>)| Some((name_in(folder, path.as_ref())?, bytes.len() as u64));
        Ok(state.files.iter().filter_map(file).collect())
    }

    fn list_folders(&self, folder: &Path) -> io::Result<Vec<String>> {
        let state = self.0.lock();
        Ok(state.folders.iter().filter_map(|path| name_in(folder, path)).collect())
    }

    fn remove_folder(&self, folder: &Path) -> io::Result<()> {
        if self.list(folder).is_ok_and(|files| files.is_empty()) {
            let mut state = self.0.lock();
            state.change()?;
            state.folders.remove(folder);
        }
        Ok(())
    }

    fn create(&self, file: &Path) -> io::Result<Box<dyn DiskFile>> {
        let name = text(file);
        let mut state = self.0.lock();
        state.find_folder(file.parent().unwrap_or(file))?;
        state.grow()?;
        state.files.insert(name.clone(), Vec::new());
        state.operations.push(Operation::Create(name.clone()));
        Ok(Box::new(RecordedFile {
            disk: self.clone(),
            name,
        }))
    }

    fn open(&self, file: &Path) -> io::Result<Box<dyn DiskFile>> {
        let name = text(file);
        let state = self.0.lock();
        state.take_descriptor()?;
        match state.files.contains_key(&name) {
            true => Ok(Box::new(RecordedFile {
                disk: self.clone(),
                name,
            })),
            false => Err(ErrorKind::NotFound.into()),
        }
    }

    fn open_to_write(&self, file: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.open(file)
    }

    fn exists(&self, file: &Path) -> io::Result<bool> {
        Ok(self.0.lock().files.contains_key(&text(file)))
    }

    fn remove(&self, file: &Path) -> io::Result<()> {
        let name = text(file);
        let mut state = self.0.lock();
        state.change()?;
        state.files.remove(&name).ok_or(ErrorKind::NotFound)?;
        state.operations.push(Operation::Remove(name));
        Ok(())
    }

    fn rename(&self, file: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.0.lock();
        state.find_folder(to.parent().unwrap_or(to))?;
        state.change()?;
        let bytes = state.files.remove(&text(file)).ok_or(ErrorKind::NotFound)?;
        state.files.insert(text(to), bytes);
        state.operations.push(Operation::Rename(text(file), text(to)));
        Ok(())
    }

    fn sync_folder(&self, folder: &Path) -> io::Result<()> {
        let mut state = self.0.lock();
        state.take_descriptor()?;
        state.sync()?;
        state.operations.push(Operation::SyncFolder(text(folder)));
        Ok(())
    }
}

#[derive(Debug)]
struct RecordedFile {
    disk: RecordedDisk,
    name: String,
}

impl DiskFile for RecordedFile {
    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<usize> {
        let mut state = self.disk.0.lock();
        state.read()?;
        *state.reads_by_path.entry(self.name.clone()).or_default() += 1;
        let file = state.files.get(&self.name).ok_or(ErrorKind::NotFound)?;
        let rest = file.get(at as usize..).unwrap_or_default();
        let read = rest.len().min(bytes.len());
        bytes[..read].copy_from_slice(&rest[..read]);
        Ok(read)
    }

    /// Writes the part that fits, like a real disk that gets full.
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        let mut state = self.disk.0.lock();
        state.grow()?;
        let used = state.used();
        let free = state
            .capacity
            .map_or(usize::MAX, |capacity| capacity.saturating_sub(used));
        let file = state.files.get_mut(&self.name).ok_or(ErrorKind::NotFound)?;
        // What is written over something needs no more space.
        let fits = file.len().saturating_sub(at as usize).saturating_add(free);
        let written = &bytes[..bytes.len().min(fits)];
        put(file, at as usize, written);
        state.operations.push(Operation::Write {
            file: self.name.clone(),
            at: at as usize,
            bytes: written.to_vec(),
        });
        match written.len() == bytes.len() {
            true => Ok(()),
            false => Err(ErrorKind::StorageFull.into()),
        }
    }

    /// Writes the zeros that fit.
    fn pad(&self, end: u64, wanted: usize) -> io::Result<()> {
        let mut state = self.disk.0.lock();
        if wanted > 0 { state.grow() } else { state.change() }?;
        let free = state.capacity.map_or(wanted, |all| all.saturating_sub(state.used()));
        let (end, file) = (
            end as usize,
            state.files.get_mut(&self.name).ok_or(ErrorKind::NotFound)?,
        );
        let zeros = wanted.min(file.len().saturating_sub(end) + free);
        pad(file, end, zeros);
        let file = self.name.clone();
        state.operations.push(Operation::Pad { file, end, zeros });
        match zeros == wanted {
            true => Ok(()),
            false => Err(ErrorKind::StorageFull.into()),
        }
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.0.lock();
        let synced = state.sync();
        let name = self.name.clone();
        state.operations.push(match synced {
            Ok(()) => Operation::Sync(name),
            Err(_) => Operation::FailedSync(name),
        });
        synced
    }
}

fn pad(file: &mut Vec<u8>, end: usize, zeros: usize) {
    file.truncate(end);
    file.extend_from_slice(&vec![0; end + zeros - file.len()]);
}

fn put(file: &mut Vec<u8>, at: usize, bytes: &[u8]) {
    file.resize(file.len().max(at + bytes.len()), 0);
    file[at..at + bytes.len()].copy_from_slice(bytes);
}
