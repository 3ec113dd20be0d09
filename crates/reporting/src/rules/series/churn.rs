//! Finds the tags with ever new values, such as the id of a request, which must not be labels.
//!
//! In their first round, 500 queues look like 500 requests. So a tag becomes a label again if its values return.

use std::collections::BTreeMap;
use std::time::Duration;

/// A tag with more values within [`WINDOW`] stops being a label.
pub(super) const MAX_VALUES: usize = 256;
/// A tag is a label for good once this many of its first values have returned.
const RETURNED: usize = 64;
/// Values that change slowly, such as versions, never add up to the limit.
const WINDOW: Duration = Duration::from_hours(24);
/// Tags that are watched, with up to 1 KiB each. When full, the half that was used least recently is forgotten.
const MAX_TAGS: usize = 4_096;

/// The tags of all metrics. Tags and values are known by their hashes.
#[derive(Debug, Default)]
pub(super) struct Churn(BTreeMap<u64, Watched>);

#[derive(Debug, Default)]
struct Watched {
    state: State,
    /// Sorted. While the tag is dropped: its first values, without those that have returned.
    values: Vec<u32>,
    since: Duration,
    used_at: Duration,
}

#[derive(Debug, Default, PartialEq)]
enum State {
    #[default]
    Counting,
    Dropped,
    Proven,
}

/// What becomes of a tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TagUse {
    Label,
    /// It was a label until this value.
    JustDropped,
    Dropped,
}

impl Churn {
    /// Notes the value of a tag in a report that fits no known series.
    pub(super) fn on_value(&mut self, tag: u64, value: u32, now: Duration) -> TagUse {
        if self.0.len() >= MAX_TAGS {
            let mut order = Vec::from_iter(self.0.iter().map(|(tag, watched)| (watched.used_at, *tag)));
            order.sort_unstable();
            for (_, tag) in order.iter().take(MAX_TAGS / 2) {
                self.0.remove(tag);
            }
        }
        let watched = self.0.entry(tag).or_default();
        watched.used_at = now;
        if watched.state == State::Counting && now >= watched.since + WINDOW {
            (watched.since, watched.values) = (now, Vec::new());
        }
        match (&watched.state, watched.values.binary_search(&value)) {
            (State::Counting, Err(_)) if watched.values.len() >= MAX_VALUES => {
                watched.state = State::Dropped;
                return TagUse::JustDropped;
            }
            (State::Counting, Err(place)) => watched.values.insert(place, value),
            (State::Dropped, Ok(_)) if watched.values.len() <= MAX_VALUES - RETURNED => {
                (watched.state, watched.values) = (State::Proven, Vec::new());
            }
            (State::Dropped, Ok(place)) => _ = watched.values.remove(place),
            _ => {}
        }
        if watched.state == State::Dropped {
            TagUse::Dropped
        } else {
            TagUse::Label
        }
    }
}
