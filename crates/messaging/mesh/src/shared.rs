//! State shared by all tasks of the mesh, and the steps that they have in common.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_lock::Mutex;
use bellwether_message::{Epoch, Instance, KeyRing, NodeId, Source, ZoneName};
use bellwether_protocol::conflict::Duplicates;
use bellwether_protocol::feature::Features;
use bellwether_protocol::link_problem::{DialFailure, LinkProblem};
use bellwether_protocol::member::{Member, MemberState};
use bellwether_protocol::own_address::OWN_HOST_NAME;
use bellwether_protocol::replay::ReplayStart;
use bellwether_protocol::roster::Roster;
use bellwether_protocol::too_old::TooOld;
use bellwether_protocol::upstream::Upstreams;
use quinn::ConnectionError;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

use crate::carrying::{self, Carrying};
use crate::feeds::copies::{self, Copies};
use crate::feeds::history::NodeHistory;
use crate::gossip::{Gossip, Received};
use crate::joining::own_address::AddressKeeper;
use crate::joining::{known_members, seeds};
use crate::linking::dial_limits::DialLimits;
use crate::linking::links::Links;
use crate::linking::metrics::GossipFigures;
use crate::linking::sources::SourceConnections;
use crate::lives::Lives;
use crate::members::{Members, TICK};
use crate::network::advertised::Advertised;
use crate::network::close::is_for_good;
use crate::network::endpoint::QuicEndpoints;
use crate::network::unauthenticated::UnauthenticatedPeers;
use crate::questions::Answerers;
use crate::questions::work_stream::WorkStream;
use crate::serving::admission::ReportedDuplicates;
use crate::serving::inbound;
use crate::supervisor::Supervisor;
use crate::wakeup_schedule::WakeupSchedule;
use crate::zones::{self, Zones};

/// Number of ticks after which the members are compared with the members last published, and links with the nodes to
/// dial, even if the roster has not changed. In a mesh of a hundred, that is most of the work of a tick.
const TICKS_PER_CHECK: u32 = 5;
/// Time that a suspect has to answer a ping, beside the round trip. The roster uses the same limit.
const PING_WITHIN: Duration = Duration::from_secs(1);
/// A node that is served late gives the steps of a new connection up to this many times their time limits.
const PATIENCE_IN_DOUBT: u32 = 3;

/// State shared by all tasks of the mesh.
///
/// Lock order: the table of links, then a link, then the published members, then the roster; a feed, then the broker.
pub(crate) struct Shared {
    pub(crate) own: Source,
    pub(crate) cluster: String,
    /// Those that this node announces.
    pub(crate) features: Features,
    pub(crate) program_version: String,
    /// The keyring. It is replaced as a whole, and by one caller at a time.
    pub(crate) keyring: watch::Sender<Arc<KeyRing>>,
    pub(crate) replacing_keyring: Mutex<()>,
    pub(crate) zone: Option<ZoneName>,
    pub(crate) advertised: Advertised,
    pub(crate) members: Members,
    pub(crate) endpoints: QuicEndpoints,
    pub(crate) broker: Broker,
    pub(crate) sources: Upstreams<SourceConnections>,
    /// Notified when a source has confirmed a subscription, or has gone.
    pub(crate) confirmations: watch::Sender<()>,
    /// See [`Mesh::watch_reach`](crate::Mesh::watch_reach).
    pub(crate) reach_changed: watch::Sender<()>,
    pub(crate) links: Links,
    pub(crate) carrying: Carrying,
    pub(crate) dial_limits: DialLimits,
    /// `None` if no instance has copies.
    pub(crate) copies: Option<Copies>,
    /// `None` if this node keeps no history.
    pub(crate) history: Option<Arc<NodeHistory>>,
    /// `None` if this node has no zone.
    pub(crate) zones: Option<Arc<Zones>>,
    pub(crate) supervisor: Supervisor,
    pub(crate) unauthenticated: Arc<UnauthenticatedPeers>,
    pub(crate) gossip_inbox: mpsc::Sender<Received>,
    pub(crate) gossip: Mutex<GossipFigures>,
    /// Receives the work streams that peers open; `None` if this node refuses them.
    pub(crate) work_streams: Option<mpsc::Sender<WorkStream>>,
    /// The parts of this node that answer the questions of others.
    pub(crate) answerers: Answerers,
    pub(crate) lives: Lives,
    /// Set once this node has begun to close its links, for its stop.
    pub(crate) is_leaving: AtomicBool,
    pub(crate) duplicates: Mutex<Duplicates>,
    /// Nodes that were refused for their release.
    pub(crate) too_old: Mutex<TooOld>,
    pub(crate) reported_duplicates: OnceLock<ReportedDuplicates>,
    pub(crate) started: Instant,
    pub(crate) wakeups: WakeupSchedule,
    /// Highest epoch of this node that a peer knows, if it is newer than the present one; otherwise 0.
    pub(crate) newer_epoch: AtomicU64,
}

impl Shared {
    pub(crate) fn spawn_tasks(self: &Arc<Self>, gossip: Arc<Gossip>, seeds: Vec<String>, address: AddressKeeper) {
        let pending = Arc::default();
        for endpoint in self.endpoints.servers() {
            let accept = inbound::accept(self.clone(), endpoint, Arc::clone(&pending));
            self.supervisor.spawn_forever("accept", accept);
        }
        let (shared, watched) = (self.clone(), gossip.clone());
        self.supervisor.spawn_forever("gossip", async move {
            let on_change = |live| shared.update(|roster, now| roster.on_gossip(live, now));
            let members = || shared.members.in_zone().iter().map(|member| member.address).collect();
            let reason = watched.run(shared.advertised.watch(), members, on_change).await;
            shared.supervisor.fail(reason);
        });
        let shared = self.clone();
        self.supervisor.spawn_forever("roster", async move {
            let mut interval = shared.wakeups.interval(TICK);
            for tick in (0..TICKS_PER_CHECK).cycle() {
                let delay = interval.tick().await.elapsed();
                shared.tick(delay, tick == 0);
                carrying::tick(&shared);
            }
        });
        copies::start(self);
        zones::start(self, gossip.clone());
        let supervisor = &self.supervisor;
        supervisor.spawn_forever("seeds", seeds::run(self.clone(), gossip.clone(), seeds));
        supervisor.spawn_forever("known members", known_members::run(self.clone(), gossip));
        let starting = known_members::start_first(self.clone(), address.sockets.clone());
        supervisor.spawn("start without members", starting);
        supervisor.spawn_forever("own address", address.run(self.clone()));
    }

    /// Applies the roster's rules. If `checks_links` is true, also stops links that are no longer needed.
    /// `delay`: how late this call is.
    fn tick(self: &Arc<Self>, delay: Duration, checks_links: bool) {
        let mut removed = Vec::new();
        let mut one_way = Vec::new();
        let mut targets = None;
        self.update(|roster, now| {
            roster.on_delay(delay, now);
            removed = roster.tick(now);
            one_way = roster.one_way_members(now);
            if checks_links {
                roster.mark_changed();
                targets = Some(roster.dial_targets());
            }
        });
        removed.iter().for_each(|source| self.sources.expire(source));
        self.members.tick_log();
        for (member, from_here) in one_way.into_iter().filter(|_| self.members.may_log_trouble()) {
            let reason = self.one_way_problem(&member, from_here);
            tracing::warn!(%member, reason, "a member is linked in one direction only");
        }
        let Some(targets) = targets else { return };
        let wanted: HashSet<SocketAddr> = targets.into_values().collect();
        let members = self
            .members
            .in_zone()
            .iter()
            .map(|member| member.node.clone())
            .collect();
        self.links.prune(&wanted, &members);
    }

    /// Why the link to a member is missing or, if `from_here` is false, the one from it.
    fn one_way_problem(&self, member: &NodeId, from_here: bool) -> Option<String> {
        let is_meant = |known: &&Member| known.node == *member;
        // The members must not stay borrowed while a link is asked.
        let address = self.members.in_zone().iter().find(is_meant)?.address;
        let failure = match from_here {
            true => self.links.failure(address).unwrap_or(DialFailure::NoAnswer),
            false => DialFailure::NotDialedBack,
        };
        Some(LinkProblem::of_member(address, &failure, self.advertised.address(), &self.cluster).text)
    }

    /// Passes an event to the roster, publishes changes of the membership view, dials the nodes that the roster names,
    /// and pings its suspects.
    pub(crate) fn update(self: &Arc<Self>, event: impl FnOnce(&mut Roster, Duration)) {
        let applied = self.members.apply(event);
        let is_stopping = self.supervisor.is_stopping();
        for node in applied.to_ping.into_iter().filter(|_| !is_stopping) {
            let shared = self.clone();
            self.supervisor.spawn("ping", async move { shared.ping(node).await });
        }
        let Some(to_dial) = applied.to_dial else { return };
        self.members.publish(applied.completes_join, &self.broker);
        for (node, address, is_running) in to_dial.into_iter().filter(|_| !is_stopping) {
            self.links.ensure(self, &node, address, is_running);
        }
    }

    async fn ping(self: &Arc<Self>, node: NodeId) {
        let epoch = self.members.roster().known_epoch(&node);
        let Some(source) = epoch.map(|epoch| Source { node, epoch }) else {
            return;
        };
        let round_trip = self.links.round_trip(&source.node);
        self.members.on_round_trip(&source, round_trip);
        if self.links.ping(&source, PING_WITHIN + round_trip).await == Some(true) {
            self.update(|roster, now| roster.on_pong(&source, now));
        }
    }

    /// Highest epoch of a node that is known from links.
    pub(crate) fn known_epoch(&self, node: &NodeId) -> Option<Epoch> {
        let in_view = self.members.roster().known_epoch(node);
        in_view.max(self.sources.known_epoch(node))
    }

    /// Highest epoch of a node that was ever known here, as far as copies show that after a restart.
    pub(crate) fn newest_epoch(&self, node: &NodeId) -> Option<Epoch> {
        let copied = self.copies.as_ref().and_then(|copies| copies.newest_epoch(node));
        self.known_epoch(node).max(copied)
    }

    /// Records that a node has stopped cleanly, and has closed a connection for this `reason`.
    pub(crate) fn on_left(self: &Arc<Self>, source: &Source, reason: Option<&ConnectionError>) {
        self.lives.on_left(source, reason.is_some_and(is_for_good));
        self.update(|roster, _| roster.on_left(source));
        self.members.remember_left(source);
        if reason.is_some_and(is_for_good) {
            self.members.forget_remembered(&source.node);
            self.links.on_left_for_good(&source.node);
        }
        self.sources.end(source);
        self.confirmations.send_replace(());
    }

    /// Whether other nodes keep copies of the feeds of an instance.
    pub(crate) fn has_copies(&self, instance: Instance) -> bool {
        self.copies.as_ref().is_some_and(|copies| copies.has(instance))
    }

    /// Whether a replay of this node's own feeds would miss messages that only other nodes have; see
    /// [`Copies::lacks`]. For an earlier epoch, waits until that is known.
    pub(crate) async fn lacks(&self, instance: Instance, start: (Epoch, ReplayStart)) -> Option<Epoch> {
        let copies = self.copies.as_ref().filter(|_| start.0 < self.own.epoch)?;
        copies.compared(instance).await;
        copies.lacks(instance, start)
    }

    /// The features of a node; `None` while the link to it is down.
    pub(crate) fn features_of(&self, node: &NodeId) -> Option<Features> {
        match self.in_other_zone(node) {
            Some(other) => other.features,
            None => self.links.to_node(node).map(|session| session.features),
        }
    }

    pub(crate) fn is_linked_to(&self, address: SocketAddr) -> bool {
        self.members
            .any(|member| member.state != MemberState::Own && member.address == address && member.outbound)
            || self.links.is_alias(address)
            || self
                .links
                .sessions()
                .iter()
                .any(|session| session.link.address == address)
    }

    pub(crate) fn is_linked_from(&self, address: SocketAddr) -> bool {
        let node = self.members.node_at(address).or_else(|| self.links.node_at(address));
        self.members
            .any(|member| member.inbound && Some(&member.node) == node.as_ref())
    }

    /// Whether an address was dialed for a link lately, and is in another zone.
    pub(crate) fn is_in_other_zone(&self, address: SocketAddr) -> bool {
        let zones = self.zones.as_ref();
        zones.is_some_and(|zones| zones.is_elsewhere(address, self.started.elapsed()))
    }

    pub(crate) fn is_own_address(&self, address: SocketAddr) -> bool {
        let own = self.advertised.address();
        let is_own_name = address == (OWN_HOST_NAME, own.port()).into() && !own.ip().is_loopback();
        address == own
            || is_own_name
            || self.endpoints.listen().contains(&address)
            || self.links.is_own_address(address)
    }

    /// Like [`timeout`], for a step of a new connection. A node that is served late waits longer: the answer may have arrived
    /// unread, and another handshake would only add to its load.
    pub(crate) async fn patiently<T>(&self, within: Duration, step: impl Future<Output = T>) -> Option<T> {
        let mut step = pin!(step);
        for _ in 0..PATIENCE_IN_DOUBT {
            let began = Instant::now();
            if let Ok(ended) = timeout(within, &mut step).await {
                return Some(ended);
            }
            // After a pause, this task may run before the roster's.
            if began.elapsed() < within + TICK && !self.members.doubts_itself() {
                break;
            }
        }
        None
    }
}
