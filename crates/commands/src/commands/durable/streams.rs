//! `bellwether streams`: keeps events in streams, appends to them under a condition, and reads them.

mod moving;

use std::time::Duration;

use bellwether::streams::{MAX_COPIES, StreamName};
use bellwether_client::{AppendError, Client, Expect, Path, Removal, StreamItem, StreamMessage};
use bellwether_message::views::stream::{Failover, ListedStream, states};
use bellwether_message::{Draft, IDEMPOTENCY_KEY, Instance, NodeId, Pattern, Topic};
use bellwether_text::quantity::{self, Unit};
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::Value;

use self::moving::Move;
use crate::arguments::error;
use crate::arguments::publishing::DraftOptions;
use crate::arguments::values::id;
use crate::ask::{Answer, Fields, Method, NodeOptions, given, print_fields};
use crate::commands::messaging::subscribe::notice::print_cut;
use crate::duration;
use crate::failure::{Failure, print_stderr, print_warnings};
use crate::input::Input;
use crate::message_line::Message;
use crate::output::{Format, Output, printable};
use crate::stream_list;
use crate::table::Columns;

const PATH: &str = "/v1/streams";
const COLUMNS: Columns = Columns("STREAM INSTANCE PATTERNS MESSAGES BYTES FIRST LAST HOME");
/// The fields shown of one stream, in this order: its settings, then its state.
const SHOWN: &str = "stream bucket home holders failover term voters created_at instance patterns max_age_ms max_bytes max_messages \
                     max_messages_per_topic when_full when_done copies default_copies rules messages bytes first last file_bytes \
                     missing_copies problem";
/// Longest wait for a stream to move, or to be adopted: one of 16 GiB takes some hours on a slow line.
const MOVED_WITHIN: Duration = Duration::from_secs(24 * 60 * 60);

/// Keep events in streams: append under a condition, read again
#[derive(Debug, Args)]
pub(crate) struct Streams {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List all streams; the default command
    List,
    /// Show the settings and the state of a stream
    Show {
        /// Name of the stream
        stream: StreamName,
    },
    /// Create a stream, with the node as its home
    Create(Create),
    /// Change the settings that are given
    Set(Set),
    /// Append an event, if its topic has the expected version
    Append(Append),
    /// Print the events of a stream
    Read(Read),
    /// Remove events for good
    Purge(Purge),
    /// Give a stream another home, with its events and work groups
    Move(Move),
    /// Make the node the home of a JetStream stream that release 0.1 has created
    Adopt {
        /// Name of the stream
        stream: StreamName,
    },
    /// Delete a stream with all its events
    Delete {
        /// Name of the stream
        stream: StreamName,
    },
}

#[derive(Debug, Args)]
struct Create {
    /// Name of the stream: letters, digits, `_` and `-`
    stream: StreamName,
    /// Instance of its topics, one of the ten that `bellwether instances` shows
    instance: Instance,
    /// Patterns of its topics, such as `orders:*`; each topic belongs to one stream
    #[arg(required = true, value_name = "PATTERN")]
    patterns: Vec<Pattern>,
    /// Node that is to keep the stream [default: the node that is asked]
    #[arg(long, value_name = "NODE")]
    home: Option<NodeId>,
    #[command(flatten)]
    limits: Limits,
}

#[derive(Debug, Args)]
struct Set {
    /// Name of the stream
    stream: StreamName,
    /// Patterns of its topics, in place of the present ones
    #[arg(value_name = "PATTERN")]
    patterns: Vec<Pattern>,
    #[command(flatten)]
    limits: Limits,
}

/// The limits of a stream, as a node expects them. `none` stands for no limit, which is the default of a new stream.
#[derive(Debug, Args)]
struct Limits {
    /// Remove events that are older, such as `365d`; `none`: no limit
    #[arg(long, value_name = "AGE", value_parser = age)]
    max_age: Option<Value>,
    /// Maximum size of all events together, such as `10GiB`; `none`: no limit
    #[arg(long, value_name = "SIZE", value_parser = |text: &str| limit(text, Unit::Bytes))]
    max_bytes: Option<Value>,
    /// Maximum number of events; `none`: no limit
    #[arg(long, value_name = "N", value_parser = |text: &str| limit(text, Unit::Count))]
    max_messages: Option<Value>,
    /// Maximum number of events on each topic, up to 1000; `none`: no limit
    #[arg(long, value_name = "N", value_parser = |text: &str| limit(text, Unit::Count))]
    max_messages_per_topic: Option<Value>,
    /// What happens to an event that exceeds `--max-bytes` or `--max-messages`: the oldest ones are removed, or it is
    /// refused [default: remove-oldest]
    #[arg(long, value_name = "ACTION", value_parser = ["remove-oldest", "refuse"])]
    when_full: Option<String>,
    /// What happens to an event once every work group that matches it is done: a stream that removes it is a queue
    /// [default: keep]
    #[arg(long, value_name = "ACTION", value_parser = ["keep", "remove"])]
    when_done: Option<String>,
    /// Number of other nodes that keep a copy, up to 4; an append waits for half of them, rounded up. A new stream gets 2
    /// if three nodes of its zone vote, and otherwise 0
    #[arg(long, value_name = "N", value_parser = copies)]
    copies: Option<Value>,
}

pub(super) fn copies(text: &str) -> Result<Value, String> {
    let copies = text.trim().parse().ok().filter(|copies: &usize| *copies <= MAX_COPIES);
    Ok(copies
        .ok_or_else(|| format!("write a number from 0 to {MAX_COPIES}"))?
        .into())
}

/// The path by which a stream or a bucket is set, with the home of a new one.
pub(super) fn with_home(path: Path, home: Option<&NodeId>) -> String {
    let mut query = path.query();
    query.add_given("home", home.map(NodeId::as_str));
    query.to_string()
}

pub(super) fn age(text: &str) -> Result<Value, String> {
    let age = quantity::duration(text).map(|age| duration::millis(age).into());
    let age = age.or((text == "none").then_some(Value::Null));
    age.ok_or_else(|| format!("`{text}` is not an age; write a number and a unit, such as `365d`, or `none`"))
}

pub(super) fn limit(text: &str, unit: Unit) -> Result<Value, String> {
    let number = unit.parse(text).map(Value::from);
    let number = number.or((text == "none").then_some(Value::Null));
    number.ok_or_else(|| format!("write {}, or `none`", unit.expected()))
}

impl Limits {
    fn fields(&self) -> Fields {
        let when_full = self.when_full.as_ref().map(|action| action.replace('-', "_").into());
        given([
            ("max_age_ms", self.max_age.clone()),
            ("max_bytes", self.max_bytes.clone()),
            ("max_messages", self.max_messages.clone()),
            ("max_messages_per_topic", self.max_messages_per_topic.clone()),
            ("when_full", when_full),
            ("when_done", self.when_done.clone().map(Value::from)),
            ("copies", self.copies.clone()),
        ])
    }
}

fn list_of(patterns: &[Pattern]) -> Value {
    patterns.iter().map(Pattern::as_str).collect()
}

#[derive(Debug, Args)]
struct Append {
    /// Name of the stream
    stream: StreamName,
    /// Topic of the event, such as `orders:7`
    topic: Topic,
    /// Payload: text, `@FILE`, or `@-` for standard input [default: empty]
    #[arg(default_value = "", hide_default_value = true)]
    payload: Input,
    /// Version that the topic must have: the number of events that it has had, 0 for a new topic; or `any`
    #[arg(long, value_name = "VERSION")]
    expect: Expect,
    #[command(flatten)]
    draft: DraftOptions,
    /// Correlation ID, shared by all messages that belong together
    #[arg(long, value_name = "ID", value_parser = id)]
    correlation_id: Option<String>,
    /// ID of the message that caused this one
    #[arg(long, value_name = "ID", value_parser = id)]
    causation_id: Option<String>,
    /// Text by which the node recognizes this event if it is appended again; it is then not appended twice [default:
    /// one that only counts while this command repeats a lost request]
    #[arg(long, value_name = "KEY", value_parser = id)]
    idempotency_key: Option<String>,
}

#[derive(Debug, Args)]
struct Read {
    /// Name of the stream
    stream: StreamName,
    /// Print only events on these topics, such as `orders:7` [default: all]
    #[arg(value_name = "PATTERN")]
    patterns: Vec<Pattern>,
    /// Begin after the event with this number [default: with the first one]
    #[arg(long, value_name = "NUMBER", default_value = "0", hide_default_value = true)]
    after: u64,
    /// The lineage that `--format json` has shown with that number: fails if the stream has given the number again
    #[arg(long, value_name = "TEXT")]
    lineage: Option<String>,
    /// Print only the newest event of each topic
    #[arg(long)]
    last_per_topic: bool,
    /// Take what the home has, also without a majority of the stream's voters
    #[arg(long)]
    stale: bool,
    /// Wait for new events, and print them
    #[arg(long)]
    follow: bool,
    /// Exit after this many events
    #[arg(long, value_name = "N")]
    count: Option<u64>,
}

#[derive(Debug, Args)]
struct Purge {
    /// Name of the stream
    stream: StreamName,
    /// Remove only events on these topics, such as `orders:7`
    #[arg(required_unless_present_any = ["through", "all", "damaged"])]
    pattern: Option<Pattern>,
    /// Remove only events up to this number
    #[arg(long, value_name = "NUMBER")]
    through: Option<u64>,
    /// Remove all events
    #[arg(long, conflicts_with_all = ["pattern", "through"])]
    all: bool,
    /// Remove only the events that the disk has damaged and no copy has: accepts their loss
    #[arg(long, conflicts_with_all = ["pattern", "through", "all"])]
    damaged: bool,
}

impl Streams {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match &self.action {
            None | Some(Action::List) => print_with_problems(&self.node.ask(Method::Get, PATH, "")?, COLUMNS),
            Some(Action::Show { stream }) => {
                let answer = self.node.ask(Method::Get, &path_of(stream.as_str()), "")?;
                print_stream(&answer)?;
                print_warnings(stream_list::warnings(&[answer.parse()?]));
                Ok(())
            }
            Some(Action::Create(create)) => self.create(create),
            Some(Action::Set(set)) => self.change(set),
            Some(Action::Append(append)) => self.append(append),
            Some(Action::Read(read)) => self.read(read),
            Some(Action::Purge(purge)) => self.purge(purge),
            Some(Action::Move(moved)) => moved.run(&self.node),
            Some(Action::Adopt { stream }) => {
                let path = path_of(stream.as_str()).segment("adopt");
                print_stream(&self.node.post_with_timeout(&path, MOVED_WITHIN)?)
            }
            Some(Action::Delete { stream }) => {
                let answer = self.node.ask(Method::Delete, &path_of(stream.as_str()), "")?;
                answer.print_as(format_args!("deleted {stream}"))
            }
        }
    }

    fn create(&self, create: &Create) -> Result<(), Failure> {
        let (stream, mut settings) = (&create.stream, create.limits.fields());
        settings.insert("instance".to_owned(), create.instance.name().into());
        settings.insert("patterns".to_owned(), list_of(&create.patterns));
        self.node.with_client(async |client| {
            match client.get::<Value>(&path_of(stream.as_str())).await {
                // Limits that are not given would be removed.
                Ok(_) => {
                    let hint = format!("To change its settings, use `bellwether streams set {stream}`.");
                    Err(Failure::new(format!("there is a stream `{stream}` already")).hint(hint))
                }
                Err(err) if err.reason() == Some("unknown_stream") || err.reason() == Some("not_joined") => {
                    self.put(
                        &client,
                        &with_home(path_of(stream.as_str()), create.home.as_ref()),
                        settings,
                    )
                    .await
                }
                Err(err) => Err(err.into()),
            }
        })
    }

    /// Changes the settings that are given, and keeps the others.
    fn change(&self, set: &Set) -> Result<(), Failure> {
        self.node.with_client(async |client| {
            let mut settings: Fields = client.get(&path_of(set.stream.as_str())).await?;
            keep_default_copies(&mut settings);
            settings.extend(set.limits.fields());
            if !set.patterns.is_empty() {
                settings.insert("patterns".to_owned(), list_of(&set.patterns));
            }
            self.put(&client, &path_of(set.stream.as_str()), settings).await
        })
    }

    async fn put(&self, client: &Client, path: &str, settings: Fields) -> Result<(), Failure> {
        let body = Value::from(settings).to_string();
        print_stream(&self.node.send(client, Method::Put, path, body).await?)
    }

    fn append(&self, append: &Append) -> Result<(), Failure> {
        let event = append.event()?;
        let appended = self.node.with_client(async |client| {
            client.reach().await?;
            let stream = client.stream(append.stream.as_str());
            let appended = stream.append(append.expect, &[event]).await;
            appended.map_err(|err| append.failure(err))
        })?;
        let (number, version) = (appended.number, appended.version);
        let fields = given([
            ("number", Some(number.into())),
            ("version", Some(version.into())),
            ("duplicate", appended.duplicate.then_some(Value::Bool(true))),
        ]);
        let before = if appended.duplicate { ", appended before" } else { "" };
        let text = format!("number {number}, version {version}{before}");
        self.node.format().print(&fields, &text)
    }

    fn read(&self, read: &Read) -> Result<(), Failure> {
        let mut printer = Printer {
            output: Output::stdout(),
            format: self.node.format(),
            remaining: read.count,
        };
        self.node.with_client(async |client| {
            let stream = client.stream(read.stream.as_str());
            let mut selected = stream.read().patterns(read.patterns.clone()).after(read.after);
            if let Some(lineage) = &read.lineage {
                selected = selected.resume_after(read.after, lineage);
            }
            if read.last_per_topic {
                selected = selected.last_per_topic();
            }
            if read.stale {
                selected = selected.stale();
            }
            if read.follow {
                let mut reader = selected.follow().await?;
                while printer.remaining != Some(0) {
                    let mut next = reader.received_item();
                    if next.is_none() {
                        // Shows everything so far before it waits.
                        printer.output.flush()?;
                        next = reader.next_item().await;
                    }
                    let Some(item) = next else { break };
                    match item? {
                        StreamItem::Message(event) => printer.print(&event, reader.lineage())?,
                        StreamItem::Removed(removed) => warn_of_removal(removed),
                        StreamItem::BeyondEnd { last } => read.warn_of_end(last),
                        StreamItem::CutOff { is_over } => print_cut(is_over),
                        _ => {}
                    }
                }
                return printer.output.flush();
            }
            loop {
                let page = selected.next_page().await?;
                page.removed.into_iter().for_each(warn_of_removal);
                page.beyond_end.into_iter().for_each(|last| read.warn_of_end(last));
                for event in &page.messages {
                    printer.print(event, page.lineage.as_deref())?;
                }
                if page.is_end || printer.remaining == Some(0) {
                    return printer.output.flush();
                }
            }
        })
    }

    fn purge(&self, purge: &Purge) -> Result<(), Failure> {
        let mut query = path_of(purge.stream.as_str()).segment("messages").query();
        query.add_given("pattern", purge.pattern.as_ref().map(Pattern::as_str));
        query.add_given("through", purge.through.map(|number| number.to_string()).as_deref());
        query.add_given("damaged", purge.damaged.then_some("true"));
        let answer = self.node.ask(Method::Delete, &query, "")?;
        let purged = answer.parse::<Value>()?;
        warn_of_remainders(&purged);
        answer.print_as(format_args!("removed {} events", purged["purged"]))
    }
}

impl Append {
    fn event(&self) -> Result<Draft, Failure> {
        let (content_type, payload) = self.draft.typed_payload(self.payload.read()?);
        let mut event = self.draft.draft(self.topic.clone())?.payload(content_type, payload);
        event.correlation_id.clone_from(&self.correlation_id);
        event.causation_id.clone_from(&self.causation_id);
        if let Some(key) = &self.idempotency_key {
            event.headers.replace(IDEMPOTENCY_KEY, key).map_err(error)?;
        }
        Ok(event)
    }

    fn failure(&self, err: AppendError) -> Failure {
        match err {
            AppendError::Publish { source } => source.into(),
            AppendError::WrongVersion { words, .. } => {
                let (stream, topic) = (&self.stream, &self.topic);
                let hint = format!("`bellwether streams read {stream} '{topic}'` shows the events that are there.");
                Failure::new(words).hint(hint)
            }
            err => Failure::new(err.to_string()),
        }
    }
}

impl Read {
    fn warn_of_end(&self, last: u64) {
        let (stream, after) = (&self.stream, self.after);
        print_warnings([format!(
            "`{stream}` ends at number {last}, before {after}: it may have been created again, or set back to a backup"
        )]);
    }
}

/// Prints what the answer to a purge says may still have the payloads.
pub(super) fn warn_of_remainders(answer: &Value) {
    let remainders = answer["may_remain_in"].as_array().into_iter().flatten();
    print_warnings(remainders.map(|remainder| {
        let name = remainder["name"].as_str().unwrap_or_default();
        let place = match remainder["kind"].as_str() {
            Some("backlog") => format!("the backlog of the instance `{name}`, until its retention ends"),
            Some("instance") => format!("the files of the instance `{name}`, until its retention ends"),
            Some("history") => format!("the history of the instance `{name}` and its copies, for up to eight days"),
            Some("spool") => format!("the spools of the group `{name}`, until it has done their messages"),
            Some("dead_letters") => format!("dead letters of the group `{name}`"),
            Some("process") => format!("the log of the process `{name}`, as long as it keeps their runs"),
            _ => format!("`{name}`"),
        };
        format!("what was purged may still be in {place}")
    }));
}

fn warn_of_removal(removed: Removal) {
    if let Some((first, last)) = removed.damaged {
        print_warnings([format!(
            "events from number {first} to {last} are damaged on disk, and no copy has them: `bellwether doctor` has the remedy"
        )]);
        if (first, last) == (removed.first, removed.last) {
            return;
        }
    }
    let how = if removed.is_replaced {
        "replaced by newer ones"
    } else {
        "removed"
    };
    print_warnings([match (removed.first, removed.last) {
        (first, last) if first == last => format!("event number {first} was {how}"),
        (first, last) => format!("events between number {first} and {last} were {how}"),
    }]);
}

/// Prints events, up to a number.
struct Printer {
    output: Output,
    format: Format,
    /// Events left to print; no limit if none.
    remaining: Option<u64>,
}

impl Printer {
    fn print(&mut self, event: &StreamMessage, lineage: Option<&str>) -> Result<(), Failure> {
        match &mut self.remaining {
            Some(0) => return Ok(()),
            Some(remaining) => *remaining -= 1,
            None => {}
        }
        let StreamMessage {
            number,
            version,
            message,
            ..
        } = event;
        if self.format == Format::Json {
            let before = format!(r#"{{"number":{number},"version":{version},"message":"#);
            let behind = lineage.map(|lineage| format!(r#","lineage":{}"#, Value::from(lineage)));
            let behind = behind.unwrap_or_default();
            return self
                .output
                .line([before.as_bytes(), message.as_json(), behind.as_bytes(), b"}"].concat());
        }
        let shown: Message<'_> = serde_json::from_slice(message.as_json()).map_err(anyhow::Error::from)?;
        let (topic, event, payload) = (printable(&shown.topic), printable(&shown.event), shown.payload());
        let time = &message.timestamp;
        self.output.line(format!(
            "{number}  {time}  {topic} v{version}  {event}  {}",
            printable(&payload)
        ))
    }
}

/// Removes default copies from settings that are to be sent back: a number that is sent counts as chosen.
pub(super) fn keep_default_copies(settings: &mut Fields) {
    if settings.remove("default_copies") == Some(Value::Bool(true)) {
        settings.remove("copies");
    }
}

fn path_of(stream: &str) -> Path {
    Path::new(PATH).segment(stream)
}

/// Prints a list of streams or buckets, and on stderr their problems.
pub(super) fn print_with_problems(answer: &Answer, columns: Columns) -> Result<(), Failure> {
    answer.print_list(columns)?;
    let mut rows: Vec<serde_json::Map<String, Value>> = answer.parse()?;
    for row in &mut rows {
        // The row of a bucket lacks the name of its stream, which the warnings do not show.
        row.entry("stream").or_insert_with(|| "".into());
    }
    let streams: Vec<ListedStream> =
        serde_json::from_value(rows.into()).map_err(|err| Failure::new(err.to_string()))?;
    print_warnings(stream_list::warnings(&streams));
    Ok(())
}

fn print_stream(answer: &Answer) -> Result<(), Failure> {
    answer.print(|| print_settings(&answer.parse()?, SHOWN))
}

/// Prints fields of a stream, a bucket or a process, and on stderr what the request has changed.
pub(super) fn print_settings(answer: &Value, shown: &str) -> Result<(), Failure> {
    let text = |value: &Value| match value {
        Value::Null => "none".to_owned(),
        value => value.to_string(),
    };
    for (setting, both) in answer["changed"].as_object().into_iter().flatten() {
        let line = format!("changed {setting} from {} to {}", text(&both[0]), text(&both[1]));
        print_stderr(printable(&line));
    }
    let mut fields = answer.clone();
    if let Some(failover) = answer.get("failover") {
        let Failover {
            words, term, voters, ..
        } = Failover::deserialize(failover).unwrap_or_default();
        (fields["failover"], fields["term"]) = (words.into(), term.into());
        if !voters.is_empty() {
            fields["voters"] = states(&voters).into();
        }
    }
    print_fields(&fields, shown)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::arguments::tests::parsed;

    #[test]
    fn limits_are_sent_as_numbers() {
        let fields = |line: &str| match parsed::<Streams>(&format!("set orders {line}")).action {
            Some(Action::Set(set)) => Value::from(set.limits.fields()),
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(fields(""), json!({}));
        assert_eq!(
            fields("--max-age 1d --max-bytes 1KiB --max-messages 5 --when-full remove-oldest"),
            json!({"max_age_ms": 86_400_000, "max_bytes": 1024, "max_messages": 5, "when_full": "remove_oldest"})
        );
        assert_eq!(
            fields("--max-age none --max-messages-per-topic none --when-done remove --copies 2"),
            json!({"max_age_ms": null, "max_messages_per_topic": null, "when_done": "remove", "copies": 2})
        );
    }

    #[test]
    fn only_chosen_copies_are_sent_back() {
        for (is_default, sent) in [(true, json!({})), (false, json!({"copies": 2}))] {
            let mut settings = serde_json::from_value(json!({"copies": 2, "default_copies": is_default})).unwrap();
            keep_default_copies(&mut settings);
            assert_eq!(Value::from(settings), sent);
        }
    }
}
