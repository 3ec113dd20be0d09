//! Runs a task for each stream of this node whose groups decide what it keeps: a [queue](super::queue), or a stream with
//! the retention [`interest`](super::interest).

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_mesh::Supervisor;
use bellwether_streams::{RemovedWhen, StreamId};
use tokio::sync::oneshot;

use super::groups::Groups;
use super::queue::Queue;

/// Pause after a round that has failed.
pub(super) const AGAIN_AFTER: Duration = Duration::from_secs(5);

/// A stream, its term, and its rule.
type Key = (StreamId, u64, RemovedWhen);

impl Groups {
    /// Starts and ends the tasks, for as long as the node runs. Each stream has its own: one that waits for its copies must
    /// not hold up the others.
    pub(super) async fn follow_retention(self, supervisor: Supervisor) {
        let directory = self.streams().directory();
        let mut changes = directory.changes();
        // A task ends when its entry is dropped.
        let mut running: BTreeMap<Key, oneshot::Sender<()>> = BTreeMap::new();
        loop {
            changes.borrow_and_update();
            let mut before = std::mem::take(&mut running);
            for key in directory.following_groups() {
                let entry = before.remove(&key).unwrap_or_else(|| {
                    let (entry, ended) = oneshot::channel();
                    supervisor.spawn("retention of a stream", self.clone().keep_removing(key, ended));
                    entry
                });
                running.insert(key, entry);
            }
            drop(before);
            if changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    async fn keep_removing(self, (id, term, when): Key, ended: oneshot::Receiver<()>) {
        let removing = async {
            match when {
                RemovedWhen::Done => Queue::new(self, id, term).run().await,
                RemovedWhen::Unneeded => self.keep_removing_unneeded(id, term).await,
            }
        };
        tokio::select! {
            biased;
            _ = ended => {}
            () = removing => {}
        }
    }
}
