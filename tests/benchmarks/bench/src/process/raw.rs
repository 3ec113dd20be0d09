//! Raw QUIC, the lower bound for comparison: one stream from the publisher to each subscriber. There is no broker, no
//! signature and no sequence, and only an occasional progress report as acknowledgement.
//!
//! To measure only the overhead of the mesh, the rest is as in the mesh: one thread per process, TLS by ring, socket
//! buffers and windows, writes of up to 64 KiB, and reading in place.

mod endpoint;
mod frames;
mod outbox;
mod publisher;
mod subscriber;

pub(crate) use self::publisher::{Listening, RawOutgoing};
pub(crate) use self::subscriber::RawSubscriber;
