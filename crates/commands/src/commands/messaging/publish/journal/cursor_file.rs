//! Keeps the cursor of the last record of the journal that the node has answered.

use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use bellwether::config::default_data_dir;
use bellwether_message::NodeId;
use bellwether_store::replace_file;
use bellwether_text::value::unquote;
use bellwether_text::{expand_home, read_text};
use tokio::time::{Instant, sleep_until};

use crate::failure::{Failure, print_warnings};

/// Least time between two writes. After a crash, the records of this time are published again.
const SAVE_PERIOD: Duration = Duration::from_secs(1);
/// A cursor has about 130 bytes.
const MAX_FILE_BYTES: usize = 4096;

pub(super) struct CursorFile {
    path: PathBuf,
    cursor: Option<String>,
    is_saved: bool,
    next_save: Instant,
    is_failing: bool,
    /// Keeps a second command from moving the cursor.
    _lock: File,
}

impl CursorFile {
    pub(super) fn open(given: Option<&Path>) -> Result<Self, Failure> {
        let path = match given {
            Some(path) => expand_home(path).map_err(Failure::usage)?,
            None => default_data_dir(std::env::vars_os(), &NodeId::from_host_name("journal")).join("cursor"),
        };
        let opened = Self::at(path.clone()).with_context(|| format!("cannot keep the cursor in {}", path.display()));
        opened.map_err(|err| Failure::from(err).hint("Name another file with --cursor-file."))
    }

    fn at(path: PathBuf) -> anyhow::Result<Self> {
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        let lock = File::create(path.with_added_extension("lock"))?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => anyhow::bail!("another `bellwether pub --journal` uses it"),
            locked => locked?,
        }
        let text = match read_text(&path, MAX_FILE_BYTES) {
            Err(err) if err.kind() == ErrorKind::NotFound => String::new(),
            // It is replaced like any other cursor that `journalctl` refuses.
            Err(err) if err.kind() == ErrorKind::InvalidData => "damaged".to_owned(),
            text => text?,
        };
        Ok(Self {
            path,
            cursor: Some(unquote(&text).to_owned()).filter(|cursor| !cursor.is_empty()),
            is_saved: true,
            next_save: Instant::now(),
            is_failing: false,
            _lock: lock,
        })
    }

    pub(super) fn set(&mut self, cursor: String) {
        (self.cursor, self.is_saved) = (Some(cursor), false);
    }

    pub(super) fn save(&mut self) -> Result<(), Failure> {
        if let Some(cursor) = self.cursor.as_ref().filter(|_| !self.is_saved) {
            let saved = replace_file(&self.path, format!("{cursor}\n").as_bytes());
            self.next_save = Instant::now() + SAVE_PERIOD;
            saved.with_context(|| format!("cannot save the cursor in {}", self.path.display()))?;
            self.is_saved = true;
        }
        Ok(())
    }

    /// Warns once if the cursor cannot be saved. The logs of a host with a full disk are needed most.
    pub(super) fn save_or_warn(&mut self) {
        let failure = self.save().err();
        if !std::mem::replace(&mut self.is_failing, failure.is_some()) {
            print_warnings(
                failure.map(|failure| format!("{:#}; a restart would publish records twice", failure.into_error())),
            );
        }
    }

    /// Ready when the cursor is to be saved. Cancel safe.
    pub(super) async fn due(&self) {
        match self.is_saved {
            true => std::future::pending().await,
            false => sleep_until(self.next_save).await,
        }
    }

    pub(super) fn get(&self) -> Option<&str> {
        self.cursor.as_deref()
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_command_at_a_time_has_the_cursor_and_the_next_finds_it() {
        let folder = tempfile::tempdir().unwrap();
        let open = || CursorFile::at(folder.path().join("new/cursor"));
        let mut first = open().unwrap();
        assert_eq!(first.get(), None);
        assert!(open().is_err_and(|err| err.to_string().contains("another")));
        first.set("s=1;i=2".to_owned());
        first.save().unwrap();
        drop(first);
        assert_eq!(open().unwrap().get(), Some("s=1;i=2"));
    }
}
