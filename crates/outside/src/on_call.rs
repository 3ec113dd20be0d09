//! On-call services: each is sent the difference between the alerts of the mesh and the alerts that it knows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use tokio::time::sleep;

use crate::keys;
use crate::rules::agenda::Agenda;
use crate::rules::incident::{self, Event, Incident, Notice, Rule};
use crate::rules::notice;
use crate::rules::pace::Next;
use crate::rules::{Endpoint, Kind};
use crate::sending::{Sending, Subject};

/// How often the alerts are compared with the incidents at the service.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How often all alerts are compared, and not only those that have changed. That finds the alerts which have waited
/// because the service had too many incidents.
const COMPARE_ALL_EVERY: Duration = Duration::from_secs(30);
/// Time until a node that has started knows all alerts of its mesh. Until then, an alert that it does not know is not
/// over.
const COMPLETE_AFTER: Duration = Duration::from_secs(30);

/// Keeps a service informed, until this node has to stop.
pub(crate) async fn run(sending: Arc<Sending>) {
    let endpoint = &sending.endpoint;
    let (mut agenda, mut comparison) = (Agenda::new(endpoint.kind), Comparison::default());
    while sending.ready().await {
        let due = comparison.due(&sending);
        let (notices, tries) = agenda.next(due, &comparison.known, sending.elapsed());
        let Some(first) = notices.first() else {
            tokio::select! {
                () = sleep(CHECK_EVERY) => continue,
                () = sending.stop.cancelled() => return,
            }
        };
        let subject = Subject {
            id: &format!("alert {}", first.incident.id),
            since: first.incident.raised_at,
            tries,
        };
        let request = || {
            let body = notice::body(endpoint, sending.node.cluster(), &notices, sending.node.timestamp());
            Ok((headers(endpoint), body.to_string().into()))
        };
        let next = sending.send(subject, request).await;
        agenda.on_result(&notices, next, sending.elapsed());
        match next {
            // Nothing must be left of an endpoint that was removed during the request.
            Next::Done if sending.shared.has_endpoint(&sending.name) => comparison.record(&sending, &notices),
            Next::Gone => return,
            Next::Done | Next::Retry(_) | Next::GiveUp => {}
        }
        sleep(notice::interval(endpoint.kind)).await;
    }
}

/// Compares the alerts with the incidents at a service, without reading all of them for each change.
#[derive(Debug, Default)]
struct Comparison {
    /// The incidents at the service, as the nodes share them.
    known: Vec<Incident>,
    /// The version of the alerts that was compared last.
    version: u64,
    /// The keys of the notices that were due then.
    unsettled: BTreeSet<String>,
    /// When all alerts were last compared, how often other nodes had changed records until then, and whether the alerts
    /// were complete.
    of_all: Option<(Duration, u64, bool)>,
}

impl Comparison {
    /// Returns the notices to send to the service.
    fn due(&mut self, sending: &Sending) -> Vec<Notice> {
        let (alerts, learned, now) = (sending.node.alerts(), sending.shared.learned(), sending.elapsed());
        let rule = Rule {
            severity: sending.endpoint.severity,
            level: sending.endpoint.alert_level(),
            is_complete: !sending.node.is_signed() || sending.node.uptime() >= COMPLETE_AFTER,
        };
        let is_valid = self.of_all.is_some_and(|(at, known, was_complete)| {
            now < at + COMPARE_ALL_EVERY && known == learned && was_complete == rule.is_complete
        });
        let due = match alerts.changed_since(&mut self.version).filter(|_| is_valid) {
            Some(mut keys) => {
                keys.append(&mut self.unsettled);
                incident::due_for(&alerts.with_keys(&keys), &self.known, |key| keys.contains(key), rule)
            }
            None => {
                let known = sending.shared.all(&keys::incidents(&sending.name)).into_iter();
                self.known = known.map(|(_, incident)| incident).collect();
                self.of_all = alerts.is_up_to_date().then_some((now, learned, rule.is_complete));
                match self.of_all {
                    Some(_) => incident::due(&alerts.all(), &self.known, rule),
                    None => Vec::new(),
                }
            }
        };
        self.unsettled = due.iter().map(|notice| notice.incident.key.clone()).collect();
        due
    }

    /// Records the incidents at the service for all nodes.
    fn record(&mut self, sending: &Sending, notices: &[Notice]) {
        for Notice { event, incident } in notices {
            let key = keys::incident(&sending.name, &incident.id);
            self.known.retain(|known| known.id != incident.id);
            match event {
                Event::Resolve => sending.shared.remove(&key),
                Event::Trigger | Event::Acknowledge => {
                    sending.shared.set(&key, incident);
                    self.known.push(incident.clone());
                }
            }
        }
    }
}

/// The headers of a request.
pub(crate) fn headers(endpoint: &Endpoint) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if let (Kind::Alertmanager, Some(token)) = (endpoint.kind, endpoint.secrets.first())
        && let Ok(mut value) = HeaderValue::from_str(&format!("Bearer {}", token.expose()))
    {
        value.set_sensitive(true);
        headers.insert(AUTHORIZATION, value);
    }
    headers
}
