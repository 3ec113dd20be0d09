//! Default intervals of reports, latency of alerts, and message sizes.

use std::time::Duration;

use bellwether::Instance;
use bellwether::catalogue::all_types;
use bellwether::config::IntegrationSettings;
use serde_json::json;
use tokio::time::Instant;

use crate::lab::*;

#[tokio::test]
async fn intervals_alerts_and_sizes() {
    // Health is reported every 30 seconds and metrics every 60 seconds by default.
    let settings = IntegrationSettings::default();
    assert_eq!(settings.health_interval, Duration::from_secs(30));
    assert_eq!(settings.metrics_interval, Duration::from_secs(60));
    assert!(settings.report_health && settings.report_metrics);

    // Alerts are sent at once.
    let pair = Pair::new().await;
    let mut alerts = pair.subscribe(Instance::Alerts, &["node_failure"]).await;
    let mut fastest = Duration::MAX;
    for _ in 0..20 {
        let began = Instant::now();
        assert_published(pair.a.integration().broadcast_alert(
            "node_failure",
            "critical",
            "Node down",
            json!({"node": "b"}),
        ));
        receive_typed(&mut alerts, "node_failure", "system_alert").await;
        fastest = fastest.min(began.elapsed());
    }
    assert!(fastest < Duration::from_millis(100), "{fastest:?}");

    // Messages have less than 1 KiB on average.
    let mut bytes = 0;
    let mut count = 0;
    for message_type in all_types() {
        let mut subscription = pair.subscribe(message_type.instance, &["sizes"]).await;
        pair.publish_typed(message_type, message_type.example(), Some("sizes"));
        bytes += next(&mut subscription).await.body().len();
        count += 1;
    }
    assert!(bytes / count < 1024, "{} bytes each", bytes / count);
}
