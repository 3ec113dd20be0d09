//! Rules: the assumptions of the checker about a history, and its strictness.

use std::time::Duration;

/// Assumptions and limits of the checker. The [default](Self::default) is for simulations, which have one exact clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rules {
    /// Largest difference between the clocks of two nodes. With zero, events are taken to have happened in the order of
    /// the history. Events of one node always are. Default: zero.
    pub clock_tolerance: Duration,
    /// Whether the history has a `publish_call` for every message of every feed, so that a gap or end may not count
    /// others. Default: yes. Must be off where nodes publish messages of their own.
    pub complete_feeds: bool,
    /// Whether I12 is checked: equal views at `quiet`, and the probes after it. Default: yes.
    pub liveness: bool,
    /// Time after the last fault, node start or node end within which all views must be equal. Default: 10 s.
    pub view_within: Duration,
    /// Time after its publish within which each probe must be delivered everywhere. Default: 2 s.
    pub probe_within: Duration,
    /// Longest time for which a healthy member may be considered down. Default: 10 s.
    pub false_down_limit: Duration,
    /// Time after the end of a fault during which it still excuses downs, and time before its own end from which a node
    /// no longer counts as healthy. Default: 5 s.
    pub fault_grace: Duration,
    /// Time before `quiet` at which a node must have died for its end to be reported even though it was not restarted.
    /// Default: `None`, the end is only due when the node has restarted.
    pub gone_after: Option<Duration>,
    /// Whether gaps and false downs are violations in a run without any fault. Default: yes.
    pub calm: bool,
}

impl Default for Rules {
    fn default() -> Self {
        Self {
            clock_tolerance: Duration::ZERO,
            complete_feeds: true,
            liveness: true,
            view_within: Duration::from_secs(10),
            probe_within: Duration::from_secs(2),
            false_down_limit: Duration::from_secs(10),
            fault_grace: Duration::from_secs(5),
            gone_after: None,
            calm: true,
        }
    }
}

/// Converts to microseconds, the unit of times in a history.
pub(crate) fn micros(duration: Duration) -> u64 {
    duration.as_micros() as u64
}
