//! Queue groups: each message goes to one of the group's subscriptions, anywhere in the mesh.
//!
//! The origin chooses when it publishes, so that nodes need not agree on anything: one of its own subscriptions if it
//! has any, otherwise a peer in turn. The choice of a peer is kept beside the backlog until the peer's link reaches the
//! message. The peer then chooses among its own subscriptions.
//!
//! A relay is in a queue group for the members in another zone. While it has none of its own, it also joins the group's
//! [marker](marker_of), and origins choose it only if no other peer has a member.
//!
//! Delivery is at most once. A message whose chosen subscription or peer is gone is lost to the group; none is
//! delivered twice. A subscription that first [leaves](crate::Subscription::leave_queue_group) loses nothing.

use std::collections::{HashMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Digest, Pattern, Source};

use crate::gates::Scope;
use crate::pattern_group::PatternGroup;

/// Maximum number of workers compared to find the one with the fewest queued items, so that the cost of a publish does
/// not grow with every worker.
const MAX_COMPARED_WORKERS: usize = 8;
/// Maximum number of choices kept. When full, the oldest is dropped, and its peer never learns that it was chosen: the
/// message is lost to the group.
const MAX_CHOICES: usize = 262_144;

/// One queue group, as one node knows it.
#[derive(Debug, Default)]
pub(crate) struct QueueGroup {
    /// The group's subscriptions on this node, each in a [`PatternGroup`] of its own.
    workers: Vec<Arc<PatternGroup>>,
    /// Peers whose links have joined the group, by seat number.
    seats: Vec<(u64, Arc<Source>)>,
    /// Number of taps that are in the group for readers elsewhere. They are chosen if there is no other member.
    pub(crate) taps: usize,
    /// The [marker](marker_of) of the group, if this node is in a zone.
    pub(crate) marker: Option<Pattern>,
    /// Whether this node's interest has the marker.
    pub(crate) is_marked: bool,
    /// Counter for choosing in turn.
    turn: usize,
}

/// The queue group that a node joins to say that its members of `group` are all in other zones. Nothing is published on
/// its topic. As a pattern, it reaches the origins with the rest of the interest.
pub(crate) fn marker_of(group: &Pattern) -> Option<Pattern> {
    let digest = Digest::of(group.as_str().bytes());
    Pattern::new(&format!("$queue:{digest:016x}:$bw:elsewhere")).ok()
}

/// Chooses the receiver of the next message of this node's own feed. `None` if the group has only taps.
pub(crate) fn choose<'a>(
    groups: &'a mut HashMap<Pattern, QueueGroup>,
    pattern: &Pattern,
    is_in_zone: bool,
) -> Option<Chosen<'a>> {
    let marker = is_in_zone.then(|| groups.get(pattern)?.marker.clone()).flatten();
    let (group, marked) = match marker.filter(|marker| marker != pattern) {
        Some(marker) => groups.get_disjoint_mut([pattern, &marker]).into(),
        None => (groups.get_mut(pattern), None),
    };
    group?.choose(marked.map_or(&[], |marked| &marked.seats))
}

/// Receiver of a message.
#[derive(Debug)]
pub(crate) enum Chosen<'a> {
    Local(&'a Arc<PatternGroup>),
    Peer(&'a Arc<Source>),
}

impl QueueGroup {
    pub(crate) fn add_worker(&mut self, worker: Arc<PatternGroup>) {
        self.workers.push(worker);
    }

    pub(crate) fn remove_worker(&mut self, worker: &Arc<PatternGroup>) {
        self.workers.retain(|known| !Arc::ptr_eq(known, worker));
    }

    pub(crate) fn workers(&self) -> &[Arc<PatternGroup>] {
        &self.workers
    }

    pub(crate) fn add_seat(&mut self, seat: u64, peer: Arc<Source>) {
        if !self.seats.iter().any(|(known, _)| *known == seat) {
            self.seats.push((seat, peer));
        }
    }

    /// Only used by the planted bug [`Planted::QueueChoosesTwo`].
    pub(crate) fn any_peer(&self) -> Option<&Arc<Source>> {
        self.seats.first().map(|(_, peer)| peer)
    }

    pub(crate) fn remove_seat(&mut self, seat: u64) {
        if is_planted(Planted::QueueSeatKept) {
            return;
        }
        self.seats.retain(|(known, _)| *known != seat);
    }

    /// Whether the group has no members.
    pub(crate) fn is_empty(&self) -> bool {
        self.workers.is_empty() && self.seats.is_empty() && self.taps == 0
    }

    /// `elsewhere` are the seats whose members are all in other zones.
    fn choose(&mut self, elsewhere: &[(u64, Arc<Source>)]) -> Option<Chosen<'_>> {
        if !self.workers.is_empty() {
            return self.choose_worker(Scope::Zone).map(Chosen::Local);
        }
        self.turn = self.turn.wrapping_add(1);
        let is_near = |(seat, _): &&(u64, Arc<Source>)| !elsewhere.iter().any(|(marked, _)| marked == seat);
        let mut near = self.seats.iter().filter(is_near);
        let count = if elsewhere.is_empty() { 0 } else { near.clone().count() };
        let seat = match self.turn.checked_rem(count) {
            Some(index) => near.nth(index),
            None => self.seats.get(self.turn.checked_rem(self.seats.len())?),
        };
        seat.map(|(_, peer)| Chosen::Peer(peer))
    }

    /// Chooses one of this node's subscriptions that receive the sources of a scope: the next in turn, unless one of
    /// those after it has fewer items queued.
    pub(crate) fn choose_worker(&mut self, sources: Scope) -> Option<&Arc<PatternGroup>> {
        let count = self.workers.len();
        self.turn = self.turn.wrapping_add(1);
        let start = self.turn.checked_rem(count)?;
        let receives = |index: &usize| self.workers.get(*index).is_some_and(|worker| worker.receives(sources));
        let candidates = (0..count).map(|step| (start + step) % count);
        let candidates = candidates.filter(receives).take(MAX_COMPARED_WORKERS);
        let waiting = |index: &usize| {
            self.workers
                .get(*index)
                .map_or(usize::MAX, |worker| worker.lock().ring.len())
        };
        let index = candidates.min_by_key(waiting)?;
        self.workers.get(index)
    }
}

/// The peers chosen for messages of this node's feed, in the feed's order.
#[derive(Debug, Default)]
pub(crate) struct Choices(VecDeque<Choice>);

#[derive(Debug)]
struct Choice {
    seq: u64,
    queue: Pattern,
    peer: Arc<Source>,
}

impl Choices {
    /// Records that a message goes to a peer. Choices before `oldest`, the oldest that may still be sent, are dropped.
    pub(crate) fn add(&mut self, seq: u64, queue: Pattern, peer: Arc<Source>, oldest: u64) {
        while self.0.len() >= MAX_CHOICES || self.0.front().is_some_and(|first| first.seq < oldest) {
            self.0.pop_front();
        }
        self.0.push_back(Choice { seq, queue, peer });
    }

    /// Appends the messages among these seqs for which a peer was chosen to `out`, in order: the seq and the queue
    /// group.
    pub(crate) fn for_peer(&self, peer: &Source, seqs: RangeInclusive<u64>, out: &mut Vec<(u64, Pattern)>) {
        let start = self.0.partition_point(|choice| choice.seq < *seqs.start());
        let among = self.0.range(start..).take_while(|choice| choice.seq <= *seqs.end());
        let theirs = among.filter(|choice| *choice.peer == *peer);
        out.extend(theirs.map(|choice| (choice.seq, choice.queue.clone())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::source as peer;

    fn chosen(queue: &mut QueueGroup) -> Option<String> {
        match queue.choose(&[])? {
            Chosen::Peer(peer) => Some(peer.node.to_string()),
            Chosen::Local(_) => Some("here".to_owned()),
        }
    }

    #[test]
    fn peers_take_turns_and_one_that_left_is_not_chosen() {
        let mut queue = QueueGroup::default();
        assert_eq!(chosen(&mut queue), None);
        queue.add_seat(1, peer("b"));
        queue.add_seat(2, peer("c"));
        queue.add_seat(2, peer("c"));
        let mut four: Vec<_> = (0..4).filter_map(|_| chosen(&mut queue)).collect();
        four.sort();
        assert_eq!(four, ["b", "b", "c", "c"]);
        queue.remove_seat(1);
        assert_eq!([chosen(&mut queue), chosen(&mut queue)].map(Option::unwrap), ["c", "c"]);
        queue.remove_seat(2);
        assert!(queue.is_empty());
    }

    #[test]
    fn choices_are_found_by_peer_and_seq() {
        let (b, c) = (peer("b"), peer("c"));
        let queue = Pattern::new("$queue:w:t").unwrap();
        let mut choices = Choices::default();
        for (seq, peer) in [(3, &b), (4, &c), (4, &b), (9, &b)] {
            choices.add(seq, queue.clone(), peer.clone(), 1);
        }
        let seqs_of = |choices: &Choices, peer: &Source, seqs| {
            let mut found = Vec::new();
            choices.for_peer(peer, seqs, &mut found);
            found.into_iter().map(|(seq, _)| seq).collect::<Vec<_>>()
        };
        assert_eq!(seqs_of(&choices, &b, 1..=9), [3, 4, 9]);
        assert_eq!(seqs_of(&choices, &b, 4..=8), [4]);
        assert_eq!(seqs_of(&choices, &c, 1..=9), [4]);
        assert_eq!(seqs_of(&choices, &b, 10..=20), [0; 0]);
        choices.add(12, queue, c.clone(), 5);
        assert_eq!(
            seqs_of(&choices, &b, 1..=20),
            [9],
            "choices from before the backlog are dropped"
        );
    }
}
