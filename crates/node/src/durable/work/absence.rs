//! Raises an alert for a work group whose jobs wait while it has no worker at any node.
//!
//! Each node watches the jobs that wait at itself, and asks the other nodes only while none of these jobs is worked on.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_config::endpoint::endpoint_of;
use bellwether_message::{NodeId, Severity, Timestamp};
use bellwether_problems::{Kind, Problem};
use bellwether_reporting::alerts::OpenAlert;
use serde_json::json;
use tokio::task::JoinSet;

use super::losses::Deletions;
use super::{GroupFigures, GroupName};
use crate::node::Node;

const KIND: Kind = Kind::WorkersAbsent;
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
    /// The nodes of its workers at the last check at which it had some.
    worked_at: Vec<NodeId>,
    /// Since when the group has had jobs and no worker.
    idle_since: Option<Duration>,
}

impl Watched {
    /// Records the nodes that have workers now. After a restart, only the `open` alert knows of earlier workers.
    fn on_workers(&mut self, nodes: Vec<NodeId>, open: Option<&OpenAlert>) {
        let named = open.and_then(|alert| serde_json::from_value(alert.context.get("worked_at")?.clone()).ok());
        self.had_worker |= open.is_some_and(|alert| alert.severity >= Severity::Error);
        if !nodes.is_empty() {
            self.worked_at = nodes;
        } else if self.worked_at.is_empty() {
            self.worked_at = named.unwrap_or_default();
        }
    }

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

/// Reports absent workers and deleted jobs, for as long as the node runs.
pub(crate) async fn report_problems(node: &Node) {
    let (mut watched, mut deletions) = (BTreeMap::new(), Deletions::new(node));
    let mut in_force = period(node);
    let mut ticks = node.reporting().interval(in_force);
    loop {
        ticks.tick().await;
        if in_force != period(node) {
            in_force = period(node);
            ticks = node.reporting().interval(in_force);
        }
        if node.integration().enabled() {
            let figures = node.group_figures();
            deletions.check(node, &figures);
            check(node, figures, &mut watched).await;
        }
    }
}

fn period(node: &Node) -> Duration {
    match node.reporting().absent_after() {
        Duration::ZERO => MAX_PERIOD,
        absent_after => (absent_after / CHECKS).clamp(MIN_PERIOD, MAX_PERIOD),
    }
}

async fn check(node: &Node, own: BTreeMap<GroupName, GroupFigures>, watched: &mut BTreeMap<GroupName, Watched>) {
    let (keeper, absent_after) = (node.reporting().keeper(), node.reporting().absent_after());
    watched.retain(|group, _| own.contains_key(group));
    let to_end = keeper.offered(KIND);
    // Together, since each may wait for a node that does not answer.
    let mut asking = JoinSet::new();
    for (group, figures) in own {
        let seen = watched.entry(group.clone()).or_default();
        let open = to_end.iter().find(|alert| alert.subject == group.as_str());
        seen.on_workers(node.groups_state().nodes_with_workers(&group, node.id()), open);
        let may_be_idle = seen.on_own_figures(&figures) || open.is_some();
        if !may_be_idle || absent_after.is_zero() || !needs_workers(node, &group) {
            seen.idle_since = None;
            continue;
        }
        let node = node.clone();
        asking.spawn(async move { (node.mesh_group_figures(&group).await, group) });
    }
    let (mut problems, mut without_workers) = (Vec::new(), BTreeMap::new());
    for (figures, group) in asking.join_all().await {
        let (Ok((figures, unanswered)), Some(seen)) = (figures, watched.get_mut(&group)) else {
            continue;
        };
        seen.had_worker |= figures.acknowledged > 0 || node.internals().has_had_worker(&group);
        if !is_worked_on(&figures) {
            without_workers.insert(group.to_string(), (figures.pending, unanswered));
        }
        if is_worked_on(&figures) || figures.pending == 0 {
            seen.idle_since = None;
        } else if node
            .uptime()
            .saturating_sub(*seen.idle_since.get_or_insert(node.uptime()))
            >= absent_after
        {
            problems.push(problem(&group, figures.pending, seen));
        }
    }
    keeper.report(KIND, problems, |alert| {
        let was_asked_about = to_end.iter().any(|offered| offered.subject == alert.subject);
        // The jobs may wait at the node that has raised the alert.
        let has_no_jobs =
            |(pending, unanswered): &(u64, Vec<NodeId>)| *pending == 0 && !unanswered.contains(&alert.reporter);
        was_asked_about && without_workers.get(&alert.subject).is_none_or(has_no_jobs)
    });
}

/// A paused group waits on purpose, and a webhook has alerts of its own.
fn needs_workers(node: &Node, group: &GroupName) -> bool {
    let paused_until = node.group(group).and_then(|settings| settings.paused_until);
    paused_until.is_none_or(|until| until <= Timestamp::now()) && endpoint_of(group.as_str()).is_none()
}

/// A group that was created before its workers are deployed calls nobody at night.
fn problem(group: &GroupName, pending: u64, seen: &Watched) -> Problem {
    Problem::new(
        KIND,
        group,
        format!("the work group {group} has no worker, and its jobs wait"),
    )
    .severity(if seen.had_worker {
        Severity::Error
    } else {
        Severity::Warning
    })
    .nodes(seen.worked_at.clone())
    .context(json!({"group": group, "pending": pending, "worked_at": seen.worked_at, "remedy": KIND.row().remedy}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restarted_node_learns_of_the_last_workers_from_its_alert() {
        let (group, node) = (GroupName::new("mail").unwrap(), NodeId::new("b").unwrap());
        let before = Watched {
            had_worker: true,
            worked_at: vec![node.clone()],
            ..Watched::default()
        };
        let Problem {
            subject,
            severity,
            context,
            ..
        } = problem(&group, 1, &before);
        let open = OpenAlert {
            subject,
            severity,
            reporter: node,
            is_of_this_epoch: false,
            observed: None,
            context,
        };
        let mut after = Watched::default();
        after.on_workers(Vec::new(), Some(&open));
        assert_eq!(problem(&group, 1, &after), problem(&group, 1, &before));
    }
}
