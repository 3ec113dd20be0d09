//! The work that only this node has.

use std::time::Duration;

use bellwether_message::{Instance, Place};
use tokio::time::{Instant, sleep};

use super::groups::Groups;
use crate::rules::{GroupFigures, GroupName};

/// Time in which the task of a work group has seen the newest messages, once it is woken.
const COUNTED_WITHIN: Duration = Duration::from_millis(10);

/// What a work group has at this node, and at no other.
#[derive(Debug)]
pub struct OwnWork {
    /// The work group.
    pub group: GroupName,
    /// Its instance.
    pub instance: Instance,
    /// Whether it reads a stream. Then its jobs are kept by the stream, and are not counted here.
    pub is_of_stream: bool,
    /// Jobs that wait, or are being worked on.
    pub jobs: u64,
    /// Those among them that a crash would cost, because the disk is broken.
    pub jobs_in_memory: u64,
    /// Jobs that have ended since the node started.
    pub ended: u64,
    /// Dead letters of an instance in memory that were not sent again.
    pub dead_letters: u64,
    /// Open dead letters among the node's messages on disk. Those of a stream are left out: its next home knows of them.
    pub stored_letters: u64,
}

impl Groups {
    /// The work groups that have work at this node, or have had some.
    pub fn own_work(&self) -> Vec<OwnWork> {
        let of_groups = self.all().into_iter().filter_map(|group| {
            let is_of_stream = group.stream().is_some();
            let figures = match is_of_stream {
                true => GroupFigures::default(),
                false => group.lock().dispatcher.metrics(),
            };
            let (jobs, ended) = (
                figures.pending + figures.unacknowledged,
                figures.acknowledged + figures.dead,
            );
            let dead_letters = self.disk().letters.lock().count_of(&group.name).unwrap_or(0);
            let open_from = |oldest| group.lock().dispatcher.open_letters(oldest);
            let has_stored = !is_of_stream && open_from(Place::FIRST) > 0;
            let stored_letters = if has_stored {
                open_from(group.oldest_stored())
            } else {
                0
            };
            (jobs + ended + dead_letters + stored_letters > 0).then(|| OwnWork {
                group: group.name.clone(),
                instance: group.instance,
                is_of_stream,
                jobs,
                jobs_in_memory: jobs.min(group.only_in_memory()),
                ended,
                dead_letters,
                stored_letters,
            })
        });
        of_groups.collect()
    }

    /// Has the work groups count the messages that were just published. Groups that are behind do so only at intervals.
    pub async fn count_jobs(&self) {
        let mut groups = self.all();
        groups.retain(|group| group.stream().is_none());
        groups.iter().for_each(|group| group.wake.notify_one());
        if !groups.is_empty() {
            sleep(COUNTED_WITHIN).await;
        }
    }

    /// Whether a work group can work on messages of this node before this time, if it has workers.
    pub fn has_jobs_before(&self, name: &GroupName, until: Instant) -> bool {
        self.get(name).is_ok_and(|group| group.has_work_before(until))
    }
}
