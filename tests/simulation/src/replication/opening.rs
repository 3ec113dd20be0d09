//! A node that does not serve the stream: it opens it, restores it, or gives up a copy that is not needed.

use bellwether_message::Epoch;
use bellwether_streams::{Cut, Definition, Offer, Removed, Restoration};

use super::serving::Serving;
use super::{Files, Role, World};
use crate::marker::Marker;

/// A home that asks its holders, one in each step, and then fetches a log.
#[derive(Debug)]
pub(super) struct Restoring {
    stream: Definition,
    unasked: Vec<usize>,
    /// The whole copies, each with its session.
    offers: Vec<(Offer, u64)>,
}

impl World {
    pub(super) fn follow_definition(&mut self, node: usize) -> Role {
        let Some(stream) = self.nodes[node].known.clone() else {
            return Role::Idle;
        };
        if stream.home != self.nodes[node].id {
            self.give_up_copy(node, &stream);
            return Role::Idle;
        }
        self.nodes[node].session = None;
        let holders: Vec<usize> = stream.holders.iter().map(|id| self.index_of(id)).collect();
        if self.nodes[node].files.home_in == Some(stream.term) {
            let own = self.offer_of(node);
            let mut offers = holders
                .iter()
                .filter_map(|holder| self.ask_for_offer(node, *holder, &stream));
            if !offers.any(|(offer, _)| offer.has_more_than(&own)) {
                return self.open(node, stream);
            }
        }
        if !self.learn_latest(node) || self.latest != stream {
            return Role::Idle;
        }
        Role::Restoring(Box::new(Restoring {
            stream,
            unasked: holders,
            offers: Vec::new(),
        }))
    }

    /// Asks all members for the definition. Returns whether one of them had the latest.
    pub(super) fn learn_latest(&mut self, node: usize) -> bool {
        (0..self.nodes.len()).for_each(|other| self.gossip(other, node));
        self.nodes[node].known.as_ref() == Some(&self.latest)
    }

    fn offer_of(&self, node: usize) -> Offer {
        Offer {
            node: self.nodes[node].id.clone(),
            log: self.nodes[node].files.outline(),
            removed: Removed::default(),
        }
    }

    fn ask_for_offer(&mut self, node: usize, holder: usize, stream: &Definition) -> Option<(Offer, u64)> {
        let session = self.survey(node, holder, stream)?;
        self.nodes[holder]
            .files
            .is_whole
            .then(|| (self.offer_of(holder), session))
    }

    pub(super) fn restore(&mut self, node: usize, mut restoring: Box<Restoring>) -> Role {
        if let Some(holder) = restoring.unasked.pop() {
            let offer = self.ask_for_offer(node, holder, &restoring.stream);
            restoring.offers.extend(offer);
            return Role::Restoring(restoring);
        }
        self.fetch(node, &restoring)
            .map_or(Role::Idle, |next| self.open(node, next))
    }

    /// Completes the log of the home, and stores the definition of its next term.
    fn fetch(&mut self, node: usize, restoring: &Restoring) -> Option<Definition> {
        let offers: Vec<&Offer> = restoring.offers.iter().map(|(offer, _)| offer).collect();
        let plan = Restoration::plan(&restoring.stream, &offers, Removed::default())?;
        let (source, session) = restoring.offers.iter().find(|(offer, _)| offer.node == plan.source)?;
        let holder = self.index_of(&source.node);
        let log = match holder == node {
            true => self.nodes[node].files.log.clone(),
            false => self.in_session(node, holder, *session)?.log.clone(),
        };
        let files = &mut self.nodes[node].files;
        let kept = Cut::of_home(&files.outline(), &source.log, 0).last as usize;
        files.log.truncate(kept);
        files.log.extend(&log[kept..]);
        (files.is_whole, files.home_in) = (true, Some(plan.next.term));
        // A crash may come between the files and the definition.
        if self.random.percent(10) || !self.store(node, &plan.next) {
            return None;
        }
        self.markers.reach(Marker::StreamRestored);
        Some(plan.next)
    }

    fn open(&mut self, node: usize, stream: Definition) -> Role {
        let present = self.nodes[node].known.as_ref();
        if !present.is_some_and(|present| present.has_term_of(&stream)) {
            return Role::Idle;
        }
        self.nodes[node].session = None;
        let (epoch, last) = (Epoch(self.next_number()), self.nodes[node].files.last());
        let mut serving = Serving::new(stream, epoch, last, self.now);
        self.rank_candidates(node, &mut serving);
        Role::Serving(Box::new(serving))
    }

    fn give_up_copy(&mut self, node: usize, stream: &Definition) {
        let (id, home) = (&self.nodes[node].id, self.index_of(&stream.home));
        if self.nodes[node].files.is_whole
            && !stream.holders.contains(id)
            && self.reaches(node, home)
            && matches!(&self.nodes[home].role, Role::Serving(serving) if serving.lets_go(id))
        {
            (self.nodes[node].files, self.nodes[node].session) = (Files::default(), None);
            self.markers.reach(Marker::StreamCopyGivenUp);
        }
    }
}
