//! `GET /v1/services` and `GET /v1/hosts`: the health of the services on all nodes, and the tags of their hosts.
//! `POST /v1/checks/run`: runs the checks of this node.

use std::sync::atomic::{AtomicBool, Ordering};

use axum::response::Response;
use bellwether::alerts::AlertView;
use bellwether::audit::Change;
use bellwether::services::{ServiceHost, Tags};
use bellwether::{Instance, Pattern};
use bellwether_access::Caller;
use bellwether_delivery::{Reason, Refusal};
use bellwether_problems::Kind;
use bellwether_text::excerpt;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::oneshot;

use crate::http::request::{Call, InPath, path_parameter, query_flag};
use crate::http::response::{json, large_json};
use crate::operating::control::{ControlRequest, control, stopping};
use crate::routes::list_routes;

/// Most names, and most tags, in a request.
pub(crate) const MAX_ITEMS: usize = 256;
/// Hosts in an answer from which it is written on another thread.
const MANY_HOSTS: usize = 2_000;
/// The topic on `health` with the results of checks.
const RESULTS: &str = "component_health";

list_routes! {
    /// The health of the services on all nodes
    /// Asks all nodes, and takes less than a second.
    /// ?names text (web,db) - only these services, separated by commas
    /// ?tags text (role=web) - only hosts with all of these tags, separated by commas
    /// ?hosts text (web-7) - only these hosts, separated by commas
    /// ?brief boolean - count the healthy hosts, and do not list them
    /// 200 {services: Service[], missing unreached_zones?: text[], withheld? joining?: boolean} - the services by name, the
    ///   nodes that have not answered, the zones that this node does not reach,
    ///   whether services that the client may not see were left out, and whether this node has yet to join
    ///   its mesh, and may not know all nodes
    /// Service = {service: text, status: ServiceStatus, healthy degraded unhealthy silent unknown: count,
    ///   hosts: {node reporting_node topic: text, status: ServiceStatus, since last_report: time|null, details?: object,
    ///   tags?: {*: text}, severity?: text}[]}
    /// ServiceStatus = 'healthy'|'degraded'|'unhealthy'|'silent'|'unknown'
    GET "/v1/services" services = list, errors BadQuery;

    /// Forget a service at all nodes, until it reports again
    /// The result of a check stays while its node runs.
    /// {service} text<257> (web) - name of the service
    /// ?node text (web-7) - only on this host
    /// 200 {forgotten missing: text[]} - the hosts on which it was known, and the nodes that have not answered
    DELETE "/v1/services/{service}" forget_service = forget, errors UnknownService;

    /// Run the configured checks of this node once
    /// Waits for all results, which count like those of any other run. The output needs the right to receive
    /// `health:component_health`.
    /// ?names text (web,db) - only these checks, separated by commas
    /// 200 {check: text, status: ServiceStatus, duration_ms: count, output: text|null}[] - the results, by name
    POST "/v1/checks/run" run_checks = run_checks, errors BadQuery UnknownService NotControlled Stopping;

    /// The tags of all hosts, and their use of processors, memory and their fullest file system
    /// Asks all nodes, and takes less than a second.
    /// ?tags text (role=web) - only hosts with all of these tags, separated by commas
    /// 200 {hosts: {*: {tags: {*: text}, cpu_percent memory_percent disk_percent: number|null, disk_mount: text|null}},
    ///   missing: text[]} - the hosts by the name of their node, and the nodes that have not answered
    GET "/v1/hosts" hosts = hosts, errors BadQuery;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ServicesQuery {
    names: Option<String>,
    tags: Option<String>,
    hosts: Option<String>,
    brief: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HostsQuery {
    tags: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ForgetQuery {
    node: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ChecksQuery {
    names: Option<String>,
}

/// Removes the output of checks from an alert, unless the client may receive that alert or the results of checks.
pub(crate) fn hide_output(caller: &Caller, alert: &mut AlertView) {
    let kind = alert.key.split(':').next().and_then(Kind::from_name);
    let Some(kind) = kind.filter(|kind| kind.has_parts()) else {
        return;
    };
    if !may_receive_alert(caller, kind, alert) && !caller.may_receive(Instance::Health, RESULTS) {
        for context in alert
            .nodes
            .iter_mut()
            .map(|node| &mut node.context)
            .chain([&mut alert.context])
        {
            context.remove("output");
        }
    }
}

/// Whether a subscription of the client would get an alert that a node has raised.
pub(crate) fn may_receive_alert(caller: &Caller, kind: Kind, alert: &AlertView) -> bool {
    let topics = [kind.name(), &format!("system_alerts:{}", alert.severity)];
    topics.iter().any(|topic| caller.may_receive(Instance::Alerts, topic))
        && !topics.iter().any(|topic| caller.is_denied(Instance::Alerts, topic))
}

/// Whether a client may know of a service. Its details are only for clients that may receive its messages.
pub(crate) fn may_see(caller: &Caller, host: &ServiceHost) -> bool {
    let may_look = caller.has_look_permission() && !caller.is_denied(Instance::Health, &host.topic);
    may_look || caller.may_receive(Instance::Health, &host.topic)
}

async fn list(Call { api, client, query }: Call<ServicesQuery>) -> Result<Response, Refusal> {
    // An empty list would pass for "all is well".
    if let Some(all) = Pattern::new("*").ok().filter(|_| !client.has_look_permission()) {
        client.may_subscribe(Instance::Health, &all)?;
    }
    let names = items("names", query.names.as_deref(), "web,db")?;
    let (tags, is_brief) = (
        wanted_tags(query.tags.as_deref())?,
        query_flag("brief", query.brief.as_deref())?,
    );
    let hosts = items("hosts", query.hosts.as_deref(), "web-1,web-2")?;
    let has_withheld = AtomicBool::new(false);
    let select = |host: &mut ServiceHost| {
        if !client.may_receive(Instance::Health, &host.topic) {
            host.details.clear();
        }
        let is_wanted = has_all(&host.tags, &tags) && (hosts.is_empty() || hosts.contains(&host.node));
        let is_seen = may_see(client.caller(), host);
        has_withheld.fetch_or(is_wanted && !is_seen, Ordering::Relaxed);
        is_wanted && is_seen
    };
    let mut list = api.node.services().list_where(&names, is_brief, select).await;
    list.has_withheld = has_withheld.into_inner();
    Ok(match list.services.iter().map(|service| service.hosts.len()).sum() {
        ..MANY_HOSTS => json(&list),
        _ => large_json(move || list).await,
    })
}

async fn hosts(Call { api, client, query }: Call<HostsQuery>) -> Result<Response, Refusal> {
    client.may_look()?;
    let tags = wanted_tags(query.tags.as_deref())?;
    let mut list = api.node.services().hosts().await;
    list.hosts.retain(|_, host| has_all(&host.tags, &tags));
    Ok(json(&list))
}

async fn forget(Call { api, client, query }: Call<ForgetQuery>, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let service = path_parameter(path)?;
    let done = api.node.services().forget(&service, query.node.as_deref()).await;
    if done.forgotten.is_empty() {
        let on = query
            .node
            .map(|node| format!(" on {}", excerpt(&node)))
            .unwrap_or_default();
        let words = format!(
            "no node that answers knows a service `{}`{on} that can be forgotten; `bellwether services` lists them, and \
             a check ends when it is removed from the configuration",
            excerpt(&service)
        );
        return Err(Refusal::new(Reason::UnknownService, words));
    }
    client.audit(Change::new("service", &service, "forget").fields(json!({"nodes": done.forgotten})));
    Ok(json(&done))
}

async fn run_checks(Call { api, client, query }: Call<ChecksQuery>) -> Result<Response, Refusal> {
    client.may_administer()?;
    let (names, (reply, results)) = (items("names", query.names.as_deref(), "web,db")?, oneshot::channel());
    control(&api)?
        .reserve()?
        .send(ControlRequest::RunChecks { names, reply });
    let mut results = results.await.map_err(|_| stopping())?.map_err(|name| {
        let words = format!(
            "this node has no check `{}`; add it to the configuration, and run `bellwether reload`",
            excerpt(&name)
        );
        Refusal::new(Reason::UnknownService, words)
    })?;
    if !client.may_receive(Instance::Health, RESULTS) {
        results.iter_mut().for_each(|result| result.output = None);
    }
    Ok(json(&results))
}

/// The items of a parameter with commas. An empty variable in a script must not select everything.
pub(crate) fn items(name: &str, text: Option<&str>, example: &str) -> Result<Vec<String>, Refusal> {
    let items = text.into_iter().flat_map(|text| text.split(','));
    let items: Vec<String> = items.map(|item| item.trim().to_owned()).collect();
    if items.len() > MAX_ITEMS || items.iter().any(String::is_empty) {
        let words = format!("`{name}` must have 1 to {MAX_ITEMS} items, such as `{example}`");
        return Err(Refusal::bad_query(words));
    }
    Ok(items)
}

pub(crate) fn wanted_tags(text: Option<&str>) -> Result<Vec<(String, String)>, Refusal> {
    let tag = |item: String| match item.split_once('=') {
        Some((name, value)) => Ok((name.trim().to_owned(), value.trim().to_owned())),
        None => Err(Refusal::bad_query(format!(
            "`{}` is not a tag; write NAME=VALUE, such as `role=web`",
            excerpt(&item)
        ))),
    };
    items("tags", text, "role=web")?.into_iter().map(tag).collect()
}

pub(crate) fn has_all(tags: &Tags, wanted: &[(String, String)]) -> bool {
    wanted.iter().all(|(name, value)| tags.get(name) == Some(value))
}
