//! Metrics of links, as measured by their connections.

use std::time::Duration;

use bellwether_message::NodeId;
use bellwether_protocol::lane::Lane;
use quinn::Connection;

/// Metrics of one link that this node dialed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkFigures {
    /// Node at the far end.
    pub peer: NodeId,
    /// Lanes that are open. The urgent one always is.
    pub lanes: Vec<LaneFigures>,
}

/// Metrics of one lane: totals since it was opened, and the present state of its path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LaneFigures {
    /// The lane.
    pub lane: Lane,
    /// Smoothed round-trip time to the peer.
    pub round_trip: Duration,
    /// Bytes of UDP payload sent.
    pub sent_bytes: u64,
    /// Bytes of UDP payload received: on a link, acknowledgements and interest.
    pub received_bytes: u64,
    /// Packets that were considered lost and sent again.
    pub lost_packets: u64,
    /// Congestion window: maximum number of bytes in flight.
    pub congestion_window_bytes: u64,
    /// Largest UDP payload in bytes that is known to pass.
    pub mtu_bytes: u16,
}

impl LaneFigures {
    pub(crate) fn of(lane: Lane, connection: &Connection) -> Self {
        let stats = connection.stats();
        Self {
            lane,
            round_trip: stats.path.rtt,
            sent_bytes: stats.udp_tx.bytes,
            received_bytes: stats.udp_rx.bytes,
            lost_packets: stats.path.lost_packets,
            congestion_window_bytes: stats.path.cwnd,
            mtu_bytes: stats.path.current_mtu,
        }
    }
}
