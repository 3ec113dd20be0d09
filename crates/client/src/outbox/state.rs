//! Which runs are sent, which are sent again, and when they are given up. This module does no I/O.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bellwether_message::MessageId;
use bellwether_message::socket::{Answer, RunBuilder, write_template};
use hyper::StatusCode;
use tokio::time::Instant;

use super::run::{Message, RUN_BYTES, Recipient, Run};
use crate::backoff::Backoff;
use crate::client::Client;
use crate::error::{CallError, STOPPING};
use crate::publish::{PublishError, Published};
use crate::socket::{Hello, Socket};

#[derive(Debug)]
pub(super) struct State {
    /// The series of the first 2^32 messages.
    series: u64,
    next_number: u64,
    unsent: VecDeque<Run>,
    /// By the number of their first message.
    sent: BTreeMap<u64, Run>,
    /// The number of sent runs that are deferred.
    deferred: usize,
    /// The refusal of a node that is stopping. It is sent nothing more.
    stop: Option<CallError>,
    socket: Option<Arc<Socket>>,
    socket_task: Option<Waker>,
    is_dialing: bool,
    /// Set while there are messages.
    pub(super) owner: Option<Client>,
    /// Since the last answer: for how long runs have waited for one, and the attempts to get a socket.
    waited: Duration,
    attempts: u32,
    backoff: Backoff,
    /// The template of the last message, whose memory is used again.
    template: Vec<u8>,
}

impl State {
    pub(super) fn new() -> Self {
        Self {
            series: rand::random(),
            next_number: 0,
            unsent: VecDeque::new(),
            sent: BTreeMap::new(),
            deferred: 0,
            stop: None,
            socket: None,
            socket_task: None,
            is_dialing: false,
            owner: None,
            waited: Duration::ZERO,
            attempts: 0,
            backoff: Backoff::default(),
            template: Vec::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unsent.is_empty() && self.sent.is_empty()
    }

    pub(super) fn uses(&self, socket: &Arc<Socket>) -> bool {
        self.socket.as_ref().is_some_and(|used| Arc::ptr_eq(used, socket))
    }

    pub(super) fn push(&mut self, message: &Message<'_>, recipient: Recipient) {
        let number = self.next_number;
        self.next_number += 1;
        let payload = &message.draft.payload;
        self.template.clear();
        write_template(
            message.lane,
            message.instance,
            message.options,
            message.draft,
            &mut self.template,
        );
        match (self.unsent.back_mut()).filter(|last| last.takes(number, &self.template, payload)) {
            Some(last) => last.push(message, recipient),
            None => {
                let series = self.series.wrapping_add(number >> u32::BITS);
                let encoded = RunBuilder::new(series, number as u32, &self.template, payload);
                self.unsent.push_back(Run::new(encoded, number, message, recipient));
            }
        }
        if let Some(task) = self.socket_task.take() {
            task.wake();
        }
    }

    pub(super) fn poll_unsent(&mut self, socket: &Arc<Socket>, context: &Context<'_>) -> Poll<()> {
        if !self.uses(socket) {
            return Poll::Pending;
        }
        if !self.unsent.is_empty() && self.stop.is_none() {
            return Poll::Ready(());
        }
        self.socket_task = Some(context.waker().clone());
        Poll::Pending
    }

    pub(super) fn take_frame(&mut self, socket: &Arc<Socket>, context: &Context<'_>) -> Option<Vec<u8>> {
        let mut frame = Vec::new();
        let mut now = None;
        while self.poll_unsent(socket, context).is_ready() {
            let fits = |run: &mut Run| frame.is_empty() || frame.len() + run.encoded.as_bytes().len() <= RUN_BYTES;
            let Some(mut run) = self.unsent.pop_front_if(fits) else {
                break;
            };
            let bytes = run.encoded.as_bytes().len();
            if run.is_abandoned() {
                run.finish();
            } else if bytes > socket.hello.max_frame_bytes {
                // The node would close the socket, which would interrupt every subscription.
                run.fail(&too_large(bytes));
            } else if run.flow().is_some_and(|flow| flow.has_ended()) {
                run.give_up(&CallError::refusal(StatusCode::OK, STOPPING, "the batch has ended"));
            } else {
                run.send(*now.get_or_insert_with(Instant::now), &mut frame);
                self.sent.insert(run.first, run);
            }
        }
        (!frame.is_empty()).then_some(frame)
    }

    pub(super) fn on_answer(&mut self, answer: Answer, hello: &Hello) {
        self.answer(answer.number, |run| {
            for seq in (answer.seq..=u64::MAX).take(answer.count.min(run.unanswered()).into()) {
                let instance = run.instance;
                run.answer_published(|| {
                    Published::of(MessageId {
                        instance,
                        node: hello.node.clone(),
                        epoch: hello.epoch,
                        seq,
                    })
                });
            }
        });
    }

    /// Takes an answer in JSON.
    pub(super) fn on_receipt(&mut self, number: u32, outcome: Result<Published, CallError>) {
        match outcome {
            Err(stop) if stop.reason() == Some(STOPPING) => {
                if let Some(run) = self.run_with(number).filter(|run| !run.is_deferred) {
                    run.is_deferred = true;
                    self.deferred += 1;
                }
                self.stop = Some(stop);
            }
            Ok(published) => self.answer(number, |run| run.answer(published.into_result())),
            Err(source) => self.answer(number, |run| {
                // Permissions are checked before the node looks for an earlier attempt.
                let may_be_published = run.doubt.is_some() && source.reason() == Some("denied");
                run.answer(Err(match may_be_published {
                    true => PublishError::Ambiguous { source },
                    false => source.into(),
                }));
            }),
        }
    }

    /// The refusal of a node that is stopping, if no further answer of it is awaited.
    pub(super) fn take_stop(&mut self) -> Option<CallError> {
        self.stop.take_if(|_| self.deferred == self.sent.len())
    }

    /// The run with the message that has this lower half of a number.
    fn run_with(&mut self, lower_half: u32) -> Option<&mut Run> {
        let number = self.whole_number(lower_half);
        let (_, run) = self.sent.range_mut(..=number).next_back()?;
        (number < run.first + u64::from(run.encoded.count())).then_some(run)
    }

    fn whole_number(&self, lower_half: u32) -> u64 {
        let behind = (self.next_number as u32).wrapping_sub(lower_half);
        self.next_number.saturating_sub(behind.into())
    }

    /// Has `answer` answer the message with this number, and perhaps those after it.
    fn answer(&mut self, lower_half: u32, answer: impl FnOnce(&mut Run)) {
        let number = self.whole_number(lower_half);
        // After a deferred message, the node can only have found that later ones were published before. It will say so again.
        let Some(run) = self.run_with(lower_half).filter(|run| run.next_number() == number) else {
            return;
        };
        answer(run);
        let finished = (run.unanswered() == 0).then_some(run.first);
        if let Some(run) = finished.and_then(|first| self.sent.remove(&first)) {
            run.finish();
        }
        self.waited = Duration::ZERO;
        // The time for further attempts begins again.
        if std::mem::take(&mut self.attempts) > 0 {
            self.backoff = Backoff::default();
            (self.sent.values_mut().chain(&mut self.unsent)).for_each(|run| run.blocked_since = None);
        }
    }

    /// Returns the limit of the wait for an answer, if that has passed.
    pub(super) fn on_tick(&mut self, tick: Duration, answer_timeout: Duration) -> Option<Duration> {
        self.waited = match self.is_empty() {
            true => Duration::ZERO,
            false => self.waited + tick,
        };
        let extra_wait = || self.sent.values().map(Run::extra_wait).max().unwrap_or_default();
        let limit = (self.waited > answer_timeout).then(|| answer_timeout + extra_wait());
        limit.filter(|limit| self.waited > *limit)
    }

    /// Lets a socket go, unless it has unanswered messages.
    pub(super) fn release(&mut self, socket: &Arc<Socket>) -> bool {
        if self.uses(socket) && self.sent.is_empty() {
            self.socket = None;
            self.stop = None;
        }
        !self.uses(socket)
    }

    /// Leaves the socket. Its runs are sent again, unless they have been blocked for `within`. `is_certain`: none of them is published.
    pub(super) fn detach(&mut self, cause: &CallError, is_certain: bool, within: Duration) {
        self.socket = None;
        self.stop = None;
        self.deferred = 0;
        self.waited = Duration::ZERO;
        for (_, mut run) in std::mem::take(&mut self.sent).into_iter().rev() {
            if !is_certain && !run.is_deferred {
                run.cast_doubt(cause);
            }
            self.unsent.push_front(run);
        }
        // A node closes a socket that is not in use. A message that meets that has not had its attempt yet.
        let is_closed_in_order = is_certain && cause.reason().is_none() && self.attempts == 0;
        let within = if cause.may_heal() { within } else { Duration::ZERO };
        let now = Instant::now();
        self.give_up(cause, |run| {
            now - *run.blocked_since.get_or_insert(now) >= within && !is_closed_in_order
        });
    }

    /// An attempt to open a socket, which has begun at `began`, has failed.
    pub(super) fn on_unreachable(&mut self, cause: &CallError, began: Instant, within: Duration) {
        let now = Instant::now();
        self.give_up(cause, |run| {
            // If no node can be reached from the beginning, a batch should say so at once.
            let is_first = run.blocked_since.is_none() && matches!(cause, CallError::Unreachable { .. });
            let is_impatient = is_first && run.flow().is_some_and(|flow| !flow.is_patient());
            is_impatient || !cause.may_heal() || now - *run.blocked_since.get_or_insert(began) >= within
        });
    }

    fn give_up(&mut self, cause: &CallError, mut is_over: impl FnMut(&mut Run) -> bool) {
        for mut run in std::mem::take(&mut self.unsent) {
            if is_over(&mut run) || run.is_abandoned() || run.flow().is_some_and(|flow| flow.has_ended()) {
                run.give_up(cause);
            } else {
                self.unsent.push_back(run);
            }
        }
        if self.unsent.is_empty() {
            self.attempts = 0;
            self.backoff = Backoff::default();
        }
    }

    /// Returns the client if a socket is needed, and nobody looks for one yet.
    pub(super) fn begin_dialing(&mut self) -> Option<Client> {
        let is_needed = self.socket.is_none() && !self.is_dialing;
        self.is_dialing |= is_needed;
        self.owner.as_ref().filter(|_| is_needed).cloned()
    }

    /// The pause before the next attempt to get a socket. The first has none: often only the connection is gone.
    pub(super) fn next_pause(&mut self, within: Duration) -> Duration {
        self.attempts += 1;
        if self.attempts == 1 {
            return Duration::ZERO;
        }
        let blocked_since = self.unsent.front().and_then(|oldest| oldest.blocked_since);
        let left = within.saturating_sub(blocked_since.map_or(Duration::ZERO, |since| since.elapsed()));
        self.backoff.next_delay().min(left)
    }

    /// Sends on this socket from now on, unless it has ended meanwhile.
    pub(super) fn attach(&mut self, socket: Arc<Socket>) {
        if socket.is_usable() {
            socket.wake_task();
            self.socket = Some(socket);
        }
    }

    /// Whether no further attempt to get a socket is needed.
    pub(super) fn end_dialing(&mut self) -> bool {
        self.is_dialing = self.socket.is_none() && !self.is_empty();
        !self.is_dialing
    }
}

fn too_large(bytes: usize) -> CallError {
    let words = format!(
        "the message has {bytes} bytes with its fields, which is more than `max_payload_bytes` of any instance"
    );
    CallError::refusal(StatusCode::PAYLOAD_TOO_LARGE, "too_large", &words)
}
