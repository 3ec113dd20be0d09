//! Benchmark of Bellwether and comparable systems: the same workload on Bellwether, Zenoh and NATS. Prints Markdown and
//! JSON lines. `scripts/bench peers` builds and runs it.
//!
//! With a hidden command it is one of the measured processes (see [`process`]), which the benchmark starts itself.

mod arguments;
mod bellwether_servers;
mod bus;
mod certificate;
mod ledger;
mod nats_servers;
mod outgoing;
mod process;
mod results;
mod servers;
mod system;
mod trio;
mod version;
mod workload;

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, bail};
use bellwether_tests::benchmark::{Machine, Report, StatusLine};
use bellwether_tests::program::find_installed;
use clap::{Parser, ValueEnum};
use tokio::signal::unix::{SignalKind, signal};

use self::arguments::{Arguments, Role};
use self::results::Results;
use self::system::System;
use self::trio::Trio;
use self::workload::Workload;

/// Duration of the warm-up before each measurement, in which routes are cached and buffers and congestion windows grow.
const WARM_UP_MS: u64 = 500;

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let outcome = match &arguments.role {
        Some(Role::Process { spec }) => process::run(spec),
        Some(Role::Server { program, arguments }) => become_server(program, arguments),
        None => measure(&arguments),
    };
    outcome.context("the benchmark failed")
}

/// Replaces this process by the server. Returns only on errors.
fn become_server(program: &Path, arguments: &[String]) -> anyhow::Result<()> {
    process::die_with_parent()?;
    Err(Command::new(program).args(arguments).exec().into())
}

fn measure(arguments: &Arguments) -> anyhow::Result<()> {
    let systems = systems(&arguments.only);
    if systems.is_empty() {
        bail!("no system left to measure");
    }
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

/// The selected systems, or all, without those that are not available.
fn systems(only: &[System]) -> Vec<System> {
    let wanted = |system: &System| only.is_empty() || only.contains(system);
    let mut systems: Vec<System> = System::value_variants().iter().copied().filter(wanted).collect();
    if systems.contains(&System::BellwetherNats) && bellwether_servers::program().is_none() {
        eprintln!("skipping Bellwether with NATS clients: BENCHMARKED_PROGRAM is not the path of the program");
        systems.retain(|system| *system != System::BellwetherNats);
    }
    if systems.contains(&System::Nats) && find_installed(nats_servers::PROGRAM).is_none() {
        eprintln!("skipping NATS: nats-server is not installed; run `apt-get install nats-server`");
        systems.retain(|system| *system != System::Nats);
    }
    systems
}

/// Measures the systems in turns, so that other load on the machine affects all of them alike.
async fn passes(arguments: &Arguments, systems: &[System]) -> anyhow::Result<Report> {
    let (mut results, status) = (Results::default(), StatusLine::on_stderr());
    for pass in 1..=arguments.passes {
        for system in systems {
            let show = |what: &str| status.show(format_args!("pass {pass} of {}: {system}, {what}", arguments.passes));
            show("start");
            let in_system = || format!("pass {pass} of {system}");
            let mut trio = Trio::start(*system).await.with_context(in_system)?;
            for workload in Workload::ALL {
                show(&format!("{} of {} B", workload.name(), workload.bytes()));
                trio.pass(workload, WARM_UP_MS).await.with_context(in_system)?;
                let pass = trio.pass(workload, arguments.pass_ms).await.with_context(in_system)?;
                results.add(*system, workload, pass);
            }
        }
    }
    Ok(results.report(systems, arguments.pass_ms).await)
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
