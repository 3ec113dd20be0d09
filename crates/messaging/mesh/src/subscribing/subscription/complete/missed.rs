//! Reads the messages of one node that a subscription has missed, epoch by epoch.

use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::Delivery;
use bellwether_message::{Epoch, Instance, NodeId, Pattern, Place};
use bellwether_protocol::replay::ReplayStart;
use bellwether_protocol::replay::plan::Availability;
use tokio::time::{Instant, sleep};

use crate::feeds::replay::{Replay, ReplayError, Replays};
use crate::shared::Mesh;
use crate::subscribing::subscription::delivered::last_of;

/// Longest wait for the link to a node whose messages arrive already. The deliveries of all nodes wait meanwhile.
const LINKED_WITHIN: Duration = Duration::from_secs(3);
/// Interval at which the link is looked at meanwhile.
const LINK_POLL: Duration = Duration::from_millis(10);

/// The messages of a node from a start up to a place.
#[derive(Debug)]
pub(super) struct Missed {
    mesh: Mesh,
    subscribed: (Instance, Arc<[Pattern]>),
    pub(super) node: NodeId,
    start: (Epoch, ReplayStart),
    pub(super) through: Place,
    /// The feed that is being read.
    answer: Option<Replay>,
    linked_by: Instant,
}

/// The node has not sent all messages.
pub(super) struct Unanswered {
    /// False if it has left the mesh.
    pub(super) is_member: bool,
}

impl Missed {
    pub(super) fn new(
        mesh: &Mesh,
        subscribed: (Instance, Arc<[Pattern]>),
        node: &NodeId,
        start: (Epoch, ReplayStart),
        through: Place,
    ) -> Self {
        Self {
            mesh: mesh.clone(),
            subscribed,
            node: node.clone(),
            start,
            through,
            answer: None,
            linked_by: Instant::now() + LINKED_WITHIN,
        }
    }

    /// Whether the node can be asked now.
    pub(super) fn can_ask(&self) -> bool {
        self.availability() == Availability::Arriving { is_linked: true }
    }

    /// Returns the next messages and gaps; `None` after the last. Cancel safe.
    pub(super) async fn read(&mut self) -> Result<Option<Vec<Delivery>>, Unanswered> {
        let next = match self.start {
            (epoch, ReplayStart::Seq(seq)) => Place { epoch, seq },
            (epoch, _) => Place::of_epoch(epoch),
        };
        if next > self.through {
            return Ok(None);
        }
        let answer = match &mut self.answer {
            Some(answer) => answer,
            None => {
                let answer = self.request().await?;
                self.answer.insert(answer)
            }
        };
        let part = answer.recv().await.unwrap_or(Err(ReplayError::NotLinked));
        let part = part.map_err(|err| {
            tracing::debug!(node = %self.node, err = &err as &dyn std::error::Error, "missed messages cannot be read");
            self.unanswered()
        })?;
        let epoch = part.source.epoch;
        if part.is_last || Place::of_epoch(epoch) > self.through {
            (self.start, self.answer) = ((epoch.next(), ReplayStart::Seq(1)), None);
        } else if let Some(seen) = part.seen {
            self.start = (epoch, ReplayStart::Seq(seen.saturating_add(1)));
        }
        let is_wanted = |delivery: &Delivery| match delivery {
            // A node may send more than was asked for.
            Delivery::Message(message) => {
                let mut patterns = self.subscribed.1.iter();
                Place::of(message) <= self.through && patterns.any(|pattern| pattern.receives(message.topic()))
            }
            other => last_of(other).is_some_and(|(_, last)| last <= self.through),
        };
        Ok(Some(part.deliveries.into_iter().filter(is_wanted).collect()))
    }

    /// Requests the next feed from the present epoch of the node, once there is a link to it.
    async fn request(&mut self) -> Result<Replay, Unanswered> {
        while !self.can_ask() {
            let is_known = self.mesh.shared.sources.of(&self.node).is_some();
            if !is_known || self.mesh.is_away(&self.node) || Instant::now() >= self.linked_by {
                return Err(self.unanswered());
            }
            sleep(LINK_POLL).await;
        }
        let upstream = self.mesh.shared.sources.of(&self.node);
        let source = &upstream.ok_or_else(|| self.unanswered())?.source;
        let through = match source.epoch == self.through.epoch {
            true => self.through.seq,
            false => 0,
        };
        let (instance, patterns) = &self.subscribed;
        Ok(self.mesh.replay(
            source,
            *instance,
            (patterns, None),
            self.start,
            through,
            Replays::Retained,
        ))
    }

    fn availability(&self) -> Availability {
        self.mesh
            .availability(&self.node, self.subscribed.0, &self.subscribed.1)
    }

    fn unanswered(&self) -> Unanswered {
        Unanswered {
            is_member: self.availability() != Availability::Unknown,
        }
    }
}
