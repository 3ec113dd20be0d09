//! Checks a running node and, through it, its mesh.

use std::net::SocketAddr;
use std::time::Duration;

use bellwether_client::{CallError, Client};
use bellwether_message::{NodeId, Timestamp};
use bellwether_problems::{Check, Facts, Judged, judge};
use tokio::time::Instant;

use super::clock::Clocks;
use super::finding::Finding;
use super::meshes::OtherMesh;
use super::{history, mesh, network, state};
use crate::connect::ConnectOptions;
use crate::failure::Failure;
use crate::own_rights::OwnRights;
use crate::{facts, snapshots};

const CHECK: &str = Check::Node.name();
/// Requests to measure the round trip to the node; the fastest one counts.
const ROUND_TRIPS: usize = 3;

/// Answers of the node and its mesh.
struct MeshState {
    facts: Facts,
    /// The clocks of the nodes, compared with the clock of this host.
    clocks: Finding,
    /// What is left of a mesh that has joined by mistake.
    other_mesh: Finding,
}

/// Queries the node, and returns the results of the checks with all problems. With `removes_foreign`, removes first what is
/// left of another mesh. The wording for scripts stays the same; `is_for_people` selects the wording for a terminal.
pub(super) async fn check(
    options: &ConnectOptions,
    removes_foreign: bool,
    is_for_people: bool,
) -> (Vec<Finding>, Option<Vec<Judged>>) {
    let client = match options.connect().await {
        Ok(client) => client,
        Err(failure) => return (vec![unreachable(failure)], None),
    };
    let MeshState {
        facts,
        clocks,
        other_mesh,
    } = match collect(&client, removes_foreign).await {
        Ok(state) => state,
        Err(err) => return (vec![refused(&client, &err)], None),
    };
    let (judgement, mut findings) = (judge(&facts), Vec::new());
    for check in Check::ALL {
        let mut of_check = mesh::check(check, &facts, &judgement, is_for_people);
        match check {
            Check::Node if of_check.is_empty() => of_check.extend(node_status(&client, &facts, is_for_people)),
            Check::Address if of_check.is_empty() => of_check = check_network(&client, &facts).await,
            Check::Alerts => of_check.push(other_mesh.clone()),
            Check::Versions => of_check.push(clocks.clone()),
            Check::History if of_check.is_empty() => of_check.extend(history::check(&facts)),
            Check::Streams => {
                of_check.extend(facts.lists.streams.as_deref().and_then(state::failover));
                of_check.extend(state::chosen_copies(&facts));
            }
            _ => {}
        }
        findings.extend(of_check);
    }
    if OwnRights::ask(&client).await.accounts_unknown {
        findings.push(open_to_all_accounts());
    }
    (findings, Some(judgement.problems))
}

/// No warning: it is so on every Mac.
fn open_to_all_accounts() -> Finding {
    let found = "this system does not tell the node who connects, so every account of its host may do everything";
    Finding::ok(CHECK, found).advice("on a host that others use, add a table [access]")
}

/// The result if no node answers. It is unknown and not critical, since a configuration may be checked where no node
/// runs.
fn unreachable(failure: Failure) -> Finding {
    Finding::unknown(CHECK, format!("{:#}", failure.into_error()))
        .why("only this host and its configuration could be checked, not the mesh")
        .advice("start the node, name another with --node, or skip this check with --offline")
}

fn refused(client: &Client, err: &CallError) -> Finding {
    Finding::unknown(CHECK, format!("{}: {err}", client.node()))
        .why("the mesh could not be checked")
        .advice("use a token that allows viewing (`bellwether token new --look`), and a node of this version")
}

async fn collect(client: &Client, removes_foreign: bool) -> Result<MeshState, CallError> {
    let mut round_trip = Duration::MAX;
    let mut members = Vec::new();
    for _ in 0..ROUND_TRIPS {
        let started = Instant::now();
        members = snapshots::members(client).await?;
        round_trip = round_trip.min(started.elapsed());
    }
    let (mut facts, mut clocks) = (Facts::default(), Clocks::default());
    // If the stream ends, continue with the snapshots received so far.
    snapshots::collect(client, &members, |report| {
        clocks.record(&report, Timestamp::now());
        facts.reports.insert(report.node.clone(), report);
    })
    .await?;
    // After the snapshots, so that a member that has stopped meanwhile is not taken for silent.
    facts.roster = facts::roster(client).await?;
    let mut other = OtherMesh::find(client, facts.own_snapshot()).await?;
    if removes_foreign {
        other.remove(client, &members).await;
    }
    facts.lists = facts::lists(client).await;
    let round_trip_us = |peer: &NodeId| {
        let links = facts.own_snapshot().into_iter().flat_map(|queried| &queried.links);
        links
            .filter(|link| link.peer == *peer)
            .map(|link| link.round_trip_us)
            .max()
            .unwrap_or(0)
    };
    Ok(MeshState {
        clocks: clocks.evaluate(round_trip.as_micros() as u64, round_trip_us),
        other_mesh: other.check(&members),
        facts,
    })
}

/// Finds out why the queried node does not reach others, if it does not.
async fn check_network(client: &Client, facts: &Facts) -> Vec<Finding> {
    let Some(queried) = facts.own_snapshot() else {
        return Vec::new();
    };
    let excused = network::excused(&facts.roster.lives, &queried.members, queried.ready);
    let sought = network::unanswered(&facts.roster.seeds, &queried.members, &facts.roster.joining, excused);
    let own: Option<SocketAddr> = queried.address.as_ref().and_then(|address| address.parse().ok());
    let mut findings: Vec<Finding> = own.map(network::address_in_use).into_iter().collect();
    match client.node().is_on_this_host() {
        true => {
            findings.extend(network::check_paths(own.map(|own| own.ip()), sought, queried.zone.is_some()).await);
            network::defer_to_members(&mut findings, &queried.members);
        }
        false => findings.extend(network::not_probed(&sought)),
    }
    findings
}

/// The state of the queried node.
fn node_status(client: &Client, facts: &Facts, is_for_people: bool) -> Option<Finding> {
    let (queried, roster) = (facts.own_snapshot()?, &facts.roster);
    let mut found = format!(
        "{} answers at {}, uptime {} s",
        queried.node,
        client.node(),
        queried.uptime_ms / 1_000
    );
    if let Some(bytes) = facts.reports.get(&queried.node).and_then(|own| own.usable_memory_bytes) {
        found += &format!("; it may use {} MiB of memory", bytes >> 20);
    }
    let unlinked = facts::seed_problems(&roster.seeds, &roster.lives, is_for_people);
    if !unlinked.is_empty() && roster.joining.address_problem.is_none() {
        found += &format!("; no link to its seed {}", unlinked.join("; nor to "));
    }
    Some(Finding::ok(CHECK, found))
}
