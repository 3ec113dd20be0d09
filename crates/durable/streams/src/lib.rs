//! Streams with a home: one node numbers the messages of a stream, so that it can promise what holds for all of them.
//!
//! A node has one [`NodeStreams`], and gives its programs [`Streams`]. Each folder uses only those below it:
//!
//! - `api`: what programs, work groups and processes call.
//! - `router`: takes a request to the home of its stream.
//! - `backup`: saves and restores streams.
//! - `serving`: opens, wires, hands over and closes the streams whose home is this node.
//! - `elections`: stands and votes.
//! - `copies`: sends a log to its holders, and keeps a copy.
//! - `log`: writes, reads, removes and rewrites one open stream.
//! - `directory`: knows which streams there are.
//! - `context`: what all these use of their node.
//! - `questions`: what nodes ask each other about streams.
//! - `requests`: the types of requests, answers and errors.
//! - `rules`: decide. They are plain state, and get the time.
//!
//! The package `bellwether` exports what these need as `bellwether::streams`.

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

mod api;
mod backup;
mod context;
mod copies;
mod directory;
mod elections;
mod log;
mod purged;
mod questions;
mod requests;
mod router;
mod rules;
mod serving;

pub use self::api::{
    BucketValues, Examination, JobRemoval, KeptStream, KeyCondition, KeyError, KeyOutcome, NodeStreams, ProblemWatch,
    Removals, ServedStreams, Sight, StoredFindings, StoredStream, StrandedStream, StreamFeed, StreamItem, StreamPart,
    StreamReader, Streams, Views, is_of_stream,
};
pub use self::backup::{BackupPart, RestoreError};
pub use self::context::{Host, NodeParts};
pub use self::copies::{Copies, WorkGroups};
pub use self::directory::Directory;
pub use self::log::{StreamWatch, is_stub, origin_of};
pub use self::purged::PurgedMessages;
pub use self::questions::BackupCursor;
pub use self::requests::*;
pub use self::router::QueuedAppend;
pub use self::rules::*;
pub use self::serving::{CLOCKS_DIFFER, Departure};
