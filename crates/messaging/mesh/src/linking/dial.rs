//! Dialing: opens a connection to an address and exchanges hello and welcome.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_message::{Epoch, NodeId, Source};
use bellwether_protocol::carrying::PROBE_AFTER;
use bellwether_protocol::control::{FromAcceptor, Hello, MAX_FRAME, WIRE_VERSION, Welcome};
use bellwether_protocol::interest::InterestError;
use bellwether_protocol::lane::Lane;
use bellwether_protocol::link_problem::DialFailure;
use futures_core::future::BoxFuture;
use quinn::{Connection, ConnectionError, RecvStream, SendStream, TransportErrorCode};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::hooks;
use crate::linking::dial_limits::Dial;
use crate::linking::links::Link;
use crate::linking::patience::patiently;
use crate::linking::too_old::refuses_release_of;
use crate::linking::writer::SendError;
use crate::network::close::Close;
use crate::network::control_stream::{self, ControlError};
use crate::network::endpoint::ConnectError;
use crate::network::identity::{Identity, UnrelatedNode, certified_node};
use crate::shared::Shared;

/// Time limit of the welcome, beside two round trips. The acceptor may first have to find out whether an older epoch of
/// this node is still running.
const WELCOME_WITHIN: Duration = Duration::from_secs(3);
/// QUIC's codes for the alerts of TLS (RFC 9001, section 4.8).
const TLS_ALERTS: std::ops::RangeInclusive<u64> = 0x100..=0x1ff;

/// A connection on which the peer has sent its welcome.
pub(crate) struct Dialed {
    pub(crate) connection: Connection,
    pub(crate) send: SendStream,
    pub(crate) recv: RecvStream,
    pub(crate) welcome: Welcome,
}

impl Dialed {
    /// Returns the peer and its program version. `None` if its certificate, its welcome and the expected node do not
    /// agree.
    pub(crate) fn peer(&self, expected: Option<&NodeId>) -> Option<(Source, String)> {
        let certified = certified_node(&self.connection)?;
        let expected = expected.is_none_or(|expected| *expected == certified);
        let peer = Source {
            node: certified,
            epoch: Epoch(self.welcome.epoch),
        };
        (expected && peer.node.as_str() == self.welcome.node).then(|| (peer, self.welcome.program_version.clone()))
    }
}

/// Dials a lane of a link at an address, and sends the hello. Gives up after the time limit of [`DialLimits`](crate::linking::dial_limits::DialLimits) or
/// [`WELCOME_WITHIN`].
pub(crate) fn dial<'a>(
    shared: &'a Shared,
    (link, to): (&'a Link, SocketAddr),
    node: Option<&'a NodeId>,
    lane: Lane,
    number: u64,
    turn: Dial<'a>,
) -> BoxFuture<'a, Result<Dialed, LinkError>> {
    Box::pin(async move {
        let connection = connect(shared, (link, to), node, lane, turn).await?;
        // Before the hello, after which the node there would dial back.
        if node.is_none()
            && let Some(stranger) = hooks::stranger_on(shared, link, &connection)
        {
            Close::Gone.close(&connection);
            return Err(LinkError::Stranger(stranger));
        }
        let within = WELCOME_WITHIN + connection.rtt() * 2;
        let welcomed = patiently(shared, within, exchange_hello(shared, &connection, lane, number)).await;
        // Keys may have been removed since the handshake.
        if !shared.endpoints.trusts(&connection) {
            Close::KeyRemoved.close(&connection);
            return Err(LinkError::KeyRemoved);
        }
        match welcomed.unwrap_or(Err(LinkError::NoAnswer)) {
            Ok((send, recv, welcome)) => Ok(Dialed {
                connection,
                send,
                recv,
                welcome,
            }),
            Err(err) => Err(refusal(shared, &connection).unwrap_or(err)),
        }
    })
}

/// Returns once the peer of a carried link answers a handshake at its own address.
pub(crate) async fn answers_directly(shared: &Shared, link: &Link, node: &NodeId) {
    let (mut wait, interval) = PROBE_AFTER;
    loop {
        tokio::time::sleep(std::mem::replace(&mut wait, interval)).await;
        let turn = shared.dial_limits.begin_absent().await;
        let probe = Box::pin(connect(shared, (link, link.address), Some(node), Lane::Urgent, turn));
        if let Ok(connection) = probe.await {
            return Close::Gone.close(&connection);
        }
    }
}

/// Opens a connection.
async fn connect(
    shared: &Shared,
    (link, to): (&Link, SocketAddr),
    node: Option<&NodeId>,
    lane: Lane,
    mut dial: Dial<'_>,
) -> Result<Connection, LinkError> {
    let name = Identity::server_name(node);
    if shared.members.doubts_itself() {
        dial.take_longest();
    }
    let begun = Instant::now();
    let (endpoints, round_trip) = (&shared.endpoints, shared.dial_limits.busy_round_trip());
    let is_in_crowd = lane == Lane::Urgent && shared.members.roster().is_crowd();
    if is_in_crowd && node.is_some() {
        dial.expect_crowd(link.distance());
    }
    let handshake = match is_in_crowd {
        true => endpoints.connect_in_crowd(to, &name, round_trip)?,
        false => endpoints.connect(lane, to, &name)?,
    };
    // Only the urgent lane is dialed again because the peer runs. While it is up, nothing takes a notification that
    // is left in the link, and because of it every dial of another lane to a distant peer would end early.
    let never = Notify::new();
    let dial_now = match lane {
        Lane::Urgent => &link.dial_now,
        Lane::Events | Lane::Bulk => &never,
    };
    let answer = dial.answer(handshake.finish(), link.distance(), dial_now).await;
    let connection = answer.ok_or(LinkError::NoAnswer)??;
    shared.dial_limits.record(begun.elapsed(), connection.rtt());
    Ok(connection)
}

/// Why the peer has refused this node, if it did. The code with which it closes the connection is more specific than the
/// error of the stream.
pub(crate) fn refusal(shared: &Shared, connection: &Connection) -> Option<LinkError> {
    let reason = connection.close_reason()?;
    if let Some(newer) = newer_epoch(&reason) {
        shared.newer_epoch.fetch_max(newer.0, Ordering::AcqRel);
    }
    match Close::of(&reason) {
        Some(close) => Some(LinkError::Closed(close)),
        None => is_distrust(&reason).then(|| reason.into()),
    }
}

/// The newer epoch of this node that a refusal names.
fn newer_epoch(reason: &ConnectionError) -> Option<Epoch> {
    let ConnectionError::ApplicationClosed(close) = reason else {
        return None;
    };
    let is_stale = Close::of(reason) == Some(Close::StaleEpoch);
    std::str::from_utf8(&close.reason)
        .ok()
        .filter(|_| is_stale)?
        .parse()
        .ok()
        .map(Epoch)
}

/// Whether the peer has refused this node's certificate. It does so after this end considers itself connected.
fn is_distrust(reason: &ConnectionError) -> bool {
    matches!(reason, ConnectionError::ConnectionClosed(close) if TLS_ALERTS.contains(&close.error_code.into()))
}

/// Whether the peer has refused the connection before its handshake, because too many others are in progress.
fn is_busy(reason: &ConnectionError) -> bool {
    matches!(reason, ConnectionError::ConnectionClosed(close) if close.error_code == TransportErrorCode::CONNECTION_REFUSED)
}

/// Sends the hello, and reads the welcome. A node that is too old gets no hello.
pub(crate) async fn exchange_hello(
    shared: &Shared,
    connection: &Connection,
    lane: Lane,
    link: u64,
) -> Result<(SendStream, RecvStream, Welcome), LinkError> {
    if refuses_release_of(shared, connection) {
        // Any other reason before a hello would make that node count this one among its unauthenticated peers.
        Close::Gone.close(connection);
        return Err(LinkError::TooOld);
    }
    let (mut send, mut recv) = connection.open_bi().await?;
    send.set_priority(100).ok();
    let hello = Hello {
        wire_version: WIRE_VERSION,
        cluster: shared.cluster.clone(),
        node: shared.own.node.to_string(),
        epoch: shared.own.epoch.0,
        advertise: shared.advertised.address().to_string(),
        link,
        lane: lane as u8,
        joined: shared.members.is_established(),
        program_version: shared.program_version.clone(),
    };
    control_stream::write(&mut send, &hello).await?;
    match control_stream::read::<FromAcceptor>(&mut recv, MAX_FRAME).await {
        Ok(FromAcceptor::Welcome(welcome)) => Ok((send, recv, welcome)),
        Ok(_) => Err(LinkError::Unexpected),
        Err(err) => {
            // The close code arrives with the broken stream, or a moment later.
            let _ = tokio::time::timeout(Duration::from_millis(50), connection.closed()).await;
            Err(err.into())
        }
    }
}

/// Why a link is not up.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    #[error("no answer")]
    NoAnswer,
    #[error("refused: {}", .0.name())]
    Closed(Close),
    #[error("the node there has another secret or cluster")]
    Unrelated(UnrelatedNode),
    #[error("the node there, `{0}`, is not of this mesh")]
    Stranger(NodeId),
    #[error("the node there runs a release before 0.9.0")]
    TooOld,
    #[error("unexpected answer from the peer")]
    Unexpected,
    #[error(transparent)]
    Interest(#[from] InterestError),
    #[error("the peer has a newer epoch")]
    Redial,
    #[error("the node there is in another zone")]
    OtherZone,
    #[error("the peer's key was removed")]
    KeyRemoved,
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error("the connection is lost")]
    Connection(#[from] ConnectionError),
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error(transparent)]
    Send(#[from] SendError),
}

impl From<(ConnectionError, Option<UnrelatedNode>)> for LinkError {
    fn from((err, unrelated): (ConnectionError, Option<UnrelatedNode>)) -> Self {
        unrelated.map_or(Self::Connection(err), Self::Unrelated)
    }
}

impl LinkError {
    /// The code the peer closed with, if it did.
    pub(crate) fn close(&self) -> Option<Close> {
        match self {
            Self::Closed(close) => Some(*close),
            Self::Connection(err) => Close::of(err),
            _ => None,
        }
    }

    /// Why the dial has failed, for an operator of this node, which belongs to `cluster`.
    pub(crate) fn failure(&self, cluster: &str) -> DialFailure {
        match self {
            Self::NoAnswer | Self::Connection(ConnectionError::TimedOut | ConnectionError::LocallyClosed) => {
                DialFailure::NoAnswer
            }
            Self::OtherZone => DialFailure::OtherZone,
            Self::Stranger(node) => DialFailure::Stranger(node.to_string()),
            Self::TooOld => DialFailure::TooOld,
            Self::Connect(err) => DialFailure::NoSocket(err.cause()),
            Self::Connection(reason) if is_busy(reason) => DialFailure::Busy,
            Self::Connection(reason) if is_distrust(reason) => DialFailure::OtherSecret,
            Self::Unrelated(UnrelatedNode { cluster: None }) => DialFailure::Unrelated,
            Self::Unrelated(UnrelatedNode { cluster: Some(theirs) }) if theirs != cluster => {
                DialFailure::OtherCluster(theirs.clone())
            }
            Self::Unrelated(_) | Self::KeyRemoved | Self::Closed(Close::KeyRemoved) => DialFailure::OtherSecret,
            _ => DialFailure::Refused(self.close().map_or("protocol", Close::name)),
        }
    }
}
