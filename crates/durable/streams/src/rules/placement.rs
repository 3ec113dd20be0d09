//! Which nodes should keep the copies of a stream, and which of them should vote.
//!
//! [`Placement`] says which nodes qualify, and in which order. The home chooses among them by its [`Outlook`].

use std::collections::{BTreeMap, BTreeSet};

use bellwether_message::{NodeId, ZoneName};

use crate::rules::outlook::{Going, Outlook, either_names};
use crate::rules::{COPIES_FOR_FAILOVER, Definition};

/// A member in the zone of the home that runs, stays, and can keep copies.
#[derive(Debug, Clone)]
pub(crate) struct Prospect {
    pub(crate) node: NodeId,
    /// Whether it is known to have `stream_votes` on.
    pub(crate) may_vote: bool,
}

/// The nodes that the home of a stream can choose from.
#[derive(Debug, Clone, Default)]
pub(crate) struct Placement {
    pub(crate) home_may_vote: bool,
    /// In the order in which they are asked. It differs from stream to stream, so that copies are spread.
    pub(crate) prospects: Vec<Prospect>,
    /// See [`Outlook`] for these six.
    pub(crate) lasting_voters: usize,
    pub(crate) going: BTreeMap<NodeId, Going>,
    pub(crate) domains: BTreeMap<NodeId, ZoneName>,
    pub(crate) unlinked: BTreeMap<NodeId, BTreeSet<NodeId>>,
    pub(crate) carried: BTreeMap<NodeId, BTreeSet<NodeId>>,
    pub(crate) undialable: BTreeSet<NodeId>,
}

impl Placement {
    /// Two copies if that gives a new stream failover, at once or when an absent node returns. Otherwise none.
    pub(crate) fn default_copies(&self) -> usize {
        let has_failover = self.home_may_vote && self.max_voting_copies() >= COPIES_FOR_FAILOVER;
        if has_failover { COPIES_FOR_FAILOVER } else { 0 }
    }

    /// The most copies that can be asked for, for a stream that is `known` or new.
    pub(crate) fn max_copies(&self, known: Option<&Definition>) -> usize {
        let must_vote = known.is_some_and(Definition::has_elections);
        let without_votes = if must_vote { 0 } else { self.prospects.len() };
        self.max_voting_copies().max(without_votes)
    }

    /// An append needs half of the copies, so the others may be on nodes that are absent.
    fn max_voting_copies(&self) -> usize {
        self.lasting_voters.clamp(self.voting(), 2 * self.voting())
    }

    /// Whether a new stream gets voters at once.
    pub(crate) fn begins_with_voters(&self, new: &Definition) -> bool {
        new.wanted_voters() > 1 && self.home_may_vote && self.voting() >= new.copies()
    }

    /// What the home of a stream needs to know. A stream that is to have no copies has no candidates.
    pub(crate) fn outlook(self, stream: &Definition) -> Outlook {
        let wants_voters = stream.wanted_voters() > 1 || stream.has_default_copies;
        let has_voters = stream.has_elections() || (wants_voters && self.home_may_vote);
        let mut able = if stream.follows_members() {
            self.prospects
        } else {
            Vec::new()
        };
        let votes = |prospect: &Prospect| has_voters && prospect.may_vote;
        able.sort_by_key(|prospect| !votes(prospect));
        let voting = able.iter().filter(|prospect| votes(prospect));
        Outlook {
            may_vote: voting.map(|prospect| prospect.node.clone()).collect(),
            candidates: able.into_iter().map(|prospect| prospect.node).collect(),
            going: self.going,
            domains: self.domains,
            unlinked: self.unlinked,
            carried: self.carried,
            undialable: self.undialable,
            lasting_voters: self.lasting_voters,
        }
    }

    /// A better home for a new stream than this node, `own`: a server, if the carriers cannot dial this node, and best one of
    /// three voters with direct links.
    pub(crate) fn better_home(&self, own: &NodeId) -> Option<&NodeId> {
        let is_server = |node: &NodeId| !self.undialable.contains(node);
        let voters = self.prospects.iter().filter(|prospect| prospect.may_vote);
        let voters = Vec::from_iter(voters.map(|prospect| &prospect.node));
        let servers = Vec::from_iter(voters.iter().copied().filter(|node| is_server(node)));
        match servers.first() {
            Some(first) if !is_server(own) => self.directly_linked_home(own, &servers).or(Some(*first)),
            None if !(is_server(own) && self.home_may_vote) => self.directly_linked_home(own, &voters),
            _ => self.directly_linked_home(own, &servers),
        }
    }

    /// One of three `voters` with direct links, unless `own` has such links with two of them.
    fn directly_linked_home<'a>(&self, own: &NodeId, voters: &[&'a NodeId]) -> Option<&'a NodeId> {
        let carried = self.carried.get(own)?;
        // The other end of a carried link tells this node of all its carried links. Until then, it may have any.
        let is_known = |node: &&NodeId| !carried.contains(*node) || self.carried.contains_key(*node);
        let voters = voters.iter().copied().filter(is_known);
        let are_direct = |one: &NodeId, other: &NodeId| one != other && !either_names(&self.carried, one, other);
        let has_partners = |home: &NodeId| {
            let near = Vec::from_iter(voters.clone().filter(|voter| are_direct(home, voter)));
            near.iter().any(|one| near.iter().any(|other| are_direct(one, other)))
        };
        if has_partners(own) {
            None
        } else {
            voters.clone().find(|voter| has_partners(voter))
        }
    }

    /// Number of the prospects that may vote.
    pub(crate) fn voting(&self) -> usize {
        self.prospects.iter().filter(|prospect| prospect.may_vote).count()
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::{Instance, Timestamp};

    use super::*;
    use crate::rules::election::FIRST_TERM;
    use crate::rules::{StreamId, StreamName, StreamSettings};

    fn nodes(names: &[&str]) -> Vec<NodeId> {
        names.iter().map(|name| NodeId::new(name).unwrap()).collect()
    }

    /// `quiet` and `mute` have their votes turned off.
    fn among(names: &[&str]) -> Placement {
        let prospect = |node: NodeId| Prospect {
            may_vote: !["quiet", "mute"].contains(&node.as_str()),
            node,
        };
        Placement {
            home_may_vote: true,
            prospects: nodes(names).into_iter().map(prospect).collect(),
            ..Placement::default()
        }
    }

    fn with_copies(copies: usize) -> Definition {
        let (name, home) = (StreamName::new("orders").unwrap(), NodeId::new("a").unwrap());
        let mut settings = StreamSettings::new(Instance::Events, []);
        settings.copies = copies;
        Definition::new(name, StreamId(7), home, Timestamp::from_millis(0)).changed(Some(settings))
    }

    #[test]
    fn a_new_stream_gets_failover_only_if_three_nodes_may_vote() {
        let (mut enough, too_few) = (among(&["b", "c"]), among(&["b", "mute", "quiet"]));
        assert_eq!((enough.default_copies(), too_few.default_copies()), (2, 0));
        assert!(enough.begins_with_voters(&with_copies(2)) && !too_few.begins_with_voters(&with_copies(2)));
        assert_eq!(too_few.max_copies(None), 3);
        enough.home_may_vote = false;
        assert_eq!(enough.default_copies(), 0);
    }

    #[test]
    fn nodes_that_may_vote_are_preferred_if_the_stream_can_have_voters() {
        let placement = among(&["quiet", "mute", "c", "b"]);
        let choice = |stream: &Definition| {
            let outlook = placement.clone().outlook(stream);
            (outlook.candidates, outlook.may_vote)
        };
        assert_eq!(choice(&with_copies(0)), (nodes(&[]), nodes(&[])));
        assert_eq!(
            choice(&with_copies(1)),
            (nodes(&["quiet", "mute", "c", "b"]), nodes(&[]))
        );
        assert_eq!(choice(&with_copies(2)).0, nodes(&["c", "b", "quiet", "mute"]));
        let with_voters = with_copies(2).in_term(FIRST_TERM);
        assert_eq!(
            choice(&with_voters),
            (nodes(&["c", "b", "quiet", "mute"]), nodes(&["c", "b"]))
        );
    }

    #[test]
    fn half_of_the_copies_of_a_new_stream_may_be_on_absent_nodes() {
        let limits = |running: &[&str], lasting_voters| {
            let placement = Placement {
                lasting_voters,
                ..among(running)
            };
            (placement.default_copies(), placement.max_copies(None))
        };
        assert_eq!(limits(&["b"], 1), (0, 1));
        assert_eq!(limits(&["b"], 4), (2, 2));
        assert_eq!(limits(&[], 2), (0, 0));
        assert_eq!(limits(&["b", "c"], 4), (2, 4));
    }
}
