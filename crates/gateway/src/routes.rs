//! The paths of the gateway. The [table](table), the OpenAPI document (`/openapi.json`) and the text at `/` are built from the
//! [routes](route) that the modules with handlers list, so no path can be served without being documented, or the
//! reverse.
//!
//! The status of an error is that of its [`Reason`](bellwether_delivery::Reason).

mod class;
mod route;
mod schema;
mod table;
mod typed_paths;

use std::sync::LazyLock;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bellwether::Instance;
use bellwether::alerts::MAX_ALERT_ID_BYTES;
use bellwether::catalogue::Broadcast;
use bellwether::catalogue::severity::Severity;
use bellwether_delivery::MAX_CAPACITY;
use bytes::Bytes;
use serde_json::{Map, Value, json};

pub(crate) use self::class::{Authentication, Class};
pub(crate) use self::route::{Need, Route, erased, list_routes};
pub(crate) use self::table::{Found, find, match_path};
use crate::api::Api;
use crate::durable::{backup, buckets, dead_letters, groups, job_answer, processes, streams, work};
use crate::http::request::accepts;
use crate::messaging::{catalogue, event_types, later, presence, publish, socket, subscribe, tokens, typed_publish};
use crate::monitoring::{
    alerts, broadcast, cause, circuit_breaker, endpoints, integration, otlp, problems, series, services, silences,
    subscription_health, subsystems, team, thresholds,
};
use crate::operating::{backends, control, member_watch, mesh_view, metrics, probes, topics, views};

/// Version of the OpenAPI specification.
const OPENAPI: &str = "3.1.0";

const DESCRIPTION: &str = "\
A node of a mesh, for the programs on its host. Messages published here reach subscribers on every node; subscriptions \
here receive messages from every node. An error is `{\"error\",\"reason\"}`: a message for people and a code for \
programs. HEAD is supported wherever GET is.";

/// Paths that are not in the list.
const OTHER_PATHS: &str = "\
GET  /socket/websocket?vsn=2.0.0                      Phoenix channels: connect the client's socket to /socket
GET  /dashboard                                       The dashboard, for browsers
";

/// The routes that are documented.
fn all() -> Vec<Route> {
    let of_modules = [
        publish::routes(),
        typed_publish::routes(),
        broadcast::routes(),
        otlp::routes(),
        later::routes(),
        subscribe::routes(),
        presence::routes(),
        socket::routes(),
        tokens::routes(),
        integration::routes(),
        subscription_health::routes(),
        subsystems::routes(),
        services::routes(),
        series::routes(),
        circuit_breaker::routes(),
        alerts::routes(),
        silences::routes(),
        thresholds::routes(),
        catalogue::routes(),
        event_types::routes(),
        problems::routes(),
        cause::routes(),
        mesh_view::routes(),
        views::routes(),
        member_watch::routes(),
        backends::routes(),
        topics::routes(),
        probes::routes(),
        metrics::routes(),
        groups::routes(),
        dead_letters::routes(),
        work::routes(),
        streams::routes(),
        streams::append::routes(),
        streams::messages::routes(),
        buckets::routes(),
        processes::routes(),
        backup::routes(),
        control::routes(),
        team::routes(),
        endpoints::routes(),
        routes(),
    ];
    of_modules.into_iter().flatten().collect()
}

list_routes! {
    /// The paths as plain text
    /// 200 text/plain;charset=utf-8 text - a list
    /// 303 - redirect to the dashboard, if the client accepts HTML
    GET "/" index = index, is open;

    /// This document
    /// 200 object - OpenAPI 3.1
    GET "/openapi.json" describe = openapi;
}

/// The list of paths. Browsers are redirected to the dashboard.
async fn index(headers: HeaderMap) -> Response {
    static TEXT: LazyLock<String> = LazyLock::new(|| {
        let paths: String = all().iter().map(Route::to_text).collect();
        format!("This is a Bellwether node. /openapi.json has the details of these paths.\n\n{paths}{OTHER_PATHS}")
    });
    let vary = (header::VARY, "accept");
    match accepts(&headers, "text/html") {
        true => (StatusCode::SEE_OTHER, [vary, (header::LOCATION, "dashboard")]).into_response(),
        false => ([vary], TEXT.as_str()).into_response(),
    }
}

async fn openapi(State(api): State<Api>) -> Response {
    static DOCUMENT: LazyLock<Bytes> =
        LazyLock::new(|| typed_paths::added_to(openapi_document(), &[]).to_string().into());
    let own = api.node.event_types().list();
    if own.is_empty() {
        return ([(header::CONTENT_TYPE, "application/json")], DOCUMENT.clone()).into_response();
    }
    crate::http::response::large_json(move || typed_paths::added_to(openapi_document(), &own)).await
}

/// The OpenAPI document of the listener's routes. At `/openapi.json`, it also has a path for each message type and helper.
pub fn openapi_document() -> Value {
    let mut schemas = common_schemas();
    let mut paths = Map::new();
    for route in all() {
        let of_path = paths.entry(route.shown_path()).or_insert_with(|| json!({}));
        of_path[route.method.to_lowercase()] = route.describe(&mut schemas);
    }
    json!({
        "openapi": OPENAPI,
        "info": {
            "title": "Bellwether",
            "version": env!("CARGO_PKG_VERSION"),
            "description": DESCRIPTION,
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": "/"}],
        "security": [{}, {"bearer": []}],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {"bearer": {
                "type": "http", "scheme": "bearer",
                "description": "An access token, if the node's policy requires one.",
            }},
        },
    })
}

/// The schemas that contain constants, and those that many routes use.
fn common_schemas() -> Map<String, Value> {
    let words = |words: &[&str]| json!({"type": "string", "enum": words});
    let schemas = [
        ("Instance", words(&Instance::ALL.map(Instance::name))),
        ("Severity", words(&Severity::ALL.map(Severity::name))),
        ("Helper", words(&Broadcast::NAMES)),
        ("JobOutcome", words(&job_answer::ANSWERS)),
        (
            "AlertId",
            json!({"type": "string", "minLength": 1, "maxLength": MAX_ALERT_ID_BYTES}),
        ),
        (
            "Capacity",
            json!({"type": "integer", "minimum": 1, "maximum": MAX_CAPACITY}),
        ),
        (
            "Error",
            schema::read("{error reason: text, fields?: text[], version? after?: count}").0,
        ),
    ];
    schemas
        .map(|(name, schema)| (name.to_owned(), schema))
        .into_iter()
        .collect()
}

#[cfg(test)]
mod tests;
