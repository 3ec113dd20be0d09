//! The JSON format of a message to publish: a line of a [batch](crate::messaging::batch), a frame of a [socket](crate::messaging::socket), or
//! an event that is [appended](crate::durable::streams::append) to a stream. The OpenAPI description lists the
//! fields.

use std::borrow::Cow;
use std::num::NonZeroU16;

use base64::Engine;
use bellwether::event_types::NEWEST;
use bellwether::messages::{ContentType, DEFAULT_EVENT};
use bellwether::{Draft, Headers, Instance};
use bellwether_delivery::{Publication, PublishOptions, Reason, Refusal, with_publish_options};
use bellwether_message::payload_base64::PAYLOAD_BASE64;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::http::body::parse_beside;
use crate::http::request::parse_instance;
use crate::messaging::publication::{parse_destination, parse_node, parse_reply_to};

with_publish_options! {
    /// One message to publish.
    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    pub(crate) struct MessageLine<'a> {
        /// The operation of a socket frame, which has been parsed already. Lines of a batch may contain it too.
        #[serde(rename = "op")]
        _op: Option<IgnoredAny>,
        #[serde(rename = "ref")]
        pub(crate) reference: Option<String>,
        instance: String,
        topic: String,
        event: Option<String>,
        #[serde(borrow, default, deserialize_with = "deserialize_some")]
        payload: Option<&'a RawValue>,
        text: Option<String>,
        payload_base64: Option<String>,
        content_type: Option<String>,
        originating_node: Option<String>,
        correlation_id: Option<String>,
        causation_id: Option<String>,
        schema_version: Option<NonZeroU16>,
        headers: Option<Headers>,
        reply_to: Option<String>,
        #[serde(default)]
        first: bool,
    }
}

impl<'a> MessageLine<'a> {
    /// Parses one line. It must be an object: serde would also accept a list, as the fields in order.
    pub(crate) fn parse(line: &'a [u8]) -> Result<Self, Refusal> {
        if line.trim_ascii_start().first() != Some(&b'{') {
            let words =
                "a line is a JSON object such as {\"instance\":\"events\",\"topic\":\"orders:new\",\"text\":\"hi\"}";
            return Err(Refusal::new(Reason::BadJson, words));
        }
        let parsed = parse_beside(line, "payload");
        parsed.map_err(|err| err.map_words(|words| words.replace("the body", "the line")))
    }

    /// Converts the line into a message. `defaults` apply where the line has no such option.
    pub(crate) fn into_publication(mut self, defaults: &PublishOptions) -> Result<Publication, Refusal> {
        let instance = parse_instance(&self.instance)?;
        let mut assurance = self.take_options().or(defaults).assurance()?;
        assurance.is_first = self.first;
        let fields = MessageFields {
            event: self.event,
            payload: self.payload,
            text: self.text,
            payload_base64: self.payload_base64,
            content_type: self.content_type,
            originating_node: self.originating_node,
            correlation_id: self.correlation_id,
            causation_id: self.causation_id,
            schema_version: self.schema_version,
            headers: self.headers,
            reply_to: self.reply_to,
        };
        Ok(Publication {
            instance,
            draft: fields.into_draft(instance, &self.topic)?,
            assurance,
        })
    }
}

/// What a publisher says in a message, without its topic. In JSON, it is one of the events that are appended together.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MessageFields<'a> {
    pub(crate) event: Option<String>,
    #[serde(borrow, default, deserialize_with = "deserialize_some")]
    pub(crate) payload: Option<&'a RawValue>,
    pub(crate) text: Option<String>,
    pub(crate) payload_base64: Option<String>,
    pub(crate) content_type: Option<String>,
    pub(crate) originating_node: Option<String>,
    pub(crate) correlation_id: Option<String>,
    pub(crate) causation_id: Option<String>,
    pub(crate) schema_version: Option<NonZeroU16>,
    pub(crate) headers: Option<Headers>,
    pub(crate) reply_to: Option<String>,
}

impl<'a> MessageFields<'a> {
    /// Parses one of several events.
    pub(crate) fn parse(json: &'a [u8]) -> Result<Self, Refusal> {
        if json.trim_ascii_start().first() != Some(&b'{') {
            let words = "several events are JSON objects such as {\"event\":\"order_placed\",\"payload\":{\"n\":1}}";
            return Err(Refusal::new(Reason::BadJson, words));
        }
        let parsed = parse_beside(json, "payload");
        parsed.map_err(|err| err.map_words(|words| words.replace("the body", "the event")))
    }

    /// Creates the message. The default event tag applies if none is given. Reserved topics are refused.
    pub(crate) fn into_draft(self, instance: Instance, topic: &str) -> Result<Draft, Refusal> {
        let event = self.event.map_or(Cow::Borrowed(DEFAULT_EVENT), Cow::Owned);
        let mut draft = Draft::new(parse_destination(instance, topic)?, event);
        let content_type = self.content_type.filter(|name| !name.is_empty());
        let content_type = content_type.as_deref().map(ContentType::from_name);
        (draft.content_type, draft.payload) = match (self.payload, self.text, self.payload_base64) {
            (None, None, None) => (content_type.unwrap_or(ContentType::Bytes), Vec::new()),
            (Some(json), None, None) => {
                let content_type = content_type.unwrap_or(ContentType::Json);
                // As subscribers get it: with `text/json`, the JSON is in a string.
                let is_string = content_type.is_json_string() && json.get().starts_with('"');
                let payload = json_payload(content_type.is_json() && !is_string, json.get())?;
                (content_type, payload)
            }
            (None, Some(text), None) => (content_type.unwrap_or(ContentType::Text), text.into_bytes()),
            (None, None, Some(text)) => (content_type.unwrap_or(ContentType::Bytes), base64(&text)?),
            _ => {
                let words = "give one of `payload`, `text` and `payload_base64`";
                return Err(Refusal::bad_field(words));
            }
        };
        draft.originating_node = self.originating_node.as_deref().map(parse_node).transpose()?;
        draft.correlation_id = self.correlation_id;
        draft.causation_id = self.causation_id;
        draft.schema_version = self.schema_version.map_or(NEWEST, NonZeroU16::get);
        draft.headers = self.headers.unwrap_or_default();
        draft.reply_to = self.reply_to.map(parse_reply_to).transpose()?;
        Ok(draft)
    }

    /// Refuses fields in a query that the body sets itself. `words` explain that.
    pub(crate) fn refuse_in_query(&self, words: &str) -> Result<(), Refusal> {
        let is_set = self.event.is_some()
            || self.originating_node.is_some()
            || self.correlation_id.is_some()
            || self.causation_id.is_some()
            || self.schema_version.is_some()
            || self.reply_to.is_some();
        match is_set {
            false => Ok(()),
            true => Err(Refusal::bad_query(words)),
        }
    }
}

/// The payload for a JSON value: its JSON text, or if the payload is not JSON, the content of a string.
pub(crate) fn json_payload(is_json: bool, json: &str) -> Result<Vec<u8>, Refusal> {
    if is_json {
        return Ok(json.as_bytes().to_vec());
    }
    serde_json::from_str::<Cow<'_, str>>(json)
        .map(|text| text.into_owned().into_bytes())
        .map_err(|_| {
            let words = "if the content type is not JSON, the payload must be a string, or be sent as base64";
            Refusal::bad_field(words)
        })
}

/// Decodes a base64 payload.
pub(crate) fn base64(text: &str) -> Result<Vec<u8>, Refusal> {
    PAYLOAD_BASE64
        .decode(text)
        .map_err(|err| Refusal::bad_field(format!("the base64 of the payload is wrong: {err}")))
}

/// Accepts `null` as a payload instead of a missing field.
fn deserialize_some<'de: 'a, 'a, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'a RawValue>, D::Error> {
    <&RawValue>::deserialize(deserializer).map(Some)
}
