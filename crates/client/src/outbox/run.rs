//! A run of messages in the outbox, and who learns what becomes of them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bellwether_message::socket::{MAX_RUN_MESSAGES, RunBuilder, RunOptions};
use bellwether_message::{Draft, Instance};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;

use super::flow::Shared;
use crate::error::CallError;
use crate::publish::{PublishError, Published};

/// A run takes no message that would make it larger. A node reads a frame of this size without waiting for memory.
pub(super) const RUN_BYTES: usize = 15 * 1024;

pub(crate) type Outcome = Result<Published, PublishError>;

/// A message on its way into the outbox.
pub(super) struct Message<'a> {
    pub(super) lane: u32,
    pub(super) instance: Instance,
    pub(super) options: RunOptions,
    pub(super) draft: &'a Draft,
    /// What it has taken of the windows of its recipient.
    pub(super) cost: u32,
}

#[derive(Debug)]
pub(super) enum Recipient {
    /// One for each unanswered message, and their window.
    Callers(VecDeque<oneshot::Sender<Outcome>>, Arc<Semaphore>),
    Flow(Arc<Shared>),
}

impl Recipient {
    pub(super) fn caller(caller: oneshot::Sender<Outcome>, window: &Arc<Semaphore>) -> Self {
        Self::Callers([caller].into(), window.clone())
    }
}

#[derive(Debug)]
pub(super) struct Run {
    pub(super) encoded: RunBuilder,
    /// The number of its first message.
    pub(super) first: u64,
    pub(super) instance: Instance,
    /// The node answers the messages of a run in order.
    answered: u8,
    recipient: Recipient,
    cost: usize,
    /// When the present attempt began; `None` before the first.
    pub(super) sent_at: Option<Instant>,
    /// If an attempt has an unknown outcome: when the first such attempt began, and how it ended.
    pub(super) doubt: Option<Box<(Instant, CallError)>>,
    /// Since when it has not got through to a node.
    pub(super) blocked_since: Option<Instant>,
    /// Whether a node that is stopping has refused the rest of it.
    pub(super) is_deferred: bool,
}

impl Run {
    pub(super) fn new(encoded: RunBuilder, first: u64, message: &Message<'_>, recipient: Recipient) -> Self {
        Self {
            encoded,
            first,
            instance: message.instance,
            answered: 0,
            recipient,
            cost: message.cost as usize,
            sent_at: None,
            doubt: None,
            blocked_since: None,
            is_deferred: false,
        }
    }

    /// Whether a message with this number and template can be [added](Self::push).
    pub(super) fn takes(&self, number: u64, template: &[u8], payload: &[u8]) -> bool {
        let count = self.encoded.count();
        let is_new = self.sent_at.is_none() && self.blocked_since.is_none();
        // The series changes where the lower half of the numbers begins again.
        let is_next = number == self.first + u64::from(count) && number as u32 != 0;
        let fits = usize::from(count) < MAX_RUN_MESSAGES && self.encoded.as_bytes().len() + payload.len() <= RUN_BYTES;
        is_new && is_next && fits && self.encoded.has_template(template)
    }

    /// The template has the lane, so the recipient is of the same kind.
    pub(super) fn push(&mut self, message: &Message<'_>, recipient: Recipient) {
        self.encoded.push(&message.draft.payload);
        self.cost += message.cost as usize;
        if let (Recipient::Callers(callers, _), Recipient::Callers(further, _)) = (&mut self.recipient, recipient) {
            callers.extend(further);
        }
    }

    /// Begins an attempt.
    pub(super) fn send(&mut self, now: Instant, frame: &mut Vec<u8>) {
        let first_attempt = self.doubt.as_ref().map(|doubt| now - doubt.0);
        self.encoded.repeat(self.answered, first_attempt);
        self.sent_at = Some(now);
        self.is_deferred = false;
        frame.extend_from_slice(self.encoded.as_bytes());
    }

    /// Notes that the outcome of the present attempt is unknown.
    pub(super) fn cast_doubt(&mut self, cause: &CallError) {
        if let Some(sent_at) = self.sent_at {
            self.doubt.get_or_insert_with(|| Box::new((sent_at, cause.copy())));
        }
    }

    /// The number of the first message that is not answered.
    pub(super) fn next_number(&self) -> u64 {
        self.first + u64::from(self.answered)
    }

    pub(super) fn unanswered(&self) -> u8 {
        self.encoded.count() - self.answered
    }

    /// Whether nobody waits for it. A request whose time has passed must not be sent later.
    pub(super) fn is_abandoned(&self) -> bool {
        match &self.recipient {
            Recipient::Callers(callers, _) => callers.iter().all(oneshot::Sender::is_closed),
            Recipient::Flow(_) => false,
        }
    }

    /// The flow that it belongs to.
    pub(super) fn flow(&self) -> Option<&Shared> {
        match &self.recipient {
            Recipient::Callers(..) => None,
            Recipient::Flow(flow) => Some(flow),
        }
    }

    /// How much longer than usual the node may take to answer.
    pub(super) fn extra_wait(&self) -> Duration {
        self.flow().map_or(Duration::ZERO, |flow| flow.extra_wait)
    }

    /// Answers its next message, which is published. Most flows need no id.
    pub(super) fn answer_published(&mut self, published: impl FnOnce() -> Published) {
        match self.flow().is_none_or(Shared::needs_ids) {
            true => self.answer(Ok(published())),
            false => self.answered += 1,
        }
    }

    /// Answers its next message.
    pub(super) fn answer(&mut self, outcome: Outcome) {
        let number = self.next_number();
        self.answered += 1;
        match &mut self.recipient {
            Recipient::Callers(callers, _) => {
                if let Some(caller) = callers.pop_front() {
                    // It may have gone.
                    let _ = caller.send(outcome);
                }
            }
            Recipient::Flow(flow) => flow.record(number, outcome),
        }
    }

    /// Makes room for further messages.
    pub(super) fn finish(self) {
        match self.recipient {
            Recipient::Callers(_, window) => window.add_permits(self.cost),
            Recipient::Flow(flow) => flow.release(self.cost),
        }
    }

    /// Fails the rest of its messages, because no node has answered them in time.
    pub(super) fn give_up(self, cause: &CallError) {
        if let Some(flow) = self.flow() {
            flow.on_given_up(self.next_number());
        }
        self.fail(cause);
    }

    /// Fails the rest of its messages, and finishes it.
    pub(super) fn fail(mut self, cause: &CallError) {
        while self.unanswered() > 0 {
            self.answer(Err(match &self.doubt {
                Some(doubt) => PublishError::Ambiguous { source: doubt.1.copy() },
                None => PublishError::NotPublished { source: cause.copy() },
            }));
        }
        self.finish();
    }
}
