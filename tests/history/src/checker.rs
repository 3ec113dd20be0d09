//! The checker: verifies a history against the guarantees of the mesh.

use crate::checks;
use crate::event::Event;
use crate::history;
use crate::report::Report;
use crate::rules::Rules;
use crate::violation::{Findings, Violations};

/// Checks histories by [`Rules`].
///
/// Time and memory are proportional to the number of events plus the number of expected deliveries (pairs of a
/// subscription and a message it must get).
#[derive(Clone, Debug, Default)]
pub struct Checker {
    rules: Rules,
}

impl Checker {
    /// Creates a checker for histories that follow `rules`.
    pub fn new(rules: Rules) -> Self {
        Self { rules }
    }

    /// Checks one complete history, whose events must be sorted by time, as [`merge`](crate::merge) returns them.
    ///
    /// # Errors
    ///
    /// All violations found, up to a thousand in detail.
    pub fn check(&self, events: &[Event]) -> Result<Report, Violations> {
        let (mut report, mut findings) = (Report::default(), Findings::default());
        let mut history = history::read(events, &self.rules, &mut report, &mut findings);
        checks::check_exits(&history, &mut findings);
        checks::check_downs(&history, &self.rules, &mut report, &mut findings);
        checks::check_confirmations(&mut history, &mut findings);
        checks::check_jobs(&mut history, &mut report, &mut findings);
        checks::check_deliveries(&mut history, &self.rules, &mut report, &mut findings);
        findings.into_result(report)
    }
}
