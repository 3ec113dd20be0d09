//! The answer to a hello, on a link or on a line between zones.

use bellwether_protocol::control::{FromAcceptor, WIRE_VERSION, Welcome};
use quinn::SendStream;

use crate::network::control_stream;
use crate::shared::Shared;

/// Sends the welcome, with the next seq of each feed. Returns false if the connection is lost.
pub(crate) async fn welcome(shared: &Shared, send: &mut SendStream, next: Vec<u64>) -> bool {
    let welcome = FromAcceptor::Welcome(Welcome {
        wire_version: WIRE_VERSION,
        node: shared.own.node.to_string(),
        epoch: shared.own.epoch.0,
        program_version: shared.program_version.clone(),
        joined: shared.members.is_established(),
        next,
    });
    control_stream::write(send, &welcome).await.is_ok()
}
