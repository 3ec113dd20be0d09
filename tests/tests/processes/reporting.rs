//! Reports of nodes about each other: failures and returns, but not short pauses. How soon they come is checked
//! on a simulated clock, in `tests/full-stack/tests/fleet.rs`.

use std::time::Duration;

use bellwether_tests::deadline::{eventually, soon};
use bellwether_tests::{Item, Lab, Message, NodeCommand, Process, Stream};
use tokio::time::Instant;

/// Time after a report within which any duplicate would have arrived: the next node in order waits 3 s.
const DUPLICATES_WITHIN: Duration = Duration::from_secs(6);

const REPORTS: [&str; 3] = ["alerts/*", "lifecycle/*", "health/cluster:health"];

/// Lets a node report about the mesh, but not about its own metrics.
pub(super) fn reporting_members(node: NodeCommand) -> NodeCommand {
    let node = node.with_integration().variable("BELLWETHER_REPORTERS_HEALTH", "false");
    node.variable("BELLWETHER_REPORTERS_METRICS", "false")
}

/// Starts three nodes and waits until they are linked and their reporters have noticed that.
async fn start_three(lab: &Lab) -> [Process; 3] {
    let nodes = lab.three_with(reporting_members).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    nodes
}

/// Waits for the first message about one node. Returns it, and those about the node that follow it closely.
async fn messages_about(stream: &mut Stream, node: &str) -> Vec<Message> {
    let first = async {
        loop {
            if let Item::Message(message) = stream.next().await.expect("the stream is open")
                && message.originating_node == node
            {
                return *message;
            }
        }
    };
    let mut messages = vec![soon(&format!("a report about {node}"), first).await];
    messages.extend(messages_within(stream, DUPLICATES_WITHIN).await);
    messages.retain(|message| message.originating_node == node);
    messages
}

/// Returns the messages that arrive within a time.
async fn messages_within(stream: &mut Stream, within: Duration) -> Vec<Message> {
    let began = Instant::now();
    let mut messages = Vec::new();
    while let Some(left) = within.checked_sub(began.elapsed()) {
        match tokio::time::timeout(left, stream.next()).await {
            Ok(Some(Item::Message(message))) => messages.push(*message),
            Ok(Some(_)) => {}
            Ok(None) => panic!("the stream has ended"),
            Err(_) => break,
        }
    }
    messages
}

/// Formats each message as `reporter event type`, and sorts them.
fn summaries(messages: &[Message]) -> Vec<String> {
    let mut summaries: Vec<String> = messages
        .iter()
        .map(|message| {
            let text = |name: &str| message.payload[name].as_str();
            let what = ["alert_type", "event", "event_type"].into_iter().find_map(text);
            let what = what.unwrap_or("?");
            format!("{} {} {what}", message.reporting_node, message.event)
        })
        .collect();
    summaries.sort_unstable();
    summaries
}

#[tokio::test]
async fn a_killed_node_and_its_return_are_each_reported_once() {
    let lab = Lab::default();
    let [a, b, mut c] = start_three(&lab).await;
    let mut on_b = b.client().await.subscribe(&REPORTS).await;

    c.kill().await;
    let messages = messages_about(&mut on_b, "c").await;
    assert_eq!(
        summaries(&messages),
        [
            "a cluster_health_updated node_down",
            "a cluster_membership_changed node_removed",
            "a node_lifecycle_event down",
            "a system_alert node_failure",
            "b cluster_membership_changed node_removed",
        ]
    );
    for message in &messages {
        let payload = &message.payload;
        match message.event.as_str() {
            "system_alert" => assert_eq!(
                (
                    payload["severity"].as_str(),
                    payload["requires_ack"].as_bool(),
                    payload["node"].as_str()
                ),
                (Some("critical"), Some(true), Some("c"))
            ),
            "cluster_health_updated" => {
                assert_eq!(payload["healthy_nodes"].as_u64(), Some(2));
                assert_eq!(payload["total_nodes"].as_u64(), Some(3));
                assert_eq!(
                    (&payload["status"], &payload["quorum_status"]),
                    (&"degraded".into(), &"available".into())
                );
                assert_eq!(payload["unhealthy_nodes"], serde_json::json!(["c"]));
            }
            "cluster_membership_changed" => {
                assert_eq!(payload["affected_nodes"], serde_json::json!(["c"]));
                assert_eq!(payload["active_nodes"], serde_json::json!(["a", "b"]));
                assert_eq!(payload["quorum_status"], "available");
            }
            _ => assert_eq!(payload["cluster_size"], 2),
        }
    }

    let again = reporting_members(lab.node("c")).listen(c.mesh()).http(c.http());
    let again = again.seed(a.mesh());
    let _c = again.start().await;
    let messages = messages_about(&mut on_b, "c").await;
    assert_eq!(
        summaries(&messages),
        [
            "a cluster_health_updated node_reconnected",
            "a cluster_membership_changed node_added",
            "a node_lifecycle_event reconnected",
            "a system_alert node_recovered",
            "b cluster_membership_changed node_added",
        ]
    );
}

#[tokio::test]
async fn the_failure_of_the_reporting_node_is_reported_by_the_next() {
    let lab = Lab::default();
    let [mut a, b, _c] = start_three(&lab).await;
    let mut on_b = b.client().await.subscribe(&REPORTS).await;
    a.kill().await;
    let messages = messages_about(&mut on_b, "a").await;
    assert_eq!(
        summaries(&messages),
        [
            "b cluster_health_updated node_down",
            "b cluster_membership_changed node_removed",
            "b node_lifecycle_event down",
            "b system_alert node_failure",
            "c cluster_membership_changed node_removed",
        ]
    );
}

#[tokio::test]
async fn the_survivor_of_three_has_one_alert_until_the_others_are_forgotten() {
    let lab = Lab::default();
    let [a, mut b, mut c] = start_three(&lab).await;
    let mut on_a = a.client().await.subscribe(&["alerts/node_failure"]).await;
    tokio::join!(b.kill(), c.kill());
    let mut reported = Vec::new();
    while reported.len() < 2 {
        if let Item::Message(message) = soon("a report", on_a.next()).await.expect("the stream is open") {
            reported.push(message.payload["node"].as_str().unwrap().to_owned());
        }
    }
    reported.sort();
    assert_eq!(reported, ["b", "c"]);
    let keys = async || {
        let open = a.run("alerts --format json").await.json();
        Vec::from_iter(open.as_array().unwrap().iter().map(|alert| alert["key"].clone()))
    };
    eventually("a reports itself", async || keys().await == ["node_failure:a"]).await;
    a.run("forget --down")
        .await
        .expect(1, &["reaches 0 other members", "--force"]);
    assert_eq!(a.run("forget --down --force").await.stdout.trim(), "forgotten: b, c");
    eventually("the alert ends", async || keys().await.is_empty()).await;
}

#[tokio::test]
async fn a_pause_of_a_second_causes_no_reports() {
    let lab = Lab::default();
    let [a, b, c] = start_three(&lab).await;
    let mut on_b = b.client().await.subscribe(&REPORTS).await;
    for paused in [&c, &a] {
        paused.pause();
        tokio::time::sleep(Duration::from_secs(1)).await;
        paused.resume();
        let messages = messages_within(&mut on_b, Duration::from_secs(5)).await;
        assert!(messages.is_empty(), "{:?}", summaries(&messages));
    }
}
