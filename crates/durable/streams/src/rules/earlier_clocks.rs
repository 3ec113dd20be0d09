//! The clocks of a stream's earlier homes. A message's own age ends by the clock that has stamped it, also at a new home.
//!
//! The home tells its copies what these clocks show, with each update. A copy lets them run on by its uptime. An update is
//! late by its way, so a message ends a little late, and never early.

use std::time::Duration;

use bellwether_message::Timestamp;
use serde::{Deserialize, Serialize};

/// Clocks of the last homes that are kept. Messages of homes before these end by the oldest of them.
const KEPT: usize = 3;
/// Differences up to this are errors of measurement.
const MIN_DIFFERENCE: Duration = Duration::from_secs(1);
/// No wrong time zone differs by more. Such a clock has jumped, and would end the messages from before its jump at once, or never.
const MAX_DIFFERENCE: Duration = Duration::from_hours(26);

/// The clock that has stamped the messages up to a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    through: u64,
    shows: Timestamp,
}

/// The readings that a copy was told last, the oldest home first.
#[derive(Debug)]
pub struct ToldClocks {
    readings: Vec<Reading>,
    /// The uptime at their arrival.
    arrived: Duration,
}

impl ToldClocks {
    /// Readings that arrive now.
    pub fn new(mut readings: Vec<Reading>, uptime: Duration) -> Self {
        readings.drain(..readings.len().saturating_sub(KEPT));
        Self {
            readings,
            arrived: uptime,
        }
    }

    /// This node opens the stream as its home. The log ends at `last`, and later messages get this node's time.
    pub fn take_over(&mut self, last: u64, now: Timestamp, uptime: Duration) -> EarlierClocks {
        let mut clocks = EarlierClocks::default();
        for (reading, clock) in self.readings.iter_mut().zip(&mut clocks.0) {
            // Kept, for the case that this node opens the stream again.
            reading.through = reading.through.min(last);
            let shows = reading.shows.after(uptime.saturating_sub(self.arrived));
            let difference = shows.since(now).max(now.since(shows));
            let counts = (MIN_DIFFERENCE..=MAX_DIFFERENCE).contains(&difference);
            *clock = Some(EarlierClock {
                through: reading.through,
                ahead_ms: if counts { shows.as_millis() - now.as_millis() } else { 0 },
            });
        }
        clocks
    }
}

/// How the clocks of earlier homes differ from that of the present one, the oldest home first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EarlierClocks([Option<EarlierClock>; KEPT]);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct EarlierClock {
    through: u64,
    ahead_ms: i64,
}

impl EarlierClocks {
    /// A time in the message with this number, by the clock of the present home.
    pub fn by_own_clock(&self, number: u64, time: Timestamp) -> Timestamp {
        let clock = self.0.iter().flatten().find(|clock| number <= clock.through);
        let ahead_ms = clock.map_or(0, |clock| clock.ahead_ms);
        Timestamp::from_millis(time.as_millis().saturating_sub(ahead_ms))
    }

    /// What the home tells its copies when its own clock shows `now`.
    pub fn to_tell(&self, now: Timestamp) -> Vec<Reading> {
        let own = EarlierClock {
            through: u64::MAX,
            ahead_ms: 0,
        };
        let reading = |clock: &EarlierClock| Reading {
            through: clock.through,
            shows: Timestamp::from_millis(now.as_millis().saturating_add(clock.ahead_ms)),
        };
        self.0.iter().flatten().chain([&own]).map(reading).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_millis(1_800_000_000_000 + seconds * 1_000)
    }

    /// A copy is told at `told` by the home's clock, and is the home 5 s later, at `now` by its own.
    fn failover(clocks: EarlierClocks, told: i64, last: u64, now: i64) -> EarlierClocks {
        ToldClocks::new(clocks.to_tell(at(told)), SECOND).take_over(last, at(now), 6 * SECOND)
    }

    #[test]
    fn each_message_ends_by_the_clock_of_the_home_that_has_stamped_it() {
        let second = failover(EarlierClocks::default(), 0, 10, 3_605);
        assert_eq!(
            [10, 11].map(|number| second.by_own_clock(number, at(20))),
            [at(3_620), at(20)]
        );
        let third = failover(second, 3_606, 12, -49);
        assert_eq!(third.by_own_clock(10, at(20)), at(-40));
        assert_eq!(third.by_own_clock(12, at(3_626)), at(-34));
        assert_eq!(third.by_own_clock(13, at(20)), at(20));
    }

    #[test]
    fn neither_a_late_update_nor_a_clock_that_has_jumped_far_moves_an_end() {
        let late = EarlierClocks::default().to_tell(at(0).before(SECOND / 2));
        let clocks = ToldClocks::new(late, SECOND).take_over(10, at(0), SECOND);
        assert_eq!(clocks.by_own_clock(10, at(20)), at(20));
        for jump in [-1_800_000_000, 31_536_000] {
            let clocks = failover(EarlierClocks::default(), jump, 10, 5);
            assert_eq!(clocks.by_own_clock(10, at(20)), at(20));
        }
    }

    #[test]
    fn a_home_that_opens_its_stream_again_keeps_its_own_messages_apart() {
        let mut told = ToldClocks::new(EarlierClocks::default().to_tell(at(60)), SECOND);
        told.take_over(10, at(0), SECOND);
        let clocks = told.take_over(30, at(9), 10 * SECOND);
        assert_eq!(
            [10, 11].map(|number| clocks.by_own_clock(number, at(80))),
            [at(20), at(80)]
        );
    }
}
