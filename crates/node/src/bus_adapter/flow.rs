//! The way of a sender to an embedded node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::PublishError;
use bellwether_bus::{Error, Failures, Flow};
use bellwether_catalogue::spelling::canonical_topic;
use bellwether_message::{Draft, Instance, Topic};
use futures_util::future::BoxFuture;

use super::{failure, has_joined, publish_now};
use crate::messaging::publishing::PublishWaitingError;
use crate::node::Node;

/// Longest wait for room, as for a client.
const ROOM_WITHIN: Duration = Duration::from_secs(30);
/// Messages and bytes on one topic between two checks for room. Buffers keep a quarter of their size for such publishers.
const UNCHECKED_MESSAGES: usize = 32;
const UNCHECKED_BYTES: usize = 64 * 1024;

pub(super) struct NodeFlow {
    node: Node,
    failures: Arc<Failures>,
    /// The instances of the messages since the last flush.
    unflushed: BTreeSet<Instance>,
    /// The messages and bytes since the last check for room.
    unchecked: (usize, usize),
    /// The place of that check.
    checked: Option<(Instance, Topic)>,
}

impl NodeFlow {
    pub(super) fn new(node: Node, failures: Arc<Failures>) -> Self {
        Self {
            node,
            failures,
            unflushed: BTreeSet::new(),
            unchecked: (0, 0),
            checked: None,
        }
    }

    fn has_room(&mut self, instance: Instance, draft: &Draft) -> bool {
        let (messages, bytes) = self.unchecked;
        let is_checked = (self.checked.as_ref()).is_some_and(|(its, topic)| *its == instance && *topic == draft.topic);
        if is_checked && messages < UNCHECKED_MESSAGES && bytes < UNCHECKED_BYTES {
            self.unchecked = (messages + 1, bytes + draft.payload.len());
            return true;
        }
        let topic = canonical_topic(instance, &draft.topic);
        let has_room = self.node.internals().has_capacity(instance, topic.as_str());
        self.checked = has_room.then(|| (instance, draft.topic.clone()));
        self.unchecked = (1, draft.payload.len());
        has_room
    }
}

impl Flow for NodeFlow {
    fn try_send(&mut self, instance: Instance, draft: &Draft) -> bool {
        // A key may make the node ask others, and a request needs responders.
        let is_plain = draft.headers.view().idempotency_key().is_none() && draft.reply_to.is_none();
        let has_joined = self.node.mesh().is_none_or(|mesh| mesh.has_joined());
        if !is_plain || !has_joined || !self.has_room(instance, draft) {
            return false;
        }
        self.unflushed.insert(instance);
        match self.node.publish(instance, draft) {
            Ok(_) => {}
            Err(PublishError::Storage(_)) => return false,
            Err(err) => self.failures.record(failure(err)),
        }
        true
    }

    fn send<'a>(&'a mut self, instance: Instance, draft: &'a Draft) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            has_joined(&self.node).await;
            let topic = canonical_topic(instance, &draft.topic);
            if !self.node.room(instance, topic.as_str(), ROOM_WITHIN).await {
                return (self.failures).record(Error::failed(PublishWaitingError::NoRoom { waited: ROOM_WITHIN }));
            }
            self.unflushed.insert(instance);
            if let Err(err) = publish_now(&self.node, instance, draft).await {
                self.failures.record(err);
            }
        })
    }

    fn flush(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            while let Some(&instance) = self.unflushed.first() {
                if let Err(err) = self.node.all_stored(instance).await {
                    self.failures.record(Error::Uncertain(err.into()));
                }
                self.unflushed.remove(&instance);
            }
        })
    }
}
