//! Keeps the dead letters that a group has published in an instance in memory.

use std::time::Duration;

use bellwether_message::Envelope;
use tokio::time::{sleep, timeout};

use super::Group;
use crate::tasks::LOG_TARGET;

/// Pause before dead letters are written again that could not be written.
const STORE_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// A write that takes longer hangs.
const STORE_WITHIN: Duration = Duration::from_secs(5);

impl Group {
    /// Keeps dead letters, and waits until they are on disk, as their jobs are. Only a group of a stream waits for a broken disk.
    pub(crate) async fn keep_letters(&self, letters: Vec<Envelope>) {
        if letters.is_empty() {
            return;
        }
        let disk = &self.node.disk;
        {
            // The group stays locked while the letters are added, so that a deletion at the same time leaves no letters
            // behind.
            let state = self.lock();
            let letters = letters.into_iter().filter(|_| !state.is_deleted);
            disk.add_letters(letters);
        }
        if self.stream.is_none() {
            if !self.node.broker.spools().is_disk_broken() {
                // After an error, the disk's thread tries again.
                let _ = timeout(STORE_WITHIN, disk.store_letters()).await;
            }
            return;
        }
        let mut is_logged = false;
        while let Err(err) = disk.store_letters().await {
            if !std::mem::replace(&mut is_logged, true) {
                tracing::error!(target: LOG_TARGET, group = %self.name, %err, "cannot store dead letters: their messages stay open, and it is tried again");
            }
            sleep(STORE_AGAIN_AFTER).await;
        }
    }
}
