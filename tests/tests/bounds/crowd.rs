//! A thousand clients stall, by each protocol and at each route that reads. Together they stay within the budget for clients.

use std::fs::read_to_string;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bellwether::{Draft, Instance, Topic};
use bellwether_gateway::openapi_document;
use bellwether_tests::deadline::{patiently, under_load};
use bellwether_tests::environment::raise_file_limit;
use bellwether_tests::operations::routes_without;
use bellwether_tests::{Client, Lab, Process};
use socket2::SockRef;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::clients::{Http, nats_options};
use crate::server::{Server, owner};
use crate::{MIB, nowhere, peak_of, settled};

const CLIENTS: usize = 1_000;
const BUDGET: usize = 32 * MIB;
/// The budget, the answers that are being built, and both ends of the connections. Without a budget, each crowd takes 500 MiB.
const BOUND: usize = BUDGET + 96 * MIB + CLIENTS * 96 * 1024;
const LARGE_BYTES: usize = 500_000;
/// An answer up to this size fits into the buffers of the kernel.
const SMALL_BYTES: usize = 128 * 1024;

/// What may wait in the kernel: a few KiB for each client, and what the budget counts.
const UNSENT_BOUND: usize = CLIENTS * 16 * 1024 + BUDGET / 2;
pub(crate) const PROTOCOLS: [&str; 6] = [
    "HTTP",
    "WebSocket",
    "WebSocket without credit",
    "Phoenix",
    "long polling",
    "NATS",
];

/// The requests, each with whether its answer has to be large.
fn routes() -> Vec<(String, bool)> {
    let lines = include_str!("crowd.txt").lines().filter(|line| !line.starts_with('#'));
    Vec::from_iter(lines.map(|line| (line.trim_end_matches(" !").to_owned(), line.ends_with('!'))))
}

async fn server() -> Server {
    raise_file_limit();
    let server = Server::start().await;
    server.node.internals().client_memory().set_limit(BUDGET);
    server
}

/// The listeners of a node, for clients that read only when they are told to.
pub(crate) struct Doors {
    pub(crate) http: SocketAddr,
    pub(crate) nats: SocketAddr,
    /// Empty for an open node.
    token: String,
    /// Whether clients have so little room that their kernel takes next to nothing of what the node sends.
    are_narrow: bool,
}

impl Doors {
    fn of(server: &Server) -> Self {
        Self {
            http: server.http,
            nats: server.nats,
            token: owner(),
            are_narrow: true,
        }
    }

    /// For clients with the buffers of a phone.
    pub(crate) fn wide(server: &Server) -> Self {
        Self {
            are_narrow: false,
            ..Self::of(server)
        }
    }

    pub(crate) fn of_process(node: &Process) -> Self {
        Self {
            http: node.http(),
            nats: node.nats(),
            token: String::new(),
            are_narrow: false,
        }
    }

    /// The topic of a [subscriber](Self::subscriber).
    pub(crate) fn topic(protocol: &str, user: usize) -> String {
        format!("{}user:{user}", if protocol == "NATS" { "$nats:" } else { "" })
    }

    async fn connect(&self, address: SocketAddr, text: &str) -> Http {
        let socket = TcpSocket::new_v4().unwrap();
        socket
            .set_recv_buffer_size(if self.are_narrow { 2_048 } else { 32_768 })
            .unwrap();
        if self.are_narrow {
            socket.set_send_buffer_size(2_048).unwrap();
            SockRef::from(&socket).set_tcp_mss(536).unwrap();
        }
        let mut client = Http(BufReader::with_capacity(256, socket.connect(address).await.unwrap()));
        client.send(text.as_bytes()).await;
        client
    }

    /// Sends a request that is written as `METHOD PATH`. `rest` has further headers, the empty line, and the body.
    pub(crate) async fn request(&self, request: &str, rest: &str) -> Http {
        let token = (!self.token.is_empty()).then(|| format!("authorization: Bearer {}\r\n", self.token));
        let (host, token) = (self.http, token.unwrap_or_default());
        self.connect(host, &format!("{request} HTTP/1.1\r\nhost: {host}\r\n{token}{rest}"))
            .await
    }

    pub(crate) async fn web_socket(&self, path: &str) -> Http {
        let upgrade = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
                       sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
        let mut socket = self.request(&format!("GET {path}"), upgrade).await;
        assert_eq!(socket.status().await, 101);
        socket
    }

    /// A client of this protocol that has asked for its [topic](Self::topic).
    async fn subscriber(&self, protocol: &str, user: usize) -> Http {
        let subscribe = |more| format!(r#"{{"op":"subscribe","id":"s","patterns":["events/user:{user}"]{more}}}"#);
        let join = format!(r#"["1","1","events:user:{user}","phx_join",{{}}]"#);
        let (path, frame) = match protocol {
            "HTTP" => {
                return self
                    .request(&format!("GET /v1/subscribe?pattern=events/user:{user}"), "\r\n")
                    .await;
            }
            "NATS" => {
                let options = nats_options(&self.token, "");
                return self
                    .connect(
                        self.nats,
                        &format!("CONNECT {options}\r\nSUB user.{user} 1\r\nPING\r\n"),
                    )
                    .await;
            }
            "long polling" => {
                let mut client = Client::connect(self.http).await;
                if !self.token.is_empty() {
                    client = client.with_token(&self.token);
                }
                let opened = client.get("/socket/longpoll?vsn=2.0.0").await.json();
                let request = format!(
                    "POST /socket/longpoll?vsn=2.0.0&token={}",
                    opened["token"].as_str().unwrap()
                );
                return self
                    .request(&request, &format!("content-length: {}\r\n\r\n{join}", join.len()))
                    .await;
            }
            "WebSocket" => ("/v1/socket", subscribe("")),
            "WebSocket without credit" => ("/v1/socket", subscribe(r#","credit":1"#)),
            _ => ("/socket/websocket?vsn=2.0.0", join),
        };
        let mut socket = self.web_socket(path).await;
        socket.send_frame(&frame).await;
        socket
    }

    /// A subscriber that the node has not refused. One that polls keeps no connection.
    async fn admitted(&self, protocol: &str, user: usize) -> Option<Http> {
        let mut client = self.subscriber(protocol, user).await;
        match protocol {
            "HTTP" | "long polling" => assert_eq!(client.status().await, 200),
            "NATS" => {
                let mut read = String::new();
                while !read.ends_with("PONG\r\n") {
                    assert!(
                        client.0.read_line(&mut read).await.unwrap() > 0 && !read.contains("-ERR"),
                        "{read}"
                    );
                }
            }
            _ => {}
        }
        Some(client).filter(|_| protocol != "long polling")
    }

    /// The subscribers of these users, once all nodes have confirmed them.
    pub(crate) async fn subscribers(&self, protocol: &str, users: Range<usize>) -> Vec<Http> {
        let mut crowd = Vec::new();
        for user in users {
            crowd.extend(self.admitted(protocol, user).await);
        }
        // Only now, so that they wait together. A socket that is silent for a minute is closed.
        for client in &mut crowd {
            match protocol {
                "HTTP" | "NATS" => {}
                "Phoenix" => assert!(client.frame().await.contains(r#""status":"ok""#)),
                _ => while !client.frame().await.starts_with(r#"{"op":"subscribed""#) {},
            }
        }
        crowd
    }

    /// A client that sends these subjects and bodies to JetStream. It gets messages at `to.USER`.
    pub(crate) async fn ask_jetstream(&self, user: usize, requests: &[(&str, String)]) -> Http {
        let mut client = self.subscriber("NATS", user).await;
        client.send(format!("SUB to.{user} 2\r\n").as_bytes()).await;
        for (subject, body) in requests {
            let body = body.replace("USER", &user.to_string());
            let request = format!("PUB $JS.API.{subject} to.{user} {}\r\n{body}\r\n", body.len());
            client.send(request.as_bytes()).await;
        }
        client
    }

    /// Fails if much waits in the sockets of the listeners, including those that the node has closed.
    fn assert_little_unsent(&self, what: &str) {
        let own = [self.http, self.nats].map(|address| {
            let SocketAddr::V4(address) = address else {
                unreachable!()
            };
            format!(
                "{:08X}:{:04X}",
                u32::from_ne_bytes(address.ip().octets()),
                address.port()
            )
        });
        let unsent_of = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, local, _, _, queues, ..] if own.iter().any(|own| own == local) => {
                usize::from_str_radix(queues.split_once(':')?.0, 16).ok()
            }
            _ => None,
        };
        let sockets = Vec::from_iter(read_to_string("/proc/net/tcp").unwrap().lines().filter_map(unsent_of));
        let unsent: usize = sockets.iter().sum();
        assert!(
            !sockets.is_empty() && unsent <= UNSENT_BOUND,
            "{what}: {} KiB",
            unsent / 1024
        );
    }
}

#[test]
fn each_route_that_reads_is_listed() {
    let requests = Vec::from_iter(routes().into_iter().map(|(request, _)| request));
    let mut missing = routes_without(&openapi_document(), &requests);
    missing.retain(|route| route.template.starts_with("GET "));
    assert!(missing.is_empty(), "add these to crowd.txt: {missing:?}");
}

#[tokio::test]
async fn answers_that_nobody_reads_stay_within_the_budget() {
    let (server, large) = (server().await, "x".repeat(LARGE_BYTES));
    let mut data = vec![
        r#"PUT /v1/streams/s {"instance":"events","patterns":["large:*"]}"#.to_owned(),
        r#"PUT /v1/groups/g {"stream":"s"}"#.to_owned(),
        "PUT /v1/kv/b".to_owned(),
        format!("PUT /v1/kv/b/keys/k {large}"),
    ];
    data.extend((0..10).map(|nth| format!("POST /v1/append/s/large:{nth}?expect=any {large}")));
    let metric = |nth| format!(r#"POST /v1/broadcast/metrics {{"component":"c{nth}","metrics":{{"depth":1}}}}"#);
    data.extend((0..20).map(metric));
    server.prepare(data).await;
    for (request, must_be_large) in routes() {
        let doors = Doors::of(&server);
        let ask = async || doors.request(&request, "connection: close\r\n\r\n").await;
        let mut first = ask().await;
        let mut beginning = (&mut first.0).take(SMALL_BYTES as u64);
        let read = timeout(Duration::from_secs(3), beginning.read_to_end(&mut Vec::new())).await;
        if matches!(read, Ok(Ok(..SMALL_BYTES))) {
            assert!(!must_be_large, "{request}");
            continue;
        }
        drop(first);
        let (peak, crowd) = peak_of(async {
            let mut crowd = Vec::new();
            for _ in 0..CLIENTS {
                crowd.push(ask().await);
            }
            settled().await;
            crowd
        })
        .await;
        println!("{request}: {} MiB", peak / MIB);
        assert!(peak <= BOUND, "{request}: {} MiB", peak / MIB);
        doors.assert_little_unsent(&request);
        server
            .prepare(["POST /v1/publish/events/small x", "GET /healthz"])
            .await;
        drop(crowd);
        patiently("there is room again", async || {
            let answer = server.call(&owner(), "GET /v1/streams/s").await;
            answer.status.is_success() && server.node.internals().client_memory().output.is_ample()
        })
        .await;
    }
}

#[tokio::test]
async fn an_idle_subscriber_takes_about_10_kib() {
    const IDLE: usize = 200;
    // What an earlier crowd frees would be subtracted from the next one.
    let mut earlier = Vec::new();
    for (protocol, most_kib) in [("HTTP", 8), ("WebSocket", 10), ("Phoenix", 11), ("NATS", 11)] {
        let server = server().await;
        let (peak, crowd) = peak_of(async {
            let mut crowd = Vec::new();
            for user in 0..IDLE {
                crowd.push(Doors::of(&server).subscriber(protocol, user).await);
                // One after the other, since a request takes more until it is answered.
                let topic = Doors::topic(protocol, user);
                patiently("it has subscribed", async || {
                    server.node.is_wanted(Instance::Events, &topic)
                })
                .await;
            }
            crowd
        })
        .await;
        assert!(peak / IDLE < most_kib * 1024, "{protocol}: {} bytes", peak / IDLE);
        earlier.push((server, crowd));
    }
}

#[tokio::test]
async fn subscribers_that_stall_stay_within_the_budget_and_a_reader_gets_everything() {
    for protocol in PROTOCOLS {
        let server = server().await;
        let reader = Client::connect(server.http).await.with_token(&owner());
        let mut reader = reader.subscribe(&["events/awake"]).await;
        let (peak, _crowd) = peak_of(async {
            let mut crowd = Vec::new();
            for user in 0..CLIENTS {
                crowd.push(Doors::of(&server).subscriber(protocol, user).await);
            }
            let topics = Vec::from_iter((0..CLIENTS).map(|user| Doors::topic(protocol, user)));
            let is_wanted = |topic: &String| server.node.is_wanted(Instance::Events, topic);
            patiently("all have subscribed", async || topics.iter().all(is_wanted)).await;
            for topic in topics
                .chunks(10)
                .flat_map(|some| some.iter().map(String::as_str).chain(["awake"]))
            {
                let (bytes, count) = if topic == "awake" { (1, 1) } else { (LARGE_BYTES / 5, 5) };
                let draft = Draft::new(Topic::new(topic).unwrap(), "e").text("x".repeat(bytes));
                (0..count).for_each(|_| drop(server.node.publish(Instance::Events, &draft).unwrap()));
                tokio::task::yield_now().await;
            }
            for _ in 0..CLIENTS / 10 {
                reader.message().await;
            }
            settled().await;
            crowd
        })
        .await;
        println!("{protocol}: {} MiB", peak / MIB);
        // The backlog of `events` has 64 MiB.
        assert!(peak <= BOUND + 64 * MIB, "{protocol}: {} MiB", peak / MIB);
        Doors::of(&server).assert_little_unsent(protocol);
    }
}

#[tokio::test]
async fn a_large_payload_is_held_once_for_all_who_stall() {
    for protocol in ["HTTP", "WebSocket", "Phoenix", "NATS"] {
        let (server, mut crowd) = (server().await, Vec::new());
        for _ in 0..CLIENTS {
            crowd.push(Doors::of(&server).subscriber(protocol, 0).await);
        }
        settled().await;
        let topic = &Doors::topic(protocol, 0);
        let text = String::from_iter((0..LARGE_BYTES / 6).map(|number| format!("{number},")));
        let draft = Draft::new(Topic::new(topic).unwrap(), "e").text(text);
        let (peak, ()) = peak_of(async {
            server.node.publish(Instance::Events, &draft).unwrap();
            // Each has the message in its output once it can read this.
            for client in &mut crowd {
                let mut read = Vec::new();
                while !read.ends_with(b",100,") {
                    read.push(client.0.read_u8().await.expect("nobody has to make room"));
                }
            }
        })
        .await;
        assert!(peak <= BUDGET, "{protocol}: {} MiB", peak / MIB);
        assert_eq!(server.node.internals().client_memory().closed.value(), 0, "{protocol}");
        Doors::of(&server).assert_little_unsent(protocol);
    }
}

#[tokio::test]
async fn buffers_with_the_same_sparse_messages_do_not_all_copy_them_at_once() {
    let (server, mut crowd) = (server().await, Vec::new());
    for user in 0..CLIENTS {
        let request = format!("GET /v1/subscribe?pattern=events/user:{user}&pattern=events/ticker");
        let mut phone = Doors::of(&server).request(&request, "\r\n").await;
        assert_eq!(phone.status().await, 200);
        crowd.push(phone);
    }
    let draft = |topic, bytes| Draft::new(Topic::new(topic).unwrap(), "e").text("x".repeat(bytes));
    // The second message is for the first phone, and lies between those for all.
    let drafts = [draft("ticker", 1_000), draft("user:0", 3_000)];
    let (peak, ()) = peak_of(async {
        for draft in drafts.iter().cycle().take(2_000) {
            server.node.publish(Instance::Events, draft).unwrap();
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert!(peak <= BOUND, "{} MiB", peak / MIB);
}

#[tokio::test]
async fn readers_get_all_of_a_burst_that_sleepers_lose() {
    const MESSAGES: usize = 3_000;
    let (server, mut crowd, mut readers) = (server().await, Vec::new(), JoinSet::new());
    for user in 0..CLIENTS {
        let patterns = [&format!("events/user:{user}"), "events/ticker"];
        if user % 400 == 0 {
            let reader = Client::connect(server.http).await.with_token(&owner());
            let mut reader = reader.subscribe(&patterns).await;
            readers.spawn(async move {
                for _ in 0..MESSAGES {
                    reader.message().await;
                }
            });
        } else {
            let request = format!("GET /v1/subscribe?pattern={}", patterns.join("&pattern="));
            let mut phone = Doors::of(&server).request(&request, "\r\n").await;
            assert_eq!(phone.status().await, 200);
            crowd.push(phone);
        }
    }
    let draft = Draft::new(Topic::new("ticker").unwrap(), "e").text("x");
    for _ in 0..MESSAGES {
        let published = server
            .node
            .publish_waiting(Instance::Events, &draft, Duration::from_secs(60));
        published.await.unwrap();
    }
    readers.join_all().await;
    let memory = server.node.internals().client_memory();
    assert!(memory.lost.value() + memory.closed.value() > 0);
}

#[tokio::test]
async fn messages_that_are_never_finished_stay_within_the_budget() {
    let frame = [&[0x81, 0xff][..], &1_000_000_u64.to_be_bytes(), &[0; 4]].concat();
    let cases = [("WebSocket", frame), ("NATS", b"PUB large 1000000\r\n".to_vec())];
    for (protocol, head) in cases {
        let (server, mut crowd) = (server().await, JoinSet::new());
        let beginning: Arc<[u8]> = [head, vec![b' '; LARGE_BYTES]].concat().into();
        let (peak, ()) = peak_of(async {
            for user in 0..CLIENTS {
                let (mut client, beginning) = (Doors::of(&server).subscriber(protocol, user).await, beginning.clone());
                crowd.spawn(async move {
                    client.send(&beginning).await;
                    client
                });
            }
            let memory = server.node.internals().client_memory();
            patiently("some have to make room", async || memory.closed.value() > 0).await;
            settled().await;
        })
        .await;
        println!("{protocol}: {} MiB", peak / MIB);
        assert!(peak <= BOUND, "{protocol}: {} MiB", peak / MIB);
    }
}

/// Each client sends this request to JetStream, about a stream of 5 MB, and reads nothing.
async fn stall_at_jetstream(clients: usize, subject: &str, body: &str) {
    let server = server().await;
    let stream = r#"STREAM.CREATE.JS {"name":"JS","subjects":["js.*"],"allow_direct":true}"#;
    let message = |nth| format!("js.{nth} {}", "x".repeat(LARGE_BYTES / 10));
    server
        .prepare([stream.to_owned()].into_iter().chain((0..100).map(message)))
        .await;
    let (peak, _crowd) = peak_of(async {
        let (mut crowd, requests) = (Vec::new(), [(subject, body.to_owned())]);
        for user in 0..clients {
            crowd.push(Doors::of(&server).ask_jetstream(user, &requests).await);
        }
        let is_served =
            || server.node.internals().client_memory().closed.value() > 0 || server.node.groups().len() == clients;
        patiently("some have to make room, or all have a group", async || is_served()).await;
        settled().await;
        crowd
    })
    .await;
    println!("{} MiB", peak / MIB);
    assert!(peak <= BOUND, "{} MiB", peak / MIB);
}

#[tokio::test]
async fn gets_of_jetstream_that_stall_stay_within_the_budget() {
    stall_at_jetstream(CLIENTS, "DIRECT.GET.JS", r#"{"seq":1,"batch":100}"#).await;
}

#[tokio::test]
async fn ordered_consumers_that_stall_stay_within_the_budget() {
    let body = r#"{"config":{"ack_policy":"none","deliver_subject":"to.USER","num_replicas":1,"mem_storage":true}}"#;
    stall_at_jetstream(CLIENTS, "CONSUMER.CREATE.JS", body).await;
}

/// To create a thousand groups takes minutes beside other tests. Without a bound, these take 1 GB.
#[tokio::test]
async fn consumers_that_are_work_groups_and_stall_stay_within_the_budget() {
    let body = r#"{"config":{"ack_policy":"none","deliver_subject":"to.USER"}}"#;
    stall_at_jetstream(CLIENTS / 4, "CONSUMER.CREATE.JS", body).await;
}

#[tokio::test]
async fn replays_of_another_node_that_stall_stay_within_the_budget() {
    let lab = Lab::default();
    let [node, source] = lab.two_embedded().await;
    let endpoints = nowhere::endpoints(&node);
    let server = Server::serve(lab, node, endpoints);
    server.node.internals().client_memory().set_limit(BUDGET);
    let draft = Draft::new(Topic::new("large").unwrap(), "e").text("x".repeat(LARGE_BYTES / 10));
    (0..200).for_each(|_| drop(source.publish(Instance::Events, &draft).unwrap()));
    let request = "GET /v1/subscribe?pattern=events/large&from=earliest";
    let (peak, _crowd) = peak_of(async {
        let mut crowd = Vec::new();
        // Each could read 10 MB.
        for _ in 0..CLIENTS {
            crowd.push(Doors::of(&server).request(request, "\r\n").await);
        }
        let memory = server.node.internals().client_memory();
        patiently("some have to make room", async || memory.closed.value() > 0).await;
        settled().await;
        crowd
    })
    .await;
    println!("{} MiB", peak / MIB);
    assert!(peak <= BOUND, "{} MiB", peak / MIB);
}

/// The messages do not fit into the pool, so they are read a second time.
#[tokio::test]
async fn the_last_messages_of_two_nodes_come_in_order_without_memory_for_them() {
    const MESSAGES: usize = 300;
    let lab = Lab::default();
    let nodes = lab.two_embedded().await;
    let server = Server::serve(lab, nodes[0].clone(), nowhere::endpoints(&nodes[0]));
    server.node.internals().client_memory().set_limit(4 * MIB);
    let text = |number: usize| format!("{number:0>60000}");
    for number in 0..MESSAGES {
        let draft = Draft::new(Topic::new("large").unwrap(), "e").text(text(number));
        nodes[number % 3 / 2].publish(Instance::Events, &draft).unwrap();
        // Feeds are merged by the time in milliseconds.
        sleep(Duration::from_millis(2)).await;
    }
    let reader = Client::connect(server.http).await.with_token(&owner());
    let mut reader = reader.subscribe_from(&["events/large"], "last:250").await;
    for number in MESSAGES - 250..MESSAGES {
        assert!(reader.message().await.text() == text(number), "{number}");
        assert!(server.node.internals().client_memory().output.used() < MIB, "{number}");
    }
}

#[tokio::test]
async fn a_replay_of_the_last_messages_loses_none_that_come_while_it_waits_for_memory() {
    let lab = Lab::default();
    let nodes = lab.two_embedded().await;
    let server = Server::serve(lab, nodes[0].clone(), nowhere::endpoints(&nodes[0]));
    server.node.internals().client_memory().set_limit(BUDGET);
    for (topic, source) in ["own", "of_peer"].into_iter().zip(&nodes) {
        let draft = |number: usize| Draft::new(Topic::new(topic).unwrap(), "e").text(number.to_string());
        let publish = |number| drop(source.publish(Instance::Events, &draft(number)).unwrap());
        (0..5).for_each(publish);
        let held = [(); 2].map(|()| server.node.internals().client_memory().output.count(BUDGET));
        let reader = Client::connect(server.http).await.with_token(&owner());
        let mut reader = reader.subscribe_from(&[&format!("events/{topic}")], "last:3").await;
        (5..40).for_each(publish);
        drop(held);
        for number in 2..40 {
            assert_eq!(reader.message().await.text(), number.to_string(), "{topic}");
        }
    }
}

#[tokio::test]
async fn replays_without_credit_are_ended_for_those_that_wait_and_their_socket_stays() {
    // Each holds one message, and together these exceed the pool.
    const REPLAYS: usize = 400;
    let server = server().await;
    let draft = Draft::new(Topic::new("large").unwrap(), "e").text("x".repeat(LARGE_BYTES / 10));
    (0..20).for_each(|_| drop(server.node.publish(Instance::Events, &draft).unwrap()));
    let mut page = Http::web_socket(server.http, &owner(), "/v1/socket").await;
    for id in 0..REPLAYS {
        let fields = r#""patterns":["events/large"],"from":"earliest","credit":1"#;
        page.send_frame(&format!(r#"{{"op":"subscribe","id":"{id}",{fields}}}"#))
            .await;
    }
    let (mut delivered, mut ended) = (0, 0);
    while delivered < REPLAYS || ended == 0 {
        let frame = page.frame().await;
        delivered += usize::from(frame.starts_with(r#"{"op":"deliver""#));
        ended += u64::from(frame.starts_with(r#"{"op":"ended""#) && frame.contains("slow_subscriber"));
    }
    assert!((1..REPLAYS as u64).contains(&ended), "{ended}");
}

#[tokio::test]
async fn without_room_only_large_answers_that_are_built_from_stored_data_are_refused() {
    let server = server().await;
    let large = format!("PUT /v1/kv/b/keys/k {}", "x".repeat(LARGE_BYTES));
    server.prepare(["PUT /v1/kv/b", &large]).await;
    let _held = [(); 2].map(|()| server.node.internals().client_memory().output.count(BUDGET));
    for (request, status) in [
        ("GET /v1/alerts", 200),
        ("POST /v1/publish/events/a x", 200),
        ("GET /v1/series", 200),
        ("GET /v1/kv/b/keys/k", 503),
    ] {
        let mut client = Client::connect(server.http).await.with_token(&owner());
        let answer = under_load("an answer", client.call(request)).await;
        assert_eq!(answer.status, status, "{request}");
    }
}
