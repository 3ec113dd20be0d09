//! Tests with nats-py, the Python client of NATS.

use bellwether_tests::{Lab, SmallDisk};

use crate::nats_nodes::{start_three, url};
use crate::program::python;

#[tokio::test]
async fn common_operations_work_across_nodes() {
    let lab = Lab::default();
    let nodes = start_three(&lab).await;
    let urls = nodes.each_ref().map(url);
    python("nats_everyday.py", &urls.each_ref().map(String::as_str)).await;
}

#[tokio::test]
async fn the_examples_of_the_page_work() {
    let lab = Lab::default();
    let node = lab.node("a").with_nats().start().await;
    let page = include_str!("../../../../crates/manual/reference/nats.md");
    let examples = page.split("```").filter_map(|block| block.strip_prefix("python\n"));
    let [whole, jetstream] = examples.collect::<Vec<_>>()[..] else {
        panic!("the page has a program in Python, and lines for one with JetStream");
    };
    let mut http = node.client().await;
    for request in [
        r#"PUT /v1/streams/accounts {"instance":"events","patterns":["accounts:*"]}"#,
        "POST /v1/append/accounts/accounts:7?expect=0&event=deposited 100",
        r#"PUT /v1/streams/parcels {"instance":"events","patterns":["parcels:*"],"when_done":"remove"}"#,
        r#"PUT /v1/groups/couriers {"stream":"parcels","begin":"earliest"}"#,
        r#"PUT /v1/kv/preferences {"history":5}"#,
        "PUT /v1/kv/preferences/keys/ui.theme dark",
    ] {
        let answer = http.call(request).await;
        assert!(answer.status.is_success(), "{request}: {answer:?}");
    }
    let streams = include_str!("../../../../crates/manual/recipes.md");
    let with_streams = streams.split("```").filter_map(|block| block.strip_prefix("python\n"));
    let (begin, rest) = whole.split_once("    alerts = ").expect("it has connected before");
    let (_, end) = rest
        .split_once("headers[\"Bellwether-Reporting-Node\"])\n")
        .expect("it prints a message");
    let in_program = |example: &str| {
        let lines: String = example.lines().map(|line| format!("    {line}\n")).collect();
        format!("{begin}{lines}{end}")
    };
    let mut examples = vec![whole.to_owned(), in_program(jetstream)];
    // The other recipes are whole programs.
    let with_streams = with_streams.filter(|example| example.contains("client.jetstream()"));
    examples.extend(with_streams.map(in_program));
    assert_eq!(examples.len(), 5);
    for example in examples {
        let program = lab.folder().join("example.py");
        std::fs::write(&program, example.replace("nats://127.0.0.1:4222", &url(&node))).expect("it can be written");
        python(&program.display().to_string(), &[]).await;
    }
}

#[tokio::test]
async fn a_client_reconnects_to_another_node_when_its_own_is_killed() {
    check_reconnect("kill").await;
}

#[tokio::test]
async fn a_client_reconnects_to_another_node_when_its_own_stops() {
    check_reconnect("term").await;
}

async fn check_reconnect(how: &str) {
    let lab = Lab::default();
    let [a, b, _c] = start_three(&lab).await;
    python("nats_reconnects.py", &[&url(&a), &url(&b), &a.pid().to_string(), how]).await;
}

#[tokio::test]
async fn a_client_that_stops_reading_is_disconnected_and_affects_no_other() {
    let lab = Lab::default();
    let [a, b, _c] = start_three(&lab).await;
    python("nats_stuck.py", &[&url(&a), &url(&b)]).await;
}

#[tokio::test]
async fn a_full_disk_fails_a_flush_and_the_client_returns() {
    let lab = Lab::default();
    let Some(disk) = SmallDisk::mount(&lab.folder().join("a"), "3m") else {
        return;
    };
    let node = lab.node("a").with_nats().start().await;
    python(
        "nats_passing.py",
        &[&url(&node), "disk", disk.folder().to_str().unwrap()],
    )
    .await;
}

#[tokio::test]
async fn a_client_whose_token_expires_returns_with_a_new_one() {
    let lab = Lab::default();
    let config = lab.write("a.toml", "[access]\nanonymous = [\"look\"]\n");
    let node = lab.node("a").with_nats().config(&config).start().await;
    let command = node.command("token");
    let program = command.as_std().get_program().to_str().unwrap();
    python("nats_passing.py", &[&url(&node), "token", program, lab.secret()]).await;
}
