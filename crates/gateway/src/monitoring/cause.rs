//! `GET /v1/cause`: the lines of logs that a page would quote for an alert.

use std::time::Duration;

use axum::response::Response;
use bellwether::{Instance, NodeId, Pattern, Timestamp};
use bellwether_delivery::{Reason, Refusal};
use bellwether_outside::Evidence;
use serde::Deserialize;
use serde_json::{Map, json};
use tokio::time::Instant;

use crate::http::request::Call;
use crate::http::response::json;
use crate::routes::list_routes;

/// Lines about a failure may be logged this long after its alert, and a traceback this long after its first line.
const LOGGED_WITHIN: Duration = Duration::from_secs(5);
const FOUND_WITHIN: Duration = Duration::from_secs(10);

list_routes! {
    /// The lines of logs that show the cause of an alert
    /// These are the lines that a notification quotes, among those that the client may receive. The node need not know the alert any more.
    /// ?key! text (service_health_failure:shop) - the key of the alert
    /// ?host! text (web1) - the host at which it has failed
    /// ?at! time - when that host has got the alert
    /// ?context text ({"service":"shop"}) - the context of the alert at that host, in JSON
    /// 200 {lines: {time: time, level program: text|null, text: text}[], shows_cause: boolean, missing: text[]} - oldest first; for
    ///   a host that is down, its last lines, which need not show a cause. The host is `missing` if not all its logs were searched
    GET "/v1/cause" cause = cause, is building(8), errors BadQuery LimitExceeded NoRoom;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Alert {
    key: String,
    host: NodeId,
    at: Timestamp,
    context: Option<String>,
}

async fn cause(Call { api, client, query }: Call<Alert>) -> Result<Response, Refusal> {
    let all = Pattern::new("*").map_err(|err| Refusal::new(Reason::Internal, err.to_string()))?;
    client.may_subscribe(Instance::Logging, &all)?;
    let _permit = client.session().permit_subscription()?;
    let context = query.context.as_deref().map_or(Ok(Map::new()), serde_json::from_str);
    let context = context.map_err(|err| Refusal::bad_query(format!("`context` is no JSON object: {err}")))?;
    let Some(evidence) = Evidence::of(&query.key, query.host.clone(), &context, query.at) else {
        return Ok(json(&json!({"lines": [], "shows_cause": false, "missing": []})));
    };
    let (until, deadline) = (query.at.after(LOGGED_WITHIN), Instant::now() + FOUND_WITHIN);
    let (lines, is_complete) = evidence.find(&api.node, client.caller(), Some(until), deadline).await;
    let missing = Vec::from_iter((!is_complete).then_some(query.host));
    Ok(json(
        &json!({"shows_cause": evidence.shows_cause() && !lines.is_empty(), "lines": lines, "missing": missing}),
    ))
}
