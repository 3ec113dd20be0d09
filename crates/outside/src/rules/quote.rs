//! The lines of logs that a page quotes: where to look for them, and which of the records that were found show the cause.

use std::time::Duration;

use bellwether::catalogue::log_record::{LogRecord, UNKNOWN_SERVICE};
use bellwether_message::{NodeId, Timestamp};
use bellwether_problems::Kind;
use bellwether_problems::remedy::LOG_ERRORS;
use bellwether_text::shortened;
use serde_json::Value;

use crate::rules::incident::Incident;
use crate::rules::notice::{one_line, own_kind};

/// Records from this time before the alert on count.
const BEFORE_ALERT: Duration = Duration::from_mins(15);
/// A line within this time before the failed exit of its program may explain that exit.
const BEFORE_EXIT: Duration = Duration::from_secs(5);
/// The journal may give that line a later time than the exit. systemd restarts a program after 100 ms by default.
const AFTER_EXIT: Duration = Duration::from_millis(50);
/// Most lines of a quote.
const LINES: usize = 3;
/// Longest text of a quoted line.
const LINE_BYTES: usize = 300;
/// Of a longer record, this many bytes at each end are kept.
const END_BYTES: usize = 8 * 1024;
/// Begins the frames of Go, which are not indented.
const GO_FRAMES: &str = "goroutine ";
/// The beginnings of the lines that every traceback of a language has.
const BOILERPLATE: [&str; 7] = [
    "Traceback (most recent",
    "During handling of the above",
    "The above exception was",
    "Node.js v",
    "note: run with `RUST",
    "stack backtrace:",
    "[signal ",
];

/// Where the cause of an incident may be logged.
#[derive(Debug)]
pub(crate) struct Evidence {
    pub(crate) host: NodeId,
    /// Empty for all services of the host.
    pub(crate) services: Vec<String>,
    pub(crate) since: Timestamp,
    source: Source,
    /// Whether the notice names other hosts, too, so that the quote has to name its host.
    is_one_of_several: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    /// `bellwether run` has logged the end of its standard error as one record.
    Job,
    /// A unit, or a service whose check fails.
    Service,
    /// A threshold on the number of logged errors.
    Threshold,
}

/// A record that a search has found.
#[derive(Debug)]
pub(crate) struct Logged {
    at: Timestamp,
    program: Option<String>,
    continues: bool,
    text: String,
}

impl Evidence {
    /// `None` if logs do not explain an alert of this kind.
    pub(crate) fn of(incident: &Incident) -> Option<Self> {
        let (lead, hosts) = (incident.lead(), incident.failing_nodes().len());
        let text = |name: &str| lead.details.get(name).and_then(Value::as_str);
        // In a search, `*` would select other services, too.
        let named = |name: &str| (!name.contains('*')).then(|| vec![name.to_owned()]);
        let (source, services) = match (own_kind(incident)?, text("output").unwrap_or_default()) {
            (Kind::UnitFailing, _) => (Source::Service, named(text("unit")?)?),
            (Kind::ServiceHealthFailure | Kind::ServiceDegraded, output) => {
                let mut services = named(text("service")?)?;
                // The check of a unit may have another name than the unit, with which its output begins.
                let unit = output.split(' ').next().filter(|_| output.contains("`journalctl -u "));
                services.extend(unit.and_then(named).into_iter().flatten());
                let is_job = lead.details.contains_key("exit_code");
                (if is_job { Source::Job } else { Source::Service }, services)
            }
            (Kind::MetricCritical | Kind::MetricWarning, _) if text("metric_name")? == LOG_ERRORS => {
                let series = lead.details.get("series")?.as_array()?;
                (Source::Threshold, series.iter().filter_map(counted_service).collect())
            }
            _ => return None,
        };
        Some(Self {
            host: NodeId::new(&lead.host).ok()?,
            services,
            since: lead.failed_at.before(BEFORE_ALERT),
            source,
            is_one_of_several: hosts > 1,
        })
    }

    /// Whether the cause may be a line without a level, which a program has printed before its exit.
    pub(crate) fn may_be_last_words(&self) -> bool {
        self.source == Source::Service
    }

    /// The lines for the page, given the last `errors` and the `last` records of any level, each with the oldest first.
    pub(crate) fn quote(&self, errors: &[Logged], last: &[Logged]) -> Vec<String> {
        // systemd only says that the unit has failed, which the page says already.
        let counts = |record: &&Logged| self.source == Source::Threshold || !record.is_of_systemd();
        let newest = errors.iter().rfind(counts);
        let words = last_words(last).filter(|words| newest.is_none_or(|error| error.at.after(BEFORE_EXIT) < words.at));
        let Some(end) = words.or(newest) else { return Vec::new() };
        let mut records = Vec::new();
        if words.is_none() {
            records.extend(errors.iter().rev().filter(|record| record.program == end.program));
            let beginning = records.iter().position(|record| !record.continues);
            records.truncate(beginning.map_or(usize::MAX, |index| index + 1));
        }
        records.extend(words);
        let lines = Vec::from_iter(records.iter().rev().flat_map(|record| record.text.lines()));
        let time = end.at.to_string();
        let minute = time
            .get("2026-01-31T".len().."2026-01-31T23:59".len())
            .unwrap_or_default();
        let label = match self.is_one_of_several {
            true => format!("Log of {} at {minute}", self.host),
            false => format!("Log at {minute}"),
        };
        let quoted = |line: &str| {
            let kept = shortened(line, LINE_BYTES);
            let rest = if kept.len() < line.len() { "…" } else { "" };
            format!("{label}: {}{rest}", one_line(kept))
        };
        telling(&lines, self.source).into_iter().map(quoted).collect()
    }
}

impl Logged {
    pub(crate) fn new(record: LogRecord, arrival: Timestamp) -> Self {
        let (at, text) = (record.own_time(arrival), record.text);
        let text = match text.get(text.floor_char_boundary(text.len().saturating_sub(END_BYTES))..) {
            // The blank keeps a line that has lost its beginning from being quoted.
            Some(end) if text.len() > 2 * END_BYTES => format!("{}\n {end}", shortened(&text, END_BYTES)),
            _ => text,
        };
        Self {
            at,
            program: record.program,
            continues: record.continues,
            text,
        }
    }

    fn is_of_systemd(&self) -> bool {
        self.program.as_deref() == Some("systemd")
    }
}

/// The service of a series in the alert of a threshold. `None` for the series of errors that no search finds by that name.
fn counted_service(series: &Value) -> Option<String> {
    let name = series.get("labels")?.as_str()?.strip_prefix("service=")?;
    let name = serde_json::from_str(name).unwrap_or_else(|_| name.to_owned());
    Some(name).filter(|name| name != UNKNOWN_SERVICE && name != "other")
}

/// The last line of a program that has then exited by itself with a failure. Many programs give that line no level.
fn last_words(last: &[Logged]) -> Option<&Logged> {
    let is_exit = |record: &&Logged| record.is_of_systemd() && record.text.contains("process exited, code=exited");
    let exit = last.iter().rfind(is_exit)?;
    let is_before = |record: &&Logged| record.at <= exit.at.after(AFTER_EXIT) && exit.at.since(record.at) < BEFORE_EXIT;
    last.iter().filter(|record| !record.is_of_systemd()).rfind(is_before)
}

/// Up to three lines of one error, without its frames. In a traceback, the line that tells most is the last.
fn telling<'a>(lines: &[&'a str], source: Source) -> Vec<&'a str> {
    let has_words = |line: &&str| line.contains(char::is_alphanumeric);
    let is_boilerplate = |line: &&str| BOILERPLATE.iter().any(|start| line.starts_with(start));
    let is_message = |line: &&str| has_words(line) && !line.starts_with([' ', '\t']) && !is_boilerplate(line);
    let messages = |lines: &[&'a str]| {
        let before_frames = lines.iter().copied().take_while(|line| !line.starts_with(GO_FRAMES));
        Vec::from_iter(before_frames.filter(is_message))
    };
    let around_last_frame = |start: &str| {
        let is_frame = |line: &&str| line.starts_with([' ', '\t']) && line.trim_start().starts_with(start);
        lines.split_at_checked(lines.iter().rposition(is_frame)?)
    };
    // Python names an exception after its frames. Java and JavaScript name it before them, and its cause last.
    let exception = match around_last_frame("File \"") {
        Some((_, after)) => messages(after).first().copied(),
        None => around_last_frame("at ").and_then(|(before, _)| messages(before).pop()),
    };
    let (mut chosen, last) = (messages(lines), lines.iter().copied().rfind(has_words));
    let is_of_traceback = |line: &&str| line.starts_with(GO_FRAMES) || is_boilerplate(line);
    if source == Source::Job && exception.is_none() && !lines.iter().any(is_of_traceback) {
        // The very last line may only say that the program gives up.
        chosen = Vec::from_iter(lines.iter().copied().filter(has_words));
        chosen.dedup();
        chosen.drain(..chosen.len().saturating_sub(LINES));
    } else if source == Source::Job {
        chosen = Vec::from_iter(exception.or(chosen.pop()).into_iter().chain(last));
    } else {
        chosen.truncate(LINES - 1);
        chosen.retain(|line| Some(*line) != exception);
        chosen.extend(exception.or(last.filter(|_| chosen.is_empty())));
    }
    chosen.dedup();
    chosen.into_iter().map(str::trim).collect()
}

#[cfg(test)]
mod tests;
