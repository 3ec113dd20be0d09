//! Standard output: buffered lines, colours on a terminal, and a silent end when the reader closes it.

use std::borrow::Cow;
use std::io::{self, BufWriter, IsTerminal, Stdout, Write};

use bellwether_message::NodeId;
use bellwether_text::value::controls_terminal;
use clap::Args;
use serde::Serialize;
use serde::de::IgnoredAny;

use crate::arguments::SHARED_OPTIONS_ORDER;
use crate::failure::Failure;

/// Width that is assumed for a terminal that does not report its own.
const USUAL_COLUMNS: usize = 80;

/// Format of results on standard output: text for people, aligned and coloured on a terminal, or JSON for programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    Text,
    Json,
}

/// The option `--format`.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct OutputOptions {
    /// Output format: text for people or JSON for programs
    #[arg(long, global = true, display_order = SHARED_OPTIONS_ORDER, value_enum, default_value_t = Format::Text)]
    pub(crate) format: Format,
}

impl Format {
    /// Prints one line: `json` or `text`.
    pub(crate) fn print(self, json: &impl Serialize, text: &str) -> Result<(), Failure> {
        match self {
            Self::Json => print_json(json),
            Self::Text => print(text),
        }
    }
}

/// Buffered standard output. Call [`flush`](Self::flush) before every wait, so that the reader gets everything so far.
pub(crate) struct Output {
    out: BufWriter<Stdout>,
}

impl Output {
    pub(crate) fn stdout() -> Self {
        Self {
            out: BufWriter::new(io::stdout()),
        }
    }

    /// Writes a line into the buffer. If it is JSON, the characters that control a terminal are escaped.
    pub(crate) fn line(&mut self, line: impl AsRef<[u8]>) -> Result<(), Failure> {
        self.out
            .write_all(&printable_json(line.as_ref()))
            .and_then(|()| self.out.write_all(b"\n"))
            .map_err(on_write_error)
    }

    /// Writes bytes into the buffer.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.out.write_all(bytes).map_err(on_write_error)
    }

    /// Writes the buffer to standard output.
    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        self.out.flush().map_err(on_write_error)
    }
}

/// Writes text that has its own line breaks, and flushes.
pub(crate) fn write(text: impl AsRef<[u8]>) -> Result<(), Failure> {
    let mut output = Output::stdout();
    output.bytes(&printable_json(text.as_ref()))?;
    output.flush()
}

/// Writes `text` and a line break, and flushes.
pub(crate) fn print(text: impl AsRef<[u8]>) -> Result<(), Failure> {
    let mut output = Output::stdout();
    output.line(text)?;
    output.flush()
}

/// Prints a value as JSON on one line.
pub(crate) fn print_json(value: &(impl Serialize + ?Sized)) -> Result<(), Failure> {
    print(serde_json::to_string(value).map_err(anyhow::Error::from)?)
}

fn on_write_error(err: io::Error) -> Failure {
    match err.kind() {
        io::ErrorKind::BrokenPipe => Failure::StdoutClosed,
        _ => anyhow::Error::new(err)
            .context("cannot write to standard output")
            .into(),
    }
}

/// Whether text is coloured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Paint {
    enabled: bool,
}

impl Paint {
    /// No colours.
    pub(crate) const NONE: Self = Self { enabled: false };

    /// Colours if standard output is a terminal that supports them, unless `NO_COLOR` is set and not empty
    /// (no-color.org).
    pub(crate) fn for_stdout() -> Self {
        Self {
            enabled: io::stdout().is_terminal() && colours_allowed(),
        }
    }

    /// Returns `text` in `colour`, or unchanged if colours are off.
    pub(crate) fn paint<'a>(self, colour: Colour, text: impl Into<Cow<'a, str>>) -> Cow<'a, str> {
        let text = text.into();
        if self.enabled {
            Cow::Owned(format!("\x1b[{}m{text}\x1b[0m", colour as u8))
        } else {
            text
        }
    }
}

/// Width of the terminal on standard output, which may change. None for a file or pipe, where lines have any length.
pub(crate) fn columns() -> Option<usize> {
    let stdout = io::stdout();
    let columns = || match terminal_size::terminal_size_of(&stdout) {
        Some((terminal_size::Width(columns), _)) => usize::from(columns),
        None => USUAL_COLUMNS,
    };
    stdout.is_terminal().then(columns)
}

/// Whether the environment allows colours: `NO_COLOR` is unset or empty, and `TERM` is not `dumb`.
pub(crate) fn colours_allowed() -> bool {
    std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
        && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// A colour, with the parameter of the terminal's "select graphic rendition" (ECMA-48).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Colour {
    Bold = 1,
    Dim = 2,
    Red = 31,
    Green = 32,
    Yellow = 33,
    Blue = 34,
    Magenta = 35,
    Cyan = 36,
}

/// Escapes all characters of `text` that control a terminal or break a line, so that a published message cannot move
/// the cursor.
pub(crate) fn printable(text: &str) -> Cow<'_, str> {
    // Bytes are checked several times as fast as characters.
    let is_plain_ascii = text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if !is_plain_ascii && text.chars().any(controls_terminal) {
        let escape = |character: char| {
            let escaped = controls_terminal(character).then(|| character.escape_default());
            let plain = escaped.is_none().then_some(character);
            escaped.into_iter().flatten().chain(plain)
        };
        Cow::Owned(text.chars().flat_map(escape).collect())
    } else {
        Cow::Borrowed(text)
    }
}

/// The names of the nodes with commas between them, unless there are none.
pub(crate) fn listed(nodes: &[NodeId]) -> Option<String> {
    (!nodes.is_empty()).then(|| names(nodes))
}

/// The names of the nodes, separated by commas.
pub(crate) fn names(nodes: &[NodeId]) -> String {
    Vec::from_iter(nodes.iter().map(NodeId::as_str)).join(", ")
}

/// Gives JSON the same meaning without characters that control a terminal: it may have all but those of ASCII unescaped.
/// Other text stays as it is.
fn printable_json(bytes: &[u8]) -> Cow<'_, [u8]> {
    let is_raw = |character: char| character >= '\x7f' && controls_terminal(character);
    let may_have_some = !bytes.is_ascii() || bytes.contains(&0x7f);
    let text = may_have_some.then(|| str::from_utf8(bytes).ok()).flatten();
    let is_json = |text: &&str| {
        let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
        values.all(|value| value.is_ok())
    };
    let Some(json) = text.filter(|text| text.contains(is_raw)).filter(is_json) else {
        return Cow::Borrowed(bytes);
    };
    let mut escaped = String::with_capacity(json.len());
    for character in json.chars() {
        match is_raw(character) {
            true => escaped += &format!("\\u{:04x}", u32::from(character)),
            false => escaped.push(character),
        }
    }
    Cow::Owned(escaped.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_that_control_a_terminal_are_escaped() {
        assert_eq!(printable("disk full, 95 % – schön"), "disk full, 95 % – schön");
        assert_eq!(printable("a\x1b[2Jb\nc\u{202e}"), "a\\u{1b}[2Jb\\nc\\u{202e}");
    }

    #[test]
    fn json_is_escaped_for_terminals_and_keeps_its_meaning() {
        let json = "{\n  \"ö\u{202e}\": \"\\\\\u{9b}2J\x7f\"\n}\n";
        let escaped = printable_json(json.as_bytes());
        assert_eq!(escaped, "{\n  \"ö\\u202e\": \"\\\\\\u009b2J\\u007f\"\n}\n".as_bytes());
        let value = |json: &[u8]| serde_json::from_slice::<serde_json::Value>(json).unwrap();
        assert_eq!(value(&escaped), value(json.as_bytes()));
        assert_eq!(printable_json("a\u{9b}".as_bytes()), "a\u{9b}".as_bytes());
    }

    #[test]
    fn no_colour_leaves_text_alone() {
        assert_eq!(Paint::NONE.paint(Colour::Red, "x"), "x");
        assert_eq!(Paint { enabled: true }.paint(Colour::Red, "x"), "\x1b[31mx\x1b[0m");
    }
}
