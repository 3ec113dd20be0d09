//! Plans: the parts of a run that its seed determines in advance: nodes, limits, load and faults.

use std::time::Duration;

use bellwether_broker::InstanceSettings;
use bellwether_message::Instance;

use crate::fault::Planned;
use crate::random::Random;
use crate::time::{MS, SECOND};

/// Maximum number of nodes. There is one more host, for a second node with the same id.
const MAX_NODES: u64 = 7;
/// Percentage of the runs with faults in which one more ends near a time limit.
const OUTAGE_PERCENT: u64 = 25;
/// Percentage of them in which a node restarts twice while it is cut off.
const RESTARTS_PERCENT: u64 = 20;
/// Instances that cover all three lanes.
const INSTANCES: [Instance; 6] = [
    Instance::Events,
    Instance::Alerts,
    Instance::Metrics,
    Instance::Security,
    Instance::Logging,
    Instance::System,
];

/// The plan of one seed. All times are in microseconds.
#[derive(Debug)]
pub(crate) struct Plan {
    /// Number of nodes.
    pub(crate) nodes: usize,
    /// Whether one fault lasts for more than five minutes.
    pub(crate) is_long: bool,
    /// Whether there are no faults and no small limits: nothing may be lost, down or reconnected.
    pub(crate) is_calm: bool,
    /// The instances in use.
    pub(crate) instances: Vec<Instance>,
    /// The instance that the nodes keep on disk, if any.
    pub(crate) on_disk: Option<Instance>,
    /// Number of other nodes that keep a copy of it.
    pub(crate) copies: usize,
    /// The settings of every node.
    pub(crate) settings: [InstanceSettings; Instance::COUNT],
    /// How often a node gossips.
    pub(crate) gossip_every: u64,
    /// Bytes in flight on one stream above which its writer waits.
    pub(crate) window: usize,
    /// Shortest and longest delay from one host to another.
    pub(crate) delay: (u64, u64),
    /// Mean time between two publishes of a node.
    pub(crate) publish_every: u64,
    /// Mean time between two changes of a node's subscriptions.
    pub(crate) churn_every: u64,
    /// Percentage of subscriptions that read slowly.
    pub(crate) slow_percent: u64,
    /// Whether nodes may change their interest faster than single changes can be sent.
    pub(crate) has_storms: bool,
    /// The hosts configured as seeds on every node.
    pub(crate) seeds: Vec<usize>,
    /// How long the load lasts.
    pub(crate) busy_for: u64,
    /// The faults.
    pub(crate) faults: Vec<Planned>,
    /// When the signing key is switched, and on which host. This is not a fault, so calm runs have it too.
    pub(crate) rotations: Vec<(u64, usize)>,
}

impl Plan {
    /// Draws a plan.
    pub(crate) fn draw(random: &mut Random) -> Self {
        let nodes = random.between(3, MAX_NODES) as usize;
        let is_calm = random.percent(10);
        let is_long = !is_calm && random.percent(2);
        let count = random.between(1, 3) as usize;
        let first = random.index(INSTANCES.len());
        let step = random.between(1, 5) as usize;
        let mut instances: Vec<Instance> = (0..count)
            .map(|nth| INSTANCES[(first + nth * step) % INSTANCES.len()])
            .collect();
        instances.sort_unstable();
        instances.dedup();
        let busy_for = random.between(6, 14) * SECOND;
        let mut faults = match is_calm {
            true => Vec::new(),
            false => Planned::draw_all(random, nodes, busy_for, is_long),
        };
        // With random numbers of their own, so that a plan without disks does not depend on them.
        let mut disks = Random::new(random.clone().next());
        let on_disk = disks.percent(25).then(|| disks.pick(&instances));
        if on_disk.is_some() && !is_calm {
            faults.extend(Planned::draw_on_disks(&mut disks, nodes, busy_for));
        }
        let copies = on_disk.map_or(0, |_| disks.pick(&[0, 0, 1, 2]));
        if copies > 0 && !is_calm {
            faults.extend(Planned::draw_lost_disk(&mut disks, nodes, busy_for));
        }
        let mut outages = Random::new(!random.clone().next());
        if !is_calm && outages.percent(OUTAGE_PERCENT) {
            faults.push(Planned::draw_near_limit(&mut outages, nodes, busy_for));
        }
        if !is_calm && outages.percent(RESTARTS_PERCENT) {
            faults.extend(Planned::draw_restarts_in_cut(&mut outages, nodes, busy_for));
        }
        faults.sort_by_key(|planned| planned.begins_at);
        let publishes = random.between(300, 800);
        let window = if is_calm {
            1 << 20
        } else {
            random.pick(&[300, 1500, 8 << 10, 64 << 10, 1 << 20])
        };
        Self {
            nodes,
            is_long,
            is_calm,
            instances,
            on_disk,
            copies,
            settings: settings(random, is_calm),
            gossip_every: if is_long {
                SECOND
            } else {
                random.pick(&[200 * MS, 200 * MS, 500 * MS])
            },
            window,
            delay: random.pick(&[(50, 500), (200, 3 * MS), (MS, 20 * MS), (10 * MS, 60 * MS)]),
            publish_every: (busy_for * nodes as u64 / publishes).max(1),
            churn_every: busy_for / random.between(2, 12),
            slow_percent: if is_calm { 0 } else { random.pick(&[0, 20, 50]) },
            has_storms: random.percent(2),
            seeds: match random.below(3) {
                _ if is_long => (0..nodes).collect(),
                0 => vec![0],
                1 => vec![0, 1],
                _ => (0..nodes).collect(),
            },
            busy_for,
            faults,
            rotations: (0..random.pick(&[0, 0, 2, 6, 20]))
                .map(|_| (random.between(SECOND, busy_for), random.index(nodes)))
                .collect(),
        }
    }

    /// When the last fault ends.
    pub(crate) fn calm_from(&self) -> u64 {
        self.faults.iter().map(|fault| fault.ends_at()).max().unwrap_or(0)
    }
}

fn settings(random: &mut Random, is_calm: bool) -> [InstanceSettings; Instance::COUNT] {
    let tiny_queue = !is_calm && random.percent(50);
    let tiny_backlog = !is_calm && random.percent(50);
    let short_backlog = !is_calm && random.percent(10);
    Instance::ALL.map(|instance| {
        let mut settings = InstanceSettings::default_for(instance);
        if tiny_queue {
            settings.queue_messages = random.between(1, 8) as usize;
        }
        if tiny_queue && random.percent(30) {
            settings.queue_bytes = random.between(100, 2000) as usize;
        }
        if tiny_backlog {
            settings.backlog_messages = random.between(4, 32) as usize;
        }
        if tiny_backlog && random.percent(30) {
            settings.backlog_bytes = random.between(300, 5000) as usize;
        }
        if short_backlog {
            settings.backlog_age = Duration::from_secs(2);
        }
        settings
    })
}
