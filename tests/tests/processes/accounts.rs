//! Goal: without `[access]`, an ordinary account publishes, subscribes and defines, but cannot read logs, destroy, mute or control,
//! and the visitors of a proxy have only the rights of their tokens.

use std::net::SocketAddr;
use std::time::Duration;

use bellwether_gateway::openapi_document;
use bellwether_tests::account::as_account;
use bellwether_tests::deadline::soon;
use bellwether_tests::operations::{jetstream_requests, routes_without};
use bellwether_tests::program::{Finished, bellwether};
use bellwether_tests::table::rows;
use bellwether_tests::{Client, Lab, Process};
use http_body_util::BodyExt;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// No host lists this account, so it has no groups.
const UID: u32 = 424_242;
const NAMED: &str = "the account `424242` may not";
const LINE: &str = "mysql -pTOP-SECRET";
const LOGS: &str = "/v1/subscribe?pattern=logging/*&from=earliest";
/// What the node's own account has done before.
const PREPARED: &str = r#"PUT /v1/streams/orders {"instance":"events","patterns":["orders:*"]}
PUT /v1/streams/logs {"instance":"logging","patterns":["journal:*"]}
PUT /v1/groups/mail {"instance":"events","patterns":["letters:*"]}
PUT /v1/groups/lines {"instance":"logging","patterns":["journal:*"]}
PUT /v1/processes/pay {"stream":"orders","start":"placed","steps":[{"name":"charge"}]}
PUT /v1/kv/orders {}
POST /v1/publish/logging/journal:a {"MESSAGE":"mysql -pTOP-SECRET","PRIORITY":"3"}"#;

async fn start(lab: &Lab, settings: &str) -> Process {
    let config = lab.write("a.toml", settings);
    let node = lab
        .node("a")
        .with_nats()
        .with_integration()
        .config(&config)
        .start()
        .await;
    for request in PREPARED.lines() {
        let answer = node.client().await.call(request).await;
        assert!(answer.status.is_success(), "{request}: {answer:?}");
    }
    node
}

/// The status of an answer, with its body. Of an answer without an end, it has the first part.
async fn over_http(address: SocketAddr, request: &str, headers: &[(&str, &str)]) -> (u16, String) {
    let mut parts = request.splitn(3, ' ');
    let [method, path, body] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    let mut client = Client::connect(address).await;
    let mut response = client.begin(method, path, headers, body.to_owned()).await;
    let mut text = String::new();
    while let Ok(Some(frame)) = timeout(Duration::from_millis(300), response.frame()).await {
        text += &String::from_utf8_lossy(&frame.unwrap().into_data().unwrap_or_default());
    }
    (response.status().as_u16(), text)
}

/// The answer to a request of JetStream.
async fn over_nats(address: SocketAddr, request: &str) -> String {
    let (subject, payload) = request.split_once(' ').unwrap_or((request, ""));
    let connect = r#"CONNECT {"verbose":false,"headers":true,"no_responders":true}"#;
    let bytes = payload.len();
    let sent = format!("{connect}\r\nSUB r 1\r\nPUB $JS.API.{subject} r {bytes}\r\n{payload}\r\n");
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(sent.as_bytes()).await.unwrap();
    let mut lines = BufReader::new(stream).lines();
    let mut next = async || soon(request, lines.next_line()).await.unwrap().unwrap();
    while !next().await.contains("MSG r ") {}
    next().await
}

async fn run(address: SocketAddr, arguments: &str) -> Finished {
    let mut command = bellwether();
    command.args(["--node", &format!("http://{address}")]);
    Finished::of(command.args(arguments.split(' '))).await
}

fn table() -> Vec<[&'static str; 2]> {
    let lines = include_str!("accounts.txt").lines();
    lines.filter(|line| !line.starts_with('#')).flat_map(rows).collect()
}

#[test]
fn the_table_has_every_route_and_request_of_jetstream() {
    let requests = Vec::from_iter(table().into_iter().map(|[request, _]| request.to_owned()));
    let routes = routes_without(&openapi_document(), &requests);
    let mut subjects = jetstream_requests();
    subjects.retain(|subject| !requests.iter().any(|request| request.starts_with(subject)));
    assert!(
        routes.is_empty() && subjects.is_empty(),
        "add these to accounts.txt: {routes:?} {subjects:?}"
    );
}

#[tokio::test]
async fn an_ordinary_account_tries_every_route_and_request_of_jetstream() {
    let lab = Lab::default();
    let node = start(&lab, "").await;
    let (Some(http), Some(nats)) = (as_account(UID, node.http()).await, as_account(UID, node.nats()).await) else {
        return;
    };
    let mut wrong = Vec::new();
    for [request, words] in table() {
        let (is_refused, text) = if request.contains(" /") {
            let (status, text) = over_http(http, request, &[]).await;
            (status == 403, text)
        } else {
            let text = over_nats(nats, request).await;
            (text.contains("may not"), text)
        };
        let is_right = match words {
            "" => !is_refused,
            words => is_refused && text.contains(NAMED) && text.contains(words),
        };
        if !is_right || text.contains(LINE) {
            wrong.push(format!("{request}\n    {text:.300}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(
        over_http(node.http(), &format!("GET {LOGS}"), &[])
            .await
            .1
            .contains(LINE)
    );
}

#[tokio::test]
async fn commands_say_what_an_account_lacks_and_a_reload_or_a_token_gives_it() {
    let lab = Lab::default();
    let node = start(&lab, "").await;
    let Some(address) = as_account(UID, node.http()).await else {
        return;
    };
    run(address, "pub events signups eve").await.expect(0, &[]);
    let tail = run(address, "tail --since 1h --until now").await;
    tail.expect(0, &["logging is left out", NAMED, "systemd-journal"]);
    assert!(tail.stdout.contains("eve") && !tail.stdout.contains(LINE));
    run(address, "logs").await.expect(1, &[NAMED, "systemd-journal"]);
    run(address, "streams delete orders")
        .await
        .expect(1, &[NAMED, "trusted_accounts"]);

    let token = viewers_token(&lab).await;
    let file = lab.write("token", &token);
    let with_token = run(address, &format!("logs --token-file {}", file.display())).await;
    assert!(with_token.stdout.contains(LINE), "{with_token:?}");
    lab.write("a.toml", &format!("trusted_accounts = ['{UID}']"));
    node.run("reload").await.expect(0, &[]);
    assert!(run(address, "logs").await.stdout.contains(LINE));
}

async fn viewers_token(lab: &Lab) -> String {
    let mut command = bellwether();
    command.args(["token", "new", "--name", "ann", "--role", "viewer"]);
    let made = Finished::of(command.env("SECRET_KEY_BASE", lab.secret())).await;
    made.stdout.trim().to_owned()
}

#[tokio::test]
async fn a_forwarded_request_has_only_the_rights_of_its_token() {
    let lab = Lab::default();
    let node = start(&lab, "").await;
    let proxy = ("x-forwarded-for", "192.0.2.7");
    let bearer = format!("Bearer {}", viewers_token(&lab).await);
    let (logs, publish) = (&*format!("GET {LOGS}"), "POST /v1/publish/events/t x");
    for (request, authorization, status) in [
        ("GET /healthz", "", 200),
        ("GET /readyz", "Basic cHJveHk=", 200),
        (logs, "", 401),
        (logs, "Basic cHJveHk=", 401),
        (logs, "Bearer forged", 401),
        (logs, &bearer, 200),
        (publish, "", 401),
        (publish, &bearer, 403),
    ] {
        let headers = [proxy, ("authorization", authorization)];
        let headers = &headers[..if authorization.is_empty() { 1 } else { 2 }];
        let answer = over_http(node.http(), request, headers).await;
        assert_eq!(answer.0, status, "{request}, {authorization}: {answer:?}");
    }
    let (_, polled) = over_http(node.http(), "GET /socket/longpoll?vsn=2.0.0", &[proxy]).await;
    assert!(polled.contains("403") && !polled.contains("\"token\""), "{polled}");

    // A proxy with a login of its own passes on the rights of its account.
    lab.write("a.toml", "alerting.forwarded_requests = false");
    node.run("reload").await.expect(0, &[]);
    assert_eq!(over_http(node.http(), logs, &[proxy]).await.0, 200);
    if let Some(address) = as_account(UID, node.http()).await {
        assert_eq!(over_http(address, publish, &[proxy]).await.0, 200);
        assert_eq!(over_http(address, logs, &[proxy]).await.0, 403);
    }
}
