//! Clients at different nodes of one mesh.

use std::collections::BTreeSet;

use bellwether_tests::deadline::soon;
use tokio::sync::mpsc;

use crate::test_server::TestServer;

#[tokio::test]
async fn messages_reach_clients_of_all_nodes() {
    let [a, b, c] = TestServer::three().await;
    let mut clients = [a.client().await, b.client().await, c.client().await];
    for wire in &mut clients {
        wire.send("SUB orders.*.new 1\r\n").await;
        // After the answer, every node knows of the subscription.
        wire.sync().await;
    }
    let mut publisher = b.client().await;
    for number in 0..100 {
        let text = format!("{number:03}");
        publisher.send(&format!("PUB orders.eu.new 3\r\n{text}\r\n")).await;
    }
    for wire in &mut clients {
        for number in 0..100 {
            let message = wire.message().await;
            assert_eq!(
                (&message.line, &message.payload),
                (&"MSG orders.eu.new 1".to_owned(), &format!("{number:03}"))
            );
            assert_eq!(message.headers, "");
        }
    }
    // Messages with headers, and all messages of an instance, are delivered with their origin.
    publisher
        .send("SUB metrics.> 9\r\nHPUB orders.eu.new 18 18\r\nNATS/1.0\r\nX: 1\r\n\r\n\r\nPUB metrics.a 0\r\n\r\n")
        .await;
    for wire in &mut clients {
        let message = wire.message().await;
        assert_eq!(message.line, "HMSG orders.eu.new 1");
        assert_eq!(message.header("Bellwether-Reporting-Node"), Some("b"));
    }
    let message = publisher.message().await;
    assert_eq!(message.line, "HMSG metrics.a 9");
    assert_eq!(message.header("Bellwether-Originating-Node"), Some("b"));
}

#[tokio::test]
async fn a_reply_from_another_node_always_finds_its_inbox() {
    let [a, b, _c] = TestServer::three().await;
    let mut responder = b.client().await;
    responder.carry_out("SUB svc 1\r\n").await;
    for round in 0..20 {
        // A new client each time, so that its inbox is new to every node. It subscribes and publishes in a single
        // write.
        let mut wire = a.client().await;
        wire.send(&format!(
            "SUB _INBOX.{round}.* 1\r\nPUB svc _INBOX.{round}.1 2\r\nhi\r\n"
        ))
        .await;
        let request = responder.message().await;
        assert_eq!(request.line, format!("MSG svc 1 _INBOX.{round}.1"));
        responder.send(&format!("PUB _INBOX.{round}.1 3\r\nyes\r\n")).await;
        wire.expect_message(&format!("MSG _INBOX.{round}.1 1"), "yes").await;
    }
}

/// No node confirms a subscription that has ended. If its `PONG` waited for that, these would take 40 s.
#[tokio::test]
async fn a_subscription_that_ends_at_once_delays_nothing() {
    let [a, _b, _c] = TestServer::three().await;
    let mut wire = a.client().await;
    let rounds = async {
        for round in 0..20 {
            wire.send(&format!("SUB s.{round} 1\r\nUNSUB 1\r\nPING\r\n")).await;
            wire.expect("PONG").await;
        }
    };
    soon("20 rounds", rounds).await;
}

#[tokio::test]
async fn no_responders_is_sent_only_if_no_node_has_a_subscriber() {
    let [a, b, _c] = TestServer::three().await;
    let mut wire = a.client().await;
    wire.send("SUB _INBOX.* 1\r\nPUB svc _INBOX.1 0\r\n\r\n").await;
    assert!(wire.message().await.headers.starts_with("NATS/1.0 503\r\n"));
    let mut responder = b.client().await;
    responder.carry_out("SUB svc workers 1\r\n").await;
    wire.send("PUB svc _INBOX.2 0\r\n\r\n").await;
    responder.expect_message("MSG svc 1 _INBOX.2", "").await;
    responder.send("PUB _INBOX.2 2\r\nok\r\n").await;
    wire.expect_message("MSG _INBOX.2 1", "ok").await;
}

#[tokio::test]
async fn a_queue_group_across_nodes_gets_each_message_once() {
    let [a, b, c] = TestServer::three().await;
    let (sender, mut received) = mpsc::channel(1024);
    let mut members = Vec::new();
    for server in [&b, &c] {
        let mut wire = server.client().await;
        wire.carry_out("SUB jobs.> workers 1\r\nSUB bye 2\r\n").await;
        let sender = sender.clone();
        members.push(tokio::spawn(async move {
            loop {
                let message = wire.message().await;
                if message.line == "MSG bye 2" {
                    return;
                }
                sender.send(message).await.unwrap();
            }
        }));
    }
    let mut watcher = c.client().await;
    watcher.carry_out("SUB jobs.> 1\r\n").await;
    let mut publisher = a.client().await;
    for number in 0..60 {
        publisher.send(&format!("PUB jobs.x 2\r\n{number:02}\r\n")).await;
    }
    let mut got = BTreeSet::new();
    for _ in 0..60 {
        let message = soon("each job is delivered to a member", received.recv())
            .await
            .unwrap();
        assert_eq!(message.line, "MSG jobs.x 1");
        assert!(got.insert(message.payload.clone()), "{} came twice", message.payload);
    }
    publisher.send("PUB bye 0\r\n\r\n").await;
    for member in members {
        soon("the member gets the last message", member).await.unwrap();
    }
    assert!(received.try_recv().is_err());
    for number in 0..60 {
        watcher.expect_message("MSG jobs.x 1", &format!("{number:02}")).await;
    }
}

/// Goal: a queue group loses nothing when a member drains while messages are on their way. Method: many more messages
/// than are sent at once are published to two members, one of which drains at its first message.
async fn check_drain(publisher: &TestServer, leaving: &TestServer, staying: &TestServer) {
    const MESSAGES: usize = 5000;
    let (mut leaving, mut staying) = (leaving.plain_client().await, staying.plain_client().await);
    for wire in [&mut leaving, &mut staying] {
        wire.carry_out("SUB jobs workers 1\r\n").await;
    }
    let mut publisher = publisher.plain_client().await;
    let jobs: String = (0..MESSAGES)
        .map(|number| format!("PUB jobs 4\r\n{number:04}\r\n"))
        .collect();
    let draining = async {
        let mut got = vec![leaving.message().await.payload];
        leaving.send("UNSUB 1\r\nPING\r\n").await;
        loop {
            let line = leaving.line().await;
            if line == "PONG" {
                return got;
            }
            assert_eq!(line, "MSG jobs 1 4");
            got.push(leaving.line().await);
        }
    };
    let ((), mut got) = tokio::join!(publisher.send(&jobs), draining);
    assert!(got.len() < MESSAGES);
    while got.len() < MESSAGES {
        got.push(staying.message().await.payload);
    }
    got.sort();
    let expected: Vec<String> = (0..MESSAGES).map(|number| format!("{number:04}")).collect();
    assert_eq!(got, expected);
}

#[tokio::test]
async fn a_queue_group_loses_nothing_when_a_member_drains() {
    let [a, b, c] = TestServer::three().await;
    check_drain(&a, &a, &a).await;
    check_drain(&a, &b, &c).await;
    check_drain(&a, &b, &b).await;
}

/// Goal: a member that wants no more than some messages takes none from the others. Method: it sends its limit before
/// the first message, and then gets many at once.
#[tokio::test]
async fn a_member_of_a_queue_group_with_a_maximum_leaves_the_rest_to_the_others() {
    let server = TestServer::single().await;
    let (mut limited, mut staying) = (server.plain_client().await, server.plain_client().await);
    for (wire, limit) in [(&mut limited, "UNSUB 1 3\r\n"), (&mut staying, "")] {
        wire.carry_out(&format!("SUB jobs workers 1\r\n{limit}")).await;
    }
    let jobs: String = (0..50).map(|number| format!("PUB jobs 2\r\n{number:02}\r\n")).collect();
    let mut publisher = server.plain_client().await;
    publisher.carry_out(&jobs).await;
    let mut got = Vec::new();
    for _ in 0..47 {
        got.push(staying.message().await.payload);
    }
    for _ in 0..3 {
        got.push(limited.message().await.payload);
    }
    limited.sync().await;
    got.sort();
    let expected: Vec<String> = (0..50).map(|number| format!("{number:02}")).collect();
    assert_eq!(got, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fast_publisher_is_slowed_down_to_the_speed_of_the_mesh() {
    const MESSAGES: usize = 100_000;
    let [a, b, c] = TestServer::three().await;
    let mut readers = Vec::new();
    for server in [&a, &b, &c] {
        let mut wire = server.plain_client().await;
        wire.carry_out("SUB fast 1\r\n").await;
        readers.push(tokio::spawn(async move {
            for number in 0..MESSAGES {
                wire.expect_message("MSG fast 1", &format!("{number:06}")).await;
            }
        }));
    }
    let mut publisher = a.plain_client().await;
    for first in (0..MESSAGES).step_by(1000) {
        let text: String = (first..first + 1000)
            .map(|number| format!("PUB fast 6\r\n{number:06}\r\n"))
            .collect();
        publisher.send(&text).await;
    }
    // Each message has its deadline, so the speed of the machine does not count.
    for reader in readers {
        reader.await.unwrap();
    }
}

#[tokio::test]
async fn members_of_a_queue_group_get_equal_shares_however_many_are_at_one_node() {
    let [a, b, c] = TestServer::three().await;
    let (mut one, mut many) = (b.client().await, c.client().await);
    one.carry_out("SUB events.jobs w 1\r\n").await;
    many.carry_out("SUB events.jobs w 1\r\n").await;
    for (change, members) in [
        ("SUB events.jobs w 2\r\nSUB events.jobs w 3\r\n", 3),
        ("UNSUB 3\r\n", 2),
    ] {
        many.carry_out(change).await;
        // Once a later pattern is confirmed, the origin knows the change. The first may have travelled in front of it.
        for later in ["x", "y"] {
            many.carry_out(&format!("SUB events.{later}{members} {later}{members}\r\n"))
                .await;
        }
        for _ in 0..10 * (1 + members) {
            a.publish(bellwether::Instance::Events, "jobs", "job");
        }
        for (wire, share) in [(&mut one, 10), (&mut many, 10 * members)] {
            for _ in 0..share {
                wire.message().await;
            }
        }
    }
}
