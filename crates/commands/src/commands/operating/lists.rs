//! `bellwether members`, `instances` and `subscribers`: list the view of one node.

use bellwether_client::{Client, ClientInfo, HostList, Path};
use bellwether_message::views::Tags;
use bellwether_message::views::roster::{ListedLife, ListedMember};
use bellwether_message::{Instance, Timestamp, Topic};
use bellwether_problems::Roster;
use clap::Args;
use serde_json::{Value, json};

use crate::ask::{Method, NodeOptions, print_table};
use crate::commands::operating::member_watch;
use crate::facts;
use crate::failure::{Failure, print_stderr};
use crate::output::{self, Format, Paint, printable};
use crate::service_list::{TagOptions, tags_text, warn_of_unmatched};
use crate::table::{Columns, render_lines};

const MEMBERS: Columns = Columns("NODE EPOCH ADDRESS STATE IN OUT VERSION");
/// The columns of `members` on a terminal, whose reader wants to know first which node is unwell, and why. The last columns
/// are the first to be left out in a narrow terminal.
const MEMBERS_FOR_PEOPLE: (&str, &str) = ("NODE STATE PROBLEMS ADDRESS", "VERSION IN OUT EPOCH");
const ALL_MEMBERS_FOR_PEOPLE: (&str, &str) = ("NODE ZONE STATE ADDRESS", "VERSION IN OUT EPOCH");
/// The columns of `members --all`.
const ALL_MEMBERS: Columns = Columns("NODE ZONE EPOCH ADDRESS STATE IN OUT VERSION");
/// Further columns of `members` on a terminal, each with its field. A column is shown if any member has the field.
const IF_ANY: [(&str, &str); 6] = [
    ("TAGS", "tags"),
    ("SINCE", "since"),
    ("DOMAIN", "domain"),
    ("EPHEMERAL", "ephemeral"),
    ("CARRIES", "carries"),
    ("CARRIED_BY", "carried_by"),
];
const ZONES: Columns =
    Columns("ZONE STATE NODES UP=nodes_up RELAY REMOTE=remote_relay RTT_US=round_trip_us AWAY_MS PROBLEM");
const INSTANCES: Columns = Columns(
    "INSTANCE PUBLISHED DELIVERED FORWARDED RECEIVED DROPPED SUBSCRIPTIONS OVERFLOW BACKLOG=backlog_messages \
     BYTES=backlog_bytes STORAGE PURPOSE",
);
/// Peers announce their patterns, but not how many messages wait for their subscribers: those columns are `-` for them.
const SUBSCRIBERS: Columns = Columns("NODE INSTANCE OWN PATTERNS QUEUE=queue_messages BYTES=queue_bytes");
/// The columns of `subscribers` on a terminal, with the clients.
const SUBSCRIBERS_FOR_PEOPLE: Columns =
    Columns("NODE INSTANCE PATTERNS CLIENT QUEUE=queue_messages BYTES=queue_bytes OWN");

/// List the members of the mesh, as one node sees them
#[derive(Debug, Args)]
pub(crate) struct Members {
    /// List the members of other zones, too, instead of one row for each zone
    #[arg(long)]
    all: bool,
    /// In JSON and in a pipe, also list the members that have stopped or have long been down, as a terminal does
    #[arg(long)]
    with_absent: bool,
    /// Only this host; repeatable
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',')]
    names: Vec<String>,
    #[command(flatten)]
    tags: TagOptions,
    /// List the members of all zones, also the absent ones, and then print each change, until Ctrl-C
    #[arg(long)]
    watch: bool,
    /// Run this shell command at the start and after changes, with the whole list as JSON on standard input. Runs never
    /// overlap, and a failed run is repeated
    #[arg(long, value_name = "COMMAND", requires = "watch")]
    command: Option<String>,
    #[command(flatten)]
    node: NodeOptions,
}

impl Members {
    pub(crate) fn run(self) -> Result<(), Failure> {
        self.node.with_lasting_client(self.watch, async |client| {
            if self.watch {
                let lists = self.tags.watch_members(&client, &self.names).await?;
                return member_watch::run(
                    lists,
                    &self.tags.among(&self.names),
                    self.node.format(),
                    self.command.as_deref(),
                )
                .await;
            }
            let members = self.node.send(&client, Method::Get, "/v1/members", "").await?;
            let hosts = self.hosts(&client).await?;
            let mut rows: Vec<Value> = members.parse()?;
            let roster = facts::roster_of(&client, members.parse().unwrap_or_default()).await;
            // The present members are of use without it.
            let roster = if self.with_absent {
                roster?
            } else {
                roster.unwrap_or_default()
            };
            self.warn_of_unmatched(&rows, &roster, &hosts);
            if self.with_absent {
                add_absent(&mut rows, &roster);
            }
            add_carriers(&mut rows, &roster.lives.all);
            if self.node.format() == Format::Json {
                let is_unchanged = !self.with_absent
                    && !roster.lives.all.iter().any(|life| life.carries)
                    && self.names.is_empty()
                    && self.tags.parameter().is_none()
                    && hosts.hosts.values().all(|host| host.tags.is_empty());
                self.add_tags(&mut rows, &hosts, |tags| (!tags.is_empty()).then(|| json!(tags)));
                return if is_unchanged {
                    members.print_list(MEMBERS)
                } else {
                    output::print_json(&rows)
                };
            }
            let own = rows.iter().find(|row| row["state"] == "self");
            let zone = own
                .and_then(|own| own.get("zone"))
                .filter(|_| !self.all && self.names.is_empty())
                .cloned();
            rows.retain(|row| {
                zone.as_ref()
                    .zip(row.get("zone"))
                    .is_none_or(|(own, theirs)| own == theirs)
            });
            let is_alone = rows.len() == 1;
            let lives = &roster.lives;
            let shown: Vec<&ListedLife> = match self.all {
                true => lives.all.iter().collect(),
                false => lives.near().collect(),
            };
            if let Some(width) = output::columns() {
                add_lives(&mut rows, &shown, lives.at);
                self.add_tags(&mut rows, &hosts, |tags| tags_text(tags).map(Value::from));
                let columns = with_further_columns(
                    if self.all {
                        ALL_MEMBERS_FOR_PEOPLE
                    } else {
                        MEMBERS_FOR_PEOPLE
                    },
                    &rows,
                );
                output::write(render_lines(columns, "PROBLEMS", &rows, Paint::for_stdout(), width))?;
            } else {
                let notes = mark_parting(&mut rows, &shown, lives.at);
                self.add_tags(&mut rows, &hosts, |_| None);
                print_table(if self.all { ALL_MEMBERS } else { MEMBERS }, &rows)?;
                notes.iter().for_each(|note| print_stderr(printable(note)));
            }
            if zone.is_some() {
                output::print("")?;
                self.node
                    .send(&client, Method::Get, "/v1/zones", "")
                    .await?
                    .print_list(ZONES)?;
            }
            print_why_not_joined(&roster, is_alone);
            Ok(())
        })
    }

    /// The hosts that `--tag` selects. Without it, the table is of use without them, and scripts get no column for them.
    async fn hosts(&self, client: &Client) -> Result<HostList, Failure> {
        match self.tags.parameter() {
            Some(tags) => {
                let mut query = Path::new("/v1/hosts").query();
                query.add("tags", &tags);
                Ok(client.get(&query).await?)
            }
            None if self.node.format() == Format::Text && output::columns().is_none() => Ok(HostList::default()),
            None => Ok(client.hosts().await.unwrap_or_default()),
        }
    }

    /// A member that is only absent is no typing error.
    fn warn_of_unmatched(&self, rows: &[Value], roster: &Roster, hosts: &HostList) {
        let mut all = rows.to_vec();
        add_absent(&mut all, roster);
        self.add_tags(&mut all, hosts, |_| None);
        let selected = Vec::from_iter(all.iter().filter_map(|row| row["node"].as_str()));
        warn_of_unmatched(&self.tags.among(&self.names), &selected);
    }

    /// Gives the rows their tags, and keeps those that `--host` and `--tag` select. `list` also has absent members.
    fn add_tags(&self, rows: &mut Vec<Value>, list: &HostList, shown: impl Fn(&Tags) -> Option<Value>) {
        let selected = self.tags.among(&self.names);
        rows.retain_mut(|row| {
            let host = list.hosts.iter().find(|(node, _)| row["node"] == node.as_str());
            let listed = row.as_object_mut().and_then(|fields| fields.remove("tags"));
            let listed: Tags = listed
                .and_then(|tags| serde_json::from_value(tags).ok())
                .unwrap_or_default();
            let tags = host.map_or(&listed, |(_, host)| &host.tags);
            if let Some(tags) = shown(tags) {
                row["tags"] = tags;
            }
            selected.has(row["node"].as_str().unwrap_or_default(), tags)
        });
    }
}

/// The list lacks nodes that cannot join, and a node that cannot join lists no other.
fn print_why_not_joined(roster: &Roster, is_alone: bool) {
    if let Some(problem) = &roster.joining.address_problem {
        print_stderr(format_args!(
            "other hosts cannot reach this node: {}",
            printable(problem)
        ));
    }
    for member in roster.joining.missing().filter(|_| is_alone) {
        print_stderr(format_args!("no link to the remembered member {}", printable(&member)));
    }
    for problem in facts::seed_problems(&roster.seeds, &roster.lives, output::columns().is_some()) {
        print_stderr(format_args!("no link to the seed {}", printable(&problem)));
    }
    for duplicate in roster.members.iter().filter_map(ListedMember::name_clash) {
        print_stderr(format_args!("{}, which cannot join", printable(&duplicate)));
    }
}

fn row_of<'a>(rows: &'a mut [Value], life: &ListedLife) -> Option<&'a mut Value> {
    rows.iter_mut().find(|row| row["node"] == life.node.as_str())
}

fn add_carriers(rows: &mut [Value], lives: &[ListedLife]) {
    for life in lives {
        let Some(row) = row_of(rows, life) else { continue };
        if life.carries {
            row["carries"] = true.into();
        }
        if !life.carried_by.is_empty() {
            row["carried_by"] = json!(life.carried_by);
        }
    }
}

/// What an operator has to do about an absent member, or when it is expected back.
fn outlook(life: &ListedLife, now: Timestamp) -> Vec<String> {
    let remedy = format!("start it, or run `bellwether forget {}`", life.node);
    let remedy = life.is_missed(now).then_some(remedy);
    life.expectation(now).into_iter().chain(remedy).collect()
}

/// The row of a member that `/v1/members` lacks.
fn absent_row(life: &ListedLife, now: Timestamp) -> Value {
    let mut row = json!({
        "node": life.node, "zone": life.zone, "epoch": life.epoch, "address": life.address, "state": life.state,
        "problems": outlook(life, now), "since": life.since, "back_by": life.back_by,
    });
    if let Some(fields) = row.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    row
}

/// Adds a row for each member that `/v1/members` lacks, and sorts all by name.
fn add_absent(rows: &mut Vec<Value>, Roster { lives, joining, .. }: &Roster) {
    for life in lives.all.iter().filter(|life| life.is_absent()) {
        if row_of(rows, life).is_none() {
            let mut row = absent_row(life, lives.at);
            (row["in"], row["out"]) = (false.into(), false.into());
            rows.push(row);
        }
    }
    // No node has seen these go, as after a power failure of all hosts.
    for missing in &joining.missing_members {
        if !rows.iter().any(|row| row["node"] == missing.node.as_str()) {
            rows.push(json!({
                "node": missing.node, "address": missing.address, "state": "down", "in": false, "out": false,
                "problems": [],
            }));
        }
    }
    rows.sort_by(|one, other| one["node"].as_str().cmp(&other["node"].as_str()));
}

/// For a terminal: adds a row for each absent member, and to all rows what the lives of their members say.
fn add_lives(rows: &mut Vec<Value>, lives: &[&ListedLife], now: Timestamp) {
    for life in lives {
        if life.is_absent() && row_of(rows, life).is_none() {
            rows.push(absent_row(life, now));
        }
        let Some(row) = row_of(rows, life) else { continue };
        if life.is_parting() && row["state"] == "self" {
            row["state"] = format!("self, {}", life.state).into();
        } else if life.is_parting() && row["state"] == "alive" {
            row["state"] = life.state.name().into();
        }
        (row["since"], row["domain"]) = (json!(life.ago(now)), json!(life.domain));
        row["ephemeral"] = json!(life.is_ephemeral.then_some(true));
    }
}

fn with_further_columns((first, last): (&str, &str), rows: &[Value]) -> Columns {
    let used = IF_ANY
        .iter()
        .filter(|(_, field)| rows.iter().any(|row| !row[*field].is_null()));
    let titles: Vec<&str> = [first]
        .into_iter()
        .chain(used.map(|(title, _)| *title))
        .chain([last])
        .collect();
    // The command prints one table, and ends.
    Columns(titles.join(" ").leak())
}

/// For scripts, which count the rows and look for `self`: changes the state of members that stop or retire, and returns
/// a line for each member whose state is in no row.
fn mark_parting(rows: &mut [Value], lives: &[&ListedLife], now: Timestamp) -> Vec<String> {
    let mut notes = Vec::new();
    for life in lives {
        if !life.carried_by.is_empty() {
            let carriers = Vec::from_iter(life.carried_by.iter().map(ToString::to_string)).join(", ");
            notes.push(format!("a link with {} is carried by {carriers}", life.node));
        }
        match row_of(rows, life) {
            Some(row) if life.is_parting() && row["state"] == "alive" => row["state"] = life.state.name().into(),
            Some(row) if life.is_parting() && row["state"] == "self" => {
                notes.push(format!("this node is {}", life.state));
            }
            None if life.is_absent() => {
                let since = life.since.map(|since| format!(" since {since}")).unwrap_or_default();
                let state = format!("the member {} is {}{since}", life.node, life.state);
                notes.push([vec![state], outlook(life, now)].concat().join("; "));
            }
            _ => {}
        }
    }
    notes
}

/// List the ten instances, their purpose and one node's counters
#[derive(Debug, Args)]
pub(crate) struct Instances {
    #[command(flatten)]
    node: NodeOptions,
}

impl Instances {
    pub(crate) fn run(self) -> Result<(), Failure> {
        self.node.print_list("/v1/instances", INSTANCES)
    }
}

/// List the subscriptions of one node, and the patterns of its peers
#[derive(Debug, Args)]
pub(crate) struct Subscribers {
    /// List only this instance, one of the ten that `bellwether instances` shows
    instance: Option<Instance>,
    /// List only subscriptions that would receive a message on this topic
    topic: Option<Topic>,
    #[command(flatten)]
    node: NodeOptions,
}

impl Subscribers {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let mut query = Path::new("/v1/subscribers").query();
        query.add_given("instance", self.instance.map(Instance::name));
        query.add_given("topic", self.topic.as_ref().map(Topic::as_str));
        let subscribers = self.node.ask(Method::Get, &query, "")?;
        if output::columns().is_none() {
            return subscribers.print_list(SUBSCRIBERS);
        }
        subscribers.print(|| {
            let mut rows: Vec<Value> = subscribers.parse()?;
            rows.iter_mut().for_each(describe_client);
            print_table(SUBSCRIBERS_FOR_PEOPLE, &rows)
        })
    }
}

/// Replaces the client of a subscription by a text about it.
fn describe_client(row: &mut Value) {
    if let Some(client) = row.get_mut("client")
        && let Ok(info) = serde_json::from_value::<ClientInfo>(client.take())
    {
        *client = info.to_string().into();
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::views::roster::Lives;

    use super::*;
    use crate::facts::tests::lives;

    fn listed() -> (Vec<Value>, Lives) {
        let rows = [("a", "self"), ("b", "alive")].map(|(node, state)| json!({"node": node, "state": state}));
        let members = [
            "a retiring",
            "b stopping domain=rack1",
            "c stopped overdue",
            "d stopped zone=far",
        ];
        (rows.into(), lives(&members))
    }

    fn states(rows: &[Value]) -> Vec<&str> {
        rows.iter().map(|row| row["state"].as_str().unwrap()).collect()
    }

    #[test]
    fn a_terminal_gets_rows_for_absent_members_and_only_columns_with_values() {
        let (mut rows, lives) = listed();
        assert_eq!(with_further_columns(("NODE", "EPOCH"), &rows).0, "NODE EPOCH");
        add_lives(&mut rows, &Vec::from_iter(lives.near()), lives.at);
        assert_eq!(states(&rows), ["self, retiring", "stopping", "stopped"]);
        assert_eq!(rows[2]["since"], "3m ago");
        assert_eq!(
            rows[2]["problems"],
            json!(["overdue by 2m", "start it, or run `bellwether forget c`"])
        );
        assert_eq!(
            with_further_columns(("NODE", "EPOCH"), &rows).0,
            "NODE SINCE DOMAIN EPOCH"
        );
    }

    #[test]
    fn a_script_gets_no_further_rows() {
        let (mut rows, lives) = listed();
        let notes = mark_parting(&mut rows, &Vec::from_iter(lives.near()), lives.at);
        assert_eq!(states(&rows), ["self", "stopping"]);
        assert_eq!((notes.len(), &*notes[0]), (2, "this node is retiring"));
        assert!(notes[1].starts_with("the member c is stopped since 2027-"), "{notes:?}");
    }

    #[test]
    fn a_client_is_shown_as_text() {
        let client = json!({"address": "10.0.0.7:4000", "user": "web", "program": "curl/8.5.0"});
        let mut row = json!({"node": "a", "client": client});
        describe_client(&mut row);
        assert_eq!(row["client"], "curl/8.5.0 of web at 10.0.0.7:4000");
        let mut of_peer = json!({"node": "b"});
        describe_client(&mut of_peer);
        assert_eq!(of_peer, json!({"node": "b"}));
    }
}
