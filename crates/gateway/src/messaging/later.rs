//! `GET /v1/later`, `GET` and `DELETE /v1/later/{id}`: the messages that nodes publish later, at whatever node they wait.
//!
//! Clients see and cancel their own messages. With the right to see the state of the node, a client sees all messages,
//! and with the right to administer it, it can cancel any.

use axum::http::HeaderValue;
use axum::response::Response;
use bellwether::NodeId;
use bellwether::audit::Change;
use bellwether::later::{CancelError, LaterId};
use bellwether_delivery::{Reason, Refusal};
use bellwether_message::views::LaterMessage;
use serde_json::{Value, json};

use crate::api::Api;
use crate::http::client::Client;
use crate::http::request::{Call, InPath, path_parameter};
use crate::http::response::{INCOMPLETE, json};
use crate::routes::list_routes;

list_routes! {
    /// The messages that nodes publish later
    /// Those of the client itself, or all if it may see the state of the node. The next one comes first.
    /// 200 LaterMessage[] - all that wait at any node. The header `Bellwether-Incomplete` of the response names nodes
    ///   that have not answered
    /// LaterMessage = {id due topic event publisher node: text, instance: Instance, payload_bytes: count}
    GET "/v1/later" later = list, errors BadQuery;

    /// A message that a node publishes later
    /// {id} text (1767225600000-17) - the `later` of the answer to its publish
    /// 200 LaterMessage - it waits
    GET "/v1/later/{id}" later_message = one, errors BadQuery UnknownLater Unreachable;

    /// Cancel a message that a node would publish later
    /// {id} text (1767225600000-17) - the `later` of the answer to its publish
    /// 200 LaterMessage - it is cancelled
    DELETE "/v1/later/{id}" cancel_later = cancel,
        errors BadQuery UnknownLater Unreachable StorageFailed Stopping;
}

/// Lists the messages, the next one first. A header shows if some are missing, and names the nodes that have them.
pub(crate) async fn list(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    let publisher = (!client.has_look_permission()).then(|| client.name());
    let mut all = api.node.mesh_later(publisher).await;
    all.messages.retain(|message| may_see(&client, message));
    let mut response = json(&all.messages);
    if all.has_more || !all.missing.is_empty() {
        let missing: Vec<&str> = all.missing.iter().map(NodeId::as_str).collect();
        let names = HeaderValue::from_str(&missing.join(", ")).ok();
        let names = names.filter(|names| !names.is_empty());
        let incomplete = names.unwrap_or_else(|| HeaderValue::from_static("true"));
        response.headers_mut().insert(INCOMPLETE, incomplete);
    }
    Ok(response)
}

pub(crate) async fn one(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    Ok(json(&find(&api, &client, path).await?))
}

pub(crate) async fn cancel(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    let message = find(&api, &client, path).await?;
    if message.publisher != client.name() {
        client.may_administer()?;
    }
    api.node.cancel_waiting(&message).await?;
    let change = Change::new("later", &message.id.to_string(), "cancel");
    client.audit(change.values(&json!(message), &Value::Null));
    Ok(json(&message))
}

/// A client sees its own messages, and with the right to look those on all topics that it is not denied.
fn may_see(client: &Client, message: &LaterMessage) -> bool {
    let is_denied = || client.caller().is_denied(message.instance, message.topic.as_str());
    message.publisher == client.name() || (client.has_look_permission() && !is_denied())
}

async fn find(api: &Api, client: &Client, path: InPath) -> Result<LaterMessage, Refusal> {
    let id = path_parameter(path)?;
    let id: LaterId = id.parse().map_err(|err| {
        Refusal::new(
            Reason::UnknownLater,
            format!("{err}; GET /v1/later lists those that wait"),
        )
    })?;
    let message = api.node.find_later(id).await?;
    match may_see(client, &message) {
        true => Ok(message),
        false => Err(CancelError::Unknown { id }.into()),
    }
}
