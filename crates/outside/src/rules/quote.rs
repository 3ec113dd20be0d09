//! The lines of logs that show the cause of an alert, for its page and for the dashboard. A wrong cause is worse than none.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether::catalogue::log_record::{LogRecord, UNKNOWN_SERVICE};
use bellwether_message::{NodeId, Severity, Timestamp};
use bellwether_problems::Kind;
use bellwether_problems::remedy::LOG_ERRORS;
use bellwether_text::shortened;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::rules::masking::masked;
use crate::rules::notice::one_line;
use crate::rules::sequel::kind_in;

/// For a threshold and for a host, records from this time before the alert on count.
const BEFORE_ALERT: Duration = Duration::from_mins(15);
/// The usual time in which a node notices a failure. The grace period begins then.
const NOTICED_WITHIN: Duration = Duration::from_mins(1);
/// Parts of the kernel's lines about a process that it has killed.
const KILLS: [&str; 2] = ["Killed process", "segfault at"];
/// The results by which systemd says why a process was killed.
const REASONS: [&str; 3] = ["result 'oom-kill'", "result 'watchdog'", "result 'timeout'"];
/// Parts of systemd's lines about a unit that was stopped, and has not run since.
const AFTER_STOP: [&str; 3] = ["Stopp", "Failed to start ", " skipped"];
/// systemd's errors that only repeat that something has failed.
const SUMMARIES: [&str; 2] = ["Failed to start ", "Reload failed "];
/// A kind of line that was also logged before the failure is evidence only if it repeats, and if a minute has more
/// than this many times its usual lines. Otherwise a routine error would be quoted as the cause.
const RISE: usize = 3;
/// A kind of line that has come and gone this often is routine, as the errors of a cron job are. Fewer times are a relapse.
const ROUTINE_BURSTS: usize = 3;
/// A beginning that goes on in this many ways, each only once, is followed by free text.
const FREE_TEXTS: usize = 4;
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

/// Where the cause of an alert may be logged.
#[derive(Debug)]
pub struct Evidence {
    pub(crate) host: NodeId,
    /// Empty for all services of the host.
    pub(crate) services: Vec<String>,
    /// About when the service was last well.
    pub(crate) since: Timestamp,
    pub(crate) source: Source,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// `bellwether run` has logged the end of its standard error as one record.
    Job,
    /// A unit, or a service whose check fails.
    Service,
    /// A threshold on the number of logged errors.
    Threshold,
    /// A host that is down.
    Host,
}

/// The records that the searches have found, each list with the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// The last errors, and for a service also its warnings.
    pub(crate) severe: Vec<Logged>,
    /// The last records of any level.
    pub(crate) last: Vec<Logged>,
    /// The errors and warnings from the time when the service was well. `None` if they are not known.
    pub(crate) routine: Option<Vec<Logged>>,
    /// The kernel's records that name the service.
    pub(crate) of_kernel: Vec<Logged>,
}

/// A record of a log, or an error with all its records. In a quote, it has only its telling lines.
#[derive(Debug, Clone, Serialize)]
pub struct Logged {
    #[serde(rename = "time")]
    at: Timestamp,
    level: Option<Severity>,
    program: Option<String>,
    #[serde(skip)]
    continues: bool,
    text: String,
}

impl Evidence {
    /// For the alert with this key, which has these `details` at a host. `None` if logs do not explain such an alert.
    pub fn of(key: &str, host: NodeId, details: &Map<String, Value>, failed_at: Timestamp) -> Option<Self> {
        let text = |name: &str| details.get(name).and_then(Value::as_str);
        // In a search, `*` would select other services, too.
        let named = |name: &str| (!name.is_empty() && !name.contains('*')).then(|| vec![name.to_owned()]);
        let (source, services) = match kind_in(key) {
            Some(Kind::UnitFailing) => (Source::Service, named(text("unit")?)?),
            Some(Kind::ServiceHealthFailure | Kind::ServiceDegraded) | None => {
                let (mut services, output) = (named(text("service")?)?, text("output").unwrap_or_default());
                // The check of a unit may have another name than the unit, with which its output begins.
                let unit = output.split(' ').next().filter(|_| output.contains("`journalctl -u "));
                services.extend(unit.and_then(named).into_iter().flatten());
                let is_job = details.contains_key("exit_code");
                (if is_job { Source::Job } else { Source::Service }, services)
            }
            Some(Kind::MetricCritical | Kind::MetricWarning) if text("metric_name")? == LOG_ERRORS => {
                let series = details.get("series")?.as_array()?;
                (Source::Threshold, series.iter().filter_map(counted_service).collect())
            }
            Some(Kind::MetricCritical | Kind::MetricWarning) => (Source::Service, named(text("of")?)?),
            Some(Kind::NodeFailure) => (Source::Host, Vec::new()),
            Some(_) => return None,
        };
        let grace = details
            .get("grace_ms")
            .and_then(Value::as_u64)
            .map(Duration::from_millis);
        let before = match source {
            Source::Service => grace.unwrap_or(Kind::ServiceHealthFailure.row().delay) + NOTICED_WITHIN,
            Source::Job => NOTICED_WITHIN,
            Source::Threshold | Source::Host => BEFORE_ALERT,
        };
        Some(Self {
            host,
            services,
            since: failed_at.before(before),
            source,
        })
    }

    /// False for the last words of a host, which may have nothing to do with its loss.
    pub fn shows_cause(&self) -> bool {
        self.source != Source::Host
    }

    /// The quote, oldest first. It is empty if no record shows a cause.
    pub(crate) fn choose(&self, found: &Found) -> Vec<Logged> {
        let (severe, last) = (joined(&found.severe), joined(&found.last));
        let chosen = match self.source {
            Source::Host => Vec::from_iter(last.iter().skip(last.len().saturating_sub(LINES))),
            Source::Job | Source::Threshold => Vec::from_iter(severe.last()),
            Source::Service => {
                let routine = found.routine.as_deref().map(joined);
                let mut times = Times::new();
                for record in routine.iter().flatten().chain(&severe) {
                    times.entry(record.words()).or_default().push(record.at);
                }
                let is_new = |record: &&Logged| {
                    routine.is_some()
                        && !record.is_status()
                        && self.has_risen(&of_kind(&record.words(), &times, self.since), record.at)
                };
                of_service(&Vec::from_iter(severe.iter().filter(is_new)), &last, &found.of_kernel)
            }
        };
        Vec::from_iter(chosen.into_iter().map(|record| record.quoted(self.source)))
    }

    /// Whether the kind of line with these `times` is more frequent in the minute up to `at` than while the service was well.
    fn has_risen(&self, times: &[Timestamp], at: Timestamp) -> bool {
        let mut by_minutes_ago = BTreeMap::<u64, usize>::new();
        for time in times.iter().filter(|time| **time < self.since) {
            let ago = self.since.since(*time).as_secs() / 60;
            *by_minutes_ago.entry(ago).or_default() += 1;
        }
        let minute = self.since.max(at.before(Duration::from_mins(1)))..=at;
        let lines = times.iter().filter(|time| minute.contains(time)).count();
        let was_as_frequent = |ago: u64| by_minutes_ago.get(&ago).is_some_and(|earlier| RISE * earlier >= lines);
        let bursts = by_minutes_ago
            .keys()
            .filter(|ago| was_as_frequent(**ago) && !was_as_frequent(**ago + 1));
        by_minutes_ago.is_empty() || (lines > 1 && !was_as_frequent(0) && bursts.count() < ROUTINE_BURSTS)
    }
}

/// Chooses among the `new` errors and warnings of a service, and what tells how its program has ended. The later of these counts.
fn of_service<'a>(new: &[&'a Logged], last: &'a [Logged], of_kernel: &'a [Logged]) -> Vec<&'a Logged> {
    let of_systemd = |is_meant: &dyn Fn(&str) -> bool| last.iter().rfind(|it| it.is_of_systemd() && is_meant(&it.text));
    let is_error = |record: &&&Logged| record.level >= Some(Severity::Error);
    let newest = new.iter().rfind(is_error).or(new.last()).copied();
    // A restart by systemd has no "Stopping", and one by a person has a later "Started", or the reason why it has none.
    let is_change = |it: &&Logged| !it.is_status() || it.text.starts_with("Stopping ") || it.text.starts_with("Start");
    match last.iter().filter(|it| it.is_of_systemd()).rfind(is_change) {
        Some(change) if change.text.starts_with("Stopping ") => {
            return Vec::from_iter(of_systemd(&|text| AFTER_STOP.iter().any(|words| text.contains(words))));
        }
        Some(error) if !error.is_status() && newest.is_none_or(|newest| newest.at <= error.at) => return vec![error],
        _ => {}
    }
    let is_kill = |record: &&Logged| KILLS.iter().any(|words| record.text.contains(words));
    let end = of_systemd(&|text| text.contains("process exited, code=")).or(of_kernel.iter().rfind(is_kill));
    let Some(end) = end.filter(|end| newest.is_none_or(|newest| newest.at <= end.at.after(AFTER_EXIT))) else {
        return Vec::from_iter(newest);
    };
    let is_before = |record: &&Logged| record.at <= end.at.after(AFTER_EXIT) && end.at.since(record.at) < BEFORE_EXIT;
    let error = newest.filter(|newest| is_error(&newest) && is_before(newest));
    if end.text.contains("code=exited") {
        // Many programs give their last words no level.
        let last_words = || last.iter().filter(|record| !record.is_status()).rfind(is_before);
        return vec![error.or_else(last_words).unwrap_or(end)];
    }
    let is_about_end = |record: &&Logged| end.at.since(record.at).max(record.at.since(end.at)) < BEFORE_EXIT;
    let why = of_systemd(&|text| REASONS.iter().any(|reason| text.contains(reason)));
    let why = why.or(of_kernel.iter().rfind(is_kill)).filter(is_about_end);
    Vec::from_iter(error.into_iter().chain([why.unwrap_or(end)]))
}

/// Joins the records of each error. The journal has a record for each line of a traceback.
fn joined(records: &[Logged]) -> Vec<Logged> {
    let mut all = Vec::<Logged>::new();
    for record in records {
        let begun = all.iter_mut().rfind(|earlier| earlier.program == record.program);
        match begun.filter(|_| record.continues) {
            Some(error) => error.text.extend(["\n", &record.text]),
            None => all.push(record.clone()),
        }
    }
    all
}

/// When the lines with the same words were logged.
type Times<'a> = BTreeMap<Vec<&'a str>, Vec<Timestamp>>;

/// The times of the lines of one kind. These end in free text, or differ in up to a quarter of their words, such as a name.
/// Text that is repeated `since` the failure is not free.
fn of_kind(words: &[&str], all: &Times<'_>, since: Timestamp) -> Vec<Timestamp> {
    let single = |length: usize| {
        let all = all.iter();
        all.filter(move |(other, times)| times.len() == 1 && other.get(..length) == words.get(..length))
    };
    let ways = |length| BTreeSet::from_iter(single(length).map(|(other, _)| other.get(length))).len();
    // The first word may be the level. A longer beginning would have so few lines that they rise and fall by chance.
    let beginning = (2..=words.len()).map(|length| (ways(length), Reverse(length))).max();
    let repeats = all.get(words).into_iter().flatten().filter(|time| **time >= since);
    if let Some((FREE_TEXTS.., Reverse(length))) = beginning.filter(|_| repeats.count() < RISE) {
        return Vec::from_iter(single(length).flat_map(|(_, times)| times).copied());
    }
    let shared = |other: &[&str]| words.iter().filter(|word| other.contains(word)).count();
    let alike = all
        .iter()
        .filter(|(other, _)| 4 * shared(other) >= 3 * words.len().max(other.len()));
    Vec::from_iter(alike.flat_map(|(_, times)| times).copied())
}

/// The lines of a page for a quote. They name the host if the page is about several.
pub(crate) fn for_page(quote: &[Logged], host: Option<&NodeId>) -> Vec<String> {
    let of_host = host.map(|host| format!(" of {host}")).unwrap_or_default();
    let lines = quote.iter().flat_map(|record| {
        let time = record.at.to_string();
        let minute = time.get("2026-01-31T".len().."2026-01-31T23:59".len());
        let label = format!("Log{of_host} at {}", minute.unwrap_or_default());
        record.text.lines().map(move |line| format!("{label}: {line}"))
    });
    let mut lines = Vec::from_iter(lines);
    lines.split_off(lines.len().saturating_sub(LINES))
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
            level: record.level,
            program: record.program,
            continues: record.continues,
            text,
        }
    }

    fn is_of_systemd(&self) -> bool {
        self.program.as_deref() == Some("systemd")
    }

    /// Whether systemd only tells the state of a unit, and no error of its own. A failed dependency is logged as a warning.
    fn is_status(&self) -> bool {
        let is_error = self.level >= Some(Severity::Error) || self.text.contains(" failed for ");
        self.is_of_systemd() && (!is_error || SUMMARIES.iter().any(|start| self.text.starts_with(start)))
    }

    /// The words of its telling lines, without numbers, ids, paths and addresses.
    fn words(&self) -> Vec<&str> {
        let lines = telling(&Vec::from_iter(self.text.lines()), Source::Service);
        let words = lines
            .into_iter()
            .flat_map(|line| shortened(line, LINE_BYTES).split([' ', '=', ',', ':']));
        let words = words.map(|word| word.trim_matches(|sign: char| !sign.is_alphanumeric()));
        Vec::from_iter(words.filter(|word| !word.is_empty() && word.chars().all(char::is_alphabetic)))
    }

    fn quoted(&self, source: Source) -> Self {
        let short = |line: &str| {
            // First, since a part of a URL may not show that it has a password.
            let line = masked(line);
            let kept = shortened(&line, LINE_BYTES);
            one_line(kept) + if kept.len() < line.len() { "…" } else { "" }
        };
        let lines = telling(&Vec::from_iter(self.text.lines()), source);
        Self {
            text: Vec::from_iter(lines.into_iter().map(short)).join("\n"),
            ..self.clone()
        }
    }
}

/// The service of a series in the alert of a threshold. `None` for the series of errors that no search finds by that name.
fn counted_service(series: &Value) -> Option<String> {
    let name = series.get("labels")?.as_str()?.strip_prefix("service=")?;
    let name = serde_json::from_str(name).unwrap_or_else(|_| name.to_owned());
    Some(name).filter(|name| name != UNKNOWN_SERVICE && name != "other")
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
        let further = exception.or(last.filter(|_| chosen.is_empty()));
        chosen.extend(further.filter(|line| !chosen.contains(line)));
    }
    chosen.dedup();
    chosen.into_iter().map(str::trim).collect()
}

#[cfg(test)]
mod tests;
