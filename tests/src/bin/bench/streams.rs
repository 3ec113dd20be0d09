//! Benchmark of streams with a home, beside NATS JetStream and PostgreSQL if they are installed. Nodes and JetStream are
//! driven by the same client. In each part, all systems are started and filled once, and then take turns.

mod bucket;
mod expect;
mod moving;
mod publish;
mod read;
mod results;
mod system;

use anyhow::Context;
use bellwether_tests::benchmark::{Report, StatusLine};
use clap::ValueEnum;
use serde_json::json;
use tokio::process::Command;
use tokio::time::Duration;

use self::results::Results;
use self::system::System;
use crate::arguments::{Streams, StreamsPart};
use crate::callers::{self, Caller, Calls};

const PAYLOAD: &[u8] = &[b'x'; 128];
/// Duration of one turn.
const TURN: Duration = Duration::from_secs(2);

/// A run of the benchmark.
struct Run<'a> {
    passes: usize,
    status: &'a StatusLine,
    results: Results,
}

pub(crate) async fn measure(options: &Streams, passes: usize, status: &StatusLine) -> anyhow::Result<Report> {
    let Streams { only, messages, keys } = options;
    let results = Results::default();
    let mut run = Run {
        passes,
        status,
        results,
    };
    let parts = if only.is_empty() {
        StreamsPart::value_variants()
    } else {
        only
    };
    for part in parts {
        match part {
            StreamsPart::Publish => publish::measure(&mut run, &publish::WITHOUT_COPIES).await?,
            StreamsPart::Copies => publish::measure(&mut run, &publish::WITH_COPIES).await?,
            StreamsPart::Expect => expect::measure(&mut run).await?,
            StreamsPart::Read => read::measure(&mut run, *messages).await?,
            StreamsPart::Bucket => bucket::measure(&mut run, *keys).await?,
            StreamsPart::Move => moving::measure(&mut run, *messages).await?,
        }
    }
    let settings = json!({"payload_bytes": PAYLOAD.len(), "messages": messages, "keys": keys});
    let mut report = Report::new("streams", settings);
    report.paragraph(format_args!(
        "Messages have {} B. The stream that is read has {messages} of them, and the bucket {keys} keys.",
        PAYLOAD.len()
    ));
    run.results.add_to_report(&mut report);
    Ok(report)
}

impl Run<'_> {
    fn show(&self, system: System, what: &str) {
        self.status.show(format_args!("streams: {system}: {what}"));
    }

    /// Begins a turn: no system pays for what another has left unwritten.
    async fn begin_turn(&self, system: System, what: &str) -> anyhow::Result<()> {
        self.show(system, what);
        Command::new("sync").status().await.context("cannot run `sync`")?;
        Ok(())
    }

    /// Lets the clients of each system call for a turn in each pass, and notes `value` of their calls.
    async fn take_turns<C: Caller>(
        &mut self,
        metric: results::Metric,
        mut all: Vec<(System, Vec<C>)>,
        value: fn(&Calls) -> f64,
    ) -> anyhow::Result<()> {
        for _ in 0..self.passes {
            for (system, callers) in &mut all {
                self.begin_turn(*system, &metric.to_string()).await?;
                let calls = callers::run(callers, TURN).await;
                let calls = calls.with_context(|| format!("{system}: {metric}"))?;
                self.results.add(metric, *system, value(&calls));
            }
        }
        Ok(())
    }
}
