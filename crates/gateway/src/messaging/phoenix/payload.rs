//! The event and payload that a channel's handlers receive for a delivery.

use std::collections::BTreeMap;

use bellwether::messages::{ContentType, MessageJson};
use bellwether::presence::Update;
use bellwether::{Delivery, Envelope};
use bellwether_delivery::{Inserted, Message, write_base64, write_payload};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

/// The one reserved key in a payload: `{"id","topic","originating_node","reporting_node","timestamp","cursor"}`.
const METADATA: &str = "_bellwether";

/// The event of a message whose own tag clients would take for a protocol event.
const PLAIN_EVENT: &str = "message";

/// The events of a channel with a room. The first two are those that the class `Presence` of Phoenix clients reads.
const PRESENCE_STATE: &str = "presence_state";
const PRESENCE_DIFF: &str = "presence_diff";
const PRESENCE_MISSING: &str = "presence_missing";

/// What decides the form of a channel's messages.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChannelKind {
    /// Without binary frames, all events are JSON.
    pub(crate) has_binary_frames: bool,
    pub(crate) has_room: bool,
}

/// An event for a channel's handlers.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ChannelEvent<'a> {
    /// The payload is a JSON object.
    Json { event: &'a str, payload: String },
    /// The payload of the message, unchanged.
    Bytes { event: &'a str, data: Vec<u8> },
}

impl ChannelEvent<'_> {
    /// Where the payload begins in the frame of this event.
    pub(crate) fn position_in(&self, frame: &Message) -> usize {
        match (self, frame) {
            (Self::Json { payload, .. }, Message::Text(text)) => text.len() - payload.len() - "]".len(),
            (Self::Bytes { data, .. }, Message::Binary(bytes)) => bytes.len() - data.len(),
            _ => 0,
        }
    }
}

/// Converts a delivery into an event, into whose payload a large part may belong. `cursor` is the position after it.
/// `None` for a kind of delivery without an event.
pub(crate) fn channel_event<'a>(
    delivery: &'a Delivery,
    cursor: Option<&str>,
    kind: ChannelKind,
) -> Option<(ChannelEvent<'a>, Inserted)> {
    match delivery {
        Delivery::Message(envelope) => Some(message(envelope, cursor, kind)),
        other => bellwether_delivery::notice(other).map(|(kind, json)| (notice(kind, &json, cursor), None)),
    }
}

/// Converts an update of a room. Its events have no metadata: clients would take that key for a person.
pub(crate) fn presence_events(update: &Update) -> impl Iterator<Item = ChannelEvent<'static>> {
    let missing = update.other_missing().map(|nodes| ChannelEvent::Json {
        event: PRESENCE_MISSING,
        payload: serde_json::json!({"missing": nodes}).to_string(),
    });
    let people = update.by_connection().map(|json| ChannelEvent::Json {
        event: if update.is_list() {
            PRESENCE_STATE
        } else {
            PRESENCE_DIFF
        },
        payload: json.to_owned(),
    });
    missing.into_iter().chain(people)
}

/// Converts anything but a message: its JSON, with only the cursor as metadata.
pub(crate) fn notice<'a>(event: &'a str, form: &impl Serialize, cursor: Option<&str>) -> ChannelEvent<'a> {
    #[derive(Serialize)]
    struct NoticeMetadata<'a> {
        cursor: Option<&'a str>,
    }

    let form = serde_json::to_string(form).unwrap_or_else(|_| "{}".to_owned());
    ChannelEvent::Json {
        event,
        payload: with_metadata(&form, &NoticeMetadata { cursor }, None).0,
    }
}

fn message<'a>(envelope: &'a Envelope, cursor: Option<&str>, kind: ChannelKind) -> (ChannelEvent<'a>, Inserted) {
    let head = envelope.head();
    let event = if is_protocol_event(head.event, kind) {
        PLAIN_EVENT
    } else {
        head.event
    };
    let data = envelope.payload();
    let metadata = Metadata {
        envelope,
        original_event: (event != head.event).then_some(head.event),
        cursor,
    };
    let (payload, inserted) = match json_of(envelope, &head.content_type()) {
        Some(json) => with_metadata(json, &metadata, Some(envelope)),
        None if kind.has_binary_frames => {
            let mut small = Vec::new();
            let inserted = write_payload(envelope, data, &mut small);
            return (ChannelEvent::Bytes { event, data: small }, inserted);
        }
        None => {
            let mut object = br#"{"payload_base64":""#.to_vec();
            let inserted = write_base64(envelope, &mut object);
            object.extend_from_slice(br#"","#);
            (end_with_metadata(object, &metadata), inserted)
        }
    };
    (ChannelEvent::Json { event, payload }, inserted)
}

/// The payload of a message, if it is JSON.
fn json_of<'a>(envelope: &'a Envelope, content_type: &ContentType) -> Option<&'a str> {
    if !content_type.is_json() {
        return None;
    }
    let verbatim = (!content_type.is_json_string()).then(|| MessageJson::new(envelope).verbatim_payload(content_type));
    match verbatim.flatten() {
        Some(json) => std::str::from_utf8(json).ok(),
        None => serde_json::from_slice(envelope.payload()).ok().map(RawValue::get),
    }
}

/// Whether clients would take this event for one of the protocol. Otherwise a publisher could close other clients'
/// channels, or forge who is present.
fn is_protocol_event(event: &str, kind: ChannelKind) -> bool {
    let is_of_presence = kind.has_room && [PRESENCE_STATE, PRESENCE_DIFF, PRESENCE_MISSING].contains(&event);
    is_of_presence || event.starts_with("phx_") || event.starts_with("chan_reply_")
}

/// Adds our key to a JSON object, as the last one: where the object has a key of the same name, readers take the last.
/// Any other value becomes the `payload` of a new object.
fn with_metadata(json: &str, metadata: &impl Serialize, of: Option<&Envelope>) -> (String, Inserted) {
    let fields = json.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    let (before, middle) = match fields.map(str::trim) {
        Some(fields) => ("{", fields),
        None => (r#"{"payload":"#, json),
    };
    let (mut object, mut inserted) = (before.as_bytes().to_vec(), None);
    match of {
        Some(envelope) => inserted = write_payload(envelope, middle.as_bytes(), &mut object),
        None => object.extend_from_slice(middle.as_bytes()),
    }
    object.extend((!middle.is_empty()).then_some(b','));
    (end_with_metadata(object, metadata), inserted)
}

/// Ends an object whose other fields are written.
fn end_with_metadata(mut object: Vec<u8>, metadata: &impl Serialize) -> String {
    let metadata = serde_json::to_string(metadata).unwrap_or_else(|_| "{}".to_owned());
    object.extend_from_slice(format!(r#""{METADATA}":{metadata}}}"#).as_bytes());
    String::from_utf8(object).unwrap_or_default()
}

struct Metadata<'a> {
    envelope: &'a Envelope,
    /// The tag of the message, if the event has another name.
    original_event: Option<&'a str>,
    cursor: Option<&'a str>,
}

impl Serialize for Metadata<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let envelope = self.envelope;
        let head = envelope.head();
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("id", &envelope.id())?;
        map.serialize_entry("topic", &format!("{}:{}", envelope.instance(), head.topic))?;
        if let Some(event) = self.original_event {
            map.serialize_entry("event", event)?;
        }
        map.serialize_entry("originating_node", envelope.originating_node())?;
        map.serialize_entry("reporting_node", envelope.reporting_node())?;
        map.serialize_entry("timestamp", &envelope.timestamp())?;
        for (name, id) in [
            ("correlation_id", head.correlation_id),
            ("causation_id", head.causation_id),
        ] {
            if let Some(id) = id {
                map.serialize_entry(name, id)?;
            }
        }
        if let Some((instance, topic)) = head.reply_to().and_then(|address| address.split_once('/')) {
            map.serialize_entry("reply_to", &format!("{instance}:{topic}"))?;
        }
        if !head.headers().is_empty() {
            map.serialize_entry("headers", &head.headers())?;
        }
        map.serialize_entry("cursor", &self.cursor)?;
        map.end()
    }
}

/// Removes our key from a payload, so that clients can publish received payloads. The other fields keep the text of
/// their values, and their order.
pub(crate) fn without_metadata(json: &str) -> String {
    if !json.contains(METADATA) {
        return json.to_owned();
    }
    let mut fields: BTreeMap<String, &RawValue> = serde_json::from_str(json).unwrap_or_default();
    if fields.remove(METADATA).is_none() {
        return json.to_owned();
    }
    let mut fields: Vec<_> = fields.into_iter().collect();
    // Each value is a part of `json`, so the addresses have the order of the fields.
    fields.sort_by_key(|(_, value)| value.get().as_ptr());
    let fields = fields.into_iter();
    let fields = fields.map(|(name, value)| format!("{}:{value}", serde_json::Value::from(name)));
    format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_is_the_last_key_and_other_values_are_wrapped() {
        let metadata = serde_json::json!({"id": 1});
        for (json, shown) in [
            (r#"{"a": 1.0}"#, r#"{"a": 1.0,"_bellwether":{"id":1}}"#),
            ("{ }", r#"{"_bellwether":{"id":1}}"#),
            ("[1,2]", r#"{"payload":[1,2],"_bellwether":{"id":1}}"#),
            (r#""{}""#, r#"{"payload":"{}","_bellwether":{"id":1}}"#),
            ("null", r#"{"payload":null,"_bellwether":{"id":1}}"#),
        ] {
            assert_eq!(with_metadata(json, &metadata, None).0, shown);
            assert!(serde_json::from_str::<serde_json::Value>(shown).is_ok());
        }
        let forged = with_metadata(r#"{"_bellwether":{"id":"forged"}}"#, &metadata, None).0;
        let read: serde_json::Value = serde_json::from_str(&forged).unwrap();
        assert_eq!(read["_bellwether"]["id"], 1, "the last of two counts");
    }

    #[test]
    fn metadata_is_removed_and_the_rest_stays_unchanged() {
        for (json, published) in [
            (r#"{"a": 1.0, "b":[ 1 ]}"#, r#"{"a": 1.0, "b":[ 1 ]}"#),
            (r#"{"a": 1.0,"_bellwether":{"id":1}}"#, r#"{"a":1.0}"#),
            (r#"{"_bellwether":1,"b\"":[ 1 ],"_bellwether":2}"#, r#"{"b\"":[ 1 ]}"#),
            (r#"["_bellwether"]"#, r#"["_bellwether"]"#),
            (r#"{"z":1,"_bellwether":{"id":1},"a":2}"#, r#"{"z":1,"a":2}"#),
            (r#"{"z":{"_bellwether":1}, "a":2}"#, r#"{"z":{"_bellwether":1}, "a":2}"#),
        ] {
            assert_eq!(without_metadata(json), published);
        }
    }
}
