//! The manual's settings for nginx, and its example application, as they are printed.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use bellwether_tests::deadline::patiently;
use bellwether_tests::program::find_installed;
use bellwether_tests::{Client, Lab, Process, wait_until_linked};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use crate::program::node_js_with_orders;

const MANUAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/manual");
/// The address of the listener in the manual.
const PRINTED: &str = "127.0.0.1:7443";
/// The status with which nginx answers in place of an application.
const NOT_PASSED: u16 = 418;
/// Requests that the OpenAPI document does not list, and paths that nginx and a node would read differently.
const FURTHER: [&str; 6] = [
    "GET /dashboard",
    "GET /socket/longpoll?vsn=2.0.0",
    "GET /v1/subscribe/../members",
    "GET /v1/presence/events/x/..%2F..%2F..%2Fmembers",
    "GET /v1/presence/logging/x",
    "POST /v1/subscribe/../drain",
];
const UPGRADE: [(&str, &str); 5] = [
    ("origin", "https://shop.example"),
    ("connection", "upgrade"),
    ("upgrade", "websocket"),
    ("sec-websocket-version", "13"),
    ("sec-websocket-key", "MDEyMzQ1Njc4OWFiY2RlZg=="),
];

#[tokio::test]
async fn through_the_proxy_a_visitor_gets_nothing_and_a_user_only_its_topics() {
    let lab = Lab::default();
    let (config, listener) = configure(&lab, "a");
    let node = lab.node("a").config(&config).start().await;
    let (_nginx, site) = start_nginx(&lab, &[listener], &format!("location / {{ return {NOT_PASSED}; }}")).await;
    let mut backend = node.client().await;
    let made = backend
        .call(r#"POST /v1/tokens {"name":"ann","allow_subscribe":["events:ann:*"]}"#)
        .await;
    let token = made.json()["token"].as_str().unwrap().to_owned();
    let connect = async |token: Option<&str>| {
        let client = Client::over(TcpStream::connect(site).await.unwrap(), "shop.example").await;
        token.into_iter().fold(client, Client::with_token)
    };
    let statuses = async |request: &str, headers: &[(&str, &str)]| {
        let ((method, path), mut statuses) = (request.split_once(' ').unwrap(), Vec::new());
        for token in [None, Some(&*token)] {
            statuses.push(
                connect(token)
                    .await
                    .begin(method, path, headers, "")
                    .await
                    .status()
                    .as_u16(),
            );
        }
        statuses
    };

    let mut requests = Vec::from(FURTHER.map(str::to_owned));
    for (path, operations) in backend.get("/openapi.json").await.json()["paths"].as_object().unwrap() {
        let path = path.replace("{instance}", "events").replace(['{', '}'], "");
        let methods = operations.as_object().unwrap().keys();
        requests.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    assert!(requests.len() > 100);
    for request in requests {
        let expected = match &*request {
            "GET /v1/subscribe" => [401, 400],
            "GET /v1/socket" => [401, 426],
            "GET /v1/presence/events/topic" => [401, 403],
            _ => [NOT_PASSED; 2],
        };
        assert_eq!(statuses(&request, &[]).await, expected, "{request}");
    }
    for (request, headers, expected) in [
        ("GET /v1/presence/events/ann:room", &[][..], [401, 200]),
        ("GET /v1/subscribe?pattern=events/bob:*", &[], [401, 403]),
        ("GET /v1/subscribe?pattern=logging/*&from=earliest", &[], [401, 403]),
        (
            "GET /v1/kv/b/keys/../../../subscribe?pattern=events/ann:*",
            &[],
            [401, 200],
        ),
        ("POST /v1/publish/events/../../subscribe", &[], [403, 403]),
        ("GET /v1/socket", &UPGRADE, [401, 101]),
        ("GET /socket/websocket?vsn=2.0.0", &UPGRADE, [403, 101]),
    ] {
        assert_eq!(statuses(request, headers).await, expected, "{request}");
    }
    let mut received = connect(Some(&token)).await.open("pattern=events/*").await;
    received.next_json().await;
    backend.publish("events", "bob:1", "for bob").await;
    backend.publish("events", "ann:1", "for ann").await;
    assert_eq!(received.next_json().await["payload"], "for ann");
}

#[tokio::test]
async fn the_board_stays_right_through_an_expired_token_a_rolling_restart_and_a_killed_node() {
    let lab = Lab::default();
    let [(of_a, at_a), (of_b, at_b)] = ["a", "b"].map(|name| configure(&lab, name));
    let a = lab.node("a").config(&of_a).start().await;
    let b = lab.node("b").config(&of_b).seed(a.mesh()).start().await;
    let mut nodes = [a, b];
    wait_until_linked(&nodes).await;
    let port = bellwether_tests::port::free_on_loopback().port().to_string();
    let mut backend = Command::new("node");
    backend.arg(Path::new(MANUAL).join("examples/board/server.mjs")).envs([
        ("BOARD_USERS", "ann:secret,bob:secret"),
        ("BOARD_NODES", &nodes.each_ref().map(Process::url).join(",")),
        ("BOARD_EXPIRES", "6s"),
        ("BOARD_PORT", &port),
    ]);
    let _backend = backend.kill_on_drop(true).spawn().expect("Node.js is installed");
    patiently("the backend", async || {
        TcpStream::connect(format!("127.0.0.1:{port}")).await.is_ok()
    })
    .await;
    let to_backend = location_of_the_backend().replace(":3000", &format!(":{port}"));
    let (_nginx, site) = start_nginx(&lab, &[at_a, at_b], &to_backend).await;

    node_js_with_orders("board.mjs", &[format!("http://{site}")], async |verb, name| {
        let (index, config) = if name == "a" { (0, &of_a) } else { (1, &of_b) };
        if verb == "kill" {
            nodes[index].kill().await;
            return;
        }
        nodes[index].terminate().await;
        let again = lab
            .node(name)
            .config(config)
            .listen(nodes[index].mesh())
            .http(nodes[index].http());
        nodes[index] = again.seed(nodes[1 - index].mesh()).start().await;
        wait_until_linked(&nodes).await;
    })
    .await;
}

/// The last location in the board's `nginx.conf`. The location before it must be the one that the manual prints.
fn location_of_the_backend() -> String {
    let config = std::fs::read_to_string(Path::new(MANUAL).join("examples/board/nginx.conf")).unwrap();
    let (before, rest) = config.split_once("location / {").unwrap();
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words(before).ends_with(&words(&block("live-pages.md", "nginx"))));
    format!("location / {{{}}}", rest.split_once('}').unwrap().0)
}

/// Writes the configuration of a node. Returns it with the address of the listener for the proxy.
fn configure(lab: &Lab, name: &str) -> (PathBuf, SocketAddr) {
    let address = lab.free_address();
    let settings = block("live-pages.md", "toml").replace(PRINTED, &address.to_string());
    (lab.write(&format!("{name}.toml"), &settings), address)
}

/// Starts nginx, which gives each connection to the next of these listeners. Returns it with its address.
async fn start_nginx(lab: &Lab, listeners: &[SocketAddr], further_locations: &str) -> (Child, SocketAddr) {
    let (site, locations) = (
        lab.free_address(),
        block("live-pages.md", "nginx").replace(PRINTED, "nodes"),
    );
    let servers = String::from_iter(
        listeners
            .iter()
            .map(|address| format!("server {address} max_fails=0; ")),
    );
    let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|of| format!("{of}_temp_path {of};"));
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}}\n\
         http {{ access_log off; {} upstream nodes {{ {servers} }} server {{ listen {site};\n{locations}{further_locations} }} }}",
        folders.concat()
    );
    let mut nginx = Command::new(find_installed("nginx").unwrap_or_else(|| "/usr/sbin/nginx".into()));
    nginx
        .arg("-p")
        .arg(lab.folder())
        .args(["-e", "nginx.log", "-c"])
        .arg(lab.write("nginx.conf", &config));
    let nginx = nginx
        .kill_on_drop(true)
        .spawn()
        .expect("scripts/install-clients has installed nginx");
    patiently("nginx listens", async || TcpStream::connect(site).await.is_ok()).await;
    (nginx, site)
}

/// The first block of a page in this language.
fn block(page: &str, language: &str) -> String {
    let text = std::fs::read_to_string(Path::new(MANUAL).join(page)).unwrap();
    let (_, rest) = text
        .split_once(&format!("```{language}\n"))
        .expect("the page has such a block");
    rest.split("```").next().unwrap().to_owned()
}
