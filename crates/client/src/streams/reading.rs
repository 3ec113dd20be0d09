//! Reads a stream, in pages or as it grows.

use std::fmt;
use std::future::poll_fn;
use std::task::{Context, Poll, ready};

use bellwether_message::Pattern;
use bytes::Bytes;
use hyper::Request;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::client::Client;
use crate::enclosed::Enclosed;
use crate::error::CallError;
use crate::event_stream::EventStream;
use crate::lasting_stream::{Change, LastingStream};
use crate::message::Message;
use crate::query::{Path, Query};

/// How nodes begin a message of a stream. Everything else is a notice.
const MESSAGE: &[u8] = b"{\"number\":";

/// Selects messages of a stream. [`next_page`](Self::next_page) reads what is there, [`follow`](Self::follow) also
/// waits for new messages.
#[derive(Debug, Clone)]
#[must_use = "nothing is read before `next_page` or `follow`"]
pub struct ReadStream {
    client: Client,
    name: String,
    patterns: Vec<Pattern>,
    after: u64,
    /// As the node has sent it with the number `after`.
    lineage: Option<String>,
    last_per_topic: bool,
    is_stale: bool,
    max: Option<u32>,
}

/// A message of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamMessage {
    /// Number in the stream.
    pub number: u64,
    /// Place among the messages of its topic: 1, 2, 3, …
    pub version: u64,
    /// The message.
    pub message: Message,
}

/// Messages that were read together.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamPage {
    /// The messages, in the order of their numbers. There may be none although others follow.
    pub messages: Vec<StreamMessage>,
    /// Everything selected up to this number was read.
    pub through: u64,
    /// Whether the stream has no further message at present.
    pub is_end: bool,
    /// Messages up to `through` that are missing, because they were removed.
    pub removed: Option<Removal>,
    /// The number of the last message, if the read has begun after a higher one. That may be of another stream.
    pub beyond_end: Option<u64>,
    /// To be kept with the position, for [`ReadStream::resume_after`].
    pub lineage: Option<String>,
}

/// Messages that a reader has passed over, because they were removed before it came to them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Removal {
    /// No message before this number is meant.
    pub first: u64,
    /// No message after this number is meant. Those in between that are still there are read as usual.
    pub last: u64,
    /// Whether all were only replaced by newer messages on their topics.
    #[serde(rename = "replaced")]
    pub is_replaced: bool,
    /// The first and the last number of messages among them that nobody has removed: the disk has damaged them, and no
    /// copy has them. They may be of other topics.
    #[serde(default)]
    pub damaged: Option<(u64, u64)>,
}

/// What a reader finds in a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::large_enum_variant, reason = "nearly all items are messages")]
pub enum StreamItem {
    /// The next message.
    Message(StreamMessage),
    /// Messages were removed before the reader came to them.
    Removed(Removal),
    /// The stream ends before the number after which the reader has begun, so that number may be of another stream.
    /// Messages up to it are left out.
    BeyondEnd {
        /// Number of the last message.
        last: u64,
    },
    /// The node reaches no other node, or too few voters of the stream: messages appended elsewhere follow only when it is
    /// back.
    CutOff {
        /// True when it is back.
        is_over: bool,
    },
}

impl ReadStream {
    pub(super) fn new(client: Client, name: String) -> Self {
        Self {
            client,
            name,
            patterns: Vec::new(),
            after: 0,
            lineage: None,
            last_per_topic: false,
            is_stale: false,
            max: None,
        }
    }

    /// Reads only topics that match one of these patterns. Default: all.
    pub fn patterns(mut self, patterns: impl IntoIterator<Item = Pattern>) -> Self {
        self.patterns = patterns.into_iter().collect();
        self
    }

    /// Begins after the message with this number. Default: 0, with the first one.
    pub fn after(mut self, number: u64) -> Self {
        (self.after, self.lineage) = (number, None);
        self
    }

    /// Like [`after`](Self::after), with the [lineage](StreamPage::lineage) that came with the number. If the stream has
    /// given that number again, because it was created again or set back to a backup, reading fails with the reason
    /// `other_lineage`.
    pub fn resume_after(mut self, number: u64, lineage: impl Into<String>) -> Self {
        (self.after, self.lineage) = (number, Some(lineage.into()));
        self
    }

    /// Reads only the newest message of each topic. [`follow`](Self::follow) then returns all later ones; after a lost
    /// connection, only the newest that were missed on each topic.
    pub fn last_per_topic(mut self) -> Self {
        self.last_per_topic = true;
        self
    }

    /// Takes what the home has, also without a majority of the stream's voters. Later messages may exist then.
    pub fn stale(mut self) -> Self {
        self.is_stale = true;
        self
    }

    /// Limits the number of messages in a page. Default: 1,000, which is the maximum.
    pub fn max(mut self, messages: u32) -> Self {
        self.max = Some(messages);
        self
    }

    /// Reads the next messages, without waiting for new ones. The next call continues after them.
    ///
    /// ```no_run
    /// use bellwether_client::{Client, Pattern};
    ///
    /// # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut read = client.stream("orders").read().patterns([Pattern::new("orders:7")?]);
    /// loop {
    ///     let page = read.next_page().await?;
    ///     for event in &page.messages {
    ///         println!("{}: {}", event.number, event.message.event);
    ///     }
    ///     if page.is_end {
    ///         break;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`CallError`] if the request fails. The next call reads the same messages.
    pub async fn next_page(&mut self) -> Result<StreamPage, CallError> {
        let mut query = self.query("json");
        query.add_given("max", self.max.map(|max| max.to_string()).as_deref());
        let body = self.client.get_bytes(&query).await?;
        let page = parse_page(&body).map_err(|_| self.client.unexpected_json())?;
        self.after = page.through;
        self.lineage.clone_from(&page.lineage);
        Ok(page)
    }

    /// Reads the messages, and then waits for new ones.
    ///
    /// ```no_run
    /// # async fn run(client: bellwether_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut orders = client.stream("orders").read().after(4711).follow().await?;
    /// while let Some(event) = orders.next().await {
    ///     let event = event?;
    ///     println!("{}: {}", event.number, event.message.topic);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`CallError`] if the first attempt fails; it is not repeated.
    pub async fn follow(self) -> Result<StreamReader, CallError> {
        let stream = connect(self.clone()).await?;
        Ok(StreamReader {
            read: self,
            stream: LastingStream::new(stream),
            is_cut_off: false,
        })
    }

    /// Adds the messages after the last one that was read. All are on one topic, and each has the next version. If
    /// versions begin again, the earlier messages were purged.
    pub(super) async fn rest_of_topic(&mut self, events: &mut Vec<StreamMessage>) -> Result<(), CallError> {
        loop {
            let page = self.next_page().await?;
            for event in page.messages {
                if events.last().is_some_and(|last| event.version <= last.version) {
                    events.clear();
                }
                events.push(event);
            }
            if page.is_end {
                return Ok(());
            }
        }
    }

    fn query(&self, format: &str) -> Query {
        let mut query = Path::new("/v1/streams").segment(&self.name).segment("messages").query();
        query.add("format", format);
        for pattern in &self.patterns {
            query.add("pattern", pattern.as_str());
        }
        query.add("after", &self.after.to_string());
        query.add_given("lineage", self.lineage.as_deref());
        query.add_given("last_per_topic", self.last_per_topic.then_some("true"));
        query.add_given("stale", self.is_stale.then_some("true"));
        query
    }
}

async fn connect(read: ReadStream) -> Result<EventStream, CallError> {
    EventStream::open(&read.client, Request::get(read.query("sse").as_str())).await
}

/// Reads a stream, and waits for new messages.
///
/// When the connection breaks or the node restarts, it reconnects, with delays from 200 ms to 5 s and no limit on
/// attempts, and continues after the last message that it has returned. Unread messages wait at the node, on its disk.
#[must_use = "nothing is received unless it is polled"]
pub struct StreamReader {
    /// Selects the messages after the last one that was returned.
    read: ReadStream,
    stream: LastingStream,
    /// Whether the node has last said that it is cut off.
    is_cut_off: bool,
}

impl StreamReader {
    /// The next message; `None` after the end. Passes over messages that are removed: [`next_item`](Self::next_item) also
    /// tells of these. Cancel safe.
    ///
    /// # Errors
    /// [`CallError`], once, as the last item: the stream was deleted or set back, or the node no longer serves this client.
    pub async fn next(&mut self) -> Option<Result<StreamMessage, CallError>> {
        loop {
            if let Some(message) = message_in(self.next_item().await?) {
                return Some(message);
            }
        }
    }

    /// The next message, or a notice about messages that the reader does not get; `None` after the end. Cancel safe.
    ///
    /// # Errors
    /// As for [`next`](Self::next).
    pub async fn next_item(&mut self) -> Option<Result<StreamItem, CallError>> {
        poll_fn(|context| self.poll_item(context)).await
    }

    /// A message that was received already, if there is one: for programs that write out everything they have before
    /// they wait.
    ///
    /// # Errors
    /// As for [`next`](Self::next).
    pub fn received(&mut self) -> Option<Result<StreamMessage, CallError>> {
        std::iter::from_fn(|| self.received_item()).find_map(message_in)
    }

    /// Like [`received`](Self::received), also with notices.
    ///
    /// # Errors
    /// As for [`next`](Self::next).
    pub fn received_item(&mut self) -> Option<Result<StreamItem, CallError>> {
        while let Some(event) = self.stream.received() {
            if let Some(item) = self.on_json(&event.data) {
                return Some(item);
            }
        }
        None
    }

    /// The lineage of the last message, to be kept with its number for [`ReadStream::resume_after`].
    pub fn lineage(&self) -> Option<&str> {
        self.read.lineage.as_deref()
    }

    pub(crate) fn poll_item(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<StreamItem, CallError>>> {
        loop {
            if let Some(item) = self.received_item() {
                return Poll::Ready(Some(item));
            }
            let change = self.stream.poll(context, || Box::pin(connect(self.read.clone())));
            match ready!(change) {
                None => return Poll::Ready(None),
                Some(Change::Received | Change::Lost(_) | Change::Reconnected { .. }) => {}
                Some(Change::Failed(err) | Change::NotResumed(err)) => return Poll::Ready(Some(Err(err))),
            }
        }
    }

    /// Returns nothing for items that only confirm that the stream is open.
    fn on_json(&mut self, json: &Bytes) -> Option<Result<StreamItem, CallError>> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Notice {
            Error { error: String, reason: String },
            Removed { removed: Removal },
            BeyondEnd { beyond_end: End },
            Following { following: Following },
        }
        #[derive(Deserialize)]
        struct Following {
            #[serde(default)]
            cut_off: bool,
        }

        let err = match json.starts_with(MESSAGE) {
            true => match parse_message(json) {
                Ok((message, lineage)) => {
                    self.read.after = message.number;
                    self.read.lineage = lineage;
                    self.stream.on_progress();
                    return Some(Ok(StreamItem::Message(message)));
                }
                Err(_) => self.read.client.unexpected_json(),
            },
            false => match serde_json::from_slice(json).ok()? {
                Notice::Error { error, reason } => CallError::refused_line(&reason, &error),
                Notice::Removed { removed } => return Some(Ok(StreamItem::Removed(removed))),
                Notice::BeyondEnd { beyond_end } => return Some(Ok(StreamItem::BeyondEnd { last: beyond_end.last })),
                Notice::Following {
                    following: Following { cut_off },
                } => {
                    let has_changed = std::mem::replace(&mut self.is_cut_off, cut_off) != cut_off;
                    return has_changed.then_some(Ok(StreamItem::CutOff { is_over: !cut_off }));
                }
            },
        };
        if self.read.client.may_resume_after(&err) {
            return None;
        }
        self.stream.end();
        Some(Err(err))
    }
}

impl fmt::Debug for StreamReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamReader")
            .field("read", &self.read)
            .finish_non_exhaustive()
    }
}

/// The message in an item, or the error.
fn message_in(item: Result<StreamItem, CallError>) -> Option<Result<StreamMessage, CallError>> {
    match item {
        Ok(StreamItem::Message(message)) => Some(Ok(message)),
        Ok(_) => None,
        Err(err) => Some(Err(err)),
    }
}

/// The end of a stream as nodes write it.
#[derive(Deserialize)]
struct End {
    last: u64,
}

/// A message of a page as nodes write it.
#[derive(Deserialize)]
struct JsonItem<'a> {
    number: u64,
    version: u64,
    #[serde(borrow)]
    message: &'a RawValue,
}

impl JsonItem<'_> {
    /// Parses the message, which keeps its part of `json`.
    fn parse(self, json: &Bytes) -> Result<StreamMessage, serde_json::Error> {
        Ok(StreamMessage {
            number: self.number,
            version: self.version,
            message: Message::from_json(&json.slice_ref(self.message.get().as_bytes()))?,
        })
    }
}

/// Parses a message of an endless stream. Also returns the lineage.
fn parse_message(json: &Bytes) -> Result<(StreamMessage, Option<String>), serde_json::Error> {
    #[derive(Deserialize)]
    struct Fields {
        number: u64,
        version: u64,
        lineage: Option<String>,
    }

    let enclosed = Enclosed::find(json)?;
    let fields: Fields = enclosed.other_fields()?;
    let message = StreamMessage {
        number: fields.number,
        version: fields.version,
        message: enclosed.message,
    };
    Ok((message, fields.lineage))
}

fn parse_page(json: &Bytes) -> Result<StreamPage, serde_json::Error> {
    #[derive(Deserialize)]
    struct JsonPage<'a> {
        #[serde(borrow)]
        messages: Vec<JsonItem<'a>>,
        through: u64,
        end: bool,
        removed: Option<Removal>,
        beyond_end: Option<End>,
        lineage: Option<String>,
    }

    let page: JsonPage<'_> = serde_json::from_slice(json)?;
    let messages = page.messages.into_iter().map(|item| item.parse(json));
    Ok(StreamPage {
        messages: messages.collect::<Result<_, _>>()?,
        through: page.through,
        is_end: page.end,
        removed: page.removed,
        beyond_end: page.beyond_end.map(|end| end.last),
        lineage: page.lineage,
    })
}
