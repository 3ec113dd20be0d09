//! What can be wrong in a mesh. Each [`Kind`] of problem has one [`Row`], which alerts, `doctor`, `top` and the dashboard
//! all follow.
//!
//! Pure: no sockets, no tasks, no clock.

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

mod problem;
mod row;
mod table;

pub use self::problem::Problem;
pub use self::row::{About, Course, Row};
pub use self::table::Kind;
