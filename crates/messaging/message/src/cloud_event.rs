//! The CloudEvents 1.0 form of a message, in JSON.

use base64::Engine;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::json::on_one_line;
use crate::payload_base64::PAYLOAD_BASE64;
use crate::{Envelope, HeadersView, MessageId, TRACEPARENT, TRACESTATE};

/// Version of the specification.
pub const SPEC_VERSION: &str = "1.0";
/// Prefix of the headers of a message that are attributes of its event.
pub const PREFIX: &str = "ce-";
/// Header that lists the attributes whose values are not text, separated by commas.
pub const TYPED: &str = "cloudevents-typed";

/// Attribute with the name of the [user](HeadersView::user) who has published the message.
const USER: &str = "bellwetheruser";
/// Attributes taken from the message itself. Headers cannot override them.
const OWN: [&str; 19] = [
    "specversion",
    "id",
    "source",
    "type",
    "subject",
    "time",
    "datacontenttype",
    "data",
    "instance",
    "correlationid",
    "causationid",
    "schemaversion",
    "messageid",
    "reportingnode",
    "originatingnode",
    "topic",
    USER,
    TRACEPARENT,
    TRACESTATE,
];

/// Serializes a message as a CloudEvent, with the attributes that its publisher gave it, unless that is a user.
#[derive(Debug, Clone, Copy)]
pub struct CloudEvent<'a> {
    envelope: &'a Envelope,
    /// Id and topic of an earlier message that the present message repeats.
    repeated: Option<(&'a MessageId, &'a str)>,
}

impl<'a> CloudEvent<'a> {
    /// Wraps `envelope`.
    pub fn new(envelope: &'a Envelope) -> Self {
        Self {
            envelope,
            repeated: None,
        }
    }

    /// Uses the id and the topic of an earlier message that the present message repeats.
    #[must_use]
    pub fn repeating(mut self, id: &'a MessageId, topic: &'a str) -> Self {
        self.repeated = Some((id, topic));
        self
    }
}

impl Serialize for CloudEvent<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let envelope = self.envelope;
        let head = envelope.head();
        let (message_id, topic) = match self.repeated {
            Some((id, topic)) => (id.clone(), topic),
            None => (envelope.id(), head.topic),
        };
        let user = head.headers().user();
        let headers = user.map_or(head.headers(), |_| HeadersView::unchecked(""));
        let ce_header = |name: &str| headers.get(&format!("{PREFIX}{name}"));
        let typed = headers.get(TYPED).unwrap_or_default();
        let attribute = |name: &str, text: &str| -> Value {
            let value = typed.split(',').any(|typed| typed == name).then(|| text.parse().ok());
            value.flatten().unwrap_or_else(|| text.into())
        };
        let originating_node = head.originating_node.unwrap_or(envelope.reporting_node());
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("specversion", SPEC_VERSION)?;
        match ce_header("id") {
            Some(id) => map.serialize_entry("id", id)?,
            None => map.serialize_entry("id", &message_id)?,
        }
        match ce_header("source") {
            Some(source) => map.serialize_entry("source", source)?,
            None => map.serialize_entry("source", originating_node)?,
        }
        map.serialize_entry("type", head.event)?;
        map.serialize_entry("subject", ce_header("subject").unwrap_or(topic))?;
        match ce_header("time") {
            Some(time) => map.serialize_entry("time", time)?,
            None => map.serialize_entry("time", &head.timestamp(envelope.source().epoch))?,
        }
        let content_type = head.content_type();
        map.serialize_entry("datacontenttype", content_type.name())?;
        map.serialize_entry("instance", &envelope.instance())?;
        if let Some(id) = &head.correlation_id {
            map.serialize_entry("correlationid", &attribute("correlationid", id))?;
        }
        if let Some(id) = &head.causation_id {
            map.serialize_entry("causationid", &attribute("causationid", id))?;
        }
        // Only an event with a subject of its own needs it; a publisher's attribute of that name comes first.
        match ce_header("topic") {
            Some(topic) => map.serialize_entry("topic", &attribute("topic", topic))?,
            None if ce_header("subject").is_some() => map.serialize_entry("topic", topic)?,
            None => {}
        }
        map.serialize_entry("schemaversion", &head.schema_version)?;
        map.serialize_entry("messageid", &message_id)?;
        map.serialize_entry("reportingnode", envelope.reporting_node())?;
        map.serialize_entry("originatingnode", originating_node)?;
        if let Some(user) = user {
            map.serialize_entry(USER, user)?;
        }
        for name in [TRACEPARENT, TRACESTATE] {
            // Several values of a header form one list. Without a value, a `ce-` header of that name counts too.
            let values: Vec<&str> = headers.values(name).collect();
            match values.is_empty() {
                false => map.serialize_entry(name, &values.join(","))?,
                true => ce_header(name).map_or(Ok(()), |value| map.serialize_entry(name, value))?,
            }
        }
        for (at, (name, value)) in headers.iter().enumerate() {
            let Some(name) = name.strip_prefix(PREFIX) else {
                continue;
            };
            let is_attribute = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
            let is_new = !headers
                .iter()
                .take(at)
                .any(|(earlier, _)| earlier.strip_prefix(PREFIX) == Some(name));
            if is_new && !name.is_empty() && name.bytes().all(is_attribute) && !OWN.contains(&name) {
                map.serialize_entry(name, &attribute(name, value))?;
            }
        }
        let payload = envelope.payload();
        match std::str::from_utf8(payload) {
            Ok("") => {}
            Ok(text) if content_type.is_json() => match serde_json::from_str::<&RawValue>(&on_one_line(text)) {
                Ok(json) => map.serialize_entry("data", json)?,
                Err(_) => map.serialize_entry("data_base64", &PAYLOAD_BASE64.encode(payload))?,
            },
            Ok(text) if content_type.is_text() => map.serialize_entry("data", text)?,
            _ => map.serialize_entry("data_base64", &PAYLOAD_BASE64.encode(payload))?,
        }
        map.end()
    }
}
