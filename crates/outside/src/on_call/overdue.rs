//! Keeps the shared record of the page that [waits](crate::rules::waiting) for a service.

use std::time::Duration;

use bellwether_problems::Kind;
use serde_json::{Map, json};

use crate::keys;
use crate::rules::incident::{Event, Incident, Notice};
use crate::rules::waiting::Waiting;
use crate::sending::{Sending, Sent};

/// Shortest time that is added to the record, which all nodes store.
const COUNT_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Overdue {
    /// Up to when the record has the time of this sender.
    counted_until: Duration,
    /// Whether the service has called the last page invalid. It may then accept the page about that problem.
    is_page_invalid: bool,
}

impl Overdue {
    /// Follows the `due` notices, and adapts them to a service that fails. `obstacle` says why no request may be sent now.
    pub(super) fn on_due(
        &mut self,
        sending: &Sending,
        due: &mut Vec<Notice>,
        known: &[Incident],
        obstacle: Option<&str>,
    ) {
        self.count(sending);
        let pages = pages(sending, due);
        if let Some((page, reason)) = pages.first().zip(obstacle) {
            keep_back(sending, Some(page), reason, Duration::ZERO);
        }
        let is_accepted = |id: &str| known.iter().any(|incident| incident.id == id);
        let waiting = read(sending).and_then(|waiting| waiting.on_due(&pages, is_accepted));
        write(sending, waiting.as_ref());
        // A service that is back must not call anybody because it was away.
        let is_told_of_itself = self.is_page_invalid && waiting.as_ref().is_some_and(|waiting| waiting.page.is_some());
        let own_key = own_key(sending);
        due.retain(|notice| notice.event != Event::Trigger || notice.incident.key != own_key || is_told_of_itself);
        if due.is_empty() && (waiting.is_some() || sending.is_reported()) {
            due.push(probe(sending));
        }
    }

    /// Adds the time that has passed. Call it about once a second.
    pub(super) fn count(&mut self, sending: &Sending) {
        let passed = sending.elapsed().saturating_sub(self.counted_until);
        if passed >= COUNT_EVERY {
            self.counted_until += passed;
            write(sending, read(sending).map(|waiting| waiting.after(passed)).as_ref());
        }
    }

    /// Records that the service has accepted a request.
    pub(super) fn on_success(sending: &Sending) {
        write(sending, read(sending).filter(|waiting| waiting.page.is_some()).as_ref());
    }

    /// Records a request that has had no answer for the time `took`. Even if it has no page, new pages wait behind it.
    pub(super) fn on_slow_answer(sending: &Sending, news: &[Notice], took: Duration) {
        keep_back(
            sending,
            pages(sending, news).first().copied(),
            "it has not confirmed the last request",
            took,
        );
    }

    /// Records a request with these `news` that has failed after the time `took`.
    pub(super) fn on_failure(&mut self, sending: &Sending, news: &[Notice], sent: &Sent, took: Duration) {
        if let Some(page) = pages(sending, news).first() {
            self.is_page_invalid = sent.outcome.is_invalid();
            keep_back(
                sending,
                Some(page),
                &format!("it fails at {}: {}", sending.node.id(), sent.reason),
                took,
            );
        }
    }
}

/// The ids of the incidents that these notices open.
fn pages<'a>(sending: &Sending, notices: &'a [Notice]) -> Vec<&'a str> {
    let own_key = own_key(sending);
    let new = notices
        .iter()
        .filter(|notice| notice.is_page() && notice.incident.key != own_key);
    new.map(|notice| notice.incident.id.as_str()).collect()
}

fn keep_back(sending: &Sending, page: Option<&str>, reason: &str, waited: Duration) {
    let (page, reason) = (page.map(str::to_owned), reason.to_owned());
    let waiting = match read(sending) {
        Some(earlier) => Waiting { reason, ..earlier },
        None => Waiting {
            page,
            waited_ms: 0,
            reason,
        }
        .after(waited),
    };
    write(sending, Some(&waiting));
}

/// A notice that shows whether a service works again, and calls nobody: the end of an incident that was never open.
fn probe(sending: &Sending) -> Notice {
    let incident = Incident {
        id: format!("missed_{}", sending.name),
        of_alert: None,
        key: own_key(sending),
        severity: sending.endpoint.severity,
        title: format!("A notification could not be sent to {}", sending.name),
        source: "bellwether".to_owned(),
        node: sending.node.id().to_string(),
        context: Map::new(),
        raised_at: sending.node.internals().timestamp(),
        acknowledged_by: None,
    };
    Notice::new(Event::Resolve, incident)
}

fn own_key(sending: &Sending) -> String {
    Kind::EndpointFailing.key(sending.name.as_str())
}

fn read(sending: &Sending) -> Option<Waiting> {
    sending.shared.get(&keys::waiting(&sending.name))
}

fn write(sending: &Sending, waiting: Option<&Waiting>) {
    // Nothing must be left of an endpoint that was removed.
    if sending.shared.has_endpoint(&sending.name) {
        sending
            .shared
            .change([(keys::waiting(&sending.name), waiting.map(|waiting| json!(waiting)))]);
    }
}
