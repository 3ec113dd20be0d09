use bellwether_message::Instance;
use serde_json::json;

use super::*;
use crate::severity::severity_of;

#[test]
fn text_level_and_program_are_found_in_the_usual_forms() {
    for line in include_str!("forms.txt").lines().skip(1) {
        let [logger, level, program, text, payload] = Vec::from_iter(line.split(" | "))[..] else {
            panic!("{line}")
        };
        let record = LogRecord::read("app", payload.as_bytes());
        assert_eq!(record.level.map_or("-", Severity::name), level, "{logger}");
        assert_eq!(record.program.as_deref().unwrap_or("-"), program, "{logger}");
        assert_eq!(record.text, if text == "=" { payload } else { text }, "{logger}");
        assert_eq!(
            severity_of(Instance::Logging, "app", "e", payload.as_bytes()),
            record.level
        );
    }
}

#[test]
fn the_level_of_common_programs_is_read_alone_in_a_container_and_in_its_file() {
    for row in include_str!("heads.txt").lines().skip(1) {
        let [program, level, line] = Vec::from_iter(row.splitn(3, " | "))[..] else {
            panic!("{row}")
        };
        let line = line.replace("\\t", "\t");
        let in_file = format!("2027-01-05T09:12:01.402311512Z stderr F {line}");
        let on_stderr = json!({"MESSAGE": line, "PRIORITY": "3", "CONTAINER_NAME": "c"}).to_string();
        let collected = json!({"log": in_file}).to_string();
        for (payload, default) in [(line, "-"), (in_file, "-"), (collected, "-"), (on_stderr, "error")] {
            let found = LogRecord::read("app", payload.as_bytes()).level;
            let expected = if level == "-" { default } else { level };
            assert_eq!(found.map_or("-", Severity::name), expected, "{program}: {payload}");
        }
    }
}

#[test]
fn only_a_record_of_the_journal_takes_the_level_of_its_traceback() {
    let metadata = json!({TRACEBACK_LEVEL: "critical", CONTINUATION: true});
    for (field, expected) in [
        ("PRIORITY", (Severity::Critical, true)),
        ("level", (Severity::Info, false)),
    ] {
        let payload = json!({field: "6", "MESSAGE": "a", "metadata": metadata}).to_string();
        let record = LogRecord::read("app", payload.as_bytes());
        assert_eq!((record.level.unwrap(), record.continues), expected);
    }
}

#[test]
fn a_byte_of_latin_1_hides_nothing() {
    let record = LogRecord::read(
        "app",
        b"{\"message\":\"M\xfcller pays 5 \xe2\x82\xac\",\"level\":\"err\"}",
    );
    assert_eq!(
        (&*record.text, record.level),
        ("M\u{FFFD}ller pays 5 €", Some(Severity::Error))
    );
}

#[test]
fn a_service_is_known_by_its_program_its_unit_and_its_topic() {
    let payload = br#"{"SYSLOG_IDENTIFIER":"sshd","_SYSTEMD_UNIT":"ssh.service"}"#;
    let record = LogRecord::read("logs:login:info", payload);
    let names = ["sshd", "SSH", "ssh.service", "login", "ss"];
    assert_eq!(names.map(|name| record.is_of(name)), [true, true, true, true, false]);
}

#[test]
fn a_deeply_nested_field_hides_no_other() {
    let payload = format!(r#"{{"a":{}{},"msg":"ok"}}"#, "[".repeat(50_000), "]".repeat(50_000));
    assert_eq!(LogRecord::read("app", payload.as_bytes()).text, "ok");
}

#[test]
fn a_wrapped_record_has_the_level_and_the_service_that_it_has_alone() {
    for form in include_str!("forms.txt")
        .lines()
        .skip(1)
        .filter(|form| !form.starts_with("a JSON string"))
    {
        let line = form.rsplit(" | ").next().unwrap();
        let alone = LogRecord::read("app", line.as_bytes());
        let metadata = json!({"service": UNKNOWN_SERVICE, LEVEL_ABSENT: true});
        for (topic, default, wrapping) in [
            ("app", None, json!({"log": format!("{line}\n"), "stream": "stderr"})),
            (
                "app",
                Some(Severity::Info),
                json!({"MESSAGE": line, "PRIORITY": "6", "_TRANSPORT": "stdout", "_COMM": "sh"}),
            ),
            (
                "app",
                Some(Severity::Error),
                json!({"MESSAGE": line, "PRIORITY": "3", "CONTAINER_NAME": "c"}),
            ),
            (
                "logs:unknown_service:info",
                Some(Severity::Info),
                json!({"message": line, "level": "info", "metadata": metadata}),
            ),
        ] {
            let payload = wrapping.to_string();
            let record = LogRecord::read(topic, payload.as_bytes());
            assert_eq!(record.level, alone.level.or(default), "{payload}");
            assert_eq!(
                severity_of(Instance::Logging, topic, "e", payload.as_bytes()),
                record.level
            );
            assert!(alone.names().all(|name| record.is_of(name)), "{payload}");
            assert!(record.text == alone.text || record.text == line, "{payload}");
        }
    }
}

#[test]
fn a_time_counts_if_it_has_a_zone_and_is_not_after_the_arrival() {
    let at = |time: &str| format!("2026-11-21T{time}Z").parse::<Timestamp>().unwrap();
    for (expected, line) in [
        (
            "10:57:54.123",
            r#"{"__REALTIME_TIMESTAMP":"1795258679000000","_SOURCE_REALTIME_TIMESTAMP":"1795258674123456"}"#,
        ),
        ("10:57:54.123", r#"{"time":1795258674123}"#),
        ("10:57:54.123", r#"{"ts":1795258674.123}"#),
        ("10:57:54.123", r#"{"timeUnixNano":"1795258674123000000"}"#),
        (
            "10:57:54.123",
            r#"{"time":"2026-11-21T10:57:54.123Z","log":"2026-11-21T10:57:54Z coarse"}"#,
        ),
        (
            "09:00:00",
            r#"{"time":"2026-11-21T10:57:54.123Z","log":"2026-11-21T09:00:00Z buffered"}"#,
        ),
        ("09:00:00", "time=2026-11-21T10:00:00+01:00 msg=a"),
        ("09:00:00", "[2026-11-21T09:00:00+00:00] shop.ERROR: a"),
        ("09:00:00.5", "2026-11-21 09:00:00.500 UTC [7] LOG: a"),
        ("09:00:00", r#"10.0.0.1 - - [21/Nov/2026:10:00:00 +0100] "GET /""#),
        ("12:00:00", "2026-11-21 09:00:00,123 - shop - no zone"),
        ("12:00:00", "2026-11-21T13:00:00Z ahead"),
        ("12:00:00", "time=250 msg=duration"),
    ] {
        assert_eq!(
            LogRecord::read("app", line.as_bytes()).own_time(at("12:00:00")),
            at(expected),
            "{line}"
        );
    }
}

#[test]
fn a_star_in_a_service_stands_for_any_text() {
    let selects = |service| selects_name(service, "Shop-web");
    assert_eq!(["shop-*", "*WEB.service", "s*p*w*", "*"].map(selects), [true; 4]);
    assert_eq!(["shop", "hop*", "shop-w*web", "*w*p*"].map(selects), [false; 4]);
}

proptest::proptest! {
    #[test]
    fn broken_records_are_read_without_a_panic(line in r#"\{?("msg":|"MESSAGE":|\[\[\[|2026-11-21|[\[\]{}",:=\\ é1]){0,30}"#) {
        LogRecord::read("app", line.as_bytes()).find_field(line.as_bytes(), |_| None::<()>);
    }
}
