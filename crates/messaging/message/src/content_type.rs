//! Content types: the format of a payload, as far as the mesh needs to know it.

use std::borrow::Cow;
use std::fmt;

/// Media type of a payload. The three common ones take one byte on the wire.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub enum ContentType {
    /// `application/json`: shown to clients as a JSON value.
    #[default]
    Json,
    /// `text/plain`: shown to clients as a JSON string.
    Text,
    /// `application/octet-stream`: shown to clients in base64.
    Bytes,
    /// Any other media type: JSON is shown as a value, `text/…` as a string, the rest in base64.
    Other(Cow<'static, str>),
}

impl ContentType {
    /// Returns the media type with this name. Parameters (`; charset=utf-8`) are kept as given.
    pub fn from_name(name: &str) -> Self {
        match name {
            "application/json" => Self::Json,
            "text/plain" => Self::Text,
            "application/octet-stream" => Self::Bytes,
            other => Self::Other(Cow::Owned(other.to_owned())),
        }
    }

    /// Detects the media type of a payload that came without one: JSON, plain text, or bytes. Only an object or a list
    /// counts as JSON, so that a log line such as `404` remains text.
    pub fn detect(payload: &[u8]) -> Self {
        let is_json = |text: &str| {
            text.trim_ascii_start().starts_with(['{', '['])
                && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
        };
        match std::str::from_utf8(payload) {
            Err(_) => Self::Bytes,
            Ok(text) if is_json(text) => Self::Json,
            Ok(_) => Self::Text,
        }
    }

    /// Name of the media type in HTTP and JSON.
    pub fn name(&self) -> &str {
        match self {
            Self::Json => "application/json",
            Self::Text => "text/plain",
            Self::Bytes => "application/octet-stream",
            Self::Other(name) => name,
        }
    }

    /// Whether the payload is JSON: `application/json`, any other `…/json`, and `…+json`.
    pub fn is_json(&self) -> bool {
        let is_json = |name: &str| {
            let subtype = name.split_once('/').map_or("", |(_, subtype)| subtype);
            let suffix = subtype.rsplit_once('+').map_or(subtype, |(_, suffix)| suffix);
            suffix.eq_ignore_ascii_case("json")
        };
        match self {
            Self::Json => true,
            Self::Text | Self::Bytes => false,
            Self::Other(_) => is_json(self.media_type()),
        }
    }

    /// Whether a node takes a body of this type for many messages, one on each line.
    #[doc(hidden)]
    pub fn is_ndjson(&self) -> bool {
        let names = ["application/x-ndjson", "application/ndjson", "application/jsonl"];
        names.iter().any(|name| name.eq_ignore_ascii_case(self.media_type()))
    }

    /// Whether the payload is text: `text/…`, except JSON.
    pub fn is_text(&self) -> bool {
        match self {
            Self::Text => true,
            Self::Json | Self::Bytes => false,
            Self::Other(_) => {
                let kind = self.media_type().split_once('/').map_or("", |(kind, _)| kind);
                kind.eq_ignore_ascii_case("text") && !self.is_json()
            }
        }
    }

    /// Whether the JSON of a message has the payload as a string: `text/…`, except `…+json`. Other JSON payloads are
    /// values in it.
    ///
    /// The name counts as it was given. Clients read messages by the same rule.
    pub fn is_json_string(&self) -> bool {
        match self {
            Self::Text => true,
            Self::Json | Self::Bytes => false,
            Self::Other(name) => name.starts_with("text/") && !name.ends_with("+json"),
        }
    }

    /// The name without parameters.
    pub fn media_type(&self) -> &str {
        let name = self.name();
        name.split_once(';').map_or(name, |(media_type, _)| media_type).trim()
    }
}

impl fmt::Display for ContentType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names with the answers of `is_json`, `is_text` and `is_json_string`. Case and parameters count for the last one.
    #[test]
    fn json_and_text_are_recognized_by_name() {
        for (name, expected) in [
            ("application/json", [true, false, false]),
            ("Application/JSON; charset=utf-8", [true, false, false]),
            ("application/vnd.shop.order+JSON ; version=2", [true, false, false]),
            ("text/json", [true, false, true]),
            ("text/x+json", [true, false, false]),
            ("text/x+json; version=2", [true, false, true]),
            ("text/plain", [false, true, true]),
            ("text/csv;header=present", [false, true, true]),
            ("TEXT/Csv", [false, true, false]),
            ("application/x-ndjson", [false; 3]),
            ("application/json-seq", [false; 3]),
            ("image/svg+xml", [false; 3]),
            ("json", [false; 3]),
            ("", [false; 3]),
        ] {
            let given = ContentType::from_name(name);
            assert_eq!(
                [given.is_json(), given.is_text(), given.is_json_string()],
                expected,
                "{name}"
            );
            assert_eq!(given.name(), name, "the name is kept as given");
        }
    }

    #[test]
    fn only_objects_and_lists_are_taken_for_json() {
        for (payload, content_type) in [
            (&br#"{"message":"disk full"}"#[..], ContentType::Json),
            (b" [1, 2]\n", ContentType::Json),
            (b"404", ContentType::Text),
            (b"\"quoted\"", ContentType::Text),
            (b"{not json}", ContentType::Text),
            (b"[INFO] started", ContentType::Text),
            (b"", ContentType::Text),
            (b"caf\xe9", ContentType::Bytes),
        ] {
            assert_eq!(ContentType::detect(payload), content_type, "{payload:?}");
        }
    }
}
