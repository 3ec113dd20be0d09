//! What a run keeps of one node, whether it is running or not.

use std::path::Path;
use std::{fs, io};

use bellwether::config::Secrets;
use bellwether_store::recorded_disk::RecordedDisk;

use crate::fault::Damage;
use crate::plan::NodePlan;
use crate::process::Process;
use crate::rng::Rng;

/// The host, configuration and process of one node.
#[derive(Debug)]
pub struct NodeSlot {
    pub(super) plan: NodePlan,
    /// The host on which the node runs: its own or the replacement.
    pub(super) host: usize,
    /// The secrets in the node's key file.
    pub(super) secrets: Secrets,
    pub(super) process: Option<Process>,
    /// The highest epoch that the node has had, on any host.
    pub(super) highest_epoch: u64,
    /// Whether the epoch of its last start was not above all earlier ones, which other nodes may know.
    pub(super) has_stale_epoch: bool,
    /// Whether its data directory was replaced since its last start.
    pub(super) has_other_data: bool,
    /// The disk of its host, which survives its processes.
    pub(super) disk: RecordedDisk,
    /// Decides about the state of the disk after a crash.
    pub(super) crashes: Rng,
    pub(super) backup: Option<Backup>,
}

/// An earlier state of a data directory.
#[derive(Debug)]
pub(super) struct Backup {
    disk: RecordedDisk,
    /// Content of the epoch file, which is not on the simulated disk.
    epoch: String,
}

/// Name of the epoch file in a data directory.
pub(super) const EPOCH_FILE: &str = "epoch";

impl NodeSlot {
    /// The host on which the node runs.
    pub fn host(&self) -> usize {
        self.host
    }

    /// The disk of its host.
    pub fn disk(&self) -> &RecordedDisk {
        &self.disk
    }

    /// Whether the node has joined and knows at least one other.
    pub fn has_peers(&self) -> bool {
        self.process
            .as_ref()
            .is_some_and(|process| process.node.readiness().ready && process.node.members().len() > 1)
    }

    /// Keeps a copy of the data directory, whose folder this is.
    pub(super) fn back_up(&mut self, folder: &Path) -> io::Result<()> {
        self.backup = Some(Backup {
            disk: self.disk.copied(),
            epoch: fs::read_to_string(folder.join(EPOCH_FILE))?,
        });
        Ok(())
    }

    /// Damages the disk of the node, which is not running. Its data directory is `folder`, and its own messages are in
    /// `feeds`. Returns whether anything was damaged.
    pub(super) fn damage(&mut self, folder: &Path, feeds: &Path, damage: Damage) -> io::Result<bool> {
        if damage == Damage::OldBackup {
            let Some(backup) = self.backup.take() else {
                return Ok(false);
            };
            self.disk = backup.disk;
            fs::write(folder.join(EPOCH_FILE), backup.epoch)?;
            return Ok(true);
        }
        let files = self.disk.files();
        let is_own = |(name, bytes): &(&String, &Vec<u8>)| Path::new(name).parent() == Some(feeds) && !bytes.is_empty();
        let own: Vec<_> = files.iter().filter(is_own).collect();
        if own.is_empty() {
            return Ok(false);
        }
        let (name, bytes) = *self.crashes.pick(&own);
        match damage {
            Damage::HalfLost => self.disk.cut(name, bytes.len() / 2),
            _ => {
                let at = self.crashes.within(0, bytes.len() as u64 - 1);
                self.disk.flip(name, usize::try_from(at).unwrap_or(0));
            }
        }
        Ok(true)
    }

    /// Deletes the files below a folder. The node is not running.
    pub(crate) fn lose_files(&mut self, folder: &Path) {
        let mut files = self.disk.files();
        files.retain(|name, _| !Path::new(name).starts_with(folder));
        self.disk = RecordedDisk::with_files(files);
    }

    /// Whether the node runs with an epoch that is not higher than all earlier ones.
    pub(super) fn is_stale(&self) -> bool {
        self.process.is_some() && self.has_stale_epoch
    }

    /// Whether the node is running.
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }
}
