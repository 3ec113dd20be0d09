//! The workloads of the benchmark.

use bellwether_tests::measured::{Command, Load};

/// Messages per second when latency is measured.
pub(crate) const RATE: u64 = 10_000;

/// A workload: payload size and pace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Workload {
    /// As fast as both subscribers keep up, 128 B.
    SmallFlood,
    /// As fast as both subscribers keep up, 1 KiB.
    LargeFlood,
    /// [`RATE`] messages of 128 B per second, at equal intervals.
    Even,
    /// [`RATE`] messages of 128 B per second, ten in a row.
    Ticks,
}

impl Workload {
    /// All workloads, in the order in which they run.
    pub(crate) const ALL: [Self; 4] = [Self::SmallFlood, Self::LargeFlood, Self::Even, Self::Ticks];

    /// The workload's name in JSON.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::SmallFlood | Self::LargeFlood => "flood",
            Self::Even => "even",
            Self::Ticks => "ticks",
        }
    }

    /// Size of each payload in bytes.
    pub(crate) fn bytes(self) -> usize {
        match self {
            Self::LargeFlood => 1024,
            Self::SmallFlood | Self::Even | Self::Ticks => 128,
        }
    }

    /// The command for the publisher.
    pub(crate) fn command(self, ms: u64) -> Command {
        let bytes = self.bytes();
        let load = Load { bytes, ms };
        match self {
            Self::SmallFlood | Self::LargeFlood => Command::Flood(load),
            Self::Even => Command::Even(load, RATE),
            Self::Ticks => Command::Ticks(load, RATE),
        }
    }
}
