//! On-call services in a mesh of three nodes, of which the sending node is killed.

use std::sync::Arc;
use std::time::Duration;

use bellwether::alerts::AlertState;
use bellwether::{Draft, Instance, Node, NodeId, Topic};
use bellwether_outside::Endpoints;
use bellwether_tests::Lab;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::host::Host;
use crate::network::*;

/// The states that each service has got about the alert with this title and id: as events of PagerDuty, lines of a
/// chat, and ends. The failure of the killed node is another alert.
fn states(network: &TestNetwork, id: &str) -> [Vec<String>; 3] {
    let is_ours = |body: &Value| ["disk full", id].iter().any(|text| body.to_string().contains(text));
    let bodies = |name: &str| {
        network
            .received(name)
            .into_iter()
            .map(|request| request.json())
            .filter(is_ours)
    };
    let pager = bodies("pager.test").map(|body| body["event_action"].as_str().unwrap().to_owned());
    let chat = bodies("chat.test").map(|body| body["text"].as_str().unwrap().lines().last().unwrap().to_owned());
    let alerting = bodies("alerting.test").flat_map(|body| body.as_array().unwrap().clone());
    let ends = alerting
        .filter(|alert| alert["annotations"]["summary"] == "disk full")
        .map(|alert| {
            let time = |name: &str| alert[name].as_str().unwrap().parse::<bellwether::Timestamp>().unwrap();
            let is_over = time("endsAt") <= bellwether::Timestamp::now();
            if is_over { "over" } else { "firing" }.to_owned()
        });
    let mut states = [pager.collect::<Vec<_>>(), chat.collect(), ends.collect()];
    states.iter_mut().for_each(Vec::dedup);
    states
}

/// The node that sends to a service, once all nodes can.
async fn sender(host: &Host, service: &str) -> NodeId {
    let service = service.parse().unwrap();
    let settled = async {
        loop {
            let view = host.endpoints.get(&service).await.unwrap();
            if view.nodes.len() == 3 {
                return view.sender.unwrap();
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(DEADLINE, settled).await.unwrap()
}

#[tokio::test]
async fn an_alert_appears_once_with_its_states_although_the_sender_is_killed() {
    let (lab, network) = (Lab::default(), TestNetwork::default());
    for (name, address) in [
        ("pager.test", "10.0.0.1:80"),
        ("chat.test", "10.0.0.2:80"),
        ("alerting.test", "10.0.0.3:80"),
    ] {
        network.add(name, address);
    }
    let settings = configured(&[
        (
            "pager",
            json!({"kind": "pagerduty", "url": "http://pager.test/v2/enqueue", "secrets": ["key"]}),
        ),
        ("chat", json!({"kind": "slack", "url": "http://chat.test/hook"})),
        (
            "alerting",
            json!({"kind": "alertmanager", "url": "http://alerting.test"}),
        ),
    ]);
    let mut hosts = Host::three(&lab, &settings, &network).await;
    let sender = sender(&hosts[0], "pager").await;
    // The node that sends acknowledges the alert, and another one raises it.
    let index = hosts.iter().position(|host| *host.node.id() == sender).unwrap();
    hosts.swap(1, index);
    let raised = hosts[0]
        .node
        .integration()
        .broadcast_alert("disk", "critical", "disk full", json!({"node": "db"}));
    raised.unwrap();
    until("the services know the alert", || {
        states(&network, "disk full").iter().all(|states| states.len() == 1)
    })
    .await;

    let open = hosts[0].node.alerts().open();
    let id = open
        .iter()
        .find(|alert| alert.title == "disk full")
        .unwrap()
        .alert_id
        .clone();
    hosts[1].node.alerts().acknowledge(&id, "ops", None, None).unwrap();
    until("the acknowledgement is sent", || {
        states(&network, &id)[..2].iter().all(|states| states.len() == 2)
    })
    .await;

    assert_eq!(self::sender(&hosts[0], "pager").await, sender);
    drop(hosts.remove(1));
    let known = || {
        hosts[1]
            .node
            .alerts()
            .one(&id)
            .is_some_and(|alert| alert.state == AlertState::Acknowledged)
    };
    until("the last node knows the acknowledgement", known).await;
    hosts[1]
        .node
        .alerts()
        .acknowledge(&id, "ops", None, Some("replaced"))
        .unwrap();
    until("another node sends the end", || {
        states(&network, &id).iter().all(|states| {
            states
                .last()
                .is_some_and(|state| ["resolve", "The problem is over.", "over"].contains(&state.as_str()))
        })
    })
    .await;
    let [pager, chat, alerting] = states(&network, &id);
    assert_eq!(pager, ["trigger", "acknowledge", "resolve"]);
    assert_eq!(chat.len(), 3, "{chat:?}");
    assert_eq!(alerting, ["firing", "over"]);
}

#[tokio::test(start_paused = true)]
async fn an_incident_outlasts_its_listed_alert_until_an_end_or_a_new_page() {
    let (lab, network) = (Lab::default(), TestNetwork::default());
    network.add("pager.test", "10.0.0.1:80");
    let mut config = lab.config("a");
    let reports = &mut config.integration;
    (reports.enabled, reports.report_health, reports.report_metrics) = (true, false, false);
    let node = Node::start(config).await.unwrap();
    let pager = json!({"kind": "pagerduty", "url": "http://pager.test", "secrets": ["key"]});
    let _endpoints = Endpoints::start_on(&node, configured(&[("pager", pager)]), Arc::new(network.clone()));
    let mut read = 0;
    let mut told_within = async |seconds| {
        #[expect(
            clippy::disallowed_methods,
            reason = "the wall clock is not paused, and orders the messages"
        )]
        std::thread::sleep(Duration::from_millis(2));
        sleep(Duration::from_secs(seconds)).await;
        let new = network.received("pager.test").split_off(read);
        read += new.len();
        Vec::from_iter(new.iter().map(|request| request.json()["event_action"].clone()))
    };
    let send = |alert_type, severity, context| {
        node.integration()
            .broadcast_alert(alert_type, severity, "text", context)
            .unwrap();
    };
    let with_own_id = || {
        let alert = json!({"alert_id": "mine", "message": "text", "metadata": {"alert_key": "store_failure:f"}});
        let draft = Draft::new(Topic::new("t").unwrap(), "critical_alert").json(alert.to_string());
        node.publish(Instance::Alerts, &draft).unwrap();
    };
    let ack = |name: &str, resolution| node.alerts().acknowledge(name, "ann", None, resolution).unwrap();
    for store in ["a", "b", "c", "d", "e"] {
        send("store_failure", "error", json!({"store_id": store}));
    }
    with_own_id();
    assert_eq!(told_within(10).await, ["trigger"; 6]);
    let id_of_d = node.alerts().one("store_failure:d").unwrap().alert_id;
    node.alerts().open().iter().for_each(|alert| ack(&alert.key, None));
    assert_eq!(told_within(3_700).await, ["acknowledge"; 6]);
    assert_eq!(node.alerts().all(), []);

    send("store_recovered", "info", json!({"store_id": "a"}));
    send("repaired", "info", json!({"clears_key": "store_failure:b"}));
    ack("store_failure:c", Some("repaired"));
    ack(&id_of_d, Some("repaired"));
    assert_eq!(told_within(10).await, ["resolve"; 4]);
    send("store_failure", "error", json!({"store_id": "e"}));
    assert_eq!(told_within(10).await, ["trigger", "resolve"]);
    with_own_id();
    assert_eq!(told_within(10).await, ["resolve", "trigger"]);
}
