//! The formats of a stream: lines of JSON (NDJSON), server-sent events with the same JSON, or lines with CloudEvents.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bellwether::messages::Epoch;
use bellwether::subscriptions::Filter;
use bellwether::{Delivery, Instance, NodeId, Timestamp};
use bellwether_delivery::{
    ClientSubscription, Inserted, Refusal, ResumeToken, notice, write_cloud_event, write_message,
};
use bellwether_message::cloud_event::SPEC_VERSION;
use bellwether_message::json::{add_cursor, escape_line_ends};
use serde::Serialize;

/// The format of a stream.
#[derive(Debug)]
pub(crate) enum StreamFormat {
    /// One JSON object per line, with the resume token as its `cursor`, unless the stream cannot be resumed there. An
    /// idle stream repeats where it is live.
    Ndjson,
    /// Server-sent events. `event:` is the kind of delivery, `id:` the resume token, `data:` the JSON without it. An
    /// idle stream sends comments, and its resume token without data.
    Sse,
    /// One CloudEvent per line, without resume tokens. Messages keep the attributes of their publisher. The source of all
    /// other events is this node. An idle stream repeats where it is live.
    CloudEvents { node: NodeId, epoch: Epoch },
}

impl StreamFormat {
    pub(crate) fn content_type(&self) -> &'static str {
        match self {
            Self::Ndjson | Self::CloudEvents { .. } => "application/x-ndjson",
            Self::Sse => "text/event-stream",
        }
    }

    /// Whether the format contains resume tokens.
    pub(crate) fn has_resume_tokens(&self) -> bool {
        !matches!(self, Self::CloudEvents { .. })
    }

    /// Writes an item of a stream that is not a subscription. `name` is that of its server-sent event.
    pub(crate) fn item(&self, name: &str, value: &impl Serialize, out: &mut Vec<u8>) {
        self.event(name, None, out, |out| serialize(value, out));
    }

    /// Writes a delivery. `token` is the resume token after it. With `records`, it adds what a log message says to that search.
    pub(crate) fn delivery(
        &self,
        delivery: &Delivery,
        records: Option<&Filter>,
        token: Option<&mut ResumeToken>,
        out: &mut Vec<u8>,
    ) -> Inserted {
        let mut inserted = None;
        match (self, delivery) {
            (Self::CloudEvents { .. }, Delivery::Message(envelope)) => {
                let start = out.len();
                inserted = write_cloud_event(envelope, out);
                escape_line_ends(out, start);
                out.push(b'\n');
            }
            (_, Delivery::Message(envelope)) => {
                self.event("message", token, out, |out| {
                    inserted = write_message(envelope, true, out);
                    if let Some(filter) = records.filter(|_| envelope.instance() == Instance::Logging) {
                        // In place of the closing brace.
                        out.pop();
                        out.extend_from_slice(br#","record":"#);
                        serialize(&filter.record_of(&envelope.into()), out);
                        out.push(b'}');
                    }
                });
            }
            _ => {
                if let Some((kind, json)) = notice(delivery) {
                    self.notice(kind, json, token, out);
                }
            }
        }
        inserted
    }

    /// Writes the heartbeat of a subscription. In server-sent events it is a comment, unless `is_event`.
    pub(crate) fn heartbeat(&self, subscription: &mut ClientSubscription, is_event: bool, out: &mut Vec<u8>) {
        let Self::Sse = self else {
            if let Some(report) = subscription.next_report() {
                self.notice("subscribed", report, subscription.token(), out);
            }
            return;
        };
        let token = subscription.token();
        if is_event {
            return self.notice("heartbeat", serde_json::Map::new(), token, out);
        }
        out.extend_from_slice(b":\n\n");
        if token.is_some() {
            write_id(token, out);
            out.push(b'\n');
        }
    }

    pub(crate) fn error(&self, err: &Refusal, out: &mut Vec<u8>) {
        match self {
            Self::CloudEvents { .. } => self.notice("error", err, None, out),
            _ => self.item("error", err, out),
        }
    }

    /// Writes an item other than a message: `{"kind":{…}}`, or a CloudEvent of the type `dev.bellwether.kind`.
    pub(crate) fn notice(
        &self,
        kind: &str,
        content: impl Serialize,
        token: Option<&mut ResumeToken>,
        out: &mut Vec<u8>,
    ) {
        /// The last part of the ids, which are unique within one epoch of the node.
        static NEXT: AtomicU64 = AtomicU64::new(1);

        let Self::CloudEvents { node, epoch } = self else {
            let json = BTreeMap::from([(kind, content)]);
            return self.event(kind, token, out, |out| serialize(&json, out));
        };
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let event = Notice {
            specversion: SPEC_VERSION,
            id: format!("{kind}/{node}/{epoch}/{number}"),
            source: node,
            event_type: format!("dev.bellwether.{kind}"),
            time: Timestamp::now(),
            datacontenttype: "application/json",
            data: content,
        };
        self.item(kind, &event, out);
    }

    /// Writes an item whose JSON `write` appends, or nothing if that appends nothing. `name` is that of its server-sent
    /// event.
    pub(crate) fn event(
        &self,
        name: &str,
        mut token: Option<&mut ResumeToken>,
        out: &mut Vec<u8>,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let start = out.len();
        let mut end: &[u8] = b"\n";
        if let Self::Sse = self {
            write_id(token.take(), out);
            out.extend_from_slice(b"event: ");
            out.extend_from_slice(name.as_bytes());
            out.extend_from_slice(b"\ndata: ");
            end = b"\n\n";
        }
        let data = out.len();
        write(out);
        if out.len() == data {
            return out.truncate(start);
        }
        escape_line_ends(out, data);
        if let Some(token) = token {
            add_cursor(out, data, |out| {
                out.push(b'"');
                token.write(out);
                out.push(b'"');
            });
        }
        out.extend_from_slice(end);
    }
}

/// Writes the line of a server-sent event that has its resume token.
fn write_id(token: Option<&mut ResumeToken>, out: &mut Vec<u8>) {
    if let Some(token) = token {
        out.extend_from_slice(b"id: ");
        token.write(out);
        out.push(b'\n');
    }
}

/// A CloudEvent that is not a message.
#[derive(Serialize)]
struct Notice<'a, T> {
    specversion: &'static str,
    id: String,
    source: &'a NodeId,
    #[serde(rename = "type")]
    event_type: String,
    time: Timestamp,
    datacontenttype: &'static str,
    data: T,
}

/// Writes a value as JSON, or nothing if that fails.
fn serialize(value: &impl Serialize, out: &mut Vec<u8>) {
    let start = out.len();
    if let Err(err) = serde_json::to_writer(&mut *out, value) {
        tracing::debug!(%err, "cannot serialize a delivery; it is missing in a client's stream");
        out.truncate(start);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn no_format_has_a_line_end_of_unicode_within_an_item() {
        let value = json!({"k\u{2029}": "é\\\u{2028}–\u{85}"});
        let cloud_events = StreamFormat::CloudEvents {
            node: NodeId::new("a").unwrap(),
            epoch: Epoch(1),
        };
        for format in [StreamFormat::Ndjson, StreamFormat::Sse, cloud_events] {
            let mut out = b"earlier\n".to_vec();
            format.item("message", &value, &mut out);
            let out = String::from_utf8(out).unwrap();
            let (before, json) = out.split_at(out.find('{').unwrap());
            assert!(before.starts_with("earlier\n"));
            assert_eq!(json.trim_end(), r#"{"k\u2029":"é\\\u2028–\u0085"}"#);
            assert_eq!(serde_json::from_str::<Value>(json).unwrap(), value);
        }
    }
}
