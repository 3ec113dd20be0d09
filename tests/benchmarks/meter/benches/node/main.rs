//! The cost that a node adds to a message on its way into the broker.

use std::hint::black_box;

use bellwether::catalogue::spelling::canonical_topic;
use bellwether::{Instance, Node, NodeId, Topic};
use bellwether_meter::Meter;
use serde_json::json;
use tokio::runtime::Runtime;

const ROUND: usize = 1_000;

fn main() {
    Meter::run(&[measure_broadcasts, measure_spellings]);
}

/// With the integration disabled, a broadcast must cost next to nothing.
fn measure_broadcasts(meter: &mut Meter) {
    for (case, is_on) in [("switched off", false), ("switched on", true)] {
        meter.step("broadcast", case, || {
            let (runtime, node) = node();
            let integration = node.integration();
            match is_on {
                true => integration.enable(),
                false => integration.disable(),
            }
            move |watch| {
                let _runtime = &runtime;
                watch.time(|| {
                    for n in 0..ROUND {
                        let details = || json!({"store_id": "main", "n": n});
                        let sent = integration.broadcast_health_update("store_worker", "healthy", details);
                        black_box(sent.is_ok());
                    }
                    ROUND
                });
            }
        });
    }
}

/// A node without peers or subscriptions.
fn node() -> (Runtime, Node) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap_or_else(|err| panic!("no runtime: {err}"));
    let name = NodeId::new("bench").unwrap_or_else(|err| panic!("{err}"));
    let data = std::env::temp_dir().join(format!("bellwether-bench-{}", std::process::id()));
    let node = runtime
        .block_on(Node::builder(name).data_dir(data).start())
        .unwrap_or_else(|err| panic!("no node: {err}"));
    (runtime, node)
}

/// Resolving the spelling of a topic, which every publish pays.
fn measure_spellings(meter: &mut Meter) {
    for (case, instance, topic) in [
        ("no alias of events", Instance::Events, "orders:eu-west:4711:updated"),
        ("no alias of health", Instance::Health, "component_health"),
        ("an alias", Instance::Health, "cluster_health"),
    ] {
        meter.step("spelling", case, || {
            let topic = Topic::new(topic).unwrap_or_else(|err| panic!("{err}"));
            move |watch| {
                watch.time(|| {
                    for _ in 0..ROUND {
                        black_box(canonical_topic(instance, black_box(&topic)));
                    }
                    ROUND
                });
            }
        });
    }
}
