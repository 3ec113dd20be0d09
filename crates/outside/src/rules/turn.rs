//! Selects the node that sends to an endpoint.

use std::time::Duration;

use bellwether_message::NodeId;
use sha2::{Digest, Sha256};

/// The node that sends to an endpoint, of those that can: another one after each `turn`. All nodes choose the same, and
/// the endpoints are spread over them.
pub fn sender<'a>(endpoint: &str, nodes: impl IntoIterator<Item = &'a NodeId>, turn: u32) -> Option<&'a NodeId> {
    let nodes = in_turn(endpoint, nodes);
    let place = (turn as usize).checked_rem(nodes.len())?;
    nodes.get(place).copied()
}

/// The sender after a hand-over to `named`. A turn alone will not do: nodes that lack a link count different nodes, and each
/// may find that it is the turn of another node.
pub(crate) fn named_or_first<'a>(endpoint: &str, nodes: &'a [NodeId], named: &NodeId) -> Option<&'a NodeId> {
    nodes
        .iter()
        .find(|node| *node == named)
        .or_else(|| sender(endpoint, nodes, 0))
}

/// The next node after `own` for which `is_able` holds, with its turn.
pub(crate) fn next<'a>(
    endpoint: &str,
    nodes: &'a [NodeId],
    own: &NodeId,
    is_able: impl Fn(&NodeId) -> bool,
) -> Option<(u32, &'a NodeId)> {
    let mut turns = Vec::from_iter((0..).zip(in_turn(endpoint, nodes)));
    let place = turns.iter().position(|(_, node)| *node == own)?;
    turns.rotate_left(place);
    turns.into_iter().skip(1).find(|(_, node)| is_able(node))
}

/// How long a node fails to send to an on-call service before another node takes over. A service that takes connections, and has
/// failed for a minute, probably fails for all nodes: then the sender changes less often.
pub(crate) fn patience(has_connected: bool, failing_for: Duration) -> Duration {
    Duration::from_secs(if has_connected && failing_for >= Duration::from_mins(1) {
        20
    } else {
        5
    })
}

fn in_turn<'a>(endpoint: &str, nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<&'a NodeId> {
    let rank = |node: &NodeId| Sha256::digest(format!("{endpoint}/{node}"));
    let mut nodes: Vec<&NodeId> = nodes.into_iter().collect();
    nodes.sort_by_cached_key(|node| (rank(node), (*node).clone()));
    nodes.dedup();
    nodes
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn one_node_sends_and_every_node_gets_its_turn() {
        let nodes = ["a", "b", "c"].map(|name| NodeId::new(name).unwrap());
        let choose = |endpoint: &str, turn| sender(endpoint, &nodes, turn).cloned();
        let turns: BTreeSet<_> = (0..3).map(|turn| choose("x", turn)).collect();
        assert_eq!(turns.len(), 3);
        assert_eq!(choose("x", 3), choose("x", 0));
        assert_eq!(sender("x", nodes.iter().rev(), 0).cloned(), choose("x", 0));
        let spread: BTreeSet<_> = (0..30).map(|endpoint| choose(&endpoint.to_string(), 0)).collect();
        assert_eq!(spread.len(), 3);
        assert_eq!(sender("x", [], 0), None);
    }

    #[test]
    fn a_successor_sends_also_if_it_lacks_a_link_and_older_nodes_find_it_by_its_turn() {
        let nodes = ["a", "b", "c"].map(|name| NodeId::new(name).unwrap());
        for own in &nodes {
            let (turn, named) = next("x", &nodes, own, |_| true).unwrap();
            assert_eq!((sender("x", &nodes, turn), named == own), (Some(named), false));
            assert_eq!(named_or_first("x", &[own.clone(), named.clone()], named), Some(named));
            assert_eq!(named_or_first("x", std::slice::from_ref(own), named), Some(own));
            assert_eq!(next("x", &nodes, own, |node| node == own), None);
        }
    }
}
