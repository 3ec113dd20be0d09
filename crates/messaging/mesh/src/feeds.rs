//! Messages between nodes: writing, reading and confirming feeds, their replays and their copies.

pub(crate) mod confirmation;
pub(crate) mod copies;
pub(crate) mod history;
mod interest;
pub(crate) mod replay;
