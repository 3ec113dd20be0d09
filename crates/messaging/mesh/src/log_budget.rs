//! A limit on log lines that does not rise with the number of things that are wrong.

use std::time::Duration;

use bellwether_lock::Mutex;
use tokio::time::Instant;

/// Allows a number of lines in each period, and counts the others.
#[derive(Debug)]
pub(crate) struct LogBudget {
    lines: u32,
    period: Duration,
    used: Mutex<Used>,
}

#[derive(Debug, Default)]
struct Used {
    /// The time of the first line of the present period.
    since: Option<Instant>,
    lines: u32,
    left_out: u64,
}

impl LogBudget {
    pub(crate) fn new(lines: u32, period: Duration) -> Self {
        let used = Mutex::default();
        Self { lines, period, used }
    }

    /// Whether a line may be written now. Otherwise it counts as left out.
    pub(crate) fn allows(&self) -> bool {
        let mut used = self.used.lock();
        if self.is_over(&used) {
            (used.since, used.lines) = (Some(Instant::now()), 0);
        }
        let allows = used.lines < self.lines;
        used.lines += u32::from(allows);
        used.left_out += u64::from(!allows);
        allows
    }

    /// Returns the number of lines that were left out, once their period is over.
    pub(crate) fn take_left_out(&self) -> Option<u64> {
        let mut used = self.used.lock();
        (used.left_out > 0 && self.is_over(&used)).then(|| std::mem::take(&mut used.left_out))
    }

    fn is_over(&self, used: &Used) -> bool {
        used.since.is_none_or(|since| since.elapsed() >= self.period)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn lines_beyond_the_budget_are_counted_until_the_period_is_over() {
        let period = Duration::from_secs(10);
        let budget = LogBudget::new(3, period);
        let written = || (0..200).filter(|_| budget.allows()).count();
        assert_eq!((written(), written(), budget.take_left_out()), (3, 0, None));
        tokio::time::advance(period).await;
        assert_eq!([budget.take_left_out(), budget.take_left_out()], [Some(397), None]);
        assert_eq!(written(), 3);
    }
}
