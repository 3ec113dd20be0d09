//! The messages that no worker could finish, until they are published as dead letters.

use std::time::Duration;

use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Envelope, Place};

use super::ends::MAX_KNOWN_DEAD;
use super::{Dispatcher, Job, Stage};
use crate::rules::now::Now;

/// Pause before a dead letter is published again that was refused.
const BURY_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// Number of the dead letters that were sent again which a group remembers; the oldest letter is forgotten first. No list of
/// dead letters is longer.
const MAX_SENT_AGAIN: usize = 1_000;

/// A message that has to be published as a dead letter.
#[derive(Debug, Clone)]
pub struct Dead {
    /// Place of the message in the feeds of its node.
    pub place: Place,
    /// The message.
    pub envelope: Envelope,
    /// Why it could not be worked on.
    pub reason: String,
    /// How many times it was handed out.
    pub deliveries: u32,
}

impl Dispatcher {
    /// Whether there are dead letters to publish.
    pub fn has_dead(&self) -> bool {
        !self.dead.is_empty()
    }

    /// Takes the next message that has to be published as a dead letter. Then call [`on_buried`](Self::on_buried).
    pub fn take_dead(&mut self) -> Option<Dead> {
        let place = self.dead.front().copied().filter(|place| !self.is_unloaded(*place))?;
        self.dead.pop_front();
        let job = self.jobs.get(&place)?;
        let Stage::Dead { reason } = &job.stage else {
            return None;
        };
        Some(Dead {
            place,
            envelope: job.envelope.clone(),
            reason: reason.clone(),
            deliveries: job.deliveries,
        })
    }

    /// Records that the dead letter of a message is published and stored; or that it could not be, and has to be
    /// published again later.
    pub fn on_buried(&mut self, place: Place, is_published: bool, now: Now) {
        // If the job is no longer dead, the group was rewound meanwhile and works on the message again: leave it alone.
        let is_dead = |job: &Job| matches!(job.stage, Stage::Dead { .. });
        if !self.jobs.get(&place).is_some_and(is_dead) {
            return;
        }
        if is_published {
            self.counts.dead += 1;
            self.note_buried(place, true);
            self.settle(place);
        } else {
            self.due.insert((now.elapsed.saturating_add(BURY_AGAIN_AFTER), place));
        }
    }

    /// Records the place of a dead letter that an instance on disk has stored.
    pub fn on_stored_letter(&mut self, letter: Place) {
        // A group of a stream goes by the numbers of the messages, which mean the same at each home.
        if self.settings.stream.is_some() {
            return;
        }
        self.letters.insert(letter);
        if let Some(changes) = &mut self.changes {
            changes.on_letter(letter, true);
        }
        if self.letters.len() > MAX_KNOWN_DEAD
            && let Some(oldest) = self.letters.first().copied()
        {
            self.close_letter(oldest);
        }
    }

    /// Number of the dead letters of a stream, or of an instance on disk, whose messages are not done. Retention has deleted
    /// the letters before `oldest`.
    pub fn open_letters(&self, oldest: Place) -> u64 {
        (self.buried.len() + self.letters.range(oldest..).count()) as u64
    }

    /// The places of the newest dead letters that were sent again.
    pub fn sent_again(&self) -> impl Iterator<Item = Place> {
        self.sent_again.iter().copied()
    }

    pub(super) fn note_sent_again(&mut self, letter: Place) {
        self.sent_again.insert(letter);
        if self.sent_again.len() > MAX_SENT_AGAIN {
            self.sent_again.pop_first();
        }
    }

    pub(super) fn close_letter(&mut self, letter: Place) {
        if self.letters.remove(&letter)
            && let Some(changes) = &mut self.changes
        {
            changes.on_letter(letter, false);
        }
    }

    /// Takes the places of the dead letters that were sent again, and are done or have a successor.
    pub fn take_resolved(&mut self) -> Vec<Place> {
        std::mem::take(&mut self.resolved)
    }

    /// Forgets that a dead letter was sent again, because it no longer exists. Its message stays dead.
    pub fn forget_dead_letter(&mut self, place: Place) {
        if self.progress.is_again(place) && !self.jobs.contains_key(&place) {
            self.close_letter(place);
            self.settle_range(place.epoch, place.seq, place.seq);
        }
    }

    pub(super) fn set_dead(&mut self, place: Place, reason: String) {
        if is_planted(Planted::DeadLetterSkipped) {
            return self.settle(place);
        }
        if self.settings.is_step {
            return self.fail_step(place, reason);
        }
        if self.drop_if_removed(place) {
            return;
        }
        if let Some(job) = self.jobs.get_mut(&place) {
            job.stage = Stage::Dead { reason };
            self.dead.push_back(place);
        }
    }
}
