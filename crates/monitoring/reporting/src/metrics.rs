//! Metrics published on this node: checked against thresholds, and kept for collectors.
//!
//! Each metric is evaluated where it is published, not where it is received. So the mesh evaluates and exports it once,
//! and no metric has to travel for that.

mod alerting;
mod log_errors;
mod moving;
mod stored;
mod thresholds;

use std::sync::MutexGuard;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::token_bucket::TokenBucket;
use bellwether_message::{Draft, NodeId};
use bellwether_text::excerpt;

use self::alerting::Alerting;
pub(crate) use self::stored::StoredThresholds;
#[doc(hidden)]
pub use self::thresholds::ThresholdReach;
use crate::alerts::AlertsPart;
use crate::context::Part;
#[doc(inline)]
pub use crate::rules::series::{Gauge, GaugeKind};
use crate::rules::series::{Limit, MAX_SERIES, OwnSeries, Pace, Report, SeriesTable, Summary};
#[doc(hidden)]
pub use crate::rules::series::{Series, SeriesId};
use crate::rules::threshold::ThresholdEngine;
#[doc(inline)]
pub use crate::rules::threshold::{AddRuleError, RuleError, ThresholdKind, ThresholdRule};
#[doc(hidden)]
pub use crate::rules::threshold::{Threshold, ThresholdScope};

/// The node's own series. They have a table of their own, so that no program displaces them.
const MAX_OWN_SERIES: usize = 2_048;
/// Alerts that are raised by the report itself. Further alerts wait for the next check, up to a second.
const ANNOUNCING: TokenBucket = TokenBucket::one_in(Duration::from_millis(100), 33);

pub(crate) type MetricsPart = Part<Metrics, AlertsPart>;

/// Thresholds and series, kept while the node runs. The locks of alerts may be taken while `tables` is locked.
#[derive(Debug)]
pub(crate) struct Metrics {
    tables: Mutex<Tables>,
    /// Changed only while `tables` is locked, so that it follows the engine.
    stored: StoredThresholds,
}

#[derive(Debug)]
struct Tables {
    of_programs: SeriesTable,
    own: SeriesTable,
    engine: ThresholdEngine,
    /// The thresholds of the configuration, also those that are hidden or removed.
    configured: Vec<Threshold>,
    /// The changes of the register at which the engine was given the thresholds of the mesh.
    shared_at: Option<u64>,
    alerting: Alerting,
    announcing: TokenBucket,
    reached: Option<Reached>,
}

/// The limit that a report has met last.
#[derive(Debug)]
struct Reached {
    limit: Limit,
    metric: String,
    pace: Pace,
}

/// The series and the thresholds of a node. Cheap to clone.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct MetricTable {
    node: MetricsPart,
}

impl MetricTable {
    /// The series that report through this node, sorted by id.
    pub fn series(&self) -> Vec<Series> {
        self.node.series()
    }

    /// The last value of each metric that programs have published here on the topics that are `wanted`.
    pub fn gauges(&self, wanted: impl Fn(&str) -> bool) -> Vec<Gauge> {
        self.node.tables().of_programs.gauges(wanted)
    }

    /// Keeps the time that a run of a check has taken.
    pub fn record_check(&self, name: &str, took: Duration) {
        self.node
            .record_own(OwnSeries::CHECK, name, took.as_micros() as f64 / 1e3);
    }
}

impl Metrics {
    pub(crate) fn new(node: NodeId, stored: StoredThresholds) -> Self {
        let tables = Mutex::new(Tables {
            of_programs: SeriesTable::new(MAX_SERIES),
            own: SeriesTable::new(MAX_OWN_SERIES),
            engine: ThresholdEngine::new(node),
            configured: Vec::new(),
            shared_at: None,
            alerting: Alerting::default(),
            announcing: ANNOUNCING,
            reached: None,
        });
        Self { tables, stored }
    }

    /// Stores the last changes of thresholds. Call it after the node's tasks have ended.
    pub(crate) async fn close(&self) {
        self.stored.close().await;
    }
}

/// Counts logged errors, compares series with other nodes, and stores thresholds.
pub(crate) async fn run(node: MetricsPart) {
    node.answer_counts();
    tokio::join!(
        log_errors::run(&node),
        moving::run(&node),
        node.state.stored.keep_stored()
    );
}

impl MetricsPart {
    pub(crate) fn table(&self) -> MetricTable {
        MetricTable { node: self.clone() }
    }

    /// Judges and keeps the values of a message published in `metrics`, if it is a metric.
    pub(crate) fn record_metric(&self, draft: &Draft) {
        if self.is_enabled()
            && let Some(mut report) = Report::of(draft, self.id().as_str())
        {
            self.record(&mut report);
        }
    }

    /// Judges and keeps a value that the node has measured. `label` is the value of the label, if the series has one.
    pub(crate) fn record_own(&self, series: OwnSeries, label: &str, value: f64) {
        if self.is_enabled() && value.is_finite() {
            let mut report = Report {
                name: series.name.into(),
                host: self.id().as_str().into(),
                topic: series.topic,
                unit: series.unit.into(),
                value,
                labels: Vec::from_iter((!label.is_empty()).then(|| (series.label.into(), label.into()))),
                ..Report::default()
            };
            report.fit_labels();
            self.record(&mut report);
        }
    }

    fn record(&self, report: &mut Report<'_>) {
        let (at, now, mut guard) = (self.now(), self.uptime(), self.tables());
        let Tables {
            of_programs,
            own,
            engine,
            ..
        } = &mut *guard;
        let table = if report.kind.is_some() { of_programs } else { own };
        let limit = table.record(report, (at, now), engine);
        let crossings = std::mem::take(&mut engine.crossings);
        if let Some(limit) = limit.or(std::mem::take(&mut engine.has_overflowed).then_some(Limit::Judged)) {
            guard.on_limit(limit, &report.name, now);
        }
        drop(guard);
        crossings.into_iter().for_each(|crossing| self.announce(crossing));
    }

    /// The series that report through this node, sorted by id.
    pub(crate) fn series(&self) -> Vec<Series> {
        self.summaries(|_| {}).into_iter().map(|(series, _)| series).collect()
    }

    /// The values since the previous call, sorted by id. Series without any are left out.
    pub(crate) fn take_summaries(&self) -> Vec<(Series, Summary)> {
        let all = self.summaries(SeriesTable::clear_summaries).into_iter();
        all.filter_map(|(series, summary)| Some((series, summary?))).collect()
    }

    /// All series with the values that are not taken yet. `then` gets each table before another value does.
    fn summaries(&self, then: fn(&mut SeriesTable)) -> Vec<(Series, Option<Summary>)> {
        let (mut all, mut guard) = (Vec::new(), self.state.tables.lock());
        let Tables { of_programs, own, .. } = &mut *guard;
        for table in [of_programs, own] {
            all.extend(table.series(self.uptime()));
            then(table);
        }
        drop(guard);
        all.sort_unstable_by(|(one, _), (other, _)| {
            one.id.cmp(&other.id).then(other.reported_at.cmp(&one.reported_at))
        });
        // Messages of different types can name the same series.
        all.dedup_by(|(older, further), (newer, summary)| {
            if older.id == newer.id {
                *summary = summary.iter().chain(&*further).copied().reduce(Summary::and);
            }
            older.id == newer.id
        });
        all
    }

    pub(crate) fn gauges(&self) -> Vec<Gauge> {
        self.state.tables.lock().of_programs.gauges(|_| true)
    }

    pub(crate) fn gauges_refused(&self) -> u64 {
        self.state.tables.lock().of_programs.displaced
    }

    fn is_enabled(&self) -> bool {
        self.integration.enabled.load(Ordering::Relaxed)
    }

    /// Locks the tables, with the present thresholds of the mesh: these hold from the moment at which this node confirms them.
    fn tables(&self) -> MutexGuard<'_, Tables> {
        let mut tables = self.state.tables.lock();
        self.follow_mesh(&mut tables);
        tables
    }
}

impl Tables {
    fn on_limit(&mut self, limit: Limit, metric: &str, now: Duration) {
        // A limit that was met long ago says nothing about how often it is met now.
        let recent = self
            .reached
            .take()
            .map(|reached| reached.pace)
            .filter(|pace| !pace.is_overdue(now));
        let mut pace = recent.unwrap_or(Pace::new(now));
        pace.on_report(now);
        self.reached = Some(Reached {
            limit,
            metric: excerpt(metric),
            pace,
        });
    }
}
