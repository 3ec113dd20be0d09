//! Clients: the programs at one node, which send the requests of the workloads and work on their jobs.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bellwether::Node;
use bellwether::work::{GroupName, Job};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{Arrival, PAUSE, Phase, Workload, Workloads};
use crate::plan::WorkloadKind;
use crate::record::Record;
use crate::rng::Rng;

/// Shortest and longest pause between two requests of a client, in milliseconds.
const REQUEST_PAUSE_MS: (u64, u64) = (10, 600);
/// Longest time for which a worker has a job, in milliseconds.
const JOB_MS: u64 = 200;
/// Number of jobs that a worker has at once.
const CAPACITY: u32 = 8;

/// One program at a node, in one epoch.
#[derive(Debug)]
pub struct Client {
    pub(super) node: Node,
    pub(super) record: Record,
    pub(super) rng: Rng,
    /// Number of texts so far.
    texts: u64,
}

impl Workloads {
    /// Runs the clients and workers of the node with this number.
    pub async fn run_at(self, number: usize, mut client: Client, load: watch::Receiver<bool>) {
        // This has the sender.
        let _ = self.phase.subscribe().wait_for(|phase| *phase >= Phase::Working).await;
        let mut tasks = JoinSet::new();
        for (kind, workload) in &self.all {
            let sending = client
                .another()
                .send(*kind, workload.clone(), self.slowdown, load.clone());
            tasks.spawn(self.clone().until_killed(client.node.clone(), sending));
            for group in workload
                .groups()
                .into_iter()
                .filter(|_| self.plan.workers.contains(&number))
            {
                let worker = Worker {
                    client: client.another(),
                    workload: workload.clone(),
                    group,
                    is_at_home: number == self.plan.home,
                    phase: self.phase.subscribe(),
                };
                tasks.spawn(worker.run(load.clone()));
            }
        }
        while let Some(ended) = tasks.join_next().await {
            if let Err(err) = ended {
                client.record.violation(format!("a client has failed: {err}"));
            }
        }
    }

    /// Runs a client, and ends it at the kill of its node. Its task is aborted a few turns later. By then it could have got an
    /// answer from the rest of the old process, for a write that the disk of the next epoch lacks.
    async fn until_killed(self, node: Node, client: impl Future<Output = ()>) {
        let epoch = (node.id().clone(), node.epoch());
        let mut client = pin!(client);
        poll_fn(|context| {
            let is_killed = self.killed.lock().contains(&epoch);
            if is_killed {
                Poll::Ready(())
            } else {
                client.as_mut().poll(context)
            }
        })
        .await;
    }
}

impl Client {
    /// Creates a client of a node that has just started.
    pub fn new(node: Node, record: Record, rng: Rng) -> Self {
        Self {
            node,
            record,
            rng,
            texts: 0,
        }
    }

    /// Returns a payload that no other request of the workload has.
    pub(super) fn next_text(&mut self) -> String {
        self.texts += 1;
        format!("{}/{}/{}", self.node.id(), self.node.epoch(), self.texts)
    }

    fn another(&mut self) -> Self {
        Self::new(self.node.clone(), self.record.clone(), Rng::new(self.rng.next()))
    }

    /// Sends requests until the load ends.
    async fn send(
        mut self,
        kind: WorkloadKind,
        workload: Arc<dyn Workload>,
        slowdown: u64,
        load: watch::Receiver<bool>,
    ) {
        while *load.borrow() {
            if let Err(err) = workload.act(&mut self).await {
                self.record
                    .violation(format!("{kind:?} at {}: {err:#}", self.node.id()));
            }
            let (shortest, longest) = REQUEST_PAUSE_MS;
            sleep(Duration::from_millis(self.rng.within(shortest, longest) * slowdown)).await;
        }
    }
}

/// A worker of a work group. It stays for as long as its node runs, so no new worker makes up for a lost request for
/// jobs.
struct Worker {
    client: Client,
    workload: Arc<dyn Workload>,
    group: GroupName,
    is_at_home: bool,
    phase: watch::Receiver<Phase>,
}

impl Worker {
    async fn run(mut self, mut load: watch::Receiver<bool>) {
        if self.workload.lets_jobs_wait() {
            // The world has the sender.
            let _ = load.wait_for(|goes_on| !goes_on).await;
        }
        let mut jobs = JoinSet::new();
        loop {
            if let Ok(mut worker) = self.client.node.work(&self.group) {
                worker.set_capacity(CAPACITY);
                while let Some(job) = worker.next().await {
                    while jobs.try_join_next().is_some() {}
                    jobs.spawn(self.take(job));
                }
            }
            sleep(PAUSE).await;
        }
    }

    /// Returns the work on a job that has arrived just now.
    fn take(&mut self, job: Job) -> impl Future<Output = ()> + use<> {
        let (workload, record) = (self.workload.clone(), self.client.record.clone());
        let name = format!("job {} of `{}` at {}", job.id(), self.group, self.client.node.id());
        if *self.phase.borrow() == Phase::Done {
            record.violation(format!("{name} comes after a restart, although all was done"));
        }
        let arrival = Arrival {
            group: self.group.clone(),
            at: Instant::now(),
            is_at_home: self.is_at_home,
        };
        let takes = Duration::from_millis(self.client.rng.within(0, JOB_MS));
        async move {
            sleep(takes).await;
            if let Err(err) = workload.on_job(job, &arrival) {
                record.violation(format!("{name}: {err:#}"));
            }
        }
    }
}
