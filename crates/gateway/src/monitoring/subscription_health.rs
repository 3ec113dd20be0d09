//! `/v1/subscription_health`: health of the subscriptions of stores.

use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use bellwether::catalogue::Message;
use bellwether::catalogue::families::raw::SubscriptionHealth;
use bellwether::catalogue::store_health::topics_about;
use bellwether::config::StoreMonitoring;
use bellwether::subscription_health::{Emission, PastChange, SubscriptionRecord};
use bellwether::{Instance, Node};
use bellwether_access::Caller;
use bellwether_delivery::{Publication, Reason, Refusal};
use serde::Serialize;
use serde_json::{Value, json};

use crate::api::Api;
use crate::http::body::{parse_json, read_within};
use crate::http::client::Client;
use crate::http::request::InPath;
use crate::http::response;
use crate::messaging::idempotency::KEY;
use crate::messaging::named_session::check_name;
use crate::monitoring::broadcast;
use crate::routes::list_routes;

/// Maximum size of an event's metadata.
const MAX_METADATA_BYTES: usize = 64 << 10;

list_routes! {
    /// Health of the subscriptions of all stores
    /// 200 {store_id store: text,
    ///   total_subscriptions healthy degraded failed registering unknown: count,
    ///   healthy_subscriptions unhealthy_subscriptions: count}[] - a summary of each store
    GET "/v1/subscription_health" subscription_health = stores;

    /// Health of the subscriptions of one store
    /// {store} text<96> - the store
    /// 200 {subscriptions: SubscriptionHealth[], changes: HealthChange[]} - all subscriptions, and the latest changes
    /// SubscriptionHealth = {subscription_name current_status last_event emission: text, last_seen: time,
    ///   event_count error_count: count, last_error: text|null, changes?: HealthChange[]}
    /// HealthChange = {at: time, store subscription from to: text, event reason: text|null}
    GET "/v1/subscription_health/{store}" subscription_health_of_store = store, errors BadField UnknownSubscription;

    /// Health of one subscription
    /// {store} text<96> - store of the subscription
    /// {name} text<96> - name of the subscription
    /// 200 SubscriptionHealth - the current health, and in `changes` the latest changes
    GET "/v1/subscription_health/{store}/{name}" subscription_health_of_one = one, errors BadField UnknownSubscription;

    /// Report an event of a subscription to the mesh
    /// {store} text<96> - store of the subscription
    /// {name} text<96> - name of the subscription
    /// {event} text<96> (registration_success) - name of the event
    /// body? object
    /// 200 {id: text, duplicate?: boolean, warning?: text}|{disabled: boolean} - published, or the integration is disabled
    POST "/v1/subscription_health/{store}/{name}/{event}" report_subscription_health = report, needs OfPath, with KEY,
        errors BadTopic UnknownType UnknownOutcome Stopping;

    /// The settings by which this node monitors the subscriptions of a store
    /// {store} text<96> - the store
    /// 200 {enabled circuit_breaker_enabled: boolean,
    ///   check_interval_ms unhealthy_threshold failure_threshold open_ms throttle_per_second: count} - the settings in force
    GET "/v1/health_monitoring/{store}" health_monitoring = settings, errors BadField;
}

/// The health of a store's subscriptions.
#[derive(Serialize)]
struct StoreHealth {
    subscriptions: Vec<Subscription>,
    /// Sorted from oldest to newest.
    changes: Vec<PastChange>,
}

/// The health of one subscription.
#[derive(Serialize)]
struct Subscription {
    #[serde(flatten)]
    record: SubscriptionRecord,
    emission: Emission,
}

/// Whether the denials of a client leave it the name and the errors of a subscription.
pub(crate) fn may_see(caller: &Caller, store: &str, name: &str) -> bool {
    !topics_about(store, name).any(|topic| caller.is_denied(Instance::Health, &topic))
}

pub(crate) async fn stores(State(api): State<Api>, client: Client) -> Result<Response, Refusal> {
    client.may_look()?;
    let health = api.node.subscription_health();
    let stores = health.stores();
    let summaries: Vec<_> = stores.iter().filter_map(|store| health.summary(store)).collect();
    Ok(response::json(&summaries))
}

pub(crate) async fn store(State(api): State<Api>, client: Client, store: InPath) -> Result<Response, Refusal> {
    client.may_look()?;
    let [store] = store.or(Reason::BadField)?;
    let health = api.node.subscription_health();
    let names = health.names(&store);
    if names.is_empty() {
        return Err(unknown("this node knows no subscription of that store"));
    }
    let is_seen = |name: &str| may_see(client.caller(), &store, name);
    let seen = names.iter().filter(|name| is_seen(name));
    let mut changes = health.history(Some(&store));
    changes.retain(|change| is_seen(&change.subscription));
    let body = response::json(&StoreHealth {
        subscriptions: seen.filter_map(|name| subscription(&api.node, &store, name)).collect(),
        changes,
    });
    Ok(response::incomplete_if(!names.iter().all(|name| is_seen(name)), body))
}

pub(crate) async fn settings(State(api): State<Api>, client: Client, store: InPath) -> Result<Response, Refusal> {
    client.may_look()?;
    let [store] = store.or(Reason::BadField)?;
    Ok(response::json(&StoreMonitoring::from(
        api.node.internals().health_monitoring_of(&store),
    )))
}

pub(crate) async fn one(State(api): State<Api>, client: Client, path: InPath<2>) -> Result<Response, Refusal> {
    client.may_look()?;
    #[derive(Serialize)]
    struct WithChanges {
        #[serde(flatten)]
        subscription: Subscription,
        /// Sorted from oldest to newest.
        changes: Vec<PastChange>,
    }

    let [store, name] = path.or(Reason::BadField)?;
    let subscription = subscription(&api.node, &store, &name).filter(|_| may_see(client.caller(), &store, &name));
    let subscription = subscription.ok_or_else(|| unknown("this node does not know that subscription"))?;
    let mut changes = api.node.subscription_health().history(Some(&store));
    changes.retain(|change| change.subscription == name);
    Ok(response::json(&WithChanges { subscription, changes }))
}

pub(crate) async fn report(
    State(api): State<Api>,
    client: Client,
    path: InPath<3>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Refusal> {
    let [store, name, event] = path.or(Reason::BadField)?;
    for (what, text) in [("store", &store), ("subscription", &name), ("event", &event)] {
        check_name(format_args!("the {what}"), text, Reason::BadField)?;
    }
    client.may_publish(Instance::Health, &format!("subscription_health:{store}:{name}"))?;
    let body = read_within(body, MAX_METADATA_BYTES).await?;
    let metadata = match body.is_empty() {
        true => json!({}),
        false => parse_json(&body)
            .ok()
            .filter(Value::is_object)
            .ok_or_else(|| Refusal::new(Reason::BadJson, "the body must be a JSON object (metadata) or empty"))?,
    };
    let integration = api.node.integration();
    let drafted = integration.enabled().then(|| {
        let report = SubscriptionHealth::new(store.as_str(), name.as_str(), event.as_str()).metadata(metadata);
        api.node
            .internals()
            .draft_payload(SubscriptionHealth::TYPE, json!(report), None)
    });
    let draft = drafted.transpose().inspect_err(|err| integration.count_failed(err))?;
    let publication = draft.map(|draft| Publication::new(Instance::Health, draft));
    broadcast::publish(&api.node, &client, &headers, publication).await
}

fn subscription(node: &Node, store: &str, name: &str) -> Option<Subscription> {
    let health = node.subscription_health();
    Some(Subscription {
        record: health.record(store, name)?,
        emission: health.emission(store, name),
    })
}

fn unknown(words: &str) -> Refusal {
    Refusal::new(Reason::UnknownSubscription, words)
}
