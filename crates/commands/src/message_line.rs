//! Formats a message as one line of text.

use std::borrow::Cow;

use base64::Engine;
use bellwether::catalogue::log_record::LogRecord;
use bellwether::catalogue::severity::severity_of;
use bellwether::subscriptions::Candidate;
use bellwether_message::payload_base64::PAYLOAD_BASE64;
use bellwether_message::{Instance, Severity, Timestamp};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::failure::Failure;
use crate::output::{self, Colour, Format, Paint, printable};

/// Widths of the columns, which fit the names in the catalogue. Longer text pushes the rest to the right.
const INSTANCE_WIDTH: usize = 11;
const TOPIC_WIDTH: usize = 24;
const EVENT_WIDTH: usize = 22;
const NODES_WIDTH: usize = 15;
const RECEIVED_ON_WIDTH: usize = 3;

/// The fields of a message's JSON form that are shown or searched.
#[derive(Debug, Deserialize)]
pub(crate) struct Message<'a> {
    #[serde(borrow)]
    pub(crate) instance: Cow<'a, str>,
    #[serde(borrow)]
    pub(crate) topic: Cow<'a, str>,
    #[serde(borrow)]
    pub(crate) event: Cow<'a, str>,
    #[serde(borrow)]
    pub(crate) originating_node: Cow<'a, str>,
    #[serde(borrow)]
    pub(crate) reporting_node: Cow<'a, str>,
    #[serde(borrow)]
    pub(crate) timestamp: Cow<'a, str>,
    pub(crate) received_on: Option<Cow<'a, str>>,
    #[serde(borrow)]
    pub(crate) payload: Option<&'a RawValue>,
    pub(crate) payload_base64: Option<Cow<'a, str>>,
}

/// The column titles, for messages with or without `received_on`.
pub(crate) fn titles(paint: Paint, has_received_on: bool) -> String {
    let on = if has_received_on {
        format!("{:<RECEIVED_ON_WIDTH$}  ", "ON")
    } else {
        String::new()
    };
    let titles = format!(
        "{:<13}  {on}{:<INSTANCE_WIDTH$}  {:<TOPIC_WIDTH$}  {:<EVENT_WIDTH$}  {:<NODES_WIDTH$}  PAYLOAD",
        "TIME (UTC)", "INSTANCE", "TOPIC", "EVENT", "ORIGIN→REPORTER"
    );
    paint.paint(Colour::Bold, titles).into_owned()
}

/// Formats a message, given in its JSON form, in columns: time, the node that received it if the message has
/// `received_on`, instance, topic, event, `originating→reporting` node and payload.
pub(crate) fn render(json: &[u8], paint: Paint) -> Result<String, serde_json::Error> {
    let message: Message<'_> = serde_json::from_slice(json)?;
    let nodes = message.nodes();
    let mut cells = vec![column(paint, Colour::Dim, time_of_day(&message.timestamp), 13)];
    if let Some(node) = &message.received_on {
        cells.push(column(paint, node_colour(node), node, RECEIVED_ON_WIDTH));
    }
    cells.extend([
        column(
            paint,
            instance_colour(&message.instance),
            &message.instance,
            INSTANCE_WIDTH,
        ),
        column(paint, Colour::Bold, &message.topic, TOPIC_WIDTH),
        column(paint, Colour::Cyan, &message.event, EVENT_WIDTH),
        column(paint, node_colour(&message.reporting_node), &nodes, NODES_WIDTH),
        printable(&message.payload()).into_owned(),
    ]);
    Ok(cells.join("  "))
}

/// Prints a message, given in its JSON form, as that or in columns.
pub(crate) fn print(json: &[u8], format: Format) -> Result<(), Failure> {
    match format {
        Format::Json => output::print(json),
        Format::Text => output::print(render(json, Paint::for_stdout()).map_err(anyhow::Error::from)?),
    }
}

/// Formats a message without padding, for lines that begin with something else.
pub(crate) fn compact(json: &[u8]) -> Result<String, serde_json::Error> {
    let message: Message<'_> = serde_json::from_slice(json)?;
    let nodes = message.nodes();
    let payload = message.payload();
    let time = std::iter::once(time_of_day(&message.timestamp));
    let rest = [&*message.instance, &*message.topic, &*message.event, &*nodes, &*payload];
    let cells = time.chain(message.received_on.as_deref()).chain(rest);
    Ok(cells.map(printable).collect::<Vec<_>>().join(" "))
}

/// When a message was published, given in its JSON form; `None` if the JSON is not a message.
pub(crate) fn published_at(json: &[u8]) -> Option<Timestamp> {
    #[derive(Deserialize)]
    struct Published {
        timestamp: Timestamp,
    }
    let published: Published = serde_json::from_slice(json).ok()?;
    Some(published.timestamp)
}

impl Message<'_> {
    /// `originating→reporting`.
    pub(crate) fn nodes(&self) -> String {
        format!(
            "{}→{}",
            printable(&self.originating_node),
            printable(&self.reporting_node)
        )
    }

    /// The severity of the message, which is in this instance; `None` if it has none.
    pub(crate) fn severity_in(&self, instance: Instance) -> Option<Severity> {
        if let Some(record) = self.record() {
            return record.level;
        }
        let payload = self.payload.map_or("null", RawValue::get);
        severity_of(instance, &self.topic, &self.event, payload.as_bytes())
    }

    /// The payload: text unquoted, JSON as it was written, bytes in base64.
    pub(crate) fn payload(&self) -> Cow<'_, str> {
        let base64 = || format!("base64:{}", self.payload_base64.as_deref().unwrap_or_default());
        self.text().unwrap_or_else(|| Cow::Owned(base64()))
    }

    /// The payload, unless it is binary. A log record in another encoding arrives as bytes, but is text.
    pub(crate) fn text(&self) -> Option<Cow<'_, str>> {
        let Some(base64) = &self.payload_base64 else {
            let json = self.payload.map_or("null", RawValue::get);
            return Some(serde_json::from_str::<String>(json).map_or(Cow::Borrowed(json), Cow::Owned));
        };
        let bytes = self.is_log().then(|| PAYLOAD_BASE64.decode(&**base64))?.ok()?;
        let is_binary = bytes
            .iter()
            .any(|byte| byte.is_ascii_control() && !b"\t\n\r\x1b".contains(byte));
        (!is_binary).then(|| Cow::Owned(String::from_utf8_lossy(&bytes).into_owned()))
    }

    /// What the message says, if it is on `logging`.
    pub(crate) fn record(&self) -> Option<LogRecord> {
        let text = self.is_log().then(|| self.text())??;
        Some(LogRecord::read(&self.topic, text.as_bytes()))
    }

    /// The message for a filter, with its [text](Self::text) as the payload.
    pub(crate) fn candidate<'a>(&'a self, text: &'a str) -> Candidate<'a> {
        Candidate {
            instance: self.instance.parse().ok(),
            topic: &self.topic,
            event: &self.event,
            nodes: [&self.originating_node, &self.reporting_node],
            arrival: self.timestamp.parse().unwrap_or(Timestamp::from_millis(0)),
            payload: text.as_bytes(),
        }
    }

    fn is_log(&self) -> bool {
        self.instance == Instance::Logging.name()
    }
}

/// Pads the text before colouring it: colour codes take no space on a terminal, but would count as characters.
fn column(paint: Paint, colour: Colour, text: &str, width: usize) -> String {
    let text = printable(text);
    paint.paint(colour, format!("{text:<width$}")).into_owned()
}

/// The time in a timestamp: `10:57:54.123Z` of `2026-11-21T10:57:54.123Z`.
pub(crate) fn time_of_day(timestamp: &str) -> &str {
    timestamp.split_once('T').map_or(timestamp, |(_, time)| time)
}

/// The colour of a node's name, always the same one, so that a node is easy to follow. It depends on the first letter
/// only.
pub(crate) fn node_colour(node: &str) -> Colour {
    match node.bytes().next().unwrap_or_default() % 4 {
        0 => Colour::Magenta,
        1 => Colour::Green,
        2 => Colour::Yellow,
        _ => Colour::Blue,
    }
}

fn instance_colour(instance: &str) -> Colour {
    match instance {
        "alerts" | "security" => Colour::Red,
        _ => Colour::Dim,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(rest: &str) -> String {
        format!(
            "{{\"id\":\"alerts/a/1/1\",\"instance\":\"alerts\",\"topic\":\"system_alerts:critical\",\
             \"event\":\"critical_alert\",\"originating_node\":\"b\",\"reporting_node\":\"a\",\
             \"timestamp\":\"2026-11-21T10:57:54.123Z\",\"correlation_id\":null,\"signed\":true,{rest}}}"
        )
    }

    #[test]
    fn a_message_is_one_aligned_line() {
        let line = render(
            message(r#""received_on":"c","payload":{"message":"disk full"}"#).as_bytes(),
            Paint::NONE,
        );
        assert_eq!(
            line.unwrap(),
            "10:57:54.123Z  c    alerts       system_alerts:critical    critical_alert          b→a              {\"message\":\"disk full\"}"
        );
    }

    #[test]
    fn a_compact_line_has_the_same_fields() {
        let line = compact(message(r#""received_on":"c","payload":{"message":"disk full"}"#).as_bytes());
        assert_eq!(
            line.unwrap(),
            "10:57:54.123Z c alerts system_alerts:critical critical_alert b→a {\"message\":\"disk full\"}"
        );
    }

    #[test]
    fn every_kind_of_payload_is_shown() {
        for (rest, shown) in [
            (r#""payload":"two\nlines""#, "two\\nlines"),
            (r#""payload":null"#, "null"),
            (r#""payload":[1, 2]"#, "[1, 2]"),
            (r#""payload_base64":"/w==""#, "base64:/w=="),
        ] {
            let line = render(message(rest).as_bytes(), Paint::NONE).unwrap();
            assert!(line.ends_with(&format!("  {shown}")), "{line}");
        }
    }
}
