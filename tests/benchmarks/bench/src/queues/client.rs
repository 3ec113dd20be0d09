//! A work group of a node, and workers that connect to it with `bellwether-client`.

use std::path::Path;
use std::process::Stdio;

use anyhow::Context;
use bellwether_client::Client;
use bellwether_tests::program;
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant};

use super::{CAPACITY, PAYLOAD_BYTES, Progress, WAITING, finish};
use crate::program::Program;

pub(super) async fn start(folder: &Path) -> anyhow::Result<Program> {
    let settings = [
        ("BELLWETHER_EVENTS_STORAGE", "disk"),
        ("BELLWETHER_EVENTS_RETAIN_BYTES", "4GiB"),
        ("BELLWETHER_INTEGRATION_ENABLED", "false"),
    ];
    let node = Program::start("a", folder, None, &settings).await?;
    let client = Client::connect(format!("http://{}", node.http)).await?;
    let group = json!({"instance": "events", "patterns": ["jobs:*"], "max_unacknowledged": 10_000});
    let _: serde_json::Value = client.put("/v1/groups/jobs", group.to_string()).await?;
    Ok(node)
}

/// Publishes with the command line, which waits until the node has everything.
pub(super) async fn publish(node: &Program, messages: u64) -> anyhow::Result<()> {
    let mut command = program::bellwether();
    command
        .args(["--node", &format!("http://{}", node.http)])
        .args(["pub", "events", "jobs:new", "--lines", "-", "--wait"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .kill_on_drop(true);
    let mut publisher = command.spawn()?;
    let mut lines = publisher.stdin.take().context("stdin is piped")?;
    let thousand = format!("{}\n", "x".repeat(PAYLOAD_BYTES)).repeat(1_000);
    for _ in 0..messages / 1_000 {
        lines.write_all(thousand.as_bytes()).await?;
    }
    drop(lines);
    let status = publisher.wait().await?;
    anyhow::ensure!(status.success(), "publishing failed: {status}");
    Ok(())
}

/// Waits until the group has counted everything.
pub(super) async fn until_pending(client: &Client) -> anyhow::Result<()> {
    loop {
        let group: serde_json::Value = client.get("/v1/groups/jobs").await?;
        if group["pending"].as_u64() >= Some(WAITING) {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

pub(super) async fn work(workers: usize, client: &Client) -> anyhow::Result<f64> {
    let (progress, began) = (Progress::new(), Instant::now());
    let mut running = JoinSet::new();
    for _ in 0..workers {
        let mut worker = client.work("jobs").capacity(CAPACITY).open().await?;
        let progress = progress.clone();
        running.spawn(async move {
            loop {
                tokio::select! {
                    biased;
                    job = worker.next() => {
                        job.context("the worker has ended")??.done();
                        progress.count();
                    }
                    () = progress.is_over.cancelled() => break,
                }
            }
            worker.close().await;
            anyhow::Ok(())
        });
    }
    finish(running, began).await
}
