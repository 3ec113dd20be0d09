//! What the endpoints do when their node stops.

use std::time::Duration;

use bellwether::status::Stopped;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::task::TaskTracker;

use super::{Endpoints, Inner};
use crate::rules::health::Health;
use crate::{keys, webhook};

/// Longest wait for requests under way when a node stops. Their messages are sent again later.
const STOP_WITHIN: Duration = Duration::from_secs(5);
/// Time for the requests that are under way when the time to drain is over.
const LAST_ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// A node does not wait for a webhook that has failed for this long, without a success.
const FAILS_AFTER: Duration = Duration::from_secs(1);
/// Pause between two looks at the waiting messages.
const LOOK_AFTER: Duration = Duration::from_millis(20);

impl Endpoints {
    /// Stops the endpoints and then their node, like [`Node::shutdown`](bellwether::Node::shutdown). The messages that the node
    /// has accepted for webhooks are still sent, for up to three quarters of its drain timeout.
    pub async fn shutdown_node(&self) -> Stopped {
        self.hand_over(Instant::now() + STOP_WITHIN).await;
        self.inner
            .node
            .internals()
            .shutdown_after(|until| Box::pin(self.drain(until)))
            .await
    }

    /// Stops to send, and waits for up to 5 s for requests under way. Call it before the node stops, unless you use
    /// [`shutdown_node`](Self::shutdown_node).
    pub async fn stop(&self) {
        let deadline = Instant::now() + STOP_WITHIN;
        self.inner.stop.cancel();
        self.hand_over(deadline).await;
        self.stop_by(deadline).await;
    }

    /// Leaves the endpoints to other nodes, while this node can still tell them. It goes on sending to its webhooks.
    async fn hand_over(&self, deadline: Instant) {
        let inner = &self.inner;
        inner.stop_on_call.cancel();
        // The next sender would repeat the requests under way.
        await_answers(&inner.on_call_tasks, deadline).await;
        inner.shared.withdraw();
    }

    /// Waits while messages of this node are sent to webhooks, by any node, and then stops. The node must refuse publishes.
    async fn drain(&self, until: Instant) {
        let (inner, began) = (&self.inner, Instant::now());
        if !inner.shared.servers().is_empty() {
            inner.node.internals().count_jobs().await;
        }
        while Instant::now() < until && inner.has_messages_to_send(until) {
            sleep(LOOK_AFTER).await;
        }
        let deadline = (until + LAST_ANSWERS_WITHIN).clamp(began + STOP_WITHIN, Instant::now() + STOP_WITHIN);
        self.stop_by(deadline).await;
    }

    async fn stop_by(&self, deadline: Instant) {
        let inner = &self.inner;
        inner.stop.cancel();
        await_answers(&inner.tasks, deadline).await;
        inner.end.cancel();
        inner.services.close();
        if timeout(STOP_WITHIN, inner.services.wait()).await.is_err() {
            tracing::warn!("the disk does not answer: the last changes of endpoints may not be stored");
        }
    }
}

async fn await_answers(tasks: &TaskTracker, deadline: Instant) {
    tasks.close();
    if timeout_at(deadline, tasks.wait()).await.is_err() {
        tracing::info!("endpoints have not answered in time: they get these messages again");
    }
}

impl Inner {
    /// Whether a webhook that works can be sent messages of this node before this time.
    fn has_messages_to_send(&self, until: Instant) -> bool {
        self.shared.servers().keys().any(|name| {
            let health: Health = self.shared.get(&keys::health(name)).unwrap_or_default();
            let fails = health
                .failing_since
                .is_some_and(|since| since.after(FAILS_AFTER) <= self.node.internals().timestamp());
            let groups = webhook::groups_of(&self.node, name);
            self.is_on(name)
                && !fails
                && groups
                    .iter()
                    .any(|group| self.node.internals().has_jobs_before(group, until))
        })
    }
}
