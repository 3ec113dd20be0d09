//! Publishes what each work group has done of this node's messages, as the metrics of a subscription.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;

use super::{GroupFigures, GroupName};
use crate::node::Node;

/// Takes the place of the store in the topic: `subscription_metrics:work_groups:GROUP`.
const STORE: &str = "work_groups";
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Reports once in each interval of the node's metrics. A group without jobs at this node is reported once more, with zeros.
pub(crate) async fn report_metrics(node: Node) {
    let mut before: BTreeMap<GroupName, (GroupFigures, bool)> = BTreeMap::new();
    let (mut ticks, mut reported_at) = (node.reporting().interval(CHECK_EVERY), node.uptime());
    loop {
        ticks.tick().await;
        let period = node.uptime().saturating_sub(reported_at);
        if node
            .reporting()
            .metrics_interval()
            .is_none_or(|interval| period < interval)
        {
            continue;
        }
        reported_at = node.uptime();
        let report = |(group, now): (GroupName, GroupFigures)| {
            let (then, was_active) = before.get(&group).cloned().unwrap_or_default();
            let done = now.acknowledged.saturating_sub(then.acknowledged);
            let (repeated, dead) = (
                now.redelivered.saturating_sub(then.redelivered),
                now.dead.saturating_sub(then.dead),
            );
            let is_active = done + repeated + dead + now.pending + now.unacknowledged > 0;
            if is_active || was_active {
                let metrics = json!({
                    "done": done, "repeated": repeated, "dead": dead, "pending": now.pending,
                    "unanswered": now.unacknowledged, "workers": now.workers, "period_ms": period.as_millis(),
                });
                node.reporting()
                    .report_subscription_metrics(STORE, group.as_str(), metrics);
            }
            (group, (now, is_active))
        };
        before = node.group_figures().into_iter().map(report).collect();
    }
}
