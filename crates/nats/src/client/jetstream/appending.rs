//! Appends the messages of a client to streams with a home: one by one, or in batches.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;

use bellwether::streams::Hiding;
use std::task::{Context, Poll};

use bellwether::streams::StreamName;
use tokio::sync::mpsc;

use super::super::{Client, Outcome};
use super::{APPEND_WEIGHT, CALL_WEIGHT};
use crate::jetstream::api::may_purge;
use crate::jetstream::error::ApiError;
use crate::jetstream::home::atomic::InBatch;
use crate::jetstream::home::fast::{FastBatch, FastReply, MAX_FAST_BATCHES, Step};
use crate::jetstream::home::publishing::{Prepared, Queued, Target};
use crate::jetstream::unfinished::Counted;
use crate::operation::Publish;

/// An idle client keeps the memory for this many unanswered appends.
const KEPT_APPENDS: usize = 4;

/// The single appends of a client that one stream has not answered, in their order. The stream answers in that order, so only
/// the first is polled, and none needs a task. Their [weight](APPEND_WEIGHT) limits their number.
pub(super) struct Unanswered {
    target: Arc<Target>,
    /// Each with the subject for its answer.
    appends: VecDeque<(Queued, String, Counted)>,
}

/// A fast batch that may still take messages.
pub(super) struct OpenBatch {
    stream: StreamName,
    id: String,
    steps: mpsc::Sender<Step>,
}

impl Client {
    /// Appends the message of the prepared draft to a stream with a home, and answers its publisher.
    pub(in crate::client) fn append(&mut self, message: &Publish<'_>, target: &Arc<Target>) -> Outcome {
        self.drafts.complete(message.payload);
        // A rollup of the stream would remove what the client may not publish.
        let may_roll_up = || {
            let subject = format!("$JS.API.STREAM.PURGE.{}", target.given_name);
            let stream = self.server.stream(&target.given_name);
            let asking = self.session.as_ref().zip(stream.ok());
            asking.is_some_and(|(session, stream)| may_purge(&self.server, session.caller(), &subject, &stream).is_ok())
        };
        let prepared = target.prepare(message, (self.drafts.draft(), &self.verdict), may_roll_up);
        let reply = String::from_utf8_lossy(message.reply.unwrap_or_default());
        let begun = match (FastReply::parse(reply.as_bytes()), InBatch::of(message)) {
            (Some(_), Some(_)) => Err(ApiError::bad_request(
                "a message of a fast batch cannot be in an atomic one",
            )),
            (Some(fast), None) => {
                let counted = self.jetstream().payloads.add(message.payload.len());
                fast.and_then(|fast| self.add_to_fast_batch(target, (fast, prepared, counted)))
            }
            (None, Some(place)) => {
                let now = self.input_at;
                let added = self.jetstream().atomic.add(target, &place, prepared, now);
                added.map(|committed| match committed {
                    Some((messages, count)) => {
                        self.append_in_task(target, messages, &reply, Some((place.id.to_owned(), count)))
                    }
                    None => self.respond(&reply, "", b""),
                })
            }
            (None, None) => match prepared {
                Ok(rollup) if rollup.is_rollup() => {
                    let may_administer = self
                        .session
                        .iter()
                        .any(|session| session.caller().has_administer_permission());
                    let rollup = rollup.hiding_purged_key(Hiding::of_client(may_administer));
                    self.append_in_task(target, rollup, &reply, None);
                    Ok(())
                }
                other => other.and_then(|prepared| self.queue_append(target, prepared, &reply)),
            },
        };
        if let Err(err) = begun {
            self.refuse(&target.given_name, reply.as_bytes(), &err);
        }
        self.acknowledge()
    }

    fn queue_append(&mut self, target: &Arc<Target>, message: Prepared, reply: &str) -> Result<(), ApiError> {
        let counted = self.jetstream().payloads.add(message.bytes);
        let append = (
            target.queue(&self.server.node.streams(), message)?,
            reply.to_owned(),
            counted,
        );
        let jetstream = self.jetstream();
        jetstream.calls_weight += APPEND_WEIGHT;
        let streams = &mut jetstream.unanswered;
        if let Some(known) = streams.iter_mut().find(|known| Arc::ptr_eq(&known.target, target)) {
            known.appends.push_back(append);
        } else {
            streams.retain(|known| !known.appends.is_empty());
            let (target, appends) = (target.clone(), [append].into());
            streams.push(Unanswered { target, appends });
        }
        Ok(())
    }

    /// Passes the answers to single appends to the client. Returns whether there were any.
    pub(crate) fn poll_appends(&mut self, context: &mut Context<'_>) -> bool {
        let Some(jetstream) = self.jetstream.as_mut().filter(|jetstream| jetstream.has_calls()) else {
            return false;
        };
        let (mut streams, mut answered) = (std::mem::take(&mut jetstream.unanswered), 0);
        for Unanswered { target, appends } in &mut streams {
            while !self.turn.is_over()
                && !self.has_enough()
                && let Some((first, reply, _)) = appends.front_mut()
                && let Poll::Ready(outcome) = first.poll(context)
            {
                let answer = target.answer(outcome, None);
                self.turn.count(answer.len());
                self.respond(reply, "", &answer);
                appends.pop_front();
                answered += 1;
            }
            if appends.is_empty() {
                appends.shrink_to(KEPT_APPENDS);
            }
        }
        let jetstream = self.jetstream();
        jetstream.unanswered = streams;
        jetstream.calls_weight -= answered * APPEND_WEIGHT;
        answered > 0
    }

    /// Appends a rollup or an atomic batch.
    fn append_in_task(&mut self, target: &Arc<Target>, messages: Prepared, reply: &str, batch: Option<(String, u64)>) {
        let (target, streams) = (target.clone(), self.server.node.streams());
        let counted = self.jetstream().payloads.add(messages.bytes);
        // A rollup also purges, with a request of its own.
        let weight = if messages.is_rollup() {
            CALL_WEIGHT
        } else {
            APPEND_WEIGHT
        };
        self.jetstream().call_with_weight(reply, weight, async move {
            let _counted = counted;
            let outcome = target.append(&streams, messages).await;
            let batch = batch.as_ref().map(|(id, count)| (id.as_str(), *count));
            Some((String::new(), target.answer(outcome, batch)))
        });
    }

    fn add_to_fast_batch(&mut self, target: &Arc<Target>, step: Step) -> Result<(), ApiError> {
        let (streams, id) = (self.server.node.streams(), &step.0.id);
        let jetstream = self.jetstream();
        jetstream.fast.retain(|open| !open.steps.is_closed());
        let steps = match jetstream
            .fast
            .iter()
            .find(|open| open.stream == target.name && open.id == *id)
        {
            Some(open) => open.steps.clone(),
            None if jetstream.fast.len() >= MAX_FAST_BATCHES => {
                return Err(ApiError::because(
                    429,
                    10211,
                    format!("a connection has at most {MAX_FAST_BATCHES} open batches"),
                ));
            }
            None => {
                let (batch, steps) = FastBatch::new(target.clone(), &step.0, streams, jetstream.outbox.clone())?;
                jetstream.call("", async move {
                    batch.run().await;
                    None
                });
                jetstream.fast.push(OpenBatch {
                    stream: target.name.clone(),
                    id: id.clone(),
                    steps: steps.clone(),
                });
                steps
            }
        };
        // The input has waited for space.
        steps.try_send(step).map_err(|_| ApiError::UNKNOWN_BATCH)
    }

    /// Waits until all fast batches of the client take another message. `None` if they do.
    pub(in crate::client) fn wait_for_batches(&mut self) -> Option<Pin<Box<dyn Future<Output = ()> + Send>>> {
        let mut all = self.jetstream().fast.iter().map(|open| &open.steps);
        let full = all.find(|steps| steps.capacity() == 0 && !steps.is_closed())?.clone();
        Some(Box::pin(async move { drop(full.reserve().await) }))
    }
}
