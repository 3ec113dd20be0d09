//! A request to append messages, and the headers that streams give them.

use std::time::Duration;

use bellwether_message::{
    ContentType, DEFAULT_EVENT, Draft, Envelope, HeadersView, IDEMPOTENCY_KEY, NATS_MESSAGE_ID, NodeId, Pattern,
    Timestamp,
};

use crate::rules::Expect;

/// Maximum number of messages in one append.
pub const MAX_APPENDED: usize = 1_000;
/// Header of each stored message: its place among the messages of its topic. Clients cannot set it.
pub const STREAM_VERSION: &str = "stream-version";
/// Header of a stored message that was published on its topic: the id of the published one. An append with this header is
/// refused.
pub const ORIGIN: &str = "origin-id";
/// Header with which an appended message is published on its topic: `STREAM/NUMBER`. An append with this header is
/// refused.
pub const APPENDED_AS: &str = "appended-as";
/// Header of a published message with a condition that nobody has checked, because its node knew no stream for it. No
/// stream captures such a message.
pub const UNCHECKED: &str = "unchecked-condition";
/// Header of an appended message of plain bytes whose publisher has stated the originating node. Every appended message has
/// such a node, so the NATS listener would otherwise take it for a bare payload, which it delivers without headers.
pub const ORIGIN_STATED: &str = "origin-stated";
/// Header of a captured message whose node has lost or missed earlier messages of the stream: `NODE/EPOCH/FIRST-LAST`. Some of
/// these seqs may be of other topics.
pub const MISSED_BEFORE: &str = "missed-before";
/// Headers that a stream sets itself.
pub(crate) const RESERVED_HEADERS: [&str; 3] = [STREAM_VERSION, ORIGIN, APPENDED_AS];

/// Messages to append, all or none.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Append {
    /// The messages in their order, from 1 to [`MAX_APPENDED`], each with its condition.
    pub messages: Vec<(Draft, Expect)>,
    /// Idempotency key of the request. A request with a key that the stream knows appends nothing, and has the answer of
    /// the first one. Keys are known for two minutes, also after a restart; with [`Expect::Version`] as long as the
    /// messages are there. Default: the header `idempotency-key` of the first message.
    pub key: Option<String>,
    /// How long ago the request was first sent, if it is repeated. If keys were forgotten since then, it is refused.
    pub first_sent: Option<Duration>,
    /// Number of the last message in the whole stream; 0: there has been none. Otherwise nothing is appended. Default: any.
    pub expect_last: Option<u64>,
    /// Idempotency key of the last message in the whole stream. Otherwise nothing is appended. Default: any.
    pub expect_last_key: Option<String>,
    /// Number of the newest message on the topics that match these patterns; 0: there is none. Otherwise nothing is
    /// appended. Patterns with wildcards go through all topics that begin like them. Default: any.
    pub expect_newest: Option<(Vec<Pattern>, u64)>,
    /// Only in a [bucket](crate::Bucket): the values end after this time, by the clock of the home. From 1 s up to the `max_age` of
    /// the bucket. Default: they have no age of their own.
    pub max_age: Option<Duration>,
    /// When a captured message was published.
    pub(crate) published_at: Option<Timestamp>,
    /// Whether a process appends to its own log.
    pub(crate) is_of_process: bool,
    /// Set by [`only_if_repeated`](Self::only_if_repeated).
    pub(crate) is_only_repetition: bool,
}

impl Append {
    /// Appends one message.
    pub fn new(draft: Draft, expect: Expect) -> Self {
        Self {
            messages: vec![(draft, expect)],
            key: None,
            first_sent: None,
            expect_last: None,
            expect_last_key: None,
            expect_newest: None,
            max_age: None,
            published_at: None,
            is_of_process: false,
            is_only_repetition: false,
        }
    }

    /// Adds the next message. Its condition also counts the messages before it.
    #[must_use]
    pub fn and(mut self, draft: Draft, expect: Expect) -> Self {
        self.messages.push((draft, expect));
        self
    }

    /// Sets the idempotency key.
    #[must_use]
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Lets the request append nothing: it gets the answer to an earlier request with its key, or
    /// [`NotRepeated`](crate::AppendError::NotRepeated). For a request that would be refused, but whose publisher must not
    /// take messages for missing that an earlier attempt has appended.
    #[doc(hidden)]
    pub fn only_if_repeated(&mut self) {
        self.is_only_repetition = true;
    }

    /// Makes the node that has accepted the request the originating node of the messages that state none. Readers could not
    /// tell it later: the stream writes the messages, and its home publishes them.
    pub(crate) fn name_originating_node(&mut self, accepted_by: &NodeId) {
        for (draft, _) in &mut self.messages {
            draft.originating_node.get_or_insert_with(|| accepted_by.clone());
        }
    }

    /// Adds [`ORIGIN_STATED`] to the messages that need it.
    pub(crate) fn mark_stated_origins(&mut self) {
        for (draft, _) in &mut self.messages {
            if draft.originating_node.is_some()
                && draft.event == DEFAULT_EVENT
                && draft.content_type == ContentType::Bytes
                && draft.headers.view().iter().all(|(name, _)| name == IDEMPOTENCY_KEY)
            {
                // Cannot fail: the header is valid, and at most a key is beside it.
                let _ = draft.headers.push(ORIGIN_STATED, "true");
            }
        }
    }

    /// Its key, if that is the `Nats-Msg-Id` of its first message.
    pub(crate) fn message_id(&self) -> Option<&str> {
        let ((first, _), key) = self.messages.first().zip(self.key.as_deref())?;
        message_id(first.headers.view()).filter(|id| *id == key)
    }

    pub(crate) fn request_key(&self) -> Option<String> {
        let (first, _) = self.messages.first()?;
        Some(request_key(first.topic.as_str(), self.key.as_ref()?))
    }
}

/// The `Nats-Msg-Id` of a message, unless it has another idempotency key.
pub(crate) fn message_id(headers: HeadersView<'_>) -> Option<&str> {
    let key = headers.idempotency_key()?;
    headers.values(NATS_MESSAGE_ID).find(|id| *id == key)
}

/// What identifies a request: its key counts for the topic of its first message, as for a publish.
pub(crate) fn request_key(topic: &str, key: &str) -> String {
    format!("{topic} {key}")
}

/// The version that a stored message carries.
pub(crate) fn version_of(envelope: &Envelope) -> u64 {
    let head = envelope.head();
    let version = head
        .headers()
        .values(STREAM_VERSION)
        .next()
        .and_then(|version| version.parse().ok());
    version.unwrap_or_default()
}
