//! Benchmark of the program's start: the time until it can be used.

use anyhow::Context;
use bellwether_tests::benchmark::{Measurement, Report, Spread, StatusLine, cells, milliseconds};
use bellwether_tests::{Client, Member};
use serde_json::json;
use tempfile::TempDir;
use tokio::time::{Duration, sleep, timeout};

use crate::program::Program;

const WITHIN: Duration = Duration::from_secs(20);
/// How often the members are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Results of one pass, in milliseconds since the start of the process.
struct Pass {
    listening_ms: f64,
    joined_ms: f64,
}

pub(crate) async fn measure(passes: usize, status: &StatusLine) -> anyhow::Result<Report> {
    let settings = json!({ "gossip_interval_ms": 200, "look_ms": POLL_INTERVAL.as_millis() as u64 });
    let mut report = Report::new("start", settings);
    let mut all = Vec::new();
    for pass in 1..=passes {
        status.show(format_args!("start: pass {pass} of {passes}"));
        all.push(one_pass().await?);
    }
    report.paragraph("`bellwether start`, from the start of its process.");
    let listening: Spread = all.iter().map(|pass| pass.listening_ms).collect();
    let joined: Spread = all.iter().map(|pass| pass.joined_ms).collect();
    let mut rows = vec![cells(["until", "takes", "goal"])];
    for (row, metric, spread, goal) in [
        ("it listens for nodes and clients", "listening", listening, "≤ 100 ms"),
        (
            "as the third node, it sees and is seen by the others",
            "joined",
            joined,
            "≤ 1 s",
        ),
    ] {
        let takes = report.cell(Measurement::new(row, metric, "ms", spread), milliseconds);
        rows.push(cells([row, &takes, goal]));
    }
    report.table(&rows);
    Ok(report)
}

/// Starts two nodes, waits until they are linked, and starts a third.
async fn one_pass() -> anyhow::Result<Pass> {
    let folder = TempDir::with_prefix("bellwether-bench-")?;
    let first = Program::start("a", folder.path(), None).await?;
    let second = Program::start("b", folder.path(), Some(first.mesh)).await?;
    wait_until_linked(&mut [first.client().await, second.client().await]).await?;

    let third = Program::start("c", folder.path(), Some(first.mesh)).await?;
    let mut clients = [third.client().await, first.client().await, second.client().await];
    wait_until_linked(&mut clients).await?;
    Ok(Pass {
        joined_ms: third.began.elapsed().as_secs_f64() * 1e3,
        listening_ms: first.listening.as_secs_f64() * 1e3,
    })
}

/// Waits until all nodes are linked with each other in both directions.
async fn wait_until_linked(clients: &mut [Client]) -> anyhow::Result<()> {
    let count = clients.len();
    let polling = async {
        for client in clients {
            loop {
                let members: Vec<Member> = client.list("/v1/members").await;
                if members.len() == count && members.iter().all(Member::is_linked) {
                    break;
                }
                sleep(POLL_INTERVAL).await;
            }
        }
    };
    timeout(WITHIN, polling).await.context("the nodes did not link")
}
