//! Publishing to a stream with a home: the conditions of the publisher, and the answer to it (`PubAck`).

use std::collections::HashMap;
use std::sync::Arc;

use bellwether::streams::{Append, Expect, StreamName};
use bellwether::{Draft, Instance, Pattern, Topic};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::config::HomeConfig;
use crate::headers::{self, Line};
use crate::jetstream::api::publish_error;
use crate::jetstream::error::ApiError;
use crate::operation::Publish;
use crate::server_context::ServerContext;

/// Topics whose stream a client remembers. When full, they are looked up again.
const MAX_KNOWN: usize = 1024;

/// A stream with a home that has the topic of a message.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) name: StreamName,
    /// Maximum size of headers and payload in bytes.
    max_message: Option<usize>,
    /// Whether publishers get no answer.
    is_silent: bool,
    allows_rollup: bool,
    is_sealed: bool,
}

/// The streams of the topics on which a client has published.
#[derive(Debug)]
pub(crate) struct Targets {
    changes: watch::Receiver<()>,
    has_streams: bool,
    known: HashMap<(Instance, Topic), Option<Arc<Target>>>,
    /// To read the configuration of a stream costs more than an append, so it is not done for each topic.
    streams: HashMap<StreamName, Arc<Target>>,
}

/// What a publisher asks for, beside storing its message.
#[derive(Debug, Default, PartialEq, Eq)]
struct Wishes {
    /// Number of the last message on the subject.
    last_on_subject: Option<u64>,
    /// Number of the last message.
    last: Option<u64>,
    /// `Nats-Msg-Id` of the last message.
    last_key: Option<String>,
    /// Removes all earlier messages: on the subject, or in the whole stream.
    rollup: Option<Rollup>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rollup {
    Subject,
    Stream,
}

impl Targets {
    pub(crate) fn new(server: &ServerContext) -> Self {
        let mut changes = server.node.streams().changes();
        changes.mark_changed();
        Self {
            changes,
            has_streams: false,
            known: HashMap::new(),
            streams: HashMap::new(),
        }
    }

    /// The stream that has a topic, if there is one.
    pub(crate) fn find(&mut self, server: &ServerContext, instance: Instance, topic: &Topic) -> Option<Arc<Target>> {
        // A node that has stopped notifies no more.
        if self.changes.has_changed().unwrap_or(false) {
            self.changes.mark_unchanged();
            self.known.clear();
            self.streams.clear();
            self.has_streams = !server.node.streams().list().is_empty();
        }
        if !self.has_streams {
            return None;
        }
        let key = (instance, topic.clone());
        if let Some(known) = self.known.get(&key) {
            return known.clone();
        }
        let streams = server.node.streams();
        let target = streams.stream_of(instance, topic).and_then(|name| {
            if let Some(known) = self.streams.get(&name) {
                return Some(known.clone());
            }
            let info = streams.get(&name)?;
            let config = HomeConfig::of(&info);
            let target = Arc::new(Target {
                name: info.name.clone(),
                max_message: usize::try_from(config.number("max_msg_size"))
                    .ok()
                    .filter(|max| *max > 0),
                is_silent: config.flag("no_ack"),
                allows_rollup: config.flag("allow_rollup_hdrs"),
                is_sealed: config.flag("sealed"),
            });
            self.streams.insert(name, target.clone());
            Some(target)
        });
        if self.known.len() >= MAX_KNOWN {
            self.known.clear();
        }
        self.known.insert(key, target.clone());
        target
    }
}

impl Target {
    /// Whether a message is appended, because its publisher wants an answer or asks for more than to store it.
    pub(crate) fn appends(&self, message: &Publish<'_>) -> bool {
        let block = message.headers.unwrap_or_default();
        let has_wish = |name: &[u8]| block.windows(name.len()).any(|part| part.eq_ignore_ascii_case(name));
        let is_answered = message.reply.is_some() && !self.is_silent;
        is_answered || (!block.is_empty() && (has_wish(b"Nats-Expected-") || has_wish(b"Nats-Rollup")))
    }

    /// Appends a message for a client, and returns the answer.
    pub(crate) fn append(
        self: Arc<Self>,
        server: &ServerContext,
        message: &Publish<'_>,
        draft: &Draft,
        may_purge: bool,
    ) -> Result<impl Future<Output = Vec<u8>> + Send + use<>, ApiError> {
        if self.is_sealed {
            return Err(ApiError::SEALED);
        }
        let wishes = self.wishes(message)?;
        if wishes.rollup == Some(Rollup::Stream) && !may_purge {
            return Err(ApiError::denied(
                "`Nats-Rollup: all` needs the right to purge the stream",
            ));
        }
        let size = message.payload.len() + message.headers.map_or(0, <[u8]>::len);
        if self.max_message.is_some_and(|max| size > max) {
            return Err(ApiError::MESSAGE_TOO_LARGE);
        }
        let expect = wishes.last_on_subject.map_or(Expect::Any, Expect::Number);
        let (streams, topic) = (server.node.streams(), draft.topic.clone());
        let mut append = Append::new(draft.clone(), expect);
        (append.expect_last, append.expect_last_key) = (wishes.last, wishes.last_key);
        Ok(async move {
            let expects_key = append.expect_last_key.is_some();
            let appended = match streams.append(&self.name, append).await {
                Ok(appended) => appended,
                Err(err) => return publish_error(self.name.as_str(), &ApiError::not_appended(err, expects_key)),
            };
            if let Some(rollup) = wishes.rollup.filter(|_| appended.first > 1 && !appended.is_repeated) {
                let pattern = match rollup {
                    Rollup::Subject => Pattern::new(topic.as_str()).ok(),
                    Rollup::Stream => None,
                };
                if let Err(err) = streams.purge(&self.name, pattern, Some(appended.first - 1)).await {
                    return publish_error(self.name.as_str(), &ApiError::not_purged(err));
                }
            }
            let mut answer = json!({"stream": self.name.as_str(), "seq": appended.last});
            if let (Value::Object(answer), true) = (&mut answer, appended.is_repeated) {
                answer.insert("duplicate".to_owned(), true.into());
            }
            answer.to_string().into_bytes()
        })
    }

    fn wishes(&self, message: &Publish<'_>) -> Result<Wishes, ApiError> {
        const OTHERS: [&str; 4] = ["Nats-Expected-", "Nats-Schedule", "Nats-Incr", "Nats-Batch-"];
        let lines = message.headers.and_then(|block| headers::parse(block).ok());
        let mut wishes = Wishes::default();
        for line in lines.unwrap_or_default() {
            let Line::Header(name, value) = line else { continue };
            let value = value.trim();
            let number = || {
                let refused = || ApiError::bad_request(format!("{name} must be a number"));
                value.parse().map(Some).map_err(|_| refused())
            };
            if line.is_named("Nats-Expected-Stream") {
                if value != self.name.as_str() {
                    return Err(ApiError::WRONG_STREAM);
                }
            } else if line.is_named("Nats-Expected-Last-Subject-Sequence") {
                wishes.last_on_subject = number()?;
            } else if line.is_named("Nats-Expected-Last-Sequence") {
                wishes.last = number()?;
            } else if line.is_named("Nats-Expected-Last-Msg-Id") {
                wishes.last_key = Some(value.to_owned());
            } else if line.is_named("Nats-Rollup") {
                if !self.allows_rollup {
                    return Err(ApiError::NO_ROLLUP);
                }
                wishes.rollup = Some(match value {
                    "sub" => Rollup::Subject,
                    "all" => Rollup::Stream,
                    _ => return Err(ApiError::bad_request("Nats-Rollup must be `sub` or `all`")),
                });
            } else if OTHERS.iter().any(|other| begins_with(name, other)) {
                return Err(ApiError::bad_request(format!(
                    "{} is not supported",
                    name.escape_debug()
                )));
            }
        }
        Ok(wishes)
    }
}

fn begins_with(name: &str, prefix: &str) -> bool {
    let begin = name.get(..prefix.len());
    begin.is_some_and(|begin| begin.eq_ignore_ascii_case(prefix))
}
