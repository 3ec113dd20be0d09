//! Detects by pings whether a silent client is still there.

use std::time::Duration;

/// Pings that may be unanswered. Then the client counts as gone, and is disconnected.
const MAX_OUTSTANDING: u32 = 2;

/// The next action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Due {
    Nothing,
    /// Send a `PING`.
    Ping,
    /// Disconnect the client: it does not answer.
    Stale,
}

/// The ping state of one client. All times are readings of one clock.
#[derive(Debug)]
pub(crate) struct Pings {
    interval: Duration,
    next: Duration,
    outstanding: u32,
}

impl Pings {
    pub(crate) fn new(interval: Duration, now: Duration) -> Self {
        Self {
            interval,
            next: now + interval,
            outstanding: 0,
        }
    }

    /// Any input shows that the client is there.
    pub(crate) fn on_input(&mut self, now: Duration) {
        self.outstanding = 0;
        self.next = now + self.interval;
    }

    /// When the next action is due, unless there is input.
    pub(crate) fn due_at(&self) -> Duration {
        self.next
    }

    /// Returns the action that is due at this time.
    pub(crate) fn on_tick(&mut self, now: Duration) -> Due {
        if now < self.next {
            return Due::Nothing;
        }
        if self.outstanding >= MAX_OUTSTANDING {
            return Due::Stale;
        }
        self.outstanding += 1;
        self.next = now + self.interval;
        Due::Ping
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_input_resets_the_unanswered_pings() {
        let at = Duration::from_secs;
        let mut pings = Pings::new(at(10), at(0));
        for round in 1..9 {
            assert_eq!(pings.on_tick(at(round * 20)), Due::Ping);
            pings.on_input(at(round * 20 + 5));
            assert_eq!(pings.on_tick(at(round * 20 + 14)), Due::Nothing);
        }
    }
}
