//! On-call services: each is sent the difference between the alerts of the mesh and the alerts that it knows.

mod comparison;
mod notifications;
mod standby;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bellwether::catalogue::families::alerts::DeliveryStatus;
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use tokio::time::{Instant, sleep};

use self::comparison::Comparison;
pub(crate) use self::standby::Standby;
use crate::rules::agenda::Agenda;
use crate::rules::incident::Notice;
use crate::rules::pace::Next;
use crate::rules::{Endpoint, Kind, notice, turn};
use crate::sending::{Sending, Subject};
use crate::shared::Served;

/// How often the alerts are compared with the incidents at the service.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The state of the task that sends to one service.
struct OnCall {
    sending: Arc<Sending>,
    agenda: Agenda,
    comparison: Comparison,
    trouble: Option<Trouble>,
}

/// Failures in a row that another node might not have.
#[derive(Clone, Copy)]
struct Trouble {
    /// When the first of these requests began.
    since: Instant,
    /// Whether the last request had a connection.
    has_connected: bool,
}

/// Keeps a service informed, until this node has to stop, or has handed the service over to another node.
pub(crate) async fn run(sending: Arc<Sending>) {
    let kind = sending.endpoint.kind;
    let mut task = OnCall {
        sending: sending.clone(),
        agenda: Agenda::new(kind),
        comparison: Comparison::default(),
        trouble: None,
    };
    while !sending.stop.is_cancelled() && !hands_over(&sending, task.trouble) {
        let due = task.comparison.due(&sending);
        let (notices, tries) = task.agenda.next(due, &task.comparison.known, sending.elapsed());
        if notices.is_empty() || sending.paused_until().is_some() {
            sending.stop.run_until_cancelled(sleep(CHECK_EVERY)).await;
        } else if matches!(task.send(&notices, tries).await, None | Some(Next::Gone)) {
            return;
        } else {
            sleep(notice::interval(kind)).await;
        }
    }
}

impl OnCall {
    /// Sends one request. `None` if this node has stopped being the sender while it waited for a connection.
    async fn send(&mut self, notices: &[Notice], tries: u32) -> Option<Next> {
        let (sending, first, began) = (&*self.sending, &notices.first()?.incident, Instant::now());
        let subject = Subject {
            id: &format!("alert {}", first.id),
            since: first.raised_at,
            tries,
        };
        let news = self.comparison.without_repetitions(notices);
        let (has_connected, mut first_tries) = (AtomicBool::new(false), Vec::new());
        let request = || {
            has_connected.store(true, Ordering::Relaxed);
            first_tries = self.comparison.record_unconfirmed(sending, &news);
            let body = notice::body(
                &sending.endpoint,
                sending.node.cluster(),
                notices,
                sending.node.timestamp(),
            );
            Ok((headers(&sending.endpoint), body.to_string().into()))
        };
        let relieved = async {
            while has_connected.load(Ordering::Relaxed) || !hands_over(sending, self.trouble) {
                sleep(CHECK_EVERY).await;
            }
        };
        let sent = tokio::select! {
            sent = sending.send_now(subject, request) => sent,
            () = relieved => return None,
        };
        self.agenda.on_result(notices, sent.next, sending.elapsed());
        self.trouble = sent.outcome.may_be_local().then(|| Trouble {
            since: self.trouble.map_or(began, |trouble| trouble.since),
            has_connected: has_connected.load(Ordering::Relaxed),
        });
        if sent.outcome.is_refusal() {
            first_tries.iter().for_each(|id| self.comparison.forget(sending, id));
        }
        match sent.next {
            // Nothing must be left of an endpoint that was removed during the request.
            _ if !sending.shared.has_endpoint(&sending.name) => {}
            Next::Done => {
                self.comparison.record(sending, &news);
                notifications::report(sending, &news, &DeliveryStatus::Sent, None);
            }
            _ => {
                self.comparison.record_failure(sending, &news);
                notifications::report(sending, &news, &DeliveryStatus::Failed, Some(&sent.reason));
            }
        }
        Some(sent.next)
    }
}

/// Makes another node the sender, if that node may do better. Returns whether it has.
fn hands_over(sending: &Sending, trouble: Option<Trouble>) -> bool {
    let lacks_alerts = |served: &Served| served.without_alerts.contains(&sending.name);
    if sending.shared.announces(sending.node.id(), lacks_alerts) {
        return sending.hand_over(|served| !lacks_alerts(served));
    }
    let is_long =
        |trouble: Trouble| trouble.since.elapsed() >= turn::patience(trouble.has_connected, sending.failing_for());
    trouble.is_some_and(is_long) && sending.hand_over(|served| served.reached.contains(&sending.name))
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
