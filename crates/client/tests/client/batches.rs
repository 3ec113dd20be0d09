//! Many messages with one request: the request, and the outcome of each message.

use std::time::Duration;

use bellwether_client::{
    Assurance, Client, Confirm, ContentType, Draft, Headers, Instance, NodeId, PublishError, Topic,
};
use tokio::io::AsyncWriteExt;

use crate::script::{Script, answer, first_line, request};
use crate::test_mesh::{TestMesh, draft, next_message, payloads, soon, subscribe};

const NDJSON: &str = "HTTP/1.1 200 OK\r\ncontent-type: application/x-ndjson\r\ntransfer-encoding: chunked\r\n\r\n";

fn chunk(text: &str) -> String {
    format!("{:x}\r\n{text}\r\n", text.len())
}

fn events(drafts: impl IntoIterator<Item = Draft>) -> Vec<(Instance, Draft)> {
    drafts.into_iter().map(|draft| (Instance::Events, draft)).collect()
}

/// A message without an event, which every node would refuse.
fn nameless() -> Draft {
    let mut nameless = draft("t", "nameless");
    nameless.event = "".into();
    nameless
}

#[tokio::test]
async fn a_batch_is_one_request_with_a_line_for_each_message() {
    let (script, client) = Script::bind(Client::options()).await;
    let response =
        "{\"id\":\"events/a/17/1\"}\n{\"id\":\"alerts/a/17/1\"}\n{\"id\":\"events/a/17/2\"}\n{\"done\":{}}\n";
    let server = script.answering(vec![answer("200 OK", response)]);
    let mut headers = Headers::default();
    headers.push("Trace-Id", "17").unwrap();
    let full = Draft::new(Topic::new("t").unwrap(), "e")
        .json(r#"{"n": 1.0}"#)
        .originating_node(NodeId::new("b").unwrap())
        .correlation_id("c")
        .reply_to("events/answers:7")
        .headers(headers);
    let lines = Draft::new(Topic::new("t").unwrap(), "message").json("{\n}");
    let messages = [
        (Instance::Events, draft("t", "é\n")),
        (Instance::Alerts, full),
        (Instance::Events, lines),
    ];
    let assurance = Assurance::default().confirm(Confirm::All);
    let batch = client.publish_batch(&messages, &assurance).await;
    assert!(batch.failure.is_none() && batch.outcomes.len() == 3, "{batch:?}");
    let requests = server.await.unwrap();
    assert_eq!(first_line(&requests[0]), "POST /v1/publish?confirm=all HTTP/1.1");
    let body: Vec<&str> = requests[0].split("\r\n\r\n").nth(1).unwrap().lines().collect();
    assert_eq!(
        body,
        [
            r#"{"instance":"events","topic":"t","event":"tag","text":"é\n","schema_version":1}"#,
            r#"{"instance":"alerts","topic":"t","event":"e","payload":{"n": 1.0},"originating_node":"b","correlation_id":"c","schema_version":1,"headers":{"Trace-Id":"17"},"reply_to":"events/answers:7"}"#,
            r#"{"instance":"events","topic":"t","payload_base64":"ewp9","content_type":"application/json","schema_version":1}"#,
        ]
    );
}

#[tokio::test]
async fn a_refused_message_does_not_stop_the_others() {
    let mesh = TestMesh::new();
    let a = mesh.start("a", &[]).await;
    let client = a.client().await;
    let mut received = subscribe(&client, Instance::Events, "t").await;
    let large = draft("t", "x".repeat(1_100_000));
    let no_json = draft("t", "").payload(ContentType::Json, *b"{ ");
    let further = [
        (ContentType::from_name("text/x+json"), &br#"{"n":1}"#[..]),
        (ContentType::from_name("text/json"), br#""n""#),
        (ContentType::Text, &[1; 1_000_000]),
    ];
    let payloads: Vec<_> = payloads().into_iter().chain(further).collect();
    let good = payloads
        .iter()
        .map(|(content_type, payload)| draft("t", "").payload(content_type.clone(), *payload));
    let drafts = [nameless(), large].into_iter().chain(good).chain([nameless(), no_json]);
    let batch = client.publish_batch(&events(drafts), &Assurance::default()).await;
    assert!(batch.failure.is_none() && batch.outcomes.len() == 12, "{batch:?}");
    let is_draft = |outcome: &Result<_, PublishError>| matches!(outcome, Err(PublishError::Draft { .. }));
    assert!(
        is_draft(&batch.outcomes[0]) && is_draft(&batch.outcomes[10]),
        "{batch:?}"
    );
    for (index, reason) in [(1, "too_large"), (11, "bad_json")] {
        let refused = batch.outcomes[index].as_ref().unwrap_err();
        assert!(
            matches!(refused, PublishError::NotPublished { source } if source.reason() == Some(reason)),
            "{refused}"
        );
        assert!(!refused.may_heal());
    }
    for ((content_type, payload), outcome) in payloads.iter().zip(&batch.outcomes[2..]) {
        let message = next_message(&mut received).await;
        assert_eq!(message.id, outcome.as_ref().unwrap().id);
        assert_eq!((&message.content_type, &message.payload[..]), (content_type, *payload));
    }
    let five = Assurance::default().confirm(Confirm::Peers(5));
    let batch = client.publish_batch(&events([draft("t", "x")]), &five).await;
    let err = batch.outcomes[0].as_ref().unwrap_err();
    assert!(
        matches!(err, PublishError::NotPublished { source } if source.reason() == Some("too_few_peers")),
        "{err}"
    );
}

#[tokio::test]
async fn many_messages_arrive_in_their_order() {
    let mesh = TestMesh::new();
    let a = mesh.start("a", &[]).await;
    let client = a.client().await;
    let mut received = subscribe(&client, Instance::Events, "t").await;
    let drafts = (0..5000).map(|n| draft("t", n.to_string()));
    let batch = client.publish_batch(&events(drafts), &Assurance::default()).await;
    assert!(
        batch.failure.is_none() && batch.outcomes.iter().all(Result::is_ok),
        "{batch:?}"
    );
    for n in 0..5000 {
        assert_eq!(next_message(&mut received).await.payload, n.to_string().as_bytes());
    }
}

/// The outcome is known for every message that was answered, and ambiguous for the rest.
#[tokio::test]
async fn a_lost_connection_leaves_the_remaining_outcomes_unknown() {
    let (script, client) = Script::bind(Client::options().repeat_within(Duration::ZERO)).await;
    let server = tokio::spawn(async move {
        let mut stream = script.accept().await;
        let asked = request(&mut stream).await.unwrap();
        let response = [
            NDJSON.to_owned(),
            chunk("{\"id\":\"events/a/17/1\"}\n{\"line\":2,\"error\":\"no\",\"reason\":\"denied\"}\n{\"id\":\"eve"),
        ];
        stream.write_all(response.concat().as_bytes()).await.unwrap();
        asked
    });
    let drafts = ["one", "two", "three", "four"].map(|payload| draft("t", payload));
    let batch = soon(client.publish_batch(&events(drafts), &Assurance::default())).await;
    server.await.unwrap();
    assert_eq!(batch.outcomes.len(), 2, "{batch:?}");
    assert_eq!(batch.outcomes[0].as_ref().unwrap().id.to_string(), "events/a/17/1");
    let refused = batch.outcomes[1].as_ref().unwrap_err();
    assert!(!refused.may_heal() && refused.to_string().contains("no"), "{refused}");
    let failure = batch.failure.unwrap();
    assert!(
        matches!(failure, PublishError::Ambiguous { .. }) && failure.may_heal(),
        "{failure}"
    );
}

/// The limit is about the time without the node, not about the time for the whole batch.
#[tokio::test]
async fn a_long_batch_goes_on_after_each_lost_connection() {
    const WITHIN: Duration = Duration::from_millis(500);
    let (script, client) = Script::bind(Client::options().repeat_within(WITHIN)).await;
    let server = tokio::spawn(async move {
        for (seq, end) in [(1, ""), (2, ""), (3, "0\r\n\r\n")] {
            let mut stream = script.accept().await;
            request(&mut stream).await.unwrap();
            tokio::time::sleep(WITHIN).await;
            let line = chunk(&format!("{{\"id\":\"events/a/17/{seq}\"}}\n"));
            let response = format!("{NDJSON}{line}{end}");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    let drafts = ["one", "two", "three"].map(|payload| draft("t", payload));
    let batch = soon(client.publish_batch(&events(drafts), &Assurance::default())).await;
    assert!(batch.failure.is_none(), "{batch:?}");
    let seqs: Vec<u64> = batch
        .outcomes
        .iter()
        .map(|outcome| outcome.as_ref().unwrap().id.seq)
        .collect();
    assert_eq!(seqs, [1, 2, 3]);
    server.await.unwrap();
}

#[tokio::test]
async fn an_incomplete_answer_is_an_ambiguous_failure() {
    for (response, known) in [
        ("{\"done\":{}}\n", 0),
        ("{\"id\":\"events/a/17/1\"}\nhello\n", 1),
        ("{\"id\":\"events/a/17/1\"}\n{\"done\":{}}\n", 1),
        (
            "{\"id\":\"events/a/17/1\"}\n{\"error\":\"gone\",\"reason\":\"unauthenticated\"}\n",
            1,
        ),
    ] {
        let (script, client) = Script::bind(Client::options()).await;
        let server = script.answering(vec![answer("200 OK", response)]);
        let drafts = ["one", "two"].map(|payload| draft("t", payload));
        let batch = client.publish_batch(&events(drafts), &Assurance::default()).await;
        server.await.unwrap();
        assert_eq!(batch.outcomes.len(), known, "{response}");
        assert!(
            matches!(batch.failure, Some(PublishError::Ambiguous { .. })),
            "{response}: {batch:?}"
        );
    }
}

#[tokio::test]
async fn a_batch_refused_as_a_whole_is_not_published() {
    let (script, client) = Script::bind(Client::options().repeat_within(Duration::ZERO)).await;
    let server = script.answering(vec![answer(
        "503 Service Unavailable",
        r#"{"error":"it stops","reason":"stopping"}"#,
    )]);
    let batch = client
        .publish_batch(&events([draft("t", "one")]), &Assurance::default())
        .await;
    server.await.unwrap();
    assert!(batch.outcomes.is_empty());
    let failure = batch.failure.unwrap();
    assert!(
        matches!(failure, PublishError::NotPublished { .. }) && failure.may_heal(),
        "{failure}"
    );
    // Without messages, no request is sent.
    let batch = client.publish_batch(&[], &Assurance::default()).await;
    assert!(batch.outcomes.is_empty() && batch.failure.is_none());
}
