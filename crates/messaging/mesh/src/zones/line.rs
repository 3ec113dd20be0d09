//! Lines: the connections of a relay to a node of another zone. They carry only requests of the relay.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_message::{Source, ZoneName};
use bellwether_protocol::lane::Lane;
use quinn::{Connection, SendStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::offers::FIRST_OFFER;
use super::{Zones, next_result};
use crate::hooks;
use crate::linking::dial::{Dialed, LinkError, exchange_hello, refusal};
use crate::linking::peer_zone::other_zone_of;
use crate::linking::requests::Asker;
use crate::linking::session::LaneConnection;
use crate::linking::welcome::welcome;
use crate::network::close::Close;
use crate::shared::Shared;

/// Time limit for the handshake and the welcome together.
pub(super) const DIAL_WITHIN: Duration = Duration::from_secs(5);
/// Time limit for the first dial of a further lane, beside a number of round trips.
const FIRST_DIAL_WITHIN: Duration = Duration::from_secs(1);
const FIRST_DIAL_ROUND_TRIPS: u32 = 8;
/// The number in the hello of a line that its relay has dialed.
const NOT_OFFERED: u64 = 0;

/// A line that is up. Its connections are closed when it is dropped.
pub(super) struct ZoneLine {
    zone: ZoneName,
    pub(super) peer: Source,
    pub(super) address: SocketAddr,
    /// The connection of the urgent lane. The line ends with it.
    pub(super) connection: Connection,
    /// The connections of the other lanes, which are dialed when they are first needed.
    lanes: [LaneConnection; 2],
    /// Whether the peer has dialed all connections.
    pub(super) is_offered: bool,
}

impl ZoneLine {
    /// Dials a node of a zone.
    pub(super) async fn dial(shared: &Shared, zone: &ZoneName, address: SocketAddr) -> Result<Self, LinkError> {
        let (connection, peer) = dial(shared, zone, address, Lane::Urgent, NOT_OFFERED).await?;
        Ok(Self {
            zone: zone.clone(),
            peer,
            address,
            connection,
            lanes: Default::default(),
            is_offered: false,
        })
    }

    /// A line of the connections that the peer has offered, in the order of the lanes.
    pub(super) fn offered(
        zone: &ZoneName,
        peer: Source,
        address: SocketAddr,
        [urgent, events, bulk]: [Connection; 3],
    ) -> Self {
        Self {
            zone: zone.clone(),
            peer,
            address,
            connection: urgent,
            lanes: [events, bulk].map(LaneConnection::from),
            is_offered: true,
        }
    }

    /// Returns the connection of a lane; `None` if it cannot be dialed at present.
    pub(super) async fn lane(&self, shared: &Shared, lane: Lane) -> Option<Connection> {
        let [events, bulk] = &self.lanes;
        let connection = match lane {
            Lane::Urgent => return Some(self.connection.clone()),
            Lane::Events => events,
            Lane::Bulk => bulk,
        };
        // The peer ends a line that it has offered if one of the lanes is lost.
        if !self.is_offered {
            connection.forget_if_lost();
        }
        let cell = connection.cell();
        let dialing = cell.get_or_try_init(|| async {
            let dial = || dial(shared, &self.zone, self.address, lane, NOT_OFFERED);
            // The peer runs, so silence means that its answers do not reach this port. The next dial takes another.
            let first_within = FIRST_DIAL_WITHIN + self.connection.rtt() * FIRST_DIAL_ROUND_TRIPS;
            let dialed = match timeout(first_within, dial()).await {
                Ok(dialed) => dialed,
                Err(_) => dial().await,
            };
            match dialed? {
                (connection, peer) if peer == self.peer => Ok(connection),
                _ => Err(LinkError::Unexpected),
            }
        });
        tokio::select! {
            dialed = dialing => dialed.ok().cloned(),
            _ = self.connection.closed() => None,
        }
    }

    fn connections(&self) -> impl Iterator<Item = Connection> {
        let others = self.lanes.iter().filter_map(|lane| lane.cell().get().cloned());
        others.chain([self.connection.clone()])
    }

    /// Whether the certificates that the peer has shown are still trusted.
    pub(super) fn is_trusted(&self, shared: &Shared) -> bool {
        self.connections()
            .all(|connection| shared.endpoints.trusts(&connection))
    }

    /// Whether the peer has closed the line because it has stopped cleanly.
    pub(super) fn has_peer_left(&self) -> bool {
        self.connection.close_reason().as_ref().and_then(Close::of) == Some(Close::Leaving)
    }

    pub(super) fn close(&self) {
        let open = self
            .connections()
            .filter(|connection| connection.close_reason().is_none());
        open.for_each(|connection| Close::Gone.close(&connection));
    }
}

impl Drop for ZoneLine {
    fn drop(&mut self) {
        self.close();
    }
}

/// Dials one lane to a node of a zone, with a number for its hello.
pub(super) async fn dial(
    shared: &Shared,
    zone: &ZoneName,
    address: SocketAddr,
    lane: Lane,
    number: u64,
) -> Result<(Connection, Source), LinkError> {
    let dialing = async {
        let connection = shared.endpoints.connect_line(lane, address)?.finish().await?;
        // Before the hello, which a node of this zone would take for a link.
        if other_zone_of(shared, &connection).as_ref() != Some(zone) {
            Close::Gone.close(&connection);
            return Err(LinkError::OtherZone);
        }
        let welcomed = exchange_hello(shared, &connection, lane, number).await;
        let (send, recv, welcome) = welcomed.map_err(|err| refusal(shared, &connection).unwrap_or(err))?;
        let dialed = Dialed {
            connection,
            send,
            recv,
            welcome,
        };
        match dialed.peer(None) {
            // Keys may have been removed since the handshake.
            _ if !shared.endpoints.trusts(&dialed.connection) => Err(LinkError::KeyRemoved),
            Some((peer, _)) => Ok((dialed.connection, peer)),
            None => Err(LinkError::Unexpected),
        }
    };
    timeout(DIAL_WITHIN, dialing).await.unwrap_or(Err(LinkError::NoAnswer))
}

/// Serves a connection that a node of another zone has dialed, until it is lost. Its hello has named the address at
/// which it accepts connections, and a number.
pub(crate) async fn serve_line(
    (shared, zones): (&Arc<Shared>, &Zones),
    asker: Asker,
    (address, number): (SocketAddr, u64),
    mut control: SendStream,
) -> Close {
    let Some(zone) = &asker.other_zone else {
        return Close::Gone;
    };
    zones.on_contact(zone, address, shared.started.elapsed());
    if number >= FIRST_OFFER {
        let relay = zones.relays.lock().get(zone).and_then(Weak::upgrade);
        match relay.filter(|relay| relay.way().is_none()) {
            Some(relay) => relay.state.offers.add(&asker, number, address),
            None => return Close::Gone,
        }
    }
    if !welcome(shared, &mut control, Vec::new()).await {
        return Close::Gone;
    }
    answer_requests(shared, asker).await
}

/// Answers the requests on a connection with a node of another zone, until it is lost.
pub(super) async fn answer_requests(shared: &Arc<Shared>, asker: Asker) -> Close {
    let connection = &asker.connection;
    asker.allow_passing_on();
    let mut keyring = shared.keyring.subscribe();
    keyring.mark_changed();
    let mut answers = JoinSet::new();
    loop {
        tokio::select! {
            Ok(()) = keyring.changed() => {
                if !shared.endpoints.trusts(connection) {
                    return Close::KeyRemoved;
                }
            }
            opened = connection.accept_bi() => {
                let Ok((send, recv)) = opened else { return Close::Gone };
                answers.spawn(hooks::answer_request(shared.clone(), asker.clone(), send, recv));
            }
            () = next_result(&mut answers) => {}
        }
    }
}
