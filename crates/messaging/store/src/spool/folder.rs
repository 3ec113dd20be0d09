//! Names, finds and reads the files of spools.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bellwether_broker::{Broker, FoundFile, SpoolFile, SpoolFiles, SpoolRecords};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Instance, NodeId, Place};

use crate::disk::Disk;
use crate::file_name;
use crate::journal::format;
use crate::segment_reader::is_passing;

const SPOOLS: &str = "spools";
const MESSAGES: &str = ".spool";
const MISSED: &str = ".missed";

/// The folder with the spools of a node.
#[derive(Debug)]
pub struct SpoolFolder {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) data_dir: PathBuf,
    node: NodeId,
}

impl SpoolFolder {
    /// Attaches the spools of earlier epochs to a broker, and lets the new messages of these instances enter spools. Blocks.
    pub fn open(disk: Arc<dyn Disk>, data_dir: &Path, broker: &Broker, instances: &[Instance]) -> Arc<Self> {
        let this = Arc::new(Self {
            disk,
            data_dir: data_dir.to_owned(),
            node: broker.source().node.clone(),
        });
        let mut found = Vec::new();
        for instance in Instance::ALL
            .into_iter()
            .filter(|_| !is_planted(Planted::WaitingWorkDropped))
        {
            match this.find(instance, broker, &mut found) {
                Err(err) if !matches!(err.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                    let folder = this.of_instance(instance);
                    tracing::error!(folder = %folder.display(), %err, "cannot read the messages that wait for streams and work groups: they stay where they are");
                }
                _ => {}
            }
        }
        broker.spools().attach(this.clone(), instances, found);
        this
    }

    fn find(&self, instance: Instance, broker: &Broker, found: &mut Vec<FoundFile>) -> io::Result<()> {
        let of_instance = self.of_instance(instance);
        for folder in self.disk.list_folders(&of_instance)? {
            let files = self.disk.list(&of_instance.join(&folder))?;
            if files.is_empty() {
                // It is created again when it is needed, so an error does no harm.
                let _ = self.disk.remove_folder(&of_instance.join(&folder));
            }
            let folder: Arc<str> = folder.into();
            for (name, bytes) in files {
                let is_missed = name.ends_with(MISSED);
                let suffix = if is_missed { MISSED } else { MESSAGES };
                let Some((epoch, seq)) = file_name::parse_with(&name, suffix) else {
                    continue;
                };
                let mut file = SpoolFile {
                    instance,
                    folder: folder.clone(),
                    first: Place { epoch, seq },
                    is_missed,
                };
                if broker.has_continued(epoch) {
                    let before = self.path(&file);
                    file.first.epoch = broker.source().epoch;
                    self.disk.rename(&before, &self.path(&file))?;
                }
                found.push(FoundFile { file, bytes });
            }
        }
        Ok(())
    }

    /// Syncs the files of all spools, and their names. Blocks.
    pub(super) fn sync_all(&self) -> io::Result<()> {
        for of_instance in Instance::ALL.map(|instance| self.of_instance(instance)) {
            let folders = match self.disk.list_folders(&of_instance) {
                Err(err) if err.kind() == ErrorKind::NotFound => continue,
                listed => listed?,
            };
            for folder in folders.iter().map(|name| of_instance.join(name)) {
                for (name, _) in self.disk.list(&folder)? {
                    self.disk.open_to_write(&folder.join(name))?.sync()?;
                }
                self.disk.sync_folder(&folder)?;
            }
        }
        Ok(())
    }

    pub(super) fn root(&self) -> PathBuf {
        self.data_dir.join(SPOOLS)
    }

    /// The folder with the spools of a node on one instance.
    pub fn path_of(data_dir: &Path, instance: Instance, node: &NodeId) -> PathBuf {
        data_dir.join(SPOOLS).join(instance.name()).join(node.as_str())
    }

    fn of_instance(&self, instance: Instance) -> PathBuf {
        Self::path_of(&self.data_dir, instance, &self.node)
    }

    /// The folder that has a file.
    pub(super) fn folder_of(&self, file: &SpoolFile) -> PathBuf {
        self.of_instance(file.instance).join(&*file.folder)
    }

    pub(super) fn path(&self, file: &SpoolFile) -> PathBuf {
        let suffix = if file.is_missed { MISSED } else { MESSAGES };
        let name = file_name::format_with(file.first.epoch, file.first.seq, suffix);
        self.folder_of(file).join(name)
    }
}

impl SpoolFiles for SpoolFolder {
    fn records(&self, file: &SpoolFile) -> io::Result<SpoolRecords> {
        let path = self.path(file);
        match format::read(&*self.disk, &path) {
            Ok(content) => Ok(SpoolRecords {
                // A file without a header has never had a record.
                damaged_parts: content.unread.parts,
                intact: content.records,
            }),
            Err(err) if is_passing(&err) || err.kind() == ErrorKind::NotFound => Err(err),
            // Waiting for it would stop all later messages.
            Err(err) => {
                tracing::error!(file = %path.display(), %err, "cannot read messages that wait for a stream or work group");
                Ok(SpoolRecords {
                    intact: Vec::new(),
                    damaged_parts: 1,
                })
            }
        }
    }

    fn may_block(&self) -> bool {
        self.disk.may_block()
    }
}
