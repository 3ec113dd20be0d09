//! Small states on disk: a file of records that is appended to, and rewritten once most of it is obsolete.
//!
//! The first records of a file are the whole state at that moment. The file before is deleted only once they are synced.
//! So a file without all of them, left by a crash, hides no older one. As with feeds, nothing is appended to a file of an
//! earlier epoch, or after a failed write.
//!
//! A damaged record costs only itself. A file with parts that cannot be read is kept when others are deleted, and named
//! in the log.

pub(crate) mod files;
pub(crate) mod format;

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::task::spawn_blocking;

use self::files::{EXTENSION, UNREAD, numbers, path, read_state};
use self::format::{new_file, put_record};
use crate::disk::{Disk, DiskFile};
use crate::states::StateFolder;

/// Maximum number of unread files that are kept of a journal. Of more, the oldest is deleted.
const MAX_UNREAD: usize = 8;
/// A file is rewritten when it has twice the size of its first records, but not while it is smaller than this.
const KEPT_BYTES: u64 = 1024 * 1024;

/// A state on disk, as records whose meaning only the owner knows. There is one owner for each name in a folder.
#[derive(Debug)]
pub struct Journal {
    disk: Arc<dyn Disk>,
    folder: PathBuf,
    name: String,
    /// Number of the newest file.
    number: u64,
    /// The file to append to. `None` before the first [`rewrite`](Self::rewrite) and after an error.
    file: Option<Appending>,
    /// Whether the file is opened for each change, because there may be thousands of journals.
    closes_file: bool,
    /// Whether the file has no record that a power failure could take.
    is_synced: bool,
    bytes: u64,
    /// Size after the last rewrite.
    rewritten_bytes: u64,
    /// Numbers of the files of which a part was not read.
    unread: Vec<u64>,
}

/// A file to which records can be appended.
#[derive(Debug)]
enum Appending {
    Open(Box<dyn DiskFile>),
    Closed,
}

impl Journal {
    /// Opens the journal `NAME` in a folder, which is created if necessary, and reads its records.
    ///
    /// `understand` turns a record into what it means to the owner. Records for which it returns `None` count as
    /// damaged. A record may come twice, and one that was removed may come back, if a crash or a damage has left
    /// several files: then the records of the newest file come first. Within a file, the oldest record comes first.
    ///
    /// # Errors
    /// Any error of the file system, and [`ErrorKind::InvalidData`] if a later program has written the file.
    pub fn open<T>(
        disk: Arc<dyn Disk>,
        folder: StateFolder,
        name: &str,
        understand: impl FnMut(&[u8]) -> Option<T>,
    ) -> io::Result<(Self, Vec<T>)> {
        disk.create_folder(&folder.path)?;
        Self::open_if_there(disk, folder, name, understand)
    }

    /// Opens a journal like [`open`](Self::open), but its folder is only created when something is written.
    ///
    /// # Errors
    /// As for [`open`](Self::open).
    pub fn open_if_there<T>(
        disk: Arc<dyn Disk>,
        folder: StateFolder,
        name: &str,
        mut understand: impl FnMut(&[u8]) -> Option<T>,
    ) -> io::Result<(Self, Vec<T>)> {
        let (newest, files) = read_state(&*disk, &folder.path, name)?;
        let mut this = Self {
            disk,
            folder: folder.path,
            name: name.to_owned(),
            number: newest,
            file: None,
            closes_file: folder.has_many,
            is_synced: true,
            bytes: 0,
            rewritten_bytes: 0,
            unread: Vec::new(),
        };
        let mut understood = Vec::new();
        for (number, content) in files {
            let records = content.records.iter();
            let before = understood.len();
            understood.extend(records.filter_map(|record| understand(record)));
            let unknown = before + content.records.len() - understood.len();
            if unknown > 0 || !content.unread.is_none() {
                this.unread.push(number);
                tracing::warn!(
                    file = %this.path(number).display(), holds = folder.holds, damaged = %content.unread, unknown,
                    "a part of a file cannot be read: the rest is used, and the file is kept with the extension `{UNREAD}`"
                );
            }
        }
        Ok((this, understood))
    }

    /// Whether the next change has to be a [`rewrite`](Self::rewrite) instead of an [`append`](Self::append).
    pub fn wants_rewrite(&self) -> bool {
        self.file.is_none() || self.bytes > KEPT_BYTES.max(2 * self.rewritten_bytes)
    }

    /// Replaces all records by these. When it returns, they survive a power failure.
    ///
    /// # Errors
    /// Any error of the file system. Earlier records are still read, and perhaps the new ones.
    pub fn rewrite(&mut self, records: impl IntoIterator<Item = impl AsRef<[u8]>>) -> io::Result<()> {
        self.file = None;
        self.disk.create_folder(&self.folder)?;
        let bytes = new_file(records)?;
        // A number that failed is not used again: the file may have a part of the records. Where file names do not
        // distinguish case, as on macOS, a file that exists may belong to another journal.
        self.number += 1;
        while self.disk.exists(&self.path(self.number))? {
            self.number += 1;
        }
        let path = self.path(self.number);
        let file = self.write_whole(&path, &bytes).inspect_err(|_| {
            // On a full disk, each try would take more of the free space. If this fails, the next rewrite does it.
            let _ = self.disk.remove(&path);
        })?;
        (self.bytes, self.rewritten_bytes) = (bytes.len() as u64, bytes.len() as u64);
        self.put_back(file, true);
        self.remove_older()
    }

    fn write_whole(&self, path: &Path, bytes: &[u8]) -> io::Result<Box<dyn DiskFile>> {
        let file = self.disk.create(path)?;
        file.write_at(bytes, 0)?;
        file.sync()?;
        self.disk.sync_folder(&self.folder)?;
        Ok(file)
    }

    /// Appends records. They survive the end of this process, and after [`sync`](Self::sync) a power failure.
    ///
    /// # Errors
    /// Any error of the file system: then a [`rewrite`](Self::rewrite) has to follow. The first records need one, too.
    pub fn append(&mut self, records: impl IntoIterator<Item = impl AsRef<[u8]>>) -> io::Result<()> {
        let file = self.append_to_file(records)?;
        self.put_back(file, false);
        Ok(())
    }

    /// Appends records, and returns the file. Unless that is put back, a rewrite has to follow.
    fn append_to_file(&mut self, records: impl IntoIterator<Item = impl AsRef<[u8]>>) -> io::Result<Box<dyn DiskFile>> {
        let file = self.take_file()?;
        let mut bytes = Vec::new();
        for record in records {
            put_record(&mut bytes, self.bytes, record.as_ref())?;
        }
        file.write_at(&bytes, self.bytes)?;
        self.bytes += bytes.len() as u64;
        Ok(file)
    }

    fn take_file(&mut self) -> io::Result<Box<dyn DiskFile>> {
        match self.file.take().ok_or(ErrorKind::Unsupported)? {
            Appending::Open(file) => Ok(file),
            Appending::Closed => self.disk.open_to_write(&self.path(self.number)),
        }
    }

    fn put_back(&mut self, file: Box<dyn DiskFile>, is_synced: bool) {
        let file = match self.closes_file {
            true => Appending::Closed,
            false => Appending::Open(file),
        };
        (self.file, self.is_synced) = (Some(file), is_synced);
    }

    /// Makes everything appended so far survive a power failure. Takes no time if that is so already.
    ///
    /// # Errors
    /// Any error of the file system: then a [`rewrite`](Self::rewrite) has to follow.
    pub fn sync(&mut self) -> io::Result<()> {
        if !self.is_synced && self.file.is_some() {
            let file = self.take_file()?;
            file.sync()?;
            self.put_back(file, true);
        }
        Ok(())
    }

    /// Writes and syncs records: in place of all others if the journal [wants that](Self::wants_rewrite), otherwise after
    /// them.
    ///
    /// # Errors
    /// Any error of the file system. The journal wants a rewrite then.
    pub fn store(&mut self, records: impl IntoIterator<Item = impl AsRef<[u8]>>) -> io::Result<()> {
        let written = match self.wants_rewrite() {
            true => self.rewrite(records),
            false => self.append_to_file(records).and_then(|file| {
                file.sync()?;
                self.put_back(file, true);
                Ok(())
            }),
        };
        written.inspect_err(|_| self.want_rewrite())
    }

    /// [Stores](Self::store) records on a thread that may wait for the disk. Returns the journal, and any error of the file
    /// system.
    ///
    /// # Errors
    /// The thread has panicked, and the journal is lost.
    pub async fn write(
        mut self,
        records: impl IntoIterator<Item = impl AsRef<[u8]>> + Send + 'static,
    ) -> io::Result<(Self, io::Result<()>)> {
        let may_block = self.disk.may_block();
        let write = move || {
            let written = self.store(records);
            (self, written)
        };
        match may_block {
            true => spawn_blocking(write).await.map_err(io::Error::other),
            // A simulation needs one order for everything.
            false => Ok(write()),
        }
    }

    /// Makes the next change a [`rewrite`](Self::rewrite).
    pub fn want_rewrite(&mut self) {
        self.file = None;
    }

    /// Deletes the journal, with everything that could not be read.
    pub fn delete(mut self) -> io::Result<()> {
        self.file = None;
        self.number += 1;
        self.unread.clear();
        self.remove_older()?;
        self.remove_unread(0)
    }

    /// Deletes the files before the newest, except files with parts that could not be read.
    fn remove_older(&mut self) -> io::Result<()> {
        for number in numbers(&*self.disk, &self.folder, &self.name, EXTENSION)? {
            let file = self.path(number);
            if self.unread.contains(&number) {
                self.disk.rename(&file, &file.with_extension(UNREAD))?;
            } else if number < self.number {
                self.disk.remove(&file)?;
            }
        }
        if !std::mem::take(&mut self.unread).is_empty() {
            self.disk.sync_folder(&self.folder)?;
            self.remove_unread(MAX_UNREAD)?;
        }
        Ok(())
    }

    /// Deletes the oldest unread files until `kept` are left.
    fn remove_unread(&self, kept: usize) -> io::Result<()> {
        for number in numbers(&*self.disk, &self.folder, &self.name, UNREAD)?
            .into_iter()
            .skip(kept)
        {
            let file = self.path(number).with_extension(UNREAD);
            self.disk.remove(&file)?;
            tracing::warn!(file = %file.display(), "deleted an old file with parts that could not be read");
        }
        Ok(())
    }

    fn path(&self, number: u64) -> PathBuf {
        path(&self.folder, &self.name, number)
    }
}

#[cfg(test)]
pub(crate) mod tests;
