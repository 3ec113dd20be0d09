//! Chooses the address of this node at its start, and follows the host when that gets another one. The rules are in
//! [`bellwether_protocol::own_address`].

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether_protocol::address::canonical;
use bellwether_protocol::known_members::KnownMember;
use bellwether_protocol::own_address::{AddressSettings, HostAddress, HostNetwork, NoAddress, OwnAddresses, Route};
use bellwether_protocol::seed::Seed;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::linking::update::update;
use crate::network::host::{SocketFactory, nowhere_like};
use crate::shared::{Mesh, Shared};

/// Interval at which the node checks that its host still has its address.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of checks after which a node that no member dials looks for a better address. That lists the host's
/// interfaces, of which a host of containers has hundreds.
const CHECKS_PER_SEARCH: u32 = 2;
/// Longest wait for the names of the seeds at the start. Later answers count, too, but may make the node move.
const LOOKUP_WITHIN: Duration = Duration::from_secs(2);
/// Maximum number of other nodes whose routes are looked up.
const MAX_ROUTES: usize = 16;

/// Returns the network of this host, as far as it matters for the settings. `members` are remembered ones.
pub async fn host_network(
    settings: &AddressSettings,
    sockets: &dyn SocketFactory,
    seeds: &[String],
    members: &[KnownMember],
) -> HostNetwork {
    if settings.are_fixed() {
        return HostNetwork::default();
    }
    let (mut addresses, mut lookups) = (Vec::new(), JoinSet::new());
    for seed in seeds.iter().map(|name| Seed::new(name)) {
        match seed.addresses() {
            [] => drop(lookups.spawn(crate::joining::seeds::look_up(seed.name().to_owned()))),
            known => addresses.extend(known),
        }
    }
    let looking_up = async {
        while let Some(found) = lookups.join_next().await {
            addresses.extend(found.into_iter().flatten().flatten());
        }
    };
    let _ = timeout(LOOKUP_WITHIN, looking_up).await;
    read_network(sockets, &addresses, members, |_| false)
}

/// `is_untested`: whether it is unknown if datagrams for an address of this host stay here. Such an address on an interface
/// like `lo` is taken for a balancer's.
fn read_network(
    sockets: &dyn SocketFactory,
    seeds: &[SocketAddr],
    members: &[KnownMember],
    is_untested: impl Fn(SocketAddr) -> bool,
) -> HostNetwork {
    let host = HostNetwork {
        addresses: sockets.addresses(),
        for_guests: sockets.interfaces_for_guests(),
        routes: Vec::new(),
    };
    let route = |to: SocketAddr| {
        let is_inner = |own: &HostAddress| own.ip == to.ip() && !own.ip.is_loopback() && host.is_local(own);
        let may_be_balancer = host.addresses.iter().any(is_inner) && is_untested(to);
        let from = sockets.source_for(if may_be_balancer { nowhere_like(to) } else { to })?;
        Some(Route { to, from })
    };
    let routes_to = |addresses: &[SocketAddr]| -> Vec<Route> {
        let some = addresses.iter().take(MAX_ROUTES).copied();
        some.map(canonical).filter_map(route).collect()
    };
    // A site behind NAT has addresses that mean something else here.
    let in_zone = members.iter().filter(|member| member.zone.is_none());
    let members: Vec<SocketAddr> = in_zone.map(|member| member.address).collect();
    let (to_seeds, to_members) = (routes_to(seeds), routes_to(&members));
    HostNetwork {
        for_guests: host.for_guests,
        ..HostNetwork::new(host.addresses, to_seeds, to_members)
    }
}

/// Keeps the node at an address that its host has.
pub(crate) struct AddressKeeper {
    pub(crate) settings: AddressSettings,
    pub(crate) sockets: Arc<dyn SocketFactory>,
    pub(crate) current: OwnAddresses,
}

impl AddressKeeper {
    /// Never returns.
    pub(crate) async fn run(mut self, shared: Arc<Shared>) {
        // An address that the settings name may be that of a NAT.
        let is_advertised_here = self.settings.advertise.is_none() || self.sockets.has_address(self.current.advertise);
        let mut ticks = shared.wakeups.interval(CHECK_INTERVAL);
        for tick in (0..CHECKS_PER_SEARCH).cycle() {
            ticks.tick().await;
            let had_problem = shared.advertised.problem().is_some();
            let mut problem = self.gone(is_advertised_here);
            let is_dialed = shared.members.is_dialed();
            // Nodes on the same host also dial a node on loopback.
            let may_be_misplaced = tick == 0 && (!is_dialed || self.is_on_loopback());
            if !self.settings.are_fixed() && (had_problem || problem.is_some() || may_be_misplaced) {
                let found = self.search(&shared).err();
                problem = match (found, self.gone(is_advertised_here)) {
                    (Some(found @ (NoAddress::Ambiguous { .. } | NoAddress::CannotListen(..))), Some(_)) => Some(found),
                    // A node whose address for other hosts still exists stays there.
                    (found, None) => found.filter(|_| self.is_on_loopback()),
                    (_, gone) => gone,
                };
            }
            if had_problem && problem.is_none() {
                dial_all_now(&shared);
            }
            shared.advertised.set_problem(problem);
            let address = shared
                .carrying
                .address_to_advertise(&shared.own.node, shared.started.elapsed());
            if address != shared.advertised.address() {
                match address == self.current.advertise {
                    true => tracing::info!(%address, "no other node has this node's address any more"),
                    false => tracing::info!(%address, "another node has this node's address: advertising a stand-in"),
                }
                advertise_anew(&shared, address);
            }
        }
    }

    fn is_on_loopback(&self) -> bool {
        let OwnAddresses { listen, advertise } = self.current;
        listen.ip().is_loopback() || advertise.ip().is_loopback()
    }

    fn gone(&self, is_advertised_here: bool) -> Option<NoAddress> {
        let OwnAddresses { listen, advertise } = self.current;
        let advertise = Some(advertise).filter(|advertise| is_advertised_here && advertise.ip() != listen.ip());
        let mut used = [canonical(listen)].into_iter().chain(advertise);
        let can_go = |address: &SocketAddr| !address.ip().is_unspecified() && !address.ip().is_loopback();
        let gone = used.find(|address| can_go(address) && !self.sockets.has_address(*address))?;
        Some(NoAddress::Gone(gone.ip()))
    }

    /// Chooses the addresses again, and moves the node if they are others.
    fn search(&mut self, shared: &Arc<Shared>) -> Result<(), NoAddress> {
        let seeds = shared.members.seed_addresses();
        let members = shared.members.remembered().members();
        // The sockets cannot test a port on which this node listens at all addresses. Only its own dials can.
        let OwnAddresses { listen, advertise } = self.current;
        let is_untested = |to: SocketAddr| {
            let is_taken = canonical(listen).ip().is_unspecified() && to.port() == listen.port();
            is_taken && to.ip() != advertise.ip() && !shared.endpoints.has_reached_itself_at(to)
        };
        let network = read_network(&*self.sockets, &seeds, &members, is_untested);
        let needs_route = network.routes.is_empty() && (!seeds.is_empty() || shared.members.expects_any());
        let chosen = match self.settings.choose(&network, Some(self.current)) {
            // Loopback is enough for a node whose mesh is on this host.
            Err(NoAddress::NoNetwork) if !needs_route => return Ok(()),
            chosen => chosen?,
        };
        if chosen == self.current || shared.supervisor.is_stopping() {
            return Ok(());
        }
        let moved = shared.endpoints.move_to(chosen.listen, &shared.unauthenticated);
        moved.map_err(|err| NoAddress::CannotListen(chosen.listen, err.to_string()))?;
        tracing::info!(
            listen = %chosen.listen,
            advertise = %chosen.advertise,
            before = %self.current.advertise,
            "the network of this host has changed: the node takes another address"
        );
        self.current = chosen;
        shared.carrying.on_moved(chosen.advertise);
        advertise_anew(shared, chosen.advertise);
        Ok(())
    }
}

impl Mesh {
    /// Why other hosts cannot reach this node at its [address](Self::address), if this host shows that.
    pub fn address_problem(&self) -> Option<NoAddress> {
        self.shared.advertised.problem()
    }
}

/// Has the other nodes dial this node at another address.
fn advertise_anew(shared: &Arc<Shared>, address: SocketAddr) {
    shared.advertised.replace(address);
    update(shared, |roster, now| roster.on_moved(address, now));
    // Peers learn the address from the hello of a link. Links from the listening port have not been closed.
    for session in shared.links.sessions() {
        session.redial.cancel();
    }
    if let Some(zones) = &shared.zones {
        zones.exchange_now();
    }
    dial_all_now(shared);
}

/// Ends the waits between dials: their failures say nothing about the host's present network.
fn dial_all_now(shared: &Shared) {
    shared.members.dial_remembered_again();
    shared.links.dial_all_now();
}
