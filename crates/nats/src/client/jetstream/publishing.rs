//! Publishing to a stream: the conditions of the publisher, and the answer to it (`PubAck`).

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bellwether::{Instance, MessageId, Timestamp, Topic};
use tokio::time::timeout;

use super::super::{Client, Hold, Outcome};
use crate::jetstream::api::publish_error;
use crate::jetstream::error::ApiError;
use crate::jetstream::home::publishing::Target;
use crate::jetstream::view::View;
use crate::jetstream::view::config::StreamStorage;
use crate::jetstream::view::publishing::{check_last, publish_answer};
use crate::operation::Publish;
use crate::subject::SubjectError;
use crate::token::{is_token, level};

/// Longest wait until a stream with a home has what a client has published.
const CAPTURED_WITHIN: Duration = Duration::from_secs(1);

impl Client {
    /// The view that has a message, if its publisher wants an answer or may expect something.
    pub(in crate::client) fn answering_view(&self, message: &Publish<'_>) -> Option<Arc<View>> {
        let naming = self.server.naming;
        message.reply.or(message.headers).filter(|_| naming.shows_views())?;
        let definitions = self.server.definitions();
        definitions
            .answering_view(naming.without_prefix(message.subject))
            .cloned()
    }

    /// Finds out whether the last message on the topic of the prepared draft has the number that a publisher expects.
    pub(in crate::client) fn check_last(&self, view: &Arc<View>, expected: u64) -> Hold {
        let (server, view, topic) = (self.server.clone(), view.clone(), self.drafts.topic().clone());
        Hold::Last(Box::pin(
            async move { check_last(&server, &view, topic, expected).await },
        ))
    }

    /// Answers a publisher once its message is stored.
    pub(in crate::client) fn answer_publisher(&mut self, view: &View, reply: &[u8], id: MessageId, is_duplicate: bool) {
        let to = String::from_utf8_lossy(reply);
        let (node, name) = (self.server.node.clone(), view.name().to_owned());
        let time = node.internals().published_at(&id).unwrap_or_else(Timestamp::now);
        let must_store = view.config.storage == StreamStorage::File;
        if !must_store && !node.is_on_disk(id.instance) && !node.internals().is_unwritten(&id) {
            return self.respond(&to, "", &publish_answer(&name, &id, time, is_duplicate));
        }
        self.jetstream().call(&to, async move {
            let storing = async {
                if must_store {
                    // The view may have been created on another node just now.
                    node.internals()
                        .keep_on_disk(id.instance)
                        .await
                        .map_err(|err| err.to_string())?;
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
        view: Option<&Arc<View>>,
        why: &ApiError,
    ) -> Outcome {
        if let (Some(view), Some(reply)) = (view, message.reply) {
            self.refuse(view.name(), reply, why);
        }
        self.acknowledge()
    }

    /// Sends a publisher the reason why its message is not in the stream.
    pub(in crate::client) fn refuse(&mut self, stream: &str, reply: &[u8], why: &ApiError) {
        let to = String::from_utf8_lossy(reply);
        self.respond(&to, "", &publish_error(stream, why));
    }

    /// The stream with a home for which a subject is meant, also if that is refused.
    pub(in crate::client) fn target_of(&mut self, subject: &[u8]) -> Option<Arc<Target>> {
        let (naming, subject) = (self.server.naming, String::from_utf8_lossy(subject));
        let place = |is_valid: &dyn Fn(&str) -> bool| {
            let tokens = subject
                .split('.')
                .map(|token| if is_valid(token) { token } else { "_" });
            let subject = tokens.collect::<Vec<_>>().join(".");
            match naming.place_of(subject.as_bytes()) {
                Err(SubjectError::TooLong) => match naming.instance_in(&subject) {
                    Some((instance, tokens)) => Some((instance, beginning_of(tokens)?)),
                    None => Some((Instance::Events, naming.long_topic(subject.as_bytes())?)),
                },
                place => place.ok(),
            }
        };
        let (instance, topic) = place(&is_token).or_else(|| place(&|token| level(token).is_some()))?;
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

/// A topic that matches the same patterns as these tokens, which are too long for one, unless the patterns are long, too.
fn beginning_of(tokens: &str) -> Option<Topic> {
    const TOKENS: usize = 7;
    const BYTES: usize = 32;
    let short = |token| level(token).filter(|level| level.len() <= BYTES).unwrap_or("_".into());
    Topic::new(&tokens.split('.').take(TOKENS).map(short).collect::<Vec<_>>().join(":")).ok()
}
