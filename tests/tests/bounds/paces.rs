//! Clients that read slowly or pause. Each is served at its own pace, and no other client pays for that.

use std::time::Duration;

use bellwether::{Instance, Need, Node, Pace, Reservation};
use bellwether_tests::deadline::{patiently, soon};
use bellwether_tests::embedded::{address, draft, wait_until_linked};
use bellwether_tests::environment::raise_file_limit;
use bellwether_tests::{Client, Item, Lab};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt};
use tokio::time::sleep;

use crate::clients::{Http, NatsClient};
use crate::crowd::Doors;
use crate::server::{Server, owner};
use crate::steady_crowd::{END, SIP, SteadyCrowd};
use crate::{MIB, nowhere, settled};

const BUDGET: usize = 8 * MIB;
const LARGE_BYTES: usize = 400_000;
/// Messages of these sizes never wait behind slow readers.
pub(crate) const WITNESS_BYTES: [usize; 2] = [20_000, 200_000];

fn large() -> String {
    "x".repeat(LARGE_BYTES) + END
}

/// A node with a small budget, and its peer.
async fn server_and_peer() -> (Server, Node) {
    raise_file_limit();
    let lab = Lab::default();
    let [node, peer] = lab.two_embedded().await;
    (serve(lab, node), peer)
}

fn serve(lab: Lab, node: Node) -> Server {
    node.internals().client_memory().set_limit(BUDGET);
    let endpoints = nowhere::endpoints(&node);
    Server::serve(lab, node, endpoints)
}

async fn client(server: &Server) -> Client {
    Client::connect(server.http).await.with_token(&owner())
}

/// Takes the whole pool, as a crowd of slow readers does.
fn fill(server: &Server) -> [Reservation; 2] {
    [(); 2].map(|()| server.node.internals().client_memory().output.count(BUDGET))
}

/// Opens a session that has joined the topic `news`, and returns the path at which it polls.
async fn join_by_polling(page: &mut Client) -> String {
    let opened = page.get("/socket/longpoll?vsn=2.0.0").await.json();
    let path = format!("/socket/longpoll?vsn=2.0.0&token={}", opened["token"].as_str().unwrap());
    page.post(&path, "text/plain", r#"["1","1","events:news","phx_join",{}]"#)
        .await;
    assert!(page.get(&path).await.body.contains("phx_reply"));
    path
}

/// Reads at once, up to the [`END`] of a message.
async fn read_to_end_of_message(mut client: Http) {
    let mut read = Vec::new();
    while !String::from_utf8_lossy(&read).contains(END) {
        read.drain(..read.len().saturating_sub(END.len()));
        read.reserve(64 * 1024);
        assert!(soon("its message", client.0.read_buf(&mut read)).await.unwrap() > 0);
    }
}

/// Creates a stream `s` at this node, for topics below `s`.
async fn with_stream(server: &Server) {
    let stream = r#"PUT /v1/streams/s {"instance":"events","patterns":["s:*"]}"#;
    server.prepare([stream]).await;
}

#[tokio::test]
async fn steady_readers_that_need_more_than_the_budget_each_get_their_message_or_a_gap() {
    const READERS: usize = 40;
    let round = async |way| {
        let ((server, peer), mut crowd) = (server_and_peer().await, SteadyCrowd::new());
        let (doors, memory) = (Doors::wide(&server), server.node.internals().client_memory());
        with_stream(&server).await;
        for user in 0..READERS {
            let topic = format!("user:{user}");
            let publish = |node: &Node| drop(node.publish(Instance::Events, &draft(&topic, &large())).unwrap());
            let request = match way {
                "own replay" | "replay of a peer" => {
                    publish(if way == "own replay" { &server.node } else { &peer });
                    format!("GET /v1/subscribe?pattern=events/{topic}&from=earliest")
                }
                "follower" | "worker" => {
                    let append = format!("POST /v1/append/s/s:{user}?expect=any {}", large());
                    let group = json!({"stream": "s", "patterns": [format!("s:{user}")], "begin": "earliest", "ack_wait_ms": 600_000});
                    server.prepare([append]).await;
                    if way == "follower" {
                        format!("GET /v1/streams/s/messages?format=ndjson&pattern=s:{user}")
                    } else {
                        server.prepare([format!("PUT /v1/groups/g{user} {group}")]).await;
                        format!("GET /v1/work/g{user}")
                    }
                }
                protocol => {
                    crowd.extend(doors.subscribers(protocol, user..user + 1).await);
                    publish(&server.node);
                    continue;
                }
            };
            crowd.add(doors.request(&request, "\r\n").await);
        }
        // Longer than a client may stall.
        for _ in 0..70 {
            assert!(memory.output.used() <= BUDGET, "{way}: {}", memory.output.used());
            sleep(SIP.1).await;
        }
        crowd.finish().await;
        assert_eq!(memory.closed.value(), 0, "{way}");
    };
    tokio::join!(round("HTTP"), round("WebSocket"), round("Phoenix"), round("worker"));
    tokio::join!(round("own replay"), round("replay of a peer"), round("follower"));
}

/// Their kernel takes more only once they have emptied its buffer, which takes them longer than a client may stall.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn slow_readers_on_this_host_stay_at_a_full_pool_while_a_sleeper_goes() {
    let server = Server::start().await;
    let memory = server.node.internals().client_memory();
    memory.set_limit(BUDGET);
    let mut readers = Doors::wide(&server).subscribers("NATS", 0..1).await;
    let subscribe = "GET /v1/subscribe?pattern=events/user:0";
    let mut with_default_buffers = Http::begin(server.http, &owner(), subscribe, "").await;
    assert_eq!(with_default_buffers.status().await, 200);
    readers.push(with_default_buffers);
    let _sleeper = Doors::wide(&server).subscribers("HTTP", 0..1).await;
    for protocol in ["HTTP", "NATS"] {
        let message = draft(&Doors::topic(protocol, 0), &large());
        server.node.publish(Instance::Events, &message).unwrap();
    }
    for reader in &mut readers {
        soon("its message", reader.0.read_exact(&mut [0; 2_000])).await.unwrap();
    }
    let _held = fill(&server);
    // 3 kB a second, for longer than a client may stall after a large write.
    for _ in 0..100 {
        for reader in &mut readers {
            reader.0.get_mut().read_exact(&mut [0; 300]).await.unwrap();
        }
        sleep(SIP.1).await;
    }
    let mut crowd = SteadyCrowd::new();
    crowd.extend(readers);
    crowd.finish().await;
    patiently("only the sleeper goes", async || memory.closed.value() == 1).await;
}

#[tokio::test]
async fn reads_up_to_256_kib_pass_a_full_pool_and_larger_ones_follow_once_it_has_room() {
    let (server, peer) = server_and_peer().await;
    with_stream(&server).await;
    server.prepare(["PUT /v1/kv/b"]).await;
    let read_all = async |name: &str| {
        let replay = async |topic: String| {
            let mut replay = client(&server).await.subscribe_from(&[&topic], "last:1").await;
            replay.message().await.text().len()
        };
        let follow = async {
            let path = format!("/v1/streams/s/messages?format=ndjson&pattern=s:{name}");
            let mut lines = client(&server).await.open_path(&path).await;
            lines.next().await;
            lines.next_json().await["message"]["payload"].as_str().unwrap().len()
        };
        let get_by_nats = async {
            let mut nats = NatsClient::connect(server.nats, &owner()).await;
            nats.request(&format!("DIRECT.GET.KV_b.$KV.b.{name}")).await;
            nats.next().await.0
        };
        let get = async {
            server
                .call(&owner(), &format!("GET /v1/kv/b/keys/{name}"))
                .await
                .body
                .len()
        };
        let (own, of_peer) = (
            replay(format!("events/own:{name}")),
            replay(format!("events/peer:{name}")),
        );
        <[usize; 5]>::from(tokio::join!(own, of_peer, follow, get_by_nats, get))
    };
    let passing = [END.len(), WITNESS_BYTES[0], WITNESS_BYTES[1]];
    let texts = passing.map(|bytes| (bytes.to_string(), "x".repeat(bytes)));
    for (name, text) in texts.into_iter().chain([("large".to_owned(), large())]) {
        for (node, topic) in [(&server.node, "own"), (&peer, "peer")] {
            node.publish(Instance::Events, &draft(&format!("{topic}:{name}"), &text))
                .unwrap();
        }
        let stored = [
            format!("POST /v1/append/s/s:{name}?expect=any {text}"),
            format!("PUT /v1/kv/b/keys/{name} {text}"),
        ];
        server.prepare(stored).await;
    }
    let (held, pool) = (fill(&server), &server.node.internals().client_memory().output);
    let meanwhile = async {
        patiently("the large reads wait, and hold nothing", async || {
            pool.has_waiters() && pool.used() == BUDGET / 2
        })
        .await;
        for bytes in passing {
            let sizes = read_all(&bytes.to_string()).await;
            let expected = bytes..bytes + 1_000 - END.len();
            assert!(sizes.iter().all(|size| expected.contains(size)), "{sizes:?}");
        }
        drop(held);
    };
    let (sizes, ()) = tokio::join!(read_all("large"), meanwhile);
    assert!(sizes.iter().all(|bytes| *bytes > LARGE_BYTES), "{sizes:?}");
}

#[tokio::test]
async fn a_new_subscriber_or_worker_gets_messages_up_to_256_kib_at_a_full_pool() {
    let (server, _peer) = server_and_peer().await;
    with_stream(&server).await;
    let doors = Doors::wide(&server);
    let _held = fill(&server);
    for (user, bytes) in WITNESS_BYTES.into_iter().enumerate() {
        let text = "x".repeat(bytes) + END;
        let mut readers = Vec::new();
        for protocol in ["HTTP", "WebSocket", "Phoenix", "NATS"] {
            readers.extend(doors.subscribers(protocol, user..user + 1).await);
        }
        for protocol in ["HTTP", "NATS"] {
            let message = draft(&Doors::topic(protocol, user), &text);
            server.node.publish(Instance::Events, &message).unwrap();
        }
        let group = json!({"stream": "s", "patterns": [format!("s:{user}")], "begin": "earliest"});
        let append = format!("POST /v1/append/s/s:{user}?expect=any {text}");
        server
            .prepare([append, format!("PUT /v1/groups/g{user} {group}")])
            .await;
        readers.push(doors.request(&format!("GET /v1/work/g{user}"), "\r\n").await);
        for mut reader in readers {
            let mut read = Vec::new();
            while !String::from_utf8_lossy(&read).contains(END) {
                assert!(soon("its message", reader.0.read_buf(&mut read)).await.unwrap() > 0);
            }
        }
    }
}

#[tokio::test]
async fn a_crowd_of_followers_that_crawl_holds_up_no_subscriber_and_no_get() {
    const FOLLOWERS: usize = 300;
    raise_file_limit();
    let server = Server::start().await;
    let memory = server.node.internals().client_memory();
    memory.set_limit(3 * BUDGET);
    let doors = Doors::wide(&server);
    let text = "x".repeat(WITNESS_BYTES[1]) + END;
    with_stream(&server).await;
    let appends = (0..FOLLOWERS).map(|user| format!("POST /v1/append/s/s:{user}?expect=any {text}"));
    let value = ["PUT /v1/kv/b".to_owned(), format!("PUT /v1/kv/b/keys/k {text}")];
    server.prepare(appends.chain(value)).await;
    let mut followers = Vec::new();
    for user in 0..FOLLOWERS {
        let follow = format!("GET /v1/streams/s/messages?format=ndjson&pattern=s:{user}");
        followers.push(doors.request(&follow, "\r\n").await);
    }
    // A byte for each, now and then, keeps the crowd from ever making room.
    let crawling = async {
        loop {
            for follower in &followers {
                let _ = follower.0.get_ref().try_read(&mut [0]);
            }
            sleep(SIP.1).await;
        }
    };
    let witnessing = async {
        let need = Need::of(WITNESS_BYTES[1], false, Pace::default());
        let is_crowded = async || memory.output.has_waiters() && !memory.output.admits(need);
        patiently("the crowd fills the reserve", is_crowded).await;
        settled().await;
        let closed_before = memory.closed.value();
        let mut witnesses = doors.subscribers("HTTP", 0..1).await;
        let message = draft(&Doors::topic("HTTP", 0), &text);
        server.node.publish(Instance::Events, &message).unwrap();
        witnesses.push(doors.request("GET /v1/kv/b/keys/k", "\r\n").await);
        for witness in witnesses {
            read_to_end_of_message(witness).await;
        }
        assert_eq!(memory.closed.value(), closed_before, "no follower had to go for them");
    };
    tokio::select! {
        () = crawling => {}
        () = witnessing => {}
    }
    assert!(memory.output.has_waiters());
}

/// The bytes that this process has read from files.
fn bytes_read() -> usize {
    let figures = std::fs::read_to_string("/proc/self/io").unwrap();
    let read = figures.lines().find_map(|line| line.strip_prefix("rchar: "));
    read.unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_value_that_has_to_wait_for_memory_is_loaded_only_then() {
    const VALUE_BYTES: usize = 900_000;
    // No peer, which would read the value for its copy.
    let server = Server::start().await;
    let memory = server.node.internals().client_memory();
    memory.set_limit(BUDGET);
    let put = format!("PUT /v1/kv/b/keys/k {}", "x".repeat(VALUE_BYTES));
    server.prepare(["PUT /v1/kv/b".to_owned(), put]).await;
    let mut read_while_waiting = 0;
    for protocol in ["HTTP", "NATS"].repeat(3) {
        let get = async {
            if protocol == "HTTP" {
                return server.call(&owner(), "GET /v1/kv/b/keys/k").await.body.len();
            }
            let mut nats = NatsClient::connect(server.nats, &owner()).await;
            nats.request("DIRECT.GET.KV_b.$KV.b.k").await;
            nats.next().await.0
        };
        let held = fill(&server);
        let before = bytes_read();
        let meanwhile = async {
            patiently("it waits", async || memory.output.has_waiters()).await;
            read_while_waiting += bytes_read() - before;
            drop(held);
        };
        let (bytes, ()) = tokio::join!(get, meanwhile);
        assert!(
            bytes >= VALUE_BYTES && bytes_read() - before >= VALUE_BYTES,
            "{protocol}"
        );
    }
    // The node itself reads the file of a new stream once, at any time.
    assert!(read_while_waiting < 2 * VALUE_BYTES, "{read_while_waiting} bytes");
}

#[tokio::test]
async fn followers_and_readers_at_another_node_load_a_message_only_once_there_is_memory() {
    const VALUE_BYTES: usize = 900_000;
    let (home, peer) = server_and_peer().await;
    let other = serve(Lab::default(), peer);
    let put = format!("PUT /v1/kv/b/keys/k {}{END}", "x".repeat(VALUE_BYTES));
    home.prepare(["PUT /v1/kv/b".to_owned(), put]).await;
    let get = "GET /v1/kv/b/keys/k";
    let follow = "GET /v1/streams/KV_b/messages?format=ndjson&pattern=$nats:$KV:b:k";
    let watch = "GET /v1/streams/KV_b/messages?format=ndjson&last_per_topic=true";
    let follow_all = "GET /v1/streams/KV_b/messages?format=ndjson";
    let get_by_nats = "DIRECT.GET.KV_b.$KV.b.k";
    patiently("it knows the bucket", async || {
        other.call(&owner(), get).await.status.is_success()
    })
    .await;
    let at_home = [follow, follow_all, watch].map(|request| (&home, request));
    let elsewhere = [get, follow, follow_all, watch, get_by_nats].map(|request| (&other, request));
    for (server, request) in at_home.into_iter().chain(elsewhere) {
        let read = async || {
            if request == get_by_nats {
                let mut nats = NatsClient::connect(server.nats, &owner()).await;
                nats.request(request).await;
                return assert!(nats.next().await.0 > VALUE_BYTES);
            }
            read_to_end_of_message(Doors::wide(server).request(request, "\r\n").await).await;
        };
        // The nodes themselves read the file of a new stream, at any time. So a single attempt without a load is enough.
        let mut least_read = usize::MAX;
        for _ in 0..4 {
            let pool = &server.node.internals().client_memory().output;
            patiently("the previous reader has gone", async || pool.used() < VALUE_BYTES).await;
            let held = fill(server);
            let before = bytes_read();
            let meanwhile = async {
                patiently("it waits", async || pool.has_waiters()).await;
                least_read = least_read.min(bytes_read() - before);
                drop(held);
            };
            tokio::join!(read(), meanwhile);
        }
        assert!(least_read < VALUE_BYTES, "{request}: {least_read} bytes");
    }
}

/// The feeds of this node, of its earlier epoch on disk, and of a peer are dropped and read again many times.
#[tokio::test]
async fn a_replay_that_has_to_drop_what_it_has_read_delivers_each_message_once_and_in_order() {
    const MESSAGES: usize = 120;
    let lab = Lab::default();
    let text = |number: usize| format!("{number:0>0$}", [10, 3_000, 9_000, 50_000][number % 7 % 4]);
    let publish = async |node: &Node, number| {
        node.publish(Instance::Audit, &draft("t", &text(number))).unwrap();
        // Feeds are merged by the time in milliseconds.
        sleep(Duration::from_millis(2)).await;
    };
    let peer = lab.on_disk("b").start().await.unwrap();
    let start = async || lab.on_disk("a").seed(address(&peer)).start().await.unwrap();
    let mut node = start().await;
    for number in 0..MESSAGES {
        if number == MESSAGES / 2 {
            node.shutdown().await;
            node = start().await;
        }
        publish(if number % 3 == 0 { &peer } else { &node }, number).await;
    }
    wait_until_linked([&node, &peer]).await;
    let server = serve(lab, node);
    for from in ["earliest", "last:120"] {
        // Also the reserve, except for its last part, which reads and small messages get.
        let overdraw = || {
            let pool = &server.node.internals().client_memory().output;
            (
                fill(&server),
                [BUDGET / 4, BUDGET / 4 - BUDGET / 64].map(|bytes| pool.count(bytes)),
            )
        };
        let mut held = Some(overdraw());
        let mut replay = client(&server).await.subscribe_from(&["audit/t"], from).await;
        let reading = async {
            for number in 0..MESSAGES {
                assert!(replay.message().await.text() == text(number), "{from}: {number}");
            }
            while !matches!(replay.next().await.unwrap(), Item::Live(_)) {}
        };
        // There is room for one large message at a time.
        let making_room = async {
            loop {
                patiently("it waits", async || {
                    server.node.internals().client_memory().output.has_waiters()
                })
                .await;
                drop(held.take());
                held = Some(overdraw());
            }
        };
        tokio::select! {
            () = reading => {}
            () = making_room => {}
        }
    }
}

#[tokio::test]
async fn a_resume_reads_again_what_a_stop_has_kept() {
    let lab = Lab::default();
    let home = serve(Lab::default(), lab.on_disk("home").start().await.unwrap());
    with_stream(&home).await;
    let start = async || lab.on_disk("a").seed(address(&home.node)).start().await.unwrap();
    let first = serve(Lab::default(), start().await);
    wait_until_linked([&first.node, &home.node]).await;
    patiently("it knows the stream", async || {
        first.call(&owner(), "GET /v1/streams/s").await.status.is_success()
    })
    .await;
    // A node keeps the messages that the home has not fetched.
    home.node.shutdown().await;
    let (_, token) = client(&first).await.events("pattern=events/s:1", None).await;
    let token = token.unwrap();
    let texts = [large() + "1", large() + "2"];
    texts
        .iter()
        .for_each(|text| drop(first.node.publish(Instance::Events, &draft("s:1", text)).unwrap()));
    first.node.shutdown().await;
    let node = start().await;
    let server = serve(lab, node);
    let held = fill(&server);
    let mut resumed = client(&server).await.resume(&["events/s:1"], &token).await;
    patiently("it waits", async || {
        server.node.internals().client_memory().output.has_waiters()
    })
    .await;
    drop(held);
    for text in texts {
        assert!(resumed.message().await.text() == text);
    }
}

/// Subscribes to rooms from their beginning, with a credit of one, and waits for the first message of each.
async fn open_rooms(server: &Server, name: &str, rooms: usize) -> (Http, usize) {
    let user = json!({"name": name, "allow_subscribe": ["events:room"]});
    let made = server.call(&owner(), &format!("POST /v1/tokens {user}")).await.json();
    let mut page = Http::web_socket(server.http, made["token"].as_str().unwrap(), "/v1/socket").await;
    for id in 0..rooms {
        let frame = json!({"op": "subscribe", "id": id.to_string(), "patterns": ["events/room"], "from": "earliest", "credit": 1});
        page.send_frame(&frame.to_string()).await;
    }
    let (mut delivered, mut ended) = (0, 0);
    while delivered < rooms {
        let frame = page.frame().await;
        delivered += usize::from(frame.starts_with(r#"{"op":"deliver""#));
        ended += usize::from(frame.starts_with(r#"{"op":"ended""#));
    }
    (page, ended)
}

#[tokio::test]
async fn replays_without_credit_hold_up_no_other_replay_and_a_user_who_has_too_many_loses_only_its_own() {
    const MESSAGES: usize = 50;
    let (server, peer) = server_and_peer().await;
    server.node.internals().client_memory().set_limit(6 * BUDGET);
    for _ in 0..MESSAGES {
        peer.publish(Instance::Events, &draft("room", &"x".repeat(1_000)))
            .unwrap();
    }
    let (mut ann, ended) = open_rooms(&server, "ann", 30).await;
    assert_eq!(ended, 0);
    let (_eve, ended) = open_rooms(&server, "eve", 250).await;
    assert!(ended > 0 && server.node.internals().client_memory().output.is_ample());
    ann.send_frame(r#"{"op":"credit","id":"29","n":100}"#).await;
    for _ in 1..MESSAGES {
        let frame = ann.frame().await;
        assert!(frame.starts_with(r#"{"op":"deliver","id":"29""#), "{frame:.200}");
    }
}

#[tokio::test]
async fn pages_that_poll_and_followers_share_a_large_message_also_at_another_node() {
    const READERS: usize = 30;
    let (server, peer) = server_and_peer().await;
    let other = serve(Lab::default(), peer);
    with_stream(&server).await;
    let text = String::from_iter((0..LARGE_BYTES / 7).map(|number| format!("\"{number}")));
    server
        .prepare([format!("POST /v1/append/s/s:1?expect=any {text}")])
        .await;
    let mut crowd = Vec::new();
    for at in [&server, &other] {
        patiently("it knows the stream", async || {
            at.call(&owner(), "GET /v1/streams/s").await.status.is_success()
        })
        .await;
        for _ in 0..READERS {
            let path = join_by_polling(&mut client(&server).await).await;
            for request in [&format!("GET {path}"), "GET /v1/streams/s/messages?format=ndjson"] {
                crowd.push(Doors::wide(at).request(request, "\r\n").await);
            }
        }
    }
    server.node.publish(Instance::Events, &draft("news", &text)).unwrap();
    // Each has begun the message, which together is six times both pools.
    for client in &mut crowd {
        soon("its message", client.0.read_exact(&mut [0; 3_000])).await.unwrap();
    }
    for at in [&server, &other] {
        let memory = at.node.internals().client_memory();
        assert!(
            memory.closed.value() == 0 && memory.output.used() < BUDGET,
            "{memory:?}"
        );
    }
}

#[tokio::test]
async fn clients_that_pause_lose_nothing_while_there_is_memory() {
    let (server, mut crowd) = (Server::start().await, SteadyCrowd::new());
    let mut paused = Vec::new();
    for (user, protocol) in ["HTTP", "WebSocket", "Phoenix", "NATS"].into_iter().enumerate() {
        paused.extend(Doors::wide(&server).subscribers(protocol, user..user + 1).await);
        let topic = Doors::topic(protocol, user);
        server.node.publish(Instance::Events, &draft(&topic, &large())).unwrap();
    }
    sleep(Duration::from_secs(15)).await;
    crowd.extend(paused);
    crowd.finish().await;
}

#[tokio::test]
async fn a_nats_client_that_loses_messages_in_its_buffer_is_told_and_counted_and_stays() {
    let server = Server::start().await;
    let (memory, mut client) = (
        server.node.internals().client_memory(),
        Doors::wide(&server).subscribers("NATS", 0..1).await.remove(0),
    );
    // Much more than its buffer holds, and less than the budget. The node does not run in between.
    for _ in 0..100 {
        server
            .node
            .publish(Instance::Events, &draft(&Doors::topic("NATS", 0), &large()))
            .unwrap();
    }
    assert_eq!(memory.lost.value(), 0);
    let mut line = String::new();
    soon("an error", client.0.read_line(&mut line)).await.unwrap();
    let lost = memory.lost.value();
    let expected = format!("-ERR 'Permissions Violation: Slow Consumer: {lost} messages were dropped so far'\r\n");
    assert!(lost > 0 && line == expected, "{line:.100}");
    assert!(client.glance().await.starts_with("MSG "));
}

#[tokio::test]
async fn a_page_that_polls_may_take_long_for_a_large_answer_while_the_pool_is_full() {
    let (server, _peer) = server_and_peer().await;
    let mut page = client(&server).await;
    let path = join_by_polling(&mut page).await;
    for _ in 0..2 {
        server.node.publish(Instance::Events, &draft("news", &large())).unwrap();
    }
    assert!(page.get(&path).await.body.len() > LARGE_BYTES);
    let held = fill(&server);
    // A proxy has taken the answer at once, and passes it on for longer than a client may stall.
    sleep(Duration::from_secs(6)).await;
    drop(held);
    assert!(page.get(&path).await.body.len() > LARGE_BYTES);
}

#[tokio::test]
async fn a_replay_whose_client_has_shown_its_speed_passes_a_full_pool() {
    const MESSAGES: usize = 20;
    let (server, _peer) = server_and_peer().await;
    for _ in 0..MESSAGES {
        server.node.publish(Instance::Events, &draft("t", &large())).unwrap();
    }
    let mut page = Http::web_socket(server.http, &owner(), "/v1/socket").await;
    let mut held = None;
    for frame in [
        r#""op":"subscribe","patterns":["events/t"],"from":"earliest","credit":10"#,
        r#""op":"credit","n":10"#,
    ] {
        page.send_frame(&format!(r#"{{"id":"s",{frame}}}"#)).await;
        for _ in 0..MESSAGES / 2 {
            while !page.frame().await.starts_with(r#"{"op":"deliver""#) {}
        }
        held.get_or_insert_with(|| fill(&server));
    }
}
