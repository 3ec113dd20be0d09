//! `bellwether logs`: searches the logs of all hosts, by a subscription whose filters the nodes apply.

mod line;
mod missing;

use bellwether::ReplayFrom;
use bellwether::catalogue::severity;
use bellwether_client::{Beginning, Client, Delivery, Item, Path, Subscribe, SubscribeError, Subscription};
use bellwether_message::views::HostList;
use bellwether_message::views::roster::ListedLife;
use bellwether_message::{Instance, NodeId, Severity};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use self::line::Lines;
use self::missing::Missing;
use crate::commands::subscribe::notice::notice_of;
use crate::commands::subscribe::{next_item, print_loss};
use crate::commands::tail::all_topics;
use crate::connect::ConnectOptions;
use crate::failure::{Failure, NOT_JOINED, print_stderr, print_warnings};
use crate::output::{Format, Output, OutputOptions, printable};
use crate::past::{End, Period};
use crate::runtime::block_on;
use crate::service_list::TagOptions;

/// Lines with which `--follow` begins by default, as in journalctl.
const LINES_BEFORE_FOLLOWING: u32 = 10;

/// Search the logs of all hosts, living or dead
#[derive(Debug, Args)]
#[command(mut_arg("since", |since| since.short('S')), mut_arg("until", |until| until.short('U')))]
pub(crate) struct Logs {
    /// Only lines of this host; repeatable
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<NodeId>,
    #[command(flatten)]
    tags: TagOptions,
    /// Only lines of this service, program or systemd unit; repeatable
    #[arg(
        long = "service",
        short = 'u',
        alias = "unit",
        short_alias = 't',
        value_name = "NAME"
    )]
    services: Vec<String>,
    /// Only lines of this severity or a higher one: info, warning, error, critical, or a level of syslog
    #[arg(long, short = 'p', alias = "priority", value_parser = level)]
    severity: Option<Severity>,
    /// Only lines with this text, which is no regular expression; case-sensitive if it contains a capital letter
    #[arg(long, short, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    grep: Option<String>,
    #[command(flatten)]
    period: Period,
    /// Only the last N lines that match, up to 65536 [default: all; 10 with --follow and without --since]
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u32).range(..=i64::from(ReplayFrom::MAX_LAST)))]
    lines: Option<u32>,
    /// Go on with new lines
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
        if self.lines == Some(0) && !self.follow {
            return Ok(());
        }
        block_on(async {
            let (client, mut missing) = (self.node.connect().await?, Missing::default());
            self.select_tagged_hosts(&client, &mut missing).await?;
            let mut subscription = self.request(&client).open().await.map_err(open_failure)?;
            self.print(&client, &mut subscription, missing).await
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
            missing.take_lines().into_iter().for_each(print_stderr);
            let failure = Failure::new(format!("none of the hosts{among} has the tag {}", printable(&tags)));
            return Err(failure.hint("`bellwether members` shows the tags of all hosts."));
        }
        Ok(())
    }

    /// Empty if the client may not list the members.
    async fn hosts_that_are_no_members(&self, client: &Client) -> Vec<&NodeId> {
        if !self.hosts.is_empty()
            && let Ok(lives) = client.get::<Vec<ListedLife>>("/v1/lives").await
        {
            let is_member = |host: &NodeId| lives.iter().any(|life| life.node == *host);
            return self.hosts.iter().filter(|host| !is_member(host)).collect();
        }
        Vec::new()
    }

    fn request(&self, client: &Client) -> Subscribe {
        let Period { since, until } = self.period;
        let lines = self
            .lines
            .or((self.follow && since.is_none()).then_some(LINES_BEFORE_FOLLOWING));
        let mut request = client
            .subscribe([(Instance::Logging, all_topics())])
            .parameter("records", [true])
            .parameter("host", &self.hosts)
            .parameter("service", &self.services)
            // The lowest level means all lines, also those without a level.
            .parameter("severity", self.severity.filter(|least| *least > Severity::Info))
            .parameter("text", &self.grep)
            .parameter("last", lines.filter(|lines| *lines > 0));
        if let Some(since) = since.filter(|_| lines != Some(0)) {
            request = request.from(Beginning::Time(since));
        }
        match until {
            _ if self.follow => request,
            Some(End::Before(end)) => request.parameter("until", [end]).without_reconnect(),
            Some(End::Now) | None => request.parameter("until", ["now"]).without_reconnect(),
        }
    }

    /// Prints the lines on stdout. What is missing goes to stderr: together after the retained lines, and at once from
    /// then on.
    async fn print(
        &self,
        client: &Client,
        subscription: &mut Subscription,
        mut missing: Missing,
    ) -> Result<(), Failure> {
        let (mut output, mut lines) = (Output::stdout(), Lines::for_stdout());
        let (mut is_live, mut is_empty) = (self.lines == Some(0), true);
        while let Some(item) = next_item(subscription, &mut output).await? {
            if let Item::Lost(loss) = &item {
                print_loss(loss, subscription.node());
            }
            let Item::Json(json) = item else { continue };
            let Some(notice) = notice_of(&json) else {
                is_empty = false;
                match self.output.format {
                    Format::Json => output.line(json)?,
                    Format::Text => output.line(lines.render(&json).map_err(anyhow::Error::from)?)?,
                }
                continue;
            };
            if matches!(&notice, Delivery::Subscribed(report) if !report.joined && !is_live) {
                print_warnings([NOT_JOINED.to_owned()]);
            }
            let ends_replay = !is_live && matches!(notice, Delivery::Live(_));
            is_live |= ends_replay;
            if ends_replay && is_empty {
                missing.on_no_members(self.hosts_that_are_no_members(client).await);
            }
            missing.on_notice(&notice, |host| {
                is_live && (self.hosts.is_empty() || self.hosts.contains(host))
            });
            if is_live {
                output.flush()?;
                missing.take_lines().into_iter().for_each(print_stderr);
                if !self.follow {
                    break;
                }
            }
        }
        if is_empty {
            print_stderr("-- no lines were found");
        }
        match missing.may_be_elsewhere() {
            true => Err(Failure::Reported { code: 1 }),
            false => Ok(()),
        }
    }
}

fn open_failure(err: SubscribeError) -> Failure {
    match err {
        SubscribeError::Call { source } if source.to_string().contains("unknown parameter") => Failure::new(
            "this node is of a release that cannot search logs",
        )
        .hint(
            "Ask a newer node with --node, which also finds the lines of this one, or use `bellwether tail logging`.",
        ),
        err => err.into(),
    }
}

fn level(text: &str) -> Result<Severity, String> {
    severity::read(text)
        .ok_or_else(|| "write info, warning, error or critical, or a level of syslog, such as `err` or 3".to_owned())
}
