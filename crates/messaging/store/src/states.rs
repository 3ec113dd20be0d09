//! The small states in a data directory: all files except feeds.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use bellwether_message::{Epoch, NodeId};

use crate::disk::{Disk, read_file};
use crate::journal::files::unread_files;
use crate::layout::nodes_in;
use crate::record_list::read_records;

const LATER: &str = "later";
const GROUPS: &str = "groups";
const PROGRESS: &str = "states";
const WAITING: &str = "waiting";
const NATS: &str = "nats";
const ENDPOINTS: &str = "endpoints";
const TYPES: &str = "types";
const NOTICES: &str = "notices";
const SILENCES: &str = "silences";
const THRESHOLDS: &str = "thresholds";
const INVENTORIES: &str = "inventories";
const REVOKED: &str = "revoked-tokens";
const PURGED: &str = "purged";
const STOPS: &str = "stops";
const STREAMS: &str = "streams";
const PURGES: &str = "purges";
const EXCHANGES: &str = "exchanges";
const COPIES: &str = "copies";

/// File in the data directory with a [list](crate::read_records) of the alerts that a node knows.
pub const ALERTS: &str = "alerts.json";
/// File in the data directory with a [list](crate::read_records) of the services that report through a node.
pub const SERVICES: &str = "services.json";
/// File in the data directory with a [list](crate::read_records) of the log filters that a node knows.
pub const LOG_FILTERS: &str = "log-filters.json";
/// File in the data directory with the last epoch, as a decimal number and a line feed.
pub const EPOCH: &str = "epoch";
/// File in the data directory with the latest epochs, one on each line.
pub const EPOCHS: &str = "epochs";
/// File in the data directory with the mesh to which a node belongs.
pub const MESH: &str = "mesh.json";
/// File in the data directory with the members that a node remembers.
pub const MEMBERS: &str = "members.json";
/// Appended to the name of a damaged file, for the copy that is kept when it is replaced.
pub const UNREAD: &str = ".unread";

/// A folder with journals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateFolder {
    /// Path of the folder.
    pub path: PathBuf,
    /// What its journals hold, for operators.
    pub holds: &'static str,
    /// Whether it has a journal for each stream or work group. These keep no file open.
    pub has_many: bool,
}

impl StateFolder {
    /// The folder of the messages to publish later.
    pub fn later(data_dir: &Path) -> Self {
        Self::new(data_dir.join(LATER), "messages to publish later")
    }

    /// The folder of the work groups that a node knows.
    pub fn groups(data_dir: &Path, node: &NodeId) -> Self {
        let path = data_dir.join(GROUPS).join(node.as_str());
        Self::new(path, "definitions of work groups")
    }

    /// The folder of the progress of work groups, inside the folder of the groups.
    pub fn progress(groups: &Path) -> Self {
        Self::with_many(groups.join(PROGRESS), "what is done of a work group")
    }

    /// The folder of what work groups have of instances in memory, inside the folder of the groups.
    pub fn waiting(groups: &Path) -> Self {
        Self::new(groups.join(WAITING), "waiting messages and dead letters of work groups")
    }

    /// The folder of the streams of NATS clients that a node knows.
    pub fn nats(data_dir: &Path, node: &NodeId) -> Self {
        let path = data_dir.join(NATS).join(node.as_str());
        Self::new(path, "streams and consumers of NATS clients")
    }

    /// The folder of the streams that a node keeps, with a folder for the log of each.
    pub fn streams(data_dir: &Path, node: &NodeId) -> Self {
        let path = data_dir.join(STREAMS).join(node.as_str());
        Self::new(path, "definitions of streams")
    }

    /// The folder of what was removed from streams, inside that of the streams.
    pub fn purges(streams: &Path) -> Self {
        Self::with_many(streams.join(PURGES), "what was removed from a stream")
    }

    /// The folder with how far streams have read their topics, inside that of the streams.
    pub fn exchanges(streams: &Path) -> Self {
        Self::with_many(streams.join(EXCHANGES), "how far a stream has read its topics")
    }

    /// The folder with the state of copies of streams, inside that of the streams.
    pub fn stream_copies(streams: &Path) -> Self {
        Self::with_many(streams.join(COPIES), "the state of a copy of a stream")
    }

    /// The folders with a journal for each stream, inside that of the streams.
    pub fn of_streams(streams: &Path) -> [Self; 3] {
        [Self::purges, Self::exchanges, Self::stream_copies].map(|folder| folder(streams))
    }

    /// The folder of the records about webhooks and on-call services.
    pub fn endpoints(data_dir: &Path) -> Self {
        Self::new(data_dir.join(ENDPOINTS), "webhooks and on-call services")
    }

    /// The folder of the silences, and of the tags and services of all hosts.
    pub fn silences(data_dir: &Path) -> Self {
        Self::new(data_dir.join(SILENCES), "silences, and the tags and services of hosts")
    }

    /// The folder of the thresholds that were set at this node alone.
    pub fn thresholds(data_dir: &Path) -> Self {
        Self::new(data_dir.join(THRESHOLDS), "thresholds of this node")
    }

    /// The folder of the event types that a node knows.
    pub fn event_types(data_dir: &Path) -> Self {
        Self::new(data_dir.join(TYPES), "event types")
    }

    /// The folder of the notices about members that have stopped, are down or were forgotten.
    pub fn notices(data_dir: &Path) -> Self {
        Self::new(data_dir.join(NOTICES), "which members have stopped or are down")
    }

    /// The folder with the numbers of the jobs, dead letters and delayed messages that each member has.
    pub fn inventories(data_dir: &Path) -> Self {
        Self::new(data_dir.join(INVENTORIES), "which work the members have")
    }

    /// The folder with the ids of the tokens that any node lists as revoked.
    pub fn revoked_tokens(data_dir: &Path) -> Self {
        Self::new(data_dir.join(REVOKED), "which tokens are revoked")
    }

    /// The folder with the places of purged messages in the feeds of all nodes.
    pub fn purged(data_dir: &Path) -> Self {
        Self::new(data_dir.join(PURGED), "which messages were purged")
    }

    /// The folder with the ends of the feeds at the last clean stops.
    pub fn stops(data_dir: &Path) -> Self {
        Self::new(data_dir.join(STOPS), "the last seqs at clean stops")
    }

    /// The nodes that have a [folder of streams](Self::streams) in a data directory, by name.
    ///
    /// # Errors
    /// Any error of the file system, except that there is no such folder.
    pub fn nodes_with_streams(disk: &dyn Disk, data_dir: &Path) -> io::Result<Vec<NodeId>> {
        nodes_in(disk, &data_dir.join(STREAMS))
    }

    fn new(path: PathBuf, holds: &'static str) -> Self {
        let has_many = false;
        Self { path, holds, has_many }
    }

    fn with_many(path: PathBuf, holds: &'static str) -> Self {
        let has_many = true;
        Self { path, holds, has_many }
    }

    /// All folders that a data directory may have.
    fn all(disk: &dyn Disk, data_dir: &Path) -> io::Result<Vec<Self>> {
        let nodes = |folder: &str| nodes_in(disk, &data_dir.join(folder));
        let mut all = vec![
            Self::later(data_dir),
            Self::endpoints(data_dir),
            Self::event_types(data_dir),
            Self::notices(data_dir),
            Self::silences(data_dir),
            Self::thresholds(data_dir),
            Self::inventories(data_dir),
            Self::revoked_tokens(data_dir),
            Self::purged(data_dir),
            Self::stops(data_dir),
        ];
        for node in nodes(STREAMS)? {
            let streams = Self::streams(data_dir, &node);
            all.extend(Self::of_streams(&streams.path));
            all.push(streams);
        }
        for node in nodes(GROUPS)? {
            let groups = Self::groups(data_dir, &node);
            all.extend([Self::progress(&groups.path), Self::waiting(&groups.path), groups]);
        }
        all.extend(nodes(NATS)?.iter().map(|node| Self::nats(data_dir, node)));
        Ok(all)
    }
}

/// A file of which a part cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnreadFile {
    /// Path of the file.
    pub file: PathBuf,
    /// What is kept there, for operators.
    pub holds: &'static str,
    /// What is wrong with it.
    pub problem: String,
}

impl fmt::Display for UnreadFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}): {}", self.file.display(), self.holds, self.problem)
    }
}

/// Reads all small states in a data directory, and returns the files with parts that cannot be read. The states of a
/// running node can be checked, too.
///
/// # Errors
/// Any error of the file system.
pub fn check_states(disk: &dyn Disk, data_dir: &Path) -> io::Result<Vec<UnreadFile>> {
    let mut found = Vec::new();
    // A running node may write or replace a file at this moment.
    for _ in 0..3 {
        match check_once(disk, data_dir) {
            Ok(unread) if unread.is_empty() => return Ok(unread),
            Ok(unread) => found = unread,
            Err(err) if err.kind() == ErrorKind::NotFound => {}
            Err(err) => return Err(err),
        }
    }
    Ok(found)
}

fn check_once(disk: &dyn Disk, data_dir: &Path) -> io::Result<Vec<UnreadFile>> {
    let mut found = Vec::new();
    for StateFolder { path, holds, .. } in StateFolder::all(disk, data_dir)? {
        let unread = unread_files(disk, &path)?.into_iter();
        found.extend(unread.map(|(file, problem)| UnreadFile { file, holds, problem }));
    }
    let files = [
        (ALERTS, "alerts", alerts_problem as fn(&[u8]) -> Option<String>),
        (SERVICES, "the health of services", services_problem),
        (LOG_FILTERS, "log filters", log_filters_problem),
        (EPOCH, "the last epoch", epoch_problem),
    ];
    for (name, holds, problem) in files {
        let file = data_dir.join(name);
        if disk.exists(&file)?
            && let Some(problem) = problem(&read_file(disk, &file)?)
        {
            found.push(UnreadFile { file, holds, problem });
        }
    }
    for (name, holds, _) in files {
        let file = data_dir.join(format!("{name}{UNREAD}"));
        if disk.exists(&file)? {
            let problem = "replaced, but not read completely".to_owned();
            found.push(UnreadFile { file, holds, problem });
        }
    }
    Ok(found)
}

fn alerts_problem(content: &[u8]) -> Option<String> {
    match read_records(content) {
        Some((_, 0)) => None,
        Some((_, damaged)) => Some(format!("damaged: {damaged} or more of the alerts")),
        // Without checksums, only a missing end is noticed.
        None if content.trim_ascii_end().ends_with(b"]") => None,
        None => Some("damaged: its end is missing".to_owned()),
    }
}

fn services_problem(content: &[u8]) -> Option<String> {
    has_damaged_records(content).then(|| "damaged: some services are only known from their next report".to_owned())
}

fn log_filters_problem(content: &[u8]) -> Option<String> {
    has_damaged_records(content).then(|| "damaged: some log filters are only known if another node has them".to_owned())
}

fn has_damaged_records(content: &[u8]) -> bool {
    read_records(content).is_none_or(|(_, damaged)| damaged > 0)
}

fn epoch_problem(content: &[u8]) -> Option<String> {
    let is_damaged = read_epoch(content).is_none();
    is_damaged.then(|| "damaged: the next start takes its epoch from the clock".to_owned())
}

/// Reads the content of the [epoch file](EPOCH). `None` if it is damaged.
pub fn read_epoch(content: &[u8]) -> Option<Epoch> {
    let text = str::from_utf8(content).ok()?;
    text.trim().parse().ok().map(Epoch)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use super::*;
    use crate::{Journal, OsDisk, write_records};

    #[test]
    fn every_damaged_state_is_named_with_what_it_holds() {
        let data_dir = tempfile::tempdir().unwrap();
        let (path, node) = (data_dir.path(), NodeId::new("a").unwrap());
        let groups = StateFolder::groups(path, &node);
        let streams = StateFolder::streams(path, &node);
        let folders = [
            StateFolder::purges(&streams.path),
            StateFolder::stream_copies(&streams.path),
            streams,
            StateFolder::later(path),
            StateFolder::endpoints(path),
            StateFolder::progress(&groups.path),
            groups,
            StateFolder::nats(path, &node),
        ];
        let mut files = vec![(path.join(ALERTS), "alerts"), (path.join(EPOCH), "the last epoch")];
        fs::write(&files[0].0, write_records([r#"{"key":"a"}"#])).unwrap();
        fs::write(&files[1].0, "17\n").unwrap();
        files.push((path.join(SERVICES), "the health of services"));
        fs::write(&files[2].0, write_records([r#"{"service":{}}"#])).unwrap();
        files.push((path.join(LOG_FILTERS), "log filters"));
        fs::write(&files[3].0, write_records([r#"{"id":"quiet"}"#])).unwrap();
        for folder in folders {
            let (mut journal, _) = Journal::open(Arc::new(OsDisk), folder.clone(), "x", |_| Some(())).unwrap();
            journal.rewrite(["record"]).unwrap();
            files.push((folder.path.join("x-0000000001.journal"), folder.holds));
        }
        assert_eq!(check_states(&OsDisk, path).unwrap(), []);
        for (file, holds) in files {
            let whole = fs::read(&file).unwrap();
            fs::write(&file, &whole[..whole.len() / 2 - 1]).unwrap();
            let found = check_states(&OsDisk, path).unwrap();
            assert!(
                found.len() == 1 && found[0].file == file && found[0].holds == holds,
                "{found:?}"
            );
            fs::write(&file, whole).unwrap();
        }
    }
}
