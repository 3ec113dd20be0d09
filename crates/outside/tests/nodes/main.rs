//! Nodes that send to systems outside the mesh. These are servers of the tests, reached over connections in memory: no
//! test opens a socket to them, or looks up a name.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod host;
mod network;
mod verifier;

mod changes;
mod chats;
mod mail;
mod on_call;
mod pages;
mod proxies;
mod quotes;
mod restarts;
mod webhooks;
