//! A thousand clients stall, by each protocol and at each route that reads. Together they stay within the budget for clients.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether::{Draft, Instance, Topic};
use bellwether_gateway::openapi_document;
use bellwether_tests::deadline::patiently;
use bellwether_tests::environment::raise_file_limit;
use bellwether_tests::operations::routes_without;
use bellwether_tests::{Client, Lab};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, BufReader};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::clients::Http;
use crate::server::{Server, owner};
use crate::{MIB, nowhere, peak_of, settled};

const CLIENTS: usize = 1_000;
const BUDGET: usize = 32 * MIB;
/// The budget, the answers that are being built, and both ends of the connections. Without a budget, each crowd takes 500 MiB.
const BOUND: usize = BUDGET + 96 * MIB + CLIENTS * 96 * 1024;
const LARGE_BYTES: usize = 500_000;
/// An answer up to this size fits into the buffers of the kernel.
const SMALL_BYTES: usize = 128 * 1024;

/// The requests, each with whether its answer has to be large.
fn routes() -> Vec<(String, bool)> {
    let lines = include_str!("crowd.txt").lines().filter(|line| !line.starts_with('#'));
    Vec::from_iter(lines.map(|line| (line.trim_end_matches(" !").to_owned(), line.ends_with('!'))))
}

async fn server() -> Server {
    raise_file_limit();
    let server = Server::start().await;
    server.node.client_memory().set_limit(BUDGET);
    server
}

/// Connects with so little room that the kernel takes next to nothing of what the node sends, and sends `text`.
async fn stall(address: SocketAddr, text: &str) -> Http {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(2_048).unwrap();
    socket.set_send_buffer_size(2_048).unwrap();
    SockRef::from(&socket).set_tcp_mss(536).unwrap();
    let mut client = Http(BufReader::with_capacity(256, socket.connect(address).await.unwrap()));
    client.send(text.as_bytes()).await;
    client
}

fn head(server: &Server, request: &str, headers: &str) -> String {
    let (host, token) = (server.http, owner());
    format!("{request} HTTP/1.1\r\nhost: {host}\r\nauthorization: Bearer {token}\r\n{headers}\r\n")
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
        let text = head(&server, &request, "connection: close\r\n");
        let mut first = stall(server.http, &text).await;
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
                crowd.push(stall(server.http, &text).await);
            }
            settled().await;
            crowd
        })
        .await;
        println!("{request}: {} MiB", peak / MIB);
        assert!(peak <= BOUND, "{request}: {} MiB", peak / MIB);
        server
            .prepare(["POST /v1/publish/events/small x", "GET /healthz"])
            .await;
        drop(crowd);
        patiently("there is room again", async || {
            let answer = server.call(&owner(), "GET /v1/streams/s").await;
            answer.status.is_success() && !server.node.client_memory().is_short()
        })
        .await;
    }
}

/// A client of this protocol that has subscribed to the topic `user:USER` or its subject, and reads no more.
async fn subscriber(server: &Server, protocol: &str, user: usize) -> Http {
    let upgrade = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
                   sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
    let (path, frame) = match protocol {
        "HTTP" => {
            let request = format!("GET /v1/subscribe?pattern=events/user:{user}");
            return stall(server.http, &head(server, &request, "")).await;
        }
        "NATS" => {
            let options = format!(r#"{{"verbose":false,"auth_token":"{}"}}"#, owner());
            return stall(server.nats, &format!("CONNECT {options}\r\nSUB user.{user} 1\r\n")).await;
        }
        "long polling" => {
            let mut client = Client::connect(server.http).await.with_token(&owner());
            let opened = client.get("/socket/longpoll?vsn=2.0.0").await.json();
            let request = format!(
                "POST /socket/longpoll?vsn=2.0.0&token={}",
                opened["token"].as_str().unwrap()
            );
            let join = format!(r#"["1","1","events:user:{user}","phx_join",{{}}]"#);
            let head = head(server, &request, &format!("content-length: {}\r\n", join.len()));
            return stall(server.http, &(head + &join)).await;
        }
        "WebSocket" => (
            "/v1/socket",
            format!(r#"{{"op":"subscribe","id":"s","patterns":["events/user:{user}"]}}"#),
        ),
        _ => (
            "/socket/websocket?vsn=2.0.0",
            format!(r#"["1","1","events:user:{user}","phx_join",{{}}]"#),
        ),
    };
    let mut socket = stall(server.http, &head(server, &format!("GET {path}"), upgrade)).await;
    assert_eq!(socket.status().await, 101);
    socket.send_frame(&frame).await;
    socket
}

#[tokio::test]
async fn an_idle_subscriber_takes_less_than_16_kib() {
    const IDLE: usize = 200;
    for protocol in ["HTTP", "WebSocket", "Phoenix", "NATS"] {
        let server = server().await;
        let prefix = if protocol == "NATS" { "$nats:user" } else { "user" };
        let (peak, _crowd) = peak_of(async {
            let mut crowd = Vec::new();
            for user in 0..IDLE {
                crowd.push(subscriber(&server, protocol, user).await);
                // One after the other, since a request takes more until it is answered.
                let topic = format!("{prefix}:{user}");
                patiently("it has subscribed", async || {
                    server.node.is_wanted(Instance::Events, &topic)
                })
                .await;
            }
            crowd
        })
        .await;
        assert!(peak / IDLE < 16 * 1024, "{protocol}: {} bytes", peak / IDLE);
    }
}

#[tokio::test]
async fn subscribers_that_stall_stay_within_the_budget_and_a_reader_gets_everything() {
    for protocol in ["HTTP", "WebSocket", "Phoenix", "long polling", "NATS"] {
        let server = server().await;
        let reader = Client::connect(server.http).await.with_token(&owner());
        let mut reader = reader.subscribe(&["events/awake"]).await;
        let prefix = if protocol == "NATS" { "$nats:user" } else { "user" };
        let (peak, _crowd) = peak_of(async {
            let mut crowd = Vec::new();
            for user in 0..CLIENTS {
                crowd.push(subscriber(&server, protocol, user).await);
            }
            let topics = Vec::from_iter((0..CLIENTS).map(|user| format!("{prefix}:{user}")));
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
    }
}

#[tokio::test]
async fn a_large_payload_is_held_once_for_all_who_stall() {
    for protocol in ["HTTP", "WebSocket", "Phoenix", "NATS"] {
        let (server, mut crowd) = (server().await, Vec::new());
        for _ in 0..CLIENTS {
            crowd.push(subscriber(&server, protocol, 0).await);
        }
        settled().await;
        let topic = if protocol == "NATS" { "$nats:user:0" } else { "user:0" };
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
        assert_eq!(server.node.client_memory().closed.value(), 0, "{protocol}");
    }
}

#[tokio::test]
async fn buffers_with_the_same_sparse_messages_do_not_all_copy_them_at_once() {
    let (server, mut crowd) = (server().await, Vec::new());
    for user in 0..CLIENTS {
        let request = format!("GET /v1/subscribe?pattern=events/user:{user}&pattern=events/ticker");
        let mut phone = stall(server.http, &head(&server, &request, "")).await;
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
            let mut phone = stall(server.http, &head(&server, &request, "")).await;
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
    let memory = server.node.client_memory();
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
                let (mut client, beginning) = (subscriber(&server, protocol, user).await, beginning.clone());
                crowd.spawn(async move {
                    client.send(&beginning).await;
                    client
                });
            }
            let memory = server.node.client_memory();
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
        let mut crowd = Vec::new();
        for user in 0..clients {
            let mut client = subscriber(&server, "NATS", user).await;
            let body = body.replace("USER", &user.to_string());
            let request = format!(
                "SUB to.{user} 2\r\nPUB $JS.API.{subject} to.{user} {}\r\n{body}\r\n",
                body.len()
            );
            client.send(request.as_bytes()).await;
            crowd.push(client);
        }
        let memory = server.node.client_memory();
        patiently("some have to make room", async || memory.closed.value() > 0).await;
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
    server.node.client_memory().set_limit(BUDGET);
    let draft = Draft::new(Topic::new("large").unwrap(), "e").text("x".repeat(LARGE_BYTES / 10));
    (0..200).for_each(|_| drop(source.publish(Instance::Events, &draft).unwrap()));
    let text = head(&server, "GET /v1/subscribe?pattern=events/large&from=earliest", "");
    let (peak, _crowd) = peak_of(async {
        let mut crowd = Vec::new();
        // Replays take turns at a link, so more would only take longer. Each could read 10 MB.
        for _ in 0..CLIENTS / 10 {
            crowd.push(stall(server.http, &text).await);
        }
        let memory = server.node.client_memory();
        patiently("some have to make room", async || memory.closed.value() > 0).await;
        settled().await;
        crowd
    })
    .await;
    println!("{} MiB", peak / MIB);
    assert!(peak <= BOUND, "{} MiB", peak / MIB);
}

#[tokio::test]
async fn without_room_a_program_is_refused_and_the_command_line_is_answered() {
    let server = server().await;
    server.node.client_memory().add_output(BUDGET);
    for (agent, status) in [("bellwether/1 alerts", 200), ("curl/8", 503)] {
        let request = head(&server, "GET /v1/alerts", &format!("user-agent: {agent}\r\n"));
        assert_eq!(stall(server.http, &request).await.status().await, status, "{agent}");
    }
}
