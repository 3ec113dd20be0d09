//! Streams of work groups: the connections for the tasks of `bellwether_work`.
//!
//! A node with workers opens one on its link to each origin, by a request of one byte.
//! The caller determines the rest of its content, in both directions.

use bellwether_message::{NodeId, Opener, Source, StreamHeader, VerifyError};
use bellwether_protocol::lane::Lane;
use bytes::Bytes;
use futures_core::future::BoxFuture;
use quinn::{RecvStream, SendStream};

use crate::linking::dial::LinkError;
use crate::network::control_stream;
use crate::shared::Mesh;
use crate::zones::in_other_zone;

/// The request that opens a work stream. Requests of replays begin with the number of an instance.
pub(crate) const WORK_REQUEST: u8 = 20;

/// A stream between a node with workers and an origin.
#[derive(Debug)]
pub struct WorkStream {
    /// Node at the other end.
    pub peer: Source,
    /// Whether it is in another zone.
    pub is_in_other_zone: bool,
    /// Sends to it.
    pub writer: WorkWriter,
    /// Receives from it.
    pub reader: WorkReader,
}

/// The sending half of a [`WorkStream`].
#[derive(Debug)]
pub struct WorkWriter(SendStream);

/// The receiving half of a [`WorkStream`].
#[derive(Debug)]
pub struct WorkReader(RecvStream);

impl WorkStream {
    pub(crate) fn new(peer: Source, is_in_other_zone: bool, (send, recv): (SendStream, RecvStream)) -> Self {
        Self {
            peer,
            is_in_other_zone,
            writer: WorkWriter(send),
            reader: WorkReader(recv),
        }
    }
}

impl WorkWriter {
    /// Sends bytes. Waits while the peer does not read. Not cancel safe.
    ///
    /// # Errors
    /// [`WorkStreamClosed`]: the peer may have received a part.
    pub async fn write(&mut self, bytes: Bytes) -> Result<(), WorkStreamClosed> {
        self.0.write_chunk(bytes).await.map_err(|_| WorkStreamClosed)
    }
}

impl WorkReader {
    /// Receives the next bytes. Cancel safe.
    ///
    /// # Errors
    /// [`WorkStreamClosed`]: nothing follows.
    pub async fn read(&mut self) -> Result<Bytes, WorkStreamClosed> {
        match self.0.read_chunk(usize::MAX, true).await {
            Ok(Some(chunk)) => Ok(chunk.bytes),
            _ => Err(WorkStreamClosed),
        }
    }
}

/// The stream has ended, or the link is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WorkStreamClosed;

impl Mesh {
    /// Opens a work stream to a node, on the lane of the instances that it is for. `None` if the link to the node is
    /// down, or that lane cannot be opened.
    pub fn open_work_stream<'a>(&'a self, node: &'a NodeId, lane: Lane) -> BoxFuture<'a, Option<WorkStream>> {
        Box::pin(async move {
            if let Some(other) = in_other_zone(&self.shared, node) {
                let (_, mut send, recv) = other.open(&self.shared, node, lane).await?;
                control_stream::write(&mut send, &WORK_REQUEST).await.ok()?;
                let peer = Source {
                    node: node.clone(),
                    epoch: other.epoch,
                };
                return Some(WorkStream::new(peer, true, (send, recv)));
            }
            let session = self.shared.links.to_node(node)?;
            let opening = async {
                let (mut send, recv) = session.lane(&self.shared, lane).await?.open_bi().await?;
                control_stream::write(&mut send, &WORK_REQUEST).await?;
                Ok::<_, LinkError>((send, recv))
            };
            let opened = opening.await;
            let stream = opened.inspect_err(|err| tracing::debug!(peer = %node, %err, "cannot open a work stream"));
            Some(WorkStream::new(session.peer.clone(), false, stream.ok()?))
        })
    }

    /// Returns the opener that verifies messages under this header.
    ///
    /// # Errors
    /// As [`Opener::new`].
    pub fn opener(&self, header: &StreamHeader) -> Result<Opener, VerifyError> {
        let keyring = self.shared.keyring.borrow().clone();
        Opener::new(Some(&keyring), &self.shared.cluster, header)
    }
}
