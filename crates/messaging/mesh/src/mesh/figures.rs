//! Figures of links, gossip and refused peers.

use std::time::Duration;

use bellwether_message::NodeId;

use crate::gossip::GossipFigures;
use crate::linking::metrics::LinkFigures;
use crate::linking::session::Session;
use crate::network::unauthenticated::UnauthenticatedPeers;
use crate::shared::Mesh;

impl Mesh {
    /// Metrics of the links that this node dialed and that are up, sorted by peer.
    pub fn links(&self) -> Vec<LinkFigures> {
        let sessions = self.shared.links.sessions();
        let mut links: Vec<_> = sessions.iter().map(|session| session.metrics()).collect();
        links.sort_by(|one, other| one.peer.cmp(&other.peer));
        links
    }

    /// Bytes written to the data streams of each link that is up.
    pub fn data_stream_bytes(&self) -> Vec<(NodeId, u64)> {
        self.of_each_peer(|session| session.feeds().iter().map(|feed| feed.written()).sum())
    }

    /// Round-trip time to each peer, measured by the urgent connection of its link.
    pub fn round_trips(&self) -> Vec<(NodeId, Duration)> {
        self.of_each_peer(Session::round_trip)
    }

    fn of_each_peer<T>(&self, read: impl Fn(&Session) -> T) -> Vec<(NodeId, T)> {
        let sessions = self.shared.links.sessions().into_iter();
        sessions
            .map(|session| (session.peer.node.clone(), read(&session)))
            .collect()
    }

    /// Counts of gossip messages since the node started.
    pub fn gossip(&self) -> GossipFigures {
        *self.shared.gossip.lock()
    }

    /// Counts of the unauthenticated peers that were refused.
    pub fn unauthenticated(&self) -> &UnauthenticatedPeers {
        &self.shared.unauthenticated
    }
}
