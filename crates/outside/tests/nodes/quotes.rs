//! Pages that quote logs. The clock is paused, except in a mesh.

use std::sync::Arc;
use std::time::Duration;

use bellwether::metrics::{Threshold, ThresholdKind, ThresholdRule, ThresholdScope};
use bellwether::{Draft, Instance, Node, Topic};
use bellwether_outside::{Endpoints, Settings};
use bellwether_tests::Lab;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::host::Host;
use crate::network::*;

/// The names of the endpoints and of their hosts, with their kinds. All but `plain` quote logs.
const ENDPOINTS: [(&str, &str); 4] = [
    ("pager", "pagerduty"),
    ("alerting", "alertmanager"),
    ("chat", "slack"),
    ("plain", "slack"),
];

fn settings() -> Settings {
    Settings {
        networks: ["10.0.0.0/16".parse().unwrap()].into_iter().collect(),
        ..Settings::default()
    }
}

async fn define(endpoints: &Endpoints, network: &TestNetwork) {
    for (index, (name, kind)) in ENDPOINTS.into_iter().enumerate() {
        network.add(name, &format!("10.0.{index}.1:80"));
        let mut fields = json!({"kind": kind, "url": format!("http://{name}/in"), "quote_logs": name != "plain"});
        if name == "pager" {
            fields["secrets"] = json!(["key"]);
        }
        let fields = fields.as_object().unwrap().clone();
        endpoints.set(&name.parse().unwrap(), fields, "ann").await.unwrap();
    }
}

async fn start(lab: &Lab) -> (Node, Endpoints, TestNetwork) {
    let (mut config, network) = (lab.config("a"), TestNetwork::default());
    let reports = &mut config.integration;
    (reports.enabled, reports.report_health) = (true, false);
    let node = Node::start(config).await.unwrap();
    let endpoints = Endpoints::start_on(&node, settings(), Arc::new(network.clone()));
    define(&endpoints, &network).await;
    sleep(Duration::from_secs(1)).await;
    (node, endpoints, network)
}

fn log(node: &Node, service_and_level: &str, text: &str) {
    let record = Draft::new(Topic::new(&format!("logs:{service_and_level}")).unwrap(), "log");
    node.publish(Instance::Logging, &record.text(text)).unwrap();
}

fn fail(node: &Node, service: &str, host: &str) {
    let context = json!({"service": service, "status": "unhealthy"});
    let program = node.integration().about_node(host);
    program
        .broadcast_alert("service_health_failure", "error", "it fails", context)
        .unwrap();
}

/// The text at a pointer into each request to an endpoint; empty if there is none.
fn texts(network: &TestNetwork, name: &str, pointer: &str) -> Vec<String> {
    let text = |body: Value| body.pointer(pointer).and_then(Value::as_str).unwrap_or("").to_owned();
    network.received(name).iter().map(Received::json).map(text).collect()
}

#[tokio::test(start_paused = true)]
async fn the_newest_error_goes_only_to_the_endpoints_that_ask_for_it() {
    let lab = Lab::default();
    let (node, endpoints, network) = start(&lab).await;
    log(&node, "shop:error", "an earlier error");
    log(&node, "shop:error", "pool is empty");
    log(&node, "mailer:error", "an error of another service");
    (0..300).for_each(|_| log(&node, "shop:info", "GET / 200"));
    network.behave("pager", Behaviour::Judge(|_, _| (500, "bad: pool is empty".to_owned())));
    fail(&node, "shop", "a");
    sleep(Duration::from_mins(3)).await;
    for (name, pointer, least) in [
        ("pager", "/payload/custom_details/log", 2),
        ("alerting", "/0/annotations/log", 3),
    ] {
        let quotes = texts(&network, name, pointer);
        let is_right = |quote: &&String| quote.starts_with("Log at ") && quote[12..] == *": pool is empty";
        assert!(quotes.iter().filter(is_right).count() >= least, "{name}: {quotes:?}");
    }
    let (chat, plain) = (texts(&network, "chat", "/text"), texts(&network, "plain", "/text"));
    let (quote, rest): (Vec<_>, Vec<_>) = chat[0].lines().partition(|line| line.starts_with("Log at "));
    assert!(quote.len() == 1 && quote[0].ends_with(": pool is empty"), "{chat:?}");
    assert_eq!(rest.join("\n"), plain[0]);
    let alert = node.alerts().one("service_health_failure:shop").unwrap();
    let kept = json!([alert, endpoints.notifications(&alert.alert_id), endpoints.list().await]).to_string();
    assert!(kept.contains("status 500") && !kept.contains("pool"), "{kept}");

    sleep(Duration::from_mins(11)).await;
    log(&node, "shop:error", "disk is full");
    sleep(Duration::from_mins(2)).await;
    let chat = texts(&network, "chat", "/text").concat();
    assert!(chat.contains(": disk is full\n"), "the repeated page: {chat}");
}

#[tokio::test(start_paused = true)]
async fn a_threshold_on_errors_quotes_the_exception_of_the_newest_traceback() {
    let lab = Lab::default();
    let (node, _endpoints, network) = start(&lab).await;
    let mut rule = ThresholdRule::new("errors", "bellwether.log_errors", ThresholdKind::Max);
    rule.critical = Some(1.0);
    let scope = ThresholdScope::Node;
    node.internals().metric_table().set(Threshold { rule, scope }).unwrap();
    for key in ["size", "price"] {
        let frames = "Traceback (most recent call last):\n  File \"a.py\", line 1, in f";
        log(&node, "shop:error", &format!("{frames}\nKeyError: {key}"));
    }
    log(&node, "mailer:error", "within its limit");
    sleep(Duration::from_secs(90)).await;
    let quotes = texts(&network, "pager", "/payload/custom_details/log");
    assert_eq!(
        Vec::from_iter(quotes.iter().map(|quote| &quote[12..])),
        [": KeyError: price"]
    );
}

#[tokio::test(start_paused = true)]
async fn the_update_and_the_repeated_page_are_about_the_host_that_has_failed_last() {
    let lab = Lab::default();
    let (node, _endpoints, network) = start(&lab).await;
    fail(&node, "shop", "dead");
    sleep(Duration::from_mins(10)).await;
    log(&node, "shop:error", "pool is empty");
    let context = json!({"service": "shop", "status": "unhealthy", "output": "status 503"});
    let program = node.integration().about_node("a");
    program
        .broadcast_alert("service_health_failure", "error", "it fails", context)
        .unwrap();
    sleep(Duration::from_mins(4)).await;
    log(&node, "shop:error", "disk is full");
    sleep(Duration::from_mins(2)).await;
    let (chat, plain) = (texts(&network, "chat", "/text"), texts(&network, "plain", "/text"));
    assert_eq!(chat.len(), 3, "{chat:?}");
    assert!(
        chat[0].contains("--host=dead ") && chat[1].starts_with("🟠 UPDATE"),
        "{chat:?}"
    );
    for (text, error) in chat[1..].iter().zip([": pool is empty\n", ": disk is full\n"]) {
        for part in ["output: status 503\nLog of a at ", error, "--host=a "] {
            assert!(text.contains(part), "{text}");
        }
    }
    assert!(
        plain[1].contains("status 503") && !plain.concat().contains("pool"),
        "{plain:?}"
    );
    let pager = texts(&network, "pager", "/payload/custom_details/log");
    assert!(pager[1].ends_with(": pool is empty"), "{pager:?}");
}

#[tokio::test]
async fn the_logs_of_another_host_are_quoted_and_a_dead_host_holds_no_page_back() {
    let (lab, network) = (Lab::default(), TestNetwork::default());
    let mut hosts = Host::three(&lab, &settings(), &network).await;
    define(&hosts[0].endpoints, &network).await;
    for host in &hosts {
        let name = host.node.id().as_str();
        log(&host.node, &format!("shop-{name}:error"), &format!("no disk at {name}"));
        fail(&host.node, &format!("shop-{name}"), name);
    }
    let pages = || texts(&network, "pager", "/payload/custom_details/log");
    until("each host is quoted", || {
        pages().concat().matches("no disk at").count() >= 3
    })
    .await;
    let name = "pager".parse().unwrap();
    let sender = hosts[0].endpoints.get(&name).await.unwrap().sender.unwrap();
    let index = hosts.iter().position(|host| *host.node.id() != sender).unwrap();
    let dead = hosts.remove(index).node.id().clone();
    (0..100).for_each(|number| fail(&hosts[0].node, &format!("s{number}"), dead.as_str()));
    let summaries = || texts(&network, "pager", "/payload/summary");
    until("all pages are sent", || {
        summaries().concat().matches("it fails").count() >= 103
    })
    .await;
}
