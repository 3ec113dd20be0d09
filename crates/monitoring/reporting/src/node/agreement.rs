//! Shares this node's records of alerts, impaired subscriptions, subsystems and published log filters with the other
//! nodes.

use std::sync::Arc;

use bellwether_mesh::records::agreement::{Part, Parts, SharedRecords, Statement};
use bellwether_message::Source;

use super::State;
use crate::alerts::SHARED_AS as ALERTS;
use crate::log_bridge::LOG_FILTERS;
use crate::subsystems::SUBSYSTEMS;

/// Name of a list of records.
const SUBSCRIPTIONS: &str = "subscriptions";

/// Starts when the integration is first enabled, as the collection of alerts does. Without it, the node has nothing to
/// share until a log filter or the event of a subsystem is published on it.
pub(super) async fn run(node: Arc<State>) {
    let Some(mesh) = node.context.mesh() else {
        return std::future::pending().await;
    };
    let mut subsystems = node.subsystems.state.subscribe();
    tokio::select! {
        _ = subsystems.wait_for(|book| book.all().next().is_some()) => {}
        () = node.context.integration.until_enabled() => {}
        () = node.logs.state.published_filters.until_any() => {}
    }
    mesh.share(&*node).await;
}

impl SharedRecords for State {
    const TOPIC: &'static str = "$bw:alerts";
    const EVENT: &'static str = "alerts_known";
    const GREETS: bool = false;
    const WAITS: bool = true;

    fn digest(&self) -> (u64, bool) {
        let (alerts, has_no_alerts) = self.alerts.state.digest();
        let (subscriptions, has_no_subscriptions) = self.health.state.digest();
        let (log_filters, has_no_log_filters) = self.logs.state.published_filters.digest();
        // Without subsystems, the digest is that of a node that does not know them.
        let subsystems = self.subsystems.state.borrow().digest();
        (
            alerts ^ subscriptions.rotate_left(1) ^ log_filters.rotate_left(2) ^ subsystems.unwrap_or(0),
            has_no_alerts && has_no_subscriptions && has_no_log_filters && subsystems.is_none(),
        )
    }

    fn add_all(&self, parts: &mut Parts) -> u64 {
        parts.add(ALERTS, self.alerts.state.take_for_sharing());
        parts.add(SUBSCRIPTIONS, self.health.state.share(self.context.uptime()));
        parts.add(LOG_FILTERS, self.logs.state.published_filters.share());
        parts.add(
            SUBSYSTEMS,
            Vec::from_iter(self.subsystems.state.borrow().all().cloned()),
        );
        self.digest().0
    }

    fn on_part(&self, part: &mut Part, from: &Source) {
        // Before that, the node does not follow alerts, and could never clear them.
        if self.context.integration.was_enabled() {
            self.alerts.state.learn(part.take(ALERTS));
            self.health.state.learn(part.take(SUBSCRIPTIONS), self.context.uptime());
        }
        self.logs.state.published_filters.learn(part.take(LOG_FILTERS));
        for subsystem in part.take(SUBSYSTEMS) {
            self.subsystems.state.send_if_modified(|book| book.learn(subsystem));
        }
        // An equal digest lets this node keep quiet, because all other nodes have received that digest, too. But if its sender
        // lacks links, the nodes that it does not reach learn of its alerts only from this node.
        if matches!(part.statement, Some(Statement::Digest | Statement::Everything))
            && self.alerts.state.lacks_links(&from.node)
            && part.digest == self.digest().0
        {
            part.statement = None;
        }
    }

    /// While the budget for sharing alerts is used up, the node listens and says nothing.
    fn is_used(&self) -> bool {
        self.alerts.state.may_share()
    }
}

/// Publishes everything that this node knows before it stops: it may be the only one.
pub(super) fn hand_over(node: &State) {
    if let Some(mesh) = node.context.mesh()
        && !node.digest().1
    {
        let mut parts = mesh.parts();
        let digest = node.add_all(&mut parts);
        mesh.publish_parts(node, &parts.finish(Some(Statement::Everything), digest));
    }
}
