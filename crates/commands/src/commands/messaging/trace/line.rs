//! Formats a message of a trace as a line of text or as JSON. Pure.

use std::borrow::Cow;

use bellwether_message::Timestamp;
use serde::Serialize;
use serde_json::value::RawValue;

use super::tree::TreeEntry;
use crate::message_line::{Message, node_colour, time_of_day};
use crate::output::{Colour, Paint, printable};

/// Width of `+123.456 s*` and of the column title.
const DELAY_WIDTH: usize = 11;
const NODE_WIDTH: usize = 8;
/// Deepest level that is drawn. Deeper messages are drawn at this level, since their lines would look the same.
const DRAWN_DEPTH: usize = 16;
/// Characters of a payload that are shown.
const PAYLOAD_CHARS: usize = 200;
/// Marks delays that compare the clocks of two nodes.
const TWO_CLOCKS: char = '*';

/// Explanation of the mark.
pub(super) const NOTE: &str =
    "* compares the clocks of two nodes: between two hosts it is only as accurate as their clocks agree";

/// The JSON form of a message of a trace.
#[derive(Serialize)]
struct TraceJson<'a> {
    /// Number of messages above it in the tree; 0 if its cause was not found.
    depth: usize,
    cause: Option<String>,
    cause_found: bool,
    since_first_ms: i64,
    since_cause_ms: Option<i64>,
    two_clocks: bool,
    message: &'a RawValue,
}

/// The column titles.
pub(super) fn titles(paint: Paint) -> String {
    let titles = format!(
        "{:<13}  {:>DELAY_WIDTH$}  {:<NODE_WIDTH$}  MESSAGE",
        "TIME (UTC)", "AFTER CAUSE", "NODE"
    );
    paint.paint(Colour::Bold, titles).into_owned()
}

/// A line with the time, the delay after the cause, the node, and the message at its place in the tree.
pub(super) fn text(entry: &TreeEntry<'_>, paint: Paint) -> String {
    let message = entry.message;
    let timestamp = message.timestamp.to_string();
    let delay = match entry.since_cause() {
        None => "-".to_owned(),
        Some((ms, true)) => delay_text(ms),
        Some((ms, false)) => format!("{}{TWO_CLOCKS}", delay_text(ms)),
    };
    let node = format!("{:<NODE_WIDTH$}", message.id.node.as_str());
    let mut line = format!(
        "{}  {delay:>DELAY_WIDTH$}  {}  {}{}",
        paint.paint(Colour::Dim, time_of_day(&timestamp)),
        paint.paint(node_colour(message.id.node.as_str()), node),
        paint.paint(Colour::Dim, tree_lines(&entry.is_last)),
        paint.paint(Colour::Bold, message.id.to_string()),
    );
    if let Ok(fields) = serde_json::from_slice::<Message<'_>>(&message.json) {
        let (topic, event) = (printable(&fields.topic), printable(&fields.event));
        line += &format!("  {topic}  {}", paint.paint(Colour::Cyan, event));
        if let Some(payload) = fields.payload {
            line += "  ";
            line += &printable(&truncated(payload.get()));
        }
    }
    if let (None, Some(id)) = (entry.cause, &message.causation_id) {
        let note = format!("  (caused by {}, which was not found)", printable(id));
        line += &paint.paint(Colour::Yellow, note);
    }
    line
}

/// A message and its place in the tree as JSON. `start` is the time of the first message.
pub(super) fn json(entry: &TreeEntry<'_>, start: Timestamp) -> Result<String, serde_json::Error> {
    let since = entry.since_cause();
    let found = entry.cause.map(|cause| cause.id.to_string());
    serde_json::to_string(&TraceJson {
        depth: entry.is_last.len(),
        cause_found: found.is_some(),
        cause: found.or_else(|| entry.message.causation_id.clone()),
        since_first_ms: entry.message.timestamp.as_millis().saturating_sub(start.as_millis()),
        since_cause_ms: since.map(|(ms, _)| ms),
        two_clocks: since.is_some_and(|(_, one_clock)| !one_clock),
        message: serde_json::from_slice(&entry.message.json)?,
    })
}

/// Formats a delay: `+7 ms`, `+1.500 s`, `-3 ms`.
fn delay_text(ms: i64) -> String {
    let sign = if ms < 0 { '-' } else { '+' };
    match ms.unsigned_abs() {
        ms @ 0..1_000 => format!("{sign}{ms} ms"),
        ms => format!("{sign}{}.{:03} s", ms / 1_000, ms % 1_000),
    }
}

/// The lines of the tree in front of a message.
fn tree_lines(is_last: &[bool]) -> String {
    let drawn = is_last.get(..DRAWN_DEPTH).unwrap_or(is_last);
    let Some((last, above)) = drawn.split_last() else {
        return String::new();
    };
    let above = above.iter().map(|is_last| if *is_last { "   " } else { "│  " });
    above.chain([if *last { "└─ " } else { "├─ " }]).collect()
}

fn truncated(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(PAYLOAD_CHARS) {
        None => Cow::Borrowed(text),
        Some((end, _)) => Cow::Owned(format!("{}…", &text[..end])),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::related::RelatedMessages;
    use super::*;

    fn related() -> RelatedMessages {
        let mut related = RelatedMessages::new("events/a/1/1", 10);
        for (id, ms, causation) in [
            ("events/a/1/1", 0, None),
            ("events/b/1/1", -3, Some("events/a/1/1")),
            ("alerts/a/1/1", 1_500, Some("events/a/1/1")),
            ("events/c/1/1", 7, Some("events/b/1/1")),
            ("events/c/1/2", 9, Some("elsewhere")),
        ] {
            let correlation = id.ends_with('2').then_some("events/a/1/1");
            let message = json!({
                "id": id, "timestamp": Timestamp::from_millis(1_000_000 + ms), "correlation_id": correlation,
                "causation_id": causation, "instance": "events", "topic": "t", "event": "e", "originating_node": "a",
                "reporting_node": "a", "payload": {"n": 1},
            });
            related.process(message.to_string().as_bytes());
        }
        related
    }

    #[test]
    fn related_messages_are_drawn_as_a_tree_with_delays() {
        let related = related();
        let lines: Vec<_> = related.tree().iter().map(|entry| text(entry, Paint::NONE)).collect();
        assert_eq!(
            lines,
            [
                "00:16:40.000Z            -  a         events/a/1/1  t  e  {\"n\":1}",
                "00:16:39.997Z       -3 ms*  b         ├─ events/b/1/1  t  e  {\"n\":1}",
                "00:16:40.007Z      +10 ms*  c         │  └─ events/c/1/1  t  e  {\"n\":1}",
                "00:16:41.500Z     +1.500 s  a         └─ alerts/a/1/1  t  e  {\"n\":1}",
                "00:16:40.009Z            -  c         events/c/1/2  t  e  {\"n\":1}  (caused by elsewhere, which was not found)",
            ]
        );
        assert_eq!(titles(Paint::NONE), "TIME (UTC)     AFTER CAUSE  NODE      MESSAGE");
    }

    #[test]
    fn json_has_the_message_and_its_place_in_the_tree() {
        let related = related();
        let start = related.start().unwrap();
        let tree = related.tree();
        let of = |index: usize| -> Value { serde_json::from_str(&json(&tree[index], start).unwrap()).unwrap() };
        let mut effect = of(2);
        assert_eq!(effect["message"].take()["id"], "events/c/1/1");
        let expected = json!({
            "depth": 2, "cause": "events/b/1/1", "cause_found": true, "since_first_ms": 10, "since_cause_ms": 10,
            "two_clocks": true, "message": null,
        });
        assert_eq!(effect, expected);
        let root = of(4);
        let shown = ["depth", "cause", "cause_found", "since_cause_ms"].map(|key| &root[key]);
        assert_eq!(json!(shown), json!([0, "elsewhere", false, null]));
    }

    #[test]
    fn depth_and_payload_are_limited() {
        assert_eq!(tree_lines(&[true; 40]).chars().count(), 3 * DRAWN_DEPTH);
        assert_eq!(truncated(&"é".repeat(300)).chars().count(), PAYLOAD_CHARS + 1);
    }
}
