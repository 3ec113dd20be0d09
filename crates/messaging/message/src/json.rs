//! The JSON form of a message, the same everywhere: HTTP, WebSocket, and the command line.

mod writer;

use std::borrow::Cow;
use std::sync::atomic::Ordering::Relaxed;

use base64::Engine;
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::value::RawValue;

pub use self::writer::JsonWriter;
use self::writer::{has_byte, needs_escapes};
use crate::payload_base64::PAYLOAD_BASE64;
use crate::{ContentType, Envelope};

/// Space that is reserved for a message in addition to its payload. Most need no more.
const FIELDS_BYTES: usize = 512;
/// The characters beyond ASCII at which some readers end a line, with their escapes.
const LINE_ENDS: [(&str, &str); 3] = [("\u{85}", r"\u0085"), ("\u{2028}", r"\u2028"), ("\u{2029}", r"\u2029")];

/// Writes an envelope as JSON.
///
/// `{"id","instance","topic","event","originating_node","reporting_node","timestamp","correlation_id","causation_id",
/// "schema_version","content_type","signed","payload"}`; `"reply_to"` and `"headers"` only if there are any. Absent ids
/// are null. The payload is a string for `text/…`, the JSON value itself for other JSON content (unchanged), and
/// otherwise `payload_base64`. A payload that does not match its content type becomes `payload_base64`, so that nothing
/// is lost.
#[derive(Debug, Clone, Copy)]
pub struct MessageJson<'a> {
    envelope: &'a Envelope,
    topic: Option<&'a str>,
    received_on: Option<&'a str>,
}

impl<'a> MessageJson<'a> {
    /// Wraps `envelope`.
    pub fn new(envelope: &'a Envelope) -> Self {
        Self {
            envelope,
            topic: None,
            received_on: None,
        }
    }

    /// Names another topic than the envelope has, for a message that stands for an earlier message.
    #[must_use]
    pub fn topic(mut self, topic: &'a str) -> Self {
        self.topic = Some(topic);
        self
    }

    /// Adds `received_on`, the node that delivered the message, for output that combines several nodes.
    #[must_use]
    pub fn received_on(mut self, node: &'a str) -> Self {
        self.received_on = Some(node);
        self
    }

    /// Appends the JSON to `out`, on one line.
    pub fn write(&self, out: &mut Vec<u8>) {
        out.reserve(FIELDS_BYTES + self.envelope.payload().len());
        let content_type = self.write_before_payload(out);
        self.write_payload(&content_type, out);
        out.push(b'}');
    }

    /// Appends the JSON up to the comma before the payload, and returns the type of that.
    #[doc(hidden)]
    pub fn write_before_payload(&self, out: &mut Vec<u8>) -> ContentType {
        let envelope = self.envelope;
        let head = envelope.head();
        let reporting_node = envelope.reporting_node();
        let content_type = head.content_type();
        out.reserve(FIELDS_BYTES);
        let mut json = JsonWriter(out);
        json.raw(r#"{"id":""#).message_id(envelope);
        json.raw(r#"","instance":""#).raw(envelope.instance().name());
        json.raw(r#"","topic":"#).string(self.topic.unwrap_or(head.topic));
        json.raw(r#","event":"#).string(head.event);
        json.raw(r#","originating_node":"#)
            .string(head.originating_node.unwrap_or(reporting_node));
        json.raw(r#","reporting_node":"#).string(reporting_node);
        if let Some(node) = self.received_on {
            json.raw(r#","received_on":"#).string(node);
        }
        json.raw(r#","timestamp":""#)
            .raw(head.timestamp(envelope.source().epoch).text());
        json.raw(r#"","correlation_id":"#).value(&head.correlation_id);
        json.raw(r#","causation_id":"#).value(&head.causation_id);
        json.raw(r#","schema_version":"#).number(head.schema_version);
        if let Some(address) = head.reply_to() {
            json.raw(r#","reply_to":"#).string(address);
        }
        if !head.headers().is_empty() {
            json.raw(r#","headers":"#).headers(head.headers());
        }
        json.raw(r#","content_type":"#).string(content_type.name());
        json.raw(r#","signed":"#).value(&envelope.is_signed());
        content_type
    }

    /// Appends the payload with its comma and its key.
    #[doc(hidden)]
    pub fn write_payload(&self, content_type: &ContentType, out: &mut Vec<u8>) {
        let (mut json, payload, (bit, notes)) =
            (JsonWriter(out), self.envelope.payload(), self.envelope.verbatim_note());
        // Only the first of many subscribers parses it.
        if notes.load(Relaxed) & bit != 0 && !content_type.is_json_string() {
            json.raw(r#","payload":"#).raw(payload.trim_ascii());
            return;
        }
        match Payload::of(payload, content_type) {
            Payload::Json(value) => {
                if matches!(value, Cow::Borrowed(value) if !has_line_ends(value)) {
                    notes.fetch_or(bit, Relaxed);
                }
                json.raw(r#","payload":"#).raw(&*value)
            }
            Payload::Text(text) => json.raw(r#","payload":"#).string(text),
            Payload::Bytes(bytes) => json.raw(r#","payload_base64":"#).base64(bytes),
        };
    }

    /// The bytes of the payload, if every format has them as they are: a JSON value, or the inside of a string. The first caller
    /// parses them, and notes the result in the message.
    #[doc(hidden)]
    pub fn verbatim_payload(&self, content_type: &ContentType) -> Option<&'a [u8]> {
        let (payload, (bit, notes)) = (self.envelope.payload(), self.envelope.verbatim_note());
        if notes.load(Relaxed) & bit == 0 {
            let text = match Payload::of(payload, content_type) {
                Payload::Json(Cow::Borrowed(value)) => Some(value),
                Payload::Text(text) => Some(text).filter(|text| !needs_escapes(text)),
                Payload::Json(Cow::Owned(_)) | Payload::Bytes(_) => None,
            };
            text.filter(|text| !has_line_ends(text))?;
            notes.fetch_or(bit, Relaxed);
        }
        Some(match content_type.is_json_string() {
            true => payload,
            false => payload.trim_ascii(),
        })
    }
}

fn has_line_ends(json: &str) -> bool {
    !json.is_ascii() && LINE_ENDS.iter().any(|(raw, _)| json.contains(raw))
}

/// Escapes, in the JSON from `start` on, the characters beyond ASCII at which some readers end a line. JSON has them only
/// in strings, so its value stays the same.
#[doc(hidden)]
pub fn escape_line_ends(out: &mut Vec<u8>, start: usize) {
    let beyond_ascii = out.get(start..).filter(|json| !json.is_ascii());
    let json = beyond_ascii.and_then(|json| str::from_utf8(json).ok());
    if let Some(json) = json.filter(|json| has_line_ends(json)) {
        let escaped = (LINE_ENDS.iter()).fold(json.to_owned(), |json, (raw, escape)| json.replace(raw, escape));
        out.truncate(start);
        out.extend_from_slice(escaped.as_bytes());
    }
}

/// Adds `cursor`, the position after it, to an item of a stream, whose JSON begins at `start`. `write` appends it as a
/// JSON string. In a message it is the last key. All other items have a single key, by which programs know them, and get
/// it within that.
pub fn add_cursor(out: &mut Vec<u8>, start: usize, write: impl FnOnce(&mut Vec<u8>)) {
    let item = out.get(start..).unwrap_or_default();
    let end: &[u8] = match item.starts_with(br#"{"id":"#) {
        true => b"}",
        false => b"}}",
    };
    if !item.ends_with(end) {
        return;
    }
    out.truncate(out.len() - end.len());
    if out.last() != Some(&b'{') {
        out.push(b',');
    }
    out.extend_from_slice(br#""cursor":"#);
    write(out);
    out.extend_from_slice(end);
}

/// Has the fields that [`write`](MessageJson::write) writes. Also for other formats than JSON, and for
/// `#[serde(flatten)]`, which adds a message to other fields.
impl Serialize for MessageJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let envelope = self.envelope;
        let head = envelope.head();
        let reporting_node = envelope.reporting_node();
        let content_type = head.content_type();
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("id", &envelope.id())?;
        map.serialize_entry("instance", &envelope.instance())?;
        map.serialize_entry("topic", self.topic.unwrap_or(head.topic))?;
        map.serialize_entry("event", head.event)?;
        map.serialize_entry("originating_node", head.originating_node.unwrap_or(reporting_node))?;
        map.serialize_entry("reporting_node", reporting_node)?;
        if let Some(node) = self.received_on {
            map.serialize_entry("received_on", node)?;
        }
        map.serialize_entry("timestamp", &head.timestamp(envelope.source().epoch))?;
        map.serialize_entry("correlation_id", &head.correlation_id)?;
        map.serialize_entry("causation_id", &head.causation_id)?;
        map.serialize_entry("schema_version", &head.schema_version)?;
        if let Some(address) = head.reply_to() {
            map.serialize_entry("reply_to", address)?;
        }
        if !head.headers().is_empty() {
            map.serialize_entry("headers", &head.headers())?;
        }
        map.serialize_entry("content_type", content_type.name())?;
        map.serialize_entry("signed", &envelope.is_signed())?;
        match Payload::of(envelope.payload(), &content_type) {
            // It is valid, so this is always `Some`.
            Payload::Json(value) => map.serialize_entry("payload", &serde_json::from_str::<&RawValue>(&value).ok())?,
            Payload::Text(text) => map.serialize_entry("payload", text)?,
            Payload::Bytes(bytes) => map.serialize_entry("payload_base64", &PAYLOAD_BASE64.encode(bytes))?,
        }
        map.end()
    }
}

/// A payload in the form in which clients get it.
enum Payload<'a> {
    /// A JSON value, on one line.
    Json(Cow<'a, str>),
    /// A string.
    Text(&'a str),
    /// Bytes for base64.
    Bytes(&'a [u8]),
}

impl<'a> Payload<'a> {
    fn of(payload: &'a [u8], content_type: &ContentType) -> Self {
        if content_type.is_json_string()
            && let Ok(text) = std::str::from_utf8(payload)
        {
            Self::Text(text)
        } else if content_type.is_json()
            && let Ok(value) = serde_json::from_slice::<&RawValue>(payload)
        {
            Self::Json(on_one_line(value.get()))
        } else {
            Self::Bytes(payload)
        }
    }
}

/// Replaces line breaks by blanks, because they would split the message in a line-based output. A JSON string cannot
/// contain a raw line break, so in valid JSON every one is white space between tokens.
pub(crate) fn on_one_line(text: &str) -> Cow<'_, str> {
    if has_byte(text, |byte| (byte == b'\n') | (byte == b'\r')) {
        Cow::Owned(text.replace(['\n', '\r'], " "))
    } else {
        Cow::Borrowed(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ContentType, Draft, Headers, Instance, NodeId, Topic, sample};

    fn seal(draft: &Draft) -> Envelope {
        sample::envelope(draft, Instance::Alerts)
    }

    fn json(draft: &Draft) -> String {
        let mut json = Vec::new();
        MessageJson::new(&seal(draft)).write(&mut json);
        String::from_utf8(json).unwrap()
    }

    fn draft() -> Draft {
        Draft::new(Topic::new("t").unwrap(), "e")
    }

    #[test]
    fn the_json_form_is_fixed() {
        assert_eq!(
            json(&draft().json(r#"{"n": 1.0, "a":1e2}"#)),
            r#"{"id":"alerts/a/1/1","instance":"alerts","topic":"t","event":"e","originating_node":"a","reporting_node":"a","timestamp":"1970-01-01T00:00:00.000Z","correlation_id":null,"causation_id":null,"schema_version":1,"content_type":"application/json","signed":false,"payload":{"n": 1.0, "a":1e2}}"#
        );
    }

    #[test]
    fn the_cursor_is_the_last_key_of_a_message_and_within_all_other_items() {
        for (item, expected) in [
            (r#"{"id":"a","payload":{}}"#, r#"{"id":"a","payload":{},"cursor":"AQ"}"#),
            (r#"{"live":{"replayed":3}}"#, r#"{"live":{"replayed":3,"cursor":"AQ"}}"#),
            (r#"{"novelty":{}}"#, r#"{"novelty":{"cursor":"AQ"}}"#),
            (r#"{"novelty":1}"#, r#"{"novelty":1}"#),
        ] {
            let mut out = [b"}}", item.as_bytes()].concat();
            add_cursor(&mut out, 2, |out| out.extend_from_slice(br#""AQ""#));
            assert_eq!(out.get(2..), Some(expected.as_bytes()));
        }
    }

    #[test]
    fn serde_writes_the_same_also_among_other_fields() {
        #[derive(serde::Serialize)]
        struct Line<'a> {
            n: u8,
            #[serde(flatten)]
            message: MessageJson<'a>,
        }

        let draft = draft().json(r#"{"b": 1.0, "a":1e2}"#);
        let (envelope, written) = (seal(&draft), json(&draft));
        let message = MessageJson::new(&envelope);
        assert_eq!(serde_json::to_string(&message).unwrap(), written);
        let line = serde_json::to_string(&Line { n: 1, message }).unwrap();
        assert_eq!(line, written.replacen('{', r#"{"n":1,"#, 1));
    }

    #[test]
    fn serde_writes_all_optional_fields_the_same() {
        let mut headers = Headers::default();
        headers.push("b", "1").unwrap();
        headers.push("a", "2").unwrap();
        headers.push("b", "3").unwrap();
        let draft = draft()
            .originating_node(NodeId::new("till").unwrap())
            .correlation_id("c")
            .causation_id("d")
            .reply_to("events/inbox")
            .headers(headers);
        for draft in [draft.clone().text("\"\n"), draft.payload(ContentType::Bytes, [0])] {
            let envelope = seal(&draft);
            let message = MessageJson::new(&envelope).topic("other").received_on("b");
            let mut written = Vec::new();
            message.write(&mut written);
            assert_eq!(serde_json::to_vec(&message).unwrap(), written);
        }
    }

    #[test]
    fn other_formats_than_json_have_the_same_fields() {
        let envelope = seal(&draft().text("hi"));
        let table = toml::Table::try_from(MessageJson::new(&envelope)).unwrap();
        for (name, text) in [
            ("id", "alerts/a/1/1"),
            ("topic", "t"),
            ("timestamp", "1970-01-01T00:00:00.000Z"),
            ("payload", "hi"),
        ] {
            assert_eq!(table[name].as_str(), Some(text));
        }
        assert_eq!(table["schema_version"].as_integer(), Some(1));
    }

    #[test]
    fn optional_fields_appear_only_when_set() {
        let mut headers = Headers::default();
        headers.push("Trace", "17").unwrap();
        let full = json(&draft().json("{}").reply_to("events/inbox").headers(headers.clone()));
        let expected = r#""schema_version":1,"reply_to":"events/inbox","headers":{"Trace":"17"},"content_type":"#;
        assert!(full.contains(expected), "{full}");
        headers.push("Trace", "\"").unwrap();
        let several = json(&draft().json("{}").headers(headers));
        assert!(several.contains(r#","headers":{"Trace":["17","\""]},"#), "{several}");
    }

    #[test]
    fn text_from_publishers_is_escaped() {
        let topic = Topic::new(r#"t"\"#).unwrap();
        let draft = Draft::new(topic, r#"say "hi""#)
            .correlation_id(r"a\b")
            .causation_id("é");
        let long = "x".repeat(10_000);
        let json = json(&draft.text(format!("\"\\\0\t\r\n\u{1b}\u{7f}\u{2028}{long}\n")));
        let payload = format!("\"\\\"\\\\\\u0000\\t\\r\\n\\u001b\u{7f}\u{2028}{long}\\n\"}}");
        for part in [
            r#","topic":"t\"\\","event":"say \"hi\"","#,
            r#","correlation_id":"a\\b","causation_id":"é","#,
        ] {
            assert!(json.contains(part), "{part}");
        }
        assert!(json.ends_with(&payload));
    }

    #[test]
    fn payloads_follow_their_content_type() {
        for (content_type, payload, shown) in [
            ("text/plain", &b"a\"b"[..], r#""payload":"a\"b"}"#),
            ("text/json", b"[1]", r#""payload":"[1]"}"#),
            ("text/x+json", b"[1]", r#""payload":[1]}"#),
            ("Application/Problem+JSON; charset=utf-8", b"[1]", r#""payload":[1]}"#),
            ("TEXT/Csv", b"1;2", r#""payload_base64":"MTsy"}"#),
            ("application/octet-stream", b"\0\xff", r#""payload_base64":"AP8="}"#),
            // On one line.
            ("application/json", b"{\n \"a\":1}", r#""payload":{  "a":1}}"#),
            // A wrong content type loses nothing.
            ("application/json", b"not json", r#""payload_base64":"bm90IGpzb24="}"#),
            ("text/plain", b"\xff", r#""payload_base64":"/w=="}"#),
        ] {
            let json = json(&draft().payload(ContentType::from_name(content_type), payload));
            assert!(json.ends_with(shown), "{json}");
        }
    }
}
