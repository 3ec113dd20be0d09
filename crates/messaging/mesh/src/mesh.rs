//! The mesh as a whole: its start, its stop, its keys and its figures.

mod drain;
mod figures;
mod keys;
#[cfg(test)]
mod later_version;
mod start;
mod tasks;
mod too_old;

pub use self::keys::MemberKeys;
pub use self::start::{MeshError, MeshSettings};
