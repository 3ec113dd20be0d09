//! What the copies of feeds mean for replays, for a node that retires, and for its figures.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bellwether_message::{Epoch, Instance, NodeId, Place};
use bellwether_protocol::replay::ReplayStart;

use super::{Copies, has_other_holder, holders_of_own};
use crate::shared::{Mesh, Shared};

impl Mesh {
    /// The other nodes that are to keep a copy of this node's feed in an instance; `None` if it has no copies.
    pub fn copy_holders(&self, instance: Instance) -> Option<Vec<NodeId>> {
        holders_of_own(&self.shared, instance)
    }

    /// Whether a replay of this node's own feeds would miss messages that its disk lacks, and that are on their way back
    /// from copies. For an earlier epoch, waits after the start of the node until that is known.
    pub(crate) async fn lacks(&self, instance: Instance, start: (Epoch, ReplayStart)) -> bool {
        lacks(&self.shared, instance, start).await.is_some()
    }

    /// The copies of feeds that this node has to pass on before it retires, each with the writer and the size in bytes. A
    /// copy is left out if its writer runs, and no other member could keep it.
    pub fn copies_to_pass_on(&self) -> Vec<(Instance, NodeId, u64)> {
        let copies = self.shared.copies.as_ref();
        let mut kept = copies.map(Copies::kept_for_others).unwrap_or_default();
        let running = self.other_live_members();
        kept.retain(|(_, writer, _)| !running.contains(writer) || has_other_holder(&self.shared, writer));
        kept
    }

    /// Bytes of earlier messages that this node has sent to fill copies of feeds, since its start.
    pub fn copied_to_others(&self) -> u64 {
        let copies = self.shared.copies.as_ref();
        copies.map_or(0, |copies| copies.history_bytes.load(Ordering::Relaxed))
    }

    /// Whether this node takes part in copies.
    pub fn has_copies(&self) -> bool {
        self.shared.copies.is_some()
    }

    /// Waits until messages of this node are back from copies that its disk has lacked, or on their way. Returns the
    /// place from which they are missing, for each instance. For one task only; never returns without copies.
    pub async fn returned(&self) -> BTreeMap<Instance, Place> {
        match &self.shared.copies {
            Some(copies) => copies.returned().await,
            None => std::future::pending().await,
        }
    }
}

/// Whether other nodes keep copies of the feeds of an instance.
pub(crate) fn has_copies(shared: &Shared, instance: Instance) -> bool {
    shared.copies.as_ref().is_some_and(|copies| copies.has(instance))
}

/// Whether a replay of this node's own feeds would miss messages that only other nodes have; see
/// [`Copies::lacks`]. For an earlier epoch, waits until that is known.
pub(crate) async fn lacks(shared: &Shared, instance: Instance, start: (Epoch, ReplayStart)) -> Option<Epoch> {
    let copies = shared.copies.as_ref().filter(|_| start.0 < shared.own.epoch)?;
    copies.compared(instance).await;
    copies.lacks(instance, start)
}
