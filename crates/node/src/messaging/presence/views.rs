//! Rules: the rooms that clients of this node watch, and what each node is asked about them. This node is asked like any other.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use bellwether_mesh::NoAnswer;
use bellwether_message::user_share::for_user;
use bellwether_message::{Epoch, NodeId};

use super::entry::{Entry, Room};
use super::questions::{Answer, Question};
use super::view::{View, Watcher};
use super::{BATCH, Full};

/// Rooms that are watched at this node. Further rooms are refused.
pub(super) const MAX_ROOMS: usize = 32_768;
/// [Bytes](Entry::bytes) in all watched rooms. A node whose entries in a room do not fit is named as missing there.
pub(super) const MAX_BYTES: usize = 64 * 1024 * 1024;
/// Rooms that one question asks for. The next question has further rooms.
const ROOMS_AT_ONCE: usize = 512;
/// Missing nodes that are named.
const MAX_NAMED: usize = 64;
/// The first list of a room waits this long for the nodes that have not answered, and then names them as missing.
const FIRST_LIST_WITHIN: Duration = Duration::from_secs(1);
/// A member whose answer was lost keeps its clients for this long, since a link is soon dialed again.
const DOUBT_FOR: Duration = Duration::from_secs(1);
/// Longest pause before a node that has refused is asked again, and the pause before a room that did not fit is.
pub(super) const ASK_AGAIN_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Views {
    rooms: BTreeMap<Room, View>,
    /// The number of rooms in each [bucket](Room::bucket).
    buckets: BTreeMap<u32, usize>,
    bytes: usize,
    living: BTreeMap<NodeId, Asked>,
    /// The other nodes of the mesh, which are not asked.
    absent: Vec<NodeId>,
    last_serial: u64,
}

/// A living member, and how much is known of its clients.
#[derive(Debug)]
struct Asked {
    epoch: Epoch,
    /// The version of its last answer. `None` while nothing is known.
    version: Option<u64>,
    /// The rooms that it has yet to send.
    lacking: BTreeSet<Room>,
    /// The rooms that did not fit, each with the time at which it is asked for again.
    postponed: BTreeMap<Room, Duration>,
    /// The serial of the open question, and whether that waits for a change.
    open: Option<(u64, bool)>,
    /// Whether it has answered since the last tick.
    has_answered: bool,
    failing_since: Option<Duration>,
    not_before: Duration,
}

impl Views {
    pub(super) fn is_empty(&self) -> bool {
        self.rooms.is_empty()
    }

    pub(super) fn watch(&mut self, room: &Room, rooms_of_user: Option<usize>, now: Duration) -> Result<Watcher, Full> {
        let is_user = rooms_of_user.is_some();
        if let Some(view) = self.rooms.get_mut(room) {
            return Ok(view.watcher(is_user));
        }
        if self.rooms.len() >= rooms_of_user.map_or(MAX_ROOMS, |held| for_user(MAX_ROOMS, held)) {
            return Err(Full::Watched);
        }
        *self.buckets.entry(room.bucket()).or_default() += 1;
        for asked in self.living.values_mut().filter(|asked| asked.version.is_some()) {
            asked.lacking.insert(room.clone());
            asked.open.take_if(|(_, waits)| *waits);
        }
        let view = View::new(room.clone(), now + FIRST_LIST_WITHIN);
        Ok(self.rooms.entry(room.clone()).or_insert(view).watcher(is_user))
    }

    /// Takes over the living members, this node included, and all `others` that belong to the mesh.
    pub(super) fn set_nodes(&mut self, living: &BTreeMap<NodeId, Epoch>, mut others: Vec<NodeId>) {
        others.retain(|node| !living.contains_key(node));
        let is_lost = |node: &NodeId, asked: &mut Asked| living.get(node) != Some(&asked.epoch);
        let lost = Vec::from_iter(self.living.extract_if(.., is_lost));
        if lost.is_empty() && living.len() == self.living.len() && others == self.absent {
            return;
        }
        self.absent = others;
        for (node, _) in &lost {
            self.forget_clients(node);
        }
        for (node, epoch) in living {
            let asked = self.living.entry(node.clone()).or_insert_with(|| Asked::new(*epoch));
            // A lost node may have been the relay of this question.
            asked.open.take_if(|_| !lost.is_empty());
        }
        self.rooms.values_mut().for_each(View::doubt_missing);
    }

    /// The questions to ask now, each with a serial for its answer. A question replaces the previous one to its node.
    pub(super) fn take_questions(&mut self, now: Duration) -> Vec<(NodeId, u64, Question)> {
        let mut questions = Vec::new();
        for (node, asked) in self.living.iter_mut().filter(|(_, asked)| asked.is_due(now)) {
            let rooms: Vec<Room> = match asked.version {
                Some(_) => asked.lacking.iter().take(ROOMS_AT_ONCE).cloned().collect(),
                None => self.rooms.keys().take(ROOMS_AT_ONCE).cloned().collect(),
            };
            let question = Question {
                epoch: asked.epoch,
                since: asked.version,
                buckets: [],
                bits: self.buckets.keys().copied().collect(),
                waits: rooms.is_empty() && asked.failing_since.is_none(),
                rooms,
            };
            self.last_serial += 1;
            asked.open = Some((self.last_serial, question.waits));
            questions.push((node.clone(), self.last_serial, question));
        }
        questions
    }

    pub(super) fn on_answer(&mut self, node: &NodeId, serial: u64, answer: Result<Answer, NoAnswer>, now: Duration) {
        let Some(asked) = self.living.get_mut(node) else { return };
        if asked.open.take_if(|(open, _)| *open == serial).is_none() {
            return;
        }
        asked.has_answered = true;
        let answer = match answer {
            Ok(answer) => answer,
            Err(reason) => return asked.on_failure(reason, now),
        };
        (asked.version, asked.failing_since) = (Some(answer.version), None);
        if answer.has_gap {
            asked.lacking = self.rooms.keys().cloned().collect();
            asked.postponed.clear();
            self.rooms.values_mut().for_each(View::doubt_missing);
        }
        for (room, number, entry) in answer.changes {
            if self.living.get(node).is_some_and(|asked| asked.knows(&room)) {
                self.change(node, &room, now, |view| view.set(node, number, entry));
            }
        }
        for (room, entries) in answer.rooms {
            self.on_room(node, &room, entries, now);
        }
    }

    fn on_room(&mut self, node: &NodeId, room: &Room, entries: Vec<Entry>, now: Duration) {
        if !self
            .living
            .get_mut(node)
            .is_some_and(|asked| asked.lacking.remove(room))
        {
            return;
        }
        self.change(node, room, now, |view| view.replace(node, entries));
        if let Some(view) = self.rooms.get_mut(room).filter(|view| view.first_list_by().is_some()) {
            publish(room, view, (&self.living, &self.absent), now);
        }
    }

    /// Changes the entries of a node in a room, or drops them all if they do not fit.
    fn change(&mut self, node: &NodeId, room: &Room, now: Duration, change: impl FnOnce(&mut View)) {
        let (Some(view), Some(asked)) = (self.rooms.get_mut(room), self.living.get_mut(node)) else {
            return;
        };
        self.bytes -= view.bytes();
        change(view);
        let most = match view.is_only_for_users() {
            true => for_user(MAX_BYTES, view.bytes()),
            false => MAX_BYTES,
        };
        if self.bytes + view.bytes() > most {
            view.replace(node, Vec::new());
            asked.postponed.insert(room.clone(), now + ASK_AGAIN_AFTER);
        }
        self.bytes += view.bytes();
    }

    fn forget_clients(&mut self, node: &NodeId) {
        for view in self.rooms.values_mut() {
            self.bytes -= view.bytes();
            view.replace(node, Vec::new());
            self.bytes += view.bytes();
        }
    }

    /// Gives the watchers a batch of changes. Breaks, and forgets all nodes, if no room is watched any more.
    pub(super) fn tick(&mut self, now: Duration) -> ControlFlow<()> {
        for (room, view) in self.rooms.extract_if(.., |_, view| !view.is_watched()) {
            self.bytes -= view.bytes();
            self.buckets.entry(room.bucket()).and_modify(|rooms| *rooms -= 1);
            for asked in self.living.values_mut() {
                asked.lacking.remove(&room);
                asked.postponed.remove(&room);
            }
        }
        self.buckets.retain(|_, rooms| *rooms > 0);
        if self.rooms.is_empty() {
            *self = Self::default();
            return ControlFlow::Break(());
        }
        let given_up = self
            .living
            .iter_mut()
            .filter_map(|(node, asked)| asked.tick(now).then(|| node.clone()));
        for node in Vec::from_iter(given_up) {
            self.forget_clients(&node);
        }
        for (room, view) in &mut self.rooms {
            publish(room, view, (&self.living, &self.absent), now);
        }
        ControlFlow::Continue(())
    }
}

/// Gives the watchers of a room its changes, unless its first list still waits for a node.
fn publish(room: &Room, view: &mut View, (living, absent): (&BTreeMap<NodeId, Asked>, &[NodeId]), now: Duration) {
    if view.first_list_by().is_some_and(|time| now < time) && living.values().any(|asked| asked.will_send(room)) {
        return;
    }
    view.publish(now, || {
        let unknown = living.iter().filter(|(_, asked)| !asked.knows(room));
        let missing = BTreeSet::from_iter(unknown.map(|(node, _)| node).chain(absent));
        missing.into_iter().take(MAX_NAMED).cloned().collect()
    });
}

impl Asked {
    fn new(epoch: Epoch) -> Self {
        Self {
            epoch,
            version: None,
            lacking: BTreeSet::new(),
            postponed: BTreeMap::new(),
            open: None,
            has_answered: false,
            failing_since: None,
            not_before: Duration::ZERO,
        }
    }

    /// Changes are asked for once in a batch, and rooms at once.
    fn is_due(&self, now: Duration) -> bool {
        let is_urgent = !self.lacking.is_empty() && self.failing_since.is_none();
        self.open.is_none() && now >= self.not_before && (is_urgent || !self.has_answered)
    }

    fn knows(&self, room: &Room) -> bool {
        self.version.is_some() && !self.lacking.contains(room) && !self.postponed.contains_key(room)
    }

    fn will_send(&self, room: &Room) -> bool {
        self.failing_since.is_none() && (self.version.is_none() || self.lacking.contains(room))
    }

    fn on_failure(&mut self, reason: NoAnswer, now: Duration) {
        let failing_for = now.saturating_sub(*self.failing_since.get_or_insert(now));
        // A node refuses while it starts, which can take long.
        if reason == NoAnswer::Refused {
            self.not_before = now + failing_for.clamp(BATCH, ASK_AGAIN_AFTER);
        }
    }

    /// Returns whether the node has just been given up, so that its clients leave.
    fn tick(&mut self, now: Duration) -> bool {
        self.has_answered = false;
        if self.version.is_some() && self.failing_since.is_some_and(|since| now >= since + DOUBT_FOR) {
            let failing_since = self.failing_since;
            *self = Self::new(self.epoch);
            self.failing_since = failing_since;
            return true;
        }
        for (room, _) in self.postponed.extract_if(.., |_, time| *time <= now) {
            self.lacking.insert(room);
            self.open.take_if(|(_, waits)| *waits);
        }
        false
    }
}
