//! CloudEvents 1.0 that clients publish as messages. The OpenAPI description lists the attributes.
//!
//! Attributes in headers (`ce-type`, `ce-source`, …) are percent-encoded, also in quotes; the body is the data. In a
//! JSON event the data is in `data` or `data_base64`. Attributes that are integers or booleans there are listed in the
//! header `cloudevents-typed`, and delivered as such.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::num::NonZeroU16;

use axum::http::HeaderMap;
use bellwether::catalogue::spelling::canonical_topic;
use bellwether::event_types::NEWEST;
use bellwether::messages::{ContentType, TRACEPARENT, TRACESTATE};
use bellwether::{Draft, Headers, Instance, NodeId, Timestamp, Topic};
use bellwether_delivery::{Assurance, Publication, Reason, Refusal};
use bellwether_message::cloud_event::{PREFIX, SPEC_VERSION, TYPED};
use bellwether_text::{excerpt, percent_decoded};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::http::body::{parse_beside, parse_json};
use crate::http::request::parse_instance;
use crate::messaging::message_line::{base64, json_payload};
use crate::messaging::publication::parse_destination;

/// An event from a client.
#[derive(Debug, Default)]
pub(crate) struct CloudEvent {
    /// All attributes except `datacontenttype`.
    attributes: BTreeMap<String, String>,
    /// Names of the attributes that are integers or booleans.
    typed: Vec<String>,
    content_type: Option<ContentType>,
    data: Vec<u8>,
}

/// The source of the topic of an event.
#[derive(Debug)]
pub(crate) enum EventDestination {
    /// The path of the request.
    Path(Instance, Topic),
    /// The attributes of the event.
    Attributes,
}

/// Whether a request carries an event in its headers.
pub(crate) fn is_in_headers(headers: &HeaderMap) -> bool {
    // Quicker than a search for each name, which would be parsed first.
    (headers.keys()).any(|name| matches!(name.as_str(), "ce-specversion" | "ce-type" | "ce-source" | "ce-id"))
}

impl CloudEvent {
    /// Reads the attributes from a request's headers.
    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Self, Refusal> {
        let mut event = Self::default();
        for (name, value) in headers {
            if let Some(name) = name.as_str().strip_prefix(PREFIX) {
                let text = percent_decoded(&unquoted(value.as_bytes()))
                    .ok_or_else(|| invalid(format!("the header {PREFIX}{name} is not percent-encoded UTF-8")))?;
                event.set(name, text)?;
            }
        }
        Ok(event)
    }

    pub(crate) fn parse(json: &[u8]) -> Result<Self, Refusal> {
        let mut fields: BTreeMap<String, &RawValue> = parse_beside(json, "data")?;
        let mut event = Self::default();
        let data = fields.remove("data");
        let data_base64 = fields.remove("data_base64");
        for (name, value) in fields {
            let value: Option<Value> = serde_json::from_str(value.get()).ok();
            let is_text = matches!(value, Some(Value::String(_)));
            let text = match value {
                Some(Value::String(text)) => text,
                Some(Value::Bool(flag)) => flag.to_string(),
                Some(Value::Number(number)) if number.is_i64() => number.to_string(),
                Some(Value::Null) => continue,
                _ => {
                    let name = excerpt(&name);
                    return Err(invalid(format!(
                        "the attribute `{name}` must be text, a whole number or a boolean"
                    )));
                }
            };
            match name.as_str() {
                "datacontenttype" => event.content_type = Some(ContentType::from_name(&text)),
                name => event.set(name, text)?,
            }
            if !is_text {
                event.typed.push(name);
            }
        }
        match (data, data_base64) {
            (Some(_), Some(_)) => return Err(invalid("give one of `data` and `data_base64`")),
            (Some(data), None) => {
                let content_type = event.content_type.get_or_insert(ContentType::Json);
                event.data = json_payload(content_type.is_json(), data.get())?;
            }
            (None, Some(data)) => {
                let text: String = parse_json(data.get().as_bytes())?;
                event.data = base64(&text)?;
            }
            (None, None) => {}
        }
        Ok(event)
    }

    /// Sets the data of an event whose attributes are in headers.
    pub(crate) fn set_data(&mut self, content_type: Option<ContentType>, data: Vec<u8>) {
        self.content_type = Some(content_type.unwrap_or_else(|| ContentType::detect(&data)));
        self.data = data;
    }

    fn set(&mut self, name: &str, text: String) -> Result<(), Refusal> {
        let is_name = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
        if name.is_empty() || !name.bytes().all(is_name) {
            let name = excerpt(name);
            let words = format!("`{name}` is not a valid attribute name: use lower-case letters and digits");
            return Err(invalid(words));
        }
        match self.attributes.insert(name.to_owned(), text) {
            None => Ok(()),
            Some(_) => Err(invalid(format!("the attribute `{}` is given twice", excerpt(name)))),
        }
    }

    fn take_required(&mut self, name: &str, example: &str) -> Result<String, Refusal> {
        match self.attributes.remove(name) {
            Some(text) if !text.is_empty() => Ok(text),
            _ => Err(invalid(format!(
                "a CloudEvent needs the attribute `{name}`, for example {example}"
            ))),
        }
    }

    /// The instance and the topic to publish to.
    fn resolve(&mut self, destination: EventDestination) -> Result<(Instance, Topic), Refusal> {
        if let EventDestination::Path(instance, topic) = destination {
            return Ok((instance, topic));
        }
        let Some(subject) = self.attributes.get("subject").cloned() else {
            let words = "the attribute `subject` must name the event's topic, for example orders:new; or post it to \
                         /v1/publish/{instance}/{topic}";
            return Err(invalid(words));
        };
        let instance = self.attributes.remove("instance");
        let instance = instance.map_or(Ok(Instance::Events), |name| parse_instance(&name))?;
        Ok((instance, parse_destination(instance, &subject)?))
    }

    pub(crate) fn into_publication(
        mut self,
        destination: EventDestination,
        assurance: Assurance,
    ) -> Result<Publication, Refusal> {
        let version = self.take_required("specversion", "1.0")?;
        if version != SPEC_VERSION {
            let words = format!(
                "`specversion` is `{}`; this node takes {SPEC_VERSION}",
                excerpt(&version)
            );
            return Err(invalid(words));
        }
        let id = self.take_required("id", "order-7")?;
        let source = self.take_required("source", "/shop/orders")?;
        let event_type = self.take_required("type", "order_placed")?;
        if let Some(text) = self.attributes.get_mut("time") {
            let time: Timestamp = text.parse().map_err(|err| invalid(format!("`time` is wrong: {err}")))?;
            // Other consumers read RFC 3339 only.
            if !is_rfc3339(text) {
                *text = time.to_string();
            }
        }
        let (instance, topic) = self.resolve(destination)?;
        let mut draft = Draft::new(topic, event_type);
        // A delivered event gets its topic as `subject`, so an equal one need not be kept.
        let topic = canonical_topic(instance, &draft.topic);
        self.attributes
            .retain(|name, text| name != "subject" || text != topic.as_str());
        draft.correlation_id = self.attributes.remove("correlationid");
        draft.causation_id = self.attributes.remove("causationid");
        draft.schema_version = NEWEST;
        if let Some(version) = self.attributes.remove("schemaversion") {
            let version = version
                .parse::<NonZeroU16>()
                .map_err(|_| invalid("`schemaversion` must be a whole number from 1 to 65535"))?;
            draft.schema_version = version.get();
        }
        let mut headers = Headers::default();
        let mut keep = |name: &str, text: &str| {
            let kept = match name {
                // All listeners and libraries use these names without a prefix.
                TRACEPARENT | TRACESTATE => headers.push(name, text),
                name => headers.push(&format!("{PREFIX}{name}"), text),
            };
            kept.map_err(|err| invalid(format!("the attribute `{name}` cannot be kept: {err}")))
        };
        keep("id", &id)?;
        match NodeId::new(&source) {
            Ok(node) => draft.originating_node = Some(node),
            Err(_) => keep("source", &source)?,
        }
        for (name, text) in &self.attributes {
            keep(name, text)?;
        }
        if !self.typed.is_empty() {
            let kept = headers.push(TYPED, &self.typed.join(","));
            kept.map_err(|err| invalid(err.to_string()))?;
        }
        draft.headers = headers;
        draft.content_type = self.content_type.unwrap_or(ContentType::Bytes);
        draft.payload = self.data;
        Ok(Publication {
            instance,
            draft,
            assurance,
        })
    }
}

fn invalid(words: impl Into<String>) -> Refusal {
    Refusal::new(Reason::BadCloudEvent, words)
}

/// Whether a valid time is written as RFC 3339 has it: with a point before its decimals, and a colon in its offset.
fn is_rfc3339(time: &str) -> bool {
    let has_colon = time.len().checked_sub(3).and_then(|at| time.as_bytes().get(at)) == Some(&b':');
    (time.ends_with(['Z', 'z']) || has_colon) && !time.contains(',')
}

/// The content of a header's value in quotes, as RFC 9110 defines them. Other values are unchanged.
pub(crate) fn unquoted(value: &[u8]) -> Cow<'_, [u8]> {
    let quoted = value.strip_prefix(b"\"").and_then(|value| value.strip_suffix(b"\""));
    let Some(quoted) = quoted else {
        return value.into();
    };
    let mut content = Vec::with_capacity(quoted.len());
    let mut bytes = quoted.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => content.extend(bytes.next()),
            byte => content.push(*byte),
        }
    }
    content.into()
}
