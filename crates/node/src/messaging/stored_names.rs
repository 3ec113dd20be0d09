//! The names under which a data directory has messages, work groups and streams.
//!
//! A node without a configured name goes on under the name that its data has, so that a container that is made again,
//! or a host that is renamed, keeps all of it. If a node gets another name, data that is stored under the former name
//! is reported.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use bellwether_config::{Config, Origin, host_name};
use bellwether_message::{Instance, NodeId};
use bellwether_store::spool::SpoolFolder;
use bellwether_store::states::StateFolder;
use bellwether_store::{OsDisk, layout, replace_file};

use crate::directory_lock::is_in_use;

/// File in the data directory with a line for each name, the present one last.
const FILE: &str = "node";
const MACHINE_ID: &str = "/etc/machine-id";
/// Digits of the machine's id that are stored. The whole id is confidential.
const MACHINE_DIGITS: usize = 8;

/// A name of the node, as a line of the file: `NAME host|given MACHINE`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct StoredName {
    name: NodeId,
    /// Whether it was the name of the host.
    is_of_host: bool,
    /// The beginning of the machine's id. Many containers have no id.
    machine: Option<String>,
}

impl StoredName {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        Some(Self {
            name: NodeId::new(words.next()?).ok()?,
            is_of_host: words.next() == Some("host"),
            machine: words.next().filter(|machine| *machine != "-").map(str::to_owned),
        })
    }

    fn line(&self) -> String {
        let origin = if self.is_of_host { "host" } else { "given" };
        format!("{} {origin} {}\n", self.name, self.machine.as_deref().unwrap_or("-"))
    }
}

/// If no name is configured, takes the one under which the data directory was last used on this machine.
#[must_use]
pub fn with_stored_name(mut config: Config) -> Config {
    if config.origin("name") != Origin::Program {
        return config;
    }
    let directory = config.data_directory();
    let is_named_after_node = config.data_dir.is_none() && directory.ends_with(config.name.as_str());
    let machine = machine();
    let stored = match is_named_after_node && !directory.exists() {
        true => directory
            .parent()
            .and_then(|all| name_of_host(all, machine.as_deref()?)),
        false => last_name(&directory, machine.as_deref()).map(|last| last.name),
    };
    config.name = stored.unwrap_or(config.name);
    config
}

/// The present name in a data directory, unless it comes from another machine: the copy of a host must not take the name
/// of the original.
fn last_name(directory: &Path, machine: Option<&str>) -> Option<StoredName> {
    read(directory).pop().filter(|last| last.machine.as_deref() == machine)
}

/// The former name of this host, by the folders of its nodes. `None` if there are several. Only for a machine with an
/// id: containers without one may share the folders.
fn name_of_host(folder: &Path, machine: &str) -> Option<NodeId> {
    let directories = fs::read_dir(folder).ok()?.flatten();
    let mut names = directories.filter_map(|directory| {
        let last = last_name(&directory.path(), Some(machine)).filter(|last| last.is_of_host)?;
        let is_free = directory.file_name() == last.name.as_str() && !is_in_use(&directory.path()).unwrap_or(false);
        is_free.then_some(last.name)
    });
    names.next().filter(|_| names.next().is_none())
}

/// Notes the name of a node that starts. Returns its former names for which something is stored, and logs them.
pub(crate) fn note(directory: &Path, config: &Config) -> Vec<NodeId> {
    let noted = read(directory);
    let mut names = match noted.is_empty() {
        true => names_of_folders(directory, config),
        false => noted.clone(),
    };
    let was_of_host = names.iter().any(|known| known.name == config.name && known.is_of_host);
    names.retain(|known| known.name != config.name && has_data(directory, &known.name));
    let former: Vec<NodeId> = names.iter().map(|known| known.name.clone()).collect();
    if !former.is_empty() {
        let names: Vec<&str> = former.iter().map(NodeId::as_str).collect();
        tracing::warn!(
            node = %config.name, data_dir = %directory.display(), former_names = ?names,
            "what is stored for a former name of this node is not served: start the node with that `name` to go on with it"
        );
    }
    names.push(StoredName {
        name: config.name.clone(),
        is_of_host: was_of_host || config.name == host_name(),
        machine: machine(),
    });
    if names != noted {
        let text: String = names.iter().map(StoredName::line).collect();
        // If this fails, the epoch cannot be stored either, which is logged.
        let _ = replace_file(&directory.join(FILE), text.as_bytes());
    }
    former
}

fn read(directory: &Path) -> Vec<StoredName> {
    let text = fs::read_to_string(directory.join(FILE)).unwrap_or_default();
    text.lines().filter_map(StoredName::parse).collect()
}

/// The names in a directory without the file, as older versions leave it. If the node that starts has something there,
/// it has not changed its name, and the other names belong to copies.
fn names_of_folders(directory: &Path, config: &Config) -> Vec<StoredName> {
    if has_data(directory, &config.name) {
        return Vec::new();
    }
    let feeds = layout::folders(&OsDisk, directory).unwrap_or_default().into_iter();
    let feeds = feeds.filter(|(instance, _)| config.instances[instance.index()].copies == 0);
    let states = states(directory, &config.name).into_iter();
    let folders = states.filter_map(|folder| fs::read_dir(folder.parent()?).ok());
    let folders = folders
        .flatten()
        .flatten()
        .filter_map(|folder| NodeId::new(folder.file_name().to_str()?).ok());
    let names: BTreeSet<NodeId> = feeds.map(|(_, node)| node).chain(folders).collect();
    let noted = |name| StoredName {
        name,
        is_of_host: false,
        machine: None,
    };
    names.into_iter().map(noted).collect()
}

fn has_data(directory: &Path, name: &NodeId) -> bool {
    let feeds = Instance::ALL.map(|instance| layout::folder(directory, instance, name));
    let spools = Instance::ALL.map(|instance| SpoolFolder::path_of(directory, instance, name));
    let has_files = |folder: &PathBuf| fs::read_dir(folder).is_ok_and(|mut files| files.next().is_some());
    feeds
        .iter()
        .chain(&spools)
        .chain(&states(directory, name))
        .any(has_files)
}

/// The folders of a node besides its feeds.
fn states(directory: &Path, name: &NodeId) -> [PathBuf; 3] {
    let states = [StateFolder::groups, StateFolder::nats, StateFolder::streams];
    states.map(|folder| folder(directory, name).path)
}

/// The beginning of this machine's id, if it has one.
pub(crate) fn machine() -> Option<String> {
    let id = fs::read_to_string(MACHINE_ID).ok()?;
    // systemd writes another text while the host starts for the first time.
    let is_id = id.trim().bytes().all(|digit| digit.is_ascii_hexdigit());
    id.get(..MACHINE_DIGITS).filter(|_| is_id).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use bellwether_config::Layer;

    use super::*;

    const MACHINE: &str = "0123abcd";

    fn write(directory: &Path, lines: &str) {
        fs::create_dir_all(directory).unwrap();
        fs::write(directory.join(FILE), lines).unwrap();
    }

    fn config(data_dir: &Path, name: Option<&str>) -> Config {
        let layer = Layer {
            name: name.map(str::to_owned),
            data_dir: Some(data_dir.to_owned()),
            ..Layer::default()
        };
        Config::resolve(layer.as_flags()).unwrap()
    }

    #[test]
    fn a_node_without_a_name_takes_that_of_its_data() {
        let folder = tempfile::tempdir().unwrap();
        let host = host_name();
        assert_eq!(with_stored_name(config(folder.path(), None)).name, host);
        assert!(note(folder.path(), &config(folder.path(), Some("host-1"))).is_empty());
        assert_eq!(with_stored_name(config(folder.path(), None)).name.as_str(), "host-1");
        assert_eq!(with_stored_name(config(folder.path(), Some("b"))).name.as_str(), "b");
    }

    #[test]
    fn the_copy_of_a_host_takes_no_name() {
        let folder = tempfile::tempdir().unwrap();
        let name = |machine| last_name(folder.path(), machine).map(|last| last.name.to_string());
        write(folder.path(), "a given 0123abcd\nb host 0123abcd\n");
        assert_eq!(name(Some(MACHINE)).as_deref(), Some("b"));
        assert_eq!((name(Some("4567abcd")), name(None)), (None, None));
        write(folder.path(), "b host -\n");
        assert_eq!(name(None).as_deref(), Some("b"));
    }

    #[test]
    fn the_default_directory_is_found_by_the_former_name_of_the_host() {
        let folder = tempfile::tempdir().unwrap();
        let name = || name_of_host(folder.path(), MACHINE).map(|name| name.to_string());
        write(&folder.path().join("given"), "given given 0123abcd\n");
        write(&folder.path().join("elsewhere"), "elsewhere host 4567abcd\n");
        assert_eq!(name(), None);
        write(&folder.path().join("former"), "former host 0123abcd\n");
        assert_eq!(name().as_deref(), Some("former"));
        write(&folder.path().join("another"), "another host 0123abcd\n");
        assert_eq!(name(), None, "it is not known which");
    }

    #[test]
    fn former_names_are_known_while_something_is_stored_for_them() {
        let folder = tempfile::tempdir().unwrap();
        let note = |name| {
            let former = note(folder.path(), &config(folder.path(), Some(name)));
            former.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        let groups = folder.path().join("groups/a");
        fs::create_dir_all(&groups).unwrap();
        fs::write(groups.join("definitions.1"), "").unwrap();
        // As older versions leave it.
        assert_eq!(note("a"), [""; 0]);
        fs::remove_file(folder.path().join(FILE)).unwrap();
        assert_eq!(note("b"), ["a"]);
        assert_eq!(note("b"), ["a"]);
        assert_eq!(note("c"), ["a"], "nothing was stored for b");
        assert_eq!(note("a"), [""; 0]);
        assert_eq!(note("c"), ["a"]);
        fs::remove_dir_all(groups).unwrap();
        assert_eq!(note("c"), [""; 0]);
    }
}
