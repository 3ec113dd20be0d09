//! What a publisher is told when the spool of a work group is full.

use bellwether::Instance;
use bellwether_tests::deadline::eventually;
use serde_json::json;

use crate::server::TestServer;

#[tokio::test]
async fn a_full_spool_refuses_its_topics_and_leaves_the_key_unused() {
    let server = TestServer::configured(|config| {
        let events = &mut config.instances[Instance::Events.index()];
        events.max_payload_bytes = 1 << 20;
        events.backlog_bytes = 4 << 20;
        events.retain_bytes = 16 << 20;
    })
    .await;
    let mut client = server.client().await;
    let group = json!({"instance": "events", "patterns": ["letters:*"]});
    client.call(&format!("PUT /v1/groups/mail {group}")).await;
    let large = format!("POST /v1/publish/events/letters:new {}", "x".repeat(500_000));
    let mut accepted = 0;
    while client.call(&large).await.status == 200 {
        accepted += 1;
    }
    assert_eq!(accepted, 34, "16 MiB, and the message that reaches them");

    let keyed = "POST /v1/publish/events/letters:new?idempotency_key=k {}";
    let refused = client.call(keyed).await;
    refused.expect_error("507 spool_full", "the work group mail");
    refused.expect_error("507 spool_full", "start its workers");
    assert_eq!(server.published(Instance::Events), accepted);
    assert_eq!(client.call("POST /v1/publish/events/other {}").await.status, 200);

    client.call("DELETE /v1/groups/mail").await;
    let repeat = async || Some(client.call(keyed).await).filter(|answer| answer.status == 200);
    let answer = eventually("the topic is free", repeat).await.json();
    assert_eq!(answer.get("duplicate"), None, "{answer}");
}
