//! The NATS listener as clients see it: bytes on a socket, with nodes behind it.

#![expect(clippy::unwrap_used, reason = "a failed setup fails the test")]

mod access;
mod conversation;
mod failover;
mod headers;
mod jetstream;
mod limits;
mod mesh;
mod spools;
mod test_server;
mod tls;
mod wire;
