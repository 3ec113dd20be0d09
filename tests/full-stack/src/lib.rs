//! Full-stack simulation: whole nodes, with real quinn, chitchat and rustls, on a simulated network and clock.
//!
//! A seed determines everything: nodes, load, limits, faults, and the fate of each datagram. `bellwether-history`
//! checks the history of the run. The same seed gives the same history, event by event, in every process.

pub mod clock;
pub mod driver;
pub mod elections;
pub mod fault;
pub mod marker;
pub mod net;
pub mod noted;
pub mod outage;
pub mod outcome;
pub mod plan;
pub mod process;
pub mod publisher;
pub mod randomness;
pub mod record;
pub mod rng;
pub mod scenes;
pub mod seeds;
pub mod simulation;
pub mod streams;
pub mod subscriber;
pub mod watcher;
pub mod workloads;
pub mod world;
