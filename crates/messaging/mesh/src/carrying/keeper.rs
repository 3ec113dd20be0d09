//! Learns of carriers from links, and has tunnels opened and closed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::{NodeId, Source};
use bellwether_protocol::carrying::{AddressClaim, Entrance, Need, Openings, StandIn, is_stand_in};
use bellwether_protocol::feature::Feature;
use bellwether_protocol::link_problem::DialFailure;
use bellwether_protocol::member::MemberState;
use bellwether_protocol::roster::Direction;
use quinn::Connection;

use super::tunnel::Role;
use super::{Carrying, guest};
use crate::network::identity::certified_features;
use crate::shared::Shared;

/// Maximum number of carriers, the first by name, and of silent addresses of seeds, to which a node opens tunnels.
const MAX_CARRIERS: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Keeper {
    /// The other members that carry, with their addresses.
    pub(super) carriers: BTreeMap<NodeId, SocketAddr>,
    /// The members whose last link in either direction was carried.
    pub(super) carried: BTreeMap<NodeId, CarriedPeer>,
    pub(super) openings: Openings,
    pub(super) claim: AddressClaim,
    need: Need,
}

#[derive(Debug)]
pub(super) struct CarriedPeer {
    stand_in: StandIn,
    pub(super) directions: Vec<Direction>,
    /// The carriers that have last led to it.
    pub(super) carriers: Vec<NodeId>,
}

impl Carrying {
    /// Records that a link is up. Call it after the roster has the member.
    pub(crate) fn on_linked(&self, direction: Direction, peer: &Source, address: SocketAddr, connection: &Connection) {
        let is_carried = is_stand_in(connection.remote_address());
        let carries = certified_features(connection).has(Feature::Carries) && !is_stand_in(address);
        let (mut keeper, stand_in) = (self.keeper.lock(), StandIn::of(peer));
        match (carries, direction) {
            (false, _) => drop(keeper.carriers.remove(&peer.node)),
            (true, Direction::Out) => drop(keeper.carriers.insert(peer.node.clone(), address)),
            (true, Direction::In) => {
                keeper.carriers.entry(peer.node.clone()).or_insert(address);
                if !is_carried {
                    keeper.claim.on_reached();
                }
            }
        }
        let known = keeper
            .carried
            .remove(&peer.node)
            .filter(|known| known.stand_in == stand_in);
        let (mut directions, carriers) = known
            .map(|known| (known.directions, known.carriers))
            .unwrap_or_default();
        directions.retain(|known| *known != direction);
        directions.extend(is_carried.then_some(direction));
        if !directions.is_empty() {
            keeper.carried.insert(
                peer.node.clone(),
                CarriedPeer {
                    stand_in,
                    directions,
                    carriers,
                },
            );
        }
    }

    /// Records that the host has another address. Its tunnels would take seconds to time out.
    pub(crate) fn on_moved(&self, address: SocketAddr) {
        self.keeper.lock().claim = AddressClaim::default();
        self.address.send_replace(address);
        self.switch.close(|_| true);
    }

    /// The address that the node `own` has to advertise: its stand-in while another node has its address.
    pub(crate) fn address_to_advertise(&self, own: &NodeId, now: Duration) -> SocketAddr {
        let address = self.direct_address();
        let is_shared = self
            .switch
            .reaches(|other| other.address == address && other.source.node != *own);
        match self.keeper.lock().claim.yields(is_shared, now) {
            true => self.switch.own.address(),
            false => address,
        }
    }
}

/// Opens and closes tunnels. To be called with each tick of the roster.
pub(crate) fn tick(shared: &Arc<Shared>) {
    let (carrying, now) = (&shared.carrying, shared.started.elapsed());
    shared.links.on_tunnels_to(&carrying.switch.tick());
    let mut keeper = carrying.keeper.lock();
    keeper.follow_members(shared, now);
    let wanted = keeper.wanted(shared, now);
    if !keeper.need.exists(now) {
        carrying
            .switch
            .close(|tunnel| tunnel.role == Role::Carrier && !wanted.contains(&tunnel.far.origin));
        if !wanted.is_empty() && shared.members.doubts_itself() && !shared.members.is_alone() {
            return;
        }
    }
    let mut entrances = Vec::from_iter(wanted.into_iter().map(Entrance::from));
    if keeper.need.exists(now) {
        entrances.extend(keeper.behind_balancers(shared));
    }
    for entrance in keeper.openings.begin(&entrances, now) {
        shared.supervisor.spawn("tunnel", attempt(shared.clone(), entrance));
    }
}

async fn attempt(shared: Arc<Shared>, entrance: Entrance) {
    let address = entrance.address;
    if let Err(err) = guest::visit(&shared, &entrance).await {
        tracing::debug!(%address, %err, "no tunnel");
    }
    let (mut keeper, now) = (shared.carrying.keeper.lock(), shared.started.elapsed());
    let is_urgent =
        shared.members.is_alone() || keeper.need.exists(now) || keeper.carriers.values().any(|at| *at == address);
    // What looks like a balancer may be a forwarded port, which never leads to another carrier.
    keeper
        .openings
        .on_ended(&entrance, is_urgent && entrance.carrier.is_none(), now);
}

impl Keeper {
    fn follow_members(&mut self, shared: &Shared, now: Duration) {
        if shared.endpoints.has_carried_connections() {
            self.need.on_use(now);
        }
        let roster = shared.members.roster();
        self.carriers.retain(|node, _| roster.is_member(node));
        self.carried.retain(|node, _| roster.is_member(node));
        self.need.on_links(
            !self.carriers.is_empty() && roster.lacks_link(),
            roster.doubts_itself(now),
            now,
        );
        drop(roster);
        for peer in self.carried.values_mut() {
            let carriers = shared.carrying.switch.carriers_to(peer.stand_in, &shared.own.node);
            if !carriers.is_empty() {
                peer.carriers = carriers;
            }
        }
    }

    /// Each running carrier, at each seed that has led to a carrier with another address.
    fn behind_balancers(&self, shared: &Shared) -> Vec<Entrance> {
        let runs = |node: &&NodeId| {
            shared
                .members
                .any(|row| row.node == **node && row.state != MemberState::Down)
        };
        let mut entrances = Vec::new();
        for address in shared.carrying.switch.forwarded_addresses() {
            let carriers = self.carriers.keys().take(MAX_CARRIERS).filter(runs).cloned().map(Some);
            if shared.members.has_seed_at(address) {
                entrances.extend(carriers.map(|carrier| Entrance { address, carrier }));
            }
        }
        entrances
    }

    /// The addresses to have tunnels to: carriers while there is a need, and carriers and seeds that are silent over UDP.
    fn wanted(&self, shared: &Shared, now: Duration) -> Vec<SocketAddr> {
        let is_silent = |address: &SocketAddr| {
            // Silence on loopback means that no node runs there.
            !address.ip().is_loopback()
                && matches!(
                    shared.links.failure(*address),
                    Some(DialFailure::NoAnswer | DialFailure::NoSocket(_))
                )
        };
        let seeds = shared.members.seed_addresses();
        let answered = self.openings.answered().filter(|address| seeds.contains(address));
        let carriers = self.carriers.values().copied().take(MAX_CARRIERS).chain(answered);
        let carriers = carriers.filter(|address| self.need.exists(now) || is_silent(address));
        carriers
            .chain(seeds.iter().copied().filter(is_silent).take(MAX_CARRIERS))
            .collect()
    }
}
