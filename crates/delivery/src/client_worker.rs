//! A worker of a client: takes jobs of a work group, within the permissions and limits of the client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bellwether::audit::Change;
use bellwether::work::{GroupName, GroupSettings, Job, Worker};
use bellwether::{Instance, Node, Pattern, ReaderKind, SMALL_BYTES};
use bellwether_access::{Caller, Permit, Session};

use crate::group_access::{check_access, check_has_own_settings, refuse_part, unknown_group};
use crate::place::Place;
use crate::refusal::{Reason, Refusal};
use crate::users::refuse_user;

/// Maximum number of jobs that a worker of a client holds without an answer. Other workers get further jobs.
pub const MAX_CAPACITY: u32 = 1_000;

/// Takes jobs for a client, which answers them by their ids. Dropping it hands back the jobs that are not answered.
pub struct ClientWorker {
    node: Node,
    session: Arc<Session>,
    name: GroupName,
    settings: GroupSettings,
    worker: Worker,
    /// Jobs that were taken, and wait for the memory to send them.
    waiting: Vec<Job>,
    _permit: Permit,
}

impl ClientWorker {
    /// Starts to work on a group, with a capacity of one job. If there is no such group, it is created to work on
    /// `topics`, which needs the right to administer. `topics` are empty, or equal to the group's topics.
    ///
    /// # Errors
    /// [`Refusal`]
    pub fn open(
        node: &Node,
        session: &Arc<Session>,
        name: &GroupName,
        topics: &BTreeMap<Instance, Vec<Pattern>>,
    ) -> Result<Self, Refusal> {
        refuse_user(session.caller(), "work")?;
        let known = node.group(name);
        let settings = match known {
            None => create(node, session.caller(), name, topics)?,
            Some(settings) if topics.is_empty() || works_on(&settings, topics) => settings,
            Some(settings) => return Err(other_topics(name, &settings)),
        };
        check_access(node, session.caller(), name, &settings)?;
        let permit = session.permit_subscription()?;
        Ok(Self {
            node: node.clone(),
            session: session.clone(),
            name: name.clone(),
            settings,
            worker: node.work(name)?,
            waiting: Vec::new(),
            _permit: permit,
        })
    }

    /// Name of the group.
    pub fn group(&self) -> &GroupName {
        &self.name
    }

    /// Time for an answer in milliseconds. After that, a job is handed out again.
    pub fn ack_wait_ms(&self) -> u64 {
        self.settings.ack_wait.as_millis() as u64
    }

    /// Sets the maximum number of jobs that the client holds without an answer.
    pub fn set_capacity(&self, jobs: u32) {
        self.worker.set_capacity(jobs.min(MAX_CAPACITY));
    }

    /// The next job. Once the client has it, turn it into its id ([`Job::into_id`]), by which the client answers. Must
    /// not be called after an error: the group is deleted, the node stops, or the client may not receive the job.
    pub fn poll_job(&mut self, context: &mut Context<'_>) -> Poll<Result<Job, Refusal>> {
        let next = match self.waiting.pop() {
            None => ready!(self.worker.poll_next(context)),
            waiting => waiting,
        };
        let Some(job) = next else {
            return Poll::Ready(Err(self.ended()));
        };
        if Place::poll_room(job.envelope(), false, ReaderKind::Worker, context).is_pending() {
            self.waiting.push(job);
            return Poll::Pending;
        }
        let caller = self.session.caller();
        Poll::Ready(match caller.may_receive_as(job.envelope(), job.topic()) {
            true => Ok(job),
            // It is dropped, so this delivery counts: if no worker may receive the job, it becomes a dead letter.
            false => Err(self.refused()),
        })
    }

    /// Like [`poll_job`](Self::poll_job), for many jobs at once, see [`Worker::poll_many`].
    pub fn poll_jobs(
        &mut self,
        context: &mut Context<'_>,
        max: usize,
        max_bytes: usize,
    ) -> Poll<Result<Vec<Job>, Refusal>> {
        if self.waiting.is_empty() {
            let is_full = self.node.internals().client_memory().output.is_full();
            let max_bytes = if is_full { max_bytes.min(SMALL_BYTES) } else { max_bytes };
            self.waiting = ready!(self.worker.poll_many(context, max, max_bytes)).unwrap_or_default();
        }
        // Only the last can be large while the pool is full.
        let Some(last) = self.waiting.last() else {
            return Poll::Ready(Err(self.ended()));
        };
        ready!(Place::poll_room(last.envelope(), false, ReaderKind::Worker, context));
        let mut jobs = std::mem::take(&mut self.waiting);
        let caller = self.session.caller();
        let instance = self.settings.instance;
        let is_checked_each = Caller::depends_on_payload(instance) || caller.has_denials(instance);
        let mut allowed_topic = None;
        let allowed = jobs.iter().take_while(|job| {
            let topic = job.topic();
            if is_checked_each || allowed_topic != Some(topic) {
                allowed_topic = caller.may_receive_as(job.envelope(), topic).then_some(topic);
            }
            allowed_topic.is_some()
        });
        let allowed = allowed.count();
        // Other workers may get the refused job and the jobs after it. If jobs before it are allowed, only these are
        // returned, and the next call may return the error. Then the delivery of the refused job counts, as above.
        jobs.drain(allowed.max(1)..).for_each(Job::hand_back);
        if allowed == 0 && !jobs.is_empty() {
            return Poll::Ready(Err(self.refused()));
        }
        Poll::Ready(Ok(jobs))
    }

    /// Why there are no more jobs.
    fn ended(&self) -> Refusal {
        let err = self.node.work(&self.name).err().map(Refusal::from);
        err.unwrap_or_else(|| {
            let words = format!("the work group `{}` was deleted", self.name);
            Refusal::new(Reason::UnknownGroup, words)
        })
    }

    /// The refusal of a client that may not receive a job.
    fn refused(&self) -> Refusal {
        refuse_part(self.session.caller(), format_args!("in the work group `{}`", self.name))
    }

    /// Fails if the client may no longer work on the group.
    ///
    /// # Errors
    /// [`Refusal`]
    pub fn check_access(&self, caller: &Caller) -> Result<(), Refusal> {
        check_access(&self.node, caller, &self.name, &self.settings)
    }
}

impl Drop for ClientWorker {
    /// The client has not seen these jobs, so their deliveries do not count.
    fn drop(&mut self) {
        self.waiting.drain(..).for_each(Job::hand_back);
    }
}

/// Creates a group that works on `topics`, if the client may.
fn create(
    node: &Node,
    caller: &Caller,
    name: &GroupName,
    topics: &BTreeMap<Instance, Vec<Pattern>>,
) -> Result<GroupSettings, Refusal> {
    let Some((instance, patterns)) = topics.first_key_value() else {
        return Err(unknown_group(name));
    };
    if topics.len() > 1 {
        let words = "a work group works on one instance; use a group for each";
        return Err(Refusal::new(Reason::BadPattern, words));
    }
    caller.may_define()?;
    check_has_own_settings(name)?;
    let settings = GroupSettings::new(*instance, patterns.iter().cloned());
    // A worker that is refused must leave no group behind.
    check_access(node, caller, name, &settings)?;
    if node.set_group(name, settings.clone())? {
        let created = serde_json::json!(settings);
        node.internals().audit(
            caller.name(),
            Change::between("work_group", name.as_str(), &serde_json::Value::Null, &created),
        );
    }
    Ok(settings)
}

/// Whether the topics of a group are exactly these.
fn works_on(settings: &GroupSettings, topics: &BTreeMap<Instance, Vec<Pattern>>) -> bool {
    let patterns = topics.get(&settings.instance).filter(|_| topics.len() == 1);
    let given: BTreeSet<&Pattern> = patterns.into_iter().flatten().collect();
    given == settings.patterns.iter().collect()
}

fn other_topics(name: &GroupName, settings: &GroupSettings) -> Refusal {
    let patterns = settings
        .patterns
        .iter()
        .map(|pattern| format!("{}/{pattern}", settings.instance));
    let patterns = patterns.collect::<Vec<_>>().join(", ");
    let words = format!("the work group `{name}` works on {patterns}: name these topics or none, or change the group");
    Refusal::new(Reason::OtherGroup, words)
}
