//! Webhooks against servers that work, fail, close, keep silent and come back. The clock is paused, so hours pass at
//! once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bellwether::work::{GroupName, GroupSettings};
use bellwether::{Draft, Instance, Node, Pattern, Timestamp, Topic};
use bellwether_outside::{EndpointView, Endpoints, Settings};
use bellwether_tests::Lab;
use serde_json::{Value, json};
use tokio::time::sleep;
use tracing::{Event, Level, Metadata, span};

use crate::network::*;
use crate::verifier::verify;

const NEW_SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSwMfKQ9r8G";

struct Host {
    node: Node,
    endpoints: Endpoints,
    network: TestNetwork,
    _lab: Lab,
}

/// The webhook `shop`, with these settings changed.
fn shop(change: &Value) -> Settings {
    let mut endpoint = webhook("http://shop.test/in?key=private", "events/orders:*");
    let fields = endpoint.as_object_mut().unwrap();
    fields.extend(change.as_object().unwrap().clone());
    configured(&[("shop", endpoint)])
}

impl Host {
    /// A node without a mesh, whose webhook `shop` gets `events/orders:*`.
    async fn start(change: Value) -> Self {
        let lab = Lab::default();
        let mut config = lab.config("a.rack1");
        config.integration.enabled = true;
        config.instances[Instance::Events.index()].backlog_age = Duration::from_hours(24);
        let node = Node::start(config).await.unwrap();
        let network = TestNetwork::default();
        network.add("shop.test", "10.0.0.1:80");
        let endpoints = Endpoints::start_on(&node, shop(&change), Arc::new(network.clone()));
        Self {
            node,
            endpoints,
            network,
            _lab: lab,
        }
    }

    fn publish(&self, customer: u32, order: u32) {
        let topic = Topic::new(&format!("orders:{customer}")).unwrap();
        let draft = Draft::new(topic, "order_placed").json(json!({"order": order}).to_string());
        self.node.publish(Instance::Events, &draft).unwrap();
    }

    fn received(&self) -> Vec<Received> {
        self.network.received("shop.test")
    }

    /// The titles of the alerts about endpoints that are open.
    fn alerts(&self) -> Vec<String> {
        let open = self.node.alerts().open().into_iter();
        let of_endpoints = open.filter(|alert| alert.key.starts_with("endpoint_") && !alert.key.ends_with("over"));
        of_endpoints.map(|alert| alert.title).collect()
    }

    async fn view(&self) -> EndpointView {
        self.endpoints.get(&"shop".parse().unwrap()).await.unwrap()
    }

    async fn stop(self) {
        self.endpoints.stop().await;
        self.node.shutdown().await;
    }
}

/// Counts the warnings of the tasks that send, on the thread of the test.
struct Warnings(Arc<AtomicUsize>);

impl tracing::Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::WARN && metadata.target() == "bellwether_outside::sender"
    }

    fn event(&self, _: &Event<'_>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

/// Whether a request was signed with this secret.
fn is_signed(request: &Received, secret: &str) -> bool {
    verify(&request.headers, &request.body, secret)
}

#[tokio::test(start_paused = true)]
async fn each_message_arrives_signed_and_in_order_also_after_an_hour_without_a_receiver() {
    let host = Host::start(json!({"order_by": "level:2", "secrets": [NEW_SECRET, SECRET]})).await;
    host.publish(1, 0);
    until("the first order arrives", || host.received().len() == 1).await;
    let first = host.received().remove(0);
    assert_eq!(first.path, "/in?key=private");
    assert_eq!(first.headers["content-type"], "application/cloudevents+json");
    assert_eq!(first.headers["host"], "shop.test");
    let event = first.json();
    assert_eq!(
        (&event["type"], &event["subject"]),
        (&json!("order_placed"), &json!("orders:1"))
    );
    assert_eq!(event["data"], json!({"order": 0}));
    assert!(
        is_signed(&first, SECRET) && is_signed(&first, NEW_SECRET),
        "both are accepted while one is replaced"
    );

    host.network.behave("shop.test", Behaviour::Down);
    for order in 1..=30 {
        host.publish(order % 3, order);
    }
    sleep(Duration::from_secs(3600)).await;
    assert_eq!(host.received().len(), 1);
    let view = host.view().await;
    assert_eq!((view.state, view.waiting), ("active", 30));
    assert!(view.failing_since.is_some() && view.reason.unwrap().contains("no connection with 10.0.0.1:80"));
    let alerts = host.alerts();
    assert!(
        alerts.len() == 1 && alerts[0].starts_with("endpoint shop fails"),
        "{alerts:?}"
    );

    host.network.behave("shop.test", Behaviour::Answer(204, Vec::new()));
    // The receiver is tried every five minutes.
    sleep(Duration::from_secs(400)).await;
    let received = host.received();
    let mut by_customer: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    let mut ids = BTreeSet::new();
    for request in &received[1..] {
        assert!(is_signed(request, SECRET));
        let event = request.json();
        ids.insert(request.headers["webhook-id"].clone());
        let orders = by_customer.entry(event["subject"].to_string()).or_default();
        orders.push(event["data"]["order"].as_u64().unwrap());
    }
    assert_eq!((ids.len(), by_customer.len()), (30, 3));
    for (customer, orders) in by_customer {
        assert!(orders.is_sorted(), "{customer}: {orders:?}");
    }
    let view = host.view().await;
    assert_eq!((view.waiting, view.failing_since), (0, None));
    until("the alert is over", || host.alerts().is_empty()).await;
    host.stop().await;
}

#[tokio::test(start_paused = true)]
async fn whatever_a_receiver_does_nothing_is_lost_and_each_try_has_the_same_id() {
    let host = Host::start(json!({"body": "payload"})).await;
    let redirect = Behaviour::Answer(307, vec![("location", "http://elsewhere.test/")]);
    let busy = Behaviour::Answer(429, vec![("retry-after", "600")]);
    for (order, behaviour) in [
        redirect,
        busy,
        Behaviour::Close,
        Behaviour::Silence,
        Behaviour::Answer(500, Vec::new()),
    ]
    .into_iter()
    .enumerate()
    {
        let before = host.received().len();
        let is_busy = matches!(behaviour, Behaviour::Answer(429, _));
        host.network.behave("shop.test", behaviour.clone());
        host.publish(1, order as u32);
        until("the first try", || host.received().len() > before).await;
        sleep(Duration::from_secs(25)).await;
        host.network.behave("shop.test", Behaviour::Answer(200, Vec::new()));
        let tried = host.received().len();
        sleep(Duration::from_secs(500)).await;
        // It has asked for ten minutes.
        assert_eq!(host.received().len() > tried, !is_busy, "{behaviour:?}");
        sleep(Duration::from_secs(200)).await;
        let requests = host.received().split_off(before);
        assert!(requests.len() >= 2, "{behaviour:?}");
        let ids: BTreeSet<&String> = requests.iter().map(|request| &request.headers["webhook-id"]).collect();
        assert_eq!(ids.len(), 1, "{behaviour:?}");
        assert!(
            requests
                .iter()
                .all(|request| is_signed(request, SECRET) && request.json() == json!({"order": order}))
        );
        assert_eq!(host.view().await.waiting, 0, "{behaviour:?}");
    }

    host.network.behave("shop.test", Behaviour::Answer(410, Vec::new()));
    host.publish(1, 9);
    until("the receiver wants nothing more", || {
        host.received().last().unwrap().json()["order"] == 9
    })
    .await;
    sleep(Duration::from_secs(5)).await;
    let view = host.view().await;
    assert_eq!((view.state, view.waiting), ("disabled", 1));
    assert!(view.reason.unwrap().contains("410"));
    until("there is an alert", || host.alerts().len() == 1).await;
    host.network.behave("shop.test", Behaviour::Answer(200, Vec::new()));
    let before = host.received().len();
    sleep(Duration::from_secs(3600)).await;
    assert_eq!(host.received().len(), before, "nothing is sent to a disabled endpoint");
    let name = "shop".parse().unwrap();
    let on = bellwether_outside::rules::health::Switch::Active;
    host.endpoints.switch(&name, on, "ops").await.unwrap();
    until("the alert is over", || host.alerts().is_empty()).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!((host.received().len(), host.view().await.waiting), (before + 1, 0));

    let first = host.received()[0].headers["webhook-id"].clone();
    host.endpoints
        .send_again(&name, Timestamp::from_millis(0), "ops")
        .await
        .unwrap();
    sleep(Duration::from_secs(10)).await;
    let again = host.received().split_off(before + 1);
    let again: BTreeSet<&String> = again.iter().map(|request| &request.headers["webhook-id"]).collect();
    assert!(again.len() == 6 && again.contains(&first), "{again:?}");
    host.stop().await;
}

#[tokio::test(start_paused = true)]
async fn secrets_are_replaced_without_a_refused_request() {
    let host = Host::start(json!({})).await;
    let last = || host.received().last().cloned();
    let mut order = 0;
    // The receiver changes to the new secret once requests have both.
    for (secrets, accepted, signatures) in [
        (vec![SECRET], SECRET, 1),
        (vec![SECRET, NEW_SECRET], SECRET, 2),
        (vec![SECRET, NEW_SECRET], NEW_SECRET, 2),
        (vec![NEW_SECRET], NEW_SECRET, 1),
    ] {
        host.network.behave("shop.test", Behaviour::Verify(accepted));
        host.endpoints.configure(shop(&json!({"secrets": secrets})));
        loop {
            order += 1;
            host.publish(1, order);
            until("the order arrives", || host.received().len() == order as usize).await;
            if last().unwrap().headers["webhook-signature"].split(' ').count() == signatures {
                break;
            }
        }
    }
    assert!(host.received().iter().all(|request| request.status == 200));
    host.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_status_counts_and_not_how_the_answer_goes_on() {
    let host = Host::start(json!({})).await;
    for (order, behaviour) in [Behaviour::Slow(Duration::from_secs(15)), Behaviour::CutOff]
        .into_iter()
        .enumerate()
    {
        host.network.behave("shop.test", behaviour);
        host.publish(1, order as u32);
        sleep(Duration::from_secs(600)).await;
        assert_eq!((host.received().len(), host.view().await.waiting), (order + 1, 0));
    }
    host.stop().await;
}

#[tokio::test(start_paused = true)]
async fn less_severe_messages_are_left_out() {
    let host = Host::start(json!({"patterns": ["metrics/load:*"], "severity": "error"})).await;
    for payload in [r#"{"level":"info"}"#, r#"{"level":"error"}"#, "1"] {
        let draft = Draft::new(Topic::new("load:db").unwrap(), "load_measured").json(payload);
        host.node.publish(Instance::Metrics, &draft).unwrap();
    }
    until("the others arrive", || host.received().len() == 2).await;
    sleep(Duration::from_secs(60)).await;
    let received: Vec<Value> = host.received().iter().map(Received::json).collect();
    assert!(received.iter().all(|event| event["data"]["level"] != "info") && received.len() == 2);
    assert_eq!(host.view().await.waiting, 0);
    host.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_older_configuration_deletes_nothing_that_waits_for_a_newer_one() {
    let host = Host::start(json!({})).await;
    let newer = shop(&json!({"patterns": ["events/orders:*", "metrics/load:*"]}));
    host.endpoints.configure(newer.clone());
    host.endpoints.configure(shop(&json!({})));
    let draft = Draft::new(Topic::new("load:db").unwrap(), "load_measured").json("1");
    host.node.publish(Instance::Metrics, &draft).unwrap();
    host.publish(1, 1);
    until("the order arrives", || host.received().len() == 1).await;
    host.endpoints.configure(newer);
    until("the measurement arrives", || host.received().len() == 2).await;
    assert_eq!(host.received()[1].json()["subject"], "load:db");
    host.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_on_call_service_that_no_configuration_has_any_more_can_be_removed_with_its_alerts() {
    let host = Host::start(json!({"kind": "pagerduty", "secrets": ["key"], "patterns": null})).await;
    let raise = |alert_type: &str| {
        let integration = host.node.integration();
        let raised = integration.broadcast_alert(alert_type, "critical", alert_type, json!({"node": "db"}));
        raised.unwrap();
    };
    until("the node collects alerts", || host.node.alerts().is_up_to_date()).await;
    raise("boiler_leaks");
    until("the service knows the alert", || {
        let mut received = host.received().into_iter();
        received.any(|request| request.json().to_string().contains("boiler_leaks"))
    })
    .await;
    host.network.behave("shop.test", Behaviour::Down);
    raise("pump_stopped");
    sleep(Duration::from_secs(3600)).await;
    assert_eq!(host.alerts().len(), 1);

    host.endpoints.configure(Settings::default());
    sleep(Duration::from_secs(5)).await;
    let name = "shop".parse().unwrap();
    assert_eq!(host.endpoints.get(&name).await.unwrap().state, "unserved");
    assert_eq!(host.endpoints.list().await.len(), 1);
    host.endpoints.remove(&name, "ops").await.unwrap();
    until("the alert is over", || host.alerts().is_empty()).await;
    assert!(host.endpoints.list().await.is_empty());
    host.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_webhook_whose_work_group_cannot_be_set_is_logged_once() {
    let warnings = Arc::new(AtomicUsize::new(0));
    let _guard = tracing::subscriber::set_default(Warnings(warnings.clone()));
    let host = Host::start(json!({})).await;
    // A group keeps its instance.
    let group = GroupName::new("webhook-billing-events").unwrap();
    let settings = GroupSettings::new(Instance::Metrics, [Pattern::new("load:*").unwrap()]);
    host.node.set_group(&group, settings).unwrap();
    let billing = configured(&[("billing", webhook("http://shop.test/in", "events/orders:*"))]);
    host.endpoints.configure(billing);
    sleep(Duration::from_secs(60)).await;
    assert_eq!(warnings.load(Ordering::Relaxed), 1);
    host.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_alert_about_an_endpoint_outlasts_its_sender_and_a_resolution_and_ends_with_the_configuration() {
    for (behaviour, key) in [
        (Behaviour::Down, "endpoint_failing:shop"),
        (Behaviour::Answer(410, Vec::new()), "endpoint_disabled:shop"),
    ] {
        let mut host = Host::start(json!({})).await;
        host.network.behave("shop.test", behaviour);
        host.publish(1, 0);
        sleep(Duration::from_mins(20)).await;
        host.endpoints.stop().await;
        host.endpoints = Endpoints::start_on(&host.node, shop(&json!({})), Arc::new(host.network.clone()));
        sleep(Duration::from_mins(1)).await;
        let alerts = host.node.alerts();
        assert!(alerts.is_raised(key));
        alerts
            .acknowledge(key, "ann", None, Some("it should work now"))
            .unwrap();
        assert!(!alerts.is_raised(key));
        until("the alert is open again", || alerts.is_raised(key)).await;
        host.endpoints.configure(Settings::default());
        sleep(Duration::from_mins(1)).await;
        assert!(!alerts.is_raised(key));
        host.stop().await;
    }
}
