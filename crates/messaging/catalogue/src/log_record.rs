//! The one reader of log records: finds text, level, program and time in what loggers write, for filters, commands and the
//! dashboard. A record is a JSON object, a line of logfmt, or any other text. The journal, Docker and collectors wrap such a
//! record in one of their own; then both are read.

mod fields;
mod head;
mod levels;
mod times;

use std::borrow::Cow;
use std::time::Duration;

use bellwether_message::{Severity, Timestamp};
use serde::{Deserialize, Serialize};

use self::fields::{Form, Meaning};

/// Raise it when a record gets another level, time or service than before: stored summaries of records then no longer apply.
pub const READER_VERSION: u8 = 4;
/// The service of a record of OpenTelemetry that names none.
pub const UNKNOWN_SERVICE: &str = "unknown_service";
/// The field in the `metadata` of a log entry which says that its level is only a default.
pub const LEVEL_ABSENT: &str = "level_absent";
/// The field in the `metadata` of a journal's record with the level of the traceback to which the line belongs.
pub const TRACEBACK_LEVEL: &str = "traceback_level";
/// The field beside [`TRACEBACK_LEVEL`] which says that the line is not the first of its error.
pub const CONTINUATION: &str = "continuation";
/// First level of the topics `logs:{service}:{level}`.
pub(crate) const LOGS: &str = "logs";
/// Wrappings that are taken off, such as that of a collector around that of Docker.
const MAX_WRAPPINGS: u8 = 2;
/// Many loggers write whole seconds. So the finer time of a wrapping counts, unless it is this much later.
const WRAPPED_LATE: Duration = Duration::from_secs(2);
/// Further names of one record are ignored.
const MAX_NAMES: usize = 16;

/// What a message on `logging` says.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRecord {
    /// The text for people, with the error that it is about, and without colour codes;
    /// the whole payload if no field has it. Other control characters stay.
    pub text: String,
    /// `None` if the record has no level, or an unknown word for it.
    pub level: Option<Severity>,
    /// The service, container or program that has written the record, or else the name of its logger.
    pub program: Option<String>,
    /// The time that the record states with a zone. See [`own_time`](Self::own_time).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<Timestamp>,
    /// Set by a search: the field that has matched, as `name=value`, if text and program do not show the match.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub matched: Option<String>,
    /// Whether it is a further line of an error, such as a frame of a traceback. It has the level of that error.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub continues: bool,
    /// Whether the text is the whole payload.
    #[serde(skip)]
    pub is_whole: bool,
    /// Further names of the service: those of its systemd unit and its container, and that in the topic.
    #[serde(skip)]
    other_names: Vec<String>,
    /// The wrapped records with fields of their own, from the outside in.
    #[serde(skip)]
    wrapped: Vec<String>,
}

/// A field of a record, for a search.
#[derive(Debug, Clone, Copy)]
pub struct Field<'a> {
    /// The names of nested fields are joined by dots.
    pub name: &'a str,
    /// The value without quotes and escapes.
    pub value: &'a str,
    /// Whether it is a level, a time or the id of the record, in which a search for a word or number would find only noise.
    pub is_routine: bool,
}

impl LogRecord {
    /// Reads any payload.
    pub fn read(topic: &str, payload: &[u8]) -> Self {
        Self::read_layer(&unquoted(payload), service_and_level(topic), MAX_WRAPPINGS).0
    }

    /// Also returns whether a logger has surely written these fields, so that the field with the text can stand for the line.
    fn read_layer(line: &str, in_topic: Option<(&str, &str)>, wrappings: u8) -> (Self, bool) {
        let mut found = Found::default();
        if let Some((service, _)) = in_topic {
            found.take(Meaning::Unit(fields::RANK_OF_TOPIC), service);
        }
        let form = fields::visit(line, false, &mut |meaning, _, value| found.take(meaning, value));
        let (has_default_level, is_journal) = (found.has_default_level(), found.priority.is_some());
        let text = found.text.value();
        let mut record = Self {
            level: in_topic.map_or(found.level.value(), |(_, word)| Severity::from_word(word)),
            program: found.program.value(),
            time: found.time.value(),
            is_whole: text.is_none(),
            text: text.unwrap_or_else(|| tidied(line)),
            other_names: found.names,
            ..Self::default()
        };
        let is_of_logger = !record.is_whole && form != Form::Text && (record.level.is_some() || record.time.is_some());
        let takes_level = match in_topic {
            Some((_, word)) => has_default_level && word == "info",
            None => has_default_level || record.level.is_none(),
        };
        if record.is_whole && form != Form::Json {
            record.read_plain(takes_level, wrappings);
        } else if !record.is_whole && wrappings > 0 && (takes_level || is_journal || record.has_unknown_service()) {
            record.read_wrapped(takes_level, wrappings - 1);
        }
        if is_journal && found.traceback_level.is_some() {
            (record.level, record.continues) = (found.traceback_level, found.is_continuation);
        }
        if let Some(cause) = found
            .cause
            .value()
            .filter(|cause| !record.is_whole && !record.text.contains(cause))
        {
            record.text.extend([": ", &cause]);
        }
        (record, is_of_logger)
    }

    fn read_plain(&mut self, takes_level: bool, wrappings: u8) {
        let (tag, said) = syslog_line(&self.text).unzip();
        self.program = self.program.take().or_else(|| tag.map(str::to_owned));
        self.time = self.time.or_else(|| times::in_line(&self.text));
        if takes_level {
            let said = said.or_else(|| container_line(&self.text));
            let (prefix, said) = self.text.split_at(self.text.len() - said.map_or(0, str::len));
            let of_said = || match wrappings.checked_sub(1) {
                Some(wrappings) if !said.is_empty() => Self::read_layer(said, None, wrappings).0.level,
                _ => head::level_of(said),
            };
            // What looks like the host of a syslog line may be the level of another logger.
            let level = head::level_of(prefix).or_else(of_said);
            self.level = level.or_else(|| head::level_in_first_words(&self.text)).or(self.level);
        }
    }

    /// Reads the text as a record of its own.
    fn read_wrapped(&mut self, takes_level: bool, wrappings: u8) {
        let (mut inner, is_of_logger) = Self::read_layer(&self.text, None, wrappings);
        if takes_level {
            self.level = inner.level.or(self.level);
        }
        let is_better = |time: &Timestamp| self.time.is_none_or(|outer| outer.since(*time) >= WRAPPED_LATE);
        self.time = inner.time.filter(is_better).or(self.time);
        if inner.program.is_some() && (self.program.is_none() || self.has_unknown_service()) {
            std::mem::swap(&mut self.program, &mut inner.program);
        }
        self.other_names
            .extend(inner.program.into_iter().chain(inner.other_names));
        if is_of_logger {
            self.wrapped.push(std::mem::replace(&mut self.text, inner.text));
            self.wrapped.append(&mut inner.wrapped);
        }
    }

    fn has_unknown_service(&self) -> bool {
        self.program
            .as_ref()
            .is_some_and(|name| name.starts_with(UNKNOWN_SERVICE))
    }

    /// When the line was logged: at the time that it states, but not after its arrival at a node.
    pub fn own_time(&self, arrival: Timestamp) -> Timestamp {
        self.time.map_or(arrival, |time| time.min(arrival))
    }

    /// The names of its program, its container, its systemd unit and the service in its topic. Some may repeat.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.program.iter().chain(&self.other_names).map(String::as_str)
    }

    /// Whether `service` [selects](selects_name) one of its names.
    pub fn is_of(&self, service: &str) -> bool {
        self.names().any(|name| selects_name(service, name))
    }

    /// The first result of `find` for the fields of the `payload` from which this record was read, and of the records wrapped
    /// in it. The fields that journald adds, such as `_PID`, do not count.
    pub fn find_field<T>(&self, payload: &[u8], mut find: impl FnMut(Field<'_>) -> Option<T>) -> Option<T> {
        self.find_line(payload, |line| {
            let mut found = None;
            fields::visit(line, true, &mut |meaning, name, value| {
                let is_wrapped = || matches!(meaning, Meaning::Text(_)) && self.wrapped.contains(&tidied(value));
                if found.is_none() && !fields::is_of_journald(name) && !is_wrapped() {
                    let is_routine = meaning.is_routine();
                    found = find(Field {
                        name,
                        value,
                        is_routine,
                    });
                }
            });
            found
        })
    }

    /// The first result of `find` for the wrapped records and the `payload` as they were written, from the inside out.
    pub fn find_line<T>(&self, payload: &[u8], mut find: impl FnMut(&str) -> Option<T>) -> Option<T> {
        let inner = self.wrapped.iter().rev().find_map(|line| find(line));
        inner.or_else(|| find(&unquoted(payload)))
    }
}

/// Whether `service` is this name, in any case, and with or without `.service`. A `*` in it stands for any text.
pub fn selects_name(service: &str, name: &str) -> bool {
    let (service, name) = (unit_name(service), unit_name(name));
    if !service.contains('*') {
        return name.eq_ignore_ascii_case(service);
    }
    let (service, name) = (service.to_ascii_lowercase(), name.to_ascii_lowercase());
    let mut parts = service.split('*');
    let (first, last) = (parts.next().unwrap_or_default(), parts.next_back().unwrap_or_default());
    let middle = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    middle.is_some_and(|middle| {
        parts
            .try_fold(middle, |rest, part| Some(rest.split_once(part)?.1))
            .is_some()
    })
}

/// What the fields of one record say, without the record that it may wrap.
#[derive(Default)]
struct Found {
    text: Best<String>,
    cause: Best<String>,
    level: Best<Severity>,
    program: Best<String>,
    time: Best<Timestamp>,
    names: Vec<String>,
    /// The number in the journal's `PRIORITY`.
    priority: Option<u8>,
    is_printed: bool,
    is_of_container: bool,
    is_level_absent: bool,
    is_of_mongodb: bool,
    traceback_level: Option<Severity>,
    is_continuation: bool,
}

impl Found {
    fn take(&mut self, meaning: Meaning, value: &str) {
        match meaning {
            Meaning::Text(rank) => self.text.offer(rank, || Some(tidied(value))),
            Meaning::Cause => self.cause.offer(0, || Some(tidied(value))),
            Meaning::Level(rank, scale) => self.level.offer(rank, || scale.read(value)),
            Meaning::Priority => {
                self.priority = value.parse().ok();
                self.take(fields::LEVEL_OF_PRIORITY, value);
            }
            Meaning::Time(rank) => self.time.offer(rank, || times::of_value(value)),
            Meaning::SerilogTime => {
                self.take(Meaning::Time(0), value);
                self.level.offer(u8::MAX, || Some(Severity::Info));
            }
            Meaning::MongoTime => {
                self.take(Meaning::Time(4), value);
                self.is_of_mongodb = true;
            }
            Meaning::MongoLevel if self.is_of_mongodb => self.level.offer(0, || levels::of_letter(value)),
            Meaning::Program(rank) => {
                let is_unknown = value.starts_with(UNKNOWN_SERVICE);
                let rank = if is_unknown {
                    rank.max(fields::RANK_OF_TOPIC - 1)
                } else {
                    rank
                };
                self.program.offer(rank, || Some(value.to_owned()));
            }
            Meaning::Unit(rank) if self.names.len() < MAX_NAMES => {
                self.names.push(unit_name(value).to_owned());
                self.take(Meaning::Program(rank), unit_name(value));
            }
            Meaning::Container => {
                self.is_of_container = true;
                self.take(Meaning::Unit(fields::RANK_OF_CONTAINER), value.trim_start_matches('/'));
            }
            Meaning::Transport => self.is_printed = value == "stdout",
            Meaning::LevelAbsent => self.is_level_absent = value == "true",
            Meaning::TracebackLevel => self.traceback_level = Severity::from_word(value),
            Meaning::Continuation => self.is_continuation = value == "true",
            Meaning::Unit(_) | Meaning::MongoLevel | Meaning::Id | Meaning::Other => {}
        }
    }

    /// The journal gives 6 to all that a unit prints. Docker and Podman give 6 to standard output, and 3 to standard error.
    fn has_default_level(&self) -> bool {
        match self.priority {
            Some(6) => self.is_printed || self.is_of_container,
            Some(3) => self.is_of_container,
            _ => self.is_level_absent,
        }
    }
}

/// The value with the lowest rank so far.
struct Best<T>(Option<(u8, T)>);

impl<T> Default for Best<T> {
    fn default() -> Self {
        Self(None)
    }
}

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

/// The two names in a topic `logs:{service}:{level}`.
pub(crate) fn service_and_level(topic: &str) -> Option<(&str, &str)> {
    let names = topic.strip_prefix(LOGS)?.strip_prefix(':')?;
    names.split_once(':').filter(|(_, level)| !level.contains(':'))
}

/// The text of a payload, or its content if it is a JSON string.
fn unquoted(payload: &[u8]) -> Cow<'_, str> {
    // Syslog passes on whatever programs write. A byte that is not UTF-8 must not hide the rest of its record.
    let text = String::from_utf8_lossy(payload.strip_prefix("\u{feff}".as_bytes()).unwrap_or(payload));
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
    (!program.is_empty() && head::level_of(program).is_none()).then_some((program, text))
}

/// The text in a line of a file of containerd or CRI-O: `2026-12-23T03:00:00.123456789Z stderr F no disk`.
fn container_line(line: &str) -> Option<&str> {
    let after_time = line.strip_prefix('2')?.split_once(' ')?.1;
    let (stream, text) = after_time.split_at_checked("stdout F ".len())?;
    matches!(stream, "stdout F " | "stderr F " | "stdout P " | "stderr P ").then_some(text)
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
