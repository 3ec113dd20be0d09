//! The answers of a client to the messages of its consumers: `+ACK`, `-NAK`, `+WPI`, `+TERM` and `+NXT`.

use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bellwether::Instance;
use bellwether::streams::StreamName;
use bellwether::work::{Answer, GroupName, JobId};
use serde::Deserialize;

use super::super::Client;
use crate::jetstream::api::GroupConsumer;
use crate::jetstream::config::AckPolicy;
use crate::jetstream::error::ApiError;
use crate::jetstream::subjects::AckSubject;

/// A consumer whose message was answered, and that the client may work on.
pub(super) struct Answered {
    stream: String,
    consumer: String,
    /// Version of the policy that permits it.
    policy: u64,
    found: Found,
}

#[derive(Clone)]
struct Found {
    instance: Instance,
    /// The stream, if it has a home.
    home: Option<StreamName>,
    group: GroupName,
    ack_policy: AckPolicy,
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
        let (group, answers_all) = (found.group, found.ack_policy == AckPolicy::All);
        let of_stream = || self.server.node.streams().message_id(&found.home?, ack.sequence);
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
        let mut answering = Box::pin(async move {
            let answered = match answers_all && answer == Answer::Done {
                true => node.answer_jobs_through(&group, &job).await,
                false => node.answer_job(&group, &job, answer).await,
            };
            match answered {
                Ok(()) => {
                    if let Some(advise) = advise {
                        advise();
                    }
                    wants_confirmation.then(|| (String::new(), Vec::new()))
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

    /// The work group of the consumer whose message is answered, if it still exists. Fails if the client may not work
    /// on it.
    fn group_of(&mut self, ack: &AckSubject<'_>) -> Result<Option<Found>, ApiError> {
        let Some(session) = self.session.as_ref() else {
            return Ok(None);
        };
        self.rights.refresh(session);
        let policy = self.rights.version;
        let jetstream = self.jetstream.get_or_insert_default();
        let is_it =
            |known: &&Answered| known.stream == ack.stream && known.consumer == ack.consumer && known.policy == policy;
        if let Some(known) = jetstream.answered.as_ref().filter(is_it) {
            return Ok(Some(known.found.clone()));
        }
        let Ok(found) = GroupConsumer::find(&self.server, ack.stream, ack.consumer) else {
            return Ok(None);
        };
        found.consumer.check_access(session)?;
        let found = Found {
            instance: found.consumer.stream.instance,
            home: found.consumer.stream.home.clone(),
            group: found.group,
            ack_policy: found.consumer.config.ack_policy,
        };
        jetstream.answered = Some(Answered {
            stream: ack.stream.to_owned(),
            consumer: ack.consumer.to_owned(),
            policy,
            found: found.clone(),
        });
        Ok(Some(found))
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
        let Delay { delay } = serde_json::from_slice(delay).unwrap_or_default();
        let (after, reason) = (Duration::from_nanos(delay), String::new());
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
