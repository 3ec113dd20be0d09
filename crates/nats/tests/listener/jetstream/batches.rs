//! Many messages at once: appends in a row, atomic and fast batches, and direct gets.

use bellwether_tests::json::AssertHas;
use serde_json::{Value, json};

use super::{asking, with_orders};
use crate::test_server::TestServer;
use crate::wire::Wire;

impl Wire {
    /// Sends a message of an atomic batch, and returns the answer.
    async fn add_to_batch(&mut self, sequence: u64, more: &str) -> String {
        let block = format!("NATS/1.0\r\nNats-Batch-Id: b\r\nNats-Batch-Sequence: {sequence}\r\n{more}\r\n");
        self.send(&format!("HPUB orders.{sequence} r {0} {0}\r\n{block}\r\n", block.len()))
            .await;
        self.message().await.payload
    }

    async fn messages(&mut self) -> Value {
        self.ask("STREAM.INFO.ORDERS", &Value::Null).await["state"]["messages"].take()
    }
}

#[tokio::test]
async fn more_appends_than_may_be_unanswered_are_stored_in_order_from_any_node() {
    const APPENDS: u64 = 2_500;
    let servers = TestServer::three().await;
    let mut creator = with_orders(&servers[0], 1).await;
    let mut last = 1;
    for server in &servers {
        let mut wire = asking(server).await;
        wire.wait_for_stream("ORDERS").await;
        wire.carry_out("SUB seq.* 1\r\n").await;
        let appends = (last + 1..=last + APPENDS).map(|seq| format!("PUB orders.a seq.{seq} 0\r\n\r\n"));
        wire.send(&Vec::from_iter(appends).concat()).await;
        for _ in 0..APPENDS {
            let reply = wire.message().await;
            let answer: Value = serde_json::from_str(&reply.payload).unwrap();
            assert_eq!(reply.line, format!("MSG seq.{} 1", answer["seq"]), "{answer}");
        }
        last += APPENDS;
    }
    assert_eq!(creator.messages().await, last);
}

#[tokio::test]
async fn an_atomic_batch_is_stored_as_a_whole_or_not_at_all() {
    const COMMIT: &str = "Nats-Batch-Commit: 1\r\n";
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    wire.create_orders(json!({"allow_atomic": true})).await;
    for (sequence, more, code) in [
        (3, COMMIT.to_owned(), "10176"),
        (
            2,
            format!("{COMMIT}Nats-Expected-Last-Subject-Sequence: 7\r\n"),
            "10071",
        ),
        (2, format!("{COMMIT}Nats-Msg-Id: x\r\n"), "10177"),
    ] {
        assert_eq!(wire.add_to_batch(1, "").await, "");
        let answer = wire.add_to_batch(sequence, &more).await;
        assert!(answer.contains(code), "{answer}");
    }
    for sequence in 1..=2 {
        assert_eq!(wire.add_to_batch(sequence, "").await, "");
    }
    assert_eq!(wire.messages().await, 0);
    assert_eq!(
        wire.add_to_batch(3, COMMIT).await,
        r#"{"stream":"ORDERS","seq":3,"batch":"b","count":3}"#
    );
    assert_eq!(wire.messages().await, 3);
}

#[tokio::test]
async fn a_fast_batch_is_stored_in_order_and_ends_at_a_refused_message() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    wire.create_orders(json!({"allow_batched": true, "max_msg_size": 4}))
        .await;
    wire.carry_out("SUB i.> 1\r\n").await;
    let message = |id: &str, sequence: u64, operation: u8, payload: &str| {
        format!(
            "PUB orders.1 i.{id}.100.fail.{sequence}.{operation}.$FI {}\r\n{payload}\r\n",
            payload.len()
        )
    };
    // More than can wait, without regard to the answers.
    let all = (1..=500).map(|nth| message("a", nth, u8::from(nth > 1) + u8::from(nth == 500), &nth.to_string()));
    wire.send(&all.collect::<String>()).await;
    let mut answer = wire.json().await;
    assert_eq!(answer, json!({"type": "ack", "seq": 0, "msgs": 100}));
    while answer["type"] == "ack" {
        answer = wire.json().await;
    }
    answer.assert_has(json!({"batch": "a", "count": 500, "seq": 500}));
    wire.request("$JS.API.DIRECT.GET.ORDERS", r#"{"seq":345}"#).await;
    assert_eq!(wire.message().await.payload, "345");

    wire.send(
        &[
            message("b", 1, 0, ""),
            message("b", 2, 1, "too long"),
            message("b", 3, 2, ""),
        ]
        .concat(),
    )
    .await;
    assert_eq!(wire.json().await["type"], "ack");
    assert_eq!(wire.json().await["error"]["err_code"], 10054);
    assert_eq!(asking(&server).await.messages().await, 501);
}

#[tokio::test]
async fn a_direct_get_has_the_next_messages_or_the_last_ones_of_subjects() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 3).await;
    wire.publish("orders.0", "X: y").await;
    for (request, numbers, pending) in [
        (json!({"seq": 2, "batch": 2}), &["2", "3"][..], "1"),
        (json!({"next_by_subj": "orders.0", "batch": 9}), &["1", "4"], "0"),
        (json!({"seq": 1, "batch": 9, "max_bytes": 1}), &["1"], "3"),
        (json!({"multi_last": ["orders.0", "orders.2"]}), &["3", "4"], "0"),
        (json!({"multi_last": ["orders.*"], "up_to_seq": 2}), &["1", "2"], "0"),
    ] {
        wire.request("$JS.API.DIRECT.GET.ORDERS", &request.to_string()).await;
        for number in numbers {
            assert_eq!(wire.message().await.header("Nats-Sequence"), Some(*number), "{request}");
        }
        let end = wire.message().await;
        assert!(end.headers.starts_with("NATS/1.0 204 EOB"), "{request}: {end:?}");
        assert_eq!(end.header("Nats-Num-Pending"), Some(pending), "{request}");
    }
    for (request, status) in [
        (r#"{"seq":9}"#, "404 Message Not Found"),
        (r#"{"multi_last":["orders.9"]}"#, "404 No Results"),
        (r#"{"batch":3}"#, "408 Empty Request"),
        (r#"{"seq":"x"}"#, "408 Bad Request"),
    ] {
        wire.request("$JS.API.DIRECT.GET.ORDERS", request).await;
        wire.expect_status(status).await;
    }
}
