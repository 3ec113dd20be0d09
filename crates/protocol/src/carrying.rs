//! Carried links: where one node cannot dial another over UDP, the same QUIC packets go through a *carrier*, over TCP.
//!
//! Both ends of a missing link [open](Openings) a *tunnel* to each carrier, and so become its *guests*. The dialer then
//! [chooses](WayChoice) the peer's [`StandIn`] in place of its address, and each packet follows a [`Route`].

mod frame;
mod openings;
mod route;
mod stand_in;
mod way;

pub use self::frame::{Guest, MAX_GUESTS, MAX_PACKET, MalformedFrame, TunnelFrame};
pub use self::openings::{Need, Openings};
pub use self::route::Route;
pub use self::stand_in::{AddressClaim, StandIn, is_stand_in};
pub use self::way::{PROBE_AFTER, WayChoice};

#[cfg(test)]
mod tests;
