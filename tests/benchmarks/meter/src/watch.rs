//! The watch: measures the step within a round.

use std::hint::black_box;
use std::time::{Duration, Instant};

use alloc_tracker::Operation;

/// Measures the time and allocations of one step.
#[derive(Debug)]
pub struct Watch {
    operation: Operation,
    messages: u64,
    elapsed: Duration,
}

impl Watch {
    pub(crate) fn new(operation: Operation) -> Self {
        Self {
            operation,
            messages: 0,
            elapsed: Duration::ZERO,
        }
    }

    /// Runs `step` and measures it. It returns the number of messages it processed. Results should be dropped outside,
    /// so that dropping is not measured.
    pub fn time(&mut self, step: impl FnOnce() -> usize) {
        let span = self.operation.measure_thread().no_peak();
        let begun = Instant::now();
        let messages = black_box(step()) as u64;
        self.elapsed += begun.elapsed();
        drop(span.iterations(messages));
        self.messages += messages;
    }

    pub(crate) fn reset(&mut self) {
        (self.messages, self.elapsed) = (0, Duration::ZERO);
    }

    /// Messages processed since the last reset.
    pub(crate) fn messages(&self) -> u64 {
        self.messages
    }

    /// Time for `messages` messages, extrapolated from the measurements since the last reset.
    pub(crate) fn time_for(&self, messages: u64) -> Duration {
        self.elapsed.mul_f64(messages as f64 / self.messages as f64)
    }
}
