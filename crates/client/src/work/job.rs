//! One job of a worker, and the answers to it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::job_json::JobFields;
use super::outbox::{JobAnswer, Outbox};
use crate::error::CallError;
use crate::message::Message;

/// A message to work on. It waits for an answer; dropped without one, it is handed out again.
///
/// An answer is sent in the background, together with others. After the [time for it](Self::ack_wait), only
/// [`done`](Self::done) still has an effect.
#[derive(Debug)]
#[must_use = "a job that is dropped without an answer is handed out again"]
pub struct Job {
    id: String,
    delivery: u32,
    pending: u64,
    number: Option<u64>,
    ack_wait: Duration,
    /// In a box, because a job is moved a dozen times until the program has it, and a message is large.
    message: Box<Message>,
    outbox: Arc<Outbox>,
    /// Whether an answer `working` waits to be sent, so that no second one is added. Most jobs are done without one.
    is_working_queued: OnceLock<Arc<AtomicBool>>,
    is_answered: bool,
}

impl Job {
    pub(super) fn new(fields: JobFields, message: Box<Message>, ack_wait: Duration, outbox: Arc<Outbox>) -> Self {
        Self {
            id: fields.job,
            delivery: fields.delivery,
            pending: fields.pending,
            number: fields.number,
            ack_wait,
            message,
            outbox,
            is_working_queued: OnceLock::new(),
            is_answered: false,
        }
    }

    /// Identifies this delivery of the message: `events/a/1767225600000/17#1`.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The message.
    pub fn message(&self) -> &Message {
        &self.message
    }

    /// How many times the message was handed out, this time included: 1 for the first.
    pub fn delivery(&self) -> u32 {
        self.delivery
    }

    /// Number of messages that waited at the same origin when the job was handed out.
    pub fn pending(&self) -> u64 {
        self.pending
    }

    /// Number of the message in its stream, if the group works on one.
    pub fn number(&self) -> Option<u64> {
        self.number
    }

    /// Time for an answer, after the job was handed out or [`working`](Self::working) was called. Then it is handed out
    /// again.
    pub fn ack_wait(&self) -> Duration {
        self.ack_wait
    }

    /// The job is done.
    pub fn done(mut self) {
        self.answer(JobAnswer::new("done"));
    }

    /// The job has failed. It is handed out again after this time, at most 7 days, or after the pause in the settings
    /// of the group if that is longer.
    pub fn retry(mut self, after: Duration) {
        self.answer(JobAnswer::new("retry").after(after));
    }

    /// Like [`retry`](Self::retry), with a reason for people. Its beginning is in the dead letter if this was the last
    /// delivery.
    pub fn retry_because(mut self, after: Duration, reason: &str) {
        self.answer(JobAnswer::new("retry").after(after).reason(reason));
    }

    /// The job can never be done: it becomes a dead letter, with the beginning of this reason.
    pub fn give_up(mut self, reason: &str) {
        self.answer(JobAnswer::new("give_up").reason(reason));
    }

    /// The work goes on: the time for an answer begins again.
    pub fn working(&self) {
        let is_queued = self.is_working_queued.get_or_init(Arc::default);
        if !is_queued.swap(true, Ordering::Relaxed) {
            let working = JobAnswer::new("working").clearing(is_queued);
            self.outbox.add(&self.id, working);
        }
    }

    /// The job is done. Returns once the node that has published the message has the answer.
    ///
    /// # Errors
    /// [`CallError`]: the message may be worked on again.
    pub async fn done_confirmed(mut self) -> Result<(), CallError> {
        let (answer, outcome) = JobAnswer::new("done").confirmed();
        self.answer(answer);
        let has_ended = |_| {
            Err(CallError::refused_line(
                "not_waiting",
                "the worker has ended before the answer",
            ))
        };
        outcome.await.unwrap_or_else(has_ended)
    }

    fn answer(&mut self, answer: JobAnswer) {
        self.is_answered = true;
        self.outbox.add(&self.id, answer);
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if !self.is_answered {
            self.answer(JobAnswer::new("retry"));
        }
    }
}
