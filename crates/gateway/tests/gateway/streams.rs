//! Streams over HTTP: their settings, appending under a condition, reading, following and purging.

use bellwether_access::{Grant, LimitsOverride, Policy, Principal};
use bellwether_tests::deadline::eventually;
use bellwether_tests::json::AssertHas;
use bellwether_tests::{Answer, Client};
use serde_json::{Value, json};

use crate::access::{closed_server, grant, permissions, server};
use crate::server::{MAX_PAYLOAD_BYTES, TestServer};

const CREATE: &str = r#"PUT /v1/streams/orders {"instance":"events","patterns":["orders:*"]}"#;

async fn with_orders() -> (TestServer, Client) {
    let (server, mut client) = TestServer::with_client().await;
    let created = client.call(CREATE).await;
    assert_eq!(created.status, 201, "{created:?}");
    (server, client)
}

/// Appends a body of this type with `expect=any`, and returns the answer.
async fn append(client: &mut Client, topic: &str, content_type: &str, body: &str) -> Answer {
    let path = format!("/v1/append/orders/{topic}?expect=any");
    client.post(&path, content_type, body.to_owned()).await
}

/// The messages that a query selects, as `NUMBER TOPIC EVENT PAYLOAD`.
async fn read(client: &mut Client, query: &str) -> Vec<String> {
    let page = client.get(&format!("/v1/streams/orders/messages?{query}")).await.json();
    let messages = page["messages"].as_array().unwrap();
    messages.iter().map(text_of).collect()
}

fn text_of(read: &Value) -> String {
    let message = &read["message"];
    let text = |field: &str| message[field].as_str().unwrap_or_default().to_owned();
    let payload = &message["payload"];
    format!("{} {} {} {payload}", read["number"], text("topic"), text("event"))
}

#[tokio::test]
async fn default_copies_stay_so_until_a_number_is_chosen() {
    let (_server, mut client) = with_orders().await;
    client.call("PUT /v1/kv/flags {}").await;
    for path in ["/v1/streams/orders", "/v1/kv/flags"] {
        let mut shown = client.get(path).await.json();
        assert_eq!(shown["default_copies"], true, "{path}");
        // `GET` leaves out a 0, and shows any other number.
        shown["copies"] = json!(0);
        let sent_back = client.send("PUT", path, &[], shown.to_string()).await;
        assert_eq!(sent_back.json()["default_copies"], true, "{sent_back:?}");
        shown.as_object_mut().unwrap().remove("default_copies");
        let chosen = client.send("PUT", path, &[], shown.to_string()).await;
        assert_eq!(chosen.json()["default_copies"], false, "{chosen:?}");
    }
}

#[tokio::test]
async fn streams_are_resources_with_settings_and_state() {
    let (_server, mut client) = with_orders().await;
    client.call("POST /v1/append/orders/orders:7?expect=0 x").await;
    let mut stream = client.get("/v1/streams/orders").await.json();
    stream.assert_has(json!({"stream": "orders", "home": "a", "messages": 1, "first": 1, "last": 1}));
    let list = client.get("/v1/streams").await.json();
    assert_eq!(
        (list.as_array().unwrap().len(), &list[0]["stream"]),
        (1, &json!("orders"))
    );
    let metrics = client.get("/metrics").await.body;
    assert!(
        metrics.contains("bellwether_stream_added_total{stream=\"orders\"} 1\n"),
        "{metrics}"
    );
    // The answer can be changed and sent back.
    (stream["max_age_ms"], stream["max_bytes"]) = (json!("365d"), json!("1GiB"));
    let changed = client.send("PUT", "/v1/streams/orders", &[], stream.to_string()).await;
    assert_eq!(changed.status, 200, "{changed:?}");
    changed.json().assert_has(json!({"max_bytes": 1 << 30, "messages": 1}));
    let warned = r#"PUT /v1/streams/bills {"instance":"events","patterns":["bills.*"]}"#;
    let warned = client.call(warned).await.json();
    assert!(
        warned["warning"].as_str().unwrap().ends_with("write `bills:*`"),
        "{warned}"
    );

    let refused = r#"
        PUT /v1/streams/orders {"instance":"alerts","patterns":["orders:*"]}     | 409 stream_conflict | is in `events`
        PUT /v1/streams/other {"instance":"events","patterns":["orders:7"]}      | 409 stream_conflict | the stream `orders`
        PUT /v1/streams/other {"instance":"events","patterns":[]}                | 400 bad_field       | has no pattern
        PUT /v1/streams/other {"instance":"events","patterns":["a"],"replicas":1}| 400 bad_field       | no setting `replicas`
        PUT /v1/streams/other {"instance":"events","patterns":["a"],"copies":1}  | 409 stream_conflict | add nodes first
        PUT /v1/streams/a.b {"instance":"events","patterns":["a"]}               | 400 bad_field       | contains '.'
        GET /v1/streams/other                                                    | 404 unknown_stream  | check its name
        DELETE /v1/streams/other                                                 | 404 unknown_stream  | check its name
        DELETE /v1/streams/other/messages                                        | 404 unknown_stream  | check its name
        POST /v1/streams/other/adopt                                             | 409 stream_conflict | runs with `--nats`
        GET /v1/streams/other/messages                                           | 404 unknown_stream  | check its name
        POST /v1/append/other/t?expect=any x                                     | 404 unknown_stream  | check its name
    "#;
    client.expect_errors(refused).await;
    let deleted = client.call("DELETE /v1/streams/orders").await.json();
    assert_eq!(deleted, json!({"stream": "orders", "removed": true}));
    assert_eq!(client.get("/v1/streams/orders").await.status, 404);
}

#[tokio::test]
async fn an_event_is_appended_only_at_the_expected_version() {
    let (_server, mut client) = with_orders().await;
    let placed = r#"POST /v1/append/orders/orders:7?expect=0&event=order_placed {"total":12}"#;
    assert_eq!(client.call(placed).await.json(), json!({"number": 1, "version": 1}));
    let again = client.call(placed).await;
    assert_eq!(again.status, 409);
    again
        .json()
        .assert_has(json!({"reason": "wrong_version", "version": 1}));
    let other = client.call("POST /v1/append/orders/orders:8?expect=any x").await.json();
    assert_eq!(other, json!({"number": 2, "version": 1}));

    // A repeated request has the answer of the first one.
    let key = [("idempotency-key", "\"paid 7\"")];
    let paid = "/v1/append/orders/orders:7?expect=1&event=order_paid";
    let first = client.send("POST", paid, &key, "x").await.json();
    assert_eq!(first, json!({"number": 3, "version": 2}));
    let again = client.send("POST", paid, &key, "x").await.json();
    assert_eq!(again, json!({"number": 3, "version": 2, "duplicate": true}));

    let own_key = [key[0], ("bellwether-header-idempotency-key", "own")];
    let other = client
        .send("POST", "/v1/append/orders/orders:7?expect=2", &own_key, "x")
        .await
        .json();
    assert_eq!(other, json!({"number": 4, "version": 3}));

    let large = format!(
        "POST /v1/append/orders/orders:7?expect=any {}",
        "x".repeat(MAX_PAYLOAD_BYTES + 1)
    );
    let large = client.call(&large).await;
    large.expect_error("413 too_large", "takes at most 1000");
    let refused = r#"
        POST /v1/append/orders/orders:7 x                                | 400 bad_query      | `expect` is required
        POST /v1/append/orders/orders:7?expect=first x                   | 400 bad_query      | number of events
        POST /v1/append/orders/bills:7?expect=any x                      | 400 bad_topic      | not a topic of the stream
        POST /v1/append/orders/$bw:7?expect=any x                        | 403 reserved_topic | another first level
        POST /v1/append/orders/orders:7?expect=any&first_attempt=1h x    | 409 unknown_outcome | nothing was appended now
    "#;
    client.expect_errors(refused).await;
    let reserved = [("bellwether-header-stream-version", "7")];
    let reserved = client.send("POST", paid, &reserved, "x").await;
    reserved.expect_error("400 bad_field", "set by the stream");
}

#[tokio::test]
async fn several_events_are_appended_together_in_every_format() {
    let (_server, mut client) = with_orders().await;
    let lines = "{\"event\":\"a\",\"payload\":{\"n\":1}}\r\n\n{\"event\":\"b\",\"text\":\"two\"}";
    let list = r#"[{"event":"c","payload":[3]},{"event":"d"}]"#;
    let cloud_events = r#"[{"specversion":"1.0","id":"1","source":"/shop","type":"e","data":5}]"#;
    for (content_type, body, expected) in [
        ("application/x-ndjson", lines, json!({"number": 2, "version": 2})),
        ("application/json", list, json!({"number": 4, "version": 4})),
        (
            "application/x-www-form-urlencoded",
            list,
            json!({"number": 6, "version": 6}),
        ),
        (
            "application/cloudevents-batch+json",
            cloud_events,
            json!({"number": 7, "version": 7}),
        ),
        // Only a list of JSON is taken for several events.
        ("text/plain", list, json!({"number": 8, "version": 8})),
        (
            "application/json",
            r#"{"event":"c"}"#,
            json!({"number": 9, "version": 9}),
        ),
    ] {
        let answer = append(&mut client, "orders:7", content_type, body).await;
        assert_eq!(answer.json(), expected, "{content_type}");
    }
    assert_eq!(
        read(&mut client, "max=7").await,
        [
            r#"1 orders:7 a {"n":1}"#,
            r#"2 orders:7 b "two""#,
            "3 orders:7 c [3]",
            "4 orders:7 d null",
            "5 orders:7 c [3]",
            "6 orders:7 d null",
            "7 orders:7 e 5",
        ]
    );
    let many = format!("[{}0]", "0,".repeat(1_000));
    for (content_type, body, error, words) in [
        ("application/json", "[]", "400 bad_field", "0 messages were given"),
        ("application/json", "[1]", "400 bad_json", "send [{\"payload\":LIST}]"),
        (
            "application/json",
            r#"[{"event":"a"},{"sku":7}]"#,
            "400 bad_field",
            "event 2: the event is not the JSON expected here: unknown field `sku`",
        ),
        ("application/json", &many, "413 too_many_calls", "1001 messages"),
        (
            "application/x-ndjson",
            &"0\n".repeat(1_001),
            "413 too_many_calls",
            "1001 messages",
        ),
    ] {
        let refused = append(&mut client, "orders:7", content_type, body).await;
        refused.expect_error(error, words);
    }
    let with_tag = client
        .post(
            "/v1/append/orders/orders:7?expect=any&event=a",
            "application/json",
            list,
        )
        .await;
    with_tag.expect_error("400 bad_query", "each of several events sets this itself");
    assert!(read(&mut client, "after=9").await.is_empty());
}

#[tokio::test]
async fn a_stream_is_read_in_pages_and_purged() {
    let (_server, mut client) = with_orders().await;
    for topic in ["orders:1", "orders:2", "orders:1", "orders:eu:3"] {
        append(&mut client, topic, "text/plain", "x").await;
    }
    let page = client.get("/v1/streams/orders/messages?after=1&max=1").await.json();
    page.assert_has(json!({"through": 2, "end": false}));
    page["messages"][0].assert_has(json!({"number": 2, "version": 1}));
    let last = client.get("/v1/streams/orders/messages?after=2").await.json();
    last.assert_has(json!({"through": 4, "end": true}));
    let numbers = async |client: &mut Client, query: &str| -> Vec<String> {
        let read = read(client, query).await;
        read.iter()
            .map(|text| text.split(' ').next().unwrap().to_owned())
            .collect()
    };
    assert_eq!(
        numbers(&mut client, "pattern=orders:1&pattern=orders:2").await,
        ["1", "2", "3"]
    );
    assert_eq!(numbers(&mut client, "last_per_topic").await, ["2", "3", "4"]);
    assert_eq!(
        numbers(&mut client, "last_per_topic=false&pattern=orders:%2B").await,
        ["1", "2", "3"]
    );

    let purged = client
        .call("DELETE /v1/streams/orders/messages?pattern=orders:1&through=2")
        .await;
    let backlog = json!([{"kind": "backlog", "name": "events"}]);
    assert_eq!(
        purged.json(),
        json!({"stream": "orders", "purged": 1, "may_remain_in": backlog})
    );
    let damaged = client.call("DELETE /v1/streams/orders/messages?damaged").await;
    assert_eq!(damaged.json(), json!({"stream": "orders", "purged": 0}));
    let mixed = client
        .call("DELETE /v1/streams/orders/messages?damaged&through=2")
        .await;
    mixed.expect_error("400 bad_query", "leave out");
    assert_eq!(numbers(&mut client, "").await, ["2", "3", "4"]);
    for (group, pattern) in [("billing", "orders:2"), ("mail", "letters:*")] {
        let settings = json!({"instance": "events", "patterns": [pattern]});
        client.call(&format!("PUT /v1/groups/{group} {settings}")).await;
    }
    let purged = client.call("DELETE /v1/streams/orders/messages").await;
    let remainders = json!([backlog[0], {"kind": "spool", "name": "billing"}]);
    purged
        .json()
        .assert_has(json!({"purged": 3, "may_remain_in": remainders}));
    assert!(numbers(&mut client, "").await.is_empty());
    let refused = "
        GET /v1/streams/orders/messages?after=last              | 400 bad_query   | the number of a message
        GET /v1/streams/orders/messages?max=0                   | 400 bad_query   | 1 to 1000
        GET /v1/streams/orders/messages?max=1&format=sse        | 400 bad_query   | a single page
        GET /v1/streams/orders/messages?format=xml              | 400 bad_query   | json, ndjson or sse
        GET /v1/streams/orders/messages?pattern=a::b            | 400 bad_pattern | level 2 is empty
        GET /v1/streams/orders/messages?pattern=$queue:w:a      | 400 bad_pattern | queue group
        DELETE /v1/streams/orders/messages?pattern=$queue:w:a   | 400 bad_pattern | queue group
    ";
    client.expect_errors(refused).await;
}

#[tokio::test]
async fn a_reader_follows_a_stream_and_continues_after_a_number() {
    let (server, mut client) = with_orders().await;
    append(&mut client, "orders:1", "text/plain", "one").await;
    let path = "/v1/streams/orders/messages?format=ndjson&pattern=orders:1";
    let mut lines = server.client().await.open_path(path).await;
    assert_eq!(
        lines.next_json().await,
        json!({"following": {"stream": "orders", "after": 0}})
    );
    assert_eq!(text_of(&lines.next_json().await), r#"1 orders:1 message "one""#);
    append(&mut client, "orders:2", "text/plain", "other").await;
    append(&mut client, "orders:1", "text/plain", "two").await;
    assert_eq!(text_of(&lines.next_json().await), r#"3 orders:1 message "two""#);

    let path = "/v1/streams/orders/messages?format=sse&after=1";
    let mut events = server.client().await.open_path(path).await;
    assert_eq!(events.next_event().await.unwrap().name, "following");
    let event = events.next_event().await.unwrap();
    assert_eq!((event.name.as_str(), event.id.as_deref()), ("message", Some("2")));
    let wrong = [("last-event-id", "AQ"), ("accept", "text/event-stream")];
    let wrong = client.send("GET", "/v1/streams/orders/messages", &wrong, "").await;
    wrong.expect_error("400 bad_token", "not the number of a message");

    client.call("DELETE /v1/streams/orders").await;
    assert_eq!(lines.next_json().await["reason"], "unknown_stream");
    assert!(lines.next().await.is_none());
}

#[tokio::test]
async fn a_reader_is_told_what_was_removed_and_when_its_position_is_of_another_stream() {
    let (server, mut client) = with_orders().await;
    for text in ["one", "two", "three"] {
        append(&mut client, "orders:1", "text/plain", text).await;
    }
    client.call("DELETE /v1/streams/orders/messages?through=2").await;
    let path = "/v1/streams/orders/messages";
    let page = client.get(&format!("{path}?after=1")).await.json();
    let removed = json!({"first": 2, "last": 2, "replaced": false});
    assert_eq!(page["removed"], removed);
    let mut lines = server
        .client()
        .await
        .open_path(&format!("{path}?after=1&format=ndjson"))
        .await;
    lines.next_json().await;
    assert_eq!(lines.next_json().await, json!({"removed": removed}));
    lines
        .next_json()
        .await
        .assert_has(json!({"number": 3, "lineage": page["lineage"]}));

    client.call("DELETE /v1/streams/orders").await;
    client.call(CREATE).await;
    append(&mut client, "orders:1", "text/plain", "new").await;
    let beyond = client.get(&format!("{path}?after=3")).await.json();
    assert_eq!(
        beyond,
        json!({"messages": [], "through": 3, "end": true, "beyond_end": {"last": 1}})
    );
    let mut lines = server
        .client()
        .await
        .open_path(&format!("{path}?after=3&format=ndjson"))
        .await;
    lines.next_json().await;
    assert_eq!(lines.next_json().await, json!({"beyond_end": {"last": 1}}));
    let lineage = page["lineage"].as_str().unwrap();
    let refused = client.get(&format!("{path}?after=1&lineage={lineage}")).await;
    assert_eq!(refused.status, 409);
    refused
        .json()
        .assert_has(json!({"reason": "other_lineage", "after": 0}));
    let wrong = client.get(&format!("{path}?lineage=7")).await;
    wrong.expect_error("400 bad_query", "the text that the stream has sent");
}

#[tokio::test]
async fn every_node_serves_all_streams() {
    let [a, b] = TestServer::pair().await;
    let created = a.client().await.call(CREATE).await;
    assert_eq!(created.status, 201, "{created:?}");
    let mut client = b.client().await;
    eventually("b knows the stream", async || {
        client.get("/v1/streams/orders").await.status == 200
    })
    .await;
    let appended = client.call("POST /v1/append/orders/orders:7?expect=0 x").await.json();
    assert_eq!(appended, json!({"number": 1, "version": 1}));
    let refused = client.call("POST /v1/append/orders/orders:7?expect=0 x").await;
    assert_eq!(refused.status, 409);
    refused.json().assert_has(json!({"version": 1}));
    assert_eq!(read(&mut client, "").await, ["1 orders:7 message \"x\""]);
    client.get("/v1/streams").await.json()[0].assert_has(json!({"home": "a", "messages": 1, "last": 1}));
    let settings = r#"PUT /v1/streams/orders {"instance":"events","patterns":["orders:*"],"max_messages":5}"#;
    client
        .call(settings)
        .await
        .json()
        .assert_has(json!({"home": "a", "max_messages": 5}));
    let purged = client.call("DELETE /v1/streams/orders/messages").await.json();
    assert_eq!(purged["purged"], 1);
    assert_eq!(client.call("DELETE /v1/streams/orders").await.status, 200);
    client
        .expect_errors("GET /v1/streams/orders/messages | 404 unknown_stream | there is no stream `orders`")
        .await;
}

#[tokio::test]
async fn appending_and_reading_need_the_rights_of_publishing_and_receiving() {
    let (server, access) = closed_server().await;
    let operator = Grant {
        administer: true,
        ..grant(&["events:*"], &[])
    };
    let created = server.client_with(&operator).await.call(CREATE).await;
    assert_eq!(created.status, 201, "{created:?}");
    let append = "POST /v1/append/orders/orders:7?expect=any x";
    for (allow, deny, may_append, may_read) in [
        (&["events:orders:*"][..], &[][..], 200, 200),
        (&["events:orders:7"], &[], 200, 403),
        (&["events:*"], &["events:orders:7"], 403, 403),
        (&["alerts:*"], &[], 403, 403),
    ] {
        let mut client = server.client_with(&grant(allow, deny)).await;
        let what = format!("{allow:?} without {deny:?}");
        assert_eq!(client.call(append).await.status, may_append, "{what}");
        for format in ["json", "ndjson"] {
            let path = format!("/v1/streams/orders/messages?format={format}");
            assert_eq!(client.begin("GET", &path, &[], "").await.status(), may_read, "{what}");
            // The answer of an open stream is not read.
            client = server.client_with(&grant(allow, deny)).await;
        }
    }
    let one_topic = grant(&["events:orders:7"], &[]);
    let of_topic = "/v1/streams/orders/messages?pattern=orders:7";
    assert_eq!(server.client_with(&one_topic).await.get(of_topic).await.status, 200);

    // A new policy ends a reader that follows.
    let worker = grant(&["events:orders:*"], &[]);
    let follow = "/v1/streams/orders/messages?format=ndjson&after=1000";
    let mut lines = server.client_with(&worker).await.open_path(follow).await;
    assert!(lines.next_json().await["following"].is_object());
    assert!(lines.next_json().await["beyond_end"].is_object());
    let denied = Grant {
        deny_subscribe: permissions(&["events:orders:secret"]),
        ..Grant::default()
    };
    access.set_policy(Policy::closed().with_principal(Principal::new("web", denied)));
    assert_eq!(lines.next_json().await["reason"], "denied");
}

/// A refusal would mean that the events are not there.
#[tokio::test]
async fn an_append_that_is_repeated_is_not_refused_by_the_rate_limit() {
    let limits = LimitsOverride {
        messages_per_second: Some(1),
        ..LimitsOverride::default()
    };
    let principal = Principal::new("web", Grant::default()).with_limits(limits);
    let server = server(Policy::closed().with_principal(principal)).await;
    let may = Grant {
        administer: true,
        ..grant(&["events:*"], &[])
    };
    let mut client = server.client_with(&may).await;
    client.call(CREATE).await;
    let append = "POST /v1/append/orders/orders:7?expect=0&idempotency_key=k x";
    for _ in 0..10 {
        let answer = client.call(append).await;
        assert_eq!(answer.json()["version"], 1, "{answer:?}");
    }
    let mut refused = 0;
    for number in 0..20 {
        let other = format!("POST /v1/append/orders/orders:{number}?expect=any x");
        let answer = client.call(&other).await;
        if answer.status != 200 {
            answer.expect_error("429 limit_exceeded", "at most 1 messages per second");
            refused += 1;
        }
    }
    assert!(refused > 0);
}

#[tokio::test]
async fn a_work_group_takes_the_events_of_a_stream_in_their_order() {
    let (_server, mut client) = with_orders().await;
    for payload in ["1", "2", "3"] {
        append(&mut client, "orders:7", "application/json", payload).await;
    }
    let set = r#"PUT /v1/groups/billing {"stream":"orders","begin":"earliest","order_by":"level:1","after":1}"#;
    let created = client.call(set).await;
    assert_eq!(created.status, 201, "{created:?}");
    let mut group = created.json();
    group.assert_has(json!({"stream": "orders", "instance": "events", "patterns": ["orders:*"], "pending": 2}));
    let job = client.call("POST /v1/work/billing/take?max=5").await.json();
    assert_eq!(
        (job.as_array().unwrap().len(), &job[0]["number"]),
        (1, &json!(2)),
        "{job}"
    );
    let answer = json!({"op": "done", "job": job[0]["job"]}).to_string();
    client.call(&format!("POST /v1/work/billing/answer {answer}")).await;
    let job = client.call("POST /v1/work/billing/take").await.json();
    assert_eq!(job[0]["message"]["payload"], 3);

    // What `GET` returns can be sent back.
    group["max_deliveries"] = json!(7);
    let changed = client.send("PUT", "/v1/groups/billing", &[], group.to_string()).await;
    assert_eq!(changed.status, 200, "{changed:?}");
    for (body, reason) in [
        (json!({"stream": "orders", "instance": "alerts"}), "bad_field"),
        (json!({"stream": "other"}), "unknown_stream"),
        (json!({"instance": "events", "patterns": ["orders:*"]}), "other_group"),
        (
            json!({"instance": "events", "patterns": ["a"], "after": 1}),
            "bad_field",
        ),
    ] {
        let refused = client.send("PUT", "/v1/groups/billing", &[], body.to_string()).await;
        assert_eq!(refused.json()["reason"], reason, "{refused:?}");
    }
    client.call("DELETE /v1/streams/orders").await;
    eventually("the group is gone, too", async || {
        client.get("/v1/groups/billing").await.status == 404
    })
    .await;
}

#[tokio::test]
async fn a_stream_is_given_a_home_and_copies_and_is_moved() {
    let [a, _b] = TestServer::pair().await;
    let mut client = a.client().await;
    let settings = r#"{"instance":"events","patterns":["orders:*"],"copies":1}"#;
    let created = client.call(&format!("PUT /v1/streams/orders?home=b {settings}")).await;
    created.json().assert_has(json!({"home": "b", "copies": 1}));
    assert_eq!(append(&mut client, "orders:7", "text/plain", "x").await.status, 200);
    let moved = client.call("POST /v1/streams/orders/move?to=a").await.json();
    moved.assert_has(json!({"home": "a", "holders": ["b"], "last": 1}));
    let bucket = client.call(r#"PUT /v1/kv/settings?home=b {"copies":1}"#).await.json();
    bucket.assert_has(json!({"home": "b", "copies": 1}));
    let errors = r#"
        POST /v1/streams/orders/move | 400 bad_query | `to`
        POST /v1/streams/orders/move?to=c | 400 bad_field | `c` is no node of the mesh
        POST /v1/streams/orders/move?to=a%20b | 400 bad_field | `to`:
        POST /v1/streams/orders/move?to=b&lost=perhaps | 400 bad_query | `lost` must be true or false
        POST /v1/streams/orders/move?to=b&lost | 409 stream_conflict | `a`, which keeps the stream, is running
        POST /v1/streams/other/move?to=b | 404 unknown_stream | `other`
        PUT /v1/streams/orders?home=b {"instance":"events","patterns":["orders:*"]} | 409 stream_conflict | move the stream
        PUT /v1/streams/other?home=c {"instance":"events","patterns":["x"]} | 400 bad_field | `c` is no node of the mesh
        PUT /v1/streams/other {"instance":"events","patterns":["x"],"copies":2} | 409 stream_conflict | has 1 other
        PUT /v1/streams/other {"instance":"events","patterns":["x"],"copies":5} | 400 bad_field | from 0 to 4
    "#;
    client.expect_errors(errors).await;
}
