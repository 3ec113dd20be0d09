//! Snapshots of all nodes of the mesh, as a stream from one node.

use std::future::poll_fn;

use bytes::Bytes;
use hyper::Request;

use crate::client::Client;
use crate::error::CallError;
use crate::event_stream::{EventStream, Loss};
use crate::lasting_stream::Receive;

impl Client {
    /// Watches the whole mesh: a [`Snapshot`](crate::Snapshot) of every node each second, whichever node the client
    /// uses. Nodes only take snapshots while a client watches.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn watch_mesh(&self) -> Result<MeshWatch, CallError> {
        let stream = EventStream::open(self, Request::get("/v1/mesh?format=sse")).await?;
        Ok(MeshWatch { stream })
    }
}

/// A stream of snapshots. Unread snapshots wait at the node. Dropping the stream ends it.
#[must_use = "nothing is received unless it is asked for"]
pub struct MeshWatch {
    stream: EventStream,
}

impl MeshWatch {
    /// The next snapshot as JSON, which parses as a [`Snapshot`](crate::Snapshot). Cancel safe.
    ///
    /// # Errors
    /// [`Loss`] if the stream is lost. It does not reconnect by itself.
    pub async fn next_json(&mut self) -> Result<Bytes, Loss> {
        loop {
            if let Some(event) = self.stream.received() {
                return Ok(event.data);
            }
            poll_fn(|context| self.stream.poll_receive(context)).await?;
        }
    }
}

impl std::fmt::Debug for MeshWatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MeshWatch").finish_non_exhaustive()
    }
}
