//! A record in the [JSON of the journal](https://systemd.io/JOURNAL_EXPORT_FORMATS/).

use std::borrow::Cow;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use bellwether::catalogue::log_record::{CONTINUATION, TRACEBACK_LEVEL};
use bellwether_message::ContentType;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};

use super::tracebacks::{Printed, Tracebacks};

/// What stays of each field of a record that is too large for the node.
const SHORT_FIELD_BYTES: usize = 16 * 1024;
const MESSAGE: &str = "MESSAGE";

/// Most records have fewer fields.
const USUAL_FIELDS: usize = 40;

/// The fields of a record by name. `journalctl` writes them in a random order; sorted, they take a third less in packed history.
struct Fields<'a>(Vec<(&'a str, Cow<'a, RawValue>)>);

impl<'a> Fields<'a> {
    /// `None` unless the line is an object whose names need no escapes, as those of the journal.
    fn of(line: &'a [u8]) -> Option<Self> {
        let mut json = serde_json::Deserializer::from_str(str::from_utf8(line).ok()?);
        let mut fields = json.deserialize_map(Self(Vec::with_capacity(USUAL_FIELDS))).ok()?;
        json.end().ok()?;
        fields.0.sort_by_key(|(name, _)| *name);
        Some(fields)
    }

    fn get(&self, wanted: &str) -> Option<&RawValue> {
        self.0
            .iter()
            .find(|(name, _)| *name == wanted)
            .map(|(_, value)| &**value)
    }

    /// The line, if a unit or a container has printed it. Programs that log to the journal send a traceback as one record.
    fn printed(&self) -> Option<Printed> {
        let raw = |name| self.get(name).map(RawValue::get);
        let container = raw("CONTAINER_ID").or_else(|| raw("CONTAINER_NAME"));
        if container.is_none() && raw("_TRANSPORT") != Some(r#""stdout""#) {
            return None;
        }
        // The priority tells the standard error of a container from its standard output.
        let (priority, mut stream) = (raw("PRIORITY"), DefaultHasher::new());
        let of_unit = ["_STREAM_ID", "_PID", "SYSLOG_IDENTIFIER"].map(raw);
        (of_unit, container.zip(priority)).hash(&mut stream);
        let micros = raw("__REALTIME_TIMESTAMP").and_then(|time| time.trim_matches('"').parse().ok());
        Some(Printed {
            stream: stream.finish(),
            at: Duration::from_micros(micros.unwrap_or(0)),
            has_error_priority: priority == Some(r#""3""#),
            text: text_of(self.get(MESSAGE)?)?,
        })
    }

    fn to_json(&self) -> Vec<u8> {
        let bytes = self
            .0
            .iter()
            .map(|(name, value)| name.len() + value.get().len() + r#""":,"#.len());
        let mut json = String::with_capacity(bytes.sum::<usize>() + 1);
        json.push('{');
        for (name, value) in &self.0 {
            let begin = if json.len() == 1 { "\"" } else { ",\"" };
            json.extend([begin, name, "\":", value.get()]);
        }
        json.push('}');
        json.into_bytes()
    }
}

impl<'a> Visitor<'a> for Fields<'a> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry()? {
            self.0.push((name, Cow::Borrowed(value)));
        }
        Ok(self)
    }
}

pub(super) struct Record {
    /// `None` for a line that is no record.
    pub(super) cursor: Option<String>,
    pub(super) content_type: ContentType,
    pub(super) payload: Vec<u8>,
    /// At the levels debug and trace, publishing can make a node log. Publishing these lines would never end.
    pub(super) is_own_debug_line: bool,
}

impl Record {
    pub(super) fn parse(line: &[u8], tracebacks: &mut Tracebacks) -> Self {
        let Some(mut fields) = Fields::of(line) else {
            return Self {
                cursor: None,
                content_type: ContentType::detect(line),
                payload: line.to_vec(),
                is_own_debug_line: false,
            };
        };
        let names = ["_COMM", "SYSLOG_IDENTIFIER"].map(|name| fields.get(name).map(RawValue::get));
        let own_message = fields
            .get(MESSAGE)
            .filter(|_| names.contains(&Some(r#""bellwether""#)))
            .and_then(text_of);
        // The level follows the time.
        let level = own_message.as_deref().and_then(|text| text.split_whitespace().nth(1));
        for (name, value) in &mut fields.0 {
            if *name == MESSAGE
                && value.get().starts_with('[')
                && let Some(text) = text_of(value).and_then(|text| to_raw_value(&text).ok())
            {
                *value = Cow::Owned(text);
            }
        }
        if let Some(mark) = fields.printed().and_then(|line| tracebacks.mark(&line))
            && let Ok(metadata) = to_raw_value(&json!({TRACEBACK_LEVEL: mark.level, CONTINUATION: mark.continues}))
        {
            fields.0.push(("metadata", Cow::Owned(metadata)));
        }
        Self {
            cursor: fields.get("__CURSOR").and_then(text_of),
            content_type: ContentType::Json,
            payload: fields.to_json(),
            is_own_debug_line: matches!(level, Some("DEBUG" | "TRACE")),
        }
    }

    /// Whether a cursor names this record.
    pub(super) fn is_at(&self, cursor: &str) -> bool {
        self.cursor.as_deref().map(lasting_part) == Some(lasting_part(cursor))
    }
}

/// The part of a cursor that stays when journald moves its record from memory to disk.
pub(super) fn lasting_part(cursor: &str) -> &str {
    &cursor[cursor.find(";b=").unwrap_or(0)..]
}

/// The id of the boot in a cursor.
pub(super) fn boot_of(cursor: &str) -> Option<&str> {
    cursor.split(';').find_map(|part| part.strip_prefix("b="))
}

/// A record with only the beginnings of its long fields.
pub(super) fn shortened(payload: &[u8]) -> Option<Vec<u8>> {
    let mut fields = Fields::of(payload)?;
    for (_, field) in &mut fields.0 {
        let text = text_of(field).unwrap_or_else(|| field.get().to_owned());
        let (kept, rest) = text.split_at(text.floor_char_boundary(SHORT_FIELD_BYTES));
        if !rest.is_empty() {
            let short = format!("{kept}… ({} more bytes are in the journal)", rest.len());
            *field = Cow::Owned(to_raw_value(&short).ok()?);
        }
    }
    Some(fields.to_json())
}

/// A field with colours, or with bytes that are no UTF-8, is a list of numbers.
fn text_of(field: &RawValue) -> Option<String> {
    if !field.get().starts_with('[') {
        return serde_json::from_str(field.get()).ok();
    }
    let bytes: Vec<u8> = serde_json::from_str(field.get()).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use bellwether::catalogue::log_record::LogRecord;
    use bellwether_message::Severity::{Error, Info};
    use serde_json::Value;

    use super::*;

    fn parse(line: &[u8]) -> Record {
        Record::parse(line, &mut Tracebacks::default())
    }

    #[test]
    fn only_printed_lines_of_the_same_stream_continue_a_traceback() {
        let mut tracebacks = Tracebacks::default();
        for (transport, stream, text, expected) in [
            ("stdout", "1", "Traceback (most recent call last):", (Error, false)),
            ("stdout", "2", "  other", (Info, false)),
            ("syslog", "1", "  other", (Info, false)),
            ("stdout", "1", "  own", (Error, true)),
        ] {
            let line = json!({"_TRANSPORT": transport, "_STREAM_ID": stream, "PRIORITY": "6", "MESSAGE": text});
            let shipped = Record::parse(line.to_string().as_bytes(), &mut tracebacks);
            let record = LogRecord::read("journal:a", &shipped.payload);
            assert_eq!((record.level.unwrap(), record.continues), expected, "{line}");
        }
    }

    #[test]
    fn a_message_of_bytes_becomes_text_and_other_messages_stay() {
        for (given, expected) in [
            (json!(b"\x1b[31mM\xfcller \xc3\xa4"), json!("\x1b[31mM\u{FFFD}ller ä")),
            (json!(["one", "two"]), json!(["one", "two"])),
            (json!("[1]"), json!("[1]")),
        ] {
            let record = parse(json!({"__CURSOR": "c", "MESSAGE": given}).to_string().as_bytes());
            let payload: Value = serde_json::from_slice(&record.payload).unwrap();
            assert_eq!(payload, json!({"__CURSOR": "c", "MESSAGE": expected}));
        }
    }

    #[test]
    fn only_the_debug_lines_of_this_program_are_left_out() {
        for (program, level, expected) in [
            ("bellwether", "DEBUG", true),
            ("bellwether", "TRACE", true),
            ("bellwether", " WARN", false),
            ("shop", "DEBUG", false),
        ] {
            let line = json!({"_COMM": program, "MESSAGE": format!("2026-01-01T00:00:00.000000Z {level} a: b")});
            assert_eq!(parse(line.to_string().as_bytes()).is_own_debug_line, expected, "{line}");
        }
    }

    #[test]
    fn fields_are_sorted_and_other_lines_stay() {
        for (line, expected) in [
            (r#"{"_PID":"1", "B":[1],"A":null}"#, r#"{"A":null,"B":[1],"_PID":"1"}"#),
            ("-- x", "-- x"),
            ("{}", "{}"),
            (r#"{"B":1,"A":2} x"#, r#"{"B":1,"A":2} x"#),
            (r#"{"B\"":1,"A":2}"#, r#"{"B\"":1,"A":2}"#),
        ] {
            assert_eq!(parse(line.as_bytes()).payload, expected.as_bytes());
        }
    }
}
