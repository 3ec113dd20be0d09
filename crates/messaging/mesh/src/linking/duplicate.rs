//! Ends a node whose name or epoch another node has refused.

use std::net::SocketAddr;

use crate::network::close::Close;
use crate::shared::Shared;

/// Fails this node: its name belongs to another, or a newer epoch of it is known.
pub(crate) fn fail_as_duplicate(shared: &Shared, close: Close, address: SocketAddr) {
    let reason = close.name();
    let node = &shared.own.node;
    if close == Close::StaleEpoch {
        shared.supervisor.fail(format!(
            "{reason}: the node at {address} knows a newer epoch of `{node}`; if no other node has this name, the \
             clock was set back: start it again"
        ));
    } else {
        shared.supervisor.fail(format!(
            "{reason}: the node at {address} knows another node named `{node}`; give this one another name with --name \
             or, if it replaces a node that is gone for good, run `bellwether forget {node}` at a member"
        ));
    }
}
