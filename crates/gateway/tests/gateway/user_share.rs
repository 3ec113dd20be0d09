//! What the users of an application get of the limits that all clients of a node share.

use std::time::Duration;

use bellwether::{Config, Instance, Node, Timestamp};
use bellwether_access::{Access, Credentials, Policy, Session};
use bellwether_tests::Lab;
use bellwether_tests::deadline::{patiently, soon, under_load, until};
use bellwether_tests::embedded::{address, draft, wait_until_linked};
use bellwether_tests::json::AssertHas;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::access::{grant, keys, token};
use crate::phoenix::client::{Client as Channels, PATH};
use crate::phoenix::long_poll::PollingClient;
use crate::server::TestServer;
use crate::socket_client::Socket;

/// Two nodes of one mesh, which serve only the holders of tokens.
struct Site {
    a: TestServer,
    b: TestServer,
    access: Access,
}

impl Site {
    async fn start(zone: Option<&str>) -> Self {
        let (lab, access) = (Lab::default(), Access::new(Policy::closed(), Some(keys())));
        let start = async |name, seeds, access| {
            let configure = |config: &mut Config| {
                (config.secrets, config.seeds, config.zone) = (lab.secrets(), seeds, zone.map(str::to_owned));
                config.instances[Instance::Events.index()].max_payload_bytes = 1 << 20;
                config.client_memory_bytes = Some(200 << 20);
            };
            TestServer::launch(lab.clone(), name, access, configure, |gateway| gateway).await
        };
        let a = start("a", Vec::new(), access.clone()).await;
        let b = start("b", vec![address(&a.node)], Access::new(Policy::closed(), Some(keys()))).await;
        wait_until_linked([&a.node, &b.node]).await;
        Self { a, b, access }
    }

    async fn token_of(&self, user: &str, allowed: &[&str]) -> String {
        let request = json!({"name": user, "allow_publish": allowed, "allow_subscribe": allowed});
        let mut backend = self.a.client_with(&grant(&["events:$tokens", "events:*"], &[])).await;
        let made = backend.post("/v1/tokens", "", request.to_string()).await.json();
        made["token"].as_str().unwrap().to_owned()
    }

    /// A further session at the first node, which shares the account of the token's user.
    fn session(&self, token: &str) -> Session {
        let caller = self.access.authenticate(Credentials::Token(token), Timestamp::now());
        caller.unwrap().open_session().unwrap()
    }

    /// Subscribes at the first node in every protocol that serves users.
    async fn subscribe_in_all_ways(&self, token: &str, pattern: &str) -> impl Sized + use<> {
        let (server, topic) = (&self.a, format!("events:{pattern}"));
        let pattern = format!("events/{pattern}");
        let stream = server.client().await.with_token(token).subscribe(&[&pattern]).await;
        let mut socket = Socket::connect_as(server.addr, token).await;
        assert!(subscribe(&mut socket, json!({"id": "s", "patterns": [pattern]})).await);
        let (mut channels, _) = Channels::open(server.addr, &format!("{PATH}&token={token}"), &[])
            .await
            .unwrap();
        channels.join(&topic, json!({})).await;
        let mut polling = PollingClient::over(server.client().await.with_token(token)).await;
        polling.join(&topic).await;
        (stream, socket, channels, polling)
    }
}

/// Skips frames up to the first that has `value` in this field.
async fn next_with(socket: &mut Socket, field: &str, value: &Value) -> Value {
    loop {
        let frame = socket.next().await;
        if frame[field] == *value {
            return frame;
        }
    }
}

/// Returns false if a limit refuses the subscription.
async fn subscribe(socket: &mut Socket, mut frame: Value) -> bool {
    frame["op"] = json!("subscribe");
    socket.send_frame(&frame).await;
    let answer = next_with(socket, "id", &frame["id"]).await;
    assert!(
        answer["op"] == "subscribed" || answer["reason"] == "limit_exceeded",
        "{answer}"
    );
    answer["op"] == "subscribed"
}

/// Subscribes to new patterns until not even one is accepted. Returns their number.
async fn take_patterns(socket: &mut Socket, user: &str) -> usize {
    let (mut taken, mut size) = (0, 256);
    while size > 0 {
        let patterns = Vec::from_iter((taken..taken + size).map(|number| format!("events/{user}:{number}")));
        match subscribe(socket, json!({"id": format!("p{taken}"), "patterns": patterns})).await {
            true => taken += size,
            false => size /= 4,
        }
    }
    taken
}

async fn publish(socket: &mut Socket, topic: &str, mut frame: Value) -> Value {
    (frame["op"], frame["ref"]) = (json!("publish"), json!("p"));
    (frame["instance"], frame["topic"]) = (json!("events"), json!(topic));
    socket.send_frame(&frame).await;
    next_with(socket, "ref", &frame["ref"]).await
}

fn wanted_patterns(node: &Node) -> Vec<String> {
    let all = node.subscribers(Some(Instance::Events), None).into_iter();
    let patterns = all
        .filter(|subscriber| !subscriber.own)
        .flat_map(|subscriber| subscriber.patterns);
    patterns.map(|pattern| pattern.to_string()).collect()
}

#[tokio::test]
async fn in_every_protocol_peers_hear_only_of_the_topics_that_a_user_may_read() {
    let site = Site::start(None).await;
    let token = site.token_of("ann", &["events:board:main"]).await;
    let _clients = site.subscribe_in_all_ways(&token, "*").await;
    assert_eq!(wanted_patterns(&site.a.node), ["board:main"; 4]);
    until("the peer has a pattern", || !wanted_patterns(&site.b.node).is_empty()).await;
    assert_eq!(wanted_patterns(&site.b.node), ["board:main"]);
    let mut backend = site.b.client_with(&grant(&["events:*"], &[])).await;
    let answer = backend
        .post("/v1/publish/events/orders:new?reply_to=events/r", "", "x")
        .await;
    assert_eq!(answer.json()["reason"], "no_responders");
}

#[tokio::test]
async fn in_every_protocol_a_user_beyond_its_burst_of_subscribing_is_delayed_and_not_refused() {
    let site = Site::start(None).await;
    let token = site.token_of("ann", &["events:t"]).await;
    let (session, began) = (site.session(&token), site.a.node.uptime());
    let take_all = |now| {
        (0..)
            .take_while(|_| session.user().unwrap().take_subscribing(now).is_ok())
            .count()
    };
    assert_eq!(take_all(began), 512);
    let _clients = site.subscribe_in_all_ways(&token, "t").await;
    let list = site
        .a
        .client()
        .await
        .with_token(&token)
        .get("/v1/presence/events/t")
        .await;
    assert_eq!(list.status, 200);
    assert_eq!(take_all(began + Duration::from_secs(25)), 25 * 20 - 5);
}

#[tokio::test]
async fn the_headers_of_a_user_count_towards_its_bytes() {
    let site = Site::start(None).await;
    let token = site.token_of("ann", &["events:t"]).await;
    let (session, mut socket) = (site.session(&token), Socket::connect_as(site.a.addr, &token).await);
    let message = json!({"payload": 1, "headers": {"a": "x".repeat(3_998)}, "correlation_id": "y".repeat(96)});
    let began = site.a.node.uptime();
    publish(&mut socket, "t", message)
        .await
        .assert_has(json!({"op": "published"}));
    // 4 KiB are a sixteenth of the bytes of a second. The bucket refills between the charges for payload and headers.
    let wait = session.time_until(64 << 10, began);
    assert_eq!(wait.as_millis(), 62, "{wait:?}");
}

#[tokio::test]
async fn unfinished_bodies_of_a_user_take_no_memory_from_the_backend() {
    let site = Site::start(None).await;
    let (token, large) = (site.token_of("ann", &["events:t"]).await, "x".repeat(1_000_000));
    let head = "POST /v1/publish/events/t HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: 1000001";
    let mut uploads = JoinSet::new();
    for _ in 0..16 {
        let request = format!("{head}\r\nauthorization: Bearer {token}\r\n\r\n{large}");
        let (mut answer, mut stream) = TcpStream::connect(site.a.addr).await.unwrap().into_split();
        uploads.spawn(async move {
            let mut status = [0; 12];
            let _ = tokio::join!(stream.write_all(request.as_bytes()), answer.read_exact(&mut status));
            status
        });
    }
    let first = soon("a refusal", uploads.join_next()).await.unwrap().unwrap();
    assert_eq!(&first, b"HTTP/1.1 503");
    let mut backend = site.a.client_with(&grant(&["events:*"], &[])).await;
    backend.publish("events", "t", large).await;
}

#[tokio::test]
async fn users_at_several_nodes_of_a_zone_leave_patterns_to_its_relays() {
    let site = Site::start(Some("ams")).await;
    let (mut sockets, mut taken) = (Vec::new(), Vec::new());
    for (server, user) in [(&site.a, "ann"), (&site.b, "bob")] {
        let mut socket = Socket::connect_as(server.addr, &site.token_of(user, &["events:*"]).await).await;
        taken.push(take_patterns(&mut socket, user).await);
        sockets.push(socket);
        until("the peer has the patterns", || {
            wanted_patterns(&site.b.node).len() >= taken[0]
        })
        .await;
    }
    assert!((40_000..=40_960).contains(&taken[0]) && taken[1] == 32, "{taken:?}");
}

/// All users enter rooms with the largest data, start replays that they never read, and take patterns, each until
/// they are refused. Then they all publish as fast as they may.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn beside_300_users_that_take_all_they_get_an_ordinary_user_and_the_backend_are_served() {
    const MESSAGES: usize = 40;
    let site = Site::start(None).await;
    let first = site.b.publish(Instance::Events, "board", "first");
    for _ in 0..MESSAGES {
        site.b
            .node
            .publish(Instance::Events, &draft("board", &"x".repeat(1_000)))
            .unwrap();
    }
    let data = json!({"a": "x".repeat(1_016)});
    let (mut users, mut rooms, mut patterns) = (JoinSet::new(), 0, 0);
    let connect = async |numbers: std::ops::Range<u32>| {
        let mut sockets = Vec::new();
        for user in numbers.map(|number| format!("u{number}")) {
            let token = site.token_of(&user, &["events:*"]).await;
            sockets.push((0, Socket::connect_as(site.a.addr, &token).await, user));
        }
        sockets
    };
    for (_, mut socket, user) in connect(0..298).await {
        let data = data.clone();
        users.spawn(async move {
            let mut rooms = 0;
            for (places, is_lobby) in [(0..16, true), (16..256, false)] {
                for place in places {
                    let room = if is_lobby {
                        "lobby".to_owned()
                    } else {
                        format!("{user}:room{place}")
                    };
                    let frame = json!({"id": place.to_string(), "patterns": [format!("events/{room}"), "events/board"],
                        "enter": data, "presence": !is_lobby, "from": "earliest", "credit": 0});
                    if !subscribe(&mut socket, frame).await {
                        break;
                    }
                    rooms += 1;
                }
            }
            (rooms, socket, user)
        });
    }
    let in_rooms = under_load("the users are refused", users.join_all()).await;
    // Two users enter no rooms, so that they have subscriptions left for many patterns.
    let mut all = connect(298..300).await;
    all.extend(in_rooms);
    for (entered, socket, user) in &mut all {
        // Only now, or the first users would leave no patterns for the rooms of the others.
        (rooms, patterns) = (rooms + *entered, patterns + take_patterns(socket, user).await);
    }
    // Publishers begin only now. They would slow the loop above, and the node would close the last sockets for their silence.
    let mut publishers = JoinSet::new();
    for (_, mut socket, user) in all {
        publishers.spawn(async move {
            loop {
                let message = json!({"payload": "x".repeat(3_200)});
                let answer = publish(&mut socket, &format!("{user}:0"), message).await;
                if answer["op"] != "published" {
                    answer.assert_has(json!({"reason": "limit_exceeded"}));
                    sleep(Duration::from_millis(50)).await;
                }
            }
        });
    }
    assert!(rooms > 14_000 && rooms + patterns > 80_000, "{rooms} {patterns}");
    patiently("the load", async || site.a.published(Instance::Events) > 300 * 20).await;

    let (of_ann, of_backend) = (
        site.token_of("ann", &["events:*"]).await,
        token(grant(&["events:*"], &[])),
    );
    for (name, token, patterns) in [("ann", of_ann, 20), ("web", of_backend, 256)] {
        let mut socket = Socket::connect_as(site.a.addr, &token).await;
        let own = Vec::from_iter((0..patterns).map(|number| format!("events/{name}:{number}")));
        let watching = json!({"id": "own", "patterns": own, "enter": data, "presence": true});
        assert!(subscribe(&mut socket, watching).await, "{name}");
        let list = next_with(&mut socket, "op", &json!("presence")).await;
        assert_eq!(list["presence"]["missing"], json!([]));
        let entering = json!({"id": "lobby", "patterns": ["events/lobby"], "enter": data});
        assert!(subscribe(&mut socket, entering).await, "{name}");
        for id in ["r1", "r2", "r3"] {
            let resuming = json!({"id": id, "patterns": ["events/board"], "from": format!("id:{first}")});
            assert!(subscribe(&mut socket, resuming).await, "{name}");
            let end = next_with(&mut socket, "op", &json!("live")).await;
            end.assert_has(json!({"id": id, "live": {"instance": "events", "replayed": MESSAGES, "incomplete": []}}));
        }
        let answer = publish(&mut socket, "news", json!({"payload": 1})).await;
        answer.assert_has(json!({"op": "published"}));
    }
    assert!(publishers.try_join_next().is_none(), "a user has failed");
}
