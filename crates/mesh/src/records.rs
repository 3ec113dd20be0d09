//! Records that all nodes share: the rules by which nodes agree on them, and a register that keeps them on disk.
//! [`Mesh::share`](crate::Mesh::share) exchanges them.

pub mod agreement;
pub mod register;
pub mod stored_register;
