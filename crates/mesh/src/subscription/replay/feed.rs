//! The feeds of one source while they are read, from this node or from peers.

use std::collections::VecDeque;
use std::sync::Arc;

use bellwether_broker::Delivery;
use bellwether_message::{Source, Timestamp};

use super::positions::Start;
use crate::history::PieceReader;
use crate::replay::{LocalFeed, Replay, ReplayError};

/// The feeds of one source during a round, one after the other.
pub(super) struct Feed {
    /// The source in its present epoch.
    pub(super) source: Arc<Source>,
    parts: Parts,
    /// Writer of the feed that is read: the source, in its present epoch or an earlier one. `None` until its node has
    /// begun to answer.
    pub(super) reading: Option<Arc<Source>>,
    /// The last seq that was read or reported as missing; `None` if nothing was read.
    pub(super) seen: Option<u64>,
    pub(super) ready: VecDeque<Delivery>,
    pub(super) is_complete: bool,
    /// Whether the feed may have had more messages at its end, which are lost.
    pub(super) is_cut: bool,
    pub(super) has_failed: bool,
    /// No feed follows the feed that was read.
    pub(super) is_over: bool,
    /// The latest timestamp so far. A clock that was set back must not change the order of the feed.
    time: Timestamp,
}

/// The parts of a feed, as they are read.
pub(super) enum Parts {
    /// From this node's own feed.
    Own(Box<LocalFeed>),
    /// From the answer of a peer.
    Peer(Replay),
    /// From the pieces of a history.
    Pieces(Box<PieceReader>),
}

impl Feed {
    pub(super) fn new(source: &Arc<Source>, parts: Parts) -> Self {
        Self {
            source: source.clone(),
            reading: match &parts {
                Parts::Own(feed) => Some(feed.cursor.source().clone()),
                Parts::Peer(_) => None,
                Parts::Pieces(pieces) => Some(pieces.source.clone()),
            },
            parts,
            seen: None,
            ready: VecDeque::new(),
            is_complete: false,
            is_cut: false,
            has_failed: false,
            is_over: false,
            time: Timestamp::from_millis(i64::MIN),
        }
    }

    /// Continues with the feed of a later epoch.
    pub(super) fn continue_with(&mut self, next: Self) {
        *self = Self {
            time: self.time,
            ..next
        };
    }

    pub(super) fn is_from_pieces(&self) -> bool {
        matches!(self.parts, Parts::Pieces(_))
    }

    /// Waits until it is known which feed is read.
    pub(super) async fn begun(&mut self) -> Result<(), ReplayError> {
        match self.reading {
            Some(_) => Ok(()),
            None => self.read_part().await,
        }
    }

    /// Fills `ready`, unless the feed was read to its end.
    pub(super) async fn read(&mut self) -> Result<(), ReplayError> {
        while self.ready.is_empty() && !self.is_complete {
            self.read_part().await?;
        }
        Ok(())
    }

    async fn read_part(&mut self) -> Result<(), ReplayError> {
        let part = match &mut self.parts {
            Parts::Own(feed) => {
                let part = feed.read().await;
                tokio::task::yield_now().await;
                part
            }
            Parts::Pieces(pieces) => pieces.read().await,
            // Without a sender, the node is stopping.
            Parts::Peer(parts) => parts.recv().await.unwrap_or(Err(ReplayError::NotLinked))?,
        };
        self.reading = Some(part.source);
        self.seen = part.seen.or(self.seen);
        self.ready = part.deliveries;
        (self.is_complete, self.is_cut) = (part.is_last, part.is_cut);
        Ok(())
    }

    /// Timestamp by which the next delivery is merged; gaps and ends go first.
    pub(super) fn next_time(&self) -> Timestamp {
        match self.ready.front() {
            Some(Delivery::Message(envelope)) => self.time.max(envelope.timestamp()),
            _ => Timestamp::from_millis(i64::MIN),
        }
    }

    pub(super) fn pop(&mut self) -> Option<Delivery> {
        self.time = self.next_time().max(self.time);
        self.ready.pop_front()
    }

    /// The position to continue from; `None` if nothing was read.
    pub(super) fn position(&self) -> Option<Start> {
        Some(Start::after(self.reading.as_ref()?, self.seen?))
    }

    /// Writer of the feed that is read, if that is an earlier epoch.
    pub(super) fn past(&self) -> Option<Arc<Source>> {
        let reading = self.reading.as_ref()?;
        (reading.epoch < self.source.epoch).then(|| reading.clone())
    }
}
