//! The tokens that a backend makes for its users, and requests that a proxy has forwarded.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether::host::Host;
use bellwether::{Node, Timestamp};
use bellwether_access::{Access, AuthenticateError, Credentials, Grant, Policy, TokenId, UserTokenRequest};
use bellwether_tests::deadline::patiently;
use bellwether_tests::embedded::{address, wait_until_linked};
use bellwether_tests::json::AssertHas;
use bellwether_tests::rights::{Protocol, all_rights, entries};
use bellwether_tests::{Client, Lab};
use serde_json::json;

use crate::access::{grant, keys, named_token, server};
use crate::rights::{http_request, prepared};
use crate::server::TestServer;
use crate::socket_client::Socket;

const ANN: &str = r#"{"name":"ann","allow_publish":["events:*"],"allow_subscribe":["events:*"],"expires":"24h"}"#;

/// The token of the user `ann`, made by the client `web`.
async fn token_of_ann(server: &TestServer) -> String {
    let made = server
        .client_with(&all_rights())
        .await
        .post("/v1/tokens", "", ANN)
        .await
        .json();
    assert_eq!(made["name"], "user:ann", "{made}");
    made["token"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_user_can_only_publish_and_subscribe_with_or_without_access_control() {
    for policy in [Policy::open(), Policy::closed()] {
        let server = prepared(server(policy).await).await;
        let token = token_of_ann(&server).await;
        let mut served = Vec::new();
        for entry in entries(Protocol::Http) {
            let (method, path, body) = http_request(&entry);
            let mut ann = server.client().await.with_token(&token);
            if ann.begin(method, &path, &[], body).await.status() != 403 && !path.starts_with("/v1/presence/") {
                served.push(entry.request);
            }
        }
        let expected = "GET /, GET /healthz, GET /readyz, GET /v1/me, GET /v1/publish, GET /v1/socket, \
                        POST /v1/publish/{instance}/{topic}, POST /v1/publish, GET /v1/subscribe";
        assert_eq!(served.join(", "), expected);

        let mut ann = server.client().await.with_token(&token);
        ann.expect_errors(
            "GET /v1/subscribe?pattern=events/$queue:q:orders:* | 403 denied | cannot search, or join a queue group
             GET /v1/subscribe?pattern=events/*&text=salary     | 403 denied | cannot search
             POST /v1/publish/events/t?delay=1h x               | 403 denied | cannot delay
             POST /v1/publish/events/t?reply_to=alerts/t x      | 403 denied | cannot ask for a reply",
        )
        .await;
        let rollup = [("bellwether-header-nats-rollup", "all")];
        let answer = ann.send("POST", "/v1/publish/events/t", &rollup, "x").await;
        answer.expect_error("403 denied", "headers of NATS");
        let work = json!({"op": "work", "id": "w", "group": "mail"});
        let answer = Socket::connect_as(server.addr, &token).await.ask(&work).await;
        answer.assert_has(json!({"reason": "denied"}));
    }
}

#[tokio::test]
async fn only_the_node_names_the_user_of_a_message_and_a_user_takes_no_key_of_others() {
    let server = server(Policy::closed()).await;
    let mut web = server.client_with(&all_rights()).await;
    let mut received = server.client_with(&all_rights()).await.open("pattern=events/t").await;
    received.next_json().await;
    let token = token_of_ann(&server).await;
    let mut ann = server.client().await.with_token(&token);
    let headers = [("bellwether-header-Bellwether-User", "bob"), ("idempotency-key", "1")];
    for (client, user) in [(&mut ann, json!("ann")), (&mut web, json!(null))] {
        let answer = client.send("POST", "/v1/publish/events/t", &headers, "x").await;
        let message = received.next_json().await;
        assert_eq!(
            (&message["id"], &message["headers"]["bellwether-user"]),
            (&answer.json()["id"], &user)
        );
    }
    let frame = json!({"op": "publish", "ref": "1", "instance": "events", "topic": "t", "payload": 1,
        "originating_node": "bank", "headers": {"BELLWETHER-USER": "bob"}});
    Socket::connect_as(server.addr, &token).await.ask(&frame).await;
    let message = received.next_json().await;
    assert_eq!(
        (&message["headers"], &message["originating_node"]),
        (&json!({"bellwether-user": "ann"}), &json!("a"))
    );
}

#[tokio::test]
async fn a_selection_of_hosts_is_never_dropped() {
    let server = server(Policy::closed()).await;
    let path = "/v1/publish/events/t?reply_to=events/t";
    let mut client = server.client_with(&all_rights()).await;
    let unreadable = client.send("POST", path, &[("bellwether-hosts", "a b")], "x").await;
    assert!(
        unreadable.status == 400 && unreadable.body.contains("bellwether-hosts"),
        "{}",
        unreadable.body
    );
    let mut ann = server.client().await.with_token(&token_of_ann(&server).await);
    let of_user = ann.send("POST", path, &[("bellwether-hosts", "a")], "x").await;
    of_user.expect_error("403 denied", "select the hosts");
}

#[tokio::test]
async fn a_user_is_in_one_room_at_most_sixteen_times() {
    let server = server(Policy::closed()).await;
    let mut ann = Socket::connect_as(server.addr, &token_of_ann(&server).await).await;
    let enter =
        |id: u8, room: &str| json!({"op": "subscribe", "id": id.to_string(), "patterns": [room], "enter": true});
    for id in 0..16 {
        ann.subscribe(&enter(id, "events/a")).await;
    }
    let refused = ann.ask(&enter(16, "events/a")).await.to_string();
    assert!(
        refused.contains("limit_exceeded") && refused.contains("16 times"),
        "{refused}"
    );
    ann.subscribe(&enter(17, "events/b")).await;
}

#[tokio::test]
async fn an_entry_in_a_room_counts_towards_the_bytes_of_a_user() {
    let server = server(Policy::closed()).await;
    let wanted = json!({"name": "ann", "allow_subscribe": ["events:a"], "allow_publish": ["events:t"],
        "limits": {"bytes_per_second": 1}});
    let mut backend = server.client_with(&all_rights()).await;
    let made = backend.call(&format!("POST /v1/tokens {wanted}")).await.json();
    let token = made["token"].as_str().unwrap();
    let enter = json!({"op": "subscribe", "id": "a", "patterns": ["events/a"], "enter": {"a": "x".repeat(999)}});
    Socket::connect_as(server.addr, token).await.subscribe(&enter).await;
    let mut ann = server.client().await.with_token(token);
    assert_eq!(ann.call("POST /v1/publish/events/t x").await.status, 429);
}

#[tokio::test]
async fn a_user_is_blocked_by_its_own_name_or_that_of_its_maker() {
    let server = server(Policy::open()).await;
    let mut ann = server.client().await.with_token(&token_of_ann(&server).await);
    let mut admin = server.client().await;
    for (name, status) in [("ann", 200), ("user:ann", 401), ("web", 401)] {
        assert_eq!(admin.call(&format!("PUT /v1/blocked/{name}")).await.status, 200);
        assert_eq!(ann.get("/v1/me").await.status, status, "{name}");
        admin.call(&format!("DELETE /v1/blocked/{name}")).await;
    }
}

#[tokio::test]
async fn a_backend_ends_only_its_own_earlier_tokens_of_one_user() {
    let server = server(Policy::open()).await;
    let mut web = server.client_with(&all_rights()).await;
    let mut ann = server.client().await.with_token(&token_of_ann(&server).await);
    server.client().await.call("DELETE /v1/tokens/ann").await;
    web.call("DELETE /v1/tokens/bob").await;
    let mut guest = server.client_with(&Grant::default()).await;
    assert_eq!(guest.call("DELETE /v1/tokens/ann").await.status, 403);
    web.expect_errors("DELETE /v1/tokens/a:b | 422 invalid_fields name | cannot be a name")
        .await;
    assert_eq!(ann.get("/v1/me").await.status, 200);

    for name in ["ann", "user:ann"] {
        let token = token_of_ann(&server).await;
        let mut socket = Socket::connect_as(server.addr, &token).await;
        let answer = web.call(&format!("DELETE /v1/tokens/{name}")).await.json();
        assert_eq!(answer, json!({"missing": [], "earlier_nodes": []}));
        let refused = server.client().await.with_token(&token).get("/v1/me").await;
        refused.expect_error("401 unauthenticated", "has ended this token");
        assert_eq!(u16::from(socket.closed().await.code), 1008);
    }
}

/// A node whose clock is a minute and a half ahead if it has a seed, and its access.
async fn node_with_clock(lab: &Lab, name: &str, seed: Option<&Node>) -> (Node, Access) {
    let clock = || Timestamp::now().after(Duration::from_secs(90));
    let builder = match seed {
        Some(seed) => lab.builder(name).seed(address(seed)).host(Host {
            clock,
            ..Host::default()
        }),
        None => lab.builder(name),
    };
    let (node, access) = (
        builder.start().await.unwrap(),
        Access::new(Policy::open(), Some(keys())),
    );
    access.end_tokens_where(node.internals().team().end_check());
    (node, access)
}

#[tokio::test]
async fn of_the_tokens_of_one_second_only_the_earlier_end_whichever_clock_is_ahead() {
    let lab = Lab::default();
    let (a, at_a) = node_with_clock(&lab, "a", None).await;
    let (b, at_b) = node_with_clock(&lab, "b", Some(&a)).await;
    wait_until_linked([&a, &b]).await;
    for (name, ending) in [("ann", &a), ("ann", &a), ("bob", &b), ("bob", &a)] {
        let now = Timestamp::now();
        let make = || {
            [(&at_a, 0), (&at_b, 90)].map(|(access, ahead)| {
                let request = UserTokenRequest {
                    name: name.to_owned(),
                    allow_publish: Vec::new(),
                    allow_subscribe: Vec::new(),
                    age: Duration::from_hours(1),
                };
                let maker = access.authenticate(Credentials::Anonymous, now).unwrap();
                let (id, now) = (TokenId::new([0; 8]), now.after(Duration::from_secs(ahead)));
                maker.make_user_token(request, id, now).unwrap().0
            })
        };
        let before = make();
        let team = ending.internals().team();
        let user = format!("user:{name}");
        patiently("both nodes", async || {
            team.end_tokens("anonymous", &user).await.unwrap().missing.is_empty()
        })
        .await;
        for access in [&at_a, &at_b] {
            let refusal = |token: String| access.require_token(Some(&token), now).err();
            assert_eq!(before.clone().map(refusal), [Some(AuthenticateError::Ended); 2]);
            assert_eq!(make().map(refusal), [None; 2]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_of_tokens_is_kept_until_they_have_expired() {
    static HOURS: AtomicU64 = AtomicU64::new(0);
    let clock = || Timestamp::from_millis(1 << 40).after(Duration::from_hours(HOURS.load(Ordering::Relaxed)));
    let lab = Lab::default();
    let node = lab
        .builder("a")
        .host(Host {
            clock,
            ..Host::default()
        })
        .start()
        .await
        .unwrap();
    let team = node.internals().team();
    for (user, hours) in [("user:ann", 1), ("user:bob", 25)] {
        team.end_tokens("web", user).await.unwrap();
        HOURS.store(hours, Ordering::Relaxed);
    }
    let ended_ms = team.end_check();
    while ended_ms("web", "user:ann").is_some() {
        assert!(node.uptime() < Duration::from_hours(1), "it is never removed");
        tokio::time::sleep(Duration::from_secs(10)).await;
    }
    assert!(ended_ms("web", "user:bob").is_some());
}

#[tokio::test]
async fn a_whole_number_is_a_name_and_null_an_empty_list() {
    let server = server(Policy::closed()).await;
    let mut backend = server.client_with(&all_rights()).await;
    for number in ["7", "109377120394857601234567"] {
        let request = format!(r#"POST /v1/tokens {{"name": {number} ,"allow_publish":null,"allow_subscribe":null}}"#);
        assert_eq!(backend.call(&request).await.json()["name"], format!("user:{number}"));
    }
}

#[tokio::test]
async fn a_user_has_the_limits_that_the_backend_has_asked_for() {
    let server = server(Policy::closed()).await;
    let mut backend = server.client_with(&all_rights()).await;
    for (limits, status) in [(json!(null), 200), (json!({"payload_bytes": 9}), 413)] {
        let wanted = json!({"name": "ann", "allow_publish": ["events:t"], "limits": limits});
        let made = backend.call(&format!("POST /v1/tokens {wanted}")).await.json();
        let mut ann = server.client().await.with_token(made["token"].as_str().unwrap());
        let answer = ann.post("/v1/publish/events/t", "text/plain", "x".repeat(10)).await;
        assert_eq!(answer.status, status);
    }
}

#[tokio::test]
async fn a_wrong_request_for_a_token_is_refused_with_the_reason() {
    let server = server(Policy::closed()).await;
    let mut backend = server
        .client_with(&grant(&["events:$tokens", "events:board:*"], &[]))
        .await;
    backend
        .expect_errors(
            r#"POST /v1/tokens {"name":"a:b"}                  | 422 invalid_fields name    | cannot be a name
            POST /v1/tokens {"name":1.5}                       | 400 bad_field              | a text or a whole number
            POST /v1/tokens {"name":null}                      | 400 bad_field              | a text or a whole number
            POST /v1/tokens {"name":"a","allow_publish":["events:b,c"]} | 400 bad_field     | `allow_publish` is wrong
            POST /v1/tokens {"name":"a","limits":{"messages":60}} | 400 bad_field           | messages_per_second
            POST /v1/tokens {"name":"a","limits":{"queued_bytes":9}} | 422 invalid_fields limits | at least 65536
            POST /v1/tokens {"name":"a","limits":{"subscriptions":65537}} | 403 denied      | at most 65536
            POST /v1/tokens {"name":"a","expires":"25h"}       | 422 invalid_fields expires | a day
            POST /v1/tokens {"name":"a","expires":"soon"}      | 422 invalid_fields expires | is a duration
            POST /v1/tokens {"name":"a","allow_publish":["*"]} | 422 invalid_fields allow_publish allow_subscribe | not for users
            POST /v1/tokens {"name":"a","allow_subscribe":["events:*"]} | 403 denied        | cannot give"#,
        )
        .await;
}

#[tokio::test]
async fn a_forwarded_request_is_noted_and_gets_no_token_without_one_of_its_own() {
    let access = Access::new(Policy::open(), Some(keys()));
    let server = TestServer::with_access(access.clone()).await;
    let ask = async |host: &str, headers: &[(&str, &str)]| {
        let stream = tokio::net::TcpStream::connect(server.addr).await.unwrap();
        let answer = Client::over(stream, host)
            .await
            .send("POST", "/v1/tokens", headers, ANN)
            .await;
        (answer.status.as_u16(), access.take_forwarded())
    };
    assert_eq!(ask("localhost:7480", &[]).await, (200, false));
    assert_eq!(ask("192.0.2.7", &[]).await, (403, true));
    for header in ["forwarded", "x-forwarded-for", "x-forwarded-proto", "x-real-ip", "via"] {
        assert_eq!(ask("127.0.0.1", &[(header, "x")]).await, (403, true), "{header}");
    }
    let no_rights = named_token("guest", 1, Grant::default());
    for (token, status) in [
        ("any", 401),
        (&no_rights, 403),
        (&named_token("web", 2, all_rights()), 200),
    ] {
        let bearer = format!("Bearer {token}");
        assert_eq!(ask("192.0.2.7", &[("authorization", &bearer)]).await.0, status);
    }
}
