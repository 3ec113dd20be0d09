//! The benchmark of brokers, of meshes with up to a hundred nodes, of the program's start, of feeds on disk and
//! of streams. Prints Markdown and JSON lines. `scripts/bench` builds and runs it.
//!
//! With a hidden command it is one of the measured processes (see [`process`]), which the benchmark starts itself.

mod arguments;
mod broker;
mod callers;
mod disk;
mod isolation;
mod jetstream;
mod mesh;
mod postgres;
mod process;
mod program;
mod queues;
mod scale;
mod start;
mod streams;

use anyhow::Context;
use bellwether_tests::benchmark::{Machine, Report, StatusLine};
use clap::Parser;

use self::arguments::{Arguments, Command};

fn main() -> anyhow::Result<()> {
    let Arguments { passes, command } = Arguments::parse();
    let outcome = match command {
        Some(Command::Process { process }) => process::run(&process),
        Some(Command::Nodes { nodes }) => process::run_nodes(nodes),
        measured => measure(measured, passes.into()),
    };
    outcome.context("the benchmark failed")
}

/// Runs one benchmark, or those that are run by default.
fn measure(one: Option<Command>, passes: usize) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let benches = match one {
        Some(one) => vec![one],
        None => vec![
            Command::Broker,
            Command::Mesh,
            Command::Scale,
            Command::Isolation,
            Command::Start,
        ],
    };
    println!("{}", Machine::this());
    println!("Each result is the median of {passes} passes, with the lowest and the highest in brackets.\n");
    let status = StatusLine::on_stderr();
    for bench in benches {
        let report = runtime.block_on(report(&bench, passes, &status))?;
        status.erase();
        println!("{report}");
    }
    Ok(())
}

async fn report(bench: &Command, passes: usize, status: &StatusLine) -> anyhow::Result<Report> {
    match bench {
        Command::Broker => broker::measure(passes, status),
        Command::Mesh => mesh::measure(passes, status).await,
        Command::Scale => scale::measure(passes, status).await,
        Command::Isolation => isolation::measure(passes, status).await,
        Command::Start => start::measure(passes, status).await,
        Command::Disk(options) => disk::measure(options, passes, status).await,
        Command::Queues => queues::measure(passes, status).await,
        Command::Streams(options) => streams::measure(options, passes, status).await,
        Command::Process { .. } | Command::Nodes { .. } => anyhow::bail!("this command is not a benchmark"),
    }
}
