//! The results of all systems.

use std::collections::BTreeMap;

use bellwether_tests::benchmark::{Measurement, Report, Spread, cells, count, hundredths, microseconds};
use bellwether_tests::measured::{MARK_EVERY, WINDOW};
use bellwether_tests::program::version;
use serde_json::json;

use crate::nats_servers;
use crate::system::System;
use crate::trio::ServedPass;
use crate::workload::{RATE, Workload};

/// The passes of each workload on each system.
#[derive(Debug, Default)]
pub(crate) struct Results {
    passes: BTreeMap<(System, Workload), Vec<ServedPass>>,
}

/// A metric of a pass, with its name and unit in JSON and its format in tables.
struct Metric {
    name: &'static str,
    unit: &'static str,
    of: fn(&ServedPass) -> f64,
    format: fn(f64) -> String,
}

const THROUGHPUT_RATE: Metric = Metric {
    name: "messages_per_subscriber",
    unit: "1/s",
    of: |pass| pass.all.rate(),
    format: count,
};

const THROUGHPUT: [Metric; 2] = [
    THROUGHPUT_RATE,
    Metric {
        name: "cpu_per_million_deliveries",
        unit: "s",
        of: |pass| pass.all.cpu_s_per_million(),
        format: hundredths,
    },
];

/// The metrics for systems with servers, with the CPU time of the servers alone.
const SERVED: [Metric; 2] = [
    THROUGHPUT_RATE,
    Metric {
        name: "servers_cpu_per_million_deliveries",
        unit: "s",
        of: |pass| pass.servers.cpu_s_per_million(),
        format: hundredths,
    },
];

const LATENCY: [Metric; 4] = [
    Metric {
        name: "latency_p50",
        unit: "ns",
        of: |pass| pass.all.latencies_ns[0] as f64,
        format: microseconds,
    },
    Metric {
        name: "latency_p99",
        unit: "ns",
        of: |pass| pass.all.latencies_ns[1] as f64,
        format: microseconds,
    },
    Metric {
        name: "latency_p99.9",
        unit: "ns",
        of: |pass| pass.all.latencies_ns[2] as f64,
        format: microseconds,
    },
    Metric {
        name: "cpu_percent_per_1000_per_s",
        unit: "%",
        of: |pass| pass.all.cpu_percent_per_thousand(),
        format: hundredths,
    },
];

impl Results {
    pub(crate) fn add(&mut self, system: System, workload: Workload, pass: ServedPass) {
        self.passes.entry((system, workload)).or_default().push(pass);
    }

    /// Returns the report: tables, JSON lines, and the settings of the systems.
    pub(crate) async fn report(&self, systems: &[System], pass_ms: u64) -> Report {
        let server = version(nats_servers::PROGRAM).await;
        let mut report = Report::new(
            "peers",
            json!({
                "pass_ms": pass_ms, "window": WINDOW, "mark_every": MARK_EVERY, "nats_server": server,
                "systems": systems.iter().map(|system| (system.to_string(), system.settings())).collect::<BTreeMap<_, _>>(),
            }),
        );
        report.paragraph(format_args!(
            "From A to B and C: three processes on loopback. A publishes as fast as both keep up, at most {WINDOW} \
             messages ahead, so that nothing is lost. CPU: of all processes, including servers."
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

        self.compare_servers(&mut report, systems);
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
        if let Some(server) = server.filter(|_| systems.contains(&System::Nats)) {
            report.paragraph(format_args!("The servers of NATS: {server}."));
        }
        report
    }

    /// Adds the comparison of Bellwether's nodes and the servers of NATS with the same clients, and whether the goals
    /// are met.
    fn compare_servers(&self, report: &mut Report, systems: &[System]) {
        let compared = [System::BellwetherNats, System::Nats];
        if !compared.iter().all(|system| systems.contains(system)) {
            return;
        }
        report.paragraph(format_args!(
            "The same clients (async-nats) at three nodes and at three servers of NATS. CPU: nodes and servers only."
        ));
        let mut rows = vec![cells([
            "payload",
            "served by",
            "msg/s per subscriber",
            "CPU s per million deliveries",
        ])];
        for workload in [Workload::SmallFlood, Workload::LargeFlood] {
            for system in compared {
                let mut row = vec![format!("{} B", workload.bytes()), system.title().to_owned()];
                row.extend(self.measure(report, system, workload, &SERVED));
                rows.push(row);
            }
        }
        report.table(&rows);
        for workload in [Workload::SmallFlood, Workload::LargeFlood] {
            let [ours, theirs] =
                compared.map(|system| self.passes.get(&(system, workload)).map_or(&[][..], Vec::as_slice));
            let ratio = |metric: &Metric| {
                let [ours, theirs] =
                    [ours, theirs].map(|passes| passes.iter().map(metric.of).collect::<Spread>().median);
                ours / theirs
            };
            let [rate, cpu] = [ratio(&SERVED[0]), ratio(&SERVED[1])];
            let met = |is_met| if is_met { "met" } else { "not met" };
            report.paragraph(format_args!(
                "{} B: {rate:.2} × the rate of NATS (goal: at least 1.5, {}), {cpu:.2} × its CPU per delivery (goal: at most \
                 0.5, {}).",
                workload.bytes(),
                met(rate >= 1.5),
                met(cpu <= 0.5)
            ));
        }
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
