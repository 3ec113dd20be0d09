//! The results of the benchmark of streams, and their ratios to those of other systems.

use std::fmt;

use bellwether_tests::benchmark::{
    Measurement, Report, Spread, cells, count, hundredths, mebibytes, microseconds, milliseconds,
};

use super::system::System;
use super::{expect, read};

/// Each row: a metric, Bellwether, and the system beside it.
const COMPARISONS: [(Metric, System, System); 8] = {
    use System::{Home, Postgres};
    let (default, synced) = (System::JetStream, System::JetStreamSynced);
    [
        (Metric::Appends, Home, synced),
        (Metric::Appends, Home, Postgres),
        (Metric::Topic, Home, Postgres),
        (Metric::Consumed, Home, default),
        (Metric::Get, Home, default),
        (Metric::Put, Home, default),
        (Metric::Put, Home, synced),
        (Metric::Memory, Home, default),
    ]
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Metric {
    Appends,
    Topic,
    Consumed,
    Get,
    Put,
    Memory,
    /// Duration of the move of a stream with this many messages.
    Move(u64),
    /// Longest wait of an append during such a move.
    WaitInMove(u64),
}

/// The values of each pass, in the order of their first measurement.
#[derive(Debug, Default)]
pub(super) struct Results(Vec<(Metric, System, Vec<f64>)>);

impl fmt::Display for Metric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Appends => write!(
                f,
                "appends/s with a condition, {} clients, {} topics",
                expect::CLIENTS,
                expect::TOPICS
            ),
            Self::Topic => write!(f, "{} events of one topic, p99", read::EVENTS),
            Self::Consumed => f.write_str("messages/s to one consumer"),
            Self::Get => f.write_str("get of a key, p99"),
            Self::Put => f.write_str("put of a key, p99"),
            Self::Memory => f.write_str("memory with the bucket"),
            Self::Move(messages) => write!(f, "move of {messages} messages"),
            Self::WaitInMove(messages) => write!(f, "longest wait in a move of {messages} messages"),
        }
    }
}

impl Metric {
    fn unit(self) -> (&'static str, fn(f64) -> String) {
        match self {
            Self::Appends | Self::Consumed => ("1/s", count),
            Self::Topic | Self::Get | Self::Put => ("ns", microseconds),
            Self::Memory => ("B", mebibytes),
            Self::Move(_) | Self::WaitInMove(_) => ("ms", milliseconds),
        }
    }
}

impl Results {
    /// Adds the value of the next pass.
    pub(super) fn add(&mut self, metric: Metric, system: System, value: f64) {
        match self.0.iter_mut().find(|known| (known.0, known.1) == (metric, system)) {
            Some((_, _, values)) => values.push(value),
            None => self.0.push((metric, system, vec![value])),
        }
    }

    /// The ratios of two systems, pass by pass, above 1 if `system` leads; `None` unless both were measured.
    fn ratio(&self, metric: Metric, system: System, beside: System) -> Option<Spread> {
        let values = |system| self.0.iter().find(|known| (known.0, known.1) == (metric, system));
        let passes = values(system)?.2.iter().zip(&values(beside)?.2);
        let is_rate = matches!(metric, Metric::Appends | Metric::Consumed);
        let ratios = passes.map(|(value, beside)| if is_rate { value / beside } else { beside / value });
        Some(ratios.collect())
    }

    pub(super) fn add_to_report(&self, report: &mut Report) {
        let mut rows = vec![cells(["measured", "system", "result"])];
        for (metric, system, values) in &self.0 {
            let (name, system, (unit, format)) = (metric.to_string(), system.to_string(), metric.unit());
            let measurement = Measurement::new(&system, &name, unit, values.iter().copied().collect());
            rows.push(vec![name, system, report.cell(measurement, format)]);
        }
        report.table(&rows);

        let mut rows = vec![cells(["measured", "system", "beside", "ratio"])];
        for (metric, system, beside) in COMPARISONS {
            if let Some(ratio) = self.ratio(metric, system, beside) {
                let names = [metric.to_string(), system.to_string(), beside.to_string()];
                rows.push([&names[..], &[ratio.shown(hundredths)]].concat());
            }
        }
        if rows.len() > 1 {
            report.paragraph("Each ratio is the median of the ratios of the passes.");
            report.table(&rows);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_taken_pass_by_pass_and_only_beside_measured_systems() {
        let mut results = Results::default();
        for (own, other) in [(10.0, 2.0), (30.0, 10.0), (20.0, 1.0)] {
            results.add(Metric::Appends, System::Home, own);
            results.add(Metric::Appends, System::Postgres, other);
            results.add(Metric::Topic, System::Home, own);
            results.add(Metric::Topic, System::Postgres, other);
        }
        let mut report = Report::new("streams", serde_json::Value::Null);
        results.add_to_report(&mut report);
        let text = report.to_string();
        assert!(text.contains("| PostgreSQL | 5.00 (3.00–20.00) |"), "{text}");
        assert!(text.contains("| PostgreSQL | 0.20 (0.05–0.33) |"), "a time: {text}");
        assert!(!text.contains("JetStream"), "{text}");
    }
}
