//! Keeps the line of a relay to its zone, and a second one while that zone is cut in two.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::{Instance, ZoneName};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::link_problem::{DialFailure, LinkProblem};
use bellwether_protocol::zones::{LineState, Listed, ListedState, Listing, ZoneRequest};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::line::{DIAL_WITHIN, ZoneLine};
use super::relay::{ListedLine, RelayState};
use super::way::{Pipe, Way};
use super::{Zones, choose_relays, directory, next_result};
use crate::linking::dial::LinkError;
use crate::shared::Shared;

/// Shortest and longest interval between dials. It grows with the time that a zone is away: an unanswered dial sends
/// about 10 KB, so frequent ones keep a narrow line too full for any handshake.
const DIAL_EVERY: (Duration, Duration) = (Duration::from_millis(400), Duration::from_secs(4));
/// Time after which a zone that does not answer counts as unreachable.
const DOWN_AFTER: Duration = Duration::from_secs(3);
/// Least time from one line to the next, so that a line that is lost at once is not dialed all the time.
const LINE_EVERY: Duration = Duration::from_millis(200);
/// Interval at which the round trip is read.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Interval at which the known zones are exchanged on a line, beside each new zone.
const EXCHANGE_EVERY: Duration = Duration::from_secs(30);
/// Shortest and longest interval at which nodes are dialed that may be in another half of the zone. Most are dead, so it
/// doubles with each dial, until further nodes are down.
const PROBE_EVERY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));
/// Time in which a node that has just started gets into the listing of its zone.
const LISTED_WITHIN: Duration = Duration::from_secs(10);

/// A line whose peer has begun to report its members.
struct Connected {
    line: Arc<ZoneLine>,
    members: Pipe,
    listing: Listing,
}

impl Connected {
    /// Passes each listing on, the present one first, until the line is lost or `on_listing` returns false.
    async fn follow(mut self, shared: &Shared, on_listing: impl Fn(ListedLine) -> bool) {
        let (line, mut keyring) = (&self.line, shared.keyring.subscribe());
        let listening = async {
            while on_listing((line.clone(), self.listing.clone()))
                && self.members.read_listing(&mut self.listing).await.is_some()
            {}
        };
        let distrusted = async { while line.is_trusted(shared) && keyring.changed().await.is_ok() {} };
        tokio::select! {
            () = listening => {}
            () = distrusted => {}
        }
    }
}

/// The lines of a relay.
struct Lines {
    first: ListedLine,
    second: Option<ListedLine>,
}

/// Keeps the lines of a relay. Never returns.
pub(super) async fn run(shared: &Arc<Shared>, zones: &Arc<Zones>, state: &RelayState) {
    LineKeeper { shared, zones, state }.run().await;
}

struct LineKeeper<'a> {
    shared: &'a Arc<Shared>,
    zones: &'a Arc<Zones>,
    state: &'a RelayState,
}

impl LineKeeper<'_> {
    async fn run(&self) {
        let mut connected = self.connect(None).await;
        // The first address was that of any node. Lines to the nodes that rank first spread the load.
        let first = choose_relays(self.shared, &self.zones.own, connected.listing.living(), 1).pop();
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
            self.serve(connected).await;
            self.state.way.send_replace(None);
            let has_left = line.has_peer_left();
            line.close();
            tracing::debug!(zone = %self.state.zone, peer = %line.peer, "the line to a zone is down");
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

    /// The addresses of the zone: its last known members by their rank, and the addresses in the directory.
    fn addresses(&self) -> Vec<SocketAddr> {
        let listing = self.state.listing.borrow().clone();
        let ranked = choose_relays(self.shared, &self.zones.own, listing.living(), usize::MAX);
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
                let problem = LinkProblem::of_member(*address, failure, shared.advertised.address(), &shared.cluster);
                (problem.name, problem.between_zones().text)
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

    /// Serves a line until it is lost.
    async fn serve(&self, connected: Connected) {
        let (shared, zones, state, line) = (self.shared, self.zones, self.state, connected.line.clone());
        tracing::debug!(zone = %state.zone, peer = %line.peer, "the line to a zone is up");
        let lines = Mutex::new(Lines {
            first: (line.clone(), connected.listing.clone()),
            second: None,
        });
        let on_listing = |listed| {
            self.change(&lines, |lines| lines.first = listed);
            state.offers.decline_all();
            true
        };
        let exchanging = async {
            let mut new_zones = zones.new_zones.subscribe();
            loop {
                directory::exchange(shared, zones, &line.connection, true).await;
                let _ = timeout(EXCHANGE_EVERY, new_zones.changed()).await;
            }
        };
        tokio::select! {
            () = connected.follow(shared, on_listing) => {}
            () = exchanging => {}
            () = self.measure(&line) => {}
            () = self.keep_second_line(&lines) => {}
        }
    }

    /// Changes the lines, and applies their listings. Returns whether the second line is needed; otherwise it is closed.
    fn change(&self, lines: &Mutex<Lines>, change: impl FnOnce(&mut Lines)) -> bool {
        let mut lines = lines.lock();
        change(&mut lines);
        let is_cut = self.state.on_listings(&lines.first, lines.second.as_ref());
        if let Some((unneeded, _)) = lines.second.take_if(|_| !is_cut) {
            unneeded.close();
        }
        is_cut
    }

    /// Keeps the round trip and the limits of the relay current. Never returns.
    async fn measure(&self, line: &ZoneLine) {
        let (shared, state) = (self.shared, self.state);
        let mut ticks = shared.wakeups.interval(CHECK_EVERY);
        loop {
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
        }
    }

    /// Looks for a half of the zone that the peer of the first line does not reach, and reads it. Never returns.
    async fn keep_second_line(&self, lines: &Mutex<Lines>) {
        let (shared, zone) = (self.shared, &self.state.zone);
        let mut ticks = shared.wakeups.interval(PROBE_EVERY.0);
        let (mut known, mut interval, mut probe_at) = (Vec::new(), PROBE_EVERY.0, Instant::now());
        let mut unlisted = BTreeMap::new();
        loop {
            ticks.tick().await;
            let unreached = self.unreached(&lines.lock().first.1, &mut unlisted);
            if unreached.iter().any(|address| !known.contains(address)) {
                (interval, probe_at) = (PROBE_EVERY.0, Instant::now());
            }
            known = unreached;
            if known.is_empty() || Instant::now() < probe_at {
                continue;
            }
            interval = (interval * 2).min(PROBE_EVERY.1);
            probe_at = Instant::now() + interval;
            if let Some(address) = known.get(rand::random_range(0..known.len()))
                && let Ok(second) = attempt(shared.clone(), zone.clone(), *address).await
            {
                let on_listing = |listed| self.change(lines, |lines| lines.second = Some(listed));
                second.follow(shared, on_listing).await;
                if lines.lock().second.is_some() {
                    self.change(lines, |lines| lines.second = None);
                    // The rest of that half is dialed at once.
                    known.clear();
                }
            }
        }
    }

    /// The addresses of nodes that are listed as down, and addresses in the directory that the listing has lacked for a
    /// while. `unlisted` keeps since when each is lacking.
    fn unreached(&self, listing: &Listing, unlisted: &mut BTreeMap<SocketAddr, Duration>) -> Vec<SocketAddr> {
        let (zone, now) = (&self.state.zone, self.shared.started.elapsed());
        let mut heard_of = self.zones.directory.lock().addresses(zone, directory::RECENTLY, now);
        let mut unreached = Vec::new();
        for listed in listing.nodes.values() {
            let Ok(address) = listed.address.parse() else { continue };
            heard_of.retain(|known| *known != address);
            unreached.extend((listed.state == ListedState::Down).then_some(address));
        }
        unlisted.retain(|address, _| heard_of.contains(address));
        heard_of.retain(|address| now.saturating_sub(*unlisted.entry(*address).or_insert(now)) >= LISTED_WITHIN);
        [unreached, heard_of].concat()
    }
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
