//! The SDKs of OpenTelemetry, configured only by the variables that the page about fleets names.

use bellwether_tests::Lab;
use bellwether_tests::json::AssertHas;
use bellwether_tests::program::Finished;
use serde_json::json;

use crate::program::{command, installed};
use crate::shippers::example;

#[tokio::test]
async fn the_sdks_of_python_and_javascript_log_to_a_node() {
    let lab = Lab::default();
    let node = lab.node("a").start().await;
    let mut entries = node.client().await.open("pattern=logging/logs:shop:error").await;
    entries.next_json().await;
    let variables = format!("OTEL_{}", example("export OTEL_", &node));
    for (interpreter, program, exporter, compression) in [
        (installed().join("python/bin/python"), "otlp_logs.py", "", None),
        ("node".into(), "otlp_logs.cjs", "http", None),
        ("node".into(), "otlp_logs.cjs", "proto", Some("gzip")),
    ] {
        let mut command = command(&interpreter, program);
        command.envs(variables.split_whitespace().filter_map(|word| word.split_once('=')));
        command.envs(compression.map(|name| ("OTEL_EXPORTER_OTLP_COMPRESSION", name)));
        let ran = Finished::of(command.arg(exporter).env("no_proxy", "*")).await;
        assert_eq!((ran.code, ran.stderr.as_str()), (Some(0), ""), "{program} {exporter}");
        let entry = &entries.next_json().await["payload"];
        entry.assert_has(json!({"level": "error", "message": "payment refused for Müller", "module": "orders"}));
        entry["metadata"].assert_has(json!({"service": "shop", "order": 7, "trace_id": ran.last_line()}));
    }
}
