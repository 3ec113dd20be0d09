//! The files of a bucket follow what it keeps, under load and while nodes are killed.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::Path;

use bellwether_tests::deadline::patiently;
use bellwether_tests::environment::is_soak;
use bellwether_tests::memory::resident;
use bellwether_tests::{Lab, NodeCommand, Process};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufStream};
use tokio::net::TcpStream;

use super::ledger::Ledger;
use super::load::Load;
use super::{put, until_all_know};

/// Number of keys, and how often each is set: in `scripts/test all`, and in `scripts/soak`.
const SIZES: [(usize, usize); 2] = [(4_000, 6), (100_000, 100)];
/// Values that are sent before the first answer is read.
const WINDOW: usize = 500;
const VALUE_BYTES: usize = 300;
const HEADERS: &str = "NATS/1.0\r\nContent-Type: text/plain\r\n\r\n";
const MIB: u64 = 1024 * 1024;

fn value(round: usize) -> String {
    format!("{round:<VALUE_BYTES$}")
}

/// Sends values as a NATS client. `None` unless all are answered with success.
async fn set(node: &Process, keys: Range<usize>, round: usize) -> Option<()> {
    let mut connection = BufStream::new(TcpStream::connect(node.nats()).await.ok()?);
    let (value, head, all) = (value(round), HEADERS.len(), HEADERS.len() + VALUE_BYTES);
    let publish = |key| format!("HPUB $KV.states.{key} _INBOX.1 {head} {all}\r\n{HEADERS}{value}\r\n");
    let requests: String = keys.clone().map(publish).collect();
    let requests = format!("CONNECT {{\"verbose\":false,\"headers\":true}}\r\nSUB _INBOX.1 1\r\n{requests}");
    connection.write_all(requests.as_bytes()).await.ok()?;
    connection.flush().await.ok()?;
    let (mut lines, mut answered) = (connection.lines(), 0);
    while answered < keys.len() {
        let line = lines.next_line().await.ok()??;
        if line.contains("\"error\"") {
            return None;
        }
        answered += usize::from(line.starts_with("{\"stream\""));
    }
    Some(())
}

/// The round in which each key was last set.
async fn rounds_of_keys(node: &Process) -> BTreeMap<usize, usize> {
    let (mut client, mut after, mut rounds) = (node.client().await, 0, BTreeMap::new());
    let number = |text: &Value| text.as_str().unwrap().trim().parse::<usize>().unwrap();
    loop {
        let page = client.get(&format!("/v1/kv/states/keys?after={after}")).await.json();
        let values = page["values"].as_array().unwrap().iter();
        rounds.extend(values.map(|found| (number(&found["key"]), number(&found["message"]["payload"]))));
        after = page["through"].as_u64().unwrap();
        if page["end"] == true {
            return rounds;
        }
    }
}

/// Size in bytes of all files below a folder.
fn size_of(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| size_of(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}

/// Goal: files and memory follow what is kept, and rewriting loses nothing. Method: all keys of a bucket with two copies
/// are set again and again, beside a queue and purges. Now and then a node is killed, each in its turn, and
/// one round has a backup beside it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_files_of_a_bucket_that_is_overwritten_stay_small_while_nodes_are_killed() {
    let ((keys, rounds), lab, ledger) = (SIZES[usize::from(is_soak())], Lab::default(), Ledger::default());
    let mut nodes = lab.three_with(NodeCommand::with_nats).await;
    put(&nodes[0], "/v1/kv/states", json!({"copies": 2})).await;
    let queue = json!({"instance": "events", "patterns": ["jobs:*"], "when_done": "remove", "copies": 2});
    put(&nodes[0], "/v1/streams/jobs", queue).await;
    put(&nodes[0], "/v1/groups/jobs", json!({"stream": "jobs"})).await;
    until_all_know(&nodes, "/v1/groups/jobs").await;

    let (saved, archive) = (rounds / 2 + 1, lab.folder().join("backup").display().to_string());
    let (mut largest, mut memory) = (0, Vec::new());
    for round in 0..rounds {
        let mut load = Load::new(&ledger, round);
        let mut client = nodes[0].client().await;
        load.work(&nodes[0], "jobs").await;
        let setting = async {
            for first in (0..keys).step_by(WINDOW) {
                let window = async || set(&nodes[0], first..first + WINDOW, round).await;
                patiently("the values are set", window).await;
                client
                    .post("/v1/append/jobs/jobs:new?expect=any", "text/plain", value(round))
                    .await;
                let size = |node: &Process| size_of(&lab.folder().join(node.name()).join("streams"));
                largest = nodes.iter().map(size).fold(largest, u64::max);
            }
        };
        let saving = async {
            if round == saved {
                nodes[1]
                    .run(&format!("backup {archive} KV_states"))
                    .await
                    .expect(0, &[]);
            }
        };
        tokio::join!(setting, saving);
        load.finish().await;
        let purge = format!("DELETE /v1/kv/states/keys/{round}?purge");
        patiently("a purge", async || {
            nodes[0].client().await.call(&purge).await.status == 200
        })
        .await;
        memory.push(resident(nodes[0].pid()) / MIB);
        // The purge has just begun a pass.
        if (round + 1) % (rounds / 6) == 0 {
            let killed = round / (rounds / 6) % 3;
            nodes[killed].kill().await;
            let seed = nodes[(killed + 1) % 3].mesh();
            let again = lab.node(nodes[killed].name()).listen(nodes[killed].mesh()).with_nats();
            nodes[killed] = again.seed(seed).start().await;
        }
    }

    let mut client = nodes[0].client().await;
    let state = patiently("the bucket is open", async || {
        Some(client.get("/v1/streams/KV_states").await.json()).filter(|state| state["missing_copies"] == 0)
    })
    .await;
    let kept = state["bytes"].as_u64().unwrap();
    println!(
        "kept: {} MiB; largest files: {} MiB; memory in MiB: {memory:?}",
        kept / MIB,
        largest / MIB
    );
    assert_eq!(state["messages"], keys, "a value or the mark of a purge for each key");
    let last = rounds_of_keys(&nodes[2]).await;
    assert_eq!(last.len(), keys - 1);
    assert!(last.values().all(|round| *round == rounds - 1));

    let elsewhere = lab.node("elsewhere").start().await;
    elsewhere
        .run(&format!("restore {archive} --copies 0"))
        .await
        .expect(0, &[]);
    let restored = rounds_of_keys(&elsewhere).await;
    // One key was purged before that round. Keys are set in their order, so the new values come first.
    assert!((0..keys).all(|key| key == saved - 1 || restored.contains_key(&key)));
    assert!(restored.values().all(|round| (saved - 1..=saved).contains(round)));
    assert!(restored.values().rev().is_sorted());

    if is_soak() {
        // In the short form, a second of appends is as much as the bucket keeps.
        assert!(largest < kept * 5 / 2, "{largest} bytes for {kept}");
    }
    for node in &nodes {
        let folder = lab.folder().join(node.name()).join("streams");
        patiently("the files are small", async || size_of(&folder) < 2 * kept + 4 * MIB).await;
    }
    let (early, late) = memory.split_at(rounds / 2);
    assert!(
        late.iter().max() < early.iter().max().map(|most| most * 3 / 2 + 32).as_ref(),
        "{memory:?}"
    );
}
