//! What happens to the nodes, and what operators do.

use std::time::Duration;

use bellwether_streams::majority;
use bellwether_streams::replication::Event;

use super::{Files, NODES, Role, World};
use crate::marker::Marker;

impl World {
    pub(super) fn disturb(&mut self, node: usize) {
        let home = self.index_of(&self.latest.home);
        let victim = if self.random.percent(30) { home } else { node };
        match self.random.below(16) {
            0 | 1 => self.crash(victim),
            2 => self.nodes[victim].is_cut_off = true,
            3..7 => (self.nodes[victim].is_running, self.nodes[victim].is_cut_off) = (true, false),
            7 | 8 => self.pass_time(),
            12 => self.slow = node,
            9 if self.has_all_copies() && !self.has_replaced_home() => {
                self.crash(victim);
                let node = &mut self.nodes[victim];
                (node.files, node.known, node.is_running) = (Files::default(), None, true);
            }
            10 => self.change_copies(home),
            11 if node != home => {
                let successor = Event::Successor(self.nodes[node].id.clone());
                if let Role::Serving(serving) = &mut self.nodes[home].role {
                    serving.on(successor, self.now);
                }
            }
            _ if !self.nodes[home].is_running && self.nodes[node].is_running => self.take_over(node, home),
            _ => {}
        }
    }

    /// Whether a node takes itself for the home, although there is a later term.
    fn has_replaced_home(&self) -> bool {
        self.nodes.iter().any(|node| {
            let known = node.known.as_ref();
            known.is_some_and(|known| known.home == node.id && !known.has_term_of(&self.latest))
        })
    }

    fn crash(&mut self, node: usize) {
        let node = &mut self.nodes[node];
        (node.is_running, node.session, node.role) = (false, None, Role::Idle);
    }

    fn pass_time(&mut self) {
        self.now += Duration::from_secs(self.random.pick(&[1, 3, 61]));
        for node in &mut self.nodes {
            if let Role::Serving(serving) = &mut node.role {
                serving.on(Event::Tick, self.now);
            }
        }
    }

    fn change_copies(&mut self, home: usize) {
        let Role::Serving(serving) = &self.nodes[home].role else {
            return;
        };
        let mut next = serving.definition().changed(serving.definition().settings.clone());
        if let Some(settings) = &mut next.settings {
            settings.copies = 1 + self.random.index(3);
        }
        if self.store(home, &next)
            && let Role::Serving(serving) = &mut self.nodes[home].role
        {
            serving.on(Event::Defined(Box::new(next)), self.now);
        }
    }

    /// The operator keeps the lost home off until all other nodes have heard of the new home.
    fn take_over(&mut self, node: usize, lost: usize) {
        if !self.learn_latest(node) {
            return;
        }
        let stream = self.latest.clone();
        let holders = stream.holders.iter().map(|id| self.index_of(id));
        let present = holders.filter(|holder| self.reaches(node, *holder) && self.nodes[*holder].files.is_whole);
        let next = stream.moved(self.nodes[node].id.clone(), stream.holders.clone(), u64::MAX);
        if present.count() >= majority(stream.holders.len()) && self.store(node, &next) {
            self.nodes[node].files.home_in = None;
            let others = (0..NODES).filter(|other| *other != lost);
            others.for_each(|other| self.nodes[other].learn(&next));
            self.markers.reach(Marker::StreamTakenOver);
        }
    }
}
