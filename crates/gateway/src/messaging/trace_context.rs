//! Applies the W3C trace context of a request to the messages that it publishes.
//!
//! A message with its own `traceparent` or `tracestate`, as a header or a CloudEvent attribute, keeps it. All other
//! messages receive the context of the request. The values are passed on unchecked.

use axum::http::{HeaderMap, HeaderName};
use bellwether::Headers;
use bellwether::messages::{TRACEPARENT, TRACESTATE};

/// The trace headers of a request; often none.
#[derive(Debug, Default)]
pub(crate) struct TraceContext {
    /// At most one `traceparent`, and no `tracestate` without one.
    headers: Headers,
}

impl TraceContext {
    /// Reads the trace headers. Empty unless there is exactly one `traceparent`. Values that a message cannot carry are
    /// left out, so that a header added by an instrumented client never makes a publish fail.
    pub(crate) fn of(request: &HeaderMap) -> Self {
        let mut context = Self::default();
        let mut parents = request.get_all(const { HeaderName::from_static(TRACEPARENT) }).iter();
        if let (Some(parent), None) = (parents.next(), parents.next())
            && context.keep(TRACEPARENT, parent.as_bytes())
        {
            for state in request.get_all(TRACESTATE) {
                context.keep(TRACESTATE, state.as_bytes());
            }
        }
        context
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.headers.is_empty()
    }

    fn keep(&mut self, name: &str, value: &[u8]) -> bool {
        std::str::from_utf8(value).is_ok_and(|value| self.headers.push(name, value).is_ok())
    }

    /// Adds the trace headers to a message without its own. If they do not all fit, the message stays unchanged.
    pub(crate) fn apply_to(&self, message: &mut Headers) {
        if self.headers.is_empty() {
            return;
        }
        let has_own = |name| message.view().values(name).next().is_some();
        if has_own(TRACEPARENT) || has_own(TRACESTATE) {
            return;
        }
        let mut both = message.clone();
        if self
            .headers
            .view()
            .iter()
            .all(|(name, value)| both.push(name, value).is_ok())
        {
            *message = both;
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    const PARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    fn request(headers: &[(&'static str, &[u8])]) -> HeaderMap {
        headers
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_bytes(value).unwrap()))
            .collect()
    }

    fn applied(request: &HeaderMap, own: &[(&str, &str)]) -> String {
        let mut headers = Headers::default();
        for (name, value) in own {
            headers.push(name, value).unwrap();
        }
        TraceContext::of(request).apply_to(&mut headers);
        headers.view().as_str().to_owned()
    }

    #[test]
    fn a_message_without_its_own_gets_the_trace_context_of_the_request() {
        let full = request(&[
            (TRACEPARENT, PARENT.as_bytes()),
            (TRACESTATE, b"a=1"),
            (TRACESTATE, b"b=2"),
            ("x", b"y"),
        ]);
        let state = "tracestate: a=1\r\ntracestate: b=2\r\n";
        assert_eq!(applied(&full, &[]), format!("traceparent: {PARENT}\r\n{state}"));
        let own = "Traceparent: own\r\n";
        assert_eq!(applied(&full, &[("Traceparent", "own")]), own);
        assert_eq!(applied(&full, &[("tracestate", "c=3")]), "tracestate: c=3\r\n");
        assert_eq!(
            applied(&request(&[(TRACEPARENT, b"what it is")]), &[]),
            "traceparent: what it is\r\n"
        );
    }

    #[test]
    fn an_ambiguous_or_invalid_trace_context_is_ignored() {
        let twice = [(TRACEPARENT, PARENT.as_bytes()), (TRACEPARENT, PARENT.as_bytes())];
        for headers in [&twice[..], &[(TRACESTATE, b"a=1")], &[(TRACEPARENT, b"\xff")], &[]] {
            assert_eq!(applied(&request(headers), &[]), "");
        }
        let long = "x".repeat(4090);
        let full = request(&[(TRACEPARENT, PARENT.as_bytes()), (TRACESTATE, long.as_bytes())]);
        assert_eq!(applied(&full, &[]), format!("traceparent: {PARENT}\r\n"));
        let own = "x".repeat(4060);
        assert_eq!(applied(&full, &[("n", &own)]), format!("n: {own}\r\n"));
    }
}
