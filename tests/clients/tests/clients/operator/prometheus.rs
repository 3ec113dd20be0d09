//! Runs Prometheus, and queries its alerts about the nodes.

use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use bellwether_tests::deadline::patiently;
use bellwether_tests::{Client, Lab};
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use crate::program::{deploy_tool, start_server};

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/prometheus/alerts.yml");

/// The port of Prometheus.
const PORT: u16 = 9090;

/// A running Prometheus with the alert rules of `deploy/`, but with all `for:` times reduced to 1 s.
pub(super) struct Prometheus {
    _program: Child,
    client: Client,
}

impl Prometheus {
    /// Starts Prometheus on `ip`, port [`PORT`], scraping these nodes.
    pub(super) async fn start(program: &Path, folder: &Path, ip: IpAddr, nodes: &[(&str, SocketAddr)]) -> Self {
        let rules = std::fs::read_to_string(RULES).expect("the rules are in the repository");
        let shortened: Vec<&str> = rules
            .lines()
            .map(|line| match line.trim_start().starts_with("for:") {
                true => "        for: 1s",
                false => line,
            })
            .collect();
        std::fs::write(folder.join("alerts.yml"), shortened.join("\n")).expect("a file in the test's folder");
        let mut config = "global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}\n\
                          rule_files: [alerts.yml]\n\
                          scrape_configs:\n  - job_name: bellwether\n    honor_labels: true\n    static_configs:\n"
            .to_owned();
        for (name, address) in nodes {
            writeln!(config, "      - {{targets: [\"{address}\"], labels: {{node: {name}}}}}").expect("into memory");
        }
        let file = folder.join("prometheus.yml");
        let mut command = Command::new(program);
        command.arg(format!("--storage.tsdb.path={}", folder.join("prometheus").display()));
        let (program, client) = start_server(command, &file, &config, SocketAddr::new(ip, PORT)).await;
        Self {
            _program: program,
            client,
        }
    }

    /// The firing alerts, each with the name of the alert and the node.
    pub(super) async fn firing(&mut self) -> Vec<(String, String)> {
        let answer: Value = self.client.get("/api/v1/alerts").await.parse();
        let alerts = answer["data"]["alerts"].as_array().expect("a list").iter();
        let text = |alert: &Value, label: &str| alert["labels"][label].as_str().unwrap_or_default().to_owned();
        alerts
            .filter(|alert| alert["state"] == "firing")
            .map(|alert| (text(alert, "alertname"), text(alert, "node")))
            .collect()
    }

    /// Whether `nodes` nodes are scraped successfully.
    pub(super) async fn scrapes(&mut self, nodes: usize) -> bool {
        let answer: Value = self.client.get("/api/v1/query?query=sum(up)").await.parse();
        let up = answer["data"]["result"][0]["value"][1].as_str();
        up.and_then(|up| up.parse().ok()) == Some(nodes)
    }
}

#[tokio::test]
async fn prometheus_scrapes_each_number_of_a_broadcast_with_its_labels_and_its_time() {
    let Some(program) = deploy_tool("prometheus") else {
        return;
    };
    let lab = Lab::default();
    let node = lab.node("a").with_integration().start().await;
    let numbers = json!({"operations_count": 1000, "stores_count": 2, "duration_ms": 250, "success_count": 995, "error_count": 5});
    let odd = json!({"value": 1, "job": "a\"\\\n", "größe": "ü", "a.b": "1", "a-b": "2", "__name__": "x"});
    for (component, metrics) in [("persistence", &numbers), ("odd", &odd)] {
        let request = format!(
            "POST /v1/broadcast/metrics {}",
            json!({"component": component, "metrics": metrics})
        );
        assert_eq!(node.client().await.call(&request).await.status, 200);
    }
    let mut prometheus = Prometheus::start(&program, lab.folder(), lab.ip(), &[("a", node.http())]).await;
    patiently("the node is scraped", async || prometheus.scrapes(1).await).await;
    let fresh = "bellwether_series_value+and+abs(time()-bellwether_series_last_report_timestamp_seconds)%3C300";
    let answer = prometheus
        .client
        .get(&format!("/api/v1/query?query={fresh}"))
        .await
        .json();
    let all = answer["data"]["result"].as_array().unwrap();
    let find = |name: &str| all.iter().find(|it| it["metric"]["metric"] == name).expect(name);
    for (name, value) in numbers.as_object().unwrap() {
        assert_eq!(find(name)["value"][1].as_str(), Some(&*value.to_string()));
    }
    assert_eq!(find("odd")["metric"]["label_job"], odd["job"]);
}
