//! The lines in the log about members.

use std::time::Duration;

use bellwether_protocol::member::{Member, MemberState, row_of};

use crate::log_budget::LogBudget;

/// Number of lines about troubles with members, and the time for which they must suffice.
const BUDGET: (u32, Duration) = (20, Duration::from_secs(30));

/// Logs each member that joins, restarts or leaves, and troubles with members within a budget.
#[derive(Debug)]
pub(super) struct MemberLog(LogBudget);

impl Default for MemberLog {
    fn default() -> Self {
        Self(LogBudget::new(BUDGET.0, BUDGET.1))
    }
}

impl MemberLog {
    /// Whether a line about a trouble with a member may be written.
    pub(super) fn allows(&self) -> bool {
        self.0.allows()
    }

    /// Says how many lines were left out, if that is due.
    pub(super) fn tick(&self) {
        if let Some(lines) = self.0.take_left_out() {
            tracing::warn!(
                lines,
                "further changes of members were not logged: `bellwether members` has their states"
            );
        }
    }

    /// Logs the differences between two views, which are sorted by node id.
    pub(super) fn on_changes(&self, before: &[Member], after: &[Member]) {
        // Most rows are unchanged, and a large mesh that starts has hundreds of changes.
        let same = before.iter().zip(after).take_while(|(old, new)| old == new).count();
        let (before, after) = (
            before.get(same..).unwrap_or_default(),
            after.get(same..).unwrap_or_default(),
        );
        let pairs = before.iter().rev().zip(after.iter().rev());
        let same = pairs.take_while(|(old, new)| old == new).count();
        let (before, after) = (
            before.split_at(before.len() - same).0,
            after.split_at(after.len() - same).0,
        );
        for member in after {
            let (node, epoch) = (&member.node, member.epoch);
            match row_of(before, node) {
                None => tracing::info!(member = %node, %epoch, address = %member.address, "member joined"),
                Some(known) if known.epoch != epoch => tracing::info!(member = %node, %epoch, "member restarted"),
                Some(known) if known.state != member.state => match (known.state, member.state) {
                    (_, MemberState::Down) if self.allows() => tracing::warn!(member = %node, %epoch, "member is down"),
                    (MemberState::Down, _) if self.allows() => tracing::info!(member = %node, %epoch, "member is back"),
                    (_, state) => tracing::debug!(member = %node, %epoch, ?state, "member's state changed"),
                },
                Some(_) => {}
            }
        }
        for member in before.iter().filter(|known| row_of(after, &known.node).is_none()) {
            if member.state != MemberState::Down || self.allows() {
                tracing::info!(member = %member.node, epoch = %member.epoch, "member left");
            }
        }
    }
}
