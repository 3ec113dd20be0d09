//! Work groups over HTTP and WebSocket.

use bellwether::Instance;
use bellwether_access::{Access, Limits, LimitsOverride, Policy};
use bellwether_tests::deadline::until;
use bellwether_tests::json::AssertHas;
use bellwether_tests::{Answer, Client};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

use crate::server::TestServer;
use crate::socket_client::Socket;

async fn set_group(client: &mut Client, name: &str, settings: Value) {
    let set = client.call(&format!("PUT /v1/groups/{name} {settings}")).await;
    assert_eq!(set.status, 201, "{set:?}");
}

async fn take(client: &mut Client, query: &str) -> Vec<Value> {
    let taken = client.call(&format!("POST /v1/work/mail/take?{query}")).await.json();
    taken.as_array().unwrap().clone()
}

async fn answer(client: &mut Client, answer: Value) -> Answer {
    client.call(&format!("POST /v1/work/mail/answer {answer}")).await
}

async fn done(client: &mut Client, job: &Value) {
    let done = answer(client, json!({"op": "done", "job": job["job"]})).await;
    assert_eq!(done.status, 200, "{done:?}");
}

#[tokio::test]
async fn a_pattern_that_matches_nothing_is_answered_with_the_right_form() {
    let (_server, mut client) = TestServer::with_client().await;
    let settings = json!({"instance": "events", "patterns": ["orders.*"]});
    let set = client.call(&format!("PUT /v1/groups/mail {settings}")).await.json();
    assert!(set["warning"].as_str().unwrap().ends_with("write `orders:*`"), "{set}");
    let shown = client.get("/v1/groups/mail").await.json();
    assert_eq!(shown.get("warning"), None);
}

#[tokio::test]
async fn jobs_are_taken_and_answered_by_single_requests() {
    let (server, mut client) = TestServer::with_client().await;
    let unknown = client.call("POST /v1/work/mail/take").await;
    unknown.expect_error("404 unknown_group", "name the topics");
    let settings = json!({"instance": "events", "patterns": ["orders:*"], "ack_wait_ms": "1m", "max_deliveries": 3});
    set_group(&mut client, "mail", settings).await;
    assert!(take(&mut client, "wait=0").await.is_empty());

    let id = server.publish(Instance::Events, "orders:1", "one").to_string();
    server.publish(Instance::Events, "other", "does not match");
    let [first] = &take(&mut client, "max=10&wait=5").await[..] else {
        panic!("one job");
    };
    first.assert_has(json!({"job": format!("{id}#1"), "delivery": 1}));
    first["message"].assert_has(json!({"id": id, "payload": "one"}));
    let working = answer(&mut client, json!({"op": "working", "job": first["job"]})).await;
    assert_eq!(working.json(), json!({"job": first["job"]}));
    let retried = answer(&mut client, json!({"op": "retry", "job": first["job"]})).await;
    assert_eq!(retried.status, 200);
    let again = &take(&mut client, "wait=5s").await[0];
    assert_eq!(again["delivery"], 2);
    let late = answer(&mut client, json!({"op": "done", "job": first["job"]})).await;
    late.expect_error("409 not_waiting", "handed out again");
    done(&mut client, again).await;

    // A list is answered as a whole, and each of its answers counts.
    for text in ["a", "b", "c"] {
        server.publish(Instance::Events, "orders:2", text);
    }
    let jobs = take(&mut client, "max=3&wait=5").await;
    assert_eq!(jobs.len(), 3);
    let answers = json!([
        {"op": "done", "job": jobs[0]["job"]},
        {"op": "give_up", "job": jobs[1]["job"], "reason": "no such customer"},
        {"op": "done", "job": again["job"]},
        {"op": "ack", "job": jobs[2]["job"]},
        {"op": "done", "job": jobs[2]["job"]},
    ]);
    let answered = answer(&mut client, answers).await.json();
    answered.assert_has(json!({"answered": 3, "failed": 2}));
    let reasons = ["bad_field", "not_waiting"].map(|reason| {
        let failures = answered["failures"].as_array().unwrap();
        failures.iter().filter(|failure| failure["reason"] == reason).count()
    });
    assert_eq!(reasons, [1, 1], "{answered}");

    let refused = r#"
        POST /v1/work/mail/answer {                                    | 400 bad_json    | JSON
        POST /v1/work/mail/answer {"op":"done"}                        | 400 bad_field   | missing field `job`
        POST /v1/work/mail/answer {"op":"done","job":"events/a/1/1"}   | 400 bad_field   | number of the delivery
        POST /v1/work/mail/answer {"op":"done","job":"alerts/a/1/1#1"} | 409 not_waiting | does not wait
        POST /v1/work/mail/take?max=0                                  | 400 bad_query   | 1 to 1000
        POST /v1/work/mail/take?wait=31                                | 400 bad_query   | up to 30
        POST /v1/work/mail/take?capacity=2                             | 400 bad_query   | max, wait and pattern
    "#;
    client.expect_errors(refused).await;
}

#[tokio::test]
async fn groups_are_resources_and_their_dead_letters_can_be_sent_again() {
    let (server, mut client) = TestServer::with_client().await;
    let id = server.publish(Instance::Events, "orders:1", "one").to_string();
    let settings = json!({"instance": "events", "patterns": ["orders:*"], "begin": "earliest"});
    set_group(&mut client, "mail", settings).await;
    until("the message is pending", || {
        server.node.group_figures().values().any(|group| group.pending == 1)
    })
    .await;

    let mut group = client.get("/v1/groups/mail").await.json();
    group.assert_has(json!({"group": "mail", "pending": 1, "missing": []}));
    let mut list = client.get("/v1/groups").await.json();
    // It rises with the time.
    list[0]["retention_used"] = group["retention_used"].clone();
    assert_eq!(list, json!([group]));
    // The answer can be changed and sent back.
    group["max_deliveries"] = 9.into();
    let changed = client.send("PUT", "/v1/groups/mail", &[], group.to_string()).await;
    assert_eq!(
        (changed.status.as_u16(), &changed.json()["max_deliveries"]),
        (200, &9.into())
    );
    group["instance"] = "alerts".into();
    let other = client.send("PUT", "/v1/groups/mail", &[], group.to_string()).await;
    other.expect_error("409 other_group", "works on `events`");
    let wrong = client.get("/v1/groups/a.b").await;
    wrong.expect_error("400 bad_field", "contains '.'");

    let job = &take(&mut client, "wait=5").await[0];
    let give_up = json!({"op": "give_up", "job": job["job"], "reason": "no such customer"});
    let given_up = answer(&mut client, give_up).await;
    assert_eq!(given_up.status, 200);
    until("the dead letter is published", || {
        server.node.group_figures().values().any(|group| group.dead == 1)
    })
    .await;
    let letters = client.get("/v1/groups/mail/dead?last=5").await.json();
    let headers = &letters[0]["headers"];
    assert_eq!(headers["dead-letter-id"], id, "{letters}");
    headers.assert_has(json!({"dead-letter-topic": "orders:1", "dead-letter-reason": "no such customer"}));
    assert_eq!(letters[0]["sent_again"], false);

    let again = format!(r#"POST /v1/groups/mail/again {{"id":{}}}"#, letters[0]["id"]);
    assert_eq!(client.call(&again).await.status, 200);
    let job = &take(&mut client, "wait=5").await[0];
    // Programs that look at the topic need not know that it was a dead letter.
    job["message"].assert_has(json!({"topic": "orders:1", "payload": "one"}));
    let is_marked = async |client: &mut Client| {
        let listed = client.get("/v1/groups/mail/dead").await.json();
        listed[0]["sent_again"] == true
    };
    assert!(is_marked(&mut client).await, "while it is a job");
    done(&mut client, job).await;
    assert!(is_marked(&mut client).await, "once it is done");
    let unknown = format!(r#"POST /v1/groups/mail/again {{"id":"{id}"}}"#);
    let none = client.call(&unknown).await;
    none.expect_error("404 unknown_dead_letter", "no such dead letter");

    let rewound = client.call(r#"POST /v1/groups/mail/rewind {"begin":"earliest"}"#).await;
    assert_eq!(rewound.status, 200, "{rewound:?}");
    assert_eq!(take(&mut client, "wait=5").await[0]["message"]["id"], id);
    assert!(is_marked(&mut client).await, "after a rewind");

    let metrics = client.get("/metrics").await.body;
    let sample = "bellwether_group_dead_letters_total{group=\"mail\"} 1\n";
    assert!(metrics.contains(sample), "{metrics}");
    let deleted = client.call("DELETE /v1/groups/mail").await.json();
    assert_eq!(deleted, json!({"group": "mail", "removed": true}));
    let deleted = client.get("/v1/groups/mail").await;
    deleted.expect_error("404 unknown_group", "`mail`");
}

#[tokio::test]
async fn a_stream_holds_its_capacity_and_hands_back_what_is_not_answered() {
    let server = TestServer::start().await;
    let path = "/v1/work/mail?capacity=2&pattern=events/orders:*";
    let mut jobs = server.client().await.open_path(path).await;
    assert_eq!(
        jobs.next_json().await["started"],
        json!({"group": "mail", "capacity": 2, "ack_wait_ms": 30_000})
    );
    let [_, _, id] = ["a", "b", "c"].map(|text| server.publish(Instance::Events, "orders:1", text));
    let [a, b] = [jobs.next_json().await, jobs.next_json().await];
    assert_eq!([&a, &b].map(|job| &job["message"]["payload"]), ["a", "b"]);
    let mut client = server.client().await;
    done(&mut client, &a).await;
    let line = jobs.next().await.unwrap();
    let c: Value = serde_json::from_str(&line).unwrap();
    assert_eq!(c["message"]["payload"], "c");
    // The client package recognises a job by its first key, and finds its message by `,"message":`.
    let pending = &c["pending"];
    let begin = format!(r#"{{"job":"{id}#1","delivery":1,"pending":{pending},"message":{{"id":"{id}","#);
    assert!(line.starts_with(&begin), "{line}");

    // The other two go to the next worker when the stream ends. It names the same topics, which is no change.
    drop(jobs);
    let mut events = server.client().await.open_path(&format!("{path}&format=sse")).await;
    assert_eq!(events.next_event().await.unwrap().name, "started");
    for text in ["b", "c"] {
        let event = events.next_event().await.unwrap();
        assert_eq!((event.name.as_str(), &event.data["delivery"]), ("job", &json!(2)));
        assert_eq!(event.data["message"]["payload"], text);
    }
    let other = client.get("/v1/work/mail?pattern=events/bills").await;
    other.expect_error("409 other_group", "works on events/orders:*");
    assert!(server.node.delete_group(&"mail".parse().unwrap()));
    let ended = events.next_event().await.unwrap();
    assert_eq!(
        (ended.name.as_str(), &ended.data["reason"]),
        ("error", &json!("unknown_group"))
    );
    assert!(events.next_event().await.is_none());
}

#[tokio::test]
async fn a_socket_works_on_groups_beside_its_subscriptions() {
    let server = TestServer::start().await;
    let mut socket = Socket::connect(server.addr).await;
    let work = json!({"op": "work", "id": "w", "group": "mail", "patterns": ["events/orders:*"]});
    assert_eq!(
        socket.ask(&work).await,
        json!({"op": "started", "id": "w", "group": "mail", "ack_wait_ms": 30_000})
    );
    let unknown = socket.ask(&json!({"op": "work", "id": "x", "group": "none"})).await;
    unknown.assert_has(json!({"id": "x", "reason": "unknown_group"}));

    for text in ["a", "b", "c"] {
        server.publish(Instance::Events, "orders:1", text);
    }
    let a = socket.next().await;
    a.assert_has(json!({"op": "job", "id": "w"}));
    assert_eq!(a["message"]["payload"], "a");
    let done = json!({"op": "done", "id": "w", "job": a["job"], "ref": "7"});
    let mut frames = [socket.ask(&done).await, socket.next().await];
    frames.sort_by_key(|frame| frame["op"].to_string());
    let [answered, b] = &frames;
    assert_eq!(
        *answered,
        json!({"op": "answered", "id": "w", "ref": "7", "job": a["job"]})
    );
    let refused = socket.ask(&done).await;
    refused.assert_has(json!({"reason": "not_waiting", "job": a["job"]}));
    // With a higher capacity, the next job comes before the first is answered.
    let capacity = json!({"op": "capacity", "id": "w", "n": 2});
    assert_eq!(socket.ask(&capacity).await["message"]["payload"], "c");
    // An answer counts although the worker ends right after it. The other job is handed back.
    socket
        .send_frame(&json!({"op": "done", "id": "w", "job": b["job"]}))
        .await;
    let ended = socket.ask(&json!({"op": "unsubscribe", "id": "w"})).await;
    assert_eq!(ended, json!({"op": "unsubscribed", "id": "w"}));
    let mut client = server.client().await;
    let left = take(&mut client, "max=2&wait=5").await;
    assert_eq!((left.len(), &left[0]["message"]["payload"]), (1, &"c".into()));
}

/// The client does not read, so it does not answer the close frame of the node either.
#[tokio::test]
async fn a_socket_that_the_node_closes_hands_back_its_jobs_at_once() {
    let server = TestServer::start().await;
    let mut socket = Socket::connect(server.addr).await;
    let work = json!({"op": "work", "id": "w", "group": "mail", "patterns": ["events/orders:*"]});
    assert_eq!(socket.ask(&work).await["op"], "started");
    server.publish(Instance::Events, "orders:1", "a");
    assert_eq!(socket.next().await["op"], "job");
    socket.stream.send(Message::binary("not supported")).await;
    let left = take(&mut server.client().await, "wait=1").await;
    assert_eq!(left.len(), 1);
}

#[tokio::test]
async fn a_header_shows_that_dead_letters_are_missing_in_a_list() {
    let small = LimitsOverride {
        queued_bytes: Some(1),
        ..LimitsOverride::default()
    };
    let policy = Policy::open().with_limits(small.over(&Limits::default()));
    let server = TestServer::with_access(Access::new(policy, None)).await;
    let settings = json!({"instance": "events", "patterns": ["orders:*"]});
    set_group(&mut server.client().await, "mail", settings).await;
    for is_incomplete in [false, true] {
        let mut client = server.client().await;
        let response = client.begin("GET", "/v1/groups/mail/dead", &[], "").await;
        assert_eq!(response.headers().contains_key("bellwether-incomplete"), is_incomplete);
        server.publish(Instance::Events, "dead_letters:mail", "more than fits");
    }
}
