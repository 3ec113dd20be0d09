//! Streams with a home: one node numbers the messages of a stream, so that it can promise what holds for all of them.
//!
//! `rules` decide: they are plain state, and get the time. `requests` has the types that programs use. `tasks` run
//! both with the disk and the mesh. A node has one [`Home`], and gives its programs [`Streams`].
//! The package `bellwether` exports what these need as `bellwether::streams`.

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

mod requests;
mod rules;
mod tasks;

pub use self::requests::*;
pub use self::rules::*;
pub use self::tasks::*;
