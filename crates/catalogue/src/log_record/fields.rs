//! The fields of a record in JSON or logfmt, and what their names mean. No tree is built, so any record takes little memory.

use std::borrow::Cow;
use std::fmt;

use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::decoded;
use super::levels::Scale;

/// Levels of objects and lists that are read. Each level passes over its text once more.
const MAX_DEPTH: u8 = 6;
/// Rank of the service that a topic names, among the [programs](Meaning::Program).
pub(super) const RANK_OF_TOPIC: u8 = 4;

/// What a field holds. Of several fields with one meaning, that with the lowest rank counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Meaning {
    Text(u8),
    Level(u8, Scale),
    Program(u8),
    /// A unit of systemd, with its rank as a program.
    Unit(u8),
    /// The error that the text is about.
    Cause,
    Other,
}

impl Meaning {
    /// `path` joins the names of nested fields with dots, so `log.level` is both forms of ECS.
    fn of(path: &str) -> Self {
        match path {
            "message" | "MESSAGE" | "Message" | "@m" | "RenderedMessage" | "record.message" => Self::Text(0),
            "msg" | "short_message" | "fields.message" => Self::Text(1),
            "body" | "Body" | "body.stringValue" | "body.text" | "@mt" | "MessageTemplate" => Self::Text(2),
            "title" | "log" | "text" => Self::Text(3),
            "description" => Self::Text(4),
            "event" => Self::Text(5),
            "err" | "error" | "err.message" | "error.message" | "metadata.exception.message" => Self::Cause,

            "severityNumber" | "SeverityNumber" | "severity_number" => Self::Level(0, Scale::OpenTelemetry),
            "severity" | "Severity" | "severityText" | "SeverityText" | "severity_text" => Self::Level(1, Scale::Usual),
            "levelname" | "level_name" | "record.level.name" | "log.level" | "@l" => Self::Level(2, Scale::Usual),
            "level" | "Level" | "LEVEL" | "lvl" | "LogLevel" | "logLevel" | "loglevel" | "log_level" => {
                Self::Level(3, Scale::Usual)
            }
            "PRIORITY" => Self::Level(4, Scale::Usual),
            "levelno" => Self::Level(5, Scale::Python),
            "@t" => Self::Level(6, Scale::AlwaysInfo),

            "service" | "service.name" | "service_name" | "metadata.service" | "metadata.service.name" => {
                Self::Program(0)
            }
            "resource.service.name" | "Resource.service.name" | "resource.attributes.service.name" => Self::Program(0),
            "program" | "PROGRAM" | "programname" | "SYSLOG_IDENTIFIER" | "ident" | "app" | "appname" => {
                Self::Program(1)
            }
            "application" | "Application" | "Properties.Application" => Self::Program(1),
            "_SYSTEMD_UNIT" => Self::Unit(2),
            "_COMM" => Self::Program(3),
            "UNIT" | "_SYSTEMD_USER_UNIT" => Self::Unit(5),
            "logger" | "logger_name" | "loggerName" | "log.logger" | "Category" | "channel" => Self::Program(6),
            "SourceContext" | "Properties.SourceContext" | "record.name" => Self::Program(6),
            "name" => Self::Program(7),
            "module" | "target" => Self::Program(8),
            _ => Self::Other,
        }
    }
}

/// Passes the fields that have a meaning to `found`, and the others too if `with_others` is set. Empty values are left out.
/// Returns whether the record is a JSON object. Of an object that was cut off, the complete fields count.
pub(super) fn visit(record: &str, with_others: bool, found: &mut dyn FnMut(Meaning, &str)) -> bool {
    let mut fields = Fields {
        path: String::new(),
        depth: 0,
        with_others,
        found,
    };
    let is_json = record.trim_start().starts_with('{');
    match is_json {
        true => fields.read_json(record),
        false => fields.read_logfmt(record),
    }
    is_json
}

struct Fields<'a> {
    path: String,
    depth: u8,
    with_others: bool,
    found: &'a mut dyn FnMut(Meaning, &str),
}

impl Fields<'_> {
    /// Reads `name=value` and `name="a value"`, up to the first word that is neither.
    fn read_logfmt(&mut self, mut rest: &str) {
        while let Some((name, tail)) = rest.trim_start().split_once('=')
            && !name.contains(char::is_whitespace)
        {
            let length = match tail.starts_with('"') {
                true => crate::tree::text_length(tail.as_bytes()),
                false => tail.find(char::is_whitespace).unwrap_or(tail.len()),
            };
            let (value, after) = tail.split_at_checked(length).unwrap_or((tail, ""));
            name.clone_into(&mut self.path);
            self.on_value(value);
            rest = after;
        }
    }

    fn read_json(&mut self, json: &str) {
        if self.depth < MAX_DEPTH {
            self.depth += 1;
            let _ = serde_json::Deserializer::from_str(json).deserialize_any(&mut *self);
            self.depth -= 1;
        }
    }

    fn on_json(&mut self, json: &str) {
        if json.starts_with('[')
            && self.path == "MESSAGE"
            && let Ok(bytes) = serde_json::from_str::<Vec<u8>>(json)
        {
            // The form of journald for a text with colours, or in another encoding.
            (self.found)(Meaning::Text(0), &decoded(&bytes));
        } else if json.starts_with(['{', '[']) {
            self.read_json(json);
        } else if json != "null" {
            self.on_value(json);
        }
    }

    fn on_value(&mut self, written: &str) {
        let meaning = match Meaning::of(&self.path) {
            Meaning::Cause if matches!(written, "true" | "false" | "0") => Meaning::Other,
            meaning => meaning,
        };
        if meaning == Meaning::Other && (!self.with_others || self.path.starts_with('_')) {
            return;
        }
        let value = match written.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(inner) if inner.contains('\\') => {
                serde_json::from_str(written).map_or(Cow::Borrowed(inner), Cow::Owned)
            }
            inner => Cow::Borrowed(inner.unwrap_or(written)),
        };
        // A program may log an empty line.
        if !value.is_empty() || meaning == Meaning::Text(0) {
            (self.found)(meaning, &value);
        }
    }
}

impl<'de> Visitor<'de> for &mut Fields<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a list")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        #[derive(Deserialize)]
        struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

        let outer = self.path.len();
        while let Some((Name(name), value)) = map.next_entry::<Name<'de>, &RawValue>()? {
            self.path.extend([if outer == 0 { "" } else { "." }, &*name]);
            self.on_json(value.get());
            self.path.truncate(outer);
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while let Some(item) = list.next_element::<&RawValue>()? {
            self.on_json(item.get());
        }
        Ok(())
    }
}
