//! Removes the messages that no group needs from streams with the retention `interest`, at their home.

use std::time::Duration;

use bellwether_mesh::{Lane, Mesh, Subject};
use bellwether_streams::{Ranges, StreamId, StreamName};
use tokio::time::sleep;

use super::LOG_TARGET;
use super::groups::Groups;
use super::retention::AGAIN_AFTER;

/// Pause between two rounds for one stream. A round without anything to remove touches no file.
const INTERVAL: Duration = Duration::from_millis(500);
/// Asks the home for a round. The answer is whether it has succeeded.
const REMOVE: Subject<StreamName, bool> = Subject::new("stream_interest", Lane::Urgent).within(Duration::from_secs(2));

impl Groups {
    /// Answers the questions of other nodes.
    pub(super) fn answer_about_interest(&self, mesh: &Mesh) {
        self.answer_with(mesh, &REMOVE, |this, stream| async move {
            let (id, _) = this.streams().directory().find_by_name(&stream)?;
            let term = this.streams().directory().term_here(id)?;
            Some(this.remove_unneeded_here(id, term).await)
        });
    }

    /// Has the home of a stream remove what no group needs, without waiting for its next round.
    pub async fn remove_unneeded(&self, stream: &StreamName) {
        let directory = self.streams().directory();
        let Some((id, _)) = directory.find_by_name(stream) else {
            return;
        };
        if let Some(term) = directory.term_here(id) {
            self.remove_unneeded_here(id, term).await;
        } else if let Some((home, origins)) = directory.home_of(id).zip(self.origins()) {
            // If the home does not answer, its next regular round removes the messages.
            let _ = origins.mesh.ask(&REMOVE, &home, stream).await;
        }
    }

    /// Removes messages until the future is dropped.
    pub(super) async fn keep_removing_unneeded(&self, id: StreamId, term: u64) {
        loop {
            let has_succeeded = self.remove_unneeded_here(id, term).await;
            sleep(if has_succeeded { INTERVAL } else { AGAIN_AFTER }).await;
        }
    }

    /// Returns false if the stream cannot be opened or written.
    async fn remove_unneeded_here(&self, id: StreamId, term: u64) -> bool {
        let Ok(Some(feed)) = self.streams().served().feed(id, term).await else {
            return false;
        };
        // Get the messages before listing the groups. Then the list has every group that was created before one of
        // these messages, and none of them loses a message that it needs.
        let kept = feed.kept_for_interest();
        let Some((_, last)) = kept.last() else { return true };
        let mut needed = Ranges::default();
        for group in self.all() {
            if group.stream().is_some_and(|(_, stream)| stream == id) {
                needed.extend(group.needed(term, *last));
            }
        }
        let unneeded = kept.iter().flat_map(|(first, last)| needed.missing(*first, *last));
        let removed = feed.remove(&unneeded.collect()).await;
        if let Err(err) = &removed {
            tracing::warn!(target: LOG_TARGET, %err, "messages that no consumer needs cannot be removed from their stream: this is tried again");
        }
        removed.is_ok()
    }
}
