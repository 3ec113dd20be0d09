//! The settings `listen` and `advertise`: addresses, or networks in which the node takes the address of its host.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use bellwether_protocol::address::{DEFAULT_PORT, of_localhost, parse_subnet, with_port};
use bellwether_protocol::own_address::{AddressSettings, Choice, Network};
use bellwether_text::excerpt;

use super::address::{self, AddressProblem};
use super::error::ConfigError;
use super::origin::{Origins, Setting};
use super::{Config, Layer};

/// What `listen` and `advertise` say beyond the addresses in a [`Config`].
#[derive(Clone, Debug, Default)]
pub(super) struct Choices {
    /// The network in `listen`. It applies while the listen address is unspecified.
    listen_in: Option<Network>,
    /// The default of `listen`, if that was not given. A program may have set another address since.
    default_listen: Option<SocketAddr>,
    /// The network in `advertise`, and its port. It applies while there is no address to advertise.
    advertise_in: Option<(Network, Option<u16>)>,
}

impl Config {
    /// Applies `listen` and `advertise` of a layer.
    pub(super) fn take_mesh_addresses(&mut self, layer: &mut Layer, origins: &Origins) -> Result<(), ConfigError> {
        match layer.listen.take() {
            None => self.set_default_listen(Some(self.listen)),
            Some(text) => {
                let setting = || origins.setting("listen");
                self.listen = match network(setting, &text)? {
                    Some((network, port)) => {
                        self.choices.listen_in = Some(network);
                        (Ipv4Addr::UNSPECIFIED, port.unwrap_or(DEFAULT_PORT)).into()
                    }
                    None if let Some(own) = own_ipv6(&text) => (own, DEFAULT_PORT).into(),
                    None => address::socket(setting, &with_port(&text, DEFAULT_PORT)).map_err(as_given(&text))?,
                };
            }
        }
        if let Some(text) = layer.advertise.take() {
            let setting = || origins.setting("advertise");
            self.choices.advertise_in = network(setting, &text)?;
            if self.choices.advertise_in.is_none() {
                let advertise = address::advertised(setting, &with_port(&text, self.listen.port()), self.listen);
                self.advertise = Some(advertise.map_err(as_given(&text))?);
            }
        }
        Ok(())
    }

    /// Sets the listen address that counts as not given, so that the node listens where its seeds reach it.
    #[doc(hidden)]
    pub fn set_default_listen(&mut self, default: Option<SocketAddr>) {
        self.choices.default_listen = default;
    }

    /// Whether giving or removing `listen` changes the address, although it may have the value of its default.
    pub(super) fn toggles_listen(&self, newer: &Self) -> bool {
        let is_toggled = self.choices.default_listen != newer.choices.default_listen;
        is_toggled && (self.follows_seeds() || newer.follows_seeds())
    }

    /// Whether `listen` was not given, and a seed may be on another host.
    pub(super) fn follows_seeds(&self) -> bool {
        let is_on_this_host = |seed: &String| {
            let seed = with_port(seed, DEFAULT_PORT);
            of_localhost(&seed).is_some() || seed.parse().is_ok_and(|seed: SocketAddr| seed.ip().is_loopback())
        };
        self.choices.default_listen == Some(self.listen) && !self.seeds.iter().all(is_on_this_host)
    }

    /// Everything from which the addresses of the node follow.
    #[doc(hidden)]
    pub fn address_settings(&self) -> AddressSettings {
        let listen_in = self
            .choices
            .listen_in
            .clone()
            .filter(|_| self.listen.ip().is_unspecified());
        AddressSettings {
            listen: self.listen,
            listen_choice: listen_in
                .map(Choice::In)
                .or(self.follows_seeds().then_some(Choice::TowardsSeeds)),
            advertise: self.advertise,
            advertise_in: self.choices.advertise_in.clone().filter(|_| self.advertise.is_none()),
        }
    }
}

/// A network with a port, as settings write it.
pub(super) fn network_text(network: &Network, port: Option<u16>) -> String {
    port.map_or_else(|| network.to_string(), |port| format!("{network}:{port}"))
}

/// Parses a subnet or the name of one of this host's interfaces, with or without a port. `None` for other text.
fn network(setting: impl Fn() -> Setting, text: &str) -> Result<Option<(Network, Option<u16>)>, ConfigError> {
    let refuse = |problem| ConfigError::Address {
        setting: setting(),
        address: text.to_owned(),
        problem,
    };
    let port = |port: Option<&str>| port.map(|port| address::port(port).map_err(refuse)).transpose();
    if let Some((first, rest)) = text
        .split_once('/')
        .filter(|(first, _)| !first.ends_with(':') || first.contains("::"))
    {
        let (bits, given) = rest
            .split_once(':')
            .map_or((rest, None), |(bits, port)| (bits, Some(port)));
        let subnet = parse_subnet(&format!(
            "{}/{}",
            first.trim_start_matches('['),
            bits.trim_end_matches(']')
        ));
        let subnet = subnet.ok_or_else(|| refuse(AddressProblem::Subnet))?;
        return Ok(Some((Network::Subnet(subnet), port(given)?)));
    }
    if text.parse::<SocketAddr>().is_ok() {
        return Ok(None);
    }
    let interfaces = interfaces();
    // The name of an interface may have a colon, too: `eth0:1`.
    let (name, given) = match text.rsplit_once(':') {
        Some((name, port)) if !interfaces.iter().any(|known| known == text) => (name, Some(port)),
        _ => (text, None),
    };
    match interfaces.iter().any(|known| known == name) {
        true => Ok(Some((Network::Interface(name.to_owned()), port(given)?))),
        false => Ok(None),
    }
}

/// An IPv6 address of this host without brackets, as Kubernetes gives that of a pod. Other such text may be meant as an
/// address with a port.
fn own_ipv6(text: &str) -> Option<Ipv6Addr> {
    let (ip, listed) = (text.parse().ok()?, if_addrs::get_if_addrs().ok()?);
    listed.iter().any(|interface| interface.ip() == ip).then_some(ip)
}

/// Names of the interfaces of this host that have an address.
fn interfaces() -> Vec<String> {
    let listed = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
    let mut names: Vec<String> = listed.map(|interface| interface.name).collect();
    names.sort();
    names.dedup();
    names
}

/// Makes an error quote the text without the port that was added. A name without a port may be meant as an interface.
fn as_given(text: &str) -> impl FnOnce(ConfigError) -> ConfigError {
    move |err| match err {
        ConfigError::Address { setting, problem, .. } => ConfigError::Address {
            setting,
            address: text.to_owned(),
            problem,
        },
        ConfigError::Unresolved { setting, .. } if !text.contains(':') => ConfigError::UnknownName {
            setting,
            name: excerpt(text).to_string(),
            interfaces: interfaces(),
        },
        other => other,
    }
}
