//! A principal with the rights to only the new definition of a name cannot replace the present one.

use bellwether_access::Grant;
use bellwether_gateway::openapi_document;
use bellwether_tests::Client;
use bellwether_tests::operations::{jetstream_requests, routes_without};
use bellwether_tests::rights::all_rights;

use crate::server::{Server, owner, permissions, token};

/// The requests that define something, each with the request that shows it. `NAME` stands for its name, and `TOPIC` for the
/// first level of its topics or subjects.
const DEFINING: [(&str, &str); 7] = [
    (
        r#"PUT /v1/streams/NAME {"instance":"events","patterns":["TOPIC:NAME:*"]}"#,
        "GET /v1/streams/NAME",
    ),
    (
        r#"PUT /v1/groups/NAME {"instance":"events","patterns":["TOPIC:*"]}"#,
        "GET /v1/groups/NAME",
    ),
    (
        r#"PUT /v1/processes/NAME {"stream":"TOPIC","start":"made","steps":[{"name":"x"}]}"#,
        "GET /v1/processes/NAME",
    ),
    (
        r#"PUT /v1/endpoints/NAME {"kind":"webhook","url":"http://192.0.2.1/","patterns":["events/TOPIC:*"],"secrets":["whsec_AAAAAAKQ9r8GKYqrTwjUPD8ILPZIo2La"]}"#,
        "GET /v1/endpoints/NAME",
    ),
    (
        r#"STREAM.UPDATE.NAME {"name":"NAME","subjects":["TOPIC.NAME.*"]}"#,
        "STREAM.INFO.NAME",
    ),
    (
        r#"CONSUMER.CREATE.JS.NAME {"config":{"durable_name":"NAME","ack_policy":"explicit","filter_subject":"TOPIC.js"}}"#,
        "CONSUMER.INFO.JS.NAME",
    ),
    (
        r#"CONSUMER.DURABLE.CREATE.JS.NAME {"config":{"durable_name":"NAME","ack_policy":"explicit","filter_subject":"TOPIC.js"}}"#,
        "CONSUMER.INFO.JS.NAME",
    ),
];

/// Operations that cannot give a name other messages.
const OTHERS: [&str; 7] = [
    // The name decides on the topics.
    "PUT /v1/kv/b",
    "PUT /v1/kv/b/keys/k",
    // These hold no messages. Each definition needs the same right, to administer.
    "PUT /v1/catalogue/events/t",
    "PUT /v1/thresholds/t",
    "PUT /v1/integration",
    "PUT /v1/blocked/ann",
    // It refuses a name that is in use.
    "STREAM.CREATE.S",
];

/// Has all rights, but receives only below `mine`.
fn other() -> Grant {
    Grant {
        allow_subscribe: permissions(&[
            "events:mine:*",
            "events:$nats:mine:*",
            "events:$nats:r",
            "events:$nats:r:*",
        ]),
        ..all_rights()
    }
}

#[tokio::test]
async fn the_right_to_the_new_definition_is_not_enough() {
    let (server, other) = (Server::start().await, token("other", other()));
    let streams = ["mine", "secret"]
        .map(|name| format!(r#"PUT /v1/streams/{name} {{"instance":"events","patterns":["{name}:e"]}}"#));
    server.prepare(streams).await;
    server
        .prepare([r#"STREAM.CREATE.JS {"name":"JS","subjects":["mine.js","secret.js"]}"#])
        .await;
    for (nth, (defining, showing)) in DEFINING.into_iter().enumerate() {
        let (taken, own) = (format!("taken{nth}"), format!("own{nth}"));
        let request = |name: &str, topic| defining.replace("NAME", name).replace("TOPIC", topic);
        let first = [request(&taken, "secret"), request(&own, "mine")];
        server
            .prepare(first.map(|request| request.replace("UPDATE", "CREATE")))
            .await;

        let allowed = server.ask(&other, &request(&own, "mine")).await;
        assert!(!allowed.contains(r#""error""#), "{defining}: {allowed}");
        let refused = server.ask(&other, &request(&taken, "mine")).await;
        assert!(
            refused.contains("needs the right to its present messages"),
            "{defining}: {refused}"
        );
        let shown = server.ask(&owner(), &showing.replace("NAME", &taken)).await;
        assert!(
            shown.contains("secret") && !shown.contains("mine"),
            "{defining}: {shown}"
        );
    }
}

#[tokio::test]
async fn an_administrator_who_receives_nothing_still_changes_streams_and_their_groups() {
    let server = Server::start().await;
    let administrator = Grant {
        administer: true,
        ..Grant::default()
    };
    for topic in ["first", "second"] {
        let stream = format!(r#"PUT /v1/streams/s {{"instance":"events","patterns":["{topic}:*"]}}"#);
        for request in [stream.as_str(), r#"PUT /v1/groups/g {"stream":"s"}"#] {
            let answer = server.call(&token("admin", administrator.clone()), request).await;
            assert!(answer.status.is_success(), "{request}: {answer:?}");
        }
    }
}

#[test]
fn the_tables_have_each_operation_that_defines() {
    let requests = DEFINING.iter().map(|(request, _)| *request).chain(OTHERS);
    let requests: Vec<String> = requests.map(String::from).collect();
    let mut routes = routes_without(&openapi_document(), &requests);
    routes.retain(|route| route.template.starts_with("PUT "));
    assert!(routes.is_empty(), "{routes:?}");
    let mut subjects = jetstream_requests();
    subjects.retain(|subject| subject.ends_with("CREATE") || subject.ends_with("UPDATE"));
    subjects.retain(|subject| !requests.iter().any(|request| request.starts_with(subject)));
    assert!(subjects.is_empty(), "{subjects:?}");
}

#[tokio::test]
async fn the_record_of_a_purge_does_not_reach_those_who_are_denied_its_topic() {
    let server = Server::start().await;
    let streams = [
        r#"PUT /v1/streams/s {"instance":"events","patterns":["secret:*","open:*"]}"#,
        r#"STREAM.CREATE.JS {"name":"JS","subjects":["secret.*"]}"#,
    ];
    server.prepare(streams).await;
    let denied = Grant {
        deny_subscribe: permissions(&["events:secret:*", "events:$nats:secret:*"]),
        ..all_rights()
    };
    let denied = token("auditor", denied);
    let subscribe = async |token: &str| {
        let client = Client::connect(server.http).await.with_token(token);
        client.open("pattern=audit/*").await
    };
    let readers = [(subscribe(&owner()).await, 2), (subscribe(&denied).await, 0)];
    let purges = [
        "DELETE /v1/streams/s/messages?pattern=secret:alice",
        r#"STREAM.PURGE.JS {"filter":"secret.alice"}"#,
        "DELETE /v1/streams/s/messages?pattern=open:last",
    ];
    server.prepare(purges).await;
    for (mut records, expected) in readers {
        let mut named = 0;
        while let Some(record) = records.next().await.filter(|record| !record.contains("open:last")) {
            named += usize::from(record.contains("alice"));
        }
        assert_eq!(named, expected);
    }
    // Its messages would not be checked one by one.
    let webhook = DEFINING[3]
        .0
        .replace("NAME", "e")
        .replace("events/TOPIC:*", "audit/data_changes");
    assert_eq!(server.call(&denied, &webhook).await.status, 403);
}
