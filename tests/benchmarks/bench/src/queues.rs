//! Benchmark of work groups: messages that workers have done per second, and the memory of a node with many that wait.
//! NATS JetStream does the same in turns, if its server is installed. Both keep the messages on disk.

mod client;
mod embedded;
mod jetstream;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, bail};
use bellwether_client::Client;
use bellwether_tests::benchmark::{Measurement, Report, StatusLine, cells, count, mebibytes};
use bellwether_tests::{memory, program};
use serde_json::json;
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, timeout};
use tokio_util::sync::CancellationToken;

const PAYLOAD_BYTES: usize = 128;
/// Messages that are worked on in each measurement.
const MESSAGES: u64 = 100_000;
/// Messages that wait when memory is measured.
const WAITING: u64 = 1_000_000;
const WORKERS: [usize; 2] = [1, 10];
/// Jobs that a worker has without an answer at most, in each system.
const CAPACITY: u32 = 1_000;
/// Longest time for one measurement.
const WITHIN: Duration = Duration::from_secs(180);

/// The system to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum System {
    /// Workers that contain a node.
    Embedded,
    /// Programs that connect to a node with `bellwether-client`.
    Client,
    JetStream,
}

impl System {
    fn name(self) -> &'static str {
        match self {
            Self::Embedded => "Bellwether, in the node's process",
            Self::Client => "Bellwether, client package",
            Self::JetStream => "NATS JetStream",
        }
    }
}

/// Results of one system.
#[derive(Debug, Default)]
struct Results {
    /// Messages per second, by number of workers.
    rates: [Vec<f64>; WORKERS.len()],
    /// Resident bytes without messages, and with [`WAITING`].
    memory: [Vec<f64>; 2],
}

pub(crate) async fn measure(passes: usize, status: &StatusLine) -> anyhow::Result<Report> {
    let mut systems = vec![System::Embedded, System::Client];
    match program::find_installed(crate::jetstream::PROGRAM) {
        Some(_) => systems.push(System::JetStream),
        None => eprintln!("skipping NATS JetStream: nats-server is not installed"),
    }
    let mut all: Vec<(System, Results)> = systems.into_iter().map(|system| (system, Results::default())).collect();
    for pass in 1..=passes {
        for (system, results) in &mut all {
            let show = |what: &str| {
                status.show(format_args!(
                    "queues: pass {pass} of {passes}: {}: {what}",
                    system.name()
                ))
            };
            for (workers, rates) in WORKERS.into_iter().zip(&mut results.rates) {
                show(&format!("{workers} workers"));
                // Not in `/tmp`, which may be in memory.
                let folder = TempDir::with_prefix_in("bench-queues-", ".")?;
                let rate = timeout(WITHIN, rate(*system, workers, folder.path()));
                rates.push(
                    rate.await
                        .with_context(|| format!("{} takes too long", system.name()))??,
                );
            }
            // The memory of a process that does other things, too, would prove nothing.
            if *system != System::Embedded {
                show("a million messages wait");
                let folder = TempDir::with_prefix_in("bench-queues-", ".")?;
                let waiting = timeout(WITHIN, waiting(*system, folder.path()));
                let bytes = waiting
                    .await
                    .with_context(|| format!("{} takes too long", system.name()))??;
                for (bytes, of) in bytes.into_iter().zip(&mut results.memory) {
                    of.push(bytes as f64);
                }
            }
        }
    }
    Ok(report(&all))
}

/// Counts finished jobs, and ends the workers.
#[derive(Debug, Clone)]
struct Progress {
    done: Arc<AtomicU64>,
    is_over: CancellationToken,
}

impl Progress {
    fn new() -> Self {
        Self {
            done: Arc::default(),
            is_over: CancellationToken::new(),
        }
    }

    fn count(&self) {
        if self.done.fetch_add(1, Ordering::Relaxed) + 1 == MESSAGES {
            self.is_over.cancel();
        }
    }
}

/// Messages that this many workers have done per second.
async fn rate(system: System, workers: usize, folder: &Path) -> anyhow::Result<f64> {
    match system {
        System::Embedded => embedded::rate(workers, folder).await,
        System::Client => {
            let node = client::start(folder).await?;
            client::publish(&node, MESSAGES).await?;
            let client = Client::connect(format!("http://{}", node.http)).await?;
            client::work(workers, &client).await
        }
        System::JetStream => {
            let server = jetstream::start(folder).await?;
            jetstream::publish(&server, MESSAGES).await?;
            jetstream::work(workers, &server).await
        }
    }
}

/// Resident bytes of the server without messages, and with many that wait.
async fn waiting(system: System, folder: &Path) -> anyhow::Result<[u64; 2]> {
    Ok(match system {
        System::Embedded => bail!("it is not measured"),
        System::Client => {
            let node = client::start(folder).await?;
            let pid = node.pid()?;
            let before = memory::resident(pid);
            client::publish(&node, WAITING).await?;
            let client = Client::connect(format!("http://{}", node.http)).await?;
            client::until_pending(&client).await?;
            [before, memory::resident(pid)]
        }
        System::JetStream => {
            let server = jetstream::start(folder).await?;
            let before = memory::resident(server.pid()?);
            jetstream::publish(&server, WAITING).await?;
            [before, memory::resident(server.pid()?)]
        }
    })
}

/// Waits for the workers. Returns the messages per second.
async fn finish(mut running: JoinSet<anyhow::Result<()>>, began: Instant) -> anyhow::Result<f64> {
    while let Some(worker) = running.join_next().await {
        worker??;
    }
    Ok(MESSAGES as f64 / began.elapsed().as_secs_f64())
}

fn report(all: &[(System, Results)]) -> Report {
    let settings = json!({ "payload_bytes": PAYLOAD_BYTES, "messages": MESSAGES, "capacity": CAPACITY });
    let mut report = Report::new("queues", settings);
    report.paragraph(format_args!(
        "One server keeps messages of {PAYLOAD_BYTES} B on disk. Workers acknowledge each message, and have up to {} without an \
         answer. Memory is that of the server.",
        count(CAPACITY.into())
    ));
    let mut rows = vec![cells([
        "workers are",
        "done/s, 1 worker",
        "done/s, 10 workers",
        "memory",
        "memory with a million waiting",
    ])];
    for (system, results) in all {
        let mut row = vec![system.name().to_owned()];
        for (workers, rates) in WORKERS.iter().zip(&results.rates) {
            let measurement = Measurement::new(system.name(), "done", "1/s", rates.iter().copied().collect());
            row.push(report.cell(measurement.with("workers", *workers), count));
        }
        for (metric, bytes) in ["memory", "memory_waiting"].into_iter().zip(&results.memory) {
            let measurement = Measurement::new(system.name(), metric, "B", bytes.iter().copied().collect());
            row.push(match bytes.is_empty() {
                true => "–".to_owned(),
                false => report.cell(measurement, mebibytes),
            });
        }
        rows.push(row);
    }
    report.table(&rows);
    report
}
