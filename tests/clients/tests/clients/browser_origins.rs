//! Pages of other origins in Chromium: they use a node only if it lists them in `http_origins`.

use std::path::Path;

use bellwether_tests::Lab;
use serde_json::{Value, json};

use crate::program::command;

#[tokio::test]
async fn only_a_page_of_a_listed_origin_can_use_a_node() {
    let lab = Lab::default();
    // Any server will do for the page. By its two names it has two origins.
    let site = lab.node("site").http("127.0.0.1:0").start().await;
    let (listed, foreign) = (site.url(), site.url().replace("127.0.0.1", "localhost"));
    let node = lab.node("a").variable("BELLWETHER_HTTP_ORIGINS", &listed).start().await;
    let refused = json!({"put": "blocked", "missing": "blocked", "events": false, "socket": false, "link": 200});
    let served = json!({"put": 201, "missing": 404, "events": true, "socket": true, "link": 200});
    for (origin, expected, groups) in [(foreign, refused, &[][..]), (listed, served, &["mail"])] {
        let mut browser = command(Path::new("node"), "browser_origins.mjs");
        let output = browser
            .arg(node.url())
            .arg(format!("{origin}/healthz"))
            .output()
            .await
            .expect("Node.js is installed");
        assert_eq!(
            serde_json::from_slice(&output.stdout).ok(),
            Some(expected),
            "{output:?}"
        );
        let created: Vec<Value> = node.client().await.list("/v1/groups").await;
        assert_eq!(Vec::from_iter(created.iter().map(|group| &group["group"])), groups);
    }
}
