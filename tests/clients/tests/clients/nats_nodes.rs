//! Nodes that listen for NATS clients.

use bellwether_tests::{Lab, Process};

/// Starts three nodes with NATS listeners, and waits until they are linked.
pub(crate) async fn start_three(lab: &Lab) -> [Process; 3] {
    lab.three_with(|node| {
        // The address is announced to clients, so it must be known before the node listens.
        let listener = lab.free_address().to_string();
        node.nats(&listener).option("--nats-advertise", &listener)
    })
    .await
}

/// The URL of a node's NATS listener.
pub(crate) fn url(node: &Process) -> String {
    format!("nats://{}", node.nats())
}
