use bellwether::Instance;
use bellwether_tests::deadline::{soon, until};
use bellwether_tests::json::{AssertHas, with};
use bellwether_tests::table::rows;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio_tungstenite::tungstenite::{Error, Message};

use crate::server::TestServer;
use crate::socket_client::Socket;

async fn expect_payloads(socket: &mut Socket, id: &str, payloads: impl IntoIterator<Item = usize>) -> Value {
    let mut last = Value::Null;
    for payload in payloads {
        last = socket.next().await;
        last.assert_has(json!({"op": "deliver", "id": id}));
        assert_eq!(last["message"]["payload"], payload.to_string(), "{last}");
    }
    last
}

#[tokio::test]
async fn one_socket_publishes_and_receives() {
    let server = TestServer::start().await;
    let mut socket = Socket::connect(server.addr).await;
    assert_eq!(socket.protocol.as_deref(), Some("bellwether.v1"));
    assert_eq!(
        socket.hello,
        json!({"op": "hello", "node": "a", "epoch": server.node.epoch(), "max_frame_bytes": socket.hello["max_frame_bytes"],
               "max_subscriptions": 1024, "takes_first": true, "takes_lists": true})
    );
    socket
        .subscribe(&json!({"op": "subscribe", "id": "s", "patterns": ["events/orders:*", "alerts/*"]}))
        .await;
    let frame = json!({
        "op": "publish", "ref": "7", "instance": "events", "topic": "orders:new", "event": "order", "payload": {"n": 1.50},
        "correlation_id": "c", "headers": {"Trace": "17"}, "reply_to": "events/answers:1",
    });
    socket.send_frame(&frame).await;
    let id = format!("events/a/{}/1", server.node.epoch());
    // The answer and the delivery may arrive in either order.
    let mut frames = [socket.next().await, socket.next().await];
    frames.sort_by_key(|frame| frame["op"].to_string());
    let [delivered, published] = frames;
    assert_eq!(published, json!({"op": "published", "ref": "7", "id": id}));
    let message = &delivered["message"];
    delivered.assert_has(json!({"op": "deliver", "id": "s"}));
    assert!(delivered["cursor"].is_string(), "{delivered}");
    assert_eq!(message["id"], id);
    assert_eq!(message["event"], "order");
    assert_eq!(message["payload"], json!({"n": 1.5}));
    assert_eq!(message["headers"], json!({"Trace": "17"}));
    assert_eq!(message["reply_to"], "events/answers:1");

    // The fields of a frame, and of the message that is delivered.
    let cases = r#"
        {"text":"a\nb"}                               | {"content_type":"text/plain","payload":"a\nb"}
        {"payload_base64":"AP8="}                     | {"content_type":"application/octet-stream","payload_base64":"AP8="}
        {"payload":null}                              | {"content_type":"application/json","payload":null}
        {"payload":"<a/>","content_type":"text/xml"}  | {"content_type":"text/xml","payload":"<a/>"}
        {"payload":"[1]","content_type":"text/json"}  | {"content_type":"text/json","payload":"[1]"}
    "#;
    for case in rows(cases) {
        let [given, shown] = case.map(|json| serde_json::from_str(json).unwrap());
        let publish = json!({"op": "publish", "instance": "alerts", "topic": "t"});
        socket.send_frame(&with(publish, &given)).await;
        let mut frames = [socket.next().await, socket.next().await];
        frames.sort_by_key(|frame| frame["op"].to_string());
        frames[0]["message"].assert_has(shown);
    }
    for (frame, answer) in [
        (json!({"op": "ping", "ref": "8"}), json!({"op": "pong", "ref": "8"})),
        (
            json!({"op": "unsubscribe", "id": "s"}),
            json!({"op": "unsubscribed", "id": "s"}),
        ),
    ] {
        assert_eq!(socket.ask(&frame).await, answer);
    }
    until("all have ended", || server.node.subscribers(None, None).is_empty()).await;
}

#[tokio::test]
async fn deliveries_are_limited_by_credit() {
    let server = TestServer::start().await;
    let mut socket = Socket::connect(server.addr).await;
    for (id, credit) in [("slow", 2), ("fast", 100)] {
        let frame = json!({"op": "subscribe", "id": id, "patterns": [format!("events/{id}")], "credit": credit});
        socket.subscribe(&frame).await;
    }
    for number in 0..5 {
        server.publish(Instance::Events, "slow", number.to_string());
    }
    expect_payloads(&mut socket, "slow", 0..2).await;
    for number in 0..3 {
        server.publish(Instance::Events, "fast", number.to_string());
    }
    // A subscription without credit does not block others.
    expect_payloads(&mut socket, "fast", 0..3).await;
    socket.send_frame(&json!({"op": "credit", "id": "slow", "n": 2})).await;
    expect_payloads(&mut socket, "slow", 2..4).await;
    assert_eq!(socket.ask(&json!({"op": "ping"})).await, json!({"op": "pong"}));
    socket.send_frame(&json!({"op": "credit", "id": "slow", "n": 1})).await;
    expect_payloads(&mut socket, "slow", 4..5).await;
}

#[tokio::test]
async fn publishes_that_wait_do_not_hold_up_the_credit_of_their_socket() {
    const COUNT: usize = 3_000;
    let server = TestServer::configured(|config| config.instances[Instance::Events.index()].queue_messages = 256).await;
    let mut socket = Socket::connect(server.addr).await;
    let frame = json!({"op": "subscribe", "id": "s", "patterns": ["events/t"], "credit": 10});
    socket.subscribe(&frame).await;
    for number in 0..COUNT {
        let frame = json!({"op": "publish", "instance": "events", "topic": "t", "payload": number, "wait": true});
        socket.send_frame(&frame).await;
    }
    let mut delivered = 0;
    while delivered < COUNT {
        let frame = socket.next().await;
        if frame["op"] != "published" {
            assert_eq!(frame["message"]["payload"], delivered, "{frame}");
            delivered += 1;
            socket.send_frame(&json!({"op": "credit", "id": "s", "n": 1})).await;
        }
    }
}

/// The frames of the node's next messages, until there are this many. Also returns the size of the longest list.
async fn listed_frames(socket: &mut Socket, count: usize) -> (Vec<Value>, usize) {
    let mut frames = Vec::new();
    let mut longest = 0;
    while frames.len() < count {
        match socket.next().await {
            Value::Array(list) => {
                longest = longest.max(json!(list).to_string().len());
                frames.extend(list);
            }
            frame => frames.push(frame),
        }
    }
    (frames, longest)
}

#[tokio::test]
async fn a_list_of_frames_is_carried_out_in_order_and_answered_in_lists() {
    let server =
        TestServer::configured(|config| config.instances[Instance::Events.index()].max_payload_bytes = 100_000).await;
    let mut plain = Socket::subscribed(server.addr, "events/t").await;
    let mut socket = Socket::subscribed(server.addr, "events/t").await;
    // One payload is too large for a list of the node.
    let payloads =
        Vec::from_iter((0..255).map(|number| number.to_string().repeat(if number == 9 { 20_000 } else { 1 })));
    let publish = |text| json!({"op": "publish", "instance": "events", "topic": "t", "text": text});
    let mut list = Vec::from_iter(payloads.iter().map(publish));
    list.insert(100, json!({"op": "unknown", "ref": "r"}));
    socket.send_frame(&json!(list)).await;

    let (frames, longest) = listed_frames(&mut socket, 2 * payloads.len() + 1).await;
    let with_op = |op: &str| Vec::from_iter(frames.iter().filter(|frame| frame["op"] == op));
    let delivered = Vec::from_iter(with_op("deliver").iter().map(|frame| &frame["message"]["payload"]));
    assert_eq!(json!(delivered), json!(payloads));
    with_op("error")[0].assert_has(json!({"ref": "r", "reason": "bad_frame"}));
    assert!((1_000..=16 * 1024).contains(&longest), "{longest}");
    expect_payloads(&mut plain, "s", 0..9).await;
}

#[tokio::test]
async fn no_frame_of_an_invalid_list_is_carried_out() {
    let server = TestServer::start().await;
    let mut socket = Socket::connect(server.addr).await;
    let ping = json!({"op": "ping"});
    let long = json!({"op": "publish", "instance": "events", "topic": "t", "text": "x".repeat(64 * 1024)});
    let lists = [
        json!([]),
        json!([ping, 7]),
        json!([[ping]]),
        json!(vec![&ping; 257]),
        json!([ping, long]),
    ];
    for text in lists.iter().map(Value::to_string).chain([format!("[{ping},")]) {
        socket.stream.send(Message::text(text)).await;
        let refusal = socket.next().await;
        refusal.assert_has(json!({"op": "error", "reason": "bad_frame"}));
        assert!(refusal["error"].as_str().unwrap().contains("1 to 256"), "{refusal}");
    }
}

#[tokio::test]
async fn credit_in_a_list_passes_the_publishes_that_wait_before_it() {
    const COUNT: usize = 1_000;
    let server = TestServer::configured(|config| config.instances[Instance::Events.index()].queue_messages = 256).await;
    let mut socket = Socket::connect(server.addr).await;
    let frame = json!({"op": "subscribe", "id": "s", "patterns": ["events/t"], "credit": 0});
    socket.subscribe(&frame).await;
    let publish =
        |number| json!({"op": "publish", "instance": "events", "topic": "t", "payload": number, "wait": true});
    let mut frames = Vec::from_iter((0..COUNT).map(publish));
    frames.push(json!({"op": "credit", "id": "s", "n": COUNT}));
    for list in frames.chunks(201) {
        socket.send_frame(&json!(list)).await;
    }
    let (frames, _) = listed_frames(&mut socket, 2 * COUNT).await;
    let delivered = frames.iter().filter_map(|frame| frame["message"]["payload"].as_u64());
    assert!(delivered.eq(0..COUNT as u64));
}

#[tokio::test]
async fn without_credit_messages_wait_in_the_buffer_and_its_overflow_is_a_gap() {
    let server = TestServer::configured(|config| config.instances[Instance::Events.index()].queue_messages = 8).await;
    let mut socket = Socket::connect(server.addr).await;
    let frame = json!({"op": "subscribe", "id": "s", "patterns": ["events/*"], "credit": 0});
    socket.subscribe(&frame).await;
    for number in 0..100 {
        server.publish(Instance::Events, "t", number.to_string());
    }
    socket.send_frame(&json!({"op": "credit", "id": "s", "n": 1000})).await;
    let gap = socket.next().await;
    assert_eq!(gap["op"], "gap", "{gap}");
    assert_eq!(gap["gap"]["cause"], "slow_subscriber");
    let lost = usize::try_from(gap["gap"]["count"].as_u64().unwrap()).unwrap();
    assert!(lost >= 92, "{gap}");
    expect_payloads(&mut socket, "s", lost..100).await;
}

#[tokio::test]
async fn a_cursor_of_another_socket_can_be_resumed() {
    let server = TestServer::start().await;
    let mut socket = Socket::subscribed(server.addr, "events/*").await;
    for number in 0..4 {
        server.publish(Instance::Events, "t", number.to_string());
    }
    let second = expect_payloads(&mut socket, "s", 0..2).await;
    drop(socket);
    server.publish(Instance::Events, "t", "4");
    let from = format!("id:{}", second["cursor"].as_str().unwrap());
    let mut socket = Socket::connect(server.addr).await;
    let frame = json!({"op": "subscribe", "id": "again", "patterns": ["events/*"], "from": from});
    socket.subscribe(&frame).await;
    expect_payloads(&mut socket, "again", 2..5).await;
    assert_eq!(socket.next().await["op"], "live");
}

/// One member of a queue group receives each message, whatever listener it uses. No member starts with earlier
/// messages.
#[tokio::test]
async fn a_queue_group_shares_its_messages_among_sockets_and_streams() {
    let server = TestServer::start().await;
    let pattern = "events/$queue:workers:jobs:*";
    let mut socket = Socket::subscribed(server.addr, pattern).await;
    let (mut events, last_id) = server.client().await.events(&format!("pattern={pattern}"), None).await;
    for number in 0..20 {
        server.publish(Instance::Events, "jobs:a", number.to_string());
    }
    server.publish(Instance::Events, "jobs:end", "end");
    let mut got = std::collections::BTreeSet::new();
    while got.len() < 21 {
        tokio::select! {
            frame = socket.next() => assert!(got.insert(frame["message"]["id"].to_string())),
            event = events.next_event() => assert!(got.insert(event.unwrap().data["id"].to_string())),
        }
    }
    // A browser that reconnects continues live.
    let last_id = last_id.expect("an id");
    let query = format!("pattern={pattern}");
    server.client().await.events(&query, Some(&last_id)).await;
    for (patterns, from, reason) in [
        (json!([pattern, "events/b"]), Value::Null, "bad_pattern"),
        (json!([pattern]), json!("earliest"), "bad_query"),
    ] {
        let frame = json!({"op": "subscribe", "id": "t", "patterns": patterns, "from": from});
        let answer = socket.ask(&frame).await;
        answer.assert_has(json!({"op": "error", "id": "t", "reason": reason}));
    }
}

#[tokio::test]
async fn errors_do_not_close_the_socket() {
    let server = TestServer::start().await;
    let mut socket = Socket::open(server.addr, &[]).await.unwrap();
    assert_eq!(socket.protocol, None);
    // The fields of the error besides its message.
    let cases = r#"
        {"op":"shout"}                                                         | {"reason":"bad_frame"}
        {"op":"subscribe","id":"s","patterns":["nowhere/*"]}                   | {"reason":"bad_instance","id":"s"}
        {"op":"credit","id":"s","n":1}                                         | {"reason":"unknown_id","id":"s"}
        {"op":"publish","ref":"r","instance":"events","topic":"$bw:a"}         | {"reason":"reserved_topic","ref":"r"}
        {"op":"publish","ref":"r","instance":"events","topic":"t","confirm":3} | {"reason":"too_few_peers","ref":"r"}
        {                                                                      | {"reason":"bad_json"}
    "#;
    for [frame, shown] in rows(cases) {
        socket.stream.send(Message::text(frame)).await;
        let mut answer = socket.next().await;
        assert!(answer.as_object_mut().unwrap().remove("error").is_some(), "{answer}");
        let shown = serde_json::from_str(shown).unwrap();
        assert_eq!(answer, with(json!({"op": "error"}), &shown), "{frame}");
    }
    let large = json!({"op": "publish", "ref": "r", "instance": "events", "topic": "t", "text": "x".repeat(1001)});
    socket
        .ask(&large)
        .await
        .assert_has(json!({"op": "error", "ref": "r", "reason": "too_large"}));
    assert_eq!(socket.ask(&json!({"op": "ping"})).await["op"], "pong");
}

#[tokio::test]
async fn messages_of_one_socket_are_published_in_order() {
    let server = TestServer::start().await;
    let mut receiver = Socket::subscribed(server.addr, "events/t").await;
    let mut socket = Socket::connect(server.addr).await;
    for number in 0..500 {
        let confirm = ["none", "local", "all"][number % 3];
        socket
            .send_frame(
                &json!({"op": "publish", "ref": number.to_string(), "instance": "events", "topic": "t",
                         "text": number.to_string(), "confirm": confirm, "wait": number % 2 == 0}),
            )
            .await;
    }
    expect_payloads(&mut receiver, "s", 0..500).await;
    for _ in 0..500 {
        assert_eq!(socket.next().await["op"], "published");
    }
}

/// The answers are more than the kernel has buffers for.
#[tokio::test]
async fn a_client_may_send_all_its_messages_before_it_reads() {
    const MESSAGES: usize = 20_000;
    let server = TestServer::start().await;
    let mut socket = Socket::connect(server.addr).await;
    let frame = json!({"op": "publish", "instance": "events", "topic": "t"});
    for _ in 0..MESSAGES {
        socket.send_frame(&frame).await;
    }
    for _ in 0..MESSAGES {
        assert_eq!(socket.next().await["op"], "published");
    }
}

#[tokio::test]
async fn the_close_code_gives_the_reason() {
    let server = TestServer::start().await;
    let mut binary = Socket::connect(server.addr).await;
    binary.stream.send(Message::binary(vec![1, 2])).await;
    assert_eq!(u16::from(binary.closed().await.code), 1003);

    let mut large = Socket::connect(server.addr).await;
    let limit = usize::try_from(large.hello["max_frame_bytes"].as_u64().unwrap()).unwrap();
    large.stream.send(Message::text(" ".repeat(6 * limit))).await;
    let closed = large.closed().await;
    assert_eq!(u16::from(closed.code), 1009);
    assert!(closed.reason.contains(&limit.to_string()), "{}", closed.reason);
    let mut fits = Socket::connect(server.addr).await;
    fits.stream.send(Message::text(" ".repeat(limit))).await;
    assert_eq!(fits.next().await["reason"], "bad_frame");

    let mut unmasked = Socket::connect(server.addr).await;
    let tcp = unmasked.stream.0.get_mut();
    tcp.write_all(&[0x81, 1, b'x']).await.unwrap();
    assert_eq!(u16::from(unmasked.closed().await.code), 1002);

    let mut normal = Socket::connect(server.addr).await;
    normal.stream.send(Message::Close(None)).await;
    assert_eq!(normal.stream.receive().await, Message::Close(None));

    let mut stopped = Socket::subscribed(server.addr, "events/*").await;
    server.node.shutdown().await;
    let ended = stopped.next().await;
    ended.assert_has(json!({"op": "ended", "reason": "stopping"}));
    server.stop.cancel();
    assert_eq!(u16::from(stopped.closed().await.code), 1001);
    soon("the gateway stops", server.serving).await.unwrap().unwrap();
}

/// Goal: a client that reads loses nothing by a stop. Method: the gateway stops while all messages are still in the
/// buffer of the subscription.
#[tokio::test]
async fn a_stopped_gateway_delivers_what_is_left_and_then_closes_the_socket() {
    let server = TestServer::start().await;
    let mut socket = Socket::subscribed(server.addr, "events/*").await;
    for number in 0..500 {
        server.publish(Instance::Events, "t", number.to_string());
    }
    server.stop.cancel();
    expect_payloads(&mut socket, "s", 0..500).await;
    assert_eq!(u16::from(socket.closed().await.code), 1001);
}

/// The clock is paused and advances only to the next timer, so the deadline expires at once.
#[tokio::test]
async fn a_client_that_stops_reading_costs_only_itself() {
    let server = TestServer::start().await;
    let _stuck = Socket::subscribed(server.addr, "events/*").await;
    let mut well = Socket::subscribed(server.addr, "events/*").await;
    let text = "x".repeat(900);
    // More than the kernel's buffers hold for both clients.
    for _ in 0..20_000 {
        server.publish(Instance::Events, "t", text.as_str());
        assert_eq!(well.next().await["message"]["payload"], text);
    }
    // The stuck one answers no ping. The third comes after the time at which it is disconnected.
    tokio::time::pause();
    for _ in 0..3 {
        assert!(matches!(well.stream.receive_without_timeout().await, Message::Ping(_)));
    }
    until("the stuck one is closed", || {
        server.node.subscribers(None, None).len() == 1
    })
    .await;
    server.publish(Instance::Events, "t", "after");
    assert_eq!(well.next().await["message"]["payload"], "after");
}

/// This client library answers a ping only while the client reads.
#[tokio::test]
async fn a_silent_client_is_pinged_and_then_disconnected() {
    let server = TestServer::start().await;
    let mut well = Socket::subscribed(server.addr, "events/*").await;
    let mut dead = Socket::subscribed(server.addr, "events/*").await;
    tokio::time::pause();
    // The third ping comes after the time at which a client without answers is disconnected.
    for _ in 0..3 {
        assert!(matches!(well.stream.receive_without_timeout().await, Message::Ping(_)));
    }
    until("the dead one is closed", || {
        server.node.subscribers(None, None).len() == 1
    })
    .await;
    tokio::time::resume();
    assert_eq!(well.ask(&json!({"op": "ping"})).await["op"], "pong");
    assert_eq!(u16::from(dead.closed().await.code), 1013);
}

#[tokio::test]
async fn plain_requests_and_foreign_origins_are_refused() {
    let server = TestServer::start().await;
    let answer = server.client().await.get("/v1/socket").await;
    answer.expect_error("426 bad_upgrade", "this path accepts only WebSockets");
    let headers = [("origin", "http://evil.example")];
    let Err(Error::Http(response)) = Socket::open(server.addr, &headers).await else {
        panic!("it was not refused");
    };
    assert_eq!(response.status(), 403);
}

#[tokio::test]
async fn a_subscription_without_echo_gets_only_the_messages_of_others() {
    let server = TestServer::start().await;
    let (mut socket, mut other) = (Socket::connect(server.addr).await, Socket::connect(server.addr).await);
    let subscribe = |id, pattern| json!({"op": "subscribe", "id": id, "patterns": [pattern], "echo": false});
    socket.subscribe(&subscribe("s", "events/t")).await;
    other.subscribe(&subscribe("s", "events/t")).await;
    let publish =
        |text, confirm| json!({"op": "publish", "instance": "events", "topic": "t", "text": text, "confirm": confirm});
    for (text, confirm) in [("1", "local"), ("2", "all")] {
        assert_eq!(socket.ask(&publish(text, confirm)).await["op"], "published");
    }
    expect_payloads(&mut other, "s", 1..=2).await;
    assert_eq!(other.ask(&publish("3", "local")).await["op"], "published");
    expect_payloads(&mut socket, "s", [3]).await;
    let refused = socket.ask(&subscribe("q", "events/$queue:q:t")).await;
    refused.assert_has(json!({"op": "error", "id": "q", "reason": "bad_field"}));
}
