//! Requests for single messages, and the answers to their publishers.

use base64::Engine;
use bellwether::Envelope;
use bellwether_message::payload_base64::PAYLOAD_BASE64;
use serde_json::{Map, Value, json};

use super::{Call, read};
use crate::headers::{self, Line};
use crate::jetstream::error::ApiError;
use crate::jetstream::stream::{Stream, sequence_of};
use crate::message_encoder::MessageEncoder;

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
            "subject": subject, "seq": sequence_of(&envelope), "data": PAYLOAD_BASE64.encode(envelope.payload()),
            "time": envelope.timestamp().to_string(),
        });
        let mut encoder = MessageEncoder::default();
        if let (Value::Object(message), Some(block)) = (&mut message, encoder.publisher_block(&envelope)) {
            message.insert("hdrs".to_owned(), PAYLOAD_BASE64.encode(block).into());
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
        match stream {
            Stream::Home(home) => {
                let (found, subject) = self.find_in_home(&home.name, stream, request).await?;
                Ok((found.envelope, subject))
            }
            Stream::View(view) => self.find_in_view(view, request).await,
        }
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

/// The answer to a publisher whose message was refused.
pub(crate) fn publish_error(stream: &str, err: &ApiError) -> Vec<u8> {
    json!({"stream": stream, "error": err}).to_string().into_bytes()
}
