//! The tasks of the work groups of a node, and what a program asks of them.

mod disk;
mod done;
mod feed;
mod group;
mod groups;
mod interest;
mod letters;
mod origins;
mod own_work;
mod questions;
mod queue;
mod retention;
mod saved;
mod source;
mod takers;
mod task;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::{Asked, BoxFuture, NoAnswer};
use bellwether_message::{MessageId, NodeId, Place};
use tokio::time::{Instant, timeout, timeout_at};

use self::group::Group;
pub use self::groups::{Groups, Messages, Steps};
use self::origins::Request;
pub use self::own_work::OwnWork;
pub use self::worker::{Job, Worker};
use crate::rules::dispatcher::{JobRef, MessageOutcome};
use crate::rules::frame::Refusal;
use crate::rules::{Answer, AnswerError, GroupError, GroupFigures, GroupName, GroupSettings, JobId, JobTimes};

/// Target of log records: the module in which programs find work groups. Log filters name it.
const LOG_TARGET: &str = "bellwether::work";
/// Longest wait for the counters of other nodes. Nodes that exceed it are named as missing.
const METRICS_WITHIN: Duration = Duration::from_secs(1);
/// Longest wait for another node to hand out a dead letter again.
const SEND_AGAIN_WITHIN: Duration = Duration::from_secs(5);

impl Groups {
    /// The settings of a group, if there is one with this name.
    pub fn settings_of(&self, name: &GroupName) -> Option<GroupSettings> {
        self.complete(&self.get(name).ok()?.selection())
    }

    /// The state of the messages that this node has published, by group.
    pub fn figures(&self) -> BTreeMap<GroupName, GroupFigures> {
        let all = self.all().into_iter();
        all.map(|group| (group.name.clone(), group.metrics())).collect()
    }

    /// Whether a worker has connected to a group, at any node, since this node started the group.
    pub fn has_had_worker(&self, name: &GroupName) -> bool {
        self.get(name).is_ok_and(|group| group.lock().has_had_worker)
    }

    /// The nodes whose workers take the jobs of this node, which is `own`.
    pub fn nodes_with_workers(&self, name: &GroupName, own: &NodeId) -> Vec<NodeId> {
        self.get(name)
            .map(|group| group.nodes_with_workers(own))
            .unwrap_or_default()
    }

    /// How long the jobs have taken that this node has handed out, by group.
    pub fn job_times(&self) -> BTreeMap<GroupName, JobTimes> {
        let all = self.all().into_iter();
        all.map(|group| (group.name.clone(), group.lock().dispatcher.times().clone()))
            .collect()
    }

    /// The sum of the counters of all nodes that answer in time, and the names of the other nodes.
    ///
    /// # Errors
    /// [`GroupError::Unknown`].
    pub fn mesh_figures<'a>(
        &'a self,
        name: &'a GroupName,
    ) -> BoxFuture<'a, Result<(GroupFigures, Vec<NodeId>), GroupError>> {
        Box::pin(async move {
            let group = self.get(name)?;
            let (home, deadline) = (group.home(), Instant::now() + METRICS_WITHIN);
            let asked = self.ask_for_metrics(&group, home.as_ref(), deadline);
            let (mut sum, mut silent) = (GroupFigures::default(), Vec::new());
            if home.as_ref() != Some(&self.broker().source().node) {
                sum.add(&group.metrics());
            }
            // Only the home of the group's stream knows the progress. The other nodes report an empty progress.
            let mut progress = None;
            if let Some(home) = home {
                let figures = self.figures_at_home(&group, &home);
                match timeout_at(deadline, figures).await {
                    Ok(Some(figures)) => {
                        sum.add(&figures);
                        progress = figures.progress;
                    }
                    _ => silent.push(home),
                }
            }
            let (answers, missing) = asked.all().await;
            answers.values().for_each(|metrics| sum.add(metrics));
            silent.extend(missing.into_keys());
            sum.progress = progress;
            Ok((sum, silent))
        })
    }

    /// Asks the other members, except the `home` of the group's stream, for their counters.
    fn ask_for_metrics(&self, group: &Arc<Group>, home: Option<&NodeId>, deadline: Instant) -> Asked<GroupFigures> {
        let Some(origins) = self.origins() else {
            return Asked::default();
        };
        let others = origins.mesh.others().into_iter().filter(|node| Some(node) != home);
        let absent = origins.mesh.absent_members();
        origins.mesh.ask_each(others, |node| {
            // A request would wait for a node that restarts.
            let replied = (!absent.contains(&node)).then(|| group.ask(&node, Request::Metrics).reply());
            async move {
                match timeout_at(deadline, replied.ok_or(NoAnswer::NotLinked)?).await {
                    Ok(Some(Ok(Some(metrics)))) => Ok(metrics),
                    // A new group has not reached the node yet, which has nothing to count.
                    Ok(Some(Err(Refusal::UnknownGroup))) => Ok(GroupFigures::default()),
                    _ => Err(NoAnswer::Lost),
                }
            }
        })
    }

    /// Starts a worker of a group on this node.
    ///
    /// # Errors
    /// [`GroupError`]: there is no such group, or the node is stopping.
    pub fn work(&self, name: &GroupName) -> Result<Worker, GroupError> {
        Worker::new(self.get(name)?).ok_or(GroupError::Stopping)
    }

    /// Answers detached jobs. Returns the outcomes in the same order, once the origins of all jobs have the answers. With
    /// `confirms`, a job of a stream with elections is done only once a majority has that.
    pub async fn answer(
        &self,
        group: &GroupName,
        answers: impl IntoIterator<Item = (JobId, Answer)>,
        confirms: bool,
    ) -> Vec<Result<(), AnswerError>> {
        let Ok(group) = self.get(group) else {
            return answers.into_iter().map(|_| Err(AnswerError::UnknownGroup)).collect();
        };
        // Collect the answers before the group is locked: the caller's iterator may lock the group itself, for example
        // to detach a job.
        let answers: Vec<_> = answers.into_iter().collect();
        let mut done = Vec::new();
        if confirms && group.stream().is_some() {
            let all = answers.iter().enumerate();
            done.extend(
                all.filter_map(|(at, (job, answer))| (*answer == Answer::Done).then_some((at, job.message.seq))),
            );
        }
        let mut outcomes = Vec::with_capacity(answers.len());
        for answer in group.answer(answers) {
            outcomes.push(answer.outcome().await);
        }
        done.retain(|(at, _)| outcomes.get(*at) == Some(&Ok(())));
        let confirmed = group.confirm(done.iter().map(|(_, number)| *number).collect()).await;
        for (at, number) in done {
            if let Some(outcome) = outcomes.get_mut(at) {
                *outcome = confirmed.of(number);
            }
        }
        outcomes
    }

    /// Reports a detached job of a stream as done, with all earlier jobs. `confirms` is as for [`answer`](Self::answer).
    ///
    /// # Errors
    /// [`AnswerError`].
    pub async fn answer_through(&self, group: &GroupName, job: &JobId, confirms: bool) -> Result<(), AnswerError> {
        let (group, number) = (self.get(group).map_err(|_| AnswerError::UnknownGroup)?, job.message.seq);
        group.answer_through(job).outcome().await?;
        group
            .confirm(Vec::from_iter(confirms.then_some(number)))
            .await
            .of(number)
    }

    /// Whether a message of a group's stream needs no more work, as certainly as after a confirmed answer.
    pub async fn confirm_done(&self, name: &GroupName, number: u64) -> bool {
        let outcome = self.outcome(name, (number, number), Duration::ZERO).await;
        match (outcome, self.get(name)) {
            (Ok(MessageOutcome::Done | MessageOutcome::Dead), Ok(group)) => {
                group.confirm(vec![number]).await.of(number).is_ok()
            }
            _ => false,
        }
    }

    /// Gives no more jobs to the worker of this node that has `job`.
    pub fn end_worker_of(&self, group: &GroupName, job: &JobId) {
        if let Ok(group) = self.get(group) {
            let Some(origin) = group.origin_of(job) else { return };
            group.change(|state, _| state.pool.end_worker_of(&origin, job_ref(job)));
        }
    }

    /// Hands a dead letter out again. Ready once its origin does so.
    ///
    /// # Errors
    /// [`SendAgainError`].
    pub async fn send_dead_letter_again(&self, group: &GroupName, id: &MessageId) -> Result<(), SendAgainError> {
        let group = self.get(group);
        let group = group.map_err(|_| SendAgainError::UnknownGroup)?;
        let (epoch, seq) = (id.epoch, id.seq);
        let place = Place { epoch, seq };
        if id.instance != group.instance {
            return Err(SendAgainError::NotFound);
        }
        if id.node == self.broker().source().node {
            return group.send_dead_letter_again(place).await;
        }
        match timeout(
            SEND_AGAIN_WITHIN,
            group.ask(&id.node, Request::SendAgain(place)).reply(),
        )
        .await
        {
            Ok(Some(Ok(_))) => Ok(()),
            Ok(Some(Err(Refusal::UnknownGroup))) => Err(SendAgainError::UnknownGroup),
            Ok(Some(Err(Refusal::NotThere))) => Err(SendAgainError::NotFound),
            _ => Err(SendAgainError::Unreachable),
        }
    }
}

/// Why a dead letter was not handed out again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendAgainError {
    /// The group does not exist.
    #[error("there is no such work group")]
    UnknownGroup,
    /// The node that has published it cannot be reached.
    #[error("the node that has published the dead letter cannot be reached")]
    Unreachable,
    /// The message no longer exists, or is not a dead letter of this group.
    #[error("there is no such dead letter of this group: it may have been deleted by retention")]
    NotFound,
}

fn job_ref(job: &JobId) -> JobRef {
    JobRef {
        place: job.place(),
        delivery: job.delivery,
    }
}
