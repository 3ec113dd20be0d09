//! JetStream for one client: its requests, and the deliveries of its consumers.
//!
//! Requests and consumers run as tasks within the connection, so they end with it, and wait while it is slow.

mod answers;
mod appending;
mod consumers;
mod publishing;
mod readers;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bellwether_delivery::{ReadySet, max_payload_bytes};
use tokio::sync::watch;

use self::answers::Answered;
use self::appending::{OpenBatch, Unanswered};
use self::consumers::Running;
pub(super) use self::publishing::has_condition;
use super::{Client, Hold, Outcome};
use crate::fault::{Fault, Quoted};
use crate::jetstream::api::{Call, NewConsumer, refusal};
use crate::jetstream::error::ApiError;
use crate::jetstream::frames::{Command, Frame, Message, Response, Target};
use crate::jetstream::home::atomic::AtomicBatches;
use crate::jetstream::outbox::{Frames, Outbox};
use crate::jetstream::pull::{PullRequests, Status};
use crate::jetstream::source::UnsentJob;
use crate::jetstream::subjects::{Kind, Published, Request};
use crate::jetstream::unfinished::Unfinished;
use crate::operation::Publish;

/// The weight of a client's calls: its requests and answers that are not finished. From this weight on, no further input is
/// read.
const MAX_CALLS_WEIGHT: usize = 1024;
/// The weight of most calls, of which a client can so have 256.
const CALL_WEIGHT: usize = 4;
/// An append only waits in a queue, and shares a sync with the appends beside it. So more of them make larger batches.
const APPEND_WEIGHT: usize = 1;
/// Size of the payloads of calls, and of the waiting messages of fast batches. From this size on, no further input is read.
const MAX_CALLS_BYTES: usize = 16 * 1024 * 1024;
/// Payload of a request in bytes. A longer one is refused.
const MAX_REQUEST_BYTES: usize = 64 * 1024;

pub(super) struct ClientJetStream {
    outbox: Outbox,
    frames: Frames,
    tasks: ReadySet<Task>,
    /// Whether a call may not have had its first poll, which gives it its place among the requests to a stream.
    has_new_calls: bool,
    unanswered: Vec<Unanswered>,
    /// The weight of the unanswered appends, and of the tasks that are not consumers.
    calls_weight: usize,
    /// The payloads of these.
    payloads: Unfinished,
    /// The pull requests that wait, for all consumers.
    pulls: Unfinished,
    /// Pull requests for which the stopping node has started no consumer.
    unserved: PullRequests,
    /// The uptime until which a leaving client is kept for the ends of its pull requests.
    pulls_end_by: Option<Duration>,
    consumers: Vec<Running>,
    /// Notified when a stream with a home has changed. `None` before the first request.
    streams_changed: Option<watch::Receiver<()>>,
    atomic: AtomicBatches,
    fast: Vec<OpenBatch>,
    /// The consumer whose message was answered last.
    answered: Option<Answered>,
    /// The last subject to which something was sent, and its subscription.
    last_target: Option<(Arc<str>, u64)>,
}

/// Headers and payload of a response.
type Answer = (String, Vec<u8>);

struct Task {
    future: Pin<Box<dyn Future<Output = Option<Answer>> + Send>>,
    /// Subject for the response.
    to: String,
    /// The weight of a call. `None` for a consumer.
    weight: Option<usize>,
}

impl Task {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Response>> {
        let answer = ready!(self.future.as_mut().poll(context));
        let to = std::mem::take(&mut self.to);
        Poll::Ready(answer.map(|(headers, payload)| Response { to, headers, payload }))
    }
}

impl Default for ClientJetStream {
    fn default() -> Self {
        let (outbox, frames) = Outbox::new();
        Self {
            outbox,
            frames,
            tasks: ReadySet::default(),
            has_new_calls: false,
            unanswered: Vec::new(),
            calls_weight: 0,
            payloads: Unfinished::default(),
            pulls: Unfinished::default(),
            unserved: PullRequests::default(),
            pulls_end_by: None,
            consumers: Vec::new(),
            streams_changed: None,
            atomic: AtomicBatches::default(),
            fast: Vec::new(),
            answered: None,
            last_target: None,
        }
    }
}

impl ClientJetStream {
    /// Sends the client the headers and payload that `answer` returns, once it is ready. No task is polled while much
    /// output is pending, so a response is not built before the client reads.
    fn call(&mut self, to: &str, answer: impl Future<Output = Option<Answer>> + Send + 'static) {
        self.call_with_weight(to, CALL_WEIGHT, answer);
    }

    fn call_with_weight(
        &mut self,
        to: &str,
        weight: usize,
        answer: impl Future<Output = Option<Answer>> + Send + 'static,
    ) {
        self.calls_weight += weight;
        self.has_new_calls = true;
        self.tasks.insert_while_awake(Task {
            future: Box::pin(answer),
            to: to.to_owned(),
            weight: Some(weight),
        });
    }

    pub(super) fn may_call(&self) -> bool {
        self.calls_weight < MAX_CALLS_WEIGHT && self.payloads.bytes() < MAX_CALLS_BYTES
    }

    /// An append is queued at once, and must not overtake an earlier call, such as a purge.
    pub(super) fn may_append(&self) -> bool {
        self.may_call() && !self.has_new_calls
    }

    pub(super) fn has_calls(&self) -> bool {
        self.calls_weight > 0
    }

    pub(super) fn poll_woken(&self, context: &mut Context<'_>) -> Poll<()> {
        self.tasks.poll_woken(context)
    }

    /// Returns whether the task has pushed the messages of a view.
    fn on_task_ended(&mut self, key: u64) -> bool {
        let Some(task) = self.tasks.remove(key) else {
            return false;
        };
        let Some(weight) = task.weight else {
            return self.on_consumer_ended(key);
        };
        self.calls_weight -= weight;
        false
    }
}

impl Client {
    /// Handles a message on a subject of JetStream. `None`: nothing answers there.
    pub(super) fn on_jetstream(&mut self, message: &Publish<'_>) -> Option<Outcome> {
        let Some(published) = Published::parse(std::str::from_utf8(message.subject).ok()?) else {
            return self.refuse_unknown(message);
        };
        if !self.jetstream().may_call() {
            return Some(Outcome::Retry(Hold::Calls));
        }
        let reply = message.reply.and_then(|reply| std::str::from_utf8(reply).ok());
        match published {
            Published::Ack(ack) => match self.on_answer(&ack, message.payload, reply) {
                Ok(true) => self.show(message, true),
                // As with a NATS server, there is no responder to confirm it.
                Ok(false) => {
                    if let (Some(reply), true) = (message.reply, self.options.no_responders) {
                        self.send_no_responders(message.subject, reply);
                    }
                }
                Err(err) => {
                    self.fail(Fault::not_published(message.subject, err.description()));
                    return Some(Outcome::Done);
                }
            },
            Published::FlowControl { stream, consumer } => {
                let all = self.jetstream().consumers.iter();
                all.filter(|running| running.consumer.has_names(stream, consumer))
                    // A consumer that is too busy for this confirmation gets the next one.
                    .for_each(|running| drop(running.commands.try_send(Command::Confirmed)));
            }
            Published::Request(request) => {
                if let Some(waiting) = self.wait_for_captured() {
                    return Some(Outcome::Retry(Hold::Until(waiting)));
                }
                self.end_consumers_of_deleted();
                if !matches!(request.kind, Kind::DirectGet | Kind::MessageGet) {
                    self.show(message, request.kind == Kind::Next);
                }
                // A request without a subject for the response has no effect.
                if let Some(reply) = reply
                    && !self.on_request(&request, message.subject, message.payload, reply)
                    && self.options.no_responders
                {
                    self.send_no_responders(message.subject, reply.as_bytes());
                }
            }
        }
        Some(self.acknowledge())
    }

    pub(super) fn jetstream(&mut self) -> &mut ClientJetStream {
        self.jetstream.get_or_insert_default()
    }

    /// The outbox for a new request or consumer.
    fn outbox(&mut self) -> Outbox {
        let queued_bytes = self.session.as_ref().map_or(0, |session| session.limits().queued_bytes);
        let payload_bytes = max_payload_bytes(&self.server.node);
        self.jetstream().outbox.within(queued_bytes, payload_bytes)
    }

    /// Answers a request that is not supported, unless a program has subscribed to it.
    fn refuse_unknown(&mut self, message: &Publish<'_>) -> Option<Outcome> {
        let request = message.subject.strip_prefix(b"$JS.API.")?;
        let reply = message.reply.filter(|_| !self.is_watched(message.subject))?;
        let why = format!("the request `{}` is not supported", Quoted::new(request));
        let answer = serde_json::json!({"error": ApiError::bad_request(why)}).to_string();
        self.respond(&String::from_utf8_lossy(reply), "", answer.as_bytes());
        Some(self.acknowledge())
    }

    /// Publishes a request or an answer for those who have subscribed to its subject.
    fn show(&mut self, message: &Publish<'_>, is_of_delivery: bool) {
        if (!is_of_delivery || self.server.are_deliveries_watched(self.input_at)) && self.is_watched(message.subject) {
            self.publish_quietly(message);
        }
    }

    fn is_watched(&self, subject: &[u8]) -> bool {
        let place = self.server.naming.place_of(subject);
        place.is_ok_and(|(_, topic)| self.server.is_watched(&topic))
    }

    /// Returns false if there is no consumer that could answer.
    fn on_request(&mut self, request: &Request<'_>, subject: &[u8], payload: &[u8], reply: &str) -> bool {
        if request.kind == Kind::Next {
            let name = request.consumer().unwrap_or_default();
            return self.on_pull(request.stream(), name, payload, reply);
        }
        if request.kind == Kind::DirectGet && self.server.stream(request.stream()).is_err() {
            return false;
        }
        if let Err(err) = self.carry_out(request, subject, payload, reply) {
            let (headers, payload) = refusal(request.kind, err);
            self.respond(reply, &headers, &payload);
        }
        true
    }

    /// Handles the part that concerns the connection. A task does the rest, and sends the response.
    fn carry_out(
        &mut self,
        request: &Request<'_>,
        subject: &[u8],
        payload: &[u8],
        reply: &str,
    ) -> Result<(), ApiError> {
        let session = self.session.clone().ok_or(ApiError::NOT_AUTHENTICATED)?;
        // It counts as a message that the client publishes.
        session.spend(payload.len(), self.input_at)?;
        if payload.len() > MAX_REQUEST_BYTES {
            let why = format!("the request has more than {MAX_REQUEST_BYTES} bytes");
            return Err(ApiError::bad_request(why));
        }
        let new = match request.kind {
            Kind::ConsumerCreate | Kind::DurableCreate => Some(NewConsumer::read(&self.server, request, payload)?),
            _ => None,
        };
        if self.carry_out_for_reader((request, subject), new.as_ref(), reply)? {
            return Ok(());
        }
        let call = Call::new(self.server.clone(), session, (request, subject), payload, new);
        let answer = call.answer(reply.to_owned(), self.outbox());
        let counted = self.jetstream().payloads.add(payload.len());
        self.jetstream().call(reply, async move {
            let _counted = counted;
            answer.await
        });
        Ok(())
    }

    /// Polls requests and consumers, and passes their output to the client. Returns whether there was any.
    pub(crate) fn pump_jetstream(&mut self) -> bool {
        let mut has_progress = false;
        while !self.turn.is_over()
            && !self.has_enough()
            && let Some(jetstream) = &mut self.jetstream
        {
            let Some((key, response)) = jetstream.tasks.next(Task::poll) else {
                has_progress |= std::mem::take(&mut jetstream.has_new_calls);
                break;
            };
            has_progress = true;
            if jetstream.on_task_ended(key) {
                // The view may have got a home.
                self.start_pushes(None);
            }
            if let Some(Response { to, headers, payload }) = response {
                self.turn.count(payload.len());
                self.respond(&to, &headers, &payload);
                // The request may have created a consumer that pushes.
                self.check_definitions();
            }
        }
        while !self.turn.is_over()
            && !self.has_enough()
            && let Some(jetstream) = &mut self.jetstream
            && let Some(frame) = jetstream.frames.next()
        {
            has_progress = true;
            match frame {
                Frame::Message(message) => self.deliver(*message),
                Frame::Response(Response { to, headers, payload }) => {
                    self.turn.count(payload.len());
                    self.respond(&to, &headers, &payload);
                }
                Frame::Status { target, reply, text } => self.send_to(&target, reply.as_deref(), &text, b""),
            }
        }
        has_progress
    }

    fn deliver(&mut self, mut message: Message) {
        self.turn.count(message.envelope.payload().len());
        let Some(number) = self.subscription_of(&message.target) else {
            // Dropped, so another worker gets it.
            self.on_no_interest(&message.target);
            return;
        };
        match message.job.take().and_then(UnsentJob::take) {
            Some(job) if message.is_acknowledged => drop(job.detach()),
            Some(job) => job.done(),
            None => {}
        }
        let choice = self.header_choice();
        self.write_to(number, |encoder, sid, out| {
            encoder.write_of_stream(&message, sid, choice, out)
        });
    }

    fn subscription_of(&mut self, target: &Target) -> Option<u64> {
        let subject = match target {
            Target::Subscription(number, _) => return self.subscriptions.is_open(*number).then_some(*number),
            Target::Subject(subject) => subject,
        };
        // Many messages go to the same subject, and the client may have many subscriptions.
        let last = self.jetstream().last_target.as_ref();
        let last = last.filter(|(known, _)| Arc::ptr_eq(known, subject));
        let last = last.map(|(_, number)| *number);
        if let Some(number) = last.filter(|number| self.subscriptions.is_open(*number)) {
            return Some(number);
        }
        let number = self.subscription_to(subject.as_bytes())?;
        self.jetstream().last_target = Some((subject.clone(), number));
        Some(number)
    }

    /// The subscription that gets what this node itself sends on a subject.
    pub(super) fn subscription_to(&self, subject: &[u8]) -> Option<u64> {
        self.subscriptions.matching(self.server.naming.without_prefix(subject))
    }

    fn send_status(&mut self, status: &Status) {
        self.send_to(&Target::Subject(status.to.clone()), None, &status.text, b"");
    }

    /// Sends a response to a subscription of this client, unless it has named no subject for that.
    fn respond(&mut self, to: &str, headers: &str, payload: &[u8]) {
        if !to.is_empty()
            && let Some(number) = self.subscription_to(to.as_bytes())
        {
            self.send_control(number, (to, None), headers, payload);
        }
    }

    fn send_to(&mut self, target: &Target, reply: Option<&str>, headers: &str, payload: &[u8]) {
        let Some(number) = self.subscription_of(target) else {
            return;
        };
        let (Target::Subject(subject) | Target::Subscription(_, subject)) = target;
        self.send_control(number, (subject, reply), headers, payload);
    }

    /// Sends a message of this node itself to a subscription. `headers` may be empty.
    pub(super) fn send_control(
        &mut self,
        number: u64,
        (subject, reply): (&str, Option<&str>),
        headers: &str,
        payload: &[u8],
    ) {
        let headers = Some(headers).filter(|headers| !headers.is_empty());
        self.write_to(number, |encoder, sid, out| {
            encoder.write_control((subject, sid, reply), headers, payload, out);
            None
        });
    }
}
