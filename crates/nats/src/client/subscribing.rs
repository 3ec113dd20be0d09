//! Begins and ends the client's subscriptions.

use std::task::Context;

use bellwether::SubscribeError;
use bellwether_delivery::admit_subscriber;

use super::{Client, Hold, Outcome};
use crate::fault::{Fault, Quoted};
use crate::subject::SubjectError;
use crate::subject_pattern::{InstancePatterns, SubjectPattern};

/// Beginning or ending a subscription in one instance counts as this many messages in a turn: it changes how all
/// messages are matched, and every peer is notified.
const SUBSCRIPTION_WORK: usize = 8;

impl Client {
    pub(super) fn on_subscribe(&mut self, subject: &[u8], queue: Option<&[u8]>, sid: &[u8]) -> Result<Outcome, Fault> {
        let refused = |reason: &str| Fault::not_subscribed(subject, reason);
        let parsed = SubjectPattern::parse_with_patterns(subject, self.server.naming);
        let (pattern, without_queue) = parsed.map_err(|err| match err {
            SubjectError::Invalid => Fault::Subject,
            err => refused(&err.to_string()),
        })?;
        if self.subscriptions.contains(sid) {
            return Ok(self.acknowledge());
        }
        let queue = queue.map(std::str::from_utf8).transpose();
        let queue = queue.map_err(|_| refused("the name of the queue group is not UTF-8"))?;
        let needed = match queue {
            Some(queue) => pattern
                .queue_patterns(queue)
                .ok_or_else(|| refused("the name of the queue group is too long or has a control character"))?,
            None => without_queue,
        };
        let Some(session) = &self.session else {
            return Err(Fault::Authorization);
        };
        if self.subscriptions.is_empty() {
            admit_subscriber(&self.server.node).map_err(|refusal| Fault::Subscribers(refusal.words().to_owned()))?;
        }
        let permit = match session.permit_subscription() {
            Ok(permit) => permit,
            Err(_) if self.subscriptions.is_finishing() => return Ok(Outcome::Retry(Hold::Finishing)),
            Err(err) => return Err(refused(&err.to_string())),
        };
        let mut parts = Vec::with_capacity(needed.len());
        for InstancePatterns { instance, mut patterns } in needed {
            patterns.retain(|pattern| session.caller().may_subscribe(instance, pattern).is_ok());
            if patterns.is_empty() {
                continue;
            }
            let client = session.client().cloned();
            let subscribed = self
                .server
                .node
                .internals()
                .subscribe_at_once(instance, patterns, client);
            parts.push(subscribed.map_err(|err| match err {
                SubscribeError::Closed => Fault::Stopping,
                err => refused(&err.to_string()),
            })?);
        }
        if parts.is_empty() {
            let subject = Quoted::new(subject);
            return Err(match queue {
                Some(queue) => Fault::MayNotJoin(subject, Quoted::new(queue.as_bytes())),
                None => Fault::MayNotSubscribe(subject),
            });
        }
        self.turn.count_work(SUBSCRIPTION_WORK * parts.len());
        let live: Vec<_> = parts
            .iter()
            .map(|part| self.server.node.internals().became_live(part))
            .collect();
        self.output.place().queue_members.add(&parts);
        let number = self.subscriptions.add(sid, (pattern, queue), parts, permit);
        self.confirmations.add(number, Box::pin(all(live)));
        if self.jetstream.is_some() || !self.server.definitions().register.is_empty() {
            self.start_pushes(Some(number));
        }
        self.push_readers_to(number);
        if subject.starts_with(b"$JS.") {
            self.server.deliveries_watched.expire();
        }
        Ok(self.acknowledge())
    }

    pub(super) fn on_unsubscribe(&mut self, sid: &[u8], max: Option<u64>) {
        let Some(number) = self.subscriptions.number(sid) else {
            return;
        };
        let Some(max) = max.filter(|max| *max > 0) else {
            return self.finish_subscription(number);
        };
        let entry = self.subscriptions.entry(number);
        if !entry.is_some_and(|entry| entry.count.limit(max)) {
            self.end_subscription(number);
        } else if self.options.echo {
            // Without echo, messages for which it is chosen may not count.
            self.subscriptions.leave_queue_group_at_limit(number);
        }
    }

    /// Ends a subscription after its pending deliveries. A member of a queue group also waits for the messages for
    /// which other nodes have chosen it.
    pub(super) fn finish_subscription(&mut self, number: u64) {
        self.turn.count_work(SUBSCRIPTION_WORK);
        if self.jetstream.is_some()
            && let Some(entry) = self.subscriptions.entry(number)
        {
            let pattern = entry.pattern.clone();
            self.on_unsubscribed(Some(number), &pattern);
        }
        let node = &self.server.node;
        let left = self
            .subscriptions
            .leave_queue_group(number, |part| node.internals().leave_queue_group(part));
        match left.is_empty() {
            true => {
                self.confirmations.remove(number);
                self.subscriptions.finish(number);
            }
            false => self.confirmations.add_leaving(number, Box::pin(all(left))),
        }
    }

    pub(super) fn end_subscription(&mut self, number: u64) {
        self.confirmations.remove(number);
        if let Some(ended) = self.subscriptions.remove(number) {
            self.on_unsubscribed(Some(number), &ended.pattern);
        }
    }

    /// Finishes the subscriptions that have received the last messages of their queue groups.
    pub(super) fn finish_left(&mut self, context: &mut Context<'_>) -> bool {
        if !self.subscriptions.are_leaving() {
            return false;
        }
        self.confirmations.poll(context);
        let confirmations = &self.confirmations;
        self.subscriptions
            .finish_left(|number| confirmations.is_missing(number))
    }

    /// Cleans up after a connection that has ended, one subscription per call. Returns false once all are gone.
    pub(crate) fn drop_next_subscription(&mut self) -> bool {
        // Its consumers end first, or their jobs would wait until the connection is closed.
        self.jetstream = None;
        self.turn.count_work(SUBSCRIPTION_WORK);
        self.subscriptions.remove_one()
    }
}

/// Waits for all of them.
async fn all<F: Future>(futures: Vec<F>) {
    for future in futures {
        future.await;
    }
}
