//! Runs seeds of the simulated mesh and checks each: `simulate --seeds 20000`.

mod batch;
mod elections;
mod planted;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::Context;
use bellwether_history::{Event, Report};
use bellwether_simulation::{Failure, ReplicationRun, Run, WorkRun, ZoneCounts, cluster_keys};
use clap::Parser;

use self::batch::Batch;

/// A run of fewer seeds need not reach every marker.
const MARKED_FROM: u64 = 2_000;
/// Violations of one seed that are printed.
const SHOWN: usize = 8;

/// Simulate meshes, each from a seed, and check what their publishers and subscribers saw
#[derive(Debug, Parser)]
struct Arguments {
    /// Number of seeds to run; 20,000 by default, or 2,000 with `--planted`
    #[arg(long, value_name = "N", conflicts_with = "seed")]
    seeds: Option<u64>,
    /// First seed
    #[arg(long, value_name = "SEED", default_value_t = 0, conflicts_with = "seed")]
    from: u64,
    /// Number of seeds to run at the same time
    #[arg(long, value_name = "N", default_value_t = 2)]
    threads: usize,
    /// Plant one bug after the other, and fail if one is not found
    #[arg(long, conflicts_with = "seed")]
    planted: bool,
    /// Run 20 zones of 50 nodes without faults, and count their connections, frames and bytes
    #[arg(long, exclusive = true)]
    zones: bool,
    /// Check every order of the steps of elections within bounds such as `elections=2,groups=1`; without any, within the
    /// usual ones, which must also show each planted bug
    #[arg(long, value_name = "BOUNDS", num_args = 0.., exclusive = true)]
    elections: Option<Vec<String>>,
    /// Run only this seed, and print what happened
    #[arg(long)]
    seed: Option<u64>,
    /// Run the work group of the seed, not its mesh
    #[arg(long, requires = "seed")]
    work: bool,
    /// Run the stream with copies of the seed, not its mesh
    #[arg(long, requires = "seed", conflicts_with_all = ["work", "events"])]
    replication: bool,
    /// Write the seed's history to this file, one event per line
    #[arg(long, value_name = "FILE", requires = "seed")]
    events: Option<PathBuf>,
}

fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    if let Some(bounds) = &arguments.elections {
        return elections::check(bounds);
    }
    let (seeds, events) = (arguments.seeds, arguments.events.as_deref());
    match arguments.seed {
        Some(seed) if arguments.work => run_one_of_work(seed, events),
        Some(seed) if arguments.replication => Ok(run_one_of_replication(seed)),
        Some(seed) => run_one(seed, events),
        None if arguments.zones => {
            print!("{}", ZoneCounts::run(20, 50, &cluster_keys()[0])?);
            Ok(ExitCode::SUCCESS)
        }
        None if arguments.planted => planted::find_all(seeds.unwrap_or(2_000)),
        None => run_many(arguments.from, seeds.unwrap_or(20_000), arguments.threads.max(1)),
    }
}

fn run_many(from: u64, seeds: u64, threads: usize) -> anyhow::Result<ExitCode> {
    let began = Instant::now();
    let batch = Batch::run(from, seeds, threads);
    let took = began.elapsed().as_secs_f64();
    print!("{}{}{}", batch.tally, batch.report, batch.markers);
    println!(
        "{seeds} seeds from {from} in {took:.1} s on {threads} threads: {:.0} seeds/s, {} failed",
        seeds as f64 / took,
        batch.failed.len()
    );
    let mut is_good = batch.failed.is_empty();
    for (nth, (seed, flag, failure)) in batch.failed.iter().enumerate() {
        if nth < SHOWN {
            println!("\nseed {seed} failed:\n{}", first_lines(failure));
            println!("again: cargo run -p bellwether-simulation -- {flag}--seed {seed}");
        } else {
            println!("seed {seed} failed: {}", failure.lines().next().unwrap_or_default());
        }
    }
    if seeds >= MARKED_FROM {
        for marker in batch.markers.missing() {
            println!("never reached: {}", marker.description());
            is_good = false;
        }
    }
    Ok(if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn run_one(seed: u64, events: Option<&Path>) -> anyhow::Result<ExitCode> {
    let run = Run::new(seed, &cluster_keys());
    write_events(&run.events, events)?;
    println!("seed {seed}: {}", run.plan());
    Ok(print_result(&run.tally.to_string(), run.check()))
}

fn run_one_of_work(seed: u64, events: Option<&Path>) -> anyhow::Result<ExitCode> {
    let run = WorkRun::new(seed);
    write_events(&run.events, events)?;
    Ok(print_result("", run.check()))
}

fn run_one_of_replication(seed: u64) -> ExitCode {
    let run = ReplicationRun::new(seed);
    println!("{} messages committed", run.committed);
    run.check()
        .map_or_else(|failure| print_result("", Err(failure)), |()| ExitCode::SUCCESS)
}

/// Prints what happened in a run, or how it failed.
fn print_result(tally: &str, checked: Result<Report, Failure>) -> ExitCode {
    match checked {
        Ok(report) => {
            print!("{tally}{report}");
            ExitCode::SUCCESS
        }
        Err(failure) => {
            println!("{}", first_lines(&failure.to_string()));
            ExitCode::FAILURE
        }
    }
}

/// Writes a history, if there is a file for it.
fn write_events(events: &[Event], path: Option<&Path>) -> anyhow::Result<()> {
    let Some(path) = path else { return Ok(()) };
    bellwether_history::write(path, events).with_context(|| format!("cannot write {}", path.display()))
}

fn first_lines(text: &str) -> String {
    let lines: Vec<&str> = text.lines().take(SHOWN).collect();
    lines.join("\n")
}
