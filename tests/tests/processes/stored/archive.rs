//! The archive of a release, and nodes that start on its folders.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use bellwether::Timestamp;
use bellwether_tests::program::{Finished, bellwether};
use bellwether_tests::{Lab, NodeCommand};
use serde_json::{Value, json};
use tokio::process::Command;

const ARCHIVES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/processes/stored");

/// An archive that is unpacked into a temporary folder. Nodes change its files.
pub(super) struct Archive {
    lab: Lab,
    /// What the release has shown.
    pub(super) expected: Value,
}

impl Archive {
    pub(super) async fn unpack(version: &str) -> Self {
        let lab = Lab::default();
        let file = Path::new(ARCHIVES).join(format!("{version}.tar.xz"));
        let mut tar = Command::new("tar");
        tar.arg("-xf").arg(file).arg("-C").arg(lab.folder());
        Finished::of(&mut tar).await.expect(0, &[]);
        let expected = fs::read(lab.folder().join("expected.json")).unwrap();
        let expected = serde_json::from_slice(&expected).unwrap();
        Self { lab, expected }
    }

    /// Whether the release has the feature that this key of `expected.json` describes.
    pub(super) fn has(&self, key: &str) -> bool {
        self.expected.get(key).is_some()
    }

    /// The number of times that the year has changed since the archive was made.
    pub(super) fn age_in_years(&self) -> i32 {
        let year = |time: &str| time[..4].parse::<i32>().unwrap();
        year(&Timestamp::now().to_string()) - year(self.expected["made"].as_str().unwrap())
    }

    pub(super) fn path(&self, folder: &str) -> PathBuf {
        self.lab.folder().join(folder)
    }

    /// Runs a command that needs no node, as the user of a folder. Its arguments are separated by spaces.
    pub(super) async fn run(&self, folder: &str, arguments: &str, input: &str) -> Finished {
        let folder = self.path(folder);
        let mut command = bellwether();
        command.args(arguments.split(' ')).current_dir(&folder);
        command.env("HOME", folder.join("home")).env_remove("XDG_CONFIG_HOME");
        Finished::reading(&mut command, input.as_bytes()).await
    }

    /// Configures a node with the settings and keys of a folder, and with the data directory that the lab has for its name.
    pub(super) fn configure(&self, lab: &Lab, folder: &str, name: &str) -> NodeCommand {
        let folder = self.path(folder);
        let node = lab.node(name).without_secret().in_folder(&folder);
        let node = node.config(&folder.join("bellwether.toml"));
        // The stored endpoints have ports of 127.0.0.1, which may belong to any program by now.
        let node = node.variable("BELLWETHER_ENDPOINT_NETWORKS", format!("{}/32", lab.ip()));
        // A node that listens on port 0 does not remember members.
        node.listen(lab.free_address()).with_integration().with_nats()
    }

    /// Moves the data directory of a folder into the lab, and configures its node.
    pub(super) fn install(&self, lab: &Lab, folder: &str, name: &str) -> NodeCommand {
        self.install_among(lab, folder, name, |_| lab.free_address())
    }

    /// Installs a node that remembers the other members at the addresses that `address_of` returns for their names.
    pub(super) fn install_among(
        &self,
        lab: &Lab,
        folder: &str,
        name: &str,
        address_of: impl Fn(&str) -> SocketAddr,
    ) -> NodeCommand {
        let directory = lab.folder().join(name);
        fs::rename(self.path(folder).join("data"), &directory).unwrap();
        move_members(&directory.join("members.json"), address_of);
        self.configure(lab, folder, name)
    }
}

/// A node drops the members that another machine has stored, and dials all others. So the file gets the id of this machine, and
/// addresses of the lab.
fn move_members(file: &Path, address_of: impl Fn(&str) -> SocketAddr) {
    // Releases before 0.3.0 do not write it.
    let Ok(text) = fs::read(file) else { return };
    let mut stored: Value = serde_json::from_slice(&text).unwrap();
    let machine = fs::read_to_string("/etc/machine-id").unwrap_or_default();
    let is_id = machine.trim().bytes().all(|digit| digit.is_ascii_hexdigit());
    stored["machine"] = json!(machine.get(..8).filter(|_| is_id));
    for member in stored["members"].as_array_mut().unwrap() {
        member["address"] = json!(address_of(member["node"].as_str().unwrap()));
    }
    fs::write(file, stored.to_string()).unwrap();
}

/// Fails if a node has set a file aside because it could not read all of it.
pub(super) fn assert_all_read(folder: &Path) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        assert_ne!(path.extension(), Some("unread".as_ref()), "{}", path.display());
        if path.is_dir() {
            assert_all_read(&path);
        }
    }
}
