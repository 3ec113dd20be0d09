//! Publishing to a view: the conditions of the publisher, and the answer to it (`PubAck`).

use bellwether::{Envelope, MessageId, Pattern, ReplayFrom, Timestamp, Topic};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::View;
use super::sequence::sequence;
use super::survey::{Selection, newest};
use crate::headers::{self, Line};
use crate::jetstream::api::READ_WITHIN;
use crate::jetstream::error::ApiError;
use crate::jetstream::stream::sequence_of;
use crate::operation::Publish;
use crate::server_context::ServerContext;

/// Prefixes of the headers by which a publisher asks for more than storing its message. Such messages are refused,
/// except for headers that [`expected_last`] can check.
const EXPECTATIONS: [&str; 5] = [
    "Nats-Expected-",
    "Nats-Rollup",
    "Nats-Schedule",
    "Nats-Incr",
    "Nats-Batch-",
];

/// The number that the last message on the subject must have, if the publisher expects one.
///
/// # Errors
/// An expectation is not met, or no single node can check it.
pub(crate) fn expected_last(message: &Publish<'_>, view: &View) -> Result<Option<u64>, ApiError> {
    let lines = message
        .headers
        .and_then(|block| headers::parse(block).ok())
        .unwrap_or_default();
    let mut last = None;
    for line in lines {
        let Line::Header(name, value) = line else { continue };
        if line.is_named("Nats-Expected-Stream") {
            if value.trim() != view.name() {
                return Err(ApiError::WRONG_STREAM);
            }
        } else if line.is_named("Nats-Expected-Last-Subject-Sequence") {
            let number = value.trim().parse();
            last = Some(number.map_err(|_| ApiError::bad_request(format!("{name} must be a number")))?);
        } else if EXPECTATIONS.iter().any(|expectation| line.begins_with(expectation)) {
            return Err(ApiError::bad_request(format!(
                "{name} is not supported: no single node knows all messages of a stream"
            )));
        }
    }
    Ok(last)
}

/// Checks whether the last message of a view on a topic has the number that a publisher expects; 0 if there must be
/// none. Only the node that has published that message can check this, since another node may publish the next message at
/// any time. If there is no message, only a node without peers can.
///
/// Returns the seq of the newest message that this node had published in the instance by then. If it has published
/// another message on the topic since, the expectation is not met.
pub(crate) async fn check_last(
    server: &ServerContext,
    view: &View,
    topic: Topic,
    expected: u64,
) -> Result<u64, ApiError> {
    let node = &server.node;
    let checked = node.internals().newest_seq(view.instance);
    let selection = Selection {
        instance: view.instance,
        patterns: Pattern::new(topic.as_str()).into_iter().collect(),
        from: ReplayFrom::Last(1),
        until: Instant::now() + READ_WITHIN,
    };
    let newest = newest(node, selection).await?;
    let is_inside = |envelope: &&Envelope| view.reaches_back_to(envelope.timestamp());
    let last = newest.as_ref().filter(is_inside).map_or(0, sequence_of);
    if last != expected {
        return Err(ApiError::wrong_last(&last.to_string()));
    }
    match newest {
        Some(newest) if newest.source().node != *node.id() => Err(ApiError::unavailable(format!(
            "the last message on this subject was published at the node `{}`: only that one can check \
             Nats-Expected-Last-Subject-Sequence",
            newest.source().node
        ))),
        None if !server.is_alone() => Err(ApiError::unavailable(
            "several nodes may publish the first message on a subject: publish it without \
             Nats-Expected-Last-Subject-Sequence",
        )),
        _ => Ok(checked),
    }
}

/// The answer to a publisher.
pub(crate) fn publish_answer(stream: &str, id: &MessageId, time: Timestamp, is_duplicate: bool) -> Vec<u8> {
    let mut answer = json!({"stream": stream, "seq": sequence(time, id.seq)});
    if let (Value::Object(answer), true) = (&mut answer, is_duplicate) {
        answer.insert("duplicate".to_owned(), true.into());
    }
    answer.to_string().into_bytes()
}

#[cfg(test)]
mod tests {
    use bellwether::Instance;

    use super::*;

    #[test]
    fn expectations_that_no_node_can_check_are_refused() {
        let view = View::of_instance(Instance::Events);
        let check = |header: &str| {
            let block = format!("NATS/1.0\r\n{header}\r\n\r\n");
            let message = Publish {
                subject: b"events.a",
                reply: Some(b"r"),
                headers: Some(block.as_bytes()),
                payload: b"",
            };
            expected_last(&message, &view)
        };
        assert_eq!(check("nats-expected-stream: EVENTS"), Ok(None));
        assert_eq!(check("Nats-Expected-Stream: OTHERS"), Err(ApiError::WRONG_STREAM));
        assert_eq!(check("Nats-Expected-Last-Subject-Sequence: 7"), Ok(Some(7)));
        assert!(check("Nats-Expected-Last-Subject-Sequence: x").is_err());
        assert!(check("Nats-Expected-Last-Sequence: 7").is_err());
        assert!(check("Nats-Expected-Last-Subject-Sequence-Subject: a").is_err());
        assert_eq!(check("Nats-Msg-Id: a"), Ok(None));
        assert_eq!(check("X: a"), Ok(None));
    }
}
