//! A guest's tunnels to one carrier.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::NodeId;
use bellwether_protocol::lane::Lane;
use rustls::pki_types::ServerName;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use super::switch::AddedTunnel;
use super::tunnel::{OPEN_WITHIN, Role, Tunnel, TunnelStream};
use crate::identity::Identity;
use crate::shared::Shared;

/// Pause before the tunnel of a further lane is opened again. Meanwhile its packets take the urgent tunnel.
const LANE_RETRY: Duration = Duration::from_secs(1);

/// Opens the urgent tunnel to an address, and those of further lanes when they have packets. All end with the urgent tunnel.
pub(super) async fn visit(shared: &Arc<Shared>, address: SocketAddr) -> io::Result<()> {
    let (stream, urgent) = timeout(OPEN_WITHIN, open(shared, address, None, Lane::Urgent)).await??;
    tokio::select! {
        biased;
        ended = stream.serve(shared, &urgent) => ended,
        () = keep_lane(shared, &urgent, Lane::Events) => Ok(()),
        () = keep_lane(shared, &urgent, Lane::Bulk) => Ok(()),
    }
}

async fn keep_lane(shared: &Arc<Shared>, urgent: &Tunnel, lane: Lane) {
    let Some(borrowed) = urgent.borrowed.get(lane as usize) else {
        return;
    };
    let (address, carrier) = (urgent.far.origin, &urgent.far.source.node);
    loop {
        borrowed.notified().await;
        let serving = Box::pin(async {
            let (stream, tunnel) = timeout(OPEN_WITHIN, open(shared, address, Some(carrier), lane)).await??;
            stream.serve(shared, &tunnel).await
        });
        if let Err(err) = serving.await {
            tracing::debug!(%address, ?lane, %err, "no tunnel for a lane");
        }
        sleep(LANE_RETRY).await;
    }
}

async fn open<'a>(
    shared: &'a Shared,
    address: SocketAddr,
    expected: Option<&NodeId>,
    lane: Lane,
) -> io::Result<(TunnelStream, AddedTunnel<'a>)> {
    let carrying = &shared.carrying;
    let name = ServerName::try_from(Identity::server_name(expected)).map_err(io::Error::other)?;
    let tcp = carrying.sockets.connect_tcp(address).await?;
    let handshake = TlsConnector::from(shared.endpoints.identity().tunnel_client()).connect(name, tcp);
    let mut stream = TunnelStream::new(shared, handshake.await?.into())?;
    if lane == Lane::Urgent {
        // As for links, only a seed may lead to a node that is not known by its name.
        if !shared.has_seed_at(address) && !shared.has_member(|member| member.node == stream.node) {
            return Err(io::Error::other("the node there is not of this mesh"));
        }
        if !carrying.keeper.lock().openings.on_answer(address, &stream.node) {
            return Err(io::Error::other("the carrier has a tunnel at another address"));
        }
    }
    stream.write_hello(shared, lane).await?;
    let (mut carrier, _) = stream.read_hello().await?;
    carrier.origin = address;
    Ok((stream, carrying.switch.add(carrier, Role::Carrier, lane)?))
}
