//! Benchmarks for single steps of a message's path, so that a regression is located and not just noticed.
//!
//! `scripts/bench micro` runs all of them; `scripts/bench micro -- sign` only those whose name contains the word. Each
//! line reads per message: nanoseconds, messages (`elem`) per second, and below them allocations. The results of the
//! last run are kept in `target/criterion`, and the change is printed.

mod meter;
mod watch;

pub mod sample;

pub use self::meter::Meter;
pub use self::watch::Watch;
