//! The links that this node dials: which exist, and how to reach a peer on one.

mod link;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether_broker::matcher::Matcher;
use bellwether_lock::Mutex;
use bellwether_message::{Epoch, Instance, NodeId, Pattern, Source};
use bellwether_protocol::link_problem::DialFailure;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

pub(crate) use self::link::{Command, Link};
use crate::hooks;
use crate::linking::dial_limits::Distance;
use crate::linking::session::Session;
use crate::shared::Shared;

/// Dials in a row that must lead back to this node before an address counts as its own. A balancer may choose it by chance.
const OWN_AFTER_DIALS: u32 = 3;
/// Time after which such an address is dialed again: before that number, when there is a fresh port; and later.
const OWN_FOR: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(15));
/// Time after its last dial at which such an address is forgotten.
const OWN_KEPT_FOR: Duration = Duration::from_secs(60);
/// Maximum number of aliases remembered. When full, all are dropped and found again.
const ALIASES: usize = 1024;
/// Time for which a link to an address that is not a member's is kept after gossip was last sent there.
const KEEP_AFTER_GOSSIP: Duration = Duration::from_secs(10);

/// All links that this node dials, by address. Only lines to other zones are opened elsewhere.
#[derive(Debug, Default)]
pub(crate) struct Links {
    table: Mutex<Table>,
    /// Number of attempts to link. Each attempt gets its own, and a peer takes the link with the higher number for the
    /// newer one.
    attempts: AtomicU64,
    /// Notified of each acknowledgement.
    pub(crate) acknowledgements: watch::Sender<()>,
    /// What members wanted when their links were lost, until they are back or gone for good.
    last_interest: Mutex<BTreeMap<NodeId, (Epoch, Interest)>>,
}

/// The patterns of a peer, by instance.
type Interest = [Matcher<(Pattern, u64)>; Instance::COUNT];

#[derive(Debug, Default)]
struct Table {
    by_address: HashMap<SocketAddr, Arc<Link>>,
    /// Where the last link to each node has come up. It may be down by now.
    by_node: HashMap<NodeId, SocketAddr>,
    /// Addresses that have led back to this node: when, and how often in a row. Behind a load balancer they may later lead to
    /// another node.
    own: HashMap<SocketAddr, (Instant, u32)>,
    /// Further addresses of nodes that already have a link. Dialing them would only replace that link.
    aliases: HashMap<SocketAddr, NodeId>,
}

impl Links {
    /// Number for a new attempt to link.
    pub(crate) fn next_attempt(&self) -> u64 {
        self.attempts.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Makes sure that there is a link to `node` at `address`, unless one is up at another address.
    pub(crate) fn ensure(&self, shared: &Arc<Shared>, node: &NodeId, address: SocketAddr, is_running: bool) {
        let mut table = self.table.lock();
        if let Some(link) = table.by_address.get(&address) {
            link.expect(node, is_running);
            return;
        }
        let is_up = table.link_to(node).is_some();
        // A member that is down may have had this node's address.
        if !is_up && address != shared.advertised.address() && !table.is_own(address) {
            let (link, inbox) = Link::new(address, Some(node.clone()));
            link.expect(node, is_running);
            table.add(shared, (link, inbox));
        }
    }

    /// Dials an address at which there may be a node, once. The link stays if any node of the cluster answers.
    pub(crate) fn dial_once(&self, shared: &Arc<Shared>, address: SocketAddr) {
        let mut table = self.table.lock();
        match table.by_address.get(&address) {
            Some(link) if link.is_up() => {}
            Some(link) => {
                link.lock().gossip_at = Instant::now();
                link.dial_again.notify_one();
            }
            None => {
                let (link, inbox) = Link::new(address, None);
                link.lock().dials_once = true;
                // No second dial with a longer time limit may follow.
                link.lock().distance.unanswered = 1;
                table.add(shared, (link, inbox));
            }
        }
    }

    /// Makes the links that are not up dial at once.
    pub(crate) fn dial_all_now(&self) {
        let table = self.table.lock();
        for link in table.by_address.values().filter(|link| !link.is_up()) {
            link.dial_now.notify_one();
        }
    }

    /// Records that tunnels lead to the nodes at these addresses: links to them that are not up dial at once.
    pub(crate) fn on_tunnels_to(&self, addresses: &[SocketAddr]) {
        let table = self.table.lock();
        let links = addresses.iter().filter_map(|address| table.by_address.get(address));
        links
            .filter(|link| !link.is_up())
            .for_each(|link| link.dial_now.notify_one());
    }

    /// Stops the links to a node that has left for good. They would otherwise go on dialing for some seconds.
    pub(crate) fn on_left_for_good(&self, node: &NodeId) {
        let is_meant =
            |_: &SocketAddr, link: &mut Arc<Link>| link.expected().as_ref() == Some(node) || link.reaches(node);
        for (_, link) in self.table.lock().by_address.extract_if(is_meant) {
            link.stop.cancel();
        }
    }

    /// Stops the link to a node that has moved to this address. Its connections would take seconds to time out.
    pub(crate) fn on_peer_moved(&self, node: &NodeId, address: SocketAddr) {
        let mut table = self.table.lock();
        let is_stale = |at: &SocketAddr, link: &mut Arc<Link>| *at != address && link.reaches(node);
        for (_, link) in table.by_address.extract_if(is_stale) {
            link.stop.cancel();
        }
        table.aliases.retain(|_, known| known != node);
    }

    /// Stops links that are no longer needed: not to a member, and without gossip for a while.
    pub(crate) fn prune(&self, wanted: &HashSet<SocketAddr>, members: &HashSet<NodeId>) {
        let now = Instant::now();
        self.table.lock().by_address.retain(|address, link| {
            let state = link.lock();
            let to_member = state
                .session
                .upgrade()
                .is_some_and(|session| members.contains(&session.peer.node));
            let gossips = now.duration_since(state.gossip_at) < KEEP_AFTER_GOSSIP;
            let keep = wanted.contains(address) || to_member || gossips;
            if !keep {
                link.stop.cancel();
            }
            keep
        });
    }

    /// Records that a link has come up. An older link to the same node is stopped, because the peer has replaced it
    /// with the new link.
    pub(crate) fn on_link_up(&self, session: &Arc<Session>) {
        let link = &session.link;
        let mut table = self.table.lock();
        let Table {
            by_address,
            by_node,
            aliases,
            own,
        } = &mut *table;
        own.remove(&link.address);
        by_address.retain(|address, other| {
            let superseded = !Arc::ptr_eq(other, link) && other.reaches(&session.peer.node);
            if superseded {
                other.stop.cancel();
                if aliases.len() >= ALIASES {
                    aliases.clear();
                }
                aliases.insert(*address, session.peer.node.clone());
            }
            !superseded
        });
        aliases.remove(&link.address);
        if by_node.len() > by_address.len() {
            by_node.retain(|node, address| by_address.get(address).is_some_and(|link| link.reaches(node)));
        }
        by_node.insert(session.peer.node.clone(), link.address);
        let mut state = link.lock();
        state.session = Arc::downgrade(session);
        state.failure = None;
        state.is_running = true;
        state.dials_once = false;
        state.distance = Distance {
            round_trip: session.round_trip(),
            unanswered: 0,
        };
    }

    /// Records that an address has led back to this node, and forgets the link to it. `is_of_host`: it is an address of this
    /// host, and so not that of a balancer.
    pub(crate) fn mark_own(&self, address: SocketAddr, is_of_host: bool) {
        let mut table = self.table.lock();
        table.own.retain(|_, (at, _)| at.elapsed() < OWN_KEPT_FOR);
        let before = table.own.get(&address).map_or(0, |(_, dials)| *dials);
        let dials = if is_of_host {
            OWN_AFTER_DIALS
        } else {
            before.saturating_add(1)
        };
        table.own.insert(address, (Instant::now(), dials));
        table.by_address.remove(&address);
    }

    /// Forgets a link whose task ends.
    pub(crate) fn forget(&self, link: &Arc<Link>) {
        self.table
            .lock()
            .by_address
            .retain(|_, known| !Arc::ptr_eq(known, link));
    }

    /// Whether an address has turned out to be this node's own.
    pub(crate) fn is_own_address(&self, address: SocketAddr) -> bool {
        let own = self.table.lock().own.get(&address).copied();
        own.is_some_and(|(at, dials)| dials >= OWN_AFTER_DIALS && at.elapsed() < OWN_FOR.1)
    }

    /// Why the last dial of an address has failed; `None` if none has ended yet.
    pub(crate) fn failure(&self, address: SocketAddr) -> Option<DialFailure> {
        self.table.lock().by_address.get(&address)?.lock().failure.clone()
    }

    /// The node that a link to this address has reached, if any has.
    pub(crate) fn node_at(&self, address: SocketAddr) -> Option<NodeId> {
        let table = self.table.lock();
        let link = table.by_address.get(&address);
        let linked = link.and_then(|link| Some(link.lock().session.upgrade()?.peer.node.clone()));
        linked.or_else(|| table.aliases.get(&address).cloned())
    }

    /// Whether an address is a further one of a node to which a link is up.
    pub(crate) fn is_alias(&self, address: SocketAddr) -> bool {
        let table = self.table.lock();
        table
            .aliases
            .get(&address)
            .is_some_and(|node| table.link_to(node).is_some())
    }

    /// The links that are up.
    pub(crate) fn sessions(&self) -> Vec<Arc<Session>> {
        let table = self.table.lock();
        let links = table.by_address.values();
        links.filter_map(|link| link.lock().session.upgrade()).collect()
    }

    /// The link to a node, if one is up.
    pub(crate) fn to_node(&self, node: &NodeId) -> Option<Arc<Session>> {
        self.table.lock().link_to(node)?.lock().session.upgrade()
    }

    /// Whether a peer wants a topic, or wanted it when its link was lost. `None` if that is unknown.
    pub(crate) fn wants(&self, peer: &Source, instance: Instance, topic: &str) -> Option<bool> {
        if let Some(session) = self.to_node(&peer.node) {
            let is_known = session.peer == *peer && session.is_interest_known();
            return is_known.then(|| session.wants_topic(instance, topic));
        }
        let all = self.last_interest.lock();
        let (_, interest) = all.get(&peer.node).filter(|(epoch, _)| *epoch == peer.epoch)?;
        Some(interest.get(instance.index())?.matches(topic))
    }

    /// Keeps the interest of a peer whose link is closed.
    pub(crate) fn keep_interest(&self, session: &Session) {
        let take = |instance| session.feed(instance).map(|feed| feed.lock().take_matcher());
        let interest = Instance::ALL.map(|instance| take(instance).unwrap_or_default());
        let (mut all, Source { node, epoch }) = (self.last_interest.lock(), session.peer.clone());
        match session.is_interest_known() {
            true => all.insert(node, (epoch, interest)),
            false => all.remove(&node),
        };
    }

    /// Forgets the interest of the nodes for which this does not hold.
    pub(crate) fn retain_interest(&self, is_unlinked: impl Fn(&NodeId) -> bool) {
        self.last_interest.lock().retain(|node, _| is_unlinked(node));
    }

    /// Round-trip time to a node; zero if no link to it is up.
    pub(crate) fn round_trip(&self, node: &NodeId) -> Duration {
        self.to_node(node)
            .map(|session| session.round_trip())
            .unwrap_or_default()
    }

    /// The address of each link that is up, with its shortest round trip so far. Load does not raise that.
    pub(crate) fn shortest_round_trips(&self) -> Vec<(SocketAddr, Duration)> {
        let of_session = |session: &Arc<Session>| (session.link.address, session.urgent().stats().path.min_rtt);
        self.sessions().iter().map(of_session).collect()
    }

    /// Records that a node has shown that it is running. A waiting link to it dials at once, and a link to an older
    /// epoch, or to another node that had the address, is dialed again.
    pub(crate) fn on_peer_running(&self, source: &Source, address: SocketAddr) {
        for link in self.table.lock().by_address.values() {
            let mut state = link.lock();
            match state.session.upgrade() {
                // Guests in different networks may have the same address.
                Some(session) if session.peer.node != source.node && session.is_carried() => {}
                Some(session) if session.peer.node != source.node && link.address == address => session.redial.cancel(),
                Some(session) if session.peer.node == source.node && session.peer.epoch < source.epoch => {
                    session.redial.cancel();
                }
                None if link.address == address || state.expected.as_ref() == Some(&source.node) => {
                    state.distance.unanswered = 0;
                    link.dial_now.notify_one();
                }
                _ => {}
            }
        }
    }

    /// Pings a node in this epoch on the link to it, and returns whether it has answered in time. `None` if no such
    /// link is up.
    pub(crate) async fn ping(&self, source: &Source, within: Duration) -> Option<bool> {
        let session = self.to_node(&source.node).filter(|session| session.peer == *source);
        let link = session?.link.clone();
        let (answer, answered) = oneshot::channel();
        if link.commands.try_send(Command::Ping(source.clone(), answer)).is_err() {
            return Some(false);
        }
        Some(matches!(tokio::time::timeout(within, answered).await, Ok(Ok(()))))
    }
}

impl Table {
    /// The link to a node, if one is up. There is [at most one](Links::on_link_up).
    fn link_to(&self, node: &NodeId) -> Option<&Arc<Link>> {
        self.by_address
            .get(self.by_node.get(node)?)
            .filter(|link| link.reaches(node))
    }

    /// Whether an address has just led back to this node, and is not dialed yet.
    fn is_own(&self, address: SocketAddr) -> bool {
        let pause = |dials| if dials < OWN_AFTER_DIALS { OWN_FOR.0 } else { OWN_FOR.1 };
        self.own
            .get(&address)
            .is_some_and(|(at, dials)| at.elapsed() < pause(*dials))
    }

    fn add(&mut self, shared: &Arc<Shared>, (link, inbox): (Link, mpsc::Receiver<Command>)) -> Arc<Link> {
        let link = Arc::new(link);
        self.by_address.insert(link.address, link.clone());
        shared
            .supervisor
            .spawn("link", hooks::run_link(shared.clone(), link.clone(), inbox));
        link
    }
}

/// Sends a gossip message on the link to an address, and dials it if necessary. `owners` returns the epochs that have
/// advertised the address, as far as gossip knows.
pub(crate) fn send_gossip(shared: &Arc<Shared>, to: SocketAddr, message: Vec<u8>, owners: &dyn Fn() -> Vec<Source>) {
    // Usually a link is up, and nothing else need be known about the address.
    let link = shared.links.table.lock().by_address.get(&to).cloned();
    if let Some(link) = link.filter(|link| link.is_up()) {
        return link.queue_gossip(message);
    }
    if hooks::is_elsewhere(shared, to) {
        return;
    }
    // Gossip keeps epochs for minutes after their end. Their addresses are not dialed any more, unless another node is
    // expected there.
    let has_ended = |owner: &Source| shared.members.roster().has_ended(owner);
    let is_of_seed = || shared.members.has_seed_at(to);
    let is_expected = || is_of_seed() || shared.members.node_at(to).is_some();
    let owners = owners();
    if !owners.is_empty() && owners.iter().all(has_ended) && !is_expected() {
        return;
    }
    // Gossip also tries epochs that have been silent since it has heard of them.
    let is_silent = |owner: &Source| !shared.members.roster().is_running(&owner.node);
    let is_unlikely = !owners.is_empty() && owners.iter().all(is_silent) && !is_of_seed();
    let mut table = shared.links.table.lock();
    if to == shared.advertised.address() || table.is_own(to) {
        return;
    }
    let link = match table.by_address.get(&to) {
        Some(link) => link.clone(),
        None => {
            // The address may be a further one of a member that already has a link.
            let node = shared.members.node_at(to).or_else(|| table.aliases.get(&to).cloned());
            let other = node.and_then(|node| table.link_to(&node).cloned());
            other.unwrap_or_else(|| {
                let (link, inbox) = Link::new(to, None);
                link.lock().distance.unanswered = u32::from(is_unlikely);
                table.add(shared, (link, inbox))
            })
        }
    };
    drop(table);
    if link.address == to && !owners.is_empty() {
        link.lock().gossiped = owners.into_iter().map(|owner| owner.node).collect();
    }
    link.queue_gossip(message);
}
