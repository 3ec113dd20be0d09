//! What the home of a stream does about its copies: when it commits, to which nodes it sends, and which nodes it lists.
//!
//! [`Replication`] takes [events](Event) and returns [steps](Step). It exists for one open stream in one term.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_message::NodeId;
use bellwether_message::planted::{Planted, is_planted};

use crate::rules::election::{FIRST_TERM, Seen, next_change};
use crate::rules::placement::targets;
use crate::rules::{Definition, Holders, Quorum, Written, majority};

/// Longest wait for copies: a holder that fails is noticed and replaced in this time, unless the stream is large.
const COMMIT_WITHIN: Duration = Duration::from_secs(5);
/// Longest wait for copies while the stream is ending.
const LAST_COMMIT_WITHIN: Duration = Duration::from_secs(1);
/// Pause before a list of holders is stored again after an error.
const STORE_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Missing copies are reported after this time. By then, a holder that is away has been replaced.
const REPORT_AFTER: Duration = Duration::from_secs(90);
/// A hand-over fails when the successor has been away this long. A restart takes about a second.
const SUCCESSOR_WITHIN: Duration = Duration::from_secs(3);

/// A task that sends the stream to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sender {
    /// The node.
    pub to: NodeId,
    /// Tells it from earlier senders to the node, which may report once more after they were stopped.
    number: u64,
}

/// What has happened at the home.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The messages up to this number may be sent. The home has synced them; with elections, it may still be doing that.
    Written(u64),
    /// The disk of the home has this number of purges.
    Purged(u64),
    /// The writer has synced all that is written, waits for its commit, and appends nothing until then.
    Awaited,
    /// The home has stored the next definition of this term.
    Defined(Box<Definition>),
    /// A [`Step::Store`] has ended. After a success, [`Defined`](Self::Defined) has come first.
    StoreEnded,
    /// A node has synced an update, and has this much now. `None` while it catches up.
    Acked(Sender, Option<Written>),
    /// A session has begun with the copy that has this id, at a node that knows voters.
    Surveyed(Sender, u64),
    /// An answer that writes nothing waits until a majority has answered the [next round](Replication::round).
    Round,
    /// A node that has caught up has answered an update that was sent in this round.
    Confirmed(Sender, u64),
    /// A node does not answer, or cannot write.
    Away(Sender),
    /// These nodes can keep a copy, the preferred ones first.
    Candidates(Vec<NodeId>),
    /// These of the candidates may vote. None, if the home may not.
    MayVote(Vec<NodeId>),
    /// The id of the home's own copy, from [`FIRST_TERM`] on.
    OwnCopy(u64),
    /// The stream is to move to this node. Ignored while it has another successor.
    Successor(NodeId),
    /// The move is given up.
    NoSuccessor,
    /// The stream ends after the requests that wait.
    Ending,
    /// Time has passed; see [`Replication::next_due`].
    Tick,
}

/// What the home is to do, in this order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Enough copies have this much: let it be read, and answer its requests.
    Commit(Written),
    /// The commit takes too long: refuse appends and purges until it comes.
    Overdue,
    /// Store this definition, which lists other holders, and report [`Event::StoreEnded`].
    Store(Box<Definition>),
    /// Start to send the stream to a node.
    Start(Sender),
    /// Stop sending to a node.
    Stop(NodeId),
    /// End the stream, and open it again in [`FIRST_TERM`]: all its holders may vote.
    BeginElections,
    /// Tell operators that this number of copies is missing.
    RaiseAlert(usize),
    /// No copy is missing. An earlier home may have raised the alert.
    EndAlert,
}

/// How far the node is to which a stream is to move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Succession {
    /// It is still being sent the stream.
    CatchingUp,
    /// It has nearly everything, so the stream can stop here.
    Ready,
    /// It is away, or the move was given up.
    Failed,
}

/// The writer's wait for a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wait {
    None,
    Since(Duration),
    Overdue,
}

/// The change of the list of holders.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Listing {
    Settled,
    /// The disk may have either list, so nothing is committed.
    Storing {
        after_change: u64,
    },
    /// Tried again at this time, or with the next definition.
    Failed {
        again_at: Duration,
    },
}

/// Whether copies are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shortage {
    None,
    Since(Duration),
    Reported,
}

/// The state of the copies of a stream, as its home knows it.
#[derive(Debug)]
pub struct Replication {
    definition: Definition,
    written: Written,
    committed: Written,
    wait: Wait,
    is_ending: bool,
    listing: Listing,
    shortage: Shortage,
    holders: Holders,
    candidates: Vec<NodeId>,
    may_vote: Vec<NodeId>,
    own_copy: u64,
    has_begun_elections: bool,
    round: u64,
    /// The round that the next commit needs.
    awaited_round: u64,
    successor: Option<NodeId>,
    /// The number of the sender to each node.
    senders: BTreeMap<NodeId, u64>,
    started_senders: u64,
}

impl Replication {
    /// The state of a stream that is opened now.
    pub fn new(definition: Definition, now: Duration) -> Self {
        Self {
            written: Written {
                change: definition.change,
                ..Written::default()
            },
            definition,
            committed: Written::default(),
            wait: Wait::None,
            is_ending: false,
            listing: Listing::Settled,
            shortage: Shortage::Since(now),
            holders: Holders::default(),
            candidates: Vec::new(),
            may_vote: Vec::new(),
            own_copy: 0,
            has_begun_elections: false,
            round: 0,
            awaited_round: 0,
            successor: None,
            senders: BTreeMap::new(),
            started_senders: 0,
        }
    }

    /// Applies an event, and returns what has to be done.
    ///
    /// # Panics
    /// If the events cannot be true: the log gets shorter or grows before a commit, a node has more than the home has
    /// written, or a definition is not the next of this term. To go on could lose committed messages.
    pub fn on(&mut self, event: Event, now: Duration) -> Vec<Step> {
        self.apply(event, now);
        let mut steps = Vec::new();
        let is_list_right = self.change_list(now, &mut steps);
        self.commit(is_list_right, now, &mut steps);
        self.choose_senders(now, &mut steps);
        self.report_shortage(now, &mut steps);
        if self.may_begin_elections() && !std::mem::replace(&mut self.has_begun_elections, true) {
            steps.push(Step::BeginElections);
        }
        steps
    }

    fn apply(&mut self, event: Event, now: Duration) {
        match event {
            Event::Written(last) => {
                assert!(last >= self.written.last, "the log of a stream has got shorter");
                assert_eq!(self.wait, Wait::None, "a stream was appended to before its commit");
                self.written.last = last;
            }
            Event::Purged(purges) => self.written.purges = self.written.purges.max(purges),
            Event::Awaited => {
                self.wait = Wait::Since(now);
                // If nothing new was written, earlier answers of the voters would be enough to commit, but they do not
                // show that this node is still the home. So such a commit waits for a new round.
                let (has, had) = (self.written, self.committed);
                if (has.last, has.purges) == (had.last, had.purges) && self.quorum().has_rounds() {
                    self.round += 1;
                    self.awaited_round = self.round;
                }
            }
            Event::Round => self.round += 1,
            Event::Defined(next) => {
                assert!(next.is_next_in_term_of(&self.definition), "a definition is out of turn");
                self.written.change = next.change;
                self.definition = *next;
                if matches!(self.listing, Listing::Failed { .. }) {
                    self.listing = Listing::Settled;
                }
            }
            Event::StoreEnded => {
                let after_change = self.definition.change;
                self.listing = match self.listing == (Listing::Storing { after_change }) {
                    true => Listing::Failed {
                        again_at: now + STORE_AGAIN_AFTER,
                    },
                    false => Listing::Settled,
                };
            }
            Event::Acked(sender, has) if self.is_running(&sender) => {
                let is_written = has.is_none_or(|has| has.last <= self.written.last);
                assert!(is_written, "a copy has messages that its home has not written");
                self.holders.on_answer(&sender.to, has);
            }
            Event::Away(sender) if self.is_running(&sender) => self.holders.on_away(&sender.to, now),
            Event::Surveyed(sender, copy) if self.is_running(&sender) => self.holders.on_copy(&sender.to, copy),
            Event::Confirmed(sender, round) if self.is_running(&sender) => self.holders.on_round(&sender.to, round),
            Event::Candidates(nodes) => self.candidates = nodes,
            Event::MayVote(nodes) => self.may_vote = nodes,
            Event::OwnCopy(copy) => self.own_copy = copy,
            Event::Successor(node) => _ = self.successor.get_or_insert(node),
            Event::NoSuccessor => self.successor = None,
            Event::Ending => self.is_ending = true,
            Event::Acked(..) | Event::Surveyed(..) | Event::Confirmed(..) | Event::Away(_) | Event::Tick => {}
        }
    }

    fn is_running(&self, sender: &Sender) -> bool {
        self.senders.get(&sender.to) == Some(&sender.number)
    }

    /// Returns whether the stored list stays.
    fn change_list(&mut self, now: Duration, steps: &mut Vec<Step>) -> bool {
        if matches!(self.listing, Listing::Storing { .. }) {
            return is_planted(Planted::CommittedWhileListing);
        }
        let Some(next) = self.next_definition() else {
            self.listing = Listing::Settled;
            return true;
        };
        if !matches!(self.listing, Listing::Failed { again_at } if now < again_at) {
            self.listing = Listing::Storing {
                after_change: self.definition.change,
            };
            steps.push(Step::Store(Box::new(next)));
        }
        false
    }

    /// The definition with other voters or holders, if these are to change.
    fn next_definition(&self) -> Option<Definition> {
        let known = &self.definition;
        let with_voters =
            (self.own_copy != 0).then(|| next_change(known, self.own_copy, &self.seen(), self.successor()));
        if let Some(next) = with_voters.flatten() {
            return Some(next);
        }
        let holders = (!known.has_elections())
            .then(|| self.holders.next_list(&known.holders, known.copies(), self.written))??;
        let next = known.changed(known.settings.clone());
        Some(Definition { holders, ..next })
    }

    fn may_begin_elections(&self) -> bool {
        let known = &self.definition;
        let is_wanted = known.term < FIRST_TERM && known.wanted_voters() > 1 && self.successor.is_none();
        is_wanted && self.missing() == 0 && known.holders.iter().all(|node| self.may_vote.contains(node))
    }

    fn quorum(&self) -> Quorum {
        Quorum::of(&self.definition)
    }

    /// Whether enough nodes have all that is written.
    fn may_commit(&self) -> bool {
        self.quorum().has(&self.definition, &self.holders, self.written) && self.confirmed_round() >= self.awaited_round
    }

    fn commit(&mut self, is_list_right: bool, now: Duration, steps: &mut Vec<Step>) {
        if self.wait == Wait::None {
            return;
        }
        if is_list_right && self.may_commit() {
            (self.wait, self.committed) = (Wait::None, self.written);
            steps.push(Step::Commit(self.written));
        } else if self.overdue_at().is_some_and(|time| time <= now) {
            self.wait = Wait::Overdue;
            steps.push(Step::Overdue);
        }
    }

    fn overdue_at(&self) -> Option<Duration> {
        match (self.wait, self.is_ending) {
            (Wait::Since(since), false) => Some(since + COMMIT_WITHIN),
            (Wait::Since(since), true) => Some(since + LAST_COMMIT_WITHIN),
            (Wait::None | Wait::Overdue, _) => None,
        }
    }

    fn choose_senders(&mut self, now: Duration, steps: &mut Vec<Step>) {
        // The senders stay as they are while a list of holders is being stored. A node without a sender may be told
        // that its copy is not needed, although the next list names it.
        if matches!(self.listing, Listing::Storing { .. }) {
            return;
        }
        let mut targets = targets(&self.definition, &self.holders, &self.candidates, &self.may_vote, now);
        targets.extend(self.successor.clone());
        let stopped = self.senders.extract_if(.., |node, _| !targets.contains(node));
        steps.extend(stopped.map(|(node, _)| Step::Stop(node)));
        self.holders.keep_only(|node| targets.contains(node));
        for to in targets {
            if !self.senders.contains_key(&to) {
                self.started_senders += 1;
                let number = self.started_senders;
                self.senders.insert(to.clone(), number);
                steps.push(Step::Start(Sender { to, number }));
            }
        }
    }

    fn report_shortage(&mut self, now: Duration, steps: &mut Vec<Step>) {
        self.shortage = match (self.missing(), self.shortage) {
            (0, Shortage::None) => Shortage::None,
            (0, _) => {
                steps.push(Step::EndAlert);
                Shortage::None
            }
            (missing, Shortage::Since(since)) if now >= since + REPORT_AFTER => {
                steps.push(Step::RaiseAlert(missing));
                Shortage::Reported
            }
            (_, Shortage::None) => Shortage::Since(now),
            (_, unchanged) => unchanged,
        };
    }

    /// When an [`Event::Tick`] is due. `now` is the time of the last event.
    pub fn next_due(&self, now: Duration) -> Option<Duration> {
        let store_at = match self.listing {
            Listing::Failed { again_at } => Some(again_at),
            Listing::Settled | Listing::Storing { .. } => None,
        };
        let report_at = match self.shortage {
            Shortage::Since(since) => Some(since + REPORT_AFTER),
            Shortage::None | Shortage::Reported => None,
        };
        let times = [self.overdue_at(), store_at, report_at, self.holders.next_due(now)];
        times.into_iter().flatten().min()
    }

    /// The last definition that the home has stored.
    pub fn definition(&self) -> &Definition {
        &self.definition
    }

    /// What the disk of the home has, committed or not.
    pub fn written(&self) -> Written {
        self.written
    }

    /// Number of the listed holders that have everything.
    pub fn complete(&self) -> usize {
        let listed = self.definition.holders.iter();
        listed.filter(|node| self.holders.has(node, self.written)).count()
    }

    /// Number of the copies that the settings ask for whose holders are missing, away, or still catching up.
    pub fn missing(&self) -> usize {
        self.definition.copies().saturating_sub(self.current_holders().count())
    }

    /// The listed holders that have caught up, and answer. With elections, only those that vote.
    pub fn current_holders(&self) -> impl Iterator<Item = &NodeId> {
        self.definition.holders.iter().filter(|node| self.counts(node))
    }

    /// A bit for each voter that is among the [current holders](Self::current_holders). The lowest is for the first voter.
    pub fn current_voters(&self) -> u8 {
        let voters = self.definition.voters.iter().rev();
        voters.fold(0, |bits, voter| {
            bits << 1 | u8::from(self.definition.holders.contains(&voter.node) && self.counts(&voter.node))
        })
    }

    fn counts(&self, node: &NodeId) -> bool {
        self.quorum().counts(&self.definition, &self.holders, node)
    }

    /// The nodes that get the stream, with how far each one is.
    pub fn seen(&self) -> Vec<Seen> {
        self.holders.seen(self.written, |node| self.may_vote.contains(node))
    }

    /// Whether the stream has all its copies, and these know of each other.
    pub fn is_settled(&self) -> bool {
        let change = Written {
            change: self.written.change,
            ..Written::default()
        };
        let knows = |node| self.holders.has(node, change);
        self.missing() == 0 && self.listing == Listing::Settled && self.current_holders().all(knows)
    }

    /// Whether a copy is missing that a node which answers is about to have.
    pub fn is_filling(&self, now: Duration) -> bool {
        let is_coming = |node| !self.counts(node) && !self.is_away(node, now);
        self.missing() > 0 && self.missing_voters(now).is_none() && self.senders.keys().any(is_coming)
    }

    /// Whether anything was committed since the stream was opened.
    pub fn has_committed(&self) -> bool {
        self.committed != Written::default()
    }

    /// The last round that was asked for. Each update is sent in the round that is the last one then.
    pub fn round(&self) -> u64 {
        self.round
    }

    /// The last round that a majority has answered: no other node had won a later term when it began.
    pub fn confirmed_round(&self) -> u64 {
        self.quorum()
            .confirmed_round(&self.definition, &self.holders, self.round)
    }

    /// The voters that are away or have lost their copies, if the others are no majority.
    pub fn missing_voters(&self, now: Duration) -> Option<Vec<NodeId>> {
        let voters = &self.definition.voters;
        let missing = voters.iter().filter(|voter| self.holders.is_missing(voter, now));
        let missing: Vec<NodeId> = missing.map(|voter| voter.node.clone()).collect();
        (!missing.is_empty() && voters.len() - missing.len() < majority(voters.len())).then_some(missing)
    }

    /// Whether the last attempt to send to a node has failed.
    pub fn is_away(&self, node: &NodeId, now: Duration) -> bool {
        self.holders.away_for(node, now).is_some()
    }

    /// Whether a node that is not listed is to keep its copy. A copy that is behind is better than none.
    pub fn needs_copy_of(&self, node: &NodeId) -> bool {
        self.missing() > 0 || self.senders.contains_key(node)
    }

    /// The node to which the stream is being moved.
    pub fn successor(&self) -> Option<&NodeId> {
        self.successor.as_ref()
    }

    /// How far the move to a node is.
    pub fn succession(&self, to: &NodeId, now: Duration) -> Succession {
        let is_away = self
            .holders
            .away_for(to, now)
            .is_some_and(|away| away >= SUCCESSOR_WITHIN);
        if self.counts(to) && (!self.definition.has_elections() || self.listing == Listing::Settled) {
            Succession::Ready
        } else if is_away || self.missing_voters(now).is_some() || self.successor() != Some(to) {
            Succession::Failed
        } else {
            Succession::CatchingUp
        }
    }

    /// The definition of the next term, once the stream has ended here and its successor has `sent`. It lists only nodes
    /// that have all of that, the old home among them.
    ///
    /// # Panics
    /// If the successor lacks messages.
    pub fn handed_over(&self, to: &NodeId, sent: Written) -> Definition {
        assert_eq!(sent.last, self.written.last, "a successor lacks messages");
        let known = &self.definition;
        let mut holders = known.holders.clone();
        holders.retain(|node| node != to && self.holders.has(node, sent));
        holders.push(known.home.clone());
        holders.truncate(known.copies());
        known.moved(to.clone(), holders, sent.last)
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::{Instance, Timestamp};

    use super::*;
    use crate::rules::{StreamId, StreamName, StreamSettings};

    const START: Duration = Duration::ZERO;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).unwrap()
    }

    fn started(steps: &[Step]) -> Sender {
        match steps {
            [Step::Start(sender)] => sender.clone(),
            _ => panic!("{steps:?}"),
        }
    }

    /// A stream on `a` whose one copy is on `b`, and whose writer waits for message 1.
    fn waiting() -> (Replication, Sender) {
        let mut settings = StreamSettings::new(Instance::Events, []);
        settings.copies = 1;
        let name = StreamName::new("orders").unwrap();
        let mut stream =
            Definition::new(name, StreamId(7), node("a"), Timestamp::from_millis(0)).changed(Some(settings));
        stream.holders = vec![node("b")];
        let mut rule = Replication::new(stream, START);
        let b = started(&rule.on(Event::Candidates(vec![node("b"), node("c")]), START));
        assert_eq!(
            rule.on(Event::Acked(b.clone(), Some(rule.written())), START),
            [Step::EndAlert]
        );
        assert_eq!(rule.on(Event::Written(1), START), []);
        assert_eq!(rule.on(Event::Awaited, START), []);
        (rule, b)
    }

    #[test]
    fn a_commit_that_is_overdue_still_comes() {
        let (mut rule, b) = waiting();
        assert_eq!(rule.next_due(START), Some(COMMIT_WITHIN));
        assert_eq!(rule.on(Event::Tick, COMMIT_WITHIN), [Step::Overdue]);
        assert_eq!(rule.next_due(COMMIT_WITHIN), None);
        let written = rule.written();
        assert_eq!(
            rule.on(Event::Acked(b, Some(written)), COMMIT_WITHIN),
            [Step::Commit(written)]
        );
    }

    #[test]
    fn a_new_holder_counts_once_it_has_the_stored_list() {
        let (mut rule, b) = waiting();
        let (now, later) = (Duration::from_secs(2), Duration::from_secs(3));
        assert_eq!(rule.on(Event::Away(b), START), []);
        let c = started(&rule.on(Event::Tick, now));
        let stored = rule.on(Event::Acked(c.clone(), Some(rule.written())), now);
        let [Step::Store(next)] = &stored[..] else {
            panic!("{stored:?}")
        };
        assert_eq!(next.holders, [node("c")]);

        assert_eq!(rule.on(Event::StoreEnded, now), [], "it has failed");
        assert_eq!(rule.next_due(now), Some(later));
        assert_eq!(rule.on(Event::Tick, later), stored);
        assert_eq!(rule.on(Event::Defined(next.clone()), later), [Step::EndAlert]);
        assert_eq!(rule.on(Event::StoreEnded, later), [Step::Stop(node("b"))]);
        let written = rule.written();
        assert_eq!(rule.on(Event::Acked(c, Some(written)), later), [Step::Commit(written)]);
    }

    #[test]
    fn a_sender_that_was_stopped_does_not_count() {
        let (mut rule, _) = waiting();
        let earlier = started(&rule.on(Event::Successor(node("d")), START));
        assert_eq!(rule.on(Event::NoSuccessor, START), [Step::Stop(node("d"))]);
        let present = started(&rule.on(Event::Successor(node("d")), START));
        rule.on(Event::Acked(earlier, Some(rule.written())), START);
        assert_eq!(rule.succession(&node("d"), START), Succession::CatchingUp);
        rule.on(Event::Acked(present, Some(rule.written())), START);
        assert_eq!(rule.succession(&node("d"), START), Succession::Ready);
        assert_eq!(
            rule.handed_over(&node("d"), rule.written()).holders,
            [node("a")],
            "b lacks the message"
        );
    }

    #[test]
    fn missing_copies_are_reported_once() {
        let (mut rule, b) = waiting();
        rule.on(Event::Away(b), START);
        assert!(rule.on(Event::Tick, REPORT_AFTER).contains(&Step::RaiseAlert(1)));
        assert_eq!(rule.on(Event::Tick, REPORT_AFTER * 2), []);
    }

    #[test]
    #[should_panic = "has not written"]
    fn no_copy_is_ahead_of_its_home() {
        let (mut rule, b) = waiting();
        rule.on(
            Event::Acked(
                b,
                Some(Written {
                    last: 2,
                    ..rule.written()
                }),
            ),
            START,
        );
    }
}
