//! The list that says where services can be reached, and which of their hosts a balancer should use.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::views::{Service, Tags};
use crate::{Hosts, NodeId, named};

/// The backends at one time. Each item of a watch has the whole list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackendList {
    /// Sorted by service and node.
    pub backends: Vec<Backend>,
    /// Whether the node cannot tell who runs, or does not know its mesh yet. Programs should not act on `backends` then.
    pub cut_off: bool,
}

impl BackendList {
    #[doc(hidden)]
    pub fn new(backends: Vec<Backend>, cut_off: bool) -> Self {
        Self { backends, cut_off }
    }

    /// The backends of these services on these hosts. Without any service, those of all.
    #[doc(hidden)]
    #[must_use]
    pub fn select(&self, services: &[String], hosts: &Hosts) -> Self {
        let is_selected = |backend: &&Backend| {
            let is_named = services.iter().any(|name| Service::is_named(&backend.service, name));
            (is_named || services.is_empty()) && hosts.has(backend.node.as_str(), &backend.tags)
        };
        Self::new(
            self.backends.iter().filter(is_selected).cloned().collect(),
            self.cut_off,
        )
    }
}

/// A service with a port, on one host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Backend {
    pub service: String,
    pub node: NodeId,
    /// The IP address at which other nodes dial the host, with the port of the service.
    pub address: SocketAddr,
    pub port: u16,
    /// Those of the host.
    pub tags: Tags,
    pub state: BackendState,
}

impl Backend {
    #[doc(hidden)]
    pub fn new(service: String, node: NodeId, address: SocketAddr, tags: Tags, state: BackendState) -> Self {
        Self {
            service,
            node,
            address,
            port: address.port(),
            tags,
            state,
        }
    }

    /// Whether it should get requests.
    pub fn is_in(&self) -> bool {
        self.state == BackendState::In
    }
}

named! {
    /// Whether a [`Backend`] should get requests, or why not.
    #[non_exhaustive]
    pub enum BackendState {
        /// It is healthy or degraded.
        In = "in",
        /// It has failed its check, or has not passed it yet.
        Out = "out",
        /// An operator has taken it out.
        Maintenance = "maintenance",
        /// Its node is down, has stopped, or is leaving.
        Lost = "lost",
        /// A state of a later release.
        #[serde(other)]
        Unknown = "unknown",
    }
}

/// Keeps the last list that a node has vouched for, also across connections.
#[derive(Debug, Default)]
pub struct BackendFollower(Option<BackendList>);

impl BackendFollower {
    /// Returns the list, unless it is no news. While the node is cut off, it has the backends from before.
    pub fn on_list(&mut self, mut list: BackendList) -> Option<BackendList> {
        if let Some(before) = self.0.as_ref().filter(|_| list.cut_off) {
            list.backends.clone_from(&before.backends);
        }
        let is_news = self.0.as_ref() != Some(&list);
        is_news.then(|| self.0.insert(list).clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(services: &[&str], cut_off: bool) -> BackendList {
        let backend = |service: &&str| {
            let address = "[::1]:80".parse().unwrap();
            let node = NodeId::new("a").unwrap();
            Backend::new((*service).to_owned(), node, address, Tags::new(), BackendState::In)
        };
        BackendList::new(services.iter().map(backend).collect(), cut_off)
    }

    #[test]
    fn a_list_stays_through_a_cut_and_is_not_repeated() {
        let mut follower = BackendFollower::default();
        for (seen, expected) in [
            (list(&["shop"], false), Some(list(&["shop"], false))),
            (list(&["shop"], false), None),
            (list(&[], true), Some(list(&["shop"], true))),
            (list(&["db"], true), None),
            (list(&[], false), Some(list(&[], false))),
        ] {
            assert_eq!(follower.on_list(seen), expected);
        }
    }
}
