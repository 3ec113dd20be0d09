//! Frames of serializer V2: parses frames from clients without copying, and writes frames to clients.
//!
//! A text frame is a JSON array `[join_ref, ref, topic, event, payload]`; the refs are strings or null. A binary frame
//! consists of its kind, the length of each text in one byte, the texts, and the raw payload:
//!
//! ```text
//! 0 push, from a client   0 ‖ len join_ref ‖ len ref ‖ len topic ‖ len event ‖ join_ref ‖ ref ‖ topic ‖ event ‖ data
//! 0 push, to a client     0 ‖ len join_ref ‖ len topic ‖ len event ‖ join_ref ‖ topic ‖ event ‖ data
//! ```
//!
//! Kinds 1 (reply) and 2 (broadcast) are never sent. Our replies are JSON. Pushes carry the join's ref, so a client
//! that has joined again drops late ones; broadcasts have no such ref.

use std::borrow::Cow;
use std::fmt;

use bellwether_delivery::{Message, Reason, Refusal};
use bellwether_text::without_middle;
use serde::de::{Error, IgnoredAny, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

/// Maximum length of a ref, topic or event: a binary frame has one byte for it.
const MAX_TEXT_BYTES: usize = 255;
/// The only kind of binary frame, in both directions.
const PUSH: u8 = 0;

/// A frame from a client. Each text has at most [`MAX_TEXT_BYTES`]; the caller limits the size of the frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClientFrame<'a> {
    /// The ref of the join that opened the channel. An empty text in a binary frame means `None`.
    pub(crate) join_ref: Option<Cow<'a, str>>,
    /// The ref that the answer repeats. An empty text in a binary frame means `None`.
    pub(crate) reference: Option<Cow<'a, str>>,
    /// The channel's topic, or `phoenix` for heartbeats.
    pub(crate) topic: Cow<'a, str>,
    /// A command such as `phx_join`, or the event to publish.
    pub(crate) event: Cow<'a, str>,
    /// The parameters or the message.
    pub(crate) payload: Payload<'a>,
}

/// The payload of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Payload<'a> {
    /// Any valid JSON value, as the client wrote it.
    Json(&'a str),
    /// The payload of a binary frame.
    Bytes(&'a [u8]),
}

impl<'a> ClientFrame<'a> {
    /// Parses a text frame. Elements after the fifth are ignored.
    pub(crate) fn from_text(text: &'a str) -> Result<Self, FrameError> {
        let frame: Self = serde_json::from_str(text).map_err(|err| FrameError::Text {
            words: without_middle(err),
        })?;
        let texts = [
            ("join_ref", frame.join_ref.as_deref()),
            ("ref", frame.reference.as_deref()),
            ("topic", Some(&*frame.topic)),
            ("event", Some(&*frame.event)),
        ];
        for (field, text) in texts {
            let bytes = text.map_or(0, str::len);
            if bytes > MAX_TEXT_BYTES {
                return Err(FrameError::TooLong { field, bytes });
            }
        }
        Ok(frame)
    }

    /// Parses a binary frame.
    pub(crate) fn from_binary(bytes: &'a [u8]) -> Result<Self, FrameError> {
        let short = || FrameError::Short { bytes: bytes.len() };
        let (&kind, rest) = bytes.split_first().ok_or_else(short)?;
        if kind != PUSH {
            return Err(FrameError::Kind { given: kind });
        }
        let (&[join_ref, reference, topic, event], mut rest) = rest.split_first_chunk().ok_or_else(short)?;
        let mut take = |field, length: u8| {
            let (text, remaining) = rest.split_at_checked(usize::from(length)).ok_or_else(short)?;
            rest = remaining;
            std::str::from_utf8(text).map_err(|_| FrameError::NotUtf8 { field })
        };
        let unless_empty = |text: &'a str| Some(Cow::Borrowed(text)).filter(|text| !text.is_empty());
        Ok(Self {
            join_ref: unless_empty(take("join_ref", join_ref)?),
            reference: unless_empty(take("ref", reference)?),
            topic: take("topic", topic)?.into(),
            event: take("event", event)?.into(),
            payload: Payload::Bytes(rest),
        })
    }

    /// Encodes the frame as a client does. `None` if one of its texts exceeds [`MAX_TEXT_BYTES`].
    fn write(&self) -> Option<Message> {
        let (join_ref, reference) = (self.join_ref.as_deref(), self.reference.as_deref());
        match self.payload {
            Payload::Json(payload) => {
                let texts = [join_ref, reference, Some(&*self.topic), Some(&*self.event)];
                let fit = texts.iter().flatten().all(|text| text.len() <= MAX_TEXT_BYTES);
                fit.then(|| text_frame(join_ref, reference, &self.topic, &self.event, payload))
            }
            Payload::Bytes(data) => {
                let (join_ref, reference) = (join_ref.unwrap_or_default(), reference.unwrap_or_default());
                binary_frame(&[join_ref, reference, &self.topic, &self.event], data)
            }
        }
    }
}

/// Parses arbitrary bytes as a text frame and as a binary frame, for fuzzers.
///
/// # Panics
/// A parsed frame changes when it is written and parsed again. Parsing itself never panics.
pub fn check(bytes: &[u8]) {
    let text = std::str::from_utf8(bytes).ok();
    let frames = [
        text.and_then(|text| ClientFrame::from_text(text).ok()),
        ClientFrame::from_binary(bytes).ok(),
    ];
    for frame in frames.into_iter().flatten() {
        let again = match frame.write() {
            Some(Message::Text(text)) => ClientFrame::from_text(&text).ok() == Some(frame),
            Some(Message::Binary(data)) => ClientFrame::from_binary(&data).ok() == Some(frame),
            _ => false,
        };
        assert!(again, "a frame is not read as it was written");
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for ClientFrame<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Elements;

        impl<'de> Visitor<'de> for Elements {
            type Value = ClientFrame<'de>;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("an array [join_ref, ref, topic, event, payload]")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Self::Value, A::Error> {
                let missing = |index| Error::invalid_length(index, &Self);
                let join_ref: Option<Text<'de>> = elements.next_element()?.ok_or_else(|| missing(0))?;
                let reference: Option<Text<'de>> = elements.next_element()?.ok_or_else(|| missing(1))?;
                let topic: Text<'de> = elements.next_element()?.ok_or_else(|| missing(2))?;
                let event: Text<'de> = elements.next_element()?.ok_or_else(|| missing(3))?;
                let payload: &'de RawValue = elements.next_element()?.ok_or_else(|| missing(4))?;
                while elements.next_element::<IgnoredAny>()?.is_some() {}
                Ok(ClientFrame {
                    join_ref: join_ref.map(|text| text.0),
                    reference: reference.map(|text| text.0),
                    topic: topic.0,
                    event: event.0,
                    payload: Payload::Json(payload.get()),
                })
            }
        }

        deserializer.deserialize_seq(Elements)
    }
}

/// A string, borrowed if it contains no escapes.
#[derive(Deserialize)]
#[serde(transparent)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// The answer to a frame: a response, which is JSON, or a refusal.
pub(crate) fn reply(
    join_ref: Option<&str>,
    reference: Option<&str>,
    topic: &str,
    response: Result<&str, &Refusal>,
) -> Message {
    let payload = match response {
        Ok(response) => format!(r#"{{"status":"ok","response":{response}}}"#),
        Err(refusal) => format!(r#"{{"status":"error","response":{}}}"#, refusal_json(refusal)),
    };
    text_frame(join_ref, reference, topic, "phx_reply", &payload)
}

/// The JSON of a refusal: `{"reason":"<code>","message":"<words>"}`. A few codes differ from the codes over HTTP.
fn refusal_json(refusal: &Refusal) -> String {
    #[derive(Serialize)]
    struct RefusalJson<'a> {
        reason: &'a str,
        message: &'a str,
    }

    let reason = match refusal.reason() {
        Reason::Denied => "unauthorized",
        Reason::BadQuery => "bad_params",
        Reason::BadJson => "bad_payload",
        Reason::Invalid(_) => "invalid",
        reason => reason.code(),
    };
    let message = refusal.words();
    serde_json::to_string(&RefusalJson { reason, message }).unwrap_or_else(|_| "{}".to_owned())
}

/// A text frame. `payload` is JSON.
pub(crate) fn text_frame(
    join_ref: Option<&str>,
    reference: Option<&str>,
    topic: &str,
    event: &str,
    payload: &str,
) -> Message {
    let mut frame = String::with_capacity(payload.len() + topic.len() + event.len() + 64);
    frame.push('[');
    for text in [join_ref, reference, Some(topic), Some(event)] {
        // Serializing a string cannot fail.
        frame.push_str(&serde_json::to_string(&text).unwrap_or_default());
        frame.push(',');
    }
    frame.push_str(payload);
    frame.push(']');
    Message::Text(frame)
}

/// A binary frame with these texts. `None` if one of them exceeds [`MAX_TEXT_BYTES`].
pub(crate) fn binary_frame(texts: &[&str], data: &[u8]) -> Option<Message> {
    let length = texts.iter().map(|text| text.len() + 1).sum::<usize>();
    let mut frame = Vec::with_capacity(1 + length + data.len());
    frame.push(PUSH);
    for text in texts {
        frame.push(u8::try_from(text.len()).ok()?);
    }
    for text in texts {
        frame.extend_from_slice(text.as_bytes());
    }
    frame.extend_from_slice(data);
    Some(Message::Binary(frame))
}

/// Why a frame is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("a text frame is a JSON array [join_ref, ref, topic, event, payload]: {words}")]
    Text { words: String },
    #[error("the {field} has {bytes} bytes; {MAX_TEXT_BYTES} is the maximum")]
    TooLong { field: &'static str, bytes: usize },
    #[error("a binary frame of a client begins with the byte 0 (push), not with {given}")]
    Kind { given: u8 },
    #[error("the binary frame has {bytes} bytes, less than its header requires")]
    Short { bytes: usize },
    #[error("the {field} of the binary frame is not UTF-8")]
    NotUtf8 { field: &'static str },
}

#[cfg(test)]
mod tests;
