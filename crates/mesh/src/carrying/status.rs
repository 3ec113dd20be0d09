//! What a node tells about its carried links.

use std::collections::BTreeMap;

use bellwether_message::NodeId;
use bellwether_protocol::feature::Feature;
use bellwether_protocol::member::{Member, MemberState};

use crate::mesh::Mesh;

/// Metrics of the tunnels of a node.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct TunnelFigures {
    /// Open tunnels, with carriers and with guests. Each lane has its own.
    pub tunnels: usize,
    /// Nodes that have a tunnel to this node.
    pub guests: usize,
    /// Bytes that this node has passed from one guest to another since its start.
    pub forwarded_bytes: u64,
    /// Packets that were dropped because a queue was full. QUIC sends their data again.
    pub dropped_packets: u64,
}

impl Mesh {
    /// The members of this zone with the setting `carry`, sorted by name. They may be down, and this node may be one.
    pub fn carriers(&self) -> Vec<NodeId> {
        let shared = &self.shared;
        let mut carriers = Vec::from_iter(shared.carrying.keeper.lock().carriers.keys().cloned());
        carriers.extend(shared.features.has(Feature::Carries).then(|| shared.own.node.clone()));
        carriers.sort();
        carriers
    }

    /// The members with which a link is carried in either direction, each with the carriers that lead to it. An end of the
    /// link may be among these. A member that is lost keeps its last carriers.
    pub fn carried(&self) -> BTreeMap<NodeId, Vec<NodeId>> {
        let keeper = self.shared.carrying.keeper.lock();
        keeper
            .carried
            .iter()
            .map(|(node, peer)| (node.clone(), peer.carriers.clone()))
            .collect()
    }

    /// The carrier that was the last to lead to all these members, if it is not alive. It may be one of them.
    pub fn lost_carrier_of<'a>(&self, members: impl IntoIterator<Item = &'a NodeId>) -> Option<NodeId> {
        let carried = self.carried();
        let mut of_each = members.into_iter().map(|member| carried.get(member));
        let first = of_each
            .next()?
            .filter(|first| of_each.all(|other| other == Some(*first)))?;
        let [carrier] = &first[..] else { return None };
        let is_alive =
            |row: &Member| row.node == *carrier && matches!(row.state, MemberState::Own | MemberState::Alive);
        (!self.shared.has_member(is_alive)).then(|| carrier.clone())
    }

    /// Metrics of the tunnels.
    pub fn tunnels(&self) -> TunnelFigures {
        self.shared.carrying.switch.figures()
    }
}
