//! The goals of the mesh benchmark, and whether they are met.

use bellwether_tests::benchmark::{Report, cells, hundredths, per_cent};

use super::latency::{COST, Latency, P50, P99, P999};
use super::row::{FOREIGN, MESH, NARROW_MESH, Row};
use super::series::{Metric, Series, baseline_of};
use super::throughput::{CPU, RATE, Throughput};

/// The bound of a metric.
#[derive(Debug, Clone, Copy)]
enum Bound {
    /// The bound is on the median of the ratios to raw QUIC, pass by pass.
    OfRawAtLeast(f64),
    OfRawAtMost(f64),
    /// The bound is on the median of the metric itself.
    AtMost(f64),
}

impl Bound {
    /// Returns the value to compare with the bound.
    fn value(self, series: &Series, baseline: &Series, metric: Metric) -> f64 {
        match self {
            Self::OfRawAtLeast(_) | Self::OfRawAtMost(_) => series.ratio(baseline, metric).median,
            Self::AtMost(_) => series.spread(metric).median,
        }
    }

    fn is_met(self, value: f64) -> bool {
        match self {
            Self::OfRawAtLeast(least) => value >= least,
            Self::OfRawAtMost(most) | Self::AtMost(most) => value <= most,
        }
    }

    fn label(self) -> String {
        match self {
            Self::OfRawAtLeast(least) => format!("≥ {} of raw", per_cent(least)),
            Self::OfRawAtMost(most) => format!("≤ {} of raw", per_cent(most)),
            Self::AtMost(most) => format!("≤ {}", hundredths(most)),
        }
    }

    fn shown(self, value: f64) -> String {
        match self {
            Self::OfRawAtLeast(_) | Self::OfRawAtMost(_) => per_cent(value),
            Self::AtMost(_) => hundredths(value),
        }
    }
}

/// Adds the table of goals. The path of 1452 bytes has no goal for 1 KiB, since that goal assumes larger packets.
pub(crate) fn add_to_report(throughput: &Throughput, latency: &Latency, report: &mut Report) {
    report.paragraph("Goals. Each ratio is the median of the ratios of the passes.");
    let mut rows = vec![cells(["goal", "row", "bound", "measured", ""])];
    for (row, load, least_rate, most_cpu) in [
        (MESH, "128 B", 0.6, 0.7),
        (NARROW_MESH, "128 B", 0.6, 0.7),
        (MESH, "1 KiB", 1.2, 2.5),
    ] {
        for goal in [
            ("messages/s", RATE, Bound::OfRawAtLeast(least_rate)),
            ("CPU s per million deliveries", CPU, Bound::AtMost(most_cpu)),
        ] {
            rows.extend(compare(&throughput.series, row, load, goal));
        }
    }
    for (row, load) in [(MESH, "even"), (MESH, "ticks"), (FOREIGN, "even"), (FOREIGN, "ticks")] {
        for goal in [
            ("p50", P50, Bound::OfRawAtMost(1.15)),
            ("p99", P99, Bound::OfRawAtMost(1.5)),
            ("p99.9", P999, Bound::OfRawAtMost(1.5)),
            ("CPU", COST, Bound::OfRawAtMost(1.25)),
        ] {
            rows.extend(compare(&latency.series, row, load, goal));
        }
    }
    report.table(&rows);
}

/// Returns the row of a goal in the table; `None` if it was not measured.
fn compare(all: &[Series], row: Row, load: &str, (label, metric, bound): (&str, Metric, Bound)) -> Option<Vec<String>> {
    let series = all.iter().find(|series| series.row == row && series.load == load)?;
    let value = bound.value(series, baseline_of(all, series)?, metric);
    let verdict = if bound.is_met(value) { "met" } else { "**not met**" };
    Some(vec![
        format!("{label}, {load}"),
        row.name.to_owned(),
        bound.label(),
        bound.shown(value),
        verdict.to_owned(),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_equal_to_its_bound_meets_it() {
        assert!(Bound::OfRawAtLeast(0.6).is_met(0.6) && !Bound::OfRawAtLeast(0.6).is_met(0.59));
        assert!(Bound::AtMost(0.7).is_met(0.7) && !Bound::AtMost(0.7).is_met(0.71));
        assert!(!Bound::OfRawAtMost(1.5).is_met(f64::NAN));
        assert_eq!(Bound::OfRawAtMost(1.15).label(), "≤ 115 % of raw");
    }
}
