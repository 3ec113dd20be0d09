//! A small file in the data directory that is read at the start, and replaced as a whole.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::DiskHealth;
use crate::states::UNREAD;

/// The file with one state of a node. Only the node's user can read it: alerts quote the output of checks. Its methods block.
#[derive(Debug, Clone)]
pub struct StateFile {
    path: PathBuf,
    health: DiskHealth,
}

impl StateFile {
    /// The file at this path. `health` watches the writes.
    pub fn new(path: PathBuf, health: DiskHealth) -> Self {
        Self { path, health }
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the state; the default if there is no file. `decode` returns what it can read, and whether that is all.
    ///
    /// A copy is kept of a file that was not read whole, since the next write replaces the file. The copy replaces an earlier
    /// copy. The log then has the `warning`.
    pub fn read<T: Default>(&self, warning: &str, decode: impl FnOnce(&[u8]) -> (T, bool)) -> T {
        let file = self.path.display();
        let (state, is_whole) = match fs::read(&self.path) {
            Ok(content) => decode(&content),
            Err(err) => {
                if !matches!(err.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) {
                    tracing::warn!(%file, %err, "{warning}");
                }
                return T::default();
            }
        };
        // Releases up to 0.9.0 have left the mode to the umask. After an error, the next write sets it.
        let _ = fs::set_permissions(&self.path, Permissions::from_mode(0o600));
        if !is_whole {
            let mut copy = self.path.clone().into_os_string();
            copy.push(UNREAD);
            let err = fs::copy(&self.path, &copy).err().map(tracing::field::display);
            tracing::warn!(%file, copy = %copy.display(), err, "{warning}");
        }
        state
    }

    /// Replaces the content.
    ///
    /// # Errors
    /// The error of the disk, whose health then reports it.
    pub fn write(&self, content: &[u8]) -> io::Result<()> {
        self.health.replace_file(&self.path, content)
    }

    /// Removes the file, if it is there.
    ///
    /// # Errors
    /// The error of the disk, whose health then reports it.
    pub fn remove(&self) -> io::Result<()> {
        self.health.watch(&self.path, || match fs::remove_file(&self.path) {
            Err(err) if matches!(err.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(()),
            removed => removed,
        })
    }
}
