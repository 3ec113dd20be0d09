//! Which nodes should keep the copies of a stream, and which of them should vote.
//!
//! [`Placement`] says which nodes qualify, and in which order. [`targets`] chooses among them as holders come and go.

use std::time::Duration;

use bellwether_message::NodeId;

use crate::rules::{COPIES_FOR_FAILOVER, Definition, Holders};

/// A running member in the zone of the home whose release can keep copies.
#[derive(Debug, Clone)]
pub(crate) struct Prospect {
    pub(crate) node: NodeId,
    /// False if it is known to run a release from before elections.
    pub(crate) knows_voters: bool,
    /// Whether it is known to have `stream_votes` on.
    pub(crate) may_vote: bool,
}

/// The nodes that the home of a stream can choose from.
#[derive(Debug, Clone)]
pub(crate) struct Placement {
    pub(crate) home_may_vote: bool,
    /// In the order in which they are asked. It differs from stream to stream, so that copies are spread.
    pub(crate) prospects: Vec<Prospect>,
}

impl Placement {
    /// Two copies if that gives a new stream failover, and otherwise none.
    pub(crate) fn default_copies(&self) -> usize {
        let has_failover = self.home_may_vote && self.voting() >= COPIES_FOR_FAILOVER;
        if has_failover { COPIES_FOR_FAILOVER } else { 0 }
    }

    /// The most copies that can be asked for, for a stream that is `known` or new.
    pub(crate) fn max_copies(&self, known: Option<&Definition>) -> usize {
        let must_vote = known.is_some_and(Definition::has_elections);
        if must_vote { self.voting() } else { self.prospects.len() }
    }

    /// Whether a new stream gets voters at once.
    pub(crate) fn begins_with_voters(&self, new: &Definition) -> bool {
        new.wanted_voters() > 1 && self.home_may_vote && self.voting() >= new.copies()
    }

    /// The nodes that can keep a copy of a stream, the preferred ones first.
    pub(crate) fn holders(&self, stream: &Definition) -> Vec<NodeId> {
        let mut able: Vec<&Prospect> = self.able(stream).collect();
        able.sort_by_key(|prospect| !self.votes(prospect, stream));
        able.into_iter().map(|prospect| prospect.node.clone()).collect()
    }

    /// Those of the [holders](Self::holders) that may become voters.
    pub(crate) fn voters(&self, stream: &Definition) -> Vec<NodeId> {
        let voting = self.able(stream).filter(|prospect| self.votes(prospect, stream));
        voting.map(|prospect| prospect.node.clone()).collect()
    }

    /// A stream without copies has no prospects: it does not follow the members.
    fn able(&self, stream: &Definition) -> impl Iterator<Item = &Prospect> {
        let is_able = |prospect: &&Prospect| stream.copies() > 0 && (stream.voters.is_empty() || prospect.knows_voters);
        self.prospects.iter().filter(is_able)
    }

    fn votes(&self, prospect: &Prospect, stream: &Definition) -> bool {
        prospect.may_vote && (stream.has_elections() || (stream.wanted_voters() > 1 && self.home_may_vote))
    }

    fn voting(&self) -> usize {
        self.prospects.iter().filter(|prospect| prospect.may_vote).count()
    }
}

/// The nodes to which the home sends a stream. It has the [holders](Placement::holders) and the [voters](Placement::voters)
/// to choose from, and knows from `copies` which ones answer.
pub(super) fn targets(
    stream: &Definition,
    copies: &Holders,
    holders: &[NodeId],
    voters: &[NodeId],
    now: Duration,
) -> Vec<NodeId> {
    if !stream.has_elections() {
        return copies.targets(&stream.holders, stream.copies(), holders, now);
    }
    // A voter in another zone, or one that no longer may vote, gets the stream until another copy is ready.
    let stays = |node: &NodeId| voters.contains(node) || !copies.is_current(node);
    let (staying, leaving): (Vec<_>, Vec<_>) = stream.holders.iter().cloned().partition(stays);
    let mut targets = copies.targets(&staying, stream.copies(), voters, now);
    targets.extend(leaving);
    targets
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

    /// `old` runs a release from before elections, and `mute` has its votes turned off.
    fn among(names: &[&str]) -> Placement {
        let prospect = |node: NodeId| Prospect {
            knows_voters: node.as_str() != "old",
            may_vote: !["old", "mute"].contains(&node.as_str()),
            node,
        };
        Placement {
            home_may_vote: true,
            prospects: nodes(names).into_iter().map(prospect).collect(),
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
        let (mut enough, too_few) = (among(&["b", "c"]), among(&["b", "mute", "old"]));
        assert_eq!((enough.default_copies(), too_few.default_copies()), (2, 0));
        assert!(enough.begins_with_voters(&with_copies(2)) && !too_few.begins_with_voters(&with_copies(2)));
        assert_eq!(too_few.max_copies(None), 3);
        enough.home_may_vote = false;
        assert_eq!(enough.default_copies(), 0);
    }

    #[test]
    fn nodes_that_may_vote_are_preferred_if_the_stream_can_have_voters() {
        let placement = among(&["old", "mute", "c", "b"]);
        assert_eq!(placement.holders(&with_copies(0)), []);
        assert_eq!(placement.holders(&with_copies(1)), nodes(&["old", "mute", "c", "b"]));
        assert_eq!(placement.voters(&with_copies(1)), []);
        assert_eq!(placement.holders(&with_copies(2)), nodes(&["c", "b", "old", "mute"]));
        let with_voters = with_copies(2).in_term(FIRST_TERM);
        assert_eq!(placement.holders(&with_voters), nodes(&["c", "b", "mute"]));
        assert_eq!(placement.voters(&with_voters), nodes(&["c", "b"]));
    }
}
