//! Working on the messages of a work group.

mod job;
mod job_json;
mod outbox;

use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether_message::{Instance, Pattern};
use bytes::Bytes;
use hyper::Request;
use serde::Deserialize;
use tokio::task::JoinHandle;
use tokio::time::Instant;

pub use self::job::Job;
use self::job_json::{is_job, parse_job};
use self::outbox::{JobAnswer, Outbox};
use crate::client::Client;
use crate::error::CallError;
use crate::event_stream::{EventStream, Loss};
use crate::lasting_stream::{Change, LastingStream};
use crate::query::Path;

/// Longest wait for an outcome that a node allows in one request.
const MAX_WAIT: Duration = Duration::from_secs(30);

impl Client {
    /// Works on the messages of a work group: each message is a [`Job`] for one worker in the mesh, and is handed out
    /// again until a worker has answered that it is done.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// use bellwether_client::{Client, Instance, Message, Pattern};
    ///
    /// # async fn send(message: &Message) -> Result<(), std::io::Error> { Ok(()) }
    /// # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let orders = [(Instance::Events, Pattern::new("orders:*")?)];
    /// let mut worker = client.work("mail").topics(orders).open().await?;
    /// while let Some(job) = worker.next().await {
    ///     let job = job?;
    ///     match send(job.message()).await {
    ///         Ok(()) => job.done(),
    ///         Err(_) => job.retry(Duration::from_secs(10)),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn work(&self, group: impl Into<String>) -> Work {
        Work {
            client: self.clone(),
            group: group.into(),
            topics: Vec::new(),
            capacity: 1,
        }
    }

    /// Waits for up to `within` until a work group is done with the message of its stream that has this number. So a
    /// program that has appended it can read what the workers have made of it.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn outcome(&self, group: &str, number: u64, within: Duration) -> Result<MessageOutcome, CallError> {
        self.wait_for_outcome(group, ("number", number), within).await
    }

    /// Waits for up to `within` until a work group is done with all messages of its stream up to this number. If any of
    /// them is a dead letter, that is the outcome.
    ///
    /// # Errors
    /// [`CallError`] if the request fails.
    pub async fn outcome_through(
        &self,
        group: &str,
        number: u64,
        within: Duration,
    ) -> Result<MessageOutcome, CallError> {
        self.wait_for_outcome(group, ("through", number), within).await
    }

    async fn wait_for_outcome(
        &self,
        group: &str,
        (parameter, number): (&str, u64),
        within: Duration,
    ) -> Result<MessageOutcome, CallError> {
        #[derive(Deserialize)]
        struct Answer {
            outcome: MessageOutcome,
        }

        let began = Instant::now();
        // The rest of the time for an answer is for a home that is away.
        let longest = MAX_WAIT.min(self.settings().options.answer_timeout / 2);
        loop {
            let left = within.saturating_sub(began.elapsed());
            let mut query = Path::new("/v1/groups").segment(group).segment("outcome").query();
            query.add(parameter, &number.to_string());
            query.add("wait", &format!("{}ms", left.min(longest).as_millis()));
            let Answer { outcome } = self.get(&query).await?;
            if outcome != MessageOutcome::Open || left <= longest {
                return Ok(outcome);
            }
        }
    }
}

/// What a work group has done with messages of its stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MessageOutcome {
    /// No work is left: workers are done, or the group leaves the messages out, or they were removed.
    Done,
    /// A message has become a dead letter.
    Dead,
    /// A message waits, is worked on, or is not in the stream yet.
    #[serde(other)]
    Open,
}

/// A worker that has not begun yet.
#[derive(Debug, Clone)]
#[must_use = "there are no jobs before `open`"]
pub struct Work {
    client: Client,
    group: String,
    topics: Vec<(Instance, Pattern)>,
    capacity: u32,
}

impl Work {
    /// Sets the patterns that the group works on, all in one instance. If the group does not exist, it is created,
    /// which needs the right to administer. An existing group must have the same patterns.
    pub fn topics(mut self, topics: impl IntoIterator<Item = (Instance, Pattern)>) -> Self {
        self.topics = topics.into_iter().collect();
        self
    }

    /// Sets the maximum number of jobs that the worker holds without an answer, including those that [`Worker::next`]
    /// has not returned yet. Default: 1; at most 1,000. The time for an answer runs for all of them, so a large number
    /// is for workers that are quick, or work on several jobs at once. Once that time is over, a job no longer counts.
    pub fn capacity(mut self, jobs: u32) -> Self {
        self.capacity = jobs;
        self
    }

    /// Begins to work. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// [`CallError`] if the first attempt fails; it is not repeated.
    pub async fn open(self) -> Result<Worker, CallError> {
        let stream = connect(self.clone()).await?;
        let outbox = Arc::new(Outbox::default());
        let path = Path::new("/v1/work").segment(&self.group).segment("answer");
        let sending = outbox::run(outbox.clone(), self.client.clone(), path);
        Ok(Worker {
            request: self,
            sending: Some(tokio::spawn(sending)),
            outbox,
            ack_wait: ACK_WAIT,
            stream: LastingStream::new(stream),
        })
    }
}

/// Takes jobs of a work group, one after the other.
///
/// When the connection breaks or the node restarts, the worker reconnects, with delays from 200 ms to 5 s and no limit
/// on attempts. Jobs that it had then are handed out again, and so may be done twice.
///
/// Dropping the worker hands back the jobs that are not answered. [`close`](Self::close) also waits until the answers
/// have arrived.
#[must_use = "there are jobs only while it is polled; dropping it hands them back"]
pub struct Worker {
    request: Work,
    outbox: Arc<Outbox>,
    /// The task that sends the answers.
    sending: Option<JoinHandle<()>>,
    /// Time for an answer. The node sends it before the first job.
    ack_wait: Duration,
    stream: LastingStream,
}

/// An item from the stream of a worker.
#[derive(Debug)]
#[non_exhaustive]
pub enum WorkItem {
    /// A message to work on.
    Job(Job),
    /// The connection to the node is lost, and is tried again until the node is back.
    Lost(Loss),
    /// The node is back.
    Reconnected,
}

/// Time for an answer, until the node has sent the group's own `ack_wait`.
const ACK_WAIT: Duration = Duration::from_secs(30);
/// Pause before a job is handed out again that the worker cannot read.
const UNREAD_PAUSE: Duration = Duration::from_secs(10);

/// An item of the stream that is not a job.
#[derive(Deserialize)]
#[serde(untagged)]
enum Notice {
    /// The first item of each connection.
    Started { started: Started },
    /// Why the node ends the stream.
    Error { error: String, reason: String },
}

#[derive(Deserialize)]
struct Started {
    ack_wait_ms: u64,
}

impl Worker {
    /// The next job; `None` after the end. Cancel safe.
    ///
    /// # Errors
    /// [`CallError`], once, as the last item: the group was deleted, or the node no longer serves this client.
    pub async fn next(&mut self) -> Option<Result<Job, CallError>> {
        loop {
            match self.next_item().await? {
                Ok(WorkItem::Job(job)) => return Some(Ok(job)),
                Ok(_) => {}
                Err(err) => return Some(Err(err)),
            }
        }
    }

    /// Like [`next`](Self::next), for programs that report when the node is lost. Cancel safe.
    ///
    /// # Errors
    /// As for [`next`](Self::next).
    pub async fn next_item(&mut self) -> Option<Result<WorkItem, CallError>> {
        poll_fn(|context| self.poll_item(context)).await
    }

    /// Takes no more jobs after the next answer. Call it before the last one: otherwise the node sends another job,
    /// which it hands out again when the worker ends, but counts as a delivery.
    pub fn finish(&self) {
        self.outbox.finish();
    }

    /// Ends the worker. Ready once the node has the answers that were given before. Answers that cannot be sent are
    /// given up after some attempts; their jobs are handed out again.
    pub async fn close(mut self) {
        self.end();
        if let Some(sending) = self.sending.take() {
            let _ = sending.await;
        }
    }

    fn poll_item(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<WorkItem, CallError>>> {
        loop {
            while let Some(event) = self.stream.received() {
                if let Some(item) = self.on_json(&event.data) {
                    return Poll::Ready(Some(item));
                }
            }
            let change = self.stream.poll(context, || Box::pin(connect(self.request.clone())));
            let item = match ready!(change) {
                None => return Poll::Ready(None),
                Some(Change::Received) => continue,
                Some(Change::Lost(loss)) => Ok(WorkItem::Lost(loss)),
                Some(Change::Reconnected { .. }) => Ok(WorkItem::Reconnected),
                Some(Change::Failed(err) | Change::NotResumed(err)) => Err(err),
            };
            return Poll::Ready(Some(item));
        }
    }

    /// Returns nothing for items that only confirm that the stream is open, and for jobs that cannot be read.
    fn on_json(&mut self, json: &Bytes) -> Option<Result<WorkItem, CallError>> {
        if is_job(json) {
            self.stream.on_progress();
            return match parse_job(json) {
                Ok((fields, message)) => {
                    let job = Job::new(fields, message, self.ack_wait, self.outbox.clone());
                    Some(Ok(WorkItem::Job(job)))
                }
                Err(err) => {
                    self.pass_on(json, &err);
                    None
                }
            };
        }
        let err = match serde_json::from_slice::<Notice>(json).ok()? {
            Notice::Started { started } => {
                self.ack_wait = Duration::from_millis(started.ack_wait_ms);
                return None;
            }
            Notice::Error { error, reason } => CallError::refused_line(&reason, &error),
        };
        if self.request.client.may_resume_after(&err) {
            return None;
        }
        self.stream.end();
        Some(Err(err))
    }

    /// Returns a job that this version cannot read to the group, which may have workers of a later version. If none of
    /// them can read it either, its dead letter has the reason.
    fn pass_on(&self, json: &[u8], err: &serde_json::Error) {
        #[derive(Deserialize)]
        struct Unread {
            job: String,
        }
        if let Ok(Unread { job }) = serde_json::from_slice(json) {
            let reason = format!("the worker cannot read the job: {err}");
            let answer = JobAnswer::new("retry").after(UNREAD_PAUSE).reason(&reason);
            self.outbox.add(&job, answer);
        }
    }

    /// Ends the stream after the answers: then the node hands out unanswered jobs again.
    fn end(&mut self) {
        self.outbox.close(self.stream.end());
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.end();
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("node", self.request.client.node())
            .field("group", &self.request.group)
            .finish_non_exhaustive()
    }
}

async fn connect(work: Work) -> Result<EventStream, CallError> {
    let mut query = Path::new("/v1/work").segment(&work.group).query();
    query.add("format", "sse");
    query.add("capacity", &work.capacity.to_string());
    for (instance, pattern) in &work.topics {
        query.add("pattern", &format!("{instance}/{pattern}"));
    }
    EventStream::open(&work.client, Request::get(query.as_str())).await
}
