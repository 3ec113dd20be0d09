//! Epochs that a subscriber wants and that cannot be read any more: finds them, and reports each once, the oldest first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bellwether_broker::{Delivery, FeedEnd, Gap, GapCause, Located};
use bellwether_message::{Epoch, NodeId, Source, Timestamp};
use bellwether_protocol::catch_up::{History, begun_at};
use bellwether_protocol::life::EndedEpochs;
use bellwether_protocol::upstream::PastEpoch;

use super::positions::Start;
use super::{ReplayTask, Unsubscribed};
use crate::questions::NoAnswer;
use crate::subscription::delivered::last_seq;

/// The epochs of a node that a replay has to read or report. Times are by this node's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owed {
    /// Whatever the node retains. An epoch is reported only if this node knows that it had messages.
    Retained,
    /// This epoch and all later ones.
    From(Epoch),
    /// The last epoch up to this number, in which the subscriber had no position, and all later ones.
    Unplaced(Epoch),
    /// The epochs that ended after the time from which the subscriber wants messages.
    Since(Timestamp),
    /// The epochs that ended after the time of a resume token, which does not name the node.
    Unnamed(Timestamp),
}

impl Owed {
    /// No epoch is owed that began before the last one up to this number.
    pub(super) fn epoch(self) -> Epoch {
        match self {
            Self::Retained => Epoch(0),
            Self::From(epoch) | Self::Unplaced(epoch) => epoch,
            Self::Since(time) | Self::Unnamed(time) => begun_at(time),
        }
    }

    pub(super) fn time(self) -> Option<Timestamp> {
        match self {
            Self::Since(time) | Self::Unnamed(time) => Some(time),
            _ => None,
        }
    }

    /// The time by which messages are selected. A resume wants them whatever their timestamps are.
    fn since(self) -> Option<Timestamp> {
        match self {
            Self::Since(time) => Some(time),
            _ => None,
        }
    }

    /// The owed epochs among those that have `ended` before the epoch `last`, of which nothing but their ends is known.
    pub(super) fn among(self, ended: impl Iterator<Item = (Epoch, Timestamp)>, last: Epoch) -> BTreeSet<Epoch> {
        let mut ended: BTreeMap<Epoch, Timestamp> = ended.collect();
        match self {
            Self::Retained => ended.clear(),
            Self::From(first) => ended.retain(|epoch, _| *epoch >= first),
            Self::Unplaced(moment) => {
                let running = ended.keys().copied().chain([last]).rfind(|epoch| *epoch <= moment);
                ended.retain(|epoch, _| Some(*epoch) >= running);
            }
            Self::Since(time) | Self::Unnamed(time) => ended.retain(|_, end| *end >= time),
        }
        ended.into_keys().collect()
    }

    fn includes(self, past: &PastEpoch) -> bool {
        match self.time() {
            Some(time) => past.ended_at >= time,
            None => past.source.epoch >= self.epoch(),
        }
    }
}

/// Which epochs a replay owes its subscriber.
#[derive(Debug, Default)]
pub(super) struct Account {
    owed: BTreeMap<NodeId, Owed>,
    /// For all other nodes; `None`: only their present epochs.
    pub(super) default: Option<Owed>,
    /// How far the subscriber has come in feeds that may be over.
    pub(super) seen: Vec<(Arc<Source>, u64)>,
    /// The feeds whose end this replay has reported.
    pub(super) ended: BTreeSet<Arc<Source>>,
    /// The epochs of forgotten nodes that are reported after their copies.
    pub(super) after_copies: Vec<(NodeId, BTreeSet<Epoch>)>,
    /// The last seqs of owed feeds, as their nodes have told them.
    last_seqs: BTreeMap<Source, u64>,
    /// Nodes that have not told their history. They are asked again once the subscription is live.
    pub(super) untold: BTreeSet<NodeId>,
}

impl Account {
    pub(super) fn of(&self, node: &NodeId) -> Option<Owed> {
        self.owed.get(node).copied().or(self.default)
    }

    /// Adds to what is owed of a node.
    pub(super) fn add(&mut self, node: &NodeId, owed: Owed) {
        let known = self.owed.entry(node.clone()).or_insert(owed);
        if owed.epoch() <= known.epoch() {
            *known = owed;
        }
    }

    /// Takes the ends of a node's feeds. Removes the `epochs` whose messages are all older than `since`, by that node's clock.
    fn learn_ends(
        &mut self,
        node: &NodeId,
        ends: impl Iterator<Item = (Epoch, FeedEnd)>,
        since: Option<Timestamp>,
        epochs: &mut BTreeSet<Epoch>,
    ) {
        for (epoch, end) in ends {
            if since.is_some_and(|since| end.is_before(since)) {
                epochs.remove(&epoch);
            } else if epochs.contains(&epoch) {
                let node = node.clone();
                self.last_seqs.insert(Source { node, epoch }, end.last);
            }
        }
    }

    /// Records that all epochs of a node before this one are dealt with.
    pub(super) fn settle(&mut self, node: &NodeId, epoch: Epoch) {
        self.owed.insert(node.clone(), Owed::From(epoch));
    }
}

impl ReplayTask<'_> {
    /// The sources of which earlier epochs may be owed, and that can be asked for them.
    pub(super) fn unsettled(&self) -> Vec<(Arc<Source>, Owed)> {
        let with_owed = |source: Arc<Source>| {
            let owed = self.account.of(&source.node)?;
            let linked_at = || self.mesh?.linked_at(&source);
            let is_open = match owed.time() {
                Some(time) => linked_at().is_none_or(|linked_at| linked_at >= time),
                None => owed.epoch() < source.epoch,
            };
            let can_ask = self.gives_up || !self.account.untold.contains(&source.node);
            (is_open && can_ask).then_some((source, owed))
        };
        self.current_sources().into_iter().filter_map(with_owed).collect()
    }

    /// Finds the epoch in which each source begins, and reports the owed epochs before it.
    pub(super) async fn settle_epochs(&mut self) -> Result<(), Unsubscribed> {
        let unsettled = self.unsettled();
        let histories = self.ask_for_histories(&unsettled).await;
        let mut lost = Vec::new();
        for (source, owed) in unsettled {
            self.account.add(&source.node, owed);
            self.note_uncopied(&source, owed);
            let epochs = match histories.get(&source.node) {
                Some(history) => self.owed_in_history(&source, owed, history),
                None if self.awaits_history(&source.node) => continue,
                None if self.mesh.is_none() && !self.is_on_disk() => self.owed_without_mesh(&source, owed),
                None => self.owed_as_known_here(&source.node, owed),
            };
            lost.push((source, epochs));
        }
        self.open_earlier_epochs().await;
        for (source, mut epochs) in lost {
            let begin = self.positions.of(&source).map_or(source.epoch, |start| start.epoch);
            let later = epochs.split_off(&begin);
            if self.history.is_read && !self.is_on_disk() {
                self.history
                    .unread
                    .entry(source.node.clone())
                    .or_default()
                    .extend(later);
            }
            self.report_epochs(&source.node, epochs, GapCause::Restarted).await?;
            if !self.account.untold.contains(&source.node) {
                self.account.settle(&source.node, source.epoch);
            }
        }
        Ok(())
    }

    /// Whether the messages of a node wait until it has named its earlier epochs. On disk they do not: there may be copies.
    pub(super) fn awaits_history(&self, node: &NodeId) -> bool {
        self.account.untold.contains(node) && !self.is_on_disk()
    }

    async fn ask_for_histories(&mut self, sources: &[(Arc<Source>, Owed)]) -> BTreeMap<NodeId, History> {
        let Some(mesh) = self.mesh_for_programs() else {
            return BTreeMap::new();
        };
        let asked = sources
            .iter()
            .filter(|(source, owed)| *owed != Owed::Retained && self.newest_copied(source).is_none());
        let asked: Vec<NodeId> = asked.map(|(source, _)| source.node.clone()).collect();
        self.account.untold.retain(|node| !asked.contains(node));
        let (histories, missing) = mesh.histories(self.instance, asked).await;
        for (node, reason) in missing {
            // Earlier releases tell no history.
            if reason != NoAnswer::Refused && !self.gives_up {
                self.account.untold.insert(node);
            }
        }
        histories
    }

    /// The earlier epochs of a source that are lost unless they can be read. Has them read if no token names the node.
    fn owed_in_history(&mut self, source: &Arc<Source>, owed: Owed, history: &History) -> BTreeSet<Epoch> {
        let (moment, since) = match owed.time() {
            Some(time) => match history.timeline.locate(self.broker.timestamp().since(time)) {
                Some(Located::BeforeEpoch(by_its_clock)) => {
                    (begun_at(by_its_clock), owed.since().min(Some(by_its_clock)))
                }
                _ => return BTreeSet::new(),
            },
            None => (owed.epoch(), None),
        };
        let past = self.past_of(&source.node);
        let was_over = |epoch| (past.as_ref()).is_some_and(|past| past.source.epoch == epoch && !owed.includes(past));
        let earlier = || history.earlier.iter().copied();
        let running = earlier().rfind(|epoch| *epoch <= moment).filter(|epoch| match owed {
            Owed::From(first) => *epoch == first,
            Owed::Unplaced(_) => true,
            _ => !was_over(*epoch),
        });
        if let Owed::Unnamed(_) = owed
            && !self.begun.iter().any(|begun| begun.node == source.node)
        {
            // On disk, a token leaves out only nodes that are long gone: their last epoch may have been delivered.
            let is_old = |epoch| {
                owed.time()
                    .is_some_and(|time| self.history.survey.ends_before(&source.node, epoch, time))
            };
            let first = running
                .filter(|epoch| !self.is_on_disk() && !is_old(*epoch))
                .unwrap_or(moment.next());
            let usual = self.positions.of(source).filter(|_| self.is_on_disk());
            let first = first.min(usual.map_or(source.epoch, |start| start.epoch));
            self.positions.set(source, Start::of_epoch(first));
        }
        let mut epochs = self.seen_epochs(&source.node, owed);
        // A disk has nothing of an epoch without messages.
        let has_all = history.is_stored && !history.is_kept;
        if !has_all {
            epochs.extend(earlier().filter(|epoch| *epoch > moment));
        }
        // A node that has lost its data directory has forgotten its epochs.
        let known = self.mesh.map(|mesh| mesh.epochs_before(&source.node, source.epoch));
        let known = owed.among(known.unwrap_or_default().iter(), source.epoch);
        epochs.extend(known.into_iter().filter(|epoch| !history.earlier.contains(epoch)));
        let is_passed_over = matches!(owed, Owed::Unplaced(_) | Owed::Unnamed(_));
        epochs.extend(running.filter(|_| !has_all || is_passed_over));
        if let Some(past) = past.filter(|past| owed.includes(past)) {
            let is_remembered = history.earlier.contains(&past.source.epoch);
            let is_searched = matches!(owed, Owed::Since(_)) || self.extent_of(&past).0 == 0;
            epochs.extend(Some(past.source.epoch).filter(|_| !(has_all && is_remembered && is_searched)));
        }
        epochs.retain(|epoch| !history.continued.contains(epoch));
        let ends = history.ends.iter().copied();
        self.account.learn_ends(&source.node, ends, since, &mut epochs);
        epochs
    }

    /// The owed earlier epochs of this node, which has no mesh, in an instance in memory.
    fn owed_without_mesh(&mut self, own: &Source, owed: Owed) -> BTreeSet<Epoch> {
        let mut epochs = self.seen_epochs(&own.node, owed);
        epochs.extend(owed.among(EndedEpochs::of(self.broker), own.epoch));
        let ends = self.broker.earlier_ends(self.instance);
        self.account.learn_ends(&own.node, ends, owed.since(), &mut epochs);
        epochs
    }

    /// The owed epochs of a node that are over, as far as this node and the subscriber know them.
    pub(super) fn owed_as_known_here(&self, node: &NodeId, owed: Owed) -> BTreeSet<Epoch> {
        let mut epochs = self.seen_epochs(node, owed);
        if let Owed::Unplaced(epoch) = owed {
            epochs.insert(epoch);
        }
        if let Some(past) = self.past_of(node).filter(|past| owed.includes(past)) {
            let may_be_lost = self.broker.catches_up() && owed != Owed::Retained && !self.is_on_disk();
            epochs.extend(Some(past.source.epoch).filter(|_| may_be_lost || self.extent_of(&past).0 > 0));
        }
        epochs
    }

    /// The owed epochs of a node in which the subscriber has a position.
    fn seen_epochs(&self, node: &NodeId, owed: Owed) -> BTreeSet<Epoch> {
        // Seq 0 may stand for an epoch that has never existed: the first that is wanted.
        let seen = self.account.seen.iter();
        let seen = seen.filter(|(source, seq)| source.node == *node && source.epoch >= owed.epoch() && *seq > 0);
        seen.map(|(source, _)| source.epoch).collect()
    }

    /// Reports the rest of each epoch: as a gap as far as this node knows its messages, and then its end.
    pub(super) async fn report_epochs(
        &mut self,
        node: &NodeId,
        epochs: BTreeSet<Epoch>,
        cause: GapCause,
    ) -> Result<(), Unsubscribed> {
        for epoch in epochs {
            let node = node.clone();
            let source = Arc::new(Source { node, epoch });
            if self.account.ended.contains(&source) {
                continue;
            }
            let seen = last_seq(&self.account.seen, &source).unwrap_or(0);
            let (last, is_whole) = self.known_end(&source);
            if seen < last {
                let gap = Gap::up_to(source.clone(), self.instance, seen + 1, last, cause);
                self.deliver(Delivery::Gap(gap)).await?;
            }
            if last > 0 || !is_whole {
                self.deliver(self.ended(source, last.max(seen), !is_whole)).await?;
            }
        }
        Ok(())
    }

    /// The last seq that this node has seen or was told of a feed that is over, and whether that is its end.
    pub(super) fn known_end(&self, source: &Arc<Source>) -> (u64, bool) {
        let past = self.past_of(&source.node).filter(|past| past.source == *source);
        match (self.account.last_seqs.get(&**source), past) {
            (Some(last), _) => (*last, true),
            (None, Some(past)) => self.extent_of(&past),
            (None, None) => (self.mesh.map_or(0, |mesh| mesh.last_seen(source, self.instance)), false),
        }
    }

    /// The last epoch of a node whose end this node has seen.
    pub(super) fn past_of(&self, node: &NodeId) -> Option<PastEpoch> {
        self.mesh?.shared.sources.past_epoch(node)
    }

    /// The last seq that this node knows of a feed, and whether that is its end. Without interest, it knows neither.
    pub(super) fn extent_of(&self, past: &PastEpoch) -> (u64, bool) {
        let index = self.instance.index();
        let extent = past.last.get(index).copied().zip(past.is_whole.get(index).copied());
        extent.unwrap_or_default()
    }
}
