//! A log record as a line of text: time, host, program, level and text.

use std::fmt::Write;

use bellwether_message::{Severity, Timestamp};
use serde::Deserialize;
use unicode_width::UnicodeWidthStr;

use crate::message_line::node_colour;
use crate::output::{self, Colour, Paint, printable};
use crate::past::local;

/// A column grows with its longest name so far, up to this width. Longer names push the rest of their line to the right.
const MAX_WIDTH: usize = 24;
/// Stands for a program or level that a record does not name.
const UNKNOWN: &str = "-";

/// Renders records. A terminal gets local times, and further lines of a text indented. Files and pipes get times in UTC,
/// and one line for each record.
pub(super) struct Lines {
    is_terminal: bool,
    paint: Paint,
    /// Widths of host, program and level.
    widths: [usize; 3],
}

#[derive(Deserialize)]
struct Message {
    timestamp: Timestamp,
    originating_node: String,
    record: Record,
}

#[derive(Deserialize)]
struct Record {
    text: String,
    level: Option<Severity>,
    program: Option<String>,
}

impl Lines {
    pub(super) fn for_stdout() -> Self {
        Self {
            is_terminal: output::columns().is_some(),
            paint: Paint::for_stdout(),
            widths: [0; 3],
        }
    }

    /// Renders a message, given in its JSON form with `record`.
    pub(super) fn render(&mut self, json: &[u8]) -> Result<String, serde_json::Error> {
        let Message {
            timestamp,
            originating_node: host,
            record,
        } = serde_json::from_slice(json)?;
        let time = match self.is_terminal {
            true => local(timestamp).strftime("%b %d %H:%M:%S").to_string(),
            false => timestamp.to_string(),
        };
        let level_colour = match record.level {
            Some(Severity::Critical | Severity::Error) => Colour::Red,
            Some(Severity::Warning) => Colour::Yellow,
            _ => Colour::Dim,
        };
        let cells = [
            (node_colour(&host), host.as_str()),
            (Colour::Cyan, record.program.as_deref().unwrap_or(UNKNOWN)),
            (level_colour, record.level.map_or(UNKNOWN, Severity::name)),
        ];
        let mut line = self.paint.paint(Colour::Dim, time).into_owned();
        for ((colour, cell), width) in cells.into_iter().zip(&mut self.widths) {
            let cell = printable(cell);
            *width = cell.width().clamp(*width, MAX_WIDTH);
            let padding = if self.is_terminal {
                width.saturating_sub(cell.width())
            } else {
                0
            };
            let _ = write!(line, "  {}{:padding$}", self.paint.paint(colour, cell), "");
        }
        line += "  ";
        match self.is_terminal {
            true => line += &Vec::from_iter(record.text.replace('\t', "    ").lines().map(printable)).join("\n    "),
            false => line += &printable(&record.text),
        }
        Ok(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_cannot_control_the_terminal_or_pass_for_another_line() {
        let json = br#"{"timestamp":"2026-12-23T03:00:00Z","originating_node":"a",
            "record":{"text":"one\u001b[2J\ntwo\u202e","level":null,"program":"p\r"}}"#;
        for (is_terminal, between) in [(false, "\\n"), (true, "\n    ")] {
            let (paint, widths) = (Paint::NONE, [0; 3]);
            let line = Lines {
                is_terminal,
                paint,
                widths,
            }
            .render(json)
            .unwrap();
            assert!(
                line.ends_with(&format!("  a  p\\r  -  one\\u{{1b}}[2J{between}two\\u{{202e}}")),
                "{line}"
            );
        }
    }
}
