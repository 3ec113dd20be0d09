//! Keeps a thread awake for a moment while a client sends one request after the other. An idle core takes longer to wake up than such
//! a client takes to send its next request.
//!
//! A thread that *spins* polls its sockets and timers without sleeping, and offers its core to other threads in between.

use std::cell::RefCell;
use std::io;
use std::ops::Range;
use std::thread;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;

/// The longest spin after the poll of a client.
const SPIN: Duration = Duration::from_micros(50);
/// A poll is *quick* if it comes within this time of the previous poll. It includes the wake-ups that a spin saves.
const QUICK: Duration = Duration::from_micros(200);
/// A thread spins only after this many quick polls in a row.
const QUICK_POLLS: u32 = 8;
/// With more polls between two waits, one wake-up serves many requests, and a spin gains nothing.
const MAX_POLLS_AT_ONCE: u32 = 2;
/// What a spin saves at least if a poll ends it.
const SAVED: Duration = Duration::from_micros(10);
/// Once spins have wasted this much more than they have saved, the thread pauses its spinning.
const MAX_WASTE: Duration = Duration::from_micros(400);
/// The pause is this many times the waste. So spins that do not pay take a hundredth of the time.
const PAUSE_FACTOR: u32 = 100;
/// A process that was suspended has wasted nothing.
const MAX_PAUSE: Duration = Duration::from_secs(1);

thread_local! {
    static SPINNING: RefCell<Spinning> = RefCell::default();
}

/// Creates a runtime for one thread, which spins while that pays for its clients.
///
/// # Errors
/// The error of the operating system.
pub fn runtime() -> io::Result<Runtime> {
    let mut builder = Builder::new_current_thread();
    // With one core, the client could not run meanwhile.
    if thread::available_parallelism().is_ok_and(|cores| cores.get() > 1) {
        builder.on_thread_park(spin_if_it_pays);
    }
    builder.enable_all().build()
}

/// Notes a poll of a client on this thread. It `converses` if it sends and receives in turns, and little each time.
pub(super) fn on_poll(poll: Range<Instant>, converses: bool) {
    SPINNING.with_borrow_mut(|spinning| spinning.on_poll(poll, converses));
}

/// tokio calls this before the thread sleeps.
fn spin_if_it_pays() {
    let began = Instant::now();
    if !SPINNING.with_borrow_mut(|spinning| spinning.on_idle(began)) {
        return;
    }
    thread::yield_now();
    SPINNING.with_borrow_mut(|spinning| spinning.on_yielded(began..Instant::now()));
    // With a task to run, tokio polls the sockets and timers without sleeping.
    tokio::spawn(async {});
}

/// Decides when one thread spins.
#[derive(Debug, Default)]
struct Spinning {
    /// The end of the last poll of a client.
    polled_at: Option<Instant>,
    quick_polls: u32,
    /// Polls since the thread was last idle.
    polls_at_once: u32,
    /// Whether it has spun since the last poll.
    has_spun: bool,
    waste: Duration,
    paused_until: Option<Instant>,
}

impl Spinning {
    fn on_poll(&mut self, poll: Range<Instant>, converses: bool) {
        let gap = self.polled_at.map_or(Duration::MAX, |last| poll.start - last);
        self.polled_at = Some(poll.end);
        self.polls_at_once = self.polls_at_once.saturating_add(1);
        let is_quick = gap <= QUICK && converses && self.polls_at_once <= MAX_POLLS_AT_ONCE;
        self.quick_polls = if is_quick {
            self.quick_polls.saturating_add(1)
        } else {
            0
        };
        if std::mem::take(&mut self.has_spun) {
            match gap <= SPIN {
                true => self.waste = self.waste.saturating_sub(SAVED),
                false => self.add_waste(SPIN, poll.end),
            }
        }
    }

    /// Returns whether the thread spins instead of sleeping.
    fn on_idle(&mut self, now: Instant) -> bool {
        self.polls_at_once = 0;
        let is_paused = self.paused_until.is_some_and(|end| now < end);
        let has_just_polled = self.polled_at.is_some_and(|last| now - last < SPIN);
        let spins = self.quick_polls >= QUICK_POLLS && has_just_polled && !is_paused;
        self.has_spun |= spins;
        spins
    }

    /// On a busy host, another thread keeps the core for its whole turn. A thread that sleeps would have got it back at once.
    fn on_yielded(&mut self, yielded: Range<Instant>) {
        let took = yielded.end - yielded.start;
        if took > SPIN {
            self.add_waste(took, yielded.end);
        }
    }

    fn add_waste(&mut self, waste: Duration, now: Instant) {
        self.waste += waste;
        if self.waste >= MAX_WASTE {
            let pause = std::mem::take(&mut self.waste).saturating_mul(PAUSE_FACTOR);
            self.paused_until = Some(now + pause.min(MAX_PAUSE));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLL: Duration = Duration::from_micros(10);
    /// One turn of a spin on an idle host.
    const STEP: Duration = Duration::from_micros(2);

    /// A thread with clients, for ten seconds.
    struct Scene {
        /// The times between the bursts of polls, in turn.
        gaps_us: &'static [u64],
        polls_at_once: u32,
        converses: bool,
        step: Duration,
    }

    const ONE_CLIENT: Scene = Scene {
        gaps_us: &[30],
        polls_at_once: 1,
        converses: true,
        step: STEP,
    };

    impl Scene {
        /// The share of the time in which the thread spins.
        fn spun(&self) -> f64 {
            let mut spinning = Spinning::default();
            let began = Instant::now();
            let mut now = began;
            let mut spun = Duration::ZERO;
            for gap in self.gaps_us.iter().cycle() {
                for _ in 0..self.polls_at_once {
                    spinning.on_poll(now..now + POLL, self.converses);
                    now += POLL;
                }
                let next = now + Duration::from_micros(*gap);
                while now < next && spinning.on_idle(now) {
                    spinning.on_yielded(now..now + self.step);
                    now += self.step;
                    spun += self.step;
                }
                now = now.max(next);
                if now - began > Duration::from_secs(10) {
                    break;
                }
            }
            spun.div_duration_f64(now - began)
        }
    }

    #[test]
    fn a_thread_stays_awake_between_the_requests_of_a_prompt_client() {
        assert!(ONE_CLIENT.spun() > 0.74);
    }

    #[test]
    fn a_thread_never_spins_for_rare_requests_for_many_at_once_or_for_traffic_in_one_direction() {
        let rare = Scene {
            gaps_us: &[30, 30, 10_000],
            ..ONE_CLIENT
        };
        let many = Scene {
            polls_at_once: 8,
            ..ONE_CLIENT
        };
        let one_way = Scene {
            converses: false,
            ..ONE_CLIENT
        };
        assert_eq!([rare, many, one_way].map(|scene| scene.spun()), [0.0; 3]);
    }

    #[test]
    fn spins_that_end_without_a_request_or_lose_the_core_take_a_hundredth_of_the_time() {
        let distant = Scene {
            gaps_us: &[150, 20],
            ..ONE_CLIENT
        };
        let on_busy_host = Scene {
            step: Duration::from_millis(3),
            ..ONE_CLIENT
        };
        for spun in [distant, on_busy_host].map(|scene| scene.spun()) {
            assert!(spun > 0.0 && spun < 0.02, "{spun}");
        }
    }
}
