//! The consumers that deliver to one client.

use std::collections::BTreeMap;
use std::sync::Arc;

use bellwether::work::GroupBegin;
use bellwether_delivery::ClientWorker;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::super::Client;
use super::{ClientJetStream, Task};
use crate::fault::Fault;
use crate::jetstream::api::{GroupConsumer, StreamConsumer};
use crate::jetstream::config::ConsumerConfig;
use crate::jetstream::consumer::{ConsumerTask, Demand};
use crate::jetstream::error::ApiError;
use crate::jetstream::frames::{Command, MAX_COMMANDS, Target};
use crate::jetstream::home::reader::HomeReader;
use crate::jetstream::pull::{PullRequest, PullRequests, Status};
use crate::jetstream::push::PushFlow;
use crate::jetstream::source::Source;
use crate::jetstream::stream::Stream;
use crate::jetstream::view::reader::ViewReader;
use crate::jetstream::view::sequence::time_of;
use crate::subject_pattern::SubjectPattern;

/// Consumers of a client that only read. When there are more, the oldest unused one is deleted.
const MAX_READERS: usize = 256;

/// A consumer that delivers.
pub(super) struct Running {
    task: u64,
    pub(super) consumer: Arc<StreamConsumer>,
    /// The subscription to which it pushes.
    subscription: Option<u64>,
    pub(super) commands: mpsc::Sender<Command>,
}

/// A consumer that only reads.
pub(super) struct OwnReader {
    consumer: Arc<StreamConsumer>,
    /// Begins when the consumer is created. `None` once that delivers.
    reader: Option<Source>,
}

/// The subscription to which a consumer pushes, and how.
type Push = (u64, Demand);

impl ClientJetStream {
    /// Ends running consumers. Consumers that only read are gone then.
    fn end(&mut self, is_over: impl Fn(&Running) -> bool) {
        for ended in self.consumers.extract_if(.., |running| is_over(running)) {
            self.tasks.remove(ended.task);
            self.readers
                .retain(|own| own.reader.is_some() || !Arc::ptr_eq(&own.consumer, &ended.consumer));
        }
    }

    /// The task of a consumer has ended by itself. Returns whether it has pushed the messages of a view.
    pub(super) fn on_consumer_ended(&mut self, task: u64) -> bool {
        let Some(index) = self.consumers.iter().position(|running| running.task == task) else {
            return false;
        };
        let Running {
            consumer, subscription, ..
        } = self.consumers.swap_remove(index);
        self.remove_reader(consumer.stream.name(), &consumer.name);
        subscription.is_some() && matches!(consumer.stream, Stream::View(_))
    }

    /// Forgets consumers that are deleted. Their tasks end the requests that wait, and then themselves.
    pub(super) fn delete(&mut self, is_deleted: impl Fn(&StreamConsumer) -> bool) {
        self.readers.retain(|own| !is_deleted(&own.consumer));
        for running in self.consumers.extract_if(.., |running| is_deleted(&running.consumer)) {
            // With a full queue, the task ends without a word.
            let _ = running.commands.try_send(Command::Deleted);
        }
    }

    pub(super) fn reader(&self, stream: &str, name: &str) -> Option<Arc<StreamConsumer>> {
        let found = self.readers.iter().find(|own| own.consumer.has_names(stream, name));
        found.map(|own| own.consumer.clone())
    }

    /// Whether a consumer that only reads pushes to a subscription.
    pub(super) fn pushes(&self, consumer: &Arc<StreamConsumer>) -> bool {
        let mut running = self.consumers.iter();
        running.any(|running| running.subscription.is_some() && Arc::ptr_eq(&running.consumer, consumer))
    }

    fn remove_reader(&mut self, stream: &str, name: &str) {
        let before = self.readers.len();
        self.readers.retain(|own| !own.consumer.has_names(stream, name));
        if self.readers.len() < before {
            self.end(|running| running.consumer.has_names(stream, name));
        }
    }
}

impl Client {
    /// Adds a consumer that only reads. It belongs to this connection.
    pub(super) fn add_reader(&mut self, consumer: StreamConsumer) -> Result<Arc<StreamConsumer>, ApiError> {
        let session = self.session.clone().ok_or(ApiError::NOT_AUTHENTICATED)?;
        consumer.check_access(&session)?;
        let consumer = Arc::new(consumer);
        let server = self.server.clone();
        let reader = match &consumer.stream {
            Stream::Home(home) => Source::Home(Box::new(HomeReader::new(
                server,
                session,
                home.name.clone(),
                consumer.clone(),
            ))),
            Stream::View(view) => Source::View(Box::new(ViewReader::new(server, session, view, &consumer))),
        };
        let (stream, name) = (consumer.stream.name(), &*consumer.name);
        let jetstream = self.jetstream();
        jetstream.remove_reader(stream, name);
        if jetstream.readers.len() >= MAX_READERS {
            let unused = jetstream.readers.iter().position(|own| own.reader.is_some());
            let oldest = jetstream.readers.remove(unused.unwrap_or(0)).consumer;
            jetstream.end(|running| Arc::ptr_eq(&running.consumer, &oldest));
        }
        jetstream.readers.push(OwnReader {
            consumer: consumer.clone(),
            reader: Some(reader),
        });
        if consumer.config.deliver_subject.is_some() {
            self.start_pushes(None);
        } else if let Err(err) = self.start_reader(stream, name, None) {
            self.jetstream().remove_reader(stream, name);
            return Err(err);
        }
        Ok(consumer)
    }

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
        let request = match PullRequest::parse(reply, payload) {
            Ok(request) => request,
            Err(status) => {
                self.send_status(&status);
                return true;
            }
        };
        let mut running = self.jetstream().consumers.iter();
        let commands = match running.find(|running| running.consumer.has_names(stream, name)) {
            Some(running) => Ok(running.commands.clone()),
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
            // There is no answer: the client would ask again at once, until the connection ends.
            Err(err) if err == ApiError::STOPPING => None,
            Err(err) => Some(refused(format!("409 {}", err.description()))),
        };
        if let Some(status) = refusal {
            self.send_status(&status);
        }
        true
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

    /// Starts to read for one of the client's own consumers, unless that was done before.
    fn start_reader(&mut self, stream: &str, name: &str, push: Option<Push>) -> Result<(), ApiError> {
        let mut readers = self.jetstream().readers.iter_mut();
        let own = readers.find(|own| own.consumer.has_names(stream, name));
        if let Some((reader, consumer)) = own.and_then(|own| Some((own.reader.take()?, own.consumer.clone()))) {
            let session = self.session.as_ref().ok_or(ApiError::NOT_AUTHENTICATED)?;
            consumer.check_access(session)?;
            // The subscription takes its permit when it begins, which is too late for an error.
            drop(session.permit_subscription()?);
            self.start(consumer, reader, push);
        }
        Ok(())
    }

    fn start(&mut self, consumer: Arc<StreamConsumer>, source: Source, push: Option<Push>) -> mpsc::Sender<Command> {
        let (subscription, demand) = match push {
            Some((subscription, demand)) => (Some(subscription), demand),
            None => (None, Demand::Pull(PullRequests::default())),
        };
        let (commands, receiver) = mpsc::channel(MAX_COMMANDS);
        let jetstream = self.jetstream.get_or_insert_default();
        // The cache may be wrong now: the stream may have been deleted, and created again in another instance.
        jetstream.answered = None;
        let task = ConsumerTask {
            server: self.server.clone(),
            consumer: consumer.clone(),
            source,
            demand,
            commands: receiver,
            frames: jetstream.sender.clone(),
        };
        let task = jetstream.tasks.insert(Task {
            future: Box::pin(async move {
                task.run().await;
                None
            }),
            to: String::new(),
            is_consumer: true,
        });
        jetstream.consumers.push(Running {
            task,
            consumer,
            subscription,
            commands: commands.clone(),
        });
        commands
    }

    /// Starts the consumers that push to a subscription of this client, or to any, if they do not run yet.
    pub(in crate::client) fn start_pushes(&mut self, subscription: Option<u64>) {
        // Most subscriptions are inboxes, to which no consumer pushes: then nothing is copied under the lock.
        let only = subscription.and_then(|number| self.subscriptions.entries.get(&number));
        let may_push = |config: &ConsumerConfig| {
            let subject = config.deliver_subject.as_deref();
            subject.is_some_and(|subject| only.is_none_or(|entry| entry.pattern.matches(subject.as_bytes())))
        };
        // Stream, name and configuration of each, and whether it only reads.
        let pushing: Vec<(String, String, ConsumerConfig, bool)> = {
            let definitions = self.server.definitions();
            if subscription.is_none() {
                self.definitions_seen = definitions.register.changes();
            }
            let own = self.jetstream.iter().flat_map(|jetstream| &jetstream.readers);
            let own = own.filter(|own| own.reader.is_some()).map(|own| &own.consumer);
            let own = own.map(|consumer| (consumer.stream.name(), &consumer.name, &consumer.config, true));
            let groups = definitions.consumers();
            let groups = groups.map(|consumer| (&*consumer.stream, &consumer.name, &consumer.config, false));
            own.chain(groups)
                .filter(|(_, _, config, _)| may_push(config))
                .map(|(stream, name, config, is_reader)| (stream.to_owned(), name.clone(), config.clone(), is_reader))
                .collect()
        };
        let range = subscription.map_or(0..=u64::MAX, |number| number..=number);
        // A message goes to one worker: a client that subscribes to everything must not take it from the intended one.
        let is_meant = |pattern: &SubjectPattern| !matches!(pattern.as_str().split('.').next(), Some("*" | ">"));
        for (stream, name, config, is_reader) in pushing {
            let subject = config.deliver_subject.as_deref().unwrap_or_default();
            let entries = self.subscriptions.entries.range(range.clone());
            let matching = entries.filter(|(_, entry)| {
                entry.queue.as_deref() == config.deliver_group.as_deref()
                    && entry.pattern.matches(subject.as_bytes())
                    && (is_reader || is_meant(&entry.pattern))
            });
            let numbers: Vec<u64> = matching.map(|(number, _)| *number).collect();
            for number in numbers {
                let runs = |running: &Running| {
                    running.subscription == Some(number) && running.consumer.has_names(&stream, &name)
                };
                if self.jetstream().consumers.iter().any(runs) {
                    continue;
                }
                let flow = PushFlow::new(config.heartbeat(), config.flow_control, Instant::now());
                let target = Target::Subscription(number, subject.into());
                let push = Some((number, Demand::Push(flow, target)));
                let started = match is_reader {
                    true => self.start_reader(&stream, &name, push),
                    false => GroupConsumer::find(&self.server, &stream, &name)
                        .and_then(|consumer| self.start_group(consumer, push))
                        .map(drop),
                };
                match started {
                    Ok(()) => {}
                    Err(err) if err.is_refusal() => self.refuse_push(number, &err),
                    // The consumer is gone, or the node stops.
                    Err(err) => tracing::debug!(
                        client = self.options.name(), %stream, consumer = %name, err = err.description(),
                        "a NATS client gets nothing from a consumer"
                    ),
                }
            }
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
            && let Ok(pattern) = SubjectPattern::parse(subject.as_bytes())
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
