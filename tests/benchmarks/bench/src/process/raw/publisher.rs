//! The sending side.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use bellwether_tests::measured::{Outgoing, Payload, Progress, Sender};
use quinn::{Connection, Endpoint, SendStream};
use tokio::sync::mpsc;
use tokio::task::yield_now;

use super::endpoint;
use super::frames::Frame;
use super::outbox::Outbox;

/// Capacity for progress reports that have not been read. The window allows far fewer.
const PROGRESS_QUEUE: usize = 1024;
/// Sent first on each stream, since QUIC does not announce a stream without data.
const PREFACE: &[u8] = b"r";

/// A listening publisher, before its subscribers have connected.
pub(crate) struct Listening {
    endpoint: Endpoint,
}

impl Listening {
    pub(crate) fn start(folder: &Path) -> anyhow::Result<Self> {
        let endpoint = endpoint::server(folder)?;
        Ok(Self { endpoint })
    }

    pub(crate) fn address(&self) -> anyhow::Result<SocketAddr> {
        Ok(self.endpoint.local_addr()?)
    }

    /// Waits for `subscribers` connections, and opens a stream on each.
    pub(crate) async fn accept(self, subscribers: usize) -> anyhow::Result<RawOutgoing> {
        let (progress_tx, progress) = mpsc::channel(PROGRESS_QUEUE);
        let mut outboxes = Vec::new();
        for index in 0..subscribers {
            let incoming = self.endpoint.accept().await.context("the endpoint is closed")?;
            let connection = incoming.await?;
            let mut stream = connection.open_uni().await?;
            stream.write_all(PREFACE).await?;
            let outbox = Arc::new(Outbox::default());
            tokio::spawn(write(outbox.clone(), stream));
            tokio::spawn(read_progress(connection, index.to_string(), progress_tx.clone()));
            outboxes.push(outbox);
        }
        Ok(RawOutgoing {
            outboxes: outboxes.into(),
            progress,
            _endpoint: self.endpoint,
        })
    }
}

/// Writes a subscriber's batches until the connection is lost. The publisher then notices that its progress reports are
/// missing.
async fn write(outbox: Arc<Outbox>, mut stream: SendStream) -> anyhow::Result<()> {
    loop {
        let (batch, is_more) = outbox.next().await;
        stream.write_chunk(batch).await?;
        if is_more {
            // As in the mesh, lets the connection send first.
            yield_now().await;
        }
    }
}

/// Reads the progress reports of a subscriber.
async fn read_progress(
    connection: Connection,
    subscriber: String,
    progress_tx: mpsc::Sender<Progress>,
) -> anyhow::Result<()> {
    let mut stream = connection.accept_uni().await?;
    loop {
        let mut number = [0; 8];
        stream.read_exact(&mut number).await?;
        let progress = Progress {
            subscriber: subscriber.clone(),
            next: u64::from_le_bytes(number),
        };
        progress_tx.send(progress).await?;
    }
}

/// The streams to all subscribers, and their progress reports.
pub(crate) struct RawOutgoing {
    outboxes: Arc<[Arc<Outbox>]>,
    progress: mpsc::Receiver<Progress>,
    _endpoint: Endpoint,
}

impl Outgoing for RawOutgoing {
    type Sender = RawSender;

    fn sender(&self, bytes: usize) -> anyhow::Result<RawSender> {
        Ok(RawSender {
            outboxes: self.outboxes.clone(),
            frame: Frame::new(bytes),
        })
    }

    async fn next_progress(&mut self) -> anyhow::Result<Progress> {
        self.progress.recv().await.context("all subscribers have disconnected")
    }

    fn try_progress(&mut self) -> anyhow::Result<Option<Progress>> {
        Ok(self.progress.try_recv().ok())
    }
}

/// Appends each message to the buffer of every subscriber.
pub(crate) struct RawSender {
    outboxes: Arc<[Arc<Outbox>]>,
    frame: Frame,
}

impl Sender for RawSender {
    async fn send(&mut self, payload: Payload) -> anyhow::Result<()> {
        payload.write(self.frame.payload_mut());
        for outbox in &*self.outboxes {
            outbox.push(self.frame.bytes());
        }
        Ok(())
    }
}
