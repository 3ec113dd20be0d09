//! One other zone, as a member of this zone reads it: through which relay, and what operators are told.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::views::OtherZone;
use bellwether_message::{Instance, NodeId, Source, ZoneName};
use bellwether_protocol::backoff::Backoff;
use bellwether_protocol::known_members::KnownMember;
use bellwether_protocol::lane::Lane;
use bellwether_protocol::member::MemberState;
use bellwether_protocol::zones::{Line, LineState, Listing, RELAYS, RemoteMembers, Roll, ZoneRequest};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::DropGuard;

use super::reading::{self, Inbox};
use super::relay::Relay;
use super::way::Way;
use super::{Zones, choose_relays, spawn_while_held};
use crate::shared::Shared;

/// The second relay is used once its line has been up for this long while that of the first is not. After a cut, both
/// come back, and only the first knows where all its readers were.
const SECOND_AFTER: Duration = Duration::from_secs(2);
/// A zone of which no relay has reported anything for this long counts as unreachable.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(5);
/// Interval at which the addresses of a zone that is up are renewed in the directory.
const CONTACT_EVERY: Duration = Duration::from_secs(20);
/// Number of its addresses that are renewed.
const CONTACTS: usize = 3;
/// Maximum number of nodes that a problem names.
const MAX_NAMED: usize = 5;

/// Another zone.
pub(super) struct Remote {
    pub(super) zone: ZoneName,
    /// The way to the relay in use.
    pub(super) way: watch::Sender<Option<Way>>,
    pub(super) members: Mutex<RemoteMembers>,
    pub(super) received: Arc<Received>,
    pub(super) duplicates: Mutex<Vec<NodeId>>,
    /// The relays of this zone whose line to it is not up.
    pub(super) without_line: Mutex<Vec<NodeId>>,
    contact: Mutex<Contact>,
}

/// The state of the line of the relay in use.
#[derive(Clone)]
struct Contact {
    relay: Option<NodeId>,
    line: Line,
    was_up: bool,
    /// Whether this node remembers members of the zone, and so has read it before its start.
    was_up_earlier: bool,
    /// Since when the line is not up.
    away_since: Option<Duration>,
    /// The name and description of the last problem since then.
    problem: Option<(String, String)>,
}

/// Bytes that this node, as a relay, has read from a zone, by instance.
#[derive(Default)]
pub(super) struct Received([AtomicU64; Instance::COUNT]);

impl Received {
    pub(super) fn add(&self, instance: Instance, bytes: usize) {
        if let Some(total) = self.0.get(instance.index()) {
            total.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    fn all(&self) -> BTreeMap<Instance, u64> {
        let totals = self.0.iter().map(|total| total.load(Ordering::Relaxed));
        Instance::ALL
            .into_iter()
            .zip(totals)
            .filter(|(_, bytes)| *bytes > 0)
            .collect()
    }
}

impl Zones {
    pub(super) fn received_from(&self, zone: &ZoneName) -> Arc<Received> {
        let remotes = self.remotes.lock();
        remotes
            .get(zone)
            .map(|remote| remote.received.clone())
            .unwrap_or_default()
    }
}

impl Remote {
    fn new(zone: &ZoneName, was_up_earlier: bool, away_since: Duration) -> Self {
        Self {
            zone: zone.clone(),
            way: watch::Sender::default(),
            members: Mutex::default(),
            received: Arc::default(),
            duplicates: Mutex::default(),
            without_line: Mutex::default(),
            contact: Mutex::new(Contact {
                relay: None,
                line: Line::default(),
                was_up: false,
                was_up_earlier,
                away_since: Some(away_since),
                problem: None,
            }),
        }
    }

    /// A zone of which only the roll is known. It has no relay: seeds and remembered members are dialed to find it.
    pub(super) fn unheard(zone: &ZoneName, now: Duration) -> Self {
        let remote = Self::new(zone, false, Duration::ZERO);
        let text = "none of its nodes has answered: do they run, and is a seed in that zone?";
        remote.contact.lock().problem = (now >= UNREACHABLE_AFTER).then(|| ("no_answer".to_owned(), text.to_owned()));
        remote
    }

    pub(super) fn is_up(&self) -> bool {
        self.contact.lock().away_since.is_none()
    }

    /// Whether a relay has reported the members, or that it cannot reach the zone.
    pub(super) fn is_decided(&self) -> bool {
        let contact = self.contact.lock();
        contact.away_since.is_none() || contact.problem.is_some()
    }

    pub(super) fn status(&self, own: &ZoneName, roll: Option<&Roll>, now: Duration) -> OtherZone {
        let contact = self.contact.lock().clone();
        let mut status = OtherZone::new(self.zone.clone());
        let has_stopped = {
            let members = self.members.lock();
            let states: Vec<_> = members.members().map(|(member, _)| member.state).collect();
            status.nodes = states.len();
            status.nodes_up = states.iter().filter(|state| **state != MemberState::Down).count();
            roll.map_or(members.has_stopped(), Roll::has_stopped)
        };
        status.received_bytes = self.received.all();
        status.relay = contact.relay;
        status.duplicates = self.duplicates.lock().clone();
        let Some(since) = contact.away_since else {
            let Line {
                peer,
                round_trip_us,
                slow,
                ..
            } = contact.line;
            (status.state, status.round_trip_us) = ("up".to_owned(), round_trip_us);
            status.remote_relay = NodeId::new(&peer).ok();
            status.slow = slow.into_iter().filter_map(Instance::from_index).collect();
            status.problem = problem_while_up(&status);
            return status;
        };
        let away = now.saturating_sub(since);
        status.away_ms = away.as_millis() as u64;
        let silent = || {
            let text = "the relays of this zone do not answer: check the links with them";
            (away >= UNREACHABLE_AFTER).then(|| ("no_relay".to_owned(), text.to_owned()))
        };
        match contact.problem.or_else(silent) {
            _ if has_stopped => status.state = "stopped".to_owned(),
            Some((reason, mut problem)) => {
                let roll = roll.filter(|roll| roll.reached_by.contains(own));
                status.nodes = status.nodes.max(roll.map_or(0, |roll| roll.lost().len()));
                status.never_reached = !contact.was_up && !contact.was_up_earlier && roll.is_none();
                if status.never_reached {
                    problem = format!("never reached from here, so no messages pass between the two zones: {problem}");
                }
                (status.state, status.reason, status.problem) = ("unreachable".to_owned(), Some(reason), problem);
            }
            None => {}
        }
        status
    }
}

fn problem_while_up(status: &OtherZone) -> String {
    let mut problems = Vec::new();
    if !status.duplicates.is_empty() {
        let names: Vec<&str> = status.duplicates.iter().take(MAX_NAMED).map(NodeId::as_str).collect();
        problems.push(format!(
            "nodes there are ignored, because another zone has nodes of the same name ({}): give them other names",
            names.join(", ")
        ));
    }
    if !status.slow.is_empty() {
        let instances: Vec<String> = status.slow.iter().map(Instance::to_string).collect();
        problems.push(format!(
            "the line is too slow for {}: subscribe to fewer topics of that zone, or widen the line",
            instances.join(", ")
        ));
    }
    problems.join("; ")
}

/// Chooses the relay for one zone, and reads the zone from it until this is dropped.
pub(super) struct RelayChoice {
    pub(super) remote: Arc<Remote>,
    /// The relays that rank first.
    candidates: Vec<Candidate>,
    in_use: Option<Source>,
    /// Since when only the line of the second candidate is up.
    second_since: Option<Duration>,
    contact_at: Option<Duration>,
    _reading: DropGuard,
}

/// A relay whose listings arrive here. So it keeps its line, and can take over at once.
struct Candidate {
    source: Source,
    way: Way,
    listing: watch::Receiver<Listing>,
    _listening: DropGuard,
}

impl Candidate {
    fn new(shared: &Arc<Shared>, zones: &Arc<Zones>, zone: &ZoneName, source: Source) -> Self {
        let way = match source == shared.own {
            true => Way::Here(Relay::to(shared, zones, zone)),
            false => Way::Member(source.clone()),
        };
        let (listings, listing) = watch::channel(Listing::default());
        let listening = listen(shared.clone(), zones.clone(), zone.clone(), way.clone(), listings);
        Self {
            source,
            way,
            listing,
            _listening: spawn_while_held(shared, "members of a zone", listening),
        }
    }

    fn is_up(&self) -> bool {
        self.listing.borrow().line.state == LineState::Up
    }
}

/// Receives the listings of a relay. While none arrive, its line counts as connecting.
async fn listen(shared: Arc<Shared>, zones: Arc<Zones>, zone: ZoneName, way: Way, listings: watch::Sender<Listing>) {
    let mut backoff = Backoff::default();
    loop {
        let request = ZoneRequest::Members { zone: zone.to_string() };
        if let Some(mut pipe) = way.pipe(&shared, Lane::Urgent, request).await {
            let mut listing = Listing::default();
            while pipe.read_listing(&mut listing).await.is_some() {
                listings.send_replace(listing.clone());
                zones.wake.notify_one();
                backoff.reset();
            }
            listings.send_replace(Listing::default());
            zones.wake.notify_one();
        }
        sleep(backoff.next(true, rand::random())).await;
    }
}

impl RelayChoice {
    pub(super) fn new(shared: &Arc<Shared>, zones: &Arc<Zones>, zone: &ZoneName) -> Self {
        let is_there = |member: &KnownMember| member.zone.as_ref() == Some(zone);
        let was_up_earlier = shared.members.remembered().expected().any(is_there);
        let remote = Arc::new(Remote::new(zone, was_up_earlier, shared.started.elapsed()));
        let reading = {
            let (shared, zones, zone, ways) = (shared.clone(), zones.clone(), zone.clone(), remote.way.subscribe());
            async move { reading::read_all(&shared, &zones, &zone, Inbox::Node, ways).await }
        };
        Self {
            remote,
            candidates: Vec::new(),
            in_use: None,
            second_since: None,
            contact_at: None,
            _reading: spawn_while_held(shared, "feeds of a zone", reading),
        }
    }

    /// Ranks the living members of this zone.
    pub(super) fn rank(&mut self, shared: &Arc<Shared>, zones: &Arc<Zones>, living: &[Source]) {
        let zone = &self.remote.zone;
        let mut before = std::mem::take(&mut self.candidates);
        for node in choose_relays(shared, zone, living.iter().map(|source| &source.node), RELAYS) {
            let Some(source) = living.iter().find(|source| source.node == node) else {
                continue;
            };
            let known = before.extract_if(.., |known| known.source == *source).next();
            let candidate = known.unwrap_or_else(|| Candidate::new(shared, zones, zone, source.clone()));
            self.candidates.push(candidate);
        }
    }

    /// Chooses among the candidates, and applies the listing of the one in use.
    pub(super) fn update(&mut self, shared: &Shared, zones: &Zones, now: Duration) {
        let without_line = self.candidates.iter().filter(|candidate| !candidate.is_up());
        *self.remote.without_line.lock() = without_line.map(|candidate| candidate.source.node.clone()).collect();
        let place = match self.candidates.as_slice() {
            [first, second] if !first.is_up() && second.is_up() => {
                let is_due = now.saturating_sub(*self.second_since.get_or_insert(now)) >= SECOND_AFTER;
                usize::from(is_due || self.in_use.as_ref() == Some(&second.source))
            }
            _ => {
                self.second_since = None;
                0
            }
        };
        let (remote, Some(chosen)) = (&self.remote, self.candidates.get_mut(place)) else {
            return;
        };
        if self.in_use.as_ref() != Some(&chosen.source) {
            tracing::debug!(zone = %remote.zone, relay = %chosen.source, "reading a zone through a relay");
            self.in_use = Some(chosen.source.clone());
            remote.way.send_replace(Some(chosen.way.clone()));
            chosen.listing.mark_changed();
        }
        if chosen.listing.has_changed().unwrap_or(false) {
            let listing = chosen.listing.borrow_and_update().clone();
            remote.members.lock().on_listing(&listing, now);
            remote.on_line(&chosen.source.node, listing.line, now);
        }
        remote.members.lock().tick(now);
        if chosen.is_up() && self.contact_at.is_none_or(|at| now.saturating_sub(at) >= CONTACT_EVERY) {
            self.contact_at = Some(now);
            let listing = chosen.listing.borrow().clone();
            let first = choose_relays(shared, &zones.own, listing.living(), CONTACTS);
            for address in first.iter().rev().filter_map(|node| listing.address(node)) {
                zones.on_contact(&remote.zone, address, now);
            }
        }
    }
}

impl Remote {
    fn on_line(&self, relay: &NodeId, line: Line, now: Duration) {
        let has_stopped = self.members.lock().has_stopped();
        let (zone, mut contact) = (&self.zone, self.contact.lock());
        match &line.state {
            LineState::Up => {
                if !std::mem::replace(&mut contact.was_up, true) || contact.problem.is_some() {
                    tracing::info!(%zone, "zone is up");
                }
                (contact.away_since, contact.problem) = (None, None);
            }
            LineState::Connecting => contact.away_since = contact.away_since.or(Some(now)),
            LineState::Down(name, text) => {
                if contact.problem.is_none() && !has_stopped {
                    tracing::warn!(%zone, reason = text, "zone is unreachable");
                }
                contact.away_since.get_or_insert(now);
                contact.problem = Some((name.clone(), text.clone()));
            }
        }
        (contact.relay, contact.line) = (Some(relay.clone()), line);
    }
}
