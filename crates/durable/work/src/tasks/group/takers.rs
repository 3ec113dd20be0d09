//! The nodes that take jobs of a group from this node.

use std::sync::Arc;

use bellwether_message::{NodeId, Source};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Group, State};
use crate::rules::demand::{Demand, Notice, OtherZones};
use crate::rules::dispatcher::{HandedOut, JobRef, Outcome};
use crate::rules::{Answer, Now};

/// The stream to a node that takes jobs.
#[derive(Debug)]
pub(super) struct TakerLink {
    source: Arc<Source>,
    is_in_other_zone: bool,
    /// Notified when there is something for the node. Its address also distinguishes this stream from others.
    signal: Arc<Notify>,
    is_signalled: bool,
    /// Whether it has workers at present.
    has_workers: bool,
    demand: Demand,
    /// Jobs that it has, and that were answered through another node. The flag is true if the work goes on.
    answered: Vec<(JobRef, bool)>,
}

/// What is sent to a node that takes jobs.
#[derive(Debug, Default)]
pub(crate) struct ToTaker {
    pub(crate) answered: Vec<(JobRef, bool)>,
    pub(crate) jobs: Vec<HandedOut>,
    /// Sent after the jobs.
    pub(crate) notice: Option<Notice>,
}

impl Group {
    /// A node has workers. `held` are the jobs that it has: all other jobs that it was sent have not arrived.
    pub(crate) fn on_join(&self, taker: &Arc<Source>, is_in_other_zone: bool, signal: &Arc<Notify>, held: &[JobRef]) {
        self.change(|state, now| {
            if let Some(link) = state.link(signal) {
                // The node has joined on this stream before, so no job sent to it was lost, and `held` need not be
                // compared. But if the node has created the group again, it has forgotten that there are jobs.
                link.has_workers = true;
                link.demand.notify_again();
                return;
            }
            state.dispatcher.on_held(taker, held, now);
            // An earlier stream of the same node may not have ended yet.
            state.takers.retain(|link| link.source != *taker);
            state.takers.push(TakerLink {
                source: taker.clone(),
                is_in_other_zone,
                signal: signal.clone(),
                is_signalled: false,
                has_workers: true,
                demand: Demand::default(),
                answered: Vec::new(),
            });
        });
    }

    /// The nodes whose workers take the jobs of this node, which is `own`.
    pub(crate) fn nodes_with_workers(&self, own: &NodeId) -> Vec<NodeId> {
        let state = self.lock();
        let others = state
            .takers
            .iter()
            .filter(|taker| taker.has_workers)
            .map(|taker| &taker.source.node);
        others.chain(state.pool.has_workers().then_some(own)).cloned().collect()
    }

    /// A node has no more workers. It still gets the jobs that it has asked for, or the notice that it gets none.
    pub(crate) fn on_leave(&self, signal: &Arc<Notify>) {
        if let Some(link) = self.lock().link(signal) {
            link.has_workers = false;
        }
    }

    /// The stream to a node is lost. If the node has ended, it was sent jobs until now that have to be handed back.
    pub(crate) fn on_gone(&self, signal: &Arc<Notify>) {
        self.lock().takers.retain(|link| !Arc::ptr_eq(&link.signal, signal));
        self.node.changes.send_replace(());
    }

    /// A node asks for jobs.
    pub(crate) fn on_take(&self, signal: &Arc<Notify>, jobs: usize) {
        if let Some(link) = self.lock().link(signal) {
            link.demand.ask(jobs);
        }
    }

    /// Hands out up to `max` of the jobs that a node has asked for. If there is nothing for it, its signal is notified
    /// when there is.
    pub(crate) fn hand_out_to(&self, signal: &Arc<Notify>, max: usize) -> ToTaker {
        self.change(|state, now| {
            let mut out = ToTaker::default();
            let is_open = state.other_zones == OtherZones::Open;
            let State { takers, dispatcher, .. } = state;
            if let Some(link) = takers.iter_mut().find(|link| Arc::ptr_eq(&link.signal, signal)) {
                link.is_signalled = false;
                out.answered = std::mem::take(&mut link.answered);
                if link.is_in_other_zone && !is_open {
                    out.notice = link.demand.decline();
                } else if link.demand.is_waiting() {
                    out.notice = link.demand.serve(dispatcher, &link.source, max, now, &mut out.jobs);
                }
            }
            out
        })
    }

    /// Handles the outcome that a node reports. Returns whether the job has waited for it.
    pub(crate) fn on_call(&self, from: &Source, job: JobRef, outcome: Outcome, is_repeated: bool) -> bool {
        self.change(|state, now| {
            state.release_elsewhere((from, self.node.own()), job, &outcome, now);
            state.dispatcher.on_call(job, outcome, is_repeated, now)
        })
    }

    /// Whether other nodes can still work, before this time, on messages that this node has of an instance in memory.
    pub(crate) fn is_draining(&self, until: Instant) -> bool {
        let has_workers = self.lock().takers.iter().any(|taker| taker.has_workers);
        self.is_in_memory() && has_workers && self.has_work_before(until)
    }

    /// Whether workers could work on messages of this node before this time.
    pub(crate) fn has_work_before(&self, until: Instant) -> bool {
        let until = until.saturating_duration_since(self.started);
        self.lock().dispatcher.has_work_before(until)
    }
}

impl State {
    /// Notifies the nodes that wait for jobs, if there are any.
    pub(super) fn signal_takers(&mut self, now: Now) {
        if self.takers.iter().any(|taker| taker.is_in_other_zone) {
            let is_near = |taker: &TakerLink| taker.has_workers && !taker.is_in_other_zone;
            let has_near_workers = self.pool.has_workers() || self.takers.iter().any(is_near);
            self.other_zones
                .update(has_near_workers, self.dispatcher.has_waiting(), now.elapsed);
        } else {
            self.other_zones = OtherZones::Closed;
        }
        if self.dispatcher.has_jobs() {
            for taker in &mut self.takers {
                let may_take = !taker.is_in_other_zone || self.other_zones == OtherZones::Open;
                if may_take && !taker.is_signalled && taker.demand.is_waiting() {
                    taker.is_signalled = true;
                    taker.signal.notify_one();
                }
            }
        }
    }

    /// A job is answered through the node `from`. If another one has it, the worker there can take the next job.
    pub(super) fn release_elsewhere(
        &mut self,
        (from, own): (&Source, &Source),
        job: JobRef,
        outcome: &Outcome,
        now: Now,
    ) {
        let holder = self.dispatcher.holder(job).filter(|holder| ***holder != *from);
        let Some(holder) = holder.cloned() else { return };
        if *holder == *own {
            self.release(&own.node, job, outcome, now);
        } else if let Some(link) = self.takers.iter_mut().find(|link| link.source == holder) {
            link.answered
                .push((job, *outcome == Outcome::Answered(Answer::Working)));
            link.signal.notify_one();
        }
    }

    /// The node that takes jobs on the stream with this signal.
    fn link(&mut self, signal: &Arc<Notify>) -> Option<&mut TakerLink> {
        self.takers.iter_mut().find(|link| Arc::ptr_eq(&link.signal, signal))
    }
}
