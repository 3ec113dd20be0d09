//! Refuses nodes of a release before 0.9.0, and keeps their names for operators.

use bellwether_message::NodeId;
use bellwether_protocol::too_old::UPGRADE_STEP;
use quinn::Connection;

use crate::network::identity::{certified_features, certified_node};
use crate::shared::Shared;

/// Whether the node at the other end has to be refused for its release. Both ends of each link, and of each line between
/// zones, ask this before the welcome.
pub(crate) fn refuses_release_of(shared: &Shared, connection: &Connection) -> bool {
    let is_too_old = certified_features(connection).is_too_old();
    match certified_node(connection) {
        Some(node) if is_too_old => on_too_old(shared, &node),
        Some(node) => shared.too_old.lock().on_upgraded(&node),
        None => {}
    }
    is_too_old
}

/// Records that a node is refused for its release.
pub(crate) fn on_too_old(shared: &Shared, node: &NodeId) {
    let is_new = shared.too_old.lock().on_refused(node, shared.started.elapsed());
    if is_new && shared.members.may_log_trouble() {
        tracing::error!(peer = %node, remedy = UPGRADE_STEP, "refused a node of a release before 0.9.0");
    }
}

#[cfg(test)]
mod tests;
