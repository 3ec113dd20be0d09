//! The backlogs that releases up to 0.9.0 have written for streams at a stop: `kept/INSTANCE/NODE`. The files are those of
//! other feeds. A node moves their messages when it starts.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use bellwether_message::{Instance, NodeId};

use crate::disk::Disk;
use crate::{file_name, layout};

const KEPT: &str = "kept";

/// The folder of the kept feeds of a node in one instance.
pub fn folder(data_dir: &Path, instance: Instance, node: &NodeId) -> PathBuf {
    data_dir.join(KEPT).join(instance.name()).join(node.as_str())
}

/// Moves kept feeds to the other feeds of their instance, which is on disk from now on.
///
/// # Errors
/// Any error of the file system. The rest can be moved later.
pub fn move_to_feeds(disk: &dyn Disk, data_dir: &Path, instance: Instance, node: &NodeId) -> io::Result<()> {
    let (from, to) = (
        folder(data_dir, instance, node),
        layout::folder(data_dir, instance, node),
    );
    let files = match disk.list(&from) {
        Err(err) if matches!(err.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(()),
        files => files?,
    };
    for (name, _) in files.iter().filter(|(name, _)| file_name::parse(name).is_some()) {
        disk.create_folder(&to)?;
        disk.rename(&from.join(name), &to.join(name))?;
        disk.sync_folder(&to)?;
    }
    disk.remove_folder(&from)
}
