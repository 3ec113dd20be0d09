//! Messages for people who watch a terminal: when, how severe and what has happened, then the rest.

use std::borrow::Cow;

use bellwether::catalogue::alert::Alert;
use bellwether_message::{DEFAULT_EVENT, Severity, Timestamp};
use jiff::Zoned;
use jiff::civil::Date;
use serde::Deserialize;
use serde::de::Error;
use serde_json::Value;
use serde_json::value::RawValue;
use unicode_width::UnicodeWidthStr;

use super::line::cut;
use crate::message_line::{Message, node_colour};
use crate::output::{self, Colour, Paint, printable};
use crate::past::local;

/// Columns of a time of day, and of the longest severity.
const WORD_COLUMNS: usize = 8;
/// Columns between two parts of a line.
const GAP: usize = 2;

/// Renders messages with their local time of day. A line with the date comes before the first message of another day.
#[derive(Debug)]
pub(crate) struct Brief {
    paint: Paint,
    /// Whether a message takes one line of the terminal, and what does not fit is left out.
    is_cut: bool,
    /// Whether messages about alerts are shown without their payloads.
    has_alerts_in_words: bool,
    /// The date of the last message; today's before the first one.
    date: Date,
}

impl Brief {
    pub(super) fn new(is_cut: bool, has_alerts_in_words: bool) -> Self {
        Self {
            paint: Paint::for_stdout(),
            is_cut,
            has_alerts_in_words,
            date: local(Timestamp::now()).date(),
        }
    }

    /// The line above the messages. Alerts in words name no nodes.
    pub(super) fn titles(&self) -> Option<String> {
        let titles = "TIME      SEVERITY  MESSAGE  …  ORIGINATING NODE→REPORTING NODE";
        (!self.has_alerts_in_words).then(|| self.paint.paint(Colour::Bold, titles).into_owned())
    }

    /// Renders a message, given in its JSON form.
    pub(super) fn render(&mut self, json: &[u8]) -> Result<String, serde_json::Error> {
        let message: Message<'_> = serde_json::from_slice(json)?;
        let published_at: Timestamp = message.timestamp.parse().map_err(serde_json::Error::custom)?;
        // For each message, since a terminal may be resized.
        let columns = self.is_cut.then(output::columns).flatten();
        Ok(self.lines(&message, &local(published_at), columns))
    }

    fn lines(&mut self, message: &Message<'_>, published_at: &Zoned, columns: Option<usize>) -> String {
        let date = published_at.date();
        let mut text = match std::mem::replace(&mut self.date, date) == date {
            true => String::new(),
            false => format!("{}\n", self.paint.paint(Colour::Dim, format!("-- {date}"))),
        };
        // An instance of a later version has severities that are unknown here.
        let instance = message.instance.parse().ok();
        let severity = instance.and_then(|instance| message.severity_in(instance));
        let colour = match severity {
            Some(Severity::Critical | Severity::Error) => Colour::Red,
            Some(Severity::Warning) => Colour::Yellow,
            _ => Colour::Bold,
        };
        let time = published_at.strftime("%H:%M:%S").to_string();
        let severity = format!("{:<WORD_COLUMNS$}", severity.map_or("", Severity::name));
        text += &self.paint.paint(Colour::Dim, time);
        text += "  ";
        text += &self.paint.paint(colour, severity);
        let mut free = columns.map_or(usize::MAX, |columns| columns.saturating_sub(2 * WORD_COLUMNS + GAP));
        let in_words = self.has_alerts_in_words.then(|| alert_parts(message, colour)).flatten();
        for (colour, part) in in_words.unwrap_or_else(|| parts(message, colour)) {
            if free <= GAP {
                break;
            }
            let part = printable(&part);
            let part = cut(&part, free - GAP);
            free = free.saturating_sub(GAP + part.width());
            text += "  ";
            match colour {
                Some(colour) => text += &self.paint.paint(colour, part),
                None => text += &part,
            }
        }
        text
    }
}

/// The parts of a line about an alert: what has happened, in this colour, the host of a new alert unless its title
/// names it, and the alert's id. `None` for other messages.
fn alert_parts(message: &Message<'_>, colour: Colour) -> Option<Vec<(Option<Colour>, Cow<'static, str>)>> {
    let payload: Value = serde_json::from_str(message.payload?.get()).ok()?;
    let text = |names: &[&str]| names.iter().find_map(|name| payload[name].as_str());
    let alert = Alert::read_on(&message.topic, &message.event, &payload, &message.reporting_node);
    let said = match (&alert, &*message.event) {
        (Some(alert), _) => alert.title.clone(),
        (None, "alert_acknowledged") => {
            let done = text(&["resolution"]).map_or("acknowledged", |_| "resolved");
            let remark = text(&["resolution", "ack_note", "ack_message"]).map(|remark| format!(": {remark}"));
            format!(
                "{done} by {}{}",
                text(&["ack_by", "acknowledged_by"])?,
                remark.unwrap_or_default()
            )
        }
        (None, "alert_escalated") => format!(
            "escalated to {}: {}",
            text(&["to_level"])?,
            text(&["escalation_reason"])?
        ),
        (None, "notification_status") => match text(&["message"]) {
            Some(words) => words.to_owned(),
            None => format!("{}: {}", text(&["recipient"])?, text(&["status"])?),
        },
        _ => return None,
    };
    let host = alert.map(|alert| alert.affected_node);
    let host = host.filter(|host| said.split([' ', ',', ':']).all(|word| word != host));
    let host = host.map(|host| (node_colour(&host), host));
    let id = text(&["alert_id", "original_alert_id"]).map(|id| (Colour::Dim, id.to_owned()));
    let parts = [(colour, said)].into_iter().chain(host).chain(id);
    Some(parts.map(|(colour, part)| (Some(colour), part.into())).collect())
}

/// The parts of a line. The first one, in this colour, is what the payload says in words, or the topic if it has none.
fn parts<'a>(message: &'a Message<'_>, colour: Colour) -> Vec<(Option<Colour>, Cow<'a, str>)> {
    let node = (Some(node_colour(&message.reporting_node)), Cow::Owned(message.nodes()));
    let event = Some(&*message.event).filter(|event| *event != DEFAULT_EVENT);
    let event = event.map(|event| (Some(Colour::Cyan), Cow::Borrowed(event)));
    let payload = (None, message.payload());
    let said = match message.record() {
        // An object without a text says less than its topic.
        Some(record) if record.text.is_empty() || record.is_whole && record.text.starts_with('{') => None,
        Some(record) => Some((record.text, record.is_whole)),
        None => message.payload.and_then(words),
    };
    let Some((words, is_whole)) = said else {
        let topic = (Some(colour), Cow::Borrowed(&*message.topic));
        let instance = (Some(Colour::Dim), Cow::Borrowed(&*message.instance));
        return [topic]
            .into_iter()
            .chain(event)
            .chain([payload, instance, node])
            .collect();
    };
    let place = Cow::Owned(format!("{}/{}", message.instance, message.topic));
    let first = [(Some(colour), Cow::Owned(words)), (Some(Colour::Dim), place)];
    let rest = Some(payload).filter(|_| !is_whole);
    first.into_iter().chain(event).chain([node]).chain(rest).collect()
}

/// What a payload says in words, and whether that is all of it: a text, or the field of an object that is for people.
fn words(payload: &RawValue) -> Option<(String, bool)> {
    #[derive(Deserialize)]
    struct Fields {
        title: Option<String>,
        message: Option<String>,
        description: Option<String>,
    }

    if let Ok(text) = serde_json::from_str::<String>(payload.get()) {
        return Some((text, true)).filter(|(text, _)| !text.is_empty());
    }
    // Serde also reads the fields from a list.
    let object = Some(payload.get()).filter(|json| json.starts_with('{'))?;
    let fields: Fields = serde_json::from_str(object).ok()?;
    let mut given = [fields.title, fields.message, fields.description].into_iter().flatten();
    let text = given.find(|text| !text.is_empty())?;
    Some((text, false))
}

#[cfg(test)]
mod tests {
    use jiff::tz::TimeZone;

    use super::*;

    const ALERT: &str = r#"{"severity":"critical","title":"Node c is down"}"#;

    fn message(instance: &str, event: &str, payload: &str) -> String {
        format!(
            "{{\"instance\":\"{instance}\",\"topic\":\"a:b\",\"event\":\"{event}\",\"originating_node\":\"a\",\
             \"reporting_node\":\"a\",\"timestamp\":\"2026-12-24T10:57:54.123Z\",\"payload\":{payload}}}"
        )
    }

    /// The lines of a message on a host in UTC, after a message of this date.
    fn rendered(json: &str, date: &str, columns: Option<usize>) -> String {
        let message: Message<'_> = serde_json::from_str(json).unwrap();
        let published_at: jiff::Timestamp = message.timestamp.parse().unwrap();
        let mut brief = Brief {
            paint: Paint::NONE,
            is_cut: columns.is_some(),
            has_alerts_in_words: false,
            date: date.parse().unwrap(),
        };
        brief.lines(&message, &published_at.to_zoned(TimeZone::UTC), columns)
    }

    #[test]
    fn what_has_happened_comes_before_the_rest() {
        for (json, expected) in [
            (
                message("alerts", "system_alert", ALERT),
                format!("critical  Node c is down  alerts/a:b  system_alert  a→a  {ALERT}"),
            ),
            (
                message("logging", "message", r#""two\nlines""#),
                "          two\\nlines  logging/a:b  a→a".to_owned(),
            ),
            (
                message("logging", "message", r#"{"PRIORITY":"3","MESSAGE":"no disk"}"#),
                r#"error     no disk  logging/a:b  a→a  {"PRIORITY":"3","MESSAGE":"no disk"}"#.to_owned(),
            ),
            (
                message("events", "order_placed", r#"{"order":7}"#),
                "          a:b  order_placed  {\"order\":7}  events  a→a".to_owned(),
            ),
            (
                message("events", "message", r#"["title"]"#),
                "          a:b  [\"title\"]  events  a→a".to_owned(),
            ),
            (
                message("metrics", "message", r#"{"level":"warn","message":7}"#),
                "warning   a:b  {\"level\":\"warn\",\"message\":7}  metrics  a→a".to_owned(),
            ),
        ] {
            assert_eq!(rendered(&json, "2026-12-24", None), format!("10:57:54  {expected}"));
        }
    }

    #[test]
    fn what_follows_an_alert_is_told_in_words() {
        for (event, fields, expected) in [
            ("alert_acknowledged", r#""ack_by":"ann""#, "acknowledged by ann|7"),
            (
                "alert_acknowledged",
                r#""ack_by":"ann","resolution":"new disk""#,
                "resolved by ann: new disk|7",
            ),
            (
                "alert_escalated",
                r#""to_level":"level2","escalation_reason":"late""#,
                "escalated to level2: late|7",
            ),
            (
                "notification_status",
                r#""recipient":"duty","status":"sent""#,
                "duty: sent|7",
            ),
            (
                "notification_status",
                r#""message":"duty: trigger sent""#,
                "duty: trigger sent|7",
            ),
            ("system_alert", r#""title":"disk full","node":"db""#, "disk full|db|7"),
            ("system_alert", r#""title":"db is down","node":"db""#, "db is down|7"),
            ("message", r#""order":1"#, ""),
        ] {
            let json = message("alerts", event, &format!(r#"{{"alert_id":"7",{fields}}}"#));
            let parts = alert_parts(&serde_json::from_str(&json).unwrap(), Colour::Bold).unwrap_or_default();
            assert_eq!(
                Vec::from_iter(parts.into_iter().map(|(_, part)| part)).join("|"),
                expected
            );
        }
    }

    #[test]
    fn a_line_fits_the_terminal_and_another_day_is_named() {
        let json = message("alerts", "system_alert", ALERT);
        for (columns, expected) in [
            (60, "10:57:54  critical  Node c is down  alerts/a:b  system_alert"),
            (50, "10:57:54  critical  Node c is down  alerts/a:b  s…"),
            (30, "10:57:54  critical  Node c is…"),
            (10, "10:57:54  critical"),
        ] {
            assert_eq!(rendered(&json, "2026-12-24", Some(columns)), expected);
        }
        let next_day = rendered(&json, "2026-12-23", Some(34));
        assert_eq!(next_day, "-- 2026-12-24\n10:57:54  critical  Node c is down");
    }
}
