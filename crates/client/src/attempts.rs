//! Publishes once: each request has an idempotency key, and is sent again with it if its connection is lost before the
//! answer, or the node is being restarted.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether_message::IDEMPOTENCY_KEY;
use hyper::Request;
use hyper::http::request::Builder;
use tokio::time::Instant;

use crate::backoff::Backoff;
use crate::client::Client;
use crate::error::{CallError, STOPPING};
use crate::publish::PublishError;
use crate::query::Query;

/// The idempotency keys of one client: `SERIES/1`, `SERIES/2`, …
#[derive(Debug)]
pub(crate) struct Keys {
    series: u64,
    used: AtomicU64,
}

impl Default for Keys {
    fn default() -> Self {
        Self {
            series: rand::random(),
            used: AtomicU64::new(0),
        }
    }
}

impl Keys {
    /// The next key, in quotes, as the header has it.
    pub(crate) fn next(&self) -> String {
        let number = self.used.fetch_add(1, Ordering::Relaxed) + 1;
        format!("\"{:016x}/{number}\"", self.series)
    }
}

/// The attempts to publish with one request.
#[derive(Debug)]
pub(crate) struct Attempts<'a> {
    client: &'a Client,
    key: String,
    /// Start of the first attempt whose outcome is unknown, or of the present one.
    began: Instant,
    /// Why the message is not published, as far as that is known: the error of the first attempt with an unknown
    /// outcome, or else of the last one.
    failed: Option<PublishError>,
    /// How long the node was away.
    away: Duration,
    must_pause: bool,
    backoff: Backoff,
}

impl<'a> Attempts<'a> {
    /// Begins the first attempt.
    pub(crate) fn begin(client: &'a Client) -> Self {
        Self {
            client,
            key: client.next_key(),
            began: Instant::now(),
            failed: None,
            away: Duration::ZERO,
            must_pause: false,
            backoff: Backoff::default(),
        }
    }

    /// The request of this attempt. If an earlier one may have been successful, it asks the node to publish only what
    /// it certainly has not published since then. A node that does not know, or has no such parameter, refuses.
    pub(crate) fn request(&mut self, query: &Query) -> Builder {
        let mut query = query.clone();
        match self.failed {
            Some(PublishError::Ambiguous { .. }) => {
                let ago = self.began.elapsed().as_millis() + 1;
                query.add("first_attempt", &format!("{ago}ms"));
            }
            _ => self.began = Instant::now(),
        }
        Request::post(query.as_str()).header(IDEMPOTENCY_KEY, &self.key)
    }

    pub(crate) fn is_first(&self) -> bool {
        self.failed.is_none()
    }

    /// Called after a failed attempt. If it makes sense to send the request again, waits until the node can be reached.
    ///
    /// # Errors
    /// The outcome, if no further attempt makes sense or the node does not come back in time.
    pub(crate) async fn next(&mut self, err: PublishError) -> Result<(), PublishError> {
        let (may_succeed, failed) = match self.failed.take() {
            None => (is_interruption(&err), err),
            Some(unknown @ PublishError::Ambiguous { .. }) => (may_succeed_next(&err), unknown),
            Some(_) => (may_succeed_next(&err), err),
        };
        if !may_succeed {
            return Err(failed);
        }
        let since = Instant::now();
        // `None`: no limit.
        let within = self.client.settings().options.repeat_within;
        let until = since.checked_add(within.saturating_sub(self.away));
        while until.is_none_or(|until| Instant::now() < until) {
            // At once the first time: often only the connection is gone.
            if std::mem::replace(&mut self.must_pause, true) {
                let next = Instant::now() + self.backoff.next_delay();
                tokio::time::sleep_until(until.map_or(next, |until| until.min(next))).await;
            }
            if self.client.dial().await.is_ok() {
                self.away += since.elapsed();
                self.failed = Some(failed);
                return Ok(());
            }
        }
        Err(failed)
    }
}

/// Whether the first attempt has met a node that is being restarted, or only a broken connection. If no node can be
/// reached, the program should learn that at once.
fn is_interruption(err: &PublishError) -> bool {
    match err.call() {
        Some(CallError::Lost { .. } | CallError::Away { .. }) => true,
        Some(err) => err.reason() == Some(STOPPING),
        None => false,
    }
}

/// Whether a further attempt may succeed: the node is restarting, or the connection was lost again. Not after a
/// silence, which alone lasts longer than the attempts usually may.
fn may_succeed_next(err: &PublishError) -> bool {
    let call = err.call();
    call.is_some_and(|err| err.may_heal() && !matches!(err, CallError::Silent { .. }))
}
