//! The real program refuses invalid input with a helpful text and the right exit code. Each crate tests its own errors:
//! `cli` those of arguments, `config` those of settings, and `gateway` those of requests.

use std::net::UdpSocket;

use bellwether_tests::Lab;
use bellwether_tests::program::{Finished, bellwether};

async fn run(arguments: &[&str]) -> Finished {
    Finished::of(bellwether().args(arguments)).await
}

#[tokio::test]
async fn malformed_ids_exit_with_2_and_the_rules_for_valid_ones() {
    let with_line_break = ["pub", "alerts", "a", "x", "--correlation-id", "a\nb"];
    run(&with_line_break).await.expect(2, &["control character"]);
    let without_seq = ["sub", "alerts", "a", "--from", "id:alerts/a/1/0"];
    run(&without_seq).await.expect(2, &["at least 1"]);
}

#[tokio::test]
async fn a_port_in_use_is_reported() {
    let lab = Lab::default();
    let nodes = UdpSocket::bind(lab.any_port()).unwrap();
    let address = nodes.local_addr().unwrap();
    let refused = lab.node("a").listen(address).fail().await;
    refused.expect(1, &[&address.to_string(), "already in use", "--listen"]);

    // TEST-NET-3 (RFC 5737): no host has such an address.
    let refused = lab.node("a").http("203.0.113.1:7480").argument("--insecure-doors");
    refused.fail().await.expect(1, &["203.0.113.1:7480", "--http"]);
    let refused = lab.node("a").listen("203.0.113.1:7400").fail().await;
    refused.expect(1, &["203.0.113.1:7400", "--listen"]);

    drop(nodes);
    lab.node("a").listen(address).start().await;
}

/// Names below `.invalid` never resolve (RFC 2606).
#[tokio::test]
async fn an_unresolvable_seed_is_logged_once_and_the_node_serves() {
    let lab = Lab::default();
    let a = lab.node("a").start().await;
    let b = lab.node("b").seed("no-such-host.invalid:7400").seed(a.mesh());
    let b = b.start().await;
    let lonely = lab.node("lonely").seed("no-such-host.invalid:7400").start().await;
    // It is enough if one seed resolves.
    bellwether_tests::wait_until_linked(&[a, b]).await;

    let mut client = lonely.client().await;
    assert_eq!(client.get("/healthz").await.status, 200);
    let ready = client.get("/readyz").await;
    assert_eq!(ready.status, 503);
    assert!(ready.body.contains("no seed has answered yet"), "{ready:?}");
    // Subscribing waits for the first join, and meanwhile the seed is resolved again.
    let mut own = lonely.client().await.subscribe(&["events/*"]).await;
    client.publish("events", "t", "still serving").await;
    assert_eq!(own.message().await.text(), "still serving");
    let warnings = lonely.log().lines_with("WARN");
    assert_eq!(warnings.len(), 1, "{warnings:#?}");
    assert!(warnings[0].contains("cannot be resolved") && warnings[0].contains("no-such-host.invalid:7400"));
}
