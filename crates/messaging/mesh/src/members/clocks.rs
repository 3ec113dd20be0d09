//! Times that one node writes down and another one reads, although their clocks may differ.
//!
//! The writer takes the earliest clock that it knows, and the reader the latest. So the time in between never seems shorter
//! than it was, as long as both know one clock that was not set back.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use bellwether_broker::Moment;
use bellwether_message::Timestamp;

use crate::shared::Mesh;

/// A clock that differs by more counts as if it differed by this much. Otherwise one host that starts in 1970 would put the
/// whole past in doubt.
const MAX_DIFFERENCE: Duration = Duration::from_secs(2 * 3600);
/// Differences up to this are errors of measurement.
const MIN_DIFFERENCE: Duration = Duration::from_millis(100);
/// Clocks that differ by more cannot tell which messages are older than a subscription.
const AGREE_WITHIN: Duration = Duration::from_secs(2);
/// Number of ticks, a second apart, within which the loss of a member is noticed. Unlike seconds, ticks do not pass while this
/// node is suspended.
const NOTICED_WITHIN: usize = 20;

/// What a node knows of the clocks of the mesh.
#[derive(Debug, Default)]
pub(super) struct Clocks {
    /// The earliest and the latest clock of other nodes, counted back to the start of this node.
    others: Option<RangeInclusive<Timestamp>>,
    /// The last [`NOTICED_WITHIN`] ticks by the earliest clock, the oldest first.
    ticks: VecDeque<Moment>,
}

impl Clocks {
    /// What the earliest and the latest clock show when this node's shows `own`.
    fn range(&self, own: Moment) -> RangeInclusive<Timestamp> {
        let Some(others) = &self.others else {
            return own.time..=own.time;
        };
        let counted = |difference: Duration| match difference > MIN_DIFFERENCE {
            true => difference.min(MAX_DIFFERENCE),
            false => Duration::ZERO,
        };
        let behind = counted(own.time.since(others.start().after(own.uptime)));
        let ahead = counted(others.end().after(own.uptime).since(own.time));
        own.time.before(behind)..=own.time.after(ahead)
    }
}

impl Mesh {
    /// Records what the earliest and the latest clock of some other nodes show now.
    pub fn on_clocks_compared(&self, earliest: Timestamp, latest: Timestamp) {
        let uptime = self.uptime();
        self.shared.members.clocks.lock().others = Some(earliest.before(uptime)..=latest.before(uptime));
    }

    /// Call this once a second.
    pub(crate) fn tick_clocks(&self) {
        let now = self.earliest_now();
        let ticks = &mut self.shared.members.clocks.lock().ticks;
        if ticks.len() == NOTICED_WITHIN {
            ticks.pop_front();
        }
        ticks.push_back(now);
    }

    /// The present moment, by this node's clock.
    pub(crate) fn own_now(&self) -> Moment {
        let (uptime, time) = (self.uptime(), self.shared.broker.timestamp());
        Moment { uptime, time }
    }

    /// The present moment, by the earliest clock.
    pub(crate) fn earliest_now(&self) -> Moment {
        let own = self.own_now();
        let time = *self.shared.members.clocks.lock().range(own).start();
        Moment { time, ..own }
    }

    /// A recent moment, by the earliest clock, at which all members were running that count as alive now.
    pub(crate) fn settled(&self) -> Option<Moment> {
        let now = self.earliest_now();
        let tick = *self.shared.members.clocks.lock().ticks.front()?;
        let time = tick.time.min(now.time.before(now.uptime.saturating_sub(tick.uptime)));
        Some(Moment { time, ..tick })
    }

    /// How far this node's clock is behind the latest.
    pub(crate) fn clock_behind(&self) -> Duration {
        let own = self.own_now();
        self.shared.members.clocks.lock().range(own).end().since(own.time)
    }

    /// Whether all clocks that this node knows show about the same time.
    pub(crate) fn do_clocks_agree(&self) -> bool {
        let own = self.own_now();
        let range = self.shared.members.clocks.lock().range(own);
        range.end().since(*range.start()) <= AGREE_WITHIN
    }

    /// Like [`by_own_clock`](Self::by_own_clock), but never later and at most seconds earlier than the true time. `None` if the
    /// clocks leave more doubt.
    pub(crate) fn surely_by_own_clock(&self, time: Timestamp) -> Option<Timestamp> {
        let own = self.by_own_clock(time);
        (self.do_clocks_agree() && time.since(own) <= AGREE_WITHIN).then(|| own.before(MIN_DIFFERENCE))
    }

    /// The earliest time that this node's clock may have shown when another node wrote down `time`.
    pub(crate) fn by_own_clock(&self, time: Timestamp) -> Timestamp {
        let (time, now) = (time.before(self.clock_behind()), self.shared.broker.timestamp());
        match time.since(now) > MIN_DIFFERENCE {
            // Only the writer has known that clock.
            true => time.before(MAX_DIFFERENCE).min(now),
            false => time,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_clocks_go_on_when_the_own_clock_is_set_and_count_within_limits() {
        const START: i64 = 1_800_000_000_000;
        const HOUR: i64 = 3_600_000;
        let range = |others: (i64, i64), own: i64| {
            let at = |ahead: i64| Timestamp::from_millis(START + ahead);
            let (others, ticks) = (Some(at(others.0)..=at(others.1)), VecDeque::new());
            let (uptime, time) = (Duration::from_secs(5), at(5_000 + own));
            let range = Clocks { others, ticks }.range(Moment { uptime, time });
            [range.start(), range.end()].map(|time| time.as_millis() - START - 5_000)
        };
        assert_eq!(range((-50, 50), 0), [0, 0]);
        assert_eq!(range((0, 0), HOUR), [0, HOUR]);
        assert_eq!(range((-HOUR, 500), 0), [-HOUR, 500]);
        assert_eq!(range((-START, START), 0), [-2 * HOUR, 2 * HOUR]);
    }
}
