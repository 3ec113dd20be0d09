//! Raises alerts for work that is lost: with a node, or by retention.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_problems::{Kind, Problem};
use serde_json::json;

use super::{GroupFigures, GroupName};
use crate::durable::inventory::{Inventory, Item};
use crate::durable::kept::KeptKind;
use crate::node::Node;

/// Number of items that the alert names. The log names all.
const NAMED: usize = 8;
/// Deletions with shorter pauses are one loss. After a longer pause, they call a person again.
const ONE_LOSS_WITHIN: Duration = Duration::from_hours(1);

/// The deleted messages of each group.
#[derive(Debug)]
pub(super) struct Deletions(BTreeMap<GroupName, Deleted>);

#[derive(Debug, Default)]
struct Deleted {
    /// Their number at the last check.
    count: u64,
    /// Their number before the present loss.
    before_loss: u64,
    risen_at: Option<Duration>,
}

impl Deletions {
    /// The counts begin with the messages that a crash has lost, which have their own alert.
    pub(super) fn new(node: &Node) -> Self {
        let deleted = |count| Deleted {
            count,
            ..Deleted::default()
        };
        let lost = node.groups_state().lost_in_crash().iter();
        Self(lost.map(|(group, lost)| (group.clone(), deleted(*lost))).collect())
    }

    pub(super) fn check(&mut self, node: &Node, figures: &BTreeMap<GroupName, GroupFigures>) {
        self.0.retain(|group, _| figures.contains_key(group));
        let now = node.uptime();
        for (group, figures) in figures {
            let known = self.0.entry(group.clone()).or_default();
            let before = std::mem::replace(&mut known.count, figures.deleted);
            if figures.deleted <= before {
                continue;
            }
            let goes_on = known.risen_at.replace(now).is_some_and(|at| now < at + ONE_LOSS_WITHIN);
            known.before_loss = if goes_on { known.before_loss.min(before) } else { before };
            let deleted = figures.deleted - known.before_loss;
            let words = format!(
                "the work group {group} loses jobs: {} has deleted up to {deleted} that were not done",
                node.id()
            );
            let context = json!({"group": group, "deleted": deleted, "remedy": Kind::JobsDeleted.row().remedy});
            let problem = Problem::new(Kind::JobsDeleted, group, words).context(context);
            match goes_on {
                true => node.reporting().keeper().hold(problem),
                false => node.reporting().keeper().happened(problem),
            }
        }
    }
}

/// How work was lost with a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The node has started again after a crash.
    Crash,
    /// The node stops for good.
    Left,
    /// An operator has given the node up.
    Forgotten,
    /// The node is ephemeral, and has not come back.
    Vanished,
    /// A node with the same name has started with another data directory.
    NewDisk,
}

/// Reports the jobs that the previous epoch of this node has lost in a crash, and `further` work.
pub(crate) fn report_crash(node: &Node, further: Vec<Item>) {
    let jobs = node.groups_state().lost_in_crash().iter();
    let jobs = jobs.map(|(group, count)| Item::new(KeptKind::Jobs, group, *count));
    raise_work_lost(node, Loss::Crash, &node.inventory(jobs.chain(further).collect(), false));
}

/// Raises the alert, unless the inventory is empty.
pub(crate) fn raise_work_lost(node: &Node, loss: Loss, inventory: &Inventory) {
    if inventory.items.is_empty() {
        return;
    }
    // A stop logs all that it leaves behind.
    for item in inventory.items.iter().filter(|_| loss != Loss::Left) {
        tracing::error!(member = %inventory.node, lost = item.words(inventory.is_final), "work is lost with a node");
    }
    node.reporting().keeper().happened(work_lost(loss, inventory));
}

fn work_lost(loss: Loss, inventory: &Inventory) -> Problem {
    let Inventory {
        node, items, is_final, ..
    } = inventory;
    let what = match loss {
        Loss::Crash if items.iter().all(Item::is_of_group) => "has lost messages that waited in memory for work groups",
        Loss::Crash => "has lost messages that waited in memory",
        Loss::Left => "has left with work that no other node has",
        Loss::Forgotten => "is forgotten, and had work that no other node has",
        Loss::Vanished => "is gone, and had work that no other node has",
        Loss::NewDisk => "has started without its former data directory, which had work that no other node has",
    };
    let mut remedy = String::from(match loss {
        Loss::Crash => "publish them again; they were in memory because the node could not write its data directory",
        Loss::NewDisk => "publish them again",
        _ => "start the node again with its data directory and a seed, or publish them again",
    });
    let named = items.iter().take(NAMED).map(|item| match loss {
        Loss::Crash if item.is_of_group() => format!("{} ({})", item.name, item.count),
        _ => item.words(*is_final),
    });
    let mut message = format!("{node} {what}: {}", Vec::from_iter(named).join(", "));
    if items.len() > NAMED {
        message += " and others";
    }
    if !is_final {
        message += "; these numbers are the last that it noted, the exact ones are unknown";
    }
    let of_streams = Vec::from_iter(items.iter().filter(|item| item.is_of_stream));
    if let Some((first, others)) = of_streams.split_first() {
        let group = &first.name;
        let likewise = if others.is_empty() {
            ""
        } else {
            ", and likewise for the other groups"
        };
        let rewind = format!(
            "; for the dead letters, `bellwether groups rewind {group} earliest` hands out all that the stream still has \
             again{likewise}"
        );
        message += &rewind;
        remedy += &rewind;
    }
    let context = json!({
        "node": node,
        "groups": items.iter().filter(|item| item.kind == KeptKind::Jobs).count(),
        "messages": items.iter().fold(0, |sum: u64, item| sum.saturating_add(item.count)),
        "remedy": remedy,
    });
    let subject = match loss {
        Loss::Crash => format!("{node}:{}", inventory.epoch),
        _ => inventory.subject(),
    };
    Problem::new(Kind::WorkLost, subject, message).context(context)
}
