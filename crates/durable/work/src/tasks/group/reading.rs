//! The steps of a group's [task](crate::tasks::task::run): read the feeds of this node, and publish dead letters.

use std::sync::Arc;
use std::time::Duration;

use crate::tasks::LOG_TARGET;
use bellwether_mesh::READ_AGAIN_AFTER;
use bellwether_message::{Envelope, Place};
use bellwether_streams::StreamWatch;
use tokio::time::sleep;

use super::{Group, State};
use crate::rules::definitions::MAX_GROUPS;
use crate::rules::dispatcher::{Dead, LARGEST_READ_BYTES, Room, Start};
use crate::rules::{DEAD_LETTERS, original_topic};
use crate::tasks::SendAgainError;
use crate::tasks::feed::{OwnFeeds, Part};

/// Shortest pause between two log records about deleted messages.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Interval at which a group that waits for memory looks whether other groups have freed some.
const ROOM_INTERVAL: Duration = Duration::from_secs(1);
/// While memory is short, a group's jobs that wait for a retry may take this part of what is free. So these jobs never take all
/// of it, and groups whose workers succeed go on.
const FREE_PARTS: usize = 4;

/// The condition for which a group's task waits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rest {
    /// When it has to do something.
    pub(crate) until: Option<Duration>,
    /// Whether there are messages that it has not read.
    is_behind: bool,
    /// Whether it wakes up by itself to see if there is memory for these messages.
    looks_for_room: bool,
}

/// The next step of the group's task.
#[derive(Debug)]
pub(crate) enum Task {
    /// The group is deleted.
    End,
    /// Read from this place. The flag is true if finished messages stay finished.
    Start(Start, bool),
    /// Publish these dead letters.
    Bury(Vec<Dead>),
    /// Read up to this many messages.
    Read(usize),
    /// Read the messages at these places again.
    ReadAgain(Vec<Place>),
    /// Nothing to do but to count messages.
    Rest,
}

impl Group {
    /// Returns the next step of the group's task.
    pub(crate) fn next_task(&self) -> Task {
        self.change(|state, now| {
            state.resting = None;
            if state.is_deleted {
                return Task::End;
            }
            if let Some((start, keeps_done)) = state.start.take() {
                state.stream_watch = None;
                self.fill_spool(start);
                return Task::Start(start, keeps_done);
            }
            self.log_deleted(state, now.elapsed);
            state.dispatcher.tick(now);
            state.pool.tick(now);
            let dead: Vec<Dead> = std::iter::from_fn(|| state.dispatcher.take_dead()).collect();
            let room = state.room();
            let read = match state.dispatcher.to_read(room) {
                _ if !dead.is_empty() => return Task::Bury(dead),
                _ if state.dispatcher.needs_payloads() => Task::ReadAgain(state.dispatcher.to_read_again(room)),
                Some(count) => Task::Read(count),
                None => return Task::Rest,
            };
            // Many groups may begin to read at once.
            if room == Room::Ample {
                state.memory.set(state.dispatcher.bytes() + LARGEST_READ_BYTES);
            }
            read
        })
    }

    /// Returns the first place from `place` on whose message may match, and how many messages to read there.
    pub(crate) fn next_match(&self, place: Place) -> (Place, usize) {
        if place.epoch != self.node.own().epoch {
            return (place, usize::MAX);
        }
        let matching = self.watch.next_match(place.seq);
        let count = usize::try_from(matching.end - matching.start);
        let seq = matching.start;
        (Place { seq, ..place }, count.unwrap_or(usize::MAX))
    }

    /// Returns the first place from `next` on that the group's task has to read, and how many messages to read there.
    /// The task has read everything before `next`.
    pub(crate) fn next_to_read(&self, next: Place) -> (Place, usize) {
        let mut state = self.lock();
        state.set_next(next);
        let count = self.pass_others(&mut state);
        (state.next, count)
    }

    /// Records that the unread messages before the first one that may match need no work.
    pub(crate) fn pass_unread(&self) {
        self.pass_others(&mut self.lock());
    }

    /// Passes unread messages that do not match, up to the first one that may. Returns how many messages to read there.
    pub(super) fn pass_others(&self, state: &mut State) -> usize {
        if state.start.is_some() {
            return 0;
        }
        if self.stream.is_some() {
            self.pass_in_stream(state);
            self.store_changes(state);
        }
        let next = state.dispatcher.next_to_read(state.next);
        let (matching, count) = self.next_match(next);
        if matching > next {
            state.dispatcher.pass_others(next, matching.seq - 1);
            self.store_changes(state);
        }
        state.next = matching;
        count
    }

    /// Passes the unread messages of its stream that the group does not select: they do not wake its task. That is
    /// written with the next change, so to look at a group writes nothing.
    pub(super) fn pass_in_stream(&self, state: &mut State) {
        let Some(watch) = state.stream_watch.as_ref().filter(|_| state.start.is_none()) else {
            return;
        };
        let first = state.dispatcher.next_to_read(state.next).seq;
        let through = watch.pass(first - 1);
        if through >= first {
            state.dispatcher.on_read_of_stream(first, &[], through, self.now());
            state.next = Place::after(Place::FIRST.epoch, through);
        }
    }

    /// Takes the watch of the messages that the group's task reads from its stream.
    pub(crate) fn set_stream_watch(&self, watch: Option<Arc<StreamWatch>>) {
        let mut state = self.lock();
        // A deleted group drops the watch here, because a program that keeps its worker keeps the group alive.
        state.stream_watch = watch.filter(|_| !state.is_deleted);
    }

    /// Records that the group's task is about to wait, and will read on at `next`. Returns `None` if there is something
    /// to do already.
    pub(crate) fn rest(&self, next: Place, is_behind: bool) -> Option<Rest> {
        let mut state = self.lock();
        state.set_next(next);
        let has_work = state.has_work(is_behind) || state.is_deleted || state.start.is_some();
        let look_at = (is_behind && state.dispatcher.lacks_room()).then(|| self.now().elapsed + ROOM_INTERVAL);
        let until = state.next_due().into_iter().chain(look_at).min();
        state.resting = (!has_work).then_some(Rest {
            until,
            is_behind,
            looks_for_room: look_at.is_some(),
        });
        state.resting
    }

    /// Begins again elsewhere, by the change of the definition with this number. Unless finished messages stay
    /// finished, everything is handed out again from there on.
    pub(crate) fn restart(&self, start: Start, change: u64, keeps_done: bool) {
        self.change(|state, _| {
            if !keeps_done {
                state.dispatcher.forget_earlier();
                state.dispatcher.rewind(start);
            }
            state.start = Some((start, keeps_done));
            (state.next, state.has_begun) = (Place::FIRST, false);
            state.change = change;
            state.is_unchanged = false;
        });
        self.wake.notify_one();
    }

    /// Begins at the place that was found for a start. `may_get_earlier`: whether messages were missing then that may
    /// come back. Returns whether the group has to look for such messages later.
    pub(crate) fn begin(&self, start: Start, keeps_done: bool, place: Place, may_get_earlier: bool) -> bool {
        let mut state = self.lock();
        // A start at the very first place also reads the earlier messages that have come back, so it ends the wait for
        // them, unless more may come.
        let awaits_earlier = may_get_earlier || (state.dispatcher.awaits_earlier() && start.place != Place::FIRST);
        // If another start was requested meanwhile, this one is out of date, and the task begins again.
        if state.start.is_none() {
            let start = Start { place, ..start };
            match keeps_done && !state.dispatcher.is_beginning() {
                true => state.dispatcher.begin_earlier(start),
                false => state.dispatcher.rewind(start),
            }
            state.dispatcher.set_awaits_earlier(awaits_earlier);
            (state.next, state.has_begun) = (place, true);
        }
        drop(state);
        self.begun.notify_waiters();
        awaits_earlier
    }

    /// Takes a part of a feed, unless reading has to begin elsewhere.
    pub(crate) fn on_read(&self, part: Part) {
        self.change(|state, now| match part {
            _ if state.start.is_some() => {}
            Part::Messages(envelopes) => {
                if let Some(last) = envelopes.last() {
                    state.next = Place::after(last.source().epoch, last.seq());
                }
                state.dispatcher.on_read(&envelopes, now);
            }
            Part::Stream {
                first,
                messages,
                through,
            } => {
                state.next = Place::after(Place::FIRST.epoch, through);
                state.dispatcher.on_read_of_stream(first, &messages, through, now);
            }
            Part::Spooled { first, messages, last } => {
                state.next = Place::after(first.epoch, last);
                state.dispatcher.on_read_of_spool(first, &messages, last, now);
            }
            Part::Passed { first, last } => {
                state.next = Place::after(first.epoch, last);
                state.dispatcher.pass_others(first, last);
            }
            Part::Deleted { epoch, first, last } => {
                state.next = Place::after(epoch, last);
                self.on_deleted(state, Place { epoch, seq: first }, last);
            }
        });
    }

    pub(super) fn log_deleted(&self, state: &mut State, now: Duration) {
        let messages = state.dispatcher.deleted();
        if messages > state.logged && state.logs_at <= now {
            (state.logged, state.logs_at) = (messages, now.saturating_add(LOG_INTERVAL));
            tracing::warn!(
                target: LOG_TARGET,
                group = %self.name, messages,
                "messages were deleted before the group has worked on them: it has too few workers, or they are kept too shortly"
            );
        }
    }

    /// Records that messages were deleted before they were read, from `next` to the seq `last`.
    pub(super) fn on_deleted(&self, state: &mut State, mut next: Place, last: u64) {
        if !state.dispatcher.has_begun() {
            // Messages that were deleted before the group has begun are no lost jobs, so they need not be counted.
            state.dispatcher.on_deleted(next.epoch, next.seq, last);
            return;
        }
        while next.seq <= last {
            let (matching, count) = self.next_match(next);
            if matching > next {
                state.dispatcher.pass_others(next, last.min(matching.seq - 1));
            }
            next.seq = matching.seq.saturating_add(count as u64);
            if matching.seq <= last {
                let end = last.min(next.seq - 1);
                state.dispatcher.on_deleted(next.epoch, matching.seq, end);
            }
        }
    }

    /// Counts messages as deleted that the group has lost in a crash, or whose dead letters had no space.
    pub(crate) fn add_deleted(&self, messages: u64) {
        let mut state = self.lock();
        state.dispatcher.add_deleted(messages);
        // The caller logs the cause.
        state.logged = state.logged.saturating_add(messages);
    }

    /// Hands out the dead letter at this place in the feeds of this node.
    pub(crate) async fn send_dead_letter_again(&self, place: Place) -> Result<(), SendAgainError> {
        let kept = self.node.disk.letters.lock().get(&self.name, place).cloned();
        if let Some(letter) = kept {
            self.change(|state, now| state.dispatcher.send_again(letter, now));
            return Ok(());
        }
        // The spool has no dead letters.
        let mut feeds = OwnFeeds::new(self.node.broker.clone(), self.instance, None, place);
        let read = loop {
            let read;
            (feeds, read) = feeds.read(1).await;
            match read {
                Ok(read) => break read,
                Err(_) => sleep(READ_AGAIN_AFTER).await,
            }
        };
        let Some(Part::Messages(envelopes)) = read.into_iter().next() else {
            return Err(SendAgainError::NotFound);
        };
        let is_meant = |envelope: &Envelope| {
            let topic = envelope.topic().split_once(':');
            Place::of(envelope) == place
                && topic == Some((DEAD_LETTERS, self.name.as_str()))
                && original_topic(envelope) != envelope.topic()
        };
        let found = envelopes.into_iter().find(is_meant).ok_or(SendAgainError::NotFound)?;
        self.change(|state, now| state.dispatcher.send_again(found, now));
        Ok(())
    }
}

impl State {
    /// Records the place from which the group's task reads on, unless it has to begin elsewhere.
    fn set_next(&mut self, next: Place) {
        if self.start.is_none() {
            self.next = next;
        }
    }

    /// When the group's task has to do something, if nothing happens before.
    fn next_due(&self) -> Option<Duration> {
        let due = [
            self.dispatcher.next_due(),
            self.pool.next_due(),
            self.other_zones.next_due(),
        ];
        due.into_iter().flatten().min()
    }

    /// Counts the memory that the group holds now, and returns what all groups leave. The group frees what exceeds its share.
    fn room(&mut self) -> Room {
        self.memory.set(self.dispatcher.bytes());
        let pool = self.memory.pool();
        // Not an equal share of the present groups: those that came first cannot give theirs back.
        let least = pool.size() / MAX_GROUPS;
        let room = match pool.size().saturating_sub(pool.used()) {
            _ if pool.is_ample() => Room::Ample,
            0 => Room::Share(least),
            free => Room::Short(least.max(free / FREE_PARTS)),
        };
        self.dispatcher.fit_into(room, self.has_stored_messages);
        self.memory.set(self.dispatcher.bytes());
        room
    }

    /// Whether the group's task has to read, or to pass on results. `is_behind`: there are messages that it has not read.
    fn has_work(&mut self, is_behind: bool) -> bool {
        let (room, dispatcher) = (self.room(), &self.dispatcher);
        let has_results = dispatcher.has_dead() || dispatcher.has_finished();
        is_behind && dispatcher.to_read(room).is_some() || dispatcher.needs_payloads() || has_results
    }

    /// Whether the group's task has to be woken.
    pub(super) fn wakes_task(&mut self) -> bool {
        let Some(Rest {
            until,
            is_behind,
            looks_for_room,
        }) = self.resting
        else {
            return false;
        };
        let due = self.next_due();
        let is_earlier = due.is_some_and(|due| until.is_none_or(|until| due < until));
        let wakes =
            self.has_work(is_behind) || is_earlier || (is_behind && self.dispatcher.lacks_room() && !looks_for_room);
        if wakes {
            self.resting = None;
        }
        wakes
    }
}
