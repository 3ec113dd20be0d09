//! A log record as a line of text: time, host, program, level and text.

use std::fmt::Write;

use bellwether::catalogue::log_record::LogRecord;
use bellwether::subscriptions::Filter;
use bellwether_message::{Severity, Timestamp};
use serde::{Deserialize, Serialize};
use unicode_width::UnicodeWidthStr;

use super::Logs;
use crate::message_line::{Message, node_colour};
use crate::output::{self, Colour, Format, Paint, printable};
use crate::past::local;

/// A column grows with its longest name so far, up to this width. Longer names push the rest of their line to the right.
const MAX_WIDTH: usize = 24;
/// Stands for a program or level that a record does not name.
const UNKNOWN: &str = "-";

/// What is printed of a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Line {
    pub(super) time: Timestamp,
    pub(super) host: String,
    pub(super) program: Option<String>,
    pub(super) level: Option<Severity>,
    /// With `--format json`, the whole message.
    pub(super) text: String,
    /// If not, it is printed only near a match.
    pub(super) is_match: bool,
    /// Whether it is a further line of an error.
    pub(super) continues: bool,
    /// Where it is printed: a time in milliseconds, and a number among the lines of that time.
    pub(super) place: (i64, u64),
}

/// The fields of a message's JSON that make a line.
#[derive(Deserialize)]
struct Recorded {
    timestamp: Timestamp,
    originating_node: String,
    record: LogRecord,
}

impl Line {
    /// Reads a message that the node has selected.
    pub(super) fn of_match(json: &[u8], options: &Logs) -> serde_json::Result<Self> {
        Ok(Self::new(serde_json::from_slice(json)?, json, options))
    }

    /// Reads and checks a message that may not match. `None` if it cannot be printed.
    pub(super) fn filtered(json: &[u8], filter: &Filter, options: &Logs) -> serde_json::Result<Option<Self>> {
        let message: Message<'_> = serde_json::from_slice(json)?;
        let payload = message.payload();
        let candidate = message.candidate(&payload);
        let is_match = filter.accepts(&candidate);
        if !is_match && options.around <= Some(0) {
            return Ok(None);
        }
        let recorded = Recorded {
            timestamp: candidate.arrival,
            originating_node: message.originating_node.to_string(),
            record: filter.record_of(&candidate),
        };
        let line = Self {
            is_match,
            ..Self::new(recorded, json, options)
        };
        Ok(filter.is_in_period(line.time).then_some(line))
    }

    fn new(
        Recorded {
            timestamp,
            originating_node,
            record,
        }: Recorded,
        json: &[u8],
        options: &Logs,
    ) -> Self {
        Self {
            time: if options.arrival {
                timestamp
            } else {
                record.own_time(timestamp)
            },
            host: originating_node,
            program: record.program,
            level: record.level,
            text: match (options.output.format, record.matched) {
                (Format::Json, _) => String::from_utf8_lossy(json).into_owned(),
                (Format::Text, Some(field)) => format!("{} [{field}]", record.text),
                (Format::Text, None) => record.text,
            },
            is_match: true,
            continues: record.continues,
            place: (0, 0),
        }
    }

    /// Its size in memory.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.host.len() + self.program.as_ref().map_or(0, String::len) + self.text.len()
    }
}

/// Renders records. A terminal gets local times, and further lines of a text indented. Files and pipes get times in UTC,
/// and one line for each record.
pub(super) struct Lines {
    is_terminal: bool,
    paint: Paint,
    /// Widths of host, program and level.
    widths: [usize; 3],
}

impl Lines {
    pub(super) fn for_stdout() -> Self {
        Self {
            is_terminal: output::columns().is_some(),
            paint: Paint::for_stdout(),
            widths: [0; 3],
        }
    }

    pub(super) fn time(&self, time: Timestamp) -> String {
        match self.is_terminal {
            true => local(time).strftime("%b %d %H:%M:%S").to_string(),
            false => time.to_string(),
        }
    }

    pub(super) fn render(&mut self, record: &Line) -> String {
        let level_colour = match record.level {
            Some(Severity::Critical | Severity::Error) => Colour::Red,
            Some(Severity::Warning) => Colour::Yellow,
            _ => Colour::Dim,
        };
        let cells = [
            (node_colour(&record.host), record.host.as_str()),
            (Colour::Cyan, record.program.as_deref().unwrap_or(UNKNOWN)),
            (level_colour, record.level.map_or(UNKNOWN, Severity::name)),
        ];
        let mut line = self.paint.paint(Colour::Dim, self.time(record.time)).into_owned();
        line.reserve(3 * MAX_WIDTH + record.text.len());
        for ((colour, cell), width) in cells.into_iter().zip(&mut self.widths) {
            let cell = printable(cell);
            let padding = if self.is_terminal {
                *width = cell.width().clamp(*width, MAX_WIDTH);
                width.saturating_sub(cell.width())
            } else {
                0
            };
            let _ = write!(line, "  {}{:padding$}", self.paint.paint(colour, cell), "");
        }
        line += "  ";
        let text = match self.is_terminal {
            true => Vec::from_iter(record.text.replace('\t', "    ").lines().map(printable))
                .join("\n    ")
                .into(),
            false => printable(&record.text),
        };
        line += &if record.is_match {
            text
        } else {
            self.paint.paint(Colour::Dim, text)
        };
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Line {
        pub(in crate::commands::monitoring::logs) fn sample(millis: i64, program: &str, text: &str) -> Self {
            Self {
                time: Timestamp::from_millis(millis),
                host: "a".to_owned(),
                program: Some(program.to_owned()),
                level: None,
                text: text.to_owned(),
                is_match: true,
                continues: false,
                place: (millis, 0),
            }
        }
    }

    #[test]
    fn a_record_cannot_control_the_terminal_or_pass_for_another_line() {
        let record = Line::sample(0, "p\r", "one\x1b[2J\ntwo\u{202e}");
        for (is_terminal, between) in [(false, "\\n"), (true, "\n    ")] {
            let (paint, widths) = (Paint::NONE, [0; 3]);
            let line = Lines {
                is_terminal,
                paint,
                widths,
            }
            .render(&record);
            assert!(
                line.ends_with(&format!("  a  p\\r  -  one\\u{{1b}}[2J{between}two\\u{{202e}}")),
                "{line}"
            );
        }
    }
}
