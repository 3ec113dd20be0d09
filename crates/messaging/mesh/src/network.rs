//! What links are made of: sockets, QUIC endpoints, identities, and the frames of a control stream.

pub(crate) mod advertised;
pub(crate) mod close;
mod coalescing;
pub(crate) mod control_stream;
pub(crate) mod endpoint;
pub(crate) mod host;
pub(crate) mod identity;
pub(crate) mod pending;
pub(crate) mod probe;
pub(crate) mod socket;
pub(crate) mod tokio_socket;
pub(crate) mod unauthenticated;
