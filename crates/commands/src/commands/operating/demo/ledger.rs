//! Counts the published messages and their deliveries.

use std::collections::BTreeMap;
use std::fmt;

use bellwether::messages::Epoch;
use bellwether::{Instance, MessageId, NodeId};

/// Checks that every node receives every message once, in the order of its feed.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    receivers: usize,
    published: u64,
    delivered: u64,
    /// Deliveries that came twice or out of order.
    disordered: u64,
    /// Messages that some nodes have not received yet, with the indexes of these nodes.
    outstanding: BTreeMap<MessageId, Vec<usize>>,
    /// The last seq that each node has received of each feed.
    last: BTreeMap<(usize, Instance, NodeId, Epoch), u64>,
}

impl Ledger {
    pub(super) fn new(receivers: usize) -> Self {
        Self {
            receivers,
            ..Self::default()
        }
    }

    pub(super) fn on_published(&mut self, id: MessageId) {
        self.published += 1;
        self.outstanding.insert(id, (0..self.receivers).collect());
    }

    /// Records a delivery to the node with index `receiver`. Messages that were not recorded as published are not
    /// counted.
    pub(super) fn on_delivered(&mut self, receiver: usize, id: &MessageId) {
        let feed = (receiver, id.instance, id.node.clone(), id.epoch);
        let last = self.last.entry(feed).or_default();
        if id.seq <= *last {
            self.disordered += 1;
            return;
        }
        *last = id.seq;
        let Some(lacking) = self.outstanding.get_mut(id) else {
            return;
        };
        self.delivered += 1;
        lacking.retain(|node| *node != receiver);
        if lacking.is_empty() {
            self.outstanding.remove(id);
        }
    }

    /// Expects nothing more at this node, because it is down.
    pub(super) fn excuse(&mut self, receiver: usize) {
        self.outstanding.retain(|_, lacking| {
            lacking.retain(|node| *node != receiver);
            !lacking.is_empty()
        });
    }

    /// Number of deliveries that are still missing.
    pub(super) fn missing(&self) -> usize {
        self.outstanding.values().map(Vec::len).sum()
    }

    /// Whether every message reached every node, once and in order.
    pub(super) fn is_clean(&self) -> bool {
        self.outstanding.is_empty() && self.disordered == 0
    }
}

impl fmt::Display for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} published, {} delivered, {} missing",
            self.published,
            self.delivered,
            self.missing()
        )?;
        if self.disordered > 0 {
            write!(f, ", {} twice or out of order", self.disordered)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(seq: u64) -> MessageId {
        MessageId {
            instance: Instance::Events,
            node: NodeId::new("a").unwrap(),
            epoch: Epoch(7),
            seq,
        }
    }

    #[test]
    fn a_message_is_missing_until_every_node_has_it() {
        let mut ledger = Ledger::new(2);
        ledger.on_published(id(1));
        ledger.on_published(id(2));
        ledger.on_delivered(0, &id(1));
        ledger.on_delivered(1, &id(1));
        ledger.on_delivered(0, &id(2));
        assert_eq!(ledger.to_string(), "2 published, 3 delivered, 1 missing");
        assert!(!ledger.is_clean());
        ledger.on_delivered(1, &id(2));
        assert!(ledger.is_clean());
        ledger.on_published(id(3));
        ledger.excuse(1);
        assert_eq!(ledger.missing(), 1);
    }

    #[test]
    fn duplicate_and_late_deliveries_are_counted() {
        let mut ledger = Ledger::new(1);
        for seq in [1, 2] {
            ledger.on_published(id(seq));
        }
        for seq in [2, 1, 2] {
            ledger.on_delivered(0, &id(seq));
        }
        assert_eq!(
            ledger.to_string(),
            "2 published, 1 delivered, 1 missing, 2 twice or out of order"
        );
        assert!(!ledger.is_clean());
    }
}
