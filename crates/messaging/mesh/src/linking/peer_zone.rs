//! The zone of the node at the other end of a connection, as its certificate shows it.

use bellwether_message::ZoneName;
use quinn::Connection;

use crate::network::identity::certified_zone;
use crate::shared::Shared;

/// The zone of the node at the other end of a connection, if both have one and it is another one.
pub(crate) fn other_zone_of(shared: &Shared, connection: &Connection) -> Option<ZoneName> {
    let own = shared.zone.as_ref()?;
    certified_zone(connection).filter(|theirs| theirs != own)
}

/// Whether both ends of a connection are in the same zone. Two nodes without a zone are not.
pub(crate) fn shares_zone(shared: &Shared, connection: &Connection) -> bool {
    shared.zone.is_some() && certified_zone(connection) == shared.zone
}
