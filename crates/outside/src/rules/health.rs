//! The health of an endpoint: its last success and its failures; and whether it is paused or disabled.

use std::time::Duration;

use bellwether_message::Timestamp;
use bellwether_text::shortened;
use serde::{Deserialize, Serialize};

use bellwether_config::endpoint::Kind;

/// A webhook that has failed for this long, without a success, is [disabled](Health::must_be_disabled).
pub const DISABLED_AFTER: Duration = Duration::from_hours(5 * 24);
/// An endpoint that has failed for this long raises an alert, and another node takes over.
pub const ALERT_AFTER: Duration = Duration::from_mins(10);
/// Maximum number of failures remembered; the oldest is forgotten.
pub const MAX_FAILURES: usize = 10;
/// Failures further apart than this do not belong together: while a message waits, it is tried at least once a day.
const SEPARATE_AFTER: Duration = Duration::from_hours(2 * 24);
/// Longest reason of a failure in bytes.
const MAX_REASON_BYTES: usize = 300;
/// The reasons for which a node disables an endpoint. Stored switches are recognised by them, so they must not change.
pub(crate) const IS_GONE: &str = "the endpoint answers that it is gone (status 410)";
pub(crate) const FAILS_FOR_DAYS: &str = "no request has succeeded for five days";

/// Whether an endpoint is sent anything.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum Switch {
    /// Requests are sent.
    Active,
    /// Nothing is sent for a while. Messages wait.
    Paused {
        /// When the pause ends; `None`: when the endpoint is enabled again.
        until: Option<Timestamp>,
    },
    /// Nothing is sent until the endpoint is enabled again. Messages wait.
    Disabled {
        /// Why.
        reason: String,
    },
}

impl Switch {
    /// Whether the endpoint is sent messages at this time.
    pub fn is_on(&self, now: Timestamp) -> bool {
        match self {
            Self::Active => true,
            Self::Paused { until } => until.is_some_and(|until| until <= now),
            Self::Disabled { .. } => false,
        }
    }
}

/// The health of an endpoint, as recorded by the node that sends.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Health {
    /// When a request last succeeded.
    pub last_success: Option<Timestamp>,
    /// The first failure since then.
    pub failing_since: Option<Timestamp>,
    /// The last failures, the newest first.
    pub failures: Vec<Failure>,
    /// Whether an alert about these failures was raised, and not ended.
    pub is_reported: bool,
    /// Changed when the present sender fails, so that another node takes over.
    pub turn: u32,
}

/// A request that has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// When.
    pub at: Timestamp,
    /// Why, for people to read.
    pub reason: String,
    /// The message, or the alert.
    pub message: String,
    /// How many times it was tried.
    pub tries: u32,
}

/// The reason of a failure without the text of the endpoint's answer, which may repeat the message.
pub fn without_answer(reason: &str) -> &str {
    let status = reason.get(.."status 400".len());
    status.filter(|status| status.starts_with("status ")).unwrap_or(reason)
}

impl Failure {
    /// A failure with a reason of limited length.
    pub fn new(at: Timestamp, reason: &str, message: impl ToString, tries: u32) -> Self {
        Self {
            at,
            reason: shortened(reason, MAX_REASON_BYTES).to_owned(),
            message: message.to_string(),
            tries,
        }
    }
}

impl Health {
    /// Records a success. Returns whether an alert has to be ended.
    pub fn on_success(&mut self, now: Timestamp) -> bool {
        self.last_success = Some(now);
        self.end_failure()
    }

    /// Begins without failures. Returns whether an alert has to be ended.
    pub fn end_failure(&mut self) -> bool {
        self.failing_since = None;
        std::mem::take(&mut self.is_reported)
    }

    /// Records a failure.
    pub fn on_failure(&mut self, failure: Failure) {
        let last = self.failures.first().map(|last| last.at);
        if last.is_none_or(|last| last.after(SEPARATE_AFTER) <= failure.at) {
            self.failing_since = None;
        }
        self.failing_since.get_or_insert(failure.at);
        self.failures.insert(0, failure);
        self.failures.truncate(MAX_FAILURES);
    }

    /// Whether to disable the endpoint, because it has failed for too long. On-call services are never disabled: if the
    /// only alert in days is one that the service refuses, it may still accept the next one.
    pub fn must_be_disabled(&self, kind: Kind, now: Timestamp) -> bool {
        !kind.is_on_call() && self.has_failed_for(DISABLED_AFTER, now)
    }

    /// Whether the endpoint has failed for this long, without a success.
    pub fn has_failed_for(&self, time: Duration, now: Timestamp) -> bool {
        self.failing_since.is_some_and(|since| since.after(time) <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_millis(seconds * 1000)
    }

    #[test]
    fn a_webhook_that_fails_for_five_days_must_be_disabled_and_an_on_call_service_never() {
        let mut health = Health::default();
        let day = 24 * 3600;
        for hour in 0..120 {
            health.on_failure(Failure::new(at(hour * 3600), "no answer", "m", 1));
            let now = at(hour * 3600);
            assert!(!health.must_be_disabled(Kind::Webhook, now), "hour {hour}");
        }
        assert_eq!(health.failures.len(), MAX_FAILURES);
        assert_eq!(health.failures[0].at, at(119 * 3600));
        for kind in Kind::ALL {
            let is_disabled = health.must_be_disabled(kind, at(5 * day));
            assert_eq!(is_disabled, kind == Kind::Webhook, "{kind:?}");
        }
        health.is_reported = true;
        assert!(health.on_success(at(5 * day)), "there was an alert");
        assert!(!health.has_failed_for(Duration::ZERO, at(6 * day)));
        health.on_failure(Failure::new(at(6 * day), &"é".repeat(1000), "m", 1));
        assert!(health.failures[0].reason.len() <= MAX_REASON_BYTES);
        assert!(!health.on_success(at(6 * day + 1)), "there is no other alert");
        // One message was given up, and the next one comes weeks later.
        health.on_failure(Failure::new(at(7 * day), "status 400", "m", 10));
        health.on_failure(Failure::new(at(30 * day), "status 400", "n", 1));
        assert!(!health.must_be_disabled(Kind::Webhook, at(30 * day)));
    }

    #[test]
    fn a_pause_ends_by_itself_and_a_disabled_endpoint_stays_so() {
        let paused = Switch::Paused { until: Some(at(10)) };
        assert!(!paused.is_on(at(9)) && paused.is_on(at(10)));
        assert!(!Switch::Paused { until: None }.is_on(at(i64::MAX / 1000)));
        let text = serde_json::to_string(&Switch::Disabled { reason: "x".to_owned() }).unwrap();
        assert_eq!(text, r#"{"state":"disabled","reason":"x"}"#);
        assert_eq!(serde_json::to_string(&Switch::Active).unwrap(), r#"{"state":"active"}"#);
    }
}
