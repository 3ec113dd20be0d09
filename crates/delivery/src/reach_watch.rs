//! Wakes the task of a client when the reach of its node may have changed.

use std::task::Context;

use bellwether::Node;
use tokio::sync::watch;
use tokio_util::sync::ReusableBoxFuture;

/// A watch of the nodes that a node reaches. It wakes rarely: when a member goes down or comes back.
#[derive(Debug)]
pub struct ReachWatch(ReusableBoxFuture<'static, watch::Receiver<()>>);

impl ReachWatch {
    /// Watches for changes from now on.
    pub fn new(node: &Node) -> Self {
        Self(ReusableBoxFuture::new(changed(node.watch_reach())))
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

async fn changed(mut changes: watch::Receiver<()>) -> watch::Receiver<()> {
    if changes.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
    changes
}
