//! Streams, work groups and processes, and the work that a node leaves behind.

#[doc(hidden)]
pub mod backup;
pub(crate) mod inventory;
pub(crate) mod kept;
pub mod processes;
pub(crate) mod retiring;
pub mod streams;
pub(crate) mod uncaptured;
pub mod work;
