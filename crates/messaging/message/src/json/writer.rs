//! Writes JSON into a buffer.

use base64::Engine;
use serde::Serialize;

use crate::payload_base64::PAYLOAD_BASE64;
use crate::{Envelope, HeadersView};

/// Appends JSON to a buffer, for everything that a node writes once per message. Keys and punctuation are copied as
/// they are, while serde would search each key for characters to escape.
#[derive(Debug)]
pub struct JsonWriter<'a>(pub &'a mut Vec<u8>);

impl JsonWriter<'_> {
    /// Appends a part of the JSON as it is.
    #[inline]
    pub fn raw(&mut self, json: impl AsRef<[u8]>) -> &mut Self {
        self.0.extend_from_slice(json.as_ref());
        self
    }

    /// Appends a string.
    pub fn string(&mut self, text: &str) -> &mut Self {
        match needs_escapes(text) {
            true => self.value(text),
            false => self.raw("\"").raw(text).raw("\""),
        }
    }

    /// Appends a number.
    pub fn number(&mut self, number: impl Into<u64>) -> &mut Self {
        let number: u64 = number.into();
        self.value(&number)
    }

    /// Appends the id of a message, without quotes.
    pub fn message_id(&mut self, envelope: &Envelope) -> &mut Self {
        let source = envelope.source();
        self.raw(envelope.instance().name()).raw("/").raw(source.node.as_str());
        self.raw("/").number(source.epoch.0).raw("/").number(envelope.seq())
    }

    /// Appends headers as an object.
    pub(super) fn headers(&mut self, headers: HeadersView<'_>) -> &mut Self {
        let mut all = headers.iter();
        match (all.next(), all.next()) {
            (Some((name, value)), None) => self.raw("{").string(name).raw(":").string(value).raw("}"),
            // Several may have the same name.
            _ => self.value(&headers),
        }
    }

    /// Appends bytes as a string of base64.
    pub(super) fn base64(&mut self, bytes: &[u8]) -> &mut Self {
        self.raw("\"");
        let start = self.0.len();
        self.0.resize(start + bytes.len().div_ceil(3) * 4, 0);
        let text = self.0.get_mut(start..).unwrap_or_default();
        PAYLOAD_BASE64
            .encode_slice(bytes, text)
            .expect("4 characters hold 3 bytes");
        self.raw("\"")
    }

    /// Appends a value that serde can always write: text, a number, headers.
    pub(super) fn value(&mut self, value: &(impl Serialize + ?Sized)) -> &mut Self {
        serde_json::to_writer(&mut *self.0, value).expect("such a value has a JSON form");
        self
    }
}

/// Whether a JSON string cannot have `text` as it is.
pub(super) fn needs_escapes(text: &str) -> bool {
    has_byte(text, |byte| (byte < b' ') | (byte == b'"') | (byte == b'\\'))
}

/// Whether `text` contains such a byte. Checks every byte instead of ending at the first one found: the compiler turns
/// that into vector instructions.
pub(super) fn has_byte(text: &str, is_such: impl Fn(u8) -> bool) -> bool {
    text.as_bytes().iter().fold(false, |found, byte| found | is_such(*byte))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn written(text: &str) -> String {
        let mut json = Vec::new();
        JsonWriter(&mut json).string(text);
        String::from_utf8(json).unwrap()
    }

    #[test]
    fn only_quotes_backslashes_and_control_characters_are_escaped() {
        for (text, json) in [
            ("", r#""""#),
            ("é / \u{7f}\u{2028}\u{2029}😀", "\"é / \u{7f}\u{2028}\u{2029}😀\""),
            (r#"say "a\b""#, r#""say \"a\\b\"""#),
            ("\0\u{8}\t\n\u{c}\r\u{1f} ", r#""\u0000\b\t\n\f\r\u001f ""#),
        ] {
            assert_eq!(written(text), json);
        }
    }

    #[test]
    fn a_single_character_is_escaped_wherever_it_is_in_a_long_text() {
        for at in 0..200 {
            let (before, after) = ("x".repeat(at), "ü".repeat(200 - at));
            assert_eq!(
                written(&format!("{before}\n{after}")),
                format!(r#""{before}\n{after}""#)
            );
        }
    }

    proptest! {
        #[test]
        fn any_string_is_written_as_serde_writes_it(text in any::<String>()) {
            prop_assert_eq!(written(&text), serde_json::to_string(&text).unwrap());
        }
    }
}
