//! Asks a node for lines, and prints them. What the node cannot do for a search is done here, by the same filter.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::time::Duration;

use anyhow::Context;
use bellwether::subscriptions::{Filter, Query};
use bellwether_client::{Beginning, Client, Delivery, Item, Subscribe, Subscription};
use bellwether_message::{Instance, Timestamp};
use tokio::time::sleep;

use super::Logs;
use super::around::Around;
use super::line::{Line, Lines};
use super::missing::Missing;
use super::order::Order;
use super::sorted::Sorted;
use crate::commands::messaging::subscribe::notice::notice_of;
use crate::commands::messaging::subscribe::{name_strangers, next_item, print_loss, strangers};
use crate::commands::messaging::tail::all_topics;
use crate::failure::{Failure, NOT_JOINED, print_stderr, print_warnings, succeed_if};
use crate::output::{Format, Output};

const HOW_TO_SHIP: &str = "-- a host has logs only if something ships them: `systemctl enable --now bellwether-journal`, or see `bellwether pub --help`";

/// How often a terminal is told that a search goes on.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

pub(super) struct Search<'a> {
    options: &'a Logs,
    client: &'a Client,
    filter: Filter,
    /// The services of which the node sends lines; all if empty.
    services: Vec<String>,
    /// Whether the node sends the lines that do not match, too.
    filters_here: bool,
    /// Whether the node sends all matches, although only the last are wanted.
    counts_here: bool,
    around: Around,
    /// With `-C`, the retained lines to print. A line before a match is selected only after later lines of other programs.
    selected: Option<Sorted>,
    /// Number of lines that were passed to `around`.
    passed: u64,
    /// Whether the first printed line is a further line of an error. `None` before it is printed.
    begins_in_error: Option<bool>,
    lines: Lines,
    output: Output,
}

/// The retained lines of one request.
struct Found {
    subscription: Subscription,
    /// The lines that are not printed yet.
    held: Sorted,
    matches: u64,
    missing: Missing,
}

impl<'a> Search<'a> {
    pub(super) fn new(options: &'a Logs, client: &'a Client, query: &Query) -> Self {
        Self {
            options,
            client,
            filter: Filter::new(query),
            services: query.services.clone(),
            filters_here: false,
            counts_here: false,
            around: Around::new(options.around.unwrap_or(0).into()),
            selected: (options.around > Some(0)).then(|| Sorted::new(true)),
            passed: 0,
            begins_in_error: None,
            lines: Lines::for_stdout(),
            output: Output::stdout(),
        }
    }

    /// Prints the lines on stdout. What is missing goes to stderr: together after the retained lines, and at once from then on.
    pub(super) async fn run(mut self, missing: Missing) -> Result<(), Failure> {
        let shows_progress = io::stderr().is_terminal() && !self.options.follow && !self.options.arrival;
        let mut found = tokio::select! {
            found = self.find(&missing) => found?,
            never = show_progress(), if shows_progress => match never {},
        };
        let last = self.filter.query().last.map_or(u64::MAX, u64::from);
        self.print_held(&mut found.held, found.matches.saturating_sub(last))?;
        self.print_selected()?;
        self.say(&mut found.missing)?;
        if found.matches >= last && self.begins_in_error == Some(true) {
            print_stderr("-- the first lines are the end of a traceback; a higher -n shows its beginning");
        }
        if found.matches == 0 {
            self.explain_no_lines().await;
        }
        if self.options.follow {
            self.follow(&mut found).await?;
        }
        succeed_if(!found.missing.may_be_elsewhere())
    }

    async fn find(&mut self, missing: &Missing) -> Result<Found, Failure> {
        let has_around = self.options.around > Some(0);
        (self.filters_here, self.counts_here) = (has_around && self.options.follow, has_around && self.options.follow);
        let mut found = self.read_retained(missing.clone()).await?;
        if found.missing.lacks_memory() && self.filter.query().last.is_some() && !self.counts_here {
            drop(found);
            self.counts_here = true;
            found = self.read_retained(missing.clone()).await?;
        }
        if has_around && !self.filters_here && found.matches > 0 {
            if let Some(programs) = programs_of(found.held).filter(|_| self.services.is_empty()) {
                self.services = programs;
            }
            (self.filters_here, self.counts_here) = (true, true);
            return self.read_retained(missing.clone()).await;
        }
        Ok(found)
    }

    async fn read_retained(&mut self, mut missing: Missing) -> Result<Found, Failure> {
        let mut subscription = self.request().open().await?;
        let sorts = !self.options.follow && !self.options.arrival;
        // Whether the lines to print are known only at the end.
        let must_hold = self.filter.query().last.is_some() || self.options.around > Some(0) && !self.filters_here;
        let (mut held, mut matches, mut has_warned) = (Sorted::new(sorts), 0, false);
        let mut order = Order::default();
        while self.options.lines != Some(0)
            && let Some(item) = self.next(&mut subscription).await?
        {
            match item {
                Next::Line(mut line) => {
                    order.place(&mut line);
                    matches += u64::from(line.is_match);
                    if !sorts && !must_hold {
                        self.print(line)?;
                    } else if let Err(err) = held.push(line) {
                        let words = format!(
                            "cannot sort the lines in {} (TMPDIR): {err}",
                            std::env::temp_dir().display()
                        );
                        if must_hold {
                            return Err(Failure::new(words).hint("Name a shorter period, or another folder."));
                        }
                        // Logs are needed most on a host whose disk is full.
                        let is_news = !std::mem::replace(&mut has_warned, true);
                        print_warnings(is_news.then(|| format!("{words}; they are sorted in parts")));
                        self.print_held(&mut held, 0)?;
                    }
                }
                Next::Notice(notice) => {
                    missing.on_retained(&notice);
                    match &*notice {
                        Delivery::Subscribed(report) => {
                            print_warnings((!report.joined).then(|| NOT_JOINED.to_owned()));
                            let hosts = &self.options.hosts;
                            // A member is named by itself if it does not answer.
                            if !report.unreached_zones.is_empty()
                                && (hosts.is_empty() || !strangers(self.client, hosts).await.is_empty())
                            {
                                missing.on_unreached_zones(&report.unreached_zones);
                            }
                        }
                        Delivery::Live(_) => break,
                        _ => {}
                    }
                }
            }
        }
        Ok(Found {
            subscription,
            held,
            matches,
            missing,
        })
    }

    async fn follow(&mut self, found: &mut Found) -> Result<(), Failure> {
        let hosts = &self.options.hosts;
        while let Some(item) = self.next(&mut found.subscription).await? {
            match item {
                Next::Line(line) => self.print(line)?,
                Next::Notice(notice) => {
                    found.missing.on_followed(&notice, Timestamp::now(), hosts);
                    self.say(&mut found.missing)?;
                }
            }
        }
        self.output.flush()
    }

    fn request(&self) -> Subscribe {
        let query = self.filter.query();
        let mut request = (self.client.subscribe([(Instance::Logging, all_topics())]))
            .parameter("records", [true])
            .parameter("gap_times", [true])
            .parameter("own_time", [query.by_own_time])
            .parameter("host", &self.options.hosts)
            .parameter("service", &self.services)
            .parameter("last", query.last.filter(|_| !self.counts_here));
        for (name, value) in [
            ("severity", &query.severity),
            ("text", &query.text),
            ("regex", &query.regex),
        ] {
            request = request.parameter(name, (!value.is_empty() && !self.filters_here).then_some(value));
        }
        let needs_all = self.counts_here && query.last.is_some();
        if let Some(since) = query.since.or(needs_all.then_some(0)) {
            request = request.from(Beginning::Time(Timestamp::from_millis(since)));
        }
        match query.until {
            _ if self.options.follow => request,
            Some(end) => request
                .parameter("until", [Timestamp::from_millis(end)])
                .without_reconnect(),
            None => request.parameter("until", ["now"]).without_reconnect(),
        }
    }

    /// The next notice, or the next line that may be printed.
    async fn next(&mut self, subscription: &mut Subscription) -> Result<Option<Next>, Failure> {
        while let Some(item) = next_item(subscription, &mut self.output).await? {
            if let Item::Lost(loss) = &item {
                print_loss(loss, subscription.node());
            }
            let Item::Json(json) = item else { continue };
            if let Some(notice) = notice_of(&json) {
                return Ok(Some(Next::Notice(Box::new(notice))));
            }
            let line = match self.filters_here {
                true => Line::filtered(&json, &self.filter, self.options),
                false => Line::of_match(&json, self.options).map(Some),
            };
            if let Some(line) = line.context("the node has sent a message that cannot be read")? {
                return Ok(Some(Next::Line(line)));
            }
        }
        Ok(None)
    }

    /// The first matches, `surplus` of them, are printed only as lines around a later match.
    fn print_held(&mut self, held: &mut Sorted, mut surplus: u64) -> Result<(), Failure> {
        for line in held.drain() {
            let mut line = line.context("cannot read the sorted lines")?;
            if line.is_match && surplus > 0 {
                (line.is_match, surplus) = (false, surplus - 1);
            }
            self.print(line)?;
        }
        Ok(())
    }

    fn print(&mut self, mut line: Line) -> Result<(), Failure> {
        self.passed += 1;
        line.place = (0, self.passed);
        for line in self.around.pass(line) {
            match self.selected.as_mut() {
                None => self.write(line)?,
                Some(selected) => {
                    if let Err(err) = selected.push(line) {
                        print_warnings([format!("cannot sort further lines around matches (TMPDIR): {err}")]);
                        self.print_selected()?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Further lines are printed as soon as they are selected.
    fn print_selected(&mut self) -> Result<(), Failure> {
        let mut lines = self
            .selected
            .take()
            .into_iter()
            .flat_map(|mut selected| selected.drain());
        lines.try_for_each(|line| self.write(line.context("cannot read the sorted lines")?))
    }

    fn write(&mut self, line: Line) -> Result<(), Failure> {
        self.begins_in_error.get_or_insert(line.continues);
        match self.options.output.format {
            Format::Json => self.output.line(line.text),
            Format::Text => self.output.line(self.lines.render(&line)),
        }
    }

    fn say(&mut self, missing: &mut Missing) -> Result<(), Failure> {
        self.output.flush()?;
        missing
            .take_lines(|time| self.lines.time(time))
            .into_iter()
            .for_each(print_stderr);
        Ok(())
    }

    async fn explain_no_lines(&self) {
        name_strangers(self.client, &self.options.hosts).await;
        if !self.options.follow {
            print_stderr("-- no lines were found");
        }
        let Query { text, regex, .. } = self.filter.query();
        if !self.options.follow && text.is_empty() && regex.is_empty() && self.filter.query().services.is_empty() {
            print_stderr(HOW_TO_SHIP);
        }
        if text.contains(['|', '*', '+', '?', '^', '$', '[', '{', '\\']) && Query::check_regex(text).is_ok() {
            print_stderr("-- -g looks for the text as it is written; for a regular expression, use -E");
        }
    }
}

enum Next {
    Line(Line),
    Notice(Box<Delivery>),
}

/// The programs of the lines, if a query can name all of them.
fn programs_of(mut lines: Sorted) -> Option<Vec<String>> {
    let mut programs = BTreeSet::new();
    for line in lines.drain() {
        programs.insert(
            line.ok()?
                .program
                .filter(|name| (1..=Query::MAX_TEXT_BYTES).contains(&name.len()))?,
        );
        if programs.len() > Query::MAX_NAMES {
            return None;
        }
    }
    Some(programs.into_iter().collect())
}

async fn show_progress() -> std::convert::Infallible {
    loop {
        sleep(PROGRESS_EVERY).await;
        print_stderr("-- still searching; --since and --host shorten a search");
    }
}
