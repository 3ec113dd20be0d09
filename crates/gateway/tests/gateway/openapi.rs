//! The OpenAPI document describes all that the listener takes and answers.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use bellwether::catalogue::{Broadcast, all_types};
use bellwether_gateway::openapi_document;
use bellwether_tests::Answer;
use serde_json::{Value, json};

use crate::server::TestServer;

static DOCUMENT: LazyLock<Value> = LazyLock::new(openapi_document);

/// Fails if the document lacks the status of an answer, its media type or one of its fields. The clients of all tests
/// here check their answers by it.
pub(crate) fn check_answer(method: &str, path_and_query: &str, answer: &Answer) {
    let path = path_and_query.split('?').next().unwrap();
    let Some(operation) = operation(method, path) else {
        return;
    };
    let response = &operation["responses"][answer.status.as_str()];
    assert!(
        response.is_object(),
        "{method} {path}: the status is not described: {answer:?}"
    );
    if answer.body.is_empty() {
        return;
    }
    let content = &response["content"][&answer.content_type];
    assert!(
        content.is_object(),
        "{method} {path}: the format is not described: {answer:?}"
    );
    if answer.content_type == "application/json" {
        let place = undescribed(&content["schema"], &answer.json());
        assert_eq!(place, None, "{method} {path}: {answer:?}");
    }
}

/// The operation that answers a request, unless there is none.
fn operation(method: &str, path: &str) -> Option<&'static Value> {
    let matches = |described: &str| {
        let mut parts = path.split('/');
        let mut described = described.split('/');
        let is_same = described.all(|part| parts.next().is_some_and(|given| part.starts_with('{') || part == given));
        is_same && parts.next().is_none()
    };
    let paths = DOCUMENT["paths"].as_object().unwrap().iter();
    let found = paths.filter(|(described, _)| matches(described));
    let (_, operations) = found.min_by_key(|(described, _)| described.matches('{').count())?;
    operations.get(method.to_lowercase())
}

/// The schema itself, or the one that it refers to.
fn resolve(schema: &Value) -> &Value {
    let reference = schema["$ref"].as_str();
    reference.map_or(schema, |reference| DOCUMENT.pointer(&reference[1..]).unwrap())
}

/// The first place in a value that its schema does not describe.
fn undescribed(schema: &Value, value: &Value) -> Option<String> {
    let schema = resolve(schema);
    if let Some(schemas) = schema["anyOf"].as_array() {
        let places: Option<Vec<String>> = schemas.iter().map(|schema| undescribed(schema, value)).collect();
        return places.map(|places| places.join(" or "));
    }
    let is_right = match schema["type"].as_str() {
        None => return None,
        Some("object") => value.is_object(),
        Some("array") => value.is_array(),
        Some("string") => schema["enum"]
            .as_array()
            .map_or(value.is_string(), |words| words.contains(value)),
        Some("integer") => value.is_u64() || value.is_i64(),
        Some("number") => value.is_number(),
        Some("boolean") => value.is_boolean(),
        Some(_) => value.is_null(),
    };
    if !is_right {
        return Some(value.to_string());
    }
    if let Some(items) = value.as_array() {
        return items.iter().find_map(|item| undescribed(&schema["items"], item));
    }
    let required = schema["required"].as_array().into_iter().flatten();
    let mut missing = required.filter(|name| value.get(name.as_str().unwrap()).is_none());
    if let Some(name) = missing.next() {
        return Some(format!("no {name}"));
    }
    let mut fields = value.as_object()?.iter();
    fields.find_map(|(name, value)| match schema["properties"].get(name) {
        Some(schema) => undescribed(schema, value).map(|place| format!("{name}: {place}")),
        None if schema["properties"].is_object() => Some(name.clone()),
        None => undescribed(&schema["additionalProperties"], value),
    })
}

#[tokio::test]
async fn every_state_of_the_mesh_is_described() {
    let [server, _peer] = TestServer::pair().await;
    let client = server.client().await;
    let mut lines = client.open("pattern=events/*&session=billing&store=main").await;
    lines.next_json().await;
    let mut client = server.client().await;
    let without_parameters = DOCUMENT["paths"].as_object().unwrap().iter();
    let without_parameters = without_parameters.filter(|(path, _)| !path.contains('{'));
    for (path, operations) in without_parameters {
        // These answers do not end.
        if operations.get("get").is_some()
            && !["/v1/subscribe", "/v1/socket"].contains(&path.as_str())
            && !path.starts_with("/v1/watch/")
        {
            client.get(path).await;
        }
    }
}

/// Sends each operation something that it does not know: the error names all that it knows.
#[tokio::test]
async fn exactly_the_parameters_and_fields_of_requests_are_described() {
    let (_server, mut client) = TestServer::with_client().await;
    for (path, operations) in DOCUMENT["paths"].as_object().unwrap() {
        let target = path.replace("{instance}", "events").replace(['{', '}'], "");
        for (method, operation) in operations.as_object().unwrap() {
            let method = method.to_uppercase();
            let answer = client.send(&method, &format!("{target}?nosuch=1"), &[], "").await;
            let takes_query = answer.status == 400 && answer.body.contains("bad_query");
            let mut known = known_names(if takes_query { &answer.body } else { "" });
            // This list ignores unknown parameters, and refuses empty values of the known ones.
            if (method.as_str(), path.as_str()) == ("GET", "/v1/members") {
                for name in ["hosts", "tags"] {
                    assert_eq!(client.get(&format!("{path}?{name}=")).await.status, 400);
                    known.insert(name);
                }
            }
            let parameters = operation["parameters"].as_array().into_iter().flatten();
            let parameters = parameters.filter(|parameter| parameter["in"] == "query");
            let described = parameters.map(|parameter| parameter["name"].as_str().unwrap());
            assert_eq!(described.collect::<BTreeSet<_>>(), known, "{method} {path}: {answer:?}");

            let body = resolve(&operation["requestBody"]["content"]["application/json"]["schema"]);
            if body["additionalProperties"] == false {
                let answer = client.send(&method, &target, &[], r#"{"nosuch":1}"#).await;
                let mut known = known_names(&answer.body);
                // Only nodes write this field of an endpoint.
                known.remove("least_severity");
                let described = body["properties"].as_object().unwrap().keys();
                let described: BTreeSet<&str> = described.map(String::as_str).collect();
                assert_eq!(described, known, "{method} {path}: {answer:?}");
            }
        }
    }
}

#[tokio::test]
async fn each_type_and_helper_takes_the_fields_that_its_path_describes() {
    let (server, mut client) = TestServer::with_client().await;
    server.node.integration().enable();
    let document = client.get("/openapi.json").await.json();
    let body_of = |path: &str| {
        let body = &document["paths"][path]["post"]["requestBody"]["content"]["application/json"];
        document
            .pointer(&body["schema"]["$ref"].as_str().expect(path)[1..])
            .unwrap()
    };
    for of in all_types().filter(|of| of.instance.has_typed_messages()) {
        let body = body_of(&format!("/v1/messages/{}/{}", of.instance, of.tag));
        assert_eq!(body["title"], of.name);
        assert_eq!(undescribed(body, &of.example()), None, "{}", of.name);
    }
    for helper in Broadcast::NAMES {
        let (path, mut call) = (format!("/v1/broadcast/{helper}"), json!({}));
        let body = body_of(&path);
        // Each of the four words of an enumeration.
        for nth in 0..4 {
            for name in body["required"].as_array().unwrap().iter().filter_map(Value::as_str) {
                let field = &body["properties"][name];
                call[name] = match field["type"].as_str() {
                    Some("object") => json!({}),
                    Some("array") => json!(["a"]),
                    _ => field["enum"][nth].as_str().unwrap_or("started").into(),
                };
            }
            let answer = client.post(&path, "", call.to_string()).await;
            assert_eq!(answer.status, 200, "{call}: {answer:?}");
        }
        call["nosuch"] = 1.into();
        let answer = client.post(&path, "", call.to_string()).await;
        let described = body["properties"].as_object().unwrap().keys().map(String::as_str);
        assert_eq!(BTreeSet::from_iter(described), known_names(&answer.body), "{helper}");
    }
}

/// The names in an error such as "expected one of `a`, `b` at line 1" or "this path takes a, b and c".
fn known_names(error: &str) -> BTreeSet<&str> {
    let beginnings = ["expected ", "takes ", "it has "];
    let names = beginnings.iter().find_map(|words| Some(error.rsplit_once(words)?.1));
    let end = ["\",\"reason", " at line "];
    let names = end
        .iter()
        .fold(names.unwrap_or_default(), |names, end| names.split(end).next().unwrap());
    let words = names.split(|sign: char| !sign.is_alphanumeric() && sign != '_');
    words
        .filter(|word| !["", "one", "of", "or", "and"].contains(word))
        .collect()
}
