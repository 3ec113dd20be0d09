//! A carrier's TCP port: accepts the tunnels of guests.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether_protocol::address::canonical;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::tunnel::{OPEN_WITHIN, Role, TunnelStream};
use crate::log_budget::LogBudget;
use crate::network::host::{TcpConnection, TcpPort};
use crate::network::pending::{PendingHellos, PendingPermit};
use crate::shared::Shared;

/// Pause after an error of the port, such as a lack of file descriptors.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// Minimum time between two warnings about such errors.
const WARN_EVERY: Duration = Duration::from_secs(600);

/// Accepts tunnels at the `port` with this address, and follows the node to other addresses. Never returns.
pub(crate) async fn accept(shared: Arc<Shared>, mut address: SocketAddr, mut port: Box<dyn TcpPort>) {
    // Not shared with UDP: connections that say nothing cost a stranger less than handshakes, and must keep no direct link out.
    let pending = Arc::<PendingHellos>::default();
    let (mut moves, warnings) = (shared.carrying.address.subscribe(), LogBudget::new(1, WARN_EVERY));
    loop {
        let step = match shared
            .endpoints
            .listen()
            .first()
            .copied()
            .filter(|listen| *listen != address)
        {
            Some(listen) => shared
                .carrying
                .sockets
                .listen_tcp(listen)
                .map(|moved| (address, port) = (listen, moved)),
            None => tokio::select! {
                biased;
                Ok(()) = moves.changed() => Ok(()),
                accepted = port.next() => accepted.map(|(tcp, from)| admit(&shared, &pending, tcp, canonical(from))),
            },
        };
        if let Err(err) = step {
            if warnings.allows() {
                tracing::warn!(%err, "this carrier cannot accept tunnels; will keep trying");
            }
            sleep(RETRY_AFTER).await;
        }
    }
}

fn admit(shared: &Arc<Shared>, pending: &Arc<PendingHellos>, tcp: Box<dyn TcpConnection>, from: SocketAddr) {
    let is_of_member = shared.members.any(|member| member.address.ip() == from.ip())
        || shared.carrying.switch.reaches(|guest| guest.origin.ip() == from.ip());
    let Some(permit) = pending.try_acquire(from.ip(), is_of_member) else {
        return shared.unauthenticated.record(from, "too_many");
    };
    let serving = serve(shared.clone(), tcp, from, permit);
    shared.supervisor.spawn("guest", async move {
        if let Err(err) = serving.await {
            tracing::debug!(address = %from, %err, "the tunnel of a guest has ended");
        }
    });
}

async fn serve(
    shared: Arc<Shared>,
    tcp: Box<dyn TcpConnection>,
    from: SocketAddr,
    permit: PendingPermit,
) -> io::Result<()> {
    let handshake = TlsAcceptor::from(shared.endpoints.identity().tunnel_server()).accept(tcp);
    let tls = timeout(OPEN_WITHIN, handshake)
        .await
        .inspect_err(|_| shared.unauthenticated.record(from, "handshake_timeout"))?
        .inspect_err(|_| shared.unauthenticated.record(from, "handshake"))?;
    let mut stream = TunnelStream::new(&shared, tls.into())?;
    let (mut guest, lane) = timeout(OPEN_WITHIN, stream.read_hello()).await??;
    guest.origin.set_ip(from.ip());
    let tunnel = shared.carrying.switch.add(guest, Role::Guest, lane)?;
    drop(permit);
    shared.carrying.keeper.lock().claim.on_reached();
    timeout(OPEN_WITHIN, stream.write_hello(&shared, lane)).await??;
    stream.serve(&shared, &tunnel).await
}
