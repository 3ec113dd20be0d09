//! How a node leaves a mesh, so that its peers have everything before it stops.

use std::collections::{BTreeSet, HashSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_message::NodeId;
use futures_core::future::BoxFuture;
use tokio::time::Instant;

use crate::linking::links::Command;
use crate::network::close::{Close, FOR_GOOD};
use crate::shared::Mesh;
use crate::zones;

/// Interval at which a draining node checks whether its peers have everything.
const DRAIN_POLL: Duration = Duration::from_millis(10);

impl Mesh {
    /// Stops cleanly: announces that this node leaves, sends the rest of its feeds with their ends, and waits until the
    /// peers have confirmed everything or `within` has passed. The broker must refuse publishes before. Returns the
    /// peers that have not confirmed. All connections are closed.
    pub fn drain(&self, within: Duration) -> BoxFuture<'_, Vec<NodeId>> {
        Box::pin(async move {
            self.shared.is_leaving.store(true, Ordering::Release);
            let deadline = Instant::now() + within;
            let mut notified = HashSet::new();
            // Every member that is present at any moment of the drain has to confirm everything, even if it goes down
            // meanwhile, unless it leaves.
            let mut awaited = BTreeSet::new();
            let mut leaving = Box::pin(zones::leave(&self.shared));
            let unconfirmed = loop {
                // Its feeds have no end that peers could rely on.
                if self.is_spoilt() {
                    break self.other_live_members();
                }
                // Links may come back while this waits. Each is notified, and its feeds are ended, once.
                for session in self.shared.links.sessions() {
                    if notified.insert((session.peer.clone(), session.number)) {
                        // If the command queue is full, the close code has the same effect.
                        let _ = session.link.commands.try_send(Command::Leave);
                        session.end_feeds(&self.shared);
                    }
                }
                let undrained = self.undrained_peers();
                awaited.extend(undrained.iter().cloned());
                let members = self.members();
                let is_member = |node: &NodeId| members.binary_search_by(|member| member.node.cmp(node)).is_ok();
                awaited.retain(|node| !self.is_drained(node) && is_member(node));
                if undrained.is_empty() || Instant::now() >= deadline {
                    break awaited.into_iter().collect();
                }
                let _ = tokio::time::timeout(DRAIN_POLL, &mut leaving).await;
            };
            drop(leaving);
            let reason = match self.leaves_for_good() {
                true => FOR_GOOD,
                false => Close::Leaving.name(),
            };
            let close = self.shared.endpoints.close(Close::Leaving.code(), reason.as_bytes());
            // Peers that are gone do not answer the close. Three probe time-outs are enough for peers that still run.
            let _ = tokio::time::timeout(Duration::from_millis(500), close).await;
            self.shared.answerers.end();
            unconfirmed
        })
    }

    /// Whether a peer has shown that this epoch is [spoilt](bellwether_broker::Broker::spoil).
    pub fn is_spoilt(&self) -> bool {
        self.shared.broker.is_spoilt()
    }

    /// Live members that have not acknowledged everything, or to which there is no link. As long as this node is not
    /// stopping these are all of them, because its feeds have no end yet.
    pub fn undrained_peers(&self) -> Vec<NodeId> {
        let others = self.other_live_members().into_iter();
        others.filter(|node| !self.is_drained(node)).collect()
    }

    /// Whether a node has acknowledged everything, on the link to it or from another zone.
    fn is_drained(&self, node: &NodeId) -> bool {
        if self.shared.zones.as_ref().is_some_and(|zones| zones.is_drained(node)) {
            return true;
        }
        let link = self.shared.links.to_node(node);
        let has_copies = || self.shared.copies.as_ref().is_none_or(|copies| copies.is_drained(node));
        link.is_some_and(|session| session.is_drained()) && has_copies()
    }
}
