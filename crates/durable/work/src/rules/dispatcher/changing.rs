//! Changes of the settings, and the message from which on they apply.
//!
//! - In a **stream**, another selection applies from the message after the last one that was handed out. Earlier jobs
//!   stay as far as it selects them.
//! - In the **feeds of a node**, other patterns apply to the messages that are published after the change.
//!
//! Neither depends on how far the messages were read ahead, nor on restarts.

use std::sync::Arc;

use bellwether_message::{Digest, Envelope, Pattern, Place};

use super::{Dispatcher, Lines, Removal, Stage, Start};
use crate::rules::ahead::Ahead;
use crate::rules::dead_letter::original_topic;
use crate::rules::record::Changes;
use crate::rules::selection::Selection;
use crate::rules::settings::GroupSettings;

/// Maximum number of earlier sets of patterns that still apply to waiting messages. With one more, the messages of the
/// oldest set are selected by the next set.
const MAX_EARLIER: usize = 16;

/// Patterns that a group has had.
#[derive(Debug)]
pub(super) struct Earlier {
    /// The last message to which they apply.
    pub(super) through: Place,
    pub(super) patterns: Vec<Pattern>,
    selection: Selection,
}

impl Dispatcher {
    /// Applies new settings. `newest` is the last message that this node has published. Returns where to read a stream
    /// again, if that is necessary, and whether finished messages stay finished.
    pub fn change_settings(
        &mut self,
        settings: GroupSettings,
        selection: Selection,
        newest: Place,
    ) -> Option<(Start, bool)> {
        let before = std::mem::replace(&mut self.settings, settings);
        let selected = std::mem::replace(&mut self.selection, selection);
        // The new settings may end or change a pause. The next `hand_out` computes the pause from them.
        self.pause = None;
        if before.order_by != self.settings.order_by {
            self.order_again();
        }
        if before.has_selection_of(&self.settings) {
            return None;
        }
        self.changes = self.changes.as_ref().map(|_| Changes::all());
        if self.settings.stream.is_some() {
            return Some(self.select_again());
        }
        self.add_earlier(newest, before.patterns, selected);
        None
    }

    /// Lets patterns apply to the messages up to `through`, as far as no earlier patterns do.
    pub fn add_earlier(&mut self, through: Place, patterns: Vec<Pattern>, selection: Selection) {
        if self.earlier.last().is_some_and(|last| last.through >= through) {
            return;
        }
        if self.earlier.len() >= MAX_EARLIER {
            self.earlier.remove(0);
        }
        self.earlier.push(Earlier {
            through,
            patterns,
            selection,
        });
    }

    /// Lets the present patterns apply to all messages.
    pub fn forget_earlier(&mut self) {
        self.earlier.clear();
    }

    /// Whether the group works on a message, by the patterns that apply to it.
    pub(super) fn selects(&mut self, place: Place, envelope: &Envelope) -> bool {
        match self.earlier.iter_mut().find(|earlier| place <= earlier.through) {
            Some(earlier) => earlier.selection.selects(envelope),
            None => self.selection.selects(envelope),
        }
    }

    /// Forgets what the previous selection has decided about the messages of a stream that were not handed out.
    pub(super) fn select_again(&mut self) -> (Start, bool) {
        let (reached, (begin, _, again)) = (self.last_handed_out(), self.progress.parts());
        if reached == 0 && again.is_empty() {
            let start = Start {
                place: begin,
                since: self.first_since,
            };
            self.rewind(start);
            return (start, false);
        }
        let (after, mut unread, mut unwanted) = (self.settings.after.unwrap_or_default(), Vec::new(), Vec::new());
        for (place, job) in self.jobs.iter().filter(|(place, _)| is_of_stream(*place)) {
            if place.seq > reached {
                unread.push(place);
            } else if place.seq <= after || !self.selection.has_topic_of_stream(job.envelope.topic()) {
                unwanted.push(place);
            }
        }
        for place in unread {
            self.withdraw(place);
            self.remove_job(place);
        }
        for place in unwanted {
            self.dismiss(place, Removal::Intended);
        }
        self.finished_last = reached;
        self.note_left_out(reached);
        self.progress.reopen_after(Place::FIRST.epoch, reached);
        // The stream may have removed messages that the previous selection left out. With `has_begun` false, reading
        // them again does not count them as lost.
        (self.ahead, self.has_begun) = (Ahead::default(), false);
        let place = self.progress.next_open(Place::FIRST);
        (Start { place, since: None }, true)
    }

    /// Number of the last message of a stream that has reached a worker, or is on its way to one.
    fn last_handed_out(&self) -> u64 {
        let read = self.jobs.iter().map(|(place, job)| (place, job.deliveries));
        let unread = self.restored.iter().map(|(place, known)| (*place, known.deliveries));
        let delivered = read.chain(unread);
        let delivered = delivered.filter(|(place, deliveries)| is_of_stream(*place) && *deliveries > 0);
        delivered.map(|(place, _)| place.seq).fold(self.finished_last, u64::max)
    }

    /// Records that a job has ended that was handed out.
    pub(super) fn note_handed_out(&mut self, place: Place) {
        if self.settings.stream.is_some() && is_of_stream(place) && place.seq > self.finished_last {
            self.finished_last = place.seq;
            if let Some(changes) = &mut self.changes {
                changes.on_finished_last(place.seq);
            }
        }
    }

    /// Differs for other selections of a stream.
    pub(super) fn selection_digest(&self) -> u64 {
        let settings = &self.settings;
        let mut digest = Digest::default();
        for pattern in &settings.patterns {
            digest.number(Digest::of(pattern.as_str().bytes()));
        }
        digest.number(settings.after.unwrap_or_default());
        digest.number(settings.newest_through.unwrap_or_default());
        digest.value()
    }

    /// The key by which a message is ordered, if it has one.
    pub(super) fn key_of(&self, envelope: &Envelope) -> Option<Arc<str>> {
        let order = self.settings.order_by.as_ref()?;
        order.of(original_topic(envelope), envelope).map(Arc::from)
    }

    /// Orders the jobs by another key. Jobs that have begun go on, and waiting jobs come after the first of them.
    fn order_again(&mut self) {
        let jobs = self.jobs.iter().map(|(place, job)| {
            let waits = matches!(job.stage, Stage::Ready | Stage::Behind);
            (waits, place, self.key_of(&job.envelope))
        });
        let mut jobs: Vec<_> = jobs.collect();
        jobs.sort();
        self.lines = Lines::default();
        for (waits, place, key) in jobs {
            let Some(job) = self.jobs.get_mut(&place) else { continue };
            job.key = key.filter(|key| waits || !self.lines.0.contains_key(key));
            let is_first = job.key.as_ref().is_none_or(|key| self.lines.add(key, place));
            if waits && is_first {
                job.stage = Stage::Ready;
                self.ready.insert(place, ());
            } else if waits {
                job.stage = Stage::Behind;
                self.ready.remove(&place);
            }
        }
    }
}

/// False for a dead letter that was sent again.
fn is_of_stream(place: Place) -> bool {
    place.epoch == Place::FIRST.epoch
}
