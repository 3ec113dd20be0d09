//! Nodes of a release before 0.9.0. They are refused, and cannot tell why, so the refusing node reports them.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_message::NodeId;

use crate::roster::MAX_MEMBERS;

/// What an operator has to do.
pub const UPGRADE_STEP: &str = "upgrade all nodes to 0.9.0 first, or stop all and upgrade them together";

/// How long a refused node is reported. A running node and a member that misses it dial each other at least every 5 minutes.
pub const REPORTED_FOR: Duration = Duration::from_secs(360);

/// The nodes that were refused for their release. Holds as many as a zone has members; further nodes are refused in silence.
#[derive(Debug, Default)]
pub struct TooOld {
    /// When this node has last refused each.
    refused: BTreeMap<NodeId, Duration>,
}

impl TooOld {
    /// Records that a node was refused. Returns whether it is newly reported.
    pub fn on_refused(&mut self, node: &NodeId, now: Duration) -> bool {
        self.refused.retain(|_, at| now < *at + REPORTED_FOR);
        let has_room = self.refused.len() < MAX_MEMBERS || self.refused.contains_key(node);
        has_room && self.refused.insert(node.clone(), now).is_none()
    }

    /// Records that a node has shown a later release.
    pub fn on_upgraded(&mut self, node: &NodeId) {
        self.refused.remove(node);
    }

    /// The nodes that were refused lately, sorted by name.
    pub fn recent(&self, now: Duration) -> impl Iterator<Item = &NodeId> {
        let recent = self.refused.iter().filter(move |(_, at)| now < **at + REPORTED_FOR);
        recent.map(|(node, _)| node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_reported_until_it_is_upgraded_or_stays_away() {
        let node = NodeId::new("a").unwrap();
        let mut too_old = TooOld::default();
        assert!(too_old.on_refused(&node, Duration::ZERO));
        let later = REPORTED_FOR - Duration::from_secs(1);
        assert!(!too_old.on_refused(&node, later));
        assert!(too_old.recent(later * 2).eq([&node]));
        assert_eq!(too_old.recent(later + REPORTED_FOR).count(), 0);

        assert!(too_old.on_refused(&node, later + REPORTED_FOR));
        too_old.on_upgraded(&node);
        assert_eq!(too_old.recent(later + REPORTED_FOR).count(), 0);
    }

    #[test]
    fn the_list_is_bounded() {
        let mut too_old = TooOld::default();
        for number in 0..2 * MAX_MEMBERS {
            too_old.on_refused(&NodeId::new(&format!("n{number}")).unwrap(), Duration::ZERO);
        }
        assert_eq!(too_old.recent(Duration::ZERO).count(), MAX_MEMBERS);
    }
}
