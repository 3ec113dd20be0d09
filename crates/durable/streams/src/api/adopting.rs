//! Gives a view a home. Only the listener for NATS clients knows the views, so it does the work.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_mesh::BoxFuture;
use serde_json::Value;
use tokio::time::timeout;

use super::Streams;
use crate::requests::{AdoptError, StreamError};
use crate::rules::StreamName;

/// Longest wait for the next of the messages that the nodes retain.
const NEXT_WITHIN: Duration = Duration::from_secs(15);

/// The streams of NATS clients that have no home.
#[doc(hidden)]
pub trait Views: Send + Sync {
    /// Carries out [`Streams::adopt`].
    fn adopt(self: Arc<Self>, name: StreamName) -> BoxFuture<'static, Result<(), AdoptError>>;

    /// The configurations of the consumers of a stream, for a backup.
    fn consumers_of(&self, _stream: &StreamName) -> Vec<Value> {
        Vec::new()
    }

    /// Takes the consumers from a backup, once their work groups are there.
    fn restore_consumers(&self, _stream: &StreamName, _consumers: Vec<Value>) {}
}

impl Streams {
    /// Makes this node the home of a JetStream stream that release 0.1 has created. The stream gets the messages that the
    /// nodes retain, and its consumers go on with the open messages. The node must serve NATS clients.
    ///
    /// If it fails, or the future is dropped, clients go on as before, and it can be called again.
    ///
    /// # Errors
    /// [`AdoptError`]
    pub async fn adopt(&self, name: &StreamName) -> Result<(), AdoptError> {
        self.views().ok_or(AdoptError::NoListener)?.adopt(name.clone()).await
    }

    /// What knows the views and consumers of NATS clients, if the node's program keeps them.
    #[doc(hidden)]
    pub fn views(&self) -> Option<Arc<dyn Views>> {
        self.0.views.lock().as_ref().and_then(Weak::upgrade)
    }

    /// Tells the node who knows the views.
    #[doc(hidden)]
    pub fn set_views(&self, views: Weak<dyn Views>) {
        *self.0.views.lock() = Some(views);
    }

    /// Waits until a stream of this node has captured what all nodes retain. Returns false if no more messages come before
    /// that.
    #[doc(hidden)]
    pub async fn caught_up(&self, name: &StreamName) -> Result<bool, StreamError> {
        let stream = self.0.serving.open(&self.0.directory.find(name).await?).await?;
        let mut has_caught_up = stream.bridge.has_caught_up.subscribe();
        loop {
            let last = stream.stored.borrow().last;
            if timeout(NEXT_WITHIN, has_caught_up.wait_for(|has| *has)).await.is_ok() {
                return Ok(true);
            }
            if stream.stored.borrow().last == last {
                return Ok(false);
            }
        }
    }
}
