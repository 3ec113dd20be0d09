//! Errors of the JetStream API, with the codes of a NATS server, since client libraries compare them.

use std::borrow::Cow;

use bellwether_delivery::{Reason, Refusal};
use serde::Serialize;

use crate::fault::Fault;

/// An error in a response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct ApiError {
    code: u16,
    err_code: u16,
    description: Cow<'static, str>,
}

impl ApiError {
    pub(crate) const STREAM_NOT_FOUND: Self = Self::new(404, 10059, "stream not found");
    pub(crate) const CONSUMER_NOT_FOUND: Self = Self::new(404, 10014, "consumer not found");
    pub(crate) const MESSAGE_NOT_FOUND: Self = Self::new(404, 10037, "no message found");
    pub(crate) const BAD_JSON: Self = Self::new(400, 10025, "invalid JSON");
    pub(crate) const STREAM_NAME: Self = Self::new(400, 10056, "stream name in subject does not match request");
    pub(crate) const CONSUMER_NAME: Self = Self::new(
        400,
        10017,
        "consumer name in subject does not match durable name in request",
    );
    pub(crate) const NAME_IN_USE: Self =
        Self::new(400, 10058, "stream name already in use with a different configuration");
    pub(crate) const SUBJECTS_OVERLAP: Self = Self::new(400, 10065, "subjects overlap with an existing stream");
    pub(crate) const CONSUMER_EXISTS: Self = Self::new(400, 10148, "consumer already exists");
    pub(crate) const CONSUMER_MISSING: Self = Self::new(400, 10149, "consumer does not exist");
    pub(crate) const FILTER: Self = Self::new(
        400,
        10093,
        "consumer filter subject is not a valid subset of the interest subjects",
    );
    pub(crate) const OTHER_FILTER: Self = Self::new(
        400,
        10131,
        "Consumer create request did not match filtered subject from create subject",
    );
    pub(crate) const TOO_MANY_STREAMS: Self = Self::new(400, 10027, "maximum number of streams reached");
    pub(crate) const TOO_MANY_REPLICAS: Self =
        Self::new(500, 10074, "replicas > 1 not supported in non-clustered mode");
    pub(crate) const TOO_FEW_NODES: Self = Self::new(400, 10005, "no suitable peers for placement");
    pub(crate) const CONSUMER_REPLICAS: Self =
        Self::new(400, 10126, "consumer config replica count exceeds parent stream");
    pub(crate) const TOO_MANY_CONSUMERS: Self = Self::new(400, 10026, "maximum consumers limit reached");
    pub(crate) const BOTH_FILTERS: Self = Self::new(
        400,
        10136,
        "consumer cannot have both FilterSubject and FilterSubjects specified",
    );
    pub(crate) const EMPTY_FILTER: Self = Self::new(400, 10139, "consumer filter in FilterSubjects cannot be empty");
    pub(crate) const NO_TTL: Self = Self::new(400, 10166, "per-message TTL is disabled");
    pub(crate) const NO_PURGE: Self = Self::new(500, 10110, "stream purge not permitted");
    pub(crate) const NO_DELETE: Self = Self::new(500, 10057, "message delete not permitted");
    pub(crate) const NO_ATOMIC: Self = Self::new(400, 10174, "atomic publish is disabled");
    pub(crate) const NO_BATCH_SEQUENCE: Self = Self::new(400, 10175, "atomic publish sequence is missing");
    pub(crate) const INCOMPLETE_BATCH: Self = Self::new(400, 10176, "atomic publish batch is incomplete");
    pub(crate) const BATCH_ID: Self = Self::new(400, 10179, "batch ID is invalid: it has 1 to 64 bytes");
    pub(crate) const NO_FAST_BATCH: Self = Self::new(400, 10205, "batch publish is disabled");
    pub(crate) const UNKNOWN_BATCH: Self = Self::new(400, 10208, "batch publish ID unknown");
    pub(crate) const FULL_SUBJECT: Self = Self::new(503, 10077, "maximum messages per subject exceeded");
    pub(crate) const FULL_MESSAGES: Self = Self::new(503, 10077, "maximum messages exceeded");
    pub(crate) const FULL_BYTES: Self = Self::new(503, 10077, "maximum bytes exceeded");
    pub(crate) const MESSAGE_TOO_LARGE: Self = Self::new(400, 10054, "message size exceeds maximum allowed");
    pub(crate) const BACKOFF: Self = Self::new(400, 10116, "max deliver is required to be > length of backoff values");
    pub(crate) const QUEUE_ANSWERS: Self = Self::new(400, 10098, "workqueue stream requires explicit ack");
    pub(crate) const QUEUE_OVERLAP: Self = Self::new(400, 10100, "filtered consumer not unique on workqueue stream");
    pub(crate) const QUEUE_UNFILTERED: Self = Self::new(
        400,
        10099,
        "multiple non-filtered consumers not allowed on workqueue stream",
    );
    pub(crate) const SEALED: Self = Self::new(400, 10109, "invalid operation on sealed stream");
    pub(crate) const NO_HEARTBEAT: Self = Self::new(400, 10108, "consumer with flow control also needs heartbeats");
    pub(crate) const NO_ROLLUP: Self = Self::new(400, 10111, "rollup not permitted");
    pub(crate) const WRONG_STREAM: Self = Self::new(400, 10060, "expected stream does not match");
    pub(crate) const HOME_AWAY: Self = Self::new(503, 10008, "the home of the stream does not answer");
    pub(crate) const STOPPING: Self = Self::new(503, 10008, "the node is stopping");
    pub(crate) const NOT_AUTHENTICATED: Self = Self::new(403, 10003, "not authenticated");

    const fn new(code: u16, err_code: u16, description: &'static str) -> Self {
        Self {
            code,
            err_code,
            description: Cow::Borrowed(description),
        }
    }

    pub(crate) fn because(code: u16, err_code: u16, why: impl Into<String>) -> Self {
        Self {
            code,
            err_code,
            description: Cow::Owned(why.into()),
        }
    }

    /// The request is invalid, or asks for an unsupported feature.
    pub(crate) fn bad_request(why: impl Into<String>) -> Self {
        Self::because(400, 10003, why)
    }

    /// The configuration of a stream is not possible here.
    pub(crate) fn stream_config(why: impl Into<String>) -> Self {
        Self::because(400, 10052, why)
    }

    /// The configuration of a consumer is not possible here.
    pub(crate) fn consumer_config(why: impl Into<String>) -> Self {
        Self::because(400, 10012, why)
    }

    /// The last message on a subject is not the message that a publisher expects.
    pub(crate) fn wrong_last(last: &str) -> Self {
        Self::because(400, 10071, format!("wrong last sequence: {last}"))
    }

    /// The last message of a stream has another `Nats-Msg-Id` than a publisher expects.
    pub(crate) fn wrong_last_key(last: &str) -> Self {
        Self::because(400, 10070, format!("wrong last msg ID: {last}"))
    }

    /// The client has no permission.
    pub(crate) fn denied(why: impl Into<String>) -> Self {
        Self::because(403, 10003, why)
    }

    /// The node cannot do it at present.
    pub(crate) fn unavailable(why: impl Into<String>) -> Self {
        Self::because(503, 10008, why)
    }

    /// The message of a publisher that waits for an answer was refused.
    pub(crate) fn not_published(fault: &Fault) -> Self {
        match fault {
            Fault::NotPublished(_, why) => Self::bad_request(why.to_string()),
            Fault::MayNotPublish(_) => Self::denied(fault.to_string()),
            _ => Self::unavailable(fault.to_string()),
        }
    }

    /// Whether the client has no permission, or has reached a limit.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self.code, 403 | 429)
    }

    pub(crate) fn description(&self) -> &str {
        &self.description
    }

    /// The error as the status of a message.
    pub(crate) fn status(&self) -> String {
        match *self == Self::MESSAGE_NOT_FOUND {
            // Clients compare this text.
            true => "404 Message Not Found".to_owned(),
            false => format!("{} {}", self.code, self.description),
        }
    }
}

/// Refusals that all protocols share.
impl<E: Into<Refusal>> From<E> for ApiError {
    fn from(err: E) -> Self {
        let refusal: Refusal = err.into();
        match refusal.reason() {
            Reason::Stopping => Self::STOPPING,
            Reason::Denied => Self::denied(refusal.words()),
            Reason::LimitExceeded | Reason::TooLarge => Self::because(429, 10167, refusal.words()),
            _ => Self::unavailable(refusal.words()),
        }
    }
}
