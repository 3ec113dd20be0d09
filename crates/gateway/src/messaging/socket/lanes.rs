//! Publishes the runs of messages that a client of `bellwether.v2` sends.
//!
//! Messages keep their order within their lane. Those that have to wait are kept here, so the socket reads on: a flood that is
//! slowed down holds up neither credit nor other topics.

use std::collections::VecDeque;
use std::fmt::Write;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bellwether::publishing::{NumberedKeys, Wakeups};
use bellwether::{Node, Reservation};
use bellwether_access::Session;
use bellwether_delivery::{
    Alike, Assurance, ClientSocket, Message, Outcome, PendingPublishes, Publication, PublishOptions, Refusal, Turn,
    check_destination,
};
use bellwether_message::socket::{Answer, Malformed, Run, RunOptions, blank_draft, write_answer};
use tokio::time::{Sleep, sleep};

use super::lists::ListSocket;
use super::server_frame::ServerFrame;
use crate::messaging::publication::parse_reply_to;

/// Bytes of unanswered messages at which no further frame is read. The Rust client stays below that.
const MAX_HELD_BYTES: usize = 8 << 20;
/// Number of lanes with unanswered messages at which no further run is begun.
const MAX_LANES: usize = 256;
/// What a run that waits takes beside its bytes.
const WAITING_RUN_BYTES: usize = 64;
/// This many messages that are published together take about as long as one by itself. Their run counts as some more.
const TOGETHER_PER_COUNT: usize = 16;
const WORK_OF_RUN: usize = 4;

/// The unanswered runs of one socket.
pub(super) struct Lanes {
    /// Those with unanswered messages.
    lanes: Vec<Lane>,
    /// A frame, and how much of it is read, if there was no lane or no time left for its other runs.
    unread: Option<(Vec<u8>, usize)>,
    publisher: RunPublisher,
    max_bytes: usize,
    /// Of the pool for unfinished input.
    memory: Reservation,
}

#[derive(Default)]
struct Lane {
    id: u32,
    /// Encoded runs, each with the number of its messages that are started.
    waiting: VecDeque<(Box<[u8]>, usize)>,
    waiting_bytes: usize,
    pending: PendingPublishes<Numbers>,
    /// Ends when the client's rate allows the next message.
    slowed: Option<Pin<Box<Sleep>>>,
}

/// The messages that one answer is about.
#[derive(Debug, Clone, Copy)]
struct Numbers {
    first: u32,
    count: u8,
}

/// What all lanes publish with. Its buffers are used again from run to run.
struct RunPublisher {
    node: Node,
    session: Arc<Session>,
    /// The present run, without a payload.
    model: Publication,
    options: (RunOptions, Result<Assurance, Refusal>),
    /// A series, and the text with which its keys begin.
    series: Option<u64>,
    prefix: String,
    /// Work that is not counted in the client's turn yet.
    work: usize,
}

impl Lanes {
    pub(super) fn new(node: &Node, session: &Arc<Session>) -> Self {
        Self {
            lanes: Vec::new(),
            unread: None,
            max_bytes: MAX_HELD_BYTES.min(session.limits().queued_bytes),
            memory: node.internals().client_memory().input.count(0),
            publisher: RunPublisher {
                node: node.clone(),
                session: session.clone(),
                model: Publication::new(bellwether::Instance::Events, blank_draft()),
                options: (RunOptions::default(), Ok(Assurance::default())),
                series: None,
                prefix: String::new(),
                work: 0,
            },
        }
    }

    /// Whether a further frame may be read.
    pub(super) fn has_capacity(&self) -> bool {
        let held = self.held_bytes();
        self.unread.is_none() && (held == 0 || held < self.max_bytes && self.memory.pool().is_ample())
    }

    /// Whether every message is answered.
    pub(super) fn is_empty(&self) -> bool {
        self.lanes.is_empty() && self.unread.is_none()
    }

    fn held_bytes(&self) -> usize {
        let of_lanes = self.lanes.iter().map(|lane| lane.waiting_bytes + lane.pending.bytes());
        of_lanes.sum::<usize>() + self.unread.as_ref().map_or(0, |(frame, _)| frame.len())
    }

    /// Takes a frame, if there is [capacity](Self::has_capacity). [`poll`](Self::poll) publishes it.
    pub(super) fn push(&mut self, frame: Vec<u8>) {
        self.unread = Some((frame, 0));
    }

    /// Drops the messages that are not published yet. The others are still answered.
    pub(super) fn drop_unpublished(&mut self) {
        self.unread = None;
        for lane in &mut self.lanes {
            lane.waiting.clear();
            lane.waiting_bytes = 0;
            lane.pending.drop_unpublished();
        }
    }

    /// Publishes and answers as much as is possible in the client's turn.
    ///
    /// # Errors
    /// A frame is malformed. Its runs before that point may be published.
    pub(super) fn poll(
        &mut self,
        socket: &mut ClientSocket<ListSocket>,
        context: &mut Context<'_>,
    ) -> Result<(), Malformed> {
        let mut answers = Vec::new();
        let mut wakeups = Wakeups::default();
        let mut read = Ok(());
        loop {
            for lane in &mut self.lanes {
                loop {
                    lane.start_waiting(&mut self.publisher, (&mut socket.turn, &mut wakeups), context);
                    // Each answer makes room for a further message.
                    if !lane.answer(&self.publisher.node, &mut answers, socket, context) || lane.waiting.is_empty() {
                        break;
                    }
                }
            }
            self.lanes
                .retain(|lane| !lane.waiting.is_empty() || !lane.pending.is_empty());
            let before = self.unread.as_ref().map(|(_, at)| *at);
            read = read.and(self.read_runs((&mut socket.turn, &mut wakeups), context));
            if before == self.unread.as_ref().map(|(_, at)| *at) {
                break;
            }
        }
        push_answers(&mut answers, socket);
        self.memory.set(self.held_bytes());
        read
    }

    fn read_runs(&mut self, (turn, wakeups): Step<'_>, context: &mut Context<'_>) -> Result<(), Malformed> {
        let Some((frame, at)) = self.unread.take() else {
            return Ok(());
        };
        let mut rest = &frame[at..];
        while !rest.is_empty() {
            let before = rest;
            let run = Run::take_from(&mut rest)?;
            let known = self.lanes.iter().position(|lane| lane.id == run.lane);
            if turn.is_over() || known.is_none() && self.lanes.len() >= MAX_LANES {
                let at = frame.len() - before.len();
                self.unread = Some((frame, at));
                return Ok(());
            }
            let index = known.unwrap_or_else(|| {
                self.lanes.push(Lane {
                    id: run.lane,
                    ..Lane::default()
                });
                self.lanes.len() - 1
            });
            let lane = &mut self.lanes[index];
            let mut started = 0;
            if !lane.waiting.is_empty()
                || !lane.start(&run, &mut started, &mut self.publisher, (turn, wakeups), context)
            {
                let encoded = &before[..before.len() - rest.len()];
                lane.waiting_bytes += WAITING_RUN_BYTES + encoded.len();
                lane.waiting.push_back((encoded.into(), started));
            }
        }
        Ok(())
    }
}

/// The client's turn, and the readers to wake at the end of this poll.
type Step<'a> = (&'a mut Turn, &'a mut Wakeups);

impl Lane {
    fn start_waiting(&mut self, publisher: &mut RunPublisher, (turn, wakeups): Step<'_>, context: &mut Context<'_>) {
        while self.pending.poll_capacity(context).is_ready()
            && let Some((encoded, mut started)) = self.waiting.pop_front()
        {
            // It was decoded before.
            if let Ok(run) = Run::take_from(&mut &encoded[..])
                && !self.start(&run, &mut started, publisher, (turn, wakeups), context)
            {
                return self.waiting.push_front((encoded, started));
            }
            self.waiting_bytes -= WAITING_RUN_BYTES + encoded.len();
        }
    }

    /// Starts the messages of a run after the first `started`. False if some have to wait.
    fn start(
        &mut self,
        run: &Run<'_>,
        started: &mut usize,
        publisher: &mut RunPublisher,
        (turn, wakeups): Step<'_>,
        context: &mut Context<'_>,
    ) -> bool {
        let prepared = publisher.prepare(run);
        let mut payloads = run.payloads;
        payloads.by_ref().take(*started).for_each(drop);
        while let Some(payload) = { payloads }.next() {
            let must_wait = turn.is_over()
                || self.pending.poll_capacity(context).is_pending()
                || run.options.slows_down && self.poll_rate(publisher, payload.len(), context).is_pending();
            if must_wait {
                return false;
            }
            let first = run.number + *started as u32;
            let RunPublisher {
                node,
                session,
                model,
                prefix,
                ..
            } = publisher;
            let alike = Alike {
                payloads,
                is_detected: false,
                keys: Some(NumberedKeys { prefix, first }),
            };
            let numbers = |count: usize| Numbers {
                first,
                count: count as u8,
            };
            let mut count = match prepared {
                Ok(()) => self
                    .pending
                    .start_together(numbers, model, alike, (node, session), wakeups),
                Err(_) => 0,
            };
            if count == 0 {
                let single = prepared.clone().map(|()| publisher.single(first, payload));
                self.pending
                    .start(context, numbers(1), single, &publisher.node, &publisher.session);
                turn.count_work(1);
                count = 1;
            } else {
                publisher.work += WORK_OF_RUN + count;
                turn.count_work(publisher.work / TOGETHER_PER_COUNT);
                publisher.work %= TOGETHER_PER_COUNT;
            }
            *started += count;
            payloads.by_ref().take(count).for_each(drop);
        }
        true
    }

    /// Ready when the client's rate allows a message of this size.
    fn poll_rate(&mut self, publisher: &RunPublisher, bytes: usize, context: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Some(slowed) = &mut self.slowed {
                std::task::ready!(slowed.as_mut().poll(context));
            }
            // A message counts against the rate only when it is admitted.
            if !self.pending.are_published() && publisher.has_rate_limit() {
                return Poll::Pending;
            }
            let wait = publisher.session.time_until(bytes, publisher.node.uptime());
            self.slowed = (!wait.is_zero()).then(|| Box::pin(sleep(wait)));
            if self.slowed.is_none() {
                return Poll::Ready(());
            }
        }
    }

    /// Answers the messages that are finished, in order. Returns whether there were any.
    fn answer(
        &mut self,
        node: &Node,
        answers: &mut Vec<u8>,
        socket: &mut ClientSocket<ListSocket>,
        context: &mut Context<'_>,
    ) -> bool {
        let mut has_answered = false;
        while let Poll::Ready((Numbers { first: number, count }, outcome)) = self.pending.poll_first(context) {
            has_answered = true;
            match outcome.as_ref().ok().and_then(|receipt| receipt.only_seq(node)) {
                Some(seq) => write_answer(Answer { number, count, seq }, answers),
                None => {
                    push_answers(answers, socket);
                    socket.push(Message::Text(answer_text(number, &outcome)));
                }
            }
        }
        has_answered
    }
}

impl RunPublisher {
    /// Makes the [model](Self::model) that of a run.
    fn prepare(&mut self, run: &Run<'_>) -> Result<(), Refusal> {
        if self.series.replace(run.series) != Some(run.series) {
            self.prefix.clear();
            // Writing to a string cannot fail.
            let _ = write!(self.prefix, "{:016x}", run.series);
        }
        if self.options.0 != run.options {
            self.options = (run.options, PublishOptions::from(run.options).assurance());
        }
        let Publication {
            instance,
            draft,
            assurance,
        } = &mut self.model;
        *instance = run.instance;
        *assurance = self.options.1.clone()?;
        assurance.first_attempt = run.first_attempt;
        let copied = run.head.try_copy_to(draft);
        copied.map_err(|field| Refusal::bad_field(format!("`{field}` is wrong")))?;
        draft.reply_to = draft.reply_to.take().map(parse_reply_to).transpose()?;
        check_destination(run.instance, &draft.topic)
    }

    /// The message of the present run with this number, to be published by itself.
    fn single(&self, number: u32, payload: &[u8]) -> Publication {
        let mut single = self.model.clone();
        single.draft.payload = payload.to_vec();
        single.assurance.request_key = Some(format!("{}/{number}", self.prefix));
        single
    }

    fn has_rate_limit(&self) -> bool {
        let limits = self.session.limits();
        limits.messages_per_second.is_some() || limits.bytes_per_second.is_some()
    }
}

fn push_answers(answers: &mut Vec<u8>, socket: &mut ClientSocket<ListSocket>) {
    if !answers.is_empty() {
        socket.push(Message::Binary(std::mem::take(answers)));
    }
}

fn answer_text(number: u32, outcome: &Outcome) -> String {
    match outcome {
        Ok(receipt) => ServerFrame::Receipt { number, receipt }.text(),
        Err(error) => {
            let status = error.reason().status();
            ServerFrame::Refused { number, status, error }.text()
        }
    }
}
