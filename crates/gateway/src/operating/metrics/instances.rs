//! The ten instances: message counters, sizes of buffers, and delivery latency.

use bellwether::Node;
use bellwether::status::{Counters, DropReason, InstanceInfo, LATENCY_BUCKETS_MS, StoreFigures};

use super::exposition::{Exposition, Metric, metrics};

const TOTALS: [Metric<Counters>; 6] = metrics! {
    /// Messages accepted from local publishers.
    bellwether_messages_published_total: |counters| counters.published.value();
    /// Messages delivered to local subscriptions, counted once per subscription.
    bellwether_messages_delivered_total: |counters| counters.delivered.value();
    /// Messages sent to peers, counted once per peer.
    bellwether_messages_forwarded_total: |counters| counters.forwarded.value();
    /// Messages accepted from peers.
    bellwether_messages_received_total: |counters| counters.received.value();
    /// Local subscriptions disconnected because they read too slowly.
    bellwether_subscriptions_disconnected_total: |counters| counters.disconnected.value();
    /// Requests withheld from local subscriptions because they were late, or meant for other hosts.
    bellwether_requests_withheld_total: |counters| counters.withheld_requests.value();
};

const SIZES: [Metric<InstanceInfo>; 8] = metrics! {
    /// Messages retained for peers.
    bellwether_backlog_messages: |info| info.backlog_messages;
    /// Bytes of messages retained for peers.
    bellwether_backlog_bytes: |info| info.backlog_bytes;
    /// Local subscriptions.
    bellwether_subscriptions: |info| info.subscriptions;
    /// Messages waiting in the buffers of local subscriptions.
    bellwether_queue_messages: |info| info.queue_messages;
    /// Messages waiting in the longest of these buffers.
    bellwether_deepest_queue_messages: |info| info.deepest_queue_messages;
    /// Maximum number of messages in each of these buffers.
    bellwether_queue_limit_messages: |info| info.queue_limit_messages;
    /// Maximum number of messages retained for peers.
    bellwether_backlog_limit_messages: |info| info.backlog_limit_messages;
    /// Fill level of the fullest of these buffers, by messages or bytes: 0 to 1.
    bellwether_fullest_queue_ratio: |info| info.fullest_queue_percent as f64 / 100.0;
};

/// For the instances that are kept on disk, or should be.
const PROBLEMS: [Metric<InstanceInfo>; 1] = metrics! {
    /// 1 if messages of an instance are not on disk although they should be, or cannot be read there.
    bellwether_storage_problem: |info| u8::from(info.storage_problem.is_some());
};

/// For the instances with messages on disk.
const OLDEST: [Metric<InstanceInfo>; 1] = metrics! {
    /// When the oldest message on disk was published.
    bellwether_oldest_stored_timestamp_seconds:
        |info| info.stored_since.map_or(0.0, |since| since.as_millis() as f64 / 1e3);
};

const STORED: [Metric<StoreFigures>; 6] = metrics! {
    /// Size of the messages on disk.
    bellwether_stored_bytes: |stored| stored.bytes;
    /// Groups of messages that were written to disk and synced.
    bellwether_syncs_total: |stored| stored.syncs;
    /// Time that writing and syncing them took.
    bellwether_sync_seconds_total: |stored| stored.sync_time.as_secs_f64();
    /// Other nodes that are to keep a copy of these messages.
    bellwether_copies_wanted: |stored| stored.copies_wanted;
    /// Other nodes that have a complete copy.
    bellwether_copies: |stored| stored.copies;
    /// Size of the copies that this node keeps of others' messages.
    bellwether_copied_bytes: |stored| stored.copied_bytes;
};

pub(super) fn write_instances(node: &Node, out: &mut Exposition) {
    let instances = node.instances();
    let counters = instances.iter().map(|info| (label(info), node.counters(info.instance)));
    out.table(&TOTALS, &counters.collect::<Vec<_>>());
    let dropped = instances.iter().flat_map(|info| {
        let counters = node.counters(info.instance);
        DropReason::ALL.map(|reason| {
            let labels = format!("{},reason=\"{}\"", label(info), reason.name());
            (labels, counters.dropped(reason).value())
        })
    });
    let help = "Messages that did not reach a matching subscription, or were refused.";
    out.family("bellwether_messages_dropped_total", help, dropped);
    out.table(&SIZES, &select(&instances, |_| true));
    let on_disk = |info: &InstanceInfo| info.storage == "disk" || info.storage_problem.is_some();
    out.table(&PROBLEMS, &select(&instances, on_disk));
    out.table(&OLDEST, &select(&instances, |info| info.stored_since.is_some()));
    let stored = instances
        .iter()
        .filter_map(|info| Some((label(info), node.store_figures(info.instance)?)));
    out.table(&STORED, &stored.collect::<Vec<_>>());
    write_latencies(node, &instances, out);
}

fn label(info: &InstanceInfo) -> String {
    format!("instance=\"{}\"", info.instance)
}

/// The chosen instances with their labels.
fn select(instances: &[InstanceInfo], is_chosen: fn(&InstanceInfo) -> bool) -> Vec<(String, &InstanceInfo)> {
    let chosen = instances.iter().filter(|info| is_chosen(info));
    chosen.map(|info| (label(info), info)).collect()
}

/// Writes a latency histogram for each instance.
fn write_latencies(node: &Node, instances: &[InstanceInfo], out: &mut Exposition) {
    let name = "bellwether_delivery_latency_seconds";
    let help =
        "Time from publishing, by the publisher's clock, to delivery by a local subscription, by this node's clock.";
    out.describe(name, "histogram", help);
    for info in instances {
        let counts = node.counters(info.instance).latency.counts();
        out.histogram(name, &label(info), &LATENCY_BUCKETS_MS, counts.at_most, counts.sum);
    }
}
