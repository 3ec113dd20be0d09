//! Command line of the benchmark.

use std::path::PathBuf;

use bellwether_tests::measured::read_spec;
use clap::{Args, Parser, Subcommand, ValueEnum};
use serde::{Deserialize, Serialize};

/// The command line.
#[derive(Debug, Parser)]
#[command(
    name = "scripts/bench",
    bin_name = "scripts/bench",
    override_usage = "scripts/bench [broker | mesh | scale | isolation | start | disk | queues | streams] [--passes N]",
    about = "Measure Bellwether on this machine; without a command: broker, mesh, scale, isolation and start",
    after_help = "Further benchmarks, with their own options:\n  \
        scripts/bench peers  The same workload on Bellwether, Zenoh and NATS\n  \
        scripts/bench crowd  80 and 120 nodes that start together, and 30 that are starved\n  \
        scripts/bench micro  The parts of the hot path one by one, in nanoseconds"
)]
pub(crate) struct Arguments {
    /// Number of passes of each measurement; shows the median, the lowest and the highest
    #[arg(long, global = true, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) passes: u16,
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
}

/// What to measure. The hidden commands run the processes to be measured.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Publishes and deliveries in one broker
    Broker,
    /// Throughput, latency and CPU time from one process to two others, compared with raw QUIC streams
    Mesh,
    /// Processes with 3, 5 and 9 busy and with 20 idle nodes, and their memory
    Scale,
    /// Alerts alongside a flood of logs on a slow link; needs root, ip, tc and nft
    Isolation,
    /// Time until `bellwether start` listens and has joined
    Start,
    /// Messages stored on disk, how long publishers wait for that, and reading them; beside NATS JetStream
    Disk(Disk),
    /// Messages that one and ten workers have done, and memory with a million waiting, compared with NATS JetStream
    Queues,
    /// Appends, reads, buckets, consumers and moves of streams, beside NATS JetStream and PostgreSQL
    Streams(Streams),
    #[command(hide = true)]
    Process {
        #[arg(value_parser = read_spec::<Process>)]
        process: Process,
    },
    #[command(hide = true)]
    Nodes {
        #[arg(value_parser = read_spec::<Nodes>)]
        nodes: Nodes,
    },
}

/// Options of the benchmark of feeds on disk.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Disk {
    /// Size of the folder with which nodes are started, in GB
    #[arg(long, value_name = "GB", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) stored_gb: u16,
}

/// Options of the benchmark of streams.
#[derive(Debug, Clone, Args)]
pub(crate) struct Streams {
    /// Run only these parts
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    pub(crate) only: Vec<StreamsPart>,
    /// Messages in the stream that is read, consumed and moved
    #[arg(long, value_name = "N", default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(1000..=50_000_000))]
    pub(crate) messages: u64,
    /// Keys in the bucket
    #[arg(long, value_name = "N", default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..=50_000_000))]
    pub(crate) keys: u64,
}

/// A part of the benchmark of streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum StreamsPart {
    /// Acknowledged publishes
    Publish,
    /// Acknowledged publishes to a stream with copies
    Copies,
    /// Appends with a condition
    Expect,
    /// The events of one topic, and all messages to one consumer
    Read,
    /// Memory of a bucket, and its gets and puts
    Bucket,
    /// How long a move keeps requests waiting
    Move,
}

/// One of the three measured processes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Process {
    pub(crate) carrier: Carrier,
    pub(crate) reader: Reader,
    /// The process `a` publishes, the others subscribe.
    pub(crate) name: String,
    /// A folder shared by the three processes.
    pub(crate) folder: PathBuf,
    /// The address of `a`; missing for `a` itself.
    pub(crate) seed: Option<String>,
}

/// How messages travel between the processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Carrier {
    /// One plain QUIC stream per subscriber.
    Raw,
    /// Nodes, with packets as large as the loopback interface allows.
    Mesh,
    /// Nodes, with packets of at most 1452 bytes, as on Ethernet.
    NarrowMesh,
}

/// The runtime on which a node's subscriber reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reader {
    /// The runtime of its node, which has one thread.
    Own,
    /// A separate runtime with two threads.
    Foreign,
}

/// A process with several nodes.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Nodes {
    pub(crate) nodes: usize,
    pub(crate) work: Work,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Work {
    /// The first node publishes, the others subscribe.
    Flood,
    /// Nothing.
    Idle,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str]) -> Result<Arguments, String> {
        let words = std::iter::once(&"scripts/bench").chain(words);
        Arguments::try_parse_from(words).map_err(|err| err.to_string())
    }

    #[test]
    fn the_command_is_optional_and_passes_can_come_before_or_after_it() {
        assert!(parse(&[]).is_ok_and(|all| all.command.is_none() && all.passes == 5));
        for words in [["mesh", "--passes", "3"], ["--passes", "3", "mesh"]] {
            let parsed = parse(&words);
            assert!(parsed.is_ok_and(|mesh| mesh.passes == 3 && matches!(mesh.command, Some(Command::Mesh))));
        }
    }

    #[test]
    fn an_error_shows_the_valid_usage() {
        for (words, right) in [
            (
                &["flod"][..],
                "[broker | mesh | scale | isolation | start | disk | queues | streams]",
            ),
            (&["--passes", "0"], "1..=1000"),
            (&["mesh", "--passes"], "<N>"),
            (&["mesh", "twice"], "Usage: scripts/bench mesh [OPTIONS]"),
        ] {
            let err = parse(words).expect_err("the command line is invalid");
            assert!(err.contains(right), "`{right}` is missing in: {err}");
        }
    }
}
