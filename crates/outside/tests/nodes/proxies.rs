//! Requests through a proxy. The proxy is a server of the test that answers by itself.

use std::sync::Arc;

use bellwether::Node;
use bellwether_outside::rules::Secret;
use bellwether_outside::{Endpoints, Settings};
use bellwether_tests::Lab;

use crate::network::*;

const PROXY: &str = "http://ann:secret@proxy.test:3128";

/// Tests an endpoint. Returns the answer, and the targets that the proxy was asked for.
async fn tested(url: &str, circumstances: &str) -> (String, Vec<String>) {
    let (lab, mut network, has) = (Lab::default(), TestNetwork::default(), |word| {
        circumstances.contains(word)
    });
    for (name, address) in [
        ("proxy.test", "10.0.0.9:3128"),
        ("up.test", "10.0.0.1:80"),
        ("down.test", "10.0.0.2:80"),
        ("outside.test", "192.168.0.1:80"),
        ("local.test", "127.0.0.1:80"),
    ] {
        network.add(name, address);
    }
    network.behave("down.test", Behaviour::Down);
    if has("denied") {
        network.behave("proxy.test", Behaviour::Answer(407, Vec::new()));
    }
    let mut config = lab.config("a");
    match has("configured") {
        true => config.integration.proxy.url = Secret::new(PROXY),
        false => network
            .variables
            .extend([("http_proxy", PROXY), ("HTTPS_PROXY", PROXY)]),
    }
    network
        .variables
        .extend(has("excepted").then_some(("NO_PROXY", "localhost, .test")));
    let (node, fields, name) = (
        Node::start(config).await.unwrap(),
        webhook(url, "events/a"),
        "shop".parse().unwrap(),
    );
    let mut settings = if has("client") {
        Settings::default()
    } else {
        configured(&[("shop", fields.clone())])
    };
    settings.networks = ["10.0.0.0/8".parse().unwrap()].into_iter().collect();
    let endpoints = Endpoints::start_on(&node, settings, Arc::new(network.clone()));
    if has("client") {
        endpoints
            .set(&name, fields.as_object().unwrap().clone(), "ops")
            .await
            .unwrap();
    }
    let answer = endpoints.test(&name).await.unwrap().answer;
    endpoints.stop().await;
    node.shutdown().await;
    let asked = network.received("proxy.test");
    assert!(
        asked
            .iter()
            .all(|request| request.headers["proxy-authorization"] == "Basic YW5uOnNlY3JldA==")
    );
    assert!(
        network
            .received("up.test")
            .iter()
            .all(|request| !request.headers.contains_key("proxy-authorization"))
    );
    (answer, asked.into_iter().map(|request| request.path).collect())
}

#[tokio::test(start_paused = true)]
async fn a_proxy_is_used_when_it_is_configured_or_needed_and_never_for_a_refused_address() {
    for (url, circumstances, answer, target) in [
        ("http://up.test/in", "", "answered", ""),
        ("http://up.test/in", "configured", "answered", "http://up.test:80/in"),
        ("http://local.test/in", "configured", "answered", ""),
        ("http://down.test/in", "", "answered", "http://down.test:80/in"),
        ("http://down.test/in", "excepted", "no connection", ""),
        (
            "http://down.test/in",
            "denied",
            "proxy.test:3128: status 407",
            "http://down.test:80/in",
        ),
        ("http://unknown.test/in", "", "answered", "http://unknown.test:80/in"),
        (
            "https://unknown.test/in",
            "",
            "no TLS connection with `unknown.test`",
            "unknown.test:443",
        ),
        ("http://down.test/in", "client", "answered", "http://10.0.0.2:80/in"),
        ("https://down.test:80/in", "client denied", "status 407", "10.0.0.2:80"),
        ("http://unknown.test/in", "client configured", "cannot be resolved", ""),
        ("http://outside.test/in", "client", "endpoint_networks", ""),
        ("http://outside.test/in", "client configured", "endpoint_networks", ""),
    ] {
        let (words, targets) = tested(url, circumstances).await;
        assert!(
            words.contains(answer) && !words.contains("secret"),
            "{url} {circumstances}: {words}"
        );
        assert_eq!(targets.concat(), target, "{url} {circumstances}");
    }
}
