//! Finds the nodes on which the subscription of a client is live.

use std::collections::BTreeSet;

use bellwether::subscriptions::{KnownNodes, SubscriptionScope};
use bellwether::{LiveReport, Node, NodeId, Subscription};

use super::Subscribed;

/// Maximum number of unreached nodes that a report names. All are counted.
const MAX_NAMED: usize = 64;

impl Subscribed {
    /// The report of `all` subscriptions now. `was_cut_off` is what the previous report has said.
    pub(super) fn now(node: &Node, scope: SubscriptionScope, all: &[Subscription], was_cut_off: bool) -> Self {
        let known = node.internals().known_nodes(scope);
        let reports = all.iter().map(|each| known.report(each.instance(), each.patterns()));
        let unreached: Vec<NodeId> = known.unreached().iter().take(MAX_NAMED).cloned().collect();
        let mut zones = match scope {
            SubscriptionScope::Zone => Vec::new(),
            _ => node.other_zones(),
        };
        zones.retain(|zone| zone.is_unreached());
        Self {
            report: merge_reports(reports.collect()),
            warning: None,
            known: (!unreached.is_empty()).then(|| known.count()),
            unreached,
            cut_off: is_cut_off(node, &known, was_cut_off),
            unreached_zones: zones.into_iter().map(|zone| zone.zone).collect(),
        }
    }

    /// Whether no node or zone was lost or is back between two reports.
    pub(super) fn has_same_reach(&self, other: &Self) -> bool {
        (&self.unreached, self.cut_off, &self.unreached_zones)
            == (&other.unreached, other.cut_off, &other.unreached_zones)
            && (self.unreached.len() < MAX_NAMED || self.report.live == other.report.live)
    }
}

/// A cut ends only when messages of another node arrive again, not with its first link.
fn is_cut_off(node: &Node, known: &KnownNodes, was_cut_off: bool) -> bool {
    let unreached = known.unreached().len();
    let reached = known.count().saturating_sub(unreached);
    node.is_cut_off() || was_cut_off && reached <= 1 && unreached > 0
}

/// Combines the reports of several subscriptions: a node counts as live only if it is live for each of them.
fn merge_reports(reports: Vec<LiveReport>) -> LiveReport {
    let nodes = reports.iter().map(|report| report.nodes).max().unwrap_or_default();
    let joined = reports.iter().all(|report| report.joined);
    let least_live = reports.iter().map(|report| report.live).min().unwrap_or_default();
    let not_yet: BTreeSet<_> = reports.into_iter().flat_map(|report| report.not_yet).collect();
    LiveReport {
        live: nodes.saturating_sub(not_yet.len()).min(least_live),
        nodes,
        not_yet: not_yet.into_iter().collect(),
        joined,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(live: usize, nodes: usize, not_yet: &[&str]) -> LiveReport {
        LiveReport {
            live,
            nodes,
            not_yet: not_yet.iter().map(|id| NodeId::new(id).unwrap()).collect(),
            joined: true,
        }
    }

    #[test]
    fn a_node_is_live_only_if_every_subscription_is_live_on_it() {
        assert_eq!(
            merge_reports(vec![report(3, 3, &[]), report(3, 3, &[])]),
            report(3, 3, &[])
        );
        assert_eq!(
            merge_reports(vec![report(3, 3, &[]), report(2, 3, &["c"])]),
            report(2, 3, &["c"])
        );
        assert_eq!(
            merge_reports(vec![report(2, 3, &["c"]), report(1, 3, &["b", "c"])]),
            report(1, 3, &["b", "c"])
        );
    }
}
