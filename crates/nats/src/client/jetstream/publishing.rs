//! Publishing to a stream: the conditions of the publisher, and the answer to it (`PubAck`).

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bellwether::{MessageId, Timestamp};
use tokio::time::timeout;

use super::super::{Client, Hold, Outcome};
use crate::headers::{self, Line};
use crate::jetstream::api::{check_last, publish_answer, publish_error};
use crate::jetstream::error::ApiError;
use crate::jetstream::home::publishing::Target;
use crate::jetstream::stream::Stream;
use crate::jetstream::view::config::StreamStorage;
use crate::operation::Publish;
use crate::subject::{place_of, without_prefix};

/// Longest wait until a stream with a home has what a client has published.
const CAPTURED_WITHIN: Duration = Duration::from_secs(1);

/// Beginnings of the headers by which a publisher asks for more than storing its message. Such messages are refused,
/// except for headers that [`expected_last`] can check.
const EXPECTATIONS: [&str; 5] = [
    "Nats-Expected-",
    "Nats-Rollup",
    "Nats-Schedule",
    "Nats-Incr",
    "Nats-Batch-",
];

impl Client {
    /// The stream that has a message, if its publisher wants an answer or may expect something.
    pub(in crate::client) fn answering_stream(&self, message: &Publish<'_>) -> Option<Arc<Stream>> {
        message.reply.or(message.headers)?;
        let definitions = self.server.definitions();
        definitions.answers(without_prefix(message.subject)).cloned()
    }

    /// Finds out whether the last message on the topic of the prepared draft has the number that a publisher expects.
    pub(in crate::client) fn check_last(&self, stream: &Arc<Stream>, expected: u64) -> Hold {
        let (server, stream, topic) = (self.server.clone(), stream.clone(), self.drafts.topic().clone());
        Hold::Last(Box::pin(
            async move { check_last(&server, &stream, topic, expected).await },
        ))
    }

    /// Answers a publisher once its message is stored.
    pub(in crate::client) fn answer_publisher(
        &mut self,
        stream: &Stream,
        reply: &[u8],
        id: MessageId,
        is_duplicate: bool,
    ) {
        let to = String::from_utf8_lossy(reply);
        let (node, name) = (self.server.node.clone(), stream.name().to_owned());
        let time = node.published_at(&id).unwrap_or_else(Timestamp::now);
        let must_store = stream.config.storage == StreamStorage::File;
        if !must_store && !node.is_on_disk(id.instance) {
            return self.respond(&to, "", &publish_answer(&name, &id, time, is_duplicate));
        }
        self.jetstream().call(&to, async move {
            let storing = async {
                if must_store {
                    // The stream may have been created on another node just now.
                    node.keep_on_disk(id.instance).await.map_err(|err| err.to_string())?;
                }
                node.stored(&id).await.map_err(|err| err.to_string())
            };
            let payload = match storing.await {
                Ok(()) => publish_answer(&name, &id, time, is_duplicate),
                Err(err) => publish_error(&name, &ApiError::unavailable(err)),
            };
            Some((String::new(), payload))
        });
    }

    /// Answers a publisher whose message is not in the stream.
    pub(in crate::client) fn refuse_publisher(
        &mut self,
        message: &Publish<'_>,
        stream: Option<&Arc<Stream>>,
        why: &ApiError,
    ) -> Outcome {
        if let (Some(stream), Some(reply)) = (stream, message.reply) {
            self.refuse(stream.name(), reply, why);
        }
        self.acknowledge()
    }

    /// Sends a publisher the reason why its message is not in the stream.
    pub(in crate::client) fn refuse(&mut self, stream: &str, reply: &[u8], why: &ApiError) {
        let to = String::from_utf8_lossy(reply);
        self.respond(&to, "", &publish_error(stream, why));
    }

    /// The stream with a home that has the topic of a subject.
    pub(in crate::client) fn target_of(&mut self, subject: &[u8]) -> Option<Arc<Target>> {
        let (instance, topic) = place_of(subject).ok()?;
        self.targets.find(&self.server, instance, &topic)
    }

    /// Remembers a published message that a stream with a home will add.
    pub(in crate::client) fn note_uncaptured(&mut self, target: &Target, id: &MessageId) {
        self.uncaptured.retain(|(known, _)| *known != target.name);
        self.uncaptured.push((target.name.clone(), id.clone()));
    }

    /// Waits until streams with a home have what the client has published before. `None` if they have it.
    pub(in crate::client) fn wait_for_captured(&mut self) -> Option<Pin<Box<dyn Future<Output = ()> + Send>>> {
        let uncaptured = std::mem::take(&mut self.uncaptured);
        let streams = self.server.node.streams();
        (!uncaptured.is_empty()).then(|| {
            let waiting = async move {
                for (name, id) in uncaptured {
                    // What is not there is added later: nothing depends on it but the order.
                    let _ = streams.captured(&name, &id).await;
                }
            };
            Box::pin(async move { drop(timeout(CAPTURED_WITHIN, waiting).await) }) as _
        })
    }
}

/// Whether a message is only for a stream in a certain state.
pub(in crate::client) fn has_condition(message: &Publish<'_>) -> bool {
    message.headers_contain(b"\nNats-Expected-")
}

/// The number that the last message on the subject must have, if the publisher expects one.
///
/// # Errors
/// An expectation is not met, or no single node can check it.
pub(in crate::client) fn expected_last(message: &Publish<'_>, stream: &Stream) -> Result<Option<u64>, ApiError> {
    let lines = message
        .headers
        .and_then(|block| headers::parse(block).ok())
        .unwrap_or_default();
    let mut last = None;
    for line in lines {
        let Line::Header(name, value) = line else { continue };
        if line.is_named("Nats-Expected-Stream") {
            if value.trim() != stream.name() {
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

#[cfg(test)]
mod tests {
    use bellwether::Instance;

    use super::*;
    use crate::jetstream::view::config::StreamConfig;

    #[test]
    fn expectations_that_no_node_can_check_are_refused() {
        let stream = Stream {
            config: StreamConfig::of_instance(Instance::Events),
            instance: Instance::Events,
            created: None,
            home: None,
        };
        let check = |header: &str| {
            let block = format!("NATS/1.0\r\n{header}\r\n\r\n");
            let message = Publish {
                subject: b"events.a",
                reply: Some(b"r"),
                headers: Some(block.as_bytes()),
                payload: b"",
            };
            expected_last(&message, &stream)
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
