//! What all parts of the streams use of their node: its disk, its tasks, and the other members.

mod doubts;
mod impairments;
mod space;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, Hash, RandomState};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use std::{fmt, io};

use bellwether_broker::{Broker, PublishObserver};
use bellwether_catalogue::event_type::CheckError;
use bellwether_lock::Mutex;
use bellwether_mesh::{Asked, Feature, Life, Member, MemberLife, Mesh, NoAnswer, Supervisor, living};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Draft, Instance, NodeId};
use bellwether_problems::Problem;
use bellwether_store::{Disk, DiskHealth, ListedDisk, ReceiptFile};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Notify, Semaphore, SemaphorePermit, oneshot, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use self::impairments::{Impairments, add_impairments};
use self::space::Space;
use crate::questions::{Asks, Question, STREAM, frame, unframe};
use crate::requests::{HOME_BYTES, StreamError};
use crate::rules::election::is_majority;
use crate::rules::outlook::Going;
use crate::rules::placement::{Placement, Prospect};
use crate::rules::{Definition, StreamId, StreamName, ToldClocks};

/// Longest wait for a node that only has to look something up.
const LOOK_UP_WITHIN: Duration = Duration::from_secs(2);
/// Longest wait for the first join of this node, before it says what it knows of a stream.
pub(crate) const JOINED_WITHIN: Duration = Duration::from_secs(5);

/// Number of passes over all files of a stream that run at once, and of passes that only erase.
const PASSES: usize = 2;

/// What streams need of the parts of a node that are built on them, or beside them.
pub trait Host: fmt::Debug + Send + Sync {
    /// Gives a message the present version of its event type, if it names none.
    fn name_version(&self, instance: Instance, draft: &mut Draft);

    /// Checks a message against its event type.
    ///
    /// # Errors
    /// [`CheckError`]
    fn check(&self, instance: Instance, draft: &Draft) -> Result<(), CheckError>;

    /// Whether the replays of clients read the history of an instance.
    fn reads_history(&self, instance: Instance) -> bool;

    /// Records appended messages in traces. `None` if the node has no tracer.
    fn spans(&self) -> Option<&dyn PublishObserver>;

    /// Tells operators of a problem that lasts until it [is over](Self::on_over).
    fn on_problem(&self, problem: Problem);

    /// Tells operators of something that has just happened, even if they know of an earlier time.
    fn on_event(&self, problem: Problem);

    /// Tells operators that a problem is over, if they know of it.
    fn on_over(&self, over: Problem);
}

/// The parts of a node with which its streams run.
#[derive(Debug)]
pub struct NodeParts<'a> {
    /// Name of the cluster.
    pub cluster: &'a str,
    /// The disk with the data directory.
    pub disk: Arc<dyn Disk>,
    /// How the writes to that disk end.
    pub disk_health: DiskHealth,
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

/// What streams use of their node.
#[derive(Debug)]
pub(crate) struct NodeContext {
    pub(crate) cluster: String,
    pub(crate) broker: Broker,
    pub(crate) mesh: Option<Mesh>,
    pub(crate) supervisor: Supervisor,
    /// The runtime that has started the node. A request may come from another runtime.
    pub(crate) runtime: Handle,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) health: DiskHealth,
    /// Notified when a stream has found no room for an append, or its files have failed.
    pub(crate) has_failed_to_write: Notify,
    pub(crate) folder: PathBuf,
    host: Box<dyn Host>,
    started: Instant,
    /// Notified when the keeper has something to do.
    has_work: Notify,
    /// Notified when a request waits for the keeper.
    is_needed: Notify,
    /// Notified when a stream has another last message, or is deleted.
    pub(crate) stored: watch::Sender<()>,
    /// Size in bytes of the files that [count](Definition::share_of) at this node, a moment ago.
    stream_bytes: AtomicU64,
    /// Memory of the kept selections of all streams.
    pub(crate) selection_bytes: Arc<AtomicUsize>,
    pub(crate) space: Space,
    pub(crate) impairments: Impairments,
    /// Of the copies whose messages have ages of their own: the clocks of their homes.
    pub(crate) told_clocks: Mutex<BTreeMap<StreamId, ToldClocks>>,
    /// Whether another zone reaches each missing home or holder, as far as the zones have answered.
    witnessed: Mutex<BTreeMap<NodeId, bool>>,
    /// For whole passes, and for erasures, which must not wait behind those.
    passes: [Semaphore; 2],
}

impl NodeContext {
    pub(crate) fn new(parts: NodeParts<'_>, folder: PathBuf) -> Self {
        Self {
            cluster: parts.cluster.to_owned(),
            broker: parts.broker.clone(),
            mesh: parts.mesh.cloned(),
            supervisor: parts.supervisor.clone(),
            runtime: Handle::current(),
            space: Space::new(parts.disk.clone(), folder.clone()),
            disk: Arc::new(ListedDisk::new(parts.disk)),
            impairments: Impairments::default(),
            told_clocks: Mutex::default(),
            witnessed: Mutex::default(),
            health: parts.disk_health,
            has_failed_to_write: Notify::new(),
            folder,
            host: parts.host,
            started: Instant::now(),
            has_work: Notify::new(),
            is_needed: Notify::new(),
            stored: watch::Sender::new(()),
            selection_bytes: Arc::default(),
            stream_bytes: AtomicU64::new(0),
            passes: [PASSES; 2].map(Semaphore::new),
        }
    }

    /// The event types and the alerts of the node.
    pub(crate) fn host(&self) -> &dyn Host {
        &*self.host
    }

    /// The folder with the log of a stream.
    pub(crate) fn folder_of(&self, stream: StreamId) -> PathBuf {
        self.folder.join(stream.to_string())
    }

    /// Reads how far this node has acknowledged a stream as a voter. May block.
    pub(crate) fn receipt_of(&self, stream: StreamId) -> io::Result<ReceiptFile> {
        ReceiptFile::open(self.disk.clone(), &self.folder, &stream.to_string())
    }

    /// Deletes a folder with its files, if there is one. May block.
    pub(crate) fn remove_folder(&self, folder: &Path) -> io::Result<()> {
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
    pub(crate) fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// The moment at which the node has this [uptime](Self::uptime).
    pub(crate) fn instant_at(&self, uptime: Duration) -> Instant {
        self.started + uptime
    }

    /// Called when something was appended or purged.
    pub(crate) fn on_stored(&self) {
        self.has_work.notify_one();
        self.stored.send_replace(());
    }

    /// Has the keeper look at the files within a second: some were left open, or may have to be rewritten or mended.
    pub(crate) fn wake_keeper(&self) {
        self.has_work.notify_one();
    }

    /// Has the keeper look at the files now, because a request waits for that.
    pub(crate) fn hurry_keeper(&self) {
        self.is_needed.notify_one();
        self.has_work.notify_one();
    }

    /// Waits for [`hurry_keeper`](Self::hurry_keeper).
    pub(crate) async fn is_needed_at_once(&self) {
        self.is_needed.notified().await;
    }

    /// Waits until few enough passes run. The result has to be kept during the pass.
    pub(crate) async fn permit_to_rewrite(&self, is_whole: bool) -> Option<SemaphorePermit<'_>> {
        let [whole, erasing] = &self.passes;
        if is_whole { whole } else { erasing }.acquire().await.ok()
    }

    /// This node and all others.
    pub(crate) fn members(&self) -> Vec<Member> {
        self.mesh.as_ref().map(Mesh::members).unwrap_or_default()
    }

    /// Waits until something was appended, purged or read since the last call.
    pub(crate) async fn has_work(&self) {
        self.has_work.notified().await;
    }

    /// Whether the files of all streams have as many bytes as they may.
    pub(crate) fn is_full(&self) -> bool {
        self.stream_bytes() >= HOME_BYTES
    }

    /// Bytes by which the streams can still grow.
    pub(crate) fn free_bytes(&self) -> u64 {
        let allowed = HOME_BYTES.saturating_sub(self.stream_bytes());
        allowed.min(self.space.known_room())
    }

    /// Whether a stream whose home is this node would have to refuse appends, as far as the last look at the disk tells.
    pub(crate) fn cannot_write(&self) -> bool {
        self.free_bytes() == 0 || self.health.trouble().is_some_and(|trouble| trouble.stops_writes())
    }

    pub(crate) fn stream_bytes(&self) -> u64 {
        self.stream_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_stream_bytes(&self, bytes: u64) {
        self.stream_bytes.store(bytes, Ordering::Relaxed);
    }

    /// This node.
    pub(crate) fn own(&self) -> &NodeId {
        &self.broker.source().node
    }

    pub(crate) fn max_payload_bytes(&self, instance: Instance) -> usize {
        self.broker.max_payload_bytes(instance)
    }

    /// Begins `work` that may wait for the disk, and does not wait for it. With a disk that never blocks, it is done at once.
    pub(crate) fn in_background(&self, work: impl FnOnce() + Send + 'static) {
        if self.disk.may_block() {
            drop(spawn_blocking(work));
        } else {
            work();
        }
    }

    /// Completes `work` even if the caller goes away.
    pub(crate) async fn complete<T: Send + 'static, E: From<StreamError> + Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> Result<T, E> {
        let (answer, answered) = oneshot::channel();
        self.supervisor
            .spawn("files of a stream", async move { drop(answer.send(work.await)) });
        answered.await.unwrap_or_else(|_| Err(StreamError::Stopping.into()))
    }

    /// Whether the thread of a stream wakes the tasks of a runtime together. With a disk that never blocks, streams have no
    /// threads of their own.
    pub(crate) fn wakes_together(&self, runtime: &Handle) -> bool {
        self.disk.may_block() && runtime.runtime_flavor() == RuntimeFlavor::CurrentThread
    }

    /// Whether a link to another node is up, directly or through the relay of its zone.
    pub(crate) fn is_linked(&self, node: &NodeId) -> bool {
        self.mesh.as_ref().is_some_and(|mesh| mesh.features(node).is_some())
    }

    /// Whether another node has a role; `None` while there is no link to it.
    pub(crate) fn has_role(&self, node: &NodeId, role: Feature) -> Option<bool> {
        Some(self.mesh.as_ref()?.features(node)?.has(role))
    }

    /// The other members that can keep a copy of a stream of this node.
    pub(crate) fn placement(&self, stream: StreamId) -> Placement {
        let mut placement = Placement::default();
        let Some(mesh) = &self.mesh else { return placement };
        for member in mesh.witnessed_lives() {
            let is_near = member
                .zone
                .as_ref()
                .zip(mesh.zone())
                .is_none_or(|(theirs, own)| theirs == own);
            let lasts = member.life.stays() && member.may_vote && is_near && member.node != *self.own();
            placement.lasting_voters += usize::from(lasts);
            placement
                .going
                .extend(going(&member).map(|going| (member.node.clone(), going)));
            placement
                .domains
                .extend(member.domain.map(|domain| (member.node, domain)));
        }
        add_impairments(self, &mut placement);
        placement.undialable = mesh.undialable();
        let mut ranked = mesh.ranked_in_zone(&stream.to_string());
        let is_ephemeral = |node: &NodeId| self.has_role(node, Feature::Ephemeral) == Some(true);
        ranked.retain(|node| node != self.own() && !placement.going.contains_key(node) && !is_ephemeral(node));
        ranked.sort_by_key(|node| placement.undialable.contains(node));
        let prospects = ranked
            .into_iter()
            .filter(|_| !mesh.stops_with_all())
            .map(|node| Prospect {
                may_vote: self.has_role(&node, Feature::StreamVotes) == Some(true),
                node,
            });
        (placement.home_may_vote, placement.prospects) = (self.may_vote(), prospects.collect());
        placement
    }

    /// Why a member makes way for others, if it does.
    pub(crate) fn going(&self, node: &NodeId) -> Option<Going> {
        going(
            self.mesh
                .as_ref()?
                .witnessed_lives()
                .iter()
                .find(|member| member.node == *node)?,
        )
    }

    /// Whether the last that is known of a member is its clean stop.
    pub(crate) fn has_stopped(&self, node: &NodeId) -> bool {
        let mut absent = self.mesh.iter().flat_map(Mesh::absent_lives);
        absent.any(|member| member.node == *node && member.life == Life::Stopped)
    }

    /// Fails if this node is ephemeral, so that it must not become the home of a stream.
    pub(crate) fn check_lasting(&self) -> Result<(), StreamError> {
        if !self.mesh.as_ref().is_some_and(|mesh| mesh.is_ephemeral(self.own())) {
            return Ok(());
        }
        Err(StreamError::Refused {
            home: self.own().clone(),
            words: "it is ephemeral, and keeps no stream: that needs a running node without `ephemeral`".to_owned(),
        })
    }

    /// Whether this node may become a voter of streams.
    pub(crate) fn may_vote(&self) -> bool {
        self.mesh
            .as_ref()
            .is_some_and(|mesh| mesh.own_features().has(Feature::StreamVotes))
    }

    /// This node, and the members that are not down.
    pub(crate) fn running(&self) -> BTreeSet<NodeId> {
        let living = living(self.members()).into_iter().map(|(node, _)| node);
        living.chain([self.own().clone()]).collect()
    }

    /// Fails unless most voters of a stream are running.
    pub(crate) fn check_voters(&self, stream: &Definition) -> Result<(), StreamError> {
        let running = self.running();
        if is_majority(stream, |voter| running.contains(&voter.node)) {
            return Ok(());
        }
        let voters = stream.voters.iter().map(|voter| voter.node.clone());
        let missing = voters.filter(|node| !running.contains(node)).collect();
        Err(self.no_majority(stream, missing).into())
    }

    /// Whether a node is a running member, of any zone, and not ephemeral.
    pub(crate) fn can_be_home(&self, node: &NodeId) -> bool {
        let is_ephemeral = self.has_role(node, Feature::Ephemeral) == Some(true);
        self.mesh.is_some() && self.running().contains(node) && !is_ephemeral
    }

    /// Asks another node for something that it knows, without a second attempt.
    pub(crate) async fn ask_once<Q: Asks<Question>>(&self, node: &NodeId, question: Q) -> Result<Q::Answer, NoAnswer> {
        let mesh = self.mesh.as_ref().ok_or(NoAnswer::NotLinked)?;
        let answer = mesh
            .ask(&STREAM.within(LOOK_UP_WITHIN), node, &frame(&question.into(), &[]))
            .await?;
        Ok(unframe(&answer.0).ok_or(NoAnswer::Refused)?.0)
    }

    /// Asks all other members for something that they know.
    pub(crate) fn ask_others<Q: Asks<Question> + Clone + Send + 'static>(
        self: &Arc<Self>,
        question: Q,
    ) -> Asked<Q::Answer> {
        self.ask_each(self.mesh.iter().flat_map(Mesh::recent_others), question)
    }

    fn ask_each<Q: Asks<Question> + Clone + Send + 'static>(
        self: &Arc<Self>,
        nodes: impl IntoIterator<Item = NodeId>,
        question: Q,
    ) -> Asked<Q::Answer> {
        let Some(mesh) = &self.mesh else {
            return Asked::default();
        };
        mesh.ask_each(nodes, |node| {
            let (this, question) = (self.clone(), question.clone());
            async move { this.ask_once(&node, question).await }
        })
    }

    /// See [`Mesh::is_away`].
    pub(crate) fn is_away(&self, node: &NodeId) -> bool {
        self.mesh.as_ref().is_some_and(|mesh| mesh.is_away(node))
    }

    /// Waits for the first join of this node. Returns false if that takes longer.
    pub(crate) async fn joined(&self, within: Duration) -> bool {
        match &self.mesh {
            Some(mesh) => timeout(within, mesh.joined()).await.is_ok(),
            None => true,
        }
    }

    pub(crate) fn has_joined(&self) -> bool {
        self.mesh.as_ref().is_none_or(Mesh::has_joined) || is_planted(Planted::CreatedBeforeJoin)
    }

    /// Waits for a first join that is under way. A node that has been alone for a while fails at once.
    pub(crate) async fn await_join(&self) -> Result<(), StreamError> {
        let ends_soon = || self.members().len() > 1 || self.mesh.as_ref().is_some_and(Mesh::waits_to_be_found);
        let has_joined = self.joined(JOINED_WITHIN.saturating_sub(self.uptime())).await
            || (ends_soon() && self.joined(JOINED_WITHIN).await);
        match has_joined {
            true => Ok(()),
            false => Err(StreamError::NotJoined {
                node: self.own().clone(),
            }),
        }
    }
}

fn going(member: &MemberLife) -> Option<Going> {
    match member.life {
        _ if member.is_ephemeral => Some(Going::Unreliable),
        Life::Alive => None,
        Life::Stopping => Some(Going::Stopping),
        Life::Retiring => Some(Going::Retiring),
        Life::Forgotten => Some(Going::Unreliable),
        _ => Some(Going::Absent),
    }
}

/// The id of a new stream.
pub(crate) fn new_id(name: &StreamName) -> StreamId {
    StreamId(random(name.as_str()))
}

/// The id of a new copy of a stream. It is never 0.
pub(crate) fn new_copy(stream: StreamId) -> u64 {
    random(stream.0) | 1
}

/// A random number from the standard library.
pub(crate) fn random(of: impl Hash) -> u64 {
    RandomState::new().hash_one(of)
}
