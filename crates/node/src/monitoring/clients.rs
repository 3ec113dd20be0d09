//! The memory that a node gives its clients, and the alert about clients that do not fit.

use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::ClientMemory;
use bellwether_config::Config;
use bellwether_problems::own::DROPS_SHOWN_FOR;
use bellwether_problems::{Kind, Problem};
use bellwether_reporting::usable_memory;
use serde_json::json;

use crate::internals::Internals;
use crate::node::Node;

/// The default budget is this part of the memory that the node may use, up to [`MAX_DEFAULT_BYTES`].
const BUDGET_PARTS: u64 = 5;
const MAX_DEFAULT_BYTES: u64 = 200 << 20;
/// What a connection takes outside the budget: 20 KiB with TLS, and its output in the kernel.
const CONNECTION_BYTES: u64 = 36 * 1024;
/// The program and all backlogs, with default settings.
const OWN_BYTES: u64 = 320 << 20;

/// The size of the budget for clients, in bytes.
#[derive(Debug, Default)]
pub(super) struct Budget {
    /// Without this setting, the budget follows the memory that the node may use.
    configured: Option<u64>,
    applied: Option<u64>,
}

impl Budget {
    /// Returns the new size, if it has changed. `usable` is the memory that the node may use now.
    fn resize(&mut self, usable: Option<u64>) -> Option<u64> {
        let default = (usable.unwrap_or(u64::MAX) / BUDGET_PARTS).min(MAX_DEFAULT_BYTES);
        let bytes = Some(self.configured.unwrap_or(default));
        bytes.filter(|_| std::mem::replace(&mut self.applied, bytes) != bytes)
    }
}

impl Node {
    pub(crate) fn set_client_memory(&self, config: &Config) {
        self.monitoring().budget.lock().configured = config.client_memory_bytes;
        self.follow_usable_memory();
    }

    fn follow_usable_memory(&self) {
        let (usable, mut budget) = (usable_memory(), self.monitoring().budget.lock());
        if let Some(bytes) = budget.resize(usable) {
            self.internals().client_memory().set_limit(to_usize(bytes));
        }
    }
}

impl<'n> Internals<'n> {
    /// The budget for all that the node holds for its clients.
    pub fn client_memory(self) -> &'n Arc<ClientMemory> {
        self.node.broker().client_memory()
    }

    /// The number of connections for which the node has memory: what the budget and the node itself leave, but at least two
    /// fifths of all.
    pub fn max_connections(self) -> usize {
        let others = OWN_BYTES + self.client_memory().limit() as u64;
        let of_connections = |all: u64| all.saturating_sub(others).max(all / 5 * 2);
        usable_memory().map_or(usize::MAX, |all| to_usize(of_connections(all) / CONNECTION_BYTES))
    }
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// Follows the numbers of clients that were refused or closed, and of messages that were lost to the budget.
#[derive(Default)]
pub(super) struct Shortage {
    totals: [u64; 3],
    /// The totals before the present shortage.
    before: [u64; 3],
    grown_at: Duration,
}

impl Shortage {
    /// Call it about once a second. It also adapts the budget to a changed limit of memory.
    pub(super) fn check(&mut self, node: &Node) {
        node.follow_usable_memory();
        let (memory, own, now) = (node.internals().client_memory(), node.id(), node.uptime());
        let totals = [&memory.refused, &memory.closed, &memory.lost].map(|total| total.value());
        if std::mem::replace(&mut self.totals, totals) != totals {
            self.grown_at = now;
        }
        let is_quiet = now >= self.grown_at + DROPS_SHOWN_FOR;
        if is_quiet {
            self.before = totals;
        }
        let problem = (totals != self.before).then(|| {
            let deeds = [
                "refuses clients",
                "closes connections that do not read",
                "drops messages of stalled subscribers",
            ];
            let done = (0..deeds.len()).filter(|nth| totals[*nth] > self.before[*nth]);
            let words = Vec::from_iter(done.map(|nth| deeds[nth])).join(", and ");
            let words = format!("{own} has no room for all its clients: it {words}");
            Problem::new(Kind::ClientsLimited, own, words).context(json!({"node": own}))
        });
        node.reporting()
            .keeper()
            .report(Kind::ClientsLimited, problem, |_| is_quiet);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_follows_the_usable_memory_unless_it_is_configured() {
        let mut budget = Budget::default();
        let sizes = [Some(500), Some(500), Some(5_000), Some(50), None].map(|usable| budget.resize(usable));
        assert_eq!(sizes, [Some(100), None, Some(1_000), Some(10), Some(MAX_DEFAULT_BYTES)]);
        budget.configured = Some(7);
        assert_eq!([500, 5_000].map(|usable| budget.resize(Some(usable))), [Some(7), None]);
    }
}
