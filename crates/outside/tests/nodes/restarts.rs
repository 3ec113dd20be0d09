//! Webhooks of a mesh whose nodes are killed and started again.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether::{Draft, Instance, Timestamp, Topic};
use bellwether_outside::Settings;
use bellwether_outside::rules::health::Switch;
use bellwether_tests::Lab;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::host::Host;
use crate::network::*;

const ORDERS: u32 = 5;

#[tokio::test]
async fn what_waits_for_a_webhook_is_sent_after_all_nodes_were_killed() {
    let (lab, network) = (Lab::default(), TestNetwork::default());
    network.add("shop.test", "10.0.0.1:80");
    let settings = configured(&[("shop", webhook("http://shop.test/", "audit/orders:*"))]);
    let shop = "shop".parse().unwrap();

    let hosts = Host::three(&lab, &settings, &network).await;
    let paused = Switch::Paused { until: None };
    hosts[0].endpoints.switch(&shop, paused, "ops").await.unwrap();
    let all_know = async {
        for host in &hosts {
            while host.endpoints.get(&shop).await.unwrap().state != "paused" {
                sleep(Duration::from_millis(20)).await;
            }
        }
    };
    timeout(DEADLINE, all_know).await.unwrap();
    for host in &hosts {
        for order in 0..ORDERS {
            let topic = Topic::new(&format!("orders:{}", host.node.id())).unwrap();
            let draft = Draft::new(topic, "order_placed").json(json!({"order": order}).to_string());
            host.node.publish(Instance::Audit, &draft).unwrap();
        }
        host.node.all_stored(Instance::Audit).await.unwrap();
    }
    drop(hosts);
    assert!(network.received("shop.test").is_empty());

    let mut hosts = Host::three(&lab, &settings, &network).await;
    hosts[1].endpoints.switch(&shop, Switch::Active, "ops").await.unwrap();
    let orders = || {
        let received = network.received("shop.test");
        let order = |request: &Received| {
            (
                request.json()["subject"].to_string(),
                request.json()["data"].to_string(),
            )
        };
        received.iter().map(order).collect::<BTreeSet<_>>()
    };
    until("each order has arrived", || orders().len() == 3 * ORDERS as usize).await;

    // Another node sends the messages that are published after the sender is gone.
    let sender = hosts[0].endpoints.get(&shop).await.unwrap().sender.unwrap();
    hosts.retain(|host| *host.node.id() != sender);
    let draft = Draft::new(Topic::new("orders:late").unwrap(), "order_placed").json("1");
    hosts[0].node.publish(Instance::Audit, &draft).unwrap();
    until("the last order has arrived", || {
        orders().len() == 3 * ORDERS as usize + 1
    })
    .await;
}

#[tokio::test]
async fn a_node_with_an_older_configuration_narrows_no_webhook_also_as_its_sender() {
    let (lab, network) = (Lab::default(), TestNetwork::default());
    network.add("shop.test", "10.0.0.1:80");
    let settings = |pattern: &str, changed_at| Settings {
        changed_at: Some(Timestamp::from_millis(changed_at)),
        ..configured(&[("shop", webhook("http://shop.test/", pattern))])
    };
    let newer = Host::start("a", &lab, Vec::new(), settings("audit/orders:*", 2_000), &network);
    let agreed = newer.node.groups();
    let seeds = vec![newer.node.listen_addr().unwrap().to_string()];
    let older = Host::start("b", &lab, seeds, settings("audit/orders:new", 1_000), &network);
    until("the node that joins has the newer patterns", || {
        older.node.groups() == agreed
    })
    .await;
    assert_eq!(newer.node.groups(), agreed);

    drop(newer);
    // The second order is published once that node sends.
    for (sent, topic) in ["orders:new", "orders:late"].into_iter().enumerate() {
        let draft = Draft::new(Topic::new(topic).unwrap(), "order_placed").json("1");
        older.node.publish(Instance::Audit, &draft).unwrap();
        until("the order has arrived", || network.received("shop.test").len() > sent).await;
    }
}

#[tokio::test]
async fn what_waits_in_memory_for_a_webhook_is_sent_after_a_clean_stop() {
    let (lab, network) = (Lab::default(), TestNetwork::default());
    network.add("shop.test", "10.0.0.1:80");
    let settings = configured(&[("shop", webhook("http://shop.test/", "events/orders:*"))]);
    let (shop, paused) = ("shop".parse().unwrap(), Switch::Paused { until: None });
    let host = Host::start("a", &lab, Vec::new(), settings.clone(), &network);
    host.endpoints.switch(&shop, paused, "ops").await.unwrap();
    let draft = Draft::new(Topic::new("orders:1").unwrap(), "order_placed").json("1");
    host.node.publish(Instance::Events, &draft).unwrap();
    host.node.shutdown().await;
    drop(host);
    assert!(network.received("shop.test").is_empty());

    let host = Host::start("a", &lab, Vec::new(), settings, &network);
    host.endpoints.switch(&shop, Switch::Active, "ops").await.unwrap();
    until("the order has arrived", || network.received("shop.test").len() == 1).await;
}
