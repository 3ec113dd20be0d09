//! Programs that keep using a node, also after its restart.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{self, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The HTTP clients of one node. They end when this is dropped.
pub(super) struct Clients {
    node: SocketAddr,
    tasks: JoinSet<()>,
}

impl Clients {
    /// Time between the end of an answer and the next request.
    const PAUSE: Duration = Duration::from_millis(250);

    pub(super) fn of(node: SocketAddr) -> Self {
        let tasks = JoinSet::new();
        Self { node, tasks }
    }

    /// Adds a client that sends a request again and again, written as `METHOD PATH BODY`. It reads each answer to its end, so
    /// it keeps a subscription open.
    pub(super) fn repeat(self, request: &str) -> Self {
        self.repeat_with("Accept: */*", request)
    }

    /// Adds a client that publishes batches of `count` messages on `INSTANCE/TOPIC`.
    pub(super) fn publish_batches(self, topic: &str, count: usize) -> Self {
        let request = format!("POST /v1/publish/{topic} {}", "{}\n".repeat(count));
        self.repeat_with("Content-Type: application/x-ndjson", &request)
    }

    /// Adds a client that [repeats](Self::repeat) a request with a header.
    pub(super) fn repeat_with(mut self, header: &str, request: &str) -> Self {
        let mut parts = request.splitn(3, ' ');
        let [method, path, body] = std::array::from_fn(|_| parts.next().unwrap_or_default());
        let (node, length) = (self.node, body.len());
        let headers = format!("Host: {node}\r\nConnection: close\r\nContent-Length: {length}\r\n{header}");
        let request = format!("{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n{body}");
        self.tasks.spawn(async move {
            loop {
                // It fails while the node restarts.
                let _ = send(node, &request).await;
                sleep(Self::PAUSE).await;
            }
        });
        self
    }
}

async fn send(node: SocketAddr, request: &str) -> io::Result<u64> {
    let mut connection = TcpStream::connect(node).await?;
    connection.write_all(request.as_bytes()).await?;
    io::copy(&mut connection, &mut io::sink()).await
}
