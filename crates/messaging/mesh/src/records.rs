//! Records that all nodes share: how they agree on them, as rules without tasks. [`Mesh::share`](crate::Mesh::share) exchanges
//! them.

pub mod agreement;
pub(crate) mod comparison;
pub mod listing;
pub mod register;
