//! The commands that show the whole mesh, run against any of its nodes.

use bellwether_tests::deadline::eventually;
use bellwether_tests::{Lab, Process};
use serde_json::Value;

/// Publishes a message on a node, optionally as the consequence of another, `cause`. Returns its id.
async fn publish(node: &Process, instance: &str, cause: Option<&str>) -> String {
    let cause = cause
        .map(|cause| format!(" --causation-id {cause}"))
        .unwrap_or_default();
    let publish = format!("pub {instance} order:step {{}} --correlation-id order-7{cause}");
    let published = node.run(&publish).await;
    published.expect(0, &[]);
    published.stdout.trim().to_owned()
}

/// Runs `doctor` against a node. Returns the name and verdict of each check.
async fn verdicts(node: &Process) -> Vec<(String, String)> {
    let report = node.run("doctor --format json").await.json();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let findings = report["findings"].as_array().unwrap().iter();
    findings
        .map(|finding| (text(&finding["check"]), text(&finding["verdict"])))
        .collect()
}

#[tokio::test]
async fn trace_and_tail_work_across_nodes_from_any_node() {
    let lab = Lab::default();
    let [a, b, c] = lab.three().await;
    let first = publish(&a, "events", None).await;
    let second = publish(&b, "audit", Some(&first)).await;
    let third = publish(&c, "metrics", Some(&second)).await;
    for (node, word) in [(&a, third.as_str()), (&b, "order-7"), (&c, first.as_str())] {
        let traced = node.run(&format!("trace {word} --format json")).await;
        traced.expect(0, &[]);
        let steps: Vec<Value> = traced
            .stdout
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        let shown: Vec<_> = steps
            .iter()
            .map(|step| (step["message"]["id"].as_str().unwrap(), step["depth"].as_u64().unwrap()))
            .collect();
        assert_eq!(shown, [(&*first, 0), (&*second, 1), (&*third, 2)], "{word}");
        assert!(steps[1]["two_clocks"].as_bool().unwrap(), "{traced:?}");

        let tailed = node.run("tail --last 1000 --origin b --grep order: --count 1").await;
        tailed.expect(0, &[]);
        assert_eq!(tailed.stdout.lines().count(), 1, "{tailed:?}");
        assert!(
            tailed.stdout.contains("audit") && tailed.stdout.contains("b→b"),
            "{tailed:?}"
        );
    }
}

#[tokio::test]
async fn top_shows_all_nodes_and_doctor_reports_a_missing_one() {
    let lab = Lab::default();
    let [a, b, mut c] = lab.three().await;
    let table = b.run("top --once").await;
    table.expect(0, &["3 nodes"]);
    for name in ["a ", "b ", "c "] {
        let row = table.stdout.lines().find(|line| line.starts_with(name));
        assert!(
            row.is_some_and(|row| row.contains("alive") && row.contains("2/2")),
            "{table:?}"
        );
    }
    let mesh = ["node", "members", "links", "versions", "clocks", "mtu", "storage"];
    let of_mesh = |found: &[(String, String)], verdict: &str| -> Vec<String> {
        let found = found
            .iter()
            .filter(|(check, is)| mesh.contains(&check.as_str()) && is == verdict);
        found.map(|(check, _)| check.clone()).collect()
    };
    let found = verdicts(&a).await;
    assert_eq!(of_mesh(&found, "ok"), mesh, "{found:?}");

    c.kill().await;
    eventually("doctor reports the missing node", async || {
        let found = verdicts(&a).await;
        of_mesh(&found, "warning") == ["members"]
    })
    .await;
    eventually("top shows the node as down", async || {
        let table = a.run("top --once").await;
        let mut rows = table.stdout.lines();
        rows.any(|line| line.starts_with("c ") && line.contains("down"))
    })
    .await;
}
