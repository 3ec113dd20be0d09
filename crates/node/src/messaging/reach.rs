//! Which nodes a subscription reaches at present, and whether this node is cut off.

use std::collections::BTreeSet;

use bellwether_mesh::{Mesh, Subscription, living};
use bellwether_message::views::LiveReport;
use bellwether_message::{Instance, NodeId, Pattern, SubscriptionScope};
use tokio::sync::watch;

use crate::internals::Internals;
use crate::node::Node;

/// The nodes that a subscription reaches at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reach {
    /// The nodes on which it is live, among those that are not down.
    pub report: LiveReport,
    /// Number of all nodes that this node knows: also those that have stopped, or are down, missing, or without a link.
    pub known: usize,
    /// The known nodes from which nothing arrives, sorted. What they publish meanwhile follows when they are back, or is
    /// reported.
    pub unreached: Vec<NodeId>,
    /// Whether this node [reaches no other](Node::is_cut_off).
    pub is_cut_off: bool,
}

/// # Lost hosts
impl Node {
    /// The nodes that a subscription reaches now.
    pub fn reach(&self, subscription: &Subscription) -> Reach {
        self.reach_of(subscription.scope(), subscription.instance(), subscription.patterns())
    }

    /// Waits until a node is lost or back since the reach `before`, and returns the new reach. The future does not borrow the
    /// subscription. Cancel safe.
    pub fn reach_changed(
        &self,
        subscription: &Subscription,
        before: &Reach,
    ) -> impl Future<Output = Reach> + Send + use<> {
        let (scope, instance, patterns) = (
            subscription.scope(),
            subscription.instance(),
            subscription.patterns().to_vec(),
        );
        let (node, unreached, mut changes) = (self.clone(), before.unreached.clone(), self.internals().watch_reach());
        async move {
            loop {
                let reach = node.reach_of(scope, instance, &patterns);
                if reach.unreached != unreached {
                    return reach;
                }
                if changes.changed().await.is_err() {
                    return std::future::pending().await;
                }
            }
        }
    }

    fn reach_of(&self, scope: SubscriptionScope, instance: Instance, patterns: &[Pattern]) -> Reach {
        let known = self.internals().known_nodes(scope);
        Reach {
            report: known.report(instance, patterns),
            known: known.count(),
            unreached: known.unreached.into_iter().collect(),
            is_cut_off: self.is_cut_off(),
        }
    }

    /// Whether this node knows other nodes, and reaches none of them. Silence then does not mean that nothing happens.
    pub fn is_cut_off(&self) -> bool {
        self.mesh().is_some_and(Mesh::is_cut_off)
    }

    /// Waits until [`is_cut_off`](Self::is_cut_off) is no longer `before`, and returns it. Cancel safe.
    pub async fn cut_off_changed(&self, before: bool) -> bool {
        let mut changes = self.internals().watch_reach();
        while self.is_cut_off() == before {
            if changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
        !before
    }
}

impl Internals<'_> {
    /// The nodes that this node knows in a scope now, for the reports of several subscriptions.
    pub fn known_nodes(self, scope: SubscriptionScope) -> KnownNodes {
        KnownNodes::of(self.node.mesh().map(|mesh| mesh.in_scope(scope)))
    }

    /// Notified when the reach of subscriptions may have changed much. Closed if this node has no mesh.
    pub fn watch_reach(self) -> watch::Receiver<()> {
        self.node.mesh().map_or_else(|| watch::channel(()).1, Mesh::watch_reach)
    }
}

/// The part of the [`Reach`] that is the same for all subscriptions with one scope, at one moment.
#[derive(Debug)]
pub struct KnownNodes {
    /// In the scope of the subscriptions.
    mesh: Option<Mesh>,
    living: BTreeSet<NodeId>,
    unreached: BTreeSet<NodeId>,
}

impl KnownNodes {
    /// `mesh` is in the scope of the subscriptions.
    pub(crate) fn of(mesh: Option<Mesh>) -> Self {
        let members = mesh.as_ref().map(Mesh::members).unwrap_or_default();
        Self {
            unreached: mesh.as_ref().map(|mesh| mesh.unreached(&members)).unwrap_or_default(),
            living: living(members).into_iter().map(|(node, _)| node).collect(),
            mesh,
        }
    }

    /// The nodes on which a subscription with these patterns is live.
    pub fn report(&self, instance: Instance, patterns: &[Pattern]) -> LiveReport {
        let mesh = self.mesh.as_ref();
        let not_yet = mesh
            .map(|mesh| mesh.unconfirmed(instance, patterns))
            .unwrap_or_default();
        let live = self
            .living
            .difference(&self.unreached)
            .filter(|node| !not_yet.contains(node));
        // Without a mesh, this node is no member.
        LiveReport {
            live: live.count().max(1),
            nodes: self.living.len().max(1),
            not_yet,
            joined: mesh.is_none_or(Mesh::has_joined),
        }
    }

    /// See [`Reach::known`].
    pub fn count(&self) -> usize {
        self.living.union(&self.unreached).count().max(1)
    }

    /// See [`Reach::unreached`].
    pub fn unreached(&self) -> &BTreeSet<NodeId> {
        &self.unreached
    }
}
