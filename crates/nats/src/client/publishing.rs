//! Publishes the client's messages.

use std::iter;
use std::sync::Arc;
use std::time::Duration;

use bellwether::event_types::Ahead;
use bellwether::publishing::{PublishedOnce, Publisher, Wakeups};
use bellwether::status::{NotStored, StorageProblem};
use bellwether::streams::UNCHECKED;
use bellwether::{Draft, Instance, MessageId, PublishError};
use bellwether_access::LimitExceeded;
use bellwether_delivery::{check_json_depth, check_not_of_process, check_resolution};
use bellwether_message::BatchBuilder;
use bellwether_message::copy::is_of_processes;

use super::input::LastChecked;
use super::jetstream::has_condition;
use super::traces::Trace;
use super::{Client, Hold, Outcome, Storing};
use crate::fault::{Fault, Quoted};
use crate::jetstream::error::ApiError;
use crate::jetstream::home::publishing::Target;
use crate::jetstream::view::View;
use crate::jetstream::view::publishing::expected_last;
use crate::operation::Publish;
use crate::parser::parse_publish_to;
use crate::subject::SubjectError;

/// A message that is held back by the rate limit is tried again after this time at the latest: the limit may have
/// changed.
const MAX_RATE_PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of messages that are published together. Meanwhile, nothing else can be published in their instance.
const TOGETHER: usize = 64;
/// Once they have this many bytes, they only get the messages that fill the lanes of their hash. Signing them takes some tens
/// of microseconds, and up to half a millisecond in 16 lanes.
const TOGETHER_BYTES: usize = 60 * 1024;
/// Largest payload of such a message in bytes. Larger ones are published one by one, and signed outside of the lock.
const TOGETHER_PAYLOAD_BYTES: usize = 32 * 1024;

/// How the node treats a message that it may have published before.
#[derive(Clone, Copy)]
enum Repetition {
    /// A message with a known idempotency key is not published again.
    Dropped,
    /// The message is published, and streams recognise it.
    LeftToStreams,
    /// As `Dropped`; and it is refused if the node has published on its topic after this seq.
    After(u64),
}

impl Client {
    pub(super) fn on_publish(&mut self, message: &Publish<'_>) -> Result<Outcome, Fault> {
        if message.headers.is_some() && !self.options.headers {
            return Err(Fault::HeadersNotSupported);
        }
        let Some(trace) = Trace::of(message) else {
            return self.on_message(message);
        };
        let outcome = match trace.is_only {
            true => self.prepare_draft(message).map(|_| self.acknowledge())?,
            false => self.on_message(message)?,
        };
        if matches!(outcome, Outcome::Done) {
            self.report_trace(message, &trace);
        }
        Ok(outcome)
    }

    /// Publishes a message for the client, if that may publish it and is within its limits. It learns of no refusal.
    pub(super) fn publish_quietly(&mut self, message: &Publish<'_>) {
        if matches!(self.check_limits(message), Ok(None))
            && let Ok(instance) = self.prepare_draft(message)
            && !self.drafts.is_long
        {
            let _ = self
                .server
                .node
                .publish(instance, self.drafts.complete(message.payload));
        }
    }

    fn on_message(&mut self, message: &Publish<'_>) -> Result<Outcome, Fault> {
        if message.subject.starts_with(b"$JS.")
            && let Some(outcome) = self.on_jetstream(message)
        {
            return Ok(outcome);
        }
        let view = self.answering_view(message);
        let published = self.publish(message, view.as_ref());
        if let (Err(fault), Some(reply)) = (&published, message.reply) {
            // Its publisher waits for an answer, and most libraries do not relate the error to the message.
            let name = match &view {
                Some(view) => Some(view.name().to_owned()),
                None => self.target_of(message.subject).map(|target| target.given_name.clone()),
            };
            if let Some(name) = name {
                self.refuse(&name, reply, &ApiError::not_published(fault));
            }
        }
        published
    }

    /// Publishes a message, for the view that answers its publisher, if any.
    fn publish(&mut self, message: &Publish<'_>, view: Option<&Arc<View>>) -> Result<Outcome, Fault> {
        // The result of a check is for this message only, so the next message must not find it.
        let last_checked = self.last_checked.take();
        let expected = match view.map(|view| expected_last(message, view)) {
            Some(Err(err)) => return Ok(self.refuse_publisher(message, view, &err)),
            Some(Ok(expected)) => expected,
            None => None,
        };
        let wants_answer = view.is_some() && message.reply.is_some();
        if wants_answer && self.jetstream.as_ref().is_some_and(|jetstream| !jetstream.may_call()) {
            // The answers wait for the disk.
            return Ok(Outcome::Retry(Hold::Calls));
        }
        let instance = self.prepare_draft(message)?;
        let event_types = self.server.node.event_types();
        match event_types.check_ahead(instance, self.drafts.draft(), message.payload) {
            Ahead::Done(checked) => self.verdict = checked,
            Ahead::Slow(checking) => return Ok(Outcome::Retry(Hold::Verdict(checking))),
        }
        let target = match view {
            Some(_) => None,
            None => self.targets.find(&self.server, instance, self.drafts.topic()),
        };
        if self.drafts.is_long && target.is_none() {
            return Err(Fault::not_published(
                message.subject,
                &SubjectError::TooLong.to_string(),
            ));
        }
        let is_appended = target.as_ref().is_some_and(|target| target.appends(message));
        if message.reply.is_some()
            && view.is_none()
            && !is_appended
            && let Some(wait) = self.confirmations.wait_for_request()
        {
            // Other nodes must know of the interest in the reply before it is published.
            return Ok(Outcome::Retry(Hold::Confirmed(wait)));
        }
        let topic = (instance, self.drafts.topic());
        if let Some(pause) = self
            .capacity
            .add_or_check(&self.server.node, topic, message.payload.len())
        {
            return Ok(Outcome::Retry(pause));
        }
        match (view, target) {
            (Some(view), _) => self.publish_to_view(
                message,
                instance,
                view,
                expected.map(|expected| (expected, last_checked)),
            ),
            (None, Some(target)) if is_appended => self.publish_to_stream(message, &target),
            (None, target) => self.publish_plainly(message, instance, target.as_deref()),
        }
    }

    /// Appends a prepared message to the stream that has its subject.
    fn publish_to_stream(&mut self, message: &Publish<'_>, target: &Arc<Target>) -> Result<Outcome, Fault> {
        if !self.jetstream().may_append() {
            return Ok(Outcome::Retry(Hold::Append));
        }
        if let Some(waiting) = self.wait_for_batches().or_else(|| self.wait_for_captured()) {
            return Ok(Outcome::Retry(Hold::Until(waiting)));
        }
        Ok(match self.check_limits(message)? {
            Some(pause) => Outcome::Retry(pause),
            None => self.append(message, target),
        })
    }

    /// Publishes a prepared message, and has a view answer its publisher. `condition` is what the publisher expects of the
    /// last message, with the result of its check if that has run.
    fn publish_to_view(
        &mut self,
        message: &Publish<'_>,
        instance: Instance,
        view: &Arc<View>,
        condition: Option<(u64, Option<LastChecked>)>,
    ) -> Result<Outcome, Fault> {
        // A message that was published before is a duplicate, whatever has followed it.
        let newest_seen = match condition.filter(|_| !self.drafts.is_published(&self.server.node, instance)) {
            None => None,
            Some((expected, None)) => return Ok(Outcome::Retry(self.check_last(view, expected))),
            Some((_, Some(Ok(seen)))) => Some(seen),
            Some((_, Some(Err(err)))) => return Ok(self.refuse_publisher(message, Some(view), &err)),
        };
        if let Some(pause) = self.check_limits(message)? {
            return Ok(Outcome::Retry(pause));
        }
        let repetition = newest_seen.map_or_else(|| self.repetition(None), Repetition::After);
        let refusal = match (
            self.publish_draft(instance, message, None, repetition, message.reply.is_some()),
            message.reply,
        ) {
            (Ok(PublishedOnce { id, is_duplicate }), Some(reply)) => {
                self.answer_publisher(view, reply, id, is_duplicate);
                return Ok(self.acknowledge());
            }
            (Ok(published), None) => return Ok(self.acknowledge_published(published.id)),
            // The reason is in the answer of the stream: after an error, many libraries end the connection.
            (Err(err), _) if self.must_wait(instance, &err) => {
                return Ok(Outcome::Retry(self.wait_for_spools(instance)));
            }
            (
                Err(err @ (PublishError::Excluded { .. } | PublishError::Storage(_) | PublishError::SpoolFull { .. })),
                Some(_),
            ) => ApiError::unavailable(err.to_string()),
            (Err(PublishError::Overtaken), _) => ApiError::wrong_last("another message was published just now"),
            (Err(err), _) => return self.on_not_published(message, &err),
        };
        Ok(self.refuse_publisher(message, Some(view), &refusal))
    }

    /// Publishes a prepared message that no stream answers. `target` is the stream that captures it, if any.
    fn publish_plainly(
        &mut self,
        message: &Publish<'_>,
        instance: Instance,
        target: Option<&Target>,
    ) -> Result<Outcome, Fault> {
        let node = self.server.node.internals();
        let unanswered = (message.reply).filter(|_| !node.has_responder(instance, self.drafts.topic()));
        if unanswered.is_some() && node.expects_responder(instance, self.drafts.topic()) {
            return Ok(Outcome::Retry(self.wait_for_responder(instance)));
        }
        if let Some(pause) = self.check_limits(message)? {
            return Ok(Outcome::Retry(pause));
        }
        if let Some(reply) = unanswered.filter(|_| self.options.no_responders) {
            // The request is not published: after "no responders" it must not be delivered.
            self.send_no_responders(message.subject, reply);
            return Ok(self.acknowledge());
        }
        // A node that has just started may not know the stream yet. Its home would add the message without the condition.
        let mut marked = has_condition(message).then(|| self.drafts.complete(message.payload).clone());
        if let Some(marked) = &mut marked {
            let pushed = marked.headers.push(UNCHECKED, "true");
            pushed.map_err(|err| Fault::not_published(message.subject, &err.to_string()))?;
        }
        match self.publish_draft(instance, message, marked.as_ref(), self.repetition(target), false) {
            Ok(PublishedOnce { id, .. }) => {
                if let Some(target) = target {
                    self.note_uncaptured(target, &id);
                }
                Ok(self.acknowledge_published(id))
            }
            Err(err) if self.must_wait(instance, &err) => Ok(Outcome::Retry(self.wait_for_spools(instance))),
            Err(err) => self.on_not_published(message, &err),
        }
    }

    /// Whether the prepared message was refused only until the disk or the stream of its topic has caught up.
    fn must_wait(&self, instance: Instance, err: &PublishError) -> bool {
        is_behind(err) && self.server.node.storage_problem(instance).is_none()
    }

    /// The client is not read meanwhile.
    fn wait_for_spools(&self, instance: Instance) -> Hold {
        let node = self.server.node.clone();
        let topic = self.drafts.topic().clone();
        Hold::Until(Box::pin(
            async move { node.internals().spool_room(instance, &topic).await },
        ))
    }

    /// The client is not read meanwhile.
    fn wait_for_responder(&self, instance: Instance) -> Hold {
        let node = self.server.node.clone();
        let topic = self.drafts.topic().clone();
        Hold::Until(Box::pin(async move {
            node.internals().wait_for_responder(instance, &topic).await
        }))
    }

    /// The node takes a message for a duplicate for two minutes. That is left to streams if they may have a shorter window.
    fn repetition(&self, target: Option<&Target>) -> Repetition {
        if self.server.naming.is_strict() || target.is_some_and(|target| target.has_short_window) {
            Repetition::LeftToStreams
        } else {
            Repetition::Dropped
        }
    }

    /// Publishes the prepared draft with the payload of a message, or `instead` of it. `is_answered`: a view answers its publisher.
    fn publish_draft(
        &mut self,
        instance: Instance,
        message: &Publish<'_>,
        instead: Option<&Draft>,
        repetition: Repetition,
        is_answered: bool,
    ) -> Result<PublishedOnce, PublishError> {
        let node = &self.server.node;
        let draft = instead.unwrap_or_else(|| self.drafts.complete(message.payload));
        let publisher = match is_answered || self.options.verbose {
            true => Publisher::Answered,
            false => Publisher::Unanswered,
        };
        let change = node.internals().change_by(instance, draft);
        let published = match repetition {
            Repetition::After(seen) => node.internals().publish_after(instance, draft, seen),
            Repetition::LeftToStreams => node.internals().publish_always(publisher, instance, draft),
            Repetition::Dropped => node.internals().publish_as(publisher, instance, draft),
        }?;
        if !published.is_duplicate {
            if let Some((change, session)) = change.zip(self.session.as_ref()) {
                node.internals().audit(session.caller().name(), *change);
            }
            if !self.options.echo {
                self.own_messages.record(instance, published.id.seq);
            }
        }
        Ok(published)
    }

    fn on_not_published(&mut self, message: &Publish<'_>, err: &PublishError) -> Result<Outcome, Fault> {
        fault_of(message.subject, err).map_or_else(|| Ok(self.acknowledge()), Err)
    }

    /// Publishes the messages at the beginning of `input` that are like the previous message: on the same subject, and
    /// with nothing but a small payload. The checks of the previous message are not repeated. Returns their length.
    pub(super) fn publish_following(&mut self, input: &[u8]) -> usize {
        let Some(session) = &self.session else { return 0 };
        self.rights.refresh(session);
        let Some(instance) = self.drafts.repeatable(self.rights.version) else {
            return 0;
        };
        let max_payload = self.announced_payload.min(TOGETHER_PAYLOAD_BYTES);
        if self.hold.is_some() || self.is_closing || self.options.verbose || self.rights.has_limit_for(max_payload) {
            return 0;
        }
        if self
            .server
            .node
            .event_types()
            .of(instance, self.drafts.draft())
            .is_some()
        {
            return 0;
        }
        if self.is_in_run && self.capacity.is_due() {
            self.hold = self.capacity.check(&self.server.node, (instance, self.drafts.topic()));
            if self.hold.is_some() {
                return 0;
            }
        }
        // Readers are woken once, for all that fits between two checks of the capacity.
        let (mut used, mut last, mut wakeups) = (0, None, Wakeups::default());
        loop {
            let (subject, draft) = self.drafts.repeat();
            let used_before = used;
            let (until, mut count) = (used + TOGETHER_BYTES, 0_usize);
            let mut payloads = iter::from_fn(|| {
                let has_enough = used >= until || self.turn.is_over() || self.capacity.is_due();
                if has_enough && count.is_multiple_of(BatchBuilder::lanes()) {
                    return None;
                }
                count += 1;
                let (payload, length) = parse_publish_to(input.get(used..)?, subject, max_payload)?;
                self.capacity.add(payload.len());
                self.turn.count(length);
                used += length;
                Some(payload)
            })
            .take(TOGETHER)
            .peekable();
            if payloads.peek().is_none() {
                break;
            }
            let (seqs, outcome) = self.server.node.internals().publish_many(
                Publisher::Unanswered,
                instance,
                draft,
                payloads,
                &mut wakeups,
            );
            if seqs.is_empty() && outcome.as_ref().is_err_and(is_behind) {
                // The next message is read again, and waits by itself.
                used = used_before;
                break;
            }
            for seq in seqs {
                if !self.options.echo {
                    self.own_messages.record(instance, seq);
                }
                last = Some(seq);
            }
            if let Err(err) = outcome {
                if let Some(fault) = fault_of(subject, &err) {
                    self.fail(fault);
                }
                break;
            }
        }
        drop(wakeups);
        if let Some(seq) = last {
            self.is_in_run = true;
            let id = self.server.node.internals().id_of(instance, seq);
            if let Some(target) = self.targets.find(&self.server, instance, self.drafts.topic()) {
                self.note_uncaptured(&target, &id);
            }
            drop(self.acknowledge_published(id));
        }
        used
    }

    /// Prepares the draft of a message that the client may publish, all but its payload. Returns its instance.
    pub(super) fn prepare_draft(&mut self, message: &Publish<'_>) -> Result<Instance, Fault> {
        let refused = |reason: &str| Fault::not_published(message.subject, reason);
        let session = self.session.as_ref().ok_or(Fault::Authorization)?;
        self.rights.refresh(session);
        let instance = self.drafts.prepare(message).map_err(|refusal| refused(&refusal))?;
        if self.drafts.permitted_by != self.rights.version {
            let topic = self.drafts.topic();
            if topic.is_reserved_in(instance) || session.caller().may_publish(instance, topic.as_str()).is_err() {
                return Err(Fault::MayNotPublish(Quoted::new(message.subject)));
            }
            // A process may be created at any time, so its topics are checked for each message.
            match is_of_processes(topic.as_str()) {
                true => check_not_of_process(&self.server.node, instance, topic)
                    .map_err(|refusal| refused(refusal.words()))?,
                false => self.drafts.permitted_by = self.rights.version,
            }
        }
        let tag = (instance, &*self.drafts.draft().event);
        self.drafts.changed_payload = check_resolution(&self.server.node, session.caller(), tag, message.payload)
            .map_err(|refusal| refused(refusal.words()))?;
        self.drafts.name_version(&self.server.node, instance);
        if self.drafts.is_json() {
            check_json_depth(message.payload).map_err(|refusal| refused(refusal.words()))?;
        }
        Ok(instance)
    }

    /// Counts a message. Over the rate limit, returns a pause: the client is not read until the message is allowed.
    pub(super) fn check_limits(&self, message: &Publish<'_>) -> Result<Option<Hold>, Fault> {
        let bytes = message.payload.len();
        let session = self.session.as_ref().filter(|_| self.rights.has_limit_for(bytes));
        match session.map_or(Ok(()), |session| session.spend(bytes, self.input_at)) {
            Ok(()) => Ok(None),
            Err(LimitExceeded::Rate { retry_in, .. }) => {
                let pause = tokio::time::sleep(retry_in.min(MAX_RATE_PAUSE));
                Ok(Some(Hold::Until(Box::pin(pause))))
            }
            Err(err) => Err(Fault::not_published(message.subject, &err.to_string())),
        }
    }

    /// Acknowledges a published message. If it goes to disk, that waits until it is there.
    fn acknowledge_published(&mut self, id: MessageId) -> Outcome {
        let node = &self.server.node;
        if !node.is_on_disk(id.instance) && !node.internals().is_unwritten(&id) {
            return self.acknowledge();
        }
        if self.options.verbose {
            self.hold = Some(Hold::Stored(self.store(vec![id])));
            return Outcome::Done;
        }
        // One that was published before may be older.
        let covers =
            |known: &MessageId| known.instance == id.instance && (known.epoch, known.seq) >= (id.epoch, id.seq);
        if !self.unstored.iter().any(covers) {
            self.unstored.retain(|earlier| earlier.instance != id.instance);
            self.unstored.push(id);
        }
        Outcome::Done
    }

    /// Waits until these messages and all before them are stored.
    pub(super) fn store(&self, messages: Vec<MessageId>) -> Storing {
        let node = self.server.node.clone();
        Box::pin(async move {
            for message in messages {
                node.internals().spooled(message.instance, 0..=message.seq).await;
                node.stored(&message).await?;
            }
            Ok(())
        })
    }

    pub(super) fn on_not_stored(&mut self, err: &NotStored) {
        tracing::debug!(client = self.options.name(), %err, "a message of a NATS client is not stored");
        self.fail(Fault::NotStored);
    }

    /// Answers a request without responders with status 503.
    pub(super) fn send_no_responders(&mut self, subject: &[u8], reply: &[u8]) {
        let Some(number) = self.subscription_to(reply) else {
            return;
        };
        let headers = format!("503\r\nNats-Subject: {}", String::from_utf8_lossy(subject));
        self.send_control(number, (&String::from_utf8_lossy(reply), None), &headers, b"");
    }
}

fn is_behind(err: &PublishError) -> bool {
    matches!(err, PublishError::Storage(StorageProblem::Behind))
}

/// The error for a client whose message on this subject was not published.
fn fault_of(subject: &[u8], err: &PublishError) -> Option<Fault> {
    match err {
        // To its publisher, a log entry that a filter excludes is a message without subscribers.
        PublishError::Excluded { .. } => None,
        PublishError::Draft(err) => Some(Fault::not_published(subject, &err.to_string())),
        PublishError::Mismatch { words, .. } | PublishError::UnknownVersion { words } => {
            Some(Fault::not_published(subject, words))
        }
        PublishError::SpoolFull { .. } => Some(Fault::not_published(subject, &err.to_string())),
        PublishError::Storage(_) => Some(Fault::NotStored),
        _ => Some(Fault::Stopping),
    }
}
