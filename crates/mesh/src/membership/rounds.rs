//! The nodes that gossip contacts in a round.
//!
//! In each round, chitchat sends its digest to three random nodes, which answer with theirs. So nodes that have just
//! started find each other quickly. Once all know each other, only heartbeats are new, and these messages are most of
//! the cost of an idle node. Two nodes are enough then: a killed one becomes suspect up to half a second later.
//!
//! Between sites, bytes are scarce or paid for. Every exchange carries the heartbeats of all nodes, so a site needs only
//! a few contacts with distant nodes in each round. The others go to near nodes instead.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

/// Maximum number of nodes contacted in a round of a settled mesh.
const SETTLED_CONTACTS: u32 = 2;
/// A mesh is settled once gossip has known the same epochs for this long.
const SETTLED_AFTER: Duration = Duration::from_secs(5);
/// Shortest round trip of a distant node.
const FAR: Duration = Duration::from_millis(5);
/// Number of contacts with distant nodes in a round, by all nodes of a site together.
const FAR_CONTACTS: usize = 2;
/// A node contacts a distant one at least once in this many rounds, however large its site is.
const MAX_ROUNDS_PER_FAR: usize = 10;
/// Interval at which the round trips are read.
const MEASURE_EVERY: Duration = Duration::from_secs(5);

/// Returns the address of each link that is up, with the shortest round trip that it has seen.
pub(super) type RoundTrips = Arc<dyn Fn() -> Vec<(SocketAddr, Duration)> + Send + Sync>;

/// Chooses the nodes that are contacted in each round.
pub(super) struct Rounds {
    /// Time from one round to the next.
    interval: Duration,
    began_at: Instant,
    /// Number of nodes for which [`contact`](Self::contact) was called in this round.
    contacts: u32,
    /// Number of epochs that gossip knows, and since when.
    epochs: usize,
    changed_at: Instant,
    round_trips: RoundTrips,
    measured_at: Instant,
    near: Vec<SocketAddr>,
    far: Vec<SocketAddr>,
    /// Number of rounds since a distant node was contacted.
    since_far: usize,
}

impl Rounds {
    pub(super) fn new(interval: Duration, round_trips: RoundTrips) -> Self {
        let now = Instant::now();
        Self {
            interval,
            began_at: now,
            contacts: 0,
            epochs: 0,
            changed_at: now,
            round_trips,
            measured_at: now,
            near: Vec::new(),
            far: Vec::new(),
            since_far: 0,
        }
    }

    /// Returns the node to contact, if any, in place of a live one that chitchat has chosen. `epochs`: number of epochs
    /// that gossip knows.
    pub(super) fn contact(&mut self, chosen: SocketAddr, epochs: usize) -> Option<SocketAddr> {
        let now = Instant::now();
        if std::mem::replace(&mut self.epochs, epochs) != epochs {
            self.changed_at = now;
        }
        // All nodes of a round are contacted at once, and the next round may come early if the present round was late.
        if now.duration_since(self.began_at) >= self.interval / 2 {
            self.began_at = now;
            self.contacts = 0;
            self.since_far = self.since_far.saturating_add(1);
        }
        self.contacts = self.contacts.saturating_add(1);
        if now.duration_since(self.changed_at) < SETTLED_AFTER {
            return Some(chosen);
        }
        (self.contacts <= SETTLED_CONTACTS).then(|| self.prefer_near(chosen, now))
    }

    fn prefer_near(&mut self, chosen: SocketAddr, now: Instant) -> SocketAddr {
        if now.duration_since(self.measured_at) >= MEASURE_EVERY {
            self.measured_at = now;
            (self.near, self.far) = (Vec::new(), Vec::new());
            for (address, round_trip) in (self.round_trips)() {
                match round_trip >= FAR {
                    true => self.far.push(address),
                    false => self.near.push(address),
                }
            }
        }
        let rounds_per_far = ((self.near.len() + 1) / FAR_CONTACTS).min(MAX_ROUNDS_PER_FAR);
        if rounds_per_far <= 1 || !self.far.contains(&chosen) {
            return chosen;
        }
        if self.since_far >= rounds_per_far {
            self.since_far = 0;
            return chosen;
        }
        let near = self.near.get(rand::random_range(0..self.near.len()));
        near.copied().unwrap_or(chosen)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const INTERVAL: Duration = Duration::from_millis(200);

    fn address(port: u16) -> SocketAddr {
        ([192, 0, 2, 1], port).into()
    }

    #[tokio::test(start_paused = true)]
    async fn fewer_nodes_are_contacted_once_the_mesh_is_settled() {
        let mut rounds = Rounds::new(INTERVAL, Arc::new(Vec::new));
        let mut contacted = |epochs| (0..3).filter_map(|_| rounds.contact(address(1), epochs)).count();
        assert_eq!(contacted(20), 3);
        advance(SETTLED_AFTER).await;
        assert_eq!(contacted(20), 2);
        assert_eq!(contacted(20), 0, "still the same round");
        advance(INTERVAL).await;
        assert_eq!(contacted(20), 2);
        advance(INTERVAL).await;
        assert_eq!(contacted(21), 3, "a node has started");
    }

    #[tokio::test(start_paused = true)]
    async fn the_larger_a_site_is_the_more_rarely_its_nodes_contact_distant_ones() {
        for (nodes_of_site, expected) in [(1, 60), (3, 60), (7, 10), (20, 3), (100, 3)] {
            let far = address(0);
            let round_trips = move || {
                let near = (1..nodes_of_site).map(|port| (address(port), FAR / 10));
                near.chain([(far, FAR)]).collect()
            };
            let mut rounds = Rounds::new(INTERVAL, Arc::new(round_trips));
            advance(SETTLED_AFTER).await;
            let mut contacted = Vec::new();
            for _ in 0..30 {
                advance(INTERVAL).await;
                contacted.extend((0..3).filter_map(|_| rounds.contact(far, 0)));
            }
            assert_eq!(contacted.len(), 60, "near nodes take the place of distant ones");
            contacted.retain(|address| *address == far);
            assert_eq!(contacted.len(), expected, "{nodes_of_site} nodes");
        }
    }
}
