use bellwether_message::Severity;
use serde_json::json;

use super::*;

const PYTHON: &str = "ERROR checkout failed\nTraceback (most recent call last):\n  File \"a.py\", line 1, in f\n    g()\n\
    OSError: refused\n\nDuring handling of the above exception, another exception occurred:\n\n\
    Traceback (most recent call last):\n  File \"a.py\", line 3, in f\n    h()\n    ^^^\nKeyError: 'price'\n(see the docs)";
const JAVA: &str = "java.lang.IllegalStateException: no pool\n\tat a.B.c(B.java:1)\n\
    Caused by: java.io.IOException: refused\n\tat a.B.d(B.java:2)\n\t... 3 more";
const GO: &str = "panic: nil map\n\ngoroutine 1 [running]:\nmain.main()\n\t/a.go:5 +0x1\nexit status 2";
const RUST: &str = "thread 'main' panicked at a.rs:2:5:\nno price\nnote: run with `RUST_BACKTRACE=1`";

fn evidence(key: &str, context: &Value) -> Option<Evidence> {
    Evidence::of(&Incident {
        id: "1".to_owned(),
        of_alert: None,
        key: key.to_owned(),
        severity: Severity::Error,
        title: String::new(),
        source: String::new(),
        node: "a".to_owned(),
        context: context.as_object().unwrap().clone(),
        raised_at: Timestamp::from_millis(0),
        acknowledged_by: None,
    })
}

/// The second, the program and the text of each record. A text that begins with `+` continues an error.
fn records(records: &[(i64, &str, &str)]) -> Vec<Logged> {
    let record = |(second, program, text): &(i64, &str, &str)| {
        let mut record = LogRecord::read("", b"");
        (record.program, record.continues) = (Some((*program).to_owned()), text.starts_with('+'));
        text.trim_start_matches('+').clone_into(&mut record.text);
        Logged::new(record, Timestamp::from_millis(second * 1000))
    };
    records.iter().map(record).collect()
}

fn of_unit(errors: &[(i64, &str, &str)], last: &[(i64, &str, &str)]) -> Vec<String> {
    let unit = evidence("unit_failing:a:shop.service", &json!({"unit": "shop.service"})).unwrap();
    unit.quote(&records(errors), &records(last))
}

#[test]
fn an_alert_names_the_services_whose_logs_explain_it() {
    let check = |service, output| json!({"service": service, "status": "unhealthy", "output": output});
    let of_unit = check("web", "nginx is inactive (dead); see `journalctl -u nginx`");
    let series = json!([{"labels": "service=shop"}, {"labels": "service=\"a b\""}, {"labels": "service=other"}]);
    let threshold = |metric| json!({"rule": "r", "metric_name": metric, "series": series});
    for (key, context, expected) in [
        ("service_health_failure:web", check("web", "status 500"), Some("web")),
        ("service_health_failure:web", of_unit, Some("web,nginx")),
        ("service_health_failure:*", check("*", ""), None),
        ("unit_failing:a:*", json!({"unit": "*"}), None),
        (
            "metric_critical:a:r",
            threshold("bellwether.log_errors"),
            Some("shop,a b"),
        ),
        ("metric_critical:a:r", threshold("queue"), None),
        ("node_failure:a", json!({"epoch": 1, "service": "web"}), None),
    ] {
        let services = evidence(key, &context).map(|evidence| evidence.services.join(","));
        assert_eq!(services.as_deref(), expected, "{context}");
    }
}

#[test]
fn a_traceback_is_quoted_without_frames_and_a_job_with_its_last_lines() {
    for (text, of_service, of_job) in [
        (
            PYTHON,
            "ERROR checkout failed|OSError: refused|KeyError: 'price'",
            "KeyError: 'price'|(see the docs)",
        ),
        (
            JAVA,
            "java.lang.IllegalStateException: no pool|Caused by: java.io.IOException: refused",
            "Caused by: java.io.IOException: refused|... 3 more",
        ),
        (GO, "panic: nil map", "panic: nil map|exit status 2"),
        (
            RUST,
            "thread 'main' panicked at a.rs:2:5:|no price",
            "no price|note: run with `RUST_BACKTRACE=1`",
        ),
        (
            "dumping\nretrying\nno space\n\nexiting\nexiting",
            "dumping|retrying",
            "retrying|no space|exiting",
        ),
        ("  indented", "indented", "indented"),
    ] {
        let lines = Vec::from_iter(text.lines());
        let quoted = [Source::Service, Source::Job].map(|source| telling(&lines, source).join("|"));
        assert_eq!(quoted, [of_service, of_job]);
    }
}

#[test]
fn a_unit_is_quoted_with_the_newest_error_of_its_program() {
    let errors = [
        (0, "shop", "an earlier error"),
        (60, "shop", "Traceback (most recent call last):"),
        (60, "cron", "an error in between"),
        (60, "shop", "+  File \"a.py\", line 1, in f"),
        (60, "shop", "+KeyError: 'price'"),
        (61, "systemd", "Failed to start shop.service."),
    ];
    assert_eq!(of_unit(&errors, &[]), ["Log at 00:01: KeyError: 'price'"]);
    assert!(of_unit(&errors[5..], &[]).is_empty());
}

#[test]
fn a_line_without_a_level_is_quoted_only_if_a_failed_exit_follows_and_no_error_explains_that() {
    let exit = |second, code| (second, "systemd", code);
    let failed = "shop.service: Main process exited, code=exited, status=1/FAILURE";
    let killed = "shop.service: Main process exited, code=killed, status=9/KILL";
    let (words, restart) = ((60, "shop", "address in use"), (70, "shop", "starting"));
    let (old, recent) = ([(0, "shop", "old")], [(59, "shop", "recent")]);
    for (errors, exit, expected) in [
        (old, exit(60, failed), "Log at 00:01: address in use"),
        (recent, exit(60, failed), "Log at 00:00: recent"),
        (old, exit(60, killed), "Log at 00:00: old"),
        (old, exit(69, failed), "Log at 00:00: old"),
    ] {
        assert_eq!(of_unit(&errors, &[words, exit, restart]), [expected]);
    }
}

#[test]
fn a_huge_record_gives_short_lines_and_keeps_its_exception() {
    let frames = "  File \"a.py\", line 1, in ü\n".repeat(5000);
    let text = format!("\u{7}{}\n{frames}RecursionError: deep", "é".repeat(999));
    let first = format!("Log at 00:00:  {}…", "é".repeat(149));
    assert_eq!(
        of_unit(&[(0, "shop", &text)], &[]),
        [&first, "Log at 00:00: RecursionError: deep"]
    );
}
