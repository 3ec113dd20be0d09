//! Publishers that wait until their messages are stored.

use std::fmt;

use bellwether::messages::ContentType;
use bellwether::{Draft, Node, Topic};
use tokio::time::Duration;

use super::INSTANCE;
use super::system::RunningSystem;
use crate::callers::{self, Caller};
use crate::jetstream::NatsClient;

/// Duration of one measurement.
pub(crate) const PASS: Duration = Duration::from_millis(500);

/// The messages to publish.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Case {
    pub(crate) publishers: usize,
    /// Messages that each publishes before it waits until they are stored.
    pub(crate) together: usize,
    pub(crate) payload_bytes: usize,
}

/// Result of one measurement.
pub(crate) struct Stored {
    pub(crate) messages_per_s: f64,
    pub(crate) p99_ns: f64,
}

/// One publisher.
pub(crate) enum Publisher {
    /// Publishes on a node in this process.
    Embedded { node: Node, draft: Draft, together: usize },
    /// Sends a request, after which the server sends this many answers.
    Client {
        client: NatsClient,
        request: Vec<u8>,
        answers: usize,
    },
}

impl Case {
    /// Publishers that wait after each message.
    pub(crate) const fn new(publishers: usize, payload_bytes: usize) -> Self {
        Self {
            publishers,
            together: 1,
            payload_bytes,
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.publishers == 1 { "" } else { "s" };
        write!(f, "{} publisher{plural} of {} B", self.publishers, self.payload_bytes)?;
        if self.together > 1 {
            write!(f, ", {} at once", self.together)?;
        }
        Ok(())
    }
}

impl Caller for Publisher {
    /// Publishes, and waits until everything is stored.
    async fn call(&mut self) -> anyhow::Result<()> {
        match self {
            Self::Embedded { node, draft, together } => {
                let mut last = node.publish(INSTANCE, draft)?;
                for _ in 1..*together {
                    last = node.publish(INSTANCE, draft)?;
                }
                node.stored(&last).await?;
                Ok(())
            }
            Self::Client {
                client,
                request,
                answers,
            } => client.exchange(request, *answers).await,
        }
    }
}

/// A message with a payload of this size.
pub(crate) fn draft(payload_bytes: usize) -> anyhow::Result<Draft> {
    Ok(Draft::new(Topic::new("login:ok")?, "login").payload(ContentType::Bytes, vec![b'x'; payload_bytes]))
}

/// Lets publishers publish for a while.
pub(crate) async fn store(system: &RunningSystem, case: &Case) -> anyhow::Result<Stored> {
    let mut publishers = Vec::new();
    for _ in 0..case.publishers {
        publishers.push(system.publisher(case).await?);
    }
    let calls = callers::run(&mut publishers, PASS).await?;
    Ok(Stored {
        messages_per_s: calls.per_s * case.together as f64,
        p99_ns: calls.p99_ns,
    })
}
