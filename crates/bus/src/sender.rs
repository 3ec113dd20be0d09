//! Publishes many messages without waiting for the answer to each.

use std::fmt;
use std::sync::Arc;

use bellwether_message::socket::blank_draft;
use bellwether_message::{ContentType, Draft, Instance};
use serde::Serialize;

use crate::bus::topic;
use crate::message::REPLY_EVENT;
use crate::{Bus, Error, Failures, Flow, Message};

/// Publishes a flood of messages, in order. [`Bus::sender`] makes one.
///
/// Its methods wait only for room: while subscribers, streams or the node are behind, or at the client's rate limit. Only after
/// [`flush`](Self::flush) does the node have all messages. So call that, or [`Bus::close`], before the program exits.
///
/// A message that fails does not stop later ones. The next call reports it as [`Error::NotSent`], and has sent its own
/// message all the same.
#[must_use = "it sends nothing by itself"]
pub struct Sender {
    bus: Bus,
    flow: Box<dyn Flow>,
    failures: Arc<Failures>,
    /// The last message. The next one uses its memory, and often its topic.
    draft: Draft,
}

impl Sender {
    pub(crate) fn new(bus: Bus, flow: Box<dyn Flow>, failures: Arc<Failures>) -> Self {
        Self {
            bus,
            flow,
            failures,
            draft: blank_draft(),
        }
    }

    /// Sends a value as JSON. If the future is dropped, the message may or may not be published.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(mut out: Sender) -> Result<(), Box<dyn std::error::Error>> {
    /// out.send("orders:new", &[7, 995]).await?;
    /// # Ok(()) }
    /// ```
    pub async fn send(&mut self, topic: &str, value: &(impl Serialize + ?Sized)) -> Result<(), Error> {
        let payload = self.begin(topic, ContentType::Json)?;
        serde_json::to_writer(payload, value).map_err(Error::not_json)?;
        self.send_begun().await
    }

    /// Sends plain text.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(mut out: Sender) -> Result<(), Box<dyn std::error::Error>> {
    /// out.send_text("clicks", "/shop/7").await?;
    /// # Ok(()) }
    /// ```
    pub async fn send_text(&mut self, topic: &str, text: impl AsRef<str>) -> Result<(), Error> {
        let payload = self.begin(topic, ContentType::Text)?;
        payload.extend_from_slice(text.as_ref().as_bytes());
        self.send_begun().await
    }

    /// Sends bytes.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(mut out: Sender) -> Result<(), Box<dyn std::error::Error>> {
    /// out.send_bytes("samples", [0xca, 0xfe]).await?;
    /// # Ok(()) }
    /// ```
    pub async fn send_bytes(&mut self, topic: &str, bytes: impl AsRef<[u8]>) -> Result<(), Error> {
        let payload = self.begin(topic, ContentType::Bytes)?;
        payload.extend_from_slice(bytes.as_ref());
        self.send_begun().await
    }

    /// Sends a message with an event tag, headers or further fields, as [`Bus::publish_draft`] does.
    ///
    /// ```no_run
    /// # use bellwether_bus::*; use bellwether_message::{Draft, Topic};
    /// # async fn run(mut out: Sender) -> Result<(), Box<dyn std::error::Error>> {
    /// out.send_draft(&Draft::new(Topic::new("orders:new")?, "order_placed").json_of(&7)?).await?;
    /// # Ok(()) }
    /// ```
    pub async fn send_draft(&mut self, draft: &Draft) -> Result<(), Error> {
        self.way().send(None, draft).await
    }

    /// [Answers a request](Message::reply) with a value as JSON. A responder that answers so takes its next request at once.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(mut out: Sender, mut requests: Subscription<Message<u32>>) -> Result<(), Box<dyn std::error::Error>> {
    /// while let Some(request) = requests.next().await.transpose()? {
    ///     out.reply(&request, &(2 * request.payload)).await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn reply<T>(&mut self, request: &Message<T>, value: &(impl Serialize + ?Sized)) -> Result<(), Error> {
        let json = serde_json::to_vec(value).map_err(Error::not_json)?;
        self.send_reply(request.reply_draft(REPLY_EVENT, ContentType::Json, json)?)
            .await
    }

    /// [Replies](Self::reply) with plain text.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(mut out: Sender, request: Message<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// out.reply_text(&request, "pong").await?;
    /// # Ok(()) }
    /// ```
    pub async fn reply_text<T>(&mut self, request: &Message<T>, text: impl Into<String>) -> Result<(), Error> {
        let text = text.into().into();
        self.send_reply(request.reply_draft(REPLY_EVENT, ContentType::Text, text)?)
            .await
    }

    /// [Replies](Self::reply) with bytes.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(mut out: Sender, request: Message<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// out.reply_bytes(&request, [0xca, 0xfe]).await?;
    /// # Ok(()) }
    /// ```
    pub async fn reply_bytes<T>(&mut self, request: &Message<T>, bytes: impl Into<Vec<u8>>) -> Result<(), Error> {
        self.send_reply(request.reply_draft(REPLY_EVENT, ContentType::Bytes, bytes.into())?)
            .await
    }

    /// Waits until the node has all messages, as after a [`publish`](Bus::publish) of each. Cancel safe.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(mut out: Sender) {
    /// if let Err(Error::NotSent { refused, uncertain, first }) = out.flush().await {
    ///     eprintln!("{refused} are not published, and {uncertain} may not be: {first}");
    /// }
    /// # }
    /// ```
    pub async fn flush(&mut self) -> Result<(), Error> {
        self.flow.flush().await;
        self.failures.report()
    }

    /// Begins the next message, and returns its empty payload.
    fn begin(&mut self, text: &str, content_type: ContentType) -> Result<&mut Vec<u8>, Error> {
        if self.draft.topic.as_str() != text {
            self.draft.topic = topic(text)?;
        }
        self.draft.content_type = content_type;
        self.draft.payload.clear();
        Ok(&mut self.draft.payload)
    }

    async fn send_begun(&mut self) -> Result<(), Error> {
        let way = Way {
            bus: &self.bus,
            flow: &mut *self.flow,
            failures: &self.failures,
        };
        way.send(None, &self.draft).await
    }

    async fn send_reply(&mut self, reply: Option<Draft>) -> Result<(), Error> {
        match reply {
            Some(reply) => self.way().send(Some(Instance::Events), &reply).await,
            None => Ok(()),
        }
    }

    fn way(&mut self) -> Way<'_> {
        Way {
            bus: &self.bus,
            flow: &mut *self.flow,
            failures: &self.failures,
        }
    }
}

/// All of a sender but its draft.
struct Way<'a> {
    bus: &'a Bus,
    flow: &'a mut dyn Flow,
    failures: &'a Failures,
}

impl Way<'_> {
    /// Without an instance, it sends in that of the bus.
    async fn send(self, instance: Option<Instance>, draft: &Draft) -> Result<(), Error> {
        // A loop of sends must leave time to the task that writes them, which may share its thread.
        tokio::task::coop::consume_budget().await;
        let instance = instance.unwrap_or(self.bus.instance());
        // A failure of this message is left to the next call, as a client has to leave it.
        let earlier = self.failures.has_any();
        let _under_way = self.bus.admit(instance, draft)?;
        if !self.flow.try_send(instance, draft) {
            self.flow.send(instance, draft).await;
        }
        match earlier {
            true => self.failures.report(),
            false => Ok(()),
        }
    }
}

impl fmt::Debug for Sender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Sender").field(&self.bus).finish_non_exhaustive()
    }
}
