//! Messages are written as their instance, topic, event and payload.

use proptest::prelude::*;
use serde_json::{Value, json};
use unicode_width::UnicodeWidthStr;

use super::*;

const PIPE: Screen = screen(false, None);
const COLOURED: Screen = screen(true, Some(200));

const fn screen(colours: bool, columns: Option<usize>) -> Screen {
    Screen { colours, columns }
}

fn json_of(message: &str) -> Vec<u8> {
    let [instance, topic, event, payload] = message.splitn(4, ' ').collect::<Vec<_>>()[..] else {
        panic!("{message}");
    };
    let json = format!(
        r#"{{"id":"x/a/1/1","instance":"{instance}","topic":"{topic}","event":"{event}","originating_node":"b",
        "reporting_node":"a","timestamp":"2026-11-21T10:57:54.123Z","signed":true,"payload":{payload}}}"#
    );
    json.into_bytes()
}

fn shown(message: &str, screen: Screen) -> String {
    Classic::default().render(&json_of(message), screen).unwrap()
}

/// Each line of a table is a message and what is shown for it, with `⏎` for a line break and `␛` for the character that
/// begins a colour. `…` at the end stands for any text.
fn check(table: &str, screen: Screen) {
    let mut classic = Classic::default();
    for case in table.lines() {
        let (message, expected) = case.split_once(" => ").unwrap();
        let shown = classic.render(&json_of(message), screen).unwrap();
        let shown = shown.replace('\n', "⏎").replace('\x1b', "␛");
        match expected.strip_suffix('…') {
            Some(start) => assert!(shown.starts_with(start), "{message}: {shown}"),
            None => assert_eq!(shown, expected, "{message}"),
        }
    }
}

#[test]
fn messages_are_shown_as_their_component_prints_them() {
    check(include_str!("lines.txt"), PIPE);
}

#[test]
fn only_the_process_id_has_the_colour_of_the_class() {
    check(include_str!("colours.txt"), COLOURED);
}

/// Each paragraph of the file is a message, and the banner that it gets on a terminal.
#[test]
fn emitters_that_start_or_stop_get_their_banner() {
    for case in include_str!("banners.txt").trim_end().split("\n\n") {
        let (message, banner) = case.split_once('\n').unwrap();
        assert_eq!(shown(message, screen(false, Some(80))), banner);
    }
}

/// Each event is followed by `=on` or `=off` if it is reported.
#[test]
fn only_changes_of_emission_are_reported() {
    for events in [
        "registration_started registration_success=on event_delivery_success event_delivery_failed \
         registration_failed=off proxy_crashed circuit_breaker_opened circuit_breaker_closed=on \
         circuit_breaker_opened=off periodic_heartbeat something_else proxy_started=on",
        // A paused subscription is not reported as healthy.
        "registration_success=on proxy_crashed=off event_delivery_failed registration_started registration_success=on \
         event_delivery_failed event_delivery_failed event_delivery_failed=off",
    ] {
        let mut classic = Classic::default();
        for event in events.split(' ') {
            let (event, news) = event.split_once('=').unwrap_or((event, ""));
            let reported = classic.on_health_event("main", "orders", event);
            let reported = reported.map_or("", |is_on| if is_on { "on" } else { "off" });
            assert_eq!(reported, news, "{event} in {events}");
        }
    }
}

#[test]
fn emission_is_tracked_for_each_subscription_up_to_a_bound() {
    let mut classic = Classic::default();
    for (store, subscription) in [("main", "orders"), ("main", "bills"), ("other", "orders")] {
        assert_eq!(
            classic.on_health_event(store, subscription, "proxy_crashed"),
            Some(false)
        );
        assert_eq!(classic.on_health_event(store, subscription, "proxy_crashed"), None);
    }
    for number in 0..3 * MAX_SUBSCRIPTIONS {
        classic.on_health_event("main", &number.to_string(), "proxy_crashed");
        assert!(classic.is_on.len() <= MAX_SUBSCRIPTIONS);
    }
    assert_eq!(
        classic.on_health_event("main", &"x".repeat(1_000), "proxy_crashed"),
        None
    );
}

#[test]
fn a_large_batch_is_cut_off() {
    let events = vec![json!({"event_id": "e"}); 100];
    let text = shown(&format!("events main:$all events {}", json!(events)), PIPE);
    assert_eq!(text.lines().count(), 65);
    assert!(
        text.ends_with("⚡ BROADCASTING 36 more events - Topic: main:$all"),
        "{text}"
    );
}

#[test]
fn the_receiving_node_is_shown_if_the_message_names_it() {
    let message =
        r#"system store_metrics:main store_metrics {"metric_name":"lag","value":1,"timestamp":1753615800000}"#;
    let mut json: Value = serde_json::from_slice(&json_of(message)).unwrap();
    json["received_on"] = json!("c");
    assert_eq!(
        Classic::default().render(json.to_string().as_bytes(), PIPE).unwrap(),
        "[a] [EMITTER] 📈 METRICS EVENT: main -> lag=1 @2025-07-27T11:30:00.000Z (on c)"
    );
}

#[test]
fn an_invalid_message_is_an_error_and_a_huge_payload_is_not_parsed() {
    assert!(Classic::default().render(b"{}", PIPE).is_err());
    assert!(Classic::default().render(b"[1]", PIPE).is_err());
    let payload = json!({"metric_name": "x".repeat(1024 * 1024), "value": 1});
    let shown = shown(&format!("system store_metrics:main store_metrics {payload}"), PIPE);
    assert!(shown.starts_with("[a] 10:57:54.123Z"));
}

#[test]
fn the_name_of_a_pool_has_its_store_once() {
    let started = r#"{"component":"emitter_pool","event_type":"startup","store_id":"main","topic":"main:$billing"}"#;
    let shown = shown(&format!("logging logging:emitter_pool:main log_event {started}"), PIPE);
    assert!(shown.contains("Pool Name: main:$billing_emitter_pool "), "{shown}");
}

#[test]
fn off_a_terminal_a_box_is_as_wide_as_its_content_up_to_a_bound() {
    let banner = |reason: &str| {
        let payload = json!({"event": "emitter_pool_stopped", "store": "世界", "reason": reason});
        shown(
            &format!("lifecycle process_lifecycle process_lifecycle_event {payload}"),
            PIPE,
        )
    };
    assert_eq!(
        banner("x"),
        "\
┏━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━┓
┃  🚨 EMITTER POOL SHUTDOWN 🚨 [a]  ┃
┣━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━┫
┃  Pool Name: -                     ┃
┃  Store ID:  世界                  ┃
┃  Topic:     -                     ┃
┃  Reason:    x                     ┃
┗━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━━┛"
    );
    let wide = banner(&"x".repeat(100_000));
    assert!(wide.lines().all(|line| line.width() == 206), "{wide}");
}

#[test]
fn boxes_shrink_with_the_terminal_and_go_when_it_is_too_narrow() {
    let payload = json!({"event": "emitter_worker_terminated", "pid": "#PID<0.511.0>", "reason": "x".repeat(50)});
    let message = format!("lifecycle process_lifecycle process_lifecycle_event {payload}");
    assert_eq!(
        shown(&message, screen(false, Some(20))),
        "\
╔══════════════════╗
║  💀 EMITTER WO…  ║
╠══════════════════╣
║  Reason:     x…  ║
║  Store:      -   ║
║  Selector:   -   ║
║  Subscriber: -   ║
║  PID:        #…  ║
╚══════════════════╝"
    );
    assert_eq!(
        shown(&message, screen(false, Some(19))),
        "💀 EMITTER WORKER …\nReason:     xxxxxx…\nStore:      -\nSelector:   -\nSubscriber: -\nPID:        #PID<0…"
    );
}

#[test]
fn a_banner_has_the_colours_of_its_class_too() {
    for (component, event_type, escape) in [
        ("emitter_system", "startup", "\x1b[38;5;7;48;5;2m"),
        ("emitter_pool", "startup", "\x1b[38;5;7;48;5;2m"),
        ("emitter_worker", "startup", "\x1b[38;5;7;48;5;4m"),
        ("emitter_worker", "shutdown", "\x1b[38;5;7;48;5;1m"),
        ("emitter_system", "shutdown", "\x1b[38;5;7;48;5;1m"),
    ] {
        let payload = json!({"component": component, "event_type": event_type, "pid": "<0.9.0>"});
        let shown = shown(&format!("logging logging:x log_event {payload}"), COLOURED);
        let title = shown.lines().nth(1).unwrap();
        assert!(
            title.contains(&format!("\x1b[0m [{escape}<0.9.0>\x1b[0m]")),
            "{title:?}"
        );
        assert!(title.contains("\x1b[38;5;3;48;5;0m"), "{title:?}");
    }
}

#[test]
fn a_greeting_names_each_store_once_for_health_and_for_metrics() {
    let greeting = |patterns: &str, screen| {
        let pattern = |text: &str| {
            let (instance, pattern) = text.split_once('/').unwrap();
            (instance.parse().unwrap(), Pattern::new(pattern).unwrap())
        };
        let patterns: Vec<_> = patterns.split(' ').map(pattern).collect();
        subscribed(&patterns, "4711", screen)
    };
    assert_eq!(
        greeting(
            "health/store_health:main health/health_summary:main system/store_metrics:main system/metrics_summary:main \
             health/health_summary:* health/subscription_health:main:* alerts/store_health:main health/*",
            PIPE
        ),
        [
            "[4711] [EMITTER] 🩺 SUBSCRIBED to health events for store: main",
            "[4711] [EMITTER] 📈 SUBSCRIBED to metrics events for store: main",
            "[4711] [EMITTER] 🩺 SUBSCRIBED to health events for store: *",
        ]
    );
    let lines = greeting("health/store_health:main system/store_metrics:main", COLOURED);
    assert!(lines[0].starts_with("[\x1b[38;5;7;48;5;4m4711\x1b[0m]"), "{lines:?}");
    assert!(lines[1].starts_with("[\x1b[38;5;7;48;5;214m4711\x1b[0m]"), "{lines:?}");
}

fn texts() -> impl Strategy<Value = String> {
    let known = "startup shutdown action health error emitter_system emitter_pool emitter_worker node_monitor cluster_node \
                 healthy degraded unhealthy down joined leaving nodeup proxy_crashed registration_success \
                 emitter_worker_started emitter_worker_terminated emitter_pool_started emitter_pool_stopped node_failure \
                 stopped";
    prop_oneof![
        3 => one_of(known),
        1 => any::<String>(),
        1 => "[\u{0}-\u{1f}\u{202a}-\u{202e}\u{300}\u{fe0f}\u{200d}⚠💀世a]{0,60}",
    ]
}

fn one_of(words: &'static str) -> impl Strategy<Value = String> {
    prop::sample::select(words.split(' ').collect::<Vec<_>>()).prop_map(str::to_owned)
}

fn payloads() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        2 => texts().prop_map(Value::from),
        1 => any::<i64>().prop_map(Value::from),
        1 => any::<u64>().prop_map(Value::from),
        1 => any::<f64>().prop_map(Value::from),
        1 => Just(Value::Null),
        1 => any::<bool>().prop_map(Value::from),
    ];
    let known = "store store_id subscription_name event_type metadata details total_subscriptions healthy degraded failed \
                 healthy_subscriptions unhealthy_subscriptions metric_name value timestamp events_per_second event_id \
                 component event message pid reason node status topic sub_topic name module alert_type total_nodes \
                 is_ex_esdb failure_count";
    let keys = prop_oneof![5 => one_of(known), 1 => any::<String>()];
    leaf.prop_recursive(3, 40, 8, move |inner| {
        let fields = prop::collection::btree_map(keys.clone(), inner.clone(), 0..8);
        prop_oneof![
            3 => fields.prop_map(|fields| Value::Object(fields.into_iter().collect())),
            1 => prop::collection::vec(inner, 0..6).prop_map(Value::Array),
        ]
    })
}

const EVENTS: &str = "subscription_health health_summary store_metrics metrics_summary events log_event \
                      process_lifecycle_event lifecycle_event system_alert node_lifecycle_event node_health_updated \
                      cluster_health_updated cluster_membership_changed component_health_updated cluster_event \
                      cluster_state_changed anything";

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2048))]

    /// Rendering does not panic, and its output has no characters that control the terminal. No line is wider than the
    /// terminal, and all lines of a box have the same width.
    #[test]
    fn any_payload_can_be_rendered(
        event in one_of(EVENTS),
        place in one_of("alerts health metrics events logging lifecycle"),
        topic in one_of("node_failure health_summary:main a:b:c x"),
        payload in payloads(),
    ) {
        let message = format!("{place} {topic} {event} {payload}");
        let pipe = shown(&message, PIPE);
        prop_assert!(!pipe.is_empty());
        let controls_terminal = |c: char| c.is_control() && c != '\n' || ('\u{202a}'..='\u{202e}').contains(&c);
        prop_assert!(!pipe.contains(controls_terminal), "{pipe:?}");
        for columns in [80, 24, 3] {
            let shown = shown(&message, screen(false, Some(columns)));
            prop_assert!(shown.lines().all(|line| line.width() <= columns), "{shown}");
            if shown.starts_with(['┌', '╔', '┏']) {
                let width = shown.lines().next().map(str::width);
                prop_assert!(shown.lines().all(|line| Some(line.width()) == width), "{shown}");
            }
        }
    }

    /// Bytes that are not a message, or not even JSON, do not cause a panic.
    #[test]
    fn any_bytes_are_parsed_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = Classic::default().render(&bytes, PIPE);
    }
}
