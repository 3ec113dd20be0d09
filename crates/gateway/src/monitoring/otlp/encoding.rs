//! The two encodings of OTLP.
//!
//! Decoded as a whole, a request could take a hundred times its size, and one bad record would cost all others. So a request is
//! only divided into parts, which are decoded one at a time.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bellwether::catalogue::tree;
use bellwether_delivery::{Reason, Refusal};
use opentelemetry_proto::tonic::collector::logs::v1::{ExportLogsPartialSuccess, ExportLogsServiceResponse};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::utf_8::mended_protobuf;
use crate::http::body::{List, Span, parse_flat, refusal_of};
use crate::messaging::publish::content_type;
use crate::messaging::records::MAX_LIST_ITEMS;

/// Largest record. A larger record is rejected alone.
const RECORD_BYTES: usize = 1024 * 1024;
/// Largest resource or scope, which each of its entries repeats. The records of a larger one are rejected.
const SHARED_BYTES: usize = 64 * 1024;
/// Memory of the tree of a part in JSON. The types of OpenTelemetry copy it for each level of nested values.
const TREE_BYTES: usize = 4 * 1024 * 1024;

const PROTOBUF: &str = "application/x-protobuf";

#[derive(Debug, Clone, Copy)]
pub(super) enum Encoding {
    Protobuf,
    Json,
}

/// A part of a request. A resource and a scope apply to the records after them.
#[derive(Debug, Clone, Copy)]
pub(super) enum Part {
    Resource,
    Scope,
    Record,
}

/// The messages that enclose the records.
#[derive(Debug, Clone, Copy)]
enum Level {
    Request,
    ResourceLogs,
    ScopeLogs,
}

/// The resource or scope of an enclosing message, and its list. The list ends one item beyond the limit.
type Opened<'a> = (Option<&'a [u8]>, Vec<&'a [u8]>);

/// `google.rpc.Status`, of which OTLP uses only the text.
#[derive(Message)]
struct Status {
    #[prost(string, tag = "2")]
    message: String,
}

impl Encoding {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let given = content_type(headers).ok().flatten().unwrap_or_default();
        match given.media_type().to_ascii_lowercase().as_str() {
            PROTOBUF | "application/protobuf" => Self::Protobuf,
            _ => Self::Json,
        }
    }

    /// Divides a request. A resource or scope that is left out has an empty span.
    pub(super) fn parts(self, body: &[u8]) -> Result<Vec<(Part, Span)>, Refusal> {
        let mut parts = Vec::new();
        let mut push = |part, bytes: Option<&[u8]>| {
            if parts.len() == MAX_LIST_ITEMS {
                let words = format!("a request has at most {MAX_LIST_ITEMS} records, scopes and resources together");
                return Err(Refusal::new(Reason::TooManyCalls, words));
            }
            parts.push((part, bytes.map(|bytes| Span::of(bytes, body)).unwrap_or_default()));
            Ok(())
        };
        let open = match self {
            Self::Protobuf => open_protobuf,
            Self::Json => open_json,
        };
        for of_resource in open(Level::Request, body)?.1 {
            let (resource, scopes) = open(Level::ResourceLogs, of_resource)?;
            push(Part::Resource, resource)?;
            for of_scope in scopes {
                let (scope, records) = open(Level::ScopeLogs, of_scope)?;
                push(Part::Scope, scope)?;
                records
                    .into_iter()
                    .try_for_each(|record| push(Part::Record, Some(record)))?;
            }
        }
        Ok(parts)
    }

    pub(super) fn decode<T: Message + Default + DeserializeOwned>(
        self,
        part: Part,
        bytes: &[u8],
    ) -> Result<T, Refusal> {
        let (name, limit) = match part {
            Part::Resource => ("resource", SHARED_BYTES),
            Part::Scope => ("scope", SHARED_BYTES),
            Part::Record => ("record", RECORD_BYTES),
        };
        if bytes.len() > limit {
            let words = format!("the {name} has {} bytes; at most {limit} are allowed", bytes.len());
            return Err(Refusal::new(Reason::TooLarge, words));
        }
        match self {
            Self::Protobuf => T::decode(bytes)
                .or_else(|err| T::decode(&*mended_protobuf(part, bytes).ok_or(err)?))
                .map_err(not_protobuf),
            Self::Json if bytes.is_empty() => Ok(T::default()),
            Self::Json => {
                let mut value = tree::parse_within(bytes, TREE_BYTES, None).map_err(refusal_of)?;
                normalize(&mut value);
                T::deserialize(&value).map_err(|err| refusal_of(err.into()))
            }
        }
    }

    /// The answer to a request that must not be repeated, with the number of rejected records and the first reason.
    pub(super) fn success(self, rejected: Option<(u64, Refusal)>) -> Response {
        let partial_success = rejected.map(|(count, first)| ExportLogsPartialSuccess {
            rejected_log_records: count.cast_signed(),
            error_message: first.words().to_owned(),
        });
        // The JSON of these types has `null` and numbers where OTLP has nothing and texts.
        let json = partial_success.as_ref().map_or(json!({}), |partial| {
            let count = partial.rejected_log_records.to_string();
            json!({"partialSuccess": {"rejectedLogRecords": count, "errorMessage": partial.error_message}})
        });
        self.with_body(
            Response::default(),
            &ExportLogsServiceResponse { partial_success },
            &json,
        )
    }

    pub(super) fn failure(self, refusal: Refusal) -> Response {
        let message = refusal.words().to_owned();
        let json = json!({"message": message, "error": message, "reason": refusal.reason()});
        let mut response = refusal.into_response();
        // Exporters repeat a request only after 429 and 502 to 504.
        if response.status().is_server_error() || response.status() == StatusCode::REQUEST_TIMEOUT {
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        }
        self.with_body(response, &Status { message }, &json)
    }

    fn with_body(self, mut response: Response, protobuf: &impl Message, json: &Value) -> Response {
        let (media_type, body) = match self {
            Self::Protobuf => (PROTOBUF, Body::from(protobuf.encode_to_vec())),
            Self::Json => ("application/json", Body::from(json.to_string())),
        };
        response
            .headers_mut()
            .insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
        response.map(|_| body)
    }
}

fn open_protobuf(level: Level, mut rest: &[u8]) -> Result<Opened<'_>, Refusal> {
    let (mut head, mut items) = (None, Vec::new());
    while !rest.is_empty() && items.len() <= MAX_LIST_ITEMS {
        let (tag, wire_type) = decode_key(&mut rest).map_err(not_protobuf)?;
        if wire_type != WireType::LengthDelimited {
            skip_field(wire_type, tag, &mut rest, DecodeContext::default()).map_err(not_protobuf)?;
            continue;
        }
        let length = decode_varint(&mut rest).map_err(not_protobuf)?;
        let field = usize::try_from(length).ok().and_then(|length| rest.split_off(..length));
        let field = field.ok_or_else(|| not_protobuf("it ends within a field"))?;
        match (level, tag) {
            (Level::Request, 1) | (Level::ResourceLogs | Level::ScopeLogs, 2) => items.push(field),
            (_, 1) => head = Some(field),
            _ => {}
        }
    }
    Ok((head, items))
}

fn not_protobuf(err: impl std::fmt::Display) -> Refusal {
    let words = format!(
        "the body is not the protobuf of OTLP logs: {}",
        bellwether_text::without_middle(err)
    );
    Refusal::new(Reason::BadBody, words)
}

fn open_json(level: Level, json: &[u8]) -> Result<Opened<'_>, Refusal> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase", expecting = "an object of OTLP logs")]
    struct Fields<'a> {
        #[serde(borrow)]
        resource_logs: Option<&'a RawValue>,
        resource: Option<&'a RawValue>,
        scope_logs: Option<&'a RawValue>,
        scope: Option<&'a RawValue>,
        log_records: Option<&'a RawValue>,
    }

    let fields: Fields<'_> = parse_flat(json)?;
    let (head, list) = match level {
        Level::Request => (None, fields.resource_logs),
        Level::ResourceLogs => (fields.resource, fields.scope_logs),
        Level::ScopeLogs => (fields.scope, fields.log_records),
    };
    let list = List::parse(
        list.map_or("[]", RawValue::get).as_bytes(),
        MAX_LIST_ITEMS + 1,
        "a list",
    )?;
    let items = list.items.into_iter().map(|item| item.get().as_bytes());
    Ok((head.map(|head| head.get().as_bytes()), items.collect()))
}

/// Rewrites what the JSON of protobuf allows and the types of OpenTelemetry do not read: `null` for a default, a list without
/// `values`, an empty key that is left out, and a double as text, such as `"NaN"`.
fn normalize(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(normalize),
        Value::Object(fields) => {
            // Entries do not have the references, which only repeat the names of attributes.
            fields.retain(|name, field| !field.is_null() && name != "entityRefs");
            fields.values_mut().for_each(normalize);
            for name in ["arrayValue", "kvlistValue"] {
                if let Some(Value::Object(list)) = fields.get_mut(name) {
                    list.entry("values").or_insert(json!([]));
                }
            }
            if fields.contains_key("value") {
                fields.entry("key").or_insert(json!(""));
            }
            if let Some(text @ Value::String(_)) = fields.get("doubleValue") {
                *value = json!({"stringValue": text});
            }
        }
        _ => {}
    }
}
