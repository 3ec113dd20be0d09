//! The answers of a client to the messages of its consumers: `+ACK`, `-NAK`, `+WPI`, `+TERM` and `+NXT`.

use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bellwether::work::{Answer, AnswerError, GroupName, JobId};
use bellwether::{Instance, MessageId};
use bellwether_text::quantity;
use serde::Deserialize;
use tokio::sync::watch;

use super::super::Client;
use crate::jetstream::api::GroupConsumer;
use crate::jetstream::config::AckPolicy;
use crate::jetstream::error::ApiError;
use crate::jetstream::subjects::AckSubject;

/// Maximum number of acknowledgements that are passed on together.
const TOGETHER: usize = 128;

/// A consumer whose message was answered, and that the client may work on.
pub(super) struct Answered {
    stream: String,
    consumer: String,
    /// Version of the policy that permits it.
    policy: u64,
    /// Notified when the stream may have been deleted or moved.
    streams_changed: watch::Receiver<()>,
    instance: Instance,
    /// Any message of the stream, if it has a home. The ids of the others differ only in their number.
    of_stream: Option<MessageId>,
    /// Whether this node is the home, so that it has each answer at once.
    is_home: bool,
    group: GroupName,
    ack_policy: AckPolicy,
    /// Jobs that were acknowledged one after the other, and are not passed on yet.
    done: Vec<JobId>,
}

impl Client {
    /// Passes on the client's answer to a message. Returns false if none is expected. Fails if the client may not work
    /// on the message.
    pub(super) fn on_answer(
        &mut self,
        ack: &AckSubject<'_>,
        payload: &[u8],
        reply: Option<&str>,
    ) -> Result<bool, ApiError> {
        let Some((answer, next)) = parse_answer(payload) else {
            return Ok(true);
        };
        let Some(found) = self.group_of(ack)? else {
            return Ok(ack.origin.is_some());
        };
        let of_stream = || {
            let (any, seq) = (found.of_stream.clone()?, ack.sequence);
            Some(MessageId { seq, ..any })
        };
        let Some(message) = ack.message(found.instance).or_else(of_stream) else {
            return Ok(false);
        };
        if found.ack_policy == AckPolicy::None {
            return Ok(false);
        }
        let job = JobId {
            message,
            delivery: ack.delivery,
        };
        let answers_all = found.ack_policy == AckPolicy::All;
        let is_plain = answer == Answer::Done && reply.is_none() && !answers_all;
        if is_plain && found.is_home && ack.origin.is_none() {
            found.done.push(job);
            if found.done.len() == TOGETHER {
                self.pass_on_done();
            }
            return Ok(true);
        }
        let group = found.group.clone();
        self.pass_on_done();
        if let Some(next) = next
            && let Some(reply) = reply
        {
            self.on_pull(ack.stream, ack.consumer, next, reply);
        }
        let advise = match &answer {
            Answer::GiveUp { reason } => Some(self.server.advise_terminated(ack, reason)),
            _ => None,
        };
        let node = self.server.node.clone();
        let wants_confirmation = reply.is_some() && next.is_none();
        let number = ack.origin.is_none().then_some(ack.sequence);
        let mut answering = Box::pin(async move {
            let answered = match (answers_all && answer == Answer::Done, wants_confirmation) {
                (true, true) => node.internals().answer_jobs_through(&group, &job).await,
                (true, false) => node.internals().answer_jobs_through_unconfirmed(&group, &job).await,
                (false, true) => node.answer_job(&group, &job, answer).await,
                (false, false) => node
                    .internals()
                    .answer_jobs_unconfirmed(&group, [(job, answer)])
                    .await
                    .into_iter()
                    .collect(),
            };
            match answered {
                Ok(()) => {
                    if let Some(advise) = advise {
                        advise();
                    }
                    wants_confirmation.then(|| (String::new(), Vec::new()))
                }
                // The client has not got the first confirmation.
                Err(AnswerError::NotWaiting) if let Some(number) = number.filter(|_| wants_confirmation) => {
                    let is_done = Box::pin(node.internals().confirm_done(&group, number)).await;
                    is_done.then(|| (String::new(), Vec::new()))
                }
                // It came too late or was lost: the client must not consider the message done.
                Err(err) => {
                    tracing::debug!(%err, "a NATS client has answered a message in vain");
                    None
                }
            }
        });
        let to = reply.unwrap_or_default();
        // Most origins are this node, which has the answer at once.
        match answering.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(None) => {}
            Poll::Ready(Some(_)) => self.respond(to, "", b""),
            Poll::Pending => self.jetstream().call(to, answering),
        }
        Ok(true)
    }

    /// Passes on the acknowledgements that were collected. Called before any other operation, and when the input pauses.
    pub(in crate::client) fn pass_on_done(&mut self) {
        let Some(jetstream) = &mut self.jetstream else { return };
        let Some(known) = jetstream.answered.as_mut().filter(|known| !known.done.is_empty()) else {
            return;
        };
        let (node, group) = (self.server.node.clone(), known.group.clone());
        let answers: Vec<_> = known.done.drain(..).map(|job| (job, Answer::Done)).collect();
        let mut answering = Box::pin(async move {
            let outcomes = node.internals().answer_jobs_unconfirmed(&group, answers).await;
            for err in outcomes.into_iter().filter_map(Result::err) {
                tracing::debug!(%err, "a NATS client has answered a message in vain");
            }
            None
        });
        // It only has to wait if the stream has moved just now.
        if answering
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_pending()
        {
            jetstream.call("", answering);
        }
    }

    /// The work group of the consumer whose message is answered, if it still exists. Fails if the client may not work
    /// on it.
    fn group_of(&mut self, ack: &AckSubject<'_>) -> Result<Option<&mut Answered>, ApiError> {
        let Some(session) = self.session.as_ref() else {
            return Ok(None);
        };
        self.rights.refresh(session);
        let policy = self.rights.version;
        let is_it = |known: &Answered| {
            // A node that has stopped notifies no more.
            let is_current = known.policy == policy && !known.streams_changed.has_changed().unwrap_or(false);
            is_current && known.stream == ack.stream && known.consumer == ack.consumer
        };
        if !self.jetstream().answered.as_ref().is_some_and(is_it) {
            self.pass_on_done();
            self.jetstream().answered = self.find_answered(ack)?;
        }
        Ok(self.jetstream().answered.as_mut())
    }

    fn find_answered(&self, ack: &AckSubject<'_>) -> Result<Option<Answered>, ApiError> {
        let streams = self.server.node.streams();
        // First, so that no change is missed.
        let streams_changed = streams.changes();
        let found = GroupConsumer::find(&self.server, ack.stream, ack.consumer);
        let Some((found, session)) = found.ok().zip(self.session.as_ref()) else {
            return Ok(None);
        };
        found.consumer.check_access(session)?;
        let name = found.consumer.stream.home_name();
        let info = name.and_then(|name| streams.get(name));
        Ok(Some(Answered {
            stream: ack.stream.to_owned(),
            consumer: ack.consumer.to_owned(),
            policy: self.rights.version,
            streams_changed,
            instance: found.consumer.stream.instance(),
            of_stream: name.and_then(|name| streams.message_id(name, 0)),
            is_home: info.is_some_and(|info| info.home == *self.server.node.id()),
            ack_policy: found.consumer.config.ack_policy,
            group: found.group,
            done: Vec::new(),
        }))
    }
}

/// Parses an answer, and for `+NXT` the request that follows it.
fn parse_answer(payload: &[u8]) -> Option<(Answer, Option<&[u8]>)> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Delay {
        delay: u64,
    }
    let payload = payload.trim_ascii();
    let after = |verb: &[u8]| payload.strip_prefix(verb).map(<[u8]>::trim_ascii);
    if payload.is_empty() || payload == b"+ACK" || payload == b"+OK" {
        return Some((Answer::Done, None));
    }
    if let Some(delay) = after(b"-NAK") {
        // An invalid delay counts as none, as on a NATS server.
        let after = match serde_json::from_slice(delay) {
            Ok(Delay { delay }) => Some(Duration::from_nanos(delay)),
            Err(_) => std::str::from_utf8(delay).ok().and_then(quantity::duration),
        };
        let (after, reason) = (after.unwrap_or_default(), String::new());
        return Some((Answer::Retry { after, reason }, None));
    }
    if payload == b"+WPI" {
        return Some((Answer::Working, None));
    }
    if let Some(next) = after(b"+NXT") {
        return Some((Answer::Done, Some(next)));
    }
    let reason = String::from_utf8_lossy(after(b"+TERM")?).into_owned();
    Some((Answer::GiveUp { reason }, None))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_read_in_all_their_forms() {
        let retry = |nanos| Answer::Retry {
            after: Duration::from_nanos(nanos),
            reason: String::new(),
        };
        let give_up = |reason: &str| Answer::GiveUp {
            reason: reason.to_owned(),
        };
        for (payload, answer, next) in [
            ("", Answer::Done, None),
            ("+ACK", Answer::Done, None),
            ("-NAK", retry(0), None),
            (r#"-NAK {"delay": 5000000}"#, retry(5_000_000), None),
            ("-NAK soon", retry(0), None),
            ("+WPI", Answer::Working, None),
            ("+TERM", give_up(""), None),
            ("+TERM bad data", give_up("bad data"), None),
            ("+NXT", Answer::Done, Some("")),
            (r#"+NXT {"batch":2}"#, Answer::Done, Some(r#"{"batch":2}"#)),
        ] {
            assert_eq!(
                parse_answer(payload.as_bytes()),
                Some((answer, next.map(str::as_bytes))),
                "{payload}"
            );
        }
        assert_eq!(parse_answer(b"hello"), None);
    }
}
