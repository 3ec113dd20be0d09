//! Finds the level in the head of a plain line: in what a logger writes before the message.
//!
//! A head has a time, ids, names, and groups in brackets. Its level stands out by capitals, brackets, tabs or a colon. The head
//! ends at a quote, a path or a sentence, so a request for `/error`, or a text that mentions an error, has no level.
//! Lines that have a path, a quote or other words before the level are left to [`level_in_first_words`].

use bellwether_message::Severity::{self, Critical, Error, Info, Warning};

use super::levels::{of_letter, of_word};
use super::times::MONTHS;

/// Bytes of a line that are looked at.
const HEAD_BYTES: usize = 160;
/// Plain words between a time and a level, such as the names of a host and a logger. Further words are a sentence.
const MAX_NAMES: u8 = 2;
/// Words after the beginning of a time among which a level is looked for: `2026-12-23 03:00:00,123 - shop - ERROR` has six.
const FIRST_WORDS: usize = 6;
/// Words among which a line can call itself an error: by capitals or brackets, and by a label.
const NAME_WORDS: usize = 4;
const LABEL_WORDS: usize = 32;
/// After the label `error:`, these say that there was none.
const NOTHING: [&str; 6] = ["0", "none", "null", "<nil>", "false", "undefined"];
const EXCEPTIONS: [&str; 3] = ["Error", "Exception", "Throwable"];
const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
const DAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];

/// The level that a plain line states.
pub(super) fn level_of(line: &str) -> Option<Severity> {
    let head = line.get(..line.floor_char_boundary(HEAD_BYTES))?;
    let (bytes, mut seen, mut at) = (head.as_bytes(), Seen::default(), 0);
    while let Some(&byte) = bytes.get(at) {
        let length = bytes.get(at..)?.iter().take_while(|byte| !is_separator(**byte)).count();
        match byte {
            b'"' | b'\'' | b'`' => return None,
            b'/' if seen.brackets == 0 => return None,
            b'[' | b'<' | b'(' | b'{' => seen.brackets += 1,
            b']' | b'>' | b')' | b'}' => seen.brackets = seen.brackets.saturating_sub(1),
            _ if length == 0 => {}
            _ => {
                let word = Word {
                    before: head.get(..at)?,
                    text: head.get(at..at + length)?,
                    after: line.get(at + length..)?,
                };
                if let Some(level) = word.level(&seen) {
                    return Some(level);
                }
                seen.pass(&word)?;
            }
        }
        at += length.max(1);
    }
    None
}

/// The level of a line whose head has none: capitals or brackets in the first word, or in the first words of a line that
/// begins with a time. Whatever precedes the level is passed over, except in an access log, where strangers choose the words.
///
/// Further on, outside of quotes, a line can only call itself an error: a wrong `info` would hide the error of a container.
pub(super) fn level_in_first_words(line: &str) -> Option<Severity> {
    let has_time = line
        .trim_start_matches('[')
        .starts_with(|first: char| first.is_ascii_digit());
    let (mut previous, mut rest) = ("", line.trim_start());
    let (is_indented, mut has_request, mut quotes) = (rest.len() < line.len(), false, 0);
    for index in 0..LABEL_WORDS {
        let (word, after) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
        rest = after.trim_start();
        has_request |= METHODS.contains(&previous.trim_start_matches('"')) && word.contains('/');
        let is_client = is_address(word) && rest.starts_with("- ");
        // `log_level: ERROR`
        let is_value = previous.ends_with(':') && rest.is_empty() && !word.ends_with(':');
        if is_client || is_value || word.is_empty() {
            return None;
        }
        // structlog pads the word within its brackets.
        let enclosed = word.strip_prefix('[');
        let level = match enclosed.and_then(|word| word.strip_suffix(']').or(rest.starts_with(']').then_some(word))) {
            _ if has_request || index >= FIRST_WORDS => None,
            Some(word) => of_word(word),
            None => {
                let of_celery = word.split_once('/').filter(|_| word.ends_with(']'));
                let parts = word
                    .split(['[', ']', ':', '.', '|'])
                    .chain(of_celery.map(|(level, _)| level));
                // A row of dots has hundreds of empty parts.
                parts
                    .filter(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_uppercase()))
                    .find_map(of_word)
            }
        };
        if level.is_some() && (has_time || index == 0) {
            return level;
        }
        quotes += word.matches('"').count();
        let level = level.filter(|_| index < NAME_WORDS && !rest.is_empty() && !word.contains("ALERT"));
        let level = level.or_else(|| level_of_label(previous, word, rest));
        if let Some(level) = level.filter(|_| !is_indented && quotes % 2 == 0) {
            return (level >= Error).then_some(level);
        }
        previous = word;
    }
    None
}

/// The level of a word that ends or begins the label of a message: `rsync error: …`, `TypeError: …`, `dd: error writing a: …`.
fn level_of_label(previous: &str, word: &str, rest: &str) -> Option<Severity> {
    let level = match word.trim_matches([':', '[']).split('[').next()? {
        "fatal" | "Fatal" | "FATAL" | "panic" => Critical,
        "warning" | "Warning" | "WARNING" => Warning,
        "error" | "ERROR" | "exception" => Error,
        name => EXCEPTIONS.iter().any(|end| name.ends_with(end)).then_some(Error)?,
    };
    let begins_label = previous.is_empty() || previous.ends_with(':');
    let is_sentence = |text: &str| text.contains(' ') && text.contains(char::is_alphabetic);
    let message = match rest.split_once(':') {
        _ if word.ends_with(':') => rest,
        // `Error [ECONNREFUSED]: …`
        Some((code, message)) if code.starts_with('[') && code.ends_with(']') => message,
        _ => {
            rest.split_once(": ")
                .filter(|(_, text)| begins_label && is_sentence(text))?
                .1
        }
    };
    let value = message.split(',').next()?;
    (!NOTHING.iter().any(|nothing| nothing.eq_ignore_ascii_case(value))).then_some(level)
}

fn is_address(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_digit()) && word.bytes().filter(|byte| *byte == b'.').count() == 3
}

fn is_separator(byte: u8) -> bool {
    matches!(
        byte,
        b' ' | b'\t' | b':' | b',' | b'|' | b'"' | b'[' | b']' | b'<' | b'>' | b'(' | b')' | b'{' | b'}' | b'\n'
    )
}

/// What precedes a word.
#[derive(Default)]
struct Seen {
    /// Brackets that are open.
    brackets: u8,
    has_time: bool,
    /// Plain words outside of brackets.
    names: u8,
    /// PHP names itself, and then the level: `PHP Parse error:`.
    is_of_php: bool,
}

impl Seen {
    /// Takes a word that is no level. Returns `None` if the head has ended.
    fn pass(&mut self, Word { text, after, .. }: &Word<'_>) -> Option<()> {
        if text.starts_with(|first: char| first.is_ascii_digit()) && !is_address(text) {
            self.has_time = true;
        } else if *text == "PHP" {
            (self.has_time, self.is_of_php) = (true, true);
        } else if self.brackets > 0 || MONTHS.contains(text) || DAYS.contains(text) {
            // Any word may be part of a group, or of a date.
        } else if !self.has_time {
            // Only the name of a program: `nginx: [emerg]`.
            self.names += 1;
            return (self.names == 1 && after.starts_with(": [")).then_some(());
        } else if text.bytes().all(|byte| byte.is_ascii_alphabetic()) && !is_in_capitals(text) {
            self.names += 1;
        }
        (self.names <= MAX_NAMES).then_some(())
    }
}

/// The text between two separators, and the line on both sides of it.
struct Word<'a> {
    before: &'a str,
    text: &'a str,
    after: &'a str,
}

impl Word<'_> {
    fn level(&self, seen: &Seen) -> Option<Severity> {
        let Self { before, text, after } = *self;
        match text.as_bytes().first()? {
            b'0'..=b'9' => return None,
            b'.' | b'-' | b'*' | b'#' if text.len() == 1 => return self.sign_of_redis(),
            _ => {}
        }
        // Monolog writes `shop.ERROR:`, and Celery `[…: ERROR/MainProcess]`.
        let name = match seen.brackets {
            0 => text
                .rsplit('.')
                .next()
                .filter(|name| is_in_capitals(name) && !text.contains(['/', '='])),
            _ => text.split('/').next(),
        };
        let name = name.unwrap_or(text);
        let is_enclosed = seen.brackets > 0
            && before.trim_end().ends_with(['[', '<', ':'])
            && after.trim_ascii_start().starts_with([']', '>'])
            || before.ends_with('\t') && after.starts_with('\t');
        // An indented `error: …` is a field, and `alert: …` is about something else.
        let is_label = after.starts_with(": ")
            && name != "alert"
            && (before.is_empty() || seen.has_time && seen.names == 0 && seen.brackets == 0);
        let is_of_php = seen.is_of_php && (after.starts_with(':') || name == "Fatal");
        match name {
            // Of PostgreSQL, NestJS, MySQL and .NET. In other places, these words are no levels.
            "LOG" | "DETAIL" | "HINT" | "STATEMENT" | "CONTEXT" | "QUERY" if after.starts_with(':') => Some(Info),
            "LOG" if after.starts_with(" [") => Some(Info),
            "Note" | "System" if is_enclosed => Some(Info),
            "fail" if is_label => Some(Error),
            _ if is_enclosed || is_label || is_of_php || is_in_capitals(name) => {
                of_word(name).or_else(|| self.letter())
            }
            _ => None,
        }
    }

    /// A letter before a time (`E1230 03:00:00`, `E, [2026-…`), or after it (`…Z E!`, `…+00:00 E STORAGE`).
    fn letter(&self) -> Option<Severity> {
        let (letter, rest) = self.text.split_at_checked(1)?;
        let has_time = |text: &str| {
            let first = text.trim_start_matches([',', ' ', '[']).as_bytes();
            matches!(first, [b'0'..=b'9', _, b':', ..] | [b'2', _, _, _, b'-', ..])
        };
        let is_level = match self.before {
            "" | "[" => rest.bytes().all(|byte| byte.is_ascii_digit()) && has_time(self.after),
            before => matches!(rest, "" | "!") && has_time(before) && !before.trim_end().contains(' '),
        };
        of_letter(letter).filter(|_| is_level)
    }

    /// `7:M 30 Dec 2026 03:00:00.123 # …`
    fn sign_of_redis(&self) -> Option<Severity> {
        let role = self.before.trim_start_matches(|digit: char| digit.is_ascii_digit());
        matches!(role.as_bytes(), [b':', b'M' | b'S' | b'C' | b'X', b' ', ..]).then_some(if self.text == "#" {
            Warning
        } else {
            Info
        })
    }
}

fn is_in_capitals(word: &str) -> bool {
    !word.bytes().any(|byte| byte.is_ascii_lowercase())
}
