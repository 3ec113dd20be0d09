//! `GET /v1/problems`: what is wrong in the mesh. The judge gets the same JSON here as in `doctor` and `top`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::response::Response;
use bellwether::Node;
use bellwether::alerts::AlertState;
use bellwether::services::ServiceHost;
use bellwether_access::Caller;
use bellwether_delivery::{Reason, Refusal};
use bellwether_message::views::Snapshot;
use bellwether_message::views::roster::Lives;
use bellwether_problems::{Check, Facts, Lists, Roster, judge};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::api::Api;
use crate::durable::{processes, streams};
use crate::http::request::Call;
use crate::http::response::large_json;
use crate::monitoring::{alerts, endpoints, services, subscription_health};
use crate::operating::{mesh_view, views};
use crate::routes::list_routes;

/// Age up to which snapshots are used that an earlier request has received.
const MAX_AGE: Duration = Duration::from_secs(2);

list_routes! {
    /// What is wrong in the mesh
    /// Asks all nodes, and takes about a second. The mesh is well if no problem has a severity above `info`.
    /// Acknowledged alerts are problems, too. What could not be read, or is denied to the client, is of the kind `not_checked`.
    /// 200 {problems: Problem[], members: {up all: count}} - causes before what follows from them, then the most severe first
    /// Problem = {kind: text (node_failure), subject key check words remedy: text,
    ///   severity: 'info'|'warning'|'error'|'critical', nodes: text[], since: time|null,
    ///   alert_id acknowledged_by silenced follows: text|null}
    GET "/v1/problems" problems = list, errors BadQuery LimitExceeded Stopping;
}

async fn list(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    client.may_look()?;
    let _permit = client.session().permit_subscription()?;
    let (view, lists) = tokio::join!(
        mesh_view::latest(&api.node, &api.kept_snapshots, MAX_AGE),
        lists(&api, client.caller())
    );
    // After the snapshots, so that a member that has stopped meanwhile is not taken for silent.
    let roster = roster(&api.node).map_err(|words| Refusal::new(Reason::Internal, words))?;
    let snapshots = view?.snapshots;
    let judging = move || {
        // A node whose snapshot cannot be read counts as silent.
        let reports = snapshots
            .iter()
            .filter_map(|json| serde_json::from_str::<Snapshot>(json.get()).ok());
        let reports = reports.map(|report| (report.node.clone(), report)).collect();
        judge(&Facts { roster, reports, lists })
    };
    Ok(large_json(judging).await)
}

fn roster(node: &Node) -> Result<Roster, String> {
    Ok(Roster {
        members: as_read(views::member_rows(node))?,
        lives: Lives {
            all: as_read(node.member_lives())?,
            zone: node.zone_of(node.id()).map(|zone| zone.to_string()),
            at: node.internals().timestamp(),
        },
        joining: as_read(views::joining_of(node))?,
        seeds: as_read(node.seeds())?,
    })
}

async fn lists(api: &Api, caller: &Caller) -> Lists {
    let (node, mut lists, hides_services) = (&api.node, Lists::default(), AtomicBool::new(false));
    let select = |host: &mut ServiceHost| {
        let is_seen = services::may_see(caller, host);
        hides_services.fetch_or(!is_seen, Ordering::Relaxed);
        is_seen
    };
    let services = async {
        let listed = as_read(endpoints::all(api, caller).await);
        lists.endpoints = lists.or_unread(Check::Endpoints, listed);
        node.services()
            .list_where(&[], !lists.may_have_unrouted(), select)
            .await
    };
    let (streams, processes, services) = tokio::join!(streams::all(node), processes::all(node), services);
    let streams = match streams {
        Ok(streams) => as_read(streams),
        Err(refusal) if refusal.reason() == Reason::NotJoined => Ok(None),
        Err(refusal) => Err(refusal.words().to_owned()),
    };
    lists.streams = lists.or_unread(Check::Streams, streams);
    lists.processes = lists.or_unread(Check::Processes, as_read(processes));
    lists.services = services;
    let health = node.subscription_health();
    let mut hides_subscriptions = false;
    for store in health.stores() {
        let names = health.names(&store).into_iter();
        let (seen, hidden): (Vec<_>, Vec<_>) =
            names.partition(|name| subscription_health::may_see(caller, &store, name));
        hides_subscriptions |= !hidden.is_empty();
        let records = Vec::from_iter(seen.iter().filter_map(|name| health.record(&store, name)));
        let records = lists.or_unread(Check::Subscriptions, as_read(records));
        lists.subscriptions.insert(store.to_string(), records);
    }
    let ongoing = node
        .alerts()
        .all()
        .into_iter()
        .filter(|alert| alert.state != AlertState::Cleared);
    let (seen, hidden): (Vec<_>, Vec<_>) = ongoing.partition(|alert| alerts::may_see(caller, alert));
    lists.alerts = lists.or_unread(Check::Alerts, as_read(alerts::rows(&node.alerts(), seen, caller)));
    for (check, is_partial) in [
        (Check::Alerts, !hidden.is_empty()),
        (Check::Services, hides_services.into_inner()),
        (Check::Subscriptions, hides_subscriptions),
    ] {
        if is_partial {
            lists.note_withheld(check);
        }
    }
    lists
}

/// The answer of a route, as its clients read it.
fn as_read<T: DeserializeOwned>(answer: impl Serialize) -> Result<T, String> {
    serde_json::to_vec(&answer)
        .and_then(|json| serde_json::from_slice(&json))
        .map_err(|err| err.to_string())
}
