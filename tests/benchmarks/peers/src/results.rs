//! The results of all systems.

use std::collections::BTreeMap;

use bellwether_tests::benchmark::{Measurement, Report, cells, count, hundredths, microseconds};
use bellwether_tests::measured::{MARK_EVERY, Pass, WINDOW};
use serde_json::json;

use crate::system::System;
use crate::workload::{RATE, Workload};

/// The passes of each workload on each system.
#[derive(Debug, Default)]
pub(crate) struct Results {
    passes: BTreeMap<(System, Workload), Vec<Pass>>,
}

/// A metric of a pass, with its name and unit in JSON and its format in tables.
struct Metric {
    name: &'static str,
    unit: &'static str,
    of: fn(&Pass) -> f64,
    format: fn(f64) -> String,
}

const THROUGHPUT: [Metric; 2] = [
    Metric {
        name: "messages_per_subscriber",
        unit: "1/s",
        of: |pass| pass.rate(),
        format: count,
    },
    Metric {
        name: "cpu_per_million_deliveries",
        unit: "s",
        of: |pass| pass.cpu_s_per_million(),
        format: hundredths,
    },
];

const LATENCY: [Metric; 4] = [
    Metric {
        name: "latency_p50",
        unit: "ns",
        of: |pass| pass.latencies_ns[0] as f64,
        format: microseconds,
    },
    Metric {
        name: "latency_p99",
        unit: "ns",
        of: |pass| pass.latencies_ns[1] as f64,
        format: microseconds,
    },
    Metric {
        name: "latency_p99.9",
        unit: "ns",
        of: |pass| pass.latencies_ns[2] as f64,
        format: microseconds,
    },
    Metric {
        name: "cpu_percent_per_1000_per_s",
        unit: "%",
        of: |pass| pass.cpu_percent_per_thousand(),
        format: hundredths,
    },
];

impl Results {
    pub(crate) fn add(&mut self, system: System, workload: Workload, pass: Pass) {
        self.passes.entry((system, workload)).or_default().push(pass);
    }

    /// Returns the report: tables, JSON lines, and the settings of the systems.
    pub(crate) fn report(&self, systems: &[System], pass_ms: u64) -> Report {
        let mut report = Report::new(
            "peers",
            json!({
                "pass_ms": pass_ms, "window": WINDOW, "mark_every": MARK_EVERY,
                "systems": systems.iter().map(|system| (system.to_string(), system.settings())).collect::<BTreeMap<_, _>>(),
            }),
        );
        report.paragraph(format_args!(
            "From A to B and C: three processes on loopback. A publishes as fast as both keep up, at most {WINDOW} \
             messages ahead, so that nothing is lost. CPU: of all processes."
        ));
        let cpu = "CPU s per million deliveries";
        let header = [
            "system",
            "128 B msg/s per subscriber",
            cpu,
            "1 KiB msg/s per subscriber",
            cpu,
        ];
        let mut rows = vec![cells(header)];
        for system in systems {
            let mut row = vec![system.title().to_owned()];
            for workload in [Workload::SmallFlood, Workload::LargeFlood] {
                row.extend(self.measure(&mut report, *system, workload, &THROUGHPUT));
            }
            rows.push(row);
        }
        report.table(&rows);

        report.paragraph(format_args!(
            "{} messages/s of 128 B: latency from just before a message is passed to the system until the subscriber's \
             code receives it, by the slower subscriber. Even: a separate thread publishes every 100 µs. Ticks: ten in \
             a row every millisecond, by a timer of the publisher's runtime.",
            count(RATE as f64)
        ));
        let header = [
            "pace",
            "system",
            "p50",
            "p99",
            "p99.9",
            "CPU % of one core per 1,000 messages/s",
        ];
        let mut rows = vec![cells(header)];
        for workload in [Workload::Even, Workload::Ticks] {
            for system in systems {
                let mut row = vec![workload.name().to_owned(), system.title().to_owned()];
                row.extend(self.measure(&mut report, *system, workload, &LATENCY));
                rows.push(row);
            }
        }
        report.table(&rows);

        for system in systems {
            report.paragraph(format_args!("{}: {}.", system.title(), system.settings()));
        }
        report
    }

    /// Adds the metrics of one system to the report as JSON, and returns them as table cells.
    fn measure(&self, report: &mut Report, system: System, workload: Workload, metrics: &[Metric]) -> Vec<String> {
        let passes = self.passes.get(&(system, workload)).map_or(&[][..], Vec::as_slice);
        let cell = |metric: &Metric| {
            let spread = passes.iter().map(metric.of).collect();
            let measurement = Measurement::new(&system.to_string(), metric.name, metric.unit, spread)
                .with("payload_bytes", workload.bytes())
                .with("workload", workload.name());
            report.cell(measurement, metric.format)
        };
        metrics.iter().map(cell).collect()
    }
}
