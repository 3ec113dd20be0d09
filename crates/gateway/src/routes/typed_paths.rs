//! A path of its own in the OpenAPI document for each message type and helper, so that generated clients know their fields.
//! The general routes serve these paths.

use std::sync::Arc;

use bellwether::catalogue::{Broadcast, MessageType, all_types};
use bellwether::event_types::{Dialect, EventType, INSTANCE};
use serde_json::{Value, json};

use super::route::JSON;
use super::schema;
use crate::monitoring::broadcast::arguments_of;

const MESSAGES: &str = "/v1/messages/{instance}/{tag}";
const HELPERS: &str = "/v1/broadcast/{helper}";

/// Returns the document with these paths and their schemas.
pub(super) fn added_to(mut document: Value, event_types: &[Arc<EventType>]) -> Value {
    add_helpers(&mut document);
    for message_type in all_types().filter(|message_type| message_type.instance.has_typed_messages()) {
        add_built_in(&mut document, message_type);
    }
    for event_type in event_types {
        add_event_type(&mut document, event_type);
    }
    document
}

fn add_helpers(document: &mut Value) {
    let mut calls = Vec::new();
    for helper in Broadcast::NAMES {
        let name = format!("broadcast.{helper}");
        let arguments = format!("exactly {{{}, topic? node?: text}}", arguments_of(helper));
        document["components"]["schemas"][&name] = schema::read(&arguments).0;
        let operation = add_path(document, HELPERS, &format!("/v1/broadcast/{helper}"), &name);
        operation["operationId"] = format!("broadcast_{helper}").into();
        operation["summary"] = format!("Call the helper `{helper}`").into();
        calls.push(json!({"type": "object", "properties": {helper: reference(&name)}, "required": [helper]}));
    }
    document["paths"]["/v1/broadcast"]["post"]["requestBody"]["content"][JSON]["schema"]["items"] =
        json!({"anyOf": calls});
}

fn add_built_in(document: &mut Value, message_type: &MessageType) {
    let MessageType { instance, tag, .. } = message_type;
    let name = format!("{instance}.{}", message_type.name);
    document["components"]["schemas"][&name] = for_generators(message_type.json_schema());
    let mut published = document["components"]["schemas"]["PublishedMessage"].clone();
    published["properties"]["payload"] = reference(&name);
    let operation = add_path(document, MESSAGES, &format!("/v1/messages/{instance}/{tag}"), &name);
    operation["operationId"] = format!("publish_{instance}_{tag}").into();
    operation["summary"] = format!("Publish `{}`", message_type.name).into();
    operation["description"] = message_type.doc.into();
    operation["responses"]["200"]["content"][JSON]["schema"] = published;
}

fn add_event_type(document: &mut Value, event_type: &EventType) {
    let (name, present) = (event_type.name(), event_type.present().number);
    let id = |version: u16| format!("{INSTANCE}.{name}.v{version}");
    for version in event_type.versions() {
        document["components"]["schemas"][id(version.number)] = version.schema.standalone(Dialect::Draft2020);
    }
    let operation = add_path(
        document,
        MESSAGES,
        &format!("/v1/messages/{INSTANCE}/{name}"),
        &id(present),
    );
    operation["operationId"] = format!("publish_{INSTANCE}_{name}").into();
    operation["summary"] = format!("Publish `{name}`").into();
    operation["description"] = format!("The body is that of version {present}, the present version.").into();
}

/// Adds a copy of the `general` operation, whose body is the schema with the name `body`. Returns the copy.
fn add_path<'a>(document: &'a mut Value, general: &str, path: &str, body: &str) -> &'a mut Value {
    let mut operation = document["paths"][general]["post"].clone();
    if let Some(parameters) = operation["parameters"].as_array_mut() {
        parameters.retain(|parameter| parameter["in"] != "path");
    }
    operation["requestBody"]["content"][JSON]["schema"] = reference(body);
    let added = &mut document["paths"][path]["post"];
    *added = operation;
    added
}

fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

/// Rewrites what generators misread in the schema of a type: they require a field that has a default, and allow no fields
/// in a bare object.
fn for_generators(mut schema: Value) -> Value {
    if let Some(keywords) = schema.as_object_mut() {
        keywords.retain(|keyword, _| !keyword.starts_with('$'));
    }
    for (_, field) in schema["properties"].as_object_mut().into_iter().flatten() {
        if let Some(default) = field.as_object_mut().and_then(|field| field.remove("default")) {
            let words = field["description"].as_str().unwrap_or_default();
            field["description"] = format!("{words} Default: `{default}`.").into();
        }
        let value = if field["items"].is_object() {
            &mut field["items"]
        } else {
            field
        };
        if (value["type"] == "object" || value["type"][0] == "object") && value["additionalProperties"].is_null() {
            value["additionalProperties"] = true.into();
        }
    }
    schema
}
