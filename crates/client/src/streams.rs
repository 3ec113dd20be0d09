//! Streams: events that one node keeps and numbers, so that a program can append under a condition.

mod reading;

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use bellwether_message::{Draft, Pattern, Topic};
use bytes::Bytes;
use hyper::header::CONTENT_TYPE;
use serde::Deserialize;

pub use self::reading::{ReadStream, Removal, StreamItem, StreamMessage, StreamPage, StreamReader};
use crate::attempts::Attempts;
use crate::client::{Client, Retry};
use crate::draft_line::{NDJSON, write_event};
use crate::error::CallError;
use crate::publish::PublishError;
use crate::query::Path;

impl Client {
    /// A stream, whichever node keeps it.
    ///
    /// ```no_run
    /// use bellwether_client::{Client, Draft, Expect, Topic};
    ///
    /// # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let orders = client.stream("orders");
    /// let topic = Topic::new("orders:7")?;
    /// let placed = Draft::new(topic.clone(), "order_placed").json(r#"{"total":12}"#);
    /// let appended = orders.append(Expect::Version(0), &[placed]).await?;
    /// println!("number {}, version {}", appended.number, appended.version);
    /// # Ok(())
    /// # }
    /// ```
    pub fn stream(&self, name: impl Into<String>) -> StreamHandle {
        StreamHandle {
            client: self.clone(),
            name: name.into(),
        }
    }
}

/// A stream, by its name. Cheap to clone.
#[derive(Debug, Clone)]
pub struct StreamHandle {
    client: Client,
    name: String,
}

/// What must be true of a topic for events to be appended. As text, a number or `any`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expect {
    /// Nothing.
    Any,
    /// The topic has this version, which is the number of events that it has had: 0 for a new topic, and again after all
    /// of them were removed.
    Version(u64),
}

impl fmt::Display for Expect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str("any"),
            Self::Version(version) => version.fmt(f),
        }
    }
}

impl FromStr for Expect {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        match text {
            "any" => Ok(Self::Any),
            text => match text.parse() {
                Ok(version) => Ok(Self::Version(version)),
                Err(_) => Err("write the number of events that the topic has had, 0 for a new topic, or `any`"),
            },
        }
    }
}

/// Events that were appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Appended {
    /// Number of the last event in the stream. Events that were appended together have successive numbers.
    pub number: u64,
    /// Version of the topic after the last event.
    pub version: u64,
    /// Whether an earlier attempt with the same idempotency key had appended the events.
    #[serde(default)]
    pub duplicate: bool,
}

impl StreamHandle {
    /// Appends up to 1,000 events on one topic, all or none. Returns once they survive a power failure of the node.
    ///
    /// Never appends twice: if the connection is lost before the answer, the events are sent again, as by
    /// [`Client::publish`]. If the future is dropped, they may or may not be appended.
    ///
    /// # Errors
    /// [`AppendError`]
    pub async fn append(&self, expect: Expect, events: &[Draft]) -> Result<Appended, AppendError> {
        let topic = match events {
            [first, others @ ..] if others.iter().all(|event| event.topic == first.topic) => &first.topic,
            _ => return Err(AppendError::Topic),
        };
        let mut lines = Vec::new();
        for event in events {
            event.check(usize::MAX).map_err(PublishError::from)?;
            write_event(&mut lines, event);
        }
        let lines = Bytes::from(lines);
        let path = Path::new("/v1/append").segment(&self.name).segment(topic.as_str());
        let mut query = path.query();
        query.add("expect", &expect.to_string());
        let mut attempts = Attempts::begin(&self.client);
        loop {
            let request = attempts.request(&query).header(CONTENT_TYPE, NDJSON);
            let answer = self.client.call(request, lines.clone(), Duration::ZERO, Retry::Never);
            match answer.await {
                Ok(answer) => {
                    let appended = serde_json::from_slice(&answer.body);
                    return appended.map_err(|_| PublishError::from(self.client.unexpected_json()).into());
                }
                Err(CallError::WrongVersion { version, words }) => {
                    return Err(AppendError::WrongVersion { version, words });
                }
                Err(err) => attempts.next(err.into()).await?,
            }
        }
    }

    /// Selects messages to read: all from the first one on, unless the methods of [`ReadStream`] say otherwise.
    pub fn read(&self) -> ReadStream {
        ReadStream::new(self.client.clone(), self.name.clone())
    }

    /// Appends what `decide` returns for the events of a topic. If another program appends to the topic meanwhile, it
    /// reads the new events, and decides again. So the decision always rests on all events before. Returns `None` if
    /// there is nothing to append.
    ///
    /// ```no_run
    /// use bellwether_client::{Client, Draft, Topic};
    ///
    /// # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let topic = Topic::new("orders:7")?;
    /// let paid = Draft::new(topic.clone(), "order_paid").json("{}");
    /// let orders = client.stream("orders");
    /// let pay = orders.update(&topic, |events| match events.last() {
    ///     Some(last) if last.message.event == "order_placed" => vec![paid.clone()],
    ///     _ => Vec::new(),
    /// });
    /// match pay.await? {
    ///     Some(appended) => println!("paid, as number {}", appended.number),
    ///     None => println!("there is nothing to pay"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`AppendError`], except [`WrongVersion`](AppendError::WrongVersion).
    pub async fn update(
        &self,
        topic: &Topic,
        mut decide: impl FnMut(&[StreamMessage]) -> Vec<Draft>,
    ) -> Result<Option<Appended>, AppendError> {
        let mut read = self.read().patterns([Pattern::from(topic.clone())]);
        let mut events = Vec::new();
        loop {
            read.rest_of_topic(&mut events)
                .await
                .map_err(|source| PublishError::NotPublished { source })?;
            let decided = decide(&events);
            if decided.is_empty() {
                return Ok(None);
            }
            if decided.iter().any(|event| event.topic != *topic) {
                return Err(AppendError::Topic);
            }
            let version = events.last().map_or(0, |last| last.version);
            match self.append(Expect::Version(version), &decided).await {
                Err(AppendError::WrongVersion { version: present, .. }) => {
                    // All events were purged meanwhile, and versions begin with 1 again.
                    if present < version {
                        events.clear();
                    }
                }
                appended => return appended.map(Some),
            }
        }
    }
}

/// Why events were not appended.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AppendError {
    /// There are no events, or they are on several topics. Nothing was sent.
    #[error("append one or more events on the same topic")]
    Topic,
    /// The topic has another version than expected. Nothing was appended.
    #[error("{words}")]
    WrongVersion {
        /// The present version.
        version: u64,
        /// Message of the node.
        words: String,
    },
    /// The request failed; [`PublishError`] shows whether the events may be appended nevertheless.
    #[error(transparent)]
    Publish {
        /// The cause.
        #[from]
        source: PublishError,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_is_a_version_or_any() {
        for expect in [Expect::Any, Expect::Version(0), Expect::Version(17)] {
            assert_eq!(expect.to_string().parse(), Ok(expect));
        }
        assert!("-1".parse::<Expect>().unwrap_err().contains("0 for a new topic"));
    }
}
