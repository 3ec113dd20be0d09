//! The parameters of QUIC for the connections of each lane.

use std::sync::Arc;
use std::time::Duration;

use bellwether_protocol::lane::Lane;
use quinn::{AckFrequencyConfig, IdleTimeout, MtuDiscoveryConfig, TransportConfig, VarInt};

use super::congestion::Windows;

/// Silence after which a connection counts as lost.
const IDLE: Duration = Duration::from_secs(6);
/// Interval of the dialer's keep-alive packets.
const KEEP_ALIVE: Duration = Duration::from_secs(3);
/// Both times on the urgent lane in a large mesh, where these packets would be half of the cost of an idle node. Gossip shows
/// that a node has died, so the longer silence only delays the notice of a cut between two running nodes.
const IN_CROWD: (Duration, Duration) = (Duration::from_secs(16), Duration::from_secs(12));
/// The same interval on a line between zones, where the acceptor sends the messages. When a NAT takes another port,
/// they stall until the dialer has sent a packet. Above a second, the timer waits until the node wakes up anyway.
const LINE_KEEP_ALIVE: Duration = Duration::from_millis(1100);
/// Initial estimate of the round-trip time. With quinn's default of 333 ms, a dial to a peer that starts a moment later
/// takes more than a second.
const INITIAL_RTT: Duration = Duration::from_millis(100);
/// Largest packet in bytes that path MTU discovery tries: the size that networks with jumbo frames carry. It halves the
/// cost of 1452 where the path allows it.
pub(super) const MAX_PACKET: u16 = 8900;
/// Largest packet that path MTU discovery tries on the urgent lane, which every link has and which carries little. The
/// peer reads a probe byte by byte, so large ones took an eighth of the time in which 100 nodes that are started
/// together find each other.
const MAX_URGENT_PACKET: u16 = 1452;
/// Size in bytes of the packets with which a connection begins: the least that a path must carry for QUIC.
const SMALLEST_PACKET: u16 = 1200;
/// Precision in bytes of path MTU discovery where little is sent. It is more than half of the range on the urgent lane,
/// so that the largest packet is probed first there, and one in the middle only if that does not pass. With quinn's
/// default of 20, each new link takes four probes in both directions.
const COARSE_PRECISION: u16 = (MAX_URGENT_PACKET - SMALLEST_PACKET) / 2 + 1;
/// Number of packets that a peer may receive on the events lane before it has to acknowledge them, unless one is
/// missing (draft-ietf-quic-ack-frequency). The bulk lane keeps QUIC's default of one: its floods matter less
/// than the wait of alerts behind them, which frequent acknowledgements keep short.
const UNACKED_PACKETS: u32 = 20;
/// The same number on a line between zones, where acknowledgements come late otherwise. With 8, one acknowledgement covers half a
/// round trip of a narrow line: congestion control then overrates the path, and alerts wait behind a flood.
const UNACKED_LINE_PACKETS: u32 = 2;
/// On the urgent lane, each packet is acknowledged when it arrives. Gossip sends single packets, and by default an idle
/// peer would wake up again 25 ms after each of them, only to acknowledge it.
const UNACKED_URGENT_PACKETS: u32 = 0;
/// Maximum delay of these acknowledgements. QUIC's default of 25 ms would slow down the start of a connection, when
/// fewer packets are in flight: it sends 10, then 20, and waits that long after each. With 1 ms, the further
/// acknowledgements slow requests down by a tenth on a busy host.
const ACK_DELAY: Duration = Duration::from_millis(5);
/// A packet counts as lost when it is overdue by a quarter of a round trip, however many others have overtaken it, as in TCP's
/// RACK (RFC 8985). By QUIC's defaults, an eighth or three packets, most packets that a path reorders would count.
const LOST_AFTER: (f32, u32) = (1.25, 1000);
/// Maximum number of unread bytes of one stream. When full, the sender waits, and its messages stay in the backlog. The
/// connection's own window stays unlimited, so that a stalled stream cannot starve gossip; the number of streams bounds
/// the sum.
pub(crate) const STREAM_WINDOW: u32 = 4 * 1024 * 1024;
/// Maximum number of unacknowledged bytes in flight on one connection. When full, the sender waits.
const SEND_WINDOW: u64 = 8 * 1024 * 1024;

/// The parameters of connections that this node dials.
pub(super) fn of_dialer(lane: Lane) -> TransportConfig {
    let mut transport = common(max_packet(lane), lane == Lane::Urgent);
    // The acceptor never opens a stream; it answers on the dialer's control stream.
    transport
        .keep_alive_interval(Some(KEEP_ALIVE))
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .max_concurrent_uni_streams(VarInt::from_u32(0));
    let mut acks = AckFrequencyConfig::default();
    match lane {
        Lane::Urgent => {
            acks.ack_eliciting_threshold(VarInt::from_u32(UNACKED_URGENT_PACKETS));
            transport.ack_frequency_config(Some(acks));
        }
        Lane::Events => {
            acks.ack_eliciting_threshold(VarInt::from_u32(UNACKED_PACKETS));
            acks.max_ack_delay(Some(ACK_DELAY));
            transport.ack_frequency_config(Some(acks));
        }
        Lane::Bulk => {}
    }
    if lane != Lane::Urgent {
        transport.congestion_controller_factory(Arc::new(Windows::OfFloods));
    }
    transport
}

/// Changes the parameters at either end of an urgent lane for a large mesh, where a node has hundreds of them. `round_trip` is
/// how long the machines take to answer: with a shorter estimate, each packet of a handshake is sent several times.
pub(super) fn in_crowd(mut transport: TransportConfig, is_dialer: bool, round_trip: Duration) -> TransportConfig {
    let (idle, keep_alive) = IN_CROWD;
    transport
        .max_idle_timeout(IdleTimeout::try_from(idle).ok())
        .keep_alive_interval(is_dialer.then_some(keep_alive))
        .initial_rtt(round_trip.max(INITIAL_RTT))
        // The probes are a quarter of the bytes of a new link, and would make its packets a fifth larger.
        .mtu_discovery_config(None);
    transport
}

/// The parameters of a connection that this node dials to another zone.
pub(super) fn of_line_dialer(lane: Lane) -> TransportConfig {
    let mut transport = of_dialer(lane);
    transport.keep_alive_interval(Some(LINE_KEEP_ALIVE));
    transport
}

/// The parameters of connections that this node accepts.
pub(super) fn of_acceptor() -> TransportConfig {
    // An acceptor sends only control frames and replays.
    let mut transport = common(MAX_PACKET, true);
    // Until the hello is accepted, the control stream is the only one allowed.
    transport
        .max_concurrent_bidi_streams(VarInt::from_u32(1))
        .max_concurrent_uni_streams(VarInt::from_u32(0));
    transport
}

/// The parameters of a connection that a relay of another zone has dialed. Unlike on a link, the acceptor sends the
/// messages, so it needs the congestion control of the lane.
pub(super) fn of_line_acceptor(lane: Lane) -> TransportConfig {
    let mut transport = of_dialer(lane);
    transport
        .keep_alive_interval(None)
        .max_concurrent_bidi_streams(VarInt::from_u32(1));
    // There is no gossip on a line, and its bytes may be paid for. So acknowledgements take QUIC's 25 ms.
    let mut rare = AckFrequencyConfig::default();
    rare.ack_eliciting_threshold(VarInt::from_u32(UNACKED_LINE_PACKETS));
    transport.ack_frequency_config((lane == Lane::Events).then_some(rare));
    transport
}

/// The parameters that all connections share. `sends_little`: path MTU discovery has the [`COARSE_PRECISION`].
fn common(max_packet: u16, sends_little: bool) -> TransportConfig {
    let mut mtu = MtuDiscoveryConfig::default();
    mtu.upper_bound(max_packet);
    if sends_little {
        mtu.minimum_change(COARSE_PRECISION);
    }
    let (mut transport, (round_trips, packets)) = (TransportConfig::default(), LOST_AFTER);
    transport
        .congestion_controller_factory(Arc::new(Windows::OfExchanges))
        .time_threshold(round_trips)
        .packet_threshold(packets)
        .max_idle_timeout(IdleTimeout::try_from(IDLE).ok())
        .initial_rtt(INITIAL_RTT)
        .mtu_discovery_config(Some(mtu))
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW))
        .send_window(SEND_WINDOW)
        .datagram_receive_buffer_size(None);
    transport
}

/// Largest packet in bytes in both directions of a lane.
pub(super) fn max_packet(lane: Lane) -> u16 {
    match lane {
        Lane::Urgent => MAX_URGENT_PACKET,
        Lane::Events | Lane::Bulk => MAX_PACKET,
    }
}
