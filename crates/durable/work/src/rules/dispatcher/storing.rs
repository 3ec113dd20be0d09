//! The state of a dispatcher on disk: the changes to write there, and the state to continue after a restart.

use bellwether_message::{Envelope, Pattern, Place};

use super::Dispatcher;
use crate::rules::progress::Progress;
use crate::rules::record::{Changes, Record, Restored, records};

impl Dispatcher {
    /// Collects changes from now on, for the disk.
    pub fn record_changes(&mut self) {
        self.changes = Some(Changes::all());
    }

    /// Continues a state that was read from disk.
    pub fn restore(&mut self, restored: Restored) {
        let Some(begin) = restored.begin else { return };
        (self.since, self.is_beginning) = (None, false);
        self.awaits_earlier = restored.awaits_earlier;
        (self.progress, self.buried) = (Progress::new(begin), restored.dead);
        (self.kept_ends, self.letters) = (restored.ends, restored.letters);
        let of_stream = restored.done.iter().filter(|(epoch, ..)| *epoch == Place::FIRST.epoch);
        let settled_last = of_stream.map(|(.., last)| *last).max().unwrap_or_default();
        self.finished_last = match restored.selection {
            Some(_) => restored.finished_last,
            // An earlier release has written this state. It does not tell finished messages from messages that were
            // left out, so the highest settled number counts as finished.
            None => settled_last,
        };
        // The state of an earlier release lacks the number. Then any settled message may have been left out.
        self.left_out_last = restored.left_out_last.unwrap_or(settled_last);
        for (epoch, first, last) in restored.done {
            self.progress.settle(epoch, first, last);
        }
        restored.again.iter().for_each(|place| self.progress.add_again(*place));
        for letter in restored.sent_again {
            self.note_sent_again(letter);
        }
        self.restored = restored.delivered;
        self.restored.retain(|place, _| !self.progress.is_settled(*place));
        self.has_begun = true;
        // The state may be older than the last change of the settings, above all if it comes from another home.
        if restored
            .selection
            .is_some_and(|digest| digest != self.selection_digest())
        {
            self.select_again();
        }
    }

    /// Whether there are changes to store.
    pub fn has_changes(&self) -> bool {
        !self.is_beginning && self.changes.as_ref().is_some_and(|changes| !changes.is_empty())
    }

    /// Takes the records of all changes since the last call; `None` if the whole state has to be written.
    pub fn take_changes(&mut self) -> Option<Vec<Record>> {
        self.changes.as_mut().map_or(Some(Vec::new()), Changes::take)
    }

    /// The records of the whole state. `change` is the number of the change by which the group has begun.
    pub fn all_records(&self, change: u64) -> Vec<Record> {
        let (begin, done, again) = self.progress.parts();
        let delivered = self.jobs.iter().filter(|(_, job)| job.deliveries > 0);
        let jobs = delivered.map(|(place, job)| (place, job.delivered()));
        let unread = self.restored.iter().map(|(place, known)| (*place, known.clone()));
        let mut all = vec![Record::Begin(change, begin)];
        all.extend(self.awaits_earlier.then_some(Record::AwaitsEarlier));
        if self.settings.stream.is_some() {
            all.push(Record::Selection(self.selection_digest()));
            all.push(Record::FinishedLast(self.finished_last));
            all.push(Record::LeftOutLast(self.left_out_last));
        }
        all.extend(self.earlier.iter().map(|earlier| {
            let patterns = earlier.patterns.iter().map(Pattern::to_string);
            Record::EarlierPatterns(earlier.through, patterns.collect())
        }));
        all.extend(self.buried.iter().map(|number| Record::Dead(*number, true)));
        all.extend(self.letters.iter().map(|letter| Record::Letter(*letter, true)));
        all.extend(self.sent_again().map(Record::SentAgain));
        all.extend(
            self.kept_ends
                .iter()
                .map(|(number, end)| Record::Ended(*number, end.clone())),
        );
        all.extend(records(jobs.chain(unread), done, again.iter().copied()));
        all
    }

    /// Whether a message that is not read yet will become a job.
    pub fn waits_for(&mut self, envelope: &Envelope) -> bool {
        let place = Place::of(envelope);
        let is_open = !self.progress.is_settled(place) && !self.jobs.contains_key(&place);
        is_open && self.since.is_none_or(|since| since.is_over(envelope)) && self.selects(place, envelope)
    }

    /// The dead letters of this node that are worked on again, and were not read since it was restarted.
    pub fn unread_dead_letters(&self) -> Vec<Place> {
        let (_, _, again) = self.progress.parts();
        let unread = again.iter().copied().filter(|place| !self.jobs.contains_key(place));
        unread.collect()
    }
}
