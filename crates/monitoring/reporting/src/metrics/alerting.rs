//! Raises and ends the alerts of thresholds, and that about the limits of series.
//!
//! An alert names its series, and is published again when they change. It is the only record of them that outlasts a restart.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_catalogue::families::metrics::MetricAlert;
use bellwether_catalogue::{NodeName, Number};
use bellwether_message::token_bucket::TokenBucket;
use bellwether_message::{Digest, NodeId};
use bellwether_problems::{Kind, Problem};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{MetricsPart, Tables};
use crate::alerts::OpenAlert;
use crate::context::LivingMembers;
use crate::rules::alert_book::FINGERPRINT;
use crate::rules::series::{Pace, UNKNOWN_INTERVAL};
use crate::rules::services::names_one_host;
use crate::rules::threshold::{
    Crossing, Judged, SiblingsKey, ThresholdEngine, ThresholdKind, ThresholdScope, ThresholdSeverity, UNNAMED,
};

/// Size of the series in the context of an alert, which has 1 KiB in all. Further series are only counted.
const NAMED_BYTES: usize = 600;
/// Series in the title of an alert.
const IN_TITLE: usize = 3;
/// How often an alert is published again with other series.
const UPDATING: TokenBucket = TokenBucket::one_in(Duration::from_secs(60), 5);
/// Time after its start in which a node is given the thresholds that are not in its configuration.
const RULES_SET_WITHIN: Duration = Duration::from_secs(10);
/// A node is found absent within this time, in which its programs may have moved already.
const ABSENT_WITHIN: Duration = Duration::from_secs(10);
/// A title gives the time of a value that is this old, and older than two intervals of its series.
const STALE_AFTER: Duration = Duration::from_mins(5);
/// The field in the context of an alert whose threshold has ended with its node.
const UNWATCHED: &str = "is_unwatched";

pub(super) const LEVELS: [ThresholdSeverity; 2] = [ThresholdSeverity::Critical, ThresholdSeverity::Warning];

/// What a node remembers about open alerts, by their keys.
#[derive(Debug, Default)]
pub(super) struct Alerting {
    /// Its own alerts whose series the engine has.
    followed: BTreeMap<String, TokenBucket>,
    /// Since when the reporters of other alerts are absent.
    absent_since: BTreeMap<String, Duration>,
}

/// A series in the context of an alert.
#[derive(Serialize, Deserialize)]
struct Named {
    labels: String,
    value: f64,
    interval_s: u32,
    /// Only if it is not the node in the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    host: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_company: bool,
}

impl MetricsPart {
    /// Publishes a `MetricAlert`, and raises the alert without waiting for the next check.
    pub(super) fn announce(
        &self,
        Crossing {
            key,
            rule,
            value,
            level,
        }: Crossing,
    ) {
        let limit = Number::from(rule.limit(level).unwrap_or_default());
        // A failed broadcast has already been logged.
        let _ = self.integration().publish(|| {
            MetricAlert::new(
                rule.metric_name,
                Number::from(value),
                limit,
                rule.kind.name(),
                level.name(),
            )
            .node(NodeName::from(&key.node))
        });
        let mut tables = self.state.tables.lock();
        // Describing an alert reads all its series, which a flood of crossings must not do each time.
        if tables.announcing.take(1, self.uptime())
            && let Some(problem) = problem(&tables.engine, &key, level, self.uptime())
        {
            self.keeper().hold(problem);
        }
    }

    /// Tells the keeper which series are beyond their limits, and which alerts are over. Call it once a second.
    pub(crate) fn check_thresholds(&self) {
        let (mut guard, keeper) = (self.tables(), self.keeper());
        let tables = &mut *guard;
        tables.engine.on_tick();
        let before = std::mem::take(&mut tables.alerting);
        for level in LEVELS {
            let open = if keeper.is_ready() {
                keeper.open(kind_of(level))
            } else {
                Vec::new()
            };
            if keeper.is_ready() {
                tables
                    .engine
                    .forget_silent(level, &open.iter().filter_map(key_of).collect());
            }
            let (own, others): (Vec<_>, Vec<_>) = open.into_iter().partition(|alert| alert.reporter == *self.id());
            for alert in own {
                self.follow(tables, &before, level, alert);
            }
            self.stand_in(tables, &before, level, others);
            let problems = tables
                .engine
                .siblings()
                .keys()
                .filter_map(|key| problem(&tables.engine, key, level, self.uptime()));
            keeper.report(kind_of(level), problems, |_| false);
        }
        self.check_limits(tables);
    }

    /// Ends or updates an alert of this node.
    fn follow(
        &self,
        Tables { engine, alerting, .. }: &mut Tables,
        before: &Alerting,
        level: ThresholdSeverity,
        alert: OpenAlert,
    ) {
        let (kind, now) = (kind_of(level), self.uptime());
        let Some(key) = key_of(&alert) else { return };
        if !is_watched(engine, &key, &alert) {
            return self.follow_unwatched(engine, &key, kind, alert);
        }
        let (alert_key, was_unwatched) = (kind.key(&alert.subject), alert.context.contains_key(UNWATCHED));
        let followed = before.followed.get(&alert_key);
        let is_known = followed.is_some() || (alert.is_of_this_epoch && !was_unwatched);
        if !is_known || !engine.siblings().contains_key(&key) {
            engine.recall(&key, level, named_in(&alert, now));
        }
        let budget = alerting
            .followed
            .entry(alert_key)
            .or_insert(followed.cloned().unwrap_or(UPDATING));
        if let Some(problem) = problem(engine, &key, level, now) {
            let differs = was_unwatched || problem.context.get(FINGERPRINT) != alert.context.get(FINGERPRINT);
            if differs && budget.take(1, now) {
                self.keeper().happened(problem);
            }
        } else if let Some(siblings) = engine.siblings().get(&key).filter(|it| it.is_clear_of(level)) {
            let state = match (siblings.at(ThresholdSeverity::Critical).next(), siblings.get("")) {
                (Some(_), _) => "is critical now".to_owned(),
                (None, Some(series)) if series.counts() => {
                    format!("is {}, within its {level} limit again", series.value)
                }
                (None, _) => format!("is within its {level} limit again"),
            };
            self.end(kind, alert, &state);
        }
    }

    /// An alert ends with a threshold that somebody has deleted or replaced, but not with one that a restart has taken.
    fn follow_unwatched(&self, engine: &ThresholdEngine, key: &SiblingsKey, kind: Kind, alert: OpenAlert) {
        let (scope, says_so) = (scope_of(&alert), alert.context.contains_key(UNWATCHED));
        let is_replaced = engine
            .threshold(&key.rule)
            .is_some_and(|it| it.scope != ThresholdScope::Config || scope != Some(ThresholdScope::Node));
        let is_settled = self.uptime() >= RULES_SET_WITHIN;
        let is_deleted = match scope {
            Some(ThresholdScope::Config) => is_settled,
            Some(ThresholdScope::Mesh) => self.is_deleted_from_mesh(&key.rule),
            _ => false,
        };
        if is_replaced || is_deleted || (alert.is_of_this_epoch && !says_so) {
            self.end(kind, alert, "no longer has that threshold");
        } else if is_settled && !says_so {
            let words = format!(
                "{} was beyond its limit, and is no longer checked: the threshold `{}` has ended with the restart of {}",
                described(alert.text("metric_name").unwrap_or_default(), key),
                key.rule,
                self.id()
            );
            let problem = alert.into_problem(kind, words);
            self.keeper()
                .happened(problem.context(json!({UNWATCHED: true, FINGERPRINT: ""})));
        }
    }

    /// Ends the alerts of absent nodes whose series all report good values through this node now.
    fn stand_in(
        &self,
        Tables { engine, alerting, .. }: &mut Tables,
        before: &Alerting,
        level: ThresholdSeverity,
        alerts: Vec<OpenAlert>,
    ) {
        if alerts.is_empty() || engine.siblings().is_empty() {
            return;
        }
        let (members, kind, now) = (LivingMembers::of(self), kind_of(level), self.uptime());
        for alert in alerts.into_iter().filter(|alert| !members.has_node(&alert.reporter)) {
            let Some(mut key) = key_of(&alert).filter(|key| is_watched(engine, key, &alert)) else {
                continue;
            };
            let alert_key = kind.key(&alert.subject);
            let since = before.absent_since.get(&alert_key).copied().unwrap_or(now);
            alerting.absent_since.insert(alert_key, since);
            let is_over = named_in(&alert, now).into_iter().all(|(labels, named)| {
                key.node = NodeId::new(&named.host).unwrap_or_else(|_| self.id().clone());
                let siblings = engine.siblings().get(&key).filter(|it| it.is_clear_of(level));
                let series = siblings.and_then(|siblings| siblings.get(&labels));
                names_one_host(&named.host) && series.is_some_and(|series| series.seen_at + ABSENT_WITHIN >= since)
            });
            if is_over {
                self.end(kind, alert, &format!("is within its {level} limit again"));
            }
        }
    }

    /// Ends the alerts of a threshold that is deleted. Returns whether it had any.
    pub(super) fn end_alerts_of(&self, id: &str, is_meant: impl Fn(&OpenAlert) -> bool) -> bool {
        let mut had_any = false;
        for kind in LEVELS.map(kind_of) {
            for alert in self.keeper().open(kind) {
                if alert.text("rule") == Some(id) && is_meant(&alert) {
                    had_any = true;
                    self.end(kind, alert, "no longer has that threshold");
                }
            }
        }
        had_any
    }

    fn end(&self, kind: Kind, alert: OpenAlert, state: &str) {
        let Some(key) = key_of(&alert) else { return };
        let words = format!(
            "{} {state}",
            described(alert.text("metric_name").unwrap_or_default(), &key)
        );
        self.keeper().end(alert.into_problem(kind, words));
    }

    /// The problem lasts while reports keep meeting a limit.
    fn check_limits(&self, tables: &Tables) {
        let (own, now) = (self.id(), self.uptime());
        let reached = tables.reached.as_ref().filter(|reached| !reached.pace.is_overdue(now));
        let problem = reached.map(|reached| {
            let words = format!(
                "{own} leaves out metrics: {}, last with `{}`",
                reached.limit, reached.metric
            );
            Problem::new(Kind::SeriesLimit, own, words).context(json!({"metric_name": reached.metric, "node": own}))
        });
        let has_looked = tables.reached.is_some() || Pace::new(Duration::ZERO).is_overdue(now);
        self.keeper().report(Kind::SeriesLimit, problem, |_| has_looked);
    }
}

fn kind_of(level: ThresholdSeverity) -> Kind {
    match level {
        ThresholdSeverity::Warning => Kind::MetricWarning,
        ThresholdSeverity::Critical => Kind::MetricCritical,
    }
}

/// The problem of the siblings that are at this level; `None` if there are none.
fn problem(engine: &ThresholdEngine, key: &SiblingsKey, level: ThresholdSeverity, now: Duration) -> Option<Problem> {
    let mut raised = Vec::from_iter(engine.siblings().get(key)?.at(level));
    raised.sort_by_key(|(labels, _)| *labels == UNNAMED);
    let (value, threshold) = (raised.first()?.1.value, engine.threshold(&key.rule)?);
    let (rule, mut free, mut fingerprint) = (&threshold.rule, NAMED_BYTES, Digest::default());
    let named = Vec::from_iter(raised.iter().map_while(|(labels, series)| {
        let named = json!(Named {
            labels: (*labels).to_owned(),
            value: series.value,
            interval_s: series.interval.as_secs().try_into().unwrap_or(u32::MAX),
            host: (*series.host != *key.node.as_str()).then(|| series.host.to_string()),
            has_company: series.has_company,
        });
        // Not by the digits of its numbers, or each value could change which series are named.
        free = free.checked_sub(named["labels"].to_string().len() + named["host"].to_string().len() + 76)?;
        fingerprint.text(labels);
        if series.has_company {
            fingerprint.number(1);
        }
        Some(named)
    }));
    let (more, limit) = (raised.len() - named.len(), rule.limit(level)?);
    for number in [u64::from(more > 0), threshold.scope as u64, limit.to_bits()] {
        fingerprint.number(number);
    }
    let mut values = Vec::from_iter(raised.iter().take(IN_TITLE).map(|(labels, series)| match *labels {
        "" => figure(series, now),
        labels => format!("{} ({})", figure(series, now), bellwether_text::shortened(labels, 100)),
    }));
    values.extend((raised.len() > IN_TITLE).then(|| format!("{} more", raised.len() - IN_TITLE)));
    // An alert outlasts values that are only just within its limit.
    let is_max = rule.kind == ThresholdKind::Max;
    let is_within = |value: f64| if is_max { value < limit } else { value > limit };
    let side = match raised.iter().any(|(_, series)| is_within(series.value)) {
        true if is_max => "not yet well below",
        true => "not yet well above",
        false if is_max => "above",
        false => "below",
    };
    let words = format!(
        "{} is {}, {side} its {level} limit of {limit}",
        described(&rule.metric_name, key),
        values.join(" and ")
    );
    let subject = match key.component.as_str() {
        "" => format!("{}:{}", key.node, key.rule),
        component => format!("{}:{}:{component}", key.node, key.rule),
    };
    let mut problem = Problem::new(kind_of(level), subject, words).context(json!({
        "rule": key.rule, "metric_name": rule.metric_name, "value": value, "node": key.node, "of": key.component,
        "scope": threshold.scope, "series": named, "more": more, FINGERPRINT: format!("{:x}", fingerprint.value()),
    }));
    // For silences and routes. Without that selection, one alert could be about several services.
    problem.context.extend(
        threshold
            .rule
            .labels
            .get("service")
            .map(|service| ("service".to_owned(), json!(service))),
    );
    problem.observed_at = raised.iter().filter_map(|(_, series)| series.reported_at).max();
    // What is only known from the alert is no observation, and must not raise it again after a resolution.
    problem.observed_at.map(|_| problem)
}

/// The last value of a series. It has its time if the series has gone silent, since a repeated page would pass it off as new.
fn figure(series: &Judged, now: Duration) -> String {
    let is_stale = now.saturating_sub(series.seen_at) > STALE_AFTER.max(series.interval.saturating_mul(2));
    match series.reported_at.filter(|_| is_stale) {
        Some(time) => {
            let time = time.to_string().replace('T', " ");
            let minute = bellwether_text::shortened(&time, "2026-01-31 23:59".len());
            format!("{} as of {minute} UTC", series.value)
        }
        None => series.value.to_string(),
    }
}

fn described(metric: &str, SiblingsKey { node, component, .. }: &SiblingsKey) -> String {
    match component.as_str() {
        "" => format!("{metric} on {node}"),
        component => format!("{metric} of {component} on {node}"),
    }
}

/// Alerts of releases up to 0.5.0 have the component only in their subject, which may be cut off.
fn key_of(alert: &OpenAlert) -> Option<SiblingsKey> {
    let (rule, node) = alert.text("rule").zip(alert.text("node"))?;
    let component = alert
        .text("of")
        .or_else(|| alert.subject.strip_prefix(&format!("{node}:{rule}:")));
    Some(SiblingsKey {
        rule: rule.to_owned(),
        node: NodeId::new(node).ok()?,
        component: component.unwrap_or_default().to_owned(),
    })
}

pub(super) fn scope_of(alert: &OpenAlert) -> Option<ThresholdScope> {
    ThresholdScope::deserialize(alert.context.get("scope")?).ok()
}

fn is_watched(engine: &ThresholdEngine, key: &SiblingsKey, alert: &OpenAlert) -> bool {
    let metric = alert.text("metric_name").unwrap_or_default();
    engine
        .threshold(&key.rule)
        .is_some_and(|it| it.rule.applies_to(metric, &key.component))
}

/// The series of an alert, by their labels. An alert of a release up to 0.5.0 has one series without labels.
fn named_in(alert: &OpenAlert, now: Duration) -> Vec<(String, Judged)> {
    let field = |name| alert.context.get(name).unwrap_or(&Value::Null);
    let mut named = Vec::<Named>::deserialize(field("series")).unwrap_or_default();
    if named.is_empty() || field("more").as_u64() > Some(0) {
        named.push(Named {
            labels: if field("more").is_null() { "" } else { UNNAMED }.to_owned(),
            value: field("value").as_f64().unwrap_or_default(),
            interval_s: named.iter().map(|it| it.interval_s).max().unwrap_or_default(),
            host: None,
            has_company: false,
        });
    }
    Vec::from_iter(named.into_iter().map(|it| {
        let host = it.host.as_deref().or(alert.text("node")).unwrap_or_default();
        // After a reboot, its program has to start first.
        let interval = Duration::from_secs(it.interval_s.into()).max(UNKNOWN_INTERVAL);
        (it.labels, Judged::named(host, it.value, interval, it.has_company, now))
    }))
}
