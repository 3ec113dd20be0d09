//! Received messages, and the replies to them.

use std::fmt;

use bellwether_message::{ContentType, Draft, Headers, Instance, MessageId, NodeId, Timestamp, Topic};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Bus, Error, Received};

/// The beginnings of the topics in `events` that take replies, for our clients and for NATS clients.
const INBOXES: [&str; 2] = ["_inbox:", "$nats:_INBOX:"];

/// Header by which a request asks to be told of a failure. Other askers would take the reason for the answer. With the value `true`, each
/// command of `bellwether reply` that fails is reported, too.
pub const REPORT_FAILURE: &str = "Report-Failure";
/// Event tag of the reply that tells of a failure. Its payload is the reason.
pub const FAILED_EVENT: &str = "reply_failed";
/// The beginning of the reason if the node refuses a reply, such as one that is too large.
pub const UNPUBLISHED_REPLY: &str = "the reply was not published";
pub(crate) const REPLY_EVENT: &str = "reply";

/// Takes or reads a payload. After an error, the payload is still there.
pub(crate) type Parse<T> = fn(&mut Vec<u8>) -> Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// A message with its parsed payload.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Message<T> {
    /// The payload.
    pub payload: T,
    /// The topic on which it was published.
    pub topic: Topic,
    /// The node where the event has happened, according to the publisher.
    pub originating_node: NodeId,
    /// The node that has published it.
    pub reporting_node: NodeId,
    /// Unique in the mesh.
    pub id: MessageId,
    /// The event tag, which names its type. Unless a [draft](Bus::publish_draft) names another, it is `message`.
    pub event: String,
    /// The headers of the publisher. `Bellwether-User` names the user of a web page.
    pub headers: Headers,
    /// When it was published, by the clock of the reporting node.
    pub timestamp: Timestamp,
    /// The content type that the publisher has given the payload.
    pub content_type: ContentType,
    /// An id that related messages share. A reply has that of its request.
    pub correlation_id: Option<String>,
    reply_to: Option<(String, Bus)>,
}

impl<T> Message<T> {
    /// Whether its publisher waits for a reply.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(message: Message<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// if message.is_request() {
    ///     message.reply_text("done").await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn is_request(&self) -> bool {
        self.reply_to.is_some()
    }

    /// Answers a request with a value as JSON. It does nothing if the message is no request. It fails if the reply address is no
    /// inbox, so that a request cannot make this program publish elsewhere. If the node refuses the reply, as when it is too large, the
    /// asker [is told why](Self::reply_failed).
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(request: Message<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// request.reply(&995).await?;
    /// # Ok(()) }
    /// ```
    pub async fn reply(&self, value: &(impl Serialize + ?Sized)) -> Result<(), Error> {
        let json = serde_json::to_vec(value).map_err(Error::not_json)?;
        self.reply_with(REPLY_EVENT, ContentType::Json, json).await
    }

    /// [Replies](Self::reply) with plain text.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(request: Message<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// request.reply_text(request.payload.to_uppercase()).await?;
    /// # Ok(()) }
    /// ```
    pub async fn reply_text(&self, text: impl Into<String>) -> Result<(), Error> {
        self.reply_with(REPLY_EVENT, ContentType::Text, text.into().into())
            .await
    }

    /// [Replies](Self::reply) with bytes.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(request: Message<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// request.reply_bytes([0xca, 0xfe]).await?;
    /// # Ok(()) }
    /// ```
    pub async fn reply_bytes(&self, bytes: impl Into<Vec<u8>>) -> Result<(), Error> {
        self.reply_with(REPLY_EVENT, ContentType::Bytes, bytes.into()).await
    }

    /// Tells the asker that its request has failed, so that it need not wait for its time limit. A bus gets
    /// [`Error::ResponderFailed`], and `bellwether request` prints the reason. An asker that has not sent the header
    /// `Report-Failure` gets nothing.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(request: Message<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// match request.payload.parse::<u32>() {
    ///     Ok(number) => request.reply(&number.count_ones()).await?,
    ///     Err(err) => request.reply_failed(err).await?,
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn reply_failed(&self, reason: impl fmt::Display) -> Result<(), Error> {
        if !self.wants_failures() {
            return Ok(());
        }
        let reason = reason.to_string().into();
        self.reply_with(FAILED_EVENT, ContentType::Text, reason).await
    }

    /// HTTP turns the name of a header into lower case.
    fn wants_failures(&self) -> bool {
        self.headers.view().values(REPORT_FAILURE).next().is_some()
    }

    async fn reply_with(&self, event: &'static str, content_type: ContentType, payload: Vec<u8>) -> Result<(), Error> {
        let Some((reply, (_, bus))) = self
            .reply_draft(event, content_type, payload)?
            .zip(self.reply_to.as_ref())
        else {
            return Ok(());
        };
        let sent = bus.send(Instance::Events, reply).await;
        if let Err(refusal @ Error::Failed(_)) = &sent
            && self.wants_failures()
            && self.headers.view().user().is_none()
        {
            let reason = format!("{UNPUBLISHED_REPLY}: {refusal}").into();
            if let Some(notice) = self.reply_draft(FAILED_EVENT, ContentType::Text, reason)? {
                // The program learns of the first failure.
                let _ = bus.send(Instance::Events, notice).await;
            }
        }
        sent.map(drop)
    }

    /// The reply, which belongs into `events`. `None` if the message is no request.
    pub(crate) fn reply_draft(
        &self,
        event: &'static str,
        content_type: ContentType,
        payload: Vec<u8>,
    ) -> Result<Option<Draft>, Error> {
        let Some((address, _)) = &self.reply_to else {
            return Ok(None);
        };
        let topic = (address.strip_prefix("events/"))
            .filter(|topic| INBOXES.iter().any(|inbox| topic.starts_with(inbox)))
            .and_then(|topic| Topic::new(topic).ok());
        let refusal = || format!("the reply address {address:?} is no inbox, such as \"events/_inbox:NAME\"");
        let mut reply = Draft::new(topic.ok_or_else(|| Error::failed(refusal()))?, event);
        (reply.correlation_id, reply.causation_id) = (self.correlation_id.clone(), Some(self.id.to_string()));
        Ok(Some(reply.payload(content_type, payload)))
    }

    pub(crate) fn parse(mut received: Received, bus: &Bus, parse: Parse<T>) -> Result<Self, Error> {
        let mut bytes = std::mem::take(&mut received.draft.payload);
        match parse(&mut bytes) {
            Ok(payload) => Ok(Self::new(received, bus, payload)),
            Err(cause) => {
                let message = Box::new(Message::new(received, bus, bytes));
                Err(Error::Unparsed { message, cause })
            }
        }
    }

    fn new(Received { id, timestamp, draft }: Received, bus: &Bus, payload: T) -> Self {
        Self {
            payload,
            timestamp,
            content_type: draft.content_type,
            topic: draft.topic,
            originating_node: draft.originating_node.unwrap_or_else(|| id.node.clone()),
            reporting_node: id.node.clone(),
            id,
            event: draft.event.into_owned(),
            headers: draft.headers,
            correlation_id: draft.correlation_id,
            reply_to: draft.reply_to.map(|address| (address, bus.clone())),
        }
    }
}

pub(crate) fn as_json<T: DeserializeOwned>() -> Parse<T> {
    |bytes| Ok(serde_json::from_slice(bytes)?)
}

pub(crate) const AS_TEXT: Parse<String> = |bytes| {
    String::from_utf8(std::mem::take(bytes)).map_err(|err| {
        let cause = err.utf8_error();
        *bytes = err.into_bytes();
        cause.into()
    })
};
pub(crate) const AS_BYTES: Parse<Vec<u8>> = |bytes| Ok(std::mem::take(bytes));
