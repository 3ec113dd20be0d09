//! A stream of NATS JetStream, and workers that pull from it.

use std::path::Path;

use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{CAPACITY, PAYLOAD_BYTES, Progress, finish};
use crate::jetstream::JetStreamServer;

/// Starts a server with a stream and a consumer.
pub(super) async fn start(folder: &Path) -> anyhow::Result<JetStreamServer> {
    let server = JetStreamServer::start(folder, false).await?;
    let mut client = server.client().await?;
    let stream = json!({"name": "jobs", "subjects": ["jobs.*"], "storage": "file"});
    client.ask("$JS.API.STREAM.CREATE.jobs", &stream).await?;
    let config = json!({
        "durable_name": "work", "ack_policy": "explicit", "max_ack_pending": 10_000, "deliver_policy": "all",
    });
    let consumer = json!({"stream_name": "jobs", "config": config});
    let api = "$JS.API.CONSUMER.DURABLE.CREATE.jobs.work";
    client.ask(api, &consumer).await?;
    Ok(server)
}

/// Publishes messages, and waits until the stream has them.
pub(super) async fn publish(server: &JetStreamServer, messages: u64) -> anyhow::Result<()> {
    let mut client = server.client().await?;
    let payload = "x".repeat(PAYLOAD_BYTES);
    let in_quotes = json!("x".repeat(PAYLOAD_BYTES - 2));
    for published in 1..=messages {
        // The server refuses messages when too many wait to be stored, so it has to acknowledge one of a thousand.
        match published % 1_000 {
            0 => drop(client.ask("jobs.new", &in_quotes).await?),
            _ => client.write("jobs.new", None, payload.as_bytes()).await?,
        }
    }
    let info = client.ask("$JS.API.STREAM.INFO.jobs", &json!({})).await?;
    let stored = &info["state"]["messages"];
    anyhow::ensure!(*stored == messages, "{stored} of {messages} messages are stored");
    Ok(())
}

pub(super) async fn work(workers: usize, server: &JetStreamServer) -> anyhow::Result<f64> {
    let mut clients = Vec::new();
    for _ in 0..workers {
        clients.push(server.client().await?);
    }
    let (progress, began) = (Progress::new(), Instant::now());
    let mut running = JoinSet::new();
    for mut client in clients {
        let progress = progress.clone();
        running.spawn(async move {
            tokio::select! {
                biased;
                worked = client.work("jobs.work", CAPACITY, || progress.count()) => worked?,
                () = progress.is_over.cancelled() => {}
            }
            client.flush().await
        });
    }
    finish(running, began).await
}
