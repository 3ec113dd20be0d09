//! The programs that report health, a metric, a log line and an alert.

use std::time::Duration;

use bellwether_tests::deadline::patiently;
use bellwether_tests::{Lab, Process};

use super::start;

const SECTION: &str = "Report health, metrics, logs and alerts";
/// Metrics are only in memory, so this shows none from before a restart.
const METRICS: &str = "tail metrics --since 1h --until now --format json";

#[tokio::test]
async fn the_program_in_go_and_the_others_report_over_a_restart_and_are_silent_when_dead() {
    tokio::join!(check("go"), check("python"), check("javascript"), check("rust"));
}

async fn check(language: &str) {
    let lab = Lab::default();
    let mut nodes = [lab.node("a").with_nats().with_integration().start().await];
    let Some(mut program) = start(&lab, &nodes, (language, SECTION)).await else {
        return;
    };
    let shows = async |node: &Process, command: &str, text: &str| {
        patiently(&format!("{language}: `{command}` shows `{text}`"), async || {
            // Each attempt starts a process.
            tokio::time::sleep(Duration::from_millis(500)).await;
            node.run(command).await.stdout.contains(text)
        })
        .await;
    };
    shows(&nodes[0], "logs -u shop", "the shop is open").await;
    shows(&nodes[0], "alerts", "the bank is slow").await;
    shows(&nodes[0], "services shop", " healthy").await;
    shows(&nodes[0], METRICS, "open_orders").await;

    nodes[0].terminate().await;
    program.until("not reported", 1).await;
    let node = lab.node("a").http(nodes[0].http()).with_integration().start().await;
    shows(&node, METRICS, "open_orders").await;
    shows(&node, "services shop", " healthy").await;

    drop(program);
    shows(&node, "services shop", " silent").await;
}
