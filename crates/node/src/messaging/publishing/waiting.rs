//! Publishing with back-pressure: a publisher waits for slower readers.

use std::time::Duration;

use bellwether_broker::PublishError;
use bellwether_catalogue::spelling::canonical_topic;
use bellwether_mesh::Mesh;
use bellwether_message::{Draft, Instance, MessageId};
use tokio::time::Instant;

use crate::internals::Internals;
use crate::node::Node;

/// How often a waiting publisher checks for capacity.
const CAPACITY_POLL: Duration = Duration::from_millis(1);

/// # Publish no faster than subscribers read
impl Node {
    /// Waits until one more message can be published on the topic without loss: every link that makes progress has at
    /// most half of the backlog still to send, and no subscription that is being read, here or at a peer, would
    /// overflow. It also waits while the disk or a stream is behind with the topic.
    ///
    /// Links and subscriptions without progress for 1 s are ignored, and get a gap when they overflow. Returns `false`
    /// if there was no capacity within the given time. Publishers that wait at the same time may all see the same free
    /// capacity; a quarter of each subscription's buffer is reserved for that. Cancel safe.
    pub async fn room(&self, instance: Instance, topic: &str, within: Duration) -> bool {
        let deadline = Instant::now() + within;
        while !self.internals().has_capacity(instance, topic) {
            if Instant::now() >= deadline {
                return false;
            }
            tokio::time::sleep(CAPACITY_POLL).await;
        }
        true
    }

    /// Publishes once there is [capacity](Self::room), so that a fast publisher loses nothing to slower readers. Cancel
    /// safe: nothing is published if it is dropped while it waits.
    ///
    /// # Errors
    /// [`PublishWaitingError`]; nothing was published.
    pub async fn publish_waiting(
        &self,
        instance: Instance,
        draft: &Draft,
        within: Duration,
    ) -> Result<MessageId, PublishWaitingError> {
        let topic = canonical_topic(instance, &draft.topic);
        if !self.room(instance, topic.as_str(), within).await {
            return Err(PublishWaitingError::NoRoom { waited: within });
        }
        Ok(self.publish(instance, draft)?)
    }
}

impl Internals<'_> {
    /// Whether there is [room](Node::room) now.
    pub fn has_capacity(self, instance: Instance, topic: &str) -> bool {
        let broker = self.node.broker();
        self.node.mesh().is_none_or(|mesh: &Mesh| mesh.has_capacity(instance))
            && !broker.is_swamped(instance)
            && !broker.is_held_by_spools(instance, topic)
            && broker.has_capacity(instance, topic, self.node.uptime())
    }
}

/// Why [`Node::publish_waiting`] failed. Nothing was published.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PublishWaitingError {
    /// Readers did not keep up with the publishers.
    #[error("no capacity within {} s: a peer or a subscriber reads more slowly than messages are published", waited.as_secs())]
    NoRoom {
        /// How long the call has waited.
        waited: Duration,
    },
    /// The broker refused the message.
    #[error(transparent)]
    Publish(#[from] PublishError),
}
