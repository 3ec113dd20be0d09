//! The beginning of a group among the messages of an origin. A group can begin again, or earlier.

use bellwether_message::{Envelope, Place, Timestamp};

use super::Dispatcher;
use crate::rules::ahead::Ahead;
use crate::rules::job::place_of;
use crate::rules::progress::Progress;
use crate::rules::record::Changes;
use crate::rules::selection::Selection;

/// The beginning of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Start {
    /// The first place.
    pub place: Place,
    /// Messages from there on that are left out.
    pub since: Option<Since>,
}

impl Start {
    /// The oldest message that is left.
    pub const FIRST: Self = Self {
        place: Place::FIRST,
        since: None,
    };

    /// The oldest message of this time or later, or the first one behind `until`.
    pub fn since(time: Timestamp, until: Option<Place>) -> Self {
        let since = Some(Since { time, until });
        Self { since, ..Self::FIRST }
    }
}

/// Leaves out messages at the beginning of a group that were published before a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Since {
    /// The first message of this time or later ends it.
    pub time: Timestamp,
    /// Messages behind this place count as later, too. The clock of this node may be behind the clock that has set the
    /// time.
    pub until: Option<Place>,
}

impl Since {
    pub(super) fn is_over(&self, envelope: &Envelope) -> bool {
        envelope.timestamp() >= self.time || self.until.is_some_and(|until| place_of(envelope) > until)
    }
}

impl Dispatcher {
    /// Starts again from a place on, also with messages that were done.
    pub fn rewind(&mut self, start: Start) {
        *self = Self {
            selection: std::mem::take(&mut self.selection),
            counts: std::mem::take(&mut self.counts),
            candidates: self.candidates.take(),
            lacks_majority: self.lacks_majority,
            ends: std::mem::take(&mut self.ends),
            // The letters stay listed after a rewind.
            sent_again: std::mem::take(&mut self.sent_again),
            changes: self.changes.as_ref().map(|_| Changes::all()),
            progress: Progress::new(start.place),
            earlier: std::mem::take(&mut self.earlier),
            removals: self.removals.take(),
            since: start.since,
            first_since: start.since,
            is_beginning: start.since.is_some(),
            ..Self::new(self.settings.clone(), Selection::default())
        };
    }

    /// Begins earlier, and keeps finished messages. Reading has to begin there once more.
    pub fn begin_earlier(&mut self, Start { place, mut since }: Start) {
        if self.since.is_none()
            && let Some(since) = &mut since
        {
            // `since` may leave out only messages before the present beginning. From there on, the group has taken
            // messages whatever their time, and goes on doing so.
            let (begin, ..) = self.progress.parts();
            let before = Place {
                seq: begin.seq.saturating_sub(1),
                ..begin
            };
            since.until = Some(since.until.map_or(before, |until| until.min(before)));
        }
        self.progress.begin_earlier(place);
        self.is_beginning &= since.is_some();
        (self.since, self.ahead) = (since, Ahead::default());
        self.changes = self.changes.as_ref().map(|_| Changes::all());
    }

    /// Whether messages from before the beginning are missing that may come back.
    pub fn awaits_earlier(&self) -> bool {
        self.awaits_earlier
    }

    /// Records whether messages are missing that may come back. Call it after each beginning.
    pub fn set_awaits_earlier(&mut self, awaits_earlier: bool) {
        self.awaits_earlier = awaits_earlier;
    }

    /// Whether it has only left out messages so far, so that there is nothing to keep.
    pub fn is_beginning(&self) -> bool {
        self.is_beginning
    }
}
