//! Which node ends an alert that Prometheus no longer reports, and when.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_message::{NodeId, Timestamp};

use super::firing::ENDS_AFTER;

/// Time in which a node that has started, or has gained a member, learns of the reports at other nodes.
const LEARNS_WITHIN: Duration = Duration::from_secs(10);
/// If the responsible node has not ended an alert this long after its end, any node does. That node may have no endpoints.
const ANY_NODE_AFTER: Duration = Duration::from_mins(1);

/// What a node knows of its mesh at one check.
#[derive(Debug)]
pub(crate) struct Duty {
    pub(crate) own: NodeId,
    /// The living members, this node included.
    pub(crate) living: BTreeSet<NodeId>,
    /// Number of members that are missing.
    pub(crate) missing: usize,
    pub(crate) started_at: Timestamp,
    /// When a member has last appeared.
    pub(crate) grown_at: Timestamp,
    pub(crate) now: Timestamp,
}

impl Duty {
    /// Whether this node has to end an alert of which `receiver` got the newest report. If that node is gone, the lowest id
    /// takes over. The smaller side of a cut ends nothing: the other side may still get reports.
    pub(crate) fn is_own(&self, receiver: &NodeId, ends_at: Option<Timestamp>) -> bool {
        let is_overdue = ends_at.is_some_and(|at| at.after(ANY_NODE_AFTER) <= self.now);
        let responsible = self.living.get(receiver).or(self.living.first());
        self.living.len() >= self.missing && (is_overdue || responsible == Some(&self.own))
    }

    /// When an alert ends whose newest report has this end. If this node was down then, Prometheus may have reached no node.
    pub(crate) fn ends_at(&self, reported: Timestamp) -> Timestamp {
        let ends_at = match reported < self.started_at {
            true => self.started_at.after(ENDS_AFTER),
            false => reported,
        };
        ends_at.max(self.grown_at.after(LEARNS_WITHIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_ends_an_alert_only_if_it_would_know_of_a_newer_report() {
        let (id, at) = (
            |name| NodeId::new(name).unwrap(),
            |seconds: i64| Timestamp::from_millis(seconds * 1000),
        );
        let duty = |own, missing| Duty {
            own: id(own),
            living: [id("a"), id("b")].into(),
            missing,
            started_at: at(100),
            grown_at: at(200),
            now: at(1_000),
        };
        for (own, receiver, missing, ends_at, expected) in [
            ("b", "b", 0, 999, true),
            ("a", "b", 0, 999, false),
            ("a", "c", 1, 999, true),
            ("b", "c", 1, 999, false),
            ("b", "c", 1, 900, true),
            ("a", "c", 3, 900, false),
            ("a", "a", 3, 900, false),
        ] {
            let is_own = duty(own, missing).is_own(&id(receiver), Some(at(ends_at)));
            assert_eq!(is_own, expected, "{own} {receiver} {missing} {ends_at}");
        }
        assert_eq!(
            [50, 150, 250].map(|end| duty("a", 0).ends_at(at(end))),
            [400, 210, 250].map(at)
        );
    }
}
