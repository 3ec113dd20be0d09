//! The members as a handle of the mesh sees them: those of all zones, or only those of this zone.

use bellwether_broker::Scope;
use bellwether_message::{NodeId, SubscriptionScope};
use bellwether_protocol::copies::holders;
use bellwether_protocol::member::{Member, MemberState};

use super::in_other_zone;
use crate::member_set::MemberSet;
use crate::members::Listed;
use crate::shared::Mesh;

impl Mesh {
    /// Returns the mesh as subscriptions with a scope see it: its members, confirmations and replays.
    #[must_use]
    pub fn in_scope(&self, scope: SubscriptionScope) -> Self {
        Self {
            is_limited_to_zone: scope == SubscriptionScope::Zone && self.shared.zone.is_some(),
            ..self.clone()
        }
    }

    /// Whether a member is in the scope of this handle. One whose link has not arrived yet may be.
    pub(crate) fn sees(&self, node: &NodeId) -> bool {
        let is_in_zone = || {
            let upstream = self.shared.sources.of(node);
            upstream.is_none_or(|upstream| upstream.scope == Scope::Zone) && in_other_zone(&self.shared, node).is_none()
        };
        !self.is_limited_to_zone || is_in_zone()
    }

    /// The membership view, this node and all zones included, sorted by node id.
    pub fn members(&self) -> Vec<Member> {
        let mut members = self.shared.members.all().clone();
        members.retain(|member| self.sees(&member.node));
        members
    }

    /// The [members](Self::members) that are not down.
    pub fn living(&self) -> MemberSet {
        self.listed(Listed::Living)
    }

    /// Those of the [members](Self::members) that meet a condition.
    pub(crate) fn listed(&self, which: Listed) -> MemberSet {
        match self.is_limited_to_zone {
            true => self.shared.members.select(which, &self.members()),
            false => self.shared.members.listed(which),
        }
    }

    /// The other members that run, or have been down for less than five minutes. Only for questions about what lasts no longer,
    /// or about what every node knows.
    pub fn recent_others(&self) -> Vec<NodeId> {
        let others = self.members().into_iter();
        let others = others.filter(|member| member.state != MemberState::Own);
        others.map(|member| member.node).collect()
    }

    /// The other members in the scope of this handle, except those that are down.
    pub(crate) fn other_live_members(&self) -> Vec<NodeId> {
        let mut living: Vec<NodeId> = {
            let members = self.shared.members.all();
            let living = members
                .iter()
                .filter(|member| !matches!(member.state, MemberState::Own | MemberState::Down));
            living.map(|member| member.node.clone()).collect()
        };
        living.retain(|node| self.sees(node));
        living
    }

    /// The living members, this node included, in an order that depends on `name` and is the same at all nodes.
    pub fn ranked_for(&self, name: &str) -> Vec<NodeId> {
        let members = self.living();
        let members = members.iter().map(|(node, _)| node);
        holders(&NodeId::from_host_name(name), members, usize::MAX)
    }

    /// Like [`ranked_for`](Self::ranked_for), without the members of other zones.
    pub fn ranked_in_zone(&self, name: &str) -> Vec<NodeId> {
        let mut ranked = self.ranked_for(name);
        ranked.retain(|node| in_other_zone(&self.shared, node).is_none());
        ranked
    }
}
