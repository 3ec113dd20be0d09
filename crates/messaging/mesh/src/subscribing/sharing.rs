//! Keeps records the same on all nodes, by the rules of [`crate::records::agreement`].

mod transfer;

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;

use bellwether_broker::{Delivery, SubscribeError};
use bellwether_message::{Envelope, NodeId, Pattern, ZoneName};
use futures_core::future::BoxFuture;
use tokio::task::yield_now;
use tokio::time::sleep;

use crate::members::Listed;
use crate::own_records::INSTANCE;
use crate::records::agreement::{Agreement, Differences, SharedRecords, Statement, TICK, Taken, Transfer};
use crate::records::listing;
use crate::shared::Mesh;
use crate::subscribing::subscription::{ReplayFrom, Subscription, subscribe};
use crate::zones::in_other_zone;

impl Mesh {
    /// Exchanges records with the other nodes. Never returns.
    pub async fn share<R: SharedRecords>(&self, records: &R) {
        loop {
            self.exchange(records).await;
            sleep(TICK).await;
        }
    }

    /// Exchanges records until the subscription ends.
    async fn exchange<R: SharedRecords>(&self, records: &R) {
        // First, so that a node that stops can hand over its records while this node still joins.
        let mut questions = self.questions_about::<R>();
        let Some(mut messages) = self.subscribe_to::<R>().await else {
            return;
        };
        let mut exchange = Exchange::new(self, records);
        let mut ticks = self.interval(TICK);
        // For the answers to other nodes. They are at least as new as the last summary that this node has published.
        let mut fingerprints = None;
        loop {
            tokio::select! {
                delivery = messages.next() => match delivery {
                    Some(Delivery::Message(envelope)) if envelope.source() != self.shared.broker.source() => {
                        exchange.on_message(&envelope);
                    }
                    Some(_) => {}
                    None => return,
                },
                changes = records.changed(self.parts()) => self.publish_parts(records, &changes),
                Some((question, reply)) = questions.recv() => {
                    // Fails if the question was withdrawn.
                    let _ = reply.send(question.answer(records, &mut fingerprints));
                    // An answer may take a pass over all records, and all members may ask at once.
                    yield_now().await;
                }
                taken = exchange.transferred() => exchange.on_transferred(taken),
                _ = ticks.tick() => {
                    fingerprints = None;
                    exchange.on_tick();
                }
            }
        }
    }

    async fn subscribe_to<R: SharedRecords>(&self) -> Option<Subscription> {
        let patterns: Vec<Pattern> = Pattern::new(&format!("{}:+", R::TOPIC)).into_iter().collect();
        let broker = &self.shared.broker;
        let supervisor = &self.shared.supervisor;
        let subscribed = match R::WAITS {
            true => {
                subscribe(
                    broker,
                    Some(self),
                    supervisor,
                    INSTANCE,
                    patterns,
                    None,
                    ReplayFrom::Live,
                )
                .await
            }
            false => broker.subscribe(INSTANCE, patterns).map(Subscription::from),
        };
        match subscribed {
            Ok(messages) => Some(messages),
            Err(SubscribeError::Closed) => None,
            Err(err) => {
                tracing::warn!(%err, topic = R::TOPIC, "cannot receive the records of other nodes");
                None
            }
        }
    }
}

/// The state of the exchange of one kind of records.
struct Exchange<'a, R> {
    mesh: &'a Mesh,
    records: &'a R,
    agreement: Agreement,
    differences: Differences,
    /// The zones that this node has read as a relay at the last tick.
    relayed: BTreeSet<ZoneName>,
    /// The transfer that is under way. Its result is `None` if it gives records.
    transfer: Option<BoxFuture<'a, Option<(NodeId, Taken)>>>,
}

impl<'a, R: SharedRecords> Exchange<'a, R> {
    fn new(mesh: &'a Mesh, records: &'a R) -> Self {
        let agreement = match R::GREETS {
            true => Agreement::without_questions(),
            false => Agreement::default(),
        };
        Self {
            mesh,
            records,
            agreement,
            differences: Differences::default(),
            relayed: BTreeSet::new(),
            transfer: None,
        }
    }

    fn on_message(&mut self, envelope: &Envelope) {
        let source = envelope.source();
        let Some(mut part) = self.records.open(envelope.payload()) else {
            tracing::debug!(node = %source.node, topic = R::TOPIC, "the records of a node cannot be read");
            return;
        };
        self.records.on_message(&mut part, source);
        // Only a statement needs the summary, which takes a pass over all records after each change.
        if part.statement.is_none() {
            return;
        }
        let own = self.records.summary();
        let now = self.mesh.uptime();
        let shared = &self.mesh.shared;
        let is_alone_in_zone = shared.members.in_zone().len() <= 1;
        let is_far = !is_alone_in_zone && in_other_zone(shared, &source.node).is_some();
        self.agreement.on_statement(&part, own, is_far, now);
        if let Some(theirs) = part.summary() {
            let is_behind_relay = is_far && self.relayed.is_empty();
            self.differences
                .on_summary(&source.node, theirs, own, is_behind_relay, now);
            self.begin_transfer();
        }
    }

    fn on_tick(&mut self) {
        let mesh = self.mesh;
        let before = std::mem::replace(&mut self.relayed, mesh.relayed_zones());
        if !self.relayed.is_subset(&before) {
            self.agreement.on_new_zone();
        }
        if !self.records.is_used() {
            return;
        }
        let own = self.records.summary();
        let now = mesh.uptime();
        let linked = mesh.listed(Listed::Linked);
        let statement = self.agreement.tick(own, &mesh.shared.own.node, linked, now);
        if self.agreement.has_newcomer() {
            self.differences.on_newcomer();
        }
        let mut parts = mesh.parts();
        if statement == Some(Statement::Everything) {
            listing::add_all(self.records, &mut parts);
        }
        self.records.announce(&mut parts, self.agreement.has_newcomer());
        match statement {
            Some(statement) => mesh.publish_parts(self.records, &parts.finish_with(statement, own)),
            None if parts.is_empty() => {}
            None => mesh.publish_parts(self.records, &parts.finish()),
        }
        self.differences.on_unlinked(&mesh.listed(Listed::LinkedOneWay), now);
        self.begin_transfer();
    }

    /// Waits for the end of the transfer that is under way. Cancel safe.
    async fn transferred(&mut self) -> Option<(NodeId, Taken)> {
        match &mut self.transfer {
            Some(transfer) => transfer.await,
            None => pending().await,
        }
    }

    fn on_transferred(&mut self, taken: Option<(NodeId, Taken)>) {
        self.transfer = None;
        if let Some((node, taken)) = taken {
            self.differences.on_taken(&node, taken, self.mesh.uptime());
        }
        self.begin_transfer();
    }

    fn begin_transfer(&mut self) {
        let mesh = self.mesh;
        let records = self.records;
        if self.transfer.is_some() || !records.is_used() {
            return;
        }
        let Some(transfer) = self.differences.next(records.summary(), mesh.uptime()) else {
            return;
        };
        self.transfer = Some(Box::pin(async move {
            match transfer {
                Transfer::Take(node) => {
                    let taken = mesh.take_records(records, &node).await;
                    tracing::debug!(member = %node, topic = R::TOPIC, ?taken, "compared shared records");
                    Some((node, taken.unwrap_or(Taken::Interrupted)))
                }
                Transfer::Give(node) => {
                    let own = Arc::new(listing::fingerprints(records));
                    let given = mesh.give_records(records, own, &node).await;
                    tracing::debug!(member = %node, topic = R::TOPIC, ?given, "offered shared records");
                    None
                }
            }
        }));
    }
}
