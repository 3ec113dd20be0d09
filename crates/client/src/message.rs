//! Received messages.

use std::borrow::Cow;

use base64::Engine;
use bellwether_message::payload_base64::PAYLOAD_BASE64;
use bellwether_message::{ContentType, Headers, Instance, MessageId, NodeId, Timestamp, Topic};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::{DeserializeOwned, Error};
use serde_json::value::RawValue;

/// A message that was published somewhere in the mesh.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// Id of the message: unique in the mesh, and rising within the feed of a node.
    pub id: MessageId,
    /// Instance that it was published in.
    pub instance: Instance,
    /// Topic in that instance.
    pub topic: Topic,
    /// Event tag: names the type of the message.
    pub event: String,
    /// Node where the event originated, according to the publisher.
    pub originating_node: NodeId,
    /// Node that published the message, verified by the mesh.
    pub reporting_node: NodeId,
    /// When it was published, by the clock of that node.
    pub timestamp: Timestamp,
    /// Id that related messages share.
    pub correlation_id: Option<String>,
    /// Id of the message that caused this one.
    pub causation_id: Option<String>,
    /// Version of the payload's schema.
    pub schema_version: u16,
    /// Content type of the payload.
    pub content_type: ContentType,
    /// Whether the mesh has verified the signature of the message.
    pub signed: bool,
    /// The payload. In JSON, whitespace between tokens may differ from what was published: line breaks become spaces.
    ///
    /// It may share its memory with messages that were received together. A program that keeps the payloads of a few of
    /// very many messages for long should copy them.
    pub payload: Bytes,
    /// The topic for replies, as `instance/topic`.
    pub reply_to: Option<String>,
    /// Headers that the publisher has added. Values with the same name are next to each other.
    pub headers: Headers,
    json: Bytes,
}

/// The JSON form of a message. Text that a [`Message`] keeps in another form is borrowed.
#[derive(Deserialize)]
struct JsonMessage<'a> {
    id: MessageId,
    instance: Instance,
    topic: Topic,
    event: String,
    #[serde(borrow)]
    originating_node: Cow<'a, str>,
    #[serde(borrow)]
    reporting_node: Cow<'a, str>,
    timestamp: Timestamp,
    correlation_id: Option<String>,
    causation_id: Option<String>,
    schema_version: u16,
    #[serde(borrow)]
    content_type: Cow<'a, str>,
    signed: bool,
    #[serde(borrow)]
    payload: Option<&'a RawValue>,
    #[serde(borrow)]
    payload_base64: Option<Text<'a>>,
    #[serde(default)]
    reply_to: Option<String>,
    #[serde(default, deserialize_with = "Headers::deserialize_known")]
    headers: Headers,
}

/// Text that is borrowed if it has no escapes. Serde always copies an `Option<Cow<str>>`.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl Message {
    /// Parses the JSON form at the beginning of `json`. Later bytes are ignored.
    pub(crate) fn from_json(json: &Bytes) -> Result<Self, serde_json::Error> {
        // One check of the whole text takes less time than one of each string in it.
        let text = std::str::from_utf8(json).map_err(serde_json::Error::custom)?;
        let mut forms = serde_json::Deserializer::from_str(text).into_iter::<JsonMessage<'_>>();
        let form = forms
            .next()
            .ok_or_else(|| serde_json::Error::custom("the message is missing"))??;
        let json = json.slice(..forms.byte_offset());
        let content_type = ContentType::from_name(&form.content_type);
        let payload = match (form.payload, form.payload_base64) {
            (_, Some(Text(base64))) => {
                let decoded = PAYLOAD_BASE64.decode(base64.as_bytes());
                decoded.map_err(serde_json::Error::custom)?.into()
            }
            (Some(string), None) if content_type.is_json_string() => text_of(string, &json)?,
            (Some(value), None) => json.slice_ref(value.get().as_bytes()),
            // Serde reads the JSON value `null` as `None`.
            (None, None) => Bytes::from_static(b"null"),
        };
        Ok(Self {
            originating_node: node_id(&form.originating_node, &form.id)?,
            reporting_node: node_id(&form.reporting_node, &form.id)?,
            id: form.id,
            instance: form.instance,
            topic: form.topic,
            event: form.event,
            timestamp: form.timestamp,
            correlation_id: form.correlation_id,
            causation_id: form.causation_id,
            schema_version: form.schema_version,
            content_type,
            signed: form.signed,
            payload,
            reply_to: form.reply_to,
            headers: form.headers,
            json,
        })
    }

    /// The whole message in its JSON form, as the node sent it.
    pub fn as_json(&self) -> &Bytes {
        &self.json
    }

    /// The payload as text.
    ///
    /// # Errors
    /// If it is not valid UTF-8.
    pub fn text(&self) -> Result<&str, std::str::Utf8Error> {
        std::str::from_utf8(&self.payload)
    }

    /// Parses the payload as JSON.
    ///
    /// # Errors
    /// If it is not valid JSON, or does not fit the type.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_slice(&self.payload)
    }
}

/// The node with this id. It is nearly always the one in the id of the message, whose text is then shared.
fn node_id(text: &str, message: &MessageId) -> Result<NodeId, serde_json::Error> {
    match text == message.node.as_str() {
        true => Ok(message.node.clone()),
        false => NodeId::new(text).map_err(serde_json::Error::custom),
    }
}

/// The content of a string in `json`. If it has no escapes, it is not copied.
fn text_of(string: &RawValue, json: &Bytes) -> Result<Bytes, serde_json::Error> {
    let text = string.get().strip_prefix('"').and_then(|text| text.strip_suffix('"'));
    match text.filter(|text| !text.contains('\\')) {
        Some(text) => Ok(json.slice_ref(text.as_bytes())),
        None => serde_json::from_str::<String>(string.get()).map(Bytes::from),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(rest: &str) -> Option<Message> {
        let json = format!(
            "{{\"id\":\"alerts/a/1/7\",\"instance\":\"alerts\",\"topic\":\"t:\\u00e9\",\"event\":\"e\\\"\",\
             \"originating_node\":\"b\",\"reporting_node\":\"a\",\"timestamp\":\"2026-11-21T10:57:54.123Z\",\
             \"correlation_id\":\"7\",\"causation_id\":null,\"schema_version\":2,\"signed\":true,{rest}}}"
        );
        Message::from_json(&json.into()).ok()
    }

    #[test]
    fn payloads_are_decoded_by_content_type() {
        for (rest, payload) in [
            (
                r#""content_type":"application/json","payload":{"n": 1.0}"#,
                &br#"{"n": 1.0}"#[..],
            ),
            (r#""content_type":"application/json","payload":null"#, b"null"),
            (r#""content_type":"text/plain","payload":"a\"b\n""#, b"a\"b\n"),
            (r#""content_type":"text/csv","payload":"1;2""#, b"1;2"),
            (r#""content_type":"text/json","payload":"[1]""#, b"[1]"),
            (r#""content_type":"text/x+json","payload":[1]"#, b"[1]"),
            (
                r#""content_type":"application/octet-stream","payload_base64":"AP8=""#,
                b"\0\xff",
            ),
            (r#""content_type":"application/json","payload_base64":"bm8=""#, b"no"),
        ] {
            let message = message(rest).expect(rest);
            assert_eq!(message.payload, payload, "{rest}");
            assert_eq!((message.topic.as_str(), message.event.as_str()), ("t:é", "e\""));
            assert_eq!((message.id.seq, message.schema_version), (7, 2));
        }
    }

    #[test]
    fn headers_and_the_reply_address_are_parsed() {
        let rest = r#""content_type":"text/plain","payload":"","reply_to":"events/_inbox:x:1","headers":{"b":["2","3"],"A":"1","bad name":"x"},"novelty":{}"#;
        let message = message(rest).unwrap();
        assert_eq!(message.reply_to.as_deref(), Some("events/_inbox:x:1"));
        let headers: Vec<_> = message.headers.view().iter().collect();
        assert_eq!(headers, [("b", "2"), ("b", "3"), ("A", "1")]);
    }

    #[test]
    fn what_follows_a_message_is_ignored() {
        let alone = message(r#""content_type":"text/plain","payload":"\u2028\"é""#).unwrap();
        assert_eq!(alone.text(), Ok("\u{2028}\"é"));
        let in_object = [&alone.as_json()[..], b",\"novelty\":1}"].concat();
        assert_eq!(Message::from_json(&in_object.into()).unwrap(), alone);
    }

    #[test]
    fn invalid_messages_are_not_parsed() {
        assert_eq!(message(r#""content_type":"text/plain","payload":7"#), None);
        assert_eq!(message(r#""content_type":"text/plain","payload_base64":"!""#), None);
        assert!(Message::from_json(&Bytes::from_static(b"{}")).is_err());
    }
}
