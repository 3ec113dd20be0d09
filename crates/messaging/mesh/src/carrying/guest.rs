//! A guest's tunnels to one carrier.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_protocol::carrying::Entrance;
use bellwether_protocol::lane::Lane;
use rustls::pki_types::ServerName;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use super::switch::AddedTunnel;
use super::tunnel::{OPEN_WITHIN, Role, Tunnel, TunnelStream};
use crate::network::identity::Identity;
use crate::shared::Shared;

/// Pause before the tunnel of a further lane is opened again. Meanwhile its packets take the urgent tunnel.
const LANE_RETRY: Duration = Duration::from_secs(1);
/// Connections in one attempt to reach a certain carrier. A balancer gives the next connection to another carrier.
const DIALS: usize = 3;

/// Opens the urgent tunnel at an entrance, and those of further lanes when they have packets. All end with the urgent tunnel.
pub(super) async fn visit(shared: &Arc<Shared>, entrance: &Entrance) -> io::Result<()> {
    let (stream, urgent) = timeout(OPEN_WITHIN, open(shared, entrance, Lane::Urgent)).await??;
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
    let (address, carrier) = (urgent.far.origin, Some(urgent.far.source.node.clone()));
    let entrance = Entrance { address, carrier };
    loop {
        borrowed.notified().await;
        let serving = Box::pin(async {
            let (stream, tunnel) = timeout(OPEN_WITHIN, open(shared, &entrance, lane)).await??;
            stream.serve(shared, &tunnel).await
        });
        if let Err(err) = serving.await {
            tracing::debug!(%address, ?lane, %err, "no tunnel for a lane");
        }
        sleep(LANE_RETRY).await;
    }
}

async fn open<'a>(shared: &'a Shared, entrance: &Entrance, lane: Lane) -> io::Result<(TunnelStream, AddedTunnel<'a>)> {
    let (carrying, address) = (&shared.carrying, entrance.address);
    let mut stream = connect(shared, entrance).await?;
    if lane == Lane::Urgent {
        // As for links, only a seed may lead to a node that is not known by its name.
        if !shared.members.has_seed_at(address) && !shared.members.any(|member| member.node == stream.node) {
            return Err(io::Error::other("the node there is not of this mesh"));
        }
        if !carrying.keeper.lock().openings.on_answer(entrance, &stream.node) {
            return Err(io::Error::other("the carrier has a tunnel at another address"));
        }
    }
    stream.write_hello(shared, lane).await?;
    let (mut carrier, _) = stream.read_hello().await?;
    carrier.origin = address;
    Ok((stream, carrying.switch.add(carrier, Role::Carrier, lane)?))
}

/// The name is compared after the handshake: a carrier would count a failed handshake as that of a stranger.
async fn connect(shared: &Shared, entrance: &Entrance) -> io::Result<TunnelStream> {
    for _ in 0..DIALS {
        let name = ServerName::try_from(Identity::server_name(None)).map_err(io::Error::other)?;
        let tcp = shared.carrying.sockets.connect_tcp(entrance.address).await?;
        let handshake = TlsConnector::from(shared.endpoints.identity().tunnel_client()).connect(name, tcp);
        let stream = TunnelStream::new(shared, handshake.await?.into())?;
        if entrance.carrier.as_ref().is_none_or(|sought| *sought == stream.node) {
            return Ok(stream);
        }
    }
    Err(io::Error::other("another carrier answers there"))
}
