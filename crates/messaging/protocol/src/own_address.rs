//! The address of this node: which of its host's addresses it listens on and advertises, if the settings leave a choice.

mod interfaces;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use ipnet::IpNet;

use self::interfaces::has_local_name;
pub use self::interfaces::{Interface, for_guests};
use crate::address::canonical;

/// The address that Debian and Ubuntu give to a host's own name in `/etc/hosts`.
pub const OWN_HOST_NAME: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 1, 1));
/// Leading bits that two addresses of one network have in common, at least: for IPv4, and for IPv6.
const NEAR_BITS: (u8, u8) = (16, 48);
/// Length of the prefix of the shared range, over which VPNs spread their addresses.
const SHARED_BITS: u8 = 10;
/// Maximum number of addresses that a problem names.
const MAX_NAMED: usize = 8;

/// A network, named in place of the address that this host has there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Network {
    /// The name of a network interface.
    Interface(String),
    /// A range of addresses.
    Subnet(IpNet),
}

/// An address of this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostAddress {
    /// Name of its network interface; empty if unknown.
    pub interface: String,
    /// The address.
    pub ip: IpAddr,
    /// Whether the interface is up and connected.
    pub is_connected: bool,
}

/// The address from which this host sends to another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    /// Address of the other node.
    pub to: SocketAddr,
    /// Address of this host.
    pub from: IpAddr,
}

/// The network of this host at one moment.
#[derive(Debug, Clone, Default)]
pub struct HostNetwork {
    /// Its addresses, without link-local ones.
    pub addresses: Vec<HostAddress>,
    /// The routes that [count](Self::new).
    pub routes: Vec<Route>,
    /// Names of the interfaces that lead only to its containers and virtual machines, as far as the system tells.
    pub for_guests: Vec<String>,
}

/// The settings from which the addresses of a node follow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressSettings {
    /// The socket to listen on. Its IP address is replaced if `listen_choice` is set.
    pub listen: SocketAddr,
    /// How the IP address to listen on is chosen.
    pub listen_choice: Option<Choice>,
    /// The address that other nodes dial. Default: the listen address, or one of the host if that is unspecified.
    pub advertise: Option<SocketAddr>,
    /// The network of the address that other nodes dial, and its port if that is not the one to listen on. Only without
    /// `advertise`.
    pub advertise_in: Option<(Network, Option<u16>)>,
}

/// How the address to listen on is chosen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Choice {
    /// The host's address in a network.
    In(Network),
    /// The private address from which the host reaches the seeds; loopback while there is none.
    TowardsSeeds,
}

/// The addresses of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwnAddresses {
    /// The socket on which it listens.
    pub listen: SocketAddr,
    /// The address that other nodes dial.
    pub advertise: SocketAddr,
}

/// Why a node has no address at which other hosts reach it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoAddress {
    /// The host has no network, or no route to a seed.
    #[error("this host has no route to the other nodes; the node takes an address as soon as there is one")]
    NoNetwork,
    /// Without `listen`, only a private address is used.
    #[error(
        "this host reaches its seeds from the public address {0}, so the node stays on loopback: to listen there, set \
         `listen`, such as --listen 0.0.0.0:7400"
    )]
    OnlyPublic(IpAddr),
    /// Several addresses are equally good.
    #[error(
        "other nodes could dial this host at {}: choose one with --{setting} or `{setting}`, by its address, interface \
         or subnet",
        Listed(candidates)
    )]
    Ambiguous {
        /// The setting that decides.
        setting: &'static str,
        /// The addresses.
        candidates: Vec<HostAddress>,
    },
    /// The network of a setting has no address of this host.
    #[error(
        "`{setting}` is {network}, where this host has no address; it has {}",
        Listed(addresses)
    )]
    NotInNetwork {
        /// The setting.
        setting: &'static str,
        /// Its value.
        network: Network,
        /// All addresses of the host.
        addresses: Vec<HostAddress>,
    },
    /// The node would advertise an address of its host on which it does not listen.
    #[error("`advertise` gives {advertise}, but the node listens on {listen}: set `listen` to the same network")]
    NotListening {
        /// The address in the network of `advertise`.
        advertise: IpAddr,
        /// The address to listen on.
        listen: IpAddr,
    },
    /// The host has lost the address.
    #[error(
        "{0} is not an address of this host any more; the node goes on when it is back or, unless `listen` or `advertise` \
         names it, when the host has another one in its place"
    )]
    Gone(IpAddr),
    /// The new address cannot be used: the error of the operating system.
    #[error("this host now has the address {0}, where the node cannot listen: {1}")]
    CannotListen(SocketAddr, String),
}

impl NoAddress {
    /// Whether a node starts all the same, on loopback, and takes an address once there is one.
    pub fn allows_start(&self) -> bool {
        matches!(self, Self::NoNetwork | Self::OnlyPublic(_))
    }
}

impl AddressSettings {
    /// Whether the settings name all addresses, so that the host's network does not matter.
    pub fn are_fixed(&self) -> bool {
        let is_everywhere = canonical(self.listen).ip().is_unspecified();
        self.listen_choice.is_none() && self.advertise_in.is_none() && (self.advertise.is_some() || !is_everywhere)
    }

    /// Chooses the addresses. Among equally good ones, the `current` ones stay.
    ///
    /// # Errors
    /// [`NoAddress`]
    pub fn choose(&self, host: &HostNetwork, current: Option<OwnAddresses>) -> Result<OwnAddresses, NoAddress> {
        let mut listen = self.listen;
        if let Some(choice) = &self.listen_choice {
            let current = current.map(|current| current.listen.ip());
            let ip = match choice {
                Choice::In(network) => host.address_in("listen", network, current)?,
                Choice::TowardsSeeds => self.towards_seeds(host, current)?,
            };
            listen = SocketAddr::new(ip, listen.port());
        }
        let current = current.map(|current| current.advertise.ip());
        let is_everywhere = canonical(listen).ip().is_unspecified();
        let advertise = match (self.advertise, &self.advertise_in) {
            (Some(advertise), _) => advertise,
            (None, Some((network, port))) => {
                let advertise = match host.served_by(listen).address_in("advertise", network, current) {
                    Err(NoAddress::NotInNetwork { .. }) => {
                        let (advertise, listen) = (host.address_in("advertise", network, None)?, listen.ip());
                        return Err(NoAddress::NotListening { advertise, listen });
                    }
                    advertise => advertise?,
                };
                SocketAddr::new(advertise, port.unwrap_or(listen.port()))
            }
            (None, None) if is_everywhere => {
                SocketAddr::new(host.served_by(listen).any_address(current)?, listen.port())
            }
            (None, None) => listen,
        };
        let advertise = canonical(advertise);
        Ok(OwnAddresses { listen, advertise })
    }

    /// The addresses of a node that [starts without one](NoAddress::allows_start) for other hosts.
    pub fn on_loopback(&self) -> OwnAddresses {
        let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, self.listen.port()));
        OwnAddresses {
            listen: self.listen_choice.as_ref().map_or(self.listen, |_| loopback),
            advertise: canonical(self.advertise.unwrap_or(loopback)),
        }
    }

    fn towards_seeds(&self, host: &HostNetwork, current: Option<IpAddr>) -> Result<IpAddr, NoAddress> {
        // A seed on this host is either this node, if all hosts have the same settings, or reachable on loopback.
        let counts = |route: &&Route| route.from != route.to.ip() || route.to.port() == self.listen.port();
        let mut sources: Vec<IpAddr> = host.routes.iter().filter(counts).map(|route| route.from).collect();
        sources.retain(|source| !source.is_loopback());
        let own_name = SocketAddr::new(OWN_HOST_NAME, self.listen.port());
        if sources.is_empty() && host.routes.iter().any(|route| route.to == own_name) {
            // This host is the seed of the others.
            let outer = host.addresses.iter().filter(|address| !host.is_local(address));
            sources = outer.map(|address| address.ip).filter(|ip| !ip.is_loopback()).collect();
        }
        if sources.is_empty() {
            return Err(NoAddress::NoNetwork);
        }
        // Peers dial the advertised address, so the node listens there if it is one of this host.
        let advertised = self.advertise.map(|advertise| advertise.ip());
        if let Some((network, _)) = &self.advertise_in {
            sources = vec![host.address_in("advertise", network, current)?];
        } else if let Some(own) = host.addresses.iter().find(|own| Some(own.ip) == advertised) {
            sources = vec![own.ip];
        }
        let (private, public): (Vec<_>, Vec<_>) = sources.into_iter().partition(|ip| is_private(*ip));
        let best = host.best("listen", host.described(private), current)?;
        best.ok_or_else(|| {
            public
                .first()
                .copied()
                .map_or(NoAddress::NoNetwork, NoAddress::OnlyPublic)
        })
    }
}

impl Route {
    /// Whether both ends seem to be in one network.
    fn is_near(&self) -> bool {
        let bits = match self.from {
            _ if is_shared(self.from) => SHARED_BITS,
            IpAddr::V4(_) => NEAR_BITS.0,
            IpAddr::V6(_) => NEAR_BITS.1,
        };
        !self.from.is_loopback() && have_same_prefix(self.from, self.to.ip(), bits)
    }
}

impl HostNetwork {
    /// A host with routes to the seeds, and to the remembered members of its zone. The seeds decide, unless they seem to
    /// be retired: a VPN with a route for each peer then leaves their addresses to the default route.
    pub fn new(addresses: Vec<HostAddress>, mut to_seeds: Vec<Route>, to_members: Vec<Route>) -> Self {
        let are_retired = !to_seeds.iter().any(Route::is_near) && to_members.iter().any(Route::is_near);
        if are_retired || to_seeds.iter().all(|route| route.from.is_loopback()) {
            to_seeds.retain(|route| route.from.is_loopback());
            to_seeds.extend(to_members.iter().filter(|route| route.is_near() || !are_retired));
        }
        prefer(&mut to_seeds, |seed| {
            !seed.from.is_loopback() && to_members.iter().any(|member| member.from == seed.from)
        });
        Self {
            addresses,
            routes: to_seeds,
            for_guests: Vec::new(),
        }
    }

    /// Why these addresses were chosen, for operators.
    pub fn reason_for(&self, chosen: OwnAddresses) -> String {
        let listen = canonical(chosen.listen).ip();
        let ip = if listen.is_unspecified() {
            chosen.advertise.ip()
        } else {
            listen
        };
        let described = self.described([ip]);
        match self.routes.iter().find(|route| route.from == ip) {
            _ if ip.is_loopback() => "no address that the node may use leads to other hosts at present".to_owned(),
            Some(route) => format!("this host reaches {} from {}", route.to, Listed(&described)),
            None => format!("{} is the only address of this host that fits", Listed(&described)),
        }
    }

    /// The address of this host in a network.
    fn address_in(
        &self,
        setting: &'static str,
        network: &Network,
        current: Option<IpAddr>,
    ) -> Result<IpAddr, NoAddress> {
        let mut candidates = self.candidates();
        candidates.retain(|address| match network {
            Network::Interface(name) => address.interface == *name,
            Network::Subnet(subnet) => subnet.contains(&address.ip),
        });
        prefer(&mut candidates, |address| !address.ip.is_loopback());
        prefer(&mut candidates, |address| self.is_source(address.ip));
        self.best(setting, candidates, current)?
            .ok_or_else(|| NoAddress::NotInNetwork {
                setting,
                network: network.clone(),
                addresses: self.addresses.clone(),
            })
    }

    /// The address to advertise for a node that listens on all of them.
    fn any_address(&self, current: Option<IpAddr>) -> Result<IpAddr, NoAddress> {
        let mut candidates = self.candidates();
        candidates
            .retain(|address| !address.ip.is_loopback() && (!self.is_local(address) || self.is_source(address.ip)));
        prefer(&mut candidates, |address| self.is_source(address.ip));
        let are_seeds_here = !self.routes.is_empty() && self.routes.iter().all(|route| route.from.is_loopback());
        match self.best("advertise", candidates, current) {
            Ok(Some(address)) => Ok(address),
            Err(ambiguous) if !are_seeds_here => Err(ambiguous),
            _ => Err(NoAddress::NoNetwork),
        }
    }

    /// This network without the addresses at which a socket receives nothing.
    fn served_by(&self, listen: SocketAddr) -> Self {
        let listen = canonical(listen).ip();
        let is_served = |ip: IpAddr| ip == listen || (listen.is_unspecified() && (ip.is_ipv4() || listen.is_ipv6()));
        let mut served = self.clone();
        served.addresses.retain(|address| is_served(address.ip));
        served.routes.retain(|route| is_served(route.from));
        served
    }

    fn is_source(&self, ip: IpAddr) -> bool {
        self.routes.iter().any(|route| route.from == ip)
    }

    /// All addresses, also if the interfaces cannot be listed.
    fn candidates(&self) -> Vec<HostAddress> {
        let listed = self.addresses.iter().map(|address| address.ip);
        self.described(listed.chain(self.routes.iter().map(|route| route.from)))
    }

    /// Adds their interfaces to addresses, and leaves out repetitions.
    fn described(&self, ips: impl IntoIterator<Item = IpAddr>) -> Vec<HostAddress> {
        let mut described: Vec<HostAddress> = Vec::new();
        for ip in ips {
            if !described.iter().any(|known| known.ip == ip) {
                let listed = self.addresses.iter().find(|address| address.ip == ip);
                described.push(listed.cloned().unwrap_or(HostAddress {
                    interface: String::new(),
                    ip,
                    is_connected: true,
                }));
            }
        }
        described
    }

    /// The best of some addresses; `None` if there are none.
    fn best(
        &self,
        setting: &'static str,
        mut candidates: Vec<HostAddress>,
        current: Option<IpAddr>,
    ) -> Result<Option<IpAddr>, NoAddress> {
        prefer(&mut candidates, |address| !self.is_local(address));
        prefer(&mut candidates, |address| Some(address.ip) == current);
        prefer(&mut candidates, |address| address.is_connected);
        prefer(&mut candidates, |address| is_private(address.ip));
        prefer(&mut candidates, |address| address.ip.is_ipv4());
        match &candidates[..] {
            [] => Ok(None),
            [only] => Ok(Some(only.ip)),
            _ => Err(NoAddress::Ambiguous { setting, candidates }),
        }
    }

    /// Whether the interface of an address does not lead to other hosts.
    pub fn is_local(&self, address: &HostAddress) -> bool {
        has_local_name(&address.interface) || self.for_guests.contains(&address.interface)
    }
}

/// Keeps the candidates that fulfil a condition, unless none does.
fn prefer<T>(candidates: &mut Vec<T>, is_better: impl Fn(&T) -> bool) {
    if candidates.iter().any(&is_better) {
        candidates.retain(is_better);
    }
}

/// Whether an address is one of a private network (RFC 1918, RFC 4193), or a shared one.
fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(v4) => v4.is_private() || is_shared(ip),
        IpAddr::V6(v6) => v6.is_unique_local(),
    }
}

/// Whether an address is in the range that carriers and some VPNs use (RFC 6598).
fn is_shared(ip: IpAddr) -> bool {
    have_same_prefix(Ipv4Addr::new(100, 64, 0, 0).into(), ip, SHARED_BITS)
}

fn have_same_prefix(one: IpAddr, other: IpAddr, bits: u8) -> bool {
    IpNet::new(one, bits).is_ok_and(|subnet| subnet.contains(&other))
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Interface(name) => f.write_str(name),
            Self::Subnet(subnet) => subnet.fmt(f),
        }
    }
}

/// Addresses of this host in a text: `10.0.0.1 (eth0), 10.8.0.5 (wg0)`.
#[derive(Debug)]
pub struct Listed<'a>(pub &'a [HostAddress]);

impl fmt::Display for Listed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut addresses: Vec<&HostAddress> = self.0.iter().collect();
        addresses.sort_by_key(|address| has_local_name(&address.interface));
        let named = addresses
            .iter()
            .take(MAX_NAMED)
            .map(|address| match &*address.interface {
                "" => address.ip.to_string(),
                interface => format!("{} ({interface})", address.ip),
            });
        f.write_str(&named.collect::<Vec<_>>().join(", "))?;
        match addresses.len() {
            0 => f.write_str("none that it may list (a sandbox must allow AF_NETLINK)"),
            1..=MAX_NAMED => Ok(()),
            count => write!(f, " and {} more", count - MAX_NAMED),
        }
    }
}

#[cfg(test)]
mod tests;
