//! `/v1/me` and `/v1/blocked`: who a client is, and the names that no node serves.

use axum::response::Response;
use bellwether::{Instance, Timestamp};
use bellwether_delivery::Refusal;
use serde_json::json;

use crate::http::request::{Call, InPath, name_to_block, path_parameter};
use crate::http::response::json;
use crate::monitoring::alerts::ACKNOWLEDGEMENTS;
use crate::routes::list_routes;

// An invalid name has the status of `UnknownType`.
list_routes! {
    /// Who the client is, and what it may do about alerts
    /// 200 {name: text|null, may_acknowledge may_silence: boolean, expires_at: time|null, team_urls: text[]} - `name` and `expires_at` are null without a verified token. A token that has asked raises no alert before it expires. `team_urls` are those of the running nodes, to which pages link; the list is empty without the right `look`
    GET "/v1/me" me = me, is for_users, errors BadQuery;

    /// The names that are blocked
    /// 200 {name blocked_by: text, blocked_at: time}[] - in alphabetical order
    GET "/v1/blocked" blocked_names = list, errors BadQuery;

    /// Block all tokens with a name on every node, and end their connections
    /// {name} text<133> (ann) - name of the principal, or user:NAME
    /// 200 BlockChange - the `missing` nodes learn of it when they are back; `earlier_nodes` is always empty
    /// BlockChange = {missing earlier_nodes: text[]}
    PUT "/v1/blocked/{name}" block_name = block, errors BadQuery UnknownType TooManyBlocks;

    /// Lift the block of a name
    /// {name} text<133> (ann) - name of the principal, or user:NAME
    /// 200 BlockChange - it is lifted at all nodes but the `missing`
    DELETE "/v1/blocked/{name}" unblock_name = unblock, errors BadQuery UnknownType UnknownBlock;
}

async fn me(Call { api, client, .. }: Call) -> Response {
    let now = Timestamp::now();
    client.note_personal_use();
    let team_urls = client.has_look_permission().then(|| api.node.alerts().team().urls());
    json(&json!({
        "name": client.token_name(),
        "expires_at": client.expires_in(now).map(|left| now.after(left)),
        "may_acknowledge": client.has_topic_permission(Instance::Alerts, ACKNOWLEDGEMENTS),
        "may_silence": client.has_silence_permission(),
        "team_urls": Vec::from_iter(team_urls.into_iter().flatten().map(|(_, url)| url)),
    }))
}

async fn list(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&api.node.alerts().team().blocked()))
}

async fn block(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let name = name_to_block(path_parameter(path)?)?;
    Ok(json(&api.node.alerts().team().block(&name, client.name()).await?))
}

async fn unblock(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let name = name_to_block(path_parameter(path)?)?;
    Ok(json(&api.node.alerts().team().unblock(&name, client.name()).await?))
}
