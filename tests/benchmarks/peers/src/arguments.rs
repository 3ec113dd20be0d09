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
    about = "Compare Bellwether with other systems on this machine: from one process to two others over loopback",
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

/// The hidden commands, with which this program starts itself again.
#[derive(Debug, Subcommand)]
pub(crate) enum Role {
    /// One of the three measured processes
    #[command(hide = true)]
    Process {
        #[arg(value_parser = read_spec::<ProcessSpec>)]
        spec: ProcessSpec,
    },
    /// A server that must not outlive the benchmark
    #[command(hide = true)]
    Server {
        program: PathBuf,
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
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
    /// The address on which this process listens, or that of its server.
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

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str]) -> Result<Arguments, String> {
        let words = std::iter::once(&"scripts/bench peers").chain(words);
        Arguments::try_parse_from(words).map_err(|err| err.to_string())
    }

    #[test]
    fn systems_can_be_selected() {
        assert!(parse(&[]).is_ok_and(|all| all.only.is_empty() && all.passes == 5 && all.pass_ms == 3_000));
        let some = parse(&["--only", "nats,bellwether", "--passes", "1"]);
        assert!(some.is_ok_and(|some| some.only == [System::Nats, System::Bellwether] && some.passes == 1));
        let err = parse(&["--only", "redis"]).expect_err("the system is unknown");
        assert!(
            err.contains("bellwether, zenoh-tcp, zenoh-quic, nats, bellwether-nats"),
            "{err}"
        );
    }

    #[test]
    fn the_arguments_of_a_server_are_passed_unchanged() {
        let server = parse(&["server", "/usr/sbin/nats-server", "--port", "1"]);
        let Ok(Some(Role::Server { program, arguments })) = server.map(|read| read.role) else {
            panic!("not a server");
        };
        assert_eq!(program, PathBuf::from("/usr/sbin/nats-server"));
        assert_eq!(arguments, ["--port", "1"]);
    }
}
