use std::process::Stdio;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::program::node::RunningNode;
use crate::program::run::{Run, bellwether, lines_of, words};

/// Longest wait for an alert to come back to its own node.
const DEADLINE: Duration = Duration::from_secs(10);

fn rows(run: &Run) -> Vec<Value> {
    serde_json::from_value(run.json()).unwrap()
}

#[test]
fn an_alert_is_listed_and_acknowledged() {
    let node = RunningNode::start();
    for (id, severity) in [("x/1", "warning"), ("x/2", "critical")] {
        let payload = json!({"alert_id": id, "severity": severity, "category": "system", "title": "disk\u{1b}[2J full",
            "description": "d", "source": "s", "metadata": {"alert_key": format!("disk:{id}")}});
        node.run(&["say", "alerts", "SystemAlert", &payload.to_string()])
            .output();
    }
    let began = Instant::now();
    let is_ours = |row: &Value| row["alert_id"].as_str().is_some_and(|id| id.starts_with("x/"));
    let ours = |arguments: &str| -> Vec<Value> {
        let all = rows(&node.run(&words(&format!("{arguments} --format json"))));
        all.into_iter().filter(is_ours).collect()
    };
    while ours("alerts").len() < 2 {
        assert!(began.elapsed() < DEADLINE, "the node does not know its alerts");
    }
    let text = node.run(&["alerts"]);
    let mut lines = text.stdout.lines();
    let titles: Vec<&str> = lines.next().unwrap().split_whitespace().collect();
    let expected = "ALERT SEVERITY STATE LEVEL COUNT NODE RAISED ACKNOWLEDGED BY KEY TITLE";
    assert_eq!(titles.join(" "), expected);
    let worst = lines.next().unwrap();
    let cells: Vec<&str> = worst.split_whitespace().collect();
    assert_eq!(cells[..6].join(" "), "x/2 critical open 1 1 a", "the worst first");
    assert_eq!(cells[7..9], ["-", "disk:x/2"]);
    assert!(worst.ends_with("disk\\u{1b}[2J full"), "{worst:?}");

    let seen = node.run(&words("ack x/2 --by ops --note looking"));
    assert!(seen.last_line().contains(" acknowledged "), "{seen:?}");
    assert!(seen.last_line().contains(" ops "), "{seen:?}");
    assert_eq!(ours("alerts").len(), 1);
    assert!(node.run(&["alerts"]).stderr.contains("that are not over: 1."));
    let all = ours("alerts --all");
    let of = |id: &str| all.iter().find(|row| row["alert_id"] == id).unwrap();
    assert_eq!(of("x/2")["ack_note"], "looking");
    assert_eq!(of("x/1")["state"], "open");

    let mut by_user = bellwether(&["--node", &node.url, "ack", "disk:x/1", "--format", "json"]);
    assert_eq!(Run::of(by_user.env("USER", "eve")).json()["acknowledged_by"], "eve");
    node.run(&["ack", "nothing"])
        .expect(1, &["no alert with the id or key `nothing`"]);
    let unknown = node.run(&["ack", "nothing", "--format", "json"]);
    assert_eq!(unknown.code, Some(1));
    let unknown: Value = serde_json::from_str(&unknown.stdout).unwrap();
    assert_eq!(unknown["acknowledged_by"], "cli");
    assert_eq!(unknown["known"], false);

    node.stop();
}

#[test]
fn a_threshold_is_set_listed_and_removed() {
    let node = RunningNode::start();
    let limits = ["--metric", "queue_depth", "--max", "--warning", "100"];
    let set = node.run(&[&["thresholds", "set", "deep/queue"][..], &limits].concat());
    assert_eq!(set.code, Some(0), "{set:?}");
    let cells: Vec<&str> = set.last_line().split_whitespace().collect();
    assert_eq!(cells.join(" "), "deep/queue queue_depth - max 100.0 - 1 0.05 yes");
    let listed = node.run(&["thresholds"]);
    assert_eq!(listed.stdout, set.stdout);
    assert!(listed.stderr.contains("`deep/queue` matches no series"), "{listed:?}");
    assert_eq!(listed.stderr, set.stderr);
    let quoted = r#"{"metric_name":"queue_depth","value":"101"}"#;
    let quoted = node.run(&["pub", "metrics", "queue", "--event", "performance_metric", quoted]);
    assert!(quoted.stderr.contains("a number without quotes"), "{quoted:?}");
    let quoted = node.run(&["broadcast", "metrics", r#"{"component":"shop","metrics":{"open":"3"}}"#]);
    assert!(quoted.stderr.contains("write them without quotes"), "{quoted:?}");
    let listed = rows(&node.run(&["thresholds", "list", "--format", "json"]));
    assert_eq!((listed.len(), &listed[0]["id"]), (1, &json!("deep/queue")));

    let metric = r#"{"metric_name":"queue_depth","value":101,"unit":"messages"}"#;
    assert_eq!(node.run(&["say", "metrics", "PerformanceMetric", metric]).code, Some(0));
    let kept = ["sub", "metrics", "*", "--from", "earliest", "--format", "json"];
    let mut subscriber = bellwether(&[&["--node", &node.url][..], &kept].concat())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let crossed = lines_of(subscriber.stdout.take())
        .map(|line| serde_json::from_str::<Value>(&line).unwrap())
        .find(|message| message["event"] == "metric_alert")
        .unwrap();
    subscriber.kill().unwrap();
    subscriber.wait().unwrap();
    assert_eq!(crossed["payload"]["metric_name"], "queue_depth");
    assert_eq!(crossed["payload"]["severity"], "warning");

    let removed = node.run(&["thresholds", "remove", "deep/queue"]);
    assert_eq!(removed.code, Some(0));
    assert_eq!(removed.stdout, "removed deep/queue\n");
    let again = node.run(&["thresholds", "remove", "deep/queue"]);
    again.expect_failure(1, &["the node refused: node ", " has no threshold `deep/queue`"]);
    assert!(rows(&node.run(&["thresholds", "--format", "json"])).is_empty());

    node.stop();
}

#[test]
fn a_threshold_outlasts_a_restart_until_it_is_removed_or_the_configuration_changes() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("node.toml");
    let arguments = ["--name", "a", "--config", file.to_str().unwrap()];
    let configure = |limits: &[(&str, u32)]| {
        let table = |(id, limit): &(&str, u32)| {
            format!("[[thresholds]]\nid = '{id}'\nmetric_name = 'm'\nkind = 'max'\nwarning = {limit}\n")
        };
        std::fs::write(&file, String::from_iter(limits.iter().map(table))).unwrap();
    };
    let limits = |node: &RunningNode| {
        let listed = rows(&node.run(&words("thresholds --format json")));
        Value::from_iter(
            listed
                .iter()
                .map(|it| (it["id"].as_str().unwrap(), it["warning"].clone())),
        )
    };
    configure(&[("changed", 1), ("same", 1)]);
    let (node, _) = RunningNode::started(&arguments[2..], &[]);
    for id in ["added", "changed", "own", "reloaded", "removed", "same"] {
        node.run(&words(&format!("thresholds set {id} --metric m --max --warning 7")))
            .output();
    }
    node.run(&words("thresholds remove removed")).output();
    configure(&[("changed", 1), ("reloaded", 2), ("same", 1)]);
    node.run(&["reload"]).output();

    configure(&[("added", 2), ("changed", 2), ("same", 1)]);
    let (node, _) = node.replace(&arguments);
    assert_eq!(
        limits(&node),
        json!({"added": 2.0, "changed": 2.0, "own": 7.0, "same": 7.0})
    );

    // A threshold that has ended does not return with the earlier configuration.
    configure(&[("changed", 1), ("same", 1)]);
    let (node, _) = node.replace(&arguments);
    assert_eq!(limits(&node), json!({"changed": 1.0, "own": 7.0, "same": 7.0}));
}

#[test]
fn thresholds_judge_the_nodes_own_series() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let config = "checks.db = {command = ['true'], interval_ms = 1000}
        thresholds = [{id = 'full', metric_name = 'bellwether.memory_percent', kind = 'max', warning = 0}]";
    std::fs::write(&file, config).unwrap();
    let node = RunningNode::start_with(&["--config", file.path().to_str().unwrap()]);
    let set = "thresholds set slow --mesh --metric bellwether.check_duration --label service=db --max --critical 0";
    assert!(node.run(&words(set)).stdout.contains("service=db  mesh"));
    let titles = ["bellwether.memory_percent on", "(service=db), above its critical limit"];
    let began = Instant::now();
    while !titles
        .iter()
        .all(|title| node.run(&["alerts", "--format", "json"]).stdout.contains(title))
    {
        assert!(began.elapsed() < DEADLINE);
    }
    node.stop();
}

#[test]
fn scripts_use_subscription_health_and_circuit_breakers() {
    let node = RunningNode::start();
    let began = Instant::now();
    let mut changes = loop {
        let reported = node.run(&["health", "main", "billing", "--report", "proxy_crashed"]);
        assert_eq!(reported.output(), "reported\n");
        let changes = node.run(&["health", "main", "billing"]);
        match changes.code {
            Some(0) => break changes,
            _ => assert!(began.elapsed() < DEADLINE, "{changes:?}"),
        }
    };
    let change = changes.stdout.split_off(changes.stdout.find('\n').unwrap());
    assert!(change.contains("failed"), "{change}");
    assert!(change.contains("proxy_crashed"), "{change}");
    let subscriptions = node.run(&["health", "main"]).stdout;
    assert!(subscriptions.contains("billing"), "{subscriptions}");
    assert!(subscriptions.contains("paused"), "{subscriptions}");
    assert!(node.run(&["health"]).stdout.contains("main"));

    node.run(&["breaker", "permit", "rates", "--failures", "1"]).output();
    assert!(node.run(&["breaker", "failure", "rates"]).stdout.contains("open"));
    let refused = node.run(&["breaker", "permit", "rates"]);
    assert_eq!((refused.code, refused.stderr.as_str()), (Some(1), ""), "{refused:?}");
    assert!(refused.stdout.starts_with("refused; "), "{refused:?}");
    assert!(node.run(&["breaker", "reset", "rates"]).stdout.contains("closed"));
    assert!(node.run(&["breaker"]).stdout.contains("rates"));

    node.stop();
}

#[test]
fn subsystems_are_listed_and_waited_for() {
    let node = RunningNode::start();
    let report = |event: &str| {
        let body = json!({"event": event, "system_name": "db", "version": "1"}).to_string();
        node.run(&["broadcast", "system_lifecycle", &body]).output();
    };
    report("failed");
    assert!(node.run(&["subsystems"]).output().contains("failed"));
    node.run(&words("subsystems db cache --wait 100ms"))
        .expect(1, &["not ready: db, cache"]);
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| node.run(&words("subsystems db --wait 1m --format json")));
        report("ready");
        assert_eq!(waiting.join().unwrap().json()["ready"], true);
    });
}

#[test]
fn a_reload_is_on_audit_with_the_old_and_new_values() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let write = |threshold: u32| {
        let text = format!("[health_monitoring.stores.orders]\nunhealthy_threshold = {threshold}\n");
        std::fs::write(file.path(), text).unwrap();
    };
    write(2);
    let node = RunningNode::start_with(&["--config", file.path().to_str().unwrap()]);
    write(7);
    node.run(&["reload"]).output();
    let record = node
        .run(&words("sub audit data_changes --from earliest --count 1 --format json"))
        .json();
    let expected = json!({
        "changed": ["health_monitoring.stores"], "needs_restart": [],
        "health_monitoring.stores.orders.unhealthy_threshold": [2, 7],
    });
    assert_eq!(record["payload"]["changes"], expected);
}

#[test]
fn a_message_that_only_looks_like_an_alert_is_published_with_one_warning() {
    let (node, lines) = (RunningNode::start(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&lines, "{\"message\":\"m\"}\nfull\nfull\n").unwrap();
    for (rest, warnings) in [
        ("full".to_owned(), 1),
        (format!("--lines {}", lines.path().display()), 1),
        ("full --event critical_alert".to_owned(), 0),
    ] {
        let run = node.run(&words(&format!("pub alerts system_alerts:critical {rest}")));
        assert_eq!(
            run.stderr.matches("raises no alert").count(),
            warnings,
            "{}",
            run.stderr
        );
    }
}
