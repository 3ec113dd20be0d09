//! Endpoints that clients define: shared by all nodes, kept over restarts, and restricted to the allowed networks.

use std::sync::Arc;

use bellwether::{Delivery, Draft, Instance, Node, Pattern, Topic};
use bellwether_outside::rules::health::Switch;
use bellwether_outside::rules::received::ReceivedAlert;
use bellwether_outside::{ChangeError, Endpoints, Settings};
use bellwether_tests::Lab;
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use crate::network::*;

async fn start(name: &str, lab: &Lab, network: &TestNetwork, networks: &[&str]) -> (Node, Endpoints) {
    let mut config = lab.config(name);
    config.integration.enabled = true;
    let node = Node::start(config).await.unwrap();
    let settings = Settings {
        networks: networks.iter().map(|text| text.parse().unwrap()).collect(),
        ..Settings::default()
    };
    let endpoints = Endpoints::start_on(&node, settings, Arc::new(network.clone()));
    (node, endpoints)
}

fn fields(fields: Value) -> Map<String, Value> {
    fields.as_object().unwrap().clone()
}

#[tokio::test]
async fn an_endpoint_of_a_client_works_within_the_allowed_networks_and_survives_a_restart() {
    let (lab, network) = (Lab::default(), TestNetwork::default());
    network.add("in.test", "10.0.0.1:80");
    network.add("out.test", "192.168.0.1:80");
    let (node, endpoints) = start("a", &lab, &network, &[]).await;
    let name = "shop".parse().unwrap();
    let shop = || fields(webhook("http://in.test/private", "events/orders:*"));
    let refused = endpoints.set(&name, shop(), "ops").await;
    assert!(matches!(refused, Err(ChangeError::NoNetworks)), "{refused:?}");
    endpoints.stop().await;
    node.shutdown().await;

    let (node, endpoints) = start("a", &lab, &network, &["10.0.0.0/8"]).await;
    let mut audit = node
        .internals()
        .subscribe_at_once(Instance::Audit, Pattern::new("data_changes"), None)
        .unwrap();
    assert!(endpoints.set(&name, shop(), "ops").await.unwrap());
    let Some(Delivery::Message(recorded)) = timeout(DEADLINE, audit.next()).await.unwrap() else {
        panic!("the audit has no entry")
    };
    let recorded: Value = serde_json::from_slice(recorded.payload()).unwrap();
    assert_eq!(
        (&recorded["user_id"], &recorded["action"]),
        (&json!("ops"), &json!("create"))
    );
    assert!(
        !endpoints
            .set(&name, fields(json!({"max_requests": 2})), "ops")
            .await
            .unwrap()
    );
    let address = endpoints
        .set(&name, fields(json!({"url": "http://192.168.0.1/"})), "ops")
        .await;
    assert!(matches!(address, Err(ChangeError::Address(_))), "{address:?}");
    let tested = endpoints.test(&name).await.unwrap();
    assert!(tested.ok && tested.status == Some(200), "{tested:?}");
    assert_eq!(network.received("in.test")[0].json()["type"], "dev.bellwether.test");
    // A name leads to an address that is not allowed.
    let other = "other".parse().unwrap();
    endpoints
        .set(&other, fields(webhook("http://out.test/", "events/orders:*")), "ops")
        .await
        .unwrap();
    let tested = endpoints.test(&other).await.unwrap();
    assert!(!tested.ok && tested.answer.contains("endpoint_networks"), "{tested:?}");
    let shown = serde_json::to_string(&endpoints.list().await).unwrap();
    assert!(!shown.contains("private") && !shown.contains("whsec_"), "{shown}");
    endpoints.stop().await;
    // Clients are served for some seconds more.
    let late = timeout(DEADLINE, endpoints.switch(&name, Switch::Active, "ops")).await;
    assert!(matches!(late, Ok(Err(ChangeError::NotStored(_)))), "{late:?}");
    node.shutdown().await;

    let (node, endpoints) = start("a", &lab, &network, &["10.0.0.0/8"]).await;
    let view = endpoints.get(&name).await.unwrap();
    assert_eq!((view.kind, view.defined_in), (Some("webhook"), "api"));
    assert_eq!(view.settings["max_requests"], 2);
    let draft = Draft::new(Topic::new("orders:1").unwrap(), "e").json("1");
    node.publish(Instance::Events, &draft).unwrap();
    until("the order arrives", || network.received("in.test").len() == 2).await;
    assert!(network.received("out.test").is_empty());
    endpoints.remove(&name, "ops").await.unwrap();
    assert!(matches!(endpoints.get(&name).await, Err(ChangeError::Unknown(_))));
    assert!(node.groups().keys().all(|group| !group.as_str().contains("shop")));
    endpoints.stop().await;
    node.shutdown().await;
}

#[tokio::test]
async fn alerts_of_prometheus_are_alerts_of_the_mesh_until_they_are_over() {
    let (lab, network) = (Lab::default(), TestNetwork::default());
    let (node, endpoints) = start("a", &lab, &network, &[]).await;
    let receive = |ends_at: &str| {
        let body = json!([{"labels": {"alertname": "Slow", "severity": "critical"}, "endsAt": ends_at}]).to_string();
        endpoints
            .receive_alerts(&ReceivedAlert::read(body.as_bytes()).unwrap().0)
            .unwrap()
    };
    let open = || {
        node.alerts()
            .open()
            .iter()
            .filter(|alert| alert.title == "Slow")
            .count()
    };
    until("the node collects alerts", || node.alerts().is_up_to_date()).await;
    assert_eq!(receive("2999-01-01T00:00:00Z"), 1);
    until("the alert is open", || open() == 1).await;
    assert_eq!(receive("2999-01-01T00:00:00Z"), 0, "Prometheus repeats it");
    assert_eq!(receive("2001-01-01T00:00:00Z"), 1);
    until("the alert is over", || open() == 0).await;
    endpoints.stop().await;
    node.shutdown().await;
}
