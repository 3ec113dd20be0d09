//! Frames between a node with workers and an origin.

use std::collections::VecDeque;
use std::time::Duration;

use bellwether_work::rules::Now;
use bellwether_work::rules::calls::Calls;
use bellwether_work::rules::demand::{Demand, Notice};
use bellwether_work::rules::dispatcher::{HandedOut, JobRef, Outcome};

use super::node::Node;
use crate::random::Random;

/// Maximum number of jobs that are handed out at once.
const JOBS_AT_ONCE: usize = 3;

/// The stream from one node with workers to one origin.
#[derive(Default)]
pub(super) struct Stream {
    is_up: bool,
    /// The stream cannot be opened before.
    down_until: Duration,
    to_origin: VecDeque<ToOrigin>,
    to_taker: VecDeque<ToTaker>,
    demand: Demand,
    calls: Calls<(JobRef, Outcome)>,
}

enum ToOrigin {
    Join(Vec<JobRef>),
    Take(usize),
    Outcome(JobRef, Outcome, bool),
}

enum ToTaker {
    Jobs(Vec<HandedOut>),
    Notice(Notice),
    Reply,
}

impl Stream {
    /// Reports the outcome of a job to the origin.
    pub(super) fn call(&mut self, job: JobRef, outcome: Outcome) {
        self.calls.push((job, outcome)).expect("there are few calls");
    }

    /// Asks for jobs.
    pub(super) fn ask(&mut self, count: usize) {
        self.to_origin.push_back(ToOrigin::Take(count));
    }

    /// The link breaks. Frames on their way are lost.
    pub(super) fn close(&mut self, until: Duration) {
        let mut calls = std::mem::take(&mut self.calls);
        calls.on_closed();
        *self = Self {
            down_until: until.max(self.down_until),
            calls,
            ..Self::default()
        };
    }

    /// The nodes can reach each other again.
    pub(super) fn reopen(&mut self) {
        self.down_until = Duration::ZERO;
    }

    /// Delivers some of the frames on their way.
    pub(super) fn exchange(&mut self, taker: &mut Node, origin: &mut Node, now: Now, random: &mut Random) {
        if now.elapsed < self.down_until {
            return;
        }
        let from = &origin.source.node;
        let joins = !std::mem::replace(&mut self.is_up, true);
        let held = joins.then(|| taker.pool.held_of(from));
        while let Some(((job, outcome), is_repeated)) = self.calls.next_to_send() {
            let outcome = ToOrigin::Outcome(*job, outcome.clone(), is_repeated);
            self.to_origin.push_back(outcome);
        }
        self.to_origin.extend(held.map(ToOrigin::Join));
        for _ in 0..random.below(4) {
            match self.to_origin.pop_front() {
                Some(ToOrigin::Join(held)) => {
                    origin.dispatcher.on_held(&taker.source, &held, now);
                    self.demand = Demand::default();
                }
                Some(ToOrigin::Take(count)) => self.demand.ask(count),
                Some(ToOrigin::Outcome(job, outcome, is_repeated)) => {
                    origin.dispatcher.on_call(job, outcome, is_repeated, now);
                    self.to_taker.push_back(ToTaker::Reply);
                }
                None => {}
            }
        }
        if self.demand.is_waiting() {
            let mut jobs = Vec::new();
            let dispatcher = &mut origin.dispatcher;
            let notice = self
                .demand
                .serve(dispatcher, &taker.source, JOBS_AT_ONCE, now, &mut jobs);
            if !jobs.is_empty() {
                self.to_taker.push_back(ToTaker::Jobs(jobs));
            }
            self.to_taker.extend(notice.map(ToTaker::Notice));
        }
        for _ in 0..random.below(4) {
            let pool = &mut taker.pool;
            match self.to_taker.pop_front() {
                Some(ToTaker::Jobs(jobs)) => pool.on_jobs(from, jobs, origin.dispatcher.ack_wait(), now),
                Some(ToTaker::Notice(Notice::Ready)) => pool.on_ready(from),
                Some(ToTaker::Notice(Notice::Empty(credit))) => pool.on_empty(from, credit),
                Some(ToTaker::Reply) => drop(self.calls.on_reply()),
                None => {}
            }
        }
    }
}
