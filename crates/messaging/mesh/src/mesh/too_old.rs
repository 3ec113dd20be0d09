//! The nodes that were refused for their release, for operators.

use std::collections::BTreeSet;

use bellwether_message::NodeId;
use bellwether_protocol::member::{Member, MemberState};

use crate::shared::Mesh;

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
