//! Membership and links: states of members, unconfirmed interest, gossip, rejected connections, and the lanes of each
//! link, as measured by QUIC.

use bellwether::members::{Life, MemberLife};
use bellwether::status::{GossipFigures, LaneFigures, MemberState, OtherZone, TunnelFigures};
use bellwether::{Node, Timestamp};

use super::exposition::{Exposition, Metric, metrics};

const GOSSIP: [Metric<GossipFigures>; 3] = metrics! {
    /// Gossip messages sent.
    bellwether_gossip_sent_total: |gossip| gossip.sent;
    /// Gossip messages received.
    bellwether_gossip_received_total: |gossip| gossip.received;
    /// Gossip messages dropped by full buffers; gossip repeats their content.
    bellwether_gossip_dropped_total: |gossip| gossip.dropped;
};

const NODE: [Metric<Node>; 5] = metrics! {
    /// Whether this node has joined the mesh.
    bellwether_ready: |node| u8::from(node.readiness().ready);
    /// Members that have failed and not returned, also those that are no longer listed.
    bellwether_missing_nodes: |node| node.internals().missing_nodes().len();
    /// Members that came from another mesh, which has joined this one by mistake.
    bellwether_foreign_nodes: |node| node.internals().foreign_members();
    /// Connection attempts refused because they lacked the cluster secret.
    bellwether_strangers_total: |node| node.strangers();
    /// Datagrams received on the mesh's UDP port that were not QUIC.
    bellwether_foreign_datagrams_total: |node| node.foreign_datagrams();
};

const LANES: [Metric<LaneFigures>; 6] = metrics! {
    /// Round-trip time to the peer.
    bellwether_link_round_trip_seconds: |lane| lane.round_trip.as_secs_f64();
    /// Bytes of UDP payload sent on a lane of the link to the peer, since the lane was opened.
    bellwether_lane_sent_bytes_total: |lane| lane.sent_bytes;
    /// Bytes of UDP payload received on the lane: acknowledgements and interest.
    bellwether_lane_received_bytes_total: |lane| lane.received_bytes;
    /// Packets considered lost; their data is sent again.
    bellwether_lane_lost_packets_total: |lane| lane.lost_packets;
    /// Maximum number of bytes in flight.
    bellwether_lane_congestion_window_bytes: |lane| lane.congestion_window_bytes;
    /// Largest UDP payload known to reach the peer.
    bellwether_lane_mtu_bytes: |lane| lane.mtu_bytes;
};

const TUNNELS: [Metric<TunnelFigures>; 4] = metrics! {
    /// Open tunnels with carriers and guests; each lane has its own.
    bellwether_tunnels: |tunnels| tunnels.tunnels;
    /// Nodes that have a tunnel to this carrier.
    bellwether_guests: |tunnels| tunnels.guests;
    /// Bytes that this carrier has passed from one guest to another.
    bellwether_carried_bytes_total: |tunnels| tunnels.forwarded_bytes;
    /// Packets dropped by the full queue of a tunnel; their data is sent again.
    bellwether_tunnel_dropped_packets_total: |tunnels| tunnels.dropped_packets;
};

const ZONES: [Metric<OtherZone>; 6] = metrics! {
    /// Whether another zone cannot be reached, although its nodes have not stopped.
    bellwether_zone_unreachable: |zone| u8::from(zone.is_unreachable());
    /// Whether another zone is unreachable, and this node has never reached it. That raises no alert.
    bellwether_zone_never_reached: |zone| u8::from(zone.never_reached);
    /// Members of another zone.
    bellwether_zone_nodes: |zone| zone.nodes;
    /// Members of another zone that are not down.
    bellwether_zone_nodes_up: |zone| zone.nodes_up;
    /// Round-trip time between the relays; 0 while the zone is not up.
    bellwether_zone_round_trip_seconds: |zone| zone.round_trip_us as f64 / 1e6;
    /// Instances for which the line from another zone was too slow within the last minute.
    bellwether_zone_slow_instances: |zone| zone.slow.len();
};

fn write_zones(zones: Vec<OtherZone>, out: &mut Exposition) {
    let received = zones.iter().flat_map(|other| {
        let labels = |instance| format!("zone=\"{}\",instance=\"{instance}\"", other.zone);
        other
            .received_bytes
            .iter()
            .map(move |(instance, bytes)| (labels(instance), *bytes))
    });
    let help = "Bytes of messages that this node has read from another zone as a relay.";
    out.family("bellwether_zone_received_bytes_total", help, received);
    let zones = zones
        .into_iter()
        .map(|other| (format!("zone=\"{}\"", other.zone), other));
    out.table(&ZONES, &zones.collect::<Vec<_>>());
}

/// Writes the members of this node's zone that do not just run. Nobody expects an absent ephemeral member back.
fn write_lives(node: &Node, lives: &[MemberLife], out: &mut Exposition) {
    let (zone, now) = (node.zone_of(node.id()), Timestamp::now());
    let is_near = |member: &&MemberLife| {
        zone.as_ref()
            .zip(member.zone.as_ref())
            .is_none_or(|(own, theirs)| own == theirs)
    };
    let counted = || {
        lives
            .iter()
            .filter(is_near)
            .filter(|member| member.life.runs() || !member.is_ephemeral)
    };
    let states = [Life::Stopping, Life::Stopped, Life::Retiring, Life::Down].map(|life| {
        let count = counted().filter(|member| member.life == life).count();
        (format!("state=\"{}\"", life.name()), count)
    });
    let help = "Members that stop, retire or are absent. They count until they return or are forgotten.";
    out.family("bellwether_member_lives", help, states);
    let overdue = counted().filter(|member| member.is_overdue(now)).count();
    out.single(
        "bellwether_overdue_nodes",
        "Members that have stopped, and should be back by now.",
        overdue,
    );
}

fn write_carrying(node: &Node, lives: &[MemberLife], out: &mut Exposition) {
    let carried = lives.iter().flat_map(|peer| {
        let labels = |carrier| format!("peer=\"{}\",carrier=\"{carrier}\"", peer.node);
        peer.carried_by.iter().map(move |carrier| (labels(carrier), 1))
    });
    let help = "A carrier of the link from a peer, or to it; always 1.";
    out.family("bellwether_link_carried", help, carried);
    out.singles(&TUNNELS, &node.tunnels());
}

pub(super) fn write_members(node: &Node, out: &mut Exposition) {
    let build = format!("node=\"{}\",version=\"{}\"", node.id(), node.version());
    let help = "The version of the program; always 1.";
    out.family("bellwether_build_info", help, [(build, 1)]);
    let (mut members, lives) = (node.zone_members(), node.member_lives());
    // The loss of an ephemeral member is no fault, so no rule may see it.
    members.retain(|member| {
        let is_lost = matches!(member.state, MemberState::Suspect | MemberState::Down);
        !(is_lost && lives.iter().any(|life| life.is_ephemeral && life.node == member.node))
    });
    let states = [
        (MemberState::Own, "self"),
        (MemberState::Alive, "alive"),
        (MemberState::Suspect, "suspect"),
        (MemberState::Down, "down"),
    ];
    let states = states.map(|(state, label)| {
        let count = members.iter().filter(|member| member.state == state).count();
        (format!("state=\"{label}\""), count)
    });
    let help = "Members by state; `self` is this node.";
    out.family("bellwether_members", help, states);
    write_lives(node, &lives, out);
    let interest = node.internals().unconfirmed_instances().into_iter();
    let interest = interest.map(|(peer, instances)| (format!("peer=\"{peer}\""), instances));
    let help = "Instances for which a live peer has not yet confirmed this node's subscriptions.";
    out.family("bellwether_interest_unconfirmed", help, interest);
    out.singles(&GOSSIP, &node.gossip());
    out.singles(&NODE, node);
    if lives.iter().any(|member| member.carries) {
        write_carrying(node, &lives, out);
    }
    if node.zone_of(node.id()).is_some() {
        write_zones(node.other_zones(), out);
    }

    // Both directions, since a link that is up only one way carries only half of the messages.
    let others = members.iter().filter(|member| member.state != MemberState::Own);
    let ways = others.flat_map(|member| {
        let ways = [("in", member.inbound), ("out", member.outbound)];
        ways.map(|(way, is_up)| (format!("peer=\"{}\",direction=\"{way}\"", member.node), u8::from(is_up)))
    });
    let help = "Whether the link from a peer, or to it, is up.";
    out.family("bellwether_link_up", help, ways);
    let links = node.links().into_iter();
    let lanes = links.flat_map(|link| {
        let lanes = link.lanes.into_iter();
        lanes.map(move |lane| (format!("peer=\"{}\",lane=\"{}\"", link.peer, lane.lane.name()), lane))
    });
    out.table(&LANES, &lanes.collect::<Vec<_>>());
}
