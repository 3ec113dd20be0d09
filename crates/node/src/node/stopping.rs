//! Stopping a node, and the reasons for it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_mesh::{BoxFuture, Mesh, Parting};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Epoch, Instance, NodeId};
use bellwether_reporting::ReportingNode;
use serde::Serialize;
use tokio::time::{Instant, timeout};

use super::Node;
use crate::epoch_file;
use crate::members::{Kept, KeptKind};

/// Longest wait for peers to confirm when a node [leaves](Node::leave).
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

impl Node {
    /// Stops the node in order: refuses new messages, sends its backlog until the peers have confirmed it or the
    /// [drain timeout](crate::NodeBuilder::drain_timeout) is over, then ends all subscriptions. Each subscription still
    /// returns the deliveries in its buffer. First it waits until the streams with copies can do without it, for up to half
    /// of that time; [`left_behind`](Self::left_behind) names those that cannot.
    ///
    /// Messages in memory that wait for a work group, a stream or their time are written to the data directory, for the
    /// next start. If that fails, [`lost_at_stop`](Self::lost_at_stop) has their number.
    pub async fn shutdown(&self) -> Stopped {
        let within = self.inner.drain_timeout.load(Ordering::Relaxed);
        self.stop_within(Duration::from_millis(within)).await
    }

    /// Stops like [`shutdown`](Self::shutdown), but gives peers at most 1 s to confirm, or the drain timeout if that is
    /// shorter. A node that has [retired](Self::retire) has no later start at which it could deliver the rest, so its peers
    /// get the whole drain timeout.
    pub async fn leave(&self) -> Stopped {
        if self.mesh().is_some_and(Mesh::leaves_for_good) {
            return self.shutdown().await;
        }
        let within = Duration::from_millis(self.inner.drain_timeout.load(Ordering::Relaxed));
        self.stop_within(within.min(LEAVE_TIMEOUT)).await
    }

    fn stop_within(&self, within: Duration) -> BoxFuture<'_, Stopped> {
        Box::pin(async move {
            let inner = &self.inner;
            let starts_again = self.newer_epoch().is_some();
            // The next epoch of a refused node takes over its memory. After an earlier stop, the files are not this node's.
            let keeps_waiting = !starts_again && !inner.supervisor.is_stopping();
            // While its links are still up.
            inner.mesh.iter().for_each(Mesh::note_members);
            let keeps_others = keeps_waiting && !is_planted(Planted::WaitingWorkDropped);
            let began = Instant::now();
            let mesh = inner.mesh.as_ref().filter(|_| keeps_waiting);
            let is_for_good = mesh.is_some_and(|mesh| mesh.leaves_for_good() || mesh.is_ephemeral(self.id()));
            let parting = if is_for_good { Parting::Retired } else { Parting::Stops };
            let announced = mesh.map(|mesh| mesh.announce_parting(parting, None));
            ReportingNode::report_stop(&inner.reporting);
            // Clients are refused at once. The node itself has one more message for its witnesses, and perhaps an alert.
            let is_open =
                |other: &Instance| *other == Instance::Security || (*other == Instance::Alerts && is_for_good);
            let others = Instance::ALL.into_iter().filter(|other| !is_open(other));
            others.for_each(|other| inner.broker.refuse_publishes_in(other));
            // The next epoch of a refused node continues its feeds.
            if !starts_again {
                inner.witness.publish_last().await;
            }
            inner.broker.refuse_publishes_in(Instance::Security);
            if let Some(announced) = announced {
                let services = self.services();
                let _ = timeout(within / 4, async { tokio::join!(announced, services.hand_over_card()) }).await;
            }
            // The other half of the time is for the feeds.
            let stranded = match keeps_waiting {
                true => {
                    inner
                        .streams
                        .before_stop((within / 2).saturating_sub(began.elapsed()))
                        .await
                }
                false => Vec::new(),
            };
            let left = (within / 2).saturating_sub(began.elapsed()).max(within / 8);
            let uncaptured = async {
                match keeps_others {
                    true => self.uncaptured(left).await,
                    false => Vec::new(),
                }
            };
            let ((), uncaptured) = tokio::join!(inner.groups.drain(left), uncaptured);
            if keeps_waiting {
                self.note_left_behind(match is_for_good {
                    true => self.take_along(&uncaptured),
                    false => stranded.into_iter().map(Kept::from).collect(),
                });
            }
            inner.broker.refuse_publishes_in(Instance::Alerts);
            inner.streams.stop().await;
            let within = within.saturating_sub(began.elapsed());
            let began = Instant::now();
            // First, so that the copies on other nodes get the ends of the feeds.
            inner.feeds.stop(within / 2).await;
            let mut lost = inner.later.stop(keeps_others).await;
            // A full disk leaves half of the time to the peers.
            let within = within.saturating_sub(began.elapsed()).max(within / 2);
            let unconfirmed = match &inner.mesh {
                Some(mesh) => mesh.drain(within).await,
                None => Vec::new(),
            };
            ReportingNode::end(&inner.reporting);
            match starts_again {
                true => inner.broker.interrupt_subscriptions(),
                false => inner.broker.end_subscriptions(),
            }
            inner.supervisor.stop().await;
            if let (Some(file), Some(mesh), true) = (&inner.members_file, &inner.mesh, keeps_waiting) {
                file.close(mesh).await;
            }
            if let Some(mesh) = &inner.mesh {
                mesh.close_notices().await;
            }
            ReportingNode::close(&inner.reporting).await;
            inner.event_types.stop().await;
            lost += self.keep_uncaptured(uncaptured).await;
            lost += inner.groups.close(keeps_waiting).await;
            inner.lost_at_stop.fetch_add(lost, Ordering::Relaxed);
            if keeps_waiting {
                inner.clean_stops.close(&inner.broker).await;
            }
            drop(inner.lock.lock().take());
            Stopped { unconfirmed }
        })
    }

    fn note_left_behind(&self, left: Vec<Kept>) {
        for Kept { kind, words, .. } in &left {
            match kind {
                // That is what their owner has chosen, and happens at each restart.
                KeptKind::Stream | KeptKind::Messages => tracing::info!(left = words, "the node stops"),
                _ => tracing::warn!(left = words, "the node stops"),
            }
        }
        *self.inner.left_behind.lock() = left;
    }

    /// After a stop: the streams that cannot be used until this node is back. After a stop for good: all that the node has
    /// taken along.
    pub fn left_behind(&self) -> Vec<Kept> {
        self.inner.left_behind.lock().clone()
    }

    /// Number of waiting messages in memory that a stop could not write to the data directory, at most. The log has the
    /// cause.
    pub fn lost_at_stop(&self) -> u64 {
        self.inner.lost_at_stop.load(Ordering::Relaxed)
    }

    /// Peers that have not confirmed all of this node's messages during a [`shutdown`](Self::shutdown). Before a
    /// shutdown these are all living members, since confirmation is complete only at the end of a feed.
    pub fn owed(&self) -> Vec<NodeId> {
        self.mesh().map(Mesh::undrained_peers).unwrap_or_default()
    }

    /// Waits until the node can no longer run, and returns the reason: one of its tasks has ended unexpectedly, or
    /// peers refuse it because a newer epoch of this node exists. The caller should then shut down. Cancel safe.
    pub async fn failed(&self) -> String {
        let reason = self.inner.supervisor.failed().await;
        if let Some(newer) = self.mesh().and_then(Mesh::newer_epoch) {
            // The next epoch must exceed the epoch that peers know, whatever the clock shows.
            let raised = epoch_file::raise(&self.inner.data_dir, newer);
            if let Err(err) = raised {
                tracing::warn!(err = &err as &dyn std::error::Error, "cannot raise this node's epoch");
            }
        }
        reason
    }

    /// The newer epoch of this node because of which peers refuse it; `None` if none does, or if the node has already
    /// been part of a mesh in its present epoch. After [`failed`](Self::failed), shut the node down and start it again
    /// with [`start_above`](Self::start_above). The cause is a clock that was ahead at an earlier start, and a data
    /// directory that was lost since.
    pub fn newer_epoch(&self) -> Option<Epoch> {
        let mesh = self.mesh().filter(|mesh| mesh.is_newcomer())?;
        mesh.newer_epoch()
    }
}

/// The result of stopping a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Stopped {
    /// Peers that had not confirmed all messages at the end of the drain timeout.
    pub unconfirmed: Vec<NodeId>,
}
