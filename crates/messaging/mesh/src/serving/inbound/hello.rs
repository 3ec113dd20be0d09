//! The first frame of an accepted connection, which states its purpose.

use std::net::SocketAddr;

use bellwether_message::{Epoch, Source};
use bellwether_protocol::address::canonical;
use bellwether_protocol::control::{Hello, MAX_HELLO, WIRE_VERSION};
use bellwether_protocol::lane::Lane;
use quinn::{Connection, RecvStream, SendStream};

use crate::linking::too_old::refuses_release_of;
use crate::network::close::{Close, is_given_up};
use crate::network::control_stream;
use crate::network::identity::certified_node;
use crate::shared::Shared;

/// A hello whose sender is the certified node, and a peer of this cluster.
pub(super) struct ValidHello {
    pub(super) source: Source,
    /// Address at which the dialer itself accepts links.
    pub(super) advertise: SocketAddr,
    /// Number of the link: a newer one has a higher number.
    pub(super) link: u64,
    pub(super) lane: Lane,
    pub(super) joined: bool,
    pub(super) program_version: String,
}

/// Reads and checks the hello of a connection. Returns it with the control stream, or why the connection is closed.
pub(super) async fn read_hello(
    shared: &Shared,
    connection: &Connection,
) -> Result<(ValidHello, SendStream, RecvStream), Close> {
    let count_refused = |reason| {
        let address = canonical(connection.remote_address());
        shared.unauthenticated.record(address, reason);
    };
    let (send, mut recv) = connection.accept_bi().await.map_err(|err| {
        if !is_given_up(&err) {
            count_refused("no_hello");
        }
        Close::BadHello
    })?;
    let hello: Hello = control_stream::read(&mut recv, MAX_HELLO).await.map_err(|_| {
        count_refused("bad_hello");
        Close::BadHello
    })?;
    if hello.wire_version != WIRE_VERSION || refuses_release_of(shared, connection) {
        return Err(Close::UnsupportedVersion);
    }
    if hello.cluster != shared.cluster {
        return Err(Close::WrongCluster);
    }
    let certified = certified_node(connection)
        .filter(|node| node.as_str() == hello.node)
        .ok_or(Close::BadHello)?;
    let advertise: SocketAddr = hello.advertise.parse().map_err(|_| Close::BadHello)?;
    let lane = Lane::from_wire(hello.lane).ok_or(Close::BadHello)?;
    if hello.link == u64::MAX {
        // Reserved for sources whose epoch is over.
        return Err(Close::BadHello);
    }
    let source = Source {
        node: certified,
        epoch: Epoch(hello.epoch),
    };
    let hello = ValidHello {
        source,
        advertise,
        link: hello.link,
        lane,
        joined: hello.joined,
        program_version: hello.program_version,
    };
    Ok((hello, send, recv))
}
