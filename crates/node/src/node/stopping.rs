//! Stopping a node, and the reasons for it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether_config::Config;
use bellwether_lock::Mutex;
use bellwether_mesh::{BoxFuture, Mesh, Parting};
use bellwether_message::{Epoch, Instance, NodeId};
use bellwether_problems::Kind;
use bellwether_reporting::ReportingNode;
use bellwether_streams::StreamName;
use serde::Serialize;
use tempfile::TempDir;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::Node;
use crate::durable::inventory::Item;
use crate::durable::kept::{Kept, KeptKind};
use crate::durable::uncaptured::Counted;
use crate::durable::work::{Loss, raise_work_lost};
use crate::internals::Internals;
use crate::messaging::epoch_file;

/// Longest wait for peers to confirm when a node [leaves](Node::leave).
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest wait for the disk and the holder to take the last messages for the history.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(1);

/// A node that still waits for streams or workers after this time ends its files, because it may be killed at any time.
const SAVE_AFTER: Duration = Duration::from_secs(1);

/// Work that a program finishes once its node refuses publishes, up to the given time.
type LastWork<'a> = Box<dyn FnOnce(Instant) -> BoxFuture<'a, ()> + Send + 'a>;

/// The settings and the results of a stop.
#[derive(Debug, Default)]
pub(super) struct StopState {
    /// Both in milliseconds; they change when a new configuration is [applied](Node::take_over).
    drain_timeout: AtomicU64,
    copy_timeout: AtomicU64,
    /// See [`Node::lost_at_stop`].
    lost_at_stop: AtomicU64,
    /// See [`Node::left_behind`].
    left_behind: Mutex<Vec<Kept>>,
    /// See [`Node::copies_cut_short`].
    copies_cut_short: Mutex<Vec<StreamName>>,
    /// The data directory of a node [in memory](Node::in_memory).
    temporary_folder: Mutex<Option<TempDir>>,
}

impl StopState {
    pub(super) fn take_timeouts(&self, config: &Config) {
        let [drain, copy] = [config.drain_timeout, config.copy_timeout].map(|it| it.as_millis() as u64);
        self.drain_timeout.store(drain, Ordering::Relaxed);
        self.copy_timeout.store(copy, Ordering::Relaxed);
    }
}

/// How a node stops.
#[derive(Clone, Copy)]
struct Plan {
    began: Instant,
    /// The time to drain.
    within: Duration,
    /// The further time for copies of streams. `None` if the node is in a hurry, or has passed its streams on before.
    for_copies: Option<Duration>,
    /// Whether peers have refused the node. Its next epoch takes over its memory and its feeds.
    starts_again: bool,
    /// Whether the node accounts for its work. After an earlier stop, the files are not this node's. A spoilt epoch ends like a crash.
    keeps_waiting: bool,
    is_for_good: bool,
}

impl Plan {
    /// What is left of the first half of the time to drain. The other half is for the feeds.
    fn first_half(&self) -> Duration {
        (self.within / 2).saturating_sub(self.began.elapsed())
    }

    /// The time for the last answers of workers.
    fn for_answers(&self) -> Duration {
        self.first_half().max(self.within / 8)
    }
}

/// # Stop
impl Node {
    /// Stops the node in order: refuses new messages, sends its backlog until the peers have confirmed it or the
    /// [drain timeout](crate::NodeBuilder::drain_timeout) is over, then ends all subscriptions. Each subscription still
    /// returns the deliveries in its buffer. First it waits until the streams with copies can do without it, for up to half
    /// of that time, and for up to the [copy timeout](crate::NodeBuilder::copy_timeout) more while they are copied to other
    /// nodes. [`left_behind`](Self::left_behind) names the streams that cannot.
    ///
    /// Messages that wait for a work group, a stream or their time stay in the data directory, for the next start. If the disk
    /// has not taken them, [`lost_at_stop`](Self::lost_at_stop) has their number.
    pub async fn shutdown(&self) -> Stopped {
        self.stop(false, None).await
    }

    /// Stops like [`shutdown`](Self::shutdown), but gives peers at most 1 s to confirm, or the drain timeout if that is
    /// shorter. A node that has [retired](Self::retire) has no later start at which it could deliver the rest, so its peers
    /// get the whole drain timeout.
    pub async fn leave(&self) -> Stopped {
        self.stop(!self.mesh().is_some_and(Mesh::leaves_for_good), None).await
    }

    fn stop<'a>(&'a self, hurries: bool, last_work: Option<LastWork<'a>>) -> BoxFuture<'a, Stopped> {
        Box::pin(async move {
            let (inner, plan) = (&self.inner, self.plan(hurries));
            self.refuse_publishes(plan).await;
            let streams_done = CancellationToken::new();
            let streams = async {
                let _done = streams_done.clone().drop_guard();
                let for_copies = plan.for_copies.unwrap_or_default();
                match plan.keeps_waiting {
                    true => self.streams_state().before_stop(plan.first_half(), for_copies).await,
                    false => Default::default(),
                }
            };
            let work = self.finish_work(plan, last_work, &streams_done);
            let ((stranded, cut_short), ()) = tokio::join!(streams, work);
            if plan.keeps_waiting {
                *inner.stop.copies_cut_short.lock() = plan.for_copies.map_or_else(Vec::new, |_| cut_short);
                let stranded = stranded.into_iter().map(Kept::from).collect();
                self.account(plan, stranded, self.own_work(Counted::All)).await;
            }
            self.broker().refuse_publishes_in(Instance::Alerts);
            self.streams_state().stop().await;
            let unconfirmed = self.end_feeds(plan).await;
            self.close(plan).await;
            drop(inner.stop.temporary_folder.lock().take());
            Stopped { unconfirmed }
        })
    }

    /// Keeps a temporary data directory until after the last write of the stop, or until the node is dropped.
    pub(crate) fn delete_at_stop(&self, folder: TempDir) {
        *self.inner.stop.temporary_folder.lock() = Some(folder);
    }

    fn plan(&self, hurries: bool) -> Plan {
        let inner = &self.inner;
        let [drain, copy] = [&inner.stop.drain_timeout, &inner.stop.copy_timeout]
            .map(|ms| Duration::from_millis(ms.load(Ordering::Relaxed)));
        let starts_again = self.internals().newer_epoch().is_some();
        let keeps_waiting = !starts_again && !self.supervisor().is_stopping() && !self.broker().is_spoilt();
        let mesh = self.mesh().filter(|_| keeps_waiting);
        let is_for_good = mesh.is_some_and(|mesh| mesh.leaves_for_good() || mesh.is_ephemeral(self.id()));
        Plan {
            began: Instant::now(),
            within: if hurries { drain.min(LEAVE_TIMEOUT) } else { drain },
            for_copies: (!hurries && !is_for_good && !drain.is_zero()).then_some(copy),
            starts_again,
            keeps_waiting,
            is_for_good,
        }
    }

    /// Tells the members of the stop, and refuses new messages.
    async fn refuse_publishes(&self, plan: Plan) {
        let bus = self.messaging();
        // While its links are still up.
        bus.mesh.iter().for_each(Mesh::note_members);
        let mesh = self.mesh().filter(|_| plan.keeps_waiting);
        let parting = if plan.is_for_good {
            Parting::Retired
        } else {
            Parting::Stops
        };
        let announced = mesh.map(|mesh| mesh.announce_parting(parting, None));
        ReportingNode::report_stop(self.reporting());
        // Clients are refused at once. The node itself has one more message for its witnesses, and perhaps an alert.
        let is_open =
            |other: &Instance| *other == Instance::Security || (*other == Instance::Alerts && plan.is_for_good);
        let others = Instance::ALL.into_iter().filter(|other| !is_open(other));
        others.for_each(|other| self.broker().refuse_publishes_in(other));
        if !plan.starts_again {
            bus.witness.publish_last().await;
        }
        self.broker().refuse_publishes_in(Instance::Security);
        if let Some(announced) = announced {
            let services = self.services();
            let told = async { tokio::join!(announced, services.hand_over_card()) };
            let _ = timeout(plan.within / 4, told).await;
        }
    }

    /// Lets workers do what they can, until the streams are done. Then waits for the homes of streams.
    async fn finish_work(&self, plan: Plan, last_work: Option<LastWork<'_>>, streams_done: &CancellationToken) {
        let work_done = CancellationToken::new();
        let working = async {
            let _done = work_done.clone().drop_guard();
            if let Some(last_work) = last_work {
                last_work(plan.began + plan.within * 3 / 4).await;
            }
            let _ = timeout(plan.first_half(), streams_done.cancelled()).await;
            let asking = async {
                streams_done.cancelled().await;
                // A home that answers too late may cost an alert, so it gets this time however long the rest has taken.
                if plan.keeps_waiting {
                    self.await_capture(plan.within / 2).await;
                }
            };
            tokio::join!(self.groups_state().drain(plan.for_answers()), asking);
        };
        let saving = async {
            let may_take_long = plan.keeps_waiting && plan.for_copies.is_some();
            if may_take_long && timeout(SAVE_AFTER, work_done.cancelled()).await.is_err() {
                self.save_early(plan).await;
            }
        };
        tokio::join!(working, saving);
    }

    /// Writes all that a kill would cost, while the links deliver the last messages.
    async fn save_early(&self, plan: Plan) {
        self.store_messages(plan.within / 2).await;
        self.messaging().spools.finish_writes().await;
        self.messaging().clean_stops.close(self.broker(), self.mesh()).await;
        self.await_capture(SAVE_AFTER).await;
        let inventory = self.inventory(self.own_work(Counted::All), true);
        self.inventories().share_last(&inventory, plan.within / 8).await;
    }

    /// Tells the caller, the log and the members what the node leaves behind.
    async fn account(&self, plan: Plan, stranded: Vec<Kept>, work: Vec<Item>) {
        let mut left = if plan.is_for_good {
            self.data_taken_along()
        } else {
            stranded
        };
        left.extend(work.iter().map(|item| match plan.is_for_good {
            true => Kept::left_with(item, true),
            false => Kept::awaiting_start(item),
        }));
        for Kept { kind, words, .. } in &left {
            // The rest is what its owner has chosen, and happens at each restart.
            let is_lost = plan.is_for_good && !matches!(kind, KeptKind::Stream | KeptKind::Messages);
            match is_lost || *kind == KeptKind::Copy {
                true => tracing::warn!(left = words, "the node stops"),
                false => tracing::info!(left = words, "the node stops"),
            }
        }
        *self.inner.stop.left_behind.lock() = left;
        let mut inventory = self.inventory(work, true);
        if plan.is_for_good && !self.is_alone() {
            raise_work_lost(self, Loss::Left, &inventory);
            // If this node cannot publish the alert, the members do.
            if !self
                .reporting()
                .keeper()
                .is_waiting(Kind::WorkLost, &inventory.subject())
            {
                inventory.items.clear();
            }
        }
        self.inventories().share_last(&inventory, plan.within / 8).await;
    }

    /// Ends the feeds on disk, and the journal of the delayed messages. Only the first call does anything.
    async fn store_messages(&self, within: Duration) {
        self.feeds().stop(within).await;
        self.messaging().later.stop().await;
    }

    /// Returns the peers that have not confirmed the feeds.
    async fn end_feeds(&self, plan: Plan) -> Vec<NodeId> {
        let within = plan.within.saturating_sub(plan.began.elapsed()).max(plan.within / 4);
        let began = Instant::now();
        // First, so that the copies on other nodes get the ends of the feeds.
        let history = async {
            if let Some(history) = self.history().filter(|_| !self.broker().is_spoilt()) {
                history.finish(HISTORY_TIMEOUT.min(within / 2)).await;
            }
        };
        let announced = async {
            if let Some(mesh) = self.mesh().filter(|_| plan.keeps_waiting) {
                // A member that misses it learns it from the others.
                let _ = timeout(within / 4, mesh.announce_published()).await;
            }
        };
        let alerts = async {
            // A member that gets them too late takes them from the others.
            let _ = timeout(within / 4, ReportingNode::hand_over(self.reporting())).await;
        };
        tokio::join!(self.store_messages(within / 2), history, announced, alerts);
        // A full disk leaves half of the time to the peers.
        let within = within.saturating_sub(began.elapsed()).max(within / 2);
        match self.mesh() {
            Some(mesh) => mesh.drain(within).await,
            None => Vec::new(),
        }
    }

    /// Ends the subscriptions and tasks, and closes the files.
    async fn close(&self, plan: Plan) {
        let (bus, is_first) = (self.messaging(), !self.supervisor().is_stopping());
        ReportingNode::end(self.reporting());
        match plan.starts_again {
            true => self.broker().interrupt_subscriptions(),
            false => self.broker().end_subscriptions(),
        }
        self.supervisor().stop().await;
        if let (Some(file), Some(mesh), true) = (&bus.members_file, &bus.mesh, plan.keeps_waiting) {
            file.close(mesh).await;
        }
        if let Some(mesh) = &bus.mesh {
            mesh.close_notices().await;
        }
        ReportingNode::close(self.reporting()).await;
        bus.event_types.stop().await;
        self.groups_state().close().await;
        if is_first {
            let unwritten = bus.spools.close().await;
            // The next epoch takes over the memory of a node that peers have refused.
            if !plan.starts_again {
                self.count_lost(unwritten);
            }
        }
        if plan.keeps_waiting || self.broker().is_spoilt() {
            bus.clean_stops.close(self.broker(), self.mesh()).await;
        }
        if is_first {
            self.inventories().close().await;
        }
        drop(bus.lock.lock().take());
    }

    /// Counts the unwritten messages of spools as lost, with the delayed messages that are only in memory.
    fn count_lost(&self, unwritten: u64) {
        let (_, delayed) = self.messaging().later.count();
        if delayed > 0 {
            tracing::error!(
                messages = delayed,
                "cannot keep the messages to publish later: they are lost with this node"
            );
        }
        self.inner
            .stop
            .lost_at_stop
            .store(unwritten + delayed, Ordering::Relaxed);
    }

    /// After a stop: the streams that cannot be used until this node is back, and the work that waits for it. After a stop for
    /// good: all that the node has taken along.
    pub fn left_behind(&self) -> Vec<Kept> {
        self.inner.stop.left_behind.lock().clone()
    }

    /// After a [`shutdown`](Self::shutdown): the streams that needed this node, and whose copy at a node that stays was not
    /// complete in time.
    pub fn copies_cut_short(&self) -> Vec<StreamName> {
        self.inner.stop.copies_cut_short.lock().clone()
    }

    /// Number of waiting messages in memory that a stop could not write to the data directory, at most. The log has the
    /// cause.
    pub fn lost_at_stop(&self) -> u64 {
        self.inner.stop.lost_at_stop.load(Ordering::Relaxed)
    }

    /// Peers that have not confirmed all of this node's messages during a [`shutdown`](Self::shutdown). Before a
    /// shutdown these are all living members, since confirmation is complete only at the end of a feed.
    pub fn owed(&self) -> Vec<NodeId> {
        self.mesh().map(Mesh::undrained_peers).unwrap_or_default()
    }

    /// Waits until the node can no longer run, and returns the reason: one of its tasks has ended unexpectedly, peers refuse it
    /// because a newer epoch of this node exists, or its machine was set back to a snapshot. The caller should then shut down.
    /// Cancel safe.
    pub async fn failed(&self) -> String {
        let reason = self.supervisor().failed().await;
        if let Some(newer) = self.mesh().and_then(Mesh::newer_epoch) {
            // The next epoch must exceed the epoch that peers know, whatever the clock shows.
            let raised = epoch_file::raise(&self.messaging().data_dir, newer);
            if let Err(err) = raised {
                tracing::warn!(err = &err as &dyn std::error::Error, "cannot raise this node's epoch");
            }
        }
        if self.broker().is_spoilt() {
            // The caller may exit without a shutdown.
            self.messaging().clean_stops.close(self.broker(), self.mesh()).await;
        }
        reason
    }
}

impl Internals<'_> {
    /// Like [`shutdown`](Node::shutdown). Once publishes are refused, the workers go on until `last_work` has ended, which it
    /// should by the given time.
    pub fn shutdown_after<'a>(
        &'a self,
        last_work: impl FnOnce(Instant) -> BoxFuture<'a, ()> + Send + 'a,
    ) -> BoxFuture<'a, Stopped> {
        self.node.stop(false, Some(Box::new(last_work)))
    }

    /// The newer epoch of this node because of which peers refuse it; `None` if none does, or if the node has already
    /// been part of a mesh in its present epoch. After [`failed`](Node::failed), shut the node down and start it again
    /// with [`start_above`](Internals::start_above). The cause is a clock that was ahead at an earlier start, and a data
    /// directory that was lost since.
    pub fn newer_epoch(self) -> Option<Epoch> {
        let mesh = self.node.mesh().filter(|mesh| mesh.is_newcomer())?;
        mesh.newer_epoch()
    }
}

/// The result of stopping a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Stopped {
    /// Peers that had not confirmed all messages at the end of the drain timeout.
    pub unconfirmed: Vec<NodeId>,
}
