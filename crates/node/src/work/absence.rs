//! Raises an alert for a work group whose jobs wait while it has no worker at any node.
//!
//! Each node watches the jobs that wait at itself, and asks the other nodes only while none of these jobs is worked on.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_config::endpoint::endpoint_of;
use bellwether_message::{Severity, Timestamp};
use bellwether_reporting::alerts::{Followed, OwnAlert};
use serde_json::json;
use tokio::task::JoinSet;

use super::{GroupFigures, GroupName};
use crate::node::Node;

const ALERT: &str = "workers_absent";
/// Number of checks within the time for which workers may be away.
const CHECKS: u32 = 6;
/// Bounds of the time between two checks.
const MIN_PERIOD: Duration = Duration::from_millis(100);
const MAX_PERIOD: Duration = Duration::from_secs(10);

/// What this node has seen of a work group.
#[derive(Debug, Default)]
struct Watched {
    /// Number of answered jobs at the last check.
    answered: u64,
    /// Whether the group is known to have had a worker.
    had_worker: bool,
    /// Since when the group has had jobs and no worker.
    idle_since: Option<Duration>,
}

impl Watched {
    /// Records the figures of this node. Returns whether its jobs wait, and none was worked on since the last check.
    fn on_own_figures(&mut self, figures: &GroupFigures) -> bool {
        let answered = figures.acknowledged + figures.redelivered + figures.dead;
        let has_worked = std::mem::replace(&mut self.answered, answered) != answered || is_worked_on(figures);
        self.had_worker |= has_worked;
        !has_worked && figures.pending > 0
    }
}

fn is_worked_on(figures: &GroupFigures) -> bool {
    figures.workers > 0 || figures.unacknowledged > 0
}

pub(crate) async fn report_absent_workers(node: Node) {
    let (mut watched, mut raised) = (BTreeMap::<GroupName, Watched>::new(), Followed::new());
    let mut ticks = node.interval(period(&node));
    let mut in_force = period(&node);
    loop {
        ticks.tick().await;
        if in_force != period(&node) {
            in_force = period(&node);
            ticks = node.interval(in_force);
        }
        if node.integration().enabled() {
            check(&node, &mut watched, &mut raised).await;
        }
    }
}

fn period(node: &Node) -> Duration {
    match node.absent_after() {
        Duration::ZERO => MAX_PERIOD,
        absent_after => (absent_after / CHECKS).clamp(MIN_PERIOD, MAX_PERIOD),
    }
}

async fn check(node: &Node, watched: &mut BTreeMap<GroupName, Watched>, raised: &mut Followed) {
    let (own, absent_after) = (node.group_figures(), node.absent_after());
    watched.retain(|group, _| own.contains_key(group));
    let mut to_end: BTreeSet<String> = node.subjects_to_end(ALERT).into_iter().collect();
    to_end.extend(raised.keys().filter_map(|key| Some(key.split_once(':')?.1.to_owned())));
    // Together, since each may wait for a node that does not answer.
    let mut asking = JoinSet::new();
    for (group, figures) in own {
        let seen = watched.entry(group.clone()).or_default();
        let may_be_idle = seen.on_own_figures(&figures) || to_end.contains(group.as_str());
        if !may_be_idle || absent_after.is_zero() || !needs_workers(node, &group) {
            seen.idle_since = None;
            continue;
        }
        let node = node.clone();
        asking.spawn(async move { (node.mesh_group_figures(&group).await, group) });
    }
    for (figures, group) in asking.join_all().await {
        let (Ok((figures, _)), Some(seen)) = (figures, watched.get_mut(&group)) else {
            continue;
        };
        seen.had_worker |= figures.acknowledged > 0 || node.has_had_worker(&group);
        if is_worked_on(&figures) || figures.pending == 0 {
            seen.idle_since = None;
            continue;
        }
        to_end.remove(group.as_str());
        let since = *seen.idle_since.get_or_insert(node.uptime());
        if node.uptime().saturating_sub(since) >= absent_after {
            alert(group.as_str(), figures.pending, seen.had_worker).follow(node, true, raised, "");
        }
    }
    for group in to_end {
        let over = format!("no job of the work group {group} waits for a worker any more");
        alert(&group, 0, false).follow(node, false, raised, &over);
    }
}

/// A paused group waits on purpose, and a webhook has alerts of its own.
fn needs_workers(node: &Node, group: &GroupName) -> bool {
    let paused_until = node.group(group).and_then(|settings| settings.paused_until);
    paused_until.is_none_or(|until| until <= Timestamp::now()) && endpoint_of(group.as_str()).is_none()
}

/// A group that was created before its workers are deployed calls nobody at night.
fn alert(group: &str, pending: u64, had_worker: bool) -> OwnAlert {
    OwnAlert {
        alert_type: ALERT.to_owned(),
        subject: group.to_owned(),
        severity: if had_worker { Severity::Error } else { Severity::Warning },
        message: format!("the work group {group} has no worker, and its jobs wait"),
        context: json!({
            "group": group, "pending": pending,
            "remedy": "start a worker; if the work is no longer needed, delete the group",
        }),
    }
}
