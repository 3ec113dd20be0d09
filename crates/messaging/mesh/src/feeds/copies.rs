//! Copies of feeds on the disks of other nodes: this node keeps copies of their feeds, and they keep copies of its
//! feeds.
//!
//! `manage` decides which feeds this node copies, `follow` copies them to a `kept` copy, and `answer` serves the
//! `holders`, which copy from here. `find` asks other nodes for their copies, for readers of feeds whose writer is
//! away. `restore` gets back feeds that this node has lost, and `compare` the messages that its disk lacks in others.

mod answer;
mod compare;
mod find;
mod follow;
mod holders;
mod kept;
mod manage;
mod restore;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::token_bucket::TokenBucket;
use bellwether_message::{Epoch, Instance, NodeId, Place};
use bellwether_protocol::copies::{self as rules, Holding};
use bellwether_protocol::replay::ReplayStart;
use bellwether_store::{CopyMetrics, Disk, FeedLog, layout};
use tokio::sync::{Notify, Semaphore, watch};

pub(crate) use self::answer::answer;
pub(crate) use self::find::find_copies;
use self::find::request;
use self::holders::Holders;
use self::kept::Kept;
pub(crate) use self::status::{has_copies, lacks};
use crate::feeds::confirmation::Outcome;
use crate::shared::Shared;

/// Maximum number of streams on one connection for copies: one for each instance, one for each that is restored,
/// [`MAX_HISTORIES`], and short questions. Further streams wait.
pub(crate) const MAX_COPY_STREAMS: usize = 32;
/// Maximum number of nodes whose older feeds this node copies at once: from other copies while a node is away, or from
/// the node after it has got them back. Further nodes wait.
const MAX_HISTORIES: usize = 4;

/// The instances whose feeds are copied, and the folder for copies.
#[derive(Debug)]
pub struct CopySettings {
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The data directory, with the folder `feeds`.
    pub data_dir: PathBuf,
    /// This node's own feeds, of the instances that have copies.
    pub logs: Vec<(Instance, FeedLog)>,
}

/// The copies that this node takes part in.
#[derive(Debug)]
pub(crate) struct Copies {
    settings: CopySettings,
    /// Copies on this node's disk, by instance and writer.
    kept: Mutex<BTreeMap<(Instance, NodeId), Kept>>,
    holders: Holders,
    /// Bounds the rate at which this node reads histories, all of them together.
    pace: Mutex<TokenBucket>,
    histories: Semaphore,
    /// Bytes of histories that were read for other nodes.
    pub(crate) history_bytes: AtomicU64,
    /// Messages that other nodes have and this node's disk lacks, until they are back: by the first epoch behind them,
    /// the epoch in which they begin.
    lacking: Mutex<BTreeMap<(Instance, Epoch), Epoch>>,
    /// The place from which messages are back, or on their way, until this is taken.
    returned: Mutex<BTreeMap<Instance, Place>>,
    has_returned: Notify,
    /// Instances whose feeds were compared once with the copies that were found.
    compared: watch::Sender<BTreeSet<Instance>>,
    /// Notified when a node with a copy returns that has more than this node's disk.
    has_more: watch::Sender<()>,
    /// Nodes that had nothing of this node's feeds when they began to copy them.
    newcomers: Mutex<BTreeSet<(Instance, NodeId)>>,
}

impl Copies {
    pub(crate) fn open(settings: CopySettings, own: &NodeId) -> Self {
        let this = Self {
            settings,
            kept: Mutex::default(),
            holders: Holders::default(),
            pace: Mutex::new(TokenBucket::per_second(rules::HISTORY_BYTES_PER_SECOND, 0)),
            histories: Semaphore::new(MAX_HISTORIES),
            history_bytes: AtomicU64::new(0),
            lacking: Mutex::default(),
            returned: Mutex::default(),
            has_returned: Notify::new(),
            compared: watch::Sender::default(),
            has_more: watch::Sender::default(),
            newcomers: Mutex::default(),
        };
        let folders = layout::folders(&*this.settings.disk, &this.settings.data_dir).unwrap_or_else(|err| {
            tracing::warn!(%err, "cannot list the copies of other nodes' messages");
            Vec::new()
        });
        for (instance, node) in folders {
            if node != *own && this.has(instance) {
                this.keep(instance, &node);
            }
        }
        for (instance, log) in &this.settings.logs {
            // Also before the first count, because these metrics decide whether a reader may have to wait for the disk.
            log.set_copies(CopyMetrics {
                kept_bytes: this.kept_bytes(*instance),
                ..CopyMetrics::default()
            });
        }
        this
    }

    /// Whether the feeds of an instance are copied.
    pub(crate) fn has(&self, instance: Instance) -> bool {
        self.log(instance).is_some()
    }

    /// This node's own feeds of an instance, if they are copied.
    fn log(&self, instance: Instance) -> Option<&FeedLog> {
        let mut logs = self.settings.logs.iter();
        logs.find(|(known, _)| *known == instance).map(|(_, log)| log)
    }

    /// The copy of another node's feeds, if there is one here.
    pub(crate) fn copy_of(&self, instance: Instance, writer: &NodeId) -> Option<FeedLog> {
        let kept = self.kept.lock();
        kept.get(&(instance, writer.clone())).map(|kept| kept.log.clone())
    }

    /// The newest epoch of another node of which anything was copied here.
    pub(crate) fn newest_epoch(&self, writer: &NodeId) -> Option<Epoch> {
        let kept = self.kept.lock();
        let of_writer = kept.values().filter(|kept| kept.origin() == writer);
        let epochs = of_writer.filter_map(|kept| kept.log.epochs());
        epochs.map(|(_, newest)| newest).max()
    }

    /// Returns the copy of another node's feeds, which is opened or created if necessary.
    fn keep(&self, instance: Instance, writer: &NodeId) -> Option<Kept> {
        let of = (instance, writer.clone());
        if let Some(kept) = self.kept.lock().get(&of) {
            return Some(kept.clone());
        }
        let folder = layout::folder(&self.settings.data_dir, instance, writer);
        let log = FeedLog::open_copy(self.settings.disk.clone(), folder, writer.clone());
        let log = log.inspect_err(|err| tracing::warn!(%instance, %writer, %err, "cannot keep a copy of messages"));
        let kept = Kept::new(instance, log.ok()?);
        self.kept.lock().insert(of, kept.clone());
        Some(kept)
    }

    /// The copies of an instance on this node's disk, sorted by their writers.
    fn all_kept(&self, instance: Instance) -> Vec<Kept> {
        let kept = self.kept.lock();
        kept.values()
            .filter(|kept| kept.instance == instance)
            .cloned()
            .collect()
    }

    /// The nodes of whose feeds this node has a copy, each with the instance and the size in bytes.
    pub(crate) fn kept_for_others(&self) -> Vec<(Instance, NodeId, u64)> {
        let kept = self.kept.lock();
        let with_files = kept.iter().filter(|(_, kept)| kept.log.file_count() > 0);
        with_files
            .map(|((instance, writer), kept)| (*instance, writer.clone(), kept.log.bytes()))
            .collect()
    }

    fn kept_bytes(&self, instance: Instance) -> u64 {
        self.all_kept(instance).iter().map(|kept| kept.log.bytes()).sum()
    }

    /// The copies that this node has in an instance: of the feeds of `writer`, or of all other nodes. May block.
    fn holdings(&self, instance: Instance, writer: Option<&NodeId>) -> Vec<Holding> {
        let kept = self.all_kept(instance).into_iter();
        let wanted = kept.filter(|kept| writer.is_none_or(|writer| writer == kept.origin()));
        let holding = |kept: Kept| {
            let (first, last) = kept.log.epochs()?;
            let end = kept.log.end().unwrap_or_else(|err| {
                tracing::warn!(%instance, writer = %kept.origin(), %err, "cannot read where a copy ends");
                Some(Holding::UNKNOWN_END)
            });
            Some(Holding {
                node: kept.origin().to_string(),
                first_epoch: first.0,
                last_epoch: last.0,
                end: end?,
            })
        };
        wanted.filter_map(holding).collect()
    }

    /// Whether a node that copies this node's feeds, and has caught up once, has everything. May block.
    pub(crate) fn is_drained(&self, node: &NodeId) -> bool {
        self.settings.logs.iter().all(|(instance, log)| {
            let place = self.holders.place_once_caught_up(*instance, node);
            place.is_none_or(|place| log.end().is_ok_and(|end| Some(place) >= end))
        })
    }

    /// Outcome of this node's message `seq` at a node that is to keep a copy; `None` while it is open.
    pub(crate) fn outcome(&self, (instance, seq): (Instance, u64), epoch: Epoch, holder: &NodeId) -> Option<Outcome> {
        let place = self.holders.place(instance, holder)?;
        (place > Place { epoch, seq }).then_some(Outcome::Confirmed)
    }

    /// Records that a part of a history was read. Returns how long to wait before the next.
    fn pace(&self, bytes: usize, now: Duration) -> Duration {
        self.history_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        let mut pace = self.pace.lock();
        pace.spend(bytes as u64, now);
        pace.time_until(0, now)
    }

    /// Records that other nodes have messages of this node from epoch `first` on that its disk lacks, before epoch
    /// `before`; `None` once they are back.
    fn set_lacking(&self, instance: Instance, before: Epoch, first: Option<Epoch>) {
        let mut lacking = self.lacking.lock();
        match first {
            Some(first) => lacking.insert((instance, before), first),
            None => lacking.remove(&(instance, before)),
        };
        let is_returning = lacking.keys().any(|(of, _)| *of == instance);
        if let Some(log) = self.log(instance) {
            log.set_returning(is_returning);
        }
    }

    /// The epochs of an instance in which this node's disk lacks messages that other nodes have.
    fn lacking(&self, instance: Instance) -> Vec<Range<Epoch>> {
        let lacking = self.lacking.lock();
        let of_instance = lacking.range((instance, Epoch(0))..=(instance, Epoch(u64::MAX)));
        of_instance.map(|((_, before), first)| *first..*before).collect()
    }

    /// Whether a replay of this node's own feeds would miss messages that other nodes have. Returns the first epoch
    /// that is not to be read from them.
    pub(crate) fn lacks(&self, instance: Instance, (from, start): (Epoch, ReplayStart)) -> Option<Epoch> {
        let first_here = match start {
            ReplayStart::Seq(_) => self.log(instance)?.first_epoch_from(from),
            // The position is searched in all feeds.
            ReplayStart::Last(_) | ReplayStart::Time(_) => None,
        };
        let is_missed =
            |lacking: &Range<Epoch>| from < lacking.end && first_here.is_none_or(|here| lacking.start <= here);
        let missed = self.lacking(instance).into_iter().find(is_missed)?;
        Some(missed.end)
    }

    /// Waits until this node's feeds were compared with the copies that it finds after its start: until then, nothing
    /// shows what its disk lacks.
    pub(crate) async fn compared(&self, instance: Instance) {
        if self.has(instance) {
            // An error would mean that this node is gone.
            let _ = self.compared.subscribe().wait_for(|of| of.contains(&instance)).await;
        }
    }

    /// Records that messages from a place on are back, or on their way.
    fn on_returned(&self, instance: Instance, from: Place) {
        let mut returned = self.returned.lock();
        let known = returned.entry(instance).or_insert(from);
        *known = from.min(*known);
        self.has_returned.notify_one();
    }

    /// Waits until messages of this node are back that its disk has lacked, or on their way. Returns the place from which
    /// they are missing, for each instance. For one task only.
    pub(crate) async fn returned(&self) -> BTreeMap<Instance, Place> {
        loop {
            let returned = std::mem::take(&mut *self.returned.lock());
            if !returned.is_empty() {
                return returned;
            }
            self.has_returned.notified().await;
        }
    }
}

/// Starts to keep copies, and to restore lost feeds of this node.
pub(crate) fn start(shared: &Arc<Shared>) {
    let Some(copies) = &shared.copies else { return };
    shared.supervisor.spawn_forever("copies", manage::run(shared.clone()));
    for (instance, log) in &copies.settings.logs {
        let (shared, instance, log) = (shared.clone(), *instance, log.clone());
        shared.clone().supervisor.spawn_forever("restore feeds", async move {
            tokio::join!(
                restore::run(&shared, instance, &log),
                compare::mend(&shared, instance, &log)
            );
        });
    }
}

/// Whether another member than this node and the `writer` can keep a copy of feeds.
pub(crate) fn has_other_holder(shared: &Shared, writer: &NodeId) -> bool {
    let is_other = |node: &NodeId| node != writer && *node != shared.own.node;
    candidates(shared).iter().any(is_other)
}

/// The other nodes that are to keep this node's feeds of an instance. `None` if it has no copies.
pub(crate) fn holders_of_own(shared: &Shared, instance: Instance) -> Option<Vec<NodeId>> {
    shared.copies.as_ref()?.log(instance)?;
    let count = shared.broker.settings(instance).copies;
    Some(holders_of(shared, &shared.own.node, &candidates(shared), count))
}

/// Chooses the holders of a writer's feeds. Each node fetches its copies by its own choice, so all must use the same rule.
fn holders_of(shared: &Shared, writer: &NodeId, candidates: &[NodeId], count: usize) -> Vec<NodeId> {
    let ranked = rules::holders(writer, candidates, usize::MAX);
    shared.lives.servers_first(ranked, count)
}

/// The living members that can keep copies, this node included. One that stops keeps its copies for its return.
fn candidates(shared: &Shared) -> Vec<NodeId> {
    let members = shared.members.in_zone().clone();
    let staying = members.into_iter().filter(|member| {
        let life = shared.lives.of(member);
        life.is_some_and(|life| life.runs() && life.stays()) && !shared.lives.is_ephemeral(&member.node)
    });
    staying.map(|member| member.node).collect()
}
