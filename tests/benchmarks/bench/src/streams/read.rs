//! Reading a large stream: the events of a random topic, which are spread over all of it, and all messages by one
//! consumer.

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, ensure};
use bellwether_tests::Client;
use serde_json::json;
use tokio::time::{Duration, Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::results::Metric;
use super::system::{Kept, Running, Servers, System, start_all, stop_all};
use super::{PAYLOAD, Run};
use crate::callers::Caller;
use crate::postgres::PostgresClient;

/// Events of each topic.
pub(super) const EVENTS: u64 = 20;
const SELECT: &str = "SELECT number, version, time, payload FROM events WHERE topic = $1 ORDER BY version";
/// Messages that the consumer has without an acknowledgement at most.
const CAPACITY: u32 = 1000;
const CONSUMED_WITHIN: Duration = Duration::from_secs(1800);

struct Reader {
    connection: Connection,
    topics: u64,
}

enum Connection {
    Http(Client),
    Postgres(PostgresClient),
}

impl Caller for Reader {
    /// Neither client decodes the events.
    async fn call(&mut self) -> anyhow::Result<()> {
        let topic = format!("bench:{}", rand::random_range(0..self.topics));
        match &mut self.connection {
            Connection::Http(client) => {
                let page = client
                    .get(&format!("/v1/streams/bench/messages?pattern={topic}"))
                    .await
                    .body;
                let has_last = page.rfind(&format!("\"version\":{EVENTS},")).is_some();
                ensure!(
                    has_last && page.len() > EVENTS as usize * PAYLOAD.len(),
                    "{topic}: {page}"
                );
            }
            Connection::Postgres(client) => {
                let rows = client.execute(&[topic.as_bytes()]).await?;
                ensure!(rows == EVENTS, "{topic} has {rows} events");
            }
        }
        Ok(())
    }
}

pub(super) async fn measure(run: &mut Run<'_>, messages: u64) -> anyhow::Result<()> {
    let topics = messages / EVENTS;
    let messages = topics * EVENTS;
    let systems = [System::Home, System::JetStream, System::Postgres];
    let all = start_all(run, &systems, Kept::Stream, (messages, topics)).await?;
    run.keep_cached(&all);
    let mut turns = Vec::new();
    for running in &all {
        let connection = match &running.servers {
            Servers::Nodes(nodes) => Connection::Http(nodes[0].client().await),
            Servers::JetStream(_) => continue,
            Servers::Postgres(server) => {
                let mut client = server.client().await?;
                client.prepare(SELECT).await?;
                Connection::Postgres(client)
            }
        };
        turns.push((running.system, vec![Reader { connection, topics }]));
    }
    run.take_turns(Metric::Topic, turns, |calls| calls.p99_ns).await?;

    for pass in 0..run.passes {
        for running in all.iter().filter(|running| running.system != System::Postgres) {
            let system = running.system;
            run.begin_turn(system, "one consumer").await?;
            let rate = timeout(CONSUMED_WITHIN, consume(running, &format!("pass{pass}"), messages)).await;
            let rate = rate.with_context(|| format!("the consumer of {system} takes too long"))??;
            run.results.add(Metric::Consumed, system, rate);
        }
    }
    stop_all(all).await
}

/// Creates a durable consumer, which acknowledges each message. Returns the messages per second.
async fn consume(running: &Running, name: &str, messages: u64) -> anyhow::Result<f64> {
    let mut client = running.client().await?;
    let config =
        json!({"durable_name": name, "ack_policy": "explicit", "max_ack_pending": 10_000, "deliver_policy": "all"});
    let (consumer, began) = (format!("bench.{name}"), Instant::now());
    let create = format!("$JS.API.CONSUMER.DURABLE.CREATE.{consumer}");
    client
        .ask(&create, &json!({"stream_name": "bench", "config": config}))
        .await?;
    let (done, is_over) = (AtomicU64::new(0), CancellationToken::new());
    let count = || {
        if done.fetch_add(1, Ordering::Relaxed) + 1 == messages {
            is_over.cancel();
        }
    };
    tokio::select! {
        biased;
        worked = client.work(&consumer, CAPACITY, count) => worked?,
        () = is_over.cancelled() => {}
    }
    client.flush().await?;
    Ok(messages as f64 / began.elapsed().as_secs_f64())
}
