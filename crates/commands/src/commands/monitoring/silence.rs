//! `bellwether silence`: keeps some alerts from on-call services for a time.

use std::time::Duration;

use bellwether_client::{NewSilence, Selector, SilenceChange};
use bellwether_message::Timestamp;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde_json::json;

use crate::ask::{Method, NodeOptions, print_table};
use crate::failure::{Failure, print_stderr, print_warnings};
use crate::output::{self, Format, printable};
use crate::past::{coming, local};
use crate::table::Columns;
use crate::{arguments, duration};

const COLUMNS: Columns = Columns("SILENCE=id STATE FROM=starts_at UNTIL=ends_at BY=created_by SELECTS=select REASON");

/// Keep some alerts from on-call services for a time
#[derive(Debug, Args)]
pub(crate) struct Silence {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the silences that hold or begin later; the default command
    List {
        /// Include those that have ended within five days
        #[arg(long)]
        all: bool,
    },
    /// Make a silence on all nodes, and print its ID
    Add(Box<Add>),
    /// End a silence; what still fails is sent to on-call services
    End {
        /// ID of the silence
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        id: String,
    },
}

#[derive(Debug, Args)]
struct Add {
    #[command(flatten)]
    select: Select,
    /// How long it lasts, such as `30m`; up to 30 days
    #[arg(long = "for", value_name = "DURATION", value_parser = duration::parse)]
    duration: Duration,
    /// When it begins: `22:00`, `2027-01-09 22:00`, or after a time such as `2h` [default: now]
    #[arg(long, value_name = "TIME", value_parser = beginning)]
    from: Option<String>,
    /// Why, for others who see the silence
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    reason: String,
    /// Also take the selected hosts, or their selected services, out of their balancers; needs `--host` or `--tag`
    #[arg(long, conflicts_with = "keys")]
    maintenance: bool,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct Select {
    /// Only alerts of this service; repeatable
    #[arg(long = "service", value_name = "NAME", value_delimiter = ',')]
    services: Vec<String>,
    /// Only alerts on this host; repeatable
    #[arg(long = "host", value_name = "NAME", value_delimiter = ',')]
    hosts: Vec<String>,
    /// Only alerts on hosts with this tag; repeatable
    #[arg(long = "tag", value_name = "NAME=VALUE", value_delimiter = ',')]
    tags: Vec<String>,
    /// Only alerts with this key, or this beginning up to a colon; repeatable
    #[arg(long = "key", value_name = "KEY")]
    keys: Vec<String>,
}

impl Silence {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let node = &self.node;
        match self.action {
            None | Some(Action::List { all: false }) => list(node, "/v1/silences"),
            Some(Action::List { all: true }) => list(node, "/v1/silences?all"),
            Some(Action::Add(add)) => add.run(node),
            Some(Action::End { id }) => node.with_client(async |client| {
                let change = client.end_silence(&id).await?;
                print_change(node, &change, &format!("ended {id}"))
            }),
        }
    }
}

impl Add {
    fn run(self, node: &NodeOptions) -> Result<(), Failure> {
        let mut select = Selector::default();
        (select.services, select.hosts) = (self.select.services, self.select.hosts);
        (select.tags, select.keys) = (self.select.tags, self.select.keys);
        select.check().map_err(arguments::error)?;
        let mut new = NewSilence::new(select, self.duration, self.reason);
        new.maintenance = self.maintenance;
        new.starts_at = self
            .from
            .map(|text| coming(&text, self.duration))
            .transpose()
            .map_err(arguments::error)?;
        node.with_client(async |client| {
            let change = client.add_silence(&new).await?;
            let silence = &change.silence;
            if node.format() == Format::Text {
                let (from, until) = (shown(silence.starts_at), shown(silence.ends_at));
                print_stderr(printable(&format!(
                    "silenced from {from} until {until}: {}",
                    selects(silence)
                )));
            }
            // Only the id is on standard output, for scripts.
            print_change(node, &change, &silence.id)
        })
    }
}

/// Only checks the form: the day that a time means depends on `--for`.
fn beginning(text: &str) -> Result<String, String> {
    coming(text, Duration::ZERO).map(|_| text.to_owned())
}

fn list(node: &NodeOptions, path: &str) -> Result<(), Failure> {
    let answer = node.ask(Method::Get, path, "")?;
    answer.print(|| {
        let rows = answer
            .parse::<Vec<bellwether_client::Silence>>()?
            .into_iter()
            .map(|silence| {
                let mut row = json!(silence);
                row["select"] = selects(&silence).into();
                if output::columns().is_some() {
                    row["starts_at"] = shown(silence.starts_at).into();
                    row["ends_at"] = shown(silence.ends_at).into();
                }
                row
            });
        print_table(COLUMNS, &Vec::from_iter(rows))
    })
}

fn selects(silence: &bellwether_client::Silence) -> String {
    let maintenance = if silence.maintenance { " (maintenance)" } else { "" };
    format!("{}{maintenance}", silence.select)
}

fn print_change(node: &NodeOptions, change: &SilenceChange, text: &str) -> Result<(), Failure> {
    print_warnings(change.warnings.clone());
    node.format().print(change, &printable(text))
}

/// A time on the clocks of this host.
fn shown(time: Timestamp) -> String {
    local(time).strftime("%Y-%m-%d %H:%M:%S").to_string()
}
