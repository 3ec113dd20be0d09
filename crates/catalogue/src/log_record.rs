//! The one reader of log records: finds text, level and program in what loggers write, for filters, commands and the
//! dashboard. A record is a JSON object, a line of logfmt, or any other text.

mod fields;
mod levels;

use std::borrow::Cow;

use bellwether_message::Severity;
use serde::Serialize;

use self::fields::Meaning;

/// First level of the topics `logs:{service}:{level}`.
pub(crate) const LOGS: &str = "logs";

/// What a message on `logging` says.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct LogRecord {
    /// The text for people, with the error that it is about, and without colour codes;
    /// the whole payload if no field has it. Other control characters stay.
    pub text: String,
    /// `None` if the record has no level, or an unknown word for it.
    pub level: Option<Severity>,
    /// The service or program that has written the record, or else the name of its logger.
    pub program: Option<String>,
    /// Whether the text is the whole payload.
    #[serde(skip)]
    pub is_whole: bool,
    /// Further names of the service: those of its systemd unit, and that in the topic.
    #[serde(skip)]
    other_names: Vec<String>,
}

impl LogRecord {
    /// Reads any payload.
    pub fn read(topic: &str, payload: &[u8]) -> Self {
        let (payload, in_topic) = (unquoted(payload), service_and_level(topic));
        let (mut text, mut program, mut level) = (Best(None), Best(None), Best(None));
        let mut cause = Best(None);
        let mut other_names = Vec::from_iter(in_topic.map(|(service, _)| service.to_owned()));
        program.offer(fields::RANK_OF_TOPIC, || other_names.first().cloned());
        let is_json = fields::visit(&payload, false, &mut |meaning, value| match meaning {
            Meaning::Text(rank) => text.offer(rank, || Some(value.to_owned())),
            Meaning::Level(rank, scale) => level.offer(rank, || scale.read(value)),
            Meaning::Program(rank) => program.offer(rank, || Some(value.to_owned())),
            Meaning::Unit(rank) => {
                other_names.push(unit_name(value).to_owned());
                program.offer(rank, || other_names.last().cloned());
            }
            Meaning::Cause => cause.offer(0, || Some(tidied(value))),
            Meaning::Other => {}
        });
        let is_whole = text.0.is_none();
        let mut text = tidied(text.value().as_deref().unwrap_or(&payload));
        if let Some(cause) = cause.value().filter(|cause| !is_whole && !text.contains(cause)) {
            text.extend([": ", &cause]);
        }
        let (tag, said) = syslog_line(&text).filter(|_| is_whole).unzip();
        program.offer(u8::MAX, || tag.map(str::to_owned));
        Self {
            level: match in_topic {
                Some((_, word)) => Severity::from_word(word),
                None if is_json && is_whole => level.value(),
                None => level
                    .value()
                    .or_else(|| said.and_then(levels::in_line))
                    .or_else(|| levels::in_line(&text)),
            },
            text,
            program: program.value(),
            is_whole,
            other_names,
        }
    }

    /// Whether its program, its systemd unit or the service in its topic has this name, in any case.
    pub fn is_of(&self, service: &str) -> bool {
        let mut names = self.program.iter().chain(&self.other_names);
        names.any(|name| unit_name(name).eq_ignore_ascii_case(unit_name(service)))
    }

    /// Whether `is_wanted` holds for the value of any field but text, level and program, such as the id of an order. The
    /// fields that journald adds, which begin with `_`, do not count.
    pub fn has_detail(payload: &[u8], is_wanted: impl Fn(&str) -> bool) -> bool {
        let mut is_found = false;
        fields::visit(&unquoted(payload), true, &mut |meaning, value| {
            is_found =
                is_found || matches!(meaning, Meaning::Other | Meaning::Cause | Meaning::Text(_)) && is_wanted(value);
        });
        is_found
    }
}

/// The value with the lowest rank so far.
struct Best<T>(Option<(u8, T)>);

impl<T> Best<T> {
    fn offer(&mut self, rank: u8, value: impl FnOnce() -> Option<T>) {
        if self.0.as_ref().is_none_or(|(best, _)| rank < *best)
            && let Some(value) = value()
        {
            self.0 = Some((rank, value));
        }
    }

    fn value(self) -> Option<T> {
        self.0.map(|(_, value)| value)
    }
}

/// Bytes as text. Syslog passes on whatever programs write, so a byte that is no UTF-8 is read as Latin-1.
pub fn decoded(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(bytes) {
        return Cow::Borrowed(text);
    }
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text += chunk.valid();
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
    Cow::Owned(text)
}

/// The two names in a topic `logs:{service}:{level}`.
pub(crate) fn service_and_level(topic: &str) -> Option<(&str, &str)> {
    let names = topic.strip_prefix(LOGS)?.strip_prefix(':')?;
    names.split_once(':').filter(|(_, level)| !level.contains(':'))
}

/// The text of a payload, or its content if it is a JSON string.
fn unquoted(payload: &[u8]) -> Cow<'_, str> {
    let text = decoded(payload.strip_prefix("\u{feff}".as_bytes()).unwrap_or(payload));
    match text.starts_with('"').then(|| serde_json::from_str::<String>(&text)) {
        Some(Ok(content)) => Cow::Owned(content),
        _ => text,
    }
}

/// The program and the text in a line of a syslog file: `Jan  1 03:00:00 db1 shop[12]: no disk`, or the same after a time of
/// RFC 3339.
fn syslog_line(line: &str) -> Option<(&str, &str)> {
    let after_time = match line.as_bytes() {
        [
            _,
            _,
            _,
            b' ',
            _,
            b'0'..=b'9',
            b' ',
            _,
            _,
            b':',
            _,
            _,
            b':',
            _,
            _,
            b' ',
            ..,
        ] => line.get(16..)?,
        [_, _, _, _, b'-', _, _, b'-', _, _, b'T', ..] => line.split_once(' ')?.1,
        _ => return None,
    };
    let (_host, rest) = after_time.split_once(' ')?;
    let (tag, text) = rest.split_once(' ')?;
    let program = tag.strip_suffix(':')?.split('[').next()?;
    (!program.is_empty() && levels::in_line(program).is_none()).then_some((program, text))
}

fn unit_name(unit: &str) -> &str {
    unit.strip_suffix(".service").unwrap_or(unit)
}

/// Removes colour codes, the line end, and the single blank with which rsyslog begins a text.
fn tidied(text: &str) -> String {
    let unindented = text.strip_prefix(' ').filter(|rest| !rest.starts_with(' '));
    let mut parts = unindented.unwrap_or(text).trim_end().split('\x1b');
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let code = part.strip_prefix('[');
        let code = code.map(|code| code.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';'));
        match code.and_then(|code| code.strip_prefix('m')) {
            Some(rest) => plain += rest,
            None => plain.extend(["\x1b", part]),
        }
    }
    plain
}

#[cfg(test)]
mod tests;
