//! Key-value buckets over HTTP: values with revisions, conditions on them, and what is left after a removal.

use bellwether::Instance;
use bellwether_tests::Client;
use bellwether_tests::embedded::{next_json, subscribe};
use bellwether_tests::json::AssertHas;
use http_body_util::BodyExt;
use serde_json::{Value, json};

use crate::server::TestServer;

const THEME: &str = "/v1/kv/settings/keys/ui.theme";

async fn with_settings() -> (TestServer, Client) {
    let (server, mut client) = TestServer::with_client().await;
    let created = client
        .call(r#"PUT /v1/kv/settings {"history":3,"max_age_ms":"30d"}"#)
        .await;
    assert_eq!(created.status, 201, "{created:?}");
    (server, client)
}

async fn set(client: &mut Client, headers: &[(&str, &str)], value: &str) -> Value {
    client.send("PUT", THEME, headers, value.to_owned()).await.json()
}

/// `KEY=VALUE rREVISION` of each value that a query selects.
async fn read(client: &mut Client, query: &str) -> Vec<String> {
    let page = client.get(&format!("/v1/kv/settings/keys?{query}")).await.json();
    let values = page["values"].as_array().unwrap();
    let text = |value: &Value| {
        let (key, payload) = (value["key"].as_str().unwrap(), &value["message"]["payload"]);
        format!("{key}={payload} r{}", value["revision"])
    };
    values.iter().map(text).collect()
}

#[tokio::test]
async fn buckets_are_resources_with_settings_and_state() {
    let (_server, mut client) = with_settings().await;
    let mut bucket = client.get("/v1/kv/settings").await.json();
    bucket.assert_has(json!({"bucket": "settings", "home": "a", "history": 3, "max_age_ms": 2_592_000_000_u64}));
    // The answer can be changed and sent back.
    bucket["max_bytes"] = json!("1GiB");
    let changed = client.send("PUT", "/v1/kv/settings", &[], bucket.to_string()).await;
    assert_eq!(changed.status, 200, "{changed:?}");
    changed.json().assert_has(json!({"max_bytes": 1 << 30, "values": 0}));
    // A stream is no bucket, whatever its name is.
    client
        .call(r#"PUT /v1/streams/KV_other {"instance":"events","patterns":["other:*"]}"#)
        .await;
    let list = client.get("/v1/kv").await.json();
    assert_eq!(
        (list.as_array().unwrap().len(), &list[0]["bucket"]),
        (1, &json!("settings"))
    );
    let refused = r#"
        GET /v1/kv/other                                      | 404 unknown_bucket  | there is no bucket `other`
        GET /v1/kv/other/keys                                 | 404 unknown_bucket  | there is no bucket `other`
        PUT /v1/kv/none/keys/a x                              | 404 unknown_bucket  | check its name
        PUT /v1/kv/a.b {}                                     | 400 bad_field       | letters, digits
        PUT /v1/kv/settings {"history":0}                     | 400 bad_field       | 1 to 1000
        PUT /v1/kv/settings {"ttl":5}                         | 400 bad_field       | no setting `ttl`
        PUT /v1/kv/settings {"max_age_ms":"soon"}             | 400 bad_field       | such as 500ms
        PUT /v1/kv/settings/keys/a?max_age=soon x             | 400 bad_query       | such as 10s
        PUT /v1/kv/settings/keys/a?max_age=31d x              | 400 bad_field       | from 1 s up to
        GET /v1/kv/settings/keys/ui.theme                     | 404 unknown_key     | has no value
        GET /v1/kv/settings/keys/ui%20theme                   | 400 bad_field       | contains ' '
        GET /v1/kv/settings/keys?key=ui*                      | 400 bad_field       | contains '*'
        GET /v1/kv/settings/keys?max=0                        | 400 bad_query       | 1 to 1000
    "#;
    client.expect_errors(refused).await;
    let deleted = client.call("DELETE /v1/kv/settings").await.json();
    assert_eq!(deleted, json!({"bucket": "settings", "removed": true}));
    assert_eq!(client.get("/v1/kv/settings").await.status, 404);
}

#[tokio::test]
async fn a_value_is_set_only_under_its_condition() {
    let (_server, mut client) = with_settings().await;
    let new = [("if-none-match", "*")];
    assert_eq!(
        set(&mut client, &new, "dark").await,
        json!({"key": "ui.theme", "revision": 1})
    );
    let exists = client.send("PUT", THEME, &new, "light").await;
    exists.expect_error("412 wrong_revision", "has a value");
    let second = set(&mut client, &[("if-match", "\"1\"")], r#"{"dark":true}"#).await;
    assert_eq!(second["revision"], 2);
    let late = client.send("PUT", THEME, &[("if-match", "\"1\"")], "light").await;
    late.expect_error("412 wrong_revision", "another revision");

    let response = client.begin("GET", THEME, &[], "").await;
    let headers = response.headers().clone();
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    assert_eq!(
        (header("etag"), header("content-type")),
        (Some("\"2\""), Some("application/json"))
    );
    assert!(header("content-security-policy").unwrap().contains("sandbox"));
    let body = response.into_body().collect().await.unwrap().to_bytes();
    assert_eq!(body, br#"{"dark":true}"#.as_slice());
    let unchanged = client.send("GET", THEME, &[("if-none-match", "W/\"2\"")], "").await;
    assert_eq!(unchanged.status, 304);

    // A repeated request has the answer of the first one, although the value has changed since then.
    let once = [("idempotency-key", "a"), ("if-match", "*")];
    assert_eq!(set(&mut client, &once, "x").await["revision"], 3);
    assert_eq!(set(&mut client, &[], "y").await["revision"], 4);
    let again = set(&mut client, &once, "x").await;
    assert_eq!(again, json!({"key": "ui.theme", "revision": 3, "duplicate": true}));
    for (headers, words) in [
        ([("if-match", "new"), ("x", "y")], "such as \"17\""),
        ([("if-match", "3"), ("if-none-match", "*")], "not both"),
        ([("if-none-match", "3"), ("x", "y")], "must be *"),
    ] {
        let refused = client.send("PUT", THEME, &headers, "x").await;
        refused.expect_error("400 bad_field", words);
    }
}

#[tokio::test]
async fn a_removed_value_is_gone_and_can_be_set_again() {
    let (_server, mut client) = with_settings().await;
    for (key, value) in [
        ("ui.theme", "dark"),
        ("ui.size", "12"),
        ("db", "x"),
        ("ui.theme", "light"),
    ] {
        client.call(&format!("PUT /v1/kv/settings/keys/{key} {value}")).await;
    }
    assert_eq!(
        read(&mut client, "").await,
        ["ui.size=\"12\" r2", "db=\"x\" r3", "ui.theme=\"light\" r4"]
    );
    assert_eq!(read(&mut client, "key=ui.*&after=2").await, ["ui.theme=\"light\" r4"]);
    let removed = client.call(&format!("DELETE {THEME}")).await.json();
    assert_eq!(removed, json!({"key": "ui.theme", "removed": true, "revision": 5}));
    let again = client.call(&format!("DELETE {THEME}")).await.json();
    assert_eq!(again, json!({"key": "ui.theme", "removed": false}));
    assert_eq!(client.get(THEME).await.status, 404);
    assert_eq!(read(&mut client, "").await, ["ui.size=\"12\" r2", "db=\"x\" r3"]);
    assert_eq!(set(&mut client, &[("if-none-match", "*")], "new").await["revision"], 6);

    let late = client.send("DELETE", THEME, &[("if-match", "4")], "").await;
    late.expect_error("412 wrong_revision", "another revision");
    let purged = client.call(&format!("DELETE {THEME}?purge")).await.json();
    assert_eq!(purged["removed"], true);
    let earlier = client.get("/v1/streams/KV_settings/messages").await.json();
    let of_theme = |message: &&Value| message["message"]["topic"] == "$nats:$KV:settings:ui:theme";
    let messages = earlier["messages"].as_array().unwrap();
    assert_eq!(
        messages.iter().filter(of_theme).count(),
        1,
        "only the removal is left: {earlier}"
    );
}

#[tokio::test]
async fn a_full_bucket_takes_values_that_replace_others_and_removals() {
    let (_server, mut client) = TestServer::with_client().await;
    client.call(r#"PUT /v1/kv/settings {"max_bytes":1300}"#).await;
    let value = "x".repeat(400);
    for key in ["a", "b"] {
        let set = client.call(&format!("PUT /v1/kv/settings/keys/{key} {value}")).await;
        assert_eq!(set.status, 200, "{set:?}");
    }
    let full = client.call(&format!("PUT /v1/kv/settings/keys/c {value}")).await;
    full.expect_error("507 stream_full", "");
    for request in [
        &*format!("PUT /v1/kv/settings/keys/a {value}"),
        "DELETE /v1/kv/settings/keys/b",
        "PUT /v1/kv/settings/keys/c y",
    ] {
        let answer = client.call(request).await;
        assert_eq!(answer.status, 200, "{request}: {answer:?}");
    }
}

#[tokio::test]
async fn earlier_values_of_a_removed_key_can_be_purged() {
    let (_server, mut client) = with_settings().await;
    set(&mut client, &[], "secret").await;
    client.call(&format!("DELETE {THEME}")).await;
    let purged = client.call(&format!("DELETE {THEME}?purge")).await.json();
    assert_eq!(purged["removed"], false);
    let left = client.get("/v1/streams/KV_settings/messages").await;
    assert!(!left.body.contains("secret"), "{left:?}");
}

#[tokio::test]
async fn what_a_request_leaves_out_costs_no_data_or_copies_and_changes_are_named() {
    let [a, b] = TestServer::pair().await;
    let (mut operator, mut program) = (a.client().await, b.client().await);
    let (shop, steps) = (
        r#""instance":"events","patterns":["shop:*"],"max_messages":9"#,
        r#""stream":"shop","start":"placed","steps":[{"name":"ship"}]"#,
    );
    for (path, given, more) in [
        ("kv/settings", r#""max_bytes":9000"#, json!({"history": 5, "copies": 1})),
        ("streams/shop", shop, json!({"when_full": "refuse", "copies": 1})),
        ("processes/checkout", steps, json!({"keep": "365d", "copies": 1})),
    ] {
        let request = format!("PUT /v1/{path} {{{given}}}");
        // A new process would get the copy of its stream.
        let without_copies = format!(r#"PUT /v1/{path} {{{given},"copies":0}}"#);
        assert_eq!(program.call(&without_copies).await.status, 201);
        let all = format!("PUT /v1/{path} {{{given},{}", &more.to_string()[1..]);
        let mut audit = subscribe(&a.node, Instance::Audit, "data_changes").await;
        let changed = operator.call(&all).await.json()["changed"].clone();
        assert_eq!(
            (changed.as_object().unwrap().len(), &changed["copies"]),
            (2, &json!([0, 1]))
        );
        let record = loop {
            let (_, record) = next_json(&mut audit).await;
            if record["action"] == "update" {
                break record;
            }
        };
        assert_eq!(record["changes"], changed);
        for client in [&mut program, &mut operator] {
            let again = client.call(&request).await.json();
            again.assert_has(more.clone());
            assert_eq!(again.get("changed"), None);
        }
    }
    let lowered = program.call(r#"PUT /v1/kv/settings {"copies":0}"#).await.json();
    assert_eq!(lowered["changed"], json!({"copies": [1, 0], "max_bytes": [9000, null]}));
}
