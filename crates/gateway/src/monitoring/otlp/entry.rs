//! Turns a log record of OpenTelemetry into a log entry of the catalogue.

use base64::Engine;
use bellwether::catalogue::families::logging::LogEntry;
use bellwether::catalogue::log_record::{LEVEL_ABSENT, UNKNOWN_SERVICE};
use bellwether::catalogue::{self, Message};
use bellwether::messages::TRACEPARENT;
use bellwether::{Draft, Node, Timestamp};
use bellwether_delivery::{Reason, Refusal};
use bellwether_message::payload_base64::PAYLOAD_BASE64;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Any;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::logs::v1::LogRecord;
use opentelemetry_proto::tonic::resource::v1::Resource;
use serde_json::{Map, Value, json};

use crate::http::request::parse_topic;

/// Most values of a record and of a resource, including nested values. The SDKs allow 128 attributes by default.
const RECORD_VALUES: usize = 10_000;
const RESOURCE_VALUES: usize = 1_000;
/// The topic has this much of the name of a service.
const SERVICE_BYTES: usize = 200;

/// The program that has written some records.
#[derive(Default)]
pub(super) struct Emitter {
    service: String,
    /// Its other attributes.
    resource: Map<String, Value>,
}

impl Emitter {
    pub(super) fn of(resource: Resource) -> Result<Self, Refusal> {
        let mut resource = Values::up_to(RESOURCE_VALUES).object(resource.attributes)?;
        let service = resource
            .remove("service.name")
            .map(text)
            .filter(|name| !name.is_empty());
        let service = service.unwrap_or_else(|| UNKNOWN_SERVICE.to_owned());
        Ok(Self { service, resource })
    }

    pub(super) fn draft(&self, node: &Node, module: &str, record: LogRecord) -> Result<Draft, Refusal> {
        let service = catalogue::level(&self.service[..self.service.floor_char_boundary(SERVICE_BYTES)]);
        let topic = parse_topic(&format!("logs:{service}:{}", level_of(&record)))?;
        let ids = hex_id(&record.trace_id, 16).zip(hex_id(&record.span_id, 8));
        let parent = ids.map(|(trace, span)| format!("00-{trace}-{span}-{:02x}", record.flags & 0xff));
        let mut draft = node
            .internals()
            .draft_payload(LogEntry::TYPE, self.entry(module, record)?, Some(topic))?;
        if let Some(parent) = parent {
            let pushed = draft.headers.push(TRACEPARENT, &parent);
            pushed.map_err(Refusal::bad_field)?;
        }
        Ok(draft)
    }

    fn entry(&self, module: &str, record: LogRecord) -> Result<Value, Refusal> {
        let (level, mut values) = (level_of(&record), Values::up_to(RECORD_VALUES));
        let has_level = (1..=24).contains(&record.severity_number) || !record.severity_text.is_empty();
        let message = match values.value(record.body)? {
            Value::Null => record.event_name.clone(),
            body => text(body),
        };
        let mut metadata = values.object(record.attributes)?;
        let mut entry = json!({
            "level": level,
            "message": message,
            "module": if module.is_empty() { self.service.as_str() } else { module },
            // The default would be the process of the node.
            "pid": self.resource.get("process.pid").cloned().map(text).unwrap_or_default(),
        });
        let times = [record.time_unix_nano, record.observed_time_unix_nano];
        if let Some(nanoseconds) = times.into_iter().find(|time| *time > 0) {
            entry["timestamp"] = json!(Timestamp::from_millis((nanoseconds / 1_000_000).cast_signed()));
        }
        // The present name in the semantic conventions, and the earlier name.
        let attribute = |name: &str, earlier: &str| metadata.get(name).or_else(|| metadata.get(earlier));
        if let Some(function) = attribute("code.function.name", "code.function").and_then(Value::as_str) {
            entry["function"] = function.into();
        }
        if let Some(line) = attribute("code.line.number", "code.lineno").and_then(Value::as_u64) {
            entry["line"] = line.into();
        }
        for (name, value) in [
            ("service", json!(self.service)),
            ("resource", json!(self.resource)),
            (LEVEL_ABSENT, json!((!has_level).then_some(true))),
            ("trace_id", json!(hex_id(&record.trace_id, 16))),
            ("span_id", json!(hex_id(&record.span_id, 8))),
            (
                "event_name",
                json!(Some(record.event_name).filter(|name| !name.is_empty())),
            ),
        ] {
            if !value.is_null()
                && let Some(attribute) = metadata.insert(name.to_owned(), value)
            {
                metadata.insert(format!("{name}_"), attribute);
            }
        }
        entry["metadata"] = metadata.into();
        Ok(entry)
    }
}

/// The scope of a log record is its logger.
pub(super) fn module_of(scope: InstrumentationScope) -> String {
    scope.name
}

fn level_of(record: &LogRecord) -> &'static str {
    match record.severity_number {
        1..=8 => "debug",
        9..=12 => "info",
        13..=16 => "warn",
        17..=20 => "error",
        21..=24 => "critical",
        _ => match record
            .severity_text
            .to_ascii_lowercase()
            .trim_end_matches(['2', '3', '4'])
        {
            "trace" | "debug" => "debug",
            "warn" | "warning" => "warn",
            "err" | "error" | "severe" => "error",
            "fatal" | "crit" | "critical" | "alert" | "emerg" => "critical",
            _ => "info",
        },
    }
}

/// An id of another length, or of zeros, means that the record has none.
fn hex_id(id: &[u8], length: usize) -> Option<String> {
    let number = id.iter().fold(0, |number, byte| number << 8 | u128::from(*byte));
    (id.len() == length && number != 0).then(|| format!("{number:0digits$x}", digits = 2 * length))
}

fn text(value: Value) -> String {
    match value {
        Value::String(text) => text,
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

/// Turns a limited number of values into plain JSON.
struct Values {
    count: usize,
    limit: usize,
}

impl Values {
    fn up_to(limit: usize) -> Self {
        Self { count: 0, limit }
    }

    fn object(&mut self, fields: Vec<KeyValue>) -> Result<Map<String, Value>, Refusal> {
        fields
            .into_iter()
            .map(|field| Ok((field.key, self.value(field.value)?)))
            .collect()
    }

    fn value(&mut self, value: Option<AnyValue>) -> Result<Value, Refusal> {
        self.count += 1;
        if self.count > self.limit {
            let words = format!("there are more than {} attributes and nested values", self.limit);
            return Err(Refusal::new(Reason::TooLarge, words));
        }
        Ok(match value.and_then(|value| value.value) {
            // Only profiles have a table of strings.
            None | Some(Any::StringValueStrindex(_)) => Value::Null,
            Some(Any::StringValue(text)) => text.into(),
            Some(Any::BoolValue(truth)) => truth.into(),
            Some(Any::IntValue(number)) => number.into(),
            Some(Any::DoubleValue(number)) if number.is_finite() => number.into(),
            Some(Any::DoubleValue(number)) => number.to_string().into(),
            Some(Any::BytesValue(bytes)) => PAYLOAD_BASE64.encode(bytes).into(),
            Some(Any::KvlistValue(list)) => self.object(list.values)?.into(),
            Some(Any::ArrayValue(list)) => list
                .values
                .into_iter()
                .map(|item| self.value(Some(item)))
                .collect::<Result<_, _>>()?,
        })
    }
}
