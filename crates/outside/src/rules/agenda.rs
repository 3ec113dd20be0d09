//! The next requests to an on-call service: new notices, notices that have failed before, and repetitions.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::time::Duration;

use bellwether_config::endpoint::{Endpoint, Kind};

use crate::rules::incident::{Event, Incident, Notice};
use crate::rules::notice::{REPEATED_EVERY, Rate};
use crate::rules::pace::{Next, Outcome};

/// Pause before a notice that was refused on every try is sent again. It is still due, and there is no other report of
/// the problem.
const AFTER_GIVING_UP: Duration = Duration::from_hours(24);

/// One node's record of the requests to an on-call service. Times are by a clock that never goes back.
#[derive(Debug)]
pub struct Agenda {
    kind: Kind,
    rate: Rate,
    /// For a service that gets text: whether its last answer was a success, or has only asked for a pause.
    is_working: bool,
    /// Failed notices, by the id of the incident. Only of notices that are still due.
    failed: HashMap<String, Failed>,
    /// For Alertmanager: when it last accepted something about each incident that it knows.
    sent_at: HashMap<String, Duration>,
}

#[derive(Debug, Clone, Copy)]
struct Failed {
    event: Event,
    tries: u32,
    next_at: Duration,
    /// Whether the service has called its last request invalid.
    is_invalid: bool,
}

impl Agenda {
    /// Creates the agenda of an on-call service.
    pub fn new(endpoint: &Endpoint) -> Self {
        Self {
            kind: endpoint.kind,
            rate: Rate::of(endpoint),
            is_working: false,
            failed: HashMap::new(),
            sent_at: HashMap::new(),
        }
    }

    /// Returns the notices for the next request, and how many times the first one was tried, this time included. `due`
    /// is the difference between the alerts and `known`, the incidents that the service knows. Empty if nothing has to
    /// be sent now.
    pub fn next(&mut self, mut due: Vec<Notice>, known: &[Incident], now: Duration) -> (Vec<Notice>, u32) {
        if self.kind == Kind::Alertmanager {
            self.repeat(&mut due, known, now);
        }
        // The end of an incident does not wait because its trigger was refused.
        let events: HashMap<&str, Event> = due
            .iter()
            .map(|notice| (notice.incident.id.as_str(), notice.event))
            .collect();
        self.failed
            .retain(|id, failed| events.get(id.as_str()) == Some(&failed.event));
        due.retain(|notice| {
            let failed = self.failed.get(&notice.incident.id);
            failed.is_none_or(|failed| failed.next_at <= now)
        });
        if self.kind.gets_text() {
            due.sort_by_key(|notice| (notice.event != Event::Trigger, Reverse(notice.incident.severity)));
        }
        // Notices that fail again and again take turns after all others, since they may be what makes the service fail.
        due.sort_by_cached_key(|notice| {
            self.suspected(notice)
                .filter(|failed| failed.tries > 1)
                .map(|failed| failed.next_at)
        });
        let Some(first) = due.first() else {
            return (due, 0);
        };
        let tries = self
            .failed
            .get(&first.incident.id)
            .map_or(1, |failed| failed.tries.saturating_add(1));
        if self.suspected(first).is_some() || due.len() < self.rate.shares_from {
            due.truncate(1);
        } else {
            due.retain(|notice| self.suspected(notice).is_none());
            due.truncate(self.rate.notices);
        }
        (due, tries)
    }

    /// The failure of a notice that has to be sent alone, since it may be why a whole request was refused.
    fn suspected(&self, notice: &Notice) -> Option<&Failed> {
        self.failed
            .get(&notice.incident.id)
            .filter(|failed| failed.is_invalid || !self.is_working)
    }

    /// Records a result with its cause. Text that has only waited for the service, or for its rate limit, shares a message again.
    pub(crate) fn on_outcome(&mut self, notices: &[Notice], outcome: Outcome, next: Next, now: Duration) {
        let gets_text = self.kind.gets_text();
        let is_limited = gets_text && matches!(outcome, Outcome::Answered { status: 429, .. });
        self.is_working = is_limited || (gets_text && next == Next::Done);
        // The whole service pauses then, so no less severe notice gets ahead.
        if is_limited {
            return;
        }
        self.on_result(notices, next, now);
        for notice in notices {
            if let Some(failed) = self.failed.get_mut(&notice.incident.id) {
                failed.is_invalid = outcome.is_invalid();
            }
        }
    }

    /// Records the result of a request with these notices.
    pub fn on_result(&mut self, notices: &[Notice], next: Next, now: Duration) {
        for Notice { event, incident } in notices {
            let pause = match next {
                Next::Done => {
                    self.failed.remove(&incident.id);
                    if self.kind == Kind::Alertmanager {
                        self.sent_at.insert(incident.id.clone(), now);
                    }
                    continue;
                }
                Next::Retry(pause) => pause,
                Next::GiveUp | Next::Gone => AFTER_GIVING_UP,
            };
            let tries = self.failed.get(&incident.id).map_or(0, |failed| failed.tries);
            // The request may have ended the alert at Alertmanager.
            self.sent_at.remove(&incident.id);
            let failed = Failed {
                event: *event,
                tries: tries.saturating_add(1),
                next_at: now.saturating_add(pause),
                is_invalid: false,
            };
            self.failed.insert(incident.id.clone(), failed);
        }
    }

    /// Adds the incidents that have to be sent again, or the service would end them.
    fn repeat(&mut self, due: &mut Vec<Notice>, known: &[Incident], now: Duration) {
        let ids: HashSet<&str> = known.iter().map(|incident| incident.id.as_str()).collect();
        self.sent_at.retain(|id, _| ids.contains(id.as_str()));
        let changed: HashSet<String> = due.iter().map(|notice| notice.incident.id.clone()).collect();
        let is_recent = |incident: &Incident| {
            let sent_at = self.sent_at.get(&incident.id);
            sent_at.is_some_and(|at| now.saturating_sub(*at) < REPEATED_EVERY)
        };
        let repeated = known
            .iter()
            .filter(|incident| !changed.contains(&incident.id) && !is_recent(incident));
        due.extend(repeated.map(|incident| Notice::new(Event::Trigger, incident.clone())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::notice::tests::notice;
    use crate::rules::pace::tests::answered;

    const SECOND: Duration = Duration::from_secs(1);

    fn incident(id: &str) -> Incident {
        let mut incident = notice(Event::Trigger).incident;
        incident.id = id.to_owned();
        incident
    }

    fn triggers(ids: &[&str]) -> Vec<Notice> {
        ids.iter().map(|id| Notice::new(Event::Trigger, incident(id))).collect()
    }

    fn ids(notices: &[Notice]) -> Vec<&str> {
        notices.iter().map(|notice| notice.incident.id.as_str()).collect()
    }

    #[test]
    fn a_refused_notice_waits_and_others_do_not() {
        let mut agenda = Agenda::new(&Endpoint::new(Kind::PagerDuty));
        let due = || triggers(&["1", "2"]);
        let (sent, tries) = agenda.next(due(), &[], Duration::ZERO);
        assert_eq!((ids(&sent), tries), (vec!["1"], 1));
        agenda.on_result(&sent, Next::Retry(5 * SECOND), Duration::ZERO);
        let (sent, tries) = agenda.next(due(), &[], SECOND);
        assert_eq!((ids(&sent), tries), (vec!["2"], 1));
        agenda.on_result(&sent, Next::Done, SECOND);
        assert!(agenda.next(triggers(&["1"]), &[], SECOND).0.is_empty());
        let (sent, tries) = agenda.next(triggers(&["1"]), &[], 5 * SECOND);
        assert_eq!((ids(&sent), tries), (vec!["1"], 2));
        agenda.on_result(&sent, Next::GiveUp, 5 * SECOND);
        assert!(agenda.next(triggers(&["1"]), &[], 3600 * SECOND).0.is_empty());
        assert_eq!(agenda.next(triggers(&["1"]), &[], 5 * SECOND + AFTER_GIVING_UP).1, 3);
    }

    #[test]
    fn one_invalid_alert_does_not_keep_others_from_alertmanager() {
        let mut agenda = Agenda::new(&Endpoint::new(Kind::Alertmanager));
        let (sent, _) = agenda.next(triggers(&["1", "2", "3"]), &[], Duration::ZERO);
        assert_eq!(ids(&sent), ["1", "2", "3"]);
        agenda.on_result(&sent, Next::Retry(SECOND), Duration::ZERO);
        for (due, alone) in [
            (triggers(&["1", "2", "3", "4"]), "1"),
            (triggers(&["2", "3", "4"]), "2"),
        ] {
            let (sent, _) = agenda.next(due, &[], SECOND);
            assert_eq!(ids(&sent), [alone]);
            agenda.on_result(&sent, Next::Done, SECOND);
        }
    }

    #[test]
    fn text_shares_a_message_again_once_the_service_works_unless_it_was_called_invalid() {
        for (status, expected) in [(429, [4, 0]), (503, [1, 3]), (400, [1, 1])] {
            let (mut agenda, mut due) = (
                Agenda::new(&Endpoint::new(Kind::Slack)),
                triggers(&["1", "2", "3", "4"]),
            );
            agenda.on_outcome(&due, answered(status), Next::Retry(SECOND), Duration::ZERO);
            for count in expected {
                let (sent, _) = agenda.next(due.clone(), &[], SECOND);
                assert_eq!(sent.len(), count, "{status}");
                agenda.on_outcome(&sent, answered(200), Next::Done, SECOND);
                due.retain(|notice| !sent.contains(notice));
            }
        }
    }

    #[test]
    fn alertmanager_gets_what_it_knows_every_minute_and_others_do_not() {
        let known = [incident("1"), incident("2")];
        let minute = 60 * SECOND;
        let mut agenda = Agenda::new(&Endpoint::new(Kind::Alertmanager));
        // This node takes over, and does not know when they were sent.
        let (sent, _) = agenda.next(Vec::new(), &known, Duration::ZERO);
        assert_eq!(ids(&sent), ["1", "2"]);
        agenda.on_result(&sent, Next::Done, Duration::ZERO);
        assert!(agenda.next(Vec::new(), &known, minute - SECOND).0.is_empty());
        let (sent, _) = agenda.next(Vec::new(), &known, minute);
        assert_eq!(sent.len(), 2);
        // A repetition that fails has its pause, too.
        agenda.on_result(&sent, Next::Retry(5 * SECOND), minute);
        assert!(agenda.next(Vec::new(), &known, minute + SECOND).0.is_empty());
        assert!(
            Agenda::new(&Endpoint::new(Kind::PagerDuty))
                .next(Vec::new(), &known, minute)
                .0
                .is_empty()
        );
    }

    #[test]
    fn a_notice_that_keeps_failing_delays_neither_another_notice_nor_its_own_end() {
        let (mut agenda, mut first) = (Agenda::new(&Endpoint::new(Kind::PagerDuty)), triggers(&["1"]));
        for _ in 0..2 {
            agenda.on_result(&first, Next::Retry(SECOND), Duration::ZERO);
        }
        assert_eq!(ids(&agenda.next(triggers(&["1", "2"]), &[], SECOND).0), ["2"]);
        agenda.on_result(&first, Next::GiveUp, SECOND);
        first[0].event = Event::Resolve;
        assert_eq!(agenda.next(first.clone(), &[], SECOND), (first, 1));
    }
}
