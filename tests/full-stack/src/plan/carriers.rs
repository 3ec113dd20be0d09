//! Plans in which UDP is blocked on random paths for the whole run, and two nodes carry.

use super::Plan;
use crate::fault::{Fault, hosts_of};
use crate::net::{Condition, Impairment};
use crate::rng::Rng;

/// The nodes that carry. They are the seeds of all others.
const CARRIERS: [usize; 2] = [1, 2];
/// One of this number of seeds has elections.
const ELECTIONS_EVERY: u64 = 5;

impl Plan {
    /// The nodes that carry.
    pub fn carriers(&self) -> &'static [usize] {
        if self.blocked.is_empty() { &[] } else { &CARRIERS }
    }

    /// Like [`Fault::nodes`]. A fault of the second carrier may coincide with a fault of the first, and then affects all nodes.
    /// A fault of the first alone must affect no guest.
    pub fn affected_by(&self, fault: &Fault) -> Vec<usize> {
        let nodes = fault.nodes();
        match self.carriers().last() {
            Some(second) if nodes.contains(second) => Vec::new(),
            _ => nodes,
        }
    }

    pub(super) fn with_carriers(seed: u64) -> Self {
        let mut plan = match seed % ELECTIONS_EVERY == ELECTIONS_EVERY - 1 {
            true => Self::with_elections(seed),
            false => Self::of_one_mesh(seed).with_busy_cut(),
        };
        let (rng, count) = (&mut Rng::of(seed, "blocked"), plan.nodes.len());
        let share = *rng.pick(&[150, 400, 1000]);
        while plan.blocked.is_empty() {
            let paths = (1..=count).flat_map(|from| (1..=count).map(move |to| (from, to)));
            let blocked = paths.filter(|(from, to)| from != to && rng.in_thousand(share));
            plan.blocked.extend(
                blocked.map(|(from, to)| Condition::new(hosts_of(&[from]), hosts_of(&[to]), Impairment::NoUdp)),
            );
        }
        for node in &mut plan.nodes {
            node.seeds = CARRIERS.into_iter().filter(|seed| *seed != node.number).collect();
        }
        plan
    }
}
