//! All calls from a folder to one above it. Each closes a real cycle, which no other order of the folders would open.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use bellwether_message::{NodeId, ZoneName};
use bellwether_protocol::zones::Roll;
use quinn::{Connection, Endpoint, RecvStream, SendStream};
use tokio::sync::mpsc;

use crate::linking::links::{Command, Link};
use crate::linking::requests::Asker;
use crate::serving::{admission, inbound, outbound};
use crate::shared::{Mesh, Shared};
use crate::zones;

// For `linking`: any folder may need a new link, and the task of a link reports to most of them.

/// The task of a link that this node dials.
pub(crate) fn run_link(
    shared: Arc<Shared>,
    link: Arc<Link>,
    commands: mpsc::Receiver<Command>,
) -> impl Future<Output = ()> + Send {
    outbound::run(shared, link, commands)
}

/// The node that has answered a dial, if nothing shows that it belongs to this mesh.
pub(crate) fn stranger_on(shared: &Shared, link: &Link, connection: &Connection) -> Option<NodeId> {
    admission::stranger_on(shared, link, connection)
}

/// Whether an address is in another zone, so that no link to it is dialed.
pub(crate) fn is_elsewhere(shared: &Shared, address: SocketAddr) -> bool {
    zones::is_elsewhere(shared, address)
}

// For `carrying` and `zones`: what arrives by a tunnel or a line is served like all else.

/// Accepts the connections of an endpoint for carried links, until the node stops.
pub(crate) fn accept_links(shared: Arc<Shared>, endpoint: Endpoint) -> impl Future<Output = ()> + Send {
    inbound::accept(shared, endpoint, Arc::default())
}

/// Reads a request that has arrived on a line, and answers it.
pub(crate) fn answer_request(
    shared: Arc<Shared>,
    asker: Asker,
    send: SendStream,
    recv: RecvStream,
) -> impl Future<Output = ()> + Send {
    inbound::answer(shared, asker, send, recv)
}

// For `zones`: the notices reach other zones through relays, and say which zones and relays there are.

/// Chooses up to `count` of the nodes that are `ranked` for a duty. Those that cannot be dialed come last.
pub(crate) fn servers_first(shared: &Shared, ranked: Vec<NodeId>, count: usize) -> Vec<NodeId> {
    shared.lives.servers_first(ranked, count)
}

/// Whether a zone has hosts on its roll, and was not shut down.
pub(crate) fn expects_zone(shared: &Shared, zone: &ZoneName) -> bool {
    shared.lives.expects_zone(zone)
}

/// The zone on whose roll a host is.
pub(crate) fn enrolled_zone(shared: &Shared, node: &NodeId) -> Option<ZoneName> {
    shared.lives.enrolled_zone(node)
}

/// See [`Mesh::is_zone_forgotten`].
pub(crate) fn is_zone_forgotten(shared: &Shared, zone: &ZoneName) -> bool {
    shared.lives.is_zone_forgotten(zone)
}

/// See [`Mesh::rolls`].
pub(crate) fn rolls(mesh: &Mesh) -> Arc<BTreeMap<ZoneName, Roll>> {
    mesh.rolls()
}
