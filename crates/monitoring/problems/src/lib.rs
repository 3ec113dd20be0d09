//! What can be wrong in a mesh. Each [`Kind`] of problem has one [`Row`], which alerts, `doctor`, `top` and the dashboard
//! all follow. [`judge`] finds the problems in the [`Facts`] that a node reports.
//!
//! Pure: no sockets, no tasks, no clock.

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

mod facts;
mod judge;
mod judgement;
pub mod limits;
pub mod own;
mod problem;
pub mod remedy;
mod row;
mod table;
pub mod words;

pub use self::facts::{Facts, Lists, Roster};
pub use self::judge::{WHOLE_MESH, copies_commands, is_part_of, judge, stream_problems, too_old, unprotected_streams};
pub use self::judgement::{Judged, Judgement, MemberCount};
pub use self::problem::Problem;
pub use self::row::{About, Check, Course, Level, Row};
pub use self::table::Kind;
