//! `GET` and `PUT /v1/integration`: whether helpers and reporters publish. `GET /v1/log_filters`: which log entries are
//! published.
//!
//! The switch applies to this node until it restarts with the setting of its configuration.

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bellwether::audit::Change;
use bellwether_delivery::Refusal;
use serde::Deserialize;

use crate::api::Api;
use crate::http::body::read_json;
use crate::http::client::Client;
use crate::http::response::json;
use crate::routes::list_routes;

/// Maximum size of the body; a valid one is far smaller.
const SWITCH_BYTES: usize = 1024;

list_routes! {
    /// Whether helpers and reporters are enabled, and their intervals
    /// 200 Integration - the current status
    /// Integration = {enabled: boolean, health_broadcast_interval metrics_broadcast_interval published failed: count}
    GET "/v1/integration" integration = status;

    /// Enable or disable helpers and reporters on this node until it restarts
    /// body exactly {enabled: boolean}
    /// 200 Integration - the new status
    PUT "/v1/integration" switch_integration = switch, needs Administer;

    /// Check that this node's messages match the catalogue
    /// 200 {operational_helpers gater_integration node_consistency timestamp_precision: boolean} - the result of each
    ///   check
    GET "/v1/integration/compatibility" compatibility = compatibility;

    /// The published log filters that are in force
    /// 200 {filter_id filter_type filter_value action: text, metadata: object, timestamp: time}[] - the filters, in the
    ///   order of their publication
    GET "/v1/log_filters" log_filters = log_filters;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Switch {
    enabled: bool,
}

pub(crate) async fn status(State(api): State<Api>, client: Client) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&api.node.integration().status()))
}

/// Checks this node's messages against the catalogue. Publishes nothing.
pub(crate) async fn compatibility(State(api): State<Api>, client: Client) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&api.node.integration().validate_messaging_compatibility()))
}

/// The log filters that are in force in the mesh.
pub(crate) async fn log_filters(State(api): State<Api>, client: Client) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&api.node.internals().log_filters()))
}

pub(crate) async fn switch(State(api): State<Api>, client: Client, body: Body) -> Result<Response, Refusal> {
    let Switch { enabled } = read_json(body, SWITCH_BYTES).await?;
    let integration = api.node.integration();
    let before = serde_json::json!({"enabled": integration.enabled()});
    match enabled {
        true => integration.enable(),
        false => integration.disable(),
    }
    let action = if enabled { "enable" } else { "disable" };
    let change = Change::new("integration", api.node.id().as_str(), action);
    client.audit(change.values(&before, &serde_json::json!({"enabled": enabled})));
    Ok(json(&integration.status()))
}
