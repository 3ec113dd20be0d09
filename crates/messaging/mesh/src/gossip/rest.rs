//! The gossip of a small mesh at rest.
//!
//! Packets are three quarters of the cost of an idle node, and random contacts need many of them until each node has a fresh
//! heartbeat of each other. At rest, all nodes exchange with the same one, the *hub*, which so has all heartbeats. Nothing
//! depends on it: a node whose heartbeat stays away is asked itself.
//!
//! chitchat waits the longer for a heartbeat, the rarer they are. So these rules count the rounds of silence themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use chitchat::ChitchatId;
use tokio::time::Instant;

/// Largest mesh that rests. Its hub has about twice the exchanges of a node that does not rest.
const MAX_NODES: usize = 16;
/// Rounds without a change after which only the hub is contacted: in each round, and in every second one. Without the first
/// step, chitchat would take the rarer heartbeats for silence.
const REST_AFTER: (u32, u32) = (75, 100);
/// A node is asked itself after this many rounds without a new heartbeat. At rest, every second round brings one.
const ASKED_AFTER: u32 = 2;
/// It is missed after this many: among up to [`FEW`] nodes, and among more, where its last heartbeat also takes time to spread.
/// The first two may have passed before it fell silent. With fewer, it would be down after a pause that random contacts tolerate.
const MISSED_AFTER: (u32, u32) = (5, 4);
const FEW: usize = 4;
/// Rounds after a rest in which silence is still counted here, until chitchat has forgotten the rare heartbeats.
const COUNTED_FOR: u32 = super::WINDOW as u32;

/// Decides whether this node rests, and whom it contacts and misses then.
pub(super) struct Rest {
    own: ChitchatId,
    /// Time from one round to the next.
    interval: Duration,
    round_at: Instant,
    /// The other live nodes; none while the mesh is too large to rest.
    peers: BTreeMap<ChitchatId, Peer>,
    /// Rounds since a node has come, gone or was missed, or was not linked closely.
    calm_for: u32,
    /// Rounds for which silence is still counted.
    counts_for: u32,
    was_asked: bool,
}

#[derive(Default)]
struct Peer {
    heartbeat: u64,
    /// Rounds since the heartbeat has risen.
    silent_for: u32,
    /// Whether it is asked a round later. It is missed no later, since a dead node has to be down within three seconds.
    has_grace: bool,
    is_missed: bool,
}

impl Rest {
    pub(super) fn new(own: ChitchatId, interval: Duration, now: Instant) -> Self {
        Self {
            own,
            interval,
            round_at: now,
            peers: BTreeMap::new(),
            calm_for: 0,
            counts_for: 0,
            was_asked: false,
        }
    }

    /// Whether a digest that chitchat sends now is the first of a round. Rounds that it makes up for after a pause do not count.
    pub(super) fn begins_round(&mut self, now: Instant) -> bool {
        let begins = now.duration_since(self.round_at) >= self.interval * 3 / 4;
        if begins {
            self.round_at = now;
        }
        begins
    }

    /// Notes that another node has begun an exchange. It brings fresher heartbeats than the hub has, so the next ones may take a
    /// round longer. Otherwise two nodes would go on asking each other.
    pub(super) fn on_asked(&mut self) {
        self.was_asked = self.is_resting() && self.hub().is_some();
    }

    /// `None` if this node is the hub.
    fn hub(&self) -> Option<&ChitchatId> {
        self.peers.keys().next().filter(|first| **first < self.own)
    }

    /// Takes the nodes that chitchat takes for live, with their heartbeats. Returns those to contact in this round.
    /// `is_close`: whether a short link leads to a node that can rest, too.
    pub(super) fn on_round<'a>(
        &mut self,
        live: impl Iterator<Item = (&'a ChitchatId, u64)>,
        is_close: impl Fn(SocketAddr) -> bool,
    ) -> Vec<SocketAddr> {
        let is_counting = self.counts_for > 0 || self.peers.values().any(|peer| peer.is_missed);
        let most = if is_counting { usize::MAX } else { MAX_NODES };
        let mut live = Vec::from_iter(live.filter(|(id, _)| **id != self.own).take(most));
        if live.len() == most {
            live.clear();
        }
        let is_unchanged = self.note(&live, is_counting);
        let is_well = |(id, peer): (&ChitchatId, &Peer)| !peer.is_missed && is_close(id.gossip_advertise_addr);
        let is_calm = is_unchanged && (1..MAX_NODES).contains(&live.len()) && self.peers.iter().all(is_well);
        self.calm_for = if is_calm { self.calm_for.wrapping_add(1) } else { 0 };
        self.counts_for = match self.is_resting() {
            true => COUNTED_FOR,
            false => self.counts_for.saturating_sub(1),
        };
        let is_turn = self.is_resting() && (self.calm_for < REST_AFTER.1 || self.calm_for.is_multiple_of(2));
        let hub = self.hub().filter(|_| is_turn);
        let is_due = |(id, peer): &(&ChitchatId, &Peer)| {
            hub == Some(*id) || peer.silent_for >= ASKED_AFTER + u32::from(peer.has_grace)
        };
        let due = self.peers.iter().filter(is_due).take(MAX_NODES);
        due.map(|(id, _)| id.gossip_advertise_addr).collect()
    }

    /// Notes the heartbeats. Returns whether they are of the same nodes as in the last round.
    fn note(&mut self, live: &[(&ChitchatId, u64)], is_counting: bool) -> bool {
        let is_unchanged = live.len() == self.peers.len() && live.iter().all(|(id, _)| self.peers.contains_key(id));
        if !is_unchanged {
            let with_past = |(id, _): &(&ChitchatId, u64)| ((*id).clone(), self.peers.remove(id).unwrap_or_default());
            self.peers = live.iter().map(with_past).collect();
        }
        let missed_after = if live.len() < FEW {
            MISSED_AFTER.0
        } else {
            MISSED_AFTER.1
        };
        let was_asked = std::mem::take(&mut self.was_asked);
        for (id, heartbeat) in live {
            let Some(peer) = self.peers.get_mut(id) else { continue };
            let is_silent = std::mem::replace(&mut peer.heartbeat, *heartbeat) == *heartbeat;
            // Once the mesh has grown large, heartbeats are rare without a reason.
            let counts = is_counting && (live.len() < MAX_NODES || peer.is_missed);
            if !is_silent {
                peer.has_grace = was_asked;
            }
            peer.silent_for = if is_silent && counts {
                peer.silent_for.saturating_add(1)
            } else {
                0
            };
            peer.is_missed = peer.silent_for >= missed_after || (peer.is_missed && is_silent);
        }
        is_unchanged
    }

    /// Whether the live nodes that chitchat chooses at random are left out.
    pub(super) fn is_resting(&self) -> bool {
        self.calm_for >= REST_AFTER.0
    }

    /// The nodes that are silent although they were asked, while chitchat still takes them for live.
    pub(super) fn missed(&self) -> BTreeSet<ChitchatId> {
        let missed = self.peers.iter().filter(|(_, peer)| peer.is_missed);
        missed.map(|(id, _)| id.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(200);

    fn id(node: u16) -> ChitchatId {
        ChitchatId::new(format!("n{node:02}"), 1, ([192, 0, 2, 1], node).into())
    }

    /// What one node knows of a mesh.
    struct View {
        rest: Rest,
        heartbeats: BTreeMap<ChitchatId, u64>,
        is_close: bool,
    }

    impl View {
        fn after_calm(own: u16, nodes: u16) -> Self {
            let mut view = Self {
                rest: Rest::new(id(own), INTERVAL, Instant::now()),
                heartbeats: (0..nodes).map(|node| (id(node), 0)).collect(),
                is_close: true,
            };
            view.contacts(REST_AFTER.1 + 1, &[]);
            view
        }

        /// The nodes that are contacted in some rounds, in which all but the `silent` ones are heard of.
        fn contacts(&mut self, rounds: u32, silent: &[u16]) -> Vec<u16> {
            let round = |_| {
                for (id, heartbeat) in &mut self.heartbeats {
                    *heartbeat += u64::from(!silent.contains(&id.gossip_advertise_addr.port()));
                }
                let live = self.heartbeats.iter().map(|(id, heartbeat)| (id, *heartbeat));
                self.rest.on_round(live, |_| self.is_close)
            };
            (0..rounds).flat_map(round).map(|address| address.port()).collect()
        }
    }

    #[test]
    fn only_the_first_node_is_contacted_and_only_in_every_second_round() {
        assert_eq!(View::after_calm(3, 8).contacts(10, &[]), [0; 5]);
        assert_eq!(View::after_calm(0, 8).contacts(10, &[]), [0; 0]);
    }

    #[test]
    fn without_the_hub_all_are_asked_and_only_the_hub_is_missed() {
        let mut view = View::after_calm(3, 5);
        assert_eq!(view.contacts(2, &[0, 1, 2, 4]), [0, 1, 2, 4]);
        view.contacts(1, &[0]);
        assert!(view.rest.is_resting() && view.rest.missed().is_empty());
        view.contacts(1, &[0]);
        assert_eq!((view.rest.is_resting(), view.rest.missed()), (false, [id(0)].into()));
    }

    #[test]
    fn a_node_that_was_asked_asks_a_round_later_but_misses_in_time() {
        let mut view = View::after_calm(3, 8);
        view.rest.on_asked();
        view.contacts(1, &[]);
        assert!(!view.contacts(ASKED_AFTER, &[5]).contains(&5));
        assert!(view.contacts(1, &[5]).contains(&5));
        view.contacts(MISSED_AFTER.1 - ASKED_AFTER - 1, &[5]);
        assert_eq!(view.rest.missed(), [id(5)].into());
    }

    #[test]
    fn a_node_is_missed_until_it_is_heard_of_however_long_that_takes() {
        let mut view = View::after_calm(0, 3);
        view.contacts(MISSED_AFTER.0, &[2]);
        view.heartbeats.extend((3..40).map(|node| (id(node), 0)));
        view.contacts(10 * COUNTED_FOR, &[2]);
        assert_eq!(view.rest.missed(), [id(2)].into());
        view.contacts(1, &[]);
        assert!(view.rest.missed().is_empty());
    }

    #[test]
    fn a_change_ends_the_rest_but_silence_is_still_counted() {
        let changes: [fn(&mut View); 3] = [
            |view| view.heartbeats.extend([(id(9), 0)]),
            |view| view.heartbeats.retain(|node, _| *node != id(7)),
            |view| view.is_close = false,
        ];
        for change in changes {
            let mut view = View::after_calm(3, 8);
            change(&mut view);
            assert!(view.contacts(10, &[]).is_empty() && !view.rest.is_resting());
            view.contacts(4, &[5]);
            assert_eq!(view.rest.missed(), [id(5)].into());
        }
    }

    #[test]
    fn a_larger_mesh_is_left_to_chitchat() {
        assert!(View::after_calm(3, 16).rest.is_resting());
        let mut view = View::after_calm(3, 17);
        assert!(view.contacts(10, &[5]).is_empty() && !view.rest.is_resting());
    }

    #[test]
    fn a_pause_of_this_node_is_one_round() {
        let start = Instant::now();
        let mut rest = Rest::new(id(0), INTERVAL, start);
        assert_eq!(
            [(); 3].map(|()| rest.begins_round(start + 50 * INTERVAL)),
            [true, false, false]
        );
    }
}
