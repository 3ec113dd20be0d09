//! Streams with a home: one node numbers the messages of a stream, so that it can promise what holds for all of them.
//!
//! `rules` decide: they are plain state, and get the time. `requests` has the types that programs use. `tasks` run
//! both with the disk and the mesh. A node has one [`Home`], and gives its programs [`Streams`].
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
mod questions;
mod requests;
mod router;
mod rules;
mod serving;

pub use self::api::{
    BucketValues, Examination, Home, JobRemoval, KeyCondition, KeyError, KeyOutcome, KnownAlerts, ProblemAlert,
    ProblemWatch, Removals, ServedStreams, StoredFindings, StoredStream, StreamFeed, StreamItem, StreamPart,
    StreamReader, Streams, Views, is_of_stream,
};
pub use self::backup::{BackupPart, RestoreError};
pub use self::context::{Host, NodeParts};
pub use self::copies::{Holdings, WorkGroups};
pub use self::directory::Directory;
pub use self::log::{StreamWatch, is_stub, origin_of};
pub use self::questions::BackupCursor;
pub use self::requests::*;
pub use self::rules::*;
