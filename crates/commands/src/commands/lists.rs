//! `bellwether members`, `instances` and `subscribers`: list the view of one node.

use bellwether_client::{ClientInfo, Path};
use bellwether_message::{Instance, Topic};
use clap::Args;
use serde_json::Value;

use crate::ask::{Method, NodeOptions, print_table};
use crate::failure::{Failure, print_stderr};
use crate::join_problems::{self, Joining};
use crate::output::{self, Format, printable};
use crate::runtime::block_on;
use crate::table::Columns;

const MEMBERS: Columns = Columns("NODE EPOCH ADDRESS STATE IN OUT VERSION");
/// The columns of `members` on a terminal, whose reader wants to know first which node is unwell, and why.
const MEMBERS_FOR_PEOPLE: Columns = Columns("NODE STATE PROBLEMS ADDRESS IN OUT VERSION EPOCH");
/// The columns of `members --all`.
const ALL_MEMBERS: Columns = Columns("NODE ZONE EPOCH ADDRESS STATE IN OUT VERSION");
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
    #[command(flatten)]
    node: NodeOptions,
}

impl Members {
    pub(crate) fn run(self) -> Result<(), Failure> {
        block_on(async {
            let client = self.node.connect().await?;
            let members = self.node.send(&client, Method::Get, "/v1/members", "").await?;
            if self.node.format() == Format::Json {
                return members.print_list(MEMBERS);
            }
            let mut rows: Vec<Value> = members.parse()?;
            let own = rows.iter().find(|row| row["state"] == "self");
            let zone = own.and_then(|own| own.get("zone")).filter(|_| !self.all).cloned();
            rows.retain(|row| {
                zone.as_ref()
                    .zip(row.get("zone"))
                    .is_none_or(|(own, theirs)| own == theirs)
            });
            let columns = match output::columns() {
                _ if self.all => ALL_MEMBERS,
                Some(_) => MEMBERS_FOR_PEOPLE,
                None => MEMBERS,
            };
            print_table(columns, &rows)?;
            if zone.is_some() {
                output::print("")?;
                self.node
                    .send(&client, Method::Get, "/v1/zones", "")
                    .await?
                    .print_list(ZONES)?;
            }
            // The list lacks nodes that cannot join, and a node that cannot join lists no other: print the reason.
            let joining = Joining::of(&client).await;
            if let Some(problem) = &joining.address_problem {
                print_stderr(format_args!(
                    "other hosts cannot reach this node: {}",
                    printable(problem)
                ));
            }
            for member in joining.missing().filter(|_| rows.len() == 1) {
                print_stderr(format_args!("no link to the remembered member {}", printable(&member)));
            }
            for problem in join_problems::of_seeds(&join_problems::seeds(&client).await) {
                print_stderr(format_args!("no link to the seed {}", printable(&problem)));
            }
            for duplicate in join_problems::names(&client).await {
                print_stderr(format_args!("{}, which cannot join", printable(&duplicate)));
            }
            Ok(())
        })
    }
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
    use serde_json::json;

    use super::*;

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
