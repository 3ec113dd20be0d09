//! Command line of the benchmark.

use std::net::SocketAddr;
use std::path::PathBuf;

use bellwether_tests::measured::read_spec;
use clap::{Parser, Subcommand};
use serde::{Deserialize, Serialize};

use crate::system::System;

/// The command line.
#[derive(Debug, Parser)]
#[command(
    name = "scripts/bench peers",
    about = "Compare Bellwether with Zenoh on this machine: from one process to two others over loopback",
    args_conflicts_with_subcommands = true
)]
pub(crate) struct Arguments {
    /// Number of passes of each measurement; shows the median, the lowest and the highest
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) passes: u16,
    /// Duration of each measurement in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 3_000, value_parser = clap::value_parser!(u64).range(100..=60_000))]
    pub(crate) pass_ms: u64,
    /// Measure only these systems, separated by commas
    #[arg(long, value_enum, value_name = "SYSTEM", value_delimiter = ',')]
    pub(crate) only: Vec<System>,
    #[command(subcommand)]
    pub(crate) role: Option<Role>,
}

/// The hidden command, with which this program starts itself again.
#[derive(Debug, Subcommand)]
pub(crate) enum Role {
    /// One of the three measured processes
    #[command(hide = true)]
    Process {
        #[arg(value_parser = read_spec::<ProcessSpec>)]
        spec: ProcessSpec,
    },
}

/// The role of one of the three measured processes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ProcessSpec {
    pub(crate) system: System,
    /// [`PUBLISHER`] publishes, the others subscribe.
    pub(crate) index: u8,
    /// A folder shared by the three processes.
    pub(crate) folder: PathBuf,
    /// The address on which this process listens.
    pub(crate) address: SocketAddr,
    /// The addresses of the processes started before this one.
    pub(crate) earlier: Vec<SocketAddr>,
}

/// The [index](ProcessSpec::index) of the publishing process.
pub(crate) const PUBLISHER: u8 = 0;
/// Number of measured processes.
pub(crate) const PROCESSES: usize = 3;

impl ProcessSpec {
    /// The name of the process: `a`, `b` or `c`.
    pub(crate) fn name(&self) -> String {
        char::from(b'a' + self.index).to_string()
    }
}
