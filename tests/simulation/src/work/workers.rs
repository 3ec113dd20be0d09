//! Workers: they take jobs, work on them for a while, and answer or fail.

use std::time::Duration;

use bellwether_history::Kind;
use bellwether_work::rules::Answer;
use bellwether_work::rules::dispatcher::{JobRef, Outcome};
use bellwether_work::rules::pool::Arrived;

use super::node::Work;
use super::{GROUP, World};

impl World {
    /// Lets a worker take a job, or answer the one that it has.
    pub(super) fn work(&mut self, index: usize, worker: usize) {
        let now = self.now();
        let node = &mut self.nodes[index];
        let Some(working) = node.workers[worker].work.take() else {
            if let Some(arrived) = node.next_job(worker, now) {
                self.begin(index, worker, &arrived);
            }
            return;
        };
        if working.until > self.now && !self.is_over {
            node.workers[worker].work = Some(working);
            return;
        }
        let outcome = match self.random.below(12) {
            0 | 1 if !self.is_over => Some(Outcome::Answered(Answer::Retry {
                after: Duration::ZERO,
                reason: String::new(),
            })),
            2 if !self.is_over => Some(Outcome::Dropped),
            3 if !self.is_over => Some(Outcome::Answered(Answer::GiveUp { reason: String::new() })),
            4 if self.is_forgetful && !self.is_over => None,
            _ => Some(Outcome::Answered(Answer::Done)),
        };
        self.end(index, working, outcome);
    }

    fn begin(&mut self, index: usize, worker: usize, arrived: &Arrived) {
        let (origin, job) = (&arrived.origin, arrived.job.job);
        let key = arrived.job.envelope.topic().split(':').nth(1);
        let begun = Kind::JobBegun {
            group: GROUP.into(),
            origin: origin.as_str().into(),
            origin_epoch: job.place.epoch.0,
            seq: job.place.seq,
            delivery: job.delivery,
            key: key.map(Into::into),
        };
        self.record(index, begun);
        // Some workers hang.
        let takes = match self.random.percent(4) {
            true => self.random.between(20_000, 60_000),
            false => self.random.below(3_000),
        };
        self.nodes[index].workers[worker].work = Some(Work {
            origin: self.node_with(origin),
            job,
            until: self.now + Duration::from_millis(takes),
        });
    }

    /// A worker ends its work on a job, with or without an answer.
    fn end(&mut self, index: usize, Work { origin, job, .. }: Work, outcome: Option<Outcome>) {
        let is_done = outcome == Some(Outcome::Answered(Answer::Done));
        let ended = Kind::JobEnded {
            group: GROUP.into(),
            origin: self.nodes[origin].source.node.as_str().into(),
            origin_epoch: job.place.epoch.0,
            seq: job.place.seq,
            delivery: job.delivery,
            is_done,
        };
        self.record(index, ended);
        let Some(outcome) = outcome else { return };
        let (origin_id, now) = (self.nodes[origin].source.node.clone(), self.now());
        let is_held = self.nodes[index].pool.release(&origin_id, job, now);
        if is_held || is_done {
            self.report(index, origin, job, outcome.clone());
        }
        // Clients may repeat their answer.
        if self.random.percent(10) {
            self.report(index, origin, job, outcome);
        }
    }

    /// Reports the outcome of a job to the origin.
    fn report(&mut self, index: usize, origin: usize, job: JobRef, outcome: Outcome) {
        let now = self.now();
        match self.streams.get_mut(&(index, origin)) {
            Some(stream) => stream.call(job, outcome),
            None => drop(self.nodes[index].dispatcher.on_outcome(job, outcome, now)),
        }
    }

    /// All workers of a node go, and others come.
    pub(super) fn change_workers(&mut self, index: usize) {
        for worker in std::mem::take(&mut self.nodes[index].workers) {
            if let Some(work) = worker.work {
                self.end(index, work, Some(Outcome::Dropped));
            }
            for (origin, job) in self.nodes[index].pool.remove_worker(worker.id) {
                let origin = self.node_with(&origin);
                self.report(index, origin, job, Outcome::Dropped);
            }
        }
        self.return_excess(index);
        self.nodes[index].add_workers();
    }

    /// Returns the jobs that workers can no longer hold.
    pub(super) fn return_excess(&mut self, index: usize) {
        for (origin, job) in self.nodes[index].pool.take_excess() {
            let origin = self.node_with(&origin);
            self.report(index, origin, job, Outcome::Unseen);
        }
    }
}
