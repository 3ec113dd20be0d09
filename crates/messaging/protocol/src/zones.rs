//! Zones: meshes that read each other's feeds through relays. This module has the requests, and the choice of relays.
//!
//! Every node ranks the members of its zone for each other zone, and reads that zone from the first. Any node that is
//! asked acts as a relay, so nodes need not agree: while their views differ, messages cross twice.

mod directory;
mod listing;
mod members;
mod rolls;

use bellwether_message::codec::{Decode, Encode};
use bellwether_message::{NodeId, Pattern, ZoneName};

pub use self::directory::{Directory, KnownZone, MAX_ZONES};
pub use self::listing::{Line, LineState, Listed, ListedState, Listing, ListingFrame};
pub use self::members::{Departure, RemoteMembers};
pub use self::rolls::{Enrolled, Roll, RollChange, Rolls, RunningHost};
use crate::copies::holders;

/// First byte of a [`ZoneRequest`].
pub const ZONE_REQUEST: u8 = 0x5a;
/// Number of members that are connected to each other zone. Messages come through one of them.
pub const RELAYS: usize = 2;
/// Beginning of the patterns whose messages stay in their zone: snapshots are large, and grow with the zone. The
/// [request for a spool](bellwether_broker::Consumer::request) begins so, too.
const STAYS_IN_ZONE: &str = "$bw:snapshot:";

/// A request on a stream of its own, after [`ZONE_REQUEST`]. Only nodes whose certificate names a zone are sent one.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum ZoneRequest {
    /// The zones that the sender knows. Answered with those that the receiver knows.
    Directory(Vec<KnownZone>),
    /// Requests the members of a zone, and their changes. Answered with [`ListingFrame`]s.
    Members {
        /// The zone.
        zone: String,
    },
    /// Opens a [zone stream](crate::zone_stream).
    Feeds {
        /// The zone whose feeds are wanted.
        zone: String,
        /// Instance of the feeds.
        instance: u8,
    },
    /// Connects the stream through to a node, byte for byte. The request for that node follows.
    Forward {
        /// Zone of the node.
        zone: String,
        /// Name and epoch of the node.
        to: (String, u64),
        /// Name and epoch of the node that has made the request.
        from: (String, u64),
    },
    /// The sender is stopping. Answered once the receiver has everything that it wants of the sender's feeds.
    Leaving,
    /// The sender knows this newer epoch of the receiver, and so ignores its messages.
    NewerEpoch(u64),
}

/// Ranks the members of one zone as relays to `other`. The order of the members does not matter.
pub fn relays<'a>(other: &ZoneName, members: impl IntoIterator<Item = &'a NodeId>, count: usize) -> Vec<NodeId> {
    // `holders` leaves out a member of this name. Two labels make it unlikely that there is one.
    holders(&NodeId::from_host_name(&format!("{other}.zone")), members, count)
}

/// Whether messages for a pattern come from other zones, too.
pub fn crosses_zones(pattern: &Pattern) -> bool {
    !pattern.as_str().starts_with(STAYS_IN_ZONE)
}

#[cfg(test)]
mod tests;
