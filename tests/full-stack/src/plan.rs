//! Plans: everything that a seed determines before its run begins.

mod carriers;
mod cuts;
mod elections;
mod workloads;

use std::time::Duration;

use bellwether::config::InstanceSettings;
use bellwether::{Instance, NodeId};

pub use self::workloads::{LONG_OUTAGE, WorkloadKind, WorkloadPlan};
use crate::elections::Round;
use crate::fault::{Fault, FaultPlan, REPLACEMENT};
use crate::net::{Condition, Path};
use crate::outage::Outage;
use crate::rng::Rng;
use crate::scenes::Scene;

/// Instance on which probes are published. Its limits are never reduced.
pub const PROBES: Instance = Instance::Health;
/// Topic of the probes.
pub const PROBE_TOPIC: &str = "probe";
/// The first of the seeds whose nodes are all in zones.
pub const FIRST_WITH_ZONES: u64 = 1_000_000;
/// The first seed with [workloads](crate::workloads).
pub const FIRST_WITH_WORKLOADS: u64 = 2_000_000;
/// The first seed with [elections](crate::elections).
pub const FIRST_WITH_ELECTIONS: u64 = 3_000_000;
/// The first seed with a [scene](crate::scenes).
pub const FIRST_WITH_SCENES: u64 = 4_000_000;
/// The first seed with blocked links and carriers. All later seeds have them, too.
pub const FIRST_WITH_CARRIERS: u64 = 5_000_000;
/// In one of this many seeds with zones, a zone is behind NAT.
const NAT_EVERY: u64 = 4;
/// Sizes of their zones.
const ZONES: [&[usize]; 4] = [&[4, 4, 4], &[4, 4, 4], &[3, 3], &[1, 2, 3]];
/// Seeds without any fault, in thousandths.
const CALM_SEEDS: u64 = 100;
/// Seeds with a node that is cut off until the others remove it from their view, in thousandths.
const FORGETTING_SEEDS: u64 = 20;
/// Seeds with an outage at the end, of those with other faults, in thousandths.
const OUTAGE_SEEDS: u64 = 500;
/// Words for the first, second and third level of topics.
const LEVELS: [&[&str]; 3] = [&["orders", "jobs"], &["eu", "us"], &["new", "done"]];
/// Patterns of subscriptions.
const PATTERNS: [&str; 9] = [
    "*",
    "orders:*",
    "jobs:*",
    "orders:+:new",
    "+:eu:*",
    "*:us:done",
    "orders:eu:new",
    "jobs:us:done",
    "jobs:eu:new",
];

/// The plan of one seed.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// The nodes, numbered from 1.
    pub nodes: Vec<NodePlan>,
    /// The numbers of the nodes in each zone; empty if they have none.
    pub zones: Vec<Vec<usize>>,
    /// The numbers of the nodes that can only dial out: none, or those of the last zone.
    pub behind_nat: Vec<usize>,
    /// The paths on which UDP never passes. If there are any, some nodes [carry](Self::carriers).
    pub blocked: Vec<Condition>,
    /// The instance that all nodes keep on disk, if any.
    pub on_disk: Option<Instance>,
    /// Number of other nodes that keep a copy of it.
    pub copies: usize,
    /// How often nodes gossip.
    pub gossip_interval: Duration,
    /// How long a clean stop may wait for peers.
    pub drain_timeout: Duration,
    /// The network while no fault is active.
    pub path: Path,
    /// How long nodes run before faults begin.
    pub warm_up: Duration,
    /// Shortest time for which the load lasts, from the end of the warm-up. Faults that last longer extend it.
    pub load: Duration,
    /// The faults. Without any, the run must be perfect.
    pub faults: Vec<FaultPlan>,
    /// The faults of voters. If there are any, all nodes may vote.
    pub elections: Vec<Round>,
    /// Faults of voters in an exact order. With these, too, all nodes may vote.
    pub scene: Option<Scene>,
    /// What fails after all other faults are over.
    pub outage: Option<Outage>,
    /// A stream with a home, if there is one.
    pub stream: Option<StreamPlan>,
    /// What programs do in place of publishers and subscribers, if anything.
    pub workloads: Option<WorkloadPlan>,
}

/// The plan of a stream.
#[derive(Debug, Clone, Copy)]
pub struct StreamPlan {
    /// Its instance, which nothing else uses.
    pub instance: Instance,
    /// Number of its copies.
    pub copies: usize,
    /// Whether clients move it from node to node.
    pub moves: bool,
    /// Whether its work group keeps the order of each topic.
    pub is_ordered: bool,
    /// The `max_unacknowledged` of its work group; `None` for the default.
    pub max_unacknowledged: Option<u32>,
}

/// The plan of one node, over all its epochs.
#[derive(Debug, Clone)]
pub struct NodePlan {
    /// The node's number, from 1.
    pub number: usize,
    /// When the node starts for the first time.
    pub starts_after: Duration,
    /// Numbers of the nodes configured as its seeds.
    pub seeds: Vec<usize>,
    /// Limits that differ from the defaults.
    pub limits: Vec<Limits>,
    /// The node's publishers.
    pub publishers: Vec<PublisherPlan>,
    /// The node's subscriptions.
    pub subscriptions: Vec<SubscriptionPlan>,
}

/// Limits of one instance.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The instance.
    pub instance: Instance,
    /// Buffer of one subscription, in messages; `None` for the default.
    pub queue: Option<usize>,
    /// Backlog in messages; `None` for the default.
    pub backlog: Option<usize>,
}

impl Limits {
    /// Applies the limits to the settings of the instance.
    pub fn apply(&self, settings: &mut InstanceSettings) {
        if let Some(queue) = self.queue {
            settings.queue_messages = queue;
        }
        if let Some(backlog) = self.backlog {
            settings.backlog_messages = backlog;
        }
    }
}

/// A publisher.
#[derive(Debug, Clone)]
pub struct PublisherPlan {
    /// The instance.
    pub instance: Instance,
    /// Topics; one is drawn for each message.
    pub topics: Vec<String>,
    /// Time between two bursts.
    pub every: Duration,
    /// Messages per burst.
    pub burst: u64,
    /// Payload size in bytes.
    pub bytes: usize,
}

/// A subscription.
#[derive(Debug, Clone)]
pub struct SubscriptionPlan {
    /// The instance.
    pub instance: Instance,
    /// The patterns.
    pub patterns: Vec<String>,
    /// Time from the node's start to the subscription.
    pub after: Duration,
    /// Time spent on each message.
    pub per_message: Duration,
    /// How long the subscription is kept before it is replaced by a new one. `None`: until the node ends.
    pub duration: Option<Duration>,
}

impl Plan {
    /// Creates the plan of a seed.
    pub fn of(seed: u64) -> Self {
        match seed {
            ..FIRST_WITH_ZONES => Self::of_one_mesh(seed).with_busy_cut(),
            FIRST_WITH_ZONES..FIRST_WITH_WORKLOADS => Self::with_zones(seed).with_busy_cut(),
            FIRST_WITH_WORKLOADS..FIRST_WITH_ELECTIONS => Self::with_workloads(seed),
            FIRST_WITH_ELECTIONS..FIRST_WITH_SCENES => Self::with_elections(seed),
            FIRST_WITH_SCENES..FIRST_WITH_CARRIERS => Self::with_scene(seed),
            FIRST_WITH_CARRIERS.. => Self::with_carriers(seed),
        }
    }

    /// Whether its nodes may vote.
    pub fn has_votes(&self) -> bool {
        !self.elections.is_empty() || self.scene.is_some()
    }

    /// Keeps the times and the network of the plan for one mesh, and draws nodes in zones with faults of their relays.
    fn with_zones(seed: u64) -> Self {
        let rng = &mut Rng::of(seed, "zones");
        let base = Self::of_one_mesh(seed);
        let (is_calm, mut numbers) = (base.faults.is_empty(), 1..);
        let zones = rng
            .pick(&ZONES)
            .iter()
            .map(|size| numbers.by_ref().take(*size).collect());
        let zones: Vec<Vec<usize>> = zones.collect();
        let count = zones.iter().map(Vec::len).sum();
        let instances = draw_instances(rng);
        let nodes = (1..=count).map(|number| NodePlan::of(rng, number, count, &instances, is_calm));
        let nodes = nodes.collect();
        let faults = match is_calm {
            true => Vec::new(),
            false => crate::fault::draw_in_zones(rng, &zones, base.load),
        };
        let has_outage = !is_calm && rng.in_thousand(OUTAGE_SEEDS);
        let outage = has_outage.then(|| Outage {
            fault: crate::fault::draw_between_zones(rng, &zones),
            ..Outage::draw(rng, count, &instances)
        });
        let smallest = zones.iter().map(Vec::len).min().unwrap_or(1);
        let stream = draw_stream((seed, rng), &instances, &faults, outage.as_ref()).map(|stream| StreamPlan {
            copies: stream.copies.min(smallest - 1),
            ..stream
        });
        Self {
            on_disk: draw_on_disk(rng, &instances, &faults),
            copies: 0,
            nodes,
            behind_nat: zones
                .last()
                .filter(|_| seed.is_multiple_of(NAT_EVERY))
                .cloned()
                .unwrap_or_default(),
            zones,
            faults,
            outage,
            stream,
            ..base
        }
    }

    fn of_one_mesh(seed: u64) -> Self {
        let rng = &mut Rng::of(seed, "plan");
        let is_calm = rng.in_thousand(CALM_SEEDS);
        let forgets = !is_calm && rng.in_thousand(FORGETTING_SEEDS);
        let count = match rng.within(1, 20) {
            _ if forgets => 3,
            1..=9 => 3,
            10..=14 => 4,
            15..=18 => 5,
            19 => 6,
            _ => 7,
        };
        let instances = draw_instances(rng);
        let nodes = (1..=count)
            .map(|number| NodePlan::of(rng, number, count, &instances, is_calm))
            .collect();
        let warm_up = Duration::from_millis(rng.within(4000, 7000));
        let load = Duration::from_secs(rng.within(30, 45));
        let mut faults = match (is_calm, forgets) {
            (true, _) => Vec::new(),
            (false, true) => vec![FaultPlan {
                after: Duration::from_secs(1),
                duration: Duration::from_secs(rng.within(310, 330)),
                fault: Fault::Partition { left: vec![1] },
            }],
            (false, false) => crate::fault::draw_all(rng, count, load),
        };
        let disks = &mut Rng::of(seed, "disks");
        let on_disk = draw_on_disk(disks, &instances, &faults);
        if on_disk.is_some() && !is_calm && disks.in_thousand(600) {
            faults.push(crate::fault::draw_full_disk(disks, count, load));
        }
        let copies = on_disk.map_or(0, |_| *disks.pick(&[0, 1, 1, 2]));
        // Lost messages are restored without a node that was cut off for five minutes, although it may have the only
        // copy.
        if copies > 0 && !is_calm && !forgets {
            let damages = &mut Rng::of(seed, "damages");
            faults.push(crate::fault::draw_damaged_disk(damages, count, load));
            faults.push(crate::fault::draw_lost_disk(disks, count));
        }
        let outages = &mut Rng::of(seed, "outage");
        let has_outage = !is_calm && !forgets && outages.in_thousand(OUTAGE_SEEDS);
        let outage = has_outage.then(|| Outage::draw(outages, count, &instances));
        let streams = &mut Rng::of(seed, "stream");
        let stream = draw_stream((seed, streams), &instances, &faults, outage.as_ref());
        if stream.is_some_and(|stream| stream.copies > 0) && !is_calm && !forgets {
            faults.extend((0..2).map(|_| crate::fault::draw_lost_home(streams, count)));
        }
        Self {
            seed,
            zones: Vec::new(),
            behind_nat: Vec::new(),
            blocked: Vec::new(),
            stream,
            workloads: None,
            elections: Vec::new(),
            scene: None,
            outage,
            nodes,
            on_disk,
            copies,
            gossip_interval: Duration::from_millis(rng.within(4, 20) * 50),
            drain_timeout: Duration::from_secs(rng.within(2, 10)),
            path: Path {
                delay_ms: rng.within(1, 15),
                jitter_ms: *rng.pick(&[0, 0, 1, 2, 10]),
                mtu: *rng.pick(&[1280, 1452, 1472, 6500, 9000]),
            },
            warm_up,
            load,
            faults,
        }
    }
}

impl Plan {
    /// The hosts on which a node ever runs, and so where others look for it.
    pub fn hosts_of(&self, node: usize) -> Vec<usize> {
        match self.faults.iter().any(|plan| plan.fault.moved() == Some(node)) {
            true => vec![node, node + REPLACEMENT],
            false => vec![node],
        }
    }
}

/// Draws an instance that is kept on disk.
fn draw_on_disk(rng: &mut Rng, instances: &[Instance], faults: &[FaultPlan]) -> Option<Instance> {
    // A node that moves to another host leaves its disk behind, at a time when there may be no copy yet.
    let keep_disks = faults.iter().all(|plan| plan.fault.moved().is_none());
    // Nodes with messages on disk publish on `security` by themselves, which the history does not contain.
    let is_possible = keep_disks && !instances.contains(&Instance::Security);
    (rng.in_thousand(500) && is_possible).then(|| *rng.pick(instances))
}

/// Draws a stream.
fn draw_stream(
    (seed, rng): (u64, &mut Rng),
    instances: &[Instance],
    faults: &[FaultPlan],
    outage: Option<&Outage>,
) -> Option<StreamPlan> {
    // No disk is lost while its copy may be behind.
    let keeps_disks = |plan: &FaultPlan| {
        let is_lost = matches!(plan.fault, Fault::LostDisk { .. } | Fault::DamagedDisk { .. });
        plan.fault.moved().is_none() && !is_lost
    };
    let is_possible = faults.iter().all(keeps_disks);
    let is_free = |instance: &Instance| {
        let is_used = instances.contains(instance) || [PROBES, Instance::System, Instance::Security].contains(instance);
        !is_used && outage.is_none_or(|outage| ![outage.asked, outage.subscribed].contains(instance))
    };
    let free: Vec<Instance> = Instance::ALL.into_iter().filter(is_free).collect();
    (is_possible && rng.in_thousand(500)).then(|| StreamPlan {
        instance: *rng.pick(&free),
        copies: *rng.pick(&[0, 1, 1, 2]),
        moves: rng.in_thousand(600),
        is_ordered: rng.in_thousand(500),
        max_unacknowledged: Rng::of(seed, "unacknowledged").in_thousand(500).then_some(2),
    })
}

/// Draws one to three instances, except `system` and that of the probes. Over many seeds this covers every lane.
fn draw_instances(rng: &mut Rng) -> Vec<Instance> {
    let all: Vec<Instance> = Instance::ALL
        .into_iter()
        .filter(|instance| *instance != PROBES)
        .collect();
    let count = rng.within(1, 3);
    // A node that stops publishes on `system` by itself, which the history does not contain. `lifecycle` has the same lane.
    let draw = |_| match *rng.pick(&all) {
        Instance::System => Instance::Lifecycle,
        other => other,
    };
    (0..count).map(draw).collect()
}

impl NodePlan {
    fn of(rng: &mut Rng, number: usize, count: usize, instances: &[Instance], is_calm: bool) -> Self {
        let limits = instances.iter().map(|instance| Limits {
            instance: *instance,
            queue: (!is_calm && rng.in_thousand(500)).then(|| draw_usize(rng, 1, 8)),
            backlog: (!is_calm && rng.in_thousand(500)).then(|| draw_usize(rng, 4, 32)),
        });
        let limits = limits.collect();
        let starts_after = match rng.within(1, 10) {
            1..=6 => 0,
            7..=9 => rng.within(1, 2000),
            _ => rng.within(2000, 9000),
        };
        Self {
            number,
            starts_after: Duration::from_millis(starts_after),
            seeds: draw_seeds(rng, number, count),
            limits,
            publishers: (0..rng.within(1, 2))
                .map(|_| PublisherPlan::of(rng, instances, is_calm))
                .collect(),
            subscriptions: (0..rng.within(1, 3))
                .map(|_| SubscriptionPlan::of(rng, instances, is_calm))
                .collect(),
        }
    }

    /// The node's id in the mesh.
    pub fn id(&self) -> NodeId {
        NodeId::new(&self.name()).expect("names of plans are valid")
    }

    /// The node's id as text.
    pub fn name(&self) -> String {
        name(self.number)
    }
}

/// Returns the id of a node by its number.
pub fn name(number: usize) -> String {
    format!("n{number}")
}

/// Returns the name of a zone by its place, from 0.
pub fn zone_name(place: usize) -> String {
    format!("z{}", place + 1)
}

fn draw_usize(rng: &mut Rng, low: u64, high: u64) -> usize {
    usize::try_from(rng.within(low, high)).unwrap_or(1)
}

/// Node 1 has the last node as its seed, or sometimes none. The others have node 1, and sometimes a second seed.
fn draw_seeds(rng: &mut Rng, number: usize, count: usize) -> Vec<usize> {
    if number == 1 {
        return if rng.in_thousand(300) { Vec::new() } else { vec![count] };
    }
    let second = draw_usize(rng, 1, count as u64);
    let mut seeds = vec![1];
    if second != number && second != 1 {
        seeds.push(second);
    }
    seeds
}

impl PublisherPlan {
    fn of(rng: &mut Rng, instances: &[Instance], is_calm: bool) -> Self {
        let topics = (0..rng.within(1, 3)).map(|_| LEVELS.map(|level| *rng.pick(level)).join(":"));
        let topics = topics.collect();
        let (every, burst) = match rng.within(1, 10) {
            1..=6 => (rng.within(40, 500), 1),
            7..=8 => (rng.within(300, 1500), rng.within(2, 8)),
            _ => (rng.within(4000, 9000), if is_calm { 6 } else { rng.within(20, 60) }),
        };
        Self {
            instance: *rng.pick(instances),
            topics,
            every: Duration::from_millis(every),
            burst,
            bytes: *rng.pick(&[16, 64, 300, 3000]),
        }
    }
}

impl SubscriptionPlan {
    fn of(rng: &mut Rng, instances: &[Instance], is_calm: bool) -> Self {
        let patterns = (0..rng.within(1, 2)).map(|_| (*rng.pick(&PATTERNS)).to_owned());
        let patterns = patterns.collect();
        let after = if rng.in_thousand(600) { 0 } else { rng.within(0, 15_000) };
        let per_message = if is_calm || rng.in_thousand(600) {
            0
        } else {
            rng.within(1, 800)
        };
        let duration = rng
            .in_thousand(300)
            .then(|| Duration::from_millis(rng.within(500, 15_000)));
        Self {
            instance: *rng.pick(instances),
            patterns,
            after: Duration::from_millis(after),
            per_message: Duration::from_millis(per_message),
            duration,
        }
    }
}
