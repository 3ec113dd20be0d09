//! The table of a node's tunnels. It passes each packet to a tunnel or to this node, and never to an IP address.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bellwether_lock::Mutex;
use bellwether_message::{NodeId, Source};
use bellwether_protocol::carrying::{Guest, MAX_GUESTS, Route, StandIn, TunnelFrame};
use bellwether_protocol::lane::Lane;
use tokio::time::Instant;

use super::socket::Inbox;
use super::status::TunnelFigures;
use super::tunnel::{Role, Tunnel};

/// Maximum number of peers and lanes with a route. Packets to further peers take all tunnels that lead there.
const MAX_ROUTES: usize = 4 * MAX_GUESTS;

/// The tunnels of a node.
#[derive(Debug)]
pub(crate) struct Switch {
    pub(super) own: StandIn,
    table: Mutex<Table>,
    inboxes: [Inbox; Lane::ALL.len()],
    all_queued: Arc<AtomicUsize>,
    started: Instant,
}

#[derive(Debug, Default)]
struct Table {
    /// By their far end and the number of their lane.
    tunnels: BTreeMap<(Role, StandIn, u8), Arc<Tunnel>>,
    /// The guests of each carrier of this node.
    guests_of: BTreeMap<StandIn, BTreeMap<StandIn, Guest>>,
    routes: BTreeMap<(StandIn, u8), Route>,
    /// Whether tunnels may lead to other nodes than at the last tick.
    has_changed: bool,
    forwarded_bytes: u64,
    dropped_packets: u64,
}

impl Switch {
    pub(super) fn new(own: &Source) -> Self {
        Self {
            own: StandIn::of(own),
            table: Mutex::default(),
            inboxes: Default::default(),
            all_queued: Arc::default(),
            started: Instant::now(),
        }
    }

    /// Adds a tunnel, in place of an earlier tunnel of the same epoch and lane.
    pub(super) fn add(&self, far: Guest, role: Role, lane: Lane) -> io::Result<AddedTunnel<'_>> {
        let tunnel = Arc::new(Tunnel::new(far, role, lane, self.all_queued.clone()));
        let mut table = self.table.lock();
        let is_other =
            |other: &&Arc<Tunnel>| (other.role, other.lane) == (role, lane) && other.stand_in != tunnel.stand_in;
        if table.tunnels.values().filter(is_other).count() >= MAX_GUESTS {
            return Err(io::Error::other("this carrier has its maximum number of guests"));
        }
        if tunnel.stand_in == self.own {
            return Err(io::Error::other("the address is this node's own"));
        }
        if let Some(earlier) = table
            .tunnels
            .insert((role, tunnel.stand_in, lane as u8), tunnel.clone())
        {
            earlier.close.cancel();
        }
        table.on_changed(&tunnel);
        Ok(AddedTunnel { switch: self, tunnel })
    }

    /// Sends a packet of this node. Without a tunnel that leads to the peer, it is lost.
    pub(super) fn send(&self, lane: Lane, to: StandIn, bytes: &[u8]) {
        let mut table = self.table.lock();
        let is_dropped = |tunnel: &&Tunnel| {
            if let Some(borrowed) = tunnel.borrowed.get(lane as usize).filter(|_| tunnel.lane != lane) {
                borrowed.notify_one();
            }
            let peer = if tunnel.role == Role::Carrier { to } else { self.own };
            !tunnel.push(&TunnelFrame::Packet { lane, peer, bytes })
        };
        let via = table
            .routes
            .get(&(to, lane as u8))
            .and_then(|route| route.via(self.started.elapsed()));
        let dropped = match via.and_then(|via| table.towards(to, via, lane)) {
            Some(tunnel) => usize::from(is_dropped(&tunnel)),
            None => table.all_towards(to, lane).filter(is_dropped).count(),
        };
        table.dropped_packets += dropped as u64;
    }

    /// Takes a frame that has arrived. A guest cannot name the sender of a packet, or other guests.
    pub(super) fn on_frame(&self, tunnel: &Tunnel, frame: TunnelFrame<'_>) {
        let (mut table, far) = (self.table.lock(), tunnel.stand_in);
        match (frame, tunnel.role) {
            (TunnelFrame::Packet { lane, peer, bytes }, Role::Guest) if peer != self.own => {
                let onward = table.tunnel(Role::Guest, peer, lane);
                match onward.map(|onward| onward.push(&TunnelFrame::Packet { lane, peer: far, bytes })) {
                    Some(true) => table.forwarded_bytes += bytes.len() as u64,
                    Some(false) => table.dropped_packets += 1,
                    None => {}
                }
            }
            (TunnelFrame::Packet { lane, peer, bytes }, role) => {
                let from = if role == Role::Carrier { peer } else { far };
                if table.routes.len() < MAX_ROUTES {
                    let route = table.routes.entry((from, lane as u8)).or_default();
                    route.on_packet(from, far, self.started.elapsed());
                }
                table.dropped_packets += u64::from(!self.inbox(lane).put(from, bytes));
            }
            (TunnelFrame::Guests(guests), Role::Carrier) if tunnel.lane == Lane::Urgent => {
                let guests = guests.into_iter().map(|guest| (StandIn::of(&guest.source), guest));
                table
                    .guests_of
                    .insert(far, guests.filter(|(guest, _)| *guest != self.own).collect());
                table.has_changed = true;
            }
            _ => {}
        }
    }

    /// Keeps the tunnels alive, and tells the guests of each other. After a change, returns the addresses of the nodes to
    /// which tunnels lead.
    pub(super) fn tick(&self) -> Vec<SocketAddr> {
        let (mut table, now) = (self.table.lock(), self.started.elapsed());
        table.routes.retain(|_, route| route.via(now).is_some());
        table.tunnels.values().for_each(|tunnel| tunnel.tick());
        let mut list = None;
        for tunnel in table
            .urgent(Role::Guest)
            .filter(|tunnel| !tunnel.knows_guests.load(Ordering::Relaxed))
        {
            let guests = || TunnelFrame::Guests(table.urgent(Role::Guest).map(|guest| guest.far.clone()).collect());
            tunnel
                .knows_guests
                .store(tunnel.push(list.get_or_insert_with(guests)), Ordering::Relaxed);
        }
        if !std::mem::take(&mut table.has_changed) {
            return Vec::new();
        }
        table
            .reachable()
            .flat_map(|(stand_in, node)| [stand_in.address(), node.address, node.origin])
            .collect()
    }

    /// Closes the tunnels that meet a condition.
    pub(super) fn close(&self, is_meant: impl Fn(&Tunnel) -> bool) {
        let table = self.table.lock();
        table
            .tunnels
            .values()
            .filter(|tunnel| is_meant(tunnel))
            .for_each(|tunnel| tunnel.close.cancel());
    }

    /// The node with an address, if a tunnel leads to it. Of several, the newest epoch of the `expected` node.
    pub(crate) fn node_at(&self, address: SocketAddr, expected: Option<&NodeId>) -> Option<StandIn> {
        let table = self.table.lock();
        // A seed need not advertise the address at which it is dialed.
        let dialed = table
            .urgent(Role::Carrier)
            .filter(|tunnel| tunnel.far.origin == address);
        let advertising = table.reachable().filter(|(_, node)| node.address == address);
        let all = advertising.chain(dialed.map(|tunnel| (tunnel.stand_in, &tunnel.far)));
        let best = all.max_by_key(|(_, node)| (Some(&node.source.node) == expected, node.source.epoch));
        best.map(|(stand_in, _)| stand_in)
    }

    /// The [origin](Guest::origin) of the node with a stand-in. Unlike the stand-in, that outlasts a restart.
    pub(crate) fn origin_of(&self, stand_in: SocketAddr) -> Option<SocketAddr> {
        let (peer, table) = (StandIn::at(stand_in)?, self.table.lock());
        table
            .reachable()
            .find(|(stand_in, _)| *stand_in == peer)
            .map(|(_, node)| node.origin)
    }

    /// The addresses at which this node has a tunnel to a carrier that advertises another address.
    pub(super) fn forwarded_addresses(&self) -> BTreeSet<SocketAddr> {
        let table = self.table.lock();
        let carriers = table.urgent(Role::Carrier).map(|tunnel| &tunnel.far);
        carriers
            .filter(|far| far.origin != far.address)
            .map(|far| far.origin)
            .collect()
    }

    /// Whether a tunnel leads to a node that meets a condition.
    pub(super) fn reaches(&self, is_meant: impl Fn(&Guest) -> bool) -> bool {
        self.table.lock().reachable().any(|(_, node)| is_meant(node))
    }

    /// The carriers between this node, whose name is `own`, and a peer, sorted by name. Either end may be one.
    pub(super) fn carriers_to(&self, peer: StandIn, own: &NodeId) -> Vec<NodeId> {
        let table = self.table.lock();
        let carriers = table.all_towards(peer, Lane::Urgent).map(|tunnel| match tunnel.role {
            Role::Carrier => tunnel.far.source.node.clone(),
            Role::Guest => own.clone(),
        });
        let mut carriers = Vec::from_iter(carriers);
        carriers.sort();
        carriers
    }

    pub(super) fn figures(&self) -> TunnelFigures {
        let table = self.table.lock();
        TunnelFigures {
            tunnels: table.tunnels.len(),
            guests: table.urgent(Role::Guest).count(),
            forwarded_bytes: table.forwarded_bytes,
            dropped_packets: table.dropped_packets,
        }
    }

    #[expect(clippy::indexing_slicing, reason = "one for each lane, indexed by the lane")]
    pub(super) fn inbox(&self, lane: Lane) -> &Inbox {
        &self.inboxes[lane as usize]
    }
}

impl Table {
    /// Records that a tunnel was added or removed.
    fn on_changed(&mut self, tunnel: &Tunnel) {
        match (tunnel.lane, tunnel.role) {
            (Lane::Urgent, Role::Carrier) => drop(self.guests_of.remove(&tunnel.stand_in)),
            (Lane::Urgent, Role::Guest) => {
                for guest in self.urgent(Role::Guest) {
                    guest.knows_guests.store(false, Ordering::Relaxed);
                }
            }
            _ => return,
        }
        self.has_changed = true;
    }

    /// The tunnel of a lane with a node, or else that of the urgent lane.
    fn tunnel(&self, role: Role, far: StandIn, lane: Lane) -> Option<&Tunnel> {
        let of_lane = |lane: Lane| self.tunnels.get(&(role, far, lane as u8));
        of_lane(lane).or_else(|| of_lane(Lane::Urgent)).map(Arc::as_ref)
    }

    /// The tunnel with `via` that takes a packet for `to`. Guests pass nothing on.
    fn towards(&self, to: StandIn, via: StandIn, lane: Lane) -> Option<&Tunnel> {
        let as_guest = || self.tunnel(Role::Guest, via, lane).filter(|_| via == to);
        self.tunnel(Role::Carrier, via, lane).or_else(as_guest)
    }

    fn all_towards(&self, to: StandIn, lane: Lane) -> impl Iterator<Item = &Tunnel> {
        let carriers = self
            .guests_of
            .iter()
            .filter(move |(_, guests)| guests.contains_key(&to));
        let ways = carriers.map(|(carrier, _)| *carrier).chain([to]);
        ways.filter_map(move |via| self.towards(to, via, lane))
    }

    fn urgent(&self, role: Role) -> impl Iterator<Item = &Tunnel> {
        let all = self.tunnels.values().map(Arc::as_ref);
        all.filter(move |tunnel| (tunnel.role, tunnel.lane) == (role, Lane::Urgent))
    }

    /// The nodes to which tunnels lead, once for each way.
    fn reachable(&self) -> impl Iterator<Item = (StandIn, &Guest)> {
        let near = self.urgent(Role::Carrier).chain(self.urgent(Role::Guest));
        let beyond = self
            .guests_of
            .values()
            .flatten()
            .map(|(stand_in, guest)| (*stand_in, guest));
        near.map(|tunnel| (tunnel.stand_in, &tunnel.far)).chain(beyond)
    }
}

/// A tunnel that is in the switch until this is dropped.
pub(super) struct AddedTunnel<'a> {
    switch: &'a Switch,
    tunnel: Arc<Tunnel>,
}

impl Deref for AddedTunnel<'_> {
    type Target = Tunnel;

    fn deref(&self) -> &Tunnel {
        &self.tunnel
    }
}

impl Drop for AddedTunnel<'_> {
    fn drop(&mut self) {
        let (mut table, key) = (self.switch.table.lock(), (self.role, self.stand_in, self.lane as u8));
        if table
            .tunnels
            .get(&key)
            .is_some_and(|present| Arc::ptr_eq(present, &self.tunnel))
        {
            table.tunnels.remove(&key);
            table.on_changed(&self.tunnel);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACKET: [u8; 1013] = [0; 1013];

    fn guest(number: usize) -> Guest {
        let (source, address) = (
            Source::new(&format!("n{number}"), 1).unwrap(),
            ([192, 0, 2, 1], 7400).into(),
        );
        Guest {
            source,
            address,
            origin: address,
        }
    }

    /// Sends frames of 1 KiB.
    fn send(switch: &Switch, from: &Tunnel, to: &Tunnel, count: usize) {
        let (lane, peer, bytes) = (to.lane, to.stand_in, &PACKET[..]);
        (0..count).for_each(|_| switch.on_frame(from, TunnelFrame::Packet { lane, peer, bytes }));
    }

    #[test]
    fn guests_that_read_nothing_take_bounded_memory_and_give_it_back() {
        let switch = Switch::new(&guest(0).source);
        let add = |number, lane| switch.add(guest(number), Role::Guest, lane);
        let of_lane = |lane| (1..=MAX_GUESTS).map(move |number| add(number, lane).unwrap());
        let tunnels = Vec::from_iter(Lane::ALL.into_iter().flat_map(of_lane));
        assert!(add(MAX_GUESTS + 1, Lane::Urgent).is_err());
        send(&switch, &tunnels[1], &tunnels[0], 100);
        assert_eq!(switch.figures().dropped_packets, 100 - 64);
        tunnels.iter().for_each(|to| send(&switch, &tunnels[0], to, 70));
        // The tunnels beyond 16 MiB have one frame each.
        assert_eq!(
            switch.all_queued.load(Ordering::Relaxed) / 1024,
            16 * 1024 + 2 * MAX_GUESTS
        );

        let again = add(1, Lane::Urgent).unwrap();
        assert!(tunnels[0].close.is_cancelled());
        drop(tunnels);
        assert_eq!(
            (switch.figures().tunnels, switch.all_queued.load(Ordering::Relaxed)),
            (1, 0)
        );
        drop(again);
    }

    #[test]
    fn packets_are_passed_on_only_from_a_guest_to_a_guest() {
        let switch = Switch::new(&guest(0).source);
        let [carrier, one, other] = [(1, Role::Carrier), (2, Role::Guest), (3, Role::Guest)]
            .map(|(number, role)| switch.add(guest(number), role, Lane::Urgent).unwrap());
        for (from, to, forwarded) in [(&one, &carrier, 0), (&carrier, &one, 0), (&one, &other, PACKET.len())] {
            send(&switch, from, to, 1);
            assert_eq!(switch.figures().forwarded_bytes, forwarded as u64);
        }
        for (from, is_believed) in [(&one, false), (&carrier, true)] {
            switch.on_frame(from, TunnelFrame::Guests(vec![guest(4)]));
            assert_eq!(switch.reaches(|node| *node == guest(4)), is_believed);
        }
    }
}
