//! `/v1/endpoints`: the systems outside the mesh that are sent messages and alerts; `POST /api/v2/alerts`: takes alerts
//! from Prometheus, as Alertmanager does.

use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bellwether::catalogue::Reason as Violation;
use bellwether::{Instance, MessageId, Pattern, Timestamp};
use bellwether_access::Caller;
use bellwether_delivery::{Reason, Refusal, pattern_warning, without_byte_order_mark};
use bellwether_delivery::{Selecting, may_define};
use bellwether_message::dead_letter::DEAD_LETTERS;
use bellwether_outside::rules::EndpointName;
use bellwether_outside::rules::endpoint::EndpointError;
use bellwether_outside::rules::health::{Switch, without_answer};
use bellwether_outside::rules::received::{ReceiveError, ReceivedAlert};
use bellwether_outside::{ChangeError, EndpointView, Endpoints};
use bellwether_text::quantity::Unit;
use bellwether_text::{shortened, without_middle};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::api::Api;
use crate::http::body::{parse_optional, read_json, read_within, with_tree};
use crate::http::client::Client;
use crate::http::request::{Call, InPath, not_a_duration, path_parameter};
use crate::http::response::json;
use crate::monitoring::alerts::may_hide_some;
use crate::routes::list_routes;

/// Maximum size of a definition: 64 patterns of 240 bytes, a URL and some secrets.
const DEFINITION_BYTES: usize = 64 * 1024;
/// Maximum size of the alerts in one request. Prometheus sends up to 256 of them.
const ALERTS_BYTES: usize = 4 * 1024 * 1024;
/// Maximum length in bytes of the reason for which an endpoint is disabled. The rest is cut off.
const REASON_BYTES: usize = 800;

/// Line for all routes of an endpoint.
const NAME: &str = " {name} text<40> (billing) - name of the endpoint";

// An invalid name has the status of `UnknownType`.
list_routes! {
    /// The systems outside the mesh that are sent messages or alerts
    /// 200 Endpoint[] - all of them, by name
    /// Endpoint = {name: text (billing),
    ///   kind: 'webhook'|'pagerduty'|'slack'|'alertmanager'|'email'|'ntfy'|'telegram'|'discord'|'teams'|null,
    ///   defined_in: 'file'|'api', address: text (https://billing.example.com)|null, settings: object|null,
    ///   state: 'active'|'paused'|'disabled'|'unserved', until last_success failing_since oldest: time|null,
    ///   reason sender changed_by: text|null, nodes: text[], failures: {at: time, reason message: text, tries: count}[],
    ///   waiting: count, earlier_nodes: text[], takes: {severity: text, route: Selector}|null, warning?: text,
    ///   page_waits?: boolean}
    GET "/v1/endpoints" endpoints = list, errors BadQuery;

    /// One endpoint
    /// 200 Endpoint - the endpoint
    GET "/v1/endpoints/{name}" endpoint = one, with NAME, errors BadQuery UnknownEndpoint UnknownType NotControlled;

    /// Define an endpoint on all nodes, or change some fields of one
    /// Fields that are left out keep their values, and null stands for the default. The node must have
    /// `endpoint_networks` in its configuration, and the client must be allowed to receive all that the endpoint gets.
    /// body exactly {kind?: 'webhook'|'pagerduty'|'slack'|'alertmanager'|'email'|'ntfy'|'telegram'|'discord'|'teams',
    ///   url? from?: text|null, to?: text[]|null,
    ///   secrets? patterns? services? tags?: text[]|null, body?: 'cloudevents'|'payload'|null, order_by?: text (level:2)|null,
    ///   max_requests?: 1..64|null, severity?: 'info'|'warning'|'error'|'critical'|null, level?: 1..3|null,
    ///   quote_logs?: boolean|null}
    /// 200 Endpoint - the endpoint as it is now
    PUT "/v1/endpoints/{name}" put_endpoint = put, needs AdministerEndpoints, with NAME,
        errors BadQuery UnknownEndpoint UnknownType NotControlled NotStored EndpointConflict;

    /// Remove an endpoint, and forget what waits for it
    /// 200 {name: text, removed: boolean} - removed
    DELETE "/v1/endpoints/{name}" delete_endpoint = delete, with NAME,
        errors BadQuery UnknownEndpoint UnknownType NotControlled NotStored EndpointConflict;

    /// Send a test to an endpoint
    /// 200 {ok: boolean, status: count|null, answer: text, milliseconds: count} - how the endpoint has answered
    POST "/v1/endpoints/{name}/test" test_endpoint = test, with NAME,
        errors BadQuery UnknownEndpoint UnknownType NotControlled;

    /// Pause an endpoint; messages wait for it
    /// body? exactly {for?: text (1h)}
    /// 200 Endpoint - the endpoint as it is now
    POST "/v1/endpoints/{name}/pause" pause_endpoint = pause, needs AdministerEndpoints, with NAME,
        errors BadQuery UnknownEndpoint UnknownType NotControlled NotStored;

    /// Disable an endpoint until it is enabled; messages wait for it
    /// body? exactly {reason?: text}
    /// 200 Endpoint - the endpoint as it is now
    POST "/v1/endpoints/{name}/disable" disable_endpoint = disable, needs AdministerEndpoints, with NAME,
        errors BadQuery UnknownEndpoint UnknownType NotControlled NotStored;

    /// Enable an endpoint that is paused or disabled
    /// 200 Endpoint - the endpoint as it is now
    POST "/v1/endpoints/{name}/enable" enable_endpoint = enable, with NAME,
        errors BadQuery UnknownEndpoint UnknownType NotControlled NotStored;

    /// Send the messages from a time on again
    /// body exactly {from: time}
    /// 200 Endpoint - the endpoint as it is now
    POST "/v1/endpoints/{name}/send_again" send_again = send_again, needs AdministerEndpoints, with NAME,
        errors BadQuery UnknownEndpoint UnknownType NotControlled NotStored EndpointConflict;

    /// Take alerts from Prometheus, as Alertmanager does
    /// body {labels annotations?: {*: text}, startsAt? endsAt?: time, generatorURL?: text}[]
    /// 200 {received published: count} - published as far as the mesh did not know them
    POST "/api/v2/alerts" receive_alerts = receive_alerts, needs PublishAlerts, errors BadQuery UnknownType NotControlled Stopping;
}

/// The answer to a definition.
#[derive(Debug, Serialize)]
struct Defined {
    #[serde(flatten)]
    endpoint: EndpointView,
    /// About patterns that match next to nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// The body of a request to pause an endpoint.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Pause {
    /// How long it lasts, such as `1h`. Without it, until the endpoint is enabled.
    #[serde(rename = "for")]
    duration: Option<String>,
}

/// The body of a request to disable an endpoint.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Disable {
    /// The reason, shown in the list of endpoints.
    reason: Option<String>,
}

/// The body of a request to send messages again.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SendAgain {
    from: Timestamp,
}

pub(crate) async fn list(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&all(&api, &client).await))
}

/// The endpoints as a client may see them. The dashboard also asks nodes that are part of another program, and have none.
pub(crate) async fn all(api: &Api, caller: &Caller) -> Vec<EndpointView> {
    let Some(endpoints) = &api.endpoints else {
        return Vec::new();
    };
    Vec::from_iter(endpoints.list().await.into_iter().map(|view| shown(api, caller, view)))
}

/// Removes the endpoint's answers from its failures, unless the client may read the messages that these can repeat.
fn shown(api: &Api, caller: &Caller, mut view: EndpointView) -> EndpointView {
    let may_read = |instance: Instance| {
        let may_forward = |pattern: &Pattern| {
            pattern.levels().next() != Some(DEAD_LETTERS) && caller.has_forward_permission(instance, pattern)
        };
        // The patterns may have changed since the failure, so they count only for those who look after endpoints.
        let group = view.name.group(instance).and_then(|group| api.node.group(&group));
        let group = group.filter(|_| caller.has_endpoints_permission());
        Pattern::new("*").is_ok_and(|all| may_forward(&all))
            || group.is_some_and(|group| group.patterns.iter().all(may_forward))
    };
    for failure in &mut view.failures {
        // An on-call service gets alerts, which have ids of another form.
        let id = failure.message.parse::<MessageId>();
        if id.map_or_else(|_| may_hide_some(caller), |id| !may_read(id.instance)) {
            let status = without_answer(&failure.reason).to_owned();
            if view.reason.as_ref() == Some(&failure.reason) {
                view.reason = Some(status.clone());
            }
            failure.reason = status;
        }
    }
    view
}

pub(crate) async fn one(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_look()?;
    let name = name(path)?;
    show(&api, &client, &name).await
}

/// Defines an endpoint, or changes the given fields of one.
pub(crate) async fn put(Call { api, client, .. }: Call, path: InPath, body: Body) -> Result<Response, Refusal> {
    let name = name(path)?;
    let Value::Object(fields) = read_json(body, DEFINITION_BYTES).await? else {
        let words = "an endpoint is a JSON object such as {\"kind\":\"webhook\",\"url\":\"https://…\",\"patterns\":[\"events/*\"],\
                     \"secrets\":[\"whsec_…\"]}";
        return Err(Refusal::violation(Violation::InvalidPayload, &[], words));
    };
    let endpoints = endpoints(&api)?;
    let defined = endpoints.preview(&name, fields.clone()).map_err(refusal)?;
    let present = endpoints.defined(&name);
    may_define(
        &client,
        Selecting::Endpoint(&defined),
        present.as_ref().map(Selecting::Endpoint),
    )?;
    endpoints.set(&name, fields, client.name()).await.map_err(refusal)?;
    Ok(json(&Defined {
        endpoint: shown(&api, &client, endpoints.get(&name).await.map_err(refusal)?),
        warning: pattern_warning(defined.patterns.iter().map(|selection| &selection.pattern)),
    }))
}

pub(crate) async fn delete(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_administer_endpoints()?;
    let name = name(path)?;
    endpoints(&api)?.remove(&name, client.name()).await.map_err(refusal)?;
    Ok(json(&json!({"name": name.as_str(), "removed": true})))
}

/// Sends a test to an endpoint, and returns how it has answered.
pub(crate) async fn test(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_administer_endpoints()?;
    Ok(json(&endpoints(&api)?.test(&name(path)?).await.map_err(refusal)?))
}

pub(crate) async fn pause(Call { api, client, .. }: Call, path: InPath, body: Body) -> Result<Response, Refusal> {
    let Pause { duration } = parse_optional(&read_within(body, DEFINITION_BYTES).await?)?;
    let duration = duration.map(|text| {
        let duration = Unit::Milliseconds.parse(&text).map(Duration::from_millis);
        duration.ok_or_else(|| not_a_duration("for", "30m", &text))
    });
    let until = duration.transpose()?.map(|duration| Timestamp::now().after(duration));
    switch(&api, &client, path, Switch::Paused { until }).await
}

pub(crate) async fn disable(Call { api, client, .. }: Call, path: InPath, body: Body) -> Result<Response, Refusal> {
    let Disable { reason } = parse_optional(&read_within(body, DEFINITION_BYTES).await?)?;
    let reason = reason.unwrap_or_else(|| format!("disabled by {}", client.name()));
    let reason = shortened(&reason, REASON_BYTES).to_owned();
    switch(&api, &client, path, Switch::Disabled { reason }).await
}

/// Enables an endpoint that is paused or disabled.
pub(crate) async fn enable(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_administer_endpoints()?;
    switch(&api, &client, path, Switch::Active).await
}

/// Sends all messages since a time again.
pub(crate) async fn send_again(Call { api, client, .. }: Call, path: InPath, body: Body) -> Result<Response, Refusal> {
    let name = name(path)?;
    let SendAgain { from } = read_json(body, DEFINITION_BYTES).await?;
    let endpoints = endpoints(&api)?;
    let by = client.name();
    endpoints.send_again(&name, from, by).await.map_err(refusal)?;
    show(&api, &client, &name).await
}

pub(crate) async fn receive_alerts(Call { api, client, .. }: Call, body: Body) -> Result<Response, Refusal> {
    let body = read_within(body, ALERTS_BYTES).await?;
    let bad_json = |err: String| Refusal::new(Reason::BadJson, without_middle(err));
    let endpoints = endpoints(&api).cloned();
    let receiving = with_tree(body, move |body| {
        let (alerts, invalid) = ReceivedAlert::read(without_byte_order_mark(body)).map_err(|err| match err {
            ReceiveError::TooLarge(_) => Refusal::new(Reason::TooLarge, err.to_string()),
            err => bad_json(err.to_string()),
        })?;
        for alert in &alerts {
            client.may_publish(Instance::Alerts, &format!("system_alerts:{}", alert.severity))?;
        }
        client.spend(body.len())?;
        Ok((alerts.len(), endpoints?.receive_alerts(&alerts)?, invalid))
    });
    let (received, published, invalid) = receiving.await?;
    api.node.all_stored(Instance::Alerts).await?;
    match invalid {
        None => Ok(json(&json!({"received": received, "published": published}))),
        Some(err) => Err(bad_json(format!("{err}; {received} others were taken"))),
    }
}

async fn switch(api: &Api, client: &Client, path: InPath, switch: Switch) -> Result<Response, Refusal> {
    let (name, endpoints) = (name(path)?, endpoints(api)?);
    endpoints.switch(&name, switch, client.name()).await.map_err(refusal)?;
    show(api, client, &name).await
}

async fn show(api: &Api, caller: &Caller, name: &EndpointName) -> Result<Response, Refusal> {
    let view = endpoints(api)?.get(name).await.map_err(refusal)?;
    Ok(json(&shown(api, caller, view)))
}

fn name(path: InPath) -> Result<EndpointName, Refusal> {
    let name = path_parameter(path)?;
    name.parse()
        .map_err(|err: bellwether_outside::rules::EndpointNameError| {
            Refusal::violation(Violation::InvalidFields, &["name"], err.to_string())
        })
}

fn endpoints(api: &Api) -> Result<&Endpoints, Refusal> {
    api.endpoints.as_ref().ok_or_else(|| {
        let words = "this node is part of another program, which has no endpoints";
        Refusal::new(Reason::NotControlled, words)
    })
}

fn refusal(err: ChangeError) -> Refusal {
    let reason = match &err {
        ChangeError::Unknown { .. } => Reason::UnknownEndpoint,
        // Only the parser's words are shortened, so that its list of all fields fits.
        ChangeError::Endpoint(EndpointError::Fields(words)) => {
            let words = EndpointError::Fields(without_middle(words)).to_string();
            return Refusal::violation(Violation::InvalidFields, &[], words);
        }
        ChangeError::Endpoint(_) | ChangeError::Address(_) => {
            return Refusal::violation(Violation::InvalidFields, &[], without_middle(&err));
        }
        ChangeError::NotStored { .. } => Reason::NotStored,
        _ => Reason::EndpointConflict,
    };
    Refusal::new(reason, err.to_string())
}
