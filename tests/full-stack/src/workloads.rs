//! Workloads: what programs do with buckets, queues, work groups, streams, processes and delayed messages, while their
//! nodes restart.
//!
//! Each workload checks its answers as they come, and in the end that nothing is missing that was accepted. Then all
//! nodes are restarted: everything must still be there, and no job may come again.

mod captured;
mod client;
mod copies;
mod delayed;
mod jobs;
mod lock;
mod other_topics;
mod queue;
mod reading;
mod registers;
mod runs;
mod sent;

use std::collections::BTreeSet;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bellwether::messages::Epoch;
use bellwether::work::{GroupName, Job};
use bellwether::{Instance, Node, NodeId};
use bellwether_lock::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::captured::Captured;
pub use self::client::Client;
pub use self::copies::Copies;
use self::delayed::Delayed;
use self::jobs::Jobs;
use self::lock::Lock;
use self::other_topics::OtherTopics;
use self::queue::Queue;
use self::registers::Registers;
use self::runs::Runs;
use crate::driver::{SPARE, VIEWS_WITHIN, run_fault};
use crate::fault::{Fault, FaultPlan};
use crate::plan::{LONG_OUTAGE, WorkloadKind, WorkloadPlan};
use crate::record::Record;
use crate::world::World;

/// The instance that all nodes keep on disk.
pub const ON_DISK: Instance = Instance::Audit;
/// Time in a sound mesh within which all that was accepted is done.
const DONE_WITHIN: Duration = Duration::from_secs(60);
/// Time within which a node has synced its work groups, with their progress. Nothing waits for that.
const SYNCED_WITHIN: Duration = Duration::from_secs(3);
/// Pause after an error, and between two looks at a condition.
const PAUSE: Duration = Duration::from_millis(500);
/// Time for the answer to a job. A job that is lost with its worker comes again after it.
const ACK_WAIT: Duration = Duration::from_secs(2);

/// The clients of a fleet pause this many times as long: it has more nodes, and runs for longer.
const FLEET_SLOWDOWN: u64 = 12;
/// The factor for the pauses of clients in a run with a [long outage](LONG_OUTAGE), so that its jobs are done in time.
const OUTAGE_SLOWDOWN: u64 = 6;

/// A future in a trait object.
type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What programs do with one feature, and what they may expect of it. All clients of a run share one value.
trait Workload: fmt::Debug + Send + Sync {
    /// Creates its streams and work groups, at the home of the streams.
    fn set_up<'a>(&'a self, home: &'a Node) -> Boxed<'a, Result<()>>;

    /// Sends one request. An error is a violation.
    fn act<'a>(&'a self, client: &'a mut Client) -> Boxed<'a, Result<()>>;

    /// Checks at a node that all is done. In the end, this must hold at every node.
    fn check<'a>(&'a self, node: &'a Node, record: &'a Record) -> Boxed<'a, Result<()>>;

    /// Its work groups.
    fn groups(&self) -> Vec<GroupName> {
        Vec::new()
    }

    /// Whether workers begin only after the load.
    fn lets_jobs_wait(&self) -> bool {
        false
    }

    /// Answers a job. An error is a violation.
    fn on_job(&self, _job: Job, _arrival: &Arrival) -> Result<()> {
        Ok(())
    }

    /// A node has ended without a clean stop.
    fn on_kill(&self, _node: &Node, _kill: Kill) {}

    /// Has work that is done handed out again.
    fn rewind(&self, _node: &Node) -> Result<()> {
        Ok(())
    }
}

/// How a node ends without a clean stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kill {
    /// Its process is killed. All that it has written stays.
    Crash,
    /// Its host loses power, and with that any part of what was not synced.
    PowerCut,
}

/// How a job has come to its worker.
#[derive(Debug)]
struct Arrival {
    group: GroupName,
    at: Instant,
    /// Whether the worker is at the home of the streams, so that the job was handed out at that same time.
    is_at_home: bool,
}

/// How far a run is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    SettingUp,
    Working,
    /// All work is done, and no job may come.
    Done,
}

/// The workloads of a run. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Workloads {
    plan: WorkloadPlan,
    all: Vec<(WorkloadKind, Arc<dyn Workload>)>,
    phase: watch::Sender<Phase>,
    /// The epochs that have ended without a clean stop.
    killed: Arc<Mutex<BTreeSet<(NodeId, Epoch)>>>,
    /// Factor for the pauses between the requests of a client.
    slowdown: u64,
}

impl Workloads {
    /// Creates the workloads of a plan.
    pub fn new(plan: WorkloadPlan) -> Self {
        Self::of(plan, false)
    }

    /// Creates workloads for up to `hosts` hosts that are replaced. All nodes have workers, and all streams default copies.
    pub fn of_fleet(kinds: &[WorkloadKind], hosts: usize) -> Self {
        let plan = WorkloadPlan {
            kinds: kinds.to_vec(),
            // No node has this number.
            home: 0,
            copies: 0,
            workers: (1..=hosts).collect(),
            newcomer: None,
            newcomer_is_named: false,
            disk_delay_ms: 0,
            ends_with_crash: false,
            power_cuts: 1_000,
            outage: Duration::ZERO,
        };
        Self::of(plan, true)
    }

    fn of(plan: WorkloadPlan, is_fleet: bool) -> Self {
        let (copies, of_lock) = match is_fleet {
            true => (Copies::Default, Copies::Default),
            false => (Copies::Chosen(plan.copies), Copies::Chosen(0)),
        };
        let slowdown = match is_fleet {
            true => FLEET_SLOWDOWN,
            false if plan.outage >= LONG_OUTAGE => OUTAGE_SLOWDOWN,
            false => 1,
        };
        let workload = |kind| -> Arc<dyn Workload> {
            match kind {
                WorkloadKind::Registers => Arc::new(Registers::new(copies)),
                WorkloadKind::Lock => Arc::new(Lock::new(&plan, of_lock)),
                WorkloadKind::Queue => Arc::new(Queue::new(copies, is_fleet)),
                WorkloadKind::JobsOfStream => Arc::new(Jobs::of_stream(copies)),
                WorkloadKind::JobsOnDisk => Arc::new(Jobs::of_instance(ON_DISK)),
                WorkloadKind::JobsInMemory => Arc::new(Jobs::of_instance(Instance::Events)),
                WorkloadKind::CapturedFromDisk => Arc::new(Captured::new(ON_DISK, copies)),
                WorkloadKind::CapturedFromMemory => Arc::new(Captured::new(Instance::Events, copies)),
                WorkloadKind::Runs => Arc::new(Runs::new(copies)),
                WorkloadKind::Delayed => Arc::new(Delayed::new(ON_DISK)),
                WorkloadKind::DelayedInMemory => Arc::new(Delayed::new(Instance::Events)),
                WorkloadKind::OtherTopics => Arc::new(OtherTopics),
            }
        };
        Self {
            all: plan.kinds.iter().map(|kind| (*kind, workload(*kind))).collect(),
            plan,
            phase: watch::Sender::new(Phase::SettingUp),
            killed: Arc::default(),
            slowdown,
        }
    }

    /// Sets all workloads up once the nodes have joined, and lets the clients begin.
    pub async fn set_up(&self, world: &World) {
        let nodes = world.running_nodes().await;
        match world.node(self.plan.home).await {
            Some((home, _)) => self.set_up_at(&home, &nodes, &world.record).await,
            None => world.record.violation("the home of the workloads is not running"),
        }
    }

    /// Sets all workloads up at `home` once the `nodes` have joined, and lets the clients begin.
    pub async fn set_up_at(&self, home: &Node, nodes: &[Node], record: &Record) {
        let setting_up = async {
            while !nodes.iter().all(|node| node.readiness().ready) {
                sleep(PAUSE).await;
            }
            for (_, workload) in &self.all {
                workload.set_up(home).await?;
            }
            let knows_all =
                |node: &Node| node.streams().list() == home.streams().list() && node.groups() == home.groups();
            while !nodes.iter().all(knows_all) {
                sleep(PAUSE).await;
            }
            sleep(SYNCED_WITHIN).await;
            Ok(())
        };
        if let Err(err) = in_time(setting_up).await {
            record.violation(format!("the workloads are not set up: {err:#}"));
        }
        self.phase.send_replace(Phase::Working);
    }

    /// Notes that a node has ended without a clean stop.
    pub fn on_kill(&self, node: &Node, kill: Kill) {
        self.killed.lock().insert((node.id().clone(), node.epoch()));
        self.all.iter().for_each(|(_, workload)| workload.on_kill(node, kill));
    }

    /// Checks all workloads after the load and the faults, after a rewind, and after a restart of all nodes.
    pub async fn finish(&self, world: &Arc<World>) {
        if let Err(err) = self.check_all(world).await {
            world.record.violation(format!("{err:#}"));
        }
    }

    async fn check_all(&self, world: &Arc<World>) -> Result<()> {
        self.settle(world).await.context("after the faults")?;
        if self.plan.outage >= LONG_OUTAGE {
            world.record.reached("home of the streams away for over five minutes");
        }
        let nodes = world.running_nodes().await;
        for (_, workload) in &self.all {
            workload.rewind(nodes.last().context("no node is running")?)?;
        }
        drop(nodes);
        self.settle(world).await.context("after a rewind")?;
        sleep(SYNCED_WITHIN).await;
        self.phase.send_replace(Phase::Done);
        let nodes = world.numbers();
        let restart = FaultPlan {
            after: Duration::ZERO,
            duration: Duration::ZERO,
            fault: match self.plan.ends_with_crash {
                true => Fault::Crash { nodes },
                false => Fault::Stop { nodes },
            },
        };
        run_fault(world, restart).await;
        sleep(VIEWS_WITHIN + SPARE).await;
        self.settle(world).await.context("after a restart of all nodes")
    }

    async fn settle(&self, world: &World) -> Result<()> {
        self.settle_at(&world.running_nodes().await, &world.record).await
    }

    /// Waits until all workloads are done, as each of the `nodes` sees it.
    ///
    /// # Errors
    /// What is still wrong with a workload after a minute.
    pub async fn settle_at(&self, nodes: &[Node], record: &Record) -> Result<()> {
        let deadline = Instant::now() + DONE_WITHIN;
        for (kind, workload) in &self.all {
            for node in nodes {
                while let Err(err) = in_time(check_done(&**workload, node, nodes, record)).await {
                    if Instant::now() >= deadline {
                        return Err(err.context(format!("{kind:?} at {}", node.id())));
                    }
                    sleep(PAUSE).await;
                }
            }
        }
        Ok(())
    }
}

async fn check_done(workload: &dyn Workload, node: &Node, running: &[Node], record: &Record) -> Result<()> {
    for group in workload.groups() {
        let (left, mut silent) = node.mesh_group_figures(&group).await?;
        silent.retain(|name| running.iter().any(|node| node.id() == name));
        ensure!(silent.is_empty(), "{silent:?} do not answer for `{group}`");
        ensure!(
            left.pending + left.unacknowledged == 0,
            "jobs of `{group}` are left: {left:?}"
        );
    }
    workload.check(node, record).await
}

async fn in_time(step: impl Future<Output = Result<()>>) -> Result<()> {
    timeout(DONE_WITHIN, step).await.context("there is no answer")?
}
