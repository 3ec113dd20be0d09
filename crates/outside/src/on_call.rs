//! On-call services: each is sent the difference between the alerts of the mesh and the alerts that it knows.

mod comparison;
mod heartbeat;
mod holding;
mod notifications;
mod overdue;
mod quotes;
mod standby;
mod unserved;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bellwether::Timestamp;
use bellwether::catalogue::families::alerts::DeliveryStatus;
use bellwether_lock::Mutex;
use bytes::Bytes;
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, HeaderValue};
use tokio::time::{Instant, sleep};

use self::comparison::Comparison;
pub(crate) use self::heartbeat::Heartbeat;
pub(crate) use self::holding::{living, open_keys};
use self::overdue::Overdue;
use self::quotes::Quotes;
pub(crate) use self::standby::Standby;
pub(crate) use self::unserved::Unserved;
use crate::client::{PostError, REQUEST_TIMEOUT};
use crate::keys;
use crate::rules::agenda::Agenda;
use crate::rules::endpoint::Endpoint;
use crate::rules::flapping::Flapping;
use crate::rules::incident::Notice;
use crate::rules::notice::{Rate, Request};
use crate::rules::pace::{Next, Outcome};
use crate::rules::returns::Returns;
use crate::rules::{EndpointName, Kind, notice, turn};
use crate::sending::{Sending, Subject};
use crate::shared::Served;

/// How often the alerts are compared with the incidents at the service.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Longest part of the interval of a service that is kept after a failure, so that a hand-over does not wait for it.
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(2);
/// A clock that differs by no more from another counts as right.
const CLOCK_TOLERANCE: Duration = Duration::from_mins(1);

/// What a node remembers about paging, also while it is not the sender.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    pub(crate) flapping: Mutex<Flapping>,
    pub(crate) returns: Mutex<Returns>,
    /// When each service has last called a notice of this node invalid, and with which settings.
    refused: Mutex<BTreeMap<EndpointName, (Endpoint, Instant)>>,
}

/// The state of the task that sends to one service.
struct OnCall {
    sending: Arc<Sending>,
    agenda: Agenda,
    comparison: Comparison,
    trouble: Option<Trouble>,
    memory: Arc<Memory>,
    overdue: Overdue,
    quotes: Quotes,
    /// What the clock of the service has shown in its last answer.
    clock: Option<(Timestamp, Instant)>,
    /// Whether the last request had a wrong time, and is repeated for that.
    is_correcting: bool,
}

/// Failures in a row that another node might not have.
#[derive(Clone, Copy)]
struct Trouble {
    /// When the first of these requests began.
    since: Instant,
    /// Whether the last request had a connection.
    has_connected: bool,
    /// Whether the service has called the last notice invalid.
    is_invalid: bool,
}

/// Keeps a service informed, until this node has to stop, or has handed the service over to another node.
/// Unless the service `is_on`, nothing is sent, and its pages become overdue.
pub(crate) async fn run(sending: Arc<Sending>, memory: Arc<Memory>, is_on: bool) {
    let interval = Rate::of(&sending.endpoint).interval;
    let mut task = OnCall {
        sending: sending.clone(),
        agenda: Agenda::new(&sending.endpoint),
        comparison: Comparison::default(),
        trouble: None,
        memory,
        overdue: Overdue::default(),
        quotes: Quotes::default(),
        clock: None,
        is_correcting: false,
    };
    let switched_off = format!(
        "it is paused or disabled. To do: run `bellwether endpoints enable {}`",
        sending.name
    );
    while !sending.stop.is_cancelled() && !hands_over(&sending, task.trouble) {
        let mut due = task.comparison.due(&sending, &task.memory);
        let obstacle = match is_on {
            true => sending
                .paused_until()
                .filter(|_| task.trouble.is_none())
                .map(|_| "it asks for fewer requests"),
            false => Some(switched_off.as_str()),
        };
        if sending.node.alerts().is_up_to_date() {
            task.overdue
                .on_due(&sending, &mut due, &task.comparison.known, obstacle);
        }
        if is_on {
            task.quotes.on_due(&sending, &due, &task.comparison.known);
        }
        let (notices, tries) = task.agenda.next(due, &task.comparison.known, sending.elapsed());
        let pause = match !is_on || notices.is_empty() || sending.paused_until().is_some() {
            true => CHECK_EVERY,
            false => match task.send(notices, tries).await {
                None | Some(Next::Gone) => return,
                Some(Next::Done) => interval,
                Some(_) => interval.min(INTERVAL_AFTER_FAILURE),
            },
        };
        sending.stop.run_until_cancelled(sleep(pause)).await;
    }
}

impl OnCall {
    /// Sends one request. `None` if this node has stopped being the sender while it waited for logs or a connection.
    async fn send(&mut self, mut notices: Vec<Notice>, tries: u32) -> Option<Next> {
        let Sending { shared, name, .. } = &*self.sending;
        let id = notice::id_of(name.as_str(), &notices, |id| shared.version(&keys::incident(name, id)));
        notice::prepare(&self.sending.endpoint, &mut notices, id);
        let notices = notices.as_slice();
        let quoting = self
            .quotes
            .added_to(&self.sending, notices, &self.comparison.known)
            .await?;
        let (sending, first, began) = (&*self.sending, &notices.first()?.incident, Instant::now());
        let subject = Subject {
            id: &format!("alert {}", first.id),
            since: first.raised_at,
            tries,
            has_quote: quoting.iter().any(|notice| !notice.incident.quote().is_empty()),
        };
        let news = self.comparison.without_repetitions(notices);
        let (has_connected, mut first_tries) = (AtomicBool::new(false), Vec::new());
        let mut sent_at = time_at_service(sending, self.clock);
        let request = || {
            has_connected.store(true, Ordering::Relaxed);
            first_tries = self.comparison.record_unconfirmed(sending, &news);
            sent_at = time_at_service(sending, self.clock);
            for_client(Request::of(
                &sending.endpoint,
                sending.node.cluster(),
                &notice::with_stories(&quoting, &sending.node.internals().team().urls()),
                id,
                sent_at,
            ))
        };
        let relieved = until_relieved(
            sending,
            &mut self.overdue,
            self.trouble,
            (subject, &news),
            &has_connected,
        );
        let sent = tokio::select! {
            sent = sending.send_now(subject, request) => sent,
            () = relieved => return None,
        };
        if !has_connected.load(Ordering::Relaxed) {
            self.memory
                .returns
                .lock()
                .on_no_connection(sending.node.id(), sending.node.uptime());
        }
        self.clock = sent.date.map(|date| (date, Instant::now())).or(self.clock);
        // Alertmanager accepts an alert whose end has passed by its clock, and calls nobody.
        let is_mistimed =
            sending.endpoint.kind == Kind::Alertmanager && sent.date.is_some_and(|date| differ(date, sent_at));
        self.is_correcting = is_mistimed && sent.next == Next::Done && !self.is_correcting;
        if self.is_correcting {
            return Some(Next::Retry(Duration::ZERO));
        }
        if sent.outcome.is_invalid() {
            let refusal = (sending.endpoint.clone(), Instant::now());
            self.memory.refused.lock().insert(sending.name.clone(), refusal);
        }
        self.agenda
            .on_outcome(notices, sent.outcome, sent.next, sending.elapsed());
        self.trouble = sent.outcome.may_be_local().then(|| Trouble {
            since: self.trouble.map_or(began, |trouble| trouble.since),
            has_connected: has_connected.load(Ordering::Relaxed),
            is_invalid: sent.outcome.is_invalid(),
        });
        if sent.outcome.is_refusal() {
            first_tries.iter().for_each(|id| self.comparison.forget(sending, id));
        }
        match sent.next {
            // Nothing must be left of an endpoint that was removed during the request.
            _ if !sending.shared.has_endpoint(&sending.name) => {}
            Next::Done => {
                Overdue::on_success(sending);
                self.comparison.record(sending, &news);
                notifications::report(
                    sending,
                    &news,
                    &DeliveryStatus::Sent,
                    sent.is_partial.then_some(&*sent.reason),
                );
            }
            _ => {
                self.overdue.on_failure(sending, &news, &sent, began.elapsed());
                self.comparison.record_failure(sending, &news);
                notifications::report(sending, &news, &DeliveryStatus::Failed, Some(&sent.reason));
            }
        }
        Some(sent.next)
    }
}

/// Runs beside a request. Returns if this node should give that request up.
async fn until_relieved(
    sending: &Sending,
    overdue: &mut Overdue,
    mut trouble: Option<Trouble>,
    (subject, news): (Subject<'_>, &[Notice]),
    has_connected: &AtomicBool,
) {
    let (began, mut recorded_at) = (Instant::now(), Instant::now());
    while has_connected.load(Ordering::Relaxed) || !hands_over(sending, trouble) {
        sleep(CHECK_EVERY).await;
        overdue.count(sending);
        // Only a mail server may take this long. New settings do not wait for it.
        if began.elapsed() > REQUEST_TIMEOUT + CHECK_EVERY {
            if sending.stop.is_cancelled() {
                return;
            }
            Overdue::on_slow_answer(sending, news, began.elapsed());
            // After a failure, the other nodes try whether the server greets them sooner.
            if !has_connected.load(Ordering::Relaxed) && recorded_at.elapsed() > REQUEST_TIMEOUT {
                sending.on_failure(Outcome::NoAnswer, "the mail server has not greeted yet", subject);
                recorded_at = Instant::now();
                trouble.get_or_insert(Trouble {
                    since: began,
                    has_connected: false,
                    is_invalid: false,
                });
            }
        }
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
    // A notice that is really invalid must not keep the sender changing.
    let is_invalid = trouble.is_some_and(|trouble| trouble.is_invalid);
    let has_tried = |served: &Served| is_invalid && served.refused.contains(&sending.name);
    trouble.is_some_and(is_long)
        && sending.hand_over(|served| served.reached.contains(&sending.name) && !has_tried(served))
}

/// The time of this node, unless the `clock` of the service, or else the clocks of most nodes, show that it is wrong.
fn time_at_service(sending: &Sending, clock: Option<(Timestamp, Instant)>) -> Timestamp {
    let own = sending.node.internals().timestamp();
    let other = clock.map_or_else(
        || sending.node.alerts().mesh_time(),
        |(date, at)| date.after(at.elapsed()),
    );
    if differ(own, other) { other } else { own }
}

/// Whether one of the clocks that show these times is wrong.
pub(crate) fn differ(one: Timestamp, other: Timestamp) -> bool {
    one.since(other).max(other.since(one)) > CLOCK_TOLERANCE
}

/// The headers and the body of a request, if one could be made.
pub(crate) fn for_client(request: Option<Request>) -> Result<(HeaderMap, Bytes), PostError> {
    let (request, mut headers) = (request.ok_or(PostError::Invalid)?, HeaderMap::new());
    for (name, value) in request.headers {
        // As text, a value would have to be ASCII.
        let mut value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| PostError::Invalid)?;
        value.set_sensitive(AUTHORIZATION == name);
        headers.insert(name, value);
    }
    Ok((headers, request.body.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_may_have_other_characters_than_ascii() {
        let request = Request {
            headers: vec![("authorization", "Bearer größe".to_owned())],
            body: Vec::new(),
        };
        let (headers, _) = for_client(Some(request)).unwrap();
        assert_eq!(headers[AUTHORIZATION].as_bytes(), "Bearer größe".as_bytes());
    }
}
