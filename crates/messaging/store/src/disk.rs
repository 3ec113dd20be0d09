//! The operations on files that feeds need. Tests record them and make them fail.

use std::fmt;
use std::io;
use std::path::Path;
use std::time::Duration;

/// A file system. [`OsDisk`](crate::OsDisk) is the real one. Each method can fail with any error of it.
pub trait Disk: fmt::Debug + Send + Sync {
    /// Whether an operation may take long enough to hold up a thread. False for a disk in memory.
    fn may_block(&self) -> bool {
        true
    }

    /// For a disk that never blocks: how long the next piece of work waits before it runs, as it would for a thread. A
    /// simulation so lets other tasks overtake it. `None`: it runs at once.
    fn next_delay(&self) -> Option<Duration> {
        None
    }

    /// The size of the file system that has a folder; `None` if it is unknown.
    fn space(&self, _folder: &Path) -> Option<DiskSpace> {
        None
    }

    /// Creates a folder and the folders above it, and syncs their names. Does nothing if it exists.
    fn create_folder(&self, folder: &Path) -> io::Result<()>;

    /// Lists the names of the files in a folder with their sizes in bytes, in any order.
    fn list(&self, folder: &Path) -> io::Result<Vec<(String, u64)>>;

    /// Lists the names of the files in a folder that begin with `prefix`, in any order.
    fn names(&self, folder: &Path, prefix: &str) -> io::Result<Vec<String>> {
        let names = self.list(folder)?.into_iter().map(|(name, _)| name);
        Ok(names.filter(|name| name.starts_with(prefix)).collect())
    }

    /// Lists the names of the folders in a folder, in any order.
    fn list_folders(&self, folder: &Path) -> io::Result<Vec<String>>;

    /// Deletes a folder, if there is one and nothing is in it.
    fn remove_folder(&self, folder: &Path) -> io::Result<()>;

    /// Creates a file. One that has the same name is emptied.
    fn create(&self, file: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Opens a file for reading.
    fn open(&self, file: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Opens a file to change a part of it.
    fn open_to_write(&self, file: &Path) -> io::Result<Box<dyn DiskFile>>;

    /// Whether there is a file with this name.
    fn exists(&self, file: &Path) -> io::Result<bool>;

    /// Deletes a file.
    fn remove(&self, file: &Path) -> io::Result<()>;

    /// Renames a file within its file system, in place of one that has the new name. After a power failure, the new name
    /// has one of the two files, whole.
    fn rename(&self, file: &Path, to: &Path) -> io::Result<()>;

    /// Makes the names of the files in a folder survive a power failure, if the file system can. After an error, they
    /// may or may not survive.
    fn sync_folder(&self, folder: &Path) -> io::Result<()>;
}

/// The size of a file system, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// Used and free space together.
    pub capacity: u64,
    /// Space that a user other than root can still take.
    pub free: u64,
}

impl DiskSpace {
    /// The free space that streams leave to others, and spools half of it: an eighth of the disk, up to 256 MiB.
    pub fn reserve(self) -> u64 {
        Self::MAX_RESERVE.min(self.capacity / 8)
    }

    /// The largest [reserve](Self::reserve) in bytes.
    pub const MAX_RESERVE: u64 = 256 * 1024 * 1024;
}

/// An open file.
pub trait DiskFile: fmt::Debug + Send + Sync {
    /// Reads from a position on, and returns the number of bytes read: fewer than asked for at the end of the file. A
    /// read that a signal interrupts is continued.
    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<usize>;

    /// Writes all bytes from a position on. After an error, some of them may be written.
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()>;

    /// Makes written bytes survive a power failure.
    ///
    /// # Errors
    /// Any error of the file system. Writes since the last sync may be lost, and another sync that succeeds does not
    /// mean that it is there: Linux drops the pages that it could not write.
    fn sync(&self) -> io::Result<()>;

    /// Lets this many zeros, and nothing else, follow the first `end` bytes. A sync of bytes that replace them need not
    /// write the size of the file. It is only for speed, so a disk may ignore it.
    #[doc(hidden)]
    fn pad(&self, _end: u64, _zeros: usize) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a small file.
pub(crate) fn read_file(disk: &(impl Disk + ?Sized), path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path)?;
    let (mut bytes, mut piece) = (Vec::new(), vec![0; 256 * 1024]);
    loop {
        let read = file.read_at(&mut piece, bytes.len() as u64)?;
        bytes.extend_from_slice(piece.get(..read).unwrap_or_default());
        if read < piece.len() {
            return Ok(bytes);
        }
    }
}

/// Takes a file or folder that does not exist for an empty one.
pub(crate) fn empty_if_missing<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        result => result,
    }
}
