//! What the links show about an address.

use std::net::SocketAddr;

use bellwether_protocol::member::{Member, MemberState};
use bellwether_protocol::own_address::OWN_HOST_NAME;

use crate::shared::Shared;

/// Whether a link to the node at an address is up, at this address or at another.
pub(crate) fn is_linked_to(shared: &Shared, address: SocketAddr) -> bool {
    let links = &shared.links;
    let is_linked_there =
        |member: &Member| member.state != MemberState::Own && member.address == address && member.outbound;
    let has_session = || links.sessions().iter().any(|session| session.link.address == address);
    shared.members.any(is_linked_there) || links.is_alias(address) || has_session()
}

/// Whether a link from the node at an address is up.
pub(crate) fn is_linked_from(shared: &Shared, address: SocketAddr) -> bool {
    let members = &shared.members;
    let node = members.node_at(address).or_else(|| shared.links.node_at(address));
    members.any(|member| member.inbound && Some(&member.node) == node.as_ref())
}

/// Whether a dial of an address would lead to this node.
pub(crate) fn is_own_address(shared: &Shared, address: SocketAddr) -> bool {
    let own = shared.advertised.address();
    let is_own_name = address == (OWN_HOST_NAME, own.port()).into() && !own.ip().is_loopback();
    address == own
        || is_own_name
        || shared.endpoints.listen().contains(&address)
        || shared.links.is_own_address(address)
}
