//! Throughput: as fast as both subscribers keep up.

use bellwether_tests::benchmark::{Report, StatusLine, cells, count, hundredths, per_cent};
use bellwether_tests::measured::{Command, Load, Pass};

use super::row::{MESH, NARROW_MESH, RAW, Row};
use super::series::{Metric, NONE_LOST, Series, baseline_of};
use super::trio;

/// Duration of one pass.
pub(crate) const PASS_MS: u64 = 2_000;
/// Duration of the warm-up, in which routes are cached, buffers and congestion windows grow, and the packet size is
/// discovered.
const WARM_UP_MS: u64 = 1_000;
const ROWS: [Row; 3] = [RAW, MESH, NARROW_MESH];
/// Payload sizes in bytes, and their names in the table.
const PAYLOADS: [(usize, &str); 2] = [(128, "128 B"), (1024, "1 KiB")];

pub(crate) const RATE: Metric = Metric {
    name: "messages_per_subscriber",
    unit: "1/s",
    of: Pass::rate,
};
pub(crate) const CPU: Metric = Metric {
    name: "cpu_per_million_deliveries",
    unit: "s",
    of: Pass::cpu_s_per_million,
};

/// Results of all rows and payloads. For each payload, raw QUIC comes first.
#[derive(Debug)]
pub(crate) struct Throughput {
    pub(crate) series: Vec<Series>,
}

impl Throughput {
    pub(crate) async fn measure(passes: usize, status: &StatusLine) -> anyhow::Result<Self> {
        let of_payload = |(_, load)| ROWS.map(|row| Series::new(row, load));
        let mut series: Vec<Series> = PAYLOADS.into_iter().flat_map(of_payload).collect();
        for pass in 1..=passes {
            for (index, row) in ROWS.into_iter().enumerate() {
                let mut trio = trio::start(row).await?;
                for ((bytes, load), of_payload) in PAYLOADS.into_iter().zip(series.chunks_mut(ROWS.len())) {
                    status.show(format_args!("mesh: pass {pass} of {passes}: {}, {load}", row.name));
                    trio.pass(Command::Flood(Load { bytes, ms: WARM_UP_MS })).await?;
                    let pass = trio.pass(Command::Flood(Load { bytes, ms: PASS_MS })).await?;
                    of_payload[index].push(pass);
                }
            }
        }
        Ok(Self { series })
    }

    /// Adds the table and its measurements.
    pub(crate) fn add_to_report(&self, report: &mut Report) {
        report.paragraph("From A to B and C, in three processes. A publishes as fast as both keep up.");
        let mut rows = vec![cells([
            "payload",
            "carried by",
            "messages/s per subscriber",
            "of raw",
            "CPU s (all three) per million deliveries",
            "of raw",
            "lost",
        ])];
        for series in &self.series {
            let baseline = baseline_of(&self.series, series);
            let ratio = |metric| {
                baseline.map_or("1".to_owned(), |baseline| {
                    series.ratio(baseline, metric).shown(per_cent)
                })
            };
            rows.push(vec![
                series.load.to_owned(),
                series.row.name.to_owned(),
                series.spread(RATE).shown(count),
                ratio(RATE),
                series.spread(CPU).shown(hundredths),
                ratio(CPU),
                NONE_LOST.to_owned(),
            ]);
            for metric in [RATE, CPU] {
                for measurement in series.measurements(baseline, metric) {
                    report.add_measurement(measurement);
                }
            }
        }
        report.table(&rows);
    }
}
