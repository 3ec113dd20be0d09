//! Moves the position of a stream past the messages that do not match, and keeps the time of its token true.
//!
//! The time stands for all nodes that the token does not name: each was in an epoch without messages then, or had gone. So a
//! node is named while it is absent, and after a restart until the time has passed that restart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Moment, Progress};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Instance, NodeId, Source, Timestamp};
use bellwether_protocol::catch_up::begun_at;
use bellwether_protocol::replay::plan::Fate;

use super::{InstanceState, MAX_GONE, StreamPosition};
use crate::lives::Absentee;
use crate::shared::Mesh;
use crate::subscribing::resume_token::next_epoch;
use crate::subscribing::subscription::{FeedPosition, Subscription};

/// Other nodes see the end of an epoch at most this much later than this node.
const SEEN_BY_ALL_WITHIN: Duration = Duration::from_secs(10);
/// A lost ephemeral node is named for this long. If it returns later in the same epoch, a resume may repeat its messages.
const MAY_WAKE_WITHIN: Duration = Duration::from_secs(24 * 3600);

/// How the position follows the feeds of one instance.
#[derive(Debug, Default)]
pub(super) struct Following {
    /// When the subscription began, by the earliest clock; `None` without a mesh.
    pub(super) began: Option<Moment>,
    /// The time that the token may have for this instance.
    pub(super) time: Option<Timestamp>,
    /// The time from which the feeds without a position are wanted, unless that is in doubt.
    pub(super) wanted_since: Option<Timestamp>,
    /// The nodes that were silent at the last end of the replay; `None` before the first.
    pub(super) awaited: Option<Vec<NodeId>>,
    /// Waits until the deliveries before it are recorded.
    next: Option<Snapshot>,
    /// The feeds that are named only until the time has passed their last change, each with the uptime of that.
    unneeded: BTreeMap<Arc<Source>, Duration>,
}

/// The feeds and the members at one moment.
#[derive(Debug)]
struct Snapshot {
    progress: Progress,
    /// The nodes whose messages the replay has yet to read.
    awaited: Vec<NodeId>,
    absent: Vec<Absentee>,
    uptime: Duration,
    /// See [`Mesh::settled`].
    settled: Option<Moment>,
}

impl StreamPosition {
    /// Moves to where the feeds of a subscription are now, or were at an earlier call if deliveries wait. All that it has
    /// returned must be recorded. Takes time for each member, so call it only every few seconds. Returns whether the token has
    /// other positions now.
    pub fn follow(&mut self, subscription: &Subscription, mesh: Option<&Mesh>) -> bool {
        let before: Vec<FeedPosition> = self.token.feeds().collect();
        self.move_to_snapshot(subscription);
        self.take_snapshot(subscription, mesh);
        self.move_to_snapshot(subscription);
        !self.token.feeds().eq(before)
    }

    fn take_snapshot(&mut self, subscription: &Subscription, mesh: Option<&Mesh>) {
        let instance = subscription.instance();
        let following = self.following.entry(instance).or_default();
        if following.next.is_some() {
            return;
        }
        // The time first: the rest must not be older.
        let settled = mesh.and_then(Mesh::settled);
        let named = self.token.feeds().filter(|feed| feed.instance == instance);
        let named = named.map(|feed| feed.source.node.clone());
        let absent = mesh.map(|mesh| mesh.in_scope(subscription.scope()).absentees(named));
        following.next = subscription.progress().map(|progress| Snapshot {
            progress,
            awaited: subscription.left_out().iter().map(|of| of.node.clone()).collect(),
            absent: absent.unwrap_or_default(),
            uptime: mesh.map(Mesh::uptime).unwrap_or_default(),
            settled,
        });
    }

    /// Does nothing until the subscription has returned all deliveries from before the snapshot.
    fn move_to_snapshot(&mut self, subscription: &Subscription) {
        let instance = subscription.instance();
        let is_due = |next: &mut Snapshot| subscription.has_returned(&next.progress);
        let snapshot = self.following.get_mut(&instance).and_then(|of| of.next.take_if(is_due));
        let Some(snapshot) = snapshot.filter(|_| self.states.get(&instance) != Some(&InstanceState::Disconnected))
        else {
            return;
        };
        let arriving = || (snapshot.progress.feeds.iter()).filter(|(of, _)| !snapshot.awaited.contains(&of.node));
        for (source, seq) in arriving().filter(|_| !is_planted(Planted::CursorStaysAtDelivery)) {
            let is_absent = snapshot.absent.iter().any(|absent| absent.source.node == source.node);
            if let Some(seq) = *seq {
                self.move_to(instance, source, seq, is_absent);
            }
        }
        self.name_absent(instance, &snapshot.absent);
        // A node that catches up may have further epochs to report.
        if arriving().all(|(source, seq)| seq.is_some() || self.token.names_node(instance, &source.node)) {
            self.complete_forgotten(instance, &snapshot);
            self.advance_time(instance, &snapshot);
        }
    }

    /// On disk, the newest feed stays in the token even if its node is forgotten. Marks that node's last epoch as reported.
    fn complete_forgotten(&mut self, instance: Instance, snapshot: &Snapshot) {
        let newest = self.token.feeds().filter(|feed| feed.instance == instance).last();
        let Some(newest) = newest.filter(|_| self.on_disk.contains(&instance)) else {
            return;
        };
        let node = &newest.source.node;
        let is_open = snapshot.awaited.contains(node) || snapshot.progress.feeds.iter().any(|(of, _)| of.node == *node);
        let absent = snapshot.absent.iter().find(|absent| absent.source.node == *node);
        if let Some(Absentee {
            source,
            fate: Fate::Forgotten(_),
        }) = absent
            && !is_open
            && source.epoch >= newest.source.epoch
        {
            let last = self
                .token
                .seq(instance, source)
                .filter(|seq| *seq != FeedPosition::LIVE);
            self.token
                .complete(instance, &Arc::new(source.clone()), last.unwrap_or(0));
        }
    }

    /// Records the end of a subscription whose node stops. The broker reports the end of the node's own feed only if that
    /// has messages. Returns whether the token has other positions now.
    pub fn on_stop(&mut self, subscription: &Subscription) -> bool {
        let instance = subscription.instance();
        let Some((own, Some(0))) = subscription.progress().and_then(|of| of.feeds.into_iter().next()) else {
            return false;
        };
        let is_read = subscription.left_out().iter().all(|of| of.node != own.node);
        if is_read {
            self.token.complete(instance, &own, 0);
        }
        is_read
    }

    /// Records that everything up to `seq` of a feed, and in the earlier epochs of its node, is accounted for.
    pub(super) fn move_to(&mut self, instance: Instance, source: &Arc<Source>, seq: u64, must_name: bool) {
        let is_named = self.token.names_node(instance, &source.node);
        let is_needed = seq > 0 || must_name || is_named || self.names_empty_feeds(instance);
        if is_needed && !self.token.names_later(instance, source) {
            self.token.remove_older_epochs(instance, source);
            self.token.name(instance, source, seq);
        }
    }

    /// Names the absent members, up to the limits of [`MAX_GONE`]. The time says nothing about them: they may have been
    /// restarted behind a cut.
    pub(super) fn name_absent(&mut self, instance: Instance, absent: &[Absentee]) {
        let Some(time) = self.following.get(&instance).and_then(|of| of.time) else {
            return;
        };
        for (is_unreached, most) in [(false, MAX_GONE.0), (true, MAX_GONE.1)] {
            let is_alike = |of: &&Absentee| of.fate.is_member() && (of.fate == Fate::Unreached) == is_unreached;
            let (named, mut unnamed): (Vec<_>, Vec<_>) =
                (absent.iter().filter(is_alike)).partition(|of| self.token.names_node(instance, &of.source.node));
            unnamed.sort_by_key(|of| std::cmp::Reverse(of.source.epoch));
            for Absentee { source, fate } in unnamed.into_iter().take(most.saturating_sub(named.len())) {
                let (node, epoch) = (source.node.clone(), source.epoch.min(begun_at(time)));
                match fate.has_ended_before(time) {
                    true => self.token.set(instance, &Arc::new(next_epoch(source)), 0),
                    false => (self.token).set(instance, &Arc::new(Source { node, epoch }), FeedPosition::LIVE),
                }
            }
        }
    }

    /// Gives the token the time of a snapshot, and leaves out the nodes for which that time is enough.
    fn advance_time(&mut self, instance: Instance, snapshot: &Snapshot) {
        let unneeded = self.unneeded(instance, snapshot);
        let following = self.following.entry(instance).or_default();
        following.unneeded.retain(|source, _| unneeded.contains(source));
        for source in unneeded {
            following.unneeded.entry(source).or_insert(snapshot.uptime);
        }
        let Some((began, settled)) = following.began.zip(snapshot.settled) else {
            return;
        };
        if settled.uptime > began.uptime {
            following.time = Some(settled.time);
            let is_passed = |_: &_, since: &mut Duration| *since + SEEN_BY_ALL_WITHIN <= settled.uptime;
            for (source, _) in following.unneeded.extract_if(.., is_passed) {
                self.token.remove_node(instance, &source.node);
            }
        }
        self.date_token();
    }

    /// The newest feed of each named node that runs and has published nothing, or that will not return.
    fn unneeded(&self, instance: Instance, snapshot: &Snapshot) -> BTreeSet<Arc<Source>> {
        let feeds: Vec<FeedPosition> = self.token.feeds().filter(|feed| feed.instance == instance).collect();
        let newest: BTreeMap<&NodeId, &FeedPosition> = feeds.iter().map(|feed| (&feed.source.node, feed)).collect();
        let is_on_disk = self.on_disk.contains(&instance);
        let is_unneeded = |feed: &&FeedPosition| {
            let node = &feed.source.node;
            let arriving = snapshot.progress.feeds.iter().find(|(source, _)| source.node == *node);
            let absent = snapshot.absent.iter().find(|absent| absent.source.node == *node);
            match (arriving, absent.map(|absent| absent.fate)) {
                _ if snapshot.awaited.contains(node) => false,
                // A resume reads the copies of unnamed nodes from the epoch after the newest named one.
                _ if is_on_disk && feeds.last() == Some(feed) => false,
                (None, None | Some(Fate::Forgotten(_))) => true,
                (None, Some(Fate::Left(at))) => {
                    feed.seq == 0 || snapshot.settled.is_some_and(|now| now.time.since(at) > MAY_WAKE_WITHIN)
                }
                (Some((source, Some(0))), None) => !is_on_disk && *source == feed.source && feed.seq == 0,
                _ => false,
            }
        };
        let unneeded = newest.into_values().filter(is_unneeded);
        unneeded.map(|feed| feed.source.clone()).collect()
    }

    /// Gives the token the earliest times of its instances.
    pub(super) fn date_token(&mut self) {
        let time = self.following.values().map(|of| of.time).min().flatten();
        let unused = Instance::ALL.into_iter().rfind(|of| !self.states.contains_key(of));
        self.token.set_time(time, unused);
        self.token.wanted_since = self.following.values().map(|of| of.wanted_since).min().flatten();
    }
}
