//! Failover as an operator meets it, with the default settings on three nodes.

use bellwether_tests::deadline::{eventually, soon};
use bellwether_tests::{Lab, NodeCommand, Process};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufStream};
use tokio::net::TcpStream;

use super::{put, until_all_know};

/// Waits until a stream has three voters that have caught up, and returns its state.
async fn settled(node: &Process, stream: &str) -> Value {
    eventually("the voters have caught up", async || {
        let state = node.client().await.get(&format!("/v1/streams/{stream}")).await.json();
        (state["failover"]["on"] == true && state["missing_copies"] == 0).then_some(state)
    })
    .await
}

/// Runs a command that must succeed, and print all of `words`.
async fn prints(node: &Process, line: &str, words: &[&str]) {
    let finished = node.run(line).await;
    finished.expect(0, &[]);
    assert!(
        words.iter().all(|words| finished.stdout.contains(words)),
        "{words:?}: {finished:?}"
    );
}

/// Sends a request as a NATS client, and returns the payload of the reply.
async fn request(node: &Process, subject: &str, body: &str) -> Value {
    let mut connection = BufStream::new(TcpStream::connect(node.nats()).await.unwrap());
    let size = body.len();
    let text = format!("CONNECT {{\"verbose\":false}}\r\nSUB r 1\r\nPUB {subject} r {size}\r\n{body}\r\n");
    connection.write_all(text.as_bytes()).await.unwrap();
    connection.flush().await.unwrap();
    let mut lines = connection.lines();
    loop {
        let line = soon("the reply", lines.next_line()).await.unwrap().unwrap();
        if let Ok(reply) = serde_json::from_str(&line) {
            return reply;
        }
    }
}

#[tokio::test]
async fn streams_buckets_and_processes_outlive_their_home_by_default() {
    let lab = Lab::default();
    let mut nodes = lab.three().await;
    prints(
        &nodes[0],
        "streams create orders events orders:*",
        &["failover", "term"],
    )
    .await;
    nodes[0].run("kv create flags").await.expect(0, &[]);
    let process = json!({"stream": "orders", "start": "placed", "steps": [{"name": "ship"}]});
    put(&nodes[0], "/v1/processes/checkout", process).await;
    put(&nodes[0], "/v1/groups/billing", json!({"stream": "orders"})).await;
    until_all_know(&nodes, "/v1/groups/billing").await;
    for stream in ["orders", "KV_flags", "checkout"] {
        assert_eq!(settled(&nodes[1], stream).await["copies"], 2);
    }
    let states = "a home, b current, c current";
    for line in ["streams show orders", "kv create flags", "processes show checkout"] {
        prints(&nodes[1], line, &[states]).await;
    }
    let doctor = nodes[1].run("doctor").await.stdout;
    assert!(doctor.contains("failover is on for 3 of 3"), "{doctor}");

    nodes[1].run("kv set flags dark on").await.expect(0, &[]);
    for _ in 0..2 {
        nodes[1]
            .run("streams append orders orders:1 x --expect any")
            .await
            .expect(0, &[]);
    }
    let mut client = nodes[1].client().await;
    let job = client.call("POST /v1/work/billing/take?max=1&wait=20").await.json();
    let done = json!([{"op": "done", "job": job[0]["job"]}]);
    assert_eq!(
        client
            .call(&format!("POST /v1/work/billing/answer {done}"))
            .await
            .status,
        200
    );
    nodes[0].kill().await;

    eventually("the bucket is served", async || {
        nodes[2].run("kv get flags dark").await.code == Some(0)
    })
    .await;
    let job = eventually("the next job", async || {
        let taken = client.call("POST /v1/work/billing/take?max=1&wait=5").await;
        taken.json()[0]["number"].as_u64()
    });
    assert_eq!(job.await, 2, "an answer that was confirmed stays");
    eventually("each stream has had an election", async || {
        let name = "bellwether_stream_elections_total";
        client.metric(name).await + nodes[2].client().await.metric(name).await >= 3
    })
    .await;
    // An election may be over before the new home takes the old one for down.
    eventually("the old home is away", async || {
        nodes[1].run("streams show orders").await.stdout.contains("a away")
    })
    .await;
    prints(&nodes[1], "streams show orders", &["no further voter may fail"]).await;
}

#[tokio::test]
async fn without_a_majority_stale_reads_work_and_an_operator_can_accept_a_loss() {
    let lab = Lab::default();
    let [a, mut b, mut c] = lab.three().await;
    a.run("kv create flags").await.expect(0, &[]);
    a.run("kv set flags dark on").await.expect(0, &[]);
    settled(&a, "KV_flags").await;
    tokio::join!(b.kill(), c.kill());

    let remedy = "streams move KV_flags a --lost --accept-loss";
    eventually("present values are refused", async || {
        a.run("kv get flags dark").await.stderr.contains(remedy)
    })
    .await;
    for read in [
        "kv get flags dark",
        "kv read flags",
        "streams read KV_flags --last-per-topic",
    ] {
        a.run(read).await.expect(1, &["most of its voters"]);
        prints(&a, &format!("{read} --stale"), &["on"]).await;
    }
    let mut client = a.client().await;
    assert_eq!(client.get("/v1/kv/flags/keys/dark").await.status, 503);
    assert_eq!(client.get("/v1/kv/flags/keys/dark?stale").await.status, 200);
    assert_eq!(
        client.get("/v1/kv/flags").await.json()["problems"][0]["kind"],
        "no_majority"
    );

    let doctor = a.run("doctor").await;
    assert!(
        doctor.code == Some(2) && doctor.stdout.contains("start the missing voters (b, c)"),
        "{doctor:?}"
    );
    a.run("streams").await.expect(0, &[remedy]);

    a.run(remedy).await.expect(0, &[]);
    prints(&a, "kv get flags dark", &["on"]).await;
    a.run("kv create flags --copies 0").await.expect(0, &[]);
    a.run("kv set flags dark off").await.expect(0, &[]);
}

#[tokio::test]
async fn one_command_moves_all_streams_of_a_node_and_names_those_that_stay() {
    let lab = Lab::default();
    let [a, mut b, c] = lab.three().await;
    a.run("streams create orders events orders:*").await.expect(0, &[]);
    a.run("kv create flags --copies 1").await.expect(0, &[]);
    prints(
        &a,
        "streams create logs events logs:* --copies 0",
        &["off: it needs two copies", "streams set logs --copies 2"],
    )
    .await;
    c.run("kv set flags dark on").await.expect(0, &[]);
    until_all_know(std::slice::from_ref(&c), "/v1/streams/logs").await;
    let homes = async || {
        let streams: Vec<Value> = a.client().await.list("/v1/streams").await;
        String::from_iter(streams.iter().map(|stream| stream["home"].as_str().unwrap()))
    };

    prints(
        &a,
        "streams move --from a",
        &["moved the bucket flags to", "moved the stream logs to"],
    )
    .await;
    assert!(!homes().await.contains('a'));
    prints(&a, "streams move --from a", &["home of no stream"]).await;
    a.run("streams move --from c --to b").await.expect(0, &[]);
    assert_eq!(homes().await, "bbb");
    a.run("streams move --from nobody")
        .await
        .expect(1, &["`nobody` is no member"]);
    a.run("streams move orders --from b").await.expect(2, &[]);
    a.run("streams move orders").await.expect(2, &["<NODE>"]);

    eventually("all copies are complete", async || {
        let streams: Vec<Value> = a.client().await.list("/v1/streams").await;
        streams.iter().all(|stream| stream["problems"].is_null())
    })
    .await;
    b.kill().await;
    eventually(
        "the node is missed, and the stream with voters has gone on",
        async || {
            let mut is_missed = !homes().await.ends_with('b');
            for node in [&a, &c] {
                is_missed &= node.member("b").await.is_none_or(|home| home.state == "down");
            }
            is_missed
        },
    )
    .await;
    a.run("streams move --from b").await.expect(1, &["add `--lost`"]);
    let lost = a.run("streams move --from b --lost").await;
    lost.expect(
        1,
        &[
            "cannot move the stream logs: no running node has a copy",
            "1 of 2 streams",
        ],
    );
    prints(&c, "kv get flags dark", &["on"]).await;
}

#[tokio::test]
async fn a_nats_client_has_the_leader_step_down() {
    let lab = Lab::default();
    let nodes = lab.three_with(NodeCommand::with_nats).await;
    for (name, replicas) in [("ONE", 1), ("THREE", 3)] {
        let config = json!({"name": name, "subjects": [name], "num_replicas": replicas});
        let created = request(&nodes[0], &format!("$JS.API.STREAM.CREATE.{name}"), &config.to_string()).await;
        assert_eq!(created["config"]["num_replicas"], replicas, "{created}");
    }
    let step_down = async |name: &str, body: &str| {
        request(&nodes[0], &format!("$JS.API.STREAM.LEADER.STEPDOWN.{name}"), body).await
    };
    let refused = step_down("ONE", "").await;
    assert!(refused["error"].to_string().contains("two copies"), "{refused}");
    settled(&nodes[0], "THREE").await;
    let mut audit = nodes[0].client().await.subscribe(&["audit/data_changes"]).await;
    assert_eq!(step_down("THREE", "").await["success"], true);
    let record = audit.message().await.payload;
    assert_eq!(
        (&record["action"], &record["changes"]["home"][0]),
        (&json!("move"), &json!("a"))
    );
    assert_ne!(settled(&nodes[0], "THREE").await["home"], "a");
    let preferring = |node: &str| json!({"placement": {"preferred": node}}).to_string();
    assert_eq!(step_down("THREE", &preferring("d")).await["error"]["code"], 400);
    assert_eq!(step_down("THREE", &preferring("a")).await["success"], true);
    assert_eq!(settled(&nodes[0], "THREE").await["home"], "a");
}
