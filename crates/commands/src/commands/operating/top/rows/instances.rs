//! The instances, summed over the mesh or for each node.

use bellwether_client::InstanceSnapshot;
use bellwether_message::Instance;

use super::super::cell::Cell;
use super::super::mesh::NodeSnapshots;
use super::{Health, Row, dropped, health_of, scopes};

pub(in crate::commands::operating::top) fn rows(nodes: &[&NodeSnapshots], per_node: bool) -> Vec<Row> {
    let scopes = scopes(nodes, per_node);
    let rows = Instance::ALL.into_iter().flat_map(|instance| {
        let row = move |(name, nodes): &(&str, &[&NodeSnapshots])| instance_row(instance, name, nodes);
        scopes.iter().map(row)
    });
    rows.collect()
}

/// The row of an instance, summed over these nodes.
fn instance_row(instance: Instance, name: &str, nodes: &[&NodeSnapshots]) -> Row {
    let rate = |of: fn(&InstanceSnapshot) -> u64| {
        let rates = nodes.iter().filter_map(|known| known.instance_rate(instance, of));
        rates.reduce(|one, other| one + other)
    };
    let snapshots = || nodes.iter().filter_map(|known| known.instance(instance));
    let sum = |of: fn(&InstanceSnapshot) -> u64| snapshots().map(of).sum();
    let deepest = snapshots().map(|of| of.fullest_queue_percent as f64).reduce(f64::max);
    let dropped_now = rate(dropped);
    let stored = snapshots().filter_map(|of| of.stored_bytes);
    // By the clock of each node, which has published the message.
    let ages = nodes.iter().filter_map(|known| {
        let since = known.instance(instance)?.stored_since?;
        Some(known.latest.at.since(since).as_millis() as u64)
    });
    // A problem counts more than the size.
    let problem = snapshots().find_map(|of| of.storage_problem.as_deref());
    let health = match problem {
        // Messages are accepted, but may be lost with the node.
        Some("in_memory") => Health::Poor,
        Some(_) => Health::Bad,
        None => Health::Fine,
    };
    Row {
        cells: vec![
            Cell::text(instance.name()),
            Cell::text(name),
            Cell::rate(rate(|of| of.published)),
            Cell::rate(rate(|of| of.delivered)),
            Cell::rate(rate(|of| of.forwarded)),
            Cell::rate(rate(|of| of.received)),
            Cell::rate(dropped_now),
            Cell::count(sum(dropped)),
            Cell::count(sum(|of| of.subscriptions)),
            Cell::count(sum(|of| of.queue_messages)),
            Cell::percent(deepest),
            Cell::count(sum(|of| of.backlog_messages)),
            Cell::bytes(Some(sum(|of| of.backlog_bytes))),
            match problem {
                Some(problem) => Cell::text(problem),
                None => Cell::bytes(stored.reduce(u64::saturating_add)),
            },
            Cell::age(ages.max()),
        ],
        health: health.max(health_of(dropped_now, deepest)),
    }
}
