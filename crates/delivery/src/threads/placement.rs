//! Decides on which thread a client is served, by the work of its polls and the time that they take.

use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

/// A client floods if this many of its long polls in one [`WINDOW`] use up a [turn](crate::Turn), and they are a quarter of its polls.
/// Time alone says nothing: on a busy host, any poll is long.
const FLOOD_TURNS: u32 = 8;
/// A poll of this length delays the other clients of its thread noticeably.
const LONG_POLL: Duration = Duration::from_micros(200);
/// A client leaves the thread of the node at once after this many long polls.
const LONG_POLLS: u32 = 8;
/// The time over which polls are counted.
const WINDOW: Duration = Duration::from_millis(250);
/// A node is busy once the clients that do not flood take this part of a core, in percent.
const BUSY_FROM: u32 = 80;
/// It stays busy until they take less than this, so that clients do not move back and forth.
const BUSY_UNTIL: u32 = 40;
/// A client talks if it has this many polls in one [`WINDOW`]. Then it is worth a move to the thread of the node.
const TALKING_POLLS: u32 = 32;
/// That thread has to answer other nodes, so at most one of this many polls may be long.
const POLLS_PER_LONG_POLL: u32 = 16;
/// It takes clients while all that do not flood take less than this part of a core, in percent.
const LIGHT_UNTIL: u32 = 50;
/// It takes them again below this.
const LIGHT_FROM: u32 = 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// The thread of the listeners.
    First,
    Further,
    /// The thread of the node.
    Node,
}

/// The recent polls of one client.
#[derive(Debug)]
pub(super) struct Usage {
    since: Instant,
    polls: u32,
    long_polls: u32,
    used_turns: u32,
    floods: bool,
    talks: bool,
    pub(super) may_join_node: bool,
    /// Whether it is among the clients that leave the first thread of a busy node.
    is_spread: bool,
}

impl Usage {
    pub(super) fn new(now: Instant, is_spread: bool, may_join_node: bool) -> Self {
        Self {
            since: now,
            polls: 0,
            long_polls: 0,
            used_turns: 0,
            floods: false,
            talks: false,
            may_join_node,
            is_spread,
        }
    }

    /// Counts a poll, and returns the place for the next one.
    pub(super) fn on_poll(&mut self, poll: Range<Instant>, has_used_turn: bool, load: &mut Load) -> Place {
        let took = poll.end - poll.start;
        if poll.start - self.since >= WINDOW {
            // After a whole window without a poll, the counts say nothing about the present.
            let is_recent = poll.start - self.since < 2 * WINDOW;
            (self.floods, self.talks) = (is_recent && self.has_flooded(), is_recent && self.has_talked());
            (self.since, self.polls, self.long_polls, self.used_turns) = (poll.start, 0, 0, 0);
        }
        self.polls += 1;
        self.long_polls += u32::from(took >= LONG_POLL);
        self.used_turns += u32::from(has_used_turn && took >= LONG_POLL);
        self.floods |= self.has_flooded();
        if self.floods {
            load.flooded_at = Some(poll.end);
            return Place::Further;
        }
        load.add(took, poll.end);
        // It comes and leaves without waiting for the end of the window.
        self.talks = self.has_talked() || (self.talks && self.long_polls < LONG_POLLS);
        // On a further thread, it could wait for a whole turn of the flood each time.
        let has_flood = load.flooded_at.is_some_and(|at| poll.end < at + WINDOW);
        if load.is_busy && self.is_spread && !has_flood {
            Place::Further
        } else if load.is_light && self.talks && self.may_join_node {
            Place::Node
        } else {
            Place::First
        }
    }

    fn has_talked(&self) -> bool {
        self.polls >= TALKING_POLLS && self.long_polls <= self.polls / POLLS_PER_LONG_POLL
    }

    fn has_flooded(&self) -> bool {
        self.used_turns >= FLOOD_TURNS && self.used_turns >= self.polls / 4
    }
}

/// The recent polls of all clients that do not flood.
#[derive(Debug)]
pub(super) struct Load {
    since: Instant,
    took: Duration,
    is_busy: bool,
    is_light: bool,
    /// The last poll of a client that floods.
    flooded_at: Option<Instant>,
}

impl Load {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            since: now,
            took: Duration::ZERO,
            is_busy: false,
            is_light: true,
            flooded_at: None,
        }
    }

    /// Counts a poll.
    fn add(&mut self, took: Duration, now: Instant) {
        self.took += took;
        let passed = now - self.since;
        if passed >= WINDOW {
            self.is_busy = self.took * 100 >= passed * if self.is_busy { BUSY_UNTIL } else { BUSY_FROM };
            self.is_light = self.took * 100 < passed * if self.is_light { LIGHT_UNTIL } else { LIGHT_FROM };
            (self.since, self.took) = (now, Duration::ZERO);
        }
        self.is_light &= self.took * 100 < WINDOW * LIGHT_UNTIL;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Bench {
        now: Instant,
        usage: Usage,
        load: Load,
        uses_turns: bool,
    }

    impl Bench {
        fn new(is_spread: bool) -> Self {
            let now = Instant::now();
            Self {
                now,
                usage: Usage::new(now, is_spread, false),
                load: Load::new(now),
                uses_turns: false,
            }
        }

        /// The place after `polls` polls that each take `took` µs, one every `every` µs.
        fn poll(&mut self, polls: u32, took: u64, every: u64) -> Place {
            let mut place = Place::First;
            for _ in 0..polls {
                self.now += Duration::from_micros(every);
                let poll = self.now - Duration::from_micros(took)..self.now;
                place = self.usage.on_poll(poll, self.uses_turns, &mut self.load);
            }
            place
        }
    }

    #[test]
    fn a_client_is_apart_from_its_eighth_whole_turn_until_it_is_quiet() {
        let mut bench = Bench::new(false);
        bench.uses_turns = true;
        assert_eq!(bench.poll(7, 500, 500), Place::First);
        for _ in 0..2_000 {
            assert_eq!(bench.poll(1, 500, 500), Place::Further);
        }
        assert_eq!(bench.poll(1, 10, 1_000_000), Place::First);
    }

    #[test]
    fn long_polls_and_rare_whole_turns_are_no_flood() {
        assert_eq!(Bench::new(false).poll(10_000, 1_000, 1_000), Place::First);
        let mut bench = Bench::new(true);
        for _ in 0..1_000 {
            bench.uses_turns = false;
            bench.poll(20, 10, 100);
            bench.uses_turns = true;
            assert_eq!(bench.poll(1, 1_000, 1_000), Place::First);
        }
        assert_eq!(bench.poll(100, 5_000, 100_000), Place::First);
        assert_eq!(bench.poll(1_000, 10, 1_000), Place::First, "whole turns that are short");
    }

    fn talking() -> Bench {
        let mut bench = Bench::new(false);
        bench.usage.may_join_node = true;
        assert_eq!(bench.poll(31, 10, 1_000), Place::First);
        assert_eq!(bench.poll(1, 10, 1_000), Place::Node);
        assert_eq!(bench.poll(268, 10, 1_000), Place::Node);
        bench
    }

    #[test]
    fn a_client_is_on_the_thread_of_the_node_only_while_it_has_many_short_polls() {
        assert_eq!(talking().poll(1, 10, 500_000), Place::First);
        assert_eq!(talking().poll(10, 10, 100_000), Place::First);
        let mut bench = talking();
        assert_eq!(bench.poll(7, 1_000, 1_000), Place::Node);
        assert_eq!(bench.poll(1, 1_000, 1_000), Place::First);
        bench.uses_turns = true;
        assert_eq!(bench.poll(100, 1_000, 1_000), Place::Further);
        assert_eq!(Bench::new(false).poll(1_000, 10, 1_000), Place::First);
    }

    #[test]
    fn clients_take_at_most_half_of_the_thread_of_the_node() {
        let mut bench = talking();
        assert_eq!(bench.poll(10_000, 45, 100), Place::Node);
        assert_eq!(bench.poll(10_000, 55, 100), Place::First);
        assert_eq!(bench.poll(10_000, 45, 100), Place::First);
        assert_eq!(bench.poll(10_000, 25, 100), Place::Node);
        assert_eq!(talking().poll(1_500, 90, 100), Place::First, "before the window ends");
    }

    #[test]
    fn no_client_with_short_requests_is_put_beside_a_flood() {
        assert_eq!(Bench::new(false).poll(10_000, 150, 160), Place::First);
        let mut bench = Bench::new(true);
        assert_eq!(bench.poll(10_000, 90, 100), Place::Further);
        let mut flooding = Usage::new(bench.now, false, false);
        for _ in 0..FLOOD_TURNS {
            flooding.on_poll(bench.now..bench.now + LONG_POLL, true, &mut bench.load);
        }
        assert_eq!(bench.poll(1, 90, 100), Place::First);
        assert_eq!(bench.poll(10_000, 90, 100), Place::Further);
    }

    #[test]
    fn a_busy_node_spreads_its_clients_until_it_has_half_the_work() {
        for (is_spread, busy) in [(true, Place::Further), (false, Place::First)] {
            let mut bench = Bench::new(is_spread);
            assert_eq!(bench.poll(10_000, 60, 100), Place::First);
            assert_eq!(bench.poll(10_000, 90, 100), busy);
            assert_eq!(bench.poll(10_000, 60, 100), busy);
            assert_eq!(bench.poll(10_000, 30, 100), Place::First);
        }
    }
}
