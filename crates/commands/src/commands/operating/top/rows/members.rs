//! The members of the mesh, a row each, and one row for each other zone.

use bellwether_client::{InstanceSnapshot, Link, OtherZone, Snapshot};
use bellwether_message::NodeId;
use bellwether_message::views::roster::{ListedLife, Liveness};
use bellwether_problems::Judged;
use tokio::time::Instant;

use super::super::cell::Cell;
use super::super::mesh::{Mesh, NodeSnapshots};
use super::{Health, Row, dropped};

/// Longest text about the first problem of a node, in characters, so that other columns have space.
const MAX_PROBLEM_CHARS: usize = 36;

pub(in crate::commands::operating::top) fn rows(mesh: &Mesh, now: Instant) -> Vec<Row> {
    let reported = mesh.present(now).map(|known| member(mesh, known, now));
    let unreported = mesh.unreported().into_values().map(|member| {
        let problems = summary(&problems_of(mesh, &member.node));
        let known = [member.node.as_str(), &member.state, &problems];
        without_figures(known, &member.version, Health::Bad)
    });
    let absent = mesh.absent().map(|life| absent(mesh, life));
    let zones = mesh.other_zones(now).iter();
    reported
        .chain(unreported)
        .chain(absent)
        .chain(zones.map(zone))
        .collect()
}

/// `known` are the name, the state and the problems of a member.
fn without_figures(known: [&str; 3], version: &str, health: Health) -> Row {
    // Unknown numbers, so that their columns are aligned to the right even if a filter leaves no other rows.
    let numbers = |count| std::iter::repeat_n(Cell::rate(None), count);
    let traffic = numbers(5).chain([Cell::text("")]).chain(numbers(4));
    let rest = ["", "", version].map(Cell::text);
    Row {
        cells: known.map(Cell::text).into_iter().chain(traffic).chain(rest).collect(),
        health,
    }
}

/// The problems of a node, without those that follow from another of them.
pub(super) fn problems_of<'a>(mesh: &'a Mesh, node: &NodeId) -> Vec<&'a Judged> {
    let all = || mesh.problems().filter(|problem| problem.nodes.contains(node));
    let is_cause = |problem: &&Judged| !all().any(|other| problem.follows.as_ref() == Some(&other.key));
    all().filter(is_cause).collect()
}

fn absent(mesh: &Mesh, life: &ListedLife) -> Row {
    let (now, health) = (mesh.facts.roster.lives.at, Health::of(problems_of(mesh, &life.node)));
    let lost = || life.ago(now).map(|ago| format!("lost {ago}"));
    let note = life.expectation(now).or_else(lost).unwrap_or_default();
    without_figures([life.node.as_str(), life.state.name(), &note], "", health)
}

/// Another zone: its nodes that are up in place of links, and the round trip between the relays.
fn zone(zone: &OtherZone) -> Row {
    let numbers = |count| std::iter::repeat_n(Cell::rate(None), count);
    let problems: Vec<String> = Some(zone.problem.clone())
        .filter(|text| !text.is_empty())
        .into_iter()
        .collect();
    let known = [
        Cell::text(&format!("zone:{}", zone.zone)),
        Cell::text(&zone.state),
        Cell::text(&summary(&problems)),
    ];
    let line = [
        Cell::text(&format!("{}/{}", zone.nodes_up, zone.nodes)),
        Cell::micros((zone.away_ms == 0).then_some(zone.round_trip_us)),
    ];
    let cells = known.into_iter().chain(numbers(5)).chain(line).chain(numbers(3));
    Row {
        cells: cells.chain(std::iter::repeat_n(Cell::text(""), 3)).collect(),
        health: match zone.is_cut_off() {
            true => Health::Bad,
            false if zone.nodes_up < zone.nodes || !problems.is_empty() => Health::Poor,
            false => Health::Fine,
        },
    }
}

fn member(mesh: &Mesh, known: &NodeSnapshots, now: Instant) -> Row {
    let latest = &known.latest;
    let is_silent = known.is_silent(now);
    let rate = |total: &dyn Fn(&Snapshot) -> u64| known.rate(total).filter(|_| !is_silent);
    let total =
        |of: fn(&InstanceSnapshot) -> u64| Cell::rate(rate(&|snapshot| snapshot.instances.iter().map(of).sum()));
    let state = match mesh.worst_state(&latest.node) {
        _ if is_silent => "silent",
        Some(Liveness::Suspect) => "suspect",
        _ if !latest.ready => "joining",
        _ => mesh.parting(latest).unwrap_or("alive"),
    };
    let others: Vec<_> = latest
        .members
        .iter()
        .filter(|member| member.node != latest.node)
        .collect();
    let linked = others.iter().filter(|member| member.inbound && member.outbound).count();
    let dropped = rate(&|snapshot| snapshot.instances.iter().map(dropped).sum());
    let problems = problems_of(mesh, &latest.node);
    let health = if is_silent {
        Health::Bad
    } else {
        Health::of(problems.iter().copied())
    };
    let process = latest.process.as_ref();
    // 1,000 ms of CPU time per second are one CPU.
    let cpu = rate(&|snapshot| snapshot.process.as_ref().map_or(0, |process| process.cpu_ms));
    let files = process.and_then(|process| process.open_files);
    Row {
        cells: vec![
            Cell::text(latest.node.as_str()),
            Cell::text(state),
            Cell::text(&summary(&problems)),
            Cell::age(Some(latest.uptime_ms)),
            total(|of| of.published),
            total(|of| of.received),
            total(|of| of.delivered),
            Cell::rate(dropped),
            Cell::text(&format!("{linked}/{}", others.len())),
            Cell::micros(latest.links.iter().map(|link| link.round_trip_us).max()),
            Cell::rate(rate(&|snapshot| snapshot.links.iter().map(lost_packets).sum())),
            Cell::percent(cpu.map(|ms| ms / 10.0)),
            Cell::bytes(process.and_then(|process| process.resident_bytes)),
            files.map_or(Cell::text(""), Cell::count),
            Cell::count(latest.open_alerts),
            Cell::text(&latest.version),
        ],
        health,
    }
}

/// The first problem, and the number of the others: `92 % of disk is used +2`.
pub(super) fn summary(problems: &[impl ToString]) -> String {
    let Some(first) = problems.first().map(ToString::to_string) else {
        return String::new();
    };
    let mut text: String = first.chars().take(MAX_PROBLEM_CHARS).collect();
    if text.len() < first.len() {
        text.push('…');
    }
    match problems.len() {
        1 => text,
        all => format!("{text} +{}", all - 1),
    }
}

fn lost_packets(link: &Link) -> u64 {
    link.lanes.iter().map(|lane| lane.lost_packets).sum()
}
