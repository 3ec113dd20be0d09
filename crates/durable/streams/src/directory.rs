//! Which streams there are: the definitions that this node knows and has stored.

mod file;
mod sharing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, io};

use bellwether_lock::Mutex;
use bellwether_mesh::on_disk;
use bellwether_message::{Instance, NodeId, Topic};
use bellwether_store::Disk;
use bellwether_store::states::StateFolder;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use self::file::DefinitionFile;
use crate::context::NodeContext;
use crate::questions::{AWAY_WITHIN, ELECTED_WITHIN};
use crate::requests::{SetStreamError, StreamError, StreamInfo};
use crate::rules::election::is_majority;
use crate::rules::{Definition, Definitions, RemovedWhen, StreamId, StreamName, StreamSettings};

/// The definitions of all streams of the mesh, as far as this node knows them.
#[derive(Debug)]
pub struct Directory {
    pub(crate) node: Arc<NodeContext>,
    /// Locked before `table` while a change is written, by a thread that may wait for the disk.
    file: Mutex<io::Result<DefinitionFile>>,
    table: Mutex<Table>,
    /// Notified when this node has changed definitions.
    changed_here: Notify,
    /// Notified when a definition has changed, here or at another node.
    pub(crate) changed: watch::Sender<()>,
}

/// An open stream, which has to know its definition as soon as this node has stored it.
pub(crate) trait Follower: fmt::Debug + Send + Sync {
    /// Takes a definition that this node has stored. The directory is locked, so calls do not overlap.
    fn on_definition(&self, next: &Definition);
}

#[derive(Debug, Default)]
pub(crate) struct Table {
    pub(crate) definitions: Definitions,
    /// Changes of this node that other nodes are to learn.
    to_publish: Vec<Definition>,
    /// Names for which a node has asked that is about to create a stream, with its home and the time.
    reserved: BTreeMap<StreamName, (StreamId, NodeId, Instant)>,
    /// The open streams. Each gets its next definition when that is stored.
    followers: BTreeMap<StreamId, Weak<dyn Follower>>,
    /// The streams for whose next definition somebody waits. Dropping an entry wakes them.
    awaited: BTreeMap<StreamId, watch::Sender<()>>,
    is_stopping: bool,
}

impl Directory {
    /// Reads the stored definitions.
    pub(crate) fn open(node: &Arc<NodeContext>, folder: StateFolder) -> Self {
        let file = DefinitionFile::open(node.disk.clone(), folder);
        let mut table = Table::default();
        match &file {
            Ok(file) => table.definitions = file.all().clone(),
            Err(err) => {
                tracing::error!(folder = %node.folder.display(), %err, "cannot read which streams there are: none can be used");
            }
        }
        Self {
            node: node.clone(),
            file: Mutex::new(file),
            table: Mutex::new(table),
            changed_here: Notify::new(),
            changed: watch::Sender::new(()),
        }
    }

    /// Gives an open stream the definitions that this node stores for it from now on.
    pub(crate) fn add_follower(&self, id: StreamId, follower: &Arc<impl Follower + 'static>) {
        let followers = &mut self.table.lock().followers;
        followers.retain(|_, known| known.strong_count() > 0);
        let follower = Arc::downgrade(follower);
        followers.insert(id, follower);
    }

    /// Refuses all requests from now on.
    pub(crate) fn stop(&self) {
        self.table.lock().is_stopping = true;
    }

    /// The definition of a stream, if this node knows one with this name.
    pub(crate) fn known(&self, name: &StreamName) -> Result<Option<Definition>, StreamError> {
        let table = self.table.lock();
        table.check_running()?;
        Ok(table.definitions.get(name).cloned())
    }

    pub(crate) fn by_id(&self, id: StreamId) -> Option<Definition> {
        self.table.lock().definitions.by_id(id).cloned()
    }

    /// The definition of a stream that is not deleted.
    pub(crate) fn present_definition(&self, id: StreamId) -> Result<Definition, StreamError> {
        self.table.lock().check_running()?;
        match self.by_id(id) {
            Some(known) if known.settings.is_some() => Ok(known),
            Some(Definition { name, .. }) => Err(StreamError::Unknown { name }),
            // The id comes from another node. This node may have lost its disk, and learns of the stream in a moment.
            None => Err(StreamError::HomeAway {
                home: self.node.own().clone(),
            }),
        }
    }

    /// The definition of a stream whose home is this node.
    pub(crate) fn own_definition(&self, id: StreamId) -> Result<Definition, StreamError> {
        let known = self.present_definition(id)?;
        match known.home == *self.node.own() {
            true => Ok(known),
            false => Err(StreamError::HomeAway { home: known.home }),
        }
    }

    pub(crate) fn list(&self) -> Vec<StreamInfo> {
        self.table.lock().definitions.present().filter_map(info).collect()
    }

    /// The homes and holders of the streams that meet a condition.
    pub(crate) fn keepers_of(&self, is_meant: impl Fn(&Definition) -> bool) -> BTreeSet<NodeId> {
        self.with_table(|table| {
            let meant = table.definitions.present().filter(|known| is_meant(known));
            meant
                .flat_map(|known| known.holders.iter().chain([&known.home]))
                .cloned()
                .collect()
        })
    }

    pub(crate) fn get(&self, name: &StreamName) -> Option<StreamInfo> {
        self.table.lock().definitions.get(name).and_then(info)
    }

    pub(crate) fn stream_of(&self, instance: Instance, topic: &Topic) -> Option<StreamName> {
        self.table.lock().definitions.stream_of(instance, topic).cloned()
    }

    /// The node that keeps a stream; `None` if there is no such stream.
    pub fn home_of(&self, id: StreamId) -> Option<NodeId> {
        self.with_table(|table| {
            let known = table.definitions.by_id(id).filter(|known| known.settings.is_some())?;
            Some(known.home.clone())
        })
    }

    /// The node that has kept a stream, if it is deleted.
    pub fn former_home_of(&self, id: StreamId) -> Option<NodeId> {
        let deleted = self.by_id(id).filter(|known| known.settings.is_none())?;
        Some(deleted.home)
    }

    /// The term of a stream, if this node is its home.
    pub fn term_here(&self, id: StreamId) -> Option<u64> {
        self.with_table(|table| {
            let known = table
                .definitions
                .by_id(id)
                .filter(|known| known.home == *self.node.own())?;
            Some(known.term)
        })
    }

    /// Id and settings of a stream, if this node knows one with this name.
    pub fn find_by_name(&self, name: &StreamName) -> Option<(StreamId, StreamSettings)> {
        let known = self.known(name).ok().flatten()?;
        Some((known.id, known.settings?))
    }

    /// Name and settings of a stream; `None` if there is no such stream.
    pub fn settings_of(&self, id: StreamId) -> Option<(StreamName, StreamSettings)> {
        let known = self.by_id(id)?;
        Some((known.name, known.settings?))
    }

    /// The streams that are logs of processes. Branches are none: their topics belong to another stream.
    pub fn logs_of_processes(&self) -> Vec<Definition> {
        self.with_table(|table| {
            let is_log = |settings: &StreamSettings| settings.process.is_some();
            let all = table.definitions.present().filter(|known| !known.is_branch);
            let logs = all.filter(|known| known.settings.as_ref().is_some_and(is_log));
            logs.cloned().collect()
        })
    }

    /// The streams of this node that remove messages because of their work groups, with their terms.
    pub fn following_groups(&self) -> Vec<(StreamId, u64, RemovedWhen)> {
        self.with_table(|table| {
            let own = table
                .definitions
                .present()
                .filter(|known| known.home == *self.node.own());
            own.filter(|known| !known.is_branch)
                .filter_map(|known| Some((known.id, known.term, RemovedWhen::of(known.settings.as_ref()?)?)))
                .collect()
        })
    }

    /// Calls `visit` with each definition, also of deleted streams. The directory is locked meanwhile.
    pub fn for_each(&self, visit: impl FnMut(&Definition)) {
        self.with_table(|table| table.definitions.all().for_each(visit));
    }

    /// Whether a stream has the jobs of a process.
    pub fn is_log_of_process(&self, id: StreamId) -> bool {
        self.with_table(|table| {
            let settings = table.definitions.by_id(id).and_then(|known| known.settings.as_ref());
            settings.is_some_and(|settings| settings.process.is_some())
        })
    }

    /// Notified when a stream was created, changed or deleted.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Stores a definition. Returns false, and does nothing, if the stream was changed since.
    pub(crate) async fn store(self: &Arc<Self>, definition: Definition) -> Result<bool, SetStreamError> {
        let this = self.clone();
        on_disk(&*self.node.disk, move || this.store_now(definition)).await
    }

    /// Like [`store`](Self::store), on a thread that may block.
    pub(crate) fn store_now(&self, definition: Definition) -> Result<bool, SetStreamError> {
        let mut file = self.file.lock();
        {
            let table = self.table.lock();
            let known = table.definitions.by_id(definition.id);
            let is_next = known.map_or(definition.change == 1, |known| definition.follows(known));
            let is_free = known.is_some() || table.definitions.get(&definition.name).is_none();
            if !is_next || !is_free {
                return Ok(false);
            }
            let is_home = |known: &Definition| known.home == *self.node.own() && known.settings.is_some();
            if is_home(&definition) && !known.is_some_and(is_home) && !definition.is_branch {
                self.node.check_lasting()?;
            }
            // Only new or changed settings are checked. So a stream that is just renamed keeps its topics, even if an
            // older stream has them, too.
            let has_changed = known.map_or(!definition.is_branch, |known| known.settings != definition.settings);
            if let Some(settings) = definition.settings.as_ref().filter(|_| has_changed) {
                table.definitions.check(&definition.name, settings)?;
            }
        }
        let has_folder = match definition.change {
            // Without its folder, a stream counts as lost.
            1 => self.node.disk.create_folder(&self.node.folder_of(definition.id)),
            _ => Ok(()),
        };
        let name = definition.name.clone();
        has_folder
            .and_then(|()| usable(&mut file))
            .and_then(|file| file.store([definition.clone()]))
            .map_err(|source| StreamError::Storage { name, source })?;
        let mut table = self.table.lock();
        table.learn([definition.clone()]);
        // The open stream gets the definition while the table is still locked. If its definition were seen to differ
        // from the table's, the stream would be closed and opened again.
        if let Some(stream) = table.followers.get(&definition.id).and_then(Weak::upgrade) {
            stream.on_definition(&definition);
        }
        table.to_publish.push(definition);
        drop(table);
        self.changed_here.notify_one();
        self.changed.send_replace(());
        Ok(true)
    }

    /// Stores the definitions of other nodes.
    pub(crate) fn store_all(&self, definitions: Vec<Definition>) -> io::Result<()> {
        usable(&mut self.file.lock())?.store(definitions)
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.table.lock().is_stopping
    }

    /// Reads or changes what is known of streams.
    pub(crate) fn with_table<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        change(&mut self.table.lock())
    }

    /// Why a stream has dropped a request.
    pub(crate) fn gone(&self, id: StreamId, name: &StreamName) -> StreamError {
        match self.home_of(id) {
            _ if self.is_stopping() => StreamError::Stopping,
            Some(home) => StreamError::HomeAway { home },
            None => StreamError::Unknown { name: name.clone() },
        }
    }

    /// Why the `home` of a stream has not answered, nor any other.
    pub(crate) fn away(&self, id: StreamId, home: NodeId) -> StreamError {
        let stream = self
            .by_id(id)
            .filter(|stream| stream.has_elections() && stream.settings.is_some());
        let too_few = stream.and_then(|stream| self.node.check_voters(&stream).err());
        too_few.unwrap_or(StreamError::HomeAway { home })
    }

    /// Whether it is worth waiting for the home of a stream: it is not known to be away, or enough voters are left to elect
    /// another.
    pub fn may_get_home(&self, id: StreamId) -> bool {
        self.by_id(id).is_none_or(|stream| {
            let may_elect = || stream.has_elections() && is_majority(&stream, |voter| !self.node.is_away(&voter.node));
            !self.node.is_away(&stream.home) || may_elect()
        })
    }

    /// How long a request waits for the home of a stream while it does not answer.
    pub(crate) fn patience(&self, id: StreamId) -> Duration {
        match self.with_table(|table| table.definitions.by_id(id).is_some_and(Definition::has_elections)) {
            _ if !self.may_get_home(id) => Duration::ZERO,
            true => ELECTED_WITHIN,
            false => AWAY_WITHIN,
        }
    }

    /// Waits until another node than `home` is elected. The link to a home that has failed stays up for some time.
    pub(crate) async fn elected_instead(&self, id: StreamId, home: &NodeId) {
        let is_other = |known: &Definition| known.has_elections() && known.home != *home;
        self.until_definition(id, is_other).await;
    }

    /// Waits until the definition of a stream meets a condition. Changes of other streams do not wake it: after the loss of a
    /// home, requests may wait for each of a thousand.
    pub(crate) async fn until_definition(&self, id: StreamId, is_met: impl Fn(&Definition) -> bool) {
        let next_change = |table: &mut Table| match table.definitions.by_id(id) {
            Some(known) if is_met(known) => None,
            Some(_) => Some(table.awaited.entry(id).or_default().subscribe()),
            None => Some(self.changed.subscribe()),
        };
        while let Some(mut change) = self.with_table(next_change) {
            let _ = change.changed().await;
        }
    }

    pub(crate) fn belongs_to_process(&self, name: &StreamName) -> StreamError {
        self.refusal(name, format!(
            "`{name}` is the log of a process, which alone adds and removes its messages: change or delete the process"
        ))
    }

    pub(crate) fn refusal(&self, name: &StreamName, words: String) -> StreamError {
        let home = self.get(name).map_or_else(|| self.node.own().clone(), |log| log.home);
        StreamError::Refused { home, words }
    }
}

impl Table {
    /// Adds definitions. Returns those that were new.
    fn learn(&mut self, definitions: impl IntoIterator<Item = Definition>) -> Vec<Definition> {
        let learned = self.definitions.learn(definitions);
        for known in &learned {
            self.awaited.remove(&known.id);
        }
        learned
    }

    pub(crate) fn check_running(&self) -> Result<(), StreamError> {
        match self.is_stopping {
            true => Err(StreamError::Stopping),
            false => Ok(()),
        }
    }
}

pub(crate) fn info(definition: &Definition) -> Option<StreamInfo> {
    Some(StreamInfo {
        name: definition.name.clone(),
        home: definition.home.clone(),
        holders: definition.holders.clone(),
        voters: match definition.has_elections() {
            true => definition.voters.iter().map(|voter| voter.node.clone()).collect(),
            false => Vec::new(),
        },
        term: definition.shown_term(),
        created_at: definition.created_at,
        settings: definition.settings.clone()?,
        has_default_copies: definition.has_default_copies,
    })
}

/// Reads the definitions that a node has stored, and changes nothing.
pub(crate) fn read_definitions(disk: Arc<dyn Disk>, folder: StateFolder) -> io::Result<Definitions> {
    Ok(DefinitionFile::open(disk, folder)?.all().clone())
}

/// The file with the definitions, unless it could not be read.
fn usable(file: &mut io::Result<DefinitionFile>) -> io::Result<&mut DefinitionFile> {
    file.as_mut().map_err(|err| io::Error::new(err.kind(), err.to_string()))
}
