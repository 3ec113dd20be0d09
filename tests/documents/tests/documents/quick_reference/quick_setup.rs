//! Configuring a node with the integration helper, and switching that at run time.

use std::path::Path;

use bellwether::config::Layer;
use bellwether::integration::Sent;
use bellwether::{Config, Instance, Node};
use serde_json::json;

use crate::lab::*;

#[tokio::test]
async fn enable_integration() {
    let lab = Lab::default();
    let file =
        "[integration]\nenabled = true\nhealth_broadcast_interval_ms = 5_000\nmetrics_broadcast_interval_ms = 10_000\n";
    let settings = || {
        let file = Layer::from_toml(file, Path::new("bellwether.toml")).unwrap();
        let layer = Layer {
            name: Some("a".into()),
            listen: Some(lab.any_port().to_string()),
            http: Some("off".into()),
            data_dir: Some(lab.folder().join("a")),
            ..Layer::default()
        };
        layer.as_flags().over(file)
    };
    let unsecured = Node::start(Config::resolve(settings()).unwrap()).await.unwrap();
    assert!(!unsecured.is_signed(), "the secret is optional");
    unsecured.shutdown().await;

    let environment = Layer::from_environment([("SECRET_KEY_BASE", lab.secret())]).unwrap();
    let config = Config::resolve(settings().over(environment)).unwrap();
    let node = Node::start(config).await.unwrap();
    assert!(node.is_signed());
    let integration = node.integration();
    assert!(integration.enabled());
    assert_eq!(integration.health_broadcast_interval(), 5_000);
    assert_eq!(integration.metrics_broadcast_interval(), 10_000);
    node.shutdown().await;
}

#[tokio::test]
async fn runtime_control() {
    let pair = Pair::new().await;
    let integration = pair.a.integration();
    let mut subscription = pair.subscribe(Instance::System, &["lifecycle"]).await;

    integration.enable();
    assert!(integration.enabled());
    assert_published(integration.broadcast_system_lifecycle("started", "ex_esdb", "0.8.0"));
    receive_typed(&mut subscription, "lifecycle", "system_lifecycle_event")
        .await
        .assert_has(json!({"event": "started"}));

    integration.disable();
    assert!(!integration.enabled());
    let switched_off = integration.broadcast_system_lifecycle("stopping", "ex_esdb", "0.8.0");
    assert_eq!(switched_off.unwrap(), Sent::Disabled);

    integration.enable();
    assert!(integration.enabled());
    assert_published(integration.broadcast_system_lifecycle("stopped", "ex_esdb", "0.8.0"));
    receive_typed(&mut subscription, "lifecycle", "system_lifecycle_event")
        .await
        .assert_has(json!({"event": "stopped"}));
}
