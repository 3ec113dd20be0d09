//! How the messages of a stream have ended: for programs that wait for one, and for the process whose step a group is.

use bellwether_message::Place;
use bellwether_message::codec::{Decode, Encode};
use serde::{Deserialize, Serialize};

use super::{Dispatcher, Stage};
use crate::rules::dead_letter::{cut, original_id};

/// Number of dead letters that a group of a stream remembers. Earlier ones count as done.
pub const MAX_KNOWN_DEAD: usize = 10_000;
/// Number of kept ends from which on further ones are kept without their reasons: each update to a copy has all of them.
const MAX_KEPT_REASONS: usize = 1_000;

/// What a group has done with messages of its stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MessageOutcome {
    /// A message waits, is worked on, or is not in the stream yet.
    Open,
    /// No work is left: workers are done, or the group leaves the messages out, or they were removed.
    Done,
    /// A message has become a dead letter.
    Dead,
}

/// How the job of a step has ended.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum JobEnd {
    /// A worker is done. Also reported for a job that had ended before.
    Done,
    /// A worker has given up, for this reason.
    GivenUp(String),
    /// The last delivery has failed, and each delivery was answered.
    Failed(String),
    /// The last delivery has failed, and a worker that has not answered may have done the job.
    Unanswered(String),
}

/// The state of a job that was to be taken back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Withdrawn {
    /// It has ended already.
    Ended,
    /// No worker has it, and each that had it has answered.
    Idle,
    /// A worker has it, or has not answered.
    InDoubt,
}

impl Dispatcher {
    /// What has become of the messages with the numbers from `first` to `last`.
    pub fn outcome(&self, first: u64, last: u64) -> MessageOutcome {
        if self.progress.next_open(place(first)).seq <= last {
            return MessageOutcome::Open;
        }
        match self.buried.range(first..=last).next() {
            Some(_) => MessageOutcome::Dead,
            None => MessageOutcome::Done,
        }
    }

    /// The numbers up to `last` that may need work, or whose dead letters somebody may want to look up, as ranges.
    pub fn needed(&self, last: u64) -> Vec<(u64, u64)> {
        let mut needed = self
            .progress
            .open_between(self.settings.after.unwrap_or_default() + 1, last);
        // Without a limit on deliveries, a message becomes a dead letter only if a worker gives up on it on purpose.
        // Such a message is not needed any more.
        if self.settings.max_deliveries > 0 {
            needed.extend(self.buried.iter().map(|number| (*number, *number)));
        }
        needed
    }

    /// Takes the ends of jobs since the last call. Only the group of a step has any.
    pub fn take_ends(&mut self) -> Vec<(u64, JobEnd)> {
        std::mem::take(&mut self.ends)
    }

    /// How a job of a step has ended, unless that is forgotten. A job that was taken back has no end.
    pub fn end_of(&self, number: u64) -> Option<JobEnd> {
        self.kept_ends.get(&number).cloned()
    }

    /// Forgets the ends of the jobs that the log of their process has closed. That is written with the next whole state.
    pub fn forget_ends(&mut self, is_closed: impl Fn(u64) -> bool) {
        self.kept_ends.retain(|number, _| !is_closed(*number));
    }

    /// Whether the job with this number is neither handed out again nor waited for.
    pub fn has_ended(&self, number: u64) -> bool {
        self.is_done(place(number)) && !self.jobs.contains_key(&place(number))
    }

    /// Takes a job back, so that it is not handed out any more. With `keeps_doubtful`, a job that a worker may have done
    /// stays.
    pub fn take_back(&mut self, number: u64, keeps_doubtful: bool) -> Withdrawn {
        let place = place(number);
        if self.has_ended(number) {
            return Withdrawn::Ended;
        }
        let job = self.jobs.get(&place);
        let is_handed_out = job.is_some_and(|job| matches!(job.stage, Stage::HandedOut { .. }));
        let is_done = job.is_some_and(|job| job.is_done);
        let is_doubtful = is_handed_out || job.is_some_and(|job| job.late > 0) || self.restored.contains_key(&place);
        if is_doubtful && keeps_doubtful && !is_done {
            return Withdrawn::InDoubt;
        }
        match is_handed_out {
            true => self.end_delivery(place),
            false => self.withdraw(place),
        }
        if is_done {
            self.finish(place);
            return Withdrawn::Ended;
        }
        self.settle(place);
        match is_doubtful {
            true => Withdrawn::InDoubt,
            false => Withdrawn::Idle,
        }
    }

    /// Ends the job of a step without a dead letter: sent again, it would be done after its run was undone.
    pub(super) fn fail_step(&mut self, place: Place, reason: String) {
        let Some(job) = self.jobs.get(&place) else { return };
        let reason = cut(&reason).to_owned();
        let end = match (job.has_given_up, job.late) {
            (true, _) => JobEnd::GivenUp(reason),
            (false, 0) => JobEnd::Failed(reason),
            (false, _) => JobEnd::Unanswered(reason),
        };
        self.note_end(place, end);
        self.settle(place);
    }

    /// Keeps how the job of a step has ended, and reports it.
    pub(super) fn note_end(&mut self, place: Place, end: JobEnd) {
        self.keep_end(place, &end);
        self.report_end(place, end);
    }

    pub(super) fn report_end(&mut self, place: Place, end: JobEnd) {
        if self.settings.is_step {
            self.ends.push((place.seq, end));
        }
    }

    pub(super) fn keep_end(&mut self, place: Place, end: &JobEnd) {
        if !self.settings.is_step {
            return;
        }
        let mut end = end.clone();
        if let JobEnd::GivenUp(reason) | JobEnd::Failed(reason) | JobEnd::Unanswered(reason) = &mut end
            && self.kept_ends.len() >= MAX_KEPT_REASONS
        {
            *reason = "it has failed".to_owned();
        }
        if let Some(changes) = &mut self.changes {
            changes.on_end(place.seq, end.clone());
        }
        self.kept_ends.insert(place.seq, end);
    }

    /// Records whether the message of a job is a dead letter. The job may be a dead letter that was sent again.
    pub(super) fn note_buried(&mut self, place: Place, is_dead: bool) {
        let job = self.jobs.get(&place).filter(|_| self.settings.stream.is_some());
        let Some(id) = job.and_then(|job| original_id(&job.envelope)) else {
            return;
        };
        let forgotten = match is_dead {
            true => {
                self.buried.insert(id.seq);
                (self.buried.len() > MAX_KNOWN_DEAD).then(|| self.buried.pop_first())
            }
            false => Some(self.buried.take(&id.seq)),
        };
        // A queue may have kept the message for its dead letter. A letter that the group does not remember may be of an
        // earlier stream, so it is no proof that the message with this number is done.
        match forgotten {
            _ if is_dead => {}
            Some(Some(number)) => self.note_finished(self::place(number)),
            _ => self.release(id.seq, id.seq),
        }
        if let Some(changes) = &mut self.changes {
            changes.on_dead(id.seq, is_dead);
            forgotten
                .flatten()
                .into_iter()
                .for_each(|number| changes.on_dead(number, false));
        }
    }
}

/// The place of a message of a stream.
fn place(seq: u64) -> Place {
    Place { seq, ..Place::FIRST }
}
