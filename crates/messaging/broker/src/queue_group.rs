//! Queue groups: each message goes to one of the group's subscriptions, anywhere in the mesh.
//!
//! The origin chooses when it publishes, so that nodes need not agree on anything: one of its own subscriptions if it
//! has any, otherwise a peer in turn, once for each member there. The choice of a peer is kept beside the backlog until
//! the peer's link reaches the message. The peer then chooses among its own subscriptions.
//!
//! A relay is in a queue group for the members in another zone. While it passes the messages on to them, it also joins the group's
//! [marker](marker_of), and origins choose it only if no other peer has a member.
//!
//! A [stalled](crate::QueueMember) member is passed over while any other member reads, however far away. Peers and readers of
//! taps say when all their members are stalled. If no member reads, the choice is made among the stalled members.
//!
//! A peer that is down or has no link keeps its seat while it is a member. It is chosen only if no other member is
//! present, and gets these messages on its next link.
//!
//! Delivery is at most once: no message is ever given to a second member. What may have reached none is reported to a
//! member as [dropped](Dropped). A subscription that first [leaves](crate::Subscription::leave_queue_group) loses nothing.

use std::collections::{HashMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Digest, Pattern, Source};

use crate::gates::Scope;
use crate::pattern_group::PatternGroup;

/// Maximum number of workers compared to find the one with the fewest queued items, so that the cost of a publish does
/// not grow with every worker.
const MAX_COMPARED_WORKERS: usize = 8;
/// Maximum number of choices kept. When full, the oldest is forgotten, and links that have not passed its message report
/// it as dropped.
const MAX_CHOICES: usize = 262_144;
/// A present member is told of the messages that wait for an absent one only after this time. When a cut ends, the members
/// come back one after the other.
const REPORT_AFTER: Duration = Duration::from_secs(2);
/// What was sent this long ago has arrived, unless its connection has ended since: more than the idle time-out.
pub(crate) const ARRIVED_AFTER: Duration = Duration::from_secs(12);

/// Messages of one feed that may have reached no member of a queue group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dropped {
    /// The first seq. Messages between this and the last one may have been delivered.
    pub first: u64,
    /// The last seq.
    pub last: u64,
    /// An upper bound for their number.
    pub count: u64,
}

impl Dropped {
    /// Any of these seqs; `None` if there are none.
    pub fn up_to(first: u64, last: u64) -> Option<Self> {
        let count = last.checked_sub(first)?.checked_add(1)?;
        Some(Self { first, last, count })
    }

    /// Exactly these seqs; `None` if there are none.
    pub fn of(seqs: impl IntoIterator<Item = u64>) -> Option<Self> {
        let each = seqs.into_iter().filter_map(|seq| Self::up_to(seq, seq));
        each.reduce(Self::and)
    }

    /// These messages and others of the same feed.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let (first, last) = (self.first.min(other.first), self.last.max(other.last));
        let count = self.count.saturating_add(other.count).min(last - first + 1);
        Self { first, last, count }
    }
}

/// What the membership view says about a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// It is alive, or suspect.
    Up,
    /// It is down, and may come back.
    Down,
    /// Its epoch is no member.
    Gone,
}

/// One link to a peer, in the queue groups of one instance.
#[derive(Debug)]
pub(crate) struct SeatedLink {
    pub(crate) peer: Arc<Source>,
    /// The last seq that the peer has acknowledged.
    pub(crate) acked: AtomicU64,
    pub(crate) is_lost: AtomicBool,
}

impl SeatedLink {
    pub(crate) fn new(peer: Arc<Source>) -> Arc<Self> {
        Arc::new(Self {
            peer,
            acked: AtomicU64::new(0),
            is_lost: AtomicBool::new(false),
        })
    }
}

/// The place of a link in one queue group.
#[derive(Debug)]
struct Seat {
    link: Arc<SeatedLink>,
    /// Number of members at the peer that are not stalled; 1 unless the peer says otherwise.
    members: u32,
    /// The last message for which it was chosen, and the last one that was reported as dropped.
    chosen: u64,
    reported: u64,
    /// The reports that may not have arrived yet, and when the last of them was sent.
    told: Option<(Dropped, Duration)>,
}

/// One queue group, as one node knows it.
#[derive(Debug, Default)]
pub(crate) struct QueueGroup {
    /// The group's subscriptions on this node, each in a [`PatternGroup`] of its own. The stalled workers come last.
    workers: Vec<Arc<PatternGroup>>,
    /// Number of workers that are not stalled.
    reading: usize,
    /// The seats of the peers that can be reached.
    seats: Vec<Seat>,
    /// The seats of the peers that are down, or whose link is lost.
    absent: Vec<Seat>,
    /// The newest seq of this node's feed when the group got its first member. No member was chosen up to there.
    pub(crate) began_after: u64,
    /// The first tick of the present time with a member that can be reached.
    present_since: Option<Duration>,
    /// Messages of this node's feed that no member has been told of yet.
    pub(crate) dropped: Option<Dropped>,
    /// Number of taps that are in the group for readers elsewhere. They are chosen if there is no other member.
    pub(crate) taps: usize,
    /// The [marker](marker_of) of the group, if this node is in a zone.
    pub(crate) marker: Option<Pattern>,
    /// Whether this node's interest has the marker.
    pub(crate) is_marked: bool,
    /// Counter for choosing in turn.
    turn: usize,
    /// Further messages for the seat whose turn it is.
    left_in_turn: u32,
}

/// The queue group that a node joins to say that its members of `group` are all in other zones. Nothing is published on
/// its topic. As a pattern, it reaches the origins with the rest of the interest.
pub(crate) fn marker_of(group: &Pattern) -> Option<Pattern> {
    let digest = Digest::of(group.as_str().bytes());
    Pattern::new(&format!("$queue:{digest:016x}:$bw:elsewhere")).ok()
}

/// Chooses the receiver of the message `seq` of this node's own feed. `None` if it goes to a tap. `has_reading_tap` is only
/// asked if no worker and no peer reads.
pub(crate) fn choose<'a>(
    groups: &'a mut HashMap<Pattern, QueueGroup>,
    pattern: &Pattern,
    is_in_zone: bool,
    has_reading_tap: impl FnOnce() -> bool,
    seq: u64,
) -> Option<Chosen<'a>> {
    let marker = is_in_zone.then(|| groups.get(pattern)?.marker.clone()).flatten();
    let (group, marked) = match marker.filter(|marker| marker != pattern) {
        Some(marker) => groups.get_disjoint_mut([pattern, &marker]).into(),
        None => (groups.get_mut(pattern), None),
    };
    group?.choose(marked.map_or(&[], |marked| &marked.seats), has_reading_tap, seq)
}

/// Receiver of a message.
#[derive(Debug)]
pub(crate) enum Chosen<'a> {
    Local(&'a Arc<PatternGroup>),
    Peer(&'a Arc<Source>),
}

impl QueueGroup {
    /// A group without members. `head` is the newest seq of this node's feed.
    pub(crate) fn new(head: u64) -> Self {
        Self {
            began_after: head,
            ..Self::default()
        }
    }

    pub(crate) fn add_worker(&mut self, worker: Arc<PatternGroup>) {
        self.workers.insert(self.reading, worker);
        self.reading += 1;
    }

    pub(crate) fn remove_worker(&mut self, worker: &Arc<PatternGroup>) {
        self.take_worker(worker);
    }

    /// Moves a worker among the stalled workers, or back. Does nothing if it has left the group.
    pub(crate) fn set_stalled(&mut self, worker: &Arc<PatternGroup>, is_stalled: bool) {
        match self.take_worker(worker) {
            Some(worker) if is_stalled => self.workers.push(worker),
            Some(worker) => self.add_worker(worker),
            None => {}
        }
    }

    fn take_worker(&mut self, worker: &Arc<PatternGroup>) -> Option<Arc<PatternGroup>> {
        let index = self.workers.iter().position(|known| Arc::ptr_eq(known, worker))?;
        self.reading -= usize::from(index < self.reading);
        Some(self.workers.remove(index))
    }

    /// Number of workers that are not stalled; 0 if none of them receives the sources of this scope.
    pub(crate) fn reading_workers(&self, sources: Scope) -> usize {
        let mut reading = self.workers.iter().take(self.reading);
        match reading.any(|worker| worker.receives(sources)) {
            true => self.reading,
            false => 0,
        }
    }

    pub(crate) fn workers(&self) -> &[Arc<PatternGroup>] {
        &self.workers
    }

    /// Counts what waits for a peer's lost links as dropped. For a peer that has never learned of its seat: its next link
    /// begins with new messages.
    pub(crate) fn give_up_on_peer(&mut self, peer: &Source, (pattern, choices): (&Pattern, &Choices)) {
        let theirs = self.absent.iter_mut().filter(|seat| *seat.link.peer == *peer);
        let dropped = theirs.filter_map(|seat| seat.take_unreported(pattern, choices));
        self.dropped = dropped.chain(self.dropped).reduce(Dropped::and);
    }

    /// Gives a link a seat. It replaces the seats of lost links to the same peer, and brings their messages.
    pub(crate) fn add_seat(&mut self, link: &Arc<SeatedLink>) {
        let is_replaced = |seat: &mut Seat| seat.is_of(link) || seat.link.peer == link.peer && seat.is_lost();
        let (chosen, reported) = self
            .take_seats(is_replaced)
            .map(|seat| (seat.chosen, seat.reported))
            .max()
            .unwrap_or_default();
        let link = link.clone();
        self.seats.push(Seat {
            link,
            members: 1,
            chosen,
            reported,
            told: None,
        });
    }

    pub(crate) fn resize_seat(&mut self, link: &Arc<SeatedLink>, members: u32) {
        if let Some(seat) = self
            .seats
            .iter_mut()
            .chain(&mut self.absent)
            .find(|seat| seat.is_of(link))
        {
            seat.members = members;
        }
    }

    /// Only used by the planted bug [`Planted::QueueChoosesTwo`].
    pub(crate) fn any_peer(&self) -> Option<&Arc<Source>> {
        self.seats.first().map(|seat| &seat.link.peer)
    }

    /// Removes the seat of a peer that has left the group.
    pub(crate) fn remove_seat(&mut self, link: &Arc<SeatedLink>) {
        if !is_planted(Planted::QueueSeatKept) {
            self.take_seats(|seat| seat.is_of(link)).for_each(drop);
        }
    }

    fn take_seats(&mut self, is_meant: impl Fn(&mut Seat) -> bool + Copy) -> impl Iterator<Item = Seat> {
        self.seats
            .extract_if(.., is_meant)
            .chain(self.absent.extract_if(.., is_meant))
    }

    /// Takes the report that is due, if a link has a seat and its peer can be reached.
    pub(crate) fn take_report(&mut self, link: &Arc<SeatedLink>, now: Duration) -> Option<Dropped> {
        let seat = self.seats.iter_mut().find(|seat| seat.is_of(link))?;
        let report = self.dropped.take()?;
        seat.told = Some((seat.told.map_or(report, |(earlier, _)| earlier.and(report)), now));
        Some(report)
    }

    /// Sorts the seats into present and absent ones. `presence` returns `None` for a peer about which there is no news. The
    /// seat of a lost link to a peer that is gone is removed, and what waits for it is dropped.
    pub(crate) fn update_seats(
        &mut self,
        presence: &dyn Fn(&Source) -> Option<Presence>,
        (pattern, choices): (&Pattern, &Choices),
    ) {
        let is_present = |seat: &Seat, was_present: bool| match presence(&seat.link.peer) {
            _ if seat.is_lost() => false,
            Some(Presence::Down) => is_planted(Planted::DeadRelayKeepsTurns),
            Some(Presence::Up) => true,
            Some(Presence::Gone) | None => was_present,
        };
        let back: Vec<Seat> = self.absent.extract_if(.., |seat| is_present(seat, false)).collect();
        self.absent
            .extend(self.seats.extract_if(.., |seat| !is_present(seat, true)));
        self.seats.extend(back);
        let lost = self.absent.iter_mut().filter(|seat| seat.is_lost());
        let untold = lost.filter_map(|seat| Some(seat.told.take()?.0));
        self.dropped = untold.chain(self.dropped).reduce(Dropped::and);
        let is_gone = |seat: &mut Seat| {
            seat.is_lost()
                && (presence(&seat.link.peer) == Some(Presence::Gone) || is_planted(Planted::AbsentSeatDropped))
        };
        let gone = self.absent.extract_if(.., is_gone);
        let dropped = gone.filter_map(|mut seat| seat.take_unreported(pattern, choices));
        self.dropped = dropped.chain(self.dropped).reduce(Dropped::and);
    }

    /// Counts what waits for absent peers as dropped, once another member has been present for a while. The messages are
    /// still sent if their peer returns. To be called at each tick.
    pub(crate) fn give_up_on_absent(&mut self, now: Duration, (pattern, choices): (&Pattern, &Choices)) {
        for seat in &mut self.seats {
            seat.told.take_if(|(_, at)| now >= *at + ARRIVED_AFTER);
        }
        if !self.has_present_member() {
            self.present_since = None;
        } else if now >= *self.present_since.get_or_insert(now) + REPORT_AFTER {
            let absent = self.absent.iter_mut();
            let dropped = absent.filter_map(|seat| seat.take_unreported(pattern, choices));
            self.dropped = dropped.chain(self.dropped).reduce(Dropped::and);
        }
    }

    /// Whether a present peer can be told of dropped messages.
    pub(crate) fn can_report_to_peer(&self) -> bool {
        !self.seats.is_empty()
    }

    /// Whether the group has a member that can be reached.
    pub(crate) fn has_present_member(&self) -> bool {
        !self.workers.is_empty() || !self.seats.is_empty() || self.taps > 0
    }

    /// Whether the group has no members.
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_present_member() && self.absent.is_empty()
    }

    /// `elsewhere` are the seats whose members are all in other zones.
    fn choose(&mut self, elsewhere: &[Seat], has_reading_tap: impl FnOnce() -> bool, seq: u64) -> Option<Chosen<'_>> {
        if self.reading > 0 {
            return self.choose_worker(Scope::Zone).map(Chosen::Local);
        }
        if !self.seats.iter().any(Seat::reads) {
            if self.taps > 0 && has_reading_tap() {
                return None;
            }
            if !self.workers.is_empty() {
                return self.choose_worker(Scope::Zone).map(Chosen::Local);
            }
        }
        self.choose_peer(elsewhere, seq).map(Chosen::Peer)
    }

    /// Chooses the next seat in turn among the best seats: reading counts most, then being in this zone.
    fn choose_peer(&mut self, elsewhere: &[Seat], seq: u64) -> Option<&Arc<Source>> {
        if self.left_in_turn == 0 {
            self.turn = self.turn.wrapping_add(1);
            self.left_in_turn = u32::MAX;
        }
        let seats = match self.has_present_member() {
            true => &mut self.seats,
            false => &mut self.absent,
        };
        let start = self.turn.checked_rem(seats.len())?;
        let is_near = |seat: &Seat| !elsewhere.iter().any(|marked| marked.is_of(&seat.link));
        let in_turn = || (start..seats.len()).chain(0..start);
        let index = (in_turn().find(|index| seats[*index].reads() && is_near(&seats[*index])))
            .or_else(|| in_turn().find(|index| seats[*index].reads()))
            .or_else(|| in_turn().find(|index| is_near(&seats[*index])))
            .unwrap_or(start);
        if index != start {
            // Otherwise this seat would get the turns of the seats that were passed over.
            self.turn = index;
            self.left_in_turn = u32::MAX;
        }
        let seat = seats.get_mut(index)?;
        seat.chosen = seq;
        self.left_in_turn = self.left_in_turn.min(seat.members).saturating_sub(1);
        Some(&seat.link.peer)
    }

    /// Chooses one of this node's subscriptions that receive the sources of a scope: the next in turn, unless one of
    /// those after it has fewer items queued. A stalled subscription is chosen only if all of them are stalled.
    pub(crate) fn choose_worker(&mut self, sources: Scope) -> Option<&Arc<PatternGroup>> {
        self.turn = self.turn.wrapping_add(1);
        let (reading, stalled) = self.workers.split_at(self.reading);
        least_busy(reading, self.turn, sources).or_else(|| least_busy(stalled, self.turn, sources))
    }
}

/// The worker with the fewest queued items, of the next workers in turn that receive the sources of a scope.
fn least_busy(workers: &[Arc<PatternGroup>], turn: usize, sources: Scope) -> Option<&Arc<PatternGroup>> {
    let (before, from_turn) = workers.split_at(turn.checked_rem(workers.len())?);
    let candidates = from_turn.iter().chain(before).filter(|worker| worker.receives(sources));
    candidates
        .take(MAX_COMPARED_WORKERS)
        .min_by_key(|worker| worker.lock().ring.len())
}

impl Seat {
    fn is_of(&self, link: &Arc<SeatedLink>) -> bool {
        Arc::ptr_eq(&self.link, link)
    }

    /// Whether the peer has a member that is not stalled.
    fn reads(&self) -> bool {
        self.members > 0
    }

    fn is_lost(&self) -> bool {
        self.link.is_lost.load(Ordering::Relaxed)
    }

    /// The messages for which it was chosen, and that were neither acknowledged nor returned here before.
    fn take_unreported(&mut self, pattern: &Pattern, choices: &Choices) -> Option<Dropped> {
        let known = self.reported.max(self.link.acked.load(Ordering::Relaxed));
        self.reported = self.chosen;
        if known >= self.chosen || is_planted(Planted::DeadRelayKeepsTurns) {
            return None;
        }
        let theirs = choices.of_peer(&self.link.peer, known + 1..=self.chosen);
        let kept = Dropped::of(
            theirs
                .filter(|choice| choice.queue == *pattern)
                .map(|choice| choice.seq),
        );
        let forgotten = Dropped::up_to(known + 1, choices.evicted_through.min(self.chosen));
        forgotten.into_iter().chain(kept).reduce(Dropped::and)
    }
}

/// The peers chosen for messages of this node's feed, in the feed's order.
#[derive(Debug, Default)]
pub(crate) struct Choices {
    kept: VecDeque<Choice>,
    /// The seq of the last choice that was dropped, for any reason.
    evicted_through: u64,
    /// The seq of the last choice that was dropped although its message can still be sent.
    pub(crate) forgotten_through: u64,
}

#[derive(Debug)]
struct Choice {
    seq: u64,
    queue: Pattern,
    peer: Arc<Source>,
}

impl Choices {
    /// Records that a message goes to a peer. Choices before `oldest`, the oldest that may still be sent, are dropped.
    pub(crate) fn add(&mut self, seq: u64, queue: Pattern, peer: Arc<Source>, oldest: u64) {
        while let Some(first) = self.kept.front()
            && (first.seq < oldest || self.kept.len() >= MAX_CHOICES)
        {
            self.evicted_through = first.seq;
            if first.seq >= oldest {
                self.forgotten_through = first.seq;
            }
            self.kept.pop_front();
        }
        self.kept.push_back(Choice { seq, queue, peer });
    }

    /// Appends the messages among these seqs for which a peer was chosen to `out`, in order: the seq and the queue
    /// group.
    pub(crate) fn for_peer(&self, peer: &Source, seqs: RangeInclusive<u64>, out: &mut Vec<(u64, Pattern)>) {
        out.extend(
            self.of_peer(peer, seqs)
                .map(|choice| (choice.seq, choice.queue.clone())),
        );
    }

    fn of_peer(&self, peer: &Source, seqs: RangeInclusive<u64>) -> impl Iterator<Item = &Choice> {
        let start = self.kept.partition_point(|choice| choice.seq < *seqs.start());
        let among = self
            .kept
            .range(start..)
            .take_while(move |choice| choice.seq <= *seqs.end());
        among.filter(move |choice| *choice.peer == *peer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::source as peer;

    fn chosen(queue: &mut QueueGroup) -> Option<String> {
        match queue.choose(&[], || false, 1)? {
            Chosen::Peer(peer) => Some(peer.node.to_string()),
            Chosen::Local(_) => Some("here".to_owned()),
        }
    }

    #[test]
    fn peers_take_turns_and_one_that_left_is_not_chosen() {
        let mut queue = QueueGroup::default();
        assert_eq!(chosen(&mut queue), None);
        let [b, c] = ["b", "c"].map(|node| SeatedLink::new(peer(node)));
        [&b, &c, &c].into_iter().for_each(|link| queue.add_seat(link));
        let mut four: Vec<_> = (0..4).filter_map(|_| chosen(&mut queue)).collect();
        four.sort();
        assert_eq!(four, ["b", "b", "c", "c"]);
        queue.remove_seat(&b);
        assert_eq!([chosen(&mut queue), chosen(&mut queue)].map(Option::unwrap), ["c", "c"]);
        queue.remove_seat(&c);
        assert!(queue.is_empty());
    }

    #[test]
    fn a_peer_is_chosen_once_for_each_of_its_members() {
        let mut queue = QueueGroup::default();
        let [b, c] = ["b", "c"].map(|node| SeatedLink::new(peer(node)));
        [&b, &c].into_iter().for_each(|link| queue.add_seat(link));
        for (members, expected) in [(3, "cccbcccb"), (1, "cbcbcbcb")] {
            queue.resize_seat(&c, members);
            assert_eq!(String::from_iter((0..8).filter_map(|_| chosen(&mut queue))), expected);
        }
    }

    #[test]
    fn a_peer_whose_members_are_stalled_is_chosen_only_if_no_peer_reads() {
        let mut queue = QueueGroup::default();
        let links = ["b", "c", "d"].map(|node| SeatedLink::new(peer(node)));
        links.iter().for_each(|link| queue.add_seat(link));
        for (sizes, expected) in [([0, 1, 1], "cccddd"), ([1, 0, 2], "bbdddd"), ([0, 0, 0], "bbccdd")] {
            std::iter::zip(&links, sizes).for_each(|(link, members)| queue.resize_seat(link, members));
            let mut six: Vec<_> = (0..6).filter_map(|_| chosen(&mut queue)).collect();
            six.sort();
            assert_eq!(six.concat(), expected);
        }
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
