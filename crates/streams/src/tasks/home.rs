//! All streams that a node keeps.

mod changes;

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{BuildHasher, Hash, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use crate::rules::{Definition, Definitions, Purge, StreamId, StreamName};
use bellwether_broker::Broker;
use bellwether_catalogue::event_type::CheckError;
use bellwether_catalogue::spelling::patterns_of_names;
use bellwether_lock::Mutex;
use bellwether_mesh::{Member, Mesh, Supervisor, on_disk};
use bellwether_message::{Draft, Instance, NodeId, Topic};
use bellwether_store::Disk;
use bellwether_store::states::StateFolder;
use tokio::runtime::Handle;
use tokio::sync::{Notify, OnceCell, OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::appending::Passing;
use super::copies::Holdings;
use super::definitions::DefinitionFile;
use super::news::Followed;
use super::reader::Place;
use super::stream::Stream;
use super::{GroupStates, PurgeError, StreamError, StreamInfo, Views, keeper};

/// Size in KiB of the appends that wait to be stored, in all streams together. When it is reached, further ones wait for
/// space, in their order.
const WAITING_KIB: u32 = 64 * 1024;
/// Longest wait of a stopping node until its last messages are in its streams.
const FINISH_WITHIN: Duration = Duration::from_secs(1);
/// Maximum size in bytes of the files of all streams. When it is exceeded, appends are refused, and nothing is deleted.
pub(super) const HOME_BYTES: u64 = 16 * 1024 * 1024 * 1024;

/// What streams need of the parts of a node that are built on them, or beside them.
pub trait Host: fmt::Debug + Send + Sync {
    /// Gives a message the present version of its event type, if it names none.
    fn name_version(&self, instance: Instance, draft: &mut Draft);

    /// Checks a message against its event type.
    ///
    /// # Errors
    /// [`CheckError`]
    fn check(&self, instance: Instance, draft: &Draft) -> Result<(), CheckError>;

    /// Tells operators of a stream that they have to look at.
    fn raise_alert(&self, alert_type: &str, stream: &StreamName, message: &str);

    /// Ends such an alert, if it is open.
    fn end_alert(&self, alert_type: &str, stream: &StreamName, message: &str);
}

/// The parts of a node with which its streams run.
#[derive(Debug)]
pub struct NodeParts<'a> {
    /// Name of the cluster.
    pub cluster: &'a str,
    /// The disk with the data directory.
    pub disk: Arc<dyn Disk>,
    /// The data directory.
    pub data_dir: &'a Path,
    /// Publishes what is appended, and has what is captured.
    pub broker: &'a Broker,
    /// `None` for a node that is alone.
    pub mesh: Option<&'a Mesh>,
    /// Runs the tasks.
    pub supervisor: &'a Supervisor,
    /// Event types and alerts.
    pub host: Box<dyn Host>,
}

/// The streams that a node keeps, and what it knows of those of other nodes. Without any, it has no thread or file.
#[derive(Debug)]
pub struct Home {
    cluster: String,
    node: Arc<Surroundings>,
    /// Space for appends that wait.
    waiting: Arc<Semaphore>,
    /// Locked while a change is written, by a thread that may wait for the disk.
    file: Arc<Mutex<io::Result<DefinitionFile>>>,
    table: Mutex<Table>,
    /// Notified when this node has changed definitions.
    pub(super) changed_here: Notify,
    /// Notified when a definition has changed, here or at another node.
    pub(super) changed: watch::Sender<()>,
    /// Appends to streams of other nodes.
    pub(super) passing: Mutex<Passing>,
    /// Beginning of the keys of this node, and the number of the next one.
    keys: (u64, AtomicU64),
    /// Streams of other nodes that are followed here.
    pub(super) followed: Mutex<Followed>,
    pub(super) newly_followed: Notify,
    pub(super) holdings: Holdings,
    /// The listener for NATS clients, if there is one.
    pub(super) views: Mutex<Option<Weak<dyn Views>>>,
    host: Box<dyn Host>,
    groups: OnceLock<GroupsOfStreams>,
    /// The runtime that has started the node. A request may come from another one.
    runtime: Handle,
}

/// Returns the progress of the work groups of a stream in a term; `None` if they have not begun that term yet.
struct GroupsOfStreams(Box<dyn Fn(StreamId, u64) -> Option<GroupStates> + Send + Sync>);

impl fmt::Debug for GroupsOfStreams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GroupsOfStreams")
    }
}

/// What streams use of their node.
#[derive(Debug)]
pub(super) struct Surroundings {
    pub(super) broker: Broker,
    pub(super) mesh: Option<Mesh>,
    pub(super) supervisor: Supervisor,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) folder: PathBuf,
    started: Instant,
    /// Notified when the [keeper](keeper) has something to do.
    has_work: Notify,
    /// Notified when a stream has another last message, or is deleted.
    pub(super) stored: watch::Sender<()>,
    is_full: AtomicBool,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) definitions: Definitions,
    /// Changes of this node that other nodes are to learn.
    pub(super) to_publish: Vec<Definition>,
    /// Names for which a node has asked that is about to create a stream, with its home and the time.
    pub(super) reserved: BTreeMap<StreamName, (StreamId, NodeId, Instant)>,
    /// Opened when they are first used: that takes some milliseconds each.
    open: BTreeMap<StreamId, Arc<OnceCell<Arc<Stream>>>>,
    has_keeper: bool,
    is_stopping: bool,
}

impl Home {
    /// Reads which streams there are.
    pub fn new(parts: NodeParts<'_>) -> Arc<Self> {
        let NodeParts {
            cluster,
            disk,
            data_dir,
            broker,
            mesh,
            supervisor,
            host,
        } = parts;
        let folder = StateFolder::streams(data_dir, &broker.source().node);
        let path = folder.path.clone();
        let file = DefinitionFile::open(disk.clone(), folder);
        let mut table = Table::default();
        match &file {
            Ok(file) => table.definitions = file.all().clone(),
            Err(err) => {
                tracing::error!(folder = %path.display(), %err, "cannot read which streams there are: none can be used");
            }
        }
        let holdings = Holdings::default();
        let folders = disk.list_folders(&path).unwrap_or_default();
        let with_files = folders.iter().filter_map(|name| name.parse().ok());
        with_files.for_each(|id| holdings.add(id));
        Arc::new(Self {
            cluster: cluster.to_owned(),
            node: Arc::new(Surroundings {
                broker: broker.clone(),
                mesh: mesh.cloned(),
                supervisor: supervisor.clone(),
                disk,
                folder: path,
                started: Instant::now(),
                has_work: Notify::new(),
                stored: watch::Sender::new(()),
                is_full: AtomicBool::new(false),
            }),
            waiting: Arc::new(Semaphore::new(WAITING_KIB as usize)),
            file: Arc::new(Mutex::new(file)),
            table: Mutex::new(table),
            changed_here: Notify::new(),
            changed: watch::Sender::new(()),
            passing: Mutex::default(),
            keys: (random(cluster), AtomicU64::new(1)),
            followed: Mutex::default(),
            newly_followed: Notify::new(),
            holdings,
            views: Mutex::default(),
            host,
            groups: OnceLock::new(),
            runtime: Handle::current(),
        })
    }

    /// Opens the streams of this node, and exchanges with other nodes which streams there are.
    pub fn start(self: &Arc<Self>) {
        // A crash may have come before a stream had its new name.
        self.learn([]);
        if let Some(mesh) = &self.node.mesh {
            self.answer_nodes(mesh);
            self.answer_about_copies(mesh);
            let sharing = self.clone().share(mesh.clone());
            self.node.supervisor.spawn_forever("definitions of streams", sharing);
        }
        let following = self.clone().follow_definitions();
        self.node.supervisor.spawn_forever("homes of streams", following);
    }

    /// Tells the streams where they get the progress of their work groups, for their copies.
    pub fn set_groups(&self, states: impl Fn(StreamId, u64) -> Option<GroupStates> + Send + Sync + 'static) {
        // There is one caller.
        let _ = self.groups.set(GroupsOfStreams(Box::new(states)));
    }

    pub(super) fn group_states(&self, id: StreamId, term: u64) -> Option<GroupStates> {
        self.groups.get()?.0(id, term)
    }

    /// The event types and the alerts of the node.
    pub fn host(&self) -> &dyn Host {
        &*self.host
    }

    /// Removes messages of a stream of this node.
    pub(super) async fn purge(&self, stream: &Arc<Stream>, purge: Purge) -> Result<u64, PurgeError> {
        if stream.settings().process.is_some() {
            return Err(self.belongs_to_process(&stream.name()).into());
        }
        let protections = stream.with_state(|state| state.protections);
        protections.check_purge(&purge).map_err(|rule| stream.refusal(rule))?;
        // The ids of captured messages go with their files. Without them, the position has to be on disk.
        stream.exchange.store().await;
        let instance = stream.settings().instance;
        let patterns = match &purge.pattern {
            Some(pattern) => patterns_of_names(instance, pattern).into_iter().map(Some).collect(),
            None => vec![None],
        };
        let mut purged = 0;
        for pattern in patterns {
            let purge = Purge {
                pattern,
                ..purge.clone()
            };
            purged += stream.purge(purge).await?;
        }
        Ok(purged)
    }

    /// The definition of a stream, if this node knows one with this name.
    pub(super) fn known(&self, name: &StreamName) -> Result<Option<Definition>, StreamError> {
        let table = self.table.lock();
        table.check_running()?;
        Ok(table.definitions.get(name).cloned())
    }

    pub(super) fn by_id(&self, id: StreamId) -> Option<Definition> {
        self.table.lock().definitions.by_id(id).cloned()
    }

    /// A stream that this node serves and has opened. Quicker than [`open`](Self::open), which needs a definition.
    pub(super) fn serving(&self, name: &StreamName) -> Option<Arc<Stream>> {
        let stream = {
            let table = self.table.lock();
            let known = table.definitions.get(name);
            let known = known.filter(|known| known.home == *self.own() && !table.is_stopping)?;
            table.open.get(&known.id)?.get()?.clone()
        };
        Some(stream).filter(|stream| !stream.is_ending())
    }

    /// Finds where a stream is read.
    pub(super) async fn place(self: &Arc<Self>, name: &StreamName) -> Result<(Place, Instance), StreamError> {
        if let Some(stream) = self.serving(name) {
            let instance = stream.settings().instance;
            return Ok((Place::Here(stream), instance));
        }
        let stream = self.find(name).await?;
        let instance = stream
            .settings
            .as_ref()
            .map_or(Instance::Events, |settings| settings.instance);
        Ok((self.place_of(stream).await?, instance))
    }

    pub(super) async fn place_of(self: &Arc<Self>, stream: Definition) -> Result<Place, StreamError> {
        Ok(match self.here(&stream).await? {
            Some(open) => Place::Here(open),
            None => Place::Elsewhere(self.clone(), Box::new(stream)),
        })
    }

    /// Returns a stream if this node serves it. `None` if its home has to be [asked](Self::ask_home): that is another node,
    /// or the stream is moving.
    pub(super) async fn here(self: &Arc<Self>, stream: &Definition) -> Result<Option<Arc<Stream>>, StreamError> {
        match self.open(stream).await {
            Err(StreamError::HomeAway { .. }) => Ok(None),
            opened => opened.map(Some),
        }
    }

    /// The definition of a stream whose home is this node.
    pub(super) fn own_definition(&self, id: StreamId) -> Result<Definition, StreamError> {
        let known = self.present_definition(id)?;
        match known.home == *self.own() {
            true => Ok(known),
            false => Err(StreamError::HomeAway { home: known.home }),
        }
    }

    /// The definition of a stream that is not deleted.
    pub(super) fn present_definition(&self, id: StreamId) -> Result<Definition, StreamError> {
        self.table.lock().check_running()?;
        match self.by_id(id) {
            Some(known) if known.settings.is_some() => Ok(known),
            Some(Definition { name, .. }) => Err(StreamError::Unknown { name }),
            // Another node knows it. This one may have lost its disk, and learns of it in a moment.
            None => Err(StreamError::HomeAway {
                home: self.own().clone(),
            }),
        }
    }

    /// Opens a stream of this node by its id, for another node.
    pub(super) async fn open_own(self: &Arc<Self>, id: StreamId) -> Result<Arc<Stream>, StreamError> {
        self.open(&self.own_definition(id)?).await
    }

    /// Returns a stream of this node, and opens it if necessary. [`StreamError::HomeAway`] if it is not here at present.
    pub(super) async fn open(self: &Arc<Self>, definition: &Definition) -> Result<Arc<Stream>, StreamError> {
        let cell = {
            let mut table = self.table.lock();
            table.check_running()?;
            let known = table.definitions.by_id(definition.id);
            let Some(known) = known.filter(|known| known.settings.is_some()) else {
                let name = definition.name.clone();
                return Err(StreamError::Unknown { name });
            };
            if known.home != *self.own() {
                let home = known.home.clone();
                return Err(StreamError::HomeAway { home });
            }
            let cell = table.open.entry(definition.id).or_default().clone();
            if !std::mem::replace(&mut table.has_keeper, true) {
                let keeping = keeper::run(Arc::downgrade(self), self.node.clone());
                self.node.supervisor.spawn("streams", keeping);
            }
            cell
        };
        let stream = match cell.get() {
            Some(stream) => stream.clone(),
            None => {
                let (this, id) = (self.clone(), definition.id);
                // No other thread may open the same files after the caller has gone. Boxed, because this large future would
                // otherwise be a part of each request.
                let opening = Box::pin(async move {
                    let stream = cell.get_or_try_init(|| this.open_first(id)).await?.clone();
                    if !stream.is_started.swap(true, Ordering::Relaxed) {
                        this.start_tasks(&stream);
                    }
                    Ok::<_, StreamError>(stream)
                });
                self.complete(opening).await?
            }
        };
        match stream.is_ending() {
            true => Err(stream.gone()),
            false => Ok(stream),
        }
    }

    async fn open_first(self: &Arc<Self>, id: StreamId) -> Result<Arc<Stream>, StreamError> {
        let (this, definition) = (self.clone(), self.make_complete(id).await?);
        let name = definition.name.clone();
        let opened = on_disk(&*self.node.disk, move || this.open_files(&definition)).await;
        opened.map_err(|source| StreamError::Storage { name, source })
    }

    /// Starts the tasks of a stream, once [it is found](Self::opened).
    fn start_tasks(self: &Arc<Self>, stream: &Arc<Stream>) {
        if self.is_outdated_here(stream) {
            self.changed.send_replace(());
        }
        // Otherwise the thread of the listeners would publish all that its clients append.
        let _runtime = self.runtime.enter();
        let supervisor = &self.node.supervisor;
        supervisor.spawn("topics of a stream", stream.clone().run_exchange());
        supervisor.spawn("expiry in a stream", stream.clone().run_expiry());
        supervisor.spawn("copies of a stream", self.clone().copy(stream.clone()));
        self.node.on_stored();
    }

    /// Whether an open stream has to be closed, because its definition has changed elsewhere: it has another home, or this
    /// node was started from an older backup.
    pub(super) fn is_outdated_here(&self, stream: &Stream) -> bool {
        let table = self.table.lock();
        let known = table
            .definitions
            .by_id(stream.id)
            .filter(|known| known.settings.is_some());
        let open = stream.copying.definition.borrow();
        known.is_some_and(|known| !known.has_term_of(&open) || known.change != open.change)
    }

    /// Forgets a stream that has ended, so that its files can be opened again: by the home, or as a copy.
    pub(super) fn forget_open(&self, stream: &Arc<Stream>) {
        let is_it = |cell: &Arc<OnceCell<Arc<Stream>>>| cell.get().is_some_and(|open| Arc::ptr_eq(open, stream));
        self.table.lock().open.retain(|_, cell| !is_it(cell));
        self.holdings.add(stream.id);
        self.changed.send_replace(());
        self.node.on_stored();
    }

    /// Whether this node has a stream open as its home, or is opening it.
    pub(super) fn has_files_open(&self, id: StreamId) -> bool {
        let table = self.table.lock();
        // Who opens it holds the cell.
        let cell = table.open.get(&id);
        cell.is_some_and(|cell| cell.initialized() || Arc::strong_count(cell) > 1)
    }

    /// A stream of this node, if it is open.
    pub(super) fn opened(&self, id: StreamId) -> Option<Arc<Stream>> {
        self.table.lock().open.get(&id)?.get().cloned()
    }

    /// The streams that are open.
    pub(super) fn all_open(&self) -> Vec<Arc<Stream>> {
        let table = self.table.lock();
        table.open.values().filter_map(|cell| cell.get().cloned()).collect()
    }

    /// The streams that this node keeps.
    pub(super) fn own_streams(&self) -> Vec<StreamId> {
        let table = self.table.lock();
        let own = table.definitions.present().filter(|known| known.home == *self.own());
        own.map(|known| known.id).collect()
    }

    /// Refuses further requests, and ends all streams once the earlier ones are served and nothing that this node has
    /// published is missing. It accepts no more messages then.
    pub async fn stop(self: &Arc<Self>) {
        let open = self.all_open();
        let finishing = async {
            for stream in &open {
                stream.exchange.finish().await;
            }
        };
        // What is left is read again after the restart, if its instance is on disk.
        let _ = timeout(FINISH_WITHIN, finishing).await;
        self.table.lock().is_stopping = true;
        for stream in &open {
            stream.stop();
        }
        for stream in &open {
            stream.ended().await;
        }
        let with_copies = open.into_iter().filter(|stream| stream.copying.is_awaited());
        let sending: JoinSet<()> = with_copies
            .map(|stream| self.clone().send_last_progress(stream))
            .collect();
        let _ = timeout(FINISH_WITHIN, sending.join_all()).await;
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.table.lock().is_stopping
    }

    pub(super) fn list(&self) -> Vec<StreamInfo> {
        self.table.lock().definitions.present().filter_map(info).collect()
    }

    pub(super) fn get(&self, name: &StreamName) -> Option<StreamInfo> {
        self.table.lock().definitions.get(name).and_then(info)
    }

    pub(super) fn stream_of(&self, instance: Instance, topic: &Topic) -> Option<StreamName> {
        self.table.lock().definitions.stream_of(instance, topic).cloned()
    }

    /// Reads or changes what is known of streams.
    pub(super) fn with_table<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        change(&mut self.table.lock())
    }

    /// An idempotency key for an append without one.
    pub(super) fn next_key(&self) -> String {
        let (random, next) = &self.keys;
        format!("{random:016x}-{:x}", next.fetch_add(1, Ordering::Relaxed))
    }

    /// This node.
    pub(super) fn own(&self) -> &NodeId {
        &self.node.broker.source().node
    }

    pub(super) fn max_payload_bytes(&self, instance: Instance) -> usize {
        self.node.broker.max_payload_bytes(instance)
    }

    /// Waits until there is space for an append of this size.
    pub(super) async fn space_for(&self, bytes: usize) -> OwnedSemaphorePermit {
        let kib = u32::try_from(bytes / 1024 + 1).unwrap_or(WAITING_KIB).min(WAITING_KIB);
        let space = self.waiting.clone().acquire_many_owned(kib).await;
        space.expect("the semaphore is never closed")
    }

    /// Why a stream has dropped a request.
    pub(super) fn gone(&self, id: StreamId, name: &StreamName) -> StreamError {
        match self.home_of(id) {
            _ if self.is_stopping() => StreamError::Stopping,
            Some(home) => StreamError::HomeAway { home },
            None => StreamError::Unknown { name: name.clone() },
        }
    }

    pub(super) fn cluster(&self) -> &str {
        &self.cluster
    }

    pub(super) fn surroundings(&self) -> &Arc<Surroundings> {
        &self.node
    }
}

impl Table {
    pub(super) fn check_running(&self) -> Result<(), StreamError> {
        match self.is_stopping {
            true => Err(StreamError::Stopping),
            false => Ok(()),
        }
    }
}

impl Surroundings {
    /// The folder with the log of a stream.
    pub(super) fn folder_of(&self, stream: StreamId) -> PathBuf {
        self.folder.join(stream.to_string())
    }

    /// Deletes a folder with its files, if there is one. May block.
    pub(super) fn remove_folder(&self, folder: &Path) -> io::Result<()> {
        let files = match self.disk.list(folder) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => return Ok(()),
            files => files?,
        };
        for (name, _) in &files {
            self.disk.remove(&folder.join(name))?;
        }
        self.disk.sync_folder(folder)?;
        self.disk.remove_folder(folder)
    }

    /// Time since the node started.
    pub(super) fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// Called when something was appended or purged.
    pub(super) fn on_stored(&self) {
        self.has_work.notify_one();
        self.stored.send_replace(());
    }

    /// Called when messages were read by the index. Their files stay open until the keeper closes them.
    pub(super) fn on_read(&self) {
        self.has_work.notify_one();
    }

    /// This node and all others.
    pub(super) fn members(&self) -> Vec<Member> {
        self.mesh.as_ref().map(Mesh::members).unwrap_or_default()
    }

    /// Waits until something was appended, purged or read since the last call.
    pub(super) async fn has_work(&self) {
        self.has_work.notified().await;
    }

    /// Whether the files of all streams have as many bytes as they may.
    pub(super) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    pub(super) fn set_full(&self, is_full: bool) {
        self.is_full.store(is_full, Ordering::Relaxed);
    }
}

pub(super) fn info(definition: &Definition) -> Option<StreamInfo> {
    Some(StreamInfo {
        name: definition.name.clone(),
        home: definition.home.clone(),
        holders: definition.holders.clone(),
        created_at: definition.created_at,
        settings: definition.settings.clone()?,
    })
}

/// The id of a new stream.
pub(super) fn new_id(name: &StreamName) -> StreamId {
    StreamId(random(name.as_str()))
}

/// A random number from the standard library.
pub(super) fn random(of: impl Hash) -> u64 {
    RandomState::new().hash_one(of)
}
