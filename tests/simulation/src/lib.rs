//! Simulation of the mesh: many nodes on one thread, from a seed, without sockets, tasks or clocks.
//!
//! Brokers, rosters, feeds and interest are the real implementations; the network, gossip and the order of events are
//! simulated. The events at publishers and subscribers are recorded as a history and checked by `bellwether-history`.
//! The same seed gives the same history, byte for byte.
//!
//! Start reading at [`Run`], then `world.rs`. Work groups have a simulation of their own, [`WorkRun`], and so
//! have the copies of streams, [`ReplicationRun`], and many zones, [`ZoneCounts`]. Elections have a model check: see
//! [`Bounds`].

mod plan;
mod random;
mod run;

mod disruption;
mod fault;
mod time;
mod world;

mod catch_up;
mod close;
mod network;
mod transport;

mod admission;
mod copies;
mod gossip;
mod inbound;
mod lifecycle;
mod membership;
mod outbound;
mod ping;
mod process;
mod session;
mod storage;

mod levels;
mod names;
mod reading;
mod workload;

mod marker;
mod tally;

mod elections;
mod replication;
mod work;
mod zones;

pub use self::elections::{Bounds, Counterexample};
pub use self::marker::{Marker, Markers};
pub use self::replication::ReplicationRun;
pub use self::run::{ClusterKeys, Failure, Run, cluster_keys};
pub use self::tally::Tally;
pub use self::work::WorkRun;
pub use self::zones::ZoneCounts;
