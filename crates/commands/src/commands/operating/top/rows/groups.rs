//! The work groups, summed over the mesh or for each node.

use std::collections::BTreeSet;

use bellwether_client::{GroupFigures, Snapshot};
use bellwether_problems::Check;

use super::super::cell::Cell;
use super::super::mesh::{Mesh, NodeSnapshots};
use super::{Health, Row, scopes};

pub(in crate::commands::operating::top) fn rows(mesh: &Mesh, nodes: &[&NodeSnapshots], per_node: bool) -> Vec<Row> {
    let names: BTreeSet<&str> = nodes
        .iter()
        .flat_map(|known| known.latest.groups.keys().map(String::as_str))
        .collect();
    let scopes = scopes(nodes, per_node);
    let rows = names.into_iter().flat_map(|name| {
        let has_it = move |known: &&NodeSnapshots| known.latest.groups.contains_key(name);
        let with_it = scopes.iter().filter(move |(_, nodes)| nodes.iter().any(has_it));
        with_it.map(move |(of, nodes)| group_row(mesh, name, of, nodes))
    });
    rows.collect()
}

/// The row of a work group, summed over these nodes.
fn group_row(mesh: &Mesh, name: &str, of: &str, nodes: &[&NodeSnapshots]) -> Row {
    let rate = |count: fn(&GroupFigures) -> u64| {
        let total = |snapshot: &Snapshot| snapshot.groups.get(name).map_or(0, count);
        let rates = nodes.iter().filter_map(|known| known.rate(total));
        rates.reduce(|one, other| one + other)
    };
    let mut sum = GroupFigures::default();
    let mut oldest_ms = None;
    for known in nodes {
        let Some(metrics) = known.latest.groups.get(name) else {
            continue;
        };
        sum.add(metrics);
        // By the clock of that node, which has published the message.
        let age = metrics.oldest.map(|oldest| known.latest.at.since(oldest));
        oldest_ms = oldest_ms.max(age.map(|age| age.as_millis() as u64));
    }
    let health = Health::of(
        mesh.problems()
            .filter(|problem| problem.check == Check::Groups && problem.subject == name),
    );
    Row {
        cells: vec![
            Cell::text(name),
            Cell::text(of),
            Cell::count(sum.pending),
            Cell::count(sum.unacknowledged),
            Cell::rate(rate(|metrics| metrics.acknowledged)),
            Cell::rate(rate(|metrics| metrics.redelivered)),
            Cell::count(sum.dead),
            Cell::age(oldest_ms),
            Cell::percent(sum.retention_used.map(|ratio| ratio * 100.0)),
            Cell::count(sum.workers.into()),
        ],
        health,
    }
}
