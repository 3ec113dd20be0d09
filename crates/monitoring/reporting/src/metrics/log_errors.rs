//! Reports the logged errors of each service. It is a cursor on the backlog of `logging`, so no publisher waits for it.

use std::time::Duration;

use bellwether_catalogue::Message;
use bellwether_catalogue::families::logging::LogSummary;
use bellwether_catalogue::log_record::LogRecord;
use bellwether_message::Instance;

use super::MetricsPart;
use super::alerting::LEVELS;
use crate::rules::series::{Limit, LogErrors, OwnSeries};

const PERIOD: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
/// Lines and bytes that are read in each period, so that a flood of logs leaves the node's thread free. The rest waits in the backlog.
const MAX_LINES: usize = 10_000;
const MAX_BYTES: usize = 4 << 20;
/// Other tasks run after this many lines.
const LINES_AT_ONCE: usize = 128;
const SERIES: OwnSeries = OwnSeries::LOG_ERRORS;

pub(super) async fn run(node: &MetricsPart) {
    let (mut ticks, mut errors) = (node.interval(PERIOD), LogErrors::default());
    let (mut next, mut has_missed, mut ends_at) = (1, false, node.uptime() + MINUTE);
    loop {
        ticks.tick().await;
        let (backlog, now) = (node.broker().backlog_extent(Instance::Logging), node.uptime());
        if !node.is_enabled() {
            (next, ends_at) = (backlog.head + 1, now + MINUTE);
        }
        if next <= backlog.head || now >= ends_at {
            let tables = node.tables();
            let thresholds = tables.engine.watching(SERIES.name).iter();
            errors.selected = thresholds
                .filter_map(|it| it.rule.labels.get(SERIES.label).cloned())
                .collect();
        }
        if next <= backlog.head {
            has_missed |= read(node, &mut next, &mut errors).await;
        }
        if now >= ends_at {
            report(node, &mut errors, std::mem::take(&mut has_missed));
            ends_at = (ends_at + MINUTE).max(now + MINUTE / 2);
        }
    }
}

/// Returns whether lines have left the backlog unread.
async fn read(node: &MetricsPart, next: &mut u64, errors: &mut LogErrors) -> bool {
    let (mut batches, mut bytes) = (Vec::new(), 0);
    let backlog = node
        .broker()
        .read_batches(Instance::Logging, *next, MAX_LINES, &mut batches);
    let has_missed = *next < backlog.oldest;
    *next = backlog.oldest.max(*next);
    let mut lines = 0_usize;
    for tail in batches {
        for message in tail.batch.range(tail.from..usize::MAX) {
            if message.topic() != LogSummary::TYPE.topic && !message.topic().starts_with('$') {
                errors.on_record(
                    &LogRecord::read(message.topic(), message.payload()),
                    message.timestamp(),
                );
            }
            (*next, lines, bytes) = (*next + 1, lines + 1, bytes + message.payload().len());
            if lines >= MAX_LINES || bytes >= MAX_BYTES {
                return has_missed;
            }
            if lines.is_multiple_of(LINES_AT_ONCE) {
                tokio::task::yield_now().await;
            }
        }
    }
    has_missed
}

/// A minute in which lines were missed has no zeros: it may not have been quiet.
fn report(node: &MetricsPart, errors: &mut LogErrors, has_missed: bool) {
    let mut expected = Vec::from_iter(node.uses.profile_of(node.id().as_str()).unwrap_or_default().services);
    {
        let mut tables = node.tables();
        let thresholds = tables.engine.watching(SERIES.name);
        // After a restart, only its alert knows a service that has become quiet.
        for (key, siblings) in tables.engine.siblings() {
            if thresholds.iter().any(|it| it.rule.id == key.rule) {
                let raised = LEVELS.into_iter().flat_map(|level| siblings.at(level));
                expected.extend(raised.filter_map(|(labels, _)| SERIES.value_in(labels)));
            }
        }
        if has_missed && !thresholds.is_empty() {
            tables.on_limit(Limit::LogLines, SERIES.name, node.uptime());
        }
    }
    for (service, count) in errors.close(expected) {
        if count > 0 || !has_missed {
            node.record_own(SERIES, &service, count as f64);
        }
    }
}
