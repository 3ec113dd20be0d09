//! One stream with copies on five nodes: the real rules of replication, with simulated disks, links and operators.
//!
//! Each question between nodes takes two steps, so anything can happen before it arrives and before its answer does.
//! Nodes crash, are cut off and lose their disks; operators move the stream and change its number of copies. Whatever was
//! committed must keep its number at every later home, and the stream must serve again once the faults are over.
//!
//! The faults stay within what is promised: one disk is lost at a time, a replaced home cannot return to nodes that know
//! nothing of the next term, and a stream is only taken over or restored by a node that has learned its latest
//! definition. Purges and limits are left to the simulation of whole nodes.

mod faults;
mod opening;
mod serving;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use bellwether_message::{Epoch, Instance, NodeId, Timestamp};
use bellwether_streams::{Definition, LogOutline, StreamId, StreamName, StreamSettings, majority};

use self::opening::Restoring;
use self::serving::Serving;
use crate::marker::Markers;
use crate::random::Random;
use crate::run::Failure;

const NODES: usize = 5;
/// Steps during which faults happen.
const STEPS: usize = 1_200;
/// Rounds after the last fault within which the stream must serve with all its copies.
const HEALED_WITHIN: usize = 2_000;

/// The result of one seed.
#[derive(Debug)]
pub struct ReplicationRun {
    /// Number of messages that were committed.
    pub committed: usize,
    /// The markers that were reached.
    pub markers: Markers,
    errors: Vec<String>,
}

impl ReplicationRun {
    /// Runs a seed to its end.
    pub fn new(seed: u64) -> Self {
        let mut world = World::new(seed);
        // The rules assert what must never be.
        if catch_unwind(AssertUnwindSafe(|| world.run())).is_err() {
            world.errors.push("an assertion has failed, see above".to_owned());
        }
        Self {
            committed: world.committed.len(),
            markers: world.markers,
            errors: world.errors,
        }
    }

    /// Checks the run.
    ///
    /// # Errors
    /// The first invariant that was violated.
    pub fn check(&self) -> Result<(), Failure> {
        match self.errors.is_empty() {
            true => Ok(()),
            false => Err(Failure::Errors(self.errors.clone())),
        }
    }
}

/// A message: the epoch in which it was written, and a number that no other message has.
type Message = (Epoch, u64);

/// What a node has of the stream on its disk.
#[derive(Debug, Default)]
struct Files {
    log: Vec<Message>,
    is_whole: bool,
    /// In this term, the files are those of the home.
    home_in: Option<u64>,
}

impl Files {
    fn last(&self) -> u64 {
        self.log.len() as u64
    }

    fn outline(&self) -> LogOutline {
        let mut epochs: Vec<_> = self.log.iter().map(|(epoch, _)| *epoch).zip(1..).collect();
        epochs.dedup_by_key(|(epoch, _)| *epoch);
        let last = self.last();
        LogOutline { epochs, last }
    }
}

#[derive(Debug, Default)]
enum Role {
    #[default]
    Idle,
    Restoring(Box<Restoring>),
    Serving(Box<Serving>),
}

#[derive(Debug)]
struct Node {
    id: NodeId,
    is_running: bool,
    is_cut_off: bool,
    /// The latest definition on its disk.
    known: Option<Definition>,
    files: Files,
    /// The session in which its copy is used, and the definition with which that has begun.
    session: Option<(u64, Definition)>,
    role: Role,
}

impl Node {
    fn learn(&mut self, stream: &Definition) {
        if self.known.as_ref().is_none_or(|known| stream.replaces(known)) {
            self.known = Some(stream.clone());
        }
    }

    /// Stores a change of its own, unless another change has come between.
    fn store(&mut self, next: &Definition) -> bool {
        let follows = self.known.as_ref().is_some_and(|known| next.follows(known));
        if follows {
            self.known = Some(next.clone());
        }
        follows
    }
}

#[derive(Debug)]
struct World {
    random: Random,
    now: Duration,
    nodes: Vec<Node>,
    /// A node whose updates take long, so that it is often behind.
    slow: usize,
    /// Whether clients append at present.
    is_busy: bool,
    /// Source of epochs, sessions and messages.
    counter: u64,
    committed: Vec<Message>,
    /// The latest definition that any node has stored.
    latest: Definition,
    markers: Markers,
    errors: Vec<String>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let node = |nth| Node {
            id: NodeId::new(&format!("n{nth}")).expect("a valid name"),
            is_running: true,
            is_cut_off: false,
            known: None,
            files: Files::default(),
            session: None,
            role: Role::Idle,
        };
        let mut nodes: Vec<Node> = (0..NODES).map(node).collect();
        let mut settings = StreamSettings::new(Instance::Events, []);
        settings.copies = 1 + random.index(3);
        let name = StreamName::new("orders").expect("a valid name");
        let new = Definition::new(name, StreamId(seed), nodes[0].id.clone(), Timestamp::from_millis(0));
        let latest = new.changed(Some(settings));
        (nodes[0].known, nodes[0].files.home_in) = (Some(latest.clone()), Some(latest.term));
        Self {
            is_busy: true,
            slow: random.index(NODES),
            random,
            now: Duration::ZERO,
            nodes,
            counter: 0,
            committed: Vec::new(),
            latest,
            markers: Markers::default(),
            errors: Vec::new(),
        }
    }

    fn run(&mut self) {
        let faults = self.random.between(4, 20);
        for _ in 0..STEPS {
            let node = self.random.index(NODES);
            self.is_busy ^= self.random.percent(3);
            match self.random.below(100) {
                _ if !self.errors.is_empty() => return,
                draw if draw < faults => self.disturb(node),
                ..75 => self.work(self.index_of(&self.latest.home)),
                _ => self.work(node),
            }
        }
        for node in &mut self.nodes {
            (node.is_running, node.is_cut_off) = (true, false);
        }
        self.is_busy = true;
        let before = self.committed.len();
        for _ in 0..HEALED_WITHIN {
            if !self.errors.is_empty() || (self.committed.len() > before && self.has_all_copies()) {
                return;
            }
            self.now += Duration::from_millis(100);
            (0..NODES).for_each(|node| self.work(node));
        }
        let latest = &self.latest;
        self.errors.push(format!("the stream does not recover: {latest:?}"));
    }

    /// Lets a node take one step.
    fn work(&mut self, node: usize) {
        if !self.nodes[node].is_running {
            return;
        }
        let other = self.random.index(NODES);
        if self.random.percent(20) {
            self.gossip(other, node);
        }
        self.nodes[node].role = match std::mem::take(&mut self.nodes[node].role) {
            Role::Idle => self.follow_definition(node),
            Role::Restoring(restoring) => self.restore(node, restoring),
            Role::Serving(serving) => self.serve(node, serving),
        };
    }

    fn gossip(&mut self, from: usize, to: usize) {
        if self.reaches(from, to)
            && let Ok([from, to]) = self.nodes.get_disjoint_mut([from, to])
            && let Some(known) = &from.known
        {
            to.learn(known);
        }
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        let is_linked = |node: usize| self.nodes[node].is_running && !self.nodes[node].is_cut_off;
        from == to || (is_linked(from) && is_linked(to))
    }

    fn index_of(&self, id: &NodeId) -> usize {
        self.nodes
            .iter()
            .position(|node| node.id == *id)
            .expect("a node of this run")
    }

    fn next_number(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    fn store(&mut self, node: usize, next: &Definition) -> bool {
        let is_stored = self.nodes[node].store(next);
        if is_stored && next.replaces(&self.latest) {
            self.latest = next.clone();
            self.check_holders();
        }
        is_stored
    }

    /// The invariant that makes a restore safe: of any majority of whole copies, one has all that was committed.
    fn check_holders(&mut self) {
        let holders = &self.latest.holders;
        let copies = holders.iter().map(|id| &self.nodes[self.index_of(id)].files);
        let behind = copies.filter(|files| files.is_whole && !files.log.starts_with(&self.committed));
        if behind.count() >= majority(holders.len()) {
            self.errors
                .push(format!("most of the holders {holders:?} lack committed messages"));
        }
    }

    /// Whether a node accepts a question of the home in `stream`. If it knows a later term, that home learns of it.
    fn accepts(&mut self, from: usize, to: usize, stream: &Definition) -> bool {
        if !self.reaches(from, to) {
            return false;
        }
        self.nodes[to].learn(stream);
        let is_present = self.nodes[to]
            .known
            .as_ref()
            .is_some_and(|known| known.has_term_of(stream));
        if !is_present {
            self.gossip(to, from);
        }
        is_present
    }

    /// Begins a session with the copy at a node, and ends any earlier one.
    fn survey(&mut self, from: usize, to: usize, stream: &Definition) -> Option<u64> {
        if !self.accepts(from, to, stream) || !matches!(self.nodes[to].role, Role::Idle) {
            return None;
        }
        let session = self.next_number();
        self.nodes[to].session = Some((session, stream.clone()));
        Some(session)
    }

    /// The files of a node, if the session goes on.
    fn in_session(&mut self, from: usize, to: usize, session: u64) -> Option<&mut Files> {
        let (_, stream) = self.nodes[to]
            .session
            .clone()
            .filter(|(present, _)| *present == session)?;
        self.accepts(from, to, &stream).then(|| &mut self.nodes[to].files)
    }

    /// Whether the home and all the holders that are asked for have the latest definition, and whole copies.
    fn has_all_copies(&self) -> bool {
        let has_all = |id: &NodeId| {
            let node = &self.nodes[self.index_of(id)];
            let counts = node.files.is_whole || node.files.home_in == Some(self.latest.term);
            counts && node.known.as_ref() == Some(&self.latest)
        };
        let Definition { home, holders, .. } = &self.latest;
        let is_served = matches!(self.nodes[self.index_of(home)].role, Role::Serving(_));
        is_served && holders.len() == self.latest.copies() && has_all(home) && holders.iter().all(has_all)
    }
}
