//! Draws the plans of runs with [elections](crate::elections): a stream and a bucket, each with three voters; and those
//! with a [scene](crate::scenes).

use std::time::Duration;

use bellwether::Instance;

use super::{NodePlan, Plan, StreamPlan, WorkloadKind, WorkloadPlan};
use crate::elections::Round;
use crate::rng::Rng;
use crate::scenes::Scene;

/// Number of rounds of faults in a run.
const ROUNDS: usize = 5;

impl Plan {
    /// Keeps the times and the network of the plan with workloads.
    pub(super) fn with_elections(seed: u64) -> Self {
        let rng = &mut Rng::of(seed, "elections");
        Self {
            nodes: idle_nodes(*rng.pick(&[3, 3, 4])),
            zones: Vec::new(),
            faults: Vec::new(),
            elections: (0..ROUNDS).map(|_| Round::draw(rng)).collect(),
            stream: Some(StreamPlan {
                instance: Instance::Metrics,
                copies: 2,
                moves: false,
                is_ordered: false,
                max_unacknowledged: None,
            }),
            workloads: Some(WorkloadPlan {
                kinds: vec![WorkloadKind::Registers],
                home: *rng.pick(&[1, 1, 2]),
                copies: 2,
                workers: Vec::new(),
                newcomer: None,
                newcomer_is_named: false,
                disk_delay_ms: *rng.pick(&[2, 10, 30]),
                ends_with_crash: rng.in_thousand(500),
                power_cuts: 1_000,
                outage: Duration::ZERO,
            }),
            ..Self::with_workloads(seed)
        }
    }

    /// Keeps the times and the network of the plan with elections.
    pub(super) fn with_scene(seed: u64) -> Self {
        let scene = Scene::ALL[(seed % Scene::ALL.len() as u64) as usize];
        Self {
            nodes: idle_nodes(scene.nodes()),
            elections: Vec::new(),
            scene: Some(scene),
            stream: None,
            workloads: None,
            ..Self::with_elections(seed)
        }
    }
}

/// Nodes without publishers and subscribers, which all know each other's addresses.
fn idle_nodes(count: usize) -> Vec<NodePlan> {
    let node = |number: usize| NodePlan {
        number,
        starts_after: Duration::ZERO,
        seeds: (1..=count).filter(|seed| *seed != number).collect(),
        limits: Vec::new(),
        publishers: Vec::new(),
        subscriptions: Vec::new(),
    };
    (1..=count).map(node).collect()
}
