//! All groups of a node, and their definitions.

mod changes;
mod copied;
mod restoring;
mod running;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::io;
use std::sync::{Arc, MutexGuard, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bellwether_broker::Broker;
use bellwether_lock::Mutex;
use bellwether_mesh::{Lane, Mesh, Supervisor, WorkStream};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Envelope, Instance, Timestamp};
use bellwether_store::spool::SpoolWriter;
use bellwether_store::states::StateFolder;
use bellwether_streams::{NodeStreams, StreamId};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;

use self::running::{ChangeFrom, Running};
use super::LOG_TARGET;
use super::disk::Disk;
use super::group::{Group, Surroundings};
use super::origins::Origins;
use super::queue::Inbox;
use super::{origins, takers};
use crate::rules::definitions::Definitions;
use crate::rules::dispatcher::JobEnd;
use crate::rules::{GroupError, GroupName, GroupSettings, Selection};

/// Interval at which a node that stops checks whether its groups are done.
const DRAIN_POLL: Duration = Duration::from_millis(10);

/// All groups of a node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Groups(pub(super) Arc<Inner>);

/// What the node knows about the messages of its groups.
#[derive(Debug)]
pub struct Messages {
    /// The streams on which groups can work.
    pub streams: Arc<NodeStreams>,
    /// The processes whose steps are groups.
    pub steps: Arc<dyn Steps>,
    /// Selects the messages of a group.
    pub select: fn(&GroupSettings) -> Selection,
    /// Writes their spools.
    pub spools: Arc<SpoolWriter>,
}

/// What passes between a process and the groups of its steps. `log` is the stream with their jobs.
#[async_trait]
pub trait Steps: Debug + Send + Sync {
    /// Jobs have ended. The group is locked meanwhile.
    fn on_ends(&self, log: StreamId, ends: Vec<(u64, JobEnd)>);

    /// Removes the jobs that the process no longer wants from messages that a group has read.
    async fn keep_open_jobs(&self, log: StreamId, messages: &mut Vec<Envelope>) -> io::Result<()>;
}

#[derive(Debug)]
pub(super) struct Inner {
    node: Surroundings,
    supervisor: Supervisor,
    spools: Arc<SpoolWriter>,
    table: Mutex<Table>,
    /// Notified when this node has changed a definition.
    changed_here: Notify,
}

#[derive(Debug, Default)]
struct Table {
    definitions: Definitions,
    running: BTreeMap<GroupName, Running>,
    /// Groups that were created here before another node has sent all that it knows, with the time of the configuration
    /// that defines them.
    created: BTreeMap<GroupName, Option<Timestamp>>,
    /// Groups whose definition was changed here, and is not published yet.
    to_publish: BTreeSet<GroupName>,
    /// Groups whose definition is not on disk yet.
    to_store: BTreeSet<GroupName>,
    /// The inboxes of the queues whose home is this node.
    inboxes: BTreeMap<StreamId, Weak<Inbox>>,
    /// Whether another node has had the same groups, since this node started.
    has_agreed: bool,
    is_stopping: bool,
}

impl Groups {
    /// Starts the groups that are on disk, and the exchange with other nodes. `folder` is the one of this node's
    /// groups.
    pub fn start(
        broker: &Broker,
        mesh: Option<&Mesh>,
        streams: mpsc::Receiver<WorkStream>,
        supervisor: &Supervisor,
        (files, folder): (Arc<dyn bellwether_store::Disk>, StateFolder),
        messages: Messages,
    ) -> Self {
        let (disk, definitions) = Disk::open(files, folder);
        let node = Surroundings {
            broker: broker.clone(),
            origins: mesh.map(|mesh| Arc::new(Origins::new(mesh.clone()))),
            changes: Arc::new(watch::Sender::new(())),
            disk: Arc::new(disk),
            releases: Arc::default(),
            streams: messages.streams,
            steps: messages.steps,
            select: messages.select,
        };
        let this = Self(Arc::new(Inner {
            node,
            supervisor: supervisor.clone(),
            spools: messages.spools,
            table: Mutex::default(),
            changed_here: Notify::new(),
        }));
        {
            let mut table = this.lock();
            // The journal also has earlier versions of each definition. Apply only the final version of each group:
            // applying them in turn would repeat each rewind.
            let mut names = BTreeSet::new();
            for definition in definitions {
                let name = definition.name.clone();
                table.definitions.learn(definition);
                if is_planted(Planted::RewindRepeated) {
                    this.apply(&mut table, &name, ChangeFrom::Disk);
                }
                names.insert(name);
            }
            for name in &names {
                this.apply(&mut table, name, ChangeFrom::Disk);
            }
        }
        std::mem::take(&mut *this.disk().saved.lock()).delete();
        for (name, messages) in this.lost_in_crash() {
            tracing::error!(target: LOG_TARGET, group = %name, messages, "messages that waited in memory were lost when this node ended; the number is the last one that it noted");
            if let Ok(group) = this.get(name) {
                group.add_deleted(*messages);
            }
        }
        if !this.all().is_empty() {
            this.disk().raise(&this);
        }
        if !this.disk().may_block() {
            let groups = this.clone();
            supervisor.spawn_forever(
                "store work groups",
                async move { groups.disk().run_as_task(&groups).await },
            );
        }
        let groups = this.clone();
        supervisor.spawn_forever(
            "release spools",
            async move { groups.0.node.releases.run(&groups).await },
        );
        if let Some(mesh) = mesh {
            this.answer_nodes(mesh);
            this.answer_about_done(mesh);
            this.answer_about_letters(mesh);
            this.answer_about_interest(mesh);
        }
        if let Some(origins) = &this.0.node.origins {
            let links = origins::run(this.clone(), origins.clone(), supervisor.clone());
            supervisor.spawn_forever("links of work groups", links);
            let takers = takers::run(this.clone(), streams, supervisor.clone());
            supervisor.spawn_forever("takers of work groups", takers);
            let (groups, origins) = (this.clone(), origins.clone());
            supervisor.spawn_forever("definitions of work groups", async move {
                origins.mesh.share(&groups).await;
            });
            if let Some(mesh) = mesh.filter(|mesh| mesh.has_copies()) {
                let returned = this.clone().begin_at_returned(mesh.clone());
                supervisor.spawn_forever("restored messages of work groups", returned);
            }
        }
        let (following, removing) = (
            this.clone().follow_streams(),
            this.clone().follow_retention(supervisor.clone()),
        );
        supervisor.spawn_forever("work groups of streams", async move {
            tokio::join!(following, removing);
        });
        this
    }

    pub(super) fn broker(&self) -> &Broker {
        &self.0.node.broker
    }

    pub(super) fn streams(&self) -> &Arc<NodeStreams> {
        &self.0.node.streams
    }

    pub(super) fn disk(&self) -> &Disk {
        &self.0.node.disk
    }

    pub(super) fn origins(&self) -> Option<&Arc<Origins>> {
        self.0.node.origins.as_ref()
    }

    /// A receiver that is notified when a group is added or removed, gets its first worker or loses its last.
    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.0.node.changes.subscribe()
    }

    pub(super) fn get(&self, name: &GroupName) -> Result<Arc<Group>, GroupError> {
        let unknown = || GroupError::Unknown { name: name.clone() };
        let table = self.lock();
        let running = table.running.get(name).ok_or_else(unknown)?;
        Ok(running.group.clone())
    }

    pub(super) fn all(&self) -> Vec<Arc<Group>> {
        let table = self.lock();
        table.running.values().map(|running| running.group.clone()).collect()
    }

    /// The groups on a lane for which this node has workers.
    pub(super) fn with_workers(&self, lane: Lane) -> BTreeMap<GroupName, Arc<Group>> {
        let all = self.all().into_iter();
        let working = all.filter(|group| Lane::of(group.instance) == lane && group.lock().pool.has_workers());
        working.map(|group| (group.name.clone(), group)).collect()
    }

    /// The groups of the mesh, with their settings.
    pub fn settings(&self) -> BTreeMap<GroupName, GroupSettings> {
        let table = self.lock();
        let groups = table.definitions.groups();
        let groups = groups.filter_map(|(group, settings)| Some((group.name.clone(), self.complete(settings)?)));
        groups.collect()
    }

    /// Whether a group without a stream takes the messages on this topic.
    pub fn takes(&self, instance: Instance, topic: &str) -> bool {
        let takes_topic = |group: &GroupSettings| group.patterns.iter().any(|pattern| pattern.receives(topic));
        let table = self.lock();
        let mut groups = table.definitions.groups();
        groups.any(|(_, group)| group.stream.is_none() && group.instance == instance && takes_topic(group))
    }

    /// The settings as others see them: a group without patterns of its own has those of its stream. `None` if there is
    /// no such stream any more.
    pub(super) fn complete(&self, settings: &GroupSettings) -> Option<GroupSettings> {
        let mut settings = settings.clone();
        if let Some(id) = settings.stream_id {
            let stream = self.streams().directory().settings_of(id)?;
            settings.stream = Some(stream.0);
            if settings.patterns.is_empty() {
                settings.patterns = stream.1.patterns;
            }
        }
        Some(settings)
    }

    /// Ends all workers of this node, because it stops. Then other nodes get its jobs of instances in memory,
    /// and the last answers of its workers, as far as there is time.
    pub async fn drain(&self, within: Duration) {
        self.lock().is_stopping = true;
        let groups = self.all();
        groups.iter().for_each(|group| group.end_workers());
        let deadline = Instant::now() + within;
        self.count_jobs().await;
        let is_busy = || {
            let has_answers = self.origins().is_some_and(|origins| origins.has_calls());
            has_answers || groups.iter().any(|group| group.is_draining(deadline))
        };
        while is_busy() && Instant::now() < deadline {
            tokio::time::sleep(DRAIN_POLL).await;
        }
    }

    /// Writes the remaining changes to disk, and releases the spools. Call it after all tasks have ended.
    pub async fn close(&self) {
        for group in self.all() {
            // Record the unread messages that do not match as done. Otherwise the next epoch would have to read them.
            group.pass_unread();
            group.release_spool();
        }
        self.0.node.disk.close(self).await;
    }

    /// The groups that have lost messages in a crash of an earlier release, each with the last number noted.
    pub fn lost_in_crash(&self) -> &BTreeMap<GroupName, u64> {
        &self.disk().lost
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.table.lock()
    }
}
