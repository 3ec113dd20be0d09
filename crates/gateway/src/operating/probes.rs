//! `GET /healthz` and `/readyz`: whether the process answers, and whether the node has joined the mesh.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bellwether::status::{MemberState, Readiness};
use bellwether::{Member, Node};
use bellwether_delivery::Refusal;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::api::Api;
use crate::http::client::Client;
use crate::http::request::Query;
use crate::http::response;
use crate::operating::control::Control;
use crate::routes::list_routes;

list_routes! {
    /// Whether this process answers
    /// 200 text/plain;charset=utf-8 text - it answers
    GET "/healthz" healthz = healthz, is open;

    /// Whether the node has joined the mesh and is not stopping
    /// ?verbose text<5> - any value adds the result of each check
    /// 200 Readiness - ready
    /// 503 Readiness - not joined yet, without its address, or stopping
    /// Readiness = {ready: boolean, waiting_for?: text, checks?: {name found: text, ok: boolean}[]}
    GET "/readyz" readyz = readyz, is open;
}

/// Answers as long as the process runs.
pub(crate) async fn healthz() -> &'static str {
    "ok"
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReadyQuery {
    /// Any value enables it.
    verbose: Option<String>,
}

/// A readiness check and its result. Only the first check decides whether the node is ready, since a node whose peer
/// has a problem still serves its clients.
#[derive(Debug, Serialize)]
struct Check {
    name: &'static str,
    ok: bool,
    found: String,
}

/// Whether the node has joined the mesh and is not stopping. Authorized clients also get the reason why it waits.
pub(crate) async fn readyz(
    State(api): State<Api>,
    client: Option<Client>,
    Query(query): Query<ReadyQuery>,
) -> Result<Response, Refusal> {
    let mut readiness = api.node.readiness();
    if api.control.as_ref().is_some_and(Control::is_stopping) {
        readiness.ready = false;
        readiness.waiting_for = "nothing: the node is stopping".to_owned();
    }
    let may_look = client.is_some_and(|client| client.has_look_permission());
    let mut answer = match (may_look, query.verbose) {
        (true, None) => response::json(&readiness),
        (true, Some(_)) => response::json(&json!({
            "ready": readiness.ready, "waiting_for": readiness.waiting_for, "checks": checks(&api.node, &readiness),
        })),
        (false, _) => response::json(&json!({"ready": readiness.ready})),
    };
    if !readiness.ready {
        *answer.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    Ok(answer)
}

fn checks(node: &Node, readiness: &Readiness) -> [Check; 6] {
    let members = node.zone_members();
    let names = |which: &dyn Fn(&Member) -> bool| -> Vec<String> {
        let members = members.iter().filter(|member| which(member));
        members.map(|member| member.node.to_string()).collect()
    };
    let is_present = |member: &Member| matches!(member.state, MemberState::Alive | MemberState::Suspect);
    let check = |name, wrong: &str, nodes: Vec<String>| Check {
        name,
        ok: nodes.is_empty(),
        found: match nodes.is_empty() {
            true => String::new(),
            false => format!("{wrong}: {}", nodes.join(", ")),
        },
    };
    let unconfirmed = node.internals().unconfirmed_instances().into_iter();
    let unconfirmed = unconfirmed.filter(|(_, instances)| *instances > 0);
    let seeds = node.seeds().into_iter().filter(|seed| seed.reason.is_some());
    let duplicates = node.duplicates().into_iter();
    [
        Check {
            name: "joined",
            ok: readiness.ready,
            found: readiness.waiting_for.clone(),
        },
        check(
            "linked",
            "no link up both ways",
            names(&|member| is_present(member) && !(member.inbound && member.outbound)),
        ),
        check(
            "confirmed",
            "has not confirmed this node's subscriptions",
            unconfirmed.map(|(peer, _)| peer.to_string()).collect(),
        ),
        check("members", "down", names(&|member| member.state == MemberState::Down)),
        check(
            "seeds",
            "no link",
            seeds.map(|seed| format!("{}: {}", seed.seed, seed.problem)).collect(),
        ),
        check(
            "names",
            "refused a second node with the name of a member",
            duplicates
                .map(|(node, address)| format!("{node} at {address}"))
                .collect(),
        ),
    ]
}
