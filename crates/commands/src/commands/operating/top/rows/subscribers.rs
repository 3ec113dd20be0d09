//! The subscriber that is furthest behind, for each node and instance.

use bellwether_client::InstanceSnapshot;

use super::super::cell::Cell;
use super::super::mesh::NodeSnapshots;
use super::{Row, health_of};

/// The rows of one node.
pub(in crate::commands::operating::top) fn rows(known: &NodeSnapshots) -> Vec<Row> {
    let with_any = known.latest.instances.iter().filter(|of| of.subscriptions > 0);
    let rows = with_any.map(|of| {
        let (patterns, waiting, client) = match &of.worst {
            Some(worst) => {
                let patterns: Vec<_> = worst.patterns.iter().map(|pattern| pattern.as_str()).collect();
                let client = worst.client.as_ref().map(ToString::to_string);
                (patterns.join(" "), worst.queue_messages, client.unwrap_or_default())
            }
            None => (String::new(), 0, String::new()),
        };
        let full = Some(of.fullest_queue_percent as f64);
        let dropped_now = known.instance_rate(of.instance, lost_by_slow_subscribers);
        Row {
            cells: vec![
                Cell::text(known.latest.node.as_str()),
                Cell::text(of.instance.name()),
                Cell::text(&patterns),
                Cell::count(waiting),
                Cell::count(of.queue_limit_messages),
                Cell::percent(full),
                Cell::text(&client),
                Cell::count(of.queue_messages),
                Cell::count(of.subscriptions),
                Cell::rate(dropped_now),
            ],
            health: health_of(dropped_now, full),
        }
    });
    rows.collect()
}

/// Messages that subscribers have lost because they were too slow.
fn lost_by_slow_subscribers(instance: &InstanceSnapshot) -> u64 {
    instance.dropped.get("slow_subscriber").copied().unwrap_or(0)
}
