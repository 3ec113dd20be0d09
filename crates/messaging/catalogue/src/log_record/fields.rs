//! The fields of a record in JSON or logfmt, and what their names mean. No tree is built, so any record takes little memory.

use std::borrow::Cow;

use memchr::memchr2;

use super::levels::Scale;

/// Levels of objects and lists that are read. Deeper levels are skipped.
const MAX_DEPTH: u8 = 6;
/// The name of an object is repeated for each of its fields, up to this length.
const MAX_PATH_BYTES: usize = 256;
/// Rank of the service that a topic names, among the [programs](Meaning::Program).
pub(super) const RANK_OF_TOPIC: u8 = 5;
/// A container comes before `SYSLOG_IDENTIFIER`, in which Docker writes its id.
pub(super) const RANK_OF_CONTAINER: u8 = 1;
pub(super) const LEVEL_OF_PRIORITY: Meaning = Meaning::Level(4, Scale::Usual);

/// What a field holds. Of several fields with one meaning, that with the lowest rank counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Meaning {
    Text(u8),
    Level(u8, Scale),
    Program(u8),
    /// A name that a search finds even if another field names the program, such as a unit of systemd. With its rank as a program.
    Unit(u8),
    Container,
    Time(u8),
    /// The time in the compact form of Serilog, which leaves out the level `Information`.
    SerilogTime,
    /// The time of MongoDB, which precedes its level.
    MongoTime,
    /// A letter, if the record is of MongoDB.
    MongoLevel,
    /// See [`TRACEBACK_LEVEL`](super::TRACEBACK_LEVEL).
    TracebackLevel,
    /// See [`CONTINUATION`](super::CONTINUATION).
    Continuation,
    /// The level in the journal.
    Priority,
    /// How the journal has got the record.
    Transport,
    /// See [`LEVEL_ABSENT`](super::LEVEL_ABSENT).
    LevelAbsent,
    /// The random id of a log entry.
    Id,
    /// The error that the text is about.
    Cause,
    Other,
}

impl Meaning {
    /// `path` joins the names of nested fields with dots, so `log.level` is both forms of ECS.
    fn of(path: &str) -> Self {
        // Most fields of a record of the journal.
        if path.starts_with('_') {
            return match path {
                "_SYSTEMD_UNIT" => Self::Unit(3),
                "_COMM" => Self::Program(4),
                "_SYSTEMD_USER_UNIT" => Self::Unit(6),
                "_SOURCE_REALTIME_TIMESTAMP" => Self::Time(0),
                "__REALTIME_TIMESTAMP" => Self::Time(1),
                "_TRANSPORT" => Self::Transport,
                _ => Self::Other,
            };
        }
        match path {
            "message" | "MESSAGE" | "Message" | "@m" | "RenderedMessage" | "record.message" => Self::Text(0),
            "msg" | "short_message" | "fields.message" => Self::Text(1),
            "body" | "Body" | "body.stringValue" | "body.text" | "@mt" | "MessageTemplate" => Self::Text(2),
            "title" | "log" | "text" => Self::Text(3),
            "description" => Self::Text(4),
            "event" => Self::Text(5),
            "err" | "error" | "err.message" | "error.message" | "metadata.exception.message" => Self::Cause,

            "severityNumber" | "SeverityNumber" | "severity_number" => Self::Level(0, Scale::OpenTelemetry),
            "severity" | "Severity" | "severityText" | "SeverityText" | "severity_text" => Self::Level(1, Scale::Usual),
            "levelname" | "level_name" | "record.level.name" | "log.level" | "@l" => Self::Level(2, Scale::Usual),
            "level" | "Level" | "LEVEL" | "lvl" | "LogLevel" | "logLevel" | "loglevel" | "log_level" => {
                Self::Level(3, Scale::Usual)
            }
            "PRIORITY" => Self::Priority,
            "levelno" => Self::Level(5, Scale::Python),
            "metadata.level_absent" => Self::LevelAbsent,
            "metadata.traceback_level" => Self::TracebackLevel,
            "metadata.continuation" => Self::Continuation,
            "s" => Self::MongoLevel,

            "@t" => Self::SerilogTime,
            "@timestamp" | "timeUnixNano" | "time_unix_nano" | "ISODATE" | "record.time.timestamp" => Self::Time(2),
            "time" | "timestamp" | "Timestamp" | "ts" | "asctime" | "datetime" | "timeMillis" => Self::Time(3),
            "t" | "observedTimeUnixNano" => Self::Time(4),
            "t.$date" => Self::MongoTime,
            "log_id" => Self::Id,

            "service" | "service.name" | "service_name" | "metadata.service" | "metadata.service.name" => {
                Self::Program(0)
            }
            "resource.service.name" | "Resource.service.name" | "resource.attributes.service.name" => Self::Program(0),
            "CONTAINER_NAME" | "container_name" | "container.name" | "kubernetes.container_name" => Self::Container,
            "metadata.resource.container.name" | "metadata.resource.k8s.container.name" => Self::Container,
            "program" | "PROGRAM" | "programname" | "SYSLOG_IDENTIFIER" | "ident" | "app" | "appname" => Self::Unit(2),
            "application" | "Application" | "Properties.Application" => Self::Unit(2),
            "UNIT" => Self::Unit(6),
            "logger" | "logger_name" | "loggerName" | "log.logger" | "Category" | "channel" => Self::Program(7),
            "SourceContext" | "Properties.SourceContext" | "record.name" => Self::Program(7),
            "name" => Self::Program(8),
            "module" | "target" => Self::Program(9),
            _ => Self::Other,
        }
    }

    /// See [`Field::is_routine`](super::Field::is_routine).
    pub(super) fn is_routine(self) -> bool {
        let is_time = matches!(self, Self::Time(_) | Self::SerilogTime | Self::MongoTime);
        let is_mark = matches!(self, Self::LevelAbsent | Self::TracebackLevel | Self::Continuation);
        is_time || is_mark || matches!(self, Self::Level(..) | Self::Priority | Self::Id)
    }
}

/// How a record is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Json,
    Logfmt,
    /// Any other line. It may begin with some fields of logfmt.
    Text,
}

/// Takes the meaning, the name and the value of a field.
type OnField<'a> = &'a mut dyn FnMut(Meaning, &str, &str);

/// Whether journald adds a field of this name to what programs log.
pub(super) fn is_of_journald(name: &str) -> bool {
    name.starts_with('_') && !name.bytes().any(|byte| byte.is_ascii_lowercase())
}

/// Passes the fields that have a meaning to `found`, and the others too if `with_others` is set. Empty values are left out.
/// Of an object that was cut off, the complete fields count.
pub(super) fn visit(record: &str, with_others: bool, found: OnField<'_>) -> Form {
    let mut fields = Fields {
        rest: record.trim_start(),
        with_others,
        found,
    };
    if !fields.rest.starts_with('{') {
        return fields.read_logfmt();
    }
    fields.read_json("", 0);
    Form::Json
}

/// Passes once over a record. A search does that for each line, so JSON is only divided, and not validated.
struct Fields<'a, 'f> {
    rest: &'a str,
    with_others: bool,
    found: OnField<'f>,
}

impl<'a> Fields<'a, '_> {
    /// Reads `name=value` and `name="a value"`, up to the first word that is neither.
    fn read_logfmt(&mut self) -> Form {
        while self.peek().is_some() {
            let name = self.take_until(|byte| byte == b'=');
            let Some(rest) = self.rest.strip_prefix('=') else {
                return Form::Text;
            };
            self.rest = rest;
            let value = match rest.starts_with('"') {
                true => self.take_string().unwrap_or_else(|| self.take(rest.len())),
                false => self.take_until(|_| false),
            };
            self.on_value(name, value);
        }
        Form::Logfmt
    }

    /// Reads one value. Returns `None` where the JSON breaks off.
    fn read_json(&mut self, path: &str, depth: u8) -> Option<()> {
        match self.peek()? {
            b'"' => {
                let value = self.take_string()?;
                self.on_value(path, value);
            }
            b'{' | b'[' if depth == MAX_DEPTH => self.skip_nested()?,
            b'{' => self.read_object(path, depth + 1)?,
            b'[' if path == "MESSAGE" && depth == 1 && self.read_bytes(path).is_some() => {}
            b'[' => {
                self.take(1);
                while self.skip(b']').is_none() {
                    self.read_json(path, depth + 1)?;
                    self.skip(b',');
                }
            }
            _ => match self.take_until(|byte| matches!(byte, b',' | b'}' | b']')) {
                "" => return None,
                "null" => {}
                value => self.on_value(path, value),
            },
        }
        Some(())
    }

    fn read_object(&mut self, outer: &str, depth: u8) -> Option<()> {
        self.take(1);
        let mut path = String::new();
        while self.peek()? == b'"' {
            let name = self.take_string()?;
            let name = name.get(1..name.len() - 1)?;
            self.skip(b':')?;
            if outer.is_empty() {
                self.read_json(name, depth)?;
            } else {
                path.clear();
                path.extend([outer.get(..outer.floor_char_boundary(MAX_PATH_BYTES))?, ".", name]);
                self.read_json(&path, depth)?;
            }
            self.skip(b',');
        }
        self.skip(b'}')
    }

    /// Reads the form of journald for a text with colours, or in another encoding: a list of numbers.
    fn read_bytes(&mut self, path: &str) -> Option<()> {
        let mut lists = serde_json::Deserializer::from_str(self.rest).into_iter::<Vec<u8>>();
        (self.found)(Meaning::Text(0), path, &String::from_utf8_lossy(&lists.next()?.ok()?));
        self.take(lists.byte_offset());
        Some(())
    }

    fn skip_nested(&mut self) -> Option<()> {
        let mut open = 0_usize;
        loop {
            self.take(self.rest.find(['"', '{', '[', '}', ']'])?);
            match self.peek()? {
                b'"' => {
                    self.take_string()?;
                    continue;
                }
                b'{' | b'[' => open += 1,
                _ => open -= 1,
            }
            self.take(1);
            if open == 0 {
                return Some(());
            }
        }
    }

    fn on_value(&mut self, path: &str, written: &str) {
        let meaning = match Meaning::of(path) {
            Meaning::Cause if matches!(written, "true" | "false" | "0") => Meaning::Other,
            meaning => meaning,
        };
        if matches!(meaning, Meaning::Other) && !self.with_others {
            return;
        }
        let value = match written.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(inner) if inner.contains('\\') => {
                serde_json::from_str(written).map_or(Cow::Borrowed(inner), Cow::Owned)
            }
            inner => Cow::Borrowed(inner.unwrap_or(written)),
        };
        // A program may log an empty line.
        if !value.is_empty() || meaning == Meaning::Text(0) {
            (self.found)(meaning, path, &value);
        }
    }

    /// Skips blanks, and returns the next byte.
    #[inline(always)]
    fn peek(&mut self) -> Option<u8> {
        if *self.rest.as_bytes().first()? <= b' ' {
            self.rest = self.rest.trim_ascii_start();
        }
        self.rest.as_bytes().first().copied()
    }

    #[inline(always)]
    fn skip(&mut self, byte: u8) -> Option<()> {
        self.peek().filter(|next| *next == byte)?;
        self.take(1);
        Some(())
    }

    /// Takes a string with its quotes.
    fn take_string(&mut self) -> Option<&'a str> {
        let (bytes, mut at) = (self.rest.as_bytes(), 1);
        loop {
            at += memchr2(b'"', b'\\', bytes.get(at..)?)?;
            if bytes.get(at) == Some(&b'"') {
                return Some(self.take(at + 1));
            }
            at += 2;
        }
    }

    /// Takes the text before the next blank, or before another byte that ends it.
    fn take_until(&mut self, is_end: impl Fn(u8) -> bool) -> &'a str {
        let end = self
            .rest
            .bytes()
            .position(|byte| byte.is_ascii_whitespace() || is_end(byte));
        self.take(end.unwrap_or(self.rest.len()))
    }

    #[inline(always)]
    fn take(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at_checked(length).unwrap_or((self.rest, ""));
        self.rest = rest;
        taken
    }
}
