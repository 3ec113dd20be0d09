//! Refuses nodes of a release before 0.9.0, and keeps their names for operators.

use std::collections::BTreeSet;

use bellwether_message::NodeId;
use bellwether_protocol::member::{Member, MemberState};
use bellwether_protocol::too_old::UPGRADE_STEP;
use quinn::Connection;

use crate::mesh::Mesh;
use crate::network::identity::{certified_features, certified_node};
use crate::shared::Shared;

impl Shared {
    /// Whether the node at the other end has to be refused for its release. Both ends of each link, and of each line between
    /// zones, ask this before the welcome.
    pub(crate) fn refuses_release_of(&self, connection: &Connection) -> bool {
        let is_too_old = certified_features(connection).is_too_old();
        match certified_node(connection) {
            Some(node) if is_too_old => self.on_too_old(&node),
            Some(node) => self.too_old.lock().on_upgraded(&node),
            None => {}
        }
        is_too_old
    }

    /// Records that a node is refused for its release.
    pub(crate) fn on_too_old(&self, node: &NodeId) {
        let is_new = self.too_old.lock().on_refused(node, self.started.elapsed());
        if is_new && self.members.may_log_trouble() {
            tracing::error!(peer = %node, remedy = UPGRADE_STEP, "refused a node of a release before 0.9.0");
        }
    }
}

impl Mesh {
    /// The nodes that run a release before 0.9.0, and that this node has refused in the last minutes.
    pub fn too_old(&self) -> BTreeSet<NodeId> {
        let mut nodes = BTreeSet::from_iter(self.shared.too_old.lock().recent(self.uptime()).cloned());
        // After its upgrade, a node of another zone may never have a connection with this node.
        nodes.retain(|node| self.features(node).is_none());
        nodes
    }

    /// Whether this node has no other member in any zone, and refuses some nodes as [too old](Self::too_old): it was upgraded ahead of its
    /// mesh, and so cannot tell what has become of any member.
    pub fn is_alone_among_too_old(&self) -> bool {
        let is_other = |member: &Member| !matches!(member.state, MemberState::Own | MemberState::Down);
        let has_company = self.shared.members.all().iter().any(is_other);
        !has_company && !self.too_old().is_empty()
    }
}

#[cfg(test)]
mod tests;
