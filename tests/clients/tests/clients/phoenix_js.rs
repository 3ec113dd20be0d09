//! Tests with phoenix.js, the client of Phoenix channels, in Node.js.

use std::time::Duration;

use bellwether_tests::Lab;

use crate::program::node_js;

/// Number of messages published while a node is restarted.
const NUMBERS: u64 = 400;

#[tokio::test]
async fn common_operations_work_across_nodes() {
    let lab = Lab::default();
    let [a, b] = lab.two().await;
    node_js("phoenix_everyday.cjs", &[&a.url(), &b.url()]).await;
}

#[tokio::test]
async fn long_polling_works_where_no_web_socket_can_be_opened() {
    let lab = Lab::default();
    let [a, b] = lab.two().await;
    node_js("phoenix_long_poll.cjs", &[&a.url(), &b.url()]).await;
}

#[tokio::test]
async fn the_examples_of_the_page_work() {
    let lab = Lab::default();
    let access = "[access]\nanonymous = ['publish events:$tokens', 'publish *', 'subscribe *']";
    let node = lab.node("a").config(&lab.write("a.toml", access)).start().await;
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/manual/reference/phoenix.md");
    node_js("phoenix_page.cjs", &[page, &node.url()]).await;
}

#[tokio::test]
async fn the_class_presence_works_unchanged() {
    let lab = Lab::default();
    let [a, b] = lab.two().await;
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/manual/reference/presence.md");
    node_js("phoenix_presence.cjs", &[page, &a.url(), &b.url()]).await;
}

#[tokio::test]
async fn a_client_gets_every_message_once_when_its_node_is_killed_and_restarted() {
    check_resume("kill").await;
}

#[tokio::test]
async fn a_client_gets_every_message_once_when_its_node_is_restarted_cleanly() {
    check_resume("term").await;
}

#[tokio::test]
async fn a_client_reconnects_after_missed_heartbeats() {
    let lab = Lab::default();
    let a = lab.node("a").start().await;
    node_js("phoenix_frozen.cjs", &[&a.url(), &a.pid().to_string()]).await;
}

#[tokio::test]
async fn a_client_that_stops_reading_affects_no_other() {
    let lab = Lab::default();
    let a = lab.node("a").start().await;
    node_js("phoenix_stuck.cjs", &[&a.url()]).await;
}

/// Goal: a client that passes `since` gets every message once. Method: b publishes numbers without a pause; meanwhile
/// a, the client's node, is stopped and restarted on the same ports.
async fn check_resume(how: &str) {
    let lab = Lab::default();
    let [mut a, b] = lab.two().await;
    let mut control = b.client().await.subscribe(&["events/control"]).await;
    let (url, numbers) = (a.url(), NUMBERS.to_string());
    let arguments = [url.as_str(), numbers.as_str()];
    let client = node_js("phoenix_resumes.cjs", &arguments);
    let publishing = async {
        assert_eq!(control.message().await.event, "joined");
        let mut publisher = b.client().await;
        for n in 0..NUMBERS {
            let number = format!(r#"{{"n":{n}}}"#);
            let path = "/v1/publish/events/numbers?event=number";
            let answer = publisher.post(path, "application/json", number).await;
            assert_eq!(answer.status, 200);
            // Slow enough that the restart happens in the middle.
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let restarting = async {
        let mut control = b.client().await.subscribe(&["events/control"]).await;
        while control.message().await.event != "restart" {}
        if how == "kill" {
            a.kill().await;
        } else {
            a.terminate().await;
        }
        lab.restart(&a, &b).await
    };
    let ((), (), _a) = tokio::join!(client, publishing, restarting);
}
