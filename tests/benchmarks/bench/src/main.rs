//! The benchmarks of feeds on disk, of work groups and of streams. Prints Markdown and JSON lines. `scripts/bench` builds
//! and runs this program.

mod arguments;
mod callers;
mod disk;
mod jetstream;
mod postgres;
mod program;
mod queues;
mod streams;

use anyhow::Context;
use bellwether_tests::benchmark::{Machine, StatusLine};
use clap::Parser;

use self::arguments::{Arguments, Command};

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let Arguments { passes, command } = Arguments::parse();
    println!("{}", Machine::this());
    println!("Each result is the median of {passes} passes, with the lowest and the highest in brackets.\n");
    let status = StatusLine::on_stderr();
    let report = match command {
        Command::Disk(options) => disk::measure(&options, passes.into(), &status).await,
        Command::Queues => queues::measure(passes.into(), &status).await,
        Command::Streams(options) => streams::measure(&options, passes.into(), &status).await,
    };
    status.erase();
    println!("{}", report.context("the benchmark failed")?);
    Ok(())
}
