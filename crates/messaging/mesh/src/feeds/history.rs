//! The [history](bellwether_protocol::history) of a node. Nothing but its own readers ever waits for it.
//!
//! `recording` follows the backlogs and adds their messages to this node's disk and to a holder's. `serving` answers other nodes,
//! and `reading` puts the pieces of a feed together for a replay. `trends` is one more feed, which no replay reads.

mod packing;
mod reading;
mod recording;
mod serving;
mod trends;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Broker, FeedStore};
use bellwether_lock::Mutex;
use bellwether_message::views::report::HistoryReport;
use bellwether_message::{Instance, NodeId, Timestamp};
use bellwether_protocol::history::Addition;
use bellwether_store::FeedLog;
use bellwether_store::history::{Cut, HistoryFiles};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, Interval, timeout};
use tokio_util::sync::CancellationToken;

pub(crate) use self::reading::PieceReader;
pub(crate) use self::serving::answer;
use self::trends::TRENDS;
pub use self::trends::{StoredTrends, Stretch, TrendFeed};
use crate::blocking::on_disk;
use crate::shared::Mesh;

/// Interval at which new messages are taken from the backlogs. The node wakes up as often for gossip.
const TICK: Duration = Duration::from_millis(200);

/// Interval at which old files are deleted.
const EXPIRE_EVERY: Duration = Duration::from_secs(30);

/// A disk that takes longer for one change counts as hanging: it is not read, and takes no copies.
const HANGS_AFTER: Duration = Duration::from_secs(5);

/// The history of a running node.
#[derive(Debug)]
pub struct NodeHistory {
    files: HistoryFiles,
    broker: Broker,
    cluster: String,
    /// The instances that are written to this node's disk.
    written: Vec<Instance>,
    /// The instances of which this node sends and holds copies.
    copied: Vec<Instance>,
    /// `None` if `metrics` must not reach the disk.
    trends: Option<TrendFeed>,
    /// One change of the disk runs at a time, so a disk that hangs takes one thread.
    turn: Arc<Semaphore>,
    busy_since: Mutex<Option<Instant>>,
    /// Whether the ends of the files of earlier starts are known.
    is_listed: watch::Sender<bool>,
    /// Why the last of this node's messages were not written.
    problem: Mutex<Option<String>>,
    /// Whether a holder has taken the last messages of each instance.
    is_copied: Mutex<BTreeMap<Instance, bool>>,
    inflow: Mutex<packing::Inflow>,
    stopping: CancellationToken,
    stopped: CancellationToken,
}

impl NodeHistory {
    /// Attaches the files of the `written` instances to the broker. The node sends and holds copies of the `copied` instances.
    pub fn new(
        files: HistoryFiles,
        broker: &Broker,
        cluster: &str,
        written: Vec<Instance>,
        copied: Vec<Instance>,
        trends: Option<TrendFeed>,
    ) -> Arc<Self> {
        for instance in &written {
            if let Some(log) = files.log(*instance, &broker.source().node) {
                broker.attach_history(*instance, Arc::new(log));
            }
        }
        Arc::new(Self {
            files,
            broker: broker.clone(),
            cluster: cluster.to_owned(),
            written,
            copied,
            trends,
            turn: Arc::new(Semaphore::new(1)),
            busy_since: Mutex::default(),
            is_listed: watch::Sender::new(false),
            problem: Mutex::default(),
            is_copied: Mutex::default(),
            inflow: Mutex::default(),
            stopping: CancellationToken::new(),
            stopped: CancellationToken::new(),
        })
    }

    /// Writes, sends and deletes history, until it is [finished](Self::finish).
    pub async fn run(self: Arc<Self>, mesh: Option<Mesh>) {
        let _stopped = self.stopped.clone().drop_guard();
        let every = |period| {
            mesh.as_ref()
                .map_or_else(|| tokio::time::interval(period), |mesh| mesh.interval(period))
        };
        let upkeep = async {
            tokio::join!(
                self.keep_bounds(every(TICK)),
                self.keep_packing(every(TICK)),
                self.announce_limits(mesh.as_ref(), every(EXPIRE_EVERY))
            )
        };
        tokio::select! {
            biased;
            () = recording::run(&self, mesh.as_ref(), every(TICK)) => {}
            _ = upkeep => {}
        }
    }

    /// Adds the last messages and the ends of the feeds, for up to `within`. The broker must refuse publishes.
    pub async fn finish(&self, within: Duration) {
        self.stopping.cancel();
        let _ = timeout(within, self.stopped.cancelled()).await;
    }

    /// Whether an instance has history on this node, or a copy of it elsewhere.
    pub fn covers(&self, instance: Instance) -> bool {
        self.written.contains(&instance) || self.copied.contains(&instance)
    }

    /// The state of this node's history, for operators.
    pub fn report(&self) -> HistoryReport {
        let oldest = |instance: &Instance| {
            Some((
                *instance,
                self.log(*instance, &self.broker.source().node)?.metrics().oldest?,
            ))
        };

        HistoryReport {
            bytes: self.files.bytes(),
            since: self.written.iter().filter_map(oldest).collect(),
            // Trends have no holder if the other nodes keep none, although all messages have one.
            lacks_holder: self
                .is_copied
                .lock()
                .iter()
                .any(|(instance, is_copied)| *instance != TRENDS && !is_copied),
            problem: self
                .hangs()
                .then(|| "the disk hangs".to_owned())
                .or_else(|| self.problem.lock().clone()),
        }
    }

    /// Whether the disk has enough free space for history; `None` before the first look at it.
    pub fn has_room(&self) -> Option<bool> {
        self.files.has_room()
    }

    /// The logs that the size limit has cut to less than a day, if there are any.
    pub fn cut(&self) -> Option<Cut> {
        self.files.cut()
    }

    /// The files of a writer, which may be this node.
    pub(crate) fn log(&self, instance: Instance, writer: &NodeId) -> Option<FeedLog> {
        self.files.log(instance, writer).filter(|_| self.covers(instance))
    }

    /// The latest timestamp in the files of an instance, without those of some writers. Does not block.
    pub(crate) fn latest_except(&self, instance: Instance, is_left_out: impl Fn(&NodeId) -> bool) -> Option<Timestamp> {
        let others = self
            .files
            .pieces(instance)
            .into_iter()
            .filter(|(writer, _)| !is_left_out(writer));
        let times = others.flat_map(|(_, pieces)| pieces).map(|piece| piece.latest_ms);
        times.max().map(Timestamp::from_millis)
    }

    /// Never returns.
    async fn keep_bounds(self: &Arc<Self>, mut ticks: Interval) {
        let (mut look_at, mut expire_at) = (Instant::now(), Instant::now());
        loop {
            let at = ticks.tick().await;
            if !*self.is_listed.borrow() {
                // Outside of the turn: after a week this takes seconds, in which new messages have to be written.
                let this = self.clone();
                let read = on_disk(self.files.disk(), move || this.files.read_ends()).await;
                self.is_listed.send_replace(read.is_ok());
            }
            let expires = at >= expire_at;
            if !expires && at < look_at {
                continue;
            }
            let deleted = self.change(move |files, now| {
                let look_after = files.give_way(now);
                if expires {
                    files.expire(at.into_std(), now)?;
                    files.find_oldest();
                }
                look_after
            });
            let look_after = deleted
                .await
                .inspect_err(|err| tracing::debug!(%err, "cannot delete the oldest history"));
            look_at = at + look_after.unwrap_or(HANGS_AFTER).min(EXPIRE_EVERY);
            expire_at = if expires { at + EXPIRE_EVERY } else { expire_at };
        }
    }

    /// Adds to the files. Returns the next seq that they need.
    async fn add(self: &Arc<Self>, addition: Addition) -> io::Result<u64> {
        self.inflow.lock().on_added(addition.bytes(), Instant::now());
        self.change(move |files, now| files.add(&addition, now)).await
    }

    async fn change<T: Send + 'static>(
        self: &Arc<Self>,
        change: impl FnOnce(&HistoryFiles, Timestamp) -> T + Send + 'static,
    ) -> T {
        // The semaphore is never closed.
        let (turn, this) = (self.turn.clone().acquire_owned().await, self.clone());
        *self.busy_since.lock() = Some(Instant::now());
        let changing = on_disk(self.files.disk(), move || {
            let changed = change(&this.files, this.broker.timestamp());
            *this.busy_since.lock() = None;
            this.files.set_hanging(false);
            drop(turn);
            changed
        });
        changing.await
    }

    fn hangs(&self) -> bool {
        self.busy_since
            .lock()
            .is_some_and(|since| since.elapsed() >= HANGS_AFTER)
    }
}
