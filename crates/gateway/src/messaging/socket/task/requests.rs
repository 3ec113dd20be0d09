//! Carries out the requests of a client.

use std::task::Context;

use bellwether_delivery::{ClientSubscription, ClientWorker, PublishOptions, Refusal, admit_subscriber};

use super::SocketTask;
use crate::messaging::message_line::MessageLine;
use crate::messaging::socket::client_frame::{Answered, ClientFrame, RequestError, RequestId, StartWork, Subscribe};
use crate::messaging::socket::server_frame::ServerFrame;
use crate::messaging::socket::sources::Source;
use crate::operating::list_watch::ListWatch;

impl SocketTask {
    /// Carries out a frame of the client, or answers with its error.
    pub(super) fn on_frame(&mut self, context: &mut Context<'_>, text: &str) {
        let frame = self.protocol.on_frame(text);
        if let Ok(
            ClientFrame::Subscribe(Subscribe { id, .. })
            | ClientFrame::Work(StartWork { id, .. })
            | ClientFrame::WatchMembers { id, .. }
            | ClientFrame::WatchBackends { id, .. },
        ) = &frame
            && let Err(err) = self.admit_as_subscriber()
        {
            return self.refuse(id.clone(), &err);
        }
        match frame {
            Ok(ClientFrame::Subscribe(subscribe)) => self.subscribe(subscribe),
            Ok(ClientFrame::Drain { id }) => self.drain(&id),
            Ok(ClientFrame::Unsubscribe { id }) => self.unsubscribe(&id),
            Ok(ClientFrame::Publish(line)) => self.publish(context, *line),
            Ok(ClientFrame::Ping { reference }) => {
                let reference = reference.as_deref();
                self.push(ServerFrame::Pong { reference }.text());
            }
            Ok(ClientFrame::Credit { id, .. }) => self.sources.wake(&id),
            Ok(ClientFrame::Work(work)) => self.start_work(work),
            Ok(ClientFrame::Capacity { id, jobs }) => {
                if let Some(Source::Worker(worker)) = self.sources.find(&id) {
                    worker.set_capacity(jobs);
                }
            }
            Ok(ClientFrame::Answer(answered)) => self.answer(*answered),
            Ok(ClientFrame::WatchMembers { id, selection }) => {
                match ListWatch::open(&self.api, self.watch.session(), selection) {
                    Ok(watch) => self.sources.insert(id, Source::Members(Box::new(watch))),
                    Err(err) => self.refuse(id, &err),
                }
            }
            Ok(ClientFrame::WatchBackends { id, selection }) => {
                match ListWatch::open(&self.api, self.watch.session(), selection) {
                    Ok(watch) => self.sources.insert(id, Source::Backends(Box::new(watch))),
                    Err(err) => self.refuse(id, &err),
                }
            }
            Err(RequestError { request, err }) => self.push_error(&request, &err),
        }
    }

    /// A client of `bellwether.v2` was admitted as a publisher, for which a full node still has places.
    fn admit_as_subscriber(&self) -> Result<(), Refusal> {
        match self.lanes.is_some() && self.sources.is_empty() {
            true => admit_subscriber(&self.api.node),
            false => Ok(()),
        }
    }

    fn drain(&mut self, id: &str) {
        let has_more = match self.sources.find(id) {
            Some(Source::Subscription(subscription)) => subscription.drain(),
            _ => false,
        };
        match has_more {
            true => self.sources.wake(id),
            false => self.unsubscribe(id),
        }
    }

    pub(super) fn unsubscribe(&mut self, id: &str) {
        self.protocol.remove(id);
        self.sources.remove(id);
        self.push(ServerFrame::Unsubscribed { id }.text());
    }

    fn start_work(&mut self, work: StartWork) {
        let StartWork {
            id,
            group,
            topics,
            capacity,
        } = work;
        match ClientWorker::open(&self.api.node, self.watch.session(), &group, &topics.0) {
            Ok(worker) => {
                worker.set_capacity(capacity);
                let started = ServerFrame::Started {
                    id: &id,
                    group: group.as_str(),
                    ack_wait_ms: worker.ack_wait_ms(),
                };
                self.push(started.text());
                self.sources.insert(id, Source::Worker(Box::new(worker)));
            }
            Err(err) => self.refuse(id, &err),
        }
    }

    /// Reports that a worker or watch cannot start, and frees its id.
    fn refuse(&mut self, id: String, err: &Refusal) {
        self.protocol.remove(&id);
        self.push_error(&RequestId::subscription(id), err);
    }

    fn answer(&mut self, answered: Answered) {
        if let Some(group) = self.protocol.group_of(&answered.id) {
            let request = answered.request();
            self.answers
                .insert((request, answered.answer.send(&self.api.node, group)));
        }
    }

    fn subscribe(&mut self, subscribe: Subscribe) {
        let Subscribe {
            id,
            patterns,
            from,
            filter,
            ..
        } = subscribe;
        if filter.skips_own {
            self.pending.remember_own();
        }
        let session = self.watch.session();
        let subscription = ClientSubscription::opening(&self.api.node, session, patterns.0, from, filter);
        self.sources.insert(id, Source::Subscription(subscription));
    }

    fn publish(&mut self, context: &mut Context<'_>, mut line: MessageLine<'_>) {
        let reference = line.reference.take();
        let publication = line.into_publication(&PublishOptions::default());
        let (node, session) = (&self.api.node, self.watch.session());
        self.pending.start(context, reference, publication, node, session);
    }
}
