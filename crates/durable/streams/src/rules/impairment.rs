//! What makes a running node a poor voter, and when it tells other nodes of that.
//!
//! A home cannot see it by itself: it sends nothing for a quiet stream, and does not use the links between its holders.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_message::{Epoch, NodeId};
use serde::{Deserialize, Serialize};

/// A link counts as missing after this time. Links also lack for a moment whenever a node starts or fails.
const MISSING_AFTER: Duration = Duration::from_secs(3);
/// Pause before a node is told again that has not answered.
const AGAIN_AFTER: Duration = Duration::from_secs(10);
/// Number of nodes that are told in one turn. The others wait for the next turns.
const TOLD_AT_ONCE: usize = 16;

/// What a node says of itself. The default is a node without any trouble.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Impairment {
    /// Whether its disk fails, hangs, or has no room for copies.
    pub(crate) cannot_write: bool,
    /// The running nodes of its zone with which it has no link.
    pub(crate) unlinked: BTreeSet<NodeId>,
    /// The nodes with which a link goes through carriers.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) carried: BTreeSet<NodeId>,
}

/// Since when each link of this node has been missing.
#[derive(Debug, Default)]
pub(crate) struct MissingLinks(BTreeMap<NodeId, Duration>);

impl MissingLinks {
    /// Takes the nodes that have no link now. Returns those that have had none for a while.
    pub(crate) fn lasting(&mut self, unlinked: impl Iterator<Item = NodeId>, now: Duration) -> BTreeSet<NodeId> {
        let before = std::mem::take(&mut self.0);
        self.0
            .extend(unlinked.map(|node| (node.clone(), before.get(&node).copied().unwrap_or(now))));
        let lasting = self.0.iter().filter(|(_, since)| now >= **since + MISSING_AFTER);
        lasting.map(|(node, _)| node.clone()).collect()
    }
}

/// What other nodes believe of this node. Those without an entry believe that it has no trouble.
#[derive(Debug, Default)]
pub(crate) struct Beliefs(BTreeMap<NodeId, (Epoch, Belief)>);

#[derive(Debug)]
enum Belief {
    Known(Impairment),
    /// The node has not answered. It is told again at this time.
    Unknown(Duration),
}

impl Beliefs {
    /// Whether no node has to be told, whichever members there are.
    pub(crate) fn are_right(&self, own: &Impairment) -> bool {
        self.0.is_empty() && *own == Impairment::default()
    }

    /// The `members` that are to be told now. Missing links matter only to a node that `keeps_streams`; carried
    /// links also to their other ends, which may have to choose another home for a new stream.
    pub(crate) fn due(
        &mut self,
        own: &Impairment,
        members: &BTreeMap<NodeId, Epoch>,
        keeps_streams: impl Fn(&NodeId) -> bool,
        now: Duration,
    ) -> Vec<NodeId> {
        self.0.retain(|node, (epoch, _)| members.get(node) == Some(&*epoch));
        let is_due = |(node, _): &(&NodeId, &Epoch)| match self.0.get(*node) {
            Some((_, Belief::Known(told))) => told != own,
            Some((_, Belief::Unknown(again_at))) => now >= *again_at,
            None => {
                own.cannot_write
                    || own.carried.contains(*node)
                    || (*own != Impairment::default() && keeps_streams(node))
            }
        };
        let due = Vec::from_iter(members.iter().filter(is_due).take(TOLD_AT_ONCE));
        for (node, epoch) in &due {
            self.0
                .insert((*node).clone(), (**epoch, Belief::Unknown(now + AGAIN_AFTER)));
        }
        due.into_iter().map(|(node, _)| node.clone()).collect()
    }

    /// A node that was [due](Self::due) has answered.
    pub(crate) fn on_told(&mut self, node: &NodeId, told: &Impairment) {
        if *told == Impairment::default() {
            self.0.remove(node);
        } else if let Some((_, belief)) = self.0.get_mut(node) {
            *belief = Belief::Known(told.clone());
        }
    }

    /// Makes a node due that has learned of the trouble by asking, so that it also learns of its end.
    pub(crate) fn on_asked(&mut self, node: NodeId, epoch: Epoch) {
        self.0.insert(node, (epoch, Belief::Unknown(Duration::ZERO)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_epoch_of_a_member_is_told_each_change_until_it_answers() {
        let (mut beliefs, b, well) = (Beliefs::default(), NodeId::new("b").unwrap(), Impairment::default());
        let mut full = well.clone();
        full.cannot_write = true;
        for (own, epoch, second, is_due, answers) in [
            (&well, 1, 0, false, false),
            (&full, 1, 1, true, false),
            (&full, 1, 10, false, false),
            (&full, 1, 11, true, true),
            (&full, 1, 30, false, false),
            (&full, 2, 31, true, true),
            (&well, 2, 32, true, true),
        ] {
            let members = BTreeMap::from([(b.clone(), Epoch(epoch))]);
            let due = beliefs.due(own, &members, |_| false, Duration::from_secs(second));
            assert_eq!(!due.is_empty(), is_due, "at {second} s");
            if answers {
                beliefs.on_told(&b, own);
            }
        }
        assert!(beliefs.are_right(&well));
    }

    #[test]
    fn a_link_that_lacks_for_a_moment_is_not_missing() {
        let mut links = MissingLinks::default();
        for (second, lacks, missing) in [(0, true, 0), (2, false, 0), (3, true, 0), (6, true, 1), (7, false, 0)] {
            let unlinked = lacks.then(|| NodeId::new("b").unwrap()).into_iter();
            assert_eq!(links.lasting(unlinked, Duration::from_secs(second)).len(), missing);
        }
    }
}
