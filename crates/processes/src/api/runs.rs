//! Lists, finds and continues the runs of a process.

use std::time::Duration;

use bellwether_message::Topic;
use bellwether_streams::{ReadStream, StreamError, StreamName};
use tokio::time::{Instant, sleep, timeout_at};

use super::Processes;
use crate::error::ProcessError;
use crate::inbox::{Reply, Request};
use crate::questions::{AWAY_WITHIN, RETRY_AFTER};
use crate::rules::log::{Logged, Position, position_topic, run_topic};
use crate::rules::run::{Continuation, Machine, Run, RunState};
use crate::rules::runs::followed;
use crate::rules::settings::ProcessSettings;

/// Maximum number of runs in one list.
pub const MAX_LISTED_RUNS: usize = 1_000;
/// Shortest wait for a run that is not there: its event may have been appended just now.
const STARTED_WITHIN: Duration = Duration::from_secs(1);

impl Processes {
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
    pub(crate) async fn read_run(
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
    pub(crate) async fn position(&self, name: &StreamName) -> Result<Option<Position>, StreamError> {
        let read = ReadStream::new([position_topic(name).into()]).last_per_topic();
        let page = self.0.home.streams().read(name, &read).await?;
        Ok(
            match page.messages.last().and_then(|last| Logged::read(&last.envelope)) {
                Some(Logged::Position(position)) => Some(position),
                _ => None,
            },
        )
    }
}
