//! A record in the [JSON of the journal](https://systemd.io/JOURNAL_EXPORT_FORMATS/).

use std::collections::BTreeMap;

use bellwether::catalogue::log_record::decoded;
use bytes::Bytes;
use serde_json::value::{RawValue, to_raw_value};

/// What stays of each field of a record that is too large for the node.
const SHORT_FIELD_BYTES: usize = 16 * 1024;
const MESSAGE: &str = "MESSAGE";

type Fields = BTreeMap<String, Box<RawValue>>;

pub(super) struct Record {
    /// `None` for a line that is no record.
    pub(super) cursor: Option<String>,
    pub(super) payload: Bytes,
    /// At the levels debug and trace, publishing can make a node log. Publishing these lines would never end.
    pub(super) is_own_debug_line: bool,
}

impl Record {
    pub(super) fn parse(line: Bytes) -> Self {
        let mut fields: Fields = serde_json::from_slice(&line).unwrap_or_default();
        let field = |name: &str| text_of(fields.get(name)?);
        let (cursor, message) = (field("__CURSOR"), field(MESSAGE));
        let is_own = ["_COMM", "SYSLOG_IDENTIFIER"]
            .into_iter()
            .filter_map(field)
            .any(|name| name == "bellwether");
        // The level follows the time.
        let level = message.as_deref().and_then(|text| text.split_whitespace().nth(1));
        let is_own_debug_line = is_own && matches!(level, Some("DEBUG" | "TRACE"));
        if let Some(bytes) = fields.get_mut(MESSAGE).filter(|raw| raw.get().starts_with('['))
            && let Some(text) = message.and_then(|text| to_raw_value(&text).ok())
        {
            *bytes = text;
        }
        // `journalctl` writes the fields in a random order. Sorted, they take a third less in packed history.
        let sorted = serde_json::to_vec(&fields).ok().filter(|_| !fields.is_empty());
        Self {
            cursor,
            payload: sorted.map_or(line, Bytes::from),
            is_own_debug_line,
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
    let mut fields: Fields = serde_json::from_slice(payload).ok()?;
    for field in fields.values_mut() {
        let text = text_of(field).unwrap_or_else(|| field.get().to_owned());
        let (kept, rest) = text.split_at(text.floor_char_boundary(SHORT_FIELD_BYTES));
        if !rest.is_empty() {
            *field = to_raw_value(&format!("{kept}… ({} more bytes are in the journal)", rest.len())).ok()?;
        }
    }
    serde_json::to_vec(&fields).ok()
}

/// A field with colours, or with bytes that are no UTF-8, is a list of numbers.
fn text_of(field: &RawValue) -> Option<String> {
    if !field.get().starts_with('[') {
        return serde_json::from_str(field.get()).ok();
    }
    let bytes: Vec<u8> = serde_json::from_str(field.get()).ok()?;
    Some(decoded(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_message_of_bytes_becomes_text_and_other_messages_stay() {
        for (given, expected) in [
            (json!(b"\x1b[31mM\xfcller \xc3\xa4"), json!("\x1b[31mMüller ä")),
            (json!(["one", "two"]), json!(["one", "two"])),
            (json!("[1]"), json!("[1]")),
        ] {
            let record = Record::parse(json!({"__CURSOR": "c", "MESSAGE": given}).to_string().into());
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
            assert_eq!(
                Record::parse(line.to_string().into()).is_own_debug_line,
                expected,
                "{line}"
            );
        }
    }

    #[test]
    fn fields_are_sorted_and_other_lines_stay() {
        for (line, expected) in [
            (r#"{"_PID":"1", "B":[1],"A":null}"#, r#"{"A":null,"B":[1],"_PID":"1"}"#),
            ("-- x", "-- x"),
        ] {
            assert_eq!(Record::parse(line.into()).payload, expected);
        }
    }
}
