//! Lines and boxes of text with colours, and how they are cut to the width of a terminal.
//!
//! A line is a string in which only [`paint`] has put escape sequences: all other text is [`printable`].

use std::io::{self, IsTerminal};

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use crate::output::{self, printable};

/// Marks where text was cut off; one column wide.
const CUT: char = '…';
/// Most characters per column. Combining marks take no column, so without a bound a message could put any number of
/// them into the last one; no script needs more than a few.
const MAX_CHARS_PER_COLUMN: usize = 4;
/// Narrowest terminal, in columns, on which a box is drawn. Narrower ones get the lines without it.
const MIN_BOX_COLUMNS: usize = 20;
/// Longest line in a box that is not on a terminal. Without a limit, one long line would pad all others.
const MAX_CONTENT_COLUMNS: usize = 200;

/// Ends the colours of a text.
const RESET: &str = "\x1b[0m";

/// Foreground and background, each one of a terminal's 256 colours.
pub(super) type Colours = (u8, u8);

/// The capabilities of standard output.
#[derive(Debug, Clone, Copy)]
pub(super) struct Screen {
    /// Whether it is a terminal and the environment allows colours.
    pub(super) colours: bool,
    /// Width of the terminal. None for a file or pipe, where lines are not cut.
    pub(super) columns: Option<usize>,
}

impl Screen {
    /// The current state of standard output; a terminal may be resized.
    pub(super) fn of_stdout() -> Self {
        Self {
            colours: io::stdout().is_terminal() && output::colours_allowed(),
            columns: output::columns(),
        }
    }

    /// A line as it is written: cut to the width of the screen, and without colours if it has none.
    pub(super) fn show(self, line: &str) -> String {
        let line = cut(line, self.columns.unwrap_or(usize::MAX));
        match self.colours {
            true => line,
            false => parts(&line).map(|(_, text)| text).collect(),
        }
    }
}

/// Returns `text` in these colours, with all characters escaped that control a terminal.
pub(super) fn paint((foreground, background): Colours, text: &str) -> String {
    let text = printable(text);
    format!("\x1b[38;5;{foreground};48;5;{background}m{text}{RESET}")
}

/// The texts of a line, each with the escape sequence before it.
fn parts(line: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut rest = line;
    std::iter::from_fn(move || {
        let start = if rest.starts_with('\x1b') {
            rest.find('m')? + 1
        } else {
            0
        };
        let end = rest[start..].find('\x1b').map_or(rest.len(), |length| start + length);
        let part = (&rest[..start], &rest[start..end]);
        rest = &rest[end..];
        (part != ("", "")).then_some(part)
    })
}

/// The width in columns. Emoji and CJK characters take two, combining marks none.
fn columns(line: &str) -> usize {
    parts(line).map(|(_, text)| text.width()).sum()
}

/// Cuts a line to `limit` columns, at least one, with `…` at its end if something is missing.
pub(super) fn cut(line: &str, limit: usize) -> String {
    let fits = |text: &str, limit: usize| {
        text.width() <= limit && text.chars().count() <= limit.saturating_mul(MAX_CHARS_PER_COLUMN)
    };
    if columns(line) <= limit && parts(line).all(|(_, text)| fits(text, limit)) {
        return line.to_owned();
    }
    let mut free = limit.saturating_sub(1);
    let mut shown = String::new();
    for (escape, text) in parts(line) {
        shown += escape;
        if !fits(text, free) {
            shown += prefix(text, free);
            shown.push(CUT);
            shown += if matches!(escape, "" | RESET) { "" } else { RESET };
            break;
        }
        shown += text;
        free -= text.width();
    }
    shown
}

/// The longest beginning of `text` that is certain to fit. Widths are added up character by character, so a sequence
/// that a terminal draws as one narrower glyph may be cut off although it would fit.
fn prefix(text: &str, limit: usize) -> &str {
    let mut used = 0;
    let mut chars = text.char_indices().enumerate();
    let end = chars.find(|(count, (_, character))| {
        used += match character {
            // Has no width itself, but selects the wide emoji form of the character before it.
            '\u{fe0f}' => 1,
            _ => character.width().unwrap_or(1),
        };
        used > limit || *count >= limit.saturating_mul(MAX_CHARS_PER_COLUMN)
    });
    end.map_or(text, |(_, (at, _))| &text[..at])
}

/// A box: the columns between its corners, if the terminal is wide enough; the line and the ends of its top, middle and
/// bottom; and its sides.
pub(super) type Frame = (usize, [[&'static str; 3]; 3], &'static str);

pub(super) const SINGLE_LINE: Frame = (70, [["┌", "─", "┐"], ["├", "─", "┤"], ["└", "─", "┘"]], "│");
pub(super) const DOUBLE_LINE: Frame = (70, [["╔", "═", "╗"], ["╠", "═", "╣"], ["╚", "═", "╝"]], "║");
pub(super) const HEAVY_LINE: Frame = (72, [["┏", "━", "┓"], ["┣", "━", "┫"], ["┗", "━", "┛"]], "┃");
/// Horizontal lines only.
pub(super) const RULES: Frame = (63, [["", "═", ""]; 3], "");

/// Draws a box around a title and rows.
///
/// On a terminal, the box has its fixed width, or the terminal's if that is smaller; elsewhere it is as wide as its
/// content. Text that does not fit is cut off.
pub(super) fn boxed((width, rules, side): Frame, content: Vec<String>, screen: Screen) -> Vec<String> {
    let inside = match screen.columns {
        Some(available) if available < MIN_BOX_COLUMNS => return content,
        Some(available) => width.min(available - 2 * side.width()),
        None => {
            let widest = content.iter().map(|line| columns(line)).max();
            widest.unwrap_or_default().min(MAX_CONTENT_COLUMNS) + 4
        }
    };
    let rows = content.iter().map(|line| {
        let line = cut(line, inside - 4);
        let free = if side.is_empty() {
            0
        } else {
            inside - 2 - columns(&line)
        };
        format!("{side}  {line}{:free$}{side}", "")
    });
    let [top, middle, bottom] = rules.map(|[left, line, right]| format!("{left}{}{right}", line.repeat(inside)));
    let mut lines: Vec<String> = std::iter::once(top).chain(rows).chain([bottom]).collect();
    lines.insert(2, middle);
    lines
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn shown(colours: bool, columns: Option<usize>) -> String {
        let line = format!("[a] {}{}", paint((3, 0), "世界"), paint((7, 0), " sent"));
        Screen { colours, columns }.show(&line)
    }

    #[test]
    fn a_line_is_cut_in_the_part_that_exceeds_the_width() {
        for (columns, expected) in [
            (13, "[a] 世界 sent"),
            (12, "[a] 世界 se…"),
            (9, "[a] 世界…"),
            (8, "[a] 世…"),
            (5, "[a] …"),
            (1, "…"),
        ] {
            assert_eq!(shown(false, Some(columns)), expected, "{columns}");
        }
        assert_eq!(shown(false, None), "[a] 世界 sent");
        // Colours have no width, and are reset where a line is cut.
        assert_eq!(shown(true, Some(8)), "[a] \x1b[38;5;3;48;5;0m世…\x1b[0m");
    }

    #[test]
    fn text_is_cut_by_columns() {
        for (text, limit, shown) in [
            ("abc", 3, "abc"),
            ("abcd", 3, "ab…"),
            ("abcd", 1, "…"),
            ("", 1, ""),
            ("世界", 4, "世界"),
            ("世界", 3, "世…"),
            ("世界", 2, "…"),
            ("🚀🚀🚀", 5, "🚀🚀…"),
            ("e\u{301}e\u{301}e\u{301}", 3, "e\u{301}e\u{301}e\u{301}"),
            ("e\u{301}e\u{301}e\u{301}", 2, "e\u{301}…"),
        ] {
            assert_eq!(cut(text, limit), shown, "{text} in {limit}");
        }
        let marks = "\u{301}".repeat(1000);
        assert_eq!(marks.width(), 0);
        assert_eq!(cut(&marks, 5).chars().count(), 4 * MAX_CHARS_PER_COLUMN + 1);
    }

    proptest! {
        #[test]
        fn text_fits_after_it_was_cut(
            text in prop_oneof![
                any::<String>(),
                "[a\u{301}\u{200d}\u{fe0f}\u{fe0e}\u{20e3}\u{1f468}\u{1f1e9}\u{26a0}\u{1f3fd}世لا1]{0,40}",
            ],
            limit in 1usize..30,
        ) {
            let text = printable(&text);
            let shown = cut(&text, limit);
            prop_assert!(shown.width() <= limit, "{shown:?} takes {}", shown.width());
            prop_assert!(shown == text || shown.ends_with(CUT));
        }
    }
}
