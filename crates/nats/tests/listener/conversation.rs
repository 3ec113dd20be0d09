//! One or two clients at one node.

use bellwether::Instance;
use bellwether_tests::json::AssertHas;
use serde_json::json;

use crate::test_server::TestServer;
use crate::wire::Wire;

#[tokio::test]
async fn info_is_sent_first() {
    let server = TestServer::single().await;
    let info = Wire::connect(server.addr).await.info;
    for field in ["server_id", "server_name", "version", "go", "host", "client_ip"] {
        assert!(info[field].is_string(), "{field}: {info}");
    }
    info.assert_has(json!({"headers": true, "jetstream": true, "proto": 1, "max_payload": 1 << 20}));
    assert_eq!(info["port"], server.addr.port());
    for field in ["auth_required", "tls_required", "connect_urls", "ldm"] {
        assert!(info.get(field).is_none(), "{field}: {info}");
    }
}

#[tokio::test]
async fn a_subscription_names_its_client() {
    let server = TestServer::single().await;
    let mut wire = server.client_with(r#"{"verbose":false,"name":"billing"}"#).await;
    wire.carry_out("SUB orders.new 1\r\n").await;
    let subscribers = server.node.subscribers(None, None);
    let client = subscribers.iter().find_map(|subscriber| subscriber.client.as_ref());
    let client = client.unwrap();
    assert_eq!((&*client.program, &*client.user), ("billing", "anonymous"));
    assert!(client.address.starts_with("127.0.0.1:"), "{client}");
}

#[tokio::test]
async fn each_operation_is_acknowledged_unless_verbose_is_off() {
    let server = TestServer::single().await;
    let mut wire = Wire::connect(server.addr).await;
    wire.send("CONNECT {}\r\nSUB a 1\r\npub a 2\r\nhi\r\nUNSUB 1\r\nUNSUB 99\r\nping\r\n")
        .await;
    for _ in 0..5 {
        wire.expect("+OK").await;
    }
    wire.expect_message("MSG a 1", "hi").await;
    wire.expect("PONG").await;
}

/// Goal: messages that were pending when a subscription was ended are delivered before the `PONG`, and nothing after
/// it. Method: a client publishes to itself and drains in one write, many more messages than are delivered in one turn.
#[tokio::test]
async fn an_ended_subscription_delivers_what_had_arrived() {
    const MESSAGES: usize = 5000;
    let server = TestServer::single().await;
    let mut wire = server.client().await;
    let numbers: String = (0..MESSAGES)
        .map(|number| format!("PUB a 4\r\n{number:04}\r\n"))
        .collect();
    for (subscribe, sid) in [("SUB a 1", 1), ("SUB a workers 2", 2)] {
        wire.send(&format!(
            "{subscribe}\r\n{numbers}UNSUB {sid}\r\nPUB a 4\r\nlate\r\nPING\r\n"
        ))
        .await;
        for number in 0..MESSAGES {
            wire.expect_message(&format!("MSG a {sid}"), &format!("{number:04}"))
                .await;
        }
        wire.expect("PONG").await;
    }
    // The sid can be used again at once.
    wire.send("SUB a 1\r\nPUB a 3\r\nold\r\nUNSUB 1\r\nSUB b 1\r\nPUB b 3\r\nnew\r\nPING\r\n")
        .await;
    wire.expect_sorted(&["MSG a 1 old", "MSG b 1 new"]).await;
    wire.expect("PONG").await;
}

#[tokio::test]
async fn an_instance_can_be_named_with_its_prefix() {
    let server = TestServer::single().await;
    let mut wire = server.plain_client().await;
    wire.send("SUB ex_esdb_health.a 1\r\nSUB health.a 2\r\nPUB health.a 1\r\nx\r\nPUB ex_esdb_health.a 1\r\ny\r\n")
        .await;
    wire.expect_sorted(&[
        "MSG ex_esdb_health.a 1 x",
        "MSG ex_esdb_health.a 1 y",
        "MSG health.a 2 x",
        "MSG health.a 2 y",
    ])
    .await;
}

#[tokio::test]
async fn subscribers_get_matching_messages_in_order() {
    let server = TestServer::single().await;
    let (mut one, mut two) = (server.plain_client().await, server.plain_client().await);
    one.carry_out("SUB foo.*  9\r\nSUB foo.> all\r\nSUB bar\tb\r\nSUB health.x h\r\n")
        .await;
    two.carry_out("PUB foo.a 5\r\nhello\r\nPUB foo.a.b  reply.to 0\r\n\r\nPUB foo 1\r\nx\r\nPUB health.x 1\r\ny\r\n")
        .await;
    one.expect_sorted(&[
        "MSG foo.a 9 hello",
        "MSG foo.a all hello",
        "MSG foo.a.b all reply.to ",
        "MSG health.x h y",
    ])
    .await;
    one.sync().await;
    let numbers: String = (0..500)
        .map(|number| format!("PUB bar {}\r\n{number}\r\n", number.to_string().len()))
        .collect();
    two.send(&numbers).await;
    for number in 0..500 {
        one.expect_message("MSG bar b", &number.to_string()).await;
    }
}

#[tokio::test]
async fn a_subscription_to_everything_excludes_the_topics_of_the_mesh() {
    let server = TestServer::single().await;
    let mut wire = server.plain_client().await;
    wire.carry_out("SUB > 1\r\n").await;
    server.publish(Instance::Diagnostics, "$bw:nats:x", "");
    server.publish(Instance::Diagnostics, "d", "d");
    wire.expect_message("MSG diagnostics.d 1", "d").await;
    server.publish(Instance::Events, "$nats:not.a:subject", "");
    server.publish(Instance::Events, "0.8:a b", "e");
    wire.expect_message("MSG events.0%2E8.a%20b 1", "e").await;
    server.publish(Instance::Events, "$nats:orders:new", "o");
    wire.expect_message("MSG orders.new 1", "o").await;
}

#[tokio::test]
async fn a_subscription_ends_after_its_maximum_of_messages() {
    let server = TestServer::single().await;
    let mut wire = server.plain_client().await;
    wire.carry_out("SUB a 1\r\nUNSUB 1 2\r\nSUB a 2\r\n").await;
    wire.send("PUB a 1\r\n1\r\nPUB a 1\r\n2\r\nPUB a 1\r\n3\r\n").await;
    wire.expect_sorted(&["MSG a 1 1", "MSG a 1 2", "MSG a 2 1", "MSG a 2 2", "MSG a 2 3"])
        .await;
    // The number counts from the beginning of the subscription, which has had three messages already.
    wire.carry_out("UNSUB 2 3\r\n").await;
    wire.carry_out("PUB a 1\r\n4\r\nSUB b 1\r\n").await;
    wire.send("PUB b 1\r\n5\r\n").await;
    wire.expect_message("MSG b 1", "5").await;
}

/// Messages on one subject are published together, except in the instances that a node reads itself.
#[tokio::test]
async fn messages_sent_together_arrive_once_and_in_order() {
    const MESSAGES: usize = 100;
    let server = TestServer::single().await;
    let mut wire = server.plain_client().await;
    for subject in ["a", "metrics.a", "logging.a"] {
        let numbers: String = (0..MESSAGES)
            .map(|number| format!("PUB {subject} 2\r\n{number:02}\r\n"))
            .collect();
        wire.send(&format!("SUB {subject} 1\r\n{numbers}UNSUB 1\r\nPING\r\n"))
            .await;
        for number in 0..MESSAGES {
            wire.expect_message(&format!("MSG {subject} 1"), &format!("{number:02}"))
                .await;
        }
        wire.expect("PONG").await;
    }
}

#[tokio::test]
async fn without_echo_a_client_gets_only_messages_of_others() {
    let server = TestServer::single().await;
    let mut without_echo = server.client_with(r#"{"verbose":false,"echo":false}"#).await;
    let mut other = server.plain_client().await;
    without_echo.carry_out("SUB a 1\r\n").await;
    for round in 0..50 {
        without_echo.carry_out(&"PUB a 3\r\nown\r\n".repeat(3)).await;
        other.send(&format!("PUB a 5\r\n{round:05}\r\n")).await;
        without_echo.expect_message("MSG a 1", &format!("{round:05}")).await;
    }
}

#[tokio::test]
async fn a_second_subscription_with_the_same_sid_is_ignored() {
    let server = TestServer::single().await;
    let mut wire = server.plain_client().await;
    wire.carry_out("SUB a 1\r\nSUB b 1\r\n").await;
    wire.send("PUB b 1\r\nb\r\nPUB a 1\r\na\r\n").await;
    wire.expect_message("MSG a 1", "a").await;
}

#[tokio::test]
async fn a_request_without_responders_is_answered_at_once() {
    let server = TestServer::single().await;
    let mut wire = server.client().await;
    wire.send("SUB _INBOX.x.* 7\r\nPUB nobody.here _INBOX.x.1 0\r\n\r\n")
        .await;
    let message = wire.message().await;
    assert_eq!((&*message.line, &*message.payload), ("HMSG _INBOX.x.1 7", ""));
    assert_eq!(message.headers, "NATS/1.0 503\r\nNats-Subject: nobody.here\r\n\r\n");
    // There is no 503 if there is a subscriber, nor for a client that did not ask for it.
    let mut subscriber = server.plain_client().await;
    subscriber.carry_out("SUB svc 1\r\n").await;
    wire.send("PUB svc _INBOX.x.2 2\r\nhi\r\n").await;
    subscriber.expect_message("MSG svc 1 _INBOX.x.2", "hi").await;
    subscriber
        .carry_out("SUB _INBOX.y 2\r\nPUB unused _INBOX.y 0\r\n\r\n")
        .await;
    wire.sync().await;
}

#[tokio::test]
async fn operations_before_connect_are_those_of_an_anonymous_client() {
    let server = TestServer::single().await;
    let mut wire = Wire::connect(server.addr).await;
    wire.send("PING\r\nSUB a 1\r\n").await;
    wire.expect("PONG").await;
    wire.expect("+OK").await;
}
