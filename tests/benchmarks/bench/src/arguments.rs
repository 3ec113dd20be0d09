//! Command line of the benchmark.

use clap::{Args, Parser, Subcommand, ValueEnum};

/// Measure Bellwether on this machine
#[derive(Debug, Parser)]
#[command(name = "scripts/bench", bin_name = "scripts/bench")]
pub(crate) struct Arguments {
    /// Number of passes of each measurement; shows the median, the lowest and the highest
    #[arg(long, global = true, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) passes: u16,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// What to measure.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Messages stored on disk, how long publishers wait for that, and reading them; beside NATS JetStream
    Disk(Disk),
    /// Messages that one and ten workers have done, and memory with a million waiting, compared with NATS JetStream
    Queues,
    /// Appends, reads, buckets, consumers and moves of streams, beside NATS JetStream and PostgreSQL
    Streams(Streams),
}

/// Options of the benchmark of feeds on disk.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Disk {
    /// Size of the folder with which nodes are started, in MB
    #[arg(long, value_name = "MB", default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) stored_mb: u32,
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
    /// Appends with a condition
    Expect,
    /// The events of one topic, and all messages to one consumer
    Read,
    /// Memory of a bucket, and its gets and puts
    Bucket,
    /// How long a move keeps requests waiting
    Move,
}
