//! Earlier epochs: which of their feeds are read, and which messages and ends are reported instead.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use bellwether_broker::{Delivery, EpochEnded, Gap, GapCause};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{NodeId, Source, Timestamp};
use bellwether_protocol::replay::ReplayStart;
use bellwether_protocol::upstream::PastEpoch;

use super::positions::Start;
use super::{ReplayTask, Unsubscribed};
use crate::mesh::Mesh;
use crate::subscription::FeedPosition;

impl ReplayTask<'_> {
    /// Continues from the position of an earlier subscription, and reports epochs that have ended since.
    pub(super) async fn resume(&mut self, mut positions: Vec<(Arc<Source>, u64)>) -> Result<(), Unsubscribed> {
        positions.sort_by_key(|(source, _)| source.epoch);
        let delivered = positions.clone();
        // Of an epoch that began after the delivered one, everything is missing.
        let seen = |source: &Source| {
            let exact = delivered.iter().find(|(known, _)| **known == *source);
            let is_older = |(known, _): &(Arc<Source>, u64)| known.node == source.node && known.epoch < source.epoch;
            let exact = exact.map(|(_, seq)| *seq);
            exact.or_else(|| delivered.iter().any(is_older).then_some(0))
        };
        let (current_sources, past) = (self.current_sources(), self.past());
        let index = self.instance.index();
        let mut restarted = Vec::new();
        for (source, seq) in positions {
            let current = current_sources.iter().find(|current| current.node == source.node);
            let is_older_copy =
                |current: &&Arc<Source>| self.newest_copied(current).is_some_and(|newest| newest < source.epoch);
            match current {
                // The copies know less than the subscriber, who misses nothing of the epochs before.
                Some(current) if is_older_copy(&current) && seq == 0 => {
                    self.positions.set(current, Start::of_epoch(source.epoch));
                }
                Some(current) if **current == *source => {
                    // Of two epochs of a node on disk the older one counts: the other follows it.
                    if !self.is_on_disk() || !self.positions.contains(current) {
                        let start = self.start_after(&source, seq);
                        self.positions.set(current, start);
                    }
                }
                Some(current) if current.epoch > source.epoch && !is_older_copy(&current) => {
                    let start = match seq {
                        FeedPosition::LIVE => Start::of_epoch(source.epoch.next()),
                        seq => Start::after(&source, seq),
                    };
                    if !self.positions.contains(current) {
                        self.positions.set(current, start);
                    }
                    restarted.push((current.clone(), source, seq));
                }
                // Not linked yet, or no longer.
                _ if seq == FeedPosition::LIVE && !self.broker.catches_up() => {
                    self.incomplete.insert(source.node.clone());
                }
                _ => {
                    if !self.is_on_disk() || self.positions.of_node(&source.node).is_none() {
                        let start = self.start_after(&source, seq);
                        self.positions.set(&source, start);
                    }
                    self.on_silent(&source.node);
                }
            }
        }
        self.open_earlier_epochs().await;
        self.report_past_epochs(GapCause::Restarted, None, seen).await?;
        let mut unlinked = match self.mesh.filter(|_| self.broker.catches_up() && !self.is_on_disk()) {
            Some(mesh) if !restarted.is_empty() => {
                let nodes = restarted.iter().map(|(current, ..)| current.node.clone());
                mesh.earlier_epochs(self.instance, nodes.collect()).await
            }
            _ => BTreeMap::new(),
        };
        for (current, source, seq) in restarted {
            let begin = self.positions.of(&current).map_or(current.epoch, |start| start.epoch);
            let is_read = begin <= source.epoch;
            // Of a feed without interest here, this node knows only that it has ended.
            let is_known =
                |past: &PastEpoch| *past.source == *source && past.last.get(index).is_some_and(|last| *last > 0);
            let is_reported = begin == current.epoch && past.iter().any(is_known);
            if !is_read && !is_reported && seq != FeedPosition::LIVE && seq > 0 {
                self.deliver(self.ended(source.clone(), seq, true)).await?;
            }
            self.unplaced.remove(&source.node);
            if seq == FeedPosition::LIVE && self.broker.catches_up() {
                self.deliver(self.ended(source.clone(), 0, true)).await?;
            }
            // Of epochs in between that were never linked with this node, only their node knows.
            for epoch in unlinked.remove(&source.node).unwrap_or_default() {
                let node = source.node.clone();
                let between = Arc::new(Source { node, epoch });
                if source.epoch < epoch && epoch < begin && !past.iter().any(|past| past.source == between) {
                    self.deliver(self.ended(between, 0, true)).await?;
                }
            }
        }
        Ok(())
    }

    /// Where a feed continues after the position of an earlier subscription. `None`: with its live messages.
    fn start_after(&mut self, source: &Source, seq: u64) -> Option<Start> {
        if seq != FeedPosition::LIVE {
            return Some(Start::after(source, seq));
        }
        self.broker.catches_up().then(|| {
            self.unplaced.insert(source.node.clone(), source.epoch);
            let (epoch, at) = (source.epoch, ReplayStart::Time(self.broker.timestamp().as_millis()));
            Start { epoch, at }
        })
    }

    /// Opens the feeds of all sources that may begin in an earlier epoch, to find out in which one they do. Afterwards
    /// a source starts in an earlier epoch only if that is still to be read.
    pub(super) async fn open_earlier_epochs(&mut self) {
        let mut opened = Vec::new();
        for source in self.current_sources() {
            let start = self.positions.of(&source).filter(|start| start.epoch < source.epoch);
            let Some(start) = start else { continue };
            if let Some(feed) = self.open_feed(&source, start, u64::MAX).await {
                opened.push((start, feed));
            }
        }
        for (start, mut feed) in opened {
            let begun = feed.begun().await;
            if let Err(err) = &begun {
                self.on_unanswered(&feed.source.node, err);
            }
            let epoch = match (begun, &feed.reading) {
                (Ok(()), Some(reading)) => {
                    self.begun.push(reading.clone());
                    reading.epoch
                }
                // It may have earlier epochs, and is asked again in later rounds.
                _ if self.is_on_disk() => start.epoch,
                _ => feed.source.epoch,
            };
            let at = match start.at {
                ReplayStart::Seq(_) if epoch != start.epoch => ReplayStart::Seq(1),
                at => at,
            };
            self.positions.set(&feed.source, Start { epoch, at });
            // If another node has restarted before the first round, this feed was opened before. A later round would
            // take that feed, and deliver its messages again.
            self.opened.retain(|earlier| earlier.source != feed.source);
            self.opened.push(feed);
        }
    }

    /// Whether the instance is kept on disk, here and therefore by the other nodes too.
    fn is_on_disk(&self) -> bool {
        self.broker.store(self.instance).is_some()
    }

    /// Reports the messages that ended epochs had published after `seen` as gaps. With [`GapCause::Restarted`] they
    /// were lost with the node's memory; nodes of which earlier epochs are still to be read are then left out. So are
    /// epochs that ended before `since`.
    pub(super) async fn report_past_epochs(
        &mut self,
        cause: GapCause,
        since: Option<Timestamp>,
        seen: impl Fn(&Source) -> Option<u64>,
    ) -> Result<(), Unsubscribed> {
        let index = self.instance.index();
        let current_sources = self.current_sources();
        for past in self.past() {
            let (Some(last), Some(is_whole)) = (past.last.get(index).copied(), past.is_whole.get(index).copied())
            else {
                continue;
            };
            let node = &past.source.node;
            // What a node has on disk follows once it is back.
            let is_on_disk = self.positions.has_earlier_epochs(node) || self.is_on_disk() && self.silent.contains(node);
            if cause == GapCause::Restarted && is_on_disk {
                continue;
            }
            let next_epoch = current_sources
                .iter()
                .find(|current| current.node == past.source.node)
                .map(|current| current.epoch);
            // An epoch is at least the time of its start in milliseconds.
            let next_started = next_epoch
                .and_then(|epoch| i64::try_from(epoch.0).ok())
                .map(Timestamp::from_millis);
            let is_older = since.is_some_and(|since| next_started.is_some_and(|next_started| next_started <= since));
            let Some(seen) = seen(&past.source).filter(|seen| *seen != FeedPosition::LIVE && !is_older) else {
                continue;
            };
            if seen < last {
                let gap = Gap::up_to(past.source.clone(), self.instance, seen + 1, last, cause);
                self.deliver(Delivery::Gap(gap)).await?;
            }
            if next_epoch.is_none() {
                // The node has stopped. If it is started again, the next epoch follows.
                self.silent.remove(node);
                self.positions
                    .set(&past.source, Start::of_epoch(past.source.epoch.next()));
            }
            if last > 0 {
                self.deliver(self.ended(past.source, last, !is_whole)).await?;
            }
        }
        Ok(())
    }

    /// Records that a node does not answer. Its messages follow once it is back, unless they are given up.
    pub(super) fn on_silent(&mut self, node: &NodeId) {
        self.incomplete.insert(node.clone());
        if !self.gives_up && !is_planted(Planted::SilentNodeForgotten) {
            self.silent.insert(node.clone());
        }
    }

    /// Handles a source that cannot answer completely. If the missing range is known, it is reported as a gap.
    pub(super) async fn on_failed_source(&mut self, source: &Arc<Source>, through: u64) -> Result<(), Unsubscribed> {
        self.incomplete.insert(source.node.clone());
        self.silent.remove(&source.node);
        if through != u64::MAX && self.unplaced.remove(&source.node).is_some() {
            self.positions.set(source, Start::of_epoch(source.epoch));
        }
        let Some(Start {
            epoch,
            at: ReplayStart::Seq(mut first),
        }) = self.positions.of(source).filter(|_| through != u64::MAX)
        else {
            return Ok(());
        };
        if epoch < source.epoch {
            let is_reading = |known: &Arc<Source>| known.node == source.node && known.epoch == epoch;
            // This node may know nothing of that epoch, for instance because it was restarted since.
            let is_reported = self.past().iter().any(|past| is_reading(&past.source));
            if let Some(reading) = self.begun.iter().find(|begun| is_reading(begun)).cloned()
                && !is_reported
            {
                self.deliver(self.ended(reading, first - 1, true)).await?;
            }
            let seen = |past: &Source| match past.epoch.cmp(&epoch) {
                _ if past.node != source.node => None,
                Ordering::Less => None,
                Ordering::Equal => Some(first - 1),
                Ordering::Greater => Some(0),
            };
            self.report_past_epochs(GapCause::Unreachable, None, seen).await?;
            first = 1;
            self.positions.set(source, Start::of_epoch(source.epoch));
        }
        if first <= through {
            let gap = Gap::up_to(source.clone(), self.instance, first, through, GapCause::Unreachable);
            self.positions.set(source, Start::after(source, through));
            self.deliver(Delivery::Gap(gap)).await?;
        }
        Ok(())
    }

    /// The end of a feed, as it is reported to the subscription.
    pub(super) fn ended(&self, source: Arc<Source>, last_seq: u64, tail_unknown: bool) -> Delivery {
        Delivery::EpochEnded(EpochEnded {
            source,
            instance: self.instance,
            last_seq,
            tail_unknown,
        })
    }

    /// The epochs that are over of the nodes that are read.
    pub(super) fn past(&self) -> Vec<PastEpoch> {
        let mut past = self.mesh.map(Mesh::past_epochs).unwrap_or_default();
        past.retain(|past| self.reads(&past.source.node));
        past
    }
}
