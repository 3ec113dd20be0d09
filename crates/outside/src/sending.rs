//! The common state of the requests to one endpoint: their pace, and the health of the endpoint.

use std::sync::Arc;
use std::time::Duration;

use bellwether::{Node, NodeId, Timestamp};
use bellwether_lock::Mutex;
use bellwether_problems::Kind;
use bytes::Bytes;
use hyper::HeaderMap;
use serde_json::json;
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::client::{Client, PostError};
use crate::endpoints::Inner;
use crate::reports::change_of_switch;
use crate::rules::address::Reach;
use crate::rules::endpoint::Endpoint;
use crate::rules::health::{ALERT_AFTER, FAILS_FOR_DAYS, Failure, Health, IS_GONE, Switch, without_answer};
use crate::rules::pace::{Attempt, Next, Outcome, Pace};
use crate::rules::waiting::Waiting;
use crate::rules::{EndpointName, notice, turn};
use crate::shared::{Served, Shared};
use crate::{keys, problems};

/// Shortest time between two records of a success, which all nodes store.
const SUCCESS_EVERY: Duration = Duration::from_secs(10);
/// Shortest time between two records of a failure.
const FAILURE_EVERY: Duration = Duration::from_secs(1);

/// An endpoint, and to which addresses its requests may go.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) endpoint: Endpoint,
    pub(crate) reach: Reach,
}

/// An endpoint to which this node sends.
#[derive(Debug)]
pub(crate) struct Sending {
    pub(crate) node: Node,
    pub(crate) shared: Arc<Shared>,
    pub(crate) name: EndpointName,
    pub(crate) endpoint: Endpoint,
    /// Cancelled when this node has to stop sending.
    pub(crate) stop: CancellationToken,
    client: Client,
    began: Instant,
    /// A request takes one permit, or all of them while the endpoint fails.
    requests: Semaphore,
    state: Mutex<State>,
    /// Notified after each request.
    changed: watch::Sender<()>,
}

/// The message or alert that a request is about.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Subject<'a> {
    /// Id of the message or incident, for people.
    pub(crate) id: &'a str,
    /// When it was published or raised.
    pub(crate) since: Timestamp,
    /// How many times it was tried, this time included.
    pub(crate) tries: u32,
    /// Whether the request has lines of logs. A refusal may repeat them, so only its status is recorded.
    pub(crate) has_quote: bool,
}

/// The result of a request.
#[derive(Debug)]
pub(crate) struct Sent {
    pub(crate) next: Next,
    pub(crate) outcome: Outcome,
    /// The status or the error, for people.
    pub(crate) reason: String,
    /// Whether a mail was accepted for only some of its recipients. The reason names the others.
    pub(crate) is_partial: bool,
    /// The time of the answer, by the clock of the endpoint.
    pub(crate) date: Option<Timestamp>,
}

#[derive(Debug)]
struct State {
    pace: Pace,
    health: Health,
    /// When the health was last shared.
    shared_at: Option<Instant>,
    /// When this node began to fail without a success.
    failing_here_since: Option<Instant>,
}

impl Sending {
    /// `None` if the endpoint has no URL, which its check prevents.
    pub(crate) fn new(
        inner: &Inner,
        name: EndpointName,
        Assignment { endpoint, reach }: Assignment,
        stop: CancellationToken,
    ) -> Option<Self> {
        let health = inner.shared.get(&keys::health(&name)).unwrap_or_default();
        let is_on_call = endpoint.kind.is_on_call();
        Some(Self {
            client: Client::of(&inner.transport, &endpoint, reach)?,
            requests: Semaphore::new(endpoint.max_requests as usize),
            node: inner.node.clone(),
            shared: inner.shared.clone(),
            name,
            endpoint,
            stop,
            began: Instant::now(),
            state: Mutex::new(State {
                pace: Pace::new(is_on_call),
                health,
                shared_at: None,
                failing_here_since: None,
            }),
            changed: watch::Sender::new(()),
        })
    }

    /// Notified after each request.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Time since this node began to send to the endpoint.
    pub(crate) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Number of requests that may be under way at present: one while the endpoint fails.
    pub(crate) fn max_requests(&self) -> u32 {
        match self.state.lock().pace.is_healthy() {
            true => self.endpoint.max_requests,
            false => 1,
        }
    }

    /// When the next request may begin, unless it may begin now.
    pub(crate) fn paused_until(&self) -> Option<Instant> {
        let until = self.began + self.state.lock().pace.ready_at();
        (until > Instant::now()).then_some(until)
    }

    /// Sends a request, records its result, and returns the next step for the subject. `request` makes the headers and
    /// the body right before they are sent.
    pub(crate) async fn send(
        &self,
        subject: Subject<'_>,
        request: impl FnOnce() -> Result<(HeaderMap, Bytes), PostError>,
    ) -> Next {
        let _permit = match self.admitted().await {
            Ok(permit) => permit,
            Err(pause) => return Next::Retry(pause),
        };
        self.send_now(subject, request).await.next
    }

    /// Sends a request and records its result, for a caller that keeps the pauses, and sends one request at a time. Nothing is
    /// recorded if the future is dropped.
    pub(crate) async fn send_now(
        &self,
        subject: Subject<'_>,
        request: impl FnOnce() -> Result<(HeaderMap, Bytes), PostError>,
    ) -> Sent {
        let began = self.elapsed();
        let result = self.client.post(request).await;
        let date = result.as_ref().ok().and_then(|answer| answer.date);
        let is_partial = result.as_ref().is_ok_and(|answer| answer.is_partial);
        let (outcome, reason) = match result {
            Ok(answer) => {
                let outcome = notice::outcome(&self.endpoint, answer.status, answer.retry_after, &answer.text);
                let reason = match subject.has_quote && !is_partial {
                    true => format!("status {}", answer.status),
                    false => format!("status {} {}", answer.status, answer.excerpt(&self.endpoint)),
                };
                (outcome, reason.trim_end().to_owned())
            }
            Err(err) => (Outcome::NoAnswer, err.to_string()),
        };
        let age = self
            .node
            .internals()
            .timestamp()
            .as_millis()
            .saturating_sub(subject.since.as_millis());
        let attempt = Attempt {
            began,
            now: self.elapsed(),
            tries: subject.tries,
            // The clock of the publisher may be ahead: then only the number of tries counts.
            age: u64::try_from(age).map_or(Duration::MAX, Duration::from_millis),
            random: rand::random(),
        };
        let next = self.state.lock().pace.on_outcome(outcome, attempt);
        match next {
            // Nothing must be left of an endpoint that was removed during the request.
            _ if !self.shared.has_endpoint(&self.name) => {}
            Next::Done if is_partial => {
                tracing::warn!(endpoint = %self.name, reason, "the mail server has refused some recipients");
                let failure = Failure::new(self.node.internals().timestamp(), &reason, subject.id, subject.tries);
                self.state.lock().health.on_failure(failure);
                self.on_success();
            }
            Next::Done => self.on_success(),
            Next::Gone => {
                self.on_failure(outcome, &reason, subject);
                self.disable(IS_GONE);
            }
            Next::Retry(_) | Next::GiveUp => {
                tracing::debug!(endpoint = %self.name, reason = without_answer(&reason), subject = subject.id, tries = subject.tries, "request to an endpoint failed");
                self.on_failure(outcome, &reason, subject);
            }
        }
        self.changed.send_replace(());
        Sent {
            next,
            outcome,
            reason,
            is_partial,
            date,
        }
    }

    /// How long the endpoint has failed without a success, at any node.
    pub(crate) fn failing_for(&self) -> Duration {
        let since = self.state.lock().health.failing_since;
        since.map_or(Duration::ZERO, |since| self.node.internals().timestamp().since(since))
    }

    /// Whether any node has recorded that the endpoint has failed for long, which may have been behind a cut.
    pub(crate) fn is_reported(&self) -> bool {
        let health = self.shared.get::<Health>(&keys::health(&self.name));
        health.is_some_and(|health| health.is_reported)
    }

    /// Makes the next node the sender whose announcement `is_able` accepts. Returns whether there is such a node.
    pub(crate) fn hand_over(&self, is_able: impl Fn(&Served) -> bool) -> bool {
        let nodes = self.shared.servers().remove(&self.name).unwrap_or_default();
        let is_able = |node: &NodeId| self.shared.announces(node, &is_able);
        let Some((turn, successor)) = turn::next(self.name.as_str(), &nodes, self.node.id(), is_able) else {
            return false;
        };
        let health = {
            let mut state = self.state.lock();
            state.health.turn = turn;
            json!(state.health)
        };
        self.shared.change([
            (keys::health(&self.name), Some(health)),
            (keys::sender(&self.name), Some(json!(successor))),
        ]);
        true
    }

    /// Waits for a permit. If nothing may be sent any more when it is there, returns after which time to try again.
    async fn admitted(&self) -> Result<SemaphorePermit<'_>, Duration> {
        let permits = match self.state.lock().pace.is_healthy() {
            true => 1,
            false => self.endpoint.max_requests,
        };
        let permit = tokio::select! {
            // Never closed.
            permit = self.requests.acquire_many(permits) => permit.map_err(|_| Duration::ZERO)?,
            () = self.stop.cancelled() => return Err(Duration::ZERO),
        };
        match self.paused_until() {
            Some(until) => Err(until.saturating_duration_since(Instant::now())),
            None => Ok(permit),
        }
    }

    fn on_success(&self) {
        let is_reported = self.endpoint.kind.is_on_call() && self.is_reported();
        let (is_over, health) = {
            let mut state = self.state.lock();
            let was_failing = state.health.failing_since.is_some();
            let is_over = state.health.on_success(self.node.internals().timestamp());
            state.failing_here_since = None;
            (is_over, state.due(was_failing || is_reported, SUCCESS_EVERY))
        };
        if let Some(health) = health {
            self.shared.set(&keys::health(&self.name), &health);
        }
        // An on-call service may accept one notice, and still refuse a page.
        if is_over && self.shared.get::<Waiting>(&keys::waiting(&self.name)).is_none() {
            problems::end(&self.node, Kind::EndpointFailing, &self.name, "works again");
        }
    }

    pub(crate) fn on_failure(&self, outcome: Outcome, reason: &str, subject: Subject<'_>) {
        let now = self.node.internals().timestamp();
        let (is_over, is_long, health) = {
            let mut state = self.state.lock();
            // A page is tried every few seconds, so a failure long ago was about an alert that has ended since.
            let is_unrelated = state
                .health
                .failures
                .first()
                .is_some_and(|last| last.at.after(ALERT_AFTER) <= now);
            if self.endpoint.kind.is_on_call() && is_unrelated && subject.tries == 1 && !state.health.is_reported {
                (state.health.failing_since, state.failing_here_since) = (None, None);
            }
            let is_first = state.health.failing_since.is_none();
            state
                .health
                .on_failure(Failure::new(now, reason, subject.id, subject.tries));
            let here_since = *state.failing_here_since.get_or_insert_with(Instant::now);
            let is_long = here_since.elapsed() >= ALERT_AFTER;
            if is_long {
                state.health.is_reported = true;
                state.failing_here_since = None;
            }
            // The senders of an on-call service change sooner, so their failures add up.
            state.health.is_reported |=
                self.endpoint.kind.is_on_call() && state.health.has_failed_for(ALERT_AFTER, now);
            let is_over = state.health.must_be_disabled(self.endpoint.kind, now);
            (is_over, is_long, state.due(is_first || is_long, FAILURE_EVERY))
        };
        if let Some(health) = health {
            self.shared.set(&keys::health(&self.name), &health);
        }
        if is_long && (outcome.may_be_local() || !self.endpoint.kind.is_on_call()) {
            // Another node may reach it.
            self.hand_over(|_| true);
        }
        if is_over {
            self.disable(FAILS_FOR_DAYS);
        }
    }

    fn disable(&self, reason: &str) {
        let key = keys::switch(&self.name);
        // The requests under way have the same result, and are one reason.
        if let Some(Switch::Disabled { .. }) = self.shared.get(&key) {
            return;
        }
        tracing::warn!(endpoint = %self.name, reason, "endpoint disabled");
        let switch = Switch::Disabled {
            reason: reason.to_owned(),
        };
        let change = change_of_switch(&self.name, self.shared.get(&key), &switch);
        self.shared.set(&key, &switch);
        self.node.internals().audit(self.node.id().as_str(), change);
    }
}

impl State {
    /// The health, if it has to be shared now.
    fn due(&mut self, is_urgent: bool, every: Duration) -> Option<Health> {
        let is_due = is_urgent || self.shared_at.is_none_or(|at| at.elapsed() >= every);
        is_due.then(|| {
            self.shared_at = Some(Instant::now());
            self.health.clone()
        })
    }
}
