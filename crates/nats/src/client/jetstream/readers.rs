//! Creates, describes and deletes [readers](crate::jetstream::readers), and lets them deliver to this client.

use std::sync::Arc;

use serde_json::json;
use tokio::sync::mpsc;

use super::super::Client;
use super::ClientJetStream;
use super::consumers::{Push, is_meant};
use crate::jetstream::api::{NewConsumer, StreamConsumer, response};
use crate::jetstream::error::ApiError;
use crate::jetstream::frames::Command;
use crate::jetstream::home::reader::HomeReader;
use crate::jetstream::readers::Reader;
use crate::jetstream::source::Source;
use crate::jetstream::stream::Stream;
use crate::jetstream::subjects::{Kind, Request};
use crate::jetstream::view::reader::ViewReader;

/// Readers that deliver to one client. Further ones are refused.
const MAX_READERS: usize = 10_000;

impl ClientJetStream {
    fn check_room_for_reader(&self) -> Result<(), ApiError> {
        let readers = || self.consumers.iter().filter(|running| running.is_reader).count();
        if self.consumers.len() < MAX_READERS || readers() < MAX_READERS {
            return Ok(());
        }
        let why = format!(
            "maximum consumers limit reached: a connection has up to {MAX_READERS} watchers and ordered consumers"
        );
        Err(ApiError::because(400, 10026, why))
    }
}

impl Client {
    /// Carries out a request if it is about a reader, and returns whether it is.
    pub(super) fn carry_out_for_reader(
        &mut self,
        (request, subject): (&Request<'_>, &[u8]),
        new: Option<&NewConsumer>,
        reply: &str,
    ) -> Result<bool, ApiError> {
        let (kind, session) = (request.kind, self.session.clone().ok_or(ApiError::NOT_AUTHENTICATED)?);
        if !matches!(kind, Kind::ConsumerInfo | Kind::ConsumerDelete) && new.is_none() {
            return Ok(false);
        }
        let name = new.map_or(request.consumer(), |new| Some(&new.consumer.name));
        let known = name.and_then(|name| self.reader(request.stream(), name));
        let described = match (new, known) {
            (Some(new), Some(known)) if new.is_same(&known.consumer)? => known.consumer,
            (Some(new), known) => {
                let is_reader = new.is_reader(&self.server, session.caller(), &String::from_utf8_lossy(subject));
                match known {
                    Some(known) if is_reader => self.delete_reader(&known.consumer),
                    Some(_) => {
                        return Err(ApiError::consumer_config(
                            "this needs another name, or a deletion first",
                        ));
                    }
                    None if is_reader => new.check_missing()?,
                    None => return Ok(false),
                }
                self.add_reader(new.consumer.clone())?
            }
            (None, Some(known)) if kind == Kind::ConsumerInfo => known.consumer,
            (None, Some(known)) => {
                self.delete_reader(&known.consumer);
                self.respond(reply, "", &response(kind, Ok(json!({"success": true}))));
                return Ok(true);
            }
            (None, None) => return Ok(false),
        };
        described.check_access(&session)?;
        let present = self.reader(request.stream(), &described.name);
        let (server, is_bound) = (self.server.clone(), present.is_some_and(|reader| reader.is_delivering));
        let outbox = self.outbox();
        self.jetstream().call(reply, async move {
            let _room = outbox.room_for_request(0).await;
            let described = described.describe_reader(&server, is_bound).await;
            Some((String::new(), response(kind, described)))
        });
        Ok(true)
    }

    /// A reader of the client's principal.
    pub(super) fn reader(&self, stream: &str, name: &str) -> Option<Reader> {
        let owner = self.session.as_ref()?.caller().name();
        let found = self.server.readers.get(owner, stream, name);
        found.filter(|reader| reader.consumer.is_current(&self.server))
    }

    fn add_reader(&mut self, consumer: StreamConsumer) -> Result<Arc<StreamConsumer>, ApiError> {
        let session = self.session.clone().ok_or(ApiError::NOT_AUTHENTICATED)?;
        consumer.check_access(&session)?;
        self.jetstream().check_room_for_reader()?;
        let consumer = Arc::new(consumer);
        self.server
            .readers
            .add(session.caller().name(), consumer.clone(), self.server.now());
        if consumer.config.deliver_subject.is_none() {
            let started = self.start_reader(&consumer, None);
            started.inspect_err(|_| self.delete_reader(&consumer))?;
        } else if let Some(number) = self.subscriptions_for(&consumer.config, 0..=u64::MAX, |_| true).first() {
            self.push_reader(&consumer, *number);
        }
        Ok(consumer)
    }

    fn delete_reader(&mut self, consumer: &Arc<StreamConsumer>) {
        if let Some(session) = &self.session {
            self.server.readers.delete(session.caller().name(), consumer);
        }
        self.jetstream()
            .delete(|running| std::ptr::eq(running, &raw const **consumer));
    }

    /// Lets the readers push to a new subscription that have its subject. One that names exactly this subject takes a reader
    /// from another connection: the node may not have noticed yet that the client has lost it.
    pub(in crate::client) fn push_readers_to(&mut self, subscription: u64) {
        let entry = self.subscriptions.entries.get(&subscription);
        let Some((entry, session)) = entry
            .filter(|entry| is_meant(&entry.pattern))
            .zip(self.session.as_ref())
        else {
            return;
        };
        let (server, owner) = (&self.server, session.caller().name());
        let awaited = server.awaited.take(owner, entry.pattern.as_str());
        if let Some(moved) = awaited.and_then(|saved| saved.restore(server)) {
            // The client may have been here before, and further.
            let known = server.readers.get(owner, moved.stream.name(), &moved.name);
            if known.is_none_or(|known| !known.is_delivering && known.consumer.is_behind(&moved)) {
                server.readers.add(owner, Arc::new(moved), server.now());
            }
        }
        let mut readers = server.readers.pushing_to(owner, &entry.pattern);
        readers.retain(
            |Reader {
                 consumer,
                 is_delivering,
             }| {
                let is_exact = consumer.config.deliver_subject.as_deref() == Some(entry.pattern.as_str());
                let mut running = self.jetstream.iter().flat_map(|jetstream| &jetstream.consumers);
                entry.queue.as_deref() == consumer.config.deliver_group.as_deref()
                    && (is_exact || !is_delivering)
                    && !running.any(|running| Arc::ptr_eq(&running.consumer, consumer))
                    && consumer.is_current(&self.server)
            },
        );
        for reader in readers {
            self.push_reader(&reader.consumer, subscription);
        }
    }

    /// Starts the readers that were announced only after their client had subscribed here.
    pub(in crate::client) fn check_awaited(&mut self) {
        let additions = self.server.awaited.additions();
        if std::mem::replace(&mut self.awaited_seen, additions) == additions {
            return;
        }
        let Some(session) = &self.session else { return };
        let mut awaited = self.subscriptions.entries.iter().collect::<Vec<_>>();
        awaited.retain(|(_, entry)| self.server.awaited.has(session.caller().name(), entry.pattern.as_str()));
        for number in awaited.into_iter().map(|(number, _)| *number).collect::<Vec<_>>() {
            self.push_readers_to(number);
        }
    }

    fn push_reader(&mut self, consumer: &Arc<StreamConsumer>, subscription: u64) {
        let started = self.start_reader(consumer, Some(Push::new(&consumer.config, subscription)));
        self.on_push_started(subscription, (consumer.stream.name(), &consumer.name), started);
    }

    /// Lets a reader deliver to this client, after the last message that it has delivered to any.
    pub(super) fn start_reader(
        &mut self,
        consumer: &Arc<StreamConsumer>,
        push: Option<Push>,
    ) -> Result<mpsc::Sender<Command>, ApiError> {
        if consumer.config.deliver_subject.is_some() && push.is_none() {
            return Err(ApiError::bad_request("Consumer is push based"));
        }
        let (server, session) = (
            self.server.clone(),
            self.session.clone().ok_or(ApiError::NOT_AUTHENTICATED)?,
        );
        consumer.check_access(&session)?;
        // The subscription takes its permit when it begins, which is too late for an error.
        drop(session.permit_subscription()?);
        self.jetstream().check_room_for_reader()?;
        let source = match &consumer.stream {
            Stream::Home(home) => Source::Home(Box::new(HomeReader::new(
                server,
                session,
                (home.name.clone(), consumer.clone()),
                self.outbox(),
            ))),
            Stream::View(view) => Source::View(Box::new(ViewReader::new(server, session, view, consumer))),
        };
        Ok(self.start(consumer.clone(), source, push))
    }
}
