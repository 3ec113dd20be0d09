//! One round of a replay: reads the feeds of all sources, and merges them by time.

use std::collections::VecDeque;
use std::sync::Arc;

use bellwether_broker::{Delivery, Gap, GapCause};
use bellwether_message::{NodeId, Source};
use bellwether_protocol::replay::{ReplayCursor, Searched};

use super::after_message::Undated;
use super::feed::{Feed, Parts};
use super::positions::Start;
use super::{ReplayTask, Unsubscribed};
use crate::mesh::Mesh;
use crate::replay::{LocalFeed, ReplayError, Replays};
use crate::subscription::FeedPosition;

/// The destination of the messages of a round.
pub(super) enum Sink {
    Deliver,
    /// Keeps only the last N messages.
    KeepLast(usize, VecDeque<Delivery>),
}

impl ReplayTask<'_> {
    /// Asks every source for the messages from its position up to `through`; `None` skips a source.
    pub(super) async fn round(
        &mut self,
        through: impl Fn(&Arc<Source>) -> Option<u64>,
        sink: &mut Sink,
    ) -> Result<(), Unsubscribed> {
        self.follow_restarts().await?;
        if !self.unsettled().is_empty() {
            self.settle_epochs().await?;
        }
        self.await_absent_members();
        let mut feeds = self.open_copies();
        for source in self.current_sources() {
            let Some(start) = self.positions.of(&source) else {
                continue;
            };
            match through(&source) {
                _ if self.history.reads_copies_of(&source.node) => {}
                _ if self.awaits_history(&source.node) => self.on_silent(&source.node),
                // Everything up to `through` was read already.
                Some(through) if start.is_after(&source, through) => self.on_read(&source.node),
                // A node that has not answered would hold up the others once more.
                Some(_) if self.unanswered.contains(&source.node) => {}
                Some(through) => feeds.extend(self.take_feed(&source, start, through).await),
                // It was read to its end, and has no live messages.
                None if self.newest_copied(&source).is_some() => {}
                // The source has not confirmed the subscription, so it is unknown where its live messages begin.
                None => self.on_silent(&source.node),
            }
        }
        loop {
            for feed in &mut feeds {
                let limit = through(&feed.source).unwrap_or(u64::MAX);
                self.fill(feed, limit).await?;
            }
            let next = feeds
                .iter_mut()
                .filter(|feed| !feed.ready.is_empty())
                .min_by_key(|feed| feed.next_time());
            let Some(delivery) = next.and_then(Feed::pop) else {
                break;
            };
            if !self.matches(&delivery) {
                continue;
            }
            match sink {
                Sink::Deliver => self.deliver(delivery).await?,
                Sink::KeepLast(count, kept) => {
                    if matches!(delivery, Delivery::Message(_)) {
                        kept.push_back(delivery);
                    }
                    if kept.len() > *count {
                        kept.pop_front();
                    }
                }
            }
        }
        for gap in self.undated.as_mut().map(Undated::take_gaps).unwrap_or_default() {
            self.send(Delivery::Gap(gap)).await?;
        }
        self.leave_copies(&mut feeds).await?;
        for feed in feeds {
            if !feed.has_failed
                && let Some(position) = feed.position()
            {
                if !feed.is_over {
                    self.positions.set(&feed.source, position);
                }
                // A source that failed in an earlier round has now sent all since.
                self.on_read(&feed.source.node);
            }
        }
        Ok(())
    }

    /// Reports the ends of epochs that nodes have left since the last round, and continues with the next ones.
    async fn follow_restarts(&mut self) -> Result<(), Unsubscribed> {
        let mut sources = self.current_sources();
        sources.retain(|source| self.newest_copied(source).is_none());
        let restarted = sources
            .iter()
            .filter_map(|source| match self.unplaced.get(&source.node) {
                Some(&epoch) if epoch < source.epoch => {
                    let node = source.node.clone();
                    Some((Arc::new(Source { node, epoch }), FeedPosition::LIVE))
                }
                _ => self.positions.before_restart(source),
            });
        match restarted.collect::<Vec<_>>() {
            restarted if restarted.is_empty() => Ok(()),
            restarted => self.resume(restarted).await,
        }
    }

    /// Records that a node has not answered completely, and why.
    pub(super) fn on_unanswered(&mut self, node: &NodeId, err: &ReplayError) {
        self.on_silent(node);
        if matches!(err, ReplayError::Silent) {
            self.unanswered.insert(node.clone());
        }
    }

    pub(super) fn on_read(&mut self, node: &NodeId) {
        self.incomplete.remove(node);
        self.silent.remove(node);
    }

    /// The feed of a source, which may have been opened before the first round.
    async fn take_feed(&mut self, source: &Arc<Source>, start: Start, through: u64) -> Option<Feed> {
        let opened = self.opened.iter().position(|opened| opened.source == *source);
        match opened {
            Some(opened) => Some(self.opened.swap_remove(opened)),
            None => self.open_feed(source, start, through).await,
        }
    }

    /// Fills the feed with deliveries, unless everything was read. After the last message of an earlier epoch follow
    /// its end and the next epoch.
    async fn fill(&mut self, feed: &mut Feed, through: u64) -> Result<(), Unsubscribed> {
        while feed.ready.is_empty() && !feed.has_failed && !feed.is_over {
            if feed.is_complete
                && let Some(start) = self.start_after_pieces(feed)
            {
                self.positions.set(&feed.source, start);
                let Some(rest) = self.open_at_source(&feed.source, start, through).await else {
                    break;
                };
                feed.continue_with(rest);
            } else if feed.is_complete {
                let Some(past) = feed.past() else { break };
                let start = Start::of_epoch(past.epoch.next());
                self.positions.set(&feed.source, start);
                let Some(next) = self.open_feed(&feed.source, start, through).await else {
                    feed.is_over = true;
                    break;
                };
                feed.continue_with(next);
            }
            let read = feed.read().await;
            if let Some(reading) = feed.reading.clone() {
                self.report_skipped(reading).await?;
            }
            if let Err(err) = read {
                tracing::debug!(node = %feed.source.node, err = &err as &dyn std::error::Error, "a replay ended early");
                feed.has_failed = true;
                self.begun.extend(feed.past());
                // A feed that has not advanced keeps its start, which may be a time.
                if let Some(position) = feed.position() {
                    self.positions.set(&feed.source, position);
                }
                match self.gives_up || !err.may_pass() {
                    true => self.on_failed_source(&feed.source, through).await?,
                    false => self.on_unanswered(&feed.source.node, &err),
                }
            } else if self.unplaced.remove(&feed.source.node).is_some() {
                let first = feed
                    .ready
                    .front()
                    .and_then(Delivery::extent)
                    .map(|(_, first, _)| first - 1);
                if let Some(last @ 1..) = first.or(feed.seen) {
                    let gap = Gap::up_to(feed.source.clone(), self.instance, 1, last, GapCause::Unreachable);
                    feed.ready.push_front(Delivery::Gap(gap));
                }
            } else if feed.is_complete
                && let Some(past) = feed.past()
            {
                self.add_unwritten(feed, &past);
                let (last_seq, is_cut) = (feed.seen.unwrap_or_default(), feed.is_cut);
                if is_cut {
                    self.cut.push((past.clone(), last_seq));
                }
                feed.ready.push_back(self.ended(past, last_seq, is_cut));
            }
        }
        Ok(())
    }

    /// Starts to read the first feed that the source has from `start` on. `None` if a node is gone, and there is no
    /// copy of anything from there on. Borrows exclusively, since open feeds cannot be shared between threads.
    pub(super) async fn open_feed(&mut self, source: &Arc<Source>, start: Start, through: u64) -> Option<Feed> {
        if self.newest_copied(source).is_some_and(|newest| newest < start.epoch) {
            return None;
        }
        let pieces = self.open_pieces(source, start, through);
        if pieces.is_some() || self.history.reads_copies_of(&source.node) {
            return pieces;
        }
        self.open_at_source(source, start, through).await
    }

    /// Like [`open_feed`](Self::open_feed), without the pieces of history that other nodes have.
    async fn open_at_source(&mut self, source: &Arc<Source>, start: Start, through: u64) -> Option<Feed> {
        let reads_history = self.history.is_read && !self.is_on_disk();
        let (instance, start) = (self.instance, (start.epoch, start.at));
        let query = self.query();
        let replay = |mesh: &Mesh| {
            let mesh = mesh.replaying(if reads_history {
                Replays::WithHistory
            } else {
                Replays::Retained
            });
            let replay = mesh.replay(source, instance, (&self.patterns, query.as_ref()), start, through);
            Feed::new(source, Parts::Peer(replay))
        };
        if source != self.broker.source() {
            return self.mesh.map(replay);
        }
        // Messages that this node's disk lacks are read from copies until they are back.
        if let Some(mesh) = self.mesh
            && mesh.lacks(instance, start).await
        {
            let mut copied = replay(mesh);
            if copied.begun().await.is_ok() {
                return Some(copied);
            }
        }
        let patterns = self.patterns.clone();
        let broker = self.broker.reading_history(reads_history);
        let opened = LocalFeed::open(&broker, instance, move |broker, is_awaited| {
            let open = |start| ReplayCursor::new(broker, instance, &patterns, start, through, is_awaited);
            ReplayCursor::search(query.as_ref(), Searched::Own(broker), start, is_awaited, open)
        });
        opened.await.map(|feed| Feed::new(source, Parts::Own(feed)))
    }
}
