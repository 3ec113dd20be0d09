//! Processes, also known as sagas: an event starts a run, whose steps are done one after the other, or undone.
//!
//! A process keeps its runs in a stream of its name, its log, and runs at the home of that. Each step has a work group.
//! `rules` decide what a run does next; a runner for each process reads its events and writes its log. The package
//! `bellwether` exports what programs need as `bellwether::processes`.

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

mod inbox;
mod rules;
mod runner;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_mesh::{Lane, Mesh, NoAnswer, Subject, Supervisor};
use bellwether_message::copy::PROCESSES;
use bellwether_message::{Instance, NodeId, Topic};
use bellwether_work::Groups;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

pub use self::inbox::Inboxes;
use self::inbox::{Reply, Request};
use self::rules::log::{Logged, Position, all_topics, position_topic, run_topic};
pub use self::rules::log::{PROCESS_RUN, PROCESS_TOPIC};
use self::rules::run::Machine;
pub use self::rules::run::{Attempt, Continuation, Run, RunState, StepOutcome};
use self::rules::runs::followed;
pub use self::rules::runs::{MAX_START_BYTES, RunFigures};
use self::rules::settings::{Definition, Task};
pub use self::rules::settings::{
    MAX_OPEN_RUNS, MAX_PROCESS_NAME_BYTES, MAX_STEP_NAME_BYTES, MAX_STEPS, Period, ProcessBegin, ProcessSettings,
    SettingsError, Step, Undo,
};
use self::runner::Runner;
use bellwether_streams::{
    Keeps, NodeStreams, ReadStream, SetOptions, SetStreamError, StreamError, StreamId, StreamInfo, StreamName,
    StreamSettings,
};
use bellwether_work::rules::{GroupError, GroupName};

/// Maximum number of runs in one list.
pub const MAX_LISTED_RUNS: usize = 1_000;
/// Type of the alert about runs that wait for a person.
const STUCK_ALERT: &str = "process_stuck";
/// A request to the home of a process, with the id of its log.
const PROCESS: Subject<(StreamId, Request), Reply> = Subject::new("process", Lane::Urgent);
/// How long a request waits for a home that is away, and the pause before it is sent again.
const AWAY_WITHIN: Duration = Duration::from_secs(3);
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// Longest wait for a process that has a request: longer than an append waits for copies.
const REPLY_WITHIN: Duration = Duration::from_secs(8);
/// Shortest wait for a run that is not there: its event may have been appended just now.
const STARTED_WITHIN: Duration = Duration::from_secs(1);

/// The parts of a node with which its processes run.
#[derive(Debug)]
pub struct NodeParts {
    /// Has the name and the clock of the node.
    pub broker: Broker,
    /// `None` for a node that is alone.
    pub mesh: Option<Mesh>,
    /// Runs the tasks.
    pub supervisor: Supervisor,
    /// Has the events and the logs.
    pub home: Arc<NodeStreams>,
    /// Hand out the jobs.
    pub groups: Groups,
    /// The same inboxes that `groups` was started with.
    pub inboxes: Arc<Inboxes>,
}

impl NodeParts {
    fn id(&self) -> &NodeId {
        &self.broker.source().node
    }

    /// The processes of the mesh. Pass them to [`run`] to start the processes whose home is this node.
    pub fn into_processes(self) -> Processes {
        Processes(Arc::new(self))
    }
}

/// The processes of the mesh, as a node uses them. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Processes(Arc<NodeParts>);

/// A process and its definition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProcessInfo {
    /// Its log, which has its name, its home and its topics.
    pub log: StreamInfo,
    /// Rises with each change of the settings, from 1.
    pub version: u64,
    /// What new runs follow.
    pub settings: ProcessSettings,
}

impl ProcessInfo {
    fn of(log: StreamInfo) -> Option<Self> {
        let Definition { settings, version, .. } = definition_in(&log.name, &log.settings)?;
        Some(Self { log, version, settings })
    }

    /// The work groups that need workers.
    pub fn groups(&self) -> Vec<GroupName> {
        let tasks = self.settings.steps.iter().flat_map(Step::tasks);
        tasks.map(|task| task.group(&self.log.name)).collect()
    }
}

/// The definition in the settings of a log. A branch of a log has another name, and is no process.
fn definition_in(name: &StreamName, log: &StreamSettings) -> Option<Definition> {
    let json = log.process.as_deref().filter(|_| log.patterns == [all_topics(name)])?;
    let mut definition: Definition = serde_json::from_str(json).ok()?;
    definition.settings.copies = log.copies;
    Some(definition)
}

/// The stream with the events of the process whose log has these settings.
#[doc(hidden)]
pub fn source_of(log: &StreamSettings) -> Option<StreamName> {
    let definition: Definition = serde_json::from_str(log.process.as_deref()?).ok()?;
    Some(definition.settings.stream)
}

impl Processes {
    /// Creates a process at the home of its stream, or changes it. Runs that have begun keep their steps. Returns whether
    /// it is new.
    ///
    /// # Errors
    /// [`ProcessError`]; the request can be repeated.
    pub async fn set(&self, name: &StreamName, settings: ProcessSettings) -> Result<bool, ProcessError> {
        self.set_with(name, settings, Keeps::default()).await
    }

    /// Like [`set`](Self::set), but with [`Keeps::copies`], a process that exists keeps its copies: for a program that sets
    /// its processes at each start. A new one without copies then gets as many as its stream, if there are enough nodes.
    ///
    /// # Errors
    /// [`ProcessError`]; the request can be repeated.
    pub async fn set_with(
        &self,
        name: &StreamName,
        mut settings: ProcessSettings,
        keeps: Keeps,
    ) -> Result<bool, ProcessError> {
        settings.check(name)?;
        let streams = self.0.home.streams();
        let source = streams.find(&settings.stream).await?;
        let before = match streams.find(name).await {
            Ok(log) => Some(definition_in(name, &log.settings).ok_or(ProcessError::NameTaken { name: log.name })?),
            Err(StreamError::Unknown { .. }) => None,
            // The log of a new process has the home of its stream.
            Err(StreamError::NotJoined { .. }) if source.home == *self.0.id() => None,
            Err(err) => return Err(err.into()),
        };
        let inherits_copies = keeps.copies && before.is_none() && settings.copies == 0;
        if let Some(before) = before.as_ref().filter(|_| keeps.copies) {
            settings.copies = before.settings.copies;
        } else if inherits_copies {
            settings.copies = source.settings.copies;
        }
        let tasks = || (settings.steps.iter()).flat_map(|step| step.tasks().map(move |task| (task, step)));
        for (task, _) in tasks() {
            let group = task.group(name);
            if self.0.groups.settings_of(&group).is_some_and(|known| !known.is_step) {
                return Err(ProcessError::GroupTaken { group });
            }
        }
        let mut definition = self.next_definition(before, settings.clone()).await?;
        // Both sides of a partition ask the same node, so there are never two logs that start runs for one event.
        let mut options = SetOptions::default();
        (options.home, options.keeps) = (Some(source.home), keeps);
        let is_new = loop {
            let mut log = StreamSettings::new(source.settings.instance, [all_topics(name)]);
            (log.copies, log.process) = (
                definition.settings.copies,
                serde_json::to_string(&definition).ok().map(Into::into),
            );
            match streams.set_with(name, log, options.clone()).await {
                Err(SetStreamError::TooFewNodes { nodes, .. }) if inherits_copies => definition.settings.copies = nodes,
                set => break set?.is_new,
            }
        };
        for (task, step) in tasks() {
            self.set_group(name, &task, Some(step))?;
        }
        Ok(is_new)
    }

    async fn next_definition(
        &self,
        before: Option<Definition>,
        settings: ProcessSettings,
    ) -> Result<Definition, ProcessError> {
        if let Some(before) = before {
            if before.settings.stream != settings.stream {
                let stream = before.settings.stream;
                return Err(ProcessError::OtherStream { stream });
            }
            return Ok(Definition {
                version: before.version + u64::from(before.settings != settings),
                settings,
                ..before
            });
        }
        let name = settings.stream.clone();
        let figures = self.0.home.streams().figures(&name).await?;
        let source = self.0.home.directory().find_by_name(&name);
        Ok(Definition {
            source: source.ok_or(StreamError::Unknown { name })?.0,
            after: match settings.begin {
                ProcessBegin::Now => figures.last,
                ProcessBegin::Earliest => figures.first.saturating_sub(1),
            },
            version: 1,
            settings,
        })
    }

    /// Creates the work group of a task, or gives it what its step sets.
    fn set_group(&self, name: &StreamName, task: &Task, step: Option<&Step>) -> Result<(), GroupError> {
        let group = task.group(name);
        let mut settings = self.0.groups.settings_of(&group).unwrap_or_else(|| {
            // A deleted process of this name may have left it.
            self.0.groups.delete(&group);
            task.group_settings(name)
        });
        if let Some(step) = step {
            settings = step.tuned(settings);
        }
        self.0.groups.set(&group, settings, None).map(drop)
    }

    /// All processes of the mesh, by name.
    pub fn list(&self) -> Vec<ProcessInfo> {
        self.0
            .home
            .streams()
            .list()
            .into_iter()
            .filter_map(ProcessInfo::of)
            .collect()
    }

    /// A process, if this node knows it.
    pub fn get(&self, name: &StreamName) -> Option<ProcessInfo> {
        ProcessInfo::of(self.0.home.streams().get(name)?)
    }

    /// The process that a topic belongs to, if any. Only the process writes there.
    pub fn owner_of(&self, instance: Instance, topic: &str) -> Option<StreamName> {
        let (name, _) = topic.strip_prefix(PROCESSES)?.strip_prefix(':')?.split_once(':')?;
        let log = self.get(&StreamName::new(name).ok()?)?.log;
        (log.settings.instance == instance).then_some(log.name)
    }

    /// Finds a process. Asks other nodes if this node does not know it yet.
    ///
    /// # Errors
    /// [`ProcessError`]
    pub async fn find(&self, name: &StreamName) -> Result<ProcessInfo, ProcessError> {
        let found = match self.0.home.streams().find(name).await {
            Err(StreamError::Unknown { .. }) => None,
            found => ProcessInfo::of(found?),
        };
        found.ok_or_else(|| ProcessError::Unknown { name: name.clone() })
    }

    /// Deletes a process with its runs and work groups. Unless `is_forced`, only if all its runs have ended.
    ///
    /// # Errors
    /// [`ProcessError`]; the process is still there.
    pub async fn delete(&self, name: &StreamName, is_forced: bool) -> Result<(), ProcessError> {
        self.find(name).await?;
        if !is_forced
            && let Reply::Runs(open) = self.ask(name, Request::Close).await?
            && let Some(run) = open.first()
        {
            return Err(ProcessError::HasRuns { run: run.run });
        }
        let home = &self.0.home;
        home.delete_log(name).await?;
        home.host()
            .end_alert(STUCK_ALERT, name, &format!("the process {name} is deleted"));
        Ok(())
    }

    /// The state of a process.
    ///
    /// # Errors
    /// [`ProcessError`]
    pub async fn figures(&self, name: &StreamName) -> Result<RunFigures, ProcessError> {
        match self.ask(name, Request::Figures).await? {
            Reply::Figures(figures) => Ok(figures),
            _ => Err(ProcessError::UnknownOutcome),
        }
    }

    /// The state of the processes whose home is this node.
    pub fn kept_here(&self) -> Vec<(StreamName, RunFigures)> {
        let logs = self.0.home.directory().logs_of_processes().into_iter();
        let figures = logs.filter_map(|log| Some((log.name, self.0.inboxes.get(log.id)?.figures.lock().clone()?)));
        figures.collect()
    }

    /// The runs that have not ended, or those in one state, in the order of their numbers: up to `max` and
    /// [`MAX_LISTED_RUNS`], after the number `after`.
    ///
    /// # Errors
    /// [`ProcessError`]
    pub async fn runs(
        &self,
        name: &StreamName,
        state: Option<RunState>,
        after: u64,
        max: usize,
    ) -> Result<Vec<Run>, ProcessError> {
        let max = max.min(MAX_LISTED_RUNS);
        match self.ask(name, Request::Runs { state, after, max }).await? {
            Reply::Runs(runs) => Ok(runs),
            _ => Err(ProcessError::UnknownOutcome),
        }
    }

    /// A run, also one that has ended. Waits for up to `wait` until it has ended or is stuck.
    ///
    /// # Errors
    /// [`ProcessError`]
    pub async fn run(&self, name: &StreamName, run: u64, wait: Duration) -> Result<Run, ProcessError> {
        self.find(name).await?;
        let machine = self.read_run(name, run, Some(wait)).await?;
        machine
            .map(|machine| machine.run)
            .ok_or(ProcessError::UnknownRun { run })
    }

    /// The number of the run for the newest event on a topic that starts one.
    ///
    /// # Errors
    /// [`ProcessError`]
    pub async fn run_on(&self, name: &StreamName, topic: &Topic) -> Result<u64, ProcessError> {
        let ProcessSettings { stream, start, .. } = self.find(name).await?.settings;
        let position = self.position_in(name, &stream).await?;
        let (mut read, mut newest) = (ReadStream::new([topic.clone().into()]), None);
        loop {
            let page = self.0.home.streams().read(&stream, &read).await?;
            let found = page.messages.iter().rfind(|found| found.envelope.head().event == start);
            (newest, read.after) = (found.map(|found| found.number).or(newest), page.through);
            if page.is_end {
                break;
            }
        }
        let topic = topic.clone();
        let number = newest.ok_or(ProcessError::NoEvent { topic, start })?;
        Ok(position.map_or(number, |position| position.run_of(number)))
    }

    /// The last position in the log. If the stream has given its numbers again, waits until the process has noticed.
    async fn position_in(&self, name: &StreamName, stream: &StreamName) -> Result<Option<Position>, ProcessError> {
        let began = Instant::now();
        loop {
            let Some(position) = self.position(name).await? else {
                return Ok(None);
            };
            // No topic of a stream with events: only the position is checked.
            let mut read = ReadStream::new([position_topic(name).into()]).after(position.after);
            read.lineage = position.lineage;
            let is_right = match self.0.home.streams().read(stream, &read).await {
                Err(StreamError::OtherLineage { .. }) => false,
                page => page?.beyond_end().is_none(),
            };
            let source = self.0.home.directory().find_by_name(stream).map(|(id, _)| id);
            if is_right && source == Some(position.source) {
                return Ok(Some(position));
            }
            if began.elapsed() >= AWAY_WITHIN {
                let problem = format!("it has not read `{stream}` since that was created again or set back");
                return Err(ProcessError::Halted { problem });
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Continues a run that is stuck, or undoes one that is running. `by` names the person, for its history.
    ///
    /// # Errors
    /// [`ProcessError`]; nothing has changed, except with [`ProcessError::UnknownOutcome`].
    pub async fn continue_run(
        &self,
        name: &StreamName,
        run: u64,
        with: Continuation,
        by: &str,
    ) -> Result<(), ProcessError> {
        let by = bellwether_text::shortened(by, bellwether_message::MAX_ID_BYTES).to_owned();
        let why = match self.ask(name, Request::Continue { run, with, by }).await? {
            Reply::Continued => return Ok(()),
            Reply::WrongState(why) => why,
            Reply::NotOpen => match self.read_run(name, run, None).await? {
                Some(_) => "it has ended".to_owned(),
                None => return Err(ProcessError::UnknownRun { run }),
            },
            _ => return Err(ProcessError::UnknownOutcome),
        };
        Err(ProcessError::WrongState { run, why })
    }

    /// Reads a run from the log. With `wait`, follows it for that long, until it has ended or is stuck.
    async fn read_run(
        &self,
        name: &StreamName,
        run: u64,
        wait: Option<Duration>,
    ) -> Result<Option<Machine>, StreamError> {
        let (began, streams) = (Instant::now(), self.0.home.streams());
        let mut read = ReadStream::new([run_topic(name, run).into()]);
        let (mut machine, mut follower) = (None::<Machine>, None);
        loop {
            let page = streams.read(name, &read).await?;
            for message in page.messages.iter().map(|message| &message.envelope) {
                if let Some(Logged::Entry(entry)) = Logged::read(message) {
                    machine = followed(machine, &entry, message);
                }
            }
            read.after = page.through;
            if !page.is_end {
                continue;
            }
            let wait = match machine.as_ref().map(|machine| machine.run.state) {
                None => wait.map(|wait| wait.max(STARTED_WITHIN)),
                Some(RunState::Running | RunState::Undoing) => wait,
                Some(_) => None,
            };
            let Some(until) = wait.map(|wait| began + wait).filter(|until| *until > Instant::now()) else {
                return Ok(machine);
            };
            let follower = match &mut follower {
                Some(follower) => follower,
                None => follower.insert(streams.follow(name, read.clone()).await?),
            };
            // Only to learn that there is more.
            if let Ok(None) = timeout_at(until, follower.next()).await.map(Result::transpose) {
                return Ok(machine);
            }
        }
    }

    /// The last position in the log.
    async fn position(&self, name: &StreamName) -> Result<Option<Position>, StreamError> {
        let read = ReadStream::new([position_topic(name).into()]).last_per_topic();
        let page = self.0.home.streams().read(name, &read).await?;
        Ok(
            match page.messages.last().and_then(|last| Logged::read(&last.envelope)) {
                Some(Logged::Position(position)) => Some(position),
                _ => None,
            },
        )
    }

    /// Asks the home of a process, which may be this node. While it is away, waits for its return.
    async fn ask(&self, name: &StreamName, request: Request) -> Result<Reply, ProcessError> {
        let (began, changes) = (Instant::now(), matches!(request, Request::Continue { .. }));
        loop {
            let home = self.find(name).await?.log.home;
            let log = self.0.home.directory().find_by_name(name).map(|(log, _)| log);
            let log = log.ok_or_else(|| ProcessError::Unknown { name: name.clone() })?;
            let problem = match self.send(&home, log, &request).await {
                Ok(Reply::Unknown) | Err(NoAnswer::Lost) if changes => return Err(ProcessError::UnknownOutcome),
                Ok(Reply::Halted(problem)) => ProcessError::Halted { problem },
                Ok(Reply::Unknown) | Err(_) => StreamError::HomeAway { home }.into(),
                Ok(reply) => return Ok(reply),
            };
            if began.elapsed() >= AWAY_WITHIN {
                return Err(problem);
            }
            sleep(RETRY_AFTER).await;
        }
    }

    async fn send(&self, home: &NodeId, log: StreamId, request: &Request) -> Result<Reply, NoAnswer> {
        if home == self.0.id() {
            return reply(&self.0.inboxes, log, request.clone())
                .await
                .ok_or(NoAnswer::Refused);
        }
        let mesh = self.0.mesh.as_ref().ok_or(NoAnswer::NotLinked)?;
        mesh.ask(&PROCESS, home, &(log, request.clone())).await
    }
}

/// Answers for a process of this node. `None` if it is not here, has not begun, or has too many requests.
async fn reply(inboxes: &Inboxes, log: StreamId, request: Request) -> Option<Reply> {
    let inbox = inboxes.get(log)?;
    if matches!(request, Request::Figures) {
        return inbox.figures.lock().clone().map(Reply::Figures);
    }
    let replied = timeout(REPLY_WITHIN, inbox.ask(request)?).await;
    Some(replied.ok().and_then(Result::ok).unwrap_or(Reply::Unknown))
}

/// Runs the processes whose home is this node, for as long as it runs.
pub async fn run(processes: Processes) {
    let node = &*processes.0;
    let (home, inboxes) = (&node.home, &node.inboxes);
    if let Some(mesh) = &node.mesh {
        let inboxes = inboxes.clone();
        mesh.answer(&PROCESS, move |(log, request)| {
            let inboxes = inboxes.clone();
            async move { reply(&inboxes, log, request).await }
        });
    }
    // By their log and its term. A task ends with its guard.
    let mut running: BTreeMap<(StreamId, u64), DropGuard> = BTreeMap::new();
    let mut changes = home.directory().changes();
    loop {
        changes.borrow_and_update();
        let mut logs = home.directory().logs_of_processes();
        logs.retain(|log| log.home == *node.id());
        running.retain(|known, _| logs.iter().any(|log| (log.id, log.term) == *known));
        inboxes.retain(|known| logs.iter().any(|log| log.id == known));
        for log in logs {
            running.entry((log.id, log.term)).or_insert_with(|| {
                let (ended, runner) = (
                    CancellationToken::new(),
                    Runner::new(processes.clone(), log.id, log.name, inboxes.of(log.id)),
                );
                let task = ended.clone().run_until_cancelled_owned(runner.run());
                node.supervisor
                    .spawn("process", async move { task.await.unwrap_or_default() });
                ended.drop_guard()
            });
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Why a process cannot be changed or used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProcessError {
    /// There is no process with this name.
    #[error("there is no process `{name}`: check its name, or create it")]
    Unknown {
        /// The name.
        name: StreamName,
    },
    /// The settings are invalid.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// A stream that is no log has the name.
    #[error("there is a stream `{name}`, and a process keeps its runs in a stream of its name: choose another name")]
    NameTaken {
        /// The name.
        name: StreamName,
    },
    /// Another work group has the name that a step needs.
    #[error("there is a work group `{group}` already: delete it, or give the step or the process another name")]
    GroupTaken {
        /// The name.
        group: GroupName,
    },
    /// The process reads another stream.
    #[error("the process reads the stream `{stream}`, which cannot be changed: create another process")]
    OtherStream {
        /// The stream that it reads.
        stream: StreamName,
    },
    /// The process is not deleted, because a run has not ended.
    #[error(
        "run {run} has not ended, and nothing would undo its steps: wait for it, or delete the process with `force`"
    )]
    HasRuns {
        /// The first such run.
        run: u64,
    },
    /// There is no run with this number.
    #[error("there is no run {run}: it has not begun yet, or has ended longer ago than the process keeps it")]
    UnknownRun {
        /// The number.
        run: u64,
    },
    /// A topic has no event that starts a run.
    #[error("there is no event `{start}` on `{topic}`: check the topic, or name the run by its number")]
    NoEvent {
        /// The topic.
        topic: Topic,
        /// The event tag that starts runs.
        start: String,
    },
    /// A run cannot be continued in this way.
    #[error("run {run} was not continued: {why}")]
    WrongState {
        /// The number of the run.
        run: u64,
        /// The reason.
        why: String,
    },
    /// The process cannot use its log.
    #[error("the process does not go on at present: {problem}")]
    Halted {
        /// The reason.
        problem: String,
    },
    /// The home was lost before it has answered.
    #[error("the home of the process has not answered, and the request may have taken effect: look at the run")]
    UnknownOutcome,
    /// Its log cannot be created or changed.
    #[error(transparent)]
    Log(#[from] SetStreamError),
    /// A work group cannot be created.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// Its log, or the stream with its events, cannot be used.
    #[error(transparent)]
    Stream(#[from] StreamError),
}
