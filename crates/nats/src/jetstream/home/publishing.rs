//! Publishing to a stream with a home: the conditions of the publisher, and the answer to it (`PubAck`).

use std::collections::HashMap;
use std::future::poll_fn;
use std::io::Write;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bellwether::event_types::Checked;
use bellwether::streams::{Append, Appended, Expect, Hiding, QueuedAppend, StreamName, Streams};
use bellwether::{Draft, Instance, Pattern, Topic};
use bellwether_message::bucket::BUCKET_OPERATION;
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::unconstrained;

use super::config::HomeConfig;
use crate::headers::{self, Line, TTL};
use crate::jetstream::api::publish_error;
use crate::jetstream::config::patterns_of_filter;
use crate::jetstream::error::ApiError;
use crate::operation::Publish;
use crate::server_context::ServerContext;
use crate::subject::Naming;

/// Topics whose stream a client remembers. When full, they are looked up again.
const MAX_KNOWN: usize = 1024;
/// Size in bytes of a usual answer to a publisher.
const ANSWER_BYTES: usize = 64;
/// Header with the subjects to which `Nats-Expected-Last-Subject-Sequence` refers, in place of that of the message.
const SUBJECTS: &str = "Nats-Expected-Last-Subject-Sequence-Subject";

/// A stream with a home that has the topic of a message.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) name: StreamName,
    /// The name that NATS clients use, and the same as JSON.
    pub(crate) given_name: String,
    quoted_name: String,
    naming: Naming,
    /// Whether the stream takes a message again sooner than a node would publish it again.
    pub(crate) has_short_window: bool,
    /// Maximum size of headers and payload in bytes.
    max_message: Option<usize>,
    /// Whether publishers get no answer.
    is_silent: bool,
    allows_rollup: bool,
    is_sealed: bool,
    denies_purge: bool,
    has_max_age: bool,
    /// Whether `Nats-TTL` is refused. Otherwise, without `allow_msg_ttl`, it limits how long a message waits for a worker.
    denies_ttl: bool,
    pub(super) allows_atomic: bool,
    pub(super) allows_fast: bool,
}

/// Messages that are ready to be appended together.
#[derive(Debug)]
pub(crate) struct Prepared {
    append: Append,
    rollup: Option<Rollup>,
    /// What the rollup takes out of replays.
    hiding: Hiding,
    /// The verdicts of event types on the messages, which the append then need not repeat.
    verdicts: Vec<Checked>,
    /// Size of subjects, headers and payloads.
    pub(crate) bytes: usize,
}

/// Messages that wait to be appended together.
#[derive(Debug)]
pub(crate) struct Queued {
    append: QueuedAppend,
    expects_key: bool,
}

/// The streams of the topics on which a client has published.
#[derive(Debug)]
pub(crate) struct Targets {
    changes: watch::Receiver<()>,
    has_streams: bool,
    known: HashMap<(Instance, Topic), Option<Arc<Target>>, foldhash::fast::RandomState>,
    /// To read the configuration of a stream costs more than an append, so it is not done for each topic.
    streams: HashMap<StreamName, Arc<Target>>,
}

/// The conditions and the rollup that a publisher sets in headers.
#[derive(Debug, Default, PartialEq, Eq)]
struct PublishHeaders {
    /// Number of the last message on the subject.
    last_on_subject: Option<u64>,
    /// The topics that count for that, in place of the subject.
    subjects: Option<Vec<Pattern>>,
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
            known: HashMap::default(),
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
            self.has_streams = !server.node.streams().is_empty();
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
            let config = HomeConfig::of(&info, server.naming);
            let target = Arc::new(Target {
                name: info.name.clone(),
                given_name: config.name().to_owned(),
                quoted_name: Value::from(config.name()).to_string(),
                naming: server.naming,
                has_short_window: config.has_short_window(),
                max_message: usize::try_from(config.number("max_msg_size"))
                    .ok()
                    .filter(|max| *max > 0),
                is_silent: config.flag("no_ack"),
                allows_rollup: config.flag("allow_rollup_hdrs"),
                is_sealed: config.flag("sealed"),
                denies_purge: config.flag("deny_purge"),
                has_max_age: config.flag("allow_msg_ttl") && config.number("max_age") > 0,
                denies_ttl: server.naming.is_strict() && !config.flag("allow_msg_ttl"),
                allows_atomic: config.flag("allow_atomic"),
                allows_fast: config.flag("allow_batched"),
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
        let has_header = |name: &[u8]| message.headers_contain(name);
        let is_answered = message.reply.is_some() && !self.is_silent;
        is_answered
            || (message.headers.is_some()
                && (has_header(b"Nats-Expected-") || has_header(b"Nats-Rollup") || has_header(b"Nats-Batch-")))
    }

    /// Checks a message, and reads what its publisher asks for. `may_purge` is only called for a message that does so.
    pub(crate) fn prepare(
        &self,
        message: &Publish<'_>,
        (draft, verdict): (&Draft, &Checked),
        may_purge: impl FnOnce() -> bool,
    ) -> Result<Prepared, ApiError> {
        if self.is_sealed {
            return Err(ApiError::SEALED);
        }
        let requested = self.read_headers(message)?;
        // The home would refuse the purge, too, but only after the message is appended.
        if requested.rollup.is_some() && self.denies_purge {
            return Err(ApiError::NO_PURGE);
        }
        if requested.rollup == Some(Rollup::Stream) && !may_purge() {
            return Err(ApiError::denied(
                "`Nats-Rollup: all` needs the right to purge the stream",
            ));
        }
        let size = message.payload.len() + message.headers.map_or(0, <[u8]>::len);
        if self.max_message.is_some_and(|max| size > max) {
            return Err(ApiError::MESSAGE_TOO_LARGE);
        }
        let (expect, newest) = match (requested.last_on_subject, requested.subjects) {
            (Some(number), Some(patterns)) => (Expect::Any, Some((patterns, number))),
            (None, Some(_)) => {
                return Err(ApiError::bad_request(format!(
                    "{SUBJECTS} needs Nats-Expected-Last-Subject-Sequence"
                )));
            }
            (number, None) => (number.map_or(Expect::Any, Expect::Number), None),
        };
        let mut append = Append::new(draft.clone(), expect);
        (append.expect_last, append.expect_last_key, append.expect_newest) =
            (requested.last, requested.last_key, newest);
        Ok(Prepared {
            append,
            rollup: requested.rollup,
            hiding: Hiding::Nothing,
            verdicts: Vec::from_iter(verdict.result().map(|_| verdict.clone())),
            bytes: size + message.subject.len(),
        })
    }

    /// Gives messages their place in the order of the stream. A rollup needs [`append`](Self::append).
    pub(crate) fn queue(&self, streams: &Streams, messages: Prepared) -> Result<Queued, ApiError> {
        let expects_key = messages.append.expect_last_key.is_some();
        match streams.queue_append(&self.name, messages.append) {
            Ok(append) => Ok(Queued { append, expects_key }),
            Err(err) => Err(ApiError::not_appended(err, expects_key)),
        }
    }

    /// Appends messages, and removes those that a rollup replaces. The first poll queues them.
    pub(crate) async fn append(&self, streams: &Streams, messages: Prepared) -> Result<Appended, ApiError> {
        let replaced = messages.rollup.and_then(|rollup| match rollup {
            Rollup::Subject => Pattern::new(messages.append.messages.first()?.0.topic.as_str())
                .ok()
                .map(Some),
            Rollup::Stream => Some(None),
        });
        let hiding = messages.hiding;
        let mut queued = self.queue(streams, messages)?;
        let appended = poll_fn(|context| queued.poll(context)).await?;
        if let Some(pattern) = replaced.filter(|_| appended.first > 1 && !appended.is_repeated) {
            // Boxed, because this large future would otherwise be a part of each batch.
            let purging = Box::pin(streams.purge_hiding(&self.name, pattern, Some(appended.first - 1), hiding));
            purging.await.map_err(ApiError::not_purged)?;
        }
        Ok(appended)
    }

    /// The answer to a publisher. `batch` has the id of its batch and the number of messages in it.
    pub(crate) fn answer(&self, outcome: Result<Appended, ApiError>, batch: Option<(&str, u64)>) -> Vec<u8> {
        let appended = match outcome {
            Ok(appended) => appended,
            Err(err) => return publish_error(&self.given_name, &err),
        };
        let mut answer = Vec::with_capacity(ANSWER_BYTES);
        // Writing to memory cannot fail.
        let _ = write!(answer, r#"{{"stream":{},"seq":{}"#, self.quoted_name, appended.last);
        if appended.is_repeated {
            answer.extend_from_slice(br#","duplicate":true"#);
        }
        if let Some((id, count)) = batch {
            let _ = write!(answer, r#","batch":{},"count":{count}"#, Value::from(id));
        }
        answer.push(b'}');
        answer
    }

    fn read_headers(&self, message: &Publish<'_>) -> Result<PublishHeaders, ApiError> {
        const OTHERS: [&str; 3] = ["Nats-Expected-", "Nats-Schedule", "Nats-Incr"];
        let lines = message.headers.and_then(|block| headers::parse(block).ok());
        let mut requested = PublishHeaders::default();
        for line in lines.unwrap_or_default() {
            let Line::Header(name, value) = line else { continue };
            let value = value.trim();
            let number = || {
                let refused = || ApiError::bad_request(format!("{name} must be a number"));
                value.parse().map(Some).map_err(|_| refused())
            };
            if line.is_named("Nats-Expected-Stream") {
                if value != self.given_name {
                    return Err(ApiError::WRONG_STREAM);
                }
            } else if line.is_named("Nats-Expected-Last-Subject-Sequence") {
                requested.last_on_subject = number()?;
            } else if line.is_named(SUBJECTS) {
                let patterns = patterns_of_filter(value, self.naming);
                requested.subjects = Some(patterns.map_err(|err| ApiError::bad_request(format!("{name}: {err}")))?);
            } else if line.is_named(TTL) && self.denies_ttl {
                return Err(ApiError::NO_TTL);
            } else if line.is_named(TTL) && value == "never" && self.has_max_age {
                return Err(ApiError::bad_request(
                    "Nats-TTL cannot be `never` in a stream with max_age, which removes all older messages",
                ));
            } else if line.is_named("Nats-Expected-Last-Sequence") {
                requested.last = number()?;
            } else if line.is_named("Nats-Expected-Last-Msg-Id") {
                requested.last_key = Some(value.to_owned());
            } else if line.is_named("Nats-Rollup") {
                if !self.allows_rollup {
                    return Err(ApiError::NO_ROLLUP);
                }
                requested.rollup = Some(match value {
                    "sub" => Rollup::Subject,
                    "all" => Rollup::Stream,
                    _ => return Err(ApiError::bad_request("Nats-Rollup must be `sub` or `all`")),
                });
            } else if OTHERS.iter().any(|other| line.begins_with(other)) {
                return Err(ApiError::bad_request(format!(
                    "{} is not supported",
                    name.escape_debug()
                )));
            }
        }
        Ok(requested)
    }
}

impl Queued {
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Appended, ApiError>> {
        // The turn of the client limits its answers. They must not use up the budget that tokio leaves it for the socket.
        let answer = pin!(unconstrained(&mut self.append)).poll(context);
        answer.map_err(|err| ApiError::not_appended(err, self.expects_key))
    }
}

impl Prepared {
    /// Whether its first message can follow others in one append: nothing that it asks for concerns a whole request.
    pub(super) fn can_follow(&self) -> bool {
        let Append {
            messages,
            expect_last,
            expect_last_key,
            expect_newest,
            ..
        } = &self.append;
        let has_key = messages
            .iter()
            .any(|(draft, _)| draft.headers.view().idempotency_key().is_some());
        !has_key && !self.is_rollup() && expect_last.is_none() && expect_last_key.is_none() && expect_newest.is_none()
    }

    /// Has a rollup hide messages from replays if it purges a key. Other rollups replace messages, as a limit does.
    pub(crate) fn hiding_purged_key(mut self, hiding: Hiding) -> Self {
        let mut drafts = self.append.messages.iter();
        if drafts.any(|(draft, _)| draft.headers.view().get(BUCKET_OPERATION) == Some("PURGE")) {
            self.hiding = hiding;
        }
        self
    }

    pub(crate) fn is_rollup(&self) -> bool {
        self.rollup.is_some()
    }

    /// Whether it asks for nothing but to be stored.
    pub(super) fn is_plain(&self) -> bool {
        self.can_follow() && self.append.messages.iter().all(|(_, expect)| *expect == Expect::Any)
    }

    pub(super) fn count(&self) -> usize {
        self.append.messages.len()
    }

    /// Adds messages that [can follow](Self::can_follow).
    pub(super) fn extend(&mut self, next: Self) {
        self.bytes += next.bytes;
        self.verdicts.extend(next.verdicts);
        self.append.messages.extend(next.append.messages);
    }
}
