//! The positions from which the feeds of each source are read in the next round.

use std::sync::Arc;

use bellwether_message::{Epoch, NodeId, Source, Timestamp};
use bellwether_protocol::replay::ReplayStart;

/// The position from which the feeds of a source are read: the first epoch wanted, and the place in its feed. Later
/// feeds are read from their first message.
#[derive(Debug, Clone, Copy)]
pub(super) struct Start {
    pub(super) epoch: Epoch,
    pub(super) at: ReplayStart,
}

impl Start {
    /// This place in the first epoch that has any messages.
    pub(super) fn in_any_epoch(at: ReplayStart) -> Self {
        Self { epoch: Epoch(0), at }
    }

    /// The first message of an epoch.
    pub(super) fn of_epoch(epoch: Epoch) -> Self {
        Self {
            epoch,
            at: ReplayStart::Seq(1),
        }
    }

    /// The message after `seq` in the feed of a source.
    pub(super) fn after(source: &Source, seq: u64) -> Self {
        Self {
            epoch: source.epoch,
            at: ReplayStart::Seq(seq.saturating_add(1)),
        }
    }

    /// Whether this is after the message `through` of the source's present epoch.
    pub(super) fn is_after(&self, source: &Source, through: u64) -> bool {
        self.epoch == source.epoch && matches!(self.at, ReplayStart::Seq(seq) if seq > through)
    }
}

/// The start of the next round for each source; `None`: new messages only.
#[derive(Default)]
pub(super) struct Positions {
    known: Vec<(Arc<Source>, Option<Start>)>,
    /// For sources without a start of their own.
    pub(super) default: Option<Start>,
}

impl Positions {
    /// The start of the next round for a source. A default that is newer than the source means its present epoch.
    pub(super) fn of(&self, source: &Arc<Source>) -> Option<Start> {
        let exact = self.known.iter().find(|(known, _)| known == source);
        // A node that has come back, or was started again, continues where it was read before.
        let known = exact.or_else(|| self.known.iter().rfind(|(known, _)| known.node == source.node));
        let start = known.map_or(self.default, |(_, start)| *start);
        start.map(|start| Start {
            epoch: start.epoch.min(source.epoch),
            at: start.at,
        })
    }

    /// The start of the next round for a node that has one of its own, in whatever epoch it comes back.
    pub(super) fn of_node(&self, node: &NodeId) -> Option<Start> {
        let (_, start) = self.known.iter().rfind(|(known, _)| known.node == *node)?;
        *start
    }

    /// The last message that was read of an earlier epoch, if the source was started again since.
    pub(super) fn before_restart(&self, source: &Arc<Source>) -> Option<(Arc<Source>, u64)> {
        let is_new = !self.contains(source);
        let start = self
            .of_node(&source.node)
            .filter(|start| is_new && start.epoch < source.epoch)?;
        let ReplayStart::Seq(next) = start.at else { return None };
        let (node, epoch) = (source.node.clone(), start.epoch);
        Some((Arc::new(Source { node, epoch }), next - 1))
    }

    pub(super) fn set(&mut self, source: &Arc<Source>, start: impl Into<Option<Start>>) {
        match self.known.iter_mut().find(|(known, _)| known == source) {
            Some((_, known)) => *known = start.into(),
            None => self.known.push((source.clone(), start.into())),
        }
    }

    /// Sets the start of a node, in place of the starts of all its epochs.
    pub(super) fn replace(&mut self, source: &Arc<Source>, start: Start) {
        self.known.retain(|(known, _)| known.node != source.node);
        self.set(source, start);
    }

    /// Moves the starts that are an earlier time to this time.
    pub(super) fn postpone_to(&mut self, time: Timestamp) {
        let known = self.known.iter_mut().map(|(_, start)| start);
        for start in known.chain([&mut self.default]).flatten() {
            if let ReplayStart::Time(from) = &mut start.at {
                *from = time.as_millis().max(*from);
            }
        }
    }

    /// Whether a source has a start of its own.
    pub(super) fn contains(&self, source: &Arc<Source>) -> bool {
        self.known.iter().any(|(known, _)| known == source)
    }

    /// The sources that were read up to their present epoch, each with the place where that is read on.
    pub(super) fn in_present_epoch(&self) -> impl Iterator<Item = (&Arc<Source>, ReplayStart)> {
        self.known.iter().filter_map(|(source, start)| {
            let start = start.filter(|start| start.epoch == source.epoch)?;
            Some((source, start.at))
        })
    }
}
