//! A consumer that delivers messages to one client.
//!
//! It takes as many messages as the client has asked for from its [`Source`], and sends them to the client's
//! connection. It runs as part of that connection, and ends with it.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether::streams::is_of_stream;
use bellwether::{Envelope, Instance, Pattern, Topic};
use bellwether_delivery::MAX_CAPACITY;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::jetstream::api::StreamConsumer;
use crate::jetstream::config::AckPolicy;
use crate::jetstream::frames::{Command, Frame, Message, Target};
use crate::jetstream::home::adopting::goes_on_at_home;
use crate::jetstream::outbox::Outbox;
use crate::jetstream::pull::{PullRequests, Status};
use crate::jetstream::push::{Control, PushFlow};
use crate::jetstream::source::{Found, Source, UnsentJob, has_more};
use crate::jetstream::stream::{Stream, sequence_of};
use crate::jetstream::subjects::AckSubject;
use crate::message_encoder::{HeaderChoice, MessageEncoder};
use crate::server_context::ServerContext;
use crate::subject::{Naming, is_under};

/// A consumer that is a work group ends without requests after this time; the next one starts it again.
const IDLE: Duration = Duration::from_secs(5);
/// How often the source is asked for more, for a client that does not want to wait.
const ASKED_AT_MOST: u32 = 50;
const DELETED: &str = "409 Consumer Deleted";
/// After this status, clients send their requests again.
const ASK_AGAIN: &str = "409 Leadership Change";
pub(crate) const SHUTDOWN: &str = "409 Server Shutdown";

/// How the client gets its messages: on request, or pushed to one of its subscriptions.
pub(crate) enum Demand {
    Pull(PullRequests),
    Push(PushFlow, Target),
}

/// The task that delivers the messages of a consumer.
pub(crate) struct ConsumerTask {
    pub(crate) server: Arc<ServerContext>,
    pub(crate) consumer: Arc<StreamConsumer>,
    pub(crate) source: Source,
    pub(crate) demand: Demand,
    pub(crate) headers: HeaderChoice,
    pub(crate) commands: mpsc::Receiver<Command>,
    pub(crate) outbox: Outbox,
}

/// The state of a running consumer.
#[derive(Default)]
struct Progress {
    /// Messages delivered, and the number of the last one.
    number: u64,
    sequence: u64,
    last: Option<KnownTopic>,
    /// Measures messages for requests with `max_bytes`.
    encoder: MessageEncoder,
}

/// A topic with its subject; `None` if the stream does not have it.
struct KnownTopic {
    instance: Instance,
    topic: String,
    subject: Option<Arc<[u8]>>,
}

impl ConsumerTask {
    /// Delivers messages until the client is gone, the group is deleted, or no request has come for a while.
    pub(crate) async fn run(mut self) {
        let max_idle = match &self.source {
            Source::Group { .. } => IDLE,
            Source::View(_) | Source::Home(_) => self.consumer.config.inactive_after().unwrap_or(IDLE),
        };
        let mut progress = Progress {
            number: self.consumer.deliveries.load(Ordering::Relaxed),
            sequence: self.consumer.delivered.load(Ordering::Relaxed),
            ..Progress::default()
        };
        // The reader goes on at another connection. A heartbeat shows the client whether it has missed messages.
        if let (Demand::Push(flow, _), 1..) = (&mut self.demand, progress.number) {
            flow.beat_at(Instant::now());
        }
        let (mut statuses, mut asked, mut idle_since) = (Vec::new(), 0, Instant::now());
        loop {
            let now = Instant::now();
            self.on_time(now, &mut statuses, &progress).await;
            let wanted = self.demand.wanted();
            self.source.set_wanted(wanted);
            if !self.demand.is_idle() {
                idle_since = now;
            }
            let awaits_end = matches!(&self.demand, Demand::Pull(requests) if requests.await_end());
            let due = self.demand.next_due().unwrap_or_else(|| idle_since + max_idle);
            let group = self.source.group().cloned();
            let is_at_end = self.source.is_at_end();
            // A group gives nothing that is not wanted, but may end.
            let is_polled = wanted > 0 || group.is_some();
            tokio::select! {
                biased;
                command = self.commands.recv() => match command {
                    Some(Command::Deleted) => return self.end(DELETED).await,
                    Some(Command::Replaced) => return self.end(ASK_AGAIN).await,
                    Some(Command::Leaving) => return self.end(SHUTDOWN).await,
                    Some(command) => {
                        asked = 0;
                        self.on_command(command, &mut statuses);
                    }
                    None => break,
                },
                found = poll_fn(|context| self.source.poll_next(context)), if is_polled => match found {
                    Some(found) => {
                        asked = 0;
                        if !self.deliver(found, &mut progress, &mut statuses).await {
                            break;
                        }
                    }
                    None => {
                        let is_adopted = goes_on_at_home(&self.server, &self.consumer).await;
                        return self.end(if is_adopted { ASK_AGAIN } else { DELETED }).await;
                    }
                },
                has_more = has_more(&self.server.node, group.as_ref(), is_at_end), if awaits_end => {
                    asked += 1;
                    if (!has_more || asked >= ASKED_AT_MOST)
                        && let Demand::Pull(requests) = &mut self.demand
                    {
                        asked = 0;
                        requests.on_end(&mut statuses);
                    }
                }
                () = sleep_until(due) => {
                    if self.demand.is_idle() && idle_since.elapsed() >= max_idle {
                        break;
                    }
                }
            }
            if !self.send_statuses(&mut statuses).await {
                break;
            }
        }
    }

    /// Ends the requests that wait.
    async fn end(&mut self, why: &str) {
        let mut statuses = Vec::new();
        if let Demand::Pull(requests) = &mut self.demand {
            self.commands.close();
            while let Ok(command) = self.commands.try_recv() {
                if let Command::Pull(request) = command {
                    statuses.extend(requests.add(request, Instant::now()).err());
                }
            }
            requests.end_all(why, &mut statuses);
        }
        self.send_statuses(&mut statuses).await;
    }

    async fn on_time(&mut self, now: Instant, statuses: &mut Vec<Status>, progress: &Progress) {
        match &mut self.demand {
            Demand::Pull(requests) => {
                requests.on_time(now, statuses);
                self.send_statuses(statuses).await;
            }
            Demand::Push(flow, _) => {
                if let Some(control) = flow.on_time(now) {
                    self.send_control(control, progress).await;
                }
            }
        }
    }

    fn on_command(&mut self, command: Command, statuses: &mut Vec<Status>) {
        match (&mut self.demand, command) {
            (Demand::Pull(requests), Command::Pull(request)) => {
                // A client may have changed them.
                let definitions = self.server.definitions();
                let present = definitions.consumer(self.consumer.stream.name(), &self.consumer.name);
                requests.limits = present
                    .map_or(&self.consumer.config, |present| &present.config)
                    .pull_limits();
                drop(definitions);
                statuses.extend(requests.add(request, Instant::now()).err());
            }
            (Demand::Pull(requests), Command::Unsubscribed(pattern)) => {
                requests.remove(|to| pattern.matches(to.as_bytes()));
            }
            (Demand::Push(flow, _), Command::Confirmed) => flow.on_confirmed(),
            (Demand::Push(..), Command::Pull(request)) => statuses.push(Status {
                to: request.to,
                text: "409 Consumer is push based".to_owned(),
            }),
            (Demand::Push(..), Command::Unsubscribed(_))
            | (Demand::Pull(_), Command::Confirmed)
            | (_, Command::Deleted | Command::Replaced | Command::Leaving) => {}
        }
    }

    /// Returns false if the client is gone.
    async fn deliver(&mut self, found: Found, progress: &mut Progress, statuses: &mut Vec<Status>) -> bool {
        let Found {
            envelope,
            topic,
            delivery,
            pending,
            job,
        } = found;
        let topic = topic.as_deref().unwrap_or(envelope.topic());
        let instance = envelope.instance();
        let stream = Some(&self.consumer.stream).filter(|_| !self.source.is_foreign());
        let is_outside = || self.is_outside(topic);
        let Some(subject) = progress.subject(stream, (&envelope, topic), self.server.naming, is_outside) else {
            match job.and_then(UnsentJob::take) {
                // It must not wait forever.
                Some(job) if self.source.is_foreign() => job.give_up("its topic has no NATS subject"),
                // The stream `EVENTS` does not have the subjects without an instance, but the patterns of the group do.
                Some(job) => job.done(),
                None => {}
            }
            return true;
        };
        let (id, sequence) = (envelope.id(), sequence_of(&envelope));
        let is_acknowledged = self.consumer.config.ack_policy != AckPolicy::None;
        let reply = AckSubject {
            stream: self.consumer.stream.name(),
            consumer: &self.consumer.name,
            origin: (is_acknowledged && !is_of_stream(&envelope)).then_some((id.node, id.epoch, id.seq)),
            delivery,
            sequence,
            number: progress.number + 1,
            time: envelope.timestamp().as_millis().saturating_mul(1_000_000),
            pending,
        };
        let (reply, now) = (reply.text(), Instant::now());
        let names_instance = instance != Instance::Events || !is_under(topic, Topic::NATS);
        let has_payload = !self.consumer.config.headers_only;
        let (target, control) = match &mut self.demand {
            Demand::Pull(requests) => {
                // As clients count: they stop reading at their limit, and what follows would be lost.
                let size = || {
                    progress
                        .encoder
                        .size_in_stream(&envelope, (names_instance, has_payload), self.headers)
                };
                let bytes = subject.len() + reply.len() + requests.counts_bytes().then(size).unwrap_or_default();
                let Some(to) = requests.take(bytes, now, statuses) else {
                    // The message is too large for the requests that waited. The next request gets it; a job is handed
                    // out again when it is dropped.
                    self.source.put_back(envelope, pending);
                    return true;
                };
                (Target::Subject(to), None)
            }
            Demand::Push(flow, target) => (
                target.clone(),
                flow.on_sent(subject.len() + envelope.payload().len(), now),
            ),
        };
        (progress.number, progress.sequence) = (progress.number + 1, sequence);
        self.consumer.delivered.store(progress.sequence, Ordering::Relaxed);
        self.consumer.deliveries.store(progress.number, Ordering::Relaxed);
        let message = Message {
            target,
            subject,
            names_instance,
            reply,
            envelope,
            job,
            is_acknowledged,
            has_payload,
        };
        if !self.outbox.send(Frame::Message(Box::new(message))).await {
            return false;
        }
        match control {
            Some(control) => self.send_control(control, progress).await,
            None => true,
        }
    }

    /// Whether a topic that the stream does not match lies outside of it: under `$nats`, and selected by the group only
    /// because of a wildcard as first level, as in `events.*`. Other messages must be delivered: their subject was
    /// added to the stream after this consumer had begun, or the stream names their topic by an alias.
    fn is_outside(&self, topic: &str) -> bool {
        let settings = self.source.group().and_then(|group| self.server.node.group(group));
        let Some(settings) = settings else { return true };
        let begins_with_wildcard = |pattern: &Pattern| matches!(pattern.levels().next(), Some("*" | "+"));
        let selecting = settings.patterns.iter().filter(|pattern| pattern.matches(topic));
        let mut selecting = selecting.peekable();
        is_under(topic, Topic::NATS) && selecting.peek().is_some() && selecting.all(begins_with_wildcard)
    }

    async fn send_control(&mut self, control: Control, progress: &Progress) -> bool {
        let Demand::Push(_, target) = &self.demand else {
            return true;
        };
        let (text, reply) = match control {
            Control::Heartbeat => {
                let Progress { number, sequence, .. } = progress;
                let text =
                    format!("100 Idle Heartbeat\r\nNats-Last-Consumer: {number}\r\nNats-Last-Stream: {sequence}");
                (text, None)
            }
            Control::Confirm => {
                let StreamConsumer { stream, name, .. } = &*self.consumer;
                let reply = format!("$JS.FC.{}.{name}.{}", stream.name(), progress.number);
                ("100 FlowControl Request".to_owned(), Some(reply))
            }
        };
        let target = target.clone();
        self.outbox.send(Frame::Status { target, reply, text }).await
    }

    /// Returns false if the client is gone.
    async fn send_statuses(&mut self, statuses: &mut Vec<Status>) -> bool {
        for Status { to, text } in statuses.drain(..) {
            let target = Target::Subject(to);
            let status = Frame::Status {
                target,
                reply: None,
                text,
            };
            if !self.outbox.send(status).await {
                return false;
            }
        }
        true
    }
}

impl Progress {
    /// The subject of a topic, if it has one that is in `stream`; `None` for any. `is_outside` decides on topics that
    /// the stream does not match.
    fn subject(
        &mut self,
        stream: Option<&Stream>,
        (message, topic): (&Envelope, &str),
        naming: Naming,
        is_outside: impl FnOnce() -> bool,
    ) -> Option<Arc<[u8]>> {
        let instance = message.instance();
        if let Some(known) = &self.last
            && known.instance == instance
            && known.topic == topic
        {
            return known.subject.clone();
        }
        let mut written = Vec::with_capacity(instance.name().len() + 1 + topic.len());
        let has_subject = naming.write_subject_of(message, topic, &mut written);
        let is_inside = has_subject && (stream.is_none_or(|stream| stream.matches(&written)) || !is_outside());
        let subject: Option<Arc<[u8]>> = is_inside.then(|| written.into());
        self.last = Some(KnownTopic {
            instance,
            topic: topic.to_owned(),
            subject: subject.clone(),
        });
        subject
    }
}

impl Demand {
    fn wanted(&self) -> u32 {
        match self {
            Self::Pull(requests) => requests.wanted(),
            Self::Push(flow, _) if flow.may_send() => MAX_CAPACITY,
            Self::Push(..) => 0,
        }
    }

    fn next_due(&self) -> Option<Instant> {
        match self {
            Self::Pull(requests) => requests.next_due(),
            Self::Push(flow, _) => flow.next_due(),
        }
    }

    fn is_idle(&self) -> bool {
        matches!(self, Self::Pull(requests) if requests.is_empty())
    }
}
