//! `bellwether logs`: searches the logs of all hosts, by a subscription whose filters the nodes apply.

mod around;
mod line;
mod missing;
mod order;
mod search;
mod sorted;

use bellwether::ReplayFrom;
use bellwether::catalogue::severity;
use bellwether::subscriptions::Query;
use bellwether_client::{Client, Path};
use bellwether_message::views::HostList;
use bellwether_message::{NodeId, Severity, Timestamp};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use self::missing::Missing;
use self::search::Search;
use crate::arguments;
use crate::connect::ConnectOptions;
use crate::failure::{Failure, print_stderr};
use crate::output::{OutputOptions, printable};
use crate::past::{End, Period};
use crate::runtime::block_on;
use crate::service_list::TagOptions;

/// Lines with which `--follow` begins by default, as in journalctl.
const LINES_BEFORE_FOLLOWING: u32 = 10;

/// Search the logs of all hosts, living or dead
#[derive(Debug, Args)]
#[command(mut_arg("since", |since| since.short('S')), mut_arg("until", |until| until.short('U')))]
pub(crate) struct Logs {
    /// Only lines of this host; repeatable, or with commas
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<NodeId>,
    #[command(flatten)]
    tags: TagOptions,
    /// Only lines of this service, program, container or systemd unit, such as `shop-*`; repeatable, or with commas
    #[arg(
        long = "service",
        short = 'u',
        alias = "unit",
        short_alias = 't',
        value_name = "NAME",
        value_delimiter = ','
    )]
    services: Vec<String>,
    /// Only lines of this severity or a higher one: info, warning, error, critical, or a level of syslog
    #[arg(long, short = 'p', alias = "priority", value_parser = level)]
    severity: Option<Severity>,
    /// Only lines with this text, which is no regular expression; case-sensitive if it contains a capital letter
    #[arg(long, short, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    grep: Option<String>,
    /// Only lines in which this regular expression matches; without a value, --grep has the expression
    #[arg(long, short = 'E', value_name = "REGEX", value_parser = regex)]
    regex: Option<Option<String>>,
    /// Also show N lines of the same host and program before and after each match, up to 1000
    #[arg(long, short = 'C', value_name = "N", value_parser = clap::value_parser!(u16).range(..=1_000))]
    around: Option<u16>,
    #[command(flatten)]
    period: Period,
    /// Show, select and sort by the time at which a node got a line, not by the time in the line
    #[arg(long)]
    arrival: bool,
    /// Only the last N lines that match, up to 65536 [default: all; 10 with --follow and without --since]
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u32).range(..=i64::from(ReplayFrom::MAX_LAST)))]
    lines: Option<u32>,
    /// Go on with new lines; all are printed in the order of their arrival
    #[arg(long, short, conflicts_with = "until")]
    follow: bool,
    #[command(flatten)]
    output: OutputOptions,
    #[command(flatten)]
    node: ConnectOptions,
}

impl Logs {
    pub(crate) fn run(mut self) -> Result<(), Failure> {
        self.period.check()?;
        let query = self.query()?;
        if self.lines == Some(0) && !self.follow {
            return Ok(());
        }
        block_on(async {
            let (client, mut missing) = (self.node.connect().await?, Missing::default());
            self.select_tagged_hosts(&client, &mut missing).await?;
            Search::new(&self, &client, &query).run(missing).await
        })
    }

    /// The conditions for lines, but for their hosts.
    fn query(&self) -> Result<Query, Failure> {
        let grep = self.grep.clone().unwrap_or_default();
        let (text, regex) = match &self.regex {
            None => (grep, String::new()),
            Some(Some(regex)) => (grep, regex.clone()),
            Some(None) => (
                String::new(),
                regex(&grep).map_err(|words| arguments::error(format!("`-E`: {words}")))?,
            ),
        };
        let since = self.period.since.filter(|_| self.lines != Some(0));
        let only_follows = self.follow && since.is_none();
        // The lowest level means all lines, also those without a level.
        let severity = self.severity.filter(|least| *least > Severity::Info);
        Ok(Query {
            services: self.services.clone(),
            severity: severity.map(Severity::name).unwrap_or_default().to_owned(),
            text,
            regex,
            since: since.map(Timestamp::as_millis),
            until: match self.period.until {
                Some(End::Before(end)) => Some(end.as_millis()),
                Some(End::Now) | None => None,
            },
            last: self
                .lines
                .or(only_follows.then_some(LINES_BEFORE_FOLLOWING))
                .filter(|lines| *lines > 0),
            by_own_time: !self.arrival && !only_follows,
            ..Query::default()
        })
    }

    async fn select_tagged_hosts(&mut self, client: &Client, missing: &mut Missing) -> Result<(), Failure> {
        let Some(tags) = self.tags.parameter() else {
            return Ok(());
        };
        let mut query = Path::new("/v1/hosts").query();
        query.add("tags", &tags);
        let tagged: HostList = client.get(&query).await?;
        let is_named = |host: &NodeId| self.hosts.is_empty() || self.hosts.contains(host);
        if !tagged.missing.is_empty() {
            let known = client.hosts().await?.hosts;
            missing.on_unknown_tags(
                tagged
                    .missing
                    .iter()
                    .filter(|host| is_named(host) && !known.contains_key(*host)),
            );
        }
        let among = if self.hosts.is_empty() { "" } else { " of --host" };
        self.hosts = tagged.hosts.into_keys().filter(is_named).collect();
        if self.hosts.is_empty() {
            missing
                .take_lines(|time| time.to_string())
                .into_iter()
                .for_each(print_stderr);
            let failure = Failure::new(format!("none of the hosts{among} has the tag {}", printable(&tags)));
            return Err(failure.hint("`bellwether members` shows the tags of all hosts."));
        }
        Ok(())
    }
}

fn regex(text: &str) -> Result<String, String> {
    Query::check_regex(text).map(|()| text.to_owned())
}

fn level(text: &str) -> Result<Severity, String> {
    severity::read(text)
        .ok_or_else(|| "write info, warning, error or critical, or a level of syslog, such as `err` or 3".to_owned())
}
