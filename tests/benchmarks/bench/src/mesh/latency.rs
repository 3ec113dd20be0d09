//! Latency and CPU time at a rate far below the limit.

use bellwether_tests::benchmark::{Report, StatusLine, cells, count, hundredths, microseconds, per_cent};
use bellwether_tests::measured::{Command, Load, Pass};

use super::row::{FOREIGN, MESH, RAW, Row};
use super::series::{Metric, NONE_LOST, Series, baseline_of};
use super::trio;

/// The load of one pass.
pub(crate) const PASS: Load = Load {
    bytes: BYTES,
    ms: 3_000,
};
/// Messages per second.
pub(crate) const RATE: u64 = 10_000;
const BYTES: usize = 128;
/// The warm-ups: first as fast as possible, then at the measured rate.
const WARM_UP: Load = Load { bytes: BYTES, ms: 500 };
const ROWS: [Row; 3] = [RAW, MESH, FOREIGN];
/// Makes the command to publish a load at a rate.
type Pace = fn(Load, u64) -> Command;
/// The two paces: their names in the results, and their commands.
const PACES: [(&str, Pace); 2] = [("even", Command::Even), ("ticks", Command::Ticks)];

pub(crate) const P50: Metric = Metric {
    name: "latency_p50",
    unit: "ns",
    of: |pass| pass.latencies_ns[0] as f64,
};
pub(crate) const P99: Metric = Metric {
    name: "latency_p99",
    unit: "ns",
    of: |pass| pass.latencies_ns[1] as f64,
};
pub(crate) const P999: Metric = Metric {
    name: "latency_p99.9",
    unit: "ns",
    of: |pass| pass.latencies_ns[2] as f64,
};
pub(crate) const COST: Metric = Metric {
    name: "cpu_per_thousand_messages_per_s",
    unit: "% of one core",
    of: Pass::cpu_percent_per_thousand,
};

/// Results of all rows and paces. For each pace, raw QUIC comes first.
#[derive(Debug)]
pub(crate) struct Latency {
    pub(crate) series: Vec<Series>,
}

impl Latency {
    pub(crate) async fn measure(passes: usize, status: &StatusLine) -> anyhow::Result<Self> {
        let of_pace = |(pace, _)| ROWS.map(|row| Series::new(row, pace));
        let mut series: Vec<Series> = PACES.into_iter().flat_map(of_pace).collect();
        for pass in 1..=passes {
            for (index, row) in ROWS.into_iter().enumerate() {
                let mut trio = trio::start(row).await?;
                trio.pass(Command::Flood(WARM_UP)).await?;
                for ((pace, command), of_pace) in PACES.into_iter().zip(series.chunks_mut(ROWS.len())) {
                    status.show(format_args!(
                        "mesh: pass {pass} of {passes}: {}, latency, {pace}",
                        row.name
                    ));
                    trio.pass(command(WARM_UP, RATE)).await?;
                    let pass = trio.pass(command(PASS, RATE)).await?;
                    of_pace[index].push(pass);
                }
            }
        }
        Ok(Self { series })
    }

    /// Adds the table and its measurements.
    pub(crate) fn add_to_report(&self, report: &mut Report) {
        report.paragraph(format_args!(
            "The same at {} messages/s of {BYTES} B. Latency: from just before a message is published until it is \
             read, by the slower subscriber. Even: a separate thread publishes every 100 µs. Ticks: ten in a row every \
             millisecond, on the runtime of the node. In square brackets: relative to raw QUIC.",
            count(RATE as f64)
        ));
        let mut rows = vec![cells([
            "pace",
            "carried by",
            "p50",
            "p99",
            "p99.9",
            "CPU (all three, % of one core) per 1,000 messages/s",
            "lost",
        ])];
        for series in &self.series {
            let baseline = baseline_of(&self.series, series);
            let cell = |metric, format: fn(f64) -> String| match baseline {
                Some(baseline) => format!(
                    "{} [{}]",
                    series.spread(metric).shown(format),
                    per_cent(series.ratio(baseline, metric).median)
                ),
                None => series.spread(metric).shown(format),
            };
            rows.push(vec![
                series.load.to_owned(),
                series.row.name.to_owned(),
                cell(P50, microseconds),
                cell(P99, microseconds),
                cell(P999, microseconds),
                cell(COST, hundredths),
                NONE_LOST.to_owned(),
            ]);
            for metric in [P50, P99, P999, COST] {
                for measurement in series.measurements(baseline, metric) {
                    report.add_measurement(measurement.with("messages_per_s", RATE));
                }
            }
        }
        report.table(&rows);
    }
}
