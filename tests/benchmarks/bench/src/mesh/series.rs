//! The results of one row of a table.

use bellwether_tests::benchmark::{Measurement, Spread};
use bellwether_tests::measured::Pass;

use super::row::Row;

/// Number of lost messages in tables: a pass that loses one is an error.
pub(crate) const NONE_LOST: &str = "0";

/// The passes of one load over one transport.
#[derive(Debug)]
pub(crate) struct Series {
    pub(crate) row: Row,
    /// The load, as named in the table.
    pub(crate) load: &'static str,
    passes: Vec<Pass>,
}

/// A metric of a pass, with its name and unit in the JSON lines.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Metric {
    pub(crate) name: &'static str,
    pub(crate) unit: &'static str,
    pub(crate) of: fn(&Pass) -> f64,
}

impl Series {
    pub(crate) fn new(row: Row, load: &'static str) -> Self {
        Self {
            row,
            load,
            passes: Vec::new(),
        }
    }

    pub(crate) fn push(&mut self, pass: Pass) {
        self.passes.push(pass);
    }

    pub(crate) fn spread(&self, metric: Metric) -> Spread {
        self.passes.iter().map(metric.of).collect()
    }

    /// Ratios of each pass to the pass of `baseline` that was measured just before it.
    pub(crate) fn ratio(&self, baseline: &Self, metric: Metric) -> Spread {
        let pairs = self.passes.iter().zip(&baseline.passes);
        pairs
            .map(|(own, baseline)| (metric.of)(own) / (metric.of)(baseline))
            .collect()
    }

    /// The measurements of a metric: its values, and their ratios to raw QUIC.
    pub(crate) fn measurements(&self, baseline: Option<&Self>, metric: Metric) -> Vec<Measurement> {
        let own = Measurement::new(self.row.name, metric.name, metric.unit, self.spread(metric));
        let ratio = baseline.map(|baseline| {
            let ratios = self.ratio(baseline, metric);
            let of_medians = self.spread(metric).median / baseline.spread(metric).median;
            let name = format!("{}_of_raw", metric.name);
            Measurement::new(self.row.name, name, "ratio", ratios).with("ratio_of_medians", of_medians)
        });
        let measurements = [Some(own), ratio].into_iter().flatten();
        measurements
            .map(|measurement| measurement.with("load", self.load))
            .collect()
    }
}

/// Returns the raw QUIC series for the load of `series`, which is the first of that load; `None` for that series
/// itself.
pub(crate) fn baseline_of<'a>(all: &'a [Series], series: &Series) -> Option<&'a Series> {
    let baseline = all.iter().find(|other| other.load == series.load)?;
    (baseline.row != series.row).then_some(baseline)
}
