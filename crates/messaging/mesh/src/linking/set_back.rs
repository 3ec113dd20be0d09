//! Notices that this node's machine was set back to a snapshot with its memory, so that it uses its seqs again.

use bellwether_message::{Instance, NodeId};
use quinn::{Connection, ConnectionError, TransportErrorCode};

use crate::shared::Shared;

/// Fails this node if a peer has got a feed up to a seq that this node has not reached. Only for what a peer says of its link:
/// a client can send any cursor.
pub(crate) fn check_received(shared: &Shared, peer: &NodeId, instance: Instance, last: u64) {
    if last > shared.broker.head(instance) {
        shared.broker.spoil();
        shared.supervisor.fail(format!(
            "spoilt_epoch: `{peer}` has got messages in `{instance}` that this node has forgotten, so its machine was set \
             back to a snapshot: start it again"
        ));
    }
}

/// Dials all links again if a connection has ended because its peer has acknowledged a packet that was never sent. Others may
/// outlast a snapshot of a moment ago, and their peers would drop new messages as bytes that they have.
pub(crate) fn on_closed(shared: &Shared, connection: &Connection) {
    if let Some(ConnectionError::TransportError(err)) = connection.close_reason()
        && err.code == TransportErrorCode::PROTOCOL_VIOLATION
    {
        for session in shared.links.sessions() {
            session.redial.cancel();
        }
    }
}
