//! The headers of a request with many messages that apply to each of them.

use axum::http::HeaderMap;
use bellwether_delivery::Publication;

use crate::messaging::idempotency::request_key;
use crate::messaging::trace_context::TraceContext;

/// The trace context and the idempotency key of a request.
#[derive(Debug)]
pub(crate) struct SharedHeaders {
    trace_context: TraceContext,
    key: Option<String>,
}

impl SharedHeaders {
    pub(crate) fn of(request: &HeaderMap) -> Self {
        Self {
            trace_context: TraceContext::of(request),
            key: request_key(request),
        }
    }

    /// Returns these headers with the key from the query of the request, if it has one.
    pub(crate) fn with_key(self, in_query: Option<String>) -> Self {
        Self {
            key: in_query.or(self.key),
            ..self
        }
    }

    /// The text with which the keys of all messages begin.
    pub(crate) fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.key.is_none() && self.trace_context.is_empty()
    }

    /// Adds the trace context to the message with this number, and a key of its own: no two messages may have the same.
    pub(crate) fn apply_to(&self, publication: &mut Publication, number: u64) {
        publication.assurance.request_key = self.key.as_ref().map(|key| format!("{key}/{number}"));
        self.trace_context.apply_to(&mut publication.draft.headers);
    }
}
