//! The NATS client protocol: NATS clients in any language use the mesh through the listener of a node on their host.
//!
//! [`parse_subject`] and [`write_subject`] translate between subjects and topics, [`parse`] reads operations, `client`
//! carries them out, `connection` does the I/O, and `listener` is the entry.
//!
//! Supported: order per publisher and subject, queue groups across all nodes, request and reply, headers, `echo`,
//! `verbose`, no responders, the limits of a principal, and the part of JetStream that consumers use. Not supported:
//! accounts and leaf nodes. NATS cannot report lost messages to a client, so they are counted and logged. A client that
//! does not read is disconnected.

// Input from the network must never panic this process.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

mod operation;
mod parser;

mod long_subject;
mod subject;
mod subject_pattern;
mod token;

mod connect;
mod fault;
mod headers;

mod destination;
mod draft_builder;
mod message_encoder;
mod pings;
mod subscriptions;

mod jetstream;

mod announce;
mod client;
mod confirmations;
mod connection;
mod listener;
mod server_context;

pub use self::jetstream::backup::keep_consumers;
pub use self::listener::{BindError, Nats, NatsSettings, ServeError};
pub use self::operation::{Operation, Publish};
pub use self::parser::{MAX_CONNECT_BYTES, MAX_CONTROL_LINE_BYTES, ParseError, Parsed, parse};
pub use self::subject::{parse_subject, write_subject};
