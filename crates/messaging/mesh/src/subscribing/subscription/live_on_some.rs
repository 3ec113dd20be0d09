//! A subscription that is live on the nodes that have answered its replay, and waits for the silent ones.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bellwether_broker::{Delivery, GapCause, Position, Subscription};
use bellwether_message::{NodeId, Source};
use futures_core::Stream;
use tokio::sync::{mpsc, oneshot};

use super::delivered::last_of;
use super::replay::{Item, Paused};

/// The live subscription, and the replay that goes on once the silent nodes are back.
#[derive(Debug)]
pub(super) struct LiveOnSome {
    pub(super) live: Subscription,
    /// Sorted by name.
    pub(super) left_out: Vec<LeftOut>,
    pub(super) replay: mpsc::Receiver<Item>,
    /// Whether the live messages come first in the next poll. They take turns with the replay.
    pub(super) is_turn_of_live: bool,
}

/// A node whose live messages are left out: the replay contains them.
#[derive(Debug)]
pub(super) struct LeftOut {
    pub(super) node: NodeId,
    /// The position by which a resume token asks for its messages, if it may have any.
    pub(super) resume_at: Option<(Arc<Source>, u64)>,
    /// The last message that was left out.
    last: Option<(Arc<Source>, u64)>,
}

/// The next item of a subscription that is live on some nodes.
pub(super) enum Next {
    Live(Delivery),
    Replayed(Delivery),
    /// The replay goes on alone, and needs the live subscription.
    Pause(oneshot::Sender<Paused>),
    /// There are no more live messages.
    Ended,
}

impl LeftOut {
    pub(super) fn new(node: NodeId, resume_at: Option<(Arc<Source>, u64)>) -> Self {
        Self {
            node,
            resume_at,
            last: None,
        }
    }

    /// The last message of a source that was left out.
    pub(super) fn last_of(&self, source: &Arc<Source>) -> Option<u64> {
        let (of, last) = self.last.as_ref()?;
        (of == source).then_some(*last)
    }
}

impl LiveOnSome {
    /// For each known feed that is not left out, the seq from which it is received.
    pub(super) fn positions(&self) -> Vec<Position> {
        let mut positions = self.live.positions();
        let is_left_out = |node: &NodeId| self.left_out.iter().any(|left_out| left_out.node == *node);
        positions.retain(|position| !is_left_out(&position.source.node));
        positions
    }

    /// Waits for the next item.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Next> {
        self.is_turn_of_live = !self.is_turn_of_live;
        let first = match self.is_turn_of_live {
            true => self.poll_live(context),
            false => self.poll_replay(context),
        };
        match first {
            Poll::Pending if self.is_turn_of_live => self.poll_replay(context),
            Poll::Pending => self.poll_live(context),
            ready => ready,
        }
    }

    fn poll_replay(&mut self, context: &mut Context<'_>) -> Poll<Next> {
        match ready!(self.replay.poll_recv(context)) {
            Some(Item::Delivery(delivery, _)) => Poll::Ready(Next::Replayed(delivery)),
            Some(Item::Pause(reply)) => Poll::Ready(Next::Pause(reply)),
            // The node is stopping. The silent nodes stay left out, so that no cursor passes their messages.
            Some(Item::Live(_)) | None => Poll::Pending,
        }
    }

    fn poll_live(&mut self, context: &mut Context<'_>) -> Poll<Next> {
        while let Some(delivery) = ready!(Pin::new(&mut self.live).poll_next(context)) {
            if matches!(&delivery, Delivery::Gap(gap) if gap.cause == GapCause::Disconnected) {
                // The subscription ends here.
                return Poll::Ready(Next::Live(delivery));
            }
            let found = last_of(&delivery).and_then(|(source, last)| {
                let at = self
                    .left_out
                    .binary_search_by(|known| known.node.cmp(&source.node))
                    .ok()?;
                Some((self.left_out.get_mut(at)?, Some((source.clone(), last.seq))))
            });
            match found {
                // The end of an earlier epoch may be reported late.
                Some((left_out, last)) => left_out.last = left_out.last.take().max(last),
                None => return Poll::Ready(Next::Live(delivery)),
            }
        }
        Poll::Ready(Next::Ended)
    }
}
