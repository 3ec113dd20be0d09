//! A measured process, controlled by commands on standard input.

use std::convert::Infallible;
use std::sync::Arc;

use anyhow::{Context, bail};
use bellwether_tests::measured::{Command, Commands, Publisher, SUBSCRIBERS};
use rustix::process::{Signal, set_parent_process_death_signal};

use crate::arguments::{PUBLISHER, ProcessSpec};
use crate::bus::{Arrivals, Bus};
use crate::ledger::Ledger;
use crate::outgoing::BusOutgoing;

/// Runs until standard input ends.
pub(crate) fn run(spec: &ProcessSpec) -> anyhow::Result<()> {
    die_with_parent()?;
    let runtime = spec.system.runtime()?;
    let outcome = runtime.block_on(take_part(spec));
    // A pending read of standard input, in a blocking thread, must not keep the program from exiting.
    runtime.shutdown_background();
    outcome.with_context(|| format!("{} of {}", spec.name(), spec.system))
}

/// Makes the system kill this process when its parent ends for any reason.
fn die_with_parent() -> anyhow::Result<()> {
    Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
}

async fn take_part(spec: &ProcessSpec) -> anyhow::Result<()> {
    let bus = Bus::join(spec).await?;
    println!("started");
    let mut commands = Commands::on_stdin();
    if spec.index == PUBLISHER {
        let (outgoing, answers) = BusOutgoing::new(bus.clone());
        let arrivals = bus.subscribe(Arc::new(answers)).await?;
        println!("ready");
        unless_fault(arrivals, Publisher::new(outgoing, SUBSCRIBERS).run(&mut commands)).await
    } else {
        let ledger = Arc::new(Ledger::new(spec.index));
        let arrivals = bus.subscribe(ledger.clone()).await?;
        println!("ready");
        unless_fault(arrivals, report(&ledger, &mut commands)).await
    }
}

/// Answers the commands of a subscriber.
async fn report(ledger: &Ledger, commands: &mut Commands) -> anyhow::Result<()> {
    while let Some(command) = commands.next().await? {
        match command {
            Command::Report => println!("{}", ledger.tally().report()),
            other => bail!("a subscriber does not support {other:?}"),
        }
    }
    Ok(())
}

async fn unless_fault(arrivals: Arrivals, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    tokio::select! {
        fault = arrivals => match fault.context("the subscription's task panicked")? {
            Err(fault) => Err(fault),
            Ok(never) => {
                let never: Infallible = never;
                match never {}
            }
        },
        done = work => done,
    }
}
