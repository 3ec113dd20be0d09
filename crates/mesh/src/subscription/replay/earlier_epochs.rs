//! Earlier epochs: which of their feeds are read, and what is reported if reading fails.

use std::sync::Arc;

use bellwether_broker::{Delivery, EpochEnded, Gap, GapCause};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{NodeId, Source};
use bellwether_protocol::replay::ReplayStart;

use super::lost_epochs::Owed;
use super::positions::Start;
use super::{ReplayTask, Unsubscribed};
use crate::subscription::FeedPosition;

impl ReplayTask<'_> {
    /// Continues from the position of an earlier subscription, and reports epochs that have ended since.
    pub(super) async fn resume(&mut self, mut positions: Vec<(Arc<Source>, u64)>) -> Result<(), Unsubscribed> {
        positions.sort_by_key(|(source, _)| source.epoch);
        let current_sources = self.current_sources();
        for (source, seq) in positions {
            let owed = match seq {
                FeedPosition::LIVE if self.broker.catches_up() => Owed::Unplaced(source.epoch),
                FeedPosition::LIVE => Owed::From(source.epoch.next()),
                _ => {
                    self.account.seen.push((source.clone(), seq));
                    Owed::From(source.epoch)
                }
            };
            self.account.add(&source.node, owed);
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
                    self.unplaced.remove(&source.node);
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
        self.settle_epochs().await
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
            let Some(start) = start.filter(|_| !self.awaits_history(&source.node)) else {
                continue;
            };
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
    pub(super) fn is_on_disk(&self) -> bool {
        self.broker.store(self.instance).is_some()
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
            let has_begun = self.begun.iter().any(is_reading);
            let node = source.node.clone();
            self.account.seen.push((Arc::new(Source { node, epoch }), first - 1));
            let mut epochs = self.owed_as_known_here(&source.node, Owed::From(epoch));
            epochs.extend(has_begun.then_some(epoch));
            epochs.retain(|epoch| *epoch < source.epoch);
            self.report_epochs(&source.node, epochs, GapCause::Unreachable).await?;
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
}
