//! The client with real nodes and their gateways, with a scripted server, and through a proxy that cuts connections.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod cutting_proxy;
#[expect(dead_code, reason = "its `main` reads the arguments")]
#[path = "../../examples/connected.rs"]
mod example;
mod script;
mod test_mesh;

mod any_thread;
mod batches;
mod buckets;
mod calls;
mod mesh;
mod publishing;
mod requests;
mod resuming;
mod streams;
#[cfg(feature = "tls")]
mod tls;
mod transports;
mod working;
