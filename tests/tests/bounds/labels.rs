//! Metrics with ever new labels stay within the memory that the manual states.

use bellwether::metrics::{ThresholdKind, ThresholdRule};
use bellwether::{Instance, Node};
use bellwether_tests::Lab;
use bellwether_tests::embedded::json_draft;

use crate::{MIB, peak_of};

/// Each message has 16 labels of the largest size, which no other message has.
#[tokio::test]
async fn a_million_different_labels_take_the_stated_memory() {
    let lab = Lab::default();
    let mut config = lab.config("a");
    config.integration.enabled = true;
    config.instances[Instance::Metrics.index()].backlog_messages = 16;
    let node = Node::start(config).await.unwrap();
    let mut rule = ThresholdRule::new("slow", "took", ThresholdKind::Max);
    rule.critical = Some(10.0);
    node.add_threshold(rule).unwrap();
    let flood = async |label: fn(usize) -> String, labels: usize| {
        for first in (0..labels).step_by(16) {
            let tags = Vec::from_iter((first..first + 16).map(label)).join(",");
            let payload = format!(r#"{{"metric_name":"took","value":1,"unit":"ms","tags":{{{tags}}}}}"#);
            node.publish(
                Instance::Metrics,
                &json_draft("performance", "performance_metric", payload),
            )
            .unwrap();
        }
        node.internals()
            .metric_table()
            .series()
            .iter()
            .filter(|it| it.id.name == "took")
            .count()
    };
    let (of_values, series) = peak_of(flood(|n| format!(r#""{:016}":"{n:016}""#, n % 16), 100_000)).await;
    assert!(of_values < 2 * MIB && series == 1, "{of_values} bytes, {series} series");
    let (of_names, series) = peak_of(flood(|n| format!(r#""{n:016}":"{n:016}""#), 1_000_000)).await;
    println!("new values: {of_values} bytes; new names: {of_names} bytes");
    assert!(
        of_names < 48 * MIB && series > 7_000,
        "{of_names} bytes, {series} series"
    );
}
