//! The nodes that gossip contacts in a round.
//!
//! In each round, chitchat sends its digest to three random nodes, which answer with theirs. So nodes that have just
//! started find each other quickly. Once all know each other, only heartbeats are new, and these messages are most of
//! the cost of an idle node. Two nodes are enough then: a killed one becomes suspect up to half a second later.
//!
//! Between sites, bytes are scarce or paid for. Every exchange carries the heartbeats of all nodes, so a site needs only
//! a few contacts with distant nodes in each round. The others go to near nodes instead.
//!
//! The first message on a link lists all nodes, and later ones only what has changed. So a node of a large mesh keeps to a
//! few partners. Each node has others, which spreads news as fast as random contacts do.
//!
//! When a large mesh starts all at once, gossip competes with the handshakes for processor time. A node that has many links
//! still to dial needs no news of further nodes, so it leaves out most rounds.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

/// Maximum number of nodes contacted in a round. After a pause, chitchat runs all rounds that it has missed at once.
const CONTACTS: u32 = 3;
/// Number of nodes with which a node begins exchanges: of the near ones, and of the distant ones.
const PARTNERS: usize = 8;
/// Maximum number of nodes contacted in a round of a settled mesh.
const SETTLED_CONTACTS: u32 = 2;
/// From this number of live nodes on, each contacts one node in a round, since every message lists them all. A killed node then
/// becomes suspect about a second later.
const LARGE: usize = 48;
/// While a node of a large mesh is [behind with its links](Rounds::is_behind), it contacts a node only once in this many rounds.
const ROUNDS_WHILE_BEHIND: u32 = 3;
/// Seconds for which many links must have been missing for that. A single node that joins a calm mesh links faster, and links
/// that take longer are probably blocked.
const BEHIND_FOR: Range<u32> = 2..180;
/// A mesh is settled once gossip has known the same epochs for this long.
const SETTLED_AFTER: Duration = Duration::from_secs(5);
/// Shortest round trip of a distant node.
const FAR: Duration = Duration::from_millis(5);
/// Number of contacts with distant nodes in a round, by all nodes of a site together.
const FAR_CONTACTS: usize = 2;
/// A node contacts a distant one at least once in this many rounds, however large its site is.
const MAX_ROUNDS_PER_FAR: usize = 10;
/// Interval at which the links are read: in a settled mesh, and before.
const MEASURE_EVERY: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(1));

/// Returns the address of each link that is up, with the shortest round trip that it has seen.
pub(crate) type RoundTrips = Arc<dyn Fn() -> Vec<(SocketAddr, Duration)> + Send + Sync>;

/// Chooses the nodes that are contacted in each round.
pub(super) struct Rounds {
    /// Time from one round to the next.
    interval: Duration,
    began_at: Instant,
    /// Number of nodes for which [`contact`](Self::contact) was called in this round.
    contacts: u32,
    /// Whether this round has begun late, because the node is short of processor time.
    is_late: bool,
    /// Number of epochs that gossip knows, and since when.
    epochs: usize,
    changed_at: Instant,
    round_trips: RoundTrips,
    measured_at: Instant,
    /// The links that are up, in this node's order of preference, and whether each leads to a distant node.
    links: Vec<(SocketAddr, bool)>,
    /// Gives each node another order.
    salt: u64,
    /// Number of partners that were contacted, so that they take turns.
    turn: usize,
    /// Number of rounds since a distant node was contacted.
    since_far: usize,
    /// Number of rounds since any node was contacted.
    since_contact: u32,
    /// Number of measurements in a row at which more than [`PARTNERS`] live nodes had no link.
    lacking_links: u32,
}

impl Rounds {
    pub(super) fn new(interval: Duration, round_trips: RoundTrips) -> Self {
        let now = Instant::now();
        Self {
            interval,
            began_at: now,
            contacts: 0,
            is_late: false,
            epochs: 0,
            changed_at: now,
            round_trips,
            measured_at: now,
            links: Vec::new(),
            salt: rand::random(),
            turn: 0,
            since_far: 0,
            since_contact: 0,
            lacking_links: 0,
        }
    }

    /// Returns the node to contact, if any, in place of a live one that chitchat has chosen. `epochs`: number of epochs
    /// that gossip knows; `live`: number of those that it takes for live.
    pub(super) fn contact(
        &mut self,
        chosen: SocketAddr,
        (epochs, live): (usize, usize),
        is_live: impl Fn(SocketAddr) -> bool,
    ) -> Option<SocketAddr> {
        let now = Instant::now();
        if std::mem::replace(&mut self.epochs, epochs) != epochs {
            self.changed_at = now;
        }
        // All nodes of a round are contacted at once, and the next round may come early if the present round was late.
        if now.duration_since(self.began_at) >= self.interval / 2 {
            self.is_late = now.duration_since(self.began_at) >= self.interval * 3 / 2;
            self.began_at = now;
            self.contacts = 0;
            self.since_far = self.since_far.saturating_add(1);
            self.since_contact = self.since_contact.saturating_add(1);
        }
        self.contacts = self.contacts.saturating_add(1);
        let is_settled = now.duration_since(self.changed_at) >= SETTLED_AFTER;
        let most = match live {
            LARGE.. => 1,
            _ if live > PARTNERS && self.is_late => 1,
            _ if live > PARTNERS || is_settled => SETTLED_CONTACTS,
            _ => CONTACTS,
        };
        let measure_every = match is_settled && self.lacking_links == 0 {
            true => MEASURE_EVERY.0,
            false => MEASURE_EVERY.1,
        };
        if self.contacts > most {
            return None;
        }
        if now.duration_since(self.measured_at) >= measure_every {
            self.measure(now, live);
        }
        if self.is_behind() && self.since_contact < ROUNDS_WHILE_BEHIND {
            return None;
        }
        self.since_contact = 0;
        let is_far = self.links.contains(&(chosen, true));
        let goes_far = is_far && (!is_settled || self.may_go_far());
        // While nodes start, a busy one may look distant.
        let fitting = self.links.iter().filter(|(_, far)| !is_settled || *far == goes_far);
        if goes_far == is_far && fitting.clone().count() <= PARTNERS {
            return Some(chosen);
        }
        let living = fitting.map(|(address, _)| *address).filter(|address| is_live(*address));
        let partners: Vec<SocketAddr> = living.take(PARTNERS).collect();
        self.turn = self.turn.wrapping_add(1);
        let partner = self.turn.checked_rem(partners.len()).and_then(|at| partners.get(at));
        Some(partner.copied().unwrap_or(chosen))
    }

    /// Whether, at the last measurement, the link to an address was up and short.
    pub(super) fn may_rest_with(&self, address: SocketAddr) -> bool {
        self.links.contains(&(address, false))
    }

    /// Whether many links are missing because the mesh is starting.
    fn is_behind(&self) -> bool {
        BEHIND_FOR.contains(&self.lacking_links)
    }

    fn measure(&mut self, now: Instant, live: usize) {
        let links = (self.round_trips)().into_iter();
        self.links = links
            .map(|(address, round_trip)| (address, round_trip >= FAR))
            .collect();
        self.links.sort_by_cached_key(|(address, _)| {
            let mut hasher = DefaultHasher::new();
            (self.salt, address).hash(&mut hasher);
            hasher.finish()
        });
        self.measured_at = now;
        self.lacking_links = match live >= LARGE && live > self.links.len() + 1 + PARTNERS {
            true => self.lacking_links.saturating_add(1),
            false => 0,
        };
    }

    /// Whether a distant node may be contacted now. If so, that is noted.
    fn may_go_far(&mut self) -> bool {
        let near = self.links.iter().filter(|(_, is_far)| !is_far).count();
        let rounds_per_far = ((near + 1) / FAR_CONTACTS).min(MAX_ROUNDS_PER_FAR);
        let is_due = rounds_per_far <= 1 || self.since_far >= rounds_per_far;
        if is_due {
            self.since_far = 0;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::atomic::{AtomicU16, Ordering};

    use tokio::time::advance;

    use super::*;

    const INTERVAL: Duration = Duration::from_millis(200);

    fn address(port: u16) -> SocketAddr {
        ([192, 0, 2, 1], port).into()
    }

    fn rounds_with(links: RoundTrips) -> Rounds {
        Rounds::new(INTERVAL, links)
    }

    #[tokio::test(start_paused = true)]
    async fn a_distant_node_prevents_a_rest() {
        for (round_trip, expected) in [(FAR / 10, true), (FAR, false)] {
            let links = move || vec![(address(1), round_trip)];
            let mut rounds = rounds_with(Arc::new(links));
            advance(MEASURE_EVERY.0).await;
            rounds.contact(address(1), (2, 2), |_| true);
            assert_eq!(rounds.may_rest_with(address(1)), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn fewer_nodes_are_contacted_once_the_mesh_is_settled() {
        let mut rounds = rounds_with(Arc::new(Vec::new));
        let mut contacted = |epochs| {
            (0..3)
                .filter_map(|_| rounds.contact(address(1), (epochs, 5), |_| true))
                .count()
        };
        assert_eq!(contacted(20), 3);
        assert_eq!(contacted(20), 0, "a round that is made up for");
        advance(SETTLED_AFTER).await;
        assert_eq!(contacted(20), 2);
        assert_eq!(contacted(20), 0, "still the same round");
        advance(INTERVAL).await;
        assert_eq!(contacted(20), 2);
        advance(INTERVAL).await;
        assert_eq!(contacted(21), 3, "a node has started");
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_mesh_and_a_late_node_have_one_contact_in_a_round() {
        let mut rounds = rounds_with(Arc::new(Vec::new));
        for (live, intervals, expected) in [(PARTNERS, 2, 3), (20, 1, 2), (20, 2, 1), (LARGE, 1, 1)] {
            advance(INTERVAL * intervals).await;
            let contacted = (0..3).filter_map(|_| rounds.contact(address(1), (live, live), |_| true));
            assert_eq!(contacted.count(), expected, "{live} nodes");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_of_a_large_mesh_leaves_rounds_out_until_most_of_its_links_are_up() {
        let linked = Arc::new(AtomicU16::new(10));
        let up = linked.clone();
        let links = move || Vec::from_iter((0..up.load(Ordering::Relaxed)).map(|port| (address(port), FAR / 10)));
        let mut rounds = rounds_with(Arc::new(links));
        let mut contacts = async |count, live| {
            let mut contacts = 0;
            for _ in 0..count {
                advance(INTERVAL).await;
                contacts += usize::from(rounds.contact(address(1), (live, live), |_| true).is_some());
            }
            contacts
        };
        assert_eq!(contacts(15, LARGE - 1).await, 15, "the mesh is not large");
        assert_eq!(contacts(9, 80).await, 9, "the links may be up in a moment");
        assert_eq!(contacts(60, 80).await, 20);
        linked.store(75, Ordering::Relaxed);
        contacts(5, 80).await;
        assert_eq!(contacts(60, 80).await, 60, "a few nodes stay without a link");
        linked.store(10, Ordering::Relaxed);
        contacts(1_000, 80).await;
        assert_eq!(contacts(60, 80).await, 60, "many do for minutes");
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_of_a_large_mesh_keeps_to_its_partners_while_they_live() {
        let links = || (0..200).map(|port| (address(port), FAR / 10)).collect();
        let [mut one, mut other] = [(); 2].map(|()| rounds_with(Arc::new(links)));
        advance(SETTLED_AFTER).await;
        let partners = async |rounds: &mut Rounds, dead: Option<SocketAddr>| {
            let mut contacted = BTreeSet::new();
            for chosen in 0..100 {
                advance(INTERVAL).await;
                contacted.extend(rounds.contact(address(chosen), (0, 0), |address| Some(address) != dead));
            }
            contacted
        };
        let first = partners(&mut one, None).await;
        assert_eq!(first.len(), PARTNERS);
        assert_ne!(partners(&mut other, None).await, first);
        let later = partners(&mut one, first.first().copied()).await;
        assert_eq!(
            (later.len(), later.intersection(&first).count()),
            (PARTNERS, PARTNERS - 1)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn the_larger_a_site_is_the_more_rarely_its_nodes_contact_distant_ones() {
        for (nodes_of_site, expected) in [(1, 60), (3, 60), (7, 10), (20, 3), (100, 3)] {
            let far = address(0);
            let round_trips = move || {
                let near = (1..nodes_of_site).map(|port| (address(port), FAR / 10));
                near.chain([(far, FAR)]).collect()
            };
            let mut rounds = rounds_with(Arc::new(round_trips));
            advance(SETTLED_AFTER).await;
            let mut contacted = Vec::new();
            for _ in 0..30 {
                advance(INTERVAL).await;
                contacted.extend((0..3).filter_map(|_| rounds.contact(far, (0, 0), |_| true)));
            }
            assert_eq!(contacted.len(), 60, "near nodes take the place of distant ones");
            contacted.retain(|address| *address == far);
            assert_eq!(contacted.len(), expected, "{nodes_of_site} nodes");
        }
    }
}
