//! The systems that store messages.

use std::path::Path;

use anyhow::Context;
use bellwether::Node;
use serde_json::json;

use super::folder;
use super::publisher::{Case, Publisher, draft};
use crate::jetstream::{JetStreamServer, NatsClient};
use crate::program::Program;

/// The subject for publishers at JetStream, and the name of its stream.
const SUBJECT: &str = "bench";

/// The system that stores the messages, and its interface for publishers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum System {
    /// A node in the process of its publishers.
    Embedded,
    /// `bellwether start`, with NATS clients.
    Program,
    /// JetStream that syncs each message.
    JetStreamSynced,
    /// JetStream with default settings.
    JetStream,
}

/// A system that has been started.
pub(crate) enum RunningSystem {
    Embedded(Node),
    Program(Box<Program>),
    JetStream(Box<JetStreamServer>),
}

impl System {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Embedded => "node in the same process",
            Self::Program => "node, NATS client",
            Self::JetStreamSynced => "JetStream, `sync_interval: always`",
            Self::JetStream => "JetStream",
        }
    }

    /// Starts the system in an empty folder.
    pub(crate) async fn start(self, folder: &Path) -> anyhow::Result<RunningSystem> {
        Ok(match self {
            Self::Embedded => RunningSystem::Embedded(folder::node(folder).await?),
            Self::Program => {
                let settings = [("BELLWETHER_NATS", "127.0.0.1:0"), folder::KEEP_ALL];
                RunningSystem::Program(Box::new(Program::start("a", folder, None, &settings).await?))
            }
            Self::JetStreamSynced | Self::JetStream => {
                let server = JetStreamServer::start(folder, self == Self::JetStreamSynced).await?;
                let stream = json!({"name": SUBJECT, "subjects": [SUBJECT], "storage": "file"});
                let api = format!("$JS.API.STREAM.CREATE.{SUBJECT}");
                server.client().await?.ask(&api, &stream).await?;
                RunningSystem::JetStream(Box::new(server))
            }
        })
    }
}

impl RunningSystem {
    pub(crate) async fn publisher(&self, case: &Case) -> anyhow::Result<Publisher> {
        let payload = vec![b'x'; case.payload_bytes];
        Ok(match self {
            Self::Embedded(node) => Publisher::Embedded {
                node: node.clone(),
                draft: draft(case.payload_bytes)?,
                together: case.together,
            },
            Self::Program(program) => {
                let address = program.nats.context("the node has a NATS listener")?;
                let client = NatsClient::connect(address).await?;
                let mut request = client.message("audit.login.ok", false, &payload).repeat(case.together);
                // A node answers once everything that the client has published is stored.
                request.extend_from_slice(b"PING\r\n");
                Publisher::Client {
                    client,
                    request,
                    answers: 1,
                }
            }
            Self::JetStream(server) => {
                let client = server.client().await?;
                Publisher::Client {
                    request: client.message(SUBJECT, true, &payload).repeat(case.together),
                    client,
                    answers: case.together,
                }
            }
        })
    }

    pub(crate) async fn stop(self) {
        match self {
            Self::Embedded(node) => {
                node.shutdown().await;
            }
            Self::Program(program) => (*program).kill().await,
            Self::JetStream(server) => (*server).kill().await,
        }
    }
}
