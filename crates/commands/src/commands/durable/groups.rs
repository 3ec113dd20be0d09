//! `bellwether groups`: lists and changes the work groups of the mesh, and handles their dead letters.

use std::time::Duration;

use bellwether::streams::StreamName;
use bellwether::work::{GroupBegin, GroupName, OrderKey};
use bellwether_client::{CallError, MessageOutcome, Path};
use bellwether_message::{MessageId, Timestamp};
use bellwether_text::with_causes;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::arguments;
use crate::ask::{Answer, Fields, Method, NodeOptions, given, print_fields, print_table};
use crate::commands::messaging::sub::pairs;
use crate::duration;
use crate::failure::{Failure, print_stderr};
use crate::output::{Format, print, printable};
use crate::table::Columns;

const PATH: &str = "/v1/groups";
const COLUMNS: Columns = Columns(
    "GROUP INSTANCE PATTERNS WORKERS PENDING UNANSWERED=unacknowledged DONE=acknowledged REPEATED=redelivered DEAD \
     OLDEST RETENTION=retention_used",
);
/// The fields shown of one group, in this order: its settings, then its state.
const SHOWN: &str = "group stream instance patterns after newest_through begin ack_wait_ms later_ack_waits_ms paused_until max_deliveries retry_delays_ms max_unacknowledged \
                     order_by workers pending unacknowledged acknowledged redelivered dead dead_kept dead_open deleted \
                     oldest retention_used";
const LETTERS: Columns = Columns(
    "DEAD_LETTER=id TIME=timestamp TOPIC=headers/dead-letter-topic DELIVERIES=headers/dead-letter-deliveries \
     REASON=headers/dead-letter-reason",
);

/// List and change work groups, and handle their dead letters
#[derive(Debug, Args)]
pub(crate) struct Groups {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the work groups with their state in the whole mesh; the default command
    List,
    /// Show the settings and the state of a group
    Show {
        /// Name of the group
        group: GroupName,
    },
    /// Create a group, or change the settings that are given
    Set(Box<Set>),
    /// Delete a group; its messages stay
    Delete {
        /// Name of the group
        group: GroupName,
    },
    /// Hand out everything again from a place on, also what is done
    Rewind {
        /// Name of the group
        group: GroupName,
        /// `earliest` or `time:RFC3339`; `now` leaves out what is pending
        begin: GroupBegin,
    },
    /// Wait until a group is done with a message of its stream
    Wait {
        /// Name of the group
        group: GroupName,
        /// Number of the message in the stream
        number: u64,
        /// Also wait for all earlier messages
        #[arg(long)]
        through: bool,
        /// Longest wait
        #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration::parse)]
        within: Duration,
    },
    /// List the messages that workers could not finish
    Dead {
        /// Name of the group
        group: GroupName,
        /// Show the last N, up to 1000
        #[arg(long, value_name = "N", default_value = "100", value_parser = clap::value_parser!(u32).range(1..=1000))]
        last: u32,
    },
    /// Hand out dead letters again
    Again {
        /// Name of the group
        group: GroupName,
        /// Ids of the dead letters, as `bellwether groups dead` shows them
        #[arg(required = true)]
        ids: Vec<MessageId>,
    },
}

#[derive(Debug, Args)]
struct Set {
    /// Name of the group: letters, digits, `_` and `-`
    group: GroupName,
    /// What the group works on, as for `bellwether sub`: patterns of one instance
    #[arg(num_args = 2.., value_names = ["INSTANCE", "PATTERN"])]
    topics: Vec<String>,
    /// Work on the messages of this stream; without patterns, on all of them
    #[arg(long, value_name = "STREAM")]
    stream: Option<StreamName>,
    /// Leave out the messages of the stream up to this number
    #[arg(long, value_name = "NUMBER")]
    after: Option<u64>,
    /// Where a new group begins: `now`, `earliest` or `time:RFC3339` [default: now]
    #[arg(long)]
    begin: Option<GroupBegin>,
    /// Time for an answer; after that, the message is handed out again [default: 30s]. `10s,1m,5m`: for the first,
    /// second, … delivery; the last one repeats
    #[arg(long, value_name = "DURATION", value_parser = times)]
    ack_wait: Option<Times>,
    /// Hand out nothing for this time, such as `1h`; `none`: go on
    #[arg(long, value_name = "DURATION", value_parser = pause)]
    pause: Option<Value>,
    /// Deliveries after which a message becomes a dead letter; 0: no limit [default: 5]
    #[arg(long, value_name = "N")]
    max_deliveries: Option<u32>,
    /// Messages of one node that workers have without an answer at most [default: 1000]
    #[arg(long, value_name = "N")]
    max_unacknowledged: Option<u32>,
    /// Pauses before the second, third, … delivery, such as `1s,10s,5m`; the last one repeats; `none`: the worker chooses
    #[arg(long, value_name = "DURATIONS", value_parser = delays)]
    retry_delays: Option<Value>,
    /// Work on messages with the same key one after the other: `level:N` of the topic or `header:NAME`; `none`: at once
    #[arg(long, value_name = "KEY", value_parser = order)]
    order_by: Option<Value>,
}

/// The first of several times, and the others.
type Times = (Value, Value);

fn times(text: &str) -> Result<Times, String> {
    match delays(text)? {
        Value::Array(mut times) if !times.is_empty() => Ok((times.remove(0), times.into())),
        _ => Err("write a time such as `30s`, or several: `10s,1m,5m`".to_owned()),
    }
}

/// Parses how long a group is paused, as the time at which it goes on.
fn pause(text: &str) -> Result<Value, String> {
    match text {
        "none" => Ok(Value::Null),
        text => Ok(Timestamp::now().after(duration::parse(text)?).to_string().into()),
    }
}

/// Parses pauses, as a list of milliseconds.
fn delays(text: &str) -> Result<Value, String> {
    let texts = text.split([',', ';']).filter(|_| text != "none");
    let pauses = texts.map(|text| duration::parse_in_list(text).map(duration::millis));
    let pauses: Result<Value, String> = pauses.collect();
    pauses.map_err(|err| format!("{err}; separate pauses by commas, as in `1s,10s,5m`"))
}

fn order(text: &str) -> Result<Value, String> {
    match text {
        "none" => Ok(Value::Null),
        key => Ok(json!(key.parse::<OrderKey>().map_err(with_causes)?)),
    }
}

impl Set {
    /// The settings that are given, as a node expects them.
    fn fields(&self) -> Result<Fields, Failure> {
        let topics = pairs(&self.topics).map_err(arguments::error)?;
        let instance = topics.first().map(|(instance, _)| instance);
        if topics.iter().any(|(other, _)| Some(other) != instance) {
            let message = "a group works on topics of one instance; create a group for each";
            return Err(arguments::error(message));
        }
        let patterns: Vec<&str> = topics.iter().map(|(_, pattern)| pattern.as_str()).collect();
        Ok(given([
            ("instance", instance.map(|instance| instance.name().into())),
            ("patterns", instance.map(|_| patterns.into())),
            ("stream", self.stream.as_ref().map(|stream| stream.as_str().into())),
            ("after", self.after.map(Value::from)),
            ("begin", self.begin.map(|begin| begin.to_string().into())),
            ("ack_wait_ms", self.ack_wait.as_ref().map(|(first, _)| first.clone())),
            (
                "later_ack_waits_ms",
                self.ack_wait.as_ref().map(|(_, later)| later.clone()),
            ),
            ("paused_until", self.pause.clone()),
            ("max_deliveries", self.max_deliveries.map(Value::from)),
            ("max_unacknowledged", self.max_unacknowledged.map(Value::from)),
            ("retry_delays_ms", self.retry_delays.clone()),
            ("order_by", self.order_by.clone()),
        ]))
    }
}

/// The column `DEAD` counts from the starts of the nodes, so it can be 0 while letters wait.
fn report_earlier_letters(group: &Value) {
    if let Some(name) = group["group"].as_str()
        && group["dead_open"].as_u64() > group["dead"].as_u64()
    {
        let name = printable(name);
        print_stderr(format_args!(
            "{name} also has earlier dead letters: see `bellwether groups dead {name}`"
        ));
    }
}

impl Groups {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match &self.action {
            None | Some(Action::List) => self.list(),
            Some(Action::Show { group }) => print_group(&self.node.ask(Method::Get, &path_of(group), "")?),
            Some(Action::Set(set)) => self.change(&set.group, set.fields()?),
            Some(Action::Delete { group }) => {
                let answer = self.node.ask(Method::Delete, &path_of(group), "")?;
                answer.print_as(format_args!("deleted {group}"))
            }
            Some(Action::Rewind { group, begin }) => {
                let path = path_of(group).segment("rewind");
                let body = json!({"begin": begin.to_string()}).to_string();
                print_group(&self.node.ask(Method::Post, &path, body)?)
            }
            Some(Action::Wait {
                group,
                number,
                through,
                within,
            }) => self.wait(group, (*number, *through), *within),
            Some(Action::Dead { group, last }) => self.dead(group, *last),
            Some(Action::Again { group, ids }) => self.again(group, ids),
        }
    }

    fn list(&self) -> Result<(), Failure> {
        let answer = self.node.ask(Method::Get, PATH, "")?;
        answer.print(|| {
            let mut groups: Vec<Value> = answer.parse()?;
            groups.iter_mut().for_each(show_retention);
            groups.iter().for_each(report_missing);
            groups.iter().for_each(report_earlier_letters);
            print_table(COLUMNS, &groups)
        })
    }

    /// Changes the settings that are given, and keeps the others.
    fn change(&self, group: &GroupName, changes: Fields) -> Result<(), Failure> {
        let path = path_of(group);
        self.node.with_client(async |client| {
            let mut settings: Fields = match client.get(&path).await {
                Ok(known) => known,
                Err(err)
                    if err.reason() == Some("unknown_group")
                        && ["patterns", "stream"]
                            .iter()
                            .any(|topics| changes.contains_key(*topics)) =>
                {
                    Fields::new()
                }
                Err(err) => return Err(unknown_group(err, group, "groups set")),
            };
            settings.extend(changes);
            let body = Value::from(settings).to_string();
            print_group(&self.node.send(&client, Method::Put, &path, body).await?)
        })
    }

    fn wait(&self, group: &GroupName, (number, is_through): (u64, bool), within: Duration) -> Result<(), Failure> {
        let outcome = self.node.with_client(async |client| {
            let outcome = match is_through {
                true => client.outcome_through(group.as_str(), number, within).await,
                false => client.outcome(group.as_str(), number, within).await,
            };
            Ok(outcome?)
        })?;
        let what = if is_through { "a message up to" } else { "message" };
        match (outcome, self.node.format()) {
            (MessageOutcome::Done, Format::Json) => print(json!({"group": group, "outcome": "done"}).to_string()),
            (MessageOutcome::Done, Format::Text) => print("done"),
            (MessageOutcome::Dead, _) => {
                let hint = format!("`bellwether groups dead {group}` shows why.");
                Err(Failure::new(format!("{what} {number} has become a dead letter")).hint(hint))
            }
            _ => {
                let hint = format!("`bellwether groups show {group}` shows whether the group has workers.");
                Err(Failure::new(format!("{what} {number} is not done yet")).hint(hint))
            }
        }
    }

    fn dead(&self, group: &GroupName, last: u32) -> Result<(), Failure> {
        let mut query = path_of(group).segment("dead").query();
        query.add("last", &last.to_string());
        self.node.print_list(&query, LETTERS)
    }

    fn again(&self, group: &GroupName, ids: &[MessageId]) -> Result<(), Failure> {
        let path = path_of(group).segment("again");
        let mut failed = 0;
        self.node.with_client(async |client| {
            for id in ids {
                let body = json!({"id": id}).to_string();
                match self.node.send(&client, Method::Post, &path, body).await {
                    Ok(answer) => answer.print_as(format_args!("sent again {id}"))?,
                    Err(err) if err.reason().is_some() => {
                        failed += 1;
                        print_stderr(format_args!("{id}: {err}"));
                    }
                    Err(err) => return Err(err.into()),
                }
            }
            Ok(())
        })?;
        match failed {
            0 => Ok(()),
            _ => Err(Failure::new(format!(
                "{failed} of {} dead letters were not sent again",
                ids.len()
            ))),
        }
    }
}

fn path_of(group: &GroupName) -> Path {
    Path::new(PATH).segment(group.as_str())
}

/// Replaces a ratio by a percentage.
fn show_retention(group: &mut Value) {
    if let Some(ratio) = group["retention_used"].as_f64() {
        group["retention_used"] = format!("{:.0} %", ratio * 100.0).into();
    }
}

/// Names the nodes whose messages are not counted.
fn report_missing(group: &Value) {
    let missing = group["missing"].as_array().into_iter().flatten();
    let missing: Vec<&str> = missing.filter_map(Value::as_str).collect();
    if !missing.is_empty() {
        let (name, nodes) = (group["group"].as_str().unwrap_or_default(), missing.join(", "));
        let words = format!("{name}: without the messages of {nodes}: no answer");
        print_stderr(printable(&words));
    }
}

fn print_group(answer: &Answer) -> Result<(), Failure> {
    answer.print(|| {
        let mut group = Value::from(answer.parse::<Fields>()?);
        show_retention(&mut group);
        report_missing(&group);
        print_fields(&group, SHOWN)
    })
}

/// The failure of a command that needs a group. If the group does not exist, a hint shows how to create it.
pub(super) fn unknown_group(err: CallError, group: &GroupName, command: &str) -> Failure {
    if err.reason() != Some("unknown_group") {
        return err.into();
    }
    let hint = format!("Name what it is to work on, to create it: `bellwether {command} {group} events 'orders:*'`.");
    Failure::new(format!("there is no work group `{group}`")).hint(hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tests::parsed;

    #[test]
    fn only_the_given_settings_are_changed() {
        let fields = |line: &str| match parsed::<Groups>(&format!("set mail {line}")).action {
            Some(Action::Set(set)) => Value::from(set.fields().unwrap()),
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(fields(""), json!({}));
        assert_eq!(
            fields("events orders:* events bills --begin earliest --ack-wait 1m --max-deliveries 0"),
            json!({
                "instance": "events", "patterns": ["orders:*", "bills"], "begin": "earliest", "ack_wait_ms": 60_000,
                "later_ack_waits_ms": [], "max_deliveries": 0,
            })
        );
        assert_eq!(
            fields("--retry-delays 1s,1.5m --order-by header:customer"),
            json!({"retry_delays_ms": [1_000, 90_000], "order_by": "header:customer"})
        );
        assert_eq!(
            fields("--retry-delays none --order-by none --max-unacknowledged 5 --ack-wait 1s,5s --pause none"),
            json!({
                "retry_delays_ms": [], "order_by": null, "max_unacknowledged": 5, "ack_wait_ms": 1_000,
                "later_ack_waits_ms": [5_000], "paused_until": null,
            })
        );
    }

    #[test]
    fn pauses_are_separated_by_commas() {
        assert_eq!(delays("1s, 1m 30s;5m"), Ok(json!([1_000, 90_000, 300_000])));
        let err = delays("1s 10s 5m").unwrap_err();
        assert!(err.ends_with("separate pauses by commas, as in `1s,10s,5m`"), "{err}");
    }
}
