//! Goal: whatever is lost, delayed or restarted, all nodes soon show the same alerts, and these are right. Method:
//! nodes whose clocks differ publish, acknowledge and end alerts, and restart, over a network that delays and drops
//! messages. After each step the nodes have some time to agree, also on ended alerts; then each shows exactly the
//! others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_mesh::records::agreement::*;
use bellwether_message::{Epoch, NodeId, Timestamp};
use proptest::prelude::*;

use crate::rules::alert_book::{
    Acknowledgement, Alert, AlertBook, AlertSettings, AlertState, AlertView, KEEP_ENDS, Moment, Severity,
};

const NODES: usize = 3;
const KEYS: usize = 3;
/// Within this time all nodes must agree, even if a digest is lost.
const AGREE_WITHIN: Duration = Duration::from_secs(200);
const NOTHING: Summary = Summary { digest: 1, count: 0 };
const SOMETHING: Summary = Summary { digest: 2, count: 1 };
const STEP: Duration = Duration::from_millis(100);
const SETTINGS: AlertSettings = AlertSettings {
    dedupe_for: Duration::from_secs(300),
    escalate_after: Duration::from_secs(900),
};

#[derive(Debug, Clone)]
enum Message {
    Raised(Alert),
    Acknowledged(String, Acknowledgement),
    Cleared(String, Moment),
    /// By the node with this index.
    Stated(usize, Statement, Summary),
}

#[derive(Debug, Clone, Copy)]
enum Action {
    /// The first number is the node, the second the key.
    Raise(usize, usize),
    /// The last value is true if the acknowledgement has a resolution.
    Acknowledge(usize, usize, bool),
    Clear(usize, usize),
    Kill(usize),
    /// All nodes stop cleanly and start again, one right after the other.
    RestartAll,
}

struct Node {
    /// Itself and those that answer before it.
    members: BTreeSet<(NodeId, Epoch)>,
    book: AlertBook,
    agreement: Agreement,
    differences: Differences,
    /// Difference of the wall clock.
    clock_ms: i64,
    epoch: u64,
    seq: u64,
    /// The messages that a newcomer can still read.
    backlog: Vec<Message>,
    /// When the node ticks within each second.
    phase: Duration,
}

struct World {
    nodes: Vec<Node>,
    now: Duration,
    /// Messages on their way, by time of arrival, with their receiver.
    sent: BTreeMap<(Duration, u64), (usize, Message)>,
    /// For each pair of nodes, when the last message arrives: messages do not overtake each other.
    last: BTreeMap<(usize, usize), Duration>,
    random: u64,
    statements: u64,
}

fn own() -> NodeId {
    NodeId::new("m").unwrap()
}

fn id(index: usize) -> NodeId {
    NodeId::new(&format!("n{index}")).unwrap()
}

fn summary(book: &AlertBook) -> Summary {
    Summary {
        digest: book.digest(),
        count: book.len(),
    }
}

fn stated(statement: Statement, summary: Summary) -> Part {
    Parts::default().finish_with(statement, summary).remove(0)
}

/// A member, `rank` others before it, and one after it in this epoch.
fn members(rank: usize, epoch: u64) -> BTreeSet<(NodeId, Epoch)> {
    let id = |name: &str| NodeId::new(name).unwrap();
    let before = (0..rank).map(|nth| (id(&format!("a{nth}")), Epoch(1)));
    before.chain([(own(), Epoch(1)), (id("z"), Epoch(epoch))]).collect()
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self {
            nodes: Vec::new(),
            now: KEEP_ENDS,
            sent: BTreeMap::new(),
            last: BTreeMap::new(),
            random: seed,
            statements: 0,
        };
        for index in 0..NODES {
            let clock_ms = world.below(1_200_000) as i64 - 600_000;
            let phase = STEP * world.below(10) as u32;
            world.nodes.push(Node {
                members: members(index * TOGETHER, 1),
                book: AlertBook::new(SETTINGS),
                agreement: Agreement::default(),
                differences: Differences::default(),
                clock_ms,
                epoch: 0,
                seq: 0,
                backlog: Vec::new(),
                phase,
            });
        }
        world
    }

    /// SplitMix64.
    fn below(&mut self, limit: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % limit
    }

    fn moment(&mut self, node: usize) -> Moment {
        let now = i64::try_from(self.now.as_millis()).unwrap();
        let node = &mut self.nodes[node];
        node.seq += 1;
        Moment {
            time_ms: now + node.clock_ms,
            seq: node.seq,
        }
    }

    /// Sends a message to all other nodes. One in ten is lost.
    fn send(&mut self, from: usize, message: &Message) {
        for to in (0..NODES).filter(|to| *to != from) {
            let delay = Duration::from_millis(self.below(900));
            let last = self.last.entry((from, to)).or_default();
            *last = (*last).max(self.now + delay);
            let at = *last;
            let number = self.below(u64::MAX);
            if self.below(10) > 0 {
                self.sent.insert((at, number), (to, message.clone()));
            }
        }
    }

    /// Publishes an alert message: this node applies it after its own state, the others as it was published.
    fn publish(&mut self, from: usize, key: &str, message: Message) {
        let node = &mut self.nodes[from];
        let own = match message.clone() {
            Message::Raised(alert) => Message::Raised(Alert {
                at: node.book.after_known(key, alert.at),
                ..alert
            }),
            Message::Acknowledged(id, ack) => {
                let at = node.book.after_known(key, ack.at);
                Message::Acknowledged(id, Acknowledgement { at, ..ack })
            }
            Message::Cleared(key, at) => Message::Cleared(key.clone(), node.book.after_known(&key, at)),
            stated => stated,
        };
        self.apply(from, own);
        self.nodes[from].backlog.push(message.clone());
        self.send(from, &message);
    }

    fn apply(&mut self, to: usize, message: Message) {
        let now = self.now;
        let node = &mut self.nodes[to];
        match message {
            Message::Raised(alert) => node.book.on_raised(alert, now),
            Message::Acknowledged(id, ack) => node.book.on_acknowledged(&id, ack, now),
            Message::Cleared(key, at) => drop(node.book.on_cleared(&key, at, now)),
            Message::Stated(from, statement, theirs) => {
                let own = summary(&node.book);
                node.agreement.on_statement(&stated(statement, theirs), own, false, now);
                node.differences.on_summary(&id(from), theirs, own, false, now);
            }
        }
    }

    /// Gives a node the records in which it differs from another.
    fn transfer(&mut self, from: usize, to: usize) -> Taken {
        let known = BTreeSet::from_iter(self.nodes[to].book.versions().map(|(_, version)| version.value()));
        let book = &self.nodes[from].book;
        let lacking = book.versions().filter(|(_, version)| !known.contains(&version.value()));
        let records = Vec::from_iter(lacking.map(|(key, _)| book.share_one(key, self.now)));
        for record in &records {
            let json = serde_json::to_vec(record).unwrap();
            self.nodes[to]
                .book
                .learn(serde_json::from_slice(&json).unwrap(), self.now);
        }
        if records.is_empty() {
            Taken::Nothing
        } else {
            Taken::Records
        }
    }

    /// Lets a node take records, if that is due. One transfer in ten fails.
    fn take_records(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let Some(Transfer::Take(source)) = node.differences.next(summary(&node.book), self.now) else {
            return;
        };
        let from = (0..NODES).find(|other| id(*other) == source).unwrap();
        let taken = match self.below(10) {
            0 => Taken::Interrupted,
            _ => self.transfer(from, index),
        };
        self.nodes[index].differences.on_taken(&source, taken, self.now);
    }

    fn restart(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        node.book = AlertBook::new(SETTINGS);
        node.agreement = Agreement::default();
        node.differences = Differences::default();
        node.epoch += 1;
        node.seq = 0;
        node.backlog.clear();
        self.sent.retain(|_, (to, _)| *to != index);
        let mut replayed: Vec<Message> = self.nodes.iter().flat_map(|node| node.backlog.clone()).collect();
        while !replayed.is_empty() {
            let next = self.below(replayed.len() as u64) as usize;
            self.apply(index, replayed.remove(next));
        }
    }

    fn step(&mut self) {
        self.now += STEP;
        while let Some(first) = self.sent.first_entry().filter(|first| first.key().0 <= self.now) {
            let (to, message) = first.remove();
            self.apply(to, message);
        }
        for index in 0..NODES {
            let node = &mut self.nodes[index];
            if !(self.now - node.phase).as_millis().is_multiple_of(TICK.as_millis()) {
                continue;
            }
            node.book.expire(self.now);
            let known = summary(&node.book);
            let members = node.members.clone().into();
            if let Some(statement) = node.agreement.tick(known, &own(), members, self.now) {
                self.statements += 1;
                self.send(index, &Message::Stated(index, statement, known));
            }
            self.take_records(index);
        }
    }

    /// The alerts of a node that are not over.
    fn ongoing(&self, node: usize) -> Vec<AlertView> {
        let all = self.nodes[node].book.all().into_iter();
        all.filter(|alert| alert.state != AlertState::Cleared).collect()
    }

    fn is_settled(&self) -> bool {
        let digest = self.nodes[0].book.digest();
        self.sent.is_empty() && self.nodes.iter().all(|node| node.book.digest() == digest)
    }

    fn agrees_on(&self, expected: &BTreeSet<String>) -> bool {
        let first = self.ongoing(0);
        let keys: BTreeSet<String> = first.iter().map(|alert| alert.key.clone()).collect();
        keys == *expected && (1..NODES).all(|node| self.ongoing(node) == first)
    }

    fn take(&mut self, action: Action, expected: &mut BTreeSet<String>) {
        match action {
            Action::Raise(node, key) => {
                let (key, at) = (format!("k{key}"), self.moment(node));
                let epoch = self.nodes[node].epoch;
                let alert = Alert {
                    alert_id: format!("{node}/{epoch}/{}", at.seq),
                    key: key.clone(),
                    former_key: None,
                    observed: None,
                    severity: Severity::Critical,
                    title: "it is broken".to_owned(),
                    source: "test".to_owned(),
                    is_per_node: false,
                    affected_node: None,
                    context: serde_json::Map::new(),
                    node: NodeId::new(&format!("n{node}")).unwrap(),
                    epoch: Epoch(epoch),
                    requires_ack: true,
                    timestamp: Timestamp::from_millis(at.time_ms),
                    at,
                };
                expected.insert(key.clone());
                self.publish(node, &key, Message::Raised(alert));
            }
            Action::Acknowledge(node, key, resolves) => {
                let key = format!("k{key}");
                let alerts = self.ongoing(node).into_iter();
                let ids: Vec<String> = alerts
                    .filter(|alert| alert.key == key)
                    .map(|alert| alert.alert_id)
                    .collect();
                for id in ids {
                    let ack = Acknowledgement {
                        resolution: resolves.then(|| "restarted".to_owned()),
                        by: format!("n{node}"),
                        note: None,
                        at: self.moment(node),
                    };
                    self.publish(node, &key, Message::Acknowledged(id, ack));
                }
                if resolves {
                    expected.remove(&key);
                }
            }
            Action::Clear(node, key) => {
                let (key, at) = (format!("k{key}"), self.moment(node));
                expected.remove(&key);
                self.publish(node, &key, Message::Cleared(key.clone(), at));
            }
            Action::Kill(node) => self.restart(node),
            Action::RestartAll => {
                for stopped in 0..NODES {
                    // A clean stop gives the others what they lack.
                    for to in (0..NODES).filter(|to| *to != stopped) {
                        self.transfer(stopped, to);
                    }
                    self.restart(stopped);
                }
            }
        }
    }
}

fn actions() -> impl Strategy<Value = Vec<Action>> {
    let of = || (0..NODES, 0..KEYS);
    let action = prop_oneof![
        4 => of().prop_map(|(node, key)| Action::Raise(node, key)),
        2 => (of(), any::<bool>()).prop_map(|((node, key), resolves)| Action::Acknowledge(node, key, resolves)),
        2 => of().prop_map(|(node, key)| Action::Clear(node, key)),
        1 => (0..NODES).prop_map(Action::Kill),
        1 => Just(Action::RestartAll),
    ];
    prop::collection::vec(action, 1..12)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn all_nodes_soon_show_the_alerts_that_are_not_over(seed in any::<u64>(), actions in actions()) {
        let mut world = World::new(seed);
        let mut expected = BTreeSet::new();
        for (index, action) in actions.iter().enumerate() {
            world.take(*action, &mut expected);
            let until = world.now + AGREE_WITHIN;
            while world.now < until && !(world.is_settled() && world.agrees_on(&expected)) {
                world.step();
            }
            let shown: Vec<_> = (0..NODES).map(|node| world.ongoing(node)).collect();
            prop_assert!(world.agrees_on(&expected), "action {index}, {action:?}: {expected:?} is open, but {shown:#?}");
        }
        // When all agree, one node repeats its digest each interval.
        for _ in 0..600 {
            world.step();
        }
        let before = world.statements;
        for _ in 0..6_000 {
            world.step();
        }
        prop_assert!(world.statements - before <= 33, "{} statements in ten minutes", world.statements - before);
    }
}

#[test]
fn in_a_large_mesh_a_question_is_not_repeated_while_that_of_another_node_is_open() {
    for (rank, has_other_asked, expected) in [(1, true, 3), (80, false, 3), (80, true, 1)] {
        let mut agreement = Agreement::default();
        if has_other_asked {
            agreement.on_statement(&stated(Statement::Question, NOTHING), NOTHING, false, Duration::ZERO);
        }
        let tick = |second| agreement.tick(NOTHING, &own(), members(rank, 1).into(), TICK * second);
        let mut statements = vec![Statement::Question; expected];
        statements.extend(has_other_asked.then_some(Statement::Digest));
        assert_eq!(Vec::from_iter((0..20).filter_map(tick)), statements, "rank {rank}");
    }
}

#[test]
fn in_a_large_mesh_the_last_node_answers_although_members_come_and_go() {
    let mut agreement = Agreement::default();
    let tick = |agreement: &mut Agreement, second: u64| {
        // Every five seconds, a member is back in its next epoch.
        let members = members(10 * TOGETHER, second / 5).into();
        agreement.tick(SOMETHING, &own(), members, Duration::from_secs(second))
    };
    tick(&mut agreement, 0);
    // The answer to its question.
    agreement.on_statement(&stated(Statement::Digest, NOTHING), SOMETHING, false, Duration::ZERO);
    // A node of 0.9.0, so that the answer can be told from other statements.
    let of_0_9 = serde_json::from_str(r#"{"statement": "digest", "digest": 1}"#).unwrap();
    agreement.on_statement(&of_0_9, SOMETHING, false, Duration::ZERO);
    let answered_at = (1..60).find(|second| tick(&mut agreement, *second) == Some(Statement::Everything));
    assert_eq!(answered_at, Some(13), "after eleven seconds without a change");
}

#[test]
fn a_newcomer_is_a_member_or_epoch_that_was_not_there_at_the_last_tick() {
    let mut agreement = Agreement::without_questions();
    let mut seconds = 0;
    for (rank, epoch, is_empty, has_newcomer) in [
        (1, 1, false, false), // no member is new at the first tick
        (1, 1, false, false),
        (2, 1, false, true),
        (1, 1, false, false),
        (1, 2, false, true),
        (2, 2, true, true),
    ] {
        seconds += 1;
        let now = Duration::from_secs(seconds);
        let known = if is_empty { NOTHING } else { SOMETHING };
        let published = agreement.tick(known, &own(), members(rank, epoch).into(), now);
        assert_eq!(agreement.has_newcomer(), has_newcomer, "{seconds}");
        // Otherwise a node publishes its summary only at a tick without a change.
        let is_greeted = has_newcomer && published == Some(Statement::Digest);
        assert_eq!(is_greeted, has_newcomer && !is_empty, "{seconds}");
    }
}

#[test]
fn all_records_are_published_only_for_a_node_of_0_9_0_that_differs() {
    for (heard, is_published) in [
        (&[r#"{"statement": "digest", "digest": 1, "count": 0}"#][..], false),
        (&[r#"{"statement": "question", "digest": 1, "count": 0}"#], false),
        (&[r#"{"statement": "question", "digest": 2}"#], false),
        (&[r#"{"statement": "question", "digest": 1}"#], true),
        (&[r#"{"statement": "everything", "digest": 1}"#], true),
        // The summary of another node gives it no records, but all the records of that node do.
        (
            &[
                r#"{"statement": "digest", "digest": 1}"#,
                r#"{"statement": "digest", "digest": 2, "count": 1}"#,
            ],
            true,
        ),
        (
            &[
                r#"{"statement": "digest", "digest": 1}"#,
                r#"{"statement": "everything", "digest": 2}"#,
            ],
            false,
        ),
    ] {
        let mut agreement = Agreement::without_questions();
        for part in heard {
            agreement.on_statement(&serde_json::from_str(part).unwrap(), SOMETHING, false, Duration::ZERO);
        }
        let tick = |second| agreement.tick(SOMETHING, &own(), members(0, 1).into(), TICK * second);
        let published = (0..100).filter_map(tick).filter(|it| *it == Statement::Everything);
        assert_eq!(published.count(), usize::from(is_published), "{heard:?}");
    }
}
