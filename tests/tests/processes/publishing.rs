//! Publishing with confirmation: a publisher learns which peers have its messages.

use bellwether_tests::deadline::eventually;
use bellwether_tests::{Answer, Lab};
use serde_json::{Value, json};

#[tokio::test]
async fn only_a_first_attempt_is_published_without_asking_other_nodes() {
    let lab = Lab::default();
    let [a, b] = lab.two().await;
    let publish = async |node: &bellwether_tests::Process, key: &str, is_first: bool| {
        let line =
            format!(r#"{{"instance":"events","topic":"t","payload":1,"idempotency_key":"{key}","first":{is_first}}}"#);
        let answers = node
            .client()
            .await
            .post("/v1/publish", "application/x-ndjson", line)
            .await;
        let answer: Value = serde_json::from_str(answers.body.lines().next().unwrap()).unwrap();
        (answer["id"].as_str().unwrap().to_owned(), answer["duplicate"] == true)
    };
    for (key, is_first) in [("asked", false), ("spared", true)] {
        let (id, _) = publish(&b, key, true).await;
        let (again, is_duplicate) = publish(&a, key, is_first).await;
        assert_eq!((again == id, is_duplicate), (!is_first, !is_first), "{key}");
    }
}

#[tokio::test]
async fn a_confirmed_publish_reports_which_peers_hold_the_message() {
    let lab = Lab::default();
    let [a, b, c] = lab.three().await;
    let _on_b = b.client().await.subscribe(&["events/t"]).await;
    let mut on_c = c.client().await.subscribe(&["events/t"]).await;
    let mut client = a.client().await;
    let mut post = async |query: &str| {
        let path = format!("/v1/publish/events/t?{query}");
        client.post(&path, "text/plain", query.to_owned()).await
    };
    let body = |answer: &Answer| -> Value { answer.parse() };

    let all = post("confirm=all").await;
    assert_eq!(all.status, 200, "{all:?}");
    let both = json!([{"node": "b", "outcome": "confirmed"}, {"node": "c", "outcome": "confirmed"}]);
    assert_eq!((&body(&all)["confirmed"], &body(&all)["peers"]), (&2.into(), &both));
    let one = post("confirm=1").await;
    assert_eq!((one.status.as_u16(), &body(&one)["required"]), (200, &1.into()));
    post("confirm=3")
        .await
        .expect_error("409 too_few_peers", "3 peers are to confirm, but 2 want");
    let none = post("confirm=none").await;
    assert_eq!(none.status, 202, "{none:?}");

    a.run("pub events t x --confirm all").await.expect(0, &[]);
    let three = a.run("pub events t x --confirm 3").await;
    three.expect(1, &["3 peers are to confirm, but 2 want"]);

    c.pause();
    let (late, program) = tokio::join!(
        post("confirm=all&confirm_within=1"),
        a.run("pub events t x --confirm 2 --confirm-within 1 --format json"),
    );
    c.resume();
    assert_eq!(late.status, 202, "{late:?}");
    let one = json!([{"node": "b", "outcome": "confirmed"}, {"node": "c", "outcome": "timed_out"}]);
    assert_eq!((&body(&late)["confirmed"], &body(&late)["peers"]), (&1.into(), &one));
    program.expect(1, &["is published, but 1 of the 2 peers", "c: timed_out"]);
    assert_eq!(program.last_line(), r#"{"published":0,"failed":1}"#);
    // The message was published although the confirmation timed out.
    on_c.until("confirm=all&confirm_within=1").await;
}

#[tokio::test]
async fn a_publisher_that_waits_for_all_is_told_if_nobody_gets_its_message() {
    let lab = Lab::default();
    let [a, b] = lab.two().await;
    let _near = a.client().await.subscribe(&["events/near"]).await;
    let _far = b.client().await.subscribe(&["events/far"]).await;
    for line in [
        "groups set mail events letters",
        "streams create orders events orders --home b",
    ] {
        a.run(line).await.expect(0, &[]);
    }
    for topic in ["near", "far", "letters", "orders", "nobody"] {
        let published = a.run(&format!("pub events {topic} x --confirm all")).await;
        assert_eq!(published.code, Some(0), "{published:?}");
        assert_eq!(
            published.stderr.contains("no subscriber"),
            topic == "nobody",
            "{topic}: {published:?}"
        );
    }
}

#[tokio::test]
async fn a_publisher_is_told_of_hosts_whose_new_subscribers_are_unknown() {
    let lab = Lab::default();
    let [a, _b, c] = lab.three().await;
    let mut client = a.client().await;
    let mut post = async || client.post("/v1/publish/events/t?confirm=all", "text/plain", "x").await;
    eventually("a knows what c wants", async || {
        post().await.parse::<Value>()["peers"] == json!([])
    })
    .await;
    c.pause();
    eventually("c is named", async || {
        let answer = post().await;
        answer.status == 200 && answer.parse::<Value>()["unreached"] == json!(["c"])
    })
    .await;
    a.run("pub events t x --confirm all")
        .await
        .expect(0, &["not reached: c"]);
}
