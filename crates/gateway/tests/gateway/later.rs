//! Messages that are published later: permissions to see and cancel them.

use bellwether_access::{Grant, Policy};
use bellwether_tests::Client;
use bellwether_tests::json::AssertHas;
use serde_json::{Value, json};

use crate::access::{grant, named_token, server};

#[tokio::test]
async fn a_client_cancels_what_it_has_published_and_an_operator_everything() {
    let server = server(Policy::closed()).await;
    let mut shop = server.client_with(&grant(&["events:*"], &[])).await;
    let other = named_token("other", 2, grant(&["events:*"], &[]));
    let mut other = server.client().await.with_token(&other);
    let operator = Grant {
        look: true,
        administer: true,
        ..Grant::default()
    };
    let operator = named_token("operator", 3, operator);
    let mut operator = server.client().await.with_token(&operator);
    let mut ids = Vec::new();
    for query in ["delay=1h&idempotency_key=k", "delay=2h", "delay=10m"] {
        let answer = shop.call(&format!("POST /v1/publish/events/t?{query} x")).await;
        assert_eq!(answer.status, 202, "{answer:?}");
        let answer = answer.json();
        assert_eq!(answer.as_object().unwrap().keys().collect::<Vec<_>>(), ["due", "later"]);
        ids.push(answer["later"].as_str().unwrap().to_owned());
    }
    let again = "POST /v1/publish/events/t?delay=1h&idempotency_key=k x";
    let again = shop.call(again).await.json();
    again.assert_has(json!({"later": ids[0], "duplicate": true}));
    let refused = "
        POST /v1/publish/events/t?deliver_at=2126-11-21T10:57:54Z x | 400 bad_query     | up to 365 days later
        POST /v1/publish/alerts/t?delay=1h x                        | 403 denied        | alerts
        DELETE /v1/later/soon                                       | 404 unknown_later | 1767225600000-17
    ";
    shop.expect_errors(refused).await;

    let listed = async |client: &mut Client| -> Vec<Value> {
        let list: Vec<Value> = serde_json::from_str(&client.get("/v1/later").await.body).unwrap();
        list.into_iter().map(|message| message["id"].clone()).collect()
    };
    let all = [json!(ids[2]), json!(ids[0]), json!(ids[1])];
    assert_eq!(listed(&mut shop).await, all, "the next one first");
    assert_eq!(listed(&mut operator).await, all);
    assert!(listed(&mut other).await.is_empty());
    let message = shop.get(&format!("/v1/later/{}", ids[0])).await.json();
    message.assert_has(json!({"topic": "t", "payload_bytes": 1, "publisher": "web"}));
    let foreign = other.call(&format!("DELETE /v1/later/{}", ids[0])).await;
    foreign.expect_error("404 unknown_later", "no message");
    for (client, id) in [(&mut shop, &ids[0]), (&mut operator, &ids[1])] {
        let cancel = format!("DELETE /v1/later/{id}");
        assert_eq!(client.call(&cancel).await.status, 200);
        let again = client.call(&cancel).await;
        again.expect_error("404 unknown_later", "no message");
    }
    assert_eq!(listed(&mut shop).await, [json!(ids[2])]);
}

#[tokio::test]
async fn a_principal_that_does_not_administer_leaves_half_of_the_space_to_others() {
    let server = server(Policy::closed()).await;
    let request = format!("POST /v1/publish/system/t?delay=1h {}", "x".repeat(63 * 1024));
    let mut greedy = server.client_with(&grant(&["system:*"], &[])).await;
    // Each counts as 64 KiB, and its key as a little more.
    for _ in 0..511 {
        assert!(greedy.call(&request).await.status.is_success());
    }
    let refused = greedy.call(&request).await;
    assert_eq!(refused.json()["reason"], "too_many_later", "{refused:?}");
    let administrator = Grant {
        administer: true,
        ..grant(&["system:*"], &[])
    };
    for token in [
        named_token("other", 2, grant(&["system:*"], &[])),
        named_token("web", 3, administrator),
    ] {
        let answer = server.client().await.with_token(&token).call(&request).await;
        assert!(answer.status.is_success(), "{answer:?}");
    }
    for message in server.node.later().iter().take(3) {
        server.node.cancel_later(message.id).await.unwrap();
    }
    assert!(greedy.call(&request).await.status.is_success());
}
