//! Shares this node's records of alerts, impaired subscriptions, subsystems and published log filters with the other
//! nodes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bellwether_mesh::records::agreement::{Part, SharedRecords, Statement, Summary};
use bellwether_mesh::records::listing::Listing;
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

    fn summary(&self) -> Summary {
        let (alerts, alert_count) = self.alerts.state.digest();
        let (subscriptions, has_no_subscriptions) = self.health.state.digest();
        let (log_filters, has_no_log_filters) = self.logs.state.published_filters.digest();
        // Without subsystems, the digest is that of a node that does not know them.
        let subsystems = self.subsystems.state.borrow().digest();
        // The other lists are short, and count as one record.
        let has_only_alerts = has_no_subscriptions && has_no_log_filters && subsystems.is_none();
        Summary {
            digest: alerts ^ subscriptions.rotate_left(1) ^ log_filters.rotate_left(2) ^ subsystems.unwrap_or(0),
            count: alert_count + usize::from(!has_only_alerts),
        }
    }

    fn list(&self, listing: &mut Listing<'_>) {
        self.alerts.state.list(listing);
        for health in self.health.state.share(self.context.uptime()) {
            listing.add(SUBSCRIPTIONS, health.version(), || health);
        }
        listing.add_by_json(LOG_FILTERS, self.logs.state.published_filters.share());
        listing.add_by_json(SUBSYSTEMS, self.subsystems.state.borrow().all());
    }

    fn learn_part(&self, part: &mut Part) {
        // Before that, the node does not follow alerts, and could never clear them.
        if self.context.integration.was_enabled() {
            self.alerts.state.learn(part.take(ALERTS));
            self.health.state.learn(part.take(SUBSCRIPTIONS), self.context.uptime());
        }
        self.logs.state.published_filters.learn(part.take(LOG_FILTERS));
        for subsystem in part.take(SUBSYSTEMS) {
            self.subsystems.state.send_if_modified(|book| book.learn(subsystem));
        }
    }

    fn on_message(&self, part: &mut Part, from: &Source) {
        self.learn_part(part);
        if part.statement.is_some() && part.summary().is_none() {
            self.has_heard_0_9.store(true, Ordering::Relaxed);
        }
        // An equal digest lets this node keep quiet, because all other nodes have received that digest, too. But if its sender
        // lacks links, the nodes that it does not reach learn of its alerts only from this node.
        if matches!(part.statement, Some(Statement::Digest | Statement::Everything))
            && self.alerts.state.lacks_links(&from.node)
            && part.digest == self.summary().digest
        {
            part.statement = None;
        }
    }

    /// While the budget for sharing alerts is used up, the node listens and says nothing.
    fn is_used(&self) -> bool {
        self.alerts.state.may_share()
    }
}

/// Publishes all records before a stop, if there may be a node of 0.9.0. They cannot be [handed over](hand_over) to such a node.
pub(super) fn publish_for_0_9(node: &State) {
    if let Some(mesh) = node.context.mesh()
        && node.has_heard_0_9.load(Ordering::Relaxed)
        && node.summary().count > 0
    {
        mesh.publish_everything(node);
    }
}

/// Gives the members the records that they lack, before this node stops: it may be the only one that has them.
pub(super) async fn hand_over(node: &Arc<State>) {
    if let Some(mesh) = node.context.mesh() {
        mesh.hand_over(node.clone()).await;
    }
}
