//! The streams whose home is this node: opens, serves and ends them.

mod bridging;
mod capture;
mod changes;
mod checking;
mod establishing;
mod filling;
mod following;
mod for_copies;
mod giving_way;
mod keeper;
mod mending;
mod missed;
mod moving;
mod outages;
mod parting;
mod purging;
mod replicating;
mod republishing;
mod restoring;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_mesh::{BoxFuture, on_disk};
use bellwether_message::NodeId;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use self::bridging::run_bridge;
pub use self::capture::CLOCKS_DIFFER;
use self::mending::mend_opened;
use self::outages::Outages;
pub use self::parting::Departure;
use self::replicating::replicate;
use self::restoring::become_complete;
use crate::context::NodeContext;
use crate::copies::{Copies, CopyError, GroupProgress, Senders};
use crate::directory::Directory;
use crate::elections::Elections;
use crate::log::{Listings, Stream, open_files, run_expiry};
use crate::purged::PurgedMessages;
use crate::questions::{ELECTED_WITHIN, OrRefused, Refused};
use crate::requests::{StreamError, StreamFigures};
use crate::rules::replication::Event;
use crate::rules::{Definition, LogOutline, StreamId, StreamName};

/// Longest wait of a stopping node until its last messages are in its streams.
const FINISH_WITHIN: Duration = Duration::from_secs(1);

/// The streams whose home is this node.
#[derive(Debug)]
pub(crate) struct Serving {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) directory: Arc<Directory>,
    /// Has the files of a stream before it is opened, and after it has ended.
    pub(crate) copies: Arc<Copies>,
    /// Opened when they are first used: that takes some milliseconds each. Locked before the directory.
    open: Mutex<BTreeMap<StreamId, Arc<OnceCell<Arc<Stream>>>>>,
    pub(crate) outages: Outages,
    pub(crate) elections: Arc<Elections>,
    senders: Arc<Senders>,
    listings: Arc<Listings>,
    has_keeper: AtomicBool,
    pub(crate) groups: Arc<GroupProgress>,
    pub(crate) purged: Arc<PurgedMessages>,
}

impl Serving {
    pub(crate) fn new(directory: &Arc<Directory>, purged: PurgedMessages) -> Arc<Self> {
        Arc::new_cyclic(|this: &Weak<Self>| {
            let copies = Arc::new(Copies::open(directory, this.clone()));
            let groups = Arc::<GroupProgress>::default();
            Self {
                node: directory.node.clone(),
                directory: directory.clone(),
                open: Mutex::default(),
                outages: Outages::default(),
                elections: Arc::new(Elections::new(directory, &copies, &groups, this.clone())),
                senders: Arc::new(Senders::new(directory, &groups, this.clone())),
                listings: Arc::default(),
                has_keeper: AtomicBool::new(false),
                copies,
                groups,
                purged: Arc::new(purged),
            }
        })
    }

    /// A stream that this node serves and has opened. Quicker than [`open`](Self::open), which needs a definition.
    pub(crate) fn opened_by_name(&self, name: &StreamName) -> Option<Arc<Stream>> {
        let id = self.directory.with_table(|table| {
            let known = table.check_running().ok().and(table.definitions.get(name))?;
            (known.home == *self.node.own()).then_some(known.id)
        });
        let stream = self.opened(id?)?;
        Some(stream).filter(|stream| !stream.is_ending())
    }

    /// Returns a stream if this node serves it. `None` if its home has to be asked: that is another node,
    /// or the stream is moving.
    pub(crate) async fn here(self: &Arc<Self>, stream: &Definition) -> Result<Option<Arc<Stream>>, StreamError> {
        match self.open(stream).await {
            Err(StreamError::HomeAway { .. }) => Ok(None),
            opened => opened.map(Some),
        }
    }

    /// Opens a stream of this node by its id, for another node.
    pub(crate) async fn open_own(self: &Arc<Self>, id: StreamId) -> Result<Arc<Stream>, StreamError> {
        self.open(&self.directory.own_definition(id)?).await
    }

    /// Returns a stream of this node, and opens it if necessary. [`StreamError::HomeAway`] if it is not here at present.
    pub(crate) async fn open(self: &Arc<Self>, definition: &Definition) -> Result<Arc<Stream>, StreamError> {
        let cell = {
            // `open` is locked before the definition is checked, so that whoever ends the stream after the check finds
            // the cell.
            let mut open = self.open.lock();
            self.directory.with_table(|table| {
                table.check_running()?;
                let known = table.definitions.by_id(definition.id);
                match known.filter(|known| known.settings.is_some()) {
                    Some(known) if known.home == *self.node.own() => Ok(()),
                    Some(known) => Err(StreamError::HomeAway {
                        home: known.home.clone(),
                    }),
                    None => Err(StreamError::Unknown {
                        name: definition.name.clone(),
                    }),
                }
            })?;
            self.start_keeper();
            open.entry(definition.id).or_default().clone()
        };
        let stream = match cell.get() {
            Some(stream) => stream.clone(),
            None => {
                let (this, id) = (self.clone(), definition.id);
                // Counted from now, because the requests for a stream that cannot be opened try it one after the other.
                let elected_by = Instant::now() + ELECTED_WITHIN;
                // The opening runs to its end even if the caller goes away, so that no second thread opens the same
                // files meanwhile. Boxed, because this large future would otherwise enlarge the future of every
                // request.
                let opening = Box::pin(async move {
                    let opened = cell.get_or_try_init(|| this.open_first(id, elected_by)).await;
                    this.outages.on_opened(id, opened.as_ref().err());
                    let stream = opened?.clone();
                    if !stream.is_started.swap(true, Ordering::Relaxed) {
                        this.start_tasks(&stream);
                    }
                    Ok::<_, StreamError>(stream)
                });
                // Boxed for the same reason. If the disk hangs, the opening does not end, and another voter is elected.
                let is_replaced = Box::pin(self.directory.elected_instead(id, self.node.own()));
                tokio::select! {
                    biased;
                    opened = self.node.complete(opening) => opened?,
                    () = is_replaced => return Err(self.directory.gone(id, &definition.name)),
                }
            }
        };
        match stream.is_ending() {
            true => Err(stream.gone()),
            false => Ok(stream),
        }
    }

    /// Starts the tasks that look after files, unless they run.
    fn start_keeper(self: &Arc<Self>) {
        if !self.has_keeper.swap(true, Ordering::Relaxed) {
            let _runtime = self.node.runtime.enter();
            let (this, supervisor) = (Arc::downgrade(self), &self.node.supervisor);
            supervisor.spawn("streams", keeper::run(this.clone(), self.node.clone()));
            supervisor.spawn("check of streams", checking::run(this, self.node.clone()));
            supervisor.spawn_forever("streams on a bad disk", self.clone().watch_disk());
        }
    }

    /// The streams and the copies of which this node has files.
    fn with_files(&self) -> BTreeSet<StreamId> {
        let open = self.all_open().into_iter().map(|stream| stream.id);
        open.chain(self.copies.all()).collect()
    }

    fn open_first(
        self: &Arc<Self>,
        id: StreamId,
        elected_by: Instant,
    ) -> BoxFuture<'_, Result<Arc<Stream>, StreamError>> {
        Box::pin(async move {
            let definition = become_complete(self, id, elected_by).await?;
            let (claim, own_copy) = self.copies.begin_serving(&definition).await?;
            let stream = loop {
                let (this, known, name) = (self.clone(), definition.clone(), definition.name.clone());
                let opened = on_disk(&*self.node.disk, move || {
                    open_files(&this.directory, &this.listings, &known)
                })
                .await;
                let stream = opened.map_err(|source| StreamError::Storage { name, source })?;
                if !mend_opened(self, &stream).await {
                    break stream;
                }
            };
            claim.by(&stream);
            *stream.claim.lock() = Some(claim);
            stream.copying.on(Event::OwnCopy(own_copy));
            if self.copies.has_received(&definition) {
                stream.copying.on(Event::HomeComplete);
            }
            self.directory.add_follower(id, &stream.copying);
            if definition.has_elections() {
                self.start_copying(&stream);
                self.establish(&stream).await?;
            }
            Ok(stream)
        })
    }

    fn start_copying(self: &Arc<Self>, stream: &Arc<Stream>) {
        if !stream.copying.is_started.swap(true, Ordering::Relaxed) {
            let _runtime = self.node.runtime.enter();
            let copying = replicate(self.clone(), stream.clone());
            self.node.supervisor.spawn("copies of a stream", copying);
        }
    }

    /// Starts the tasks of a stream, once [it is found](Self::opened).
    fn start_tasks(self: &Arc<Self>, stream: &Arc<Stream>) {
        if self.is_outdated_here(stream) {
            self.directory.changed.send_replace(());
        }
        // The tasks run on the node's runtime, not the caller's. If a listener has opened the stream, the listeners'
        // thread would otherwise publish all that clients append.
        let _runtime = self.node.runtime.enter();
        let supervisor = &self.node.supervisor;
        supervisor.spawn("topics of a stream", run_bridge(stream.clone()));
        supervisor.spawn("expiry in a stream", run_expiry(stream.clone()));
        self.start_copying(stream);
        self.node.on_stored();
    }

    /// Whether an open stream has to be closed, because its definition has changed elsewhere: it has another home, or this
    /// node was started from an older backup.
    fn is_outdated_here(&self, stream: &Stream) -> bool {
        self.directory.with_table(|table| {
            let known = table
                .definitions
                .by_id(stream.id)
                .filter(|known| known.settings.is_some());
            known.is_some_and(|known| differs_from_open(known, stream))
        })
    }

    /// Forgets a stream that has ended, so that its files can be opened again: by the home, or as a copy.
    fn forget_open(&self, stream: &Arc<Stream>) {
        let is_it = |cell: &Arc<OnceCell<Arc<Stream>>>| cell.get().is_some_and(|open| Arc::ptr_eq(open, stream));
        drop(stream.claim.lock().take());
        self.open.lock().retain(|_, cell| !is_it(cell));
        self.copies.add(stream.id);
        self.directory.changed.send_replace(());
        self.node.on_stored();
    }

    /// Whether this node has a stream open as its home, or is opening it.
    pub(crate) fn has_files_open(&self, id: StreamId) -> bool {
        let open = self.open.lock();
        // A task that is opening the stream holds a second reference to the cell.
        let cell = open.get(&id);
        cell.is_some_and(|cell| cell.initialized() || Arc::strong_count(cell) > 1)
    }

    /// A stream of this node, if it is open.
    pub(crate) fn opened(&self, id: StreamId) -> Option<Arc<Stream>> {
        self.open.lock().get(&id)?.get().cloned()
    }

    /// The streams that are open.
    pub(crate) fn all_open(&self) -> Vec<Arc<Stream>> {
        let open = self.open.lock();
        open.values().filter_map(|cell| cell.get().cloned()).collect()
    }

    /// The streams that this node keeps.
    fn own_streams(&self) -> Vec<StreamId> {
        self.directory.with_table(|table| {
            let own = table
                .definitions
                .present()
                .filter(|known| known.home == *self.node.own());
            own.map(|known| known.id).collect()
        })
    }

    /// What each stream of this node has.
    pub(crate) async fn figures_here(self: &Arc<Self>) -> Vec<(StreamId, OrRefused<StreamFigures>)> {
        let own = self.own_streams();
        let mut all = Vec::with_capacity(own.len());
        for id in own {
            let figures = self
                .open_own(id)
                .await
                .and_then(|stream| stream.figures().unless_cut_off(&stream));
            all.push((id, figures.map_err(Refused::from)));
        }
        all
    }

    /// Refuses further requests, and ends all streams once the earlier ones are served and nothing that this node has
    /// published is missing. It accepts no more messages then.
    pub(crate) async fn stop(self: &Arc<Self>) {
        self.elections.leave();
        let open = self.all_open();
        let finishing = async {
            for stream in &open {
                stream.bridge.finish().await;
            }
        };
        // Messages that are not captured in time are captured after the restart, if their instance is kept on disk.
        let _ = timeout(FINISH_WITHIN, finishing).await;
        self.directory.stop();
        for stream in &open {
            stream.stop();
        }
        for stream in &open {
            stream.ended().await;
        }
        let with_copies = open.into_iter().filter(|stream| stream.copying.quorum().has_copies());
        let sending: JoinSet<()> = with_copies
            .map(|stream| self.clone().send_last_progress(stream))
            .collect();
        let _ = timeout(FINISH_WITHIN, sending.join_all()).await;
    }

    /// Answers a node that has files of a stream and is not listed.
    pub(crate) fn on_compare(&self, id: StreamId, node: &NodeId, log: &LogOutline) -> Result<(u64, bool), CopyError> {
        let stream = self.opened(id).filter(|stream| !stream.is_ending());
        let stream = stream.ok_or_else(|| CopyError::failed("the stream is not open at its home"))?;
        let is_needed = stream.copying.with_rule(|rule, _| rule.needs_copy_of(node));
        Ok((stream.outline().agreed_with(log), is_needed))
    }
}

/// Whether the `known` definition of a stream is another one than that by which it is served.
fn differs_from_open(known: &Definition, stream: &Stream) -> bool {
    let open = stream.copying.definition.borrow();
    !known.has_term_of(&open) || known.change != open.change
}
