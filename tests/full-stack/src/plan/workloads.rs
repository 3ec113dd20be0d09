//! Draws the plans of runs with [workloads](crate::workloads): a few nodes, a short time, and mostly restarts.

use std::time::Duration;

use bellwether::Instance;

use super::{Limits, NodePlan, Plan, draw_usize};
use crate::fault::{draw_absent_home, draw_restarts};
use crate::net::Path;
use crate::rng::Rng;

/// Numbers of the nodes in each zone. The home of the streams is in the first zone.
const ZONES: [&[&[usize]]; 4] = [&[&[1], &[2]], &[&[1, 2], &[3]], &[&[1, 2], &[3, 4]], &[&[1], &[2, 3]]];
/// Time for which the nodes run before the workloads are set up.
const WARM_UP: Duration = Duration::from_secs(2);
/// Shortest time for which clients send requests.
const LOAD: Duration = Duration::from_secs(20);
/// After an outage of this length, the other nodes have removed the absent node from their view.
pub const LONG_OUTAGE: Duration = Duration::from_secs(320);

/// What the programs at the nodes of a run do.
#[derive(Debug, Clone)]
pub struct WorkloadPlan {
    /// The workloads.
    pub kinds: Vec<WorkloadKind>,
    /// Number of the node that is the home of all streams.
    pub home: usize,
    /// Number of copies of each stream.
    pub copies: usize,
    /// Numbers of the nodes that have workers.
    pub workers: Vec<usize>,
    /// Number of a node that a fault starts for the first time, before its network is there.
    pub newcomer: Option<usize>,
    /// Whether the program of the newcomer names its own node as the home of a new bucket.
    pub newcomer_is_named: bool,
    /// Longest time in milliseconds for which work on a disk waits for its thread.
    pub disk_delay_ms: u64,
    /// Whether all nodes are killed once all work is done. Otherwise they are stopped cleanly.
    pub ends_with_crash: bool,
    /// Kills that are power cuts, in thousandths. The others are crashes of the process.
    pub power_cuts: u64,
    /// Time for which the home is away in a fault of its own; zero without that fault.
    pub outage: Duration,
}

/// A kind of workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkloadKind {
    /// The keys of a bucket are set and read.
    Registers,
    /// A bucket is created if it is not there, and its lock is taken if it is free.
    Lock,
    /// A stream removes what is done, and some of its jobs fail.
    Queue,
    /// A work group of a stream, which is rewound.
    JobsOfStream,
    /// A work group of an instance on disk, which is rewound.
    JobsOnDisk,
    /// A work group of an instance in memory, whose jobs wait until the load has ended.
    JobsInMemory,
    /// A stream takes the messages of an instance on disk.
    CapturedFromDisk,
    /// A stream takes the messages of an instance in memory.
    CapturedFromMemory,
    /// A process runs its steps, or undoes them.
    Runs,
    /// Messages of an instance on disk are published later, or cancelled.
    Delayed,
    /// Messages of an instance in memory are published later for a work group, or cancelled.
    DelayedInMemory,
    /// Bursts on another topic turn over the backlog of the instance in memory, which is small.
    OtherTopics,
}

impl WorkloadKind {
    /// The kinds that are drawn together with the nodes.
    const ALL: [Self; 10] = [
        Self::Registers,
        Self::Lock,
        Self::Queue,
        Self::JobsOfStream,
        Self::JobsOnDisk,
        Self::JobsInMemory,
        Self::CapturedFromDisk,
        Self::CapturedFromMemory,
        Self::Runs,
        Self::Delayed,
    ];
}

impl Plan {
    /// Draws a plan in which workloads take the place of publishers and subscribers.
    pub(super) fn with_workloads(seed: u64) -> Self {
        let rng = &mut Rng::of(seed, "workloads");
        // Not all at once: what one workload keeps or wakes up could hide what another one loses.
        let mut kinds: Vec<_> = WorkloadKind::ALL.into_iter().filter(|_| rng.in_thousand(400)).collect();
        if kinds.is_empty() {
            kinds.push(*rng.pick(&WorkloadKind::ALL));
        }
        let mut zones: Vec<Vec<usize>> = match rng.in_thousand(500) {
            true => rng.pick(&ZONES).iter().map(|zone| zone.to_vec()).collect(),
            false => Vec::new(),
        };
        let established: Vec<usize> = match zones.is_empty() {
            true => (1..=*rng.pick(&[2, 3, 3])).collect(),
            false => (1..=zones.concat().len()).collect(),
        };
        let near = zones.first().unwrap_or(&established);
        let home = *rng.pick(near);
        let copies = usize::from(near.len() > 1 && rng.in_thousand(400));
        let workers = match zones.last() {
            Some(far) if rng.in_thousand(800) => far.clone(),
            _ if rng.in_thousand(500) => vec![*rng.pick(&established)],
            _ => established.clone(),
        };
        let newcomer = kinds.contains(&WorkloadKind::Lock).then_some(established.len() + 1);
        if let Some(zone) = zones.get_mut(usize::from(rng.in_thousand(500))) {
            zone.extend(newcomer);
        }
        let spools = &mut Rng::of(seed, "spools");
        kinds.extend(spools.in_thousand(400).then_some(WorkloadKind::DelayedInMemory));
        let small_backlog = spools.in_thousand(500).then(|| Limits {
            instance: Instance::Events,
            queue: None,
            backlog: Some(draw_usize(spools, 4, 32)),
        });
        kinds.extend(small_backlog.map(|_| WorkloadKind::OtherTopics));
        let outage = match spools.within(1, 10) {
            1 => LONG_OUTAGE,
            2 => Duration::from_secs(spools.within(20, 70)),
            _ => Duration::ZERO,
        };
        let absent_home = (!outage.is_zero()).then(|| draw_absent_home(spools, home, outage, LOAD));
        let node = |number: usize| NodePlan {
            number,
            starts_after: Duration::ZERO,
            seeds: established.iter().copied().filter(|seed| *seed != number).collect(),
            limits: Vec::from_iter(small_backlog),
            publishers: Vec::new(),
            subscriptions: Vec::new(),
        };
        Self {
            seed,
            nodes: established.iter().copied().chain(newcomer).map(node).collect(),
            zones,
            behind_nat: Vec::new(),
            blocked: Vec::new(),
            on_disk: None,
            copies: 0,
            gossip_interval: Duration::from_millis(rng.within(4, 20) * 50),
            drain_timeout: Duration::from_secs(rng.within(2, 6)),
            path: Path {
                delay_ms: rng.within(1, 15),
                jitter_ms: *rng.pick(&[0, 1, 10]),
                mtu: 1452,
            },
            warm_up: WARM_UP,
            load: LOAD,
            faults: [
                draw_restarts(rng, &established, home, newcomer, LOAD),
                Vec::from_iter(absent_home),
            ]
            .concat(),
            elections: Vec::new(),
            scene: None,
            outage: None,
            stream: None,
            workloads: Some(WorkloadPlan {
                kinds,
                home,
                copies,
                workers,
                newcomer,
                newcomer_is_named: rng.in_thousand(300),
                disk_delay_ms: *rng.pick(&[2, 10, 30]),
                ends_with_crash: rng.in_thousand(500),
                power_cuts: *spools.pick(&[0, 500, 500, 1_000]),
                outage,
            }),
        }
    }
}
