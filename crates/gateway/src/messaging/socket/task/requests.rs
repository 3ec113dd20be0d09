//! Carries out the requests of a client.

use std::task::Context;

use bellwether_delivery::{ClientSubscription, ClientWorker, PublishOptions, Refusal};

use super::{SocketTask, Source};
use crate::messaging::message_line::MessageLine;
use crate::messaging::socket::client_frame::{Answered, ClientFrame, RequestError, RequestId, StartWork, Subscribe};
use crate::messaging::socket::server_frame::ServerFrame;
use crate::operating::member_watch::MemberWatch;

impl SocketTask {
    /// Carries out a frame of the client, or answers with its error.
    pub(super) fn on_frame(&mut self, context: &mut Context<'_>, text: &str) {
        match self.protocol.on_frame(text) {
            Ok(ClientFrame::Subscribe(subscribe)) => self.subscribe(subscribe),
            Ok(ClientFrame::Unsubscribe { id }) => {
                self.sources.retain(|(known, _)| *known != id);
                self.push(ServerFrame::Unsubscribed { id: &id }.text());
            }
            Ok(ClientFrame::Publish(line)) => self.publish(context, *line),
            Ok(ClientFrame::Ping { reference }) => {
                let reference = reference.as_deref();
                self.push(ServerFrame::Pong { reference }.text());
            }
            Ok(ClientFrame::Credit { id, .. }) => self.sources.wake(|(known, _)| *known == id),
            Ok(ClientFrame::Work(work)) => self.start_work(work),
            Ok(ClientFrame::Capacity { id, jobs }) => {
                let found = self.sources.iter().find(|(known, _)| *known == id);
                if let Some((_, Source::Worker(worker))) = found {
                    worker.set_capacity(jobs);
                }
            }
            Ok(ClientFrame::Answer(answered)) => self.answer(*answered),
            Ok(ClientFrame::WatchMembers { id, selection }) => {
                match MemberWatch::open(&self.api, self.watch.session(), selection) {
                    Ok(watch) => drop(self.sources.insert((id, Source::Members(Box::new(watch))))),
                    Err(err) => self.refuse(id, &err),
                }
            }
            Err(RequestError { request, err }) => self.push_error(&request, &err),
        }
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
                self.sources.insert((id, Source::Worker(Box::new(worker))));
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
        self.sources.insert((id, Source::Subscription(subscription)));
    }

    fn publish(&mut self, context: &mut Context<'_>, mut line: MessageLine<'_>) {
        let reference = line.reference.take();
        let publication = line.into_publication(&PublishOptions::default());
        let (node, session) = (&self.api.node, self.watch.session());
        self.pending.start(context, reference, publication, node, session);
    }
}
