//! What a node tells about its carried links.

use std::collections::BTreeMap;

use bellwether_message::NodeId;
use bellwether_protocol::feature::Feature;
use bellwether_protocol::roster::Direction;

use crate::shared::Mesh;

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

    /// The carriers that have a link to this node, each with whether that link is carried.
    pub(crate) fn links_from_carriers(&self) -> BTreeMap<NodeId, bool> {
        let mut links = {
            let keeper = self.shared.carrying.keeper.lock();
            let is_carried = |node: &NodeId| {
                keeper
                    .carried
                    .get(node)
                    .is_some_and(|peer| peer.directions.contains(&Direction::In))
            };
            BTreeMap::from_iter(keeper.carriers.keys().map(|node| (node.clone(), is_carried(node))))
        };
        links.retain(|node, _| self.shared.members.any(|row| row.node == *node && row.inbound));
        links
    }

    /// Metrics of the tunnels.
    pub fn tunnels(&self) -> TunnelFigures {
        self.shared.carrying.switch.figures()
    }
}
