//! Streams with a home: whatever was answered is there after all nodes were killed, and after the home was lost,
//! and the order of a client is kept.

mod failover;
mod files;
mod ledger;
mod load;

use std::fs;

use bellwether_tests::deadline::{eventually, patiently};
use bellwether_tests::environment::is_soak;
use bellwether_tests::{Lab, Process};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use self::ledger::{Ledger, read_all};
use self::load::Load;

/// How often all nodes are killed, and in `scripts/soak`.
const ROUNDS: [usize; 2] = [3, 100];
/// Number of answers that each writing client gets before nodes are killed.
const ANSWERS: usize = 20;
const BUCKET: &str = "settings";

/// Creates a stream over the topics `STREAM:*` of an instance on disk, and waits until it has its copies. Returns its
/// state.
async fn create(home: &Process, stream: &str, copies: usize) -> Value {
    let create = format!("streams create {stream} audit {stream}:* --copies {copies}");
    home.run(&create).await.expect(0, &[]);
    eventually("the stream has its copies", async || {
        let state = home.client().await.get(&format!("/v1/streams/{stream}")).await.json();
        (copies == 0 || state["missing_copies"] == 0).then_some(state)
    })
    .await
}

/// Sends a request that must succeed.
async fn put(node: &Process, path: &str, settings: Value) {
    let answer = node.client().await.call(&format!("PUT {path} {settings}")).await;
    assert!(answer.status.is_success(), "{answer:?}");
}

/// Waits until all nodes answer a request with success.
async fn until_all_know(nodes: &[Process], path: &str) {
    for node in nodes {
        let what = format!("{} knows {path}", node.name());
        eventually(&what, async || node.client().await.get(path).await.status == 200).await;
    }
}

/// Goal: streams, their work groups and buckets survive a crash of the whole mesh. Method: clients at all nodes append,
/// publish, work and set values, and note each answer, until all nodes are killed at once. Each node is a home.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_answered_is_missing_after_all_nodes_were_killed_at_once() {
    const STREAMS: [&str; 2] = ["single", "copied"];
    let (lab, ledger) = (Lab::default(), Ledger::default());
    let mut nodes = lab.three().await;
    for (copies, stream) in STREAMS.into_iter().enumerate() {
        let (home, group) = (&nodes[copies], format!("/v1/groups/{stream}"));
        create(home, stream, copies).await;
        put(home, &group, json!({"stream": stream, "begin": "earliest"})).await;
        until_all_know(&nodes, &format!("/v1/streams/{stream}")).await;
        until_all_know(&nodes, &group).await;
    }
    put(&nodes[2], &format!("/v1/kv/{BUCKET}"), json!({})).await;
    until_all_know(&nodes, &format!("/v1/kv/{BUCKET}")).await;

    for round in 0..ROUNDS[usize::from(is_soak())] {
        let mut load = Load::new(&ledger, round);
        for node in &nodes {
            for stream in STREAMS {
                load.append(node, stream).await;
                load.publish(node, stream).await;
                load.work(node, stream).await;
            }
            load.set_values(node, BUCKET).await;
        }
        load.until_answered(ANSWERS).await;
        let [a, b, c] = &mut nodes;
        tokio::join!(a.kill(), b.kill(), c.kill());
        load.finish().await;
        nodes = lab.three().await;
    }

    for stream in STREAMS {
        let what = format!("{stream} has all that was published");
        patiently(&what, async || {
            ledger.is_captured(stream, &read_all(&nodes[2], stream).await)
        })
        .await;
        let messages = read_all(&nodes[0], stream).await;
        let mut load = Load::new(&ledger, 0);
        load.work(&nodes[1], stream).await;
        let what = format!("each message of {stream} is worked on");
        patiently(&what, async || ledger.is_worked_on(stream, &messages)).await;
        load.finish().await;
        // Again, because publishes without an answer may have been captured meanwhile.
        ledger.check_stream(stream, &read_all(&nodes[0], stream).await);
    }
    ledger.check_bucket(&nodes[0], BUCKET).await;
}

/// Goal: a stream with a copy survives the loss of its home. Method: the home is killed under load, and its folder is
/// deleted. The stream moves to the node that has no copy, while the remaining clients go on appending.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_answered_is_missing_after_the_home_was_lost() {
    const STREAM: &str = "orders";
    let (lab, ledger) = (Lab::default(), Ledger::default());
    let nodes = lab.three().await;
    let holders = create(&nodes[0], STREAM, 1).await["holders"].take();
    until_all_know(&nodes, &format!("/v1/streams/{STREAM}")).await;
    let [mut a, b, c] = nodes;
    let (holder, successor) = if holders == json!(["b"]) { (b, c) } else { (c, b) };
    assert_eq!(holders, json!([holder.name()]));

    let (mut at_home, mut elsewhere) = (Load::new(&ledger, 0), Load::new(&ledger, 0));
    at_home.append(&a, STREAM).await;
    elsewhere.append(&holder, STREAM).await;
    elsewhere.append(&successor, STREAM).await;
    at_home.until_answered(ANSWERS).await;
    elsewhere.until_answered(ANSWERS).await;
    a.kill().await;
    at_home.finish().await;
    fs::remove_dir_all(lab.folder().join("a")).expect("it is there");

    eventually("the successor misses the home", async || {
        successor.member("a").await.is_none_or(|home| home.state == "down")
    })
    .await;
    let moved = format!("streams move {STREAM} {} --lost", successor.name());
    holder.run(&moved).await.expect(0, &[]);
    elsewhere.until_answered(ANSWERS).await;
    elsewhere.finish().await;
    ledger.check_stream(STREAM, &read_all(&holder, STREAM).await);
}

/// Goal: a NATS client that does not wait for each acknowledgement finds its messages in its order. Method: it writes many
/// more publishes at once than a task of tokio handles before it yields.
#[tokio::test]
async fn publishes_of_one_nats_client_are_numbered_in_their_order() {
    const MESSAGES: usize = 2000;
    let lab = Lab::default();
    let node = lab.node("a").with_nats().start().await;
    create(&node, "orders", 0).await;
    let sent: Vec<String> = (0..MESSAGES).map(|index| format!("order-{index}")).collect();
    let headers = "NATS/1.0\r\nContent-Type: text/plain\r\n\r\n";
    let publish = |text: &String| {
        let (head, all) = (headers.len(), headers.len() + text.len());
        format!("HPUB audit.orders.new _INBOX.1 {head} {all}\r\n{headers}{text}\r\n")
    };
    let requests = format!(
        "CONNECT {{\"verbose\":false,\"headers\":true}}\r\n{}",
        sent.iter().map(publish).collect::<String>()
    );
    let mut connection = TcpStream::connect(node.nats()).await.unwrap();
    connection.write_all(requests.as_bytes()).await.unwrap();

    let messages = eventually("all are appended", async || {
        Some(read_all(&node, "orders").await).filter(|messages| messages.len() >= MESSAGES)
    })
    .await;
    for (read, sent) in messages.iter().zip(&sent) {
        assert_eq!(read.message.payload, *sent, "number {}", read.number);
    }
}
