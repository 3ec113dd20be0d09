//! The page that an on-call service has not accepted, whatever the reason. Each sender adds its own elapsed time, so neither a
//! hand-over nor a wrong clock changes how long the page has waited.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A service that has not accepted a due page for this long has a problem.
pub(crate) const OVERDUE_AFTER: Duration = Duration::from_secs(45);

/// Nodes share and store it as this JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Waiting {
    /// The id of the incident. `None` if an overdue page is no longer due: the service has missed it.
    pub(crate) page: Option<String>,
    /// Stops rising once the page is overdue.
    pub(crate) waited_ms: u64,
    /// What has last kept the page back, for people.
    pub(crate) reason: String,
}

impl Waiting {
    pub(crate) fn is_overdue(&self) -> bool {
        Duration::from_millis(self.waited_ms) >= OVERDUE_AFTER
    }

    pub(crate) fn after(mut self, time: Duration) -> Self {
        self.waited_ms = Duration::from_millis(self.waited_ms)
            .saturating_add(time)
            .min(OVERDUE_AFTER)
            .as_millis() as u64;
        self
    }

    /// Takes the ids of the pages that are due. `None` if nothing waits any more. The end of an alert does not show that the
    /// service works, so an overdue page leaves its problem behind.
    pub(crate) fn on_due(mut self, pages: &[&str], is_accepted: impl Fn(&str) -> bool) -> Option<Self> {
        match self.page.as_deref() {
            Some(page) if pages.contains(&page) => {}
            Some(page) if is_accepted(page) => return None,
            _ => self.page = pages.first().map(|page| (*page).to_owned()),
        }
        (self.page.is_some() || self.is_overdue()).then_some(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_waits_until_it_is_accepted_and_an_overdue_page_outlasts_its_alert() {
        for (seconds, due, accepted, expected) in [
            (44, &["b", "a"][..], "c", Some((Some("a"), false))),
            (45, &["b"], "", Some((Some("b"), true))),
            (45, &["b"], "a", None),
            (44, &[], "", None),
            (45, &[], "", Some((None, true))),
        ] {
            let (page, reason) = (Some("a".to_owned()), String::new());
            let waiting = Waiting {
                page,
                waited_ms: 0,
                reason,
            }
            .after(Duration::from_secs(seconds));
            let next = waiting.on_due(due, |id| id == accepted);
            assert_eq!(
                next.as_ref().map(|next| (next.page.as_deref(), next.is_overdue())),
                expected
            );
        }
    }
}
