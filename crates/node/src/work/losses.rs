//! Raises alerts for the messages that work groups lose: with the previous epoch of this node, with its stop, or by retention.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_problems::{Kind, Problem};
use serde_json::{Value, json};

use super::{GroupFigures, GroupName};
use crate::node::Node;

/// Number of groups that the alert names. The log names all.
const NAMED: usize = 8;
/// Deletions with shorter pauses are one loss. After a longer pause, they call a person again.
const ONE_LOSS_WITHIN: Duration = Duration::from_hours(1);

/// The number of deleted messages of each group at the last check, and when that number has last risen.
#[derive(Debug)]
pub(super) struct Deletions(BTreeMap<GroupName, (u64, Option<Duration>)>);

impl Deletions {
    /// The counts begin with the messages that a crash has lost, which have their own alert.
    pub(super) fn new(node: &Node) -> Self {
        let lost = node.groups_state().lost_in_crash().iter();
        Self(lost.map(|(group, lost)| (group.clone(), (*lost, None))).collect())
    }

    pub(super) fn check(&mut self, node: &Node, figures: &BTreeMap<GroupName, GroupFigures>) {
        self.0.retain(|group, _| figures.contains_key(group));
        for (group, figures) in figures {
            let (before, risen_at) = self.0.entry(group.clone()).or_default();
            let (deleted, now) = (figures.deleted.saturating_sub(*before), node.uptime());
            *before = figures.deleted;
            if deleted == 0 {
                continue;
            }
            let words = format!(
                "the work group {group} loses jobs: {} has deleted up to {deleted} that were not done",
                node.id()
            );
            let context = json!({"group": group, "deleted": deleted, "remedy": Kind::JobsDeleted.row().remedy});
            let problem = Problem::new(Kind::JobsDeleted, group, words).context(context);
            match risen_at.replace(now).is_some_and(|at| now < at + ONE_LOSS_WITHIN) {
                true => node.keeper().hold(problem),
                false => node.keeper().happened(problem),
            }
        }
    }
}

pub(crate) fn report_losses(node: &Node) {
    let lost = node.groups_state().lost_in_crash();
    if lost.is_empty() {
        return;
    }
    let named: Vec<String> = lost
        .iter()
        .map(|(group, messages)| format!("{group} ({messages})"))
        .collect();
    let context = json!({
        "groups": lost.len(),
        "messages": lost.values().fold(0, |sum: u64, messages| sum.saturating_add(*messages)),
        "remedy": "publish them again; to prevent it, let the group work on a stream, or set `storage = \"disk\"` for its instance",
    });
    let what = "has lost messages that waited in memory for work groups";
    let note = "; these numbers are the last that it noted, the exact ones are unknown";
    raise_work_lost(node, (what, &named, note), context);
}

/// Raises the alert. Its text has the name of the node, `what` it has done, the first of the `items`, and a `note`.
pub(crate) fn raise_work_lost(node: &Node, (what, items, note): (&str, &[String], &str), context: Value) {
    let others = if items.len() > NAMED { " and others" } else { "" };
    let named = items.get(..NAMED).unwrap_or(items).join(", ");
    let message = format!("{} {what}: {named}{others}{note}", node.id());
    let subject = format!("{}:{}", node.id(), node.epoch());
    node.keeper()
        .happened(Problem::new(Kind::WorkLost, subject, message).context(context));
}
