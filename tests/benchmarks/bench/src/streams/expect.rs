//! Appends with a condition, on random topics that have an event already. No two clients share a topic, so each
//! condition is met.

use anyhow::Context;
use serde::Deserialize;
use serde_json::json;

use super::results::Metric;
use super::system::{Kept, Servers, System, start_all, stop_all};
use super::{PAYLOAD, Run};
use crate::callers::Caller;
use crate::jetstream::NatsClient;
use crate::postgres::PostgresClient;

pub(super) const CLIENTS: usize = 64;
pub(super) const TOPICS: u64 = 10_000;
const INSERT: &str = "INSERT INTO events (topic, version, payload) VALUES ($1, $2, $3)";

struct Appender {
    connection: Connection,
    /// Its topics, each with what the next append expects: the last number for NATS clients, otherwise the version.
    topics: Vec<(u64, u64)>,
}

enum Connection {
    Nats(NatsClient),
    Postgres(PostgresClient),
}

#[derive(Deserialize)]
struct Acknowledged {
    seq: u64,
    error: Option<serde_json::Value>,
}

impl Caller for Appender {
    async fn call(&mut self) -> anyhow::Result<()> {
        let chosen = rand::random_range(0..self.topics.len());
        let (topic, expected) = &mut self.topics[chosen];
        match &mut self.connection {
            Connection::Nats(client) => {
                let (subject, condition) = (
                    Kept::Stream.subject(*topic),
                    format!("Nats-Expected-Last-Subject-Sequence: {expected}"),
                );
                let answer = client.request(&subject, Some(&condition), PAYLOAD).await?;
                let acknowledged = serde_json::from_slice::<Acknowledged>(answer).ok();
                let acknowledged = acknowledged.filter(|acknowledged| acknowledged.error.is_none());
                *expected = acknowledged
                    .with_context(|| String::from_utf8_lossy(answer).into_owned())?
                    .seq;
            }
            Connection::Postgres(client) => {
                *expected += 1;
                let (topic, version) = (format!("bench:{topic}"), expected.to_string());
                client.execute(&[topic.as_bytes(), version.as_bytes(), PAYLOAD]).await?;
            }
        }
        Ok(())
    }
}

pub(super) async fn measure(run: &mut Run<'_>) -> anyhow::Result<()> {
    let systems = [System::Home, System::JetStreamSynced, System::Postgres];
    let all = start_all(run, &systems, Kept::Stream, (TOPICS, TOPICS)).await?;
    let mut turns = Vec::new();
    for running in &all {
        let mut appenders = Vec::new();
        for first in 0..CLIENTS as u64 {
            let topics = (first..TOPICS).step_by(CLIENTS);
            appenders.push(match &running.servers {
                Servers::Postgres(server) => {
                    let mut client = server.client().await?;
                    client.prepare(INSERT).await?;
                    Appender {
                        connection: Connection::Postgres(client),
                        topics: topics.map(|topic| (topic, 1)).collect(),
                    }
                }
                _ => {
                    let (mut client, mut numbered) = (running.client().await?, Vec::new());
                    for topic in topics {
                        let request = json!({"last_by_subj": Kept::Stream.subject(topic)});
                        let last = client.ask("$JS.API.STREAM.MSG.GET.bench", &request).await?;
                        numbered.push((topic, last["message"]["seq"].as_u64().context("no number")?));
                    }
                    Appender {
                        connection: Connection::Nats(client),
                        topics: numbered,
                    }
                }
            });
        }
        turns.push((running.system, appenders));
    }
    run.take_turns(Metric::Appends, turns, |calls| calls.per_s).await?;
    stop_all(all).await
}
