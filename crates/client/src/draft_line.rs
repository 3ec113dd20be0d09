//! Drafts as lines of JSON, for requests with several messages.

use std::num::NonZeroU16;

use base64::Engine;
use bellwether_message::payload_base64::PAYLOAD_BASE64;
use bellwether_message::{ContentType, DEFAULT_EVENT, Draft, HeadersView, Instance, NodeId, Topic};
use serde::Serialize;
use serde_json::value::RawValue;

/// Content type of the lines.
pub(crate) const NDJSON: &str = "application/x-ndjson";
/// Up to this size, a text fits into a line even if JSON escapes every character: a node allows 64 KiB in a line beside
/// the largest payload.
const SHORT_BYTES: usize = 8 * 1024;

/// A message in the JSON form that nodes accept.
#[derive(Serialize)]
struct Line<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    instance: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    originating_node: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    correlation_id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    causation_id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_version: Option<NonZeroU16>,
    #[serde(skip_serializing_if = "HeadersView::is_empty")]
    headers: HeadersView<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reply_to: Option<&'a str>,
}

/// Appends a draft as a line of JSON. Its payload arrives byte for byte: one that JSON could change is sent in base64.
pub(crate) fn write_line(lines: &mut Vec<u8>, instance: Instance, draft: &Draft) {
    write(lines, Some((instance, &draft.topic)), draft);
}

/// Appends a draft like [`write_line`], but without its topic, which the path of the request has.
pub(crate) fn write_event(lines: &mut Vec<u8>, draft: &Draft) {
    write(lines, None, draft);
}

fn write(lines: &mut Vec<u8>, place: Option<(Instance, &Topic)>, draft: &Draft) {
    let text = std::str::from_utf8(&draft.payload).ok();
    let is_string = draft.content_type.is_json_string();
    let json = text.filter(|_| !is_string && draft.content_type.is_json());
    let json = json.and_then(unchanged_json);
    let text = text.filter(|text| is_string && is_plain(text));
    // A node assumes a content type for each form of the payload; only another one is sent.
    let (payload_base64, assumed) = match (json, text) {
        (Some(_), _) => (None, ContentType::Json),
        (_, Some(_)) => (None, ContentType::Text),
        (None, None) => (Some(PAYLOAD_BASE64.encode(&draft.payload)), ContentType::Bytes),
    };
    let line = Line {
        instance: place.map(|(instance, _)| instance.name()),
        topic: place.map(|(_, topic)| topic.as_str()),
        event: Some(&*draft.event).filter(|event| *event != DEFAULT_EVENT),
        payload: json,
        text,
        payload_base64,
        content_type: Some(draft.content_type.name()).filter(|_| draft.content_type != assumed),
        originating_node: draft.originating_node.as_ref().map(NodeId::as_str),
        correlation_id: draft.correlation_id.as_deref(),
        causation_id: draft.causation_id.as_deref(),
        schema_version: NonZeroU16::new(draft.schema_version),
        headers: draft.headers.view(),
        reply_to: draft.reply_to.as_deref(),
    };
    serde_json::to_writer(&mut *lines, &line).expect("texts can be written into memory as JSON");
    lines.push(b'\n');
}

/// Whether a text is sent as a JSON string: it fits with every character escaped, or is no longer than in base64.
fn is_plain(text: &str) -> bool {
    let added_by_escape = |byte: u8| match byte {
        b'"' | b'\\' => 1,
        ..0x20 => 5,
        _ => 0,
    };
    text.len() <= SHORT_BYTES || text.bytes().map(added_by_escape).sum::<usize>() <= text.len() / 3
}

/// The text as JSON, if it can be put into a line unchanged and so arrives byte for byte.
fn unchanged_json(text: &str) -> Option<&RawValue> {
    let json: &RawValue = serde_json::from_str(text).ok()?;
    (json.get().len() == text.len() && !text.contains('\n')).then_some(json)
}
