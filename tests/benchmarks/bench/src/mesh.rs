//! Benchmark of three processes on this host: A sends signed and verified messages to B and C, compared with raw QUIC
//! streams.
//!
//! The rows of a table are measured in turns, the first pass of each and then the second of each, so that other load on
//! the machine affects all of them alike. Each pass of a row starts its own three processes, and nothing else runs
//! meanwhile.

mod goals;
mod latency;
mod row;
mod series;
mod throughput;
mod trio;

use bellwether_tests::benchmark::{Report, StatusLine};
use bellwether_tests::measured::WINDOW;
use serde_json::json;

use self::latency::Latency;
use self::throughput::Throughput;

pub(crate) use self::row::MESH;
pub(crate) use self::trio::start;

/// Runs the benchmark and compares the results with the goals.
pub(crate) async fn measure(passes: usize, status: &StatusLine) -> anyhow::Result<Report> {
    let settings = json!({
        "processes": 3, "subscribers": 2, "path": "loopback", "window_messages": WINDOW,
        "flood_ms": throughput::PASS_MS, "pace_ms": latency::PASS.ms, "pace_per_s": latency::RATE,
    });
    let mut report = Report::new("mesh", settings);
    let throughput = Throughput::measure(passes, status).await?;
    throughput.add_to_report(&mut report);
    let latency = Latency::measure(passes, status).await?;
    latency.add_to_report(&mut report);
    goals::add_to_report(&throughput, &latency, &mut report);
    Ok(report)
}
