//! Runs the groups of a node as they are defined.

use std::collections::BTreeMap;
use std::sync::Arc;

use bellwether_broker::Consumer;
use bellwether_mesh::Mesh;
use bellwether_message::{Instance, Place};
use bellwether_streams::{GroupStates, StreamId};

use super::{Groups, Table};
use crate::rules::definitions::Started;
use crate::rules::dispatcher::Start;
use crate::rules::record::{Record, Restored};
use crate::rules::{GroupBegin, GroupName, GroupSettings, Selection};
use crate::tasks::group::Group;
use crate::tasks::queue::Inbox;
use crate::tasks::task;

/// A group that this node serves.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) group: Arc<Group>,
    pub(super) started: Started,
}

/// Where a definition comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ChangeFrom {
    /// A change on this node.
    Here,
    /// A message of another node.
    Mesh,
    /// The disk, when this node started.
    Disk,
}

impl Groups {
    /// Starts, changes or ends a group, so that it runs as it is defined.
    pub(super) fn apply(&self, table: &mut Table, name: &GroupName, from: ChangeFrom) {
        if from != ChangeFrom::Disk {
            table.to_store.insert(name.clone());
            self.0.node.disk.raise(self);
        }
        let defined = table.definitions.get(name);
        let is_unchanged = defined.is_some_and(|known| {
            known.version.number == known.started.change && known.started.begin == GroupBegin::Earliest
        });
        let defined = defined.and_then(|known| Some((known.settings.clone()?, known.started.clone())));
        let feed = defined
            .as_ref()
            .map(|(settings, _)| (settings.instance, settings.stream_id));
        if let Some(running) = table.running.get(name)
            && feed != Some((running.group.instance, running.group.stream().map(|(_, id)| id)))
        {
            running.group.end();
            table.running.remove(name);
        }
        let spooled = feed
            .filter(|(_, stream)| stream.is_none())
            .map(|(instance, _)| instance);
        self.broker()
            .delete_spools(&Consumer::work_group(name.as_str()), spooled);
        if let Some((settings, started)) = defined {
            let selection = (self.0.node.select)(&settings);
            match table.running.get_mut(name) {
                Some(running) => {
                    let group = &running.group;
                    if *group.lock().dispatcher.settings() != settings {
                        group.change_settings(settings, selection);
                    }
                    if running.started != started {
                        let before = &running.started;
                        let keeps_done =
                            before.change == started.change || (before.at, &before.by) == (started.at, &started.by);
                        let feed = (group.instance, group.stream().map(|(_, id)| id));
                        let start = self.start_of(feed, &started, from);
                        group.restart(start, started.change, keeps_done);
                        running.started = started;
                    }
                }
                None => {
                    let group = Arc::new(self.create(name, settings, selection, (&started, is_unchanged), from));
                    // The queue's task may be busy until this group has done a job and is deleted again.
                    if let Some(inbox) = group.stream().and_then(|(_, id)| table.inboxes.get(&id)?.upgrade()) {
                        group.report_to(&inbox);
                    }
                    let task = task::run(group.clone(), self.broker().clone(), self.0.supervisor.clone());
                    self.0.supervisor.spawn("work group", task);
                    table.running.insert(name.clone(), Running { group, started });
                }
            }
        }
        self.0.node.changes.send_replace(());
    }

    /// Lets the new groups of a queue report to this inbox from their first job on.
    pub(in crate::tasks) fn set_inbox(&self, stream: StreamId, inbox: &Arc<Inbox>) {
        let inboxes = &mut self.lock().inboxes;
        inboxes.retain(|_, inbox| inbox.strong_count() > 0);
        inboxes.insert(stream, Arc::downgrade(inbox));
    }

    /// Makes the groups of an instance go back to messages that this node's disk has lacked, when these are on their way
    /// from copies, and again when they are there.
    pub(super) async fn begin_at_returned(self, mesh: Mesh) {
        loop {
            let returned = mesh.returned().await;
            for Running { group, started } in self.lock().running.values() {
                if let Some(from) = returned.get(&group.instance).filter(|_| group.stream().is_none()) {
                    let start = self.start_of((group.instance, None), started, ChangeFrom::Mesh);
                    let place = start.place.max(*from);
                    group.restart(Start { place, ..start }, started.change, true);
                }
            }
        }
    }

    /// Lets the groups of streams follow these to other homes.
    pub(in crate::tasks) fn follow_homes(&self) {
        let mut states = BTreeMap::new();
        for Running { group, started } in self.lock().running.values() {
            let Some((streams, id)) = group.stream() else { continue };
            let (home, term) = (streams.directory().home_of(id), streams.directory().term_here(id));
            let mut state = group.lock();
            if state.homes[0] != home {
                state.homes[1] = std::mem::replace(&mut state.homes[0], home);
            }
            let is_same_term = state.term == term;
            drop(state);
            if is_same_term {
                group.follow_majority(term);
                continue;
            }
            let restored = term.and_then(|_| {
                let states = states.entry(id).or_insert_with(|| streams.copies().copied_groups(id));
                copied(states, &group.name, started.change)
            });
            let start = self.start_of((group.instance, Some(id)), started, ChangeFrom::Mesh);
            group.begin_term(term, start, restored);
            group.follow_majority(term);
            self.0.node.disk.raise(self);
        }
    }

    /// Creates a group, with its state on disk.
    fn create(
        &self,
        name: &GroupName,
        settings: GroupSettings,
        selection: Selection,
        (started, is_unchanged): (&Started, bool),
        from: ChangeFrom,
    ) -> Group {
        let feed = (settings.instance, settings.stream_id);
        let node = self.0.node.clone();
        let term = settings
            .stream_id
            .and_then(|stream| self.streams().directory().term_here(stream));
        let is_on_disk = settings.stream_id.is_none() || term.is_some();
        let may_have_been_home = settings.stream_id.is_some() && term.is_none();
        let mut restored = match from == ChangeFrom::Disk && (is_on_disk || may_have_been_home) {
            true => self.restored(name, started.change),
            false => None,
        };
        // The stream may have moved to this node before the node knew the group. Then continue from the progress that
        // was copied from the previous home.
        if let (None, Some(stream)) = (&restored, settings.stream_id.filter(|_| term > Some(1))) {
            restored = copied(&self.streams().copies().copied_groups(stream), name, started.change);
        }
        let start = self.start_of(feed, started, from);
        let group = Group::new(
            name.clone(),
            node,
            settings,
            selection,
            (start, started.change, is_unchanged),
        );
        let home = group.home();
        group.change(|state, _| (state.term, state.homes) = (term, [home, None]));
        group.follow_majority(term);
        if is_on_disk {
            group.keep_on_disk(restored);
        } else if restored.is_some() {
            group.keep_on_disk(restored);
            group.begin_term(None, start, None);
        }
        let mut saved = self.disk().saved.lock();
        // Written at once, so that many groups do not hold the same messages in memory together.
        if group.adopt(saved.of(group.instance)) && self.0.spools.flush().is_err() {
            saved.is_needed = true;
        }
        group
    }

    /// Reads the state of a group from disk. The present epoch may have taken over the messages of an earlier one.
    fn restored(&self, name: &GroupName, change: u64) -> Option<Restored> {
        let broker = self.broker();
        let present = |epoch| match broker.has_continued(epoch) {
            true => broker.source().epoch,
            false => epoch,
        };
        let records = self.0.node.disk.read_state(name);
        Restored::read(records.into_iter().map(|record| record.with_epoch(present)), change)
    }

    /// Returns the beginning of a group among the messages of this node, or of a stream that it keeps.
    pub(super) fn start_of(
        &self,
        (instance, stream): (Instance, Option<StreamId>),
        started: &Started,
        from: ChangeFrom,
    ) -> Start {
        let broker = self.broker();
        let newest = match stream {
            // The last number of a stream is `None` until the stream is open.
            Some(stream) => self
                .streams()
                .served()
                .last_number(stream)
                .map(|seq| Place { seq, ..Place::FIRST }),
            None => Some(Place {
                epoch: broker.source().epoch,
                seq: broker.head(instance),
            }),
        };
        match (started.begin, newest) {
            (GroupBegin::Now, Some(newest)) if from == ChangeFrom::Here => Start {
                place: Place::after(newest.epoch, newest.seq),
                since: None,
            },
            (GroupBegin::Now, newest) => Start::since(started.at, newest),
            (GroupBegin::Earliest, _) => Start::FIRST,
            // A time that has passed: every later message counts, even if the clock is set back.
            (GroupBegin::Time(time), newest) => Start::since(time, newest.filter(|_| time <= broker.timestamp())),
        }
    }
}

/// The state of a group among those of its stream.
fn copied(states: &GroupStates, name: &GroupName, change: u64) -> Option<Restored> {
    let records = states.get(name.as_str())?.iter();
    Restored::read(records.filter_map(|record| Record::decode(record)), change)
}
