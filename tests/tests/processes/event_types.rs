//! Event types from the command line, in a mesh whose nodes are killed.

use bellwether_tests::deadline::patiently;
use bellwether_tests::json::AssertHas;
use bellwether_tests::program::{Finished, bellwether};
use bellwether_tests::{Lab, Process, wait_until_linked};
use serde_json::json;

const FIRST: &str = r#"{
  "type": "object",
  "required": ["total"],
  "properties": {"total": {"type": "number"}},
  "examples": [{"total": 12}]
}"#;

async fn wait_for_version(node: &Process, version: u16) {
    let knows = async || {
        node.run(&format!("catalogue order_paid --schema-version {version}"))
            .await
            .code
            == Some(0)
    };
    patiently("the node knows the version", knows).await;
}

#[tokio::test]
async fn a_domain_event_is_defined_once_and_checked_at_every_node_in_every_version() {
    let lab = Lab::default();
    let mut a = lab.node("a").start().await;
    let socket = lab.folder().join("b.sock");
    let mut b = lab.node("b").seed(a.mesh()).option("--socket", &socket).start().await;
    wait_until_linked(&[&a, &b]).await;

    // As editors on Windows save the file.
    let file = lab.folder().join("schema.json");
    let text = format!("\u{feff}{}", FIRST.replace('\n', "\r\n"));
    std::fs::write(
        &file,
        text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>(),
    )
    .unwrap();
    let set = format!("catalogue set order_paid @{} --topic orders:*", file.display());
    assert_eq!(a.run(&set).await.stdout, "order_paid: version 1 (new), on orders:*\n");
    b.ask(&set).await.assert_has(json!({"version": 1, "new": false}));
    assert!(b.run("catalogue").await.stdout.contains("order_paid"));
    assert_eq!(
        b.run("catalogue order_paid --example").await.json(),
        json!({"total": 12})
    );
    b.run("catalogue order_pade")
        .await
        .expect(2, &["did you mean `order_paid`?"]);

    let mut by_socket = bellwether();
    by_socket.args(["--node", &format!("unix:{}", socket.display())]);
    by_socket.args([
        "pub",
        "events",
        "orders:7",
        "--event",
        "order_paid",
        r#"{"total":"12"}"#,
    ]);
    let refused = Finished::of(&mut by_socket).await;
    refused.expect(1, &["`/total`: must be number, not string"]);
    let invalid = b.run("validate events order_paid {} --format json").await;
    invalid
        .json()
        .assert_has(json!({"valid": false, "reason": "schema_mismatch", "fields": ["/total"]}));
    b.ask(r#"validate events order_paid {"total":12}"#).await;

    // The second version is added while a node is down.
    b.kill().await;
    let second = a.ask(r#"catalogue set order_paid {"required":["cents"]}"#).await;
    second.assert_has(json!({"version": 2, "versions": [1, 2], "topics": ["orders:*"]}));
    let b = lab.restart(&b, &a).await;
    wait_for_version(&b, 2).await;
    b.ask("streams create orders events orders:* --copies 0").await;
    let append = "streams append orders orders:7 --expect any --event order_paid";
    b.run(&format!(r#"{append} {{"total":12}}"#))
        .await
        .expect(1, &["version 2", "`/cents`: missing"]);
    b.ask(&format!(r#"{append} {{"total":12}} --schema-version 1"#)).await;
    b.ask(&format!(r#"{append} {{"cents":1200}}"#)).await;
    let page = b.client().await.get("/v1/streams/orders/messages").await.body;
    let versions: Vec<&str> = page
        .split(r#""schema_version":"#)
        .skip(1)
        .map(|rest| &rest[..1])
        .collect();
    assert_eq!(versions, ["1", "2"], "{page}");

    // Alone, a node has the type from its disk.
    a.kill().await;
    let a = lab.node("a").start().await;
    let publish = "pub events orders:8 --event order_paid {}";
    a.run(publish).await.expect(1, &["`/cents`: missing"]);
    a.ask("catalogue remove order_paid").await;
    a.ask(publish).await;
}
