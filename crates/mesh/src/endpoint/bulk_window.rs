//! Congestion control for the bulk lane: fills the path, but not its buffer, in which alerts would wait.
//!
//! The window is a little more than what the path has recently delivered in its shortest round trip. That is the model of
//! BBR. quinn's BBR starts with 240 kB, and adds to its window for as long as little is sent. So a flood after a quiet
//! time fills any buffer.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::congestion::{Controller, ControllerFactory};
use quinn_proto::RttEstimator;

/// Added to the shortest round trip, for the time that both ends take to wake up.
const SLACK: Duration = Duration::from_millis(1);
/// Number of rounds in a period. After a pause of either end, a whole window is acknowledged at once: that must be
/// forgotten soon.
const PERIOD_ROUNDS: u32 = 8;
/// The shortest round trip is measured again after this time, or after two periods if these are longer. As long a
/// pause ends all measurements.
const KEPT_FOR: Duration = Duration::from_secs(2);
/// Wait in a buffer that counts as too long, beyond a quarter of the round trip. On a path of 50 kbit/s, one packet more
/// than needed fills the whole buffer, and alerts are dropped.
const LONG_WAIT: Duration = Duration::from_millis(50);
/// Smallest window in bytes while the path has not been full. QUIC begins with as many (RFC 9002, section 7.2).
const INITIAL_BYTES: u64 = 14_720;

/// Creates a [`BulkWindow`] for each connection.
pub(super) struct BulkWindows;

impl ControllerFactory for BulkWindows {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(BulkWindow::new(now, mtu))
    }
}

/// Limits the bytes that one connection has in flight.
#[derive(Debug, Clone)]
struct BulkWindow {
    mtu: u64,
    /// The shortest round trip, and when it was measured.
    shortest: Option<(Duration, Instant)>,
    /// Since when less is sent, to measure the round trip with an empty buffer.
    draining_since: Option<Instant>,
    /// The present round, which lasts for the shortest round trip and the [`SLACK`].
    round: Round,
    /// The present period and the previous period.
    periods: [Period; 2],
}

#[derive(Debug, Clone)]
struct Round {
    began: Instant,
    delivered: u64,
    /// The shortest round trip of its packets.
    fastest: Option<Duration>,
}

impl Round {
    fn new(began: Instant) -> Self {
        Self {
            began,
            delivered: 0,
            fastest: None,
        }
    }

    /// How full the path was in this round.
    fn load(&self, shortest: Duration, mtu: u64) -> Load {
        let waited = self.fastest.unwrap_or_default().saturating_sub(shortest);
        if waited > shortest / 4 + LONG_WAIT {
            return Load::Overfull;
        }
        // A single packet may only have waited for its acknowledgement.
        match waited > shortest / 8 + SLACK && self.delivered > mtu {
            true => Load::Full,
            false => Load::Light,
        }
    }
}

/// What the rounds of one period have shown.
#[derive(Debug, Clone, Copy, Default)]
struct Period {
    rounds: u32,
    /// Bytes of the best round.
    delivered: u64,
    /// The load of the fullest round.
    load: Load,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Load {
    #[default]
    Light,
    /// Packets have waited in a buffer, or were lost.
    Full,
    /// They have waited for [long](LONG_WAIT).
    Overfull,
}

impl BulkWindow {
    fn new(now: Instant, mtu: u16) -> Self {
        Self {
            mtu: mtu.into(),
            shortest: None,
            draining_since: None,
            round: Round::new(now),
            periods: Default::default(),
        }
    }

    fn kept_for(&self) -> Duration {
        let shortest = self.shortest.map(|(shortest, _)| shortest).unwrap_or_default();
        KEPT_FOR.max(shortest.saturating_mul(2 * PERIOD_ROUNDS))
    }
}

impl Controller for BulkWindow {
    fn on_sent(&mut self, now: Instant, _: u64, _: u64) {
        if now.saturating_duration_since(self.round.began) >= self.kept_for() {
            (self.periods, self.round) = (Default::default(), Round::new(now));
        }
    }

    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, _: bool, _: &RttEstimator) {
        let took = now.saturating_duration_since(sent);
        let is_drained = self.draining_since.take_if(|since| sent >= *since).is_some();
        if is_drained && self.shortest.is_some_and(|(shortest, _)| took > shortest + LONG_WAIT) {
            // The waits remain while this connection sends little, so it has not caused them.
            self.periods
                .iter_mut()
                .for_each(|period| period.load = period.load.min(Load::Full));
        }
        let known = self.shortest.filter(|(shortest, _)| *shortest < took && !is_drained);
        let (shortest, measured_at) = *self.shortest.insert(known.unwrap_or((took, now)));
        if now.saturating_duration_since(measured_at) >= self.kept_for() {
            // The route may have changed, or other programs fill the buffer.
            self.draining_since.get_or_insert(now);
        }

        let [present, earlier] = &mut self.periods;
        if now.saturating_duration_since(self.round.began) >= shortest + SLACK {
            present.load = present.load.max(self.round.load(shortest, self.mtu));
            present.rounds += 1;
            if present.rounds >= PERIOD_ROUNDS {
                let forgotten = std::mem::replace(earlier, std::mem::take(present));
                // The buffer is empty now only because the window was small. Doubling would overfill it again.
                if forgotten.load == Load::Overfull {
                    present.load = Load::Full;
                }
            }
            self.round = Round::new(now);
        }
        self.round.fastest = Some(self.round.fastest.map_or(took, |fastest| fastest.min(took)));
        self.round.delivered += bytes;
        present.delivered = present.delivered.max(self.round.delivered);
    }

    fn on_congestion_event(&mut self, _: Instant, _: Instant, is_persistent: bool, _: u64) {
        if is_persistent {
            self.periods = Default::default();
        }
        let [present, _] = &mut self.periods;
        present.load = present.load.max(Load::Full);
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.mtu = mtu.into();
    }

    fn window(&self) -> u64 {
        let [present, earlier] = self.periods;
        let delivered = present.delivered.max(earlier.delivered);
        // quinn sends a packet only if it leaves space in the window, so this is for one packet in flight.
        let least = 2 * self.mtu;
        match present.load.max(earlier.load) {
            Load::Light => INITIAL_BYTES.max(least + 2 * delivered),
            _ if self.draining_since.is_some() => least.max(delivered / 2),
            Load::Overfull => least.max(delivered),
            Load::Full => least + delivered + delivered / 4,
        }
    }

    fn initial_window(&self) -> u64 {
        INITIAL_BYTES
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
