//! The JavaScript client behind the manual's settings for nginx, and the example application, as they are printed.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use bellwether_tests::deadline::patiently;
use bellwether_tests::environment::last_release;
use bellwether_tests::program::find_installed;
use bellwether_tests::{Client, Lab, NodeCommand, Process, wait_until_linked};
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
async fn the_proxy_serves_pages_of_listed_origins_on_a_site_with_a_password() {
    const PAGE: &str = "https://app.example";
    let lab = Lab::default();
    let (config, listener) = configure(&lab, "a");
    let node = lab.node("a").config(&config).variable("BELLWETHER_HTTP_ORIGINS", PAGE);
    let node = node.start().await;
    let passwords = lab.write("passwords", "ann:{PLAIN}secret\n");
    let of_site = format!("auth_basic shop; auth_basic_user_file {};", passwords.display());
    let (_nginx, site) = start_nginx(&lab, &[listener], &of_site).await;
    let wanted = r#"POST /v1/tokens {"name":"ann","allow_subscribe":["events:room"]}"#;
    let made = node.client().await.call(wanted).await.json();
    let token = made["token"].as_str().unwrap();

    let (bearer, password) = (format!("Bearer {token}"), ("authorization", "Basic YW5uOnNlY3JldA=="));
    let (listed, foreign) = (("origin", PAGE), ("origin", "https://other.example"));
    let (marked, events) = (("sec-fetch-site", "same-site"), ("accept", "text/event-stream"));
    let (bearer, preflight) = (("authorization", &*bearer), ("access-control-request-method", "GET"));
    let socket = [&UPGRADE[..], &[password, marked]].concat();
    for (request, headers, status, allowed) in [
        ("GET /", &[][..], 401, None),
        ("GET /v1/subscribe?pattern=events/room", &[events, password], 401, None),
        (
            "GET /v1/subscribe?pattern=events/room&token=TOKEN",
            &[events, password],
            200,
            None,
        ),
        (
            "GET /v1/subscribe?pattern=events/room&token=TOKEN",
            &[events, listed, marked],
            200,
            Some(PAGE),
        ),
        (
            "GET /v1/subscribe?pattern=events/room&token=TOKEN",
            &[events, foreign, marked],
            403,
            None,
        ),
        ("GET /v1/presence/events/room", &[bearer], 200, None),
        (
            "OPTIONS /v1/presence/events/room",
            &[listed, marked, preflight],
            204,
            Some(PAGE),
        ),
        (
            "GET /v1/presence/events/room",
            &[bearer, listed, marked],
            200,
            Some(PAGE),
        ),
        ("GET /v1/socket", &[listed, marked], 401, Some(PAGE)),
        ("GET /v1/socket?token=TOKEN", &socket, 101, None),
        ("GET /socket/websocket?vsn=2.0.0&token=TOKEN", &socket, 101, None),
    ] {
        let (method, path) = request.split_once(' ').unwrap();
        let mut client = Client::over(TcpStream::connect(site).await.unwrap(), "shop.example").await;
        let answer = client.begin(method, &path.replace("TOKEN", token), headers, "").await;
        let origin = answer.headers().get("access-control-allow-origin");
        let found = (answer.status().as_u16(), origin.map(|origin| origin.to_str().unwrap()));
        assert_eq!(found, (status, allowed), "{request} {headers:?}");
    }
}

#[tokio::test]
async fn the_client_publishes_once_asks_renews_and_says_why_it_is_refused() {
    check_client(None).await;
}

#[tokio::test]
async fn the_client_works_with_the_last_release() {
    let Some(earlier) = last_release() else { return };
    check_client(Some(&earlier)).await;
}

async fn check_client(program: Option<&Path>) {
    let mut site = Site::start(&["a"], 16, program).await;
    site.run("client.mjs").await;
}

/// In its long form, the client has its default times, and the node has to notice the vanished visitor by its own pings.
#[tokio::test]
async fn through_all_faults_a_page_gets_each_message_once_or_a_true_gap() {
    let mut site = Site::start(&["a", "b", "c"], 1_024, None).await;
    site.run("client_faults.mjs").await;
}

#[tokio::test]
async fn a_page_follows_its_browser_and_leaves_bad_addresses() {
    let mut site = Site::start(&["a", "b"], 1_024, None).await;
    let lone = site.lab.node("lone").seed(site.lab.free_address());
    let lone = lone.variable("BELLWETHER_HTTP_ORIGINS", format!("http://{}", site.address));
    site.nodes.push(lone.start().await);
    site.run("client_browser.mjs").await;
}

#[tokio::test]
async fn the_board_shows_notes_people_and_a_refusal() {
    let mut site = Site::start(&["a"], 1_024, None).await;
    let mut backend = Command::new("node");
    backend.arg(Path::new(MANUAL).join("examples/board/server.mjs")).envs([
        ("BOARD_USERS", "ann:secret,bob:secret"),
        ("BOARD_NODES", &site.nodes[0].url()),
        ("BOARD_PORT", &site.backend.port().to_string()),
    ]);
    let _backend = backend.kill_on_drop(true).spawn().expect("Node.js is installed");
    patiently("the backend", async || TcpStream::connect(site.backend).await.is_ok()).await;
    site.run("board.mjs").await;
}

/// Nodes behind nginx, which passes all other requests to the address `backend`.
struct Site {
    nodes: Vec<Process>,
    configs: Vec<PathBuf>,
    backlog_messages: usize,
    program: Option<PathBuf>,
    backend: SocketAddr,
    address: SocketAddr,
    _nginx: Child,
    lab: Lab,
}

impl Site {
    async fn start(names: &[&str], backlog_messages: usize, program: Option<&Path>) -> Self {
        let (lab, backend) = (Lab::default(), bellwether_tests::port::free_on_loopback());
        let (configs, listeners): (Vec<_>, Vec<_>) = names.iter().map(|name| configure(&lab, name)).unzip();
        let to_backend = location_of_the_backend().replace("127.0.0.1:3000", &backend.to_string());
        let (nginx, address) = start_nginx(&lab, &listeners, &to_backend).await;
        let mut site = Self {
            nodes: Vec::new(),
            configs,
            backlog_messages,
            program: program.map(Path::to_owned),
            backend,
            address,
            _nginx: nginx,
            lab,
        };
        for (index, name) in names.iter().enumerate() {
            let node = site.node(index, name).start().await;
            site.nodes.push(node);
        }
        wait_until_linked(&site.nodes).await;
        site
    }

    fn node(&self, index: usize, name: &str) -> NodeCommand {
        let node = self.lab.node(name).config(&self.configs[index]);
        let node = node.variable("BELLWETHER_EVENTS_BACKLOG_MESSAGES", self.backlog_messages.to_string());
        let node = self.program.iter().fold(node, |node, program| node.program(program));
        let others = self.nodes.iter().filter(|other| other.name() != name);
        others.take(1).fold(node, |node, other| node.seed(other.mesh()))
    }

    /// Runs a program with the arguments `SITE BACKEND_PORT NODE...`, and carries out its orders.
    async fn run(&mut self, program: &str) {
        let mut arguments = vec![format!("http://{}", self.address), self.backend.port().to_string()];
        arguments.extend(self.nodes.iter().map(Process::url));
        node_js_with_orders(program, &arguments, async |verb, name| {
            let index = self.nodes.iter().position(|node| node.name() == name);
            match (verb, index) {
                ("block", _) => self.nodes[0].run(&format!("token block {name}")).await.expect(0, &[]),
                ("kill", Some(index)) => _ = self.nodes[index].kill().await,
                ("stop", Some(index)) => assert_eq!(self.nodes[index].terminate().await, 0),
                ("start", Some(index)) => {
                    let ended = &self.nodes[index];
                    let again = self.node(index, name).listen(ended.mesh()).http(ended.http());
                    self.nodes[index] = again.start().await;
                    wait_until_linked(&self.nodes).await;
                }
                _ => panic!("unknown order: {verb} {name}"),
            }
        })
        .await;
    }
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
pub(crate) fn block(page: &str, language: &str) -> String {
    let text = std::fs::read_to_string(Path::new(MANUAL).join(page)).unwrap();
    let (_, rest) = text
        .split_once(&format!("```{language}\n"))
        .expect("the page has such a block");
    rest.split("```").next().unwrap().to_owned()
}
