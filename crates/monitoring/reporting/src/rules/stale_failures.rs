//! Alerts `node_failure` that the members contradict, and whose end nobody will announce.
//!
//! The [watch](super::cluster_watch) announces the return of a node that it has seen fail. A node that is restarted while
//! it is cut off has seen nothing, but has its alerts on disk, and shares them when it is back.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_message::NodeId;

/// Time for which an alert is contradicted before the node that has raised it ends it. Longer than the watch takes.
const RAISER_AFTER: Duration = Duration::from_secs(3);
/// The same time for other nodes. Longer than the two ends of a lost link differ in noticing it.
const OTHERS_AFTER: Duration = Duration::from_secs(5);

/// A node, as this node sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Seen {
    /// It is this node.
    Own,
    /// It is alive, and linked in both directions.
    Linked,
    /// It is suspect, or a link is missing although it runs.
    Troubled,
    /// It has stopped cleanly since the alert's epoch began.
    Left,
    /// It is down, or no member of this zone.
    Gone,
}

/// An alert that a node has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The node.
    pub node: NodeId,
    /// How this node sees it.
    pub seen: Seen,
    /// How this node sees the node that has raised the alert.
    pub raiser: Seen,
}

/// Decides which alerts this node ends.
#[derive(Debug, Default)]
pub struct StaleFailures {
    /// Since when the alert about each node is contradicted.
    since: BTreeMap<NodeId, Duration>,
}

impl StaleFailures {
    /// Takes the alerts that are not over, about once a second. Returns the alerts to end. `is_first`: this node has the
    /// lowest name among the living members.
    pub fn on_failures(&mut self, failures: Vec<Failure>, is_first: bool, now: Duration) -> Vec<Failure> {
        let before = std::mem::take(&mut self.since);
        let is_stale = |failure: &Failure| {
            let wait = match (failure.seen, failure.raiser) {
                (Seen::Linked | Seen::Left, Seen::Own) => RAISER_AFTER,
                // In case the raiser does not end its alert.
                (Seen::Own, Seen::Linked) => OTHERS_AFTER,
                // While the raiser is cut off from the node, the alert is true although a third node reaches both.
                (Seen::Own | Seen::Linked, Seen::Left | Seen::Gone) | (Seen::Left, _) if is_first => OTHERS_AFTER,
                _ => return false,
            };
            let since = before.get(&failure.node).copied().unwrap_or(now);
            let is_stale = now.saturating_sub(since) >= wait;
            if !is_stale {
                self.since.insert(failure.node.clone(), since);
            }
            is_stale
        };
        failures.into_iter().filter(is_stale).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Seen::{Gone, Left, Linked, Own, Troubled};
    use super::*;

    /// The first second in which an alert is ended. `view` has the failed node and the raiser in each second.
    fn ended_at(is_first: bool, view: impl Fn(u64) -> (Seen, Seen)) -> Option<u64> {
        let mut stale = StaleFailures::default();
        (0..20).find(|second| {
            let (node, (seen, raiser)) = (NodeId::new("a").unwrap(), view(*second));
            let failures = vec![Failure { node, seen, raiser }];
            !stale
                .on_failures(failures, is_first, Duration::from_secs(*second))
                .is_empty()
        })
    }

    #[test]
    fn an_alert_ends_only_if_its_raiser_reaches_the_node_or_is_gone() {
        for (seen, raiser, by_first, by_others) in [
            (Linked, Own, Some(3), Some(3)),
            (Own, Linked, Some(5), Some(5)),
            (Linked, Gone, Some(5), None),
            (Own, Left, Some(5), None),
            (Left, Linked, Some(5), None),
            (Linked, Linked, None, None),
            (Own, Troubled, None, None),
            (Linked, Troubled, None, None),
            (Troubled, Own, None, None),
            (Gone, Own, None, None),
            (Gone, Gone, None, None),
        ] {
            let ended = [true, false].map(|is_first| ended_at(is_first, |_| (seen, raiser)));
            assert_eq!(ended, [by_first, by_others], "{seen:?}, raised by {raiser:?}");
        }
    }

    #[test]
    fn the_wait_begins_again_after_each_doubt() {
        let view = |second| (Own, if second == 4 { Troubled } else { Linked });
        assert_eq!(ended_at(false, view), Some(10));
    }
}
