//! Which nodes are known to be away, so that nothing waits for them.
//!
//! A link does not show that: it lasts some seconds longer than its node, and a line to another zone outlives any node there.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::{Epoch, NodeId};
use bellwether_protocol::member::{Member, MemberState, row_of};

use super::Members;
use crate::shared::Mesh;

/// A node that is no member any more may be restarting for this long, so requests that need it still wait.
const RESTARTS_WITHIN: Duration = Duration::from_secs(10);

/// The [absent](Mesh::absent_lives) nodes, each with its last epoch and the uptime at which that was noted.
#[derive(Debug, Default)]
pub(super) struct Absences(Mutex<BTreeMap<NodeId, (Epoch, Duration)>>);

impl Absences {
    fn note(&self, absent: impl IntoIterator<Item = (NodeId, Epoch)>, now: Duration) {
        let mut known = self.0.lock();
        let before = std::mem::take(&mut *known);
        for (node, epoch) in absent {
            let same = before.get(&node).filter(|(earlier, _)| *earlier == epoch);
            known.insert(node, same.copied().unwrap_or((epoch, now)));
        }
    }

    /// Whether a node has been absent for longer than a restart takes.
    fn is_lasting(&self, node: &NodeId, now: Duration) -> bool {
        let since = self.0.lock().get(node).map(|(_, since)| *since);
        since.is_some_and(|since| now.saturating_sub(since) >= RESTARTS_WITHIN)
    }
}

/// The state of a node in a view that is sorted by node id.
pub(crate) fn state_in(members: &[Member], node: &NodeId) -> Option<MemberState> {
    Some(row_of(members, node)?.state)
}

impl Members {
    /// See [`Mesh::is_away`].
    pub(crate) fn is_away(&self, node: &NodeId) -> bool {
        let state = state_in(&self.all(), node);
        match state {
            Some(state) => state == MemberState::Down,
            None => self.absences.is_lasting(node, self.started.elapsed()),
        }
    }

    /// See [`Mesh::unless_away`].
    pub(crate) async fn unless_away<T>(&self, node: &NodeId, waiting: impl Future<Output = T>) -> Option<T> {
        let mut members = self.watch_all();
        if self.is_away(node) {
            return None;
        }
        let found_away = async {
            // Cannot fail, because `self` owns the sender.
            while members.changed().await.is_ok() && !self.is_away(node) {}
        };
        tokio::select! {
            biased;
            done = waiting => Some(done),
            () = found_away => None,
        }
    }

    /// Notes which nodes are [absent](Mesh::absent_lives) now, each with its last epoch.
    pub(crate) fn note_absent(&self, absent: impl IntoIterator<Item = (NodeId, Epoch)>) {
        self.absences.note(absent, self.started.elapsed());
    }
}

impl Mesh {
    /// Whether a node of any zone is known to be away: it is down, or has been gone for longer than a restart takes. A node
    /// that is suspect or unknown is not.
    pub fn is_away(&self, node: &NodeId) -> bool {
        self.shared.members.is_away(node)
    }

    /// Waits for something that needs a node. `None` if that node [is away](Self::is_away), and as soon as it is found down.
    pub fn unless_away<T>(&self, node: &NodeId, waiting: impl Future<Output = T>) -> impl Future<Output = Option<T>> {
        self.shared.members.unless_away(node, waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stop_of_a_node_gets_the_time_of_a_restart() {
        let (absences, node) = (Absences::default(), NodeId::new("a").unwrap());
        let is_lasting_after = |epoch: Option<u64>, now: Duration| {
            absences.note(epoch.map(|epoch| (node.clone(), Epoch(epoch))), now);
            absences.is_lasting(&node, now)
        };
        assert!(!is_lasting_after(Some(1), Duration::ZERO));
        assert!(is_lasting_after(Some(1), RESTARTS_WITHIN));
        assert!(!is_lasting_after(Some(2), 2 * RESTARTS_WITHIN));
        assert!(!is_lasting_after(None, 3 * RESTARTS_WITHIN));
    }
}
