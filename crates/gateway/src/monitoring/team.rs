//! `/v1/me` and `/v1/blocked`: who a client is, and the names that no node serves.

use axum::response::Response;
use bellwether::{Instance, Timestamp};
use bellwether_delivery::Refusal;
use serde::Deserialize;
use serde_json::json;

use crate::http::request::{Call, InPath, name_to_block, path_parameter, query_flag};
use crate::http::response::json;
use crate::monitoring::alerts::ACKNOWLEDGEMENTS;
use crate::routes::list_routes;

// An invalid name has the status of `UnknownType`.
list_routes! {
    /// Who the client is, and what it may do
    /// ?program boolean - no person reads the answer, so the token still raises an alert before it expires
    /// 200 {name: text|null, may_acknowledge may_silence may_administer may_administer_endpoints: boolean,
    ///   expires_at: time|null, team_urls: text[],
    ///   closed_instances: {instance: Instance, reason: text}[], accounts_unknown: boolean} - `name` and `expires_at` are null without a verified token. A token that has asked raises no alert before it expires. `team_urls` are those of the running nodes, to which pages link; the list is empty without the right `look`.
    ///   The client may receive nothing in `closed_instances`. With `accounts_unknown`, the system does not tell the node who
    ///   connects, so every account of its host may do everything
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

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct MeQuery {
    program: Option<String>,
}

async fn me(Call { api, client, query }: Call<MeQuery>) -> Result<Response, Refusal> {
    let now = Timestamp::now();
    if !query_flag("program", query.program.as_deref())? {
        client.note_personal_use();
    }
    let closed = Instance::ALL
        .into_iter()
        .filter_map(|instance| client.exclusion_from(instance));
    let closed = closed.map(|denied| json!({"instance": denied.instance, "reason": denied.to_string()}));
    let team_urls = client.has_look_permission().then(|| api.node.internals().team().urls());
    Ok(json(&json!({
        "name": client.token_name(),
        "expires_at": client.expires_in(now).map(|left| now.after(left)),
        "may_acknowledge": client.has_topic_permission(Instance::Alerts, ACKNOWLEDGEMENTS),
        "may_silence": client.has_silence_permission(),
        "may_administer": client.has_administer_permission(),
        "may_administer_endpoints": client.has_endpoints_permission(),
        "team_urls": Vec::from_iter(team_urls.into_iter().flatten().map(|(_, url)| url)),
        "closed_instances": Vec::from_iter(closed),
        "accounts_unknown": client.has_look_permission() && api.access.is_blind_to_accounts(),
    })))
}

async fn list(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&api.node.internals().team().blocked()))
}

async fn block(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let name = name_to_block(path_parameter(path)?)?;
    Ok(json(&api.node.internals().team().block(&name, client.name()).await?))
}

async fn unblock(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let name = name_to_block(path_parameter(path)?)?;
    Ok(json(&api.node.internals().team().unblock(&name, client.name()).await?))
}
