//! Goal: beside nodes of the last release, each alert is raised once and ended once. Method: a member with a stream dies, and
//! a service fails. A subscriber counts the messages about each alert.

use std::path::Path;
use std::time::Duration;

use bellwether_tests::Item;
use bellwether_tests::environment::last_release;
use tokio::time::sleep;

use super::driver::Alert;
use super::stage::Stage;

const KEYS: [&str; 3] = ["node_failure:c", "service_health_failure:db", "stream_away:orders"];
/// Longer than a node leaves an alert to the nodes before it.
const ALL_TURNS: Duration = Duration::from_secs(15);

#[tokio::test]
async fn a_mesh_with_the_last_release_raises_and_ends_each_alert_once() {
    let Some(earlier) = last_release() else { return };
    // The node a reports, and the witness could.
    tokio::join!(fail_and_recover(&earlier, "a"), fail_and_recover(&earlier, "w"));
}

async fn fail_and_recover(earlier: &Path, old_node: &str) {
    let (mut stage, earlier) = (Stage::new(Vec::new()), earlier.to_owned());
    stage.host(old_node).command = Box::new(move |node| node.program(&earlier));
    stage.join("w a c").await;
    let mut subscriber = stage.node("w").client().await.subscribe(&["alerts/*"]).await;
    let health = |status| format!(r#"broadcast health_update {{"component":"db","status":"{status}"}}"#);

    stage
        .run("c", "streams create orders events orders --copies 0 --home c")
        .await;
    stage.run_when_possible("a", "streams show orders").await;
    stage.run("a", &health("unhealthy")).await;
    stage.kill("c").await;
    for key in KEYS {
        for node in stage.running() {
            Alert::raised(node, key).await;
        }
        stage.run("w", &format!("ack {key}")).await;
    }
    sleep(ALL_TURNS).await;

    stage.start("c").await;
    stage.run("a", &health("healthy")).await;
    for key in KEYS {
        for name in ["a", "w"] {
            Alert::ended(stage.node(name), key).await;
        }
    }
    sleep(ALL_TURNS).await;

    stage.node("w").client().await.publish("alerts", "last", "").await;
    let mut told = Vec::new();
    loop {
        match subscriber.next().await.expect("the subscription is open") {
            Item::Message(message) if message.topic == "last" => break,
            Item::Message(message) if message.event == "system_alert" => {
                told.push(format!(
                    "{} {}",
                    message.topic,
                    message.payload["severity"].as_str().unwrap()
                ));
            }
            _ => {}
        }
    }
    told.sort();
    let once = [
        "node_failure critical",
        "node_recovered info",
        "service_health_failure error",
        "service_health_recovered info",
        "stream_away error",
        "stream_away info",
    ];
    assert_eq!(told, once, "{old_node} has the last release");
}
