//! Wakes the task of a client when something changes that concerns it, such as the reach of its node.

use std::task::Context;

use tokio::sync::watch;
use tokio_util::sync::ReusableBoxFuture;

/// A watch of something that changes rarely.
#[derive(Debug)]
pub struct Changes<T = ()>(ReusableBoxFuture<'static, watch::Receiver<T>>);

impl<T: Send + Sync + 'static> Changes<T> {
    /// Watches for the changes that the receiver has not seen.
    pub fn new(changes: watch::Receiver<T>) -> Self {
        Self(ReusableBoxFuture::new(changed(changes)))
    }

    /// Whether there was a change since the last call. The task is woken at the next one.
    pub fn has_changed(&mut self, context: &mut Context<'_>) -> bool {
        let mut has_changed = false;
        while let std::task::Poll::Ready(changes) = self.0.poll(context) {
            self.0.set(changed(changes));
            has_changed = true;
        }
        has_changed
    }
}

async fn changed<T>(mut changes: watch::Receiver<T>) -> watch::Receiver<T> {
    if changes.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
    changes
}
