//! The file with the members that a node remembers, so that it finds its mesh when its seeds are gone.
//!
//! ```json
//! {"cluster":"bellwether","machine":"5f0c31aa",
//!  "members":[{"node":"b","epoch":1798317093839,"address":"10.0.0.2:7400","has_left":false,"version":"0.9.0"}]}
//! ```
//!
//! The members count only for the cluster and the machine that have stored them: the copy of a disk must not dial the
//! mesh of the original. The same holds for the stored roll, which does not name its owner. So the file is written at each first
//! start, still without members: a node may be killed when it has stored the roll, and no member yet.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bellwether_config::Config;
use bellwether_lock::Mutex;
use bellwether_mesh::{KnownMember, Mesh, on_thread};
use bellwether_store::states::MEMBERS;
use bellwether_store::{DiskHealth, StateFile};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::messaging::stored_names::machine;
use crate::node::Node;

/// Pause after the file could not be written.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// With this many members in the file, it is written at most once in this time. A large mesh that starts changes them all the
/// time, and a node that crashes meanwhile finds the newest members by way of the others.
const MANY: (usize, Duration) = (20, Duration::from_secs(5));

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Stored {
    cluster: String,
    /// The beginning of the machine's id. Many containers have no id.
    machine: Option<String>,
    members: Vec<KnownMember>,
}

/// The file of one node.
#[derive(Debug)]
pub(crate) struct MembersFile {
    file: StateFile,
    cluster: String,
    machine: Option<String>,
    /// False in a simulation, which has no threads.
    may_block: bool,
    /// What the file has, if that is known. Locked during a write, so that the newest members are written last.
    written: Mutex<Option<Vec<KnownMember>>>,
}

impl MembersFile {
    /// The file of a node. One without seeds and with a free port has none: its program starts its nodes afresh each
    /// time, and may wait for the first before it starts the second.
    pub(crate) fn of(config: &Config, data_dir: &Path, may_block: bool, disk_health: DiskHealth) -> Option<Arc<Self>> {
        let remembers = !config.secrets.is_empty() && (config.listen.port() != 0 || !config.seeds.is_empty());
        remembers.then(|| {
            Arc::new(Self {
                file: StateFile::new(data_dir.join(MEMBERS), disk_health),
                cluster: config.cluster.clone(),
                machine: machine(),
                may_block,
                written: Mutex::default(),
            })
        })
    }

    /// Reads the members for a start. `None` unless this cluster and this machine have written the file. A damaged
    /// file is set aside.
    pub(crate) fn load(&self) -> Option<Vec<KnownMember>> {
        let stored = self.file.read(
            "cannot read the remembered members: only the seeds are dialed",
            |content| {
                serde_json::from_slice(content)
                    .map(|stored: Stored| (Some(stored), true))
                    .unwrap_or_default()
            },
        )?;
        if !self.is_own(&stored) {
            let path = self.file.path().display();
            tracing::info!(%path, "the remembered members are of another cluster or machine: dropped");
            return None;
        }
        *self.written.lock() = Some(stored.members.clone());
        Some(stored.members)
    }

    fn is_own(&self, stored: &Stored) -> bool {
        (&stored.cluster, &stored.machine) == (&self.cluster, &self.machine)
    }

    /// Stores the members that the mesh knows at present. A node that leaves for good removes the file.
    async fn store(self: &Arc<Self>, mesh: &Mesh) -> io::Result<()> {
        let (file, mesh) = (self.clone(), mesh.clone());
        let write = move || file.write(|| (!mesh.leaves_for_good()).then(|| mesh.known_members()));
        match self.may_block {
            true => on_thread(write).await,
            false => write(),
        }
    }

    fn write(&self, members: impl FnOnce() -> Option<Vec<KnownMember>>) -> io::Result<()> {
        let mut written = self.written.lock();
        let Some(members) = members() else {
            *written = None;
            return self.file.remove();
        };
        if written.as_ref() == Some(&members) {
            return Ok(());
        }
        let (cluster, machine) = (self.cluster.clone(), self.machine.clone());
        let stored = Stored {
            cluster,
            machine,
            members,
        };
        *written = None;
        self.file.write(&serde_json::to_vec(&stored)?)?;
        *written = Some(stored.members);
        Ok(())
    }

    /// Stores the members whenever they have changed. Never returns.
    pub(crate) async fn keep_current(self: Arc<Self>, mesh: Mesh) {
        let (mut changes, mut has_warned) = (mesh.watch_known_members(), false);
        loop {
            match self.store(&mesh).await {
                Ok(()) => {
                    has_warned = false;
                    if mesh.known_members().len() >= MANY.0 {
                        sleep(MANY.1).await;
                    }
                    // The sender lives as long as the mesh.
                    let _ = changes.changed().await;
                }
                Err(err) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        self.warn(&err);
                    }
                    sleep(RETRY_AFTER).await;
                }
            }
        }
    }

    /// Stores the members for the last time.
    pub(crate) async fn close(self: &Arc<Self>, mesh: &Mesh) {
        if let Err(err) = self.store(mesh).await {
            self.warn(&err);
        }
    }

    fn warn(&self, err: &io::Error) {
        let path = self.file.path().display();
        tracing::warn!(%path, %err, "cannot store the members: after a restart, this node may need a seed that runs");
    }
}

/// The members that a node with this configuration would remember.
pub fn remembered_members(config: &Config) -> Vec<KnownMember> {
    let file = MembersFile::of(config, &config.data_directory(), true, DiskHealth::default());
    // A node may be running, so a damaged file is not set aside.
    let read = |file: &MembersFile| serde_json::from_slice::<Stored>(&fs::read(file.file.path()).ok()?).ok();
    let stored = file.and_then(|file| read(&file).filter(|stored| file.is_own(stored)));
    stored.map(|stored| stored.members).unwrap_or_default()
}

/// # Remembered members
impl Node {
    /// Makes the coming [stop](Self::shutdown) one for good: this node drops the members that it remembers, and they
    /// drop this node. At its next start it dials only its seeds. [`retire`](Self::retire) first passes on what it keeps.
    ///
    /// # Errors
    /// The file with the members cannot be removed. Nothing has changed.
    pub async fn forget_members(&self) -> io::Result<()> {
        let Some(mesh) = self.mesh() else { return Ok(()) };
        mesh.forget_members(true);
        match self.messaging().members_file.as_ref() {
            Some(file) => file.store(mesh).await.inspect_err(|_| mesh.forget_members(false)),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::{Epoch, NodeId};

    use super::*;

    fn file(folder: &Path, cluster: &str, machine: Option<&str>) -> MembersFile {
        MembersFile {
            file: StateFile::new(folder.join(MEMBERS), DiskHealth::default()),
            cluster: cluster.to_owned(),
            machine: machine.map(str::to_owned),
            may_block: true,
            written: Mutex::default(),
        }
    }

    fn members() -> Option<Vec<KnownMember>> {
        let member = |node, address: &str, zone: &str, has_left| KnownMember {
            node: NodeId::new(node).unwrap(),
            epoch: Epoch(7),
            address: address.parse().unwrap(),
            zone: zone.parse().ok(),
            has_left,
            version: None,
        };
        Some(vec![
            member("b", "10.0.0.2:7400", "", false),
            member("c", "[fd00::3]:7400", "far", true),
        ])
    }

    #[test]
    fn the_members_count_only_for_their_cluster_and_machine() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        file(folder, "prod", Some("5f0c31aa")).write(members).unwrap();
        assert_eq!(
            fs::read_to_string(folder.join(MEMBERS)).unwrap(),
            r#"{"cluster":"prod","machine":"5f0c31aa","members":[{"node":"b","epoch":7,"address":"10.0.0.2:7400","has_left":false},{"node":"c","epoch":7,"address":"[fd00::3]:7400","zone":"far","has_left":true}]}"#
        );
        assert_eq!(file(folder, "prod", Some("5f0c31aa")).load(), members());
        for (cluster, machine) in [("test", Some("5f0c31aa")), ("prod", Some("00000000")), ("prod", None)] {
            assert_eq!(file(folder, cluster, machine).load(), None);
        }
        file(folder, "prod", None).write(|| Some(Vec::new())).unwrap();
        assert_eq!(file(folder, "prod", None).load(), Some(Vec::new()));
        file(folder, "prod", None).write(|| None).unwrap();
        assert!(!folder.join(MEMBERS).exists());
    }

    #[test]
    fn a_damaged_file_is_set_aside() {
        let folder = tempfile::tempdir().unwrap();
        let file = file(folder.path(), "prod", None);
        fs::write(file.file.path(), "{\"cluster\":").unwrap();
        assert_eq!(file.load(), None);
        file.write(members).unwrap();
        assert_eq!(file.load(), members());
        assert_eq!(
            fs::read(folder.path().join("members.json.unread")).unwrap(),
            b"{\"cluster\":"
        );
    }
}
