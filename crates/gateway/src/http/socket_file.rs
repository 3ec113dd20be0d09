//! The file of a Unix socket: created, protected and removed.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

/// Owner and group may connect.
const MODE: u32 = 0o660;

/// The file of a socket on which this process listens. Removed on drop, unless another process has replaced it.
#[derive(Debug)]
pub(crate) struct SocketFile {
    path: PathBuf,
    /// Device and inode, by which a file that has replaced the socket is recognised.
    id: (u64, u64),
}

impl SocketFile {
    /// Listens at `path`. Replaces a socket that a dead process left behind.
    pub(crate) fn bind(path: &Path) -> Result<(UnixListener, Self), SocketError> {
        let listener = match UnixListener::bind(path) {
            Err(err) if err.kind() == ErrorKind::AddrInUse => {
                remove_stale(path)?;
                UnixListener::bind(path)
            }
            bound => bound,
        };
        let other = |source| SocketError::of(path, source);
        let listener = listener.map_err(other)?;
        fs::set_permissions(path, fs::Permissions::from_mode(MODE)).map_err(other)?;
        let metadata = fs::symlink_metadata(path).map_err(other)?;
        let file = Self {
            path: path.to_owned(),
            id: (metadata.dev(), metadata.ino()),
        };
        listener.set_nonblocking(true).map_err(other)?;
        Ok((listener, file))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        let is_ours =
            fs::symlink_metadata(&self.path).is_ok_and(|metadata| (metadata.dev(), metadata.ino()) == self.id);
        if is_ours && let Err(err) = fs::remove_file(&self.path) {
            tracing::warn!(path = %self.path.display(), %err, "cannot remove the socket");
        }
    }
}

/// Removes a socket if no process listens on it.
fn remove_stale(path: &Path) -> Result<(), SocketError> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|metadata| metadata.file_type().is_socket());
    if !is_socket {
        return Err(SocketError::NotASocket(path.to_owned()));
    }
    match UnixStream::connect(path) {
        Err(err) if err.kind() == ErrorKind::ConnectionRefused => {
            tracing::info!(path = %path.display(), "replacing a stale socket");
            fs::remove_file(path).map_err(|source| SocketError::of(path, source))
        }
        Err(err) if err.kind() == ErrorKind::NotFound => Ok(()),
        Err(err) if err.kind() == ErrorKind::PermissionDenied => Err(SocketError::of(path, err)),
        // A process listens but may be too busy to accept.
        Ok(_) | Err(_) => Err(SocketError::InUse(path.to_owned())),
    }
}

/// Why a Unix socket cannot be created at a path.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SocketError {
    /// Another process listens on the socket.
    #[error("{} is already in use: another node or program listens there; choose another with --socket", .0.display())]
    InUse(PathBuf),
    /// The path exists and is not a socket.
    #[error("{} already exists and is not a socket; choose another path with --socket", .0.display())]
    NotASocket(PathBuf),
    /// The parent folder does not exist.
    #[error("the folder of {} does not exist; create it, or choose another path with --socket", .0.display())]
    NoFolder(PathBuf),
    /// The process lacks the permission.
    #[error("this user may not create a socket at {}; choose another path with --socket", .0.display())]
    NotAllowed(PathBuf),
    /// Any other error.
    #[error("cannot listen for clients at {}", .0.display())]
    Other(PathBuf, #[source] io::Error),
}

impl SocketError {
    fn of(path: &Path, source: io::Error) -> Self {
        let path = path.to_owned();
        match source.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => Self::NoFolder(path),
            ErrorKind::PermissionDenied => Self::NotAllowed(path),
            _ => Self::Other(path, source),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::symlink_metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn a_socket_is_open_to_owner_and_group_and_removed_with_its_listener() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.sock");
        let (listener, file) = SocketFile::bind(&path).unwrap();
        assert_eq!(mode(&path), 0o660);
        drop((listener, file));
        assert!(!path.exists());
    }

    #[test]
    fn a_stale_socket_is_replaced_and_a_live_one_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.sock");
        drop(UnixListener::bind(&path).unwrap());
        assert!(path.exists(), "as after a crash");
        let (_listener, file) = SocketFile::bind(&path).unwrap();
        assert!(matches!(SocketFile::bind(&path), Err(SocketError::InUse(_))));
        // A socket that another process has put in its place is not removed.
        fs::remove_file(&path).unwrap();
        let _other = UnixListener::bind(&path).unwrap();
        drop(file);
        assert!(path.exists());
    }

    #[test]
    fn other_files_are_not_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notes");
        fs::write(&path, "dear diary").unwrap();
        assert!(matches!(SocketFile::bind(&path), Err(SocketError::NotASocket(_))));
        assert_eq!(fs::read_to_string(&path).unwrap(), "dear diary");
        let nowhere = folder.path().join("no/a.sock");
        assert!(matches!(SocketFile::bind(&nowhere), Err(SocketError::NoFolder(_))));
        let under_file = path.join("a.sock");
        assert!(matches!(SocketFile::bind(&under_file), Err(SocketError::NoFolder(_))));
    }
}
