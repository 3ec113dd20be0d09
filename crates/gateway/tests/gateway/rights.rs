//! The table of operations and their rights, over HTTP, WebSocket and Phoenix. The tests of `bellwether-nats` try the
//! last column.

use std::collections::BTreeSet;

use bellwether_access::{Grant, Policy};
use bellwether_gateway::openapi_document;
use bellwether_tests::rights::{Entry, PAGE, Protocol, all_rights, entries};
use bellwether_tests::table::rows;
use http_body_util::BodyExt;
use serde_json::json;

use crate::access::{server, token};
use crate::phoenix::client::{Client, PATH};
use crate::server::TestServer;
use crate::socket_client::Socket;
use crate::team::team_server;

/// What exists before each request.
const DEFINITIONS: [&str; 4] = [
    r#"PUT /v1/streams/orders {"instance":"events","patterns":["orders:*"]}"#,
    r#"PUT /v1/groups/mail {"instance":"events","patterns":["letters:*"]}"#,
    r#"PUT /v1/processes/pay {"stream":"orders","start":"placed","steps":[{"name":"charge"}]}"#,
    "PUT /v1/kv/settings",
];

/// Values of the parameters in paths.
const PARAMETERS: &str = "
    {instance}/{tag} | health/NodeHealth
    {instance}       | events
    {topic}          | orders:1
    {stream}         | orders
    {group}          | mail
    {process}        | pay
    {bucket}         | settings
    {helper}         | metrics
    {event}          | registration_success
    {run}            | 1
    {alert_id}       | a-1
    {key}            | k
    {store}          | main
    {service}        | rates
    {name}           | billing
    {id}             | x
";

/// What follows the path, for the requests that need a query or a body to get as far as the check of rights.
const RESTS: &str = r#"
    POST /v1/publish                          | ? {"instance":"events","topic":"t","payload":1}
    POST /v1/messages/{instance}/{tag}        | ? {"node":"b","status":"healthy"}
    POST /v1/broadcast/{helper}               | ? {"component":"store","metrics":{"a":1}}
    POST /v1/broadcast                        | ? [{"metrics":{"component":"store","metrics":{"a":1}}}]
    POST /v1/append/{stream}/{topic}          | ?expect=any x
    POST /v1/alerts/{alert_id}/acknowledge    | ? {"by":"ops"}
    POST /api/v2/alerts                       | ? [{"labels":{"alertname":"Down"}}]
    POST /v1/tokens                           | ? {"name":"ann"}
    GET /v1/subscribe                         | ?pattern=events/orders:*
    POST /v1/work/{group}/answer              | ? {"op":"done","job":"events/a/1/1#1"}
    GET /v1/cause                             | ?key=k&host=a&at=2026-01-01T00:00:00Z
    GET /v1/groups/{group}/outcome            | ?number=1
    POST /v1/streams/{stream}/move            | ?to=a
    PUT /v1/processes/{process}               | ? {"stream":"orders","start":"made","steps":[{"name":"charge"}]}
    POST /v1/processes/{process}/runs/{run}/continue | ? {"with":"skip"}
    PUT /v1/endpoints/{name}                  | ? {"kind":"webhook","url":"http://10.0.0.1/","patterns":["events/e"],"secrets":["whsec_AAAAAAKQ9r8GKYqrTwjUPD8ILPZIo2La"]}
"#;

/// The head of the first part in the backup of an empty stream.
const PART: &str = r#"{"stream":{"name":"orders","id":"0000000000000007","home":"a","term":1,"change":1,
    "created_at":"2026-01-01T00:00:00.000Z","settings":{"instance":"events","patterns":["orders:*"]}},
    "after":null,"next":"0000000000000007-1.9.1.0.0","last":0,"messages":0,"bytes":0,"purges":[],"end":null}"#;

async fn prepared_server() -> TestServer {
    prepared(server(Policy::closed()).await).await
}

pub(crate) async fn prepared(server: TestServer) -> TestServer {
    let mut administrator = server.client_with(&all_rights()).await;
    for request in DEFINITIONS {
        let answer = administrator.call(request).await;
        assert!(answer.status.is_success(), "{request}: {answer:?}");
    }
    server
}

/// The method, the path with its query, and the body of a request.
pub(crate) fn http_request(entry: &Entry) -> (&'static str, String, String) {
    let (method, path) = entry.request.split_once(' ').unwrap();
    let path = path.replace("{group}/take?pattern=…", "new/take?pattern=events/new");
    let path = rows(PARAMETERS).fold(path, |path, [name, value]| path.replace(name, value));
    if entry.request == "POST /v1/restore/{stream}" {
        // Its length, 512, comes first.
        return (method, path, format!("\0\x02\0\0{PART:512}"));
    }
    let rest = rows(RESTS).find_map(|[request, rest]| (request == entry.request).then_some(rest));
    let rest = rest.unwrap_or_default();
    let (query, body) = rest.split_once(' ').unwrap_or((rest, ""));
    (method, path + query.trim_end_matches('?'), body.to_owned())
}

async fn is_allowed_over_http(server: &TestServer, entry: &Entry, grant: &Grant) -> bool {
    let (method, path, body) = http_request(entry);
    let mut client = server.client_with(grant).await;
    let batch = (entry.request == "POST /v1/publish").then_some(("content-type", "application/x-ndjson"));
    let response = client.begin(method, &path, batch.as_slice(), body).await;
    // The answer to a `GET` may go on for ever, and that to a batch has a refusal for each message.
    if method == "GET" || response.status() == 403 {
        return response.status() != 403;
    }
    let body = response.into_body().collect().await.unwrap().to_bytes();
    !String::from_utf8_lossy(&body).contains(r#""denied""#)
}

#[tokio::test]
async fn each_route_needs_the_rights_that_the_table_names() {
    try_each_route(prepared_server).await;
}

#[tokio::test]
async fn each_route_needs_these_rights_at_the_team_listener_of_a_node_without_access_control() {
    try_each_route(async || prepared(team_server(Policy::open()).await.0).await).await;
}

async fn try_each_route(start: impl AsyncFn() -> TestServer) {
    let mut wrong = Vec::new();
    for entry in entries(Protocol::Http) {
        let server = start().await;
        let (method, path, body) = http_request(&entry);
        if !["/", "/healthz", "/readyz"].contains(&path.as_str()) {
            let anonymous = server.client().await.send(method, &path, &[], body).await;
            anonymous.expect_error("401 unauthenticated", "token");
        }
        for (grant, is_enough) in entry.attempts() {
            if is_allowed_over_http(&server, &entry, &grant).await != is_enough {
                wrong.push(format!("{entry:?}, expected {is_enough} with {}", json!(grant)));
            }
        }
        server.stop.cancel();
        server.node.shutdown().await;
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_table_has_each_route_and_no_other() {
    let without_query = |entry: Entry| entry.request.split('?').next().unwrap().to_owned();
    let listed: BTreeSet<String> = entries(Protocol::Http).into_iter().map(without_query).collect();
    let mut served = BTreeSet::new();
    for (path, operations) in openapi_document()["paths"].as_object().unwrap() {
        let methods = operations.as_object().unwrap().keys();
        served.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    let different: Vec<&String> = listed.symmetric_difference(&served).collect();
    assert!(different.is_empty(), "crates/manual/reference/rights.md: {different:?}");
}

#[tokio::test]
async fn each_request_of_a_websocket_needs_the_rights_that_the_table_names() {
    let server = prepared_server().await;
    for entry in entries(Protocol::WebSocket) {
        let frame = match entry.request {
            "ping" => json!({"op": "ping"}),
            "publish" => json!({"op": "publish", "ref": "1", "instance": "events", "topic": "t", "payload": 1}),
            "subscribe" => json!({"op": "subscribe", "id": "s", "patterns": ["events/orders:*"]}),
            "watch_members" => json!({"op": "watch_members", "id": "m"}),
            "watch_backends" => json!({"op": "watch_backends", "id": "b"}),
            "work" => json!({"op": "work", "id": "w", "group": "mail"}),
            "work with patterns" => json!({"op": "work", "id": "w", "group": "new", "patterns": ["events/new"]}),
            other => panic!("no frame for `{other}`"),
        };
        for (grant, is_enough) in entry.attempts() {
            let answer = Socket::connect_as(server.addr, &token(grant)).await.ask(&frame).await;
            let expected = (!is_enough).then_some("denied");
            assert_eq!(answer["reason"].as_str(), expected, "{entry:?}: {answer}");
        }
    }
    // The error for an unknown request lists all others.
    let mut socket = Socket::connect_as(server.addr, &token(all_rights())).await;
    let refusal = socket.ask(&json!({"op": "?"})).await;
    let (_, known) = refusal["error"].as_str().unwrap().split_once("; use ").unwrap();
    for op in known.replace("and for work groups", "").split([' ', ',']) {
        assert!(["", "or"].contains(&op) || PAGE.contains(&format!("`{op}`")), "{op}");
    }
}

#[tokio::test]
async fn each_event_of_phoenix_needs_the_rights_that_the_table_names() {
    let server = prepared_server().await;
    for entry in entries(Protocol::Phoenix) {
        for (grant, is_enough) in entry.attempts() {
            let path = format!("{PATH}&token={}", token(grant));
            let mut client = Client::open(server.addr, &path, &[]).await.unwrap().0;
            let (status, response) = match entry.request {
                "heartbeat" => client.ask("phoenix", "heartbeat", json!({})).await,
                "phx_join" => client.ask("events:orders:*", "phx_join", json!({})).await,
                "publish" => {
                    // The one topic that every grant may receive.
                    client.join("events:$nats:r", json!({})).await;
                    client
                        .ask("events:$nats:r", "publish", json!({"topic": "events:t"}))
                        .await
                }
                other => panic!("no event for `{other}`"),
            };
            let expected = if is_enough {
                ("ok", None)
            } else {
                ("error", Some("unauthorized"))
            };
            assert_eq!(
                (&*status, response["reason"].as_str()),
                expected,
                "{entry:?}: {response}"
            );
        }
    }
}
