//! Publishes one message with one request.

use std::borrow::Cow;
use std::fmt;
use std::num::NonZeroU16;

use bellwether_message::views::PeerOutcome;
use bellwether_message::{DEFAULT_EVENT, Draft, DraftError, HeadersView, Instance, MessageId, NodeId, Topic};
use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::assurance::Assurance;
use crate::attempts::Attempts;
use crate::client::{ALWAYS_READ_BYTES, Client, Retry};
use crate::draft_line::{NDJSON, write_line};
use crate::error::CallError;
use crate::query::{Path, Query};

/// Prefix of the HTTP headers that carry headers of the message.
const HEADER_PREFIX: &str = "bellwether-header-";

/// A message that was published.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Published {
    /// Id of the message.
    pub id: MessageId,
    /// Whether an earlier attempt with the same idempotency key had published the message.
    #[serde(default)]
    pub duplicate: bool,
    /// Number of peers that have confirmed the message.
    #[serde(default)]
    pub confirmed: usize,
    /// Number of peers that had to confirm it.
    #[serde(default)]
    pub required: usize,
    /// The outcome at each peer that wanted the message, if confirmations were requested.
    #[serde(default)]
    pub peers: Vec<PeerOutcome>,
    /// Boxed, to keep [`PublishError`] small.
    #[serde(default)]
    pub(crate) unreached: Option<Box<Unreached>>,
    /// Says why a message that looks like an alert, a metric or a health report has no effect. If all had to
    /// confirm, also that the topic has no subscriber.
    #[serde(default)]
    pub warning: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Unreached(Vec<NodeId>);

impl Published {
    /// A message of which the node has said nothing but its id.
    pub(crate) fn of(id: MessageId) -> Self {
        Self {
            id,
            duplicate: false,
            confirmed: 0,
            required: 0,
            peers: Vec::new(),
            unreached: None,
            warning: None,
        }
    }

    /// If all had to confirm: the members that the node does not reach. Their newest subscribers may lack the message.
    pub fn unreached(&self) -> &[NodeId] {
        self.unreached.as_ref().map_or(&[], |hosts| &hosts.0)
    }

    /// Whether as many peers as required have confirmed the message.
    pub fn is_confirmed(&self) -> bool {
        self.confirmed >= self.required
    }

    pub(crate) fn into_result(self) -> Result<Self, PublishError> {
        if self.is_confirmed() {
            Ok(self)
        } else {
            Err(PublishError::Unconfirmed { published: self })
        }
    }
}

impl fmt::Display for Published {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.id.fmt(f)
    }
}

/// A typed message. The node validates it against the schema of its type, fills in missing fields, and knows its topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypedDraft {
    /// Instance of the message type.
    pub instance: Instance,
    /// Event tag or name of the type: `node_health_updated` or `NodeHealth`.
    pub tag: String,
    /// Topic to publish to, if not the usual one of the type.
    pub topic: Option<Topic>,
    /// Id that related messages share.
    pub correlation_id: Option<String>,
    /// Id of the message that caused this one.
    pub causation_id: Option<String>,
    /// The fields of the message, as a JSON object.
    pub json: Bytes,
}

/// A typed message that was published.
#[derive(Debug)]
#[non_exhaustive]
pub struct PublishedTyped {
    /// The node's answer, with id, topic and the complete payload, as JSON.
    pub answer: Box<RawValue>,
    /// The outcome; the only error is [`PublishError::Unconfirmed`].
    pub published: Result<Published, PublishError>,
}

impl Client {
    /// Publishes a message, and returns its id once the node has accepted it.
    ///
    /// Never publishes twice. If the connection is lost before the answer, the message is sent again once the node is
    /// back, within [`Options::repeat_within`](crate::Options::repeat_within). The node recognizes it by its
    /// idempotency key. If the future is dropped, the message may or may not be published.
    ///
    /// ```no_run
    /// use bellwether_client::{Client, Draft, Instance, PublishError, Topic};
    ///
    /// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
    /// let client = Client::connect("http://127.0.0.1:7480").await?;
    /// let draft = Draft::new(Topic::new("system_alerts:critical")?, "critical_alert")
    ///     .json(r#"{"message":"disk full"}"#);
    /// match client.publish(Instance::Alerts, &draft).await {
    ///     Ok(id) => println!("published as {id}"),
    ///     Err(err @ PublishError::Ambiguous { .. }) => println!("published or not: {err}"),
    ///     Err(err) => println!("not published: {err}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`PublishError`], except [`Unconfirmed`](PublishError::Unconfirmed).
    pub async fn publish(&self, instance: Instance, draft: &Draft) -> Result<MessageId, PublishError> {
        let published = self.publish_assured(instance, draft, &Assurance::default()).await?;
        Ok(published.id)
    }

    /// [Publishes](Self::publish) a value as JSON. For headers and further fields, use [`Draft::json_of`].
    ///
    /// # Errors
    /// [`PublishError`], except [`Unconfirmed`](PublishError::Unconfirmed).
    pub async fn publish_json(
        &self,
        instance: Instance,
        topic: Topic,
        event: impl Into<Cow<'static, str>>,
        value: &(impl Serialize + ?Sized),
    ) -> Result<MessageId, PublishError> {
        let draft = Draft::new(topic, event).json_of(value)?;
        self.publish(instance, &draft).await
    }

    /// Publishes a message, and waits as the [`Assurance`] asks: for capacity before, for confirmations by peers after.
    ///
    /// ```no_run
    /// use bellwether_client::{Assurance, Client, Confirm, Draft, Instance, Topic};
    ///
    /// # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let draft = Draft::new(Topic::new("login:ok")?, "login").json(r#"{"user":"eve"}"#);
    /// let all = Assurance::default().confirm(Confirm::All);
    /// let published = client.publish_assured(Instance::Audit, &draft, &all).await?;
    /// for peer in &published.peers {
    ///     println!("{}: {}", peer.node, peer.outcome);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`PublishError`]. After [`Unconfirmed`](PublishError::Unconfirmed) the message is published all the same.
    pub async fn publish_assured(
        &self,
        instance: Instance,
        draft: &Draft,
        assurance: &Assurance,
    ) -> Result<Published, PublishError> {
        draft.check(usize::MAX)?;
        let Some(headers) = request_headers(draft.headers.view()).filter(|_| !draft.content_type.is_ndjson()) else {
            let answer = self.publish_as_line(instance, draft, Path::new("/v1/publish").query(), assurance);
            let published: Published = serde_json::from_slice(&answer.await?).map_err(|_| self.unexpected_json())?;
            return published.into_result();
        };
        let query = publish_url(instance, draft, assurance);
        let body = (draft.content_type.name(), Bytes::copy_from_slice(&draft.payload));
        let answer = self
            .publish_request(instance, &query, &headers, body, assurance)
            .await?;
        let published: Published = serde_json::from_slice(&answer).map_err(|_| self.unexpected_json())?;
        published.into_result()
    }

    /// Publishes a typed message, and returns the node's answer: the message as it was published.
    ///
    /// # Errors
    /// [`PublishError`], except [`Unconfirmed`](PublishError::Unconfirmed), which is returned beside the answer.
    pub async fn publish_typed(
        &self,
        draft: &TypedDraft,
        assurance: &Assurance,
    ) -> Result<PublishedTyped, PublishError> {
        let query = draft.url(assurance);
        let body = ("application/json", draft.json.clone());
        let answer = self
            .publish_request(draft.instance, &query, &[], body, assurance)
            .await?;
        let not_a_node = |_| self.unexpected_json();
        let published: Published = serde_json::from_slice(&answer).map_err(not_a_node)?;
        Ok(PublishedTyped {
            answer: serde_json::from_slice(&answer).map_err(not_a_node)?,
            published: published.into_result(),
        })
    }

    /// Publishes a message as a line of JSON, which can carry what HTTP headers cannot. Returns the line of the answer.
    pub(crate) async fn publish_as_line(
        &self,
        instance: Instance,
        draft: &Draft,
        mut query: Query,
        assurance: &Assurance,
    ) -> Result<Bytes, PublishError> {
        #[derive(Deserialize)]
        struct Refusal {
            reason: String,
            error: String,
        }

        assurance.add_to(&mut query);
        let mut line = Vec::new();
        write_line(&mut line, instance, draft);
        let body = (NDJSON, line.into());
        let answers = self.publish_request(instance, &query, &[], body, assurance).await?;
        let first = answers.split(|byte| *byte == b'\n').next().unwrap_or_default();
        match serde_json::from_slice(first) {
            Ok(Refusal { reason, error }) => Err(CallError::refused_line(&reason, &error).into()),
            Err(_) => Ok(answers.slice_ref(first)),
        }
    }

    /// Sends a request to publish a message, if need be several times, and returns the body of the answer.
    pub(crate) async fn publish_request(
        &self,
        instance: Instance,
        query: &Query,
        headers: &[(HeaderName, HeaderValue)],
        (content_type, body): (&str, Bytes),
        assurance: &Assurance,
    ) -> Result<Bytes, PublishError> {
        let mut attempts = Attempts::begin(self);
        loop {
            let mut request = attempts.request(query).header(CONTENT_TYPE, content_type.as_bytes());
            for (name, value) in headers {
                request = request.header(name, value);
            }
            let answer = self.call(request, body.clone(), assurance.extra_wait(), Retry::Never);
            let err = match answer.await {
                Ok(answer) => return Ok(answer.body),
                Err(err) => err,
            };
            let bytes = body.len();
            if attempts.is_first()
                && bytes > ALWAYS_READ_BYTES
                && matches!(err, CallError::Lost { .. })
                && let Some(limit) = self.payload_limit(instance).await.filter(|limit| bytes > *limit)
            {
                return Err(DraftError::PayloadTooLarge { bytes, limit }.into());
            }
            attempts.next(err.into()).await?;
        }
    }

    /// The largest payload that the node accepts; `None` if it cannot be asked.
    async fn payload_limit(&self, instance: Instance) -> Option<usize> {
        let all = self.instances().await.ok()?;
        let ours = all.into_iter().find(|info| info.instance == instance);
        ours.map(|info| info.max_payload_bytes)
    }
}

impl TypedDraft {
    /// A typed message without fields.
    pub fn new(instance: Instance, tag: impl Into<String>) -> Self {
        Self {
            instance,
            tag: tag.into(),
            topic: None,
            correlation_id: None,
            causation_id: None,
            json: Bytes::from_static(b"{}"),
        }
    }

    fn url(&self, assurance: &Assurance) -> Query {
        let path = Path::new(format!("/v1/messages/{}", self.instance)).segment(&self.tag);
        let mut query = path.query();
        query.add_given("topic", self.topic.as_ref().map(Topic::as_str));
        query.add_given("correlation_id", self.correlation_id.as_deref());
        query.add_given("causation_id", self.causation_id.as_deref());
        assurance.add_to(&mut query);
        query
    }
}

fn publish_url(instance: Instance, draft: &Draft, assurance: &Assurance) -> Query {
    let path = Path::new(format!("/v1/publish/{instance}")).segment(draft.topic.as_str());
    let mut query = path.query();
    query.add_given("event", Some(&*draft.event).filter(|event| *event != DEFAULT_EVENT));
    query.add_given("originating_node", draft.originating_node.as_ref().map(NodeId::as_str));
    query.add_given("correlation_id", draft.correlation_id.as_deref());
    query.add_given("causation_id", draft.causation_id.as_deref());
    query.add_given("reply_to", draft.reply_to.as_deref());
    let version = NonZeroU16::new(draft.schema_version);
    query.add_given("schema_version", version.map(|version| version.to_string()).as_deref());
    assurance.add_to(&mut query);
    query
}

/// The headers of a message as HTTP headers. `None` if one of them would not arrive unchanged: HTTP has no upper case
/// in names, and no spaces at the ends of values.
fn request_headers(headers: HeadersView<'_>) -> Option<Vec<(HeaderName, HeaderValue)>> {
    let each = headers.iter().map(|(name, value)| {
        let is_unchanged = !name.bytes().any(|byte| byte.is_ascii_uppercase()) && value.trim() == value;
        let name = HeaderName::try_from(format!("{HEADER_PREFIX}{name}")).ok()?;
        Some((name, HeaderValue::from_bytes(value.as_bytes()).ok()?)).filter(|_| is_unchanged)
    });
    each.collect()
}

/// Why a message was not published, or not confirmed as requested.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PublishError {
    /// The draft is invalid or too large; nothing was published.
    #[error(transparent)]
    Draft {
        /// The problem with it.
        #[from]
        source: DraftError,
    },
    /// The message was certainly not published: the node could not be reached, or refused it.
    #[error(transparent)]
    NotPublished {
        /// The cause.
        source: CallError,
    },
    /// The message may or may not be published: the connection was lost before the node answered, and it did not come
    /// back in time or did not know. Publishing it again may publish it twice.
    #[error(transparent)]
    Ambiguous {
        /// How the connection was lost.
        source: CallError,
    },
    /// The message is published, but fewer peers than required have confirmed it in time.
    #[error(
        "{} is published, but {} of the {} peers that were to confirm it have ({})",
        published.id, published.confirmed, published.required, outcomes(&published.peers)
    )]
    Unconfirmed {
        /// The published message, with the outcome at each peer.
        published: Published,
    },
}

impl From<CallError> for PublishError {
    fn from(source: CallError) -> Self {
        match source.is_done() {
            Some(_) => Self::NotPublished { source },
            None => Self::Ambiguous { source },
        }
    }
}

impl PublishError {
    /// The failed request, if the message failed because of one.
    pub fn call(&self) -> Option<&CallError> {
        match self {
            Self::NotPublished { source } | Self::Ambiguous { source } => Some(source),
            _ => None,
        }
    }

    /// Whether the node is gone or stopping. Further messages fail, too, until it is back.
    pub fn may_heal(&self) -> bool {
        self.call().is_some_and(CallError::may_heal)
    }
}

fn outcomes(peers: &[PeerOutcome]) -> String {
    let peer = |peer: &PeerOutcome| format!("{}: {}", peer.node, peer.outcome.escape_debug());
    peers.iter().map(peer).collect::<Vec<_>>().join(", ")
}
