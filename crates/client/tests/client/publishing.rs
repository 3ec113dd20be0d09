//! Publishing: the requests, and the outcome of a message when the node is lost.

use std::time::Duration;

use bellwether::config::Storage;
use bellwether_client::{
    Assurance, Client, Confirm, ContentType, Draft, DraftError, Headers, Instance, NodeId, PublishError, Topic,
    TypedDraft,
};
use tokio::io::AsyncWriteExt;

use crate::cutting_proxy::CuttingProxy;
use crate::script::{Script, answer, first_line, request};
use crate::test_mesh::{TestMesh, draft, next_message, payloads, soon, subscribe};

fn full() -> Draft {
    let mut headers = Headers::default();
    headers.push("trace-id", "17").unwrap();
    let mut draft = Draft::new(Topic::new("system_alerts:50 % full/é").unwrap(), "critical_alert")
        .json("{}")
        .originating_node(NodeId::new("a.rack1").unwrap())
        .correlation_id("order=7&x")
        .reply_to("events/answers:7")
        .headers(headers);
    draft.schema_version = 3;
    draft
}

const PUBLISHED: &str = r#"{"id":"alerts/a/17/1"}"#;

#[tokio::test]
async fn a_publish_request_encodes_every_field() {
    let (script, client) = Script::bind(Client::options()).await;
    let server = script.answering(vec![answer("200 OK", PUBLISHED); 2]);
    let id = client.publish(Instance::Alerts, &full()).await.unwrap();
    assert_eq!(id.to_string(), "alerts/a/17/1");
    let assurance = Assurance::default()
        .wait(Duration::from_secs(5))
        .confirm(Confirm::All)
        .within(Duration::from_secs(3));
    let plain = Draft::new(Topic::new("t").unwrap(), "message").payload(ContentType::Bytes, *b"\xff");
    client
        .publish_assured(Instance::Alerts, &plain, &assurance)
        .await
        .unwrap();

    let requests = server.await.unwrap();
    assert_eq!(
        first_line(&requests[0]),
        "POST /v1/publish/alerts/system_alerts:50%20%25%20full%2F%C3%A9?event=critical_alert\
         &originating_node=a.rack1&correlation_id=order%3D7%26x&reply_to=events%2Fanswers:7&schema_version=3 HTTP/1.1"
    );
    assert!(
        requests[0].contains("content-type: application/json\r\n"),
        "{}",
        requests[0]
    );
    assert!(
        requests[0].contains("bellwether-header-trace-id: 17\r\n"),
        "{}",
        requests[0]
    );
    assert_eq!(
        first_line(&requests[1]),
        "POST /v1/publish/alerts/t?schema_version=1&wait=5&confirm=all&confirm_within=3 HTTP/1.1"
    );
}

#[tokio::test]
async fn a_typed_publish_returns_the_whole_answer_even_if_unconfirmed() {
    let whole = r#"{"id":"health/a/17/1","topic":"x","payload":{"ratio":1.50}}"#;
    let unconfirmed =
        r#"{"id":"health/a/17/1","confirmed":0,"required":1,"peers":[{"node":"b","outcome":"timed_out"}],"topic":"x"}"#;
    let (script, client) = Script::bind(Client::options()).await;
    let server = script.answering(vec![answer("200 OK", whole), answer("202 Accepted", unconfirmed)]);
    let mut typed = TypedDraft::new(Instance::Health, "Node Health/é");
    typed.topic = Some(Topic::new("a b:c").unwrap());
    let response = client.publish_typed(&typed, &Assurance::default()).await.unwrap();
    assert_eq!(
        (response.answer.get(), response.published.unwrap().is_confirmed()),
        (whole, true)
    );
    let response = client.publish_typed(&typed, &Assurance::default()).await.unwrap();
    assert_eq!(response.answer.get(), unconfirmed);
    assert_eq!(
        response.published.unwrap_err().to_string(),
        "health/a/17/1 is published, but 0 of the 1 peers that were to confirm it have (b: timed_out)"
    );
    assert_eq!(
        first_line(&server.await.unwrap()[0]),
        "POST /v1/messages/health/Node%20Health%2F%C3%A9?topic=a%20b:c HTTP/1.1"
    );
}

/// Goal: a message whose answer is lost is sent again with its key. Its publisher learns that the outcome is unknown
/// only if the node does not know it.
#[tokio::test]
async fn a_message_whose_answer_is_lost_is_sent_again_with_its_key() {
    let (script, client) = Script::bind(Client::options()).await;
    let published = Some(answer("200 OK", PUBLISHED));
    let published_before = Some(answer("200 OK", r#"{"id":"events/a/17/1","duplicate":true}"#));
    let older_node = Some(answer("400 Bad Request", r#"{"error":"what?","reason":"bad_query"}"#));
    let connections = [
        vec![published, None],
        vec![None],
        vec![published_before, None],
        vec![older_node],
    ];
    let server = tokio::spawn(async move {
        let mut requests = Vec::new();
        for answers in connections {
            let mut stream = script.accept().await;
            for answer in answers {
                requests.push(request(&mut stream).await.unwrap());
                // Without an answer, the connection is closed.
                stream.write_all(answer.unwrap_or_default().as_bytes()).await.unwrap();
            }
        }
        requests
    });
    let publish = async |payload: &str| {
        let draft = draft("t", payload);
        soon(client.publish_assured(Instance::Events, &draft, &Assurance::default())).await
    };
    assert!(!publish("one").await.unwrap().duplicate);
    assert!(publish("two").await.unwrap().duplicate);
    let err = publish("three").await.unwrap_err();
    assert!(matches!(err, PublishError::Ambiguous { .. }) && err.may_heal(), "{err}");
    assert!(err.to_string().contains("is gone"), "{err}");

    let requests = soon(server).await.unwrap();
    let payload = |request: &String| request.rsplit("\r\n\r\n").next().unwrap().to_owned();
    let payloads: Vec<String> = requests.iter().map(payload).collect();
    assert_eq!(payloads, ["one", "two", "two", "two", "three", "three"]);
    let key = |request: &String| {
        request
            .lines()
            .find(|line| line.starts_with("idempotency-key: "))
            .unwrap()
            .to_owned()
    };
    let mut keys: Vec<String> = requests.iter().map(key).collect();
    keys.dedup();
    assert_eq!(keys.len(), 3, "{keys:?}");
    let is_repeated: Vec<bool> = requests
        .iter()
        .map(|request| request.contains("first_attempt="))
        .collect();
    assert_eq!(is_repeated, [false, false, true, true, false, true]);
}

/// Goal: a message that meets a restart of its node is published once the node is back. It counts as one that may have
/// been published only if a proxy has answered for the node.
#[tokio::test]
async fn a_message_is_sent_again_after_a_restart_of_its_node() {
    let stopping = answer("503 Service Unavailable", r#"{"error":"bye","reason":"stopping"}"#);
    let (script, client) = Script::bind(Client::options()).await;
    let answers = [
        stopping,
        answer("502 Bad Gateway", "bad gateway"),
        answer("200 OK", PUBLISHED),
    ];
    let server = tokio::spawn(async move {
        let mut requests = Vec::new();
        for answer in answers {
            let mut stream = script.accept().await;
            requests.push(request(&mut stream).await.unwrap());
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
        requests
    });
    soon(client.publish(Instance::Events, &draft("t", "x"))).await.unwrap();
    let requests = server.await.unwrap();
    let may_be_published = requests.iter().map(|request| request.contains("first_attempt="));
    assert_eq!(may_be_published.collect::<Vec<_>>(), [false, false, true]);
}

/// Goal: connections that are lost before the answer cost no message, and none is published twice.
#[tokio::test]
async fn every_message_is_published_once_over_a_connection_that_breaks() {
    const MESSAGES: usize = 300;
    let mesh = TestMesh::new();
    let any = mesh.lab.any_port();
    // The keys of an instance on disk are known from its start on.
    let a = mesh
        .start_at("a", any, any, &[], |events| events.storage = Storage::Disk)
        .await;
    let proxy = CuttingProxy::start(a.addr, vec![1, 1, 20, 400, 700]).await;
    let client = Client::connect(proxy.url.clone()).await.unwrap();
    let one = soon(client.publish(Instance::Events, &draft("t", "one")))
        .await
        .unwrap();
    assert_eq!(one.seq, 1);
    let many: Vec<_> = (0..MESSAGES)
        .map(|n| (Instance::Events, draft("t", n.to_string())))
        .collect();
    let batch = soon(client.publish_batch(&many, &Assurance::default())).await;
    assert!(batch.failure.is_none(), "{:?}", batch.failure);
    let seqs: Vec<u64> = batch
        .outcomes
        .iter()
        .map(|outcome| outcome.as_ref().unwrap().id.seq)
        .collect();
    assert_eq!(seqs, (2..).take(MESSAGES).collect::<Vec<u64>>());
    assert_eq!(proxy.cuts(), 5);
    assert_eq!(a.node.counters(Instance::Events).published.value(), 1 + MESSAGES as u64);
}

/// Goal: also if a load balancer gives each attempt to another node, a message is published once.
#[tokio::test]
async fn every_message_is_published_once_behind_a_load_balancer() {
    const MESSAGES: usize = 300;
    let mesh = TestMesh::new();
    let any = || mesh.lab.any_port();
    let on_disk = |events: &mut bellwether::config::InstanceSettings| events.storage = Storage::Disk;
    let a = mesh.start_at("a", any(), any(), &[], on_disk).await;
    let b = mesh.start_at("b", any(), any(), &[&a], on_disk).await;
    soon(b.node.joined()).await;
    let proxy = CuttingProxy::balancing(vec![a.addr, b.addr], vec![1, usize::MAX, 1, 400, 5_000]).await;
    for (index, payload) in ["one", "two"].into_iter().enumerate() {
        let client = Client::options().client(proxy.url.clone()).unwrap();
        let id = soon(client.publish(Instance::Events, &draft("t", payload)))
            .await
            .unwrap();
        // The answer of the first attempt was lost.
        assert_eq!((id.node.as_str(), id.seq), ("a", index as u64 + 1));
    }
    let client = Client::options().client(proxy.url.clone()).unwrap();
    let many: Vec<_> = (0..MESSAGES)
        .map(|n| (Instance::Events, draft("t", n.to_string())))
        .collect();
    let batch = soon(client.publish_batch(&many, &Assurance::default())).await;
    assert!(
        batch.failure.is_none() && batch.outcomes.iter().all(Result::is_ok),
        "{batch:?}"
    );
    let published = [&a, &b].map(|node| node.node.counters(Instance::Events).published.value());
    assert_eq!(published.iter().sum::<u64>(), 2 + MESSAGES as u64);
}

/// Goal: a payload that the node refuses unread is reported as too large, and so as certainly not published, even if
/// the answer is lost because the node closes the connection.
#[tokio::test]
async fn a_payload_refused_unread_is_reported_as_too_large() {
    let mesh = TestMesh::new();
    let a = mesh.start("a", &[]).await;
    let client = a.client().await;
    for _ in 0..5 {
        let large = draft("t", "x".repeat(3_000_000));
        match client.publish(Instance::Events, &large).await.unwrap_err() {
            PublishError::Draft {
                source: DraftError::PayloadTooLarge { bytes, limit },
            } => assert_eq!((bytes, limit), (3_000_000, 1_048_576)),
            PublishError::NotPublished { source } => assert_eq!(source.reason(), Some("too_large")),
            other => panic!("{other}"),
        }
        client.publish(Instance::Events, &draft("t", "small")).await.unwrap();
    }
}

#[tokio::test]
async fn an_invalid_draft_is_not_sent() {
    let client = Client::options().client("http://127.0.0.1:1").unwrap();
    let mut nameless = draft("t", "x");
    nameless.event = "".into();
    let err = client.publish(Instance::Events, &nameless).await.unwrap_err();
    assert!(matches!(err, PublishError::Draft { .. }), "{err}");
}

#[tokio::test]
async fn headers_arrive_as_they_are() {
    let mesh = TestMesh::new();
    let a = mesh.start("a", &[]).await;
    let client = a.client().await;
    let mut received = subscribe(&client, Instance::Events, "t").await;
    for (name, value) in [
        ("trace-id", "17"),
        ("Nats-Msg-Id", "17"),
        ("a/b", "17"),
        ("spaces", " 1\t"),
        ("word", "é"),
        ("nothing", ""),
    ] {
        let mut headers = Headers::default();
        headers.push(name, value).unwrap();
        headers.push(name, "again").unwrap();
        let all = Assurance::default().confirm(Confirm::All);
        let headed = draft("t", "")
            .payload(ContentType::Bytes, *b"\xff")
            .headers(headers.clone());
        let published = client.publish_assured(Instance::Events, &headed, &all).await.unwrap();
        let message = next_message(&mut received).await;
        assert_eq!((message.id, message.headers), (published.id, headers));
        assert_eq!(&message.payload[..], b"\xff");
    }
}

#[tokio::test]
async fn published_messages_arrive_unchanged_and_peers_confirm_them() {
    let mesh = TestMesh::new();
    let a = mesh.start("a", &[]).await;
    let b = mesh.start("b", &[&a]).await;
    let there = b.client().await;
    let mut received = subscribe(&there, Instance::Alerts, "*").await;
    let client = a.client().await;
    let all = Assurance::default().confirm(Confirm::All);
    for (content_type, payload) in payloads() {
        let mut draft = full().payload(content_type.clone(), payload);
        draft.headers = Headers::default();
        let published = client.publish_assured(Instance::Alerts, &draft, &all).await.unwrap();
        assert_eq!(published.confirmed, 1);
        assert_eq!(
            (published.peers[0].node.as_str(), published.peers[0].outcome.as_str()),
            ("b", "confirmed")
        );
        let message = next_message(&mut received).await;
        assert_eq!((message.id, message.instance), (published.id, Instance::Alerts));
        assert_eq!((&message.content_type, &message.payload[..]), (&content_type, payload));
        assert_eq!(
            (&message.topic, message.event.as_str()),
            (&draft.topic, "critical_alert")
        );
        assert_eq!(
            (message.originating_node.as_str(), message.reporting_node.as_str()),
            ("a.rack1", "a")
        );
        assert_eq!(
            (message.correlation_id, message.causation_id),
            (draft.correlation_id, None)
        );
        assert_eq!((message.schema_version, message.signed), (3, true));
        assert_eq!(message.reply_to.as_deref(), Some("events/answers:7"));
    }
    let five = Assurance::default().confirm(Confirm::Peers(5));
    let err = client
        .publish_assured(Instance::Alerts, &draft("t", "x"), &five)
        .await
        .unwrap_err();
    assert!(
        matches!(&err, PublishError::NotPublished { source } if source.reason() == Some("too_few_peers")),
        "{err}"
    );
}

#[tokio::test]
async fn the_example_runs_and_a_value_without_json_is_refused() {
    let mesh = TestMesh::new();
    let node = mesh.start("a", &[]).await;
    let client = node.client().await;
    soon(crate::example::order(&client.node().to_string())).await.unwrap();
    let (topic, value) = (draft("t", "").topic, std::collections::BTreeMap::from([((1, 2), 3)]));
    let refused = client
        .publish_json(Instance::Events, topic, "e", &value)
        .await
        .unwrap_err();
    assert!(refused.to_string().contains("key must be a string"), "{refused}");
}
