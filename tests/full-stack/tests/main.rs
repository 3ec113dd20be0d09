//! Stories of whole nodes on the simulated network and clock. They are one program, since each program compiles parts of the node
//! again. A planted bug is in force for its whole process, so each test needs a process of its own, as `cargo nextest` gives it.

#![expect(clippy::unwrap_used, reason = "a failed set-up fails the test")]

mod fleet;
mod hours;
mod returns;
mod same_seed;
mod sites;
