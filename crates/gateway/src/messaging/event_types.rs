//! `PUT` and `DELETE /v1/catalogue/events/{tag}`, and `GET /v1/asyncapi.json`: the event types that users define.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bellwether::audit::Change;
use bellwether::catalogue::asyncapi_document;
use bellwether::event_types::{EventType, INSTANCE};
use bellwether::{Instance, NodeId, Pattern};
use bellwether_delivery::{Reason, Refusal, pattern_warning};
use bellwether_text::{excerpt, nearest};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::Api;
use crate::http::body::read_json;
use crate::http::request::{Call, InPath, parse_instance};
use crate::http::response::{json, large_json};
use crate::routes::list_routes;

/// Maximum size of a definition, in which the largest schema may be indented.
const DEFINITION_BYTES: usize = 1024 * 1024;
/// Type of the resource on `audit`.
pub(crate) const EVENT_TYPE: &str = "event_type";
const CHECKS_NOTHING: &str = "the schema accepts every message: it needs keywords such as `type`, `required` or \
                              `properties` at its top, or a `$ref` to one of its `$defs`";

list_routes! {
    /// Define an event type on all nodes, or add a version to it
    /// If a version has this JSON Schema already, that becomes the present version. Without `topics`, a type keeps its
    /// topics, and a new type has all. `warning` tells of a rollback, of a type that checks nothing, and of nodes that
    /// have not confirmed the type.
    /// {instance} 'events' - the instance of all event types
    /// {tag} text<128> (order_paid) - name of the type, and event tag of its messages
    /// body exactly {schema: object|boolean, topics?: text[]}
    /// 200 {name: text, instance: Instance, topics: text[], versions: count[], version present: count, schema: any,
    ///   new: boolean, warning?: text} - the type, and the version that has this schema
    /// EventType = {name: text, instance: Instance, topics: text[], versions: count[], version present: count, schema: any}
    PUT "/v1/catalogue/{instance}/{tag}" put_event_type = put, needs Define,
        errors BadInstance BadQuery BadPattern ReservedTopic BadSchema TooManyTypes TypeConflict NotStored Stopping;

    /// Remove an event type with all its versions
    /// {instance} 'events' - the instance of all event types
    /// {tag} text<128> (order_paid) - name of the type
    /// 200 {name: text, removed: boolean, warning?: text} - removed
    DELETE "/v1/catalogue/{instance}/{tag}" delete_event_type = delete,
        errors BadInstance BadQuery NoSuchType NotStored Stopping;

    /// All message types, with their topics and schemas
    /// 200 object - AsyncAPI 3.0
    GET "/v1/asyncapi.json" asyncapi = asyncapi;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Definition {
    schema: Value,
    #[serde(default)]
    topics: Vec<String>,
}

async fn put(Call { api, client, .. }: Call, path: InPath<2>, body: Body) -> Result<Response, Refusal> {
    let name = name_in(path)?;
    let Definition { schema, topics } = read_json(body, DEFINITION_BYTES).await?;
    let topics = topics.iter().map(|text| {
        let refusal = |err| Refusal::new(Reason::BadPattern, format!("`{}` in `topics`: {err}", excerpt(text)));
        Pattern::new(text).map_err(refusal)
    });
    let topics = topics.collect::<Result<Vec<_>, _>>()?;
    let before = present(&api, &name);
    let set = api.node.event_types().set(&name, schema, &topics).await?;
    if set.has_changed {
        client.audit(Change::between(EVENT_TYPE, &name, &before, &present(&api, &name)));
    }
    let mut answer = set.event_type.describe(&set.version);
    answer["new"] = set.is_new.into();
    let mut warnings = Vec::from_iter(pattern_warning(&topics));
    if !set.version.schema.checks_anything() {
        warnings.push(CHECKS_NOTHING.to_owned());
    }
    if set.is_rollback {
        let (from, to) = (&before["version"], set.version.number);
        warnings.push(format!(
            "messages that name no version are now checked against version {to}, not {from}"
        ));
    }
    Ok(with_warnings(answer, warnings, &set.unconfirmed))
}

async fn delete(Call { api, client, .. }: Call, path: InPath<2>) -> Result<Response, Refusal> {
    client.may_administer()?;
    let name = name_in(path)?;
    let before = present(&api, &name);
    let unconfirmed = api.node.event_types().remove(&name).await?;
    client.audit(Change::between(EVENT_TYPE, &name, &before, &Value::Null));
    Ok(with_warnings(
        json!({"name": name, "removed": true}),
        Vec::new(),
        &unconfirmed,
    ))
}

/// Describes a type in its present version; `null` if there is no such type.
fn present(api: &Api, name: &str) -> Value {
    let event_type = api.node.event_types().get(name);
    json!(event_type.map(|known| known.describe(known.present())))
}

async fn asyncapi(State(api): State<Api>) -> Response {
    let own = api.node.event_types().list();
    large_json(move || asyncapi_document(&own)).await
}

fn name_in(path: InPath<2>) -> Result<String, Refusal> {
    let [instance, name] = path.all()?;
    match parse_instance(&instance)? {
        INSTANCE => Ok(name),
        other => {
            let words = format!("the types of `{other}` are built in; define event types on `{INSTANCE}`");
            Err(Refusal::new(Reason::BadInstance, words))
        }
    }
}

fn with_warnings(mut answer: Value, mut warnings: Vec<String>, unconfirmed: &[NodeId]) -> Response {
    if !unconfirmed.is_empty() {
        let nodes: Vec<&str> = unconfirmed.iter().map(NodeId::as_str).collect();
        let words = format!(
            "not confirmed by {}: a node that is away learns of the change later",
            nodes.join(", ")
        );
        warnings.push(words);
    }
    if !warnings.is_empty() {
        answer["warning"] = warnings.join("; ").into();
    }
    json(&answer)
}

/// Finds an event type. `None` if the instance has no event types at all. An unknown name is refused with `reason`.
pub(crate) fn find(
    api: &Api,
    instance: Instance,
    name: &str,
    reason: Reason,
) -> Result<Option<Arc<EventType>>, Refusal> {
    if instance != INSTANCE {
        return Ok(None);
    }
    if let Some(found) = api.node.event_types().get(name) {
        return Ok(Some(found));
    }
    let all = api.node.event_types().list();
    let hint = match nearest(name, all.iter().map(|known| known.name())) {
        Some(near) => format!("did you mean `{near}`?"),
        None if all.is_empty() => return Ok(None),
        None => format!("GET /v1/catalogue/{INSTANCE} lists them"),
    };
    let words = format!("there is no event type `{}`; {hint}", excerpt(name));
    Err(Refusal::new(reason, words))
}
