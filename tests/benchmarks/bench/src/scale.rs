//! Benchmark of more nodes in one process, busy and idle.

use anyhow::ensure;
use bellwether_tests::benchmark::{
    Measurement, Report, Spread, StatusLine, cells, count, hundredths, mebibytes, per_cent,
};
use bellwether_tests::measured::{Child, Command, Load, WINDOW};
use serde_json::json;
use tokio::time::{Duration, sleep};

use crate::arguments::{Nodes, Work};
use crate::mesh::{self, MESH};

/// Numbers of busy nodes: one publishes, the others subscribe. The others are compared with the first.
const BUSY_NODES: [usize; 3] = [3, 5, 9];
const BYTES: usize = 128;
const PASS_MS: u64 = 2_000;
const WARM_UP_MS: u64 = 500;
const IDLE: usize = 20;
/// Duration of a pass with idle nodes. All passes measure the same nodes.
const IDLE_PASS: Duration = Duration::from_secs(3);
/// Time until the work of starting is done.
const SETTLE_TIME: Duration = Duration::from_secs(2);

pub(crate) async fn measure(passes: usize, status: &StatusLine) -> anyhow::Result<Report> {
    let settings = json!({
        "payload_bytes": BYTES, "window_messages": WINDOW, "pass_ms": PASS_MS, "idle_nodes": IDLE,
        "gossip_interval_ms": 200, "idle_pass_s": IDLE_PASS.as_secs(),
    });
    let mut report = Report::new("scale", settings);
    report_busy(&work(passes, status).await?, &mut report);
    report_idle(&Idle::measure(passes, status).await?, &mut report);
    Ok(report)
}

/// Results of one pass with busy nodes.
struct Pass {
    deliveries_per_s: f64,
    cpu_us_per_delivery: f64,
}

/// Measures busy nodes. Returns the passes for each number of nodes.
async fn work(passes: usize, status: &StatusLine) -> anyhow::Result<[Vec<Pass>; BUSY_NODES.len()]> {
    let mut all = BUSY_NODES.map(|_| Vec::new());
    for pass in 1..=passes {
        for (nodes, of_nodes) in BUSY_NODES.into_iter().zip(&mut all) {
            status.show(format_args!("scale: pass {pass} of {passes}: {nodes} nodes"));
            let work = Work::Flood;
            let mut child = Child::start("nodes", "nodes", &Nodes { nodes, work })?;
            child.answer("live").await?;
            flood(&mut child, WARM_UP_MS, nodes).await?;
            of_nodes.push(flood(&mut child, PASS_MS, nodes).await?);
        }
    }
    Ok(all)
}

async fn flood(child: &mut Child, ms: u64, nodes: usize) -> anyhow::Result<Pass> {
    let before = child.cpu_ns().await?;
    child.command(Command::Flood(Load { bytes: BYTES, ms })).await?;
    let [published, elapsed_ns] = child.numbers("published").await?;
    let cpu_ns = child.cpu_ns().await? - before;
    ensure!(published > 0, "nothing was published");
    let deliveries = published as f64 * (nodes - 1) as f64;
    Ok(Pass {
        deliveries_per_s: deliveries / (elapsed_ns as f64 / 1e9),
        cpu_us_per_delivery: cpu_ns as f64 / 1e3 / deliveries,
    })
}

fn report_busy(all: &[Vec<Pass>; BUSY_NODES.len()], report: &mut Report) {
    report.paragraph(format_args!(
        "Nodes in one process on one thread. One publishes messages of {BYTES} B as fast as the others keep up; each \
         of them has one subscriber, and no message may be lost. Goal: CPU per delivery grows by at most 20 % \
         from 3 to 9."
    ));
    let mut rows = vec![cells(["nodes", "deliveries/s", "CPU µs per delivery", "of 3 nodes"])];
    let [three, ..] = all;
    for (nodes, passes) in BUSY_NODES.into_iter().zip(all) {
        let mut cell = |metric: &str, unit, format, spread| {
            let measurement = Measurement::new(&format!("{nodes} nodes"), metric, unit, spread);
            report.cell(measurement.with("nodes", nodes), format)
        };
        let rates = passes.iter().map(|pass| pass.deliveries_per_s);
        let cpu = passes.iter().map(|pass| pass.cpu_us_per_delivery);
        let pairs = cpu.clone().zip(three);
        let growth = pairs.map(|(cpu, three)| cpu / three.cpu_us_per_delivery);
        rows.push(vec![
            nodes.to_string(),
            cell("deliveries", "1/s", count, rates.collect()),
            cell("cpu_per_delivery", "µs", hundredths, cpu.collect()),
            cell("cpu_per_delivery_of_3_nodes", "ratio", per_cent, growth.collect()),
        ]);
    }
    report.table(&rows);
}

/// Costs of idle nodes.
struct Idle {
    /// CPU time per node, in per cent of one core.
    cpu_percent: Spread,
    /// Memory per node in bytes, without that of the process before the nodes started.
    many_bytes: Spread,
    /// Memory in bytes of a process with one node in a mesh of three.
    process_bytes: Spread,
}

impl Idle {
    async fn measure(passes: usize, status: &StatusLine) -> anyhow::Result<Self> {
        status.show(format_args!("scale: {IDLE} idle nodes"));
        let nodes = Nodes {
            nodes: IDLE,
            work: Work::Idle,
        };
        let mut child = Child::start("nodes", "nodes", &nodes)?;
        let [empty_bytes] = child.numbers("live").await?;
        sleep(SETTLE_TIME).await;
        let (mut cpu_percent, mut many_bytes, mut process_bytes) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..passes {
            let before = child.cpu_ns().await?;
            sleep(IDLE_PASS).await;
            let cpu_ns = child.cpu_ns().await? - before;
            cpu_percent.push(100.0 * cpu_ns as f64 / IDLE_PASS.as_nanos() as f64 / IDLE as f64);
            many_bytes.push(child.resident_bytes().await?.saturating_sub(empty_bytes) as f64 / IDLE as f64);
        }
        drop(child);
        for pass in 1..=passes {
            status.show(format_args!("scale: pass {pass} of {passes}: an idle process"));
            let mut trio = mesh::start(MESH).await?;
            sleep(SETTLE_TIME).await;
            process_bytes.push(trio.resident_bytes().await? as f64);
        }
        Ok(Self {
            cpu_percent: cpu_percent.into_iter().collect(),
            many_bytes: many_bytes.into_iter().collect(),
            process_bytes: process_bytes.into_iter().collect(),
        })
    }
}

fn report_idle(idle: &Idle, report: &mut Report) {
    report.paragraph(format_args!(
        "Idle. Goals: {IDLE} nodes, at most 1 % of a core each; a node, at most 25 MiB."
    ));
    let many = format!("{IDLE} nodes in one process, each");
    let process = "a process with one node of three";
    let cpu = Measurement::new(&many, "cpu", "% of one core", idle.cpu_percent);
    let memory = Measurement::new(&many, "resident", "bytes", idle.many_bytes);
    let alone = Measurement::new(process, "resident", "bytes", idle.process_bytes);
    let rows = [
        cells(["", "CPU, % of one core", "resident memory"]),
        vec![many, report.cell(cpu, hundredths), report.cell(memory, mebibytes)],
        vec![process.to_owned(), "–".to_owned(), report.cell(alone, mebibytes)],
    ];
    report.table(&rows);
}
