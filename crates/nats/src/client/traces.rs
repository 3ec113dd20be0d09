//! Messages whose publisher asks which way they take, as `nats trace` does.
//!
//! The report has the steps that this node knows of: the message has come in, and a stream or subscribers want it.

use bellwether::Timestamp;
use serde_json::{Map, Value, json};

use super::Client;
use crate::headers::{self, Line};
use crate::operation::Publish;

/// What the headers of a message ask for.
pub(super) struct Trace<'a> {
    /// The subject for the report.
    to: &'a str,
    /// Whether the message is only traced, and neither delivered nor stored.
    pub(super) is_only: bool,
    lines: Vec<Line<'a>>,
}

impl<'a> Trace<'a> {
    pub(super) fn of(message: &Publish<'a>) -> Option<Self> {
        let block = message
            .headers
            .filter(|_| message.headers_contain(b"\nNats-Trace-Dest"))?;
        let lines = headers::parse(block).ok()?;
        let value = |name| match lines.iter().find(|line| line.is_named(name))? {
            Line::Header(_, value) => Some(value.trim()),
            Line::Status(_) => None,
        };
        let is_on = |value: &str| ["1", "true", "on"].iter().any(|on| on.eq_ignore_ascii_case(value));
        Some(Self {
            to: value("Nats-Trace-Dest")?,
            is_only: value("Nats-Trace-Only").is_some_and(is_on),
            lines,
        })
    }
}

impl Client {
    /// Publishes the report about a message, if the client may publish on the subject for it.
    pub(super) fn report_trace(&mut self, message: &Publish<'_>, trace: &Trace<'_>) {
        let (now, subject) = (Timestamp::now().to_string(), String::from_utf8_lossy(message.subject));
        let mut events = vec![json!({
            "type": "in", "ts": now, "kind": 0, "cid": self.id, "name": self.options.name(), "acc": "$G", "subj": subject,
        })];
        let (target, node) = (self.target_of(message.subject), &self.server.node);
        let place = self.server.naming.place_of(message.subject);
        if let Some(target) = target {
            events.push(json!({"type": "js", "ts": now, "stream": target.given_name, "subject": subject}));
        } else if place.is_ok_and(|(instance, topic)| node.is_wanted(instance, topic.as_str())) {
            events.push(json!({"type": "eg", "ts": now, "kind": 0, "cid": 0, "name": "subscribers in the mesh"}));
        }
        let header = trace.lines.iter().filter_map(|line| match line {
            Line::Header(name, value) => Some(((*name).to_owned(), json!([value]))),
            Line::Status(_) => None,
        });
        let size = message.payload.len() + message.headers.map_or(0, <[u8]>::len);
        let report = json!({
            "server": {"name": node.id(), "id": node.id(), "jetstream": true, "time": now},
            "request": {"header": header.collect::<Map<String, Value>>(), "msgsize": size}, "events": events,
        });
        self.publish_quietly(&Publish {
            subject: trace.to.as_bytes(),
            reply: None,
            headers: None,
            payload: report.to_string().as_bytes(),
        });
    }
}
