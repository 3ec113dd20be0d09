//! Alerts of nodes that come and go: how long each has been open lately, and how late its incident ends.
//!
//! Every node with an on-call service follows them by its own elapsed time, so a new sender knows their past, too.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

/// Longest time for which an incident outlasts its alert.
pub(crate) const MAX_LATE: Duration = Duration::from_mins(15);
/// How late an incident ends after the first return of its alert. Each further return doubles it.
const FIRST_LATE: Duration = Duration::from_mins(1);
/// Earlier alerts no longer count once their key has had no alert for this long.
const FORGET_AFTER: Duration = Duration::from_hours(1);
/// Shortest time within which the times that an alert was open add up.
const WINDOW: Duration = Duration::from_mins(2);
/// Maximum number of keys. When full, the keys without an open alert are forgotten; the book bounds all others.
const MAX_KEYS: usize = 8_192;
/// Maximum number of ended alerts of one key. When full, the oldest is forgotten.
const MAX_ENDED: usize = 128;

/// The recent alerts of nodes, by key.
#[derive(Debug, Default)]
pub(crate) struct Flapping(BTreeMap<String, Past>);

#[derive(Debug, Default)]
struct Past {
    open_since: Option<Duration>,
    ended: VecDeque<Range<Duration>>,
}

impl Flapping {
    /// Takes the keys of all alerts that are not over. Call it about once a second.
    pub(crate) fn on_open(&mut self, open: BTreeSet<String>, now: Duration) {
        let is_full = self.0.len() >= MAX_KEYS;
        self.0.retain(|key, past| {
            let ended = past.open_since.take_if(|_| !open.contains(key));
            past.ended.extend(ended.map(|since| since..now));
            if past.ended.len() > MAX_ENDED {
                past.ended.pop_front();
            }
            past.open_since.is_some() || (!is_full && past.over_for(now) < FORGET_AFTER)
        });
        for key in open {
            self.0.entry(key).or_default().open_since.get_or_insert(now);
        }
    }

    /// Whether the alerts with this key have lately been open for `time` in all.
    pub(crate) fn was_open_for(&self, key: &str, time: Duration, now: Duration) -> bool {
        let from = now.saturating_sub(WINDOW.max(time.saturating_mul(2)));
        let past = self.0.get(key).into_iter();
        let spans = past.flat_map(|past| {
            past.ended
                .iter()
                .cloned()
                .chain(past.open_since.map(|since| since..now))
        });
        let open_for: Duration = spans.map(|span| span.end.saturating_sub(span.start.max(from))).sum();
        open_for >= time
    }

    /// Whether an incident stays open because its alert may return once more. Its end has been due for at least `due_for`.
    pub(crate) fn may_return(&self, key: &str, due_for: Duration, now: Duration) -> bool {
        self.0.get(key).is_some_and(|past| {
            let alerts = past.ended.len() + usize::from(past.open_since.is_some());
            let late = alerts
                .checked_sub(2)
                .map(|doublings| FIRST_LATE * (1_u32 << doublings.min(8)));
            late.is_some_and(|late| due_for.max(past.over_for(now)) < late.min(MAX_LATE))
        })
    }
}

impl Past {
    fn over_for(&self, now: Duration) -> Duration {
        let last = self.ended.back().filter(|_| self.open_since.is_none());
        last.map_or(Duration::ZERO, |last| now.saturating_sub(last.end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn step(flapping: &mut Flapping, is_open: bool, second: u32) {
        flapping.on_open(BTreeSet::from_iter(is_open.then(|| "k".to_owned())), second * SECOND);
    }

    #[test]
    fn short_alerts_add_up_within_the_window() {
        for (open, period, wait, due_at) in [
            (1, 1, 15, Some(15)),
            (4, 16, 15, Some(51)),
            (7, 61, 15, None),
            (1, 1, 600, Some(600)),
            (1, 1, 0, Some(0)),
        ] {
            let mut flapping = Flapping::default();
            let found = (0..1_000).find(|&second| {
                step(&mut flapping, second % period < open, second);
                flapping.was_open_for("k", wait * SECOND, second * SECOND)
            });
            assert_eq!(found, due_at, "{open} s of {period}");
        }
    }

    #[test]
    fn each_return_doubles_how_late_an_incident_ends_until_an_hour_has_passed() {
        let mut flapping = Flapping::default();
        let late = [0, 20, 40, 60, 80, 100, 120, 181].map(|minute: u32| {
            for is_open in [false, true, false] {
                step(&mut flapping, is_open, 60 * minute);
            }
            let waits = |later: &u32| flapping.may_return("k", Duration::ZERO, 60 * later * SECOND);
            (minute..).take_while(waits).count()
        });
        assert_eq!(late, [0, 1, 2, 4, 8, 15, 15, 0]);
    }
}
