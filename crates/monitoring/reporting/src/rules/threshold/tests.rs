use bellwether_message::Timestamp;
use proptest::prelude::*;

use super::*;
use crate::rules::series::{MAX_SERIES, Report, SeriesTable};

fn max(sustained: u32) -> ThresholdRule {
    ThresholdRule {
        id: "cpu".to_owned(),
        metric_name: "cpu_percent".to_owned(),
        component: None,
        labels: Labels::new(),
        kind: ThresholdKind::Max,
        warning: Some(80.0),
        critical: Some(90.0),
        sustained,
        hysteresis: 0.05,
        enabled: true,
    }
}

fn of_node(rule: ThresholdRule) -> Threshold {
    let scope = ThresholdScope::Node;
    Threshold { rule, scope }
}

fn engine(rule: ThresholdRule) -> ThresholdEngine {
    let mut engine = ThresholdEngine::new(NodeId::new("a").unwrap());
    engine.add(of_node(rule)).unwrap();
    engine
}

/// Gives the engine a value of a metric, component and host.
fn sample(engine: &mut ThresholdEngine, names: [&str; 3], value: f64) -> Vec<Crossing> {
    let [name, component, host] = names.map(str::to_owned);
    engine.on_sample(&Sample {
        id: &SeriesId {
            name,
            component,
            host,
            ..SeriesId::default()
        },
        labels: "",
        passing: None,
        value,
        reported_at: Timestamp::from_millis(0),
        seen_at: Duration::ZERO,
        interval: Duration::from_secs(10),
        is_merged: false,
    });
    std::mem::take(&mut engine.crossings)
}

fn level(engine: &ThresholdEngine) -> Option<ThresholdSeverity> {
    engine
        .siblings
        .values()
        .flat_map(|it| it.series.values())
        .filter_map(Judged::level)
        .max()
}

/// The change for each value: `W` raised to warning, `C` to critical, `l` lowered, `.` cleared, `-` none.
fn run(engine: &mut ThresholdEngine, values: &[f64]) -> String {
    let mut symbols = String::new();
    for value in values {
        let before = level(engine);
        let crossed = sample(engine, ["cpu_percent", "", "a"], *value).pop();
        symbols.push(match (crossed.map(|it| it.level), level(engine)) {
            (Some(ThresholdSeverity::Critical), _) => 'C',
            (Some(ThresholdSeverity::Warning), _) => 'W',
            (None, now) if now == before => '-',
            (None, Some(_)) => 'l',
            (None, None) => '.',
        });
    }
    symbols
}

/// An engine behind a table, as in a node.
struct Labelled(ThresholdEngine, SeriesTable);

impl Labelled {
    fn new(sustained: u32) -> Self {
        Self(engine(max(sustained)), SeriesTable::new(MAX_SERIES))
    }

    /// Reports a value with the label `of`. Returns whether any series is critical then.
    fn report(&mut self, seconds: u64, label: impl ToString, value: f64) -> bool {
        self.report_with(seconds, &[("of", &label.to_string())], value)
    }

    fn report_with(&mut self, seconds: u64, labels: &[(&str, &str)], value: f64) -> bool {
        let mut report = Report::read(
            "performance_metric",
            "t",
            br#"{"metric_name":"cpu_percent","value":0}"#,
            "a",
        )
        .unwrap();
        let labels = labels.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        (report.value, report.labels) = (value, labels.collect());
        self.1.record(
            &mut report,
            (Timestamp::from_millis(0), Duration::from_secs(seconds)),
            &mut self.0,
        );
        self.0.on_tick();
        level(&self.0) == Some(ThresholdSeverity::Critical)
    }
}

#[test]
fn a_series_stops_counting_only_after_three_of_its_intervals_in_which_siblings_report() {
    let mut node = Labelled::new(1);
    assert!(node.report(0, "v1", 95.0) && node.report(600, "v1", 95.0));
    // The day in which all are silent counts as one interval.
    let over_at = (86_400..90_000).step_by(60).find(|now| !node.report(*now, "v2", 1.0));
    assert_eq!(over_at, Some(86_400 + 2 * 600));
    assert!(node.report(90_000, "v1", 95.0));
}

#[test]
fn one_full_queue_of_many_stays_critical_while_its_label_is_dropped_and_restored() {
    for full in [0, 100, 299] {
        let mut node = Labelled::new(1);
        for index in 0..1_200 {
            let value = if index % 300 == full { 95.0 } else { 1.0 };
            assert_eq!(
                node.report(index / 300 * 60, index % 300, value),
                index >= full,
                "{full} {index}"
            );
        }
    }
}

#[test]
fn values_with_the_ids_of_requests_are_sustained_but_those_of_one_round_are_not() {
    let mut node = Labelled::new(3);
    assert!((0..20).all(|queue| !node.report(0, queue, 95.0)));
    let mut node = Labelled::new(3);
    assert!((0..600).all(|id| node.report(id, id, 95.0) == (id >= 7)));
    assert_eq!((600..700).find(|id| !node.report(*id, id, 1.0)), Some(629));
}

/// The name of a tag, and its value for a number.
type Tag = (&'static str, fn(u64) -> String);

/// Tags as programs write them.
const OF_ONE_RUN: [Tag; 6] = [
    ("when", |n| format!("2026-01-02T10:{:02}:{:02}+01:00", n / 60, n % 60)),
    ("measuredAt", |n| format!("{}.5", 1_800_000_000 + n)),
    ("timestamp", |n| (1_800_000_000 + n).to_string()),
    ("run", |n| n.to_string()),
    ("job_id", |n| format!("job-{n}")),
    ("request_id", |n| format!("5f0c{n:04x}-77aa-4b1e-9d01-0242ac120002")),
];

#[test]
fn a_time_or_the_id_of_a_run_changes_nothing_also_once_it_is_no_label() {
    for (name, text) in OF_ONE_RUN {
        let mut node = Labelled::new(3);
        for n in 0..600 {
            let value = if n % 7 < 4 { 95.0 } else { 1.0 };
            let is_critical = node.report_with(n, &[(name, &text(n))], value);
            assert_eq!(is_critical, (2..4).contains(&(n % 7)), "{name} {n}");
        }
    }
}

#[test]
fn a_new_time_replaces_only_the_series_of_its_own_queue() {
    for (name, text) in OF_ONE_RUN {
        let mut node = Labelled::new(1);
        for n in 0..600 {
            let (queue, value) = (format!("q{}", n % 30), if n % 30 == 0 && n < 570 { 95.0 } else { 1.0 });
            let is_critical = node.report_with(n, &[("queue", &queue), (name, &text(n))], value);
            assert_eq!(is_critical, n < 570, "{name} {n}");
        }
    }
}

#[test]
fn a_healthy_queue_replaces_no_full_one_in_a_slow_first_round_nor_when_it_is_new() {
    let mut node = Labelled::new(1);
    assert!((0..500).all(|n| node.report(n * 2, n % 100, if n % 100 == 0 { 95.0 } else { 1.0 })));
    assert!(!node.report(1_000, 0, 1.0) && node.report(1_001, "new", 95.0) && node.report(1_002, "newer", 1.0));
}

#[test]
fn any_tag_that_never_repeats_is_passing_after_five_minutes() {
    let mut node = Labelled::new(1);
    assert!((0..31).all(|n| !node.report(n * 10, n, 1.0)));
    assert!(node.report(310, "bad", 95.0) && !node.report(320, "good", 1.0));
}

#[test]
fn a_run_that_reports_again_is_a_series_of_its_own() {
    let mut node = Labelled::new(2);
    let mut report = |seconds, run, value| node.report_with(seconds, &[("run", run)], value);
    assert!(!report(0, "1", 95.0) && report(5, "1", 95.0) && report(6, "2", 1.0));
    assert!(!report(10, "1", 1.0));
}

#[test]
fn a_silent_series_counts_until_it_is_forgotten_if_siblings_have_reported_between_its_bad_values() {
    let mut node = Labelled::new(1);
    assert!(node.report(0, "mail", 95.0) && node.report(5, "sms", 1.0) && node.report(10, "mail", 95.0));
    assert!((2..1_000).all(|round| node.report(round * 10, "sms", 1.0)));
    let open = node.0.siblings.keys().cloned().collect();
    node.0.forget_silent(ThresholdSeverity::Critical, &open);
    assert!(node.report(10_000, "sms", 1.0));
    node.0.forget_silent(ThresholdSeverity::Critical, &BTreeSet::new());
    assert!(!node.report(10_010, "sms", 1.0));
}

#[test]
fn a_changed_threshold_keeps_the_series_that_it_still_finds_critical() {
    let mut node = Labelled::new(1);
    assert!(node.report(0, "mail", 95.0));
    for (label, expected) in [("mail", true), ("mai", false)] {
        let labels = [("of".to_owned(), label.to_owned())].into();
        node.0.add(of_node(ThresholdRule { labels, ..max(1) })).unwrap();
        assert_eq!(node.report(0, "sms", 99.0), expected);
    }
    assert!(node.report(0, "mai", 95.0));
    node.0
        .add(of_node(ThresholdRule {
            critical: Some(96.0),
            ..max(1)
        }))
        .unwrap();
    assert_eq!(level(&node.0), Some(ThresholdSeverity::Warning));
}

/// The limits for warning and critical, values, and the changes.
const VALUES: &str = "
    Values equal to a limit are allowed. To clear it, 5 % less are needed: here 76 and 85.5.
    max 80 90: 80 80.1 85 90 90.1 95 85.6 85.4 80 76.1 76 70 95 10 => -W--C--l--.-C.
    min 20 10: 20 19 9 10.4 10.6 20.9 21 => -WC-l-.
    min -10 -20: -10 -11 -21 -19.5 -18.9 -9.6 -9.4 => -WC-l-.

    One limit is enough.
    max none 90: 85 95 86 85 => -C-.
    max 90 none: 85 95 86 85 => -W-.

    Values that are not finite are ignored.
    max 80 90: NaN inf 95 -inf NaN 70 => --C--.
";

#[test]
fn only_changes_are_reported() {
    for (values, changes) in VALUES.lines().filter_map(|line| line.split_once(" => ")) {
        let (limits, values) = values.trim().split_once(": ").unwrap();
        let limits: Vec<&str> = limits.split(' ').collect();
        let mut kinds = ThresholdKind::ALL.into_iter();
        let rule = ThresholdRule {
            kind: kinds.find(|kind| kind.name() == limits[0]).unwrap(),
            warning: limits[1].parse().ok(),
            critical: limits[2].parse().ok(),
            ..max(1)
        };
        let values: Vec<f64> = values.split(' ').map(|value| value.parse().unwrap()).collect();
        assert_eq!(run(&mut engine(rule), &values), changes, "{limits:?} {values:?}");
    }
}

#[test]
fn with_the_largest_hysteresis_only_zero_clears_an_alert() {
    let mut engine = engine(ThresholdRule {
        hysteresis: 1.0,
        ..max(1)
    });
    assert_eq!(run(&mut engine, &[85.0, 1.0, 0.0]), "W-.");
}

#[test]
fn a_change_contains_the_limit_and_the_value() {
    let mut engine = engine(max(1));
    let Crossing {
        key,
        rule,
        value,
        level,
    } = sample(&mut engine, ["cpu_percent", "store", "b"], 91.0).remove(0);
    assert_eq!([&*key.rule, key.node.as_str(), &*key.component], ["cpu", "b", "store"]);
    assert_eq!((value, rule.limit(level)), (91.0, Some(90.0)));
}

#[test]
fn a_value_must_exceed_its_limit_for_the_sustained_number_of_samples() {
    let mut engine = engine(max(3));
    assert_eq!(run(&mut engine, &[95.0, 95.0, 70.0, 85.0, 95.0, 85.0]), "-----W");
    assert_eq!(run(&mut engine, &[95.0, 95.0, 95.0]), "--C");
    // One sample is enough to clear the alert.
    assert_eq!(run(&mut engine, &[70.0]), ".");
}

#[test]
fn each_node_and_component_is_a_series_of_its_own() {
    let mut engine = engine(max(2));
    let mut sample = |name: &str, component: &str| sample(&mut engine, ["cpu_percent", component, name], 95.0).len();
    assert_eq!([sample("a", "x"), sample("b", "x"), sample("a", "y")], [0, 0, 0]);
    assert_eq!([sample("a", "x"), sample("b", "x"), sample("a", "y")], [1, 1, 1]);
}

#[test]
fn a_rule_applies_only_to_its_metric_and_component_while_enabled() {
    let mut rule = max(1);
    rule.component = Some("store".to_owned());
    let mut engine = engine(rule.clone());
    let sample = |engine: &mut ThresholdEngine, metric: &str, component: &str| {
        sample(engine, [metric, component, "a"], 95.0).len()
    };
    assert_eq!(sample(&mut engine, "cpu_percent", "other"), 0);
    assert_eq!(sample(&mut engine, "memory", "store"), 0);
    assert_eq!(sample(&mut engine, "cpu_percent", "store"), 1);
    rule.enabled = false;
    engine.add(of_node(rule)).unwrap();
    assert_eq!(sample(&mut engine, "cpu_percent", "store"), 0);
    assert!(engine.siblings.is_empty());
}

#[test]
fn raised_series_are_cleared_with_their_rule() {
    let mut engine = engine(max(1));
    for (name, value) in [("a", 95.0), ("b", 1.0)] {
        sample(&mut engine, ["cpu_percent", "", name], value);
    }
    assert!(level(&engine).is_some() && engine.remove("cpu").is_some());
    assert_eq!((engine.thresholds().count(), engine.len, level(&engine)), (0, 0, None));
}

#[test]
fn an_invalid_rule_is_refused_with_the_valid_values() {
    type Change = fn(&mut ThresholdRule);
    let cases: [(Change, &str); 13] = [
        (|rule| rule.id.clear(), "a threshold rule needs id: it is empty"),
        (|rule| rule.metric_name.clear(), "needs metric_name: it is empty"),
        (|rule| rule.component = Some(String::new()), "needs component"),
        (|rule| rule.metric_name = "x".repeat(129), "129 bytes: at most 128"),
        (|rule| (rule.warning, rule.critical) = (None, None), "has no limit"),
        (|rule| rule.warning = Some(f64::NAN), "it must be a finite number"),
        (|rule| rule.critical = Some(80.0), "must be above warning (80)"),
        (|rule| rule.kind = ThresholdKind::Min, "must be below warning (80)"),
        (|rule| rule.sustained = 0, "is 0: it must be from 1 to 3600"),
        (|rule| rule.sustained = MAX_SUSTAINED + 1, "it must be from 1 to 3600"),
        (|rule| rule.hysteresis = -0.1, "a fraction from 0 to 1"),
        (|rule| rule.hysteresis = 1.1, "a fraction from 0 to 1"),
        (|rule| rule.hysteresis = f64::NAN, "a fraction from 0 to 1"),
    ];
    for (change, words) in cases {
        let mut rule = max(1);
        change(&mut rule);
        let err = engine(max(1)).add(of_node(rule)).unwrap_err().to_string();
        assert!(err.contains(words), "{err}");
    }
}

#[test]
fn rules_are_bounded_but_one_can_be_replaced() {
    let mut engine = ThresholdEngine::new(NodeId::new("a").unwrap());
    let numbered = |index: usize| ThresholdRule {
        id: format!("r{index}"),
        ..max(1)
    };
    for index in 0..MAX_RULES {
        engine.add(of_node(numbered(index))).unwrap();
    }
    assert_eq!(engine.add(of_node(max(1))), Err(AddRuleError::Full));
    assert_eq!(engine.add(of_node(numbered(0))), Ok(()));
}

#[test]
fn series_are_bounded_and_raised_ones_are_evicted_last() {
    let mut engine = engine(max(1));
    let mut sample = |index: usize, value| sample(&mut engine, ["cpu_percent", &format!("c{index}"), "a"], value).len();
    sample(0, 95.0);
    for index in 1..=MAX_JUDGED {
        sample(index, 50.0);
    }
    assert_eq!(sample(0, 96.0), 0, "it is still known as raised");
    assert_eq!([engine.siblings.len(), engine.len], [MAX_JUDGED - EVICTION_BATCH; 2]);
    assert!(engine.has_overflowed);
}

#[test]
fn rules_are_parsed_with_defaults_and_unknown_keys_are_refused() {
    let text = r#"{"id": "cpu", "metric_name": "cpu_percent", "kind": "max", "warning": 80.0, "critical": 90.0}"#;
    let rule: ThresholdRule = serde_json::from_str(text).unwrap();
    assert_eq!(rule, max(1));
    let again: ThresholdRule = serde_json::from_str(&serde_json::to_string(&rule).unwrap()).unwrap();
    assert_eq!(again, rule);
    let wrong = text.replace("warning", "warn");
    let err = serde_json::from_str::<ThresholdRule>(&wrong).unwrap_err().to_string();
    assert!(err.contains("unknown field `warn`"), "{err}");
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn reported_changes_alternate_and_end_at_the_state_of_the_last_value(
        values in prop::collection::vec(60.0..100.0_f64, 1..60),
        sustained in 1..4_u32,
    ) {
        let mut engine = engine(max(sustained));
        let symbols = run(&mut engine, &values);
        let mut state = '.';
        for change in symbols.chars().filter(|change| *change != '-') {
            let allowed = match state {
                '.' => "WC",
                'W' | 'l' => "C.",
                _ => "l.",
            };
            prop_assert!(allowed.contains(change), "{change} after {state}: {symbols}");
            state = change;
        }
        if values.last().is_some_and(|last| *last <= 76.0) {
            prop_assert_eq!(state, '.');
        }
        if values.iter().rev().take(sustained as usize).filter(|value| **value > 90.0).count() == sustained as usize {
            prop_assert_eq!(state, 'C');
        }
    }
}

#[test]
fn the_queue_depth_of_the_bus_matches_only_a_threshold_that_names_its_component() {
    for (named, component, topic, expected) in [
        (None, "events", "performance", false),
        (Some("events"), "events", "performance", true),
        (None, "shop", "performance", true),
        (None, "events", "events", true),
    ] {
        let rule = ThresholdRule {
            metric_name: "queue_depth".to_owned(),
            component: named.map(str::to_owned),
            ..max(1)
        };
        let id = SeriesId {
            name: rule.metric_name.clone(),
            component: component.to_owned(),
            topic: topic.to_owned(),
            ..SeriesId::default()
        };
        assert_eq!(of_node(rule).applies_to(&id), expected, "{named:?} {id:?}");
    }
}

#[test]
fn the_stored_json_has_the_labels_beside_the_rule() {
    let rule = r#"{"id":"deep","metric_name":"depth","kind":"max","critical":1.0,"sustained":1,"hysteresis":0.05,"enabled":true}"#;
    let stored = format!(r#"{{"rule":{rule},"labels":{{"queue":"mail"}},"scope":"mesh"}}"#);
    let threshold: Threshold = serde_json::from_str(&stored).unwrap();
    assert_eq!(threshold.rule.labels["queue"], "mail");
    assert_eq!(serde_json::to_string(&threshold).unwrap(), stored);
}
