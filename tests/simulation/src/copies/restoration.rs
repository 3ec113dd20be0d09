//! Restoration of the feeds that a node has lost with its disk, from the copies of other nodes.

use std::cmp::Reverse;

use bellwether_message::{Epoch, NodeId};
use bellwether_protocol::copies::Holding;
use bellwether_store::{FeedCopy, FeedLog, FeedPart, GroupReader, Retention};

use super::{append, epoch_of};
use crate::marker::Marker;
use crate::process::ProcessId;
use crate::world::World;

/// Probability that a restoration is interrupted after a part, in percent.
const INTERRUPTED: u64 = 5;

impl World {
    /// Restores the lost feeds of a process, once it is linked with all nodes that may have a part of them.
    pub(super) fn restore(&mut self, process: ProcessId) {
        let (own, Some(retention)) = (&self.processes[process], self.retention()) else {
            return;
        };
        let Some((log, before)) = own
            .copies
            .as_ref()
            .and_then(|of| Some((of.log.clone(), of.log.lost_before()?)))
        else {
            return;
        };
        let are_all_linked = self.linked(process).len() + 1 == self.plan.nodes;
        let node = own.source.node.clone();
        let mut found = self.find_copies(process, &node);
        found.retain(|(_, holding)| holding.first_epoch < before.0);
        // The others can only continue the one that begins first.
        found.sort_by_key(|(_, holding)| (holding.first_epoch, Reverse(holding.end)));
        let salt = self.random.next();
        let has_lost = !found.is_empty();
        let restored = match has_lost {
            true => self.copy_back((&log, before), &node, &found, &retention, salt),
            false => None,
        };
        let is_complete = restored.is_some_and(|lost| are_all_linked && log.restore(&lost).is_ok());
        if is_complete {
            self.reach(Marker::Restored);
        }
        if let Some(copies) = self.processes[process].copies.as_mut().filter(|_| are_all_linked) {
            copies.has_lost = has_lost && !is_complete;
        }
    }

    /// Copies lost feeds from the nodes that have some. Returns `None` if that was interrupted.
    fn copy_back(
        &mut self,
        (log, before): (&FeedLog, Epoch),
        node: &NodeId,
        found: &[(ProcessId, Holding)],
        retention: &Retention,
        salt: u64,
    ) -> Option<FeedLog> {
        let lost = log.open_lost(before).ok()?;
        let mut copy = FeedCopy::new(lost.clone(), salt).ok()?;
        // What is damaged in one copy is left out only if no other has it.
        let passes = [true, false]
            .into_iter()
            .flat_map(|stops| found.iter().map(move |(holder, _)| (holder, stops)));
        for (holder, stops_at_hole) in passes {
            let copies = self.processes[*holder].copies.as_ref();
            let kept = copies.and_then(|copies| copies.kept.get(node))?;
            let mut parts = GroupReader::new(kept.copy.log().clone(), copy.place());
            while let Some(part) = parts.read().ok()?.filter(|part| epoch_of(part) < before) {
                if stops_at_hole && matches!(&part, FeedPart::Groups(groups) if groups.begins_beyond(copy.place())) {
                    break;
                }
                if self.random.percent(INTERRUPTED) || append(&mut copy, &part, retention).is_err() {
                    return None;
                }
            }
        }
        Some(lost)
    }
}
