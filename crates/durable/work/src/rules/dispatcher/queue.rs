//! What a group tells a stream that is a queue: which messages it has done, and which it still needs.

use bellwether_message::Place;
use bellwether_streams::Ranges;

use super::Dispatcher;
use crate::rules::queue::{Candidates, Claim};
use crate::rules::record::Changes;

impl Dispatcher {
    /// Collects the candidates for removal from now on. The first ones are all that the group may have done before: the
    /// previous home may have ended before it removed them.
    pub(crate) fn collect_candidates(&mut self) {
        self.candidates = Some(Candidates {
            done: Ranges::default(),
            released: self.worked_between(1, u64::MAX),
        });
    }

    /// Collects no more: the stream keeps what is done, or has another home.
    pub fn stop_collecting(&mut self) {
        self.candidates = None;
    }

    /// Whether the group has finished with messages of a queue, and has not passed them on yet.
    pub fn has_finished(&self) -> bool {
        self.candidates.as_ref().is_some_and(|found| !found.is_empty())
    }

    pub(crate) fn take_candidates(&mut self) -> Candidates {
        self.candidates.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// What the group knows about the numbers from `first` to `last`. `keeps_dead`: the messages of dead letters stay, until
    /// these were sent again and are done.
    pub(crate) fn claim(&self, (first, last): (u64, u64), keeps_dead: bool) -> Claim {
        let after = self.settings.after.unwrap_or_default();
        let open = self.progress.open_between(first.max(after.saturating_add(1)), last);
        let dead = self.buried.range(first..=last).filter(|_| keeps_dead);
        Claim {
            patterns: self.selection.patterns_of_stream().to_vec(),
            open: open.into_iter().collect(),
            worked: self.worked_between(first, last),
            dead: dead.map(|number| (*number, *number)).collect(),
        }
    }

    /// The settled numbers among which the group has left out no message on its topics.
    fn worked_between(&self, first: u64, last: u64) -> Ranges {
        let (begin, settled, _) = self.progress.parts();
        let by_settings = self.settings.after.max(self.settings.newest_through);
        let left_out_last = self.left_out_last.max(by_settings.unwrap_or_default());
        let first = first.max(begin.seq).max(left_out_last.saturating_add(1));
        let settled = settled.get(&Place::FIRST.epoch).into_iter();
        settled.flat_map(|ranges| ranges.within(first, last)).collect()
    }

    /// Records that the group has done a message.
    pub(super) fn note_finished(&mut self, place: Place) {
        // A dead letter that was sent again has a place in the feed of a node, which is no number of the stream.
        if let Some(candidates) = self.candidates.as_mut().filter(|_| place.epoch == Place::FIRST.epoch) {
            candidates.done.insert(place.seq, place.seq);
        }
    }

    /// Records that the group no longer needs messages, which the queue may have kept for it alone.
    pub(crate) fn release(&mut self, first: u64, last: u64) {
        if let Some(candidates) = &mut self.candidates {
            candidates.released.insert(first, last);
        }
    }

    /// Records that messages of a stream up to this number may be settled, although they are on the group's topics and no
    /// worker has had them.
    pub(super) fn note_left_out(&mut self, number: u64) {
        if self.settings.stream.is_some() && number > self.left_out_last {
            self.left_out_last = number;
            // The number is stored only with the whole state. It changes only when a group begins or gets other patterns.
            self.changes = self.changes.as_ref().map(|_| Changes::all());
        }
    }
}
