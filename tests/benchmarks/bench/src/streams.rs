//! Benchmark of streams with a home, beside NATS JetStream and PostgreSQL if they are installed. Nodes and JetStream are
//! driven by the same client. In each part, all systems are started and filled once, and then take turns.

mod bucket;
mod expect;
mod moving;
mod read;
mod results;
mod system;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context;
use bellwether_tests::benchmark::{Report, StatusLine};
use clap::ValueEnum;
use serde_json::json;
use tokio::process::Command;
use tokio::time::Duration;

use self::results::Results;
use self::system::{Running, System};
use crate::arguments::{Streams, StreamsPart};
use crate::callers::{self, Caller, Calls};

const PAYLOAD: &[u8] = &[b'x'; 128];
/// Duration of one turn.
const TURN: Duration = Duration::from_millis(700);

/// A run of the benchmark.
struct Run<'a> {
    passes: usize,
    status: &'a StatusLine,
    results: Results,
    /// Systems whose files are read before each of their turns, with their folders.
    cached: Vec<(System, PathBuf)>,
}

pub(crate) async fn measure(options: &Streams, passes: usize, status: &StatusLine) -> anyhow::Result<Report> {
    let Streams { only, messages, keys } = options;
    let results = Results::default();
    let mut run = Run {
        passes,
        status,
        results,
        cached: Vec::new(),
    };
    let parts = if only.is_empty() {
        StreamsPart::value_variants()
    } else {
        only
    };
    for part in parts {
        run.cached.clear();
        match part {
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

    /// Lets these systems begin each turn with their files in the page cache. Some hosts empty it within a minute, which
    /// would be to the disadvantage of the system that was filled first.
    fn keep_cached(&mut self, all: &[Running]) {
        let folders = all.iter().map(|running| (running.system, running.folder().to_owned()));
        self.cached = folders.collect();
    }

    /// Begins a turn: no system pays for what another has left unwritten.
    async fn begin_turn(&self, system: System, what: &str) -> anyhow::Result<()> {
        self.show(system, what);
        Command::new("sync").status().await.context("cannot run `sync`")?;
        for (_, folder) in self.cached.iter().filter(|(cached, _)| *cached == system) {
            read_all(folder).with_context(|| format!("cannot read {}", folder.display()))?;
        }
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

/// Reads all files in a folder and below it.
fn read_all(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let read = match path.is_file() {
            true => File::open(&path).and_then(|mut file| io::copy(&mut file, &mut io::sink()).map(drop)),
            false if path.is_dir() => read_all(&path),
            false => Ok(()),
        };
        // A running server deletes files.
        read.or_else(|err| {
            if err.kind() == io::ErrorKind::NotFound {
                Ok(())
            } else {
                Err(err)
            }
        })?;
    }
    Ok(())
}
