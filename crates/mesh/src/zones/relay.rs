//! A relay: reads another zone for the members of this zone that ask for it.
//!
//! It has a broker of its own, without subscriptions. Each reader is a tap on it, so the broker's interest is what all
//! of them want, and each message crosses the line once.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_message::{Instance, NodeId, ZoneName};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::link_problem::{DialFailure, LinkProblem};
use bellwether_protocol::upstream::Upstreams;
use bellwether_protocol::zones::{LineState, Listed, ListedState, Listing, ZoneRequest, relays};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::DropGuard;

use super::line::{DIAL_WITHIN, ZoneLine};
use super::offers::{self, Offers};
use super::readers::Readers;
use super::reading::{self, Inbox};
use super::way::{Pipe, Way};
use super::{Zones, directory, next_result, spawn_while_held};
use crate::dial::LinkError;
use crate::shared::Shared;
use crate::sources::SourceConnections;

/// Shortest and longest interval between dials. It grows with the time that a zone is away: an unanswered dial sends
/// about 10 KB, so frequent ones keep a narrow line too full for any handshake.
const DIAL_EVERY: (Duration, Duration) = (Duration::from_millis(400), Duration::from_secs(4));
/// Time after which a zone that does not answer counts as unreachable.
const DOWN_AFTER: Duration = Duration::from_secs(3);
/// Least time from one line to the next, so that a line that is lost at once is not dialed all the time.
const LINE_EVERY: Duration = Duration::from_millis(200);
/// Interval at which the round trip is read, and a better node for the line is looked for.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Interval at which the known zones are exchanged on a line, beside each new zone.
const EXCHANGE_EVERY: Duration = Duration::from_secs(30);

/// A relay to one zone. It ends when it is dropped.
pub(super) struct Relay {
    pub(super) state: Arc<RelayState>,
    _task: DropGuard,
}

/// What the task of a relay shares with its readers.
pub(super) struct RelayState {
    pub(super) zone: ZoneName,
    pub(super) broker: Broker,
    pub(super) sources: Upstreams<SourceConnections>,
    /// Notified when sources were attached to the broker.
    pub(super) attached: watch::Sender<()>,
    pub(super) listing: watch::Sender<Listing>,
    pub(super) offers: Offers,
    readers: [Readers; Instance::COUNT],
    way: watch::Sender<Option<Way>>,
}

impl RelayState {
    #[expect(clippy::indexing_slicing, reason = "one for each instance, indexed by the instance")]
    pub(super) fn readers(&self, instance: Instance) -> &Readers {
        &self.readers[instance.index()]
    }
}

impl Relay {
    /// Returns this node's relay to a zone. It is started if there is none.
    pub(super) fn to(shared: &Arc<Shared>, zones: &Arc<Zones>, zone: &ZoneName) -> Arc<Self> {
        let mut relays = zones.relays.lock();
        if let Some(running) = relays.get(zone).and_then(Weak::upgrade) {
            return running;
        }
        let settings = Instance::ALL.map(|instance| shared.broker.settings(instance));
        let broker = Broker::new(&shared.cluster, shared.own.clone(), None, &settings);
        let state = Arc::new(RelayState {
            zone: zone.clone(),
            sources: Upstreams::of_zones(broker.clone()),
            broker,
            attached: watch::Sender::default(),
            listing: watch::Sender::default(),
            offers: Offers::default(),
            readers: Default::default(),
            way: watch::Sender::default(),
        });
        let task = run(shared.clone(), zones.clone(), state.clone());
        let relay = Arc::new(Self {
            state,
            _task: spawn_while_held(shared, "relay", task),
        });
        relays.retain(|_, relay| relay.strong_count() > 0);
        relays.insert(zone.clone(), Arc::downgrade(&relay));
        relay
    }

    /// The way into the zone, while a line is up.
    pub(super) fn way(&self) -> Option<Way> {
        self.state.way.borrow().clone()
    }
}

/// A line whose peer has begun to report its members.
struct Connected {
    line: Arc<ZoneLine>,
    members: Pipe,
    listing: Listing,
}

async fn run(shared: Arc<Shared>, zones: Arc<Zones>, state: Arc<RelayState>) {
    let inbox = Inbox::Relay(state.clone());
    let reading = reading::read_all(&shared, &zones, &state.zone, inbox, state.way.subscribe());
    let mut keeper = LineKeeper {
        shared: &shared,
        zones: &zones,
        state: &state,
        has_listed: false,
    };
    tokio::select! {
        () = reading => {}
        () = keeper.run() => {}
        () = offers::follow_calls((&shared, &zones), &state.zone, state.listing.subscribe()) => {}
    }
}

/// Keeps a line to the zone of a relay.
struct LineKeeper<'a> {
    shared: &'a Arc<Shared>,
    zones: &'a Arc<Zones>,
    state: &'a Arc<RelayState>,
    /// Whether the members were known before. Feeds of later members are read from their first message.
    has_listed: bool,
}

impl LineKeeper<'_> {
    async fn run(&mut self) {
        let mut connected = self.connect(None).await;
        // The first address was that of any node. Lines to the nodes that rank first spread the load.
        let first = relays(&self.zones.own, connected.listing.living(), 1).pop();
        let first = first.filter(|first| *first != connected.line.peer.node && !connected.line.is_offered);
        if let Some(address) = first.and_then(|first| connected.listing.address(&first)) {
            let within = DIAL_EVERY.0 + connected.line.connection.rtt() * 5;
            if let Ok(Ok(better)) =
                timeout(within, attempt(self.shared.clone(), self.state.zone.clone(), address)).await
            {
                connected = better;
            }
        }
        loop {
            let (line, began) = (connected.line.clone(), Instant::now());
            let better = self.serve(connected).await;
            self.state.way.send_replace(None);
            let has_left = line.has_peer_left();
            line.close();
            tracing::debug!(zone = %self.state.zone, peer = %line.peer, "the line to a zone is down");
            if let Some(better) = better {
                connected = better;
                continue;
            }
            self.state.listing.send_modify(|listing| {
                listing.line.state = LineState::Connecting;
                listing.calls.clear();
                if has_left {
                    listing
                        .nodes
                        .insert(line.peer.node.clone(), Listed::left(line.peer.epoch));
                }
            });
            sleep_until(began + LINE_EVERY).await;
            connected = self.connect(Some(line.address)).await;
        }
    }

    /// Dials one address after the other, without waiting for the answers, until a node reports its members. The
    /// address at which a line was `lost` comes last.
    async fn connect(&self, lost: Option<SocketAddr>) -> Connected {
        let (began, mut dial_at) = (Instant::now(), Instant::now());
        let mut attempts = JoinSet::new();
        let mut failure: Option<(SocketAddr, DialFailure)> = None;
        let (mut turn, mut turn_at, mut call_back_at) = (0, began, began);
        loop {
            let mut address = None;
            if dial_at >= turn_at {
                let mut addresses = self.addresses();
                addresses.sort_by_key(|address| Some(*address) == lost);
                address = addresses.get(turn % addresses.len().max(1)).copied();
                turn += 1;
                turn_at = dial_at + (began.elapsed() / 2).clamp(DIAL_EVERY.0, DIAL_EVERY.1);
            } else if dial_at >= call_back_at
                && let Some(caller) = self.last_caller()
            {
                (address, call_back_at) = (Some(caller), dial_at + DIAL_WITHIN);
            }
            if let Some(address) = address {
                let attempt = attempt(self.shared.clone(), self.state.zone.clone(), address);
                attempts.spawn(async move { (address, attempt.await) });
                failure.get_or_insert((address, DialFailure::NoAnswer));
            }
            dial_at = (dial_at + DIAL_EVERY.0).max(Instant::now());
            loop {
                let (address, err) = tokio::select! {
                    (address, attempt) = next_result(&mut attempts) => match attempt {
                        Ok(connected) => return connected,
                        Err(err) => (address, err.failure(&self.shared.cluster)),
                    },
                    line = self.state.offers.next(&self.state.zone) => {
                        let (shared, zone) = (self.shared.clone(), self.state.zone.clone());
                        attempts.spawn(async move { (line.address, list(&shared, &zone, line).await) });
                        continue;
                    }
                    () = sleep_until(dial_at) => break,
                };
                // A refusal is more helpful than an address that does not answer.
                if err != DialFailure::NoAnswer || failure.as_ref().is_some_and(|(failed, _)| *failed == address) {
                    failure = Some((address, err));
                }
            }
            if began.elapsed() >= DOWN_AFTER {
                self.report(failure.as_ref());
            }
        }
    }

    /// The address of a node of the zone that was heard of just now. It need not wait for its turn.
    fn last_caller(&self) -> Option<SocketAddr> {
        let (directory, now) = (self.zones.directory.lock(), self.shared.started.elapsed());
        let recent = directory.addresses(&self.state.zone, DIAL_EVERY.0 * 2, now);
        recent.first().copied()
    }

    /// The addresses of the zone: of its last known members by their rank, and those that other nodes know.
    fn addresses(&self) -> Vec<SocketAddr> {
        let listing = self.state.listing.borrow().clone();
        let ranked = relays(&self.zones.own, listing.living(), usize::MAX);
        let mut addresses: Vec<_> = ranked.iter().filter_map(|node| listing.address(node)).collect();
        let now = self.shared.started.elapsed();
        let mut known = self
            .zones
            .directory
            .lock()
            .addresses(&self.state.zone, Duration::MAX, now);
        // In a large zone that has moved, new addresses must not wait for all old ones.
        known.retain(|address| !addresses.contains(address));
        let at = addresses.len().min(2);
        addresses.splice(at..at, known);
        addresses
    }

    fn report(&self, failure: Option<&(SocketAddr, DialFailure)>) {
        let shared = self.shared;
        let (name, text) = match failure {
            Some((address, failure)) => {
                let problem = LinkProblem::of_member(*address, failure, shared.advertise, &shared.cluster);
                (problem.name, problem.text)
            }
            None => (
                "no_address",
                "no address of the zone is known: set a seed there".to_owned(),
            ),
        };
        let down = LineState::Down(name.to_owned(), text);
        self.state
            .listing
            .send_if_modified(|listing| std::mem::replace(&mut listing.line.state, down.clone()) != down);
    }

    /// Serves a line until it is lost, or until there is a better one, which is returned.
    async fn serve(&mut self, connected: Connected) -> Option<Connected> {
        let Connected {
            line,
            mut members,
            mut listing,
        } = connected;
        let (shared, zones, state) = (self.shared, self.zones, self.state);
        tracing::debug!(zone = %state.zone, peer = %line.peer, "the line to a zone is up");
        self.on_listing(&line, &listing);
        state.way.send_replace(Some(Way::Line(line.clone())));
        state.offers.decline_all();
        let listening = async {
            while members.read_listing(&mut listing).await.is_some() {
                self.on_listing(&line, &listing);
            }
        };
        let exchanging = async {
            let mut new_zones = zones.new_zones.subscribe();
            loop {
                directory::exchange(shared, zones, &line.connection, true).await;
                let _ = timeout(EXCHANGE_EVERY, new_zones.changed()).await;
            }
        };
        let mut keyring = shared.keyring.subscribe();
        let distrusted = async { while line.is_trusted(shared) && keyring.changed().await.is_ok() {} };
        tokio::select! {
            () = listening => None,
            () = exchanging => None,
            () = distrusted => None,
            better = check(shared, state, &line) => Some(better),
        }
    }

    fn on_listing(&mut self, line: &ZoneLine, listing: &Listing) {
        let state = self.state;
        for (node, listed) in &listing.nodes {
            match listed.state {
                ListedState::Left => state.sources.end(&listed.source(node)),
                ListedState::Down => {}
                // The readers refuse the same epochs, and deal with them.
                _ => drop(state.sources.accept_relayed(&listed.source(node), self.has_listed)),
            }
        }
        for upstream in state.sources.all() {
            if !listing.nodes.contains_key(&upstream.source.node) {
                // It may be forgotten from now on.
                state.sources.expire(&upstream.source);
            }
        }
        self.has_listed = true;
        state.attached.send_replace(());
        let mut listing = listing.clone();
        listing.line.peer = line.peer.node.to_string();
        listing.line.round_trip_us = line.connection.rtt().as_micros() as u64;
        state.listing.send_replace(listing);
    }
}

/// Keeps the round trip and the limits of a relay current. Returns a better line if the peer is cut off from most of its
/// own zone.
async fn check(shared: &Arc<Shared>, state: &RelayState, line: &ZoneLine) -> Connected {
    let mut ticks = shared.wakeups.interval(CHECK_EVERY);
    for turn in 0.. {
        ticks.tick().await;
        for instance in Instance::ALL {
            state.broker.change_settings(instance, shared.broker.settings(instance));
        }
        let measured = line.connection.rtt().as_micros() as u64;
        state.listing.send_if_modified(|listing| {
            let known = &mut listing.line.round_trip_us;
            let differs = measured.abs_diff(*known) > 1_000.max(*known / 4);
            *known = if differs { measured } else { *known };
            differs
        });
        let listing = state.listing.borrow().clone();
        let down = listing
            .nodes
            .iter()
            .filter(|(_, listed)| listed.state == ListedState::Down);
        let (down, living): (Vec<&NodeId>, _) = (down.map(|(node, _)| node).collect(), listing.living().count());
        if down.len() > living
            && let Some(address) = down.get(turn % down.len()).and_then(|node| listing.address(node))
            && let Ok(other) = attempt(shared.clone(), state.zone.clone(), address).await
            && other.listing.living().count() > living
        {
            return other;
        }
    }
    std::future::pending().await
}

/// Dials a node of a zone, and waits for its members.
async fn attempt(shared: Arc<Shared>, zone: ZoneName, address: SocketAddr) -> Result<Connected, LinkError> {
    list(&shared, &zone, ZoneLine::dial(&shared, &zone, address).await?).await
}

/// Waits for the members of the zone at the other end of a line. Its peer reports them once it has found them itself.
async fn list(shared: &Arc<Shared>, zone: &ZoneName, line: ZoneLine) -> Result<Connected, LinkError> {
    let (line, request) = (Arc::new(line), ZoneRequest::Members { zone: zone.to_string() });
    let listed = async {
        let mut members = Way::Line(line.clone()).pipe(shared, Lane::Urgent, request).await?;
        let mut listing = Listing::default();
        members.read_listing(&mut listing).await?;
        Some((members, listing))
    };
    let (members, listing) = timeout(DIAL_WITHIN, listed)
        .await
        .ok()
        .flatten()
        .ok_or(LinkError::NoAnswer)?;
    Ok(Connected { line, members, listing })
}
