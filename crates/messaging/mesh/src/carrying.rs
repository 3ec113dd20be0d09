//! Carried links: the tunnels of a node, as a guest and as a carrier. The rules are in [`bellwether_protocol::carrying`].
//!
//! `keeper` decides which tunnels `guest` opens, and `carrier` accepts them. `switch` passes packets between the tunnels
//! and the `socket` of each lane. A node without tunnels has no task or endpoint for them.

mod carrier;
mod guest;
mod keeper;
mod socket;
mod status;
mod switch;
mod tunnel;

use std::net::SocketAddr;
use std::sync::Arc;

use bellwether_lock::Mutex;
use bellwether_message::Source;
use bellwether_protocol::carrying::StandIn;
use tokio::sync::watch;

pub(crate) use self::carrier::accept;
use self::keeper::Keeper;
pub(crate) use self::keeper::tick;
pub use self::status::TunnelFigures;
use self::switch::Switch;
use crate::network::host::SocketFactory;

/// The tunnels of a node, and what it knows of carriers.
pub(crate) struct Carrying {
    pub(crate) switch: Arc<Switch>,
    /// This node's address for direct links, even while it advertises its stand-in.
    address: watch::Sender<SocketAddr>,
    /// Locked before the table of links, the roster and the switch.
    keeper: Mutex<Keeper>,
    sockets: Arc<dyn SocketFactory>,
}

impl Carrying {
    pub(crate) fn new(own: &Source, address: SocketAddr, sockets: Arc<dyn SocketFactory>) -> Self {
        Self {
            switch: Arc::new(Switch::new(own)),
            address: watch::Sender::new(address),
            keeper: Mutex::default(),
            sockets,
        }
    }

    /// This node's address for direct links, even while it advertises its stand-in.
    pub(crate) fn direct_address(&self) -> SocketAddr {
        *self.address.borrow()
    }

    /// The address of a member for the next start, or for another zone, where its stand-in would mean nothing. `None` if no
    /// tunnel leads to that stand-in.
    pub(crate) fn host_address(&self, advertised: SocketAddr) -> Option<SocketAddr> {
        match StandIn::at(advertised) {
            None => Some(advertised),
            Some(own) if own == self.switch.own => Some(self.direct_address()),
            Some(_) => self.switch.origin_of(advertised),
        }
    }
}
