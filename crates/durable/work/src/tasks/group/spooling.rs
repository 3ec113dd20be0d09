//! The spool of a group: the messages of this node that it still needs of an instance in memory.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_broker::{NeededFrom, Spool};
use bellwether_lock::Mutex;
use bellwether_message::{Envelope, Place};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::{Group, State};
use crate::rules::GroupName;
use crate::rules::dispatcher::Start;
use crate::tasks::Groups;
use crate::tasks::feed::OwnFeeds;

/// Jobs that end within this time leave their spools together.
const RELEASE_AFTER: Duration = Duration::from_millis(100);

/// The groups that have changed since they have last released their spools.
#[derive(Debug, Default)]
pub(crate) struct Releases {
    changed: Mutex<BTreeSet<GroupName>>,
    wake: Notify,
}

impl Releases {
    /// Drops the messages that are done from the spools, for as long as the node runs.
    pub(crate) async fn run(&self, groups: &Groups) {
        loop {
            self.wake.notified().await;
            sleep(RELEASE_AFTER).await;
            let changed = std::mem::take(&mut *self.changed.lock());
            let changed = changed.iter().filter_map(|name| groups.get(name).ok());
            changed.for_each(|group| group.release_spool());
        }
    }
}

impl Group {
    /// Reads the messages of this node that the group may need, from a place on.
    pub(crate) fn own_feeds(&self, next: Place) -> OwnFeeds {
        OwnFeeds::new(self.node.broker.clone(), self.instance, self.spool.clone(), next)
    }

    /// Whether it works on an instance that this node keeps in memory.
    pub(crate) fn is_in_memory(&self) -> bool {
        self.stream.is_none() && self.node.broker.store(self.instance).is_none()
    }

    /// Has the spool fetch the messages from a start on that only the backlog has.
    pub(super) fn fill_spool(&self, Start { place, since }: Start) {
        let Some(spool) = &self.spool else { return };
        let broker = &self.node.broker;
        let present = broker.source().epoch;
        let from = match since {
            Some(since) => NeededFrom::Time(since.time),
            None if place.epoch == present && place.seq > 1 => NeededFrom::Seq(place.seq),
            None => NeededFrom::Oldest,
        };
        broker.fill_spool(spool, from);
        if let Some(until) = since
            .and_then(|since| since.until)
            .filter(|until| until.epoch == present)
        {
            broker.fill_spool(spool, NeededFrom::Seq(until.seq + 1));
        }
    }

    /// Puts those of these messages of earlier epochs into the spool that the group waits for. Returns whether there are any.
    pub(crate) fn adopt(&self, messages: &[Envelope]) -> bool {
        let mut state = self.lock();
        let waiting = Vec::from_iter(messages.iter().filter(|message| state.dispatcher.waits_for(message)));
        let spool = self.spool.as_ref().filter(|_| !waiting.is_empty());
        spool.inspect(|spool| spool.adopt(waiting)).is_some()
    }

    /// Has the spool released soon.
    pub(super) fn on_progress(&self, state: &mut State) {
        if self.spool.is_some() && !std::mem::replace(&mut state.is_to_release, true) {
            self.node.releases.changed.lock().insert(self.name.clone());
            self.node.releases.wake.notify_one();
        }
    }

    /// Drops the messages that are done from the spool. The progress need not be on disk for that: what a spool has dropped
    /// counts as done after a restart.
    pub(crate) fn release_spool(&self) {
        let mut state = self.lock();
        state.is_to_release = false;
        let knows_its_place = state.has_begun && state.start.is_none();
        if let Some(spool) = self.spool.as_ref().filter(|_| knows_its_place) {
            spool.release(|place| state.dispatcher.next_to_read(place));
        }
    }

    /// Number of the open messages that a crash would cost, because the disk is broken.
    pub(crate) fn only_in_memory(&self) -> u64 {
        let spool = self
            .spool
            .as_ref()
            .filter(|_| self.node.broker.spools().is_disk_broken());
        spool.and_then(Spool::figures).map_or(0, |figures| figures.unwritten)
    }
}
