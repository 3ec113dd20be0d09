//! Work groups: each message is worked on by one worker in the mesh, and handed out again until that has answered.
//!
//! ```rust,no_run
//! use bellwether::work::{GroupName, GroupSettings};
//! use bellwether::{Instance, Node, Pattern};
//!
//! # async fn example(node: Node) -> Result<(), Box<dyn std::error::Error>> {
//! let billing = GroupName::new("billing")?;
//! node.set_group(&billing, GroupSettings::new(Instance::Events, [Pattern::new("orders:*")?]))?;
//! let mut worker = node.work(&billing)?;
//! while let Some(job) = worker.next().await {
//!     println!("{}: {} bytes", job.topic(), job.envelope().payload().len());
//!     job.done();
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A group can also work on a [stream](crate::durable::streams), whose home hands out the messages. Then `max_unacknowledged` and
//! `order_by` hold for the whole mesh.

mod absence;
mod losses;
mod metrics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bellwether_catalogue::spelling::patterns_of_names;
use bellwether_message::{Envelope, Instance, MessageId, NodeId, Place, Timestamp, Topic};
use bellwether_processes::Inboxes;
use bellwether_streams::{NodeStreams, StreamName};
use bellwether_work::Messages;
use bellwether_work::rules::Selection;

pub use bellwether_work::rules::definitions::MAX_GROUPS;
#[doc(inline)]
pub use bellwether_work::rules::dispatcher::{MAX_KNOWN_DEAD, MessageOutcome};
#[doc(inline)]
pub use bellwether_work::rules::{
    Answer, AnswerError, DEAD_LETTERS, GroupBegin, GroupBeginError, GroupError, GroupFigures, GroupName,
    GroupNameError, GroupSettings, JOB_BUCKETS_MS, JobId, JobIdError, JobTimes, MAX_ACK_WAIT, MAX_GROUP_NAME_BYTES,
    MAX_GROUP_PATTERNS, MAX_RETRY_DELAYS, MAX_UNACKNOWLEDGED, OrderKey, OrderKeyError, OutcomeError, SettingsError,
};
#[doc(hidden)]
pub use bellwether_work::rules::{DoneBefore, failed_deliveries};
#[doc(inline)]
pub use bellwether_work::{Job, SendAgainError, Worker};

pub(crate) use self::absence::report_problems;
pub(crate) use self::losses::{Loss, raise_work_lost, report_crash};
pub(crate) use self::metrics::report_metrics;
use crate::durable::streams::is_done_before;
use crate::internals::Internals;
use crate::messaging::Messaging;
use crate::messaging::selection::select;
use crate::node::Node;

/// # Work groups
impl Node {
    /// Creates a group, or changes its settings, except its instance. Returns whether it is new. Messages wait for the
    /// group from then on, also while it has no workers. They wait on the disk of the node that has published them.
    ///
    /// # Errors
    /// [`GroupError`]; nothing has changed.
    pub fn set_group(&self, name: &GroupName, settings: GroupSettings) -> Result<bool, GroupError> {
        self.groups_state().set(name, settings, None)
    }

    /// The groups of the mesh, with their settings.
    pub fn groups(&self) -> BTreeMap<GroupName, GroupSettings> {
        self.groups_state().settings()
    }

    /// The settings of a group, if there is one with this name.
    pub fn group(&self, name: &GroupName) -> Option<GroupSettings> {
        self.groups_state().settings_of(name)
    }

    /// Deletes a group with its state. Its workers end. Returns whether there was one.
    pub fn delete_group(&self, name: &GroupName) -> bool {
        self.groups_state().delete(name)
    }

    /// Hands out all messages from `begin` on again, including those that are done.
    ///
    /// # Errors
    /// [`GroupError`]; nothing has changed.
    pub fn rewind_group(&self, name: &GroupName, begin: GroupBegin) -> Result<(), GroupError> {
        self.groups_state().rewind(name, begin)
    }

    /// The state of the messages that this node has published, by group. The state of the mesh is the sum over its
    /// nodes, see [`mesh_group_figures`](Self::mesh_group_figures).
    pub fn group_figures(&self) -> BTreeMap<GroupName, GroupFigures> {
        self.groups_state().figures()
    }

    /// The sum of the counters of all nodes that answer within a second, and the names of those that do not. For a group
    /// of a stream, the messages that wait are counted exactly.
    ///
    /// # Errors
    /// [`GroupError::Unknown`].
    pub async fn mesh_group_figures(&self, name: &GroupName) -> Result<(GroupFigures, Vec<NodeId>), GroupError> {
        self.groups_state().mesh_figures(name).await
    }

    /// Waits for up to `within` until a group is done with the message of its stream that has this number. So a program
    /// that has appended it can read what the workers have made of it.
    ///
    /// # Errors
    /// [`OutcomeError`].
    pub async fn outcome(
        &self,
        name: &GroupName,
        number: u64,
        within: Duration,
    ) -> Result<MessageOutcome, OutcomeError> {
        self.groups_state().outcome(name, (number, number), within).await
    }

    /// Starts a worker of a group on this node.
    ///
    /// # Errors
    /// [`GroupError`]: there is no such group, or the node is stopping.
    pub fn work(&self, name: &GroupName) -> Result<Worker, GroupError> {
        self.groups_state().work(name)
    }

    /// Answers a job that was [detached](Job::detach), on any node. Ready once the job's origin has the answer. On a
    /// stream with elections, [`Answer::Done`] also waits until a majority has synced it.
    ///
    /// # Errors
    /// [`AnswerError`].
    pub async fn answer_job(&self, group: &GroupName, job: &JobId, answer: Answer) -> Result<(), AnswerError> {
        let mut outcomes = self.answer_jobs(group, [(job.clone(), answer)]).await;
        outcomes.pop().unwrap_or(Err(AnswerError::UnknownGroup))
    }

    /// Answers many jobs, which takes less time than [`answer_job`](Self::answer_job) for each. Returns the outcomes in
    /// the same order, once the origins of all jobs have the answers.
    pub async fn answer_jobs(
        &self,
        group: &GroupName,
        answers: impl IntoIterator<Item = (JobId, Answer)>,
    ) -> Vec<Result<(), AnswerError>> {
        self.groups_state().answer(group, answers, true).await
    }

    /// The dead letters of a group that the nodes keep beyond the backlogs of instances in memory: up to `last` of each
    /// node. The flag is false if a node has not answered in time.
    pub async fn kept_dead_letters(&self, group: &GroupName, last: usize) -> (Vec<Envelope>, bool) {
        self.groups_state().kept_dead_letters(group, last).await
    }

    /// Hands a dead letter out again, to the group that it comes from. Ready once its origin does so.
    ///
    /// # Errors
    /// [`SendAgainError`].
    pub async fn send_dead_letter_again(&self, group: &GroupName, id: &MessageId) -> Result<(), SendAgainError> {
        self.groups_state().send_dead_letter_again(group, id).await
    }
}

impl Internals<'_> {
    /// Whether a work group without a stream takes the messages on this topic.
    pub fn has_work_group(self, instance: Instance, topic: &Topic) -> bool {
        self.node.groups_state().takes(instance, topic.as_str())
    }

    /// The places of the newest dead letters of a group that were sent again, by the node that has published them. A node
    /// that has not answered is missing.
    pub async fn dead_letters_sent_again(self, group: &GroupName) -> BTreeMap<NodeId, BTreeSet<Place>> {
        self.node.groups_state().dead_letters_sent_again(group).await
    }

    /// Like [`set_group`](Node::set_group), for a group that the configurations of several nodes define. `changed_at`
    /// is when this node's was last changed: of all, the newest counts, in whatever order the nodes start.
    ///
    /// # Errors
    /// [`GroupError`]; nothing has changed.
    pub fn configure_group(
        self,
        name: &GroupName,
        settings: GroupSettings,
        changed_at: Timestamp,
    ) -> Result<bool, GroupError> {
        self.node.groups_state().set(name, settings, Some(changed_at))
    }

    /// The nodes that have created or rewound a group, and that have made the last change to its definition.
    pub fn group_authors(self, name: &GroupName) -> Option<(NodeId, NodeId)> {
        self.node.groups_state().authors(name)
    }

    /// Whether a worker has connected to a group, at any node, since this node started.
    pub fn has_had_worker(self, name: &GroupName) -> bool {
        self.node.groups_state().has_had_worker(name)
    }

    /// Waits a moment, in which the groups count the messages that were just published.
    pub async fn count_jobs(self) {
        self.node.groups_state().count_jobs().await;
    }

    /// Whether a group can work on messages of this node before this time, if it has workers.
    pub fn has_jobs_before(self, name: &GroupName, until: tokio::time::Instant) -> bool {
        self.node.groups_state().has_jobs_before(name, until)
    }

    /// How long the jobs have taken that this node has handed out, by group.
    pub fn job_times(self) -> BTreeMap<GroupName, JobTimes> {
        self.node.groups_state().job_times()
    }

    /// Waits for up to `within` until a group is done with all messages of its stream up to this number. If any of them is
    /// a dead letter, that is the outcome.
    ///
    /// # Errors
    /// [`OutcomeError`].
    pub async fn outcome_through(
        self,
        name: &GroupName,
        number: u64,
        within: Duration,
    ) -> Result<MessageOutcome, OutcomeError> {
        self.node.groups_state().outcome(name, (1, number), within).await
    }

    /// Whether a message of a group's stream needs no more work, as certainly as after a confirmed answer.
    pub async fn confirm_done(self, name: &GroupName, number: u64) -> bool {
        self.node.groups_state().confirm_done(name, number).await
    }

    /// Removes the messages that no group needs from a stream with the retention `interest`, at once.
    pub async fn remove_unneeded(self, stream: &StreamName) {
        self.node.groups_state().remove_unneeded(stream).await;
    }

    /// What a group has done with the messages of each member, or a member that does not answer.
    pub async fn group_done(self, name: &GroupName) -> Result<Vec<DoneBefore>, NodeId> {
        self.node.groups_state().done(name).await
    }

    /// Like [`answer_jobs`](Node::answer_jobs), but does not wait for the voters of a stream: after the loss of its home,
    /// the jobs may be handed out again.
    pub async fn answer_jobs_unconfirmed(
        self,
        group: &GroupName,
        answers: impl IntoIterator<Item = (JobId, Answer)>,
    ) -> Vec<Result<(), AnswerError>> {
        self.node.groups_state().answer(group, answers, false).await
    }

    /// Reports a job of a stream as done, with all before it that the group has handed out. They must be
    /// [detached](Job::detach). Ready once the home of the stream has the answer; with elections, a majority.
    ///
    /// # Errors
    /// [`AnswerError`].
    pub async fn answer_jobs_through(self, group: &GroupName, job: &JobId) -> Result<(), AnswerError> {
        self.node.groups_state().answer_through(group, job, true).await
    }

    /// Like [`answer_jobs_through`](Internals::answer_jobs_through), but does not wait for the voters of the stream.
    ///
    /// # Errors
    /// [`AnswerError`].
    pub async fn answer_jobs_through_unconfirmed(self, group: &GroupName, job: &JobId) -> Result<(), AnswerError> {
        self.node.groups_state().answer_through(group, job, false).await
    }

    /// Gives no more jobs to the worker of this node that has `job`. Call it before the last answer of a worker that is
    /// about to end. Otherwise the worker gets a further job, which counts as delivered although it is not worked on.
    pub fn end_worker_of(self, group: &GroupName, job: &JobId) {
        self.node.groups_state().end_worker_of(group, job);
    }
}

/// What groups need to know about the messages of a node with these streams.
pub(crate) fn messages(bus: &Messaging, streams: &Arc<NodeStreams>, inboxes: &Arc<Inboxes>) -> Messages {
    Messages {
        streams: streams.clone(),
        steps: inboxes.clone(),
        select: selection_of,
        spools: bus.spools.writer.clone(),
    }
}

/// The messages that a subscription with the patterns of a group receives. Pending messages are also checked when they
/// are counted, so an event that was published on two topics may be worked on twice.
fn selection_of(settings: &GroupSettings) -> Selection {
    if settings.stream_id.is_some() {
        let patterns = settings.patterns.iter();
        let named = patterns.flat_map(|pattern| patterns_of_names(settings.instance, pattern));
        let (selection, done) = (Selection::of_stream(named.collect()), settings.done_before.clone());
        return match done.is_empty() {
            true => selection,
            false => selection.by_content(move |message| !is_done_before(&done, message)),
        };
    }
    let (patterns, selection) = select(settings.instance, settings.patterns.iter().cloned(), None);
    let matching = Selection::new(&patterns);
    match selection {
        Some(selection) => matching.by_content(move |envelope| selection.selects(envelope)),
        None => matching,
    }
}
