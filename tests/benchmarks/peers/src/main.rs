//! Benchmark of the same workload on Bellwether and Zenoh. Prints Markdown and JSON lines. `scripts/bench peers` builds and
//! runs it.
//!
//! With a hidden command it is one of the measured processes (see [`process`]), which the benchmark starts itself.

mod arguments;
mod bus;
mod certificate;
mod ledger;
mod outgoing;
mod process;
mod results;
mod system;
mod trio;
mod version;
mod workload;

use anyhow::{Context, bail};
use bellwether_tests::benchmark::{Machine, Report, StatusLine};
use clap::{Parser, ValueEnum};
use tokio::signal::unix::{SignalKind, signal};

use self::arguments::{Arguments, Role};
use self::results::Results;
use self::system::System;
use self::workload::Workload;

/// Duration of the warm-up before each measurement, in which routes are cached and buffers and congestion windows grow.
const WARM_UP_MS: u64 = 300;

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let outcome = match &arguments.role {
        Some(Role::Process { spec }) => process::run(spec),
        None => measure(&arguments),
    };
    outcome.context("the benchmark failed")
}

fn measure(arguments: &Arguments) -> anyhow::Result<()> {
    let mut systems = System::value_variants().to_vec();
    systems.retain(|system| arguments.only.is_empty() || arguments.only.contains(system));
    // Child processes are killed when the thread that started them ends, so all are started by this thread.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    println!("{}", Machine::this());
    println!(
        "Each result is the median of {} passes, with the lowest and the highest in brackets.\n",
        arguments.passes
    );
    println!("{}", runtime.block_on(unless_stopped(passes(arguments, &systems)))?);
    Ok(())
}

/// Measures the systems in turns, so that other load on the machine affects all of them alike.
async fn passes(arguments: &Arguments, systems: &[System]) -> anyhow::Result<Report> {
    let (mut results, status) = (Results::default(), StatusLine::on_stderr());
    for pass in 1..=arguments.passes {
        for system in systems {
            let show = |what: &str| status.show(format_args!("pass {pass} of {}: {system}, {what}", arguments.passes));
            show("start");
            let in_system = || format!("pass {pass} of {system}");
            let mut trio = trio::start(*system).await.with_context(in_system)?;
            for workload in Workload::ALL {
                show(&format!("{} of {} B", workload.name(), workload.bytes()));
                trio.pass(workload.command(WARM_UP_MS)).await.with_context(in_system)?;
                let pass = trio
                    .pass(workload.command(arguments.pass_ms))
                    .await
                    .with_context(in_system)?;
                results.add(*system, workload, pass);
            }
        }
    }
    Ok(results.report(systems, arguments.pass_ms))
}

/// Ends `work` with an error on SIGINT or SIGTERM, so that child processes and temporary folders are cleaned up.
async fn unless_stopped<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        done = work => done,
        _ = interrupt.recv() => bail!("interrupted"),
        _ = terminate.recv() => bail!("terminated"),
    }
}
