//! Raises an alert while a second node tries to join with the name of a member. Other nodes learn its address from the alert,
//! and so refuse it, too, while that member is away.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::{DUPLICATE_REPORTED_FOR, Mesh};
use bellwether_message::{NodeId, Severity};
use serde_json::json;

use crate::alerts::{AlertsState, Followed, OwnAlert};
use crate::node::ReportingNode;

const DUPLICATE: &str = "duplicate_node_id";
const PERIOD: Duration = Duration::from_secs(1);

pub(super) async fn run(node: ReportingNode, mesh: Mesh) {
    // The mesh reads the alerts themselves: a copy would let the second node in until the next tick.
    let state = Arc::downgrade(&node.state);
    mesh.refuse_duplicates_in(move || state.upgrade().map(|state| reported(&state.alerts)).unwrap_or_default());
    let (mut ticks, mut raised) = (node.interval(PERIOD), Followed::new());
    let mut refused_before: BTreeMap<NodeId, SocketAddr> = BTreeMap::new();
    loop {
        ticks.tick().await;
        let refused: BTreeMap<NodeId, SocketAddr> = mesh.duplicates().into_iter().collect();
        // After its own start, this node gives the second node the time to try again.
        if node.uptime() >= DUPLICATE_REPORTED_FOR {
            refused_before.extend(reported(&node.state.alerts));
        }
        for (name, address) in refused_before.iter().filter(|(name, _)| !refused.contains_key(*name)) {
            let over = format!("No second node named {name} tries to join any more");
            alert(name, *address).follow(&node, false, &mut raised, &over);
        }
        for (name, address) in &refused {
            alert(name, *address).follow(&node, true, &mut raised, "");
        }
        refused_before = refused;
    }
}

/// The name and address of each second node that an open alert names.
fn reported(alerts: &AlertsState) -> Vec<(NodeId, SocketAddr)> {
    alerts.of_type(DUPLICATE, |alert| {
        let text = |field| alert.context.get(field)?.as_str();
        Some((NodeId::new(text("name")?).ok()?, text("address")?.parse().ok()?))
    })
}

fn alert(name: &NodeId, address: SocketAddr) -> OwnAlert {
    OwnAlert {
        alert_type: DUPLICATE.to_owned(),
        subject: name.to_string(),
        severity: Severity::Error,
        message: format!("A second node named {name}, at {address}, is refused: stop it, or give it another name"),
        context: json!({"node": name, "name": name, "address": address}),
    }
}
