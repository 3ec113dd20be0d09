//! Rules: how far the messages of each node are read without a hole, and which deliveries continue there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Delivery, GapCause, Position};
use bellwether_message::{Epoch, Instance, NodeId, Place, Source, Timestamp};
use bellwether_protocol::replay::ReplayStart;

use crate::subscribing::subscription::FeedPosition;
use crate::subscribing::subscription::delivered::last_of;

/// Time after which a node that has not answered is asked again.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(2);

/// The place of a reader in the messages of each node.
#[derive(Debug)]
pub(super) struct Places {
    /// This node. A replay reads all its epochs, and it has no later one.
    own: NodeId,
    /// Of a node without a place, the messages from this time on are wanted.
    since: Timestamp,
    is_on_disk: bool,
    nodes: BTreeMap<NodeId, OfNode>,
}

#[derive(Debug, Default)]
struct OfNode {
    /// All messages up to here were passed on, or are lost for good. `None` before the first.
    read: Option<Place>,
    /// The epoch in which it was when the reader began, if it has not confirmed the subscription then.
    unconfirmed: Option<Epoch>,
    /// The subscription has gone past the messages up to here, and they were not passed on.
    owed: Option<Place>,
    /// Whether the replay has not read it up to its live messages.
    is_incomplete: bool,
    /// Whether the epoch of `read` was read to its clean end.
    has_ended: bool,
    /// When it has last failed to answer.
    unanswered_at: Option<Duration>,
}

/// What happens with a delivery of the subscription.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Pass,
    /// It was passed on before.
    Known,
    /// It is a gap, and its node has to be asked for these messages.
    Owed,
    /// The messages of this node up to this place come first.
    AfterMissed(NodeId, Place),
}

impl Places {
    pub(super) fn new(own: NodeId, since: Timestamp, is_on_disk: bool) -> Self {
        Self {
            own,
            since,
            is_on_disk,
            nodes: BTreeMap::new(),
        }
    }

    /// Begins with the first live messages of a subscription.
    pub(super) fn begin_live(&mut self, positions: &[Position]) {
        for Position { source, live_from } in positions {
            let (epoch, node) = (source.epoch, self.of(&source.node));
            node.read = live_from.map(|first| Place { epoch, seq: first - 1 });
            node.unconfirmed = Some(epoch);
        }
    }

    /// Begins after the positions of an earlier reader. Of several positions of a node, the earliest counts.
    pub(super) fn begin_after(&mut self, positions: &[FeedPosition]) {
        for FeedPosition { source, seq, .. } in positions {
            let (epoch, seq, node) = (source.epoch, *seq, self.of(&source.node));
            match seq {
                FeedPosition::LIVE => node.unconfirmed = Some(epoch),
                _ => node.read = node.read.into_iter().chain([Place { epoch, seq }]).min(),
            }
        }
    }

    /// Begins before all messages of these nodes.
    pub(super) fn begin_earliest(&mut self, nodes: impl Iterator<Item = NodeId>) {
        for node in nodes {
            self.of(&node).read = Some(Place::default());
        }
    }

    /// Begins at the time `since` with these nodes, each in its present epoch.
    pub(super) fn begin_unplaced(&mut self, nodes: impl Iterator<Item = (NodeId, Epoch)>) {
        for (node, epoch) in nodes {
            self.of(&node).unconfirmed = Some(epoch);
        }
    }

    /// Counts the messages up to these positions as passed on.
    pub(super) fn skip_through(&mut self, positions: &[FeedPosition]) {
        for FeedPosition { source, seq, .. } in positions {
            let (epoch, seq, node) = (source.epoch, *seq, self.of(&source.node));
            node.read = node.read.max(Some(Place { epoch, seq }));
        }
    }

    pub(super) fn positions(&self, instance: Instance) -> Vec<FeedPosition> {
        let positions = self.nodes.iter().filter_map(|(node, of)| {
            let live = of.unconfirmed.map(|epoch| (epoch, FeedPosition::LIVE));
            let (epoch, seq) = of.read.map(|read| (read.epoch, read.seq)).or(live)?;
            let node = node.clone();
            let source = Arc::new(Source { node, epoch });
            Some(FeedPosition { instance, source, seq })
        });
        positions.collect()
    }

    /// Decides about the next delivery of the subscription. If it passes, the place of its node moves behind it.
    pub(super) fn on_delivery(&mut self, delivery: &Delivery, is_replayed: bool) -> Verdict {
        if let Delivery::Live(live) = delivery {
            for (node, of) in &mut self.nodes {
                of.is_incomplete = live.incomplete.contains(node);
            }
        }
        let Some((source, last)) = last_of(delivery) else {
            return Verdict::Pass;
        };
        let epoch = source.epoch;
        let is_own = source.node == self.own;
        let has_all_epochs = self.has_all_epochs(is_replayed);
        let of = self.of(&source.node);
        let is_unbroken = of.owed.is_none() && (is_replayed || !of.is_incomplete);
        let is_in_epoch = of.read.is_some_and(|read| read.epoch == epoch);
        let first = match delivery {
            Delivery::EpochEnded(ended) => {
                if is_unbroken && is_in_epoch {
                    (of.read, of.has_ended) = (of.read.max(Some(last)), !ended.tail_unknown);
                }
                return Verdict::Pass;
            }
            _ if of.read >= Some(last) => return Verdict::Known,
            // The node was not asked, or only for its present epoch: it may still have these messages.
            Delivery::Gap(gap) if !is_own && matches!(gap.cause, GapCause::Unreachable | GapCause::Restarted) => {
                of.owed = of.owed.max(Some(last));
                return Verdict::Pass;
            }
            // The link has fallen behind the backlog, but the node may have the messages in a spool.
            Delivery::Gap(gap) if !is_own && !is_replayed && is_overrun(gap.cause) => {
                of.owed = of.owed.max(Some(last));
                return Verdict::Owed;
            }
            Delivery::Gap(gap) => gap.first,
            _ => last.seq,
        };
        if is_own || is_unbroken && (is_in_epoch || has_all_epochs && of.read.is_some()) {
            (of.read, of.has_ended) = (Some(last), false);
            return Verdict::Pass;
        }
        let seq = first.saturating_sub(1);
        Verdict::AfterMissed(source.node.clone(), Place { epoch, seq })
    }

    /// Whether the earlier epochs of a node were read before a delivery. In memory, a replay passes over those of a node that
    /// does not answer at once.
    pub(super) fn has_all_epochs(&self, is_replayed: bool) -> bool {
        is_replayed && self.is_on_disk
    }

    /// Records where the live messages of a source begin, once no delivery waits. Returns the place up to which messages
    /// of its node are missing, if any may be.
    pub(super) fn on_live_from(&mut self, Position { source, live_from }: &Position) -> Option<Place> {
        let (epoch, seq) = (source.epoch, (*live_from)? - 1);
        let (is_own, before) = (source.node == self.own, Place { epoch, seq });
        if is_own || self.is_complete(&source.node, epoch) {
            let of = self.of(&source.node);
            of.read = of.read.max(Some(before));
            return None;
        }
        let of = self.of(&source.node);
        of.owed.max(of.read).max(Some(before))
    }

    /// Whether the live messages of a node in this epoch continue where it was read.
    pub(super) fn is_complete(&self, node: &NodeId, epoch: Epoch) -> bool {
        let of = self.nodes.get(node).filter(|of| of.owed.is_none() && !of.is_incomplete);
        of.and_then(|of| of.read).is_some_and(|read| read.epoch >= epoch)
    }

    /// Where the missing messages of a node begin.
    pub(super) fn start_of(&self, node: &NodeId) -> (Epoch, ReplayStart) {
        match self.nodes.get(node).and_then(|of| of.read) {
            Some(read) => (read.epoch, ReplayStart::Seq(read.seq.saturating_add(1))),
            None if self.is_on_disk => (Epoch(0), ReplayStart::Time(self.since.as_millis())),
            // Not every node searches the earlier epochs of an instance in memory by time.
            None => (Epoch(0), ReplayStart::Seq(1)),
        }
    }

    /// Records a missing message or gap that its node has sent. Returns false if it was passed on before, or is too old.
    pub(super) fn on_missed(&mut self, delivery: &Delivery) -> bool {
        let since = self.since;
        last_of(delivery).is_some_and(|(source, last)| {
            let (last, of) = (Some(last), self.of(&source.node));
            if of.read.is_none() {
                match delivery {
                    Delivery::Message(message) if message.timestamp() >= since => {}
                    // A gap does not show whether the time has come.
                    other => return matches!(other, Delivery::Gap(_)),
                }
            }
            let is_new = last > of.read;
            // Live messages do not continue here before all missing ones are read.
            (of.read, of.is_incomplete, of.has_ended) = (of.read.max(last), true, false);
            is_new
        })
    }

    /// Records that nothing more comes of the missing messages of a node up to a place.
    pub(super) fn on_missed_read(&mut self, node: &NodeId, through: Place) {
        let of = self.of(node);
        *of = OfNode {
            read: of.read.max(Some(through)),
            ..OfNode::default()
        };
    }

    /// Records that the messages of a node up to a place were dropped, to be read from it later.
    pub(super) fn on_put_off(&mut self, node: &NodeId, through: Place) {
        let of = self.of(node);
        of.owed = of.owed.max(Some(through));
    }

    /// Records that a node has not sent its missing messages. Returns whether its later ones wait for them.
    ///
    /// They do not if the node has left, and nothing shows that messages are missing: it may be a program that runs once.
    pub(super) fn on_unanswered(&mut self, node: &NodeId, is_member: bool, now: Duration) -> bool {
        self.of(node).unanswered_at = Some(now);
        is_member || self.is_cut(node)
    }

    /// Whether a node was read up to a place that is not known to be the end of an epoch.
    pub(super) fn is_cut(&self, node: &NodeId) -> bool {
        let of = self.nodes.get(node);
        of.is_some_and(|of| of.owed.is_some() || of.read.is_some() && !of.has_ended)
    }

    /// Whether later messages of a node wait there already, so that one more need not hold up the other nodes.
    pub(super) fn is_awaited(&self, node: &NodeId) -> bool {
        let of = self.nodes.get(node);
        of.is_some_and(|of| of.owed.is_some() && of.unanswered_at.is_some())
    }

    /// Whether the pause is over that follows a missing answer.
    pub(super) fn may_ask(&self, node: &NodeId, now: Duration) -> bool {
        let unanswered_at = self.nodes.get(node).and_then(|of| of.unanswered_at);
        unanswered_at.is_none_or(|at| now >= at + ASK_AGAIN_AFTER)
    }

    fn of(&mut self, node: &NodeId) -> &mut OfNode {
        self.nodes.entry(node.clone()).or_default()
    }
}

fn is_overrun(cause: GapCause) -> bool {
    matches!(cause, GapCause::LinkOverrun | GapCause::BacklogOverrun)
}
