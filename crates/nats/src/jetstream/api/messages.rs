//! Requests for single messages, and the answers to their publishers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bellwether::{Envelope, MessageId, Pattern, ReplayFrom, Timestamp, Topic};
use bellwether_delivery::may_receive_all;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use super::{Call, read, subject_in, text};
use crate::headers::{self, Line};
use crate::jetstream::config::patterns_of;
use crate::jetstream::error::ApiError;
use crate::jetstream::stream::Stream;
use crate::jetstream::view::sequence::{is_before, sequence, sequence_of, time_of};
use crate::jetstream::view::survey::{self, READ_WITHIN, Selection, newest};
use crate::message_encoder::MessageEncoder;
use crate::server_context::ServerContext;
use crate::subject_pattern::SubjectPattern;

/// Headers with the place of a message, in the response to a direct get.
const PLACE: [&str; 6] = [
    "Nats-Stream",
    "Nats-Subject",
    "Nats-Sequence",
    "Nats-Time-Stamp",
    "Nats-Last-Sequence",
    "Nats-Num-Pending",
];

impl Call {
    pub(super) async fn get_message(&self) -> Result<Value, ApiError> {
        let request = read(&self.payload)?;
        let stream = self.stream()?;
        let (envelope, subject) = self.find(&stream, &request).await?;
        let mut message = json!({
            "subject": subject, "seq": sequence_of(&envelope), "data": STANDARD.encode(envelope.payload()),
            "time": envelope.timestamp().to_string(),
        });
        let mut encoder = MessageEncoder::default();
        if let (Value::Object(message), Some(block)) = (&mut message, encoder.publisher_block(&envelope)) {
            message.insert("hdrs".to_owned(), STANDARD.encode(block).into());
        }
        Ok(json!({"message": message}))
    }

    /// Like [`get_message`](Self::get_message), but the response is the message itself, with its place in headers: a
    /// "direct get". Returns headers and payload.
    pub(in crate::jetstream) async fn get_directly(&self) -> Result<(String, Vec<u8>), ApiError> {
        let mut request = read(&self.payload)?;
        if let Some(subject) = self.request.after_stream() {
            request.insert("last_by_subj".to_owned(), subject.into());
        }
        let stream = self.stream()?;
        let (envelope, subject) = self.find(&stream, &request).await?;
        Ok((
            direct_headers(&stream, &subject, &envelope),
            envelope.payload().to_vec(),
        ))
    }

    async fn find(&self, stream: &Stream, request: &Map<String, Value>) -> Result<(Envelope, String), ApiError> {
        match &stream.home {
            Some(name) => {
                let (found, subject) = self.find_in_home(name, stream, request).await?;
                Ok((found.envelope, subject))
            }
            None => self.find_message(stream, request).await,
        }
    }

    async fn find_message(
        &self,
        stream: &Stream,
        request: &Map<String, Value>,
    ) -> Result<(Envelope, String), ApiError> {
        let number = request.get("seq").and_then(Value::as_u64).unwrap_or(0);
        let (last, next) = (text(request, "last_by_subj"), text(request, "next_by_subj"));
        let filter = last.or(next);
        let pattern = SubjectPattern::parse(filter.unwrap_or(">").as_bytes());
        let pattern = pattern.map_err(|err| ApiError::bad_request(err.to_string()))?;
        let mut selection = self.selection(stream);
        if let Some(filter) = filter.filter(|filter| *filter != ">") {
            selection.patterns = patterns_of(&[filter.to_owned()]);
        }
        may_receive_all(self.session.caller(), stream.instance, &selection.patterns)?;
        if filter.is_none() && number == 0 {
            let why = "name the message: seq, last_by_subj or next_by_subj";
            return Err(ApiError::bad_request(why));
        }
        let time = time_of(number);
        selection.from = match number {
            _ if last.is_some() => ReplayFrom::Last(1),
            0 => selection.from,
            _ => ReplayFrom::Time(time),
        };
        let caller = self.session.caller();
        let mut found = None;
        survey::read(&self.server.node, selection, |envelope| {
            let has_number = match (last, next) {
                (Some(_), _) => true,
                (None, Some(_)) => !is_before(&envelope, number),
                (None, None) => sequence_of(&envelope) == number,
            };
            let is_over = filter.is_none() && envelope.timestamp() > time;
            let subject = subject_in(stream, &envelope).filter(|subject| {
                has_number && pattern.matches(subject.as_bytes()) && caller.may_receive_message(&envelope)
            });
            found = subject.map(|subject| (envelope, subject));
            found.is_none() && !is_over
        })
        .await?;
        found.ok_or(ApiError::MESSAGE_NOT_FOUND)
    }
}

/// The headers of the response to a direct get: the place of the message, and its publisher's headers.
pub(crate) fn direct_headers(stream: &Stream, subject: &str, envelope: &Envelope) -> String {
    let mut lines = format!(
        "\r\nNats-Stream: {}\r\nNats-Subject: {subject}\r\nNats-Sequence: {}\r\nNats-Time-Stamp: {}",
        stream.name(),
        sequence_of(envelope),
        envelope.timestamp()
    );
    let mut encoder = MessageEncoder::default();
    let block = encoder.publisher_block(envelope).unwrap_or_default();
    for line in headers::parse(block).unwrap_or_default() {
        // A message that was republished has these of its first stream.
        if let Line::Header(name, value) = line
            && !PLACE.iter().any(|own| line.is_named(own))
        {
            lines.push_str(&format!("\r\n{name}: {value}"));
        }
    }
    lines
}

/// The answer to a publisher.
pub(crate) fn publish_answer(stream: &str, id: &MessageId, time: Timestamp, is_duplicate: bool) -> Vec<u8> {
    let mut answer = json!({"stream": stream, "seq": sequence(time, id.seq)});
    if let (Value::Object(answer), true) = (&mut answer, is_duplicate) {
        answer.insert("duplicate".to_owned(), true.into());
    }
    answer.to_string().into_bytes()
}

/// The answer to a publisher whose message was refused.
pub(crate) fn publish_error(stream: &str, err: &ApiError) -> Vec<u8> {
    json!({"stream": stream, "error": err}).to_string().into_bytes()
}

/// Checks whether the last message of a stream on a topic has the number that a publisher expects; 0 if there must be
/// none. Only the node that has published that message can check this, since another node may publish the next one at
/// any time. If there is no message, only a node without peers can.
///
/// Returns the seq of the newest message that this node had published in the instance by then. If it has published
/// another one on the topic since, the expectation is not met.
pub(crate) async fn check_last(
    server: &ServerContext,
    stream: &Stream,
    topic: Topic,
    expected: u64,
) -> Result<u64, ApiError> {
    let node = &server.node;
    let checked = node.newest_seq(stream.instance);
    let selection = Selection {
        instance: stream.instance,
        patterns: Pattern::new(topic.as_str()).into_iter().collect(),
        from: ReplayFrom::Last(1),
        until: Instant::now() + READ_WITHIN,
    };
    let newest = newest(node, selection).await?;
    let is_inside = |envelope: &&Envelope| stream.reaches_back_to(envelope.timestamp());
    let last = newest.as_ref().filter(is_inside).map_or(0, sequence_of);
    if last != expected {
        return Err(ApiError::wrong_last(&last.to_string()));
    }
    match newest {
        Some(newest) if newest.source().node != *node.id() => Err(ApiError::unavailable(format!(
            "the last message on this subject was published at the node `{}`: only that one can check \
             Nats-Expected-Last-Subject-Sequence",
            newest.source().node
        ))),
        None if node.members().len() > 1 => Err(ApiError::unavailable(
            "several nodes may publish the first message on a subject: publish it without \
             Nats-Expected-Last-Subject-Sequence",
        )),
        _ => Ok(checked),
    }
}
