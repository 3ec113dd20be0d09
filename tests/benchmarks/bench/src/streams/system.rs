//! The systems that keep a stream, and how they are started and filled.

use std::fmt;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use bellwether_tests::{Client, memory, program};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{Duration, Instant, sleep};

use super::{PAYLOAD, Run};
use crate::jetstream::{self, JetStreamServer, NatsClient};
use crate::postgres::PostgresServer;
use crate::program::Program;

/// Messages that are sent before their answers are read, when a stream is filled.
const AT_ONCE: usize = 1000;
/// Longest time until servers have found each other and know the stream.
const READY_WITHIN: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Events are found by their number, and by their topic. The second index also refuses an unexpected version.
const TABLE: &str = "CREATE TABLE events (number bigserial PRIMARY KEY, topic text NOT NULL, version bigint NOT NULL, \
    time timestamptz NOT NULL DEFAULT now(), payload bytea NOT NULL, UNIQUE (topic, version))";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum System {
    /// One node.
    Home,
    /// Three nodes. Clients are at the third, and the home is the first.
    Elsewhere,
    /// One server.
    JetStream,
    /// One server that syncs each message.
    JetStreamSynced,
    Postgres,
}

/// What a system keeps. Its name is `bench`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kept {
    Stream,
    Bucket,
}

/// A system that has been started. Its processes are killed when it is dropped.
pub(super) struct Running {
    pub(super) system: System,
    pub(super) servers: Servers,
    kept: Kept,
    folder: TempDir,
}

pub(super) enum Servers {
    Nodes(Vec<Program>),
    JetStream(Box<JetStreamServer>),
    Postgres(Box<PostgresServer>),
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Home => f.write_str("Bellwether"),
            Self::Elsewhere => f.write_str("Bellwether, not at the home"),
            Self::JetStream => f.write_str("JetStream"),
            Self::JetStreamSynced => f.write_str("JetStream, synced"),
            Self::Postgres => f.write_str("PostgreSQL"),
        }
    }
}

impl Kept {
    /// The subject of the topic or key with this index.
    pub(super) fn subject(self, index: u64) -> String {
        match self {
            Self::Stream => format!("events.bench.{index}"),
            Self::Bucket => format!("$KV.bench.{index}"),
        }
    }

    /// The configuration for JetStream; of a bucket, as its clients send it.
    fn config(self) -> Value {
        match self {
            Self::Stream => json!({"name": "bench", "subjects": ["events.bench.*"]}),
            Self::Bucket => json!({
                "name": "KV_bench", "subjects": ["$KV.bench.>"], "max_msgs_per_subject": 1,
                "discard": "new", "allow_direct": true, "allow_rollup_hdrs": true, "deny_delete": true,
            }),
        }
    }
}

/// Starts the systems that are installed, each with `messages` that are on `topics` topics in rotation.
pub(super) async fn start_all(
    run: &Run<'_>,
    systems: &[System],
    kept: Kept,
    (messages, topics): (u64, u64),
) -> anyhow::Result<Vec<Running>> {
    let mut all = Vec::new();
    for &system in systems {
        run.show(system, "starting and filling");
        let starting = async {
            let Some(mut running) = Running::start(system, kept).await? else {
                return Ok(None);
            };
            running.fill(0..messages, topics).await?;
            if system == System::JetStreamSynced {
                running = running.restart_synced().await?;
            }
            anyhow::Ok(Some(running))
        };
        all.extend(starting.await.with_context(|| format!("cannot start {system}"))?);
    }
    Ok(all)
}

/// Ends the systems, and deletes their folders.
pub(super) async fn stop_all(all: Vec<Running>) -> anyhow::Result<()> {
    for Running { servers, folder, .. } in all {
        servers.stop().await?;
        folder.close()?;
    }
    Ok(())
}

impl Running {
    /// Returns `None` if the system is skipped.
    async fn start(system: System, kept: Kept) -> anyhow::Result<Option<Self>> {
        // Not in `/tmp`, which may be in memory.
        let folder = TempDir::with_prefix_in("bench-streams-", ".")?;
        let servers = match system {
            System::Home | System::Elsewhere => start_nodes(system, kept, folder.path()).await?,
            System::JetStream | System::JetStreamSynced if program::find_installed(jetstream::PROGRAM).is_none() => {
                eprintln!("skipping {system}: nats-server is not installed");
                return Ok(None);
            }
            // Filling would take minutes with a sync for each message.
            System::JetStream | System::JetStreamSynced => start_jetstream(kept, folder.path(), false).await?,
            System::Postgres => match PostgresServer::start(folder.path()).await {
                Ok(server) => {
                    server.client().await?.run(TABLE).await?;
                    Servers::Postgres(Box::new(server))
                }
                Err(err) => {
                    eprintln!("skipping {system}: {err:#}");
                    return Ok(None);
                }
            },
        };
        Ok(Some(Self {
            system,
            servers,
            kept,
            folder,
        }))
    }

    /// Replaces the JetStream server by a server that syncs each message.
    async fn restart_synced(mut self) -> anyhow::Result<Self> {
        self.servers.stop().await?;
        self.servers = start_jetstream(self.kept, self.folder.path(), true).await?;
        Ok(self)
    }

    /// Adds messages. The message with index `i` is on the topic `i % topics`.
    pub(super) async fn fill(&self, indices: Range<u64>, topics: u64) -> anyhow::Result<()> {
        if let Servers::Postgres(server) = &self.servers {
            let (first, end, bytes) = (indices.start, indices.end, PAYLOAD.len());
            let insert = format!(
                "INSERT INTO events (topic, version, payload) SELECT 'bench:' || i % {topics}, i / {topics} + 1, \
                 repeat('x', {bytes})::bytea FROM generate_series({first}, {end} - 1) AS i"
            );
            let mut client = server.client().await?;
            for statement in [&insert, "VACUUM ANALYZE events", "CHECKPOINT"] {
                client.run(statement).await?;
            }
            return Ok(());
        }
        let mut client = self.client().await?;
        for first in indices.clone().step_by(AT_ONCE) {
            let message = |index| client.message(&self.kept.subject(index % topics), true, PAYLOAD);
            let messages: Vec<_> = (first..indices.end).take(AT_ONCE).map(message).collect();
            client.exchange(&messages.concat(), messages.len()).await?;
        }
        Ok(())
    }

    pub(super) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(super) async fn client(&self) -> anyhow::Result<NatsClient> {
        NatsClient::with_inbox(self.address()?).await
    }

    fn address(&self) -> anyhow::Result<SocketAddr> {
        match &self.servers {
            Servers::Nodes(nodes) => {
                let node = &nodes[if self.system == System::Elsewhere { 2 } else { 0 }];
                node.nats.context("the node has no listener for NATS clients")
            }
            Servers::JetStream(server) => Ok(server.address),
            Servers::Postgres(_) => bail!("PostgreSQL has no NATS clients"),
        }
    }

    /// Resident bytes of the server that keeps the stream.
    pub(super) fn memory(&self) -> anyhow::Result<u64> {
        Ok(memory::resident(match &self.servers {
            Servers::Nodes(nodes) => nodes[0].pid()?,
            Servers::JetStream(server) => server.pid()?,
            Servers::Postgres(_) => bail!("PostgreSQL has several processes"),
        }))
    }
}

impl Servers {
    async fn stop(self) -> anyhow::Result<()> {
        match self {
            Self::Nodes(nodes) => {
                for node in nodes {
                    node.kill().await;
                }
            }
            Self::JetStream(server) => server.kill().await,
            Self::Postgres(server) => server.stop().await?,
        }
        Ok(())
    }
}

/// Starts nodes, named `a`, `b` and `c`, and creates the stream at the first.
async fn start_nodes(system: System, kept: Kept, folder: &Path) -> anyhow::Result<Servers> {
    let names: &[&str] = if system == System::Home {
        &["a"]
    } else {
        &["a", "b", "c"]
    };
    let mut nodes: Vec<Program> = Vec::new();
    for name in names {
        let seed = nodes.first().map(|first| first.mesh);
        nodes.push(Program::start(name, folder, seed, &[("BELLWETHER_NATS", "127.0.0.1:0")]).await?);
    }
    let (path, settings) = match kept {
        Kept::Stream => (
            "/v1/streams/bench",
            json!({"instance": "events", "patterns": ["bench:*"], "copies": 0}),
        ),
        Kept::Bucket => ("/v1/kv/bench", json!({})),
    };
    let call = async |node: &Program, request: &str| {
        let answer = Client::connect(node.http).await.call(request).await;
        ensure!(answer.status.is_success(), "{request}: {}", answer.body);
        Ok(())
    };
    retry(async || call(&nodes[0], &format!("PUT {path} {settings}")).await).await?;
    for node in &nodes {
        retry(async || call(node, &format!("GET {path}")).await).await?;
    }
    Ok(Servers::Nodes(nodes))
}

/// Starts a server, and creates the stream unless it exists.
async fn start_jetstream(kept: Kept, folder: &Path, syncs_each: bool) -> anyhow::Result<Servers> {
    let (server, config) = (JetStreamServer::start(folder, syncs_each).await?, kept.config());
    let create = format!("$JS.API.STREAM.CREATE.{}", config["name"].as_str().context("no name")?);
    retry(async || server.client().await?.ask(&create, &config).await).await?;
    Ok(Servers::JetStream(Box::new(server)))
}

/// Repeats an attempt until it succeeds. Returns its last error after [`READY_WITHIN`].
async fn retry<T>(attempt: impl AsyncFn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < READY_WITHIN => sleep(POLL_INTERVAL).await,
            outcome => return outcome,
        }
    }
}
