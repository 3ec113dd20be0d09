//! Many messages at once: what is sent, and the outcome of each message.

use std::io::Write;
use std::net::TcpListener;
use std::time::Duration;

use bellwether_client::{
    Assurance, Batch, CallError, Client, Confirm, ContentType, Draft, Headers, Instance, NodeId, Options, PublishError,
    Topic,
};
use bellwether_tests::deadline::SOON;
use bellwether_tests::fake_socket::FakeSocket;
use serde_json::json;
use tokio::task::JoinHandle;

use crate::script::answer;
use crate::test_mesh::{TestMesh, draft, next_message, payloads, soon, subscribe};

fn events(drafts: impl IntoIterator<Item = Draft>) -> Vec<(Instance, Draft)> {
    drafts.into_iter().map(|draft| (Instance::Events, draft)).collect()
}

/// A message without an event, which every node would refuse.
fn nameless() -> Draft {
    let mut nameless = draft("t", "nameless");
    nameless.event = "".into();
    nameless
}

/// Runs a script on a thread of its own. Its listener is closed when it ends.
fn scripted<T: Send + 'static>(
    options: Options,
    script: impl FnOnce(&TcpListener) -> T + Send + 'static,
) -> (Client, JoinHandle<T>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = options.client(format!("http://{}", listener.local_addr().unwrap()));
    (client.unwrap(), tokio::task::spawn_blocking(move || script(&listener)))
}

async fn publish(client: &Client, payloads: &[&str]) -> Batch {
    let drafts = payloads.iter().map(|payload| draft("t", *payload));
    soon(client.publish_batch(&events(drafts), &Assurance::default())).await
}

fn seqs(batch: &Batch) -> Vec<u64> {
    Vec::from_iter(batch.outcomes.iter().map(|outcome| outcome.as_ref().unwrap().id.seq))
}

#[tokio::test]
async fn a_batch_has_all_fields_of_its_messages_and_its_options() {
    let (client, script) = scripted(Client::options(), |listener| {
        let mut socket = FakeSocket::accept(listener);
        let sent = socket.receive().unwrap();
        sent.iter().for_each(|each| socket.publish(each));
        sent
    });
    let mut headers = Headers::default();
    headers.push("Trace-Id", "17").unwrap();
    let full = Draft::new(Topic::new("t").unwrap(), "e")
        .json("{\n}")
        .originating_node(NodeId::new("b").unwrap())
        .correlation_id("c")
        .reply_to("events/answers:7")
        .headers(headers);
    let messages = [(Instance::Events, draft("t", "é\n")), (Instance::Alerts, full)];
    let assurance = Assurance::default().confirm(Confirm::All);
    let batch = client.publish_batch(&messages, &assurance).await;
    let ids = batch
        .outcomes
        .iter()
        .map(|outcome| outcome.as_ref().unwrap().id.to_string());
    assert_eq!(Vec::from_iter(ids), ["events/a/17/1", "alerts/a/17/2"]);
    let sent = script.await.unwrap();
    assert!(sent.iter().all(|sent| sent.options.confirm == Some(Confirm::All)));
    let sent = Vec::from_iter(sent.into_iter().map(|sent| (sent.instance, sent.draft)));
    assert_eq!(format!("{sent:?}"), format!("{messages:?}"));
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
    let (client, script) = scripted(Client::options().repeat_within(Duration::ZERO), |listener| {
        let mut socket = FakeSocket::accept(listener);
        let sent = socket.receive().unwrap();
        socket.publish(&sent[0]);
        socket.refuse(&sent[1], 403, "denied", "no");
    });
    let batch = publish(&client, &["one", "two", "three", "four"]).await;
    script.await.unwrap();
    assert_eq!(batch.outcomes.len(), 2, "{batch:?}");
    assert_eq!(batch.outcomes[0].as_ref().unwrap().id.to_string(), "events/a/17/1");
    let refused = batch.outcomes[1].as_ref().unwrap_err();
    assert!(matches!(refused.call(), Some(CallError::Refused { status: 200, .. })));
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
    let (client, script) = scripted(Client::options().repeat_within(WITHIN), |listener| {
        [(); 3].map(|()| {
            let mut socket = FakeSocket::accept(listener);
            let sent = socket.receive().unwrap();
            std::thread::park_timeout(WITHIN);
            socket.publish(&sent[0]);
            (sent.len(), sent[0].is_repeated)
        })
    });
    let batch = publish(&client, &["one", "two", "three"]).await;
    assert!(batch.failure.is_none(), "{batch:?}");
    assert_eq!(seqs(&batch), [1, 2, 3]);
    assert_eq!(script.await.unwrap(), [(3, false), (2, true), (1, true)]);
}

/// A new epoch could not say what became of a repeated message.
#[tokio::test]
async fn what_a_stopping_node_has_not_published_is_sent_as_new() {
    let (client, script) = scripted(Client::options().repeat_within(SOON), |listener| {
        let mut refusing = FakeSocket::accept(listener);
        let sent = refusing.receive().unwrap();
        refusing.publish(&sent[0]);
        refusing.refuse(&sent[1], 503, "stopping", "it stops");
        let mut leaving = FakeSocket::accept(listener);
        let second = leaving.receive().unwrap();
        leaving.publish(&second[0]);
        leaving.say(&json!({"op": "bye"}));
        let mut staying = FakeSocket::accept(listener);
        let third = staying.receive().unwrap();
        staying.publish(&third[0]);
        Vec::from_iter(second.iter().chain(&third).map(|sent| (sent.number, sent.is_repeated)))
    });
    assert_eq!(seqs(&publish(&client, &["one", "two", "three"]).await), [1, 2, 3]);
    assert_eq!(script.await.unwrap(), [(1, false), (2, false), (2, false)]);
}

#[tokio::test]
async fn an_invalid_answer_or_none_is_an_ambiguous_failure() {
    for (last, words) in [(Some(json!("hello")), "an invalid frame"), (None, "has not answered")] {
        let options = Client::options().answer_timeout(Duration::from_secs(2));
        let (client, script) = scripted(options, move |listener| {
            let mut socket = FakeSocket::accept(listener);
            let sent = socket.receive().unwrap();
            socket.publish(&sent[0]);
            last.iter().for_each(|frame| socket.say(frame));
            assert!(socket.receive().is_none());
        });
        let batch = publish(&client, &["one", "two"]).await;
        script.await.unwrap();
        assert_eq!(seqs(&batch), [1]);
        let failure = batch.failure.unwrap();
        assert!(matches!(failure, PublishError::Ambiguous { .. }), "{failure}");
        assert!(failure.to_string().contains(words), "{failure}");
    }
}

#[tokio::test]
async fn a_batch_without_a_socket_is_not_published_and_names_the_remedy() {
    let old_node = "HTTP/1.1 101 \r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n".to_owned();
    let stopping = answer("503 Service Unavailable", r#"{"error":"it stops","reason":"stopping"}"#);
    for (response, words, may_heal) in [
        (old_node, "upgrade the node first", false),
        (
            answer("426 Upgrade Required", "{}"),
            "does not pass WebSockets on",
            false,
        ),
        (stopping, "it stops", true),
    ] {
        // Only a node that is stopping is worth a wait.
        let within = if may_heal { Duration::ZERO } else { Duration::MAX };
        let (client, script) = scripted(Client::options().repeat_within(within), move |listener| {
            FakeSocket::accept_request(listener).write_all(response.as_bytes())
        });
        let batch = publish(&client, &["one"]).await;
        script.await.unwrap().unwrap();
        assert!(batch.outcomes.is_empty());
        let failure = batch.failure.unwrap();
        assert!(matches!(failure, PublishError::NotPublished { .. }), "{failure}");
        assert!(
            failure.to_string().contains(words) && failure.may_heal() == may_heal,
            "{failure}"
        );
        // Without messages, nothing is sent.
        let batch = publish(&client, &[]).await;
        assert!(batch.outcomes.is_empty() && batch.failure.is_none());
    }
}

#[tokio::test]
async fn a_batch_fails_at_once_if_there_is_no_node() {
    let (client, script) = scripted(Client::options().repeat_within(Duration::MAX), |_| {});
    script.await.unwrap();
    let failure = publish(&client, &["one"]).await.failure.unwrap();
    assert!(
        matches!(failure.call(), Some(CallError::Unreachable { .. })),
        "{failure}"
    );
}
