//! Shows on stderr how far a backup or a restore is.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use crate::failure::print_stderr;
use crate::stderr::Stderr;

/// Pause between two lines: on a terminal, where each replaces the one before, and in a log.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
const CLEAR_LINE: &str = "\r\x1b[K";

/// One step, such as saving a stream. On a terminal, its line is removed when this is dropped.
pub(super) struct Progress {
    step: String,
    is_terminal: bool,
    shown_at: Instant,
}

impl Progress {
    pub(super) fn begin(step: String) -> Self {
        let this = Self {
            step,
            is_terminal: io::stderr().is_terminal(),
            shown_at: Instant::now(),
        };
        this.print("");
        this
    }

    /// Shows that `done` of `all` is done, and that this has taken `bytes`.
    pub(super) fn show(&mut self, (done, all): (u64, u64), bytes: u64) {
        if self.shown_at.elapsed() >= if self.is_terminal { PAUSES.0 } else { PAUSES.1 } {
            self.shown_at = Instant::now();
            let percent = u128::from(done) * 100 / u128::from(all.max(1));
            self.print(&format!(": {percent} %, {} MiB", bytes >> 20));
        }
    }

    fn print(&self, state: &str) {
        match self.is_terminal {
            true => drop(Stderr.write_all(format!("{CLEAR_LINE}{}{state}", self.step).as_bytes())),
            false => print_stderr(format_args!("{}{state}", self.step)),
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_terminal {
            let _ = Stderr.write_all(CLEAR_LINE.as_bytes());
        }
    }
}
