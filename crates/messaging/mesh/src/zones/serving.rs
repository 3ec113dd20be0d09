//! Answers the requests of other nodes about zones: for the members and feeds of this zone or, as a relay, of another.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_broker::{Scope, Tap};
use bellwether_message::{Instance, Source, ZoneName};
use bellwether_protocol::control;
use bellwether_protocol::lane::Lane;
use bellwether_protocol::member::MemberState;
use bellwether_protocol::zone_stream::{PatternReceiver, Positions, ZoneSender};
use bellwether_protocol::zones::{LineState, Listed, ListedState, Listing, ZONE_REQUEST, ZoneRequest};
use bytes::BytesMut;
use quinn::{Connection, RecvStream, SendStream};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout};

use super::relay::Relay;
use super::way::{Pipe, Way, decode_request, pass_on};
use super::{Zones, directory, leaving};
use crate::linking::duplicate::fail_as_duplicate;
use crate::linking::requests::{AnswerError, Asker, refuse};
use crate::network::close::Close;
use crate::network::host::any_port_for;
use crate::shared::Shared;

/// Priority of listings, and of patterns and credit: as for gossip.
pub(super) const CONTROL_PRIORITY: i32 = 100;
/// Interval at which the keys of members are listed, and skipped messages reported if there are many.
const TICK: Duration = Duration::from_secs(1);
/// Number of ticks after which all skipped messages are reported.
const TICKS_PER_REPORT: u32 = 30;
/// Time for which the relays of this zone dial by themselves, after the other zone has got through, before they ask it
/// to dial.
const CALL_AFTER: Duration = Duration::from_secs(1);
/// A line is slow if it takes nothing for this long while messages wait.
const SLOW_AFTER: Duration = Duration::from_secs(2);
/// Time for which a line is reported as slow afterwards.
const SLOW_FOR: Duration = Duration::from_secs(60);

/// The node that has made a request, if the request was passed on to this node. The request itself follows.
pub(crate) fn sender_if_addressed_here(shared: &Shared, request: &[u8]) -> Option<Source> {
    if shared.zones.is_none() || request.first() != Some(&ZONE_REQUEST) {
        return None;
    }
    match decode_request(request)? {
        ZoneRequest::Forward { to, from, .. } if source(&to)? == shared.own => source(&from),
        _ => None,
    }
}

fn source((node, epoch): &(String, u64)) -> Option<Source> {
    Source::new(node, *epoch).ok()
}

/// Answers a request that begins with [`ZONE_REQUEST`].
pub(crate) async fn answer(
    shared: &Arc<Shared>,
    asker: &Asker,
    request: &[u8],
    mut send: SendStream,
    recv: RecvStream,
) -> Result<(), AnswerError> {
    let Some((zones, request)) = shared.zones.as_ref().zip(decode_request(request)) else {
        return refuse(&mut send);
    };
    let (zone, priority) = match &request {
        ZoneRequest::Directory(known) => return directory::answer(shared, zones, asker, known, send).await,
        ZoneRequest::Leaving => return leaving::answer(shared, &asker.source, send).await,
        ZoneRequest::NewerEpoch(newer) => {
            if *newer > shared.own.epoch.0 {
                shared.newer_epoch.fetch_max(*newer, Ordering::AcqRel);
                fail_as_duplicate(shared, Close::StaleEpoch, asker.connection.remote_address());
            }
            return Ok(());
        }
        ZoneRequest::Members { zone } | ZoneRequest::Forward { zone, .. } => (zone, CONTROL_PRIORITY),
        ZoneRequest::Feeds { zone, instance } => (zone, Instance::from_index(*instance).map_or(0, Lane::priority)),
    };
    // No way leads through this zone to a third one.
    let zone = ZoneName::new(zone).ok();
    let Some(zone) = zone.filter(|zone| *zone == zones.own || asker.other_zone.is_none()) else {
        return refuse(&mut send);
    };
    if let ZoneRequest::Forward { to, from, .. } = &request {
        let onward = async {
            let (to, from) = source(to).zip(source(from))?;
            let way = match zone == zones.own {
                true => Way::Member(to.clone()),
                false => Way::Here(zones.relays.lock().get(&zone).and_then(Weak::upgrade)?),
            };
            way.connect(shared, asker.lane, (&zone, &to), &from).await
        };
        asker.allow_passing_on();
        pass_on(send, recv, onward).await;
        return Ok(());
    }
    let pipe = Pipe::of_stream(send, recv, priority);
    match &asker.other_zone {
        Some(reader) => serve_own(shared, zones, (reader, &asker.connection), &request, pipe).await,
        None if zone == zones.own => {}
        None => {
            let (relay, connection) = (Relay::to(shared, zones, &zone), asker.connection.clone());
            serve_relayed(shared.clone(), relay, request, pipe, Some(connection)).await;
        }
    }
    Ok(())
}

/// The tap of a zone stream. When it is dropped, it finds out whether its reader was lost.
struct ServedTap {
    tap: Tap,
    /// `None` if the reader is this node.
    connection: Option<Connection>,
    /// False if the task was cancelled, as when another lane of its link is lost.
    has_ended: bool,
}

impl ServedTap {
    fn new(tap: Tap, connection: Option<Connection>) -> Self {
        Self {
            tap,
            connection,
            has_ended: false,
        }
    }
}

impl Drop for ServedTap {
    fn drop(&mut self) {
        let is_lost = |connection: &Connection| match connection.close_reason() {
            Some(reason) => !matches!(reason, quinn::ConnectionError::ApplicationClosed(_)),
            None => !self.has_ended,
        };
        if self.connection.as_ref().is_some_and(is_lost) {
            self.tap.on_reader_lost();
        }
    }
}

/// Sends the members or the feeds of this zone to a relay of the zone `reader`.
async fn serve_own(
    shared: &Arc<Shared>,
    zones: &Zones,
    (reader, connection): (&ZoneName, &Connection),
    request: &ZoneRequest,
    mut pipe: Pipe,
) {
    if let Some(instance) = instance_of(request) {
        let mut served = ServedTap::new(shared.broker.tap(instance, Scope::Zone), Some(connection.clone()));
        let tap = &served.tap;
        let on_slow = || {
            zones
                .slow
                .lock()
                .insert((reader.clone(), instance), shared.started.elapsed());
        };
        let ending = async {
            let _ = zones.is_leaving.subscribe().wait_for(|is_leaving| *is_leaving).await;
            tap.end_own_feed();
            std::future::pending().await
        };
        tokio::select! {
            () = send_feeds(shared, instance, tap, pipe, on_slow, drop) => {}
            () = ending => {}
        }
        return served.has_ended = true;
    }
    let sending = async {
        // Until then, members would be missing.
        zones.has_own_zone.subscribe().wait_for(|has| *has).await.ok()?;
        let mut members = shared.members.watch_zone();
        let mut ticks = shared.wakeups.interval(TICK);
        let (mut sent, calls_from) = (Listing::default(), Instant::now() + CALL_AFTER);
        loop {
            let mut listing = own_listing(shared, zones, reader);
            let remote = zones.remotes.lock().get(reader).cloned();
            if let Some(remote) = remote.filter(|_| Instant::now() >= calls_from) {
                listing.calls.clone_from(&remote.without_line.lock());
            }
            send_listing(listing, &mut sent, &mut pipe.writer).await?;
            tokio::select! {
                changed = members.changed() => changed.ok()?,
                _ = ticks.tick() => {}
            }
        }
    };
    until_closed(&mut pipe.reader, sending).await;
}

/// Sends the members or the feeds of a relay's zone to a member of this zone, or to this node itself.
pub(super) async fn serve_relayed(
    shared: Arc<Shared>,
    relay: Arc<Relay>,
    request: ZoneRequest,
    mut pipe: Pipe,
    connection: Option<Connection>,
) {
    if let Some(instance) = instance_of(&request) {
        // Dropped after the tap: a relay without readers has no patterns.
        let mut reader = relay.state.readers(instance).add();
        let mut served = ServedTap::new(relay.state.broker.tap(instance, Scope::Mesh), connection);
        let on_read = |positions| reader.on_read(positions);
        send_feeds(&shared, instance, &served.tap, pipe, || {}, on_read).await;
        return served.has_ended = true;
    }
    let sending = async {
        let (mut listings, mut sent) = (relay.state.listing.subscribe(), Listing::default());
        loop {
            let listing = listings.borrow_and_update().clone();
            send_listing(listing, &mut sent, &mut pipe.writer).await?;
            listings.changed().await.ok()?;
        }
    };
    until_closed(&mut pipe.reader, sending).await;
}

fn instance_of(request: &ZoneRequest) -> Option<Instance> {
    match request {
        ZoneRequest::Feeds { instance, .. } => Instance::from_index(*instance),
        _ => None,
    }
}

/// Sends until the reader closes its direction, on which it sends nothing.
async fn until_closed(reader: &mut (impl AsyncRead + Unpin), sending: impl Future<Output = Option<()>>) {
    tokio::select! {
        _ = reader.read_u8() => {}
        _ = sending => {}
    }
}

async fn send_listing(listing: Listing, sent: &mut Listing, writer: &mut (impl AsyncWrite + Unpin)) -> Option<()> {
    if listing != *sent {
        let frames = listing.changes(sent);
        let bytes: Vec<u8> = frames.iter().filter_map(control::encode).flatten().collect();
        writer.write_all(&bytes).await.ok()?;
        *sent = listing;
    }
    Some(())
}

/// The members of this zone, for a relay of the zone `reader`. Members without a zone are left out.
fn own_listing(shared: &Shared, zones: &Zones, reader: &ZoneName) -> Listing {
    let mut listing = Listing::default();
    let left: Vec<Source> = shared.members.roster().left().collect();
    listing
        .nodes
        .extend(left.into_iter().map(|left| (left.node, Listed::left(left.epoch))));
    let sessions = shared.links.sessions();
    let features: HashMap<_, _> = sessions
        .iter()
        .map(|session| (&session.peer, session.features))
        .collect();
    let members = shared.members.in_zone().clone();
    for member in members {
        let (node, epoch) = (member.node, member.epoch);
        let source = Source { node, epoch };
        let (features, keys) = match shared.sources.of(&source.node) {
            _ if member.state == MemberState::Own => {
                (Some(shared.features), Some(shared.keyring.borrow().ids().collect()))
            }
            Some(upstream) if *upstream.source == source && upstream.scope == Scope::Zone => {
                (features.get(&source).copied(), upstream.carrier.keys.lock().clone())
            }
            _ => continue,
        };
        let listed = Listed {
            epoch: epoch.0,
            state: match member.state {
                MemberState::Own | MemberState::Alive => ListedState::Alive,
                MemberState::Suspect => ListedState::Suspect,
                MemberState::Down => ListedState::Down,
            },
            address: shared
                .carrying
                .host_address(member.address)
                .unwrap_or(any_port_for(member.address))
                .to_string(),
            version: member.version,
            features,
            keys: keys.map(|keys| keys.iter().map(|key| key.0).collect()),
        };
        listing.nodes.insert(source.node, listed);
    }
    let now = shared.started.elapsed();
    let mut slow = zones.slow.lock();
    slow.retain(|_, at| now.saturating_sub(*at) < SLOW_FOR);
    let to_reader = slow.keys().filter(|(zone, _)| zone == reader);
    listing.line.slow = to_reader.map(|(_, instance)| *instance as u8).collect();
    listing.line.state = LineState::Up;
    listing
}

/// Serves a zone stream until it ends, or its tap overflows. The reader then opens another one, and requests what it
/// lacks from the origins.
async fn send_feeds(
    shared: &Shared,
    instance: Instance,
    tap: &Tap,
    mut pipe: Pipe,
    on_slow: impl Fn(),
    mut on_read: impl FnMut(Positions),
) {
    let receiving = async {
        let (mut receiver, mut chunk) = (PatternReceiver::default(), BytesMut::new());
        loop {
            chunk.reserve(1024);
            let Ok(1..) = pipe.reader.read_buf(&mut chunk).await else {
                return;
            };
            match receiver.take(chunk.split().freeze(), tap) {
                Ok(positions) => on_read(positions),
                Err(err) => return tracing::warn!(%instance, %err, "cannot pass messages on between zones"),
            }
        }
    };
    let sending = async {
        let (mut sender, mut items, mut out) = (ZoneSender::default(), Vec::new(), BytesMut::new());
        while poll_fn(|context| tap.poll_take(context, &mut items)).await.is_ok() {
            sender.put(items.drain(..), &shared.broker, instance, &mut out);
            let frames = out.split();
            let mut writing = pin!(pipe.writer.write_all(&frames));
            loop {
                match timeout(SLOW_AFTER, &mut writing).await {
                    Ok(Ok(())) => break,
                    Ok(Err(_)) => return,
                    Err(_) => on_slow(),
                }
            }
            // Let the connection send earlier data before more is encoded.
            tokio::task::yield_now().await;
        }
        on_slow();
        tracing::debug!(%instance, "a zone stream has overflowed");
    };
    let reporting = async {
        let mut ticks = shared.wakeups.interval(TICK);
        for tick in (1..=TICKS_PER_REPORT).cycle() {
            ticks.tick().await;
            tap.report_skips(tick == TICKS_PER_REPORT);
        }
    };
    tokio::select! {
        () = receiving => {}
        () = sending => {}
        () = reporting => {}
    }
}
