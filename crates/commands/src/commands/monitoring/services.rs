//! `bellwether services`: the health of the services on all hosts.

mod backends;

use std::time::Duration;

use bellwether_client::{Client, Path, Query, Service, ServiceHost, ServiceList, ServiceStatus};
use bellwether_message::views::CheckRun;
use bellwether_message::views::roster::span;
use bellwether_message::{NodeId, Timestamp};
use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::arguments::values::not_empty;
use crate::ask::{Answer, Method, NodeOptions, print_table};
use crate::commands::messaging::subscribe::notice::unsearched_zones;
use crate::failure::{Failure, NOT_JOINED, print_stderr, print_warnings};
use crate::output::{self, Format, listed, printable};
use crate::runtime::StopSignals;
use crate::service_list::{TagOptions, failures, tags_text, worst_hosts};
use crate::table::Columns;

const SERVICES: Columns = Columns("SERVICE STATUS HOSTS WHERE");
const HOSTS: Columns = Columns("SERVICE NODE STATUS SINCE LAST_REPORT TAGS DETAILS");
const RUNS: Columns = Columns("CHECK STATUS DURATION_MS OUTPUT");
/// Longest wait for the results of checks: a run that is under way, and the next run, may each take an hour.
const RUNS_WITHIN: Duration = Duration::from_mins(121);
const WITHHELD: &str = "some services are not shown, since this client may not see them; select others by name";
/// Pause between two requests of `--watch`.
const WATCH_PAUSE: Duration = Duration::from_secs(1);

/// Show the health of the services on all hosts
#[derive(Debug, Args)]
pub(crate) struct Services {
    /// Services to show, with a row for each host [default: all, with a row for each service]
    #[arg(value_name = "NAME", value_parser = name)]
    names: Vec<String>,
    #[command(flatten)]
    tags: TagOptions,
    /// Print the list again whenever a status changes
    #[arg(long)]
    watch: bool,
    /// List where the services with a port can be reached, and which hosts a balancer should use
    #[arg(long, conflicts_with_all = ["forget", "run_checks"])]
    backends: bool,
    /// Run this shell command at the start and after changes, with the list of `--backends` as JSON on standard input. Runs never
    /// overlap, and a failed run is repeated
    #[arg(long, value_name = "COMMAND", requires = "watch")]
    command: Option<String>,
    /// Remove the named services until they report again, which ends their alerts
    #[arg(long, requires = "names", conflicts_with_all = ["watch", "tags"])]
    forget: bool,
    /// Only on this host; repeatable
    #[arg(long = "host", visible_alias = "on", value_name = "HOST")]
    hosts: Vec<String>,
    /// Have the node run its configured checks once, or the named checks, and print their results
    #[arg(long, conflicts_with_all = ["watch", "tags", "hosts", "forget"])]
    run_checks: bool,
    #[command(flatten)]
    node: NodeOptions,
}

#[derive(Deserialize)]
struct Forgotten {
    forgotten: Vec<String>,
    missing: Vec<NodeId>,
}

impl Services {
    pub(crate) fn run(self) -> Result<(), Failure> {
        if self.run_checks {
            return self.run_checks();
        }
        self.node.with_lasting_client(self.watch, async |client| {
            if self.forget {
                return self.forget(&client).await;
            }
            let wants_backends = self.backends || self.command.is_some();
            if self.watch {
                let mut signals = StopSignals::new()?;
                return tokio::select! {
                    failed = self.watch(&client), if !wants_backends => failed,
                    failed = self.watch_backends(&client), if wants_backends => failed,
                    _ = signals.next() => Ok(()),
                };
            }
            if wants_backends {
                return self.list_backends(&client).await;
            }
            let answer = self.node.send(&client, Method::Get, &self.path(), "").await?;
            let list: ServiceList = answer.parse()?;
            self.print(&answer, &list)?;
            self.verdict(&list)
        })
    }

    fn run_checks(&self) -> Result<(), Failure> {
        let mut query = Path::new("/v1/checks/run").query();
        query.add_given("names", self.names_parameter().as_deref());
        let answer = self.node.post_with_timeout(&query, RUNS_WITHIN)?;
        let runs: Vec<CheckRun> = answer.parse()?;
        if runs.is_empty() {
            return Err(Failure::new(
                "the node has no checks; put `[checks.NAME]` into its configuration, and run `bellwether reload`",
            ));
        }
        answer.print_list(RUNS)?;
        let failed = runs.iter().filter(|run| run.status != ServiceStatus::Healthy);
        fail_with(&Vec::from_iter(
            failed.map(|run| format!("{} is {}", run.check, run.status)),
        ))
    }

    fn names_parameter(&self) -> Option<String> {
        (!self.names.is_empty()).then(|| self.names.join(","))
    }

    fn hosts_parameter(&self) -> Option<String> {
        (!self.hosts.is_empty()).then(|| self.hosts.join(","))
    }

    /// A request for what the arguments select. `names` is the route's parameter for the services.
    fn selecting(&self, path: &'static str, names: &'static str) -> Query {
        let mut query = Path::new(path).query();
        query.add_given(names, self.names_parameter().as_deref());
        query.add_given("tags", self.tags.parameter().as_deref());
        query.add_given("hosts", self.hosts_parameter().as_deref());
        query
    }

    fn path(&self) -> String {
        let mut query = self.selecting("/v1/services", "names");
        let is_brief = self.names.is_empty() && self.node.format() == Format::Text;
        query.add_given("brief", is_brief.then_some("true"));
        (*query).to_owned()
    }

    fn print(&self, answer: &Answer, list: &ServiceList) -> Result<(), Failure> {
        let (services, now) = (list.services.iter(), Timestamp::now());
        answer.print(|| match self.names.is_empty() {
            true => print_table(SERVICES, &Vec::from_iter(services.map(service_row))),
            false => {
                let rows = services.flat_map(|service| service.hosts.iter().map(|host| host_row(service, host, now)));
                print_table(HOSTS, &rows.collect::<Vec<_>>())
            }
        })?;
        if list.has_withheld && self.watch {
            print_stderr(WITHHELD);
        }
        print_warnings(list.is_joining.then(|| NOT_JOINED.to_owned()));
        print_warnings(unsearched_zones(&list.unreached_zones));
        if let Some(missing) = listed(&list.missing) {
            print_stderr(format_args!("no answer from {missing}: the services there are unknown"));
        }
        Ok(())
    }

    /// Fails if a service fails on some host, a named service works on no host, hosts or tags select nothing, or the list
    /// lacks what the client may not see.
    fn verdict(&self, list: &ServiceList) -> Result<(), Failure> {
        let works = |name: &&String| {
            let mut named = list
                .services
                .iter()
                .filter(|service| Service::is_named(&service.service, name));
            named.any(|service| service.counts.healthy + service.counts.degraded > 0 || service.status.is_failing())
        };
        let unknown = self.names.iter().filter(|name| !works(name));
        let mut problems = failures(&list.services);
        let tagged = self.tags.parameter().map(|tags| format!(" with {tags}"));
        let named = self.hosts_parameter().map(|hosts| format!(" named {hosts}"));
        let with = String::from_iter(named.into_iter().chain(tagged));
        problems.extend(unknown.map(|name| format!("{name} is not known to work on any host{with}")));
        if !with.is_empty() && self.names.is_empty() && list.services.is_empty() {
            problems.push(format!("no host{with} has a service"));
        }
        problems.extend(list.has_withheld.then(|| WITHHELD.to_owned()));
        fail_with(&problems)
    }

    async fn watch(&self, client: &Client) -> Result<(), Failure> {
        let (mut shown, mut is_lost) = (None, false);
        print_stderr("watching; the list is printed again whenever a status changes");
        loop {
            match self.node.send(client, Method::Get, &self.path(), "").await {
                Err(err) if client.may_resume_after(&err) => {
                    if !std::mem::replace(&mut is_lost, true) {
                        print_stderr(format_args!("{err}; trying until it is back"));
                    }
                }
                answer => {
                    let answer = answer?;
                    let list: ServiceList = answer.parse()?;
                    let present = Some(statuses(&list));
                    if std::mem::take(&mut is_lost) || shown != present {
                        if self.node.format() == Format::Text {
                            output::print(format!(
                                "{}{}",
                                if shown.is_some() { "\n" } else { "" },
                                Timestamp::now()
                            ))?;
                        }
                        self.print(&answer, &list)?;
                        shown = present;
                    }
                }
            }
            sleep(WATCH_PAUSE).await;
        }
    }

    async fn forget(&self, client: &Client) -> Result<(), Failure> {
        let everywhere = self.hosts.is_empty().then_some(None);
        let hosts = Vec::from_iter(self.hosts.iter().map(|host| Some(host.as_str())).chain(everywhere));
        for (name, host) in self
            .names
            .iter()
            .flat_map(|name| hosts.iter().map(move |host| (name, *host)))
        {
            let mut query = Path::new("/v1/services").segment(name).query();
            query.add_given("node", host);
            let answer = self.node.send(client, Method::Delete, &query, "").await?;
            let Forgotten { forgotten, missing } = answer.parse()?;
            answer.print_as(printable(&format!("{name} is forgotten on {}", forgotten.join(", "))))?;
            if let Some(missing) = listed(&missing) {
                print_stderr(format_args!(
                    "no answer from {missing}: repeat this if the service is listed again later"
                ));
            }
        }
        Ok(())
    }
}

fn fail_with(problems: &[String]) -> Result<(), Failure> {
    match problems.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(printable(&problems.join("; ")))),
    }
}

/// The list without what changes with each report.
fn statuses(list: &ServiceList) -> ServiceList {
    let mut list = list.clone();
    for host in list.services.iter_mut().flat_map(|service| &mut service.hosts) {
        host.last_report = None;
        host.details.clear();
    }
    list
}

fn service_row(service: &Service) -> Value {
    json!({
        "service": service.service, "status": service.status, "hosts": service.counts.to_string(),
        "where": worst_hosts(service),
    })
}

fn host_row(service: &Service, host: &ServiceHost, now: Timestamp) -> Value {
    let time = |time: Option<Timestamp>| match output::columns() {
        Some(_) => time.map(|time| format!("{} ago", span(now.since(time)))),
        None => time.map(|time| time.to_string()),
    };
    let detail = |(name, value): (&String, &Value)| match (name.as_str(), value) {
        ("interval_ms", _) => None,
        ("output", Value::String(text)) => Some(text.clone()),
        (_, Value::String(text)) => Some(format!("{name}={text}")),
        (_, value) => Some(format!("{name}={value}")),
    };
    let details: Vec<String> = host.details.iter().filter_map(detail).collect();
    let is_lost = host.status == ServiceStatus::Unknown && host.last_report.is_none();
    let details = match is_lost {
        true => Some(format!("{} does not answer", host.reporting_node)),
        false => (!details.is_empty()).then(|| details.join(" ")),
    };
    json!({
        "service": service.service, "node": host.node, "status": host.status, "since": time(host.since),
        "last_report": time(host.last_report), "tags": tags_text(&host.tags), "details": details,
    })
}

fn name(text: &str) -> Result<String, String> {
    not_empty(text.trim(), "give a name that `bellwether services` lists")?;
    Ok(text.to_owned())
}
