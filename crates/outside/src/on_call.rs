//! On-call services: each is sent the difference between the alerts of the mesh and the alerts that it knows.

mod comparison;

use std::sync::Arc;
use std::time::Duration;

use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use tokio::time::sleep;

use self::comparison::Comparison;
use crate::rules::agenda::Agenda;
use crate::rules::notice;
use crate::rules::pace::Next;
use crate::rules::{Endpoint, Kind};
use crate::sending::{Sending, Subject};

/// How often the alerts are compared with the incidents at the service.
const CHECK_EVERY: Duration = Duration::from_secs(1);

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
