//! The consumers that deliver to one client.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bellwether::work::GroupBegin;
use bellwether_delivery::ClientWorker;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::super::Client;
use super::{ClientJetStream, Task};
use crate::fault::Fault;
use crate::jetstream::api::{GroupConsumer, StreamConsumer};
use crate::jetstream::config::ConsumerConfig;
use crate::jetstream::consumer::{ConsumerTask, Demand, SHUTDOWN};
use crate::jetstream::definitions::Consumer;
use crate::jetstream::error::ApiError;
use crate::jetstream::frames::{Command, MAX_COMMANDS, Target};
use crate::jetstream::pull::{PullRequest, PullRequests, Status};
use crate::jetstream::push::PushFlow;
use crate::jetstream::readers::Delivering;
use crate::jetstream::source::Source;
use crate::jetstream::stream::Stream;
use crate::jetstream::view::sequence::time_of;
use crate::subject_pattern::SubjectPattern;

/// Memory of the pull requests of a connection that wait. Beyond it, a further one is refused.
const MAX_PULLS_BYTES: usize = 4 * 1024 * 1024;
/// Longest wait for consumers to end their pull requests, before their client is disconnected.
const PULLS_END_WITHIN: Duration = Duration::from_secs(1);

/// A consumer that delivers.
pub(super) struct Running {
    task: u64,
    pub(super) consumer: Arc<StreamConsumer>,
    /// The subscription to which it pushes.
    subscription: Option<u64>,
    pub(super) commands: mpsc::Sender<Command>,
    pub(super) is_reader: bool,
}

/// The subscription to which a consumer pushes, and how.
pub(super) struct Push(u64, Demand);

impl Push {
    pub(super) fn new(config: &ConsumerConfig, subscription: u64) -> Self {
        let flow = PushFlow::new(config.heartbeat(), config.flow_control, Instant::now());
        let subject = config.deliver_subject.as_deref().unwrap_or_default();
        Self(
            subscription,
            Demand::Push(flow, Target::Subscription(subscription, subject.into())),
        )
    }
}

/// A message goes to one client: one that subscribes to everything must not take it from the intended one.
pub(super) fn is_meant(pattern: &SubjectPattern) -> bool {
    !matches!(pattern.as_str().split('.').next(), Some("*" | ">"))
}

impl ClientJetStream {
    /// Ends the deliveries of consumers to this client.
    fn end(&mut self, is_over: impl Fn(&Running) -> bool) {
        for ended in self.consumers.extract_if(.., |running| is_over(running)) {
            self.tasks.remove(ended.task);
        }
    }

    /// The task of a consumer has ended by itself. Returns whether it has pushed the messages of a view.
    pub(super) fn on_consumer_ended(&mut self, task: u64) -> bool {
        let Some(index) = self.consumers.iter().position(|running| running.task == task) else {
            return false;
        };
        let ended = self.consumers.remove(index);
        ended.subscription.is_some() && matches!(ended.consumer.stream, Stream::View(_))
    }

    /// Forgets consumers that are deleted. Their tasks end the requests that wait, and then themselves.
    pub(super) fn delete(&mut self, is_deleted: impl Fn(&StreamConsumer) -> bool) {
        for running in self.consumers.extract_if(.., |running| is_deleted(&running.consumer)) {
            // With a full queue, the task ends without a word.
            let _ = running.commands.try_send(Command::Deleted);
        }
    }
}

impl Client {
    /// Ends the consumers whose stream was deleted since the last request.
    pub(super) fn end_consumers_of_deleted(&mut self) {
        let (server, jetstream) = (&self.server, self.jetstream.get_or_insert_default());
        let changes = jetstream
            .streams_changed
            .get_or_insert_with(|| server.node.streams().changes());
        if changes.has_changed().unwrap_or(false) {
            changes.mark_unchanged();
            jetstream.delete(|consumer| match &consumer.stream {
                Stream::Home(home) => {
                    server.node.streams().get(&home.name).map(|info| info.created_at) != Some(home.created)
                }
                Stream::View(_) => false,
            });
        }
    }

    /// Serves a pull request. Returns false if there is no such consumer.
    pub(super) fn on_pull(&mut self, stream: &str, name: &str, payload: &[u8], reply: &str) -> bool {
        let refused = |text: String| Status { to: reply.into(), text };
        let mut request = match PullRequest::parse(reply, payload) {
            Ok(request) => request,
            Err(status) => {
                self.send_status(&status);
                return true;
            }
        };
        let pulls = &self.jetstream().pulls;
        if pulls.bytes() >= MAX_PULLS_BYTES {
            self.send_status(&refused("409 Exceeded MaxWaiting".to_owned()));
            return true;
        }
        request.counted = pulls.add(size_of::<PullRequest>() + reply.len());
        let mut running = self.jetstream().consumers.iter();
        let running = running.find(|running| running.consumer.has_names(stream, name));
        let commands = match running.map(|running| running.commands.clone()) {
            Some(commands) => Ok(commands),
            None if let Some(reader) = self.reader(stream, name) => self.start_reader(&reader.consumer, None),
            None => match GroupConsumer::find(&self.server, stream, name) {
                Ok(consumer) => self.start_group(consumer, None),
                Err(_) => return false,
            },
        };
        let refusal = match commands {
            Ok(commands) => commands
                .try_send(Command::Pull(request))
                .err()
                .map(|_| refused("409 Exceeded MaxWaiting".to_owned())),
            // It is answered when the connection ends. Before that, the client would ask again at once.
            Err(err) if err == ApiError::STOPPING => self.jetstream().unserved.add(request, Instant::now()).err(),
            Err(err) => Some(refused(format!("409 {}", err.description()))),
        };
        if let Some(status) = refusal {
            self.send_status(&status);
        }
        true
    }

    /// Ends the pull requests of a client that is about to be disconnected: libraries count what they have asked for, and
    /// would wait for it at the next node. Returns whether statuses are still on their way.
    pub(in crate::client) fn end_pulls(&mut self) -> bool {
        let Some(jetstream) = &mut self.jetstream else {
            return false;
        };
        let (now, mut statuses) = (self.server.now(), Vec::new());
        let pulled = || {
            jetstream
                .consumers
                .iter()
                .filter(|running| running.subscription.is_none())
        };
        let is_pulled = pulled().next().is_some();
        if is_pulled && jetstream.pulls_end_by.is_none() {
            // With a full queue, the task ends without a word.
            pulled().for_each(|running| drop(running.commands.try_send(Command::Leaving)));
            jetstream.pulls_end_by = Some(now + PULLS_END_WITHIN);
        }
        let is_awaited = (is_pulled || !jetstream.frames.is_empty()) && Some(now) < jetstream.pulls_end_by;
        jetstream.unserved.end_all(SHUTDOWN, &mut statuses);
        for status in &statuses {
            self.send_status(status);
        }
        is_awaited
    }

    /// Starts to work on the group that a consumer is.
    fn start_group(&mut self, found: GroupConsumer, push: Option<Push>) -> Result<mpsc::Sender<Command>, ApiError> {
        if found.consumer.config.deliver_subject.is_some() && push.is_none() {
            return Err(ApiError::bad_request("Consumer is push based"));
        }
        let session = self.session.as_ref().ok_or(ApiError::NOT_AUTHENTICATED)?;
        let worker = ClientWorker::open(&self.server.node, session, &found.group, &BTreeMap::new())?;
        worker.set_capacity(0);
        // Unless the group was rewound since.
        let begin = self.server.node.group(&found.group).map(|group| group.begin);
        let first = found.consumer.config.opt_start_seq;
        let source = Source::Group {
            worker: Box::new(worker),
            capacity: 0,
            is_foreign: found.is_foreign,
            // A stream with a home leaves out the earlier ones itself.
            first: first.filter(|first| begin == Some(GroupBegin::Time(time_of(*first)))),
        };
        Ok(self.start(Arc::new(found.consumer), source, push))
    }

    pub(super) fn start(
        &mut self,
        consumer: Arc<StreamConsumer>,
        source: Source,
        push: Option<Push>,
    ) -> mpsc::Sender<Command> {
        let (subscription, demand) = match push {
            Some(Push(subscription, demand)) => (Some(subscription), demand),
            None => (None, Demand::Pull(PullRequests::default())),
        };
        let (commands, receiver) = mpsc::channel(MAX_COMMANDS);
        let (headers, is_reader) = (self.header_choice(), !matches!(source, Source::Group { .. }));
        let owner = self
            .session
            .as_ref()
            .filter(|_| is_reader)
            .map(|session| session.caller().name());
        let delivering = owner.map(|owner| Delivering::begin(&self.server, owner, &consumer, commands.clone()));
        let outbox = self.outbox();
        let jetstream = self.jetstream.get_or_insert_default();
        // The cache may be wrong now: the stream may have been deleted, and created again in another instance.
        jetstream.answered = None;
        let task = ConsumerTask {
            server: self.server.clone(),
            consumer: consumer.clone(),
            source,
            demand,
            headers,
            commands: receiver,
            outbox,
        };
        let task = jetstream.tasks.insert(Task {
            future: Box::pin(async move {
                task.run().await;
                if let Some(delivering) = delivering {
                    delivering.end();
                }
                None
            }),
            to: String::new(),
            weight: None,
        });
        jetstream.consumers.push(Running {
            task,
            consumer,
            subscription,
            commands: commands.clone(),
            is_reader,
        });
        commands
    }

    /// Starts the work groups that push to a subscription of this client, or to any, if they do not run yet.
    pub(in crate::client) fn start_pushes(&mut self, subscription: Option<u64>) {
        // Most subscriptions are inboxes, to which no consumer pushes: then nothing is copied under the lock.
        let only = subscription.and_then(|number| self.subscriptions.entries.get(&number));
        let may_push = |config: &ConsumerConfig| {
            let subject = config.deliver_subject.as_deref();
            subject.is_some_and(|subject| only.is_none_or(|entry| entry.pattern.matches(subject.as_bytes())))
        };
        let pushing: Vec<Consumer> = {
            let definitions = self.server.definitions();
            if subscription.is_none() {
                self.definitions_seen = definitions.register.changes();
            }
            let all = definitions.consumers();
            all.filter(|consumer| may_push(&consumer.config)).cloned().collect()
        };
        let range = subscription.map_or(0..=u64::MAX, |number| number..=number);
        for Consumer {
            stream, name, config, ..
        } in pushing
        {
            for number in self.subscriptions_for(&config, range.clone(), is_meant) {
                let runs = |running: &Running| {
                    running.subscription == Some(number) && running.consumer.has_names(&stream, &name)
                };
                if !self.jetstream().consumers.iter().any(runs) {
                    let found = GroupConsumer::find(&self.server, &stream, &name);
                    let started = found.and_then(|found| self.start_group(found, Some(Push::new(&config, number))));
                    self.on_push_started(number, (&stream, &name), started);
                }
            }
        }
    }

    /// The subscriptions with these numbers that have the subject and the queue group to which a consumer pushes.
    pub(super) fn subscriptions_for(
        &self,
        config: &ConsumerConfig,
        numbers: RangeInclusive<u64>,
        is_chosen: fn(&SubjectPattern) -> bool,
    ) -> Vec<u64> {
        let subject = config.deliver_subject.as_deref().unwrap_or_default();
        let matching = self
            .subscriptions
            .all_matching(subject.as_bytes())
            .filter(|(number, entry)| {
                numbers.contains(number)
                    && entry.queue.as_deref() == config.deliver_group.as_deref()
                    && is_chosen(&entry.pattern)
            });
        let mut matching: Vec<u64> = matching.map(|(number, _)| number).collect();
        matching.sort_unstable();
        matching
    }

    pub(super) fn on_push_started<T>(
        &mut self,
        subscription: u64,
        (stream, consumer): (&str, &str),
        started: Result<T, ApiError>,
    ) {
        match started {
            Ok(_) => {}
            Err(err) if err.is_refusal() => self.refuse_push(subscription, &err),
            // The consumer is gone, or the node stops.
            Err(err) => tracing::debug!(
                client = self.options.name(),
                stream,
                consumer,
                err = err.description(),
                "a NATS client gets nothing from a consumer"
            ),
        }
    }

    /// Sends the client an error because a consumer does not push to one of its subscriptions. Only one for each: the
    /// consumer is tried again whenever another one changes.
    fn refuse_push(&mut self, subscription: u64, err: &ApiError) {
        if let Some(entry) = self.subscriptions.entry(subscription)
            && !std::mem::replace(&mut entry.has_push_error, true)
        {
            let subject = entry.pattern.as_str().as_bytes();
            let fault = Fault::not_subscribed(subject, err.description());
            self.fail(fault);
        }
    }

    /// Starts pushes if consumers were created or changed since the last time.
    pub(in crate::client) fn check_definitions(&mut self) {
        let changes = self.server.definitions().register.changes();
        if changes != self.definitions_seen {
            self.start_pushes(None);
        }
    }

    /// The client has no subscription for these messages any more.
    pub(super) fn on_no_interest(&mut self, target: &Target) {
        if let Target::Subject(subject) = target
            && let Ok(pattern) = SubjectPattern::parse(subject.as_bytes(), self.server.naming)
        {
            self.on_unsubscribed(None, &pattern);
        }
    }

    /// Ends the source of a subscription's deliveries.
    pub(in crate::client) fn on_unsubscribed(&mut self, number: Option<u64>, pattern: &SubjectPattern) {
        let Some(jetstream) = &mut self.jetstream else { return };
        if number.is_some() {
            jetstream.end(|running| running.subscription == number);
        }
        let pulled = jetstream
            .consumers
            .iter()
            .filter(|running| running.subscription.is_none());
        // One that is busy notices when it delivers.
        pulled.for_each(|running| drop(running.commands.try_send(Command::Unsubscribed(pattern.clone()))));
    }

    /// Ends the consumers whose messages the client may no longer receive, and those whose subscription was ended.
    pub(in crate::client) fn end_denied_consumers(&mut self) {
        let (Some(jetstream), Some(session)) = (&mut self.jetstream, &self.session) else {
            return;
        };
        let check = |running: &Running| running.consumer.check_access(session);
        let denied = jetstream.consumers.iter();
        let denied = denied.filter_map(|running| Some((running.subscription?, check(running).err()?)));
        let denied: Vec<(u64, ApiError)> = denied.collect();
        let subscriptions = &self.subscriptions;
        let has_subscription = |number: Option<u64>| number.is_none_or(|number| subscriptions.is_open(number));
        jetstream.end(|running| !has_subscription(running.subscription) || check(running).is_err());
        for (subscription, err) in denied {
            self.refuse_push(subscription, &err);
        }
    }
}
