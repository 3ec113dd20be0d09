use std::collections::HashMap;
use std::num::NonZeroU32;

use proptest::prelude::*;
use serde_json::json;

use super::*;

const DELIVERED: &str = "event_delivery_success";
const NOT_DELIVERED: &str = "event_delivery_failed";
const HEARTBEAT: &str = "periodic_heartbeat";

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn watch() -> SubscriptionHealth {
    SubscriptionHealth::new(HealthSettings::default(), at(0))
}

fn observation<'a>(subscription: &'a str, event: &str) -> Observation<'a> {
    Observation {
        store: "orders",
        subscription,
        event: HealthEvent::from_name(event),
        error: None,
        at: Timestamp::from_millis(1_000),
    }
}

/// Reports `event` about subscription `a` at `now`, and returns the new state.
fn report(health: &mut SubscriptionHealth, event: &str, now: Duration) -> HealthState {
    health.observe(observation("a", event), now).unwrap();
    health.record("orders", "a").unwrap().current_status
}

fn tick(health: &mut SubscriptionHealth, now: Duration) -> CheckOutcome {
    health.tick(Timestamp::from_millis(2_000), now)
}

/// The state and the emission after these events.
fn after<'a>(events: impl IntoIterator<Item = &'a str>) -> (HealthState, Emission) {
    let mut health = watch();
    let states = events.into_iter().map(|event| report(&mut health, event, at(0)));
    let state = states.last().unwrap_or_default();
    (state, health.emission("orders", "a"))
}

#[test]
fn each_event_alone_gives_the_state_in_the_table_and_its_emission() {
    use Emission::{On, Paused, Throttled};
    use HealthState::{Degraded, Failed, Healthy, Registering, Unknown};
    for (event, state, emission) in [
        ("registration_started", Registering, On),
        ("registration_success", Healthy, On),
        ("registration_failed", Failed, Paused),
        ("proxy_started", Healthy, On),
        ("proxy_stopped", Failed, Paused),
        ("proxy_crashed", Failed, Paused),
        ("circuit_breaker_opened", Degraded, Paused),
        ("circuit_breaker_half_open", Degraded, Paused),
        ("circuit_breaker_closed", Healthy, On),
        ("event_delivery_success", Healthy, On),
        ("event_delivery_failed", Degraded, Throttled),
        ("periodic_heartbeat", Healthy, On),
        ("gone_fishing", Unknown, On),
    ] {
        assert_eq!(after([event]), (state, emission), "{event}");
        assert_eq!(after(["registration_success", event]), (state, emission), "{event}");
    }
    assert_eq!(watch().emission("orders", "a"), On, "unknown subscription");
}

#[test]
fn the_third_consecutive_failed_delivery_fails_the_subscription() {
    assert_eq!(after([NOT_DELIVERED; 2]).0, HealthState::Degraded);
    assert_eq!(after([NOT_DELIVERED; 3]).0, HealthState::Failed);
}

/// Events, and the state and emission after them.
const HISTORIES: &str = "
    Only consecutive failed deliveries fail a subscription, but heartbeats between them do not count.
    failed failed delivered failed failed => degraded throttled
    failed heartbeat => healthy on
    failed heartbeat failed heartbeat failed => failed paused

    After that, a heartbeat permits another attempt. Only a success resets the count.
    failed failed failed heartbeat => degraded throttled
    failed failed failed heartbeat failed => failed paused
    failed failed failed heartbeat delivered failed => degraded throttled
    failed failed failed delivered failed failed => degraded throttled
    failed failed failed registration_success failed failed => degraded throttled
    failed failed failed proxy_started failed failed => degraded throttled
    failed failed failed circuit_breaker_closed failed failed => degraded throttled

    A failed delivery does not improve the state, every other sign of life does.
    proxy_crashed failed => failed paused
    proxy_crashed delivered => healthy on
    proxy_crashed heartbeat => healthy on
    proxy_crashed registration_success => healthy on
    proxy_crashed proxy_started => healthy on
    proxy_crashed circuit_breaker_closed => healthy on

    Deliveries are paused until the breaker is closed.
    opened heartbeat => degraded paused
    opened delivered => degraded paused
    opened registration_started => registering paused
    opened circuit_breaker_half_open => degraded paused
    opened gone_fishing => unknown paused
    opened circuit_breaker_closed => healthy on
    opened registration_success => healthy on
    opened proxy_started => healthy on
";

#[test]
fn the_state_depends_on_earlier_events() {
    for (events, expected) in HISTORIES.lines().filter_map(|line| line.split_once(" => ")) {
        let names = events.split_whitespace().map(|word| match word {
            "delivered" => DELIVERED,
            "failed" => NOT_DELIVERED,
            "heartbeat" => HEARTBEAT,
            "opened" => "circuit_breaker_opened",
            name => name,
        });
        let (state, emission) = after(names);
        assert_eq!(format!("{state} {emission}"), expected, "{events}");
    }
}

#[test]
fn the_failure_threshold_is_configurable() {
    let settings = HealthSettings {
        unhealthy_threshold: NonZeroU32::MIN,
        ..HealthSettings::default()
    };
    let mut health = SubscriptionHealth::new(settings, at(0));
    assert_eq!(report(&mut health, NOT_DELIVERED, at(0)), HealthState::Failed);
}

#[test]
fn only_changes_of_state_are_returned_with_both_states_and_the_reason() {
    let mut health = watch();
    let change = health.observe(observation("a", HEARTBEAT), at(0)).unwrap().unwrap();
    assert_eq!((change.from, change.to), (HealthState::Unknown, HealthState::Healthy));
    assert_eq!(change.reason, None);
    assert_eq!(health.observe(observation("a", DELIVERED), at(0)), Ok(None));
    let crash = Observation {
        error: Some("killed"),
        ..observation("a", "proxy_crashed")
    };
    let change = health.observe(crash, at(0)).unwrap().unwrap();
    let expected = PastChange {
        at: Timestamp::from_millis(1_000),
        store: "orders".into(),
        subscription: "a".into(),
        from: HealthState::Healthy,
        to: HealthState::Failed,
        event: Some(HealthEvent::ProxyCrashed),
        reason: Some("killed".to_owned()),
    };
    assert_eq!(change, expected);
}

#[test]
fn a_record_contains_the_reported_events() {
    let mut health = watch();
    report(&mut health, "registration_started", at(0));
    report(&mut health, "proxy_stopped", at(0));
    assert_eq!(
        health.record("orders", "a").unwrap().last_error,
        None,
        "a stop is not an error"
    );
    let failed = Observation {
        error: Some("no such stream"),
        ..observation("a", "registration_failed")
    };
    health.observe(failed, at(1)).unwrap();
    let fishing = Observation {
        at: Timestamp::from_millis(2_000),
        ..observation("a", "gone_fishing")
    };
    health.observe(fishing, at(2)).unwrap();
    let record = health.record("orders", "a").unwrap();
    let expected = json!({
        "subscription_name": "a", "current_status": "unknown", "last_seen": "1970-01-01T00:00:02.000Z",
        "event_count": 4, "last_event": "gone_fishing", "error_count": 1, "last_error": "no such stream",
    });
    assert_eq!(serde_json::to_value(&record).unwrap(), expected);
    assert_eq!(serde_json::from_value::<SubscriptionRecord>(expected).unwrap(), record);
    report(&mut health, NOT_DELIVERED, at(3));
    let record = health.record("orders", "a").unwrap();
    assert_eq!(
        record.last_error.as_deref(),
        Some(NOT_DELIVERED),
        "an error without text"
    );
    assert_eq!(record.error_count, 2);
}

#[test]
fn long_errors_and_unknown_event_names_are_truncated() {
    let mut health = watch();
    let long = "x".repeat(1_000_000);
    let crash = Observation {
        error: Some(&long),
        ..observation("a", "proxy_crashed")
    };
    let change = health.observe(crash, at(0)).unwrap().unwrap();
    assert!(change.reason.unwrap().len() < 600);
    let endless = Observation {
        event: HealthEvent::Other(long),
        ..observation("a", "")
    };
    health.observe(endless, at(0)).unwrap();
    let record = health.record("orders", "a").unwrap();
    assert!(record.last_error.unwrap().len() < 600 && record.last_event.name().len() < 80);
}

#[test]
fn stores_and_names_are_listed_separately_and_sorted() {
    let mut health = watch();
    for (store, subscription, event) in [
        ("b", "y", HEARTBEAT),
        ("a", "x", HEARTBEAT),
        ("b", "x", "proxy_crashed"),
    ] {
        let observation = Observation {
            store,
            ..observation(subscription, event)
        };
        health.observe(observation, at(0)).unwrap();
    }
    assert_eq!(health.stores(), ["a".into(), "b".into()]);
    assert_eq!(health.names("b"), ["x".into(), "y".into()]);
    assert_eq!(health.names("c"), Vec::<Arc<str>>::new());
    assert_eq!(health.record("a", "x").unwrap().current_status, HealthState::Healthy);
    assert_eq!(health.record("b", "x").unwrap().current_status, HealthState::Failed);
    assert_eq!(health.record("a", "y"), None);
    assert_eq!(health.summary("c"), None);
    let summary = health.summary("b").unwrap();
    assert_eq!(
        (summary.total_subscriptions, summary.healthy, summary.failed),
        (2, 1, 1)
    );
    assert_eq!(health.due_summaries(at(30)), [health.summary("a").unwrap(), summary]);
}

#[test]
fn a_subscription_whose_heartbeats_stop_becomes_unknown_and_is_reported_once() {
    let mut health = watch();
    report(&mut health, HEARTBEAT, at(1));
    report(&mut health, DELIVERED, at(2));
    assert_eq!(tick(&mut health, at(2)), CheckOutcome::default());
    let just_before = at(17) - Duration::from_millis(1);
    assert_eq!(tick(&mut health, just_before), CheckOutcome::default());
    let expected = PastChange {
        at: Timestamp::from_millis(2_000),
        store: "orders".into(),
        subscription: "a".into(),
        from: HealthState::Healthy,
        to: HealthState::Unknown,
        event: None,
        reason: Some("silent for 20 s".to_owned()),
    };
    let checked = tick(&mut health, at(22));
    assert_eq!((checked.changes, checked.expired), (vec![expected], 0));
    assert_eq!(tick(&mut health, at(27)), CheckOutcome::default());
    assert_eq!(report(&mut health, HEARTBEAT, at(28)), HealthState::Healthy);
}

#[test]
fn only_a_subscription_whose_heartbeats_stop_is_silent() {
    for (events, silence, checked_at, found) in [
        (&[HEARTBEAT][..], None, 14, 0),
        (&[HEARTBEAT], None, 15, 1),
        (&[HEARTBEAT], Some(7), 14, 1),
        (&[HEARTBEAT], Some(50), 49, 0),
        (&[HEARTBEAT], Some(0), 100, 0), // never
        (&[DELIVERED], None, 100, 0),
        (&[HEARTBEAT, "proxy_crashed"], None, 100, 0),
        (&[HEARTBEAT, "proxy_started"], None, 100, 0),
    ] {
        let settings = HealthSettings {
            heartbeat_silence: silence.map(at),
            ..HealthSettings::default()
        };
        let mut health = SubscriptionHealth::new(settings, at(0));
        for event in events {
            report(&mut health, event, at(0));
        }
        let changes = tick(&mut health, at(checked_at)).changes;
        assert_eq!(changes.len(), found, "{events:?} {silence:?} {checked_at}");
    }
}

#[test]
fn checks_keep_their_interval() {
    let mut health = watch();
    tick(&mut health, at(14));
    report(&mut health, HEARTBEAT, at(1));
    assert_eq!(tick(&mut health, at(18)), CheckOutcome::default());
    assert_eq!(tick(&mut health, at(19)).changes.len(), 1);
}

#[test]
fn subscriptions_without_events_for_five_minutes_are_removed() {
    let mut health = watch();
    report(&mut health, "proxy_crashed", at(0));
    for seconds in [1, 100] {
        health.observe(observation("b", DELIVERED), at(seconds)).unwrap();
    }
    assert_eq!(tick(&mut health, at(299)), CheckOutcome::default());
    assert_eq!(tick(&mut health, at(304)).expired, 1);
    assert_eq!(
        (health.names("orders"), health.emission("orders", "a")),
        (vec!["b".into()], Emission::On)
    );
    assert_eq!(tick(&mut health, at(400)).expired, 1);
    assert!(health.stores().is_empty());
}

#[test]
fn summaries_are_due_every_thirty_seconds_and_missed_ones_are_skipped() {
    let mut health = watch();
    report(&mut health, DELIVERED, at(0));
    assert!(health.due_summaries(at(29)).is_empty());
    assert_eq!(health.due_summaries(at(31)).len(), 1);
    assert!(health.due_summaries(at(59)).is_empty());
    assert_eq!(health.due_summaries(at(60)).len(), 1, "no drift");
    assert_eq!(health.due_summaries(at(500)).len(), 1);
    assert!(health.due_summaries(at(501)).is_empty());
    assert_eq!(health.due_summaries(at(530)).len(), 1);
}

#[test]
fn when_full_subscriptions_without_events_for_longest_are_evicted() {
    let mut health = watch();
    for number in 0..MAX_SUBSCRIPTIONS {
        health
            .observe(observation(&number.to_string(), DELIVERED), at(0))
            .unwrap();
    }
    for name in ["0", "new"] {
        assert_eq!(health.names("orders").len(), MAX_SUBSCRIPTIONS);
        health.observe(observation(name, DELIVERED), at(1)).unwrap();
    }
    assert_eq!(health.names("orders").len(), MAX_SUBSCRIPTIONS - EVICTION_BATCH + 1);
    assert!(health.record("orders", "0").is_some() && health.record("orders", "new").is_some());
}

#[test]
fn too_long_names_are_refused_and_nothing_is_recorded() {
    let long = "x".repeat(MAX_NAME_BYTES + 1);
    let mut health = watch();
    for (store, subscription, words) in [
        ("orders", long.as_str(), "241 bytes: it must have 1 to 240"),
        ("orders", "", "the subscription has 0 bytes"),
        (long.as_str(), "a", "the store has 241 bytes"),
    ] {
        let observation = Observation {
            store,
            ..observation(subscription, DELIVERED)
        };
        let err = health.observe(observation, at(0)).unwrap_err().to_string();
        assert!(err.contains(words), "{err}");
    }
    assert!(health.stores().is_empty());
    assert!(health.observe(observation(&long[1..], DELIVERED), at(0)).is_ok());
}

#[test]
fn when_disabled_nothing_is_tracked() {
    let settings = HealthSettings {
        enabled: false,
        ..HealthSettings::default()
    };
    let mut health = SubscriptionHealth::new(settings, at(0));
    assert_eq!(health.observe(observation("a", "proxy_crashed"), at(0)), Ok(None));
    assert!(health.stores().is_empty());
    assert!(health.due_summaries(at(100)).is_empty());
    assert_eq!(health.emission("orders", "a"), Emission::On);
}

fn any_event() -> impl Strategy<Value = HealthEvent> {
    let mut events = HealthEvent::KNOWN.to_vec();
    events.push(HealthEvent::from_name("gone_fishing"));
    prop::sample::select(events)
}

#[test]
fn a_newcomer_learns_which_subscriptions_are_held_back_and_not_what_is_over() {
    let (mut known, mut newcomer) = (watch(), watch());
    report(&mut known, "proxy_crashed", at(100));
    known.observe(observation("b", DELIVERED), at(100)).unwrap();
    let crashed = known.share(at(160));
    assert_eq!(crashed.len(), 1, "b needs no mention");
    assert!(newcomer.learn(crashed[0].clone(), at(10)));
    assert!(!newcomer.learn(crashed[0].clone(), at(10)), "known");
    assert_eq!(newcomer.emission("orders", "a"), Emission::Paused);
    assert_eq!(newcomer.record("orders", "a"), known.record("orders", "a"));
    assert_eq!(newcomer.digest(), known.digest());
    report(&mut known, "proxy_started", at(161));
    assert_ne!(newcomer.digest(), known.digest());
    assert!(!known.learn(crashed[0].clone(), at(162)), "an older copy");
    assert!(newcomer.learn(known.share(at(162))[0].clone(), at(12)));
    assert_eq!(newcomer.emission("orders", "a"), Emission::On);
    // It expires when it does elsewhere, a minute after the crash was reported here.
    let mut late = watch();
    assert!(late.learn(crashed[0].clone(), at(0)));
    assert_eq!(tick(&mut late, at(239)).expired, 0);
    assert_eq!(tick(&mut late, at(244)).expired, 1);
    let old = known.share(at(461)).remove(0);
    assert!(!watch().learn(old, at(0)), "expired");
}

#[test]
fn nodes_share_the_json_that_other_releases_read() {
    let mut health = watch();
    report(&mut health, "proxy_crashed", at(100));
    let shared = health.share(at(160)).remove(0);
    let expected = json!({
        "store": "orders", "subscription": "a", "version": 1_000, "status": "failed", "event": "proxy_crashed",
        "at": "1970-01-01T00:00:01.000Z", "ms_ago": 60_000, "event_count": 1, "error_count": 1,
        "last_error": "proxy_crashed", "failed_deliveries": 0, "is_breaker_open": false, "sends_heartbeats": false,
    });
    assert_eq!(serde_json::to_value(&shared).unwrap(), expected);
    assert_eq!(serde_json::from_value::<SharedHealth>(expected).unwrap(), shared);
}

proptest! {
    #[test]
    fn reported_changes_and_counts_agree_with_the_records(
        steps in prop::collection::vec((0..4_usize, any_event(), 0..40_u64, any::<bool>()), 0..200),
    ) {
        let mut health = watch();
        let mut now = at(0);
        // The states as the changes and expiries report them, and when each subscription last had an event.
        let mut states: HashMap<String, HealthState> = HashMap::new();
        let mut last_events: HashMap<String, Duration> = HashMap::new();
        for (name, event, later, ticks) in steps {
            now += at(later);
            let name = ["a", "b", "c", "d"][name];
            let mut changes = Vec::new();
            if ticks {
                let checked = tick(&mut health, now);
                let is_gone = |name: &&String| health.record("orders", name).is_none();
                let gone: Vec<String> = last_events.keys().filter(is_gone).cloned().collect();
                prop_assert_eq!(checked.expired, gone.len());
                for name in gone {
                    prop_assert!(now - last_events.remove(&name).unwrap() >= at(300));
                    states.remove(&name);
                }
                changes.extend(checked.changes);
            } else {
                changes.extend(health.observe(Observation { event, ..observation(name, "") }, now).unwrap());
                last_events.insert(name.to_owned(), now);
            }
            for change in changes {
                let before = states.insert(change.subscription, change.to);
                prop_assert_eq!(before.unwrap_or_default(), change.from);
                prop_assert_ne!(change.from, change.to);
            }
            prop_assert_eq!(health.names("orders").len(), last_events.len());
            for name in last_events.keys() {
                let record = health.record("orders", name).unwrap();
                prop_assert_eq!(states.get(name).copied().unwrap_or_default(), record.current_status);
                prop_assert!(record.error_count <= record.event_count);
            }
            if let Some(summary) = health.summary("orders") {
                let parts = [summary.healthy, summary.degraded, summary.failed, summary.registering, summary.unknown];
                prop_assert_eq!(parts.iter().sum::<u64>(), summary.total_subscriptions);
                prop_assert_eq!(usize::try_from(summary.total_subscriptions).unwrap(), last_events.len());
            }
        }
    }
}
