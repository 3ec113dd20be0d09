//! The nodes whose records differ from those of this node, and with which of them it compares next.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_message::{Epoch, NodeId};

use super::{Backoff, INTERVAL, Summary, TICK};
use crate::member_set::MemberSet;

/// Wait before a comparison with a node that has fewer records. Mostly that node only lacks some, and has taken them by then.
const WAIT_FOR_FEWER: Duration = Duration::from_secs(3);
/// Wait before a comparison with another zone, except at a relay. Mostly the relay has brought the records into this zone by then.
const WAIT_FOR_RELAY: Duration = Duration::from_secs(5);
/// How long a member has no link to this node until it is given records unasked. Mostly the two links come up together.
const WAIT_FOR_LINK: Duration = Duration::from_secs(5);

/// Records that move between this node and another one, after a comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transfer {
    /// This node takes the records that it lacks.
    Take(NodeId),
    /// This node gives the other node the records that it lacks, because that node cannot ask.
    Give(NodeId),
}

/// How a [`Transfer::Take`] has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Taken {
    /// The other node has no record that this node lacks.
    Nothing,
    /// This node has got all that it lacked.
    Records,
    /// The other node has not answered to the end.
    Interrupted,
}

/// Decides when a node compares its records with another node. It does so with one node at a time, so that it gets each record once.
#[derive(Debug, Default)]
pub struct Differences {
    /// At most one entry for each node that has published within the last [`INTERVAL`], or since the last pause began.
    different: BTreeMap<NodeId, Difference>,
    /// The members without a link to this node, and when they are given records. `None` once they were.
    unlinked: BTreeMap<(NodeId, Epoch), Option<Duration>>,
    /// The summary of this node at the last decision, and of the node from which it takes records.
    own: Option<Summary>,
    source: Option<Summary>,
    /// For records that are taken and change nothing.
    backoff: Backoff,
}

#[derive(Debug)]
struct Difference {
    theirs: Summary,
    heard_at: Duration,
    due: Duration,
}

impl Differences {
    /// Records the summary that a node has published. `is_behind_relay`: it is in another zone, and this node is no relay.
    pub fn on_summary(&mut self, node: &NodeId, theirs: Summary, own: Summary, is_behind_relay: bool, now: Duration) {
        let earlier = self.different.remove(node);
        if theirs == own {
            // The records that have changed nothing were only outdated, or are those of a single node with other settings.
            self.backoff = Backoff::default();
            return;
        }
        let wait = match is_behind_relay {
            true => WAIT_FOR_RELAY,
            false if theirs.count < own.count => WAIT_FOR_FEWER,
            false => Duration::ZERO,
        };
        // A node that repeats its summary must not put the comparison off.
        let due = earlier.map_or(Duration::MAX, |earlier| earlier.due);
        let difference = Difference {
            theirs,
            heard_at: now,
            due: due.min(now.saturating_add(wait)),
        };
        self.different.insert(node.clone(), difference);
    }

    /// Records that a member has appeared. Its records do not wait for a pause that those of other nodes have caused.
    pub fn on_newcomer(&mut self) {
        self.backoff = Backoff::default();
    }

    /// Records the members to which this node has a link, and which have none to it. Call it at each tick.
    pub fn on_unlinked(&mut self, members: &MemberSet, now: Duration) {
        self.unlinked.retain(|member, _| members.contains(member));
        for member in members.iter() {
            let due = now.saturating_add(WAIT_FOR_LINK);
            self.unlinked.entry(member.clone()).or_insert(Some(due));
        }
    }

    /// The transfer that begins now. Call it only while none is under way.
    pub fn next(&mut self, own: Summary, now: Duration) -> Option<Transfer> {
        if self.own.replace(own) != Some(own) {
            self.backoff = Backoff::default();
        }
        self.different.retain(|_, difference| difference.theirs != own);
        let due = self.different.iter().filter(|(_, difference)| difference.due <= now);
        // The node that has waited longest, so that nodes which never answer hold up no other.
        let first = due.min_by_key(|(_, difference)| difference.due);
        if let Some((node, difference)) = first.filter(|_| self.backoff.is_over(now)) {
            self.source = Some(difference.theirs);
            return Some(Transfer::Take(node.clone()));
        }
        let mut unlinked = self.unlinked.iter_mut();
        let ((node, _), due) = unlinked.find(|(_, due)| due.is_some_and(|due| due <= now))?;
        *due = None;
        (own.count > 0).then(|| Transfer::Give(node.clone()))
    }

    /// Records the end of a [`Transfer::Take`].
    pub fn on_taken(&mut self, node: &NodeId, taken: Taken, now: Duration) {
        let source = self.source.take();
        if taken == Taken::Interrupted {
            return self.try_later(node, now);
        }
        // Nodes with the same summary have the same records.
        self.different.retain(|_, difference| Some(difference.theirs) != source);
        if taken == Taken::Records {
            self.backoff.prolong(now);
        }
    }

    /// The link to the node may still be coming up. The pauses double, until the summary is so old that another one is due.
    fn try_later(&mut self, node: &NodeId, now: Duration) {
        let Some(difference) = self.different.get_mut(node) else {
            return;
        };
        let age = now.saturating_sub(difference.heard_at);
        difference.due = now.saturating_add(age.max(TICK / 2));
        if age >= INTERVAL {
            self.different.remove(node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Summary = Summary { digest: 1, count: 10 };
    const MORE: Summary = Summary { digest: 2, count: 11 };
    const FEWER: Summary = Summary { digest: 3, count: 9 };

    fn id(name: &str) -> NodeId {
        NodeId::new(name).unwrap()
    }

    /// The seconds at which records are taken, with the node. Each transfer ends at once, and changes nothing.
    fn takes(differences: &mut Differences, seconds: std::ops::Range<u32>, taken: Taken) -> Vec<(u32, String)> {
        let mut takes = Vec::new();
        for second in seconds {
            while let Some(Transfer::Take(node)) = differences.next(OWN, TICK * second) {
                differences.on_taken(&node, taken, TICK * second);
                takes.push((second, node.to_string()));
            }
        }
        takes
    }

    #[test]
    fn one_of_the_nodes_with_the_same_summary_is_asked_and_a_far_or_poorer_node_later() {
        let mut differences = Differences::default();
        let far = Summary { digest: 4, ..MORE };
        for (node, theirs) in [("a", far), ("b", FEWER), ("c", MORE), ("d", MORE), ("e", OWN)] {
            differences.on_summary(&id(node), theirs, OWN, node == "a", Duration::ZERO);
        }
        let expected = [(0, "c"), (3, "b"), (5, "a")].map(|(second, node)| (second, node.to_owned()));
        assert_eq!(takes(&mut differences, 0..100, Taken::Nothing), expected);
    }

    #[test]
    fn a_difference_that_has_ended_meanwhile_costs_nothing() {
        let mut differences = Differences::default();
        differences.on_summary(&id("a"), FEWER, OWN, false, Duration::ZERO);
        differences.on_summary(&id("a"), OWN, OWN, false, TICK);
        differences.on_summary(&id("b"), MORE, OWN, true, TICK);
        assert_eq!(differences.next(MORE, INTERVAL), None);
    }

    #[test]
    fn a_node_that_does_not_answer_is_asked_ever_more_rarely_and_then_no_more() {
        let mut differences = Differences::default();
        differences.on_summary(&id("a"), MORE, OWN, false, Duration::ZERO);
        let takes = takes(&mut differences, 0..1_000, Taken::Interrupted);
        let seconds = Vec::from_iter(takes.into_iter().map(|(second, _)| second));
        assert_eq!(seconds, [0, 1, 2, 4, 8, 16, 32, 64]);
    }

    #[test]
    fn records_that_change_nothing_are_taken_ever_more_rarely() {
        let mut differences = Differences::default();
        let mut seconds = Vec::new();
        for second in 0..40 {
            differences.on_summary(&id("a"), MORE, OWN, false, TICK * second);
            let takes = takes(&mut differences, second..second + 1, Taken::Records);
            seconds.extend(takes.into_iter().map(|(second, _)| second));
        }
        assert_eq!(seconds, [0, 1, 3, 7, 15, 31]);
        assert_eq!(differences.next(FEWER, TICK * 40), Some(Transfer::Take(id("a"))));
    }

    #[test]
    fn the_pause_ends_with_an_equal_summary_and_with_a_newcomer() {
        let ends: [fn(&mut Differences); 2] = [
            |differences| differences.on_summary(&id("c"), OWN, OWN, false, Duration::ZERO),
            Differences::on_newcomer,
        ];
        for end in ends {
            let mut differences = Differences::default();
            differences.on_summary(&id("a"), MORE, OWN, false, Duration::ZERO);
            assert_eq!(takes(&mut differences, 0..1, Taken::Records).len(), 1);
            differences.on_summary(&id("b"), MORE, OWN, false, Duration::ZERO);
            assert_eq!(differences.next(OWN, Duration::ZERO), None);
            end(&mut differences);
            assert_eq!(differences.next(OWN, Duration::ZERO), Some(Transfer::Take(id("b"))));
        }
    }

    #[test]
    fn a_member_that_stays_without_a_link_to_this_node_is_given_records_once() {
        let mut differences = Differences::default();
        let mut transfers = Vec::new();
        for second in 0..100 {
            let unlinked = if second < 3 { &["a", "b"][..] } else { &["a"] };
            let unlinked = MemberSet::new(unlinked.iter().map(|name| (id(name), Epoch(1))).collect());
            differences.on_unlinked(&unlinked, TICK * second);
            transfers.extend(differences.next(OWN, TICK * second).map(|it| (second, it)));
        }
        assert_eq!(transfers, [(5, Transfer::Give(id("a")))]);
    }
}
