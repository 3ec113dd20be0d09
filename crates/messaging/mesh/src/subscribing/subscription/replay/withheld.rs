//! Turns the messages that a replay must leave out into gaps.

use std::collections::BTreeMap;
use std::sync::Arc;

use bellwether_broker::{Gap, GapCause};
use bellwether_message::{Envelope, Source};

/// The gap of each feed that may still grow. Without that, a purge of a million messages would be a million gaps.
#[derive(Debug, Default)]
pub(super) struct OpenGaps(BTreeMap<Arc<Source>, Gap>);

impl OpenGaps {
    pub(super) fn add(&mut self, message: &Envelope) {
        let (source, seq) = (message.source(), message.seq());
        let gap = self.0.entry(source.clone()).or_insert_with(|| Gap {
            count: 0,
            exact: true,
            ..Gap::up_to(source.clone(), message.instance(), seq, seq, GapCause::Purged)
        });
        gap.last = seq;
        gap.count += 1;
    }

    /// The gap that has to be delivered before the next message of a feed.
    pub(super) fn take_of(&mut self, source: &Source) -> Option<Gap> {
        self.0.remove(source)
    }

    pub(super) fn take_any(&mut self) -> Option<Gap> {
        self.0.pop_first().map(|(_, gap)| gap)
    }
}
