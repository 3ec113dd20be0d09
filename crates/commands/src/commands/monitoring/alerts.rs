//! `bellwether alerts` and `bellwether ack`: list the alerts of the whole mesh, and acknowledge one on every node.

use std::collections::BTreeMap;

use bellwether::alerts::MAX_ALERT_ID_BYTES;
use bellwether_client::Path;
use bellwether_message::{DEFAULT_EVENT, Instance, SubscriptionScope, Timestamp};
use bellwether_problems::words::shortened;
use clap::Args;
use serde_json::{Value, json};

use crate::arguments::values::{bounded, not_empty};
use crate::ask::{Answer, Method, NodeOptions, print_table};
use crate::commands::messaging::subscribe::filter::{AlertsAbout, Filter};
use crate::commands::messaging::subscribe::{Subscribe, name_strangers};
use crate::commands::messaging::tail::all_topics;
use crate::failure::{Failure, print_stderr};
use crate::output::{self, Format, Paint, printable};
use crate::past::{End, Period, local};
use crate::table::{self, Columns};
use crate::theme::PrintOptions;

/// The title is last, since it is the longest.
const COLUMNS: Columns =
    Columns("ALERT=alert_id SEVERITY STATE LEVEL=level=level COUNT NODE RAISED=raised_at ACKNOWLEDGED_BY KEY TITLE");
/// The columns on a terminal, whose reader wants to know first when, how severe and what.
const FOR_PEOPLE: Columns = Columns("RAISED=raised_at SEVERITY TITLE ALERT=alert_id HOST=node");
/// The columns on a terminal if not all alerts are open.
const WITH_STATE: Columns = Columns("RAISED=raised_at SEVERITY TITLE ALERT=alert_id HOST=node STATE");
const DETAILS: Columns = Columns(
    "TITLE RAISED=raised_at SEVERITY ALERT=alert_id HOST=node CONTEXT STATE COUNT ACKNOWLEDGED_BY LEVEL=level=level KEY",
);
/// Event tags of the messages about alerts. On a topic that names a severity, an alert needs no tag.
const EVENTS: [&str; 6] = [
    DEFAULT_EVENT,
    "system_alert",
    "critical_alert",
    "alert_acknowledged",
    "alert_escalated",
    "notification_status",
];
/// Longest name of an acknowledger, in bytes. Nodes cut off the rest.
const MAX_ACKNOWLEDGER_BYTES: usize = 512;
/// Name of the acknowledger if neither `--by` nor `$USER` gives a usable one.
const DEFAULT_ACKNOWLEDGER: &str = "cli";

/// List the open alerts of the whole mesh
#[derive(Debug, Args)]
pub(crate) struct Alerts {
    /// Include acknowledged alerts, and those that were cleared in the last hour
    #[arg(long)]
    all: bool,
    /// Show each alert as a block of lines, with its context, state, count, level and key
    #[arg(long)]
    details: bool,
    /// Only alerts about this host; repeatable
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<String>,
    #[command(flatten)]
    period: Period,
    #[command(flatten)]
    node: NodeOptions,
}

impl Alerts {
    pub(crate) fn run(self) -> Result<(), Failure> {
        if !self.hosts.is_empty() {
            self.node.with_client(async |client| {
                name_strangers(&client, &self.hosts).await;
                Ok(())
            })?;
        }
        if self.period.since.is_some() || self.period.until.is_some() {
            return self.history()?.run();
        }
        let alerts = self.ask(self.all.then_some("all"))?;
        alerts.print(|| {
            let mut rows: Vec<Value> = alerts.parse()?;
            rows.iter_mut().for_each(mark_silenced);
            rows.iter_mut().for_each(|row| mark_told(row, Timestamp::now()));
            if !self.all {
                self.note_acknowledged()?;
            }
            if !self.details && !rows.is_empty() && output::columns().is_some() {
                print_stderr("note: `--details` also shows the context of each alert");
            }
            print_alerts(rows, if self.all { WITH_STATE } else { FOR_PEOPLE }, self.details)
        })
    }

    fn ask(&self, state: Option<&str>) -> Result<Answer, Failure> {
        let mut query = Path::new("/v1/alerts").query();
        query.add_given("state", state);
        query.add_given(
            "hosts",
            (!self.hosts.is_empty()).then(|| self.hosts.join(",")).as_deref(),
        );
        self.node.ask(Method::Get, &query, "")
    }

    /// An empty list must not look as if all were well.
    fn note_acknowledged(&self) -> Result<(), Failure> {
        let acknowledged = self.ask(Some("acknowledged"))?;
        let count = acknowledged.parse::<Vec<Value>>()?.len();
        if count > 0 {
            print_stderr(format_args!(
                "note: acknowledged alerts that are not over: {count}. `--all` lists them"
            ));
        }
        Ok(())
    }

    /// Prints the messages about alerts of a period: the list lacks alerts that have been over for an hour.
    fn history(self) -> Result<Subscribe, Failure> {
        let (node, output) = self.node.into_parts();
        Ok(Subscribe {
            skips_closed_instances: false,
            node,
            patterns: vec![(Instance::Alerts, all_topics())],
            from: self.period.beginning(None)?,
            until: Some(self.period.until.unwrap_or(End::Now)),
            severity: None,
            scope: SubscriptionScope::Mesh,
            filter: Filter {
                events: EVENTS.map(str::to_owned).into(),
                alerts_about: (!self.hosts.is_empty()).then(|| AlertsAbout::new(self.hosts)),
                ..Filter::default()
            },
            terse: false,
            count: None,
            reconnect: false,
            print: PrintOptions::of_alerts(output, self.details),
        })
    }
}

/// Acknowledge an alert on every node
#[derive(Debug, Args)]
pub(crate) struct Acknowledge {
    /// ID or key of the alert, as `bellwether alerts --details` shows them
    #[arg(value_parser = alert_id)]
    alert_id: String,
    /// Name of the person or program that acknowledges the alert [default: $USER, else `cli`]
    #[arg(long, value_name = "NAME", value_parser = acknowledger)]
    by: Option<String>,
    /// Remark to record with the acknowledgement
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// How the problem was resolved. Ends the alert, which opens again if a node still observes the problem
    #[arg(long, value_name = "TEXT")]
    resolution: Option<String>,
    #[command(flatten)]
    node: NodeOptions,
}

impl Acknowledge {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let path = Path::new("/v1/alerts").segment(&self.alert_id).segment("acknowledge");
        let by = self.by(std::env::var("USER").ok());
        let body = json!({"by": by, "note": self.note, "resolution": self.resolution}).to_string();
        let answer = self.node.ask(Method::Post, &path, body)?;
        // The field is present only if the node does not know the alert.
        if answer.parse::<Value>()?["known"] == false {
            let alert = printable(&self.alert_id);
            if self.node.format() == Format::Json {
                answer.print(|| Ok(()))?;
            }
            let failure = Failure::new(format!("this node knows no alert with the id or key `{alert}`"));
            return Err(failure.hint("`bellwether alerts --all` lists the alerts that it knows."));
        }
        answer.print(|| {
            let row: Value = answer.parse()?;
            print_alerts(vec![row.clone()], WITH_STATE, false)?;
            if let Some(hint) = row["hint"].as_str() {
                print_stderr(format_args!("note: {}", printable(hint)));
            }
            Ok(())
        })
    }

    /// The name of the acknowledger. `user` is the value of `$USER`.
    fn by(&self, user: Option<String>) -> String {
        let user = || user.and_then(|user| acknowledger(&user).ok());
        let by = self.by.clone().or_else(user);
        by.unwrap_or_else(|| DEFAULT_ACKNOWLEDGER.to_owned())
    }
}

/// Prints a table, which has the columns `for_people` on a terminal; or all details.
fn print_alerts(mut rows: Vec<Value>, for_people: Columns, has_details: bool) -> Result<(), Failure> {
    let (paint, width) = (Paint::for_stdout(), output::columns());
    for row in &mut rows {
        // Scripts split a line at spaces, and a terminal breaks it there.
        show_all_nodes(row, if width.is_some() { ", " } else { "," });
        if width.is_some() {
            show_local_time(row, Timestamp::now());
        }
    }
    match width {
        _ if has_details => output::write(table::render_blocks(DETAILS, &rows, paint, width)),
        Some(width) => output::write(table::render_unsplit(for_people, &rows, paint, width)),
        None => print_table(COLUMNS, &rows),
    }
}

/// Replaces the time of an alert by that on local clocks.
fn show_local_time(row: &mut Value, now: Timestamp) {
    let Some(raised_at) = row.get_mut("raised_at") else {
        return;
    };
    if let Some(Ok(time)) = raised_at.as_str().map(str::parse::<Timestamp>) {
        *raised_at = local_time(time, now).into();
    }
}

/// The time of day or, if it was not today, date and time.
fn local_time(time: Timestamp, now: Timestamp) -> String {
    let time = local(time);
    let format = match time.date() == local(now).date() {
        true => "%H:%M:%S",
        false => "%Y-%m-%d %H:%M",
    };
    time.strftime(format).to_string()
}

/// Replaces the node of an alert by all nodes that still have the problem.
fn show_all_nodes(row: &mut Value, separator: &str) {
    let nodes = row["nodes"].as_array().into_iter().flatten();
    let unrecovered = nodes.filter(|node| node["recovered"] == false);
    let names: Vec<&str> = unrecovered.filter_map(|node| node["node"].as_str()).collect();
    if names.len() > 1 {
        row["node"] = names.join(separator).into();
    }
}

/// Adds the silences of an alert to its title, so that the columns stay the same for scripts.
fn mark_silenced(row: &mut Value) {
    let mut hosts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (host, id) in row["silenced"].as_object().into_iter().flatten() {
        hosts.entry(id.as_str().unwrap_or_default()).or_default().push(host);
    }
    let marks = String::from_iter(
        hosts
            .iter()
            .map(|(id, hosts)| format!(" (silenced on {} by {id})", shortened(hosts, ", "))),
    );
    if let Some(Value::String(title)) = row.get_mut("title") {
        title.push_str(&marks);
    }
}

/// Adds to the title of an alert what each on-call service was last told, and when.
fn mark_told(row: &mut Value, now: Timestamp) {
    let mut last = BTreeMap::new();
    for notification in row["notifications"].as_array().into_iter().flatten() {
        let [recipient, notice, status, time] = ["recipient", "notice", "status", "timestamp"]
            .map(|field| notification[field].as_str().unwrap_or_default());
        let time = time.parse().map(|time| local_time(time, now)).unwrap_or_default();
        // A silence for one host must not hide that somebody was called for another host.
        if status != "silenced" || !last.contains_key(recipient) {
            last.insert(recipient, format!(" ({recipient}: {notice} {status} at {time})"));
        }
    }
    let marks = String::from_iter(last.into_values());
    if let Some(Value::String(title)) = row.get_mut("title") {
        title.push_str(&marks);
    }
}

fn alert_id(text: &str) -> Result<String, String> {
    not_empty(text, "`bellwether alerts` shows the ids")?;
    bounded(text, MAX_ALERT_ID_BYTES)
}

fn acknowledger(text: &str) -> Result<String, String> {
    not_empty(text.trim(), "give your name")?;
    bounded(text, MAX_ACKNOWLEDGER_BYTES)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bellwether_client::Beginning;

    use super::*;
    use crate::arguments::tests::parsed;

    #[test]
    fn a_period_of_alerts_ends_at_the_present() {
        let alerts: Alerts = parsed("--since 8h");
        let history = alerts.history().unwrap();
        assert!(matches!(history.from, Some(Beginning::Time(_))));
        assert_eq!(history.until, Some(End::Now));
    }

    #[test]
    fn an_alert_of_today_has_the_time_of_day_and_an_older_one_the_date() {
        let raised_at = Timestamp::from_millis(1_795_258_674_123);
        for (now, columns) in [(raised_at, 8), (raised_at.after(Duration::from_secs(172_800)), 16)] {
            let mut row = json!({"alert_id": "7", "raised_at": raised_at});
            show_local_time(&mut row, now);
            assert_eq!(row["raised_at"].as_str().map(str::len), Some(columns), "{row}");
        }
        let mut row = json!({"alert_id": "7"});
        show_local_time(&mut row, raised_at);
        assert_eq!(row, json!({"alert_id": "7"}));
    }

    #[test]
    fn the_acknowledger_is_the_user_of_the_program_by_default() {
        for (line, user, by) in [
            ("7 --by ops", Some("eve"), "ops"),
            ("7", Some("eve"), "eve"),
            ("7", None, "cli"),
            ("7", Some(""), "cli"),
            ("7", Some("a\u{1b}[2J"), "cli"),
        ] {
            let acknowledge: Acknowledge = parsed(line);
            assert_eq!(acknowledge.by(user.map(str::to_owned)), by, "{line} {user:?}");
        }
    }
}
