//! Alerts of Prometheus and of services go from a node to Alertmanager.

use std::fs;
use std::path::Path;

use bellwether_tests::deadline::patiently;
use bellwether_tests::{Lab, WebhookReceiver};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::program::{deploy_tool, start_server};

/// A command for Debian's Alertmanager. It reads templates in `/usr/share`, where a package that was only unpacked has
/// none.
fn alertmanager(program: &Path, folder: &Path) -> Command {
    let usr = program.ancestors().nth(2).expect("it is in usr/bin");
    let mut command = Command::new("bwrap");
    for (from, to) in [
        (usr, "/usr"),
        (Path::new("/usr/lib"), "/lib"),
        (Path::new("/usr/lib64"), "/lib64"),
    ] {
        command.arg("--ro-bind").arg(from).arg(to);
    }
    command.arg("--bind").args([folder, folder]);
    command.args(["--dev", "/dev", "--proc", "/proc", "--die-with-parent"]);
    command.args(["/usr/bin/prometheus-alertmanager", "--cluster.listen-address="]);
    command.arg(format!("--storage.path={}", folder.join("silences").display()));
    command
}

#[tokio::test]
async fn an_alert_of_prometheus_reaches_alertmanager_through_a_node_and_ends_there() {
    let (Some(prometheus), Some(installed)) = (deploy_tool("prometheus"), deploy_tool("prometheus-alertmanager"))
    else {
        return;
    };
    let lab = Lab::default();
    let (prometheus_address, alertmanager_address) = (lab.free_address(), lab.free_address());
    let config = format!(
        "[[endpoints]]\nname = \"on-call\"\nkind = \"alertmanager\"\nurl = \"http://{alertmanager_address}\"\n"
    );
    let config = lab.write("bellwether.toml", &config);
    let (_alertmanager, mut at_alertmanager) = start_server(
        alertmanager(&installed, lab.folder()),
        &lab.folder().join("alertmanager.yml"),
        "route: {receiver: unused}\nreceivers: [{name: unused}]\n",
        alertmanager_address,
    )
    .await;
    let node = lab.node("a").with_integration().config(&config).start().await;

    // The alert fires until there is a server at its target.
    let target = WebhookReceiver::start().await;
    let rule = "groups: [{name: shop, rules: [{alert: ShopFails, expr: 'absent(up{job=\"shop\"} == 1)',\
                labels: {severity: critical}, annotations: {summary: the shop fails}}]}]";
    lab.write("rules.yml", rule);
    let configured = |targets: &str| {
        format!(
            "global: {{scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}}\nrule_files: [rules.yml]\n\
             alerting: {{alertmanagers: [{{static_configs: [{{targets: ['{}']}}]}}]}}\n\
             scrape_configs: [{{job_name: shop, static_configs: [{{targets: [{targets}]}}]}}]\n",
            node.http()
        )
    };
    let file = lab.folder().join("prometheus.yml");
    let mut command = Command::new(prometheus);
    command.arg(format!(
        "--storage.tsdb.path={}",
        lab.folder().join("metrics").display()
    ));
    // Its reports from before it has found the node are only repeated.
    command.args(["--web.enable-lifecycle", "--rules.alert.resend-delay=1s"]);
    let (_prometheus, mut at_prometheus) = start_server(command, &file, &configured(""), prometheus_address).await;

    let mut at_node = node.client().await;
    let is_ours = |alert: &Value| alert["title"] == "the shop fails";
    let known = patiently("the node has the alert", async || {
        let alerts: Vec<Value> = at_node.list("/v1/alerts").await;
        alerts.into_iter().find(is_ours)
    })
    .await;
    assert_eq!(known["severity"], "critical");
    let mut sent = async || {
        let alerts: Vec<Value> = at_alertmanager.list("/api/v2/alerts").await;
        let has_key = |alert: &Value| alert["labels"]["alert_key"] == known["key"];
        alerts.into_iter().find(has_key)
    };
    let alert = patiently("Alertmanager has the alert", &mut sent).await;
    assert_eq!(alert["annotations"]["summary"], "the shop fails");
    assert_eq!(alert["generatorURL"], known["context"]["generator_url"]);

    let address = target.url("").replace("http://", "");
    fs::write(file, configured(&format!("'{address}'"))).expect("a file in the test's folder");
    let reloaded = at_prometheus.post("/-/reload", "text/plain", "").await;
    assert_eq!(reloaded.status, 200);
    patiently("Alertmanager has no alert any more", async || sent().await.is_none()).await;
}

#[tokio::test]
async fn a_silence_in_alertmanager_for_one_host_does_not_hide_an_outage_of_all() {
    let Some(installed) = deploy_tool("prometheus-alertmanager") else {
        return;
    };
    let (lab, person) = (Lab::default(), WebhookReceiver::start().await);
    let address = lab.free_address();
    let routes = format!(
        "route: {{receiver: person, group_by: [node], group_wait: 0s}}\n\
         receivers: [{{name: person, webhook_configs: [{{url: '{}'}}]}}]\n",
        person.url("/")
    );
    let (command, file) = (
        alertmanager(&installed, lab.folder()),
        lab.folder().join("alertmanager.yml"),
    );
    let (_alertmanager, mut at_alertmanager) = start_server(command, &file, &routes, address).await;
    let silence = json!({
        "matchers": [{"name": "node", "value": "a", "isRegex": false}], "createdBy": "ann", "comment": "a new disk",
        "startsAt": "2020-01-01T00:00:00Z", "endsAt": "2200-01-01T00:00:00Z",
    });
    let silenced = at_alertmanager.post("/api/v2/silences", "application/json", silence.to_string());
    assert_eq!(silenced.await.status, 200);
    let config = format!(
        "[tags]\nrole = 'web'\nseverity = 'low'\n[alerting]\nservice_after_ms = 200\n[reporters]\nhealth = false\n\
         [[endpoints]]\nname = 'on-call'\nkind = 'alertmanager'\nurl = 'http://{address}'\n"
    );
    let config = lab.write("bellwether.toml", &config);
    let nodes = lab.three_with(|node| node.with_integration().config(&config)).await;
    let mut shows = async |expected: Value| {
        patiently(&format!("Alertmanager has {expected}"), async || {
            let (alerts, mut states): (Vec<Value>, _) = (at_alertmanager.list("/api/v2/alerts").await, json!({}));
            for alert in alerts
                .iter()
                .filter(|alert| alert["labels"]["alertname"] == "service_health_failure")
            {
                states[alert["labels"]["node"].as_str().expect("a label")] = alert["status"]["state"].clone();
            }
            states == expected
        })
        .await;
    };
    let fails = r#"broadcast health_update {"component":"db","status":"unhealthy"}"#;

    nodes[0].ask(fails).await;
    shows(json!({"a": "suppressed"})).await;
    nodes[1].ask(fails).await;
    nodes[2].ask(fails).await;
    shows(json!({"a": "suppressed", "b": "active", "c": "active"})).await;
    let call = patiently("the person is called", async || {
        let mut calls = person
            .received()
            .into_iter()
            .map(|call| call.body["commonLabels"].clone());
        calls.find(|labels| labels["node"] == "c")
    })
    .await;
    assert_eq!([&call["role"], &call["severity"]], ["web", "error"]);
    nodes[1].run("services db --forget --on b").await.expect(0, &[]);
    shows(json!({"a": "suppressed", "c": "active"})).await;
}
