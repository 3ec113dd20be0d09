//! Benchmark of large meshes: real nodes with all their reports, started at the same time.

use anyhow::Context;
use bellwether_tests::benchmark::{Measurement, Report, Spread, StatusLine, cells, hundredths, mebibytes, seconds};
use bellwether_tests::{Member, cpu, memory};
use serde_json::json;
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, sleep, timeout};

use crate::program::Program;

const SIZES: [usize; 2] = [20, 100];
/// Time limit for all nodes to see each other.
const WITHIN: Duration = Duration::from_secs(300);
/// How often the members are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time until the work of joining is done.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// Duration for which the CPU time of idle nodes is measured, once per pass.
const IDLE_PASS: Duration = Duration::from_secs(5);

/// Results of one mesh.
struct Crowd {
    /// Seconds from the start of the first node until every node saw all others. There is one pass.
    joined_s: Spread,
    /// CPU time per node while idle, in per cent of one core.
    cpu_percent: Spread,
    /// Resident memory per node in bytes.
    resident_bytes: Spread,
}

/// Measures each size once, and the idle nodes `passes` times.
pub(crate) async fn measure(passes: usize, status: &StatusLine) -> anyhow::Result<Report> {
    let settings = json!({ "gossip_interval_ms": 200, "idle_pass_s": IDLE_PASS.as_secs() });
    let mut report = Report::new("crowd", settings);
    report.paragraph(
        "Processes of `bellwether start` with all reports, started together; all share this machine's cores. Goals: all \
         see all within 60 s; an idle node of 20 takes at most 0.5 % of a core, one of 100 at most 1 %.",
    );
    let mut rows = vec![cells([
        "nodes",
        "all see all after",
        "CPU of each while idle, % of a core",
        "memory",
    ])];
    for size in SIZES {
        let crowd = Crowd::measure(size, passes, status).await?;
        let row = format!("{size} nodes");
        let mut cell = |metric: &str, unit, format, spread| {
            let measurement = Measurement::new(&row, metric, unit, spread);
            report.cell(measurement, format)
        };
        rows.push(vec![
            size.to_string(),
            cell("joined", "s", seconds, crowd.joined_s),
            cell("cpu", "% of one core", hundredths, crowd.cpu_percent),
            cell("resident", "bytes", mebibytes, crowd.resident_bytes),
        ]);
    }
    report.table(&rows);
    Ok(report)
}

impl Crowd {
    async fn measure(size: usize, passes: usize, status: &StatusLine) -> anyhow::Result<Self> {
        status.show(format_args!("crowd: {size} nodes start"));
        let folder = TempDir::with_prefix("bellwether-bench-")?;
        let began = Instant::now();
        let nodes = start_all(size, &folder).await?;
        timeout(WITHIN, wait_until_all_see_all(&nodes))
            .await
            .with_context(|| format!("{size} nodes did not find each other"))?;
        let joined_s = Spread::from_iter([began.elapsed().as_secs_f64()]);
        sleep(SETTLE_TIME).await;
        let mut cpu_percent = Vec::new();
        for pass in 1..=passes {
            status.show(format_args!("crowd: pass {pass} of {passes}: {size} idle nodes"));
            let (before, began) = (cpu_s(&nodes)?, Instant::now());
            sleep(IDLE_PASS).await;
            let share = (cpu_s(&nodes)? - before) / began.elapsed().as_secs_f64();
            cpu_percent.push(100.0 * share / size as f64);
        }
        let mut resident_bytes = Vec::new();
        for node in &nodes {
            resident_bytes.push(memory::resident(node.pid()?) as f64);
        }
        Ok(Self {
            joined_s,
            cpu_percent: cpu_percent.into_iter().collect(),
            resident_bytes: resident_bytes.into_iter().collect(),
        })
    }
}

/// Starts the first node, and then all others at once with its address.
async fn start_all(size: usize, folder: &TempDir) -> anyhow::Result<Vec<Program>> {
    let first = Program::start("n0", folder.path(), None).await?;
    let (seed, path) = (first.mesh, folder.path().to_owned());
    let mut starting = JoinSet::new();
    for index in 1..size {
        let path = path.clone();
        starting.spawn(async move { Program::start(&format!("n{index}"), &path, Some(seed)).await });
    }
    let mut nodes = vec![first];
    while let Some(started) = starting.join_next().await {
        nodes.push(started??);
    }
    Ok(nodes)
}

async fn wait_until_all_see_all(nodes: &[Program]) {
    for node in nodes {
        let mut client = node.client().await;
        while client.list::<Member>("/v1/members").await.len() < nodes.len() {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// CPU time in seconds that all nodes have used so far.
fn cpu_s(nodes: &[Program]) -> anyhow::Result<f64> {
    let mut all_ns = 0;
    for node in nodes {
        all_ns += cpu::of(node.pid()?)?;
    }
    Ok(all_ns as f64 / 1e9)
}
