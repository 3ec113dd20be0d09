//! `/v1/circuit_breakers`: the circuit breakers of this node, also for programs that do not embed one.
//!
//! A breaker is created by the first request for permission. Its changes are published on `health`,
//! `circuit_breaker_status:{service}`, so its users need the permission for that.
//!
//! Each node has breakers of its own. Behind a load balancer, the outcome of a call may reach a node that has none for the
//! service: it is then reported to the nodes that have one.

use std::future::ready;
use std::num::NonZeroU32;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bellwether::audit::Change;
use bellwether::catalogue::level;
use bellwether::subscription_health::Permit;
use bellwether::subscription_health::circuit_breaker::{BreakerHandle, BreakerInfo};
use bellwether::{Instance, Node};
use bellwether_delivery::{Reason, Refusal};
use bellwether_mesh::{Lane, Mesh, NoAnswer, Subject};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::api::Api;
use crate::http::body::{parse_optional, read_within};
use crate::http::client::Client;
use crate::http::request::InPath;
use crate::http::response;
use crate::messaging::named_session::check_name;
use crate::routes::list_routes;

/// Maximum size of the options: two names and two numbers.
const OPTIONS_BYTES: usize = 4096;
/// Longest time for which a breaker refuses calls: an hour, as in the configuration.
const MAX_OPEN_MS: u64 = 3_600_000;

/// A request for the breaker of a service at another node. The answer is `None` if that node has no such breaker.
const BREAKER: Subject<(String, Request), Option<Value>> =
    Subject::new("circuit_breaker", Lane::Urgent).within(Duration::from_secs(2));

list_routes! {
    /// Circuit breakers of this node
    /// 200 CircuitBreaker[] - the breakers of this node
    /// CircuitBreaker = {service: text, guards: {store subscription: text}|null, state: text, statistics: {
    ///   total successful failed refused trips consecutive_failures: count,
    ///   last_success last_failure: {secs nanos: count}|null}}
    GET "/v1/circuit_breakers" circuit_breakers = all;

    /// One circuit breaker
    /// {service} text<256> - service that the breaker protects
    /// 200 CircuitBreaker - the breaker
    GET "/v1/circuit_breakers/{service}" circuit_breaker = one, errors BadField UnknownSubscription;

    /// Ask a circuit breaker for permission to call its service
    /// Creates the breaker if there is none; only then do the options in the body count.
    /// {service} text<256> - the service
    /// body? exactly {failure_threshold?: 1..4294967295, open_ms?: 1..3600000, store? subscription?: text<96>}
    /// 200 {service: text, permitted probe: boolean, retry_in_ms: count|null, state: text} - whether the call is
    ///   permitted; report its outcome
    POST "/v1/circuit_breakers/{service}/permit" permit_call = permit, needs OfPath;

    /// Report that a call has succeeded
    /// {service} text<256> - the service
    /// 200 {service state: text} - the state of the breaker
    POST "/v1/circuit_breakers/{service}/success" report_success = success, errors BadField UnknownSubscription;

    /// Report that a call has failed
    /// {service} text<256> - the service
    /// 200 {service state: text} - the state of the breaker
    POST "/v1/circuit_breakers/{service}/failure" report_failure = failure, errors BadField UnknownSubscription;

    /// Close a circuit breaker
    /// {service} text<256> - service that the breaker protects
    /// 200 {service state: text} - closed
    POST "/v1/circuit_breakers/{service}/reset" reset_circuit_breaker = reset, errors BadField UnknownSubscription;
}

/// What is asked of the breaker of a service.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    Show,
    Success,
    Failure,
    Reset,
}

/// Options of a new breaker. Missing options are taken from the node's configuration (`[health_monitoring]`).
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Options {
    failure_threshold: Option<NonZeroU32>,
    open_ms: Option<u64>,
    /// Store and name of the subscription that the breaker guards.
    store: Option<String>,
    subscription: Option<String>,
}

pub(crate) async fn all(State(api): State<Api>, client: Client) -> Result<Response, Refusal> {
    client.may_look()?;
    let breakers = api.node.circuit_breakers();
    Ok(response::json(&breakers.iter().map(describe).collect::<Vec<_>>()))
}

pub(crate) async fn one(State(api): State<Api>, client: Client, service: InPath) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(response::json(
        &answer_anywhere(&api.node, &parse(service)?, Request::Show).await?,
    ))
}

/// Permits or refuses a call.
pub(crate) async fn permit(
    State(api): State<Api>,
    client: Client,
    service: InPath,
    body: Body,
) -> Result<Response, Refusal> {
    let service = parse(service)?;
    may_use(&client, &service)?;
    let body = read_within(body, OPTIONS_BYTES).await?;
    let options = parse_optional(&body)?;
    client.spend(body.len())?;
    let breaker = match find(&api.node, &service) {
        Some(breaker) => breaker,
        None => create(&api, &client, &service, options)?,
    };
    let permit = breaker.permit();
    let retry_in = match permit {
        Permit::Refused { retry_in } => Some((retry_in.as_millis() as u64).max(1)),
        Permit::Allowed | Permit::Probe => None,
    };
    Ok(response::json(&json!({
        "service": service, "permitted": retry_in.is_none(), "probe": permit == Permit::Probe, "retry_in_ms": retry_in,
        "state": breaker.state(),
    })))
}

pub(crate) async fn success(State(api): State<Api>, client: Client, service: InPath) -> Result<Response, Refusal> {
    report(&api, &client, service, Request::Success).await
}

pub(crate) async fn failure(State(api): State<Api>, client: Client, service: InPath) -> Result<Response, Refusal> {
    report(&api, &client, service, Request::Failure).await
}

pub(crate) async fn reset(State(api): State<Api>, client: Client, service: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let service = parse(service)?;
    let before = answer_anywhere(&api.node, &service, Request::Show).await?;
    let after = answer_anywhere(&api.node, &service, Request::Reset).await?;
    let [old, new] = [&before, &after].map(|breaker| json!({"state": breaker["state"]}));
    client.audit(Change::new("circuit_breaker", &service, "reset").values(&old, &new));
    Ok(response::json(&after))
}

fn describe(breaker: &BreakerInfo) -> Value {
    let guards = breaker.guards.as_ref();
    json!({
        "service": breaker.service,
        "guards": guards.map(|(store, subscription)| json!({"store": store, "subscription": subscription})),
        "state": breaker.state,
        "statistics": breaker.statistics,
    })
}

async fn report(api: &Api, client: &Client, service: InPath, outcome: Request) -> Result<Response, Refusal> {
    let service = parse(service)?;
    may_use(client, &service)?;
    client.spend(0)?;
    Ok(response::json(&answer_anywhere(&api.node, &service, outcome).await?))
}

/// Answers by the breaker of this node or, if it has none, by the breakers of other nodes.
async fn answer_anywhere(node: &Node, service: &str, request: Request) -> Result<Value, Refusal> {
    if let Some(answer) = answer(node, service, request) {
        return Ok(answer);
    }
    let ask = |mesh: &Mesh| mesh.ask_all(&BREAKER, mesh.others(), &(service.to_owned(), request));
    // All have to answer, since a report is for each breaker.
    let (answers, missing) = node.internals().mesh().map(ask).unwrap_or_default().all().await;
    answers.into_values().flatten().next().ok_or_else(|| {
        let mut words = "there is no circuit breaker for that service".to_owned();
        let silent = missing.iter().filter(|(_, reason)| **reason != NoAnswer::Refused);
        let silent: Vec<&str> = silent.map(|(node, _)| node.as_str()).collect();
        if !silent.is_empty() {
            words += &format!(", unless at a node that has not answered: {}", silent.join(", "));
        }
        Refusal::new(Reason::UnknownSubscription, words)
    })
}

/// Answers by the breaker of this node. After a change, the answer is its new state.
fn answer(node: &Node, service: &str, request: Request) -> Option<Value> {
    let breaker = find(node, service)?;
    match request {
        Request::Show => {
            let breakers = node.circuit_breakers();
            return breakers.iter().find(|breaker| breaker.service == service).map(describe);
        }
        Request::Success => breaker.success(),
        Request::Failure => breaker.failure(),
        Request::Reset => breaker.reset(),
    }
    Some(json!({"service": service, "state": breaker.state()}))
}

/// Answers the questions of other nodes.
pub(crate) fn answer_nodes(node: &Node) {
    let Some(mesh) = node.internals().mesh() else { return };
    let node = node.clone();
    mesh.answer(&BREAKER, move |(service, request)| {
        ready(Some(answer(&node, &service, request)))
    });
}

fn parse(service: InPath) -> Result<String, Refusal> {
    let [service] = service.or(Reason::BadField)?;
    Ok(service)
}

fn may_use(client: &Client, service: &str) -> Result<(), Refusal> {
    let topic = format!("circuit_breaker_status:{}", level(service));
    Ok(client.may_publish(Instance::Health, &topic)?)
}

/// The breaker of a service, if there is one.
fn find(node: &Node, service: &str) -> Option<BreakerHandle> {
    let mut breakers = node.circuit_breakers().into_iter();
    let is_known = breakers.any(|breaker| breaker.service == service);
    // The node would create one that is missing, with these options; a known one keeps its own.
    is_known.then(|| node.circuit_breaker(service, node.breaker_options()))
}

/// Creates the breaker of a service, with the options that the client has given, and defaults from the configuration.
fn create(api: &Api, client: &Client, service: &str, given: Options) -> Result<BreakerHandle, Refusal> {
    let names = [
        ("service", Some(service)),
        ("store", given.store.as_deref()),
        ("subscription", given.subscription.as_deref()),
    ];
    for (what, name) in names {
        if let Some(name) = name {
            check_name(format_args!("the {what}"), name, Reason::BadField)?;
        }
    }
    let mut options = api.node.breaker_options();
    if let Some(store) = &given.store {
        options.settings = api.node.internals().health_monitoring_of(store).breaker();
    }
    if let Some(threshold) = given.failure_threshold {
        options.settings.failure_threshold = threshold;
    }
    match given.open_ms {
        None => {}
        Some(ms @ 1..=MAX_OPEN_MS) => options.settings.open_for = Duration::from_millis(ms),
        Some(ms) => {
            let words = format!("`open_ms` must be from 1 to {MAX_OPEN_MS} (an hour), not {ms}");
            return Err(Refusal::bad_field(words));
        }
    }
    let options = match (given.store, given.subscription) {
        (None, None) => options,
        (Some(store), Some(subscription)) => {
            client.may_publish(Instance::Health, &format!("subscription_health:{store}:{subscription}"))?;
            options.guards(store, subscription)
        }
        _ => {
            let words = "a breaker that guards a subscription needs both `store` and `subscription`";
            return Err(Refusal::bad_field(words));
        }
    };
    Ok(api.node.circuit_breaker(service, options))
}
