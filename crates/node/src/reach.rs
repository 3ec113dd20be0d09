//! Which nodes a subscription reaches at present, and whether this node is cut off.

use std::collections::BTreeSet;

use bellwether_mesh::{Mesh, Subscription, living};
use bellwether_message::views::LiveReport;
use bellwether_message::{Instance, NodeId, Pattern};
use tokio::sync::watch;

use crate::node::Node;

/// The nodes that a subscription reaches at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reach {
    /// The nodes on which it is live, among those that are not down.
    pub report: LiveReport,
    /// Number of all nodes that this node knows: also those that are down, missing, or without a link.
    pub known: usize,
    /// The known nodes from which nothing arrives, sorted. What they publish meanwhile follows when they are back, or is
    /// reported.
    pub unreached: Vec<NodeId>,
    /// Whether this node [reaches no other](Node::is_cut_off).
    pub is_cut_off: bool,
}

impl Node {
    /// The nodes that a subscription reaches now.
    pub fn reach(&self, subscription: &Subscription) -> Reach {
        let mesh = self.mesh().map(|mesh| mesh.in_scope(subscription.scope()));
        Reach::of(mesh.as_ref(), subscription.instance(), subscription.patterns())
    }

    /// Whether this node knows other nodes, and reaches none of them. Silence then does not mean that nothing happens.
    pub fn is_cut_off(&self) -> bool {
        self.mesh().is_some_and(Mesh::is_cut_off)
    }

    /// Waits until [`is_cut_off`](Self::is_cut_off) is no longer `before`, and returns it. Cancel safe.
    pub async fn cut_off_changed(&self, before: bool) -> bool {
        let mut changes = self.watch_reach();
        while self.is_cut_off() == before {
            if changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
        !before
    }

    /// Notified when the reach of subscriptions may have changed much. Closed if this node has no mesh.
    #[doc(hidden)]
    pub fn watch_reach(&self) -> watch::Receiver<()> {
        self.mesh().map_or_else(|| watch::channel(()).1, Mesh::watch_reach)
    }
}

impl Reach {
    /// `mesh` is in the scope of the subscription.
    pub(crate) fn of(mesh: Option<&Mesh>, instance: Instance, patterns: &[Pattern]) -> Self {
        let not_yet = mesh
            .map(|mesh| mesh.unconfirmed(instance, patterns))
            .unwrap_or_default();
        let unreached = mesh.map(Mesh::unreached).unwrap_or_default();
        let living: BTreeSet<NodeId> = living(mesh.map(Mesh::members).unwrap_or_default())
            .into_iter()
            .map(|(node, _)| node)
            .collect();
        let live = living.difference(&unreached).filter(|node| !not_yet.contains(node));
        Self {
            // Without a mesh, this node is no member.
            report: LiveReport {
                live: live.count().max(1),
                nodes: living.len().max(1),
                not_yet,
                joined: mesh.is_none_or(Mesh::has_joined),
            },
            known: living.union(&unreached).count().max(1),
            unreached: unreached.into_iter().collect(),
            is_cut_off: mesh.is_some_and(Mesh::is_cut_off),
        }
    }
}
