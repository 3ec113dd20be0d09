//! One method of one path: its handler and its description.
//!
//! Each module with handlers lists its routes. Doc comments describe them, with types in the notation of
//! [`schema`]:
//!
//! ```text
//! /// Acknowledge an alert on every node                The summary. Sentences after it are the description.
//! /// {alert_id} text<128> - id of the alert            A parameter in the path.
//! /// ?wait text (5s) - default: 1 s                    A parameter in the query; `?wait!` if it is required.
//! /// header traceparent text - the trace context       A header.
//! /// body exactly {by: text, note?: text}              The body; `body?` if it may be empty.
//! /// 200 Alert - the acknowledged alert                A response; its type may be missing.
//! /// Alert = {alert_id: text, state: 'open'|'cleared',   A schema with a name.
//! ///   count: count}                                   A line that is indented continues the one above.
//! POST "/v1/alerts/{alert_id}/acknowledge" acknowledge_alert = acknowledge, needs OfPath, with TRACE, errors UnknownAlert;
//! ```
//!
//! A body or response in another format than JSON has its media type before the type. The name before `=` is the id by
//! which generated clients call the handler. `with` adds the lines of constants that several routes share. `needs`
//! names the [right](Need) that is checked before the body is read; a handler without it gets no body. `is`, directly
//! after the handler, names its [class](Class) by the methods of that, such as `is for_programs building(8)`.

use std::pin::Pin;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use bellwether::Instance;
use bellwether_delivery::{Reason, Refusal};
use serde_json::{Map, Value, json};

use super::{Class, schema};
use crate::http::client::Client;
use crate::http::exchange::Exchange;

pub(super) const JSON: &str = "application/json";

/// Errors that any request can cause before it reaches its handler.
const ALWAYS: [Reason; 6] = [
    Reason::Unauthenticated,
    Reason::Denied,
    Reason::BadOrigin,
    Reason::BadHost,
    Reason::LimitExceeded,
    Reason::TooManyConnections,
];
/// Errors that any request with a body can cause.
const WITH_BODY: [Reason; 6] = [
    Reason::BadBody,
    Reason::BadContentEncoding,
    Reason::NoRoom,
    Reason::SlowBody,
    Reason::TooLarge,
    Reason::Internal,
];

/// A handler and its description.
pub(crate) struct Route {
    /// In capitals.
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    pub(crate) id: &'static str,
    /// Lines of the description. Each begins with a space.
    pub(crate) lines: &'static [&'static str],
    /// Errors besides those that follow from the parameters and the body.
    pub(crate) errors: &'static [Reason],
    pub(crate) class: Class,
    /// Without it, the handler gets no body.
    pub(crate) need: Option<Need>,
    pub(crate) handler: Erased,
}

/// The right without which the body of a request is not read.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Need {
    Administer,
    /// To administer, or to be a local account. The handler checks that nothing is discarded.
    Define,
    AdministerEndpoints,
    Silence,
    MakeTokens,
    /// To publish somewhere. The handler checks each topic that the body names.
    Publish,
    /// To publish somewhere on `alerts`.
    PublishAlerts,
    /// The path names the topic, instance or work group, and the handler checks the right to it first.
    OfPath,
    NoRight,
}

impl Need {
    pub(crate) fn check(self, client: Option<&Client>) -> Result<(), Refusal> {
        if let Self::NoRight = self {
            return Ok(());
        }
        let client = client.ok_or_else(|| Refusal::new(Reason::Internal, "the request was not authenticated"))?;
        Ok(match self {
            Self::Administer => client.may_administer(),
            Self::Define => client.may_define(),
            Self::AdministerEndpoints => client.may_administer_endpoints(),
            Self::Silence => return client.may_silence(),
            Self::MakeTokens => client.may_make_tokens(),
            Self::Publish => client.may_publish_some(None),
            Self::PublishAlerts => client.may_publish_some(Some(Instance::Alerts)),
            Self::OfPath | Self::NoRight => Ok(()),
        }?)
    }
}

/// Lists routes, as the documentation of [this module](self) shows.
macro_rules! list_routes {
    ($(
        $(#[doc = $line:literal])+
        $method:ident $path:literal $id:ident = $handler:path
        $(, is $($class:ident $(($mib:literal))?)+)?
        $(, needs $need:ident)? $(, with $($shared:ident)+)? $(, errors $($error:ident)+)?;
    )+) => {
        /// The routes of this module.
        pub(crate) fn routes() -> Vec<$crate::routes::Route> {
            vec![$($crate::routes::Route {
                method: stringify!($method),
                path: $path,
                id: stringify!($id),
                lines: &[$($line,)+ $($($shared),+)?],
                errors: &[$($(bellwether_delivery::Reason::$error),+)?],
                class: $crate::routes::Class::DEFAULT$($(.$class($($mib)?))+)?,
                need: None$(.or(Some($crate::routes::Need::$need)))?,
                handler: $crate::routes::erased($handler),
            }),+]
        }
    };
}
pub(crate) use list_routes;

type PendingResponse = Pin<Box<dyn Future<Output = Response> + Send>>;

/// The type of every handler.
type Erased = Box<dyn Fn(Request, Exchange) -> PendingResponse + Send + Sync>;

pub(crate) fn erased<H: Handler<T, Exchange, Future = PendingResponse>, T>(handler: H) -> Erased {
    Box::new(move |request, exchange| handler.clone().call(request, exchange))
}

impl Route {
    /// The path as in OpenAPI, which has no sign for a parameter that matches the rest of the path.
    pub(super) fn shown_path(&self) -> String {
        self.path.replace("{*", "{")
    }

    /// The route as text: a line with its summary, one for each parameter of the query, and one with the fields of its
    /// body.
    pub(super) fn to_text(&self) -> String {
        let described = self.describe(&mut Map::new());
        let line = |call: String, words: &Value| format!("{call:<53} {}\n", words.as_str().unwrap_or_default());
        let mut text = line(
            format!("{:<4} {}", self.method, self.shown_path()),
            &described["summary"],
        );
        let parameters = described["parameters"].as_array().into_iter().flatten();
        for parameter in parameters.filter(|parameter| parameter["in"] == "query") {
            let name = parameter["name"].as_str().unwrap_or_default();
            text += &line(format!("     {name}="), &parameter["description"]);
        }
        let fields = &described["requestBody"]["content"][JSON]["schema"]["properties"];
        if let Some(fields) = fields.as_object().filter(|fields| !fields.is_empty()) {
            let names: Vec<&str> = fields.keys().map(String::as_str).collect();
            text += &line("     JSON with".to_owned(), &names.join(", ").into());
        }
        text
    }

    /// The operation object of OpenAPI. Schemas that the description defines are added to `schemas`.
    pub(super) fn describe(&self, schemas: &mut Map<String, Value>) -> Value {
        let (mut sentences, mut parameters, mut body) = (Vec::new(), Vec::new(), Map::new());
        let (mut is_required, mut responses, mut reasons) = (true, Map::new(), ALWAYS.to_vec());
        let items = self.items();
        for item in &items {
            let (first, rest) = item.split_once(' ').unwrap_or((item, ""));
            if let Some(name) = first.strip_prefix('?') {
                parameters.push(parameter("query", name, rest));
                reasons.push(Reason::BadQuery);
            } else if let Some(name) = first.strip_prefix('{') {
                parameters.push(parameter("path", &name.replace('}', "!"), rest));
                reasons.push(Reason::UnknownPath);
            } else if first == "header" {
                let (name, rest) = rest.split_once(' ').unwrap_or_default();
                parameters.push(parameter("header", name, rest));
            } else if first == "body" || first == "body?" {
                let (media_type, schema, _) = content(rest);
                if media_type == JSON {
                    reasons.extend([Reason::BadJson, Reason::BadField]);
                }
                is_required = first == "body";
                body.insert(media_type, json!({"schema": schema}));
            } else if first.parse::<u16>().is_ok() {
                let (media_type, schema, words) = content(rest);
                let response = respond(&mut responses, first, words);
                if let Some(schema) = schema {
                    response["content"][media_type] = json!({"schema": schema});
                }
            } else if let Some(of) = rest.strip_prefix("= ") {
                schemas.insert(first.to_owned(), schema::read(of).0);
            } else {
                sentences.push(item.as_str());
            }
        }
        reasons.extend(self.errors);
        // Each request that names a stream may find this node unable to say whether it exists.
        let of_streams = [
            Reason::UnknownStream,
            Reason::UnknownBucket,
            Reason::UnknownProcess,
            Reason::TooManyStreams,
        ];
        if self.errors.iter().any(|reason| of_streams.contains(reason)) {
            reasons.push(Reason::NotJoined);
        }
        if !body.is_empty() {
            reasons.extend(WITH_BODY);
        }
        add_errors(&mut responses, &reasons);
        let tag = self.path.trim_start_matches("/v1/").split('/').next();
        let mut operation = json!({
            "operationId": self.id,
            "summary": sentences.first(),
            "tags": [tag.filter(|tag| !tag.is_empty()).unwrap_or("node")],
            "responses": responses,
        });
        if sentences.len() > 1 {
            operation["description"] = sentences[1..].join(" ").into();
        }
        if !parameters.is_empty() {
            operation["parameters"] = parameters.into();
        }
        if !body.is_empty() {
            operation["requestBody"] = json!({"required": is_required, "content": body});
        }
        operation
    }

    /// The lines of the description, each with those that continue it.
    fn items(&self) -> Vec<String> {
        let mut items: Vec<String> = Vec::new();
        let lines = self.lines.iter().flat_map(|lines| lines.lines());
        for line in lines.filter(|line| !line.is_empty()) {
            match items.last_mut() {
                Some(last) if line.starts_with("  ") => *last = format!("{last} {}", line.trim()),
                _ => items.push(line.trim().to_owned()),
            }
        }
        items
    }
}

/// A parameter. `!` marks a required one.
fn parameter(location: &str, name: &str, text: &str) -> Value {
    let (schema, rest) = schema::read(text);
    json!({
        "name": name.trim_end_matches('!'), "in": location, "required": name.ends_with('!'), "schema": schema,
        "description": rest.trim_start_matches(" - "),
    })
}

/// Reads `MEDIA_TYPE TYPE - WORDS`. The first two may be missing.
fn content(text: &str) -> (String, Option<Value>, &str) {
    if let Some(words) = text.strip_prefix("- ") {
        return (String::new(), None, words);
    }
    let (media_type, of) = match text.split_once(' ') {
        Some((media_type, of)) if media_type.contains('/') => (media_type, of),
        _ => (JSON, text),
    };
    let (schema, rest) = schema::read(of);
    (
        media_type.replace(';', "; "),
        Some(schema),
        rest.trim_start_matches(" - "),
    )
}

/// Adds words to the description of a response.
fn respond<'a>(responses: &'a mut Map<String, Value>, status: &str, words: &str) -> &'a mut Value {
    let response = responses.entry(status).or_insert_with(|| json!({}));
    response["description"] = match response["description"].as_str() {
        Some(known) => format!("{known}; {words}").into(),
        None => words.into(),
    };
    response
}

fn add_errors(responses: &mut Map<String, Value>, reasons: &[Reason]) {
    let error = json!({"$ref": "#/components/schemas/Error"});
    for (index, reason) in reasons.iter().enumerate() {
        if reasons[..index].contains(reason) {
            continue;
        }
        let response = respond(responses, &reason.status().to_string(), &format!("`{}`", reason.code()));
        let known = &mut response["content"][JSON]["schema"];
        if known.is_null() {
            *known = error.clone();
        } else if *known != error && known["anyOf"][1] != error {
            // The status also has a successful response, so its schema allows both.
            *known = json!({"anyOf": [known, error]});
        }
    }
}
